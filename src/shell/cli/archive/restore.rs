//! `archive fetch` and `archive restore`.

use std::{
    collections::BTreeMap,
    env,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use kotoba_archive::{Catalog, Folder, Segment};
use kotoba_coordinator::past::point_in_time::{PointInTime, snapshot_of};
use kotoba_node::backup::{self, Fetched};
use kotoba_node::{
    backup::{Backup, MANIFEST, Unfinished},
    data_dir::identity,
    users::Accounts,
};
use kotoba_placement::{
    Register,
    database::{DatabaseId, DatabaseOptions},
};
use kotoba_query::Value;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use serde_json::{Value as Json, json};

use super::{counter, location::LocationArgs};
use crate::{
    args::{NodeArgs, OutputArgs},
    backup::is_time,
    output,
    progress::Progress,
    restore::{self, scratch},
    restored_node::{add_database, grant, start_alone},
    settings::Settings,
};

#[derive(Debug, Args)]
pub(crate) struct FetchArgs {
    #[command(flatten)]
    location: LocationArgs,
    /// A new or empty directory.
    directory: PathBuf,
    /// A time such as 2026-12-01T09:00Z, a timestamp or a bookmark [default: the newest].
    #[arg(long, value_name = "WHEN")]
    as_of: Option<String>,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    location: LocationArgs,
    /// A time such as 2026-12-01T09:00Z; for one database also a timestamp or a bookmark [default: the newest].
    #[arg(long, value_name = "WHEN")]
    as_of: Option<String>,
    /// Leaves out a database other than `neo4j`.
    #[arg(long, value_name = "NAME", conflicts_with = "database")]
    without: Vec<String>,
    #[command(flatten)]
    node: NodeArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn fetch(args: FetchArgs) -> Result<(), ClusterError> {
    let database = args.location.one().await?;
    let unfinished = Unfinished::begin(&args.directory)?;
    let (_, summary) =
        download(&database.name, database.folder, args.as_of.as_deref(), None, unfinished.path()).await?;
    unfinished.finish(None, MANIFEST)?;
    output::print(args.output.output, &summary, || format!("a backup is in {}", args.directory.display()))
}

pub(super) async fn run(args: RestoreArgs) -> Result<(), ClusterError> {
    let (settings, as_of) = (Settings::gather(args.node, |name| env::var(name).ok())?, args.as_of.as_deref());
    let first = args.location.one().await?;
    // No node can start on the directory until it has all databases.
    let unfinished = Unfinished::begin(&settings.data_dir)?;
    let inner = Settings { data_dir: unfinished.path().join("node"), ..settings.clone() };
    let backup = scratch(unfinished.path())?;
    let (fetched, summary) =
        download(&first.name, first.folder.clone(), as_of, settings.partitions, backup.path()).await?;
    let others =
        if args.location.database.is_some() { Vec::new() } else { others(&fetched, &args.without, as_of)? };

    let progress = Progress::new("restore", Backup::steps(&fetched.manifest, None));
    Backup::check(backup.path(), &fetched.manifest, &|| progress.increment())?
        .restore(restore::first_node(&inner), None)?;
    drop((progress, backup));

    let mut summaries = vec![summary];
    if !others.is_empty() {
        let (node, accounts) =
            (start_alone(&inner).await?, Accounts::decode(fetched.metadata.registers.get(Register::Users))?);
        let loading = async {
            let mut new_ids = BTreeMap::from([(DatabaseId::DEFAULT, DatabaseId::DEFAULT)]);
            for (id, name, options) in others {
                let backup = scratch(unfinished.path())?;
                let advise = |error: ClusterError| {
                    ClusterError::new(
                        error.code(),
                        format!("{} (--without {name} restores the others)", error.what()),
                    )
                };
                let (fetched, summary) =
                    download(&name, first.folder.sibling(id), as_of, None, backup.path())
                        .await
                        .map_err(advise)?;
                let saved = (backup.path(), fetched.manifest);
                let new = add_database(&node, (name, options), saved, backup.path()).await?;
                grant(&node, &accounts, id, new).await?;
                summaries.push(summary);
                new_ids.insert(id, new);
            }
            // An erasure follows these links, also past a database that was left out.
            let parents = BTreeMap::from_iter(fetched.metadata.branches.iter().copied());
            for (id, new) in &new_ids {
                let ancestors = std::iter::successors(parents.get(id), |id| parents.get(id));
                if let Some(parent) = ancestors.take(parents.len()).find_map(|ancestor| new_ids.get(ancestor))
                {
                    node.services.serving()?.databases.adopt_branch(*new, *parent).await?;
                }
            }
            Ok(())
        };
        loading.await.and(node.stop().await)?;
    }
    unfinished.finish_from(&inner.data_dir, Some("wal"), identity::FILE)?;

    let data_dir = settings.data_dir.display().to_string();
    let summary = json!({ "data_dir": data_dir, "node": settings.node_id.0, "databases": summaries });
    output::print(args.output.output, &summary, || format!("{} databases in {data_dir}", summaries.len()))?;
    restore::print_start_hint(&settings);
    Ok(())
}

/// Writes a backup, and says what it has.
async fn download(
    name: &str,
    folder: Folder,
    as_of: Option<&str>,
    partitions: Option<u32>,
    dir: &Path,
) -> Result<(Fetched, Json), ClusterError> {
    let catalog = Catalog::read(folder).await?;
    let latest = catalog.latest_metadata().await?;
    let resolve = |when: &str| {
        snapshot_of(
            PointInTime::parse(&Value::String(when.into()), &latest.cluster_id)?.resolve(&latest.anchors)?,
        )
    };
    let mut snapshot = as_of.map(resolve).transpose()?;
    if let Some(idle) = snapshot.and_then(|wanted| catalog.idle_before(wanted)) {
        output::message(&format!(
            "{name} was idle when it was last archived, at {}: it is restored to that time",
            idle.time()
        ));
        snapshot = None;
    }
    let fetched =
        backup::fetch(&catalog, snapshot, partitions, dir, &counter("steps of reading and merging")).await?;
    let timestamp = fetched.manifest.timestamp().unwrap_or_default().0;
    let time = latest.anchors.time_of(timestamp).map(|micros| {
        humantime::format_rfc3339_millis(std::time::UNIX_EPOCH + Duration::from_micros(micros)).to_string()
    });
    output::message(&format!("{name}: timestamp {timestamp} {}", time.as_deref().unwrap_or_default()));
    if let Some([from, to]) = fetched.changed_between.map(|segments| segments.map(Segment::time)) {
        output::message(&format!(
            "{name}: the users, settings and databases are those of {from}, and some had changed by {to}"
        ));
    }
    if fetched.erased > 0 {
        output::message(&format!(
            "{name}: {} entities were erased later, and are left out or have their earliest remaining versions",
            fetched.erased
        ));
    }
    let summary = json!({ "database": name, "timestamp": timestamp, "time": time, "erased": fetched.erased });
    Ok((fetched, summary))
}

/// The databases to restore beside the default one.
fn others(
    default: &Fetched,
    without: &[String],
    as_of: Option<&str>,
) -> Result<Vec<(DatabaseId, String, DatabaseOptions)>, ClusterError> {
    let mut others = default.metadata.databases.clone();
    for left_out in without {
        if others.extract_if(.., |(_, name, _)| name.eq_ignore_ascii_case(left_out)).count() == 0 {
            return Err(ClusterError::new(
                ErrorCode::Usage,
                format!("--without {left_out}: there was no further database of that name then"),
            ));
        }
    }
    if !others.is_empty() && !as_of.is_none_or(is_time) {
        return Err(ClusterError::new(
            ErrorCode::Usage,
            "each database has its own timestamps: give --as-of a time, or add --database",
        ));
    }
    Ok(others)
}
