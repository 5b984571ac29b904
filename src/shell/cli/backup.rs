//! `backup`: an online backup, with a snapshot file for each partition.
//!
//! The backup of a whole cluster is that of `neo4j`, with one for each further database in the folder [`FURTHER`].

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kotoba_client::{Client, routes::address_of, v1};
use kotoba_coordinator::past::point_in_time::PointInTime;
use kotoba_node::backup::{
    MANIFEST, Manifest, SavedPartition, Unfinished, check_retained, erasure_notice, file_name, inspect,
    unwritable, write_anchors,
};
use kotoba_placement::{PartitionId, Register, Registers};
use kotoba_query::Value;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::database::repartitioned,
};
use kotoba_runtime::{fs, tasks};
use kotoba_txn::Timestamp;
use serde_json::json;
use tokio::{
    fs::File,
    io::AsyncWriteExt as _,
    time::{Instant, sleep, timeout},
};
use tonic::Streaming;

use super::{
    args::BackupArgs,
    connect::{connect, is_repartitioned},
    databases::{self, Further},
    history, output,
    progress::Progress,
};

/// Partitions saved at the same time.
const CONCURRENT_PARTITIONS: usize = 64;
/// Attempts to fetch a partition, over all its replicas.
const ATTEMPTS: usize = 6;
const PAUSE: Duration = Duration::from_millis(500);
/// After this long without data, the next replica is tried.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The folder with the backups of the other databases, under their names.
pub(super) const FURTHER: &str = "databases";
/// The list of those databases. It lies beside the folder, so that a restore notices if either is missing.
pub(super) const LIST: &str = "databases.json";

pub(super) async fn run(args: BackupArgs) -> Result<ExitCode, ClusterError> {
    let is_named = args.connect.database_name().is_some();
    let (client, began) = (connect(args.connect).await?, Instant::now());
    let as_of = args.as_of.as_deref();
    let unfinished = Unfinished::begin(&args.directory)?;
    let first = save_database(&client, unfinished.path(), as_of).await?;
    // Without a timestamp the cluster has run no statement, so it has no other database.
    let further =
        if is_named || first.timestamp.is_none() { Vec::new() } else { databases::further(&client).await? };
    if !further.is_empty() && !as_of.is_none_or(is_time) {
        let what = "the cluster has several databases, each with its own timestamps: add --database, or give --as-of a time";
        return Err(ClusterError::new(ErrorCode::Usage, what));
    }
    let (mut all, folder) = (vec![first], unfinished.path().join(FURTHER));
    let mut listed = Vec::new();
    for database in further {
        output::message(&format!("saving the database {}", database.name));
        let saving = async |client: Client| {
            fs::create_private_dir(&folder).map_err(|error| unwritable(&folder, &error))?;
            let unfinished = Unfinished::begin(&folder.join(&database.name))?;
            let saved = save_database(&client, unfinished.path(), as_of).await?;
            unfinished.finish(None, MANIFEST).map(|()| saved)
        };
        if let Some(saved) = databases::visit(&client, &database, saving).await? {
            all.push(saved);
            listed.push(database);
        }
    }
    if folder.exists() {
        let list = unfinished.path().join(LIST);
        write_list(&list, &listed).map_err(|error| unwritable(&list, &error))?;
    }
    unfinished.finish(None, MANIFEST)?;

    let count: usize = all.iter().map(|saved| saved.partitions).sum();
    let bytes: u64 = all.iter().map(|saved| saved.bytes).sum();
    let (seconds, names) =
        (began.elapsed().as_secs_f64(), Vec::from_iter(listed.iter().map(|database| &database.name)));
    let summary = json!({
        "partitions": count, "bytes": bytes, "seconds": seconds, "number": all[0].timestamp, "further_databases": names,
    });
    output::print(args.output.output, &summary, || {
        let of = if listed.is_empty() { String::new() } else { format!(" of {} databases", all.len()) };
        format!(
            "{count} partitions{of}, {bytes} bytes in {}, read back and verified",
            args.directory.display()
        )
    })?;
    Ok(ExitCode::SUCCESS)
}

fn write_list(path: &Path, listed: &[Further]) -> std::io::Result<()> {
    let file = std::fs::File::create(path)?;
    serde_json::to_writer_pretty(&file, listed)?;
    file.sync_all()
}

/// Whether a point in time means the same in every database.
pub(super) fn is_time(when: &str) -> bool {
    matches!(PointInTime::parse(&Value::String(when.into()), ""), Ok(PointInTime::Time(_)))
}

struct SavedDatabase {
    partitions: usize,
    bytes: u64,
    /// The timestamp of its snapshot.
    timestamp: Option<u64>,
}

/// Begins again if the database is repartitioned meanwhile.
async fn save_database(
    client: &Client,
    dir: &Path,
    as_of: Option<&str>,
) -> Result<SavedDatabase, ClusterError> {
    loop {
        let client = client.in_current_layout().await?;
        let cluster = client.refresh().await?;
        let partitions = cluster.partition_count;
        let error = match save_layout(&client, cluster, dir, as_of).await {
            Ok(saved) => return Ok(saved),
            Err(error) => error,
        };
        if !is_repartitioned(&client, partitions, &error).await {
            return Err(error);
        }
        output::message("the database was repartitioned: the backup begins again");
        for path in (0..partitions)
            .map(|partition| dir.join(file_name(PartitionId(partition))))
            .filter(|path| path.exists())
        {
            std::fs::remove_file(&path).map_err(|error| unwritable(&path, &error))?;
        }
    }
}

async fn save_layout(
    client: &Client,
    cluster: v1::ClusterConfig,
    dir: &Path,
    as_of: Option<&str>,
) -> Result<SavedDatabase, ClusterError> {
    let as_of = match as_of {
        Some(when) => {
            let snapshot = history::call(
                client,
                "AS OF $when CALL db.timestamp()",
                [("when", Value::String(when.into()))],
            )
            .await?;
            snapshot["timestamp"].as_u64().map(Timestamp)
        }
        None => None,
    };
    let mut begun = client.begin_backup().await?;
    let mut saved = save_all(client, cluster.partition_count, dir).await?;
    if begun.number == 0 {
        begun = client.begin_backup().await?;
        if begun.number > 0 {
            output::message("the cluster's first transaction has come between: the backup begins again");
            saved = save_all(client, cluster.partition_count, dir).await?;
        }
    }
    let timestamp = Some(begun.number).filter(|timestamp| *timestamp > 0);
    let registers = if begun.registers.is_empty() {
        Some(Registers::default())
    } else {
        Registers::decode(&begun.registers)
    };
    let later = || {
        ClusterError::new(ErrorCode::ProtocolVersion, "the cluster runs a later version than this program")
    };
    let registers = registers.ok_or_else(later)?;

    let count = saved.len();
    let bytes: u64 = saved.iter().map(|partition| partition.bytes).sum();
    let manifest =
        Manifest::new(cluster.cluster_id, cluster.replication_factor, saved).with(timestamp, &registers);
    let manifest = as_of.into_iter().try_fold(manifest, rewound)?;
    if let Some(timestamp) = manifest.timestamp() {
        // Without a retention, nothing was collected while the files were written.
        if !registers.get(Register::Retention).is_empty() {
            let (dir, partitions) = (dir.to_owned(), (0..cluster.partition_count).map(PartitionId));
            let checking = tasks::blocking(move || {
                partitions
                    .map(|partition| check_retained(&dir, partition, timestamp))
                    .collect::<Result<Vec<_>, _>>()
            });
            let cuts = checking
                .await
                .map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))??;
            erasure_notice(cuts.iter()).iter().for_each(|notice| output::message(notice));
        }
        match client.anchors().await {
            Ok(anchors) => write_anchors(dir, &anchors)?,
            Err(error) => output::message(&format!(
                "`restore --as-of` will take no times for this backup: {}",
                error.what()
            )),
        }
    }
    manifest.write(dir)?;
    Ok(SavedDatabase {
        partitions: count,
        bytes,
        timestamp: manifest.timestamp().map(|timestamp| timestamp.0),
    })
}

/// The backup at an earlier timestamp. Says so if its schema may not be that of the time.
pub(super) fn rewound(manifest: Manifest, to: Timestamp) -> Result<Manifest, ClusterError> {
    let (manifest, is_schema_known) = manifest.rewound(to)?;
    if !is_schema_known {
        output::message(
            "the history of the schema does not reach back that far: an index or constraint of that time may be missing, see SHOW CONSTRAINTS",
        );
    }
    Ok(manifest)
}

async fn save_all(client: &Client, partitions: u32, dir: &Path) -> Result<Vec<SavedPartition>, ClusterError> {
    let progress = &Progress::new("backup", u64::from(partitions));
    let saving = (0..partitions).map(PartitionId).map(|partition| async move {
        let saved = save(client, partition, dir).await?;
        progress.increment();
        Ok::<_, ClusterError>(saved)
    });
    stream::iter(saving).buffered(CONCURRENT_PARTITIONS).try_collect().await
}

/// Saves one partition, trying its replicas in turn.
async fn save(client: &Client, partition: PartitionId, dir: &Path) -> Result<SavedPartition, ClusterError> {
    let mut last = None;
    for attempt in 0..ATTEMPTS {
        if attempt > 0 {
            sleep(PAUSE).await;
        }
        // Members may have changed since.
        let cluster = client.refresh().await?;
        let holders = holders_of(&cluster, partition);
        // Spreads the partitions over the nodes.
        let Some(address) = holders.get((partition.0 as usize + attempt) % holders.len().max(1)) else {
            continue;
        };
        match fetch(client, address, partition, dir).await {
            Ok(saved) => return Ok(saved),
            // No other node would help.
            Err(error)
                if error.code() == ErrorCode::File || error.what().contains(&*repartitioned().what()) =>
            {
                return Err(error);
            }
            Err(error) => last = Some(error),
        }
    }
    Err(last.unwrap_or_else(|| {
        let what = format!("no node is known that holds partition {}", partition.0);
        ClusterError::new(ErrorCode::Unavailable, what)
    }))
}

/// Addresses of the nodes with a copy of the partition.
fn holders_of(cluster: &v1::ClusterConfig, partition: PartitionId) -> Vec<String> {
    let addresses: BTreeMap<&str, String> =
        cluster.nodes.iter().filter_map(|node| Some((node.id.as_str(), address_of(node)?))).collect();
    let replicas = cluster.partitions.iter().find(|replicas| replicas.partition == partition.0);
    let nodes = replicas.iter().flat_map(|replicas| &replicas.nodes);
    nodes.filter_map(|node| addresses.get(node.as_str()).cloned()).collect()
}

async fn fetch(
    client: &Client,
    address: &str,
    partition: PartitionId,
    dir: &Path,
) -> Result<SavedPartition, ClusterError> {
    let mut parts = client.backup_partition(address, partition).await?;
    let path = dir.join(file_name(partition));
    let failed = |error: std::io::Error| unwritable(&path, &error);
    let mut file = File::create(&path).await.map_err(failed)?;
    while let Some(part) = next(&mut parts, address).await? {
        file.write_all(&part.data).await.map_err(failed)?;
    }
    file.flush().await.map_err(failed)?;
    file.sync_all().await.map_err(failed)?;
    let dir = PathBuf::from(dir);
    let read_back = tasks::blocking(move || inspect(&dir, partition)).await;
    read_back.map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))?
}

async fn next(
    parts: &mut Streaming<v1::BackupPart>,
    address: &str,
) -> Result<Option<v1::BackupPart>, ClusterError> {
    let broken = |why: &str| {
        ClusterError::new(ErrorCode::Unavailable, format!("the node at {address} stopped sending: {why}"))
    };
    match timeout(IDLE_TIMEOUT, parts.message()).await {
        Ok(part) => part.map_err(|status| broken(status.message())),
        Err(_) => Err(broken("no data for too long")),
    }
}
