//! `restore`: the first node of a new cluster, with everything that a backup holds.

use std::{env, path::Path, process::ExitCode};

use kotoba_graph::bulk::HistoryDigest;
use kotoba_node::backup::{Backup, FirstNode, Manifest, Repartitioning, read_anchors};
use kotoba_query::Value;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_session::history::point_in_time::{PointInTime, snapshot_of};
use serde_json::json;

use super::{args::RestoreArgs, backup::rewound, output, progress::Progress, settings::Settings};

pub(super) fn run(args: RestoreArgs) -> Result<ExitCode, ClusterError> {
    let settings = Settings::gather(args.node, |name| env::var(name).ok())?;
    let manifest = manifest_at(&args.backup, args.as_of)?;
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
    let (node, Settings { node_id, data_dir, .. }) = (first_node(&settings), &settings);
    let progress = Progress::new("restore", Backup::steps(&manifest, repartitioning));
    let one_more = || progress.one_more();
    let backup = Backup::check(&args.backup, &manifest, &one_more)?;
    let (history, notice) = (backup.restore(node, repartitioning)?, backup.erasure_notice());
    drop(progress);
    notice.iter().for_each(|notice| output::message(notice));
    let partitions = repartitioning.map_or(saved, |new| new.partitions as usize);
    let data_dir = data_dir.display().to_string();
    let mut summary =
        json!({ "partitions": partitions, "data_dir": data_dir, "node": node_id.0, "timestamp": timestamp });
    let mut text = format!("{partitions} partitions in {data_dir}");
    if let Some(HistoryDigest { versions, sum }) = history {
        summary["repartitioned"] =
            json!({ "from": saved, "versions": versions, "digest": format!("{sum:032x}") });
        text += &format!(", made from {saved}: {versions} versions read back and verified");
    }
    output::print(args.output.output, &summary, || text)?;
    tell_how_to_start(&settings);
    Ok(ExitCode::SUCCESS)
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

pub(super) fn tell_how_to_start(Settings { node_id, address, data_dir, .. }: &Settings) {
    let data_dir = data_dir.display();
    output::message(&format!(
        "start it:  kotoba-cluster --node-id={node_id} --address={address} --data-dir={data_dir}\nthen others, with \
         empty data directories:  kotoba-cluster --node-id=… --address=… --peers={address}"
    ));
}
