//! Exports a running group's state, and starts a new cluster from it.

use core::fmt;

use kotoba_host::{Disks, GroupId, Index, PeerId, SnapshotError, StartError};
use kotoba_storage::disk::{AppendDisk, ReadDisk};

use crate::{
    ReadConsistency, Service, ServiceError, Settings,
    application::Application,
    machine::{QuestionKind, View},
    requests::{Caller, Request},
};

/// A point-in-time view of a group's state, with its sessions, timers and version.
pub struct Export<M: Application> {
    pub(crate) index: Index,
    pub(crate) view: View<M::Snapshot>,
}

impl<M: Application> Export<M> {
    /// Writes the state into an empty directory, blocking on disk I/O. Returns the last entry that it includes.
    ///
    /// # Errors
    /// If the directory is not empty, the disk fails, or the state cannot be written.
    pub fn write(self, disk: &mut dyn AppendDisk) -> Result<Index, SnapshotError> {
        if !disk.list()?.is_empty() {
            return Err("the directory of an export must be empty".into());
        }
        kotoba_host::export::write(disk, self.index, self.view).map(|()| self.index)
    }
}

impl<M: Application> fmt::Debug for Export<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Export").field("index", &self.index).finish_non_exhaustive()
    }
}

/// Makes an export the initial state of a group whose founders are [`Settings::addresses`]. Every founder does that before it opens its
/// disks. Disks that have imported this export before are left as they are.
///
/// # Errors
/// If a disk fails or belongs to another member, has the group from another origin, or the export is damaged.
pub fn import<D: AppendDisk>(
    settings: &Settings,
    group: GroupId,
    export: &dyn ReadDisk,
    disks: Disks<D>,
) -> Result<Disks<D>, StartError> {
    settings.validate()?;
    let voters = alloc::vec::Vec::from_iter(settings.addresses.keys().copied());
    kotoba_host::export::import((&settings.host, PeerId(settings.id.0)), disks, export, (group, &voters))
}

impl<M: Application, T> Service<M, T> {
    /// Takes a linearizable view of a group's state. Ends with a result from [`poll_export`](Self::poll_export).
    pub fn export(&mut self, group: GroupId, tag: T) {
        self.submit(
            group,
            Request::Read(QuestionKind::Export, ReadConsistency::Linearizable),
            Caller::Export(tag),
        );
    }

    /// The next result of an [`export`](Self::export). Call it after each round of polls.
    pub fn poll_export(&mut self) -> Option<(T, Result<Export<M>, ServiceError>)> {
        self.exports.pop_front()
    }
}
