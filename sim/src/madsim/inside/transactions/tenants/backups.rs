//! Takes backups among the faults. One is restored as a new cluster, in which each tenant must find its subgraph of that time.

use std::{
    error::Error,
    io::Write as _,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use kotoba_db_cluster::{
    ClusterConfig, FeatureLevel, KotobaCluster, NodeId, Tuning,
    backup::{Backup, FirstNode, Manifest, file_name, inspect, write_anchors},
    client::{Client, ClientOptions},
    error::{ClusterError, ErrorCode},
    placement::{PartitionId, Registers},
    query::Map,
    runtime::fs,
    txn::Timestamp,
};
use madsim::time::{sleep, timeout};

use super::{
    super::{
        super::{certificates::tls_files, clients, cluster, verdict},
        journal::Phase,
        worker::{WAIT_TIMEOUT, Worker, within},
    },
    Feature,
    model::Model,
    reads::Snapshot,
};
use crate::check::{Check, Verdict, Violation};

type Failure = Box<dyn Error + Send + Sync>;

/// Takes backups while there are faults. Returns the directory of the last complete one.
pub(super) async fn take_among_faults(worker: Worker) -> Option<PathBuf> {
    let mut last = None;
    for attempt in 0.. {
        sleep(Duration::from_millis(100 + worker.below(600))).await;
        if !matches!(worker.journal().phase, Phase::Faults) || (last.is_some() && worker.below(2) == 0) {
            break;
        }
        let directory = PathBuf::from(format!("/backup-{attempt}"));
        match timeout(WAIT_TIMEOUT, take(&worker, &directory)).await {
            Ok(Ok(())) => {
                worker.journal().count("backups-among-faults");
                last = Some(directory);
            }
            outcome => tracing::debug!(target: "kotoba_sim", "no backup: {outcome:?}"),
        }
    }
    last
}

/// The steps of the `backup` command.
async fn take(worker: &Worker, directory: &Path) -> Result<(), Failure> {
    // A client keeps the first partition count that it has seen.
    let client = &if worker.has(Feature::Repartitioning) {
        worker.client.database("neo4j").await?
    } else {
        worker.client.clone()
    };
    let (begun, mut saved) = (client.begin_backup().await?, Vec::new());
    fs::create_dir_all(directory)?;
    let cluster = client.refresh().await?;
    for row in &cluster.partitions {
        // Writes and faults come between the partitions, and any replica may be behind.
        sleep(Duration::from_millis(worker.below(60))).await;
        let holder = row.nodes.get(worker.below(row.nodes.len().max(1) as u64) as usize);
        let node = cluster.nodes.iter().find(|node| Some(&node.id) == holder).ok_or("it has no holder")?;
        let (address, partition) = (format!("{}:{}", node.address, node.port), PartitionId(row.partition));
        let mut parts = client.backup_partition(&address, partition).await?;
        let mut file = fs::File::create(directory.join(file_name(partition)))?;
        while let Some(part) = parts.message().await? {
            file.write_all(&part.data)?;
        }
        saved.push(inspect(directory, partition)?);
    }
    let registers = if begun.registers.is_empty() {
        Registers::default()
    } else {
        Registers::decode(&begun.registers).expect("a node encodes its registers")
    };
    write_anchors(directory, &client.anchors().await?)?;
    let manifest = Manifest::new(cluster.cluster_id, cluster.replication_factor, saved);
    Ok(manifest.with(Some(begun.number), &registers).write(directory)?)
}

/// Restores a backup on the worker's machine. Without one, the healed cluster must give it.
pub(super) async fn check(worker: Worker, taken: Option<PathBuf>, models: Vec<(u8, Model)>) -> Verdict {
    let directory = taken.clone().unwrap_or_else(|| "/backup".into());
    if taken.is_none() {
        take(&worker, &directory).await.map_err(failed)?;
    }
    let manifest = Manifest::read(&directory).map_err(|error| failed(error.into()))?;
    let own = manifest.timestamp().expect("tenants have run transactions").0.cast_signed();
    let earlier = Vec::from_iter(models.iter().flat_map(|(_, model)| model.snapshots.range(..own)));
    // Half of the restores go back to a tenant's snapshot.
    let timestamp =
        earlier.get(worker.below(2 * earlier.len().max(1) as u64) as usize).map_or(own, |it| *it.0);
    let to = Timestamp(timestamp.cast_unsigned());
    let manifest = if timestamp == own {
        manifest
    } else {
        manifest.rewound(to).map_err(|error| failed(error.into()))?.0
    };
    let node = match restore(&worker, &directory, &manifest).await {
        Err(error) if error.code() == ErrorCode::Expired && worker.has(Feature::Retention) => return Ok(()),
        outcome => outcome.map_err(|error| failed(error.into()))?,
    };
    compare(&worker, node, &models, timestamp, own).await?;
    worker.journal().count("backups-restored");
    Ok(())
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn failed(error: Failure) -> Violation {
    Violation::new(Check::Liveness, format!("backup and restore: {error}"))
}

fn address_of(worker: &Worker) -> SocketAddr {
    SocketAddr::new(cluster::client_ip(worker.number), cluster::PORT)
}

/// A restored node must have each subgraph of `timestamp`, without what was erased up to `own`.
pub(super) async fn compare(
    worker: &Worker,
    mut node: KotobaCluster,
    models: &[(u8, Model)],
    timestamp: i64,
    own: i64,
) -> Verdict {
    let options =
        ClientOptions { client_id: Some("restored".to_owned()), ..clients::options(&worker.profile) };
    let client =
        Client::connect(vec![address_of(worker).to_string()], options).await.expect("the address is good");
    verdict::serves(&client).await.map_err(|failure| failed(failure.message.into()))?;
    // The first statement waits for the leaders.
    let written = within(WAIT_TIMEOUT, client.cypher("CREATE (:Restored)", &Map::default())).await;
    written.map_err(|error| failed(error.into()))?;
    for (owner, model) in models {
        let reading = within(WAIT_TIMEOUT, Snapshot::read(&client, *owner, worker.has(Feature::Searches)));
        let snapshot = reading.await.map_err(|error| failed(error.into()))?;
        snapshot.check()?;
        let differs = |what| Violation::new(Check::Invariant, format!("restored from {own}: {what}"));
        model.check_past(&snapshot.items, timestamp, own).map_err(differs)?;
    }

    node.stop().await.map_err(|error| failed(error.into()))
}

pub(super) async fn restore(
    worker: &Worker,
    directory: &Path,
    manifest: &Manifest,
) -> Result<KotobaCluster, ClusterError> {
    let (address, id) = (address_of(worker), NodeId("restored".to_owned()));
    let mut tuning = cluster::tuning(&worker.profile, 0, None);
    tuning.network.request_timeout = Tuning::default().network.request_timeout;
    let first = FirstNode {
        id: &id,
        address: &address.to_string(),
        data_dir: Path::new(cluster::DATA),
        replication_factor: None,
        tuning: &tuning,
        max_feature_level: FeatureLevel::CURRENT,
    };
    Backup::check(directory, manifest, &|| ())?.restore_into(first, || Ok(cluster::open_store()?))?;
    let config = ClusterConfig { partition_count: manifest.partitions.len(), ..ClusterConfig::default() };
    let mut builder =
        KotobaCluster::builder(id).config(config).tuning(tuning).data_dir(cluster::DATA).insecure();
    if worker.profile.tls {
        builder = builder.tls(tls_files());
    }
    let mut node = builder.build().await?;
    node.add_database(cluster::open_store()?).await?;
    node.start(address).await?;
    Ok(node)
}
