//! Repeats an erasure in the databases that derive from the erased one, and finds the relatives that still hold its entities.
//!
//! The directory decides by lineage which databases those are. It is asked again after each one, because a branch that is taken from a
//! database before its erasure has the entities too. Every step may be repeated.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
};

use futures_util::future::{join, join_all, try_join_all};
use kotoba_base::level::FeatureLevel;
use kotoba_graph::mvcc::{HistoryQuery, Identity, ReadOp};
use kotoba_isolation::reader::{NAMED_MAX, PartitionRead};
use kotoba_placement::database::{Database, DatabaseId, DatabaseStatus, Directory};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use tokio::time::{Instant, timeout};

use super::erasure::{Erasure, Request, Target};
use crate::{
    history::History, manager::TransactionManager, supervision::activity::Activity, transaction::Transaction,
};

const ARCHIVE: &str = "the archive";

/// The progress of an erasure in other databases, in files and in the archive.
#[derive(Debug, Default)]
pub(crate) struct ErasureOutcome {
    /// The nodes whose files may still have the data, and [`ARCHIVE`] if a restore may still return it.
    pub(crate) pending: Vec<String>,
    /// The other databases in which something was erased.
    pub(crate) erased_in: Vec<String>,
    /// The related databases that still have an entity, or may have.
    pub(crate) held_by: Vec<String>,
    /// The targets that only derived databases knew.
    pub(crate) found: BTreeSet<Target>,
    /// By when the erased bytes have left the archive, in microseconds since 1970.
    pub(crate) archived_until: Option<u64>,
}

/// Several dropped databases may have one name.
fn label(directory: &Directory, id: DatabaseId) -> String {
    let name = directory.name(id);
    if directory.named(name) == Some(id) { name.to_owned() } else { format!("{name} ID {id}") }
}

impl History<'_> {
    /// Repeats this database's erasure in derived ones. Returns when the nodes have rewritten their files, or the erasure's wait is over.
    pub(crate) async fn erase_derived(self, erasure: &Erasure) -> Result<ErasureOutcome, ClusterError> {
        let (databases, id, began) = (self.manager.databases()?, self.manager.database().id, Instant::now());
        let mut changes = self.manager.router.handle.shared.directory.subscribe();
        let (mut outcome, mut visited, mut erased) =
            (ErasureOutcome::default(), BTreeSet::new(), vec![self.manager.home()]);
        // A key resolves to the node that has it in this database. Only an unknown key is looked up again.
        let requests = Vec::from_iter(erasure.calls.iter().map(|(request, resolved)| {
            Request {
                targets: resolved
                    .entities
                    .iter()
                    .copied()
                    .map(Target::Identity)
                    .chain(resolved.unknown.clone())
                    .collect(),
                ..*request
            }
        }));
        let kept = Vec::from_iter(erasure.entities(true));
        loop {
            Box::pin(databases.catch_up()).await?;
            let mut derived = databases.directory().derived(id).into_iter();
            let Some(next) =
                derived.find(|other| !mutant!(ErasureSkipsDerivedDatabases) && visited.insert(*other))
            else {
                break;
            };
            // A copy that began before the erasure may have read the entities.
            let is_settled =
                |database: &Database| database.status == DatabaseStatus::Failed || !database.is_incomplete();
            let settled = changes.wait_for(|directory| directory.get(next).is_none_or(is_settled));
            _ = timeout(
                erasure.wait.max(self.manager.router.deadline).saturating_sub(began.elapsed()),
                settled,
            )
            .await
            .map(drop);
            let directory = databases.directory();
            let Some(database) = directory.get(next).filter(|it| it.status != DatabaseStatus::Failed) else {
                continue;
            };
            let is_reachable = !database.is_incomplete() && self.can_read(database);
            let Some(manager) = databases.get(next.home()).filter(|_| is_reachable) else {
                outcome.held_by.push(label(&directory, next));
                continue;
            };
            // A predecessor may have been imported separately, so its node with the same key may have another identity.
            let is_predecessor = database.kept_until.is_some() && database.name == directory.name(id);
            let mut own = requests.clone();
            own.extend(erasure.calls.keys().filter(|_| is_predecessor).cloned());
            let repeating = async {
                let has_erased = History::of(&manager).repeat_erasure(&own, &mut outcome.found).await?;
                Ok::<_, ClusterError>((
                    has_erased,
                    History::of(&manager).keeps_other_versions(self.manager, &kept).await?,
                ))
            };
            let repeated = repeating.await;
            if matches!(repeated, Ok((_, true))) {
                outcome.held_by.push(label(&directory, next));
            }
            match repeated.map(|(has_erased, _)| has_erased) {
                Ok(false) => {}
                Ok(true) => {
                    outcome.erased_in.push(label(&directory, next));
                    erased.push(manager);
                }
                Err(_) if databases.directory().is_purged(next) => {}
                // Several of its nodes have a key.
                Err(error) if error.code() == ErrorCode::Statement => {
                    outcome.held_by.push(label(&directory, next));
                }
                Err(error) => return Err(error),
            }
        }
        let directory = databases.directory();
        let entities = requests.iter().flat_map(|request| &request.targets).filter_map(Target::identity);
        let entities = Vec::from_iter(entities.collect::<BTreeSet<_>>());
        for relative in directory.relatives(id) {
            let Some(database) = directory.get(relative).filter(|it| it.status != DatabaseStatus::Failed)
            else {
                continue;
            };
            let manager = databases
                .get(relative.home())
                .filter(|_| !database.is_incomplete() && self.can_read(database));
            // A relative that does not answer must not fail an erasure that is complete.
            if !matches!(manager.as_ref(), Some(manager) if matches!(History::of(manager).holds_any(&entities).await, Ok(false)))
            {
                outcome.held_by.push(label(&directory, relative));
            }
        }
        let left = erasure.wait.saturating_sub(began.elapsed());
        let scrubbing = try_join_all(Vec::from_iter(
            erased.iter().map(|manager| History::of(manager).await_scrubbed(left)),
        ));
        let archiving =
            join_all(Vec::from_iter(erased.iter().map(|home| databases.archive_erasures(home, left))));
        let (pending, archived) = join(scrubbing, archiving).await;
        outcome.pending.extend(pending?.into_iter().flatten().collect::<BTreeSet<_>>());
        outcome.pending.extend(archived.contains(&false).then(|| ARCHIVE.to_owned()));
        Ok(outcome)
    }

    /// Below feature level 11 the seal of a drop refuses erasures too.
    fn can_read(self, database: &Database) -> bool {
        database.kept_until.is_none() || self.manager.router.handle.shared.level() >= FeatureLevel::LINEAGE
    }

    /// An activity whose reads are served in a dropped database.
    fn erasing_activity(self) -> Arc<Activity> {
        let activity = self.manager.internal_activity();
        activity.is_erasing.store(true, Ordering::Relaxed);
        self.manager.database().touch();
        activity
    }

    /// Returns whether the database had any of the targets, and adds those to `found`.
    async fn repeat_erasure(
        self,
        requests: &[Request],
        found: &mut BTreeSet<Target>,
    ) -> Result<bool, ClusterError> {
        let (activity, mut erasure) = (&self.erasing_activity(), Erasure::new(self.manager.request_memory()));
        for request in requests {
            let resolving = |manager: Arc<TransactionManager>| async move {
                History::of(&manager).fresh_reader(activity).await?.resolve_targets(request).await
            };
            let resolved = self.manager.across_layouts(resolving).await?;
            found.extend(request.targets.difference(&resolved.unknown).cloned());
            erasure.calls.insert(request.clone(), resolved);
        }
        self.manager.drop_named_graphs_with_data().await?;
        // The files and the archive may have an entity that is collected, so this runs in any case.
        History::of(&self.manager.current()).erase(activity, &erasure).await?;
        Ok(erasure.calls.values().any(|resolved| !resolved.entities.is_empty()))
    }

    /// Whether the current version of an entity, which an erasure of its history keeps, is not the one in another database. It may
    /// then have a value that the other has removed.
    async fn keeps_other_versions(
        self,
        other: &Arc<TransactionManager>,
        entities: &[Identity],
    ) -> Result<bool, ClusterError> {
        for entities in entities.chunks(bound!(NAMED_MAX)) {
            if !self
                .live_versions(entities)
                .await?
                .is_subset(&History::of(other).live_versions(entities).await?)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn live_versions(self, entities: &[Identity]) -> Result<BTreeSet<Identity>, ClusterError> {
        let activity = &self.erasing_activity();
        let reading = |manager: Arc<TransactionManager>| async move {
            History::of(&manager).fresh_reader(activity).await?.stored_entities(entities).await
        };
        let (nodes, edges) = self.manager.across_layouts(reading).await?;
        Ok(nodes.iter().chain(&edges).filter(|entity| !entity.deleted).map(|entity| entity.version).collect())
    }

    pub(crate) async fn holds_any(self, entities: &[Identity]) -> Result<bool, ClusterError> {
        let activity = &self.erasing_activity();
        let reading = |manager: Arc<TransactionManager>| async move {
            History::of(&manager).fresh_reader(activity).await?.has_contents(entities).await
        };
        self.manager.across_layouts(reading).await
    }
}

impl Transaction {
    /// Whether an entity is live, or has an earlier version. An erased one has only its tombstone.
    async fn has_contents(&mut self, entities: &[Identity]) -> Result<bool, ClusterError> {
        for entities in entities.chunks(bound!(NAMED_MAX)) {
            let (nodes, edges) = self.stored_entities(entities).await?;
            for entity in nodes.iter().chain(&edges) {
                if !entity.deleted {
                    return Ok(true);
                }
                let reads = self.core.everywhere(ReadOp::History(HistoryQuery::Versions(entity.identity)));
                let pages = self
                    .core
                    .fetch(reads.into_iter().map(|read| PartitionRead { limit: 2, ..read }).collect())
                    .await?;
                if pages
                    .iter()
                    .any(|page| page.found.len() > 1 || page.found.iter().any(|version| !version.deleted))
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
