//! `restore`: the first node of a new cluster, with everything that a backup holds.

use std::{
    env,
    path::{Path, PathBuf},
    process::ExitCode,
};

use kotoba_coordinator::past::point_in_time::{PointInTime, snapshot_of};
use kotoba_graph::bulk::HistoryDigest;
use kotoba_node::{
    backup::{Backup, FirstNode, Manifest, Repartitioning, Unfinished, read_anchors, unwritable},
    data_dir::identity,
    users::Accounts,
};
use kotoba_placement::{
    Register,
    database::{DEFAULT_NAME, DatabaseId},
};
use kotoba_query::Value;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_server::start::RunningNode;
use serde_json::json;
use tempfile::TempDir;

use super::{
    args::RestoreArgs,
    backup::{FURTHER, LIST, is_time, rewound},
    databases::Further,
    output,
    progress::Progress,
    restored_node::{add_database, grant, start_alone},
    settings::Settings,
};

pub(super) async fn run(args: RestoreArgs) -> Result<ExitCode, ClusterError> {
    let settings = Settings::gather(args.node, |name| env::var(name).ok())?;
    let manifest = manifest_at(&args.backup, args.as_of.clone())?.with_partitions_option(settings.partitions);
    let further = further_backups(&args.backup, args.as_of.as_deref(), &args.without)?;
    let timestamp = manifest.timestamp().map(|timestamp| timestamp.0);
    let saved = manifest.partitions.len();
    let repartitioning = settings.partitions.filter(|wanted| *wanted as usize != saved);
    let repartitioning =
        repartitioning.map(|partitions| Repartitioning { partitions, keeps_sessions: !args.drop_sessions });
    if args.drop_sessions && repartitioning.is_none() {
        let what =
            format!("--drop-sessions needs --partitions with another number than the backup's {saved}");
        return Err(ClusterError::new(ErrorCode::Usage, what));
    }
    // No node can start on the directory until it has all databases.
    let unfinished = (!further.is_empty()).then(|| Unfinished::begin(&settings.data_dir)).transpose()?;
    let staged = unfinished.as_ref().map_or_else(|| settings.data_dir.clone(), |dir| dir.path().join("node"));
    let inner = Settings { data_dir: staged, ..settings.clone() };
    let (node, Settings { node_id, data_dir, .. }) = (first_node(&inner), &settings);
    let progress = Progress::new("restore", Backup::steps(&manifest, repartitioning));
    let increment = || progress.increment();
    let backup = Backup::check(&args.backup, &manifest, &increment)?;
    let (history, notice) = (backup.restore(node, repartitioning)?, backup.erasure_notice());
    drop(progress);
    notice.iter().for_each(|notice| output::message(notice));
    let names = Vec::from_iter(further.iter().map(|(database, ..)| database.name.clone()));
    if let Some(unfinished) = unfinished {
        let node = start_alone(&inner).await?;
        load_further(&node, further, unfinished.path()).await.and(node.stop().await)?;
        unfinished.finish_from(&inner.data_dir, Some("wal"), identity::FILE)?;
    }
    let partitions = repartitioning.map_or(saved, |new| new.partitions as usize);
    let data_dir = data_dir.display().to_string();
    let mut summary = json!({ "partitions": partitions, "data_dir": data_dir, "node": node_id.0, "timestamp": timestamp, "further_databases": names });
    let mut text = format!("{partitions} partitions in {data_dir}");
    if let Some(HistoryDigest { versions, sum }) = history {
        summary["repartitioned"] =
            json!({ "from": saved, "versions": versions, "digest": format!("{sum:032x}") });
        text += &format!(", made from {saved}: {versions} versions read back and verified");
    }
    text.extend((!names.is_empty()).then(|| format!(", and {} further databases", names.len())));
    output::print(args.output.output, &summary, || text)?;
    print_start_hint(&settings);
    Ok(ExitCode::SUCCESS)
}

type FurtherBackup = (Further, PathBuf, Manifest);

/// The backups of the databases beside `neo4j`, if the backup is a whole cluster's.
fn further_backups(
    dir: &Path,
    as_of: Option<&str>,
    without: &[String],
) -> Result<Vec<FurtherBackup>, ClusterError> {
    let (folder, usage) = (dir.join(FURTHER), |what: String| ClusterError::new(ErrorCode::Usage, what));
    let mut listed: Vec<Further> = Vec::new();
    if folder.exists() || dir.join(LIST).exists() {
        let list = std::fs::read(dir.join(LIST)).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        let unreadable = |error| format!("cannot read {}: {error}", dir.join(LIST).display());
        listed = list.map_err(|error| ClusterError::new(ErrorCode::File, unreadable(error)))?;
    }
    for name in without {
        if listed.extract_if(.., |database| database.name.eq_ignore_ascii_case(name)).count() == 0 {
            return Err(usage(format!("--without {name}: the backup has no further database of that name")));
        }
    }
    if !listed.is_empty() && !as_of.is_none_or(is_time) {
        return Err(usage("each database has its own timestamps: give --as-of a time".to_owned()));
    }
    let read = |database: Further| {
        let dir = folder.join(&database.name);
        let manifest =
            manifest_at(&dir, as_of.map(str::to_owned)).map_err(|error| advise(&database, &error))?;
        Ok((database, dir, manifest))
    };
    listed.into_iter().map(read).collect()
}

async fn load_further(
    node: &RunningNode,
    further: Vec<FurtherBackup>,
    parent: &Path,
) -> Result<(), ClusterError> {
    let mut loaded = vec![(DEFAULT_NAME.to_owned(), DatabaseId::DEFAULT, None)];
    for (database, dir, manifest) in further {
        let (registers, scratch) = (manifest.registers().unwrap_or_default(), scratch(parent)?);
        let loading =
            add_database(node, (database.name.clone(), database.options()), (&dir, manifest), scratch.path());
        let new = loading.await.map_err(|error| advise(&database, &error))?;
        // In its own backup a database is the default one.
        grant(node, &Accounts::decode(registers.get(Register::Users))?, DatabaseId::DEFAULT, new).await?;
        loaded.push((database.name, new, database.branch_of));
    }
    for (_, id, branch_of) in &loaded {
        if let Some((_, parent, _)) = loaded.iter().find(|(name, ..)| Some(name) == branch_of.as_ref()) {
            node.services.serving()?.databases.adopt_branch(*id, *parent).await?;
        }
    }
    Ok(())
}

fn advise(Further { name, .. }: &Further, error: &ClusterError) -> ClusterError {
    ClusterError::new(error.code(), format!("{} (--without {name} restores the others)", error.what()))
}

pub(super) fn scratch(parent: &Path) -> Result<TempDir, ClusterError> {
    tempfile::tempdir_in(parent).map_err(|error| unwritable(parent, &error))
}

/// The manifest of a backup, as of a point in time.
pub(super) fn manifest_at(dir: &Path, as_of: Option<String>) -> Result<Manifest, ClusterError> {
    let manifest = Manifest::read(dir)?;
    let Some(when) = as_of else { return Ok(manifest) };
    let moment = PointInTime::parse(&Value::String(when.into()), &manifest.cluster_id)?;
    rewound(manifest, snapshot_of(moment.resolve(&read_anchors(dir)?)?)?)
}

pub(super) fn first_node(settings: &Settings) -> FirstNode<'_> {
    let Settings { node_id, address, data_dir, replication_factor, tuning, .. } = settings;
    FirstNode {
        id: node_id,
        address,
        data_dir,
        replication_factor: *replication_factor,
        tuning,
        max_feature_level: settings.max_feature_level,
    }
}

pub(super) fn print_start_hint(Settings { node_id, address, data_dir, peers, .. }: &Settings) {
    let (data_dir, all) =
        (data_dir.display(), Vec::from_iter([address].into_iter().chain(peers).cloned()).join(","));
    output::message(&format!(
        "start it:  kotoba-cluster --node-id={node_id} --address={address} --data-dir={data_dir} --peers={all}\n\
         then others, with empty data directories:  kotoba-cluster --node-id=… --address=… --peers={all}\n\
         list every node in each --peers, so that any of them can rejoin after losing its disk"
    ));
}
