//! Disaster recovery after the permanent loss of a quorum.
//!
//! A survivor's data is copied into a new cluster, never reused in place: old members that return have another cluster id, and can
//! neither vote nor overwrite anything. The survivor is the only member in the copy's history, so no replica that joins ever sees a
//! configuration with the old voters.

use alloc::vec::Vec;

use bytes::Bytes;
use kotoba_consensus::raft::{
    BootEpoch, Configuration, GroupId, HardState, Index, PeerId, Position, ReplicaId, Restored, SnapshotMeta,
};
use kotoba_storage::{
    disk::{AppendDisk, DiskError},
    wal::{EntryKind, GatherError, GroupWrite, LogIndex, LogReader, Recovery, WalWriter},
};

use crate::{
    Config, Disks, ReplicaError, StartError,
    engine::open_disks,
    replicas::configurations,
    storage::{Attachment, Checkpoints, FileName, INCOMPLETE, Listing, replace_file},
};

/// Bytes of entries that are copied at a time.
const COPY_BYTES: u64 = 4 << 20;

/// The disks of a stopped member whose cluster has permanently lost its quorum.
#[derive(Debug)]
pub struct Survivor<D> {
    config: Config,
    peer: PeerId,
    writer: WalWriter<D>,
    log: Recovery,
    snapshots: D,
    listing: Listing,
}

impl<D: AppendDisk> Survivor<D> {
    /// Opens a member's disks with the settings that it ran with.
    ///
    /// # Errors
    /// If the disks fail, are empty, or belong to another member or cluster.
    pub fn open(config: &Config, peer: PeerId, disks: Disks<D>) -> Result<Self, StartError> {
        let Disks { log, mut snapshots } = disks;
        if log.list().map_err(StartError::Disk)?.is_empty() {
            return Err(StartError::Config("the survivor's directory is empty; check its path"));
        }
        let (writer, log, listing) = open_disks(config, peer, log, &mut snapshots)?;
        Ok(Self { config: config.clone(), peer, writer, log, snapshots, listing })
    }

    /// Each group's last entry. The survivor with the highest term, and then the highest index, has lost the least.
    #[must_use]
    pub fn positions(&self) -> Vec<(GroupId, Position)> {
        self.log.groups.iter().map(|(&id, group)| (id, group.last())).collect()
    }

    /// Copies these replicas to empty disks, each as the only member of its group in the cluster of `config`.
    ///
    /// Acknowledged commands that this member lacks are lost, and all entries in its log become committed.
    ///
    /// # Errors
    /// If the cluster is the old one, `target` is not empty, or a replica is missing, damaged or a witness. No host opens an
    /// unfinished copy.
    pub fn danger_recover(
        &mut self,
        config: &Config,
        replicas: &[(GroupId, ReplicaId)],
        target: Disks<D>,
    ) -> Result<Disks<D>, StartError> {
        let Disks { log, mut snapshots } = target;
        if config.cluster == self.config.cluster {
            return Err(StartError::Config(
                "a recovered cluster needs a new name, which keeps the old members out",
            ));
        }
        for disk in [&log, &snapshots] {
            if !disk.list().map_err(StartError::Disk)?.is_empty() {
                return Err(StartError::Config("the target of a recovery must be empty"));
            }
        }
        let (mut writer, ..) = open_disks(config, self.peer, log, &mut snapshots)?;
        replace_file(&mut snapshots, INCOMPLETE, &[]).map_err(StartError::Disk)?;
        let index = LogIndex::of_recovery(&self.log, 0);
        for &(id, replica) in replicas {
            let start = self.copy_start(config, (id, replica), &mut writer, &mut snapshots)?;
            self.copy_entries(&index, id, start, &mut writer)?;
        }
        let log = writer.close().map_err(StartError::Write)?;
        snapshots.remove(INCOMPLETE).and_then(|()| snapshots.sync_dir()).map_err(StartError::Disk)?;
        Ok(Disks { log, snapshots })
    }

    /// Copies the term and the checkpoint. Returns where the new log begins.
    fn copy_start(
        &mut self,
        config: &Config,
        (id, replica): (GroupId, ReplicaId),
        writer: &mut WalWriter<D>,
        snapshots: &mut D,
    ) -> Result<Index, StartError> {
        let log = self.log.groups.get(&id).ok_or(StartError::Config("the survivor has no such group"))?;
        if self.writer.begin_repair(id).is_none() {
            return Err(StartError::Config("the survivor's log is damaged; recover from another member"));
        }
        if !configurations(log).any(|members| members.is_member(replica) && !members.is_witness(replica)) {
            return Err(StartError::Config(
                "only a member that is no witness can be recovered; check the replica id",
            ));
        }
        let files = self.listing.files.get(&id).map_or(&[][..], Vec::as_slice);
        let checkpoints = Checkpoints { disk: &self.snapshots, cluster: self.config.cluster, log, files };
        // Without a checkpoint the state machine may have its own storage, which the next start checks.
        let checkpoint =
            checkpoints.choose(log.start.position.index).map_err(StartError::Replica)?.checkpoint;
        if let Some(file) = checkpoint {
            // Boot epochs are never zero, so no later file gets this name.
            let name = FileName { group: id, boot: BootEpoch(0), serial: 0 };
            file.copy(&self.snapshots, snapshots, name, config.cluster).map_err(StartError::Disk)?;
        }
        let attachment = Attachment::file_name(id);
        match self.snapshots.read_file(&attachment) {
            Err(DiskError::NotFound) => {}
            bytes => {
                bytes.and_then(|it| replace_file(snapshots, &attachment, &it)).map_err(StartError::Disk)?;
            }
        }
        let position = checkpoint.map_or(log.start.position, |file| file.position);
        let first = Restored {
            hard_state: HardState { term: log.hard_state.term, ..HardState::default() },
            start: SnapshotMeta {
                position,
                configuration: Configuration::of_voters([replica]).map_err(StartError::Voters)?,
            },
            ..Restored::default()
        };
        writer.write(&[GroupWrite::beginning(id, &first)]).map_err(StartError::Write)?;
        Ok(position.index)
    }

    fn copy_entries(
        &self,
        index: &LogIndex,
        id: GroupId,
        mut copied: Index,
        writer: &mut WalWriter<D>,
    ) -> Result<(), StartError> {
        let (reader, last) =
            (LogReader::new(self.writer.disk(), self.log.log_id), self.log.groups[&id].last().index);
        while copied < last {
            let entries = match index.entries(id, copied.next(), last, COPY_BYTES) {
                Err(GatherError::OnDisk(plan)) => reader.read(&plan).ok(),
                other => other.ok(),
            };
            let damaged = || {
                self.log.groups[&id]
                    .unreadable
                    .range(copied.next()..)
                    .next()
                    .copied()
                    .unwrap_or(copied.next())
            };
            let mut entries =
                entries.ok_or_else(|| StartError::Replica(ReplicaError::LastCopyDamaged(damaged())))?;
            for entry in &mut entries {
                copied = entry.index;
                if entry.kind == EntryKind::Configuration {
                    (entry.kind, entry.payload) = (EntryKind::Empty, Bytes::new());
                }
            }
            writer.write(&[GroupWrite { entries, ..GroupWrite::of(id) }]).map_err(StartError::Write)?;
        }
        Ok(())
    }
}
