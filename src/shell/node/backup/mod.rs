//! Backups: a directory with one snapshot per partition, and how a cluster begins from one.
//!
//! ```text
//! BACKUP/partition-00000.snapshot   the partition's whole state: docs/internals/graph-format.md
//! BACKUP/…
//! BACKUP/backup.json                written last: without it the backup is not complete
//! ```
//!
//! A restore creates the data directory of a new single-node cluster. Other nodes join it as usual and receive their replicas, so there is
//! one source, and no two nodes can start with different states. Each partition continues at its saved log position, so the backup's
//! positions and sessions stay valid. For another partition count, the backup is first rewritten (`repartition`).

mod activation;
mod archived;
#[cfg(not(madsim))]
mod ingest;
#[cfg(not(madsim))]
mod items;
mod manifest;
#[cfg(not(madsim))]
pub mod recover;
#[cfg(not(madsim))]
mod repartition;
mod restore;
#[cfg(all(test, not(madsim)))]
mod tests;
#[cfg(not(madsim))]
mod unfinished;
mod writer;

use std::{
    io::{self, BufReader, Write as _},
    path::Path,
};

use kotoba_consensus::raft::Position;
use kotoba_graph::{
    cut::Cut,
    snapshot::{self, ImportError, SnapshotHeader},
};
use kotoba_placement::{PartitionId, TimeAnchors};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::fs::{self, File};
use kotoba_store::graph_store::StoreError;
use kotoba_store::sort::SortLimits;
use kotoba_txn::Timestamp;

pub use self::{
    archived::{Fetched, fetch},
    manifest::{Manifest, SavedPartition},
    restore::{Backup, FirstNode},
    writer::{BackupWriter, Shape},
};
#[cfg(not(madsim))]
pub use self::{repartition::Repartitioning, unfinished::Unfinished};

/// The file that makes a backup complete.
pub const MANIFEST: &str = "backup.json";
const ANCHORS: &str = "anchors.json";
/// The cluster id of a backup that `import --to-backup` has written.
pub const IMPORTED: &str = "offline import";
const SORT_LIMITS: SortLimits = if cfg!(test) { SortLimits::TINY } else { SortLimits::DEFAULT };

/// The file of a partition.
pub fn file_name(partition: PartitionId) -> String {
    format!("partition-{:05}.snapshot", partition.0)
}

/// Reads a partition's file to its end, and describes it.
///
/// # Errors
/// If it cannot be read, is damaged or another partition's.
pub fn inspect(dir: &Path, partition: PartitionId) -> Result<SavedPartition, ClusterError> {
    let path = dir.join(file_name(partition));
    let read = || -> Result<_, ImportError> {
        let opened = File::open(&path)?;
        let bytes = opened.metadata()?.len();
        let (header, level) = snapshot::inspect(partition.group(), &mut BufReader::new(opened))?;
        Ok(SavedPartition::new(partition, bytes, &header, level))
    };
    read().map_err(|error| unusable(&path, &error))
}

/// Checks that a partition's file still has the snapshot at a timestamp.
///
/// # Errors
/// If collection had passed it when the file was written.
pub fn check_retained(dir: &Path, partition: PartitionId, timestamp: Timestamp) -> Result<Cut, ClusterError> {
    let path = dir.join(file_name(partition));
    survey(&path, partition, Some(timestamp)).map(|(.., cut)| cut).map_err(|error| failed(&path, error))
}

/// Writes the cluster's time anchors beside the manifest, where released programs do not look.
///
/// # Errors
/// If the file cannot be written.
pub fn write_anchors(dir: &Path, anchors: &TimeAnchors) -> Result<(), ClusterError> {
    let (path, json) = (dir.join(ANCHORS), serde_json::to_vec(anchors).expect("numbers always become JSON"));
    let written =
        File::create(&path).and_then(|mut file| file.write_all(&json).and_then(|()| file.sync_all()));
    written.map_err(|error| unwritable(&path, &error))
}

/// The time anchors of a backup. One from before feature level 9 has none.
///
/// # Errors
/// If the file is damaged.
pub fn read_anchors(dir: &Path) -> Result<TimeAnchors, ClusterError> {
    let path = dir.join(ANCHORS);
    match fs::read(&path) {
        Ok(json) => serde_json::from_slice(&json).map_err(|error| unusable(&path, &error)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(TimeAnchors::default()),
        Err(error) => Err(unusable(&path, &error)),
    }
}

/// Verifies the checksums of a partition's file, and finds what a restore at this timestamp leaves out.
fn survey(
    path: &Path,
    partition: PartitionId,
    below: Option<Timestamp>,
) -> Result<(SavedPartition, Position, Cut), ImportError> {
    let mut file = File::open(path)?;
    let header = SnapshotHeader::read(&mut file)?;
    if header.group != partition.group() {
        return Err(ImportError::OtherGroup(header.group.0));
    }
    let cut = Cut::survey(header.group, &mut BufReader::new(File::open(path)?), below)?;
    Ok((SavedPartition::new(partition, file.metadata()?.len(), &header, cut.level), header.position, cut))
}

/// Tells a fault of the backup's file from one of the new directory.
fn failed(path: &Path, error: ImportError) -> ClusterError {
    match error {
        ImportError::Store(StoreError::Damaged(what)) => unusable(path, &ImportError::Damaged(what)),
        ImportError::Store(error @ StoreError::Expired { .. }) => {
            ClusterError::new(ErrorCode::Expired, format!("{}: {error}", path.display()))
        }
        ImportError::Store(error) => error.into(),
        error => unusable(path, &error),
    }
}

#[cfg(not(madsim))]
#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn unsortable(error: io::Error) -> StoreError {
    StoreError::Io { action: "sort rows in a temporary file", cause: error.to_string() }
}

fn unusable(path: &Path, problem: &impl std::fmt::Display) -> ClusterError {
    ClusterError::new(ErrorCode::Backup, format!("{}: {problem}", path.display()))
}

/// Tells a user what a restore to a past timestamp has in place of erased versions.
pub fn erasure_notice<'c>(cuts: impl Iterator<Item = &'c Cut>) -> Option<String> {
    let (nodes, edges) =
        cuts.fold((0, 0), |(nodes, edges), cut| (nodes + cut.erased_nodes, edges + cut.erased_edges));
    (nodes + edges > 0).then(|| {
        format!(
            "history was erased after that time: {nodes} nodes are restored in their earliest remaining versions, and {edges} \
             relationships are left out"
        )
    })
}

pub fn unwritable(path: &Path, error: &io::Error) -> ClusterError {
    ClusterError::new(ErrorCode::File, format!("cannot write {}: {error}", path.display()))
}
