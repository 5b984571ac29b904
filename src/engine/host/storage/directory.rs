//! The contents of the snapshot directory: snapshots, tombstones, and small files of other layers.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    format,
    string::String,
    sync::Arc,
    vec::Vec,
};
use core::fmt;

use kotoba_consensus::raft::{GroupId, ReplicaId};
use kotoba_storage::disk::{AppendDisk, DiskError};

use super::FileName;

/// Marks a directory that a [`Survivor`](crate::Survivor) has not finished writing.
pub(crate) const INCOMPLETE: &str = "incomplete";
const REMOVING: &str = "removing";
const REMOVED: &str = "removed";

/// Encodes a file that a layer above the host keeps for one group. The file is deleted and recovered with the group.
#[derive(Clone)]
pub struct Attachment(pub Arc<dyn Fn() -> Vec<u8> + Send + Sync>);

impl Attachment {
    /// The file's name in the snapshot directory.
    #[must_use]
    pub fn file_name(group: GroupId) -> String {
        format!("{}-state", group.0)
    }
}

impl fmt::Debug for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Attachment")
    }
}

/// An empty file that marks a removed replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tombstone {
    pub(crate) group: GroupId,
    pub(crate) replica: ReplicaId,
}

impl Tombstone {
    fn name(self, state: &str) -> String {
        format!("{}-{}.{state}", self.group.0, self.replica.0)
    }

    fn parse(name: &str, state: &str) -> Option<Self> {
        let (group, replica) = name.split_once('.')?.0.split_once('-')?;
        let parsed = Self { group: GroupId(group.parse().ok()?), replica: ReplicaId(replica.parse().ok()?) };
        (parsed.name(state) == name).then_some(parsed)
    }

    /// Records that the group's stored data must be deleted.
    pub(crate) fn begin(self, disk: &mut dyn AppendDisk) -> Result<(), DiskError> {
        replace_file(disk, &self.name(REMOVING), &[])
    }

    /// Deletes the group's snapshots, and records that any later data belongs to a successor. Idempotent.
    pub(crate) fn finish(self, disk: &mut dyn AppendDisk) -> Result<(), DiskError> {
        let attachment = Attachment::file_name(self.group);
        let is_own = |name: &&String| {
            name.starts_with(&attachment)
                || FileName::parse(name).is_some_and(|file| file.group == self.group)
        };
        disk.list()?.iter().filter(is_own).try_for_each(|name| disk.remove(name))?;
        replace_file(disk, &self.name(REMOVED), &[])?;
        disk.remove(&self.name(REMOVING))?;
        disk.sync_dir()
    }
}

/// Writes a small file atomically and durably.
pub(crate) fn replace_file(disk: &mut dyn AppendDisk, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
    let temporary = format!("{name}.new");
    disk.remove(&temporary)?;
    disk.create_zeroed(&temporary, 0)?;
    if !bytes.is_empty() {
        disk.append(&temporary, bytes)?;
    }
    disk.sync_data(&temporary)?;
    disk.rename(&temporary, name)?;
    disk.sync_dir()
}

/// The files found at startup.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub(crate) files: BTreeMap<GroupId, Vec<FileName>>,
    pub(crate) removing: Vec<Tombstone>,
    pub(crate) removed: BTreeSet<Tombstone>,
    pub(crate) is_incomplete: bool,
}

impl Listing {
    pub(crate) fn read(disk: &mut dyn AppendDisk) -> Result<Self, DiskError> {
        // If the process was killed right after a rename, a power failure could still undo that rename.
        if !mutant!(RestartSkipsDirectorySync) {
            disk.sync_dir()?;
        }
        let mut listing = Self::default();
        for name in disk.list()? {
            if let Some(file) = FileName::parse(&name) {
                listing.files.entry(file.group).or_default().push(file);
            }
            listing.removing.extend(Tombstone::parse(&name, REMOVING));
            listing.removed.extend(Tombstone::parse(&name, REMOVED));
            listing.is_incomplete |= name == INCOMPLETE;
        }
        Ok(listing)
    }
}
