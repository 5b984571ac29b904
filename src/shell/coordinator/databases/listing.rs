//! The rows of `SHOW DATABASES`.

use std::{collections::BTreeSet, time::Duration};

use kotoba_node::users::Login;
use kotoba_placement::database::{CopyJob, Database, DatabaseId, DatabaseStatus, LayoutId, SYSTEM_NAME};
use kotoba_query::{DateTime, Zone, databases::DatabaseInfo};
use tokio::time::timeout;

use super::Databases;

/// How long a list waits for the meta group. Then it shows what this node knows.
const LIST_WAIT: Duration = Duration::from_secs(1);

impl Databases {
    /// The databases that a user may see: `neo4j` first, and `system` last.
    pub(crate) async fn list(&self, login: &Login) -> Vec<DatabaseInfo> {
        _ = timeout(LIST_WAIT, self.catch_up()).await;
        let (meta, directory) = self.default.router.handle.shared.meta_and_directory();
        let count = |layout: LayoutId| {
            directory.partitions(layout).or(layout.is_genesis().then_some(meta.map.partition_count))
        };
        let info = |(id, database): (DatabaseId, &Database)| {
            let groups = database
                .layout
                .groups(count(database.layout).unwrap_or(0))
                .filter_map(|group| meta.map.group(group));
            let places = groups.flat_map(|group| group.data_voters().chain(&group.learners));
            let kept_until = database.kept_until.filter(|_| database.status == DatabaseStatus::Dropped);
            DatabaseInfo {
                name: directory.name(id).to_owned(),
                id: Some(id.0),
                // The name stays in service while it passes to the successor.
                status: match directory.successor(id) {
                    Some((_, replacement)) if replacement.is_committed => "starting",
                    _ => status_text(database),
                },
                message: match directory.successor(id).and_then(|(id, _)| Some((id, directory.get(id)?))) {
                    Some((id, successor)) => {
                        format!("database {id} is about to replace it; {}", status_message(successor, &count))
                            .trim_end_matches("; ")
                            .to_owned()
                    }
                    None => status_message(database, &count),
                },
                quota_mib: database.options.quota_bytes.map(|bytes| bytes >> 20),
                branch_of: database
                    .parent
                    .filter(|parent| self.is_visible(*parent, login))
                    .map(|parent| directory.name(parent).to_owned()),
                is_default: id.is_default(),
                partitions: count(database.layout),
                has_automatic_partitions: Some(database.is_automatic),
                nodes: BTreeSet::from_iter(places.map(|place| meta.members[&place.peer].node.0.clone()))
                    .into_iter()
                    .collect(),
                kept_until: kept_until.map(|seconds| DateTime {
                    seconds: seconds.cast_signed(),
                    nanoseconds: 0,
                    zone: Zone::Offset(0),
                }),
            }
        };
        let named = directory.all().filter(|(_, database)| database.lineage.replacement.is_none());
        let mut all = Vec::from_iter(named.filter(|(id, _)| self.is_visible(*id, login)).map(info));
        all[1..].sort_by(|first, second| first.name.cmp(&second.name));
        all.push(DatabaseInfo { name: SYSTEM_NAME.to_owned(), status: "online", ..DatabaseInfo::default() });
        all
    }
}

/// Neo4j's names.
fn status_text(database: &Database) -> &'static str {
    match database.status {
        DatabaseStatus::Online | DatabaseStatus::Switching => "online",
        DatabaseStatus::Loading => "store copying",
        DatabaseStatus::Failed => "offline",
        DatabaseStatus::Starting => "starting",
        DatabaseStatus::Stopping => "stopping",
        DatabaseStatus::Dropped => "dropped",
    }
}

fn status_message(database: &Database, count: &dyn Fn(LayoutId) -> Option<u32>) -> String {
    let copy = database.copy.as_ref().map(|CopyJob { source, target, checkpoint }| {
        let Some((from, to)) = source.layout().and_then(count).zip(count(*target)) else {
            return "a client is loading a backup".to_owned();
        };
        format!(
            "copying {from} partitions into {to}: {} are done, and {} versions",
            checkpoint.partition, checkpoint.versions
        )
    });
    let failure = database.failure.as_ref().map(|why| format!("its last copy was cancelled: {why}"));
    let quota = database.is_over_quota.then(|| "it exceeds its quota".to_owned());
    Vec::from_iter([copy, failure, quota].into_iter().flatten()).join("; ")
}
