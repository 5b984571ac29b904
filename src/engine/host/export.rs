//! Export files, from which a new cluster can start. An export is a snapshot file that belongs to no cluster and no group.

use alloc::format;

use kotoba_consensus::raft::{GroupId, Index, PeerId, Position, ReplicaId, Restored, Term};
use kotoba_storage::{
    disk::{AppendDisk, DiskError, ReadDisk},
    wal::GroupWrite,
};

use crate::{
    ClusterId, Config, Disks, Snapshot, SnapshotError, SnapshotWriter, StartError,
    engine::open_disks,
    replicas::was_never_logged,
    storage::{FileName, FileWriter, SnapshotFile, replace_file},
};

const NO_CLUSTER: ClusterId = ClusterId(0);

/// Writes the state at `index` as the only file of a directory.
///
/// # Errors
/// If the disk fails, or the state cannot be written.
pub fn write(disk: &mut dyn AppendDisk, index: Index, view: impl Snapshot) -> Result<(), SnapshotError> {
    // The first term of every group precedes all elections.
    let file = FileWriter::new(FileName::default(), Position::new(index, Term(1)));
    SnapshotWriter::save(disk, file, NO_CLUSTER, view).map(drop)
}

/// Stores a new replica whose initial state is the export in `source`, unless the disks have it from that export already.
///
/// # Errors
/// If a disk fails or belongs to another member, the group has another origin, the export is damaged, or the voters are invalid.
pub fn import<D: AppendDisk>(
    (config, peer): (&Config, PeerId),
    Disks { log, mut snapshots }: Disks<D>,
    source: &dyn ReadDisk,
    (group, voters): (GroupId, &[ReplicaId]),
) -> Result<Disks<D>, StartError> {
    let mut first = Restored::founder(voters.iter().copied()).map_err(StartError::Voters)?;
    let (mut writer, recovery, listing) = open_disks(config, peer, log, &mut snapshots)?;
    let failed = |error| StartError::Disk(DiskError::Failed(format!("cannot import the export: {error}")));
    let file = SnapshotFile::open(source, FileName::default(), NO_CLUSTER).map_err(failed)?;
    let (marker, checksum) = (format!("imported-{}", group.0), file.id.0.to_le_bytes());
    if was_never_logged(&recovery, group) && listing.removed.iter().all(|removed| removed.group != group) {
        replace_file(&mut snapshots, &marker, &checksum).map_err(failed)?;
        // Boot epochs are never zero, so no later file gets this name.
        let name = FileName { group, ..FileName::default() };
        file.copy(source, &mut snapshots, name, config.cluster).map_err(failed)?;
        first.start.position = file.position;
        writer.write(&[GroupWrite::beginning(group, &first)]).map_err(StartError::Write)?;
    } else if !snapshots.read_file(&marker).is_ok_and(|imported| *imported == checksum) {
        return Err(StartError::Config(
            "the directory has data that did not come from this export; import into an empty one, or start without the export",
        ));
    }
    Ok(Disks { log: writer.close().map_err(StartError::Write)?, snapshots })
}
