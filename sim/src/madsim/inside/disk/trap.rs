//! Faults that wait for a certain file operation.

use std::{io, path::Path};

use kotoba_db_cluster::runtime::FileId;
use madsim::task::NodeId;

use super::{Disks, EIO, Machine, Opened};

/// The work in which a trap springs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Site {
    /// Any operation on the log.
    Log,
    /// From the first use of a spare until old segments are deleted.
    Rotation,
    CommitFiles,
    SnapshotBuild,
    SnapshotReceipt,
    /// From the flush of a received snapshot until its removal.
    Installation,
    StoreFlush,
}

/// What a trap does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Effect {
    PowerLoss,
    Kill,
    IoError,
    NoSpace,
    /// A write succeeds with a flipped bit.
    Corruption,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Write,
    Flush,
    NameChange,
}

#[derive(Debug)]
pub(super) struct Trap {
    site: Site,
    effect: Effect,
    /// Operations of the site that still succeed.
    skip: u64,
    has_begun: bool,
}

impl Site {
    /// About how many operations it has.
    pub(in super::super) const fn operations(self) -> u64 {
        match self {
            Self::Log | Self::Rotation => 14,
            Self::Installation => 8,
            Self::CommitFiles | Self::SnapshotReceipt => 4,
            Self::SnapshotBuild | Self::StoreFlush => 2,
        }
    }
}

impl Trap {
    fn springs(&mut self, operation: Operation, path: &str) -> bool {
        let (begins, counts) = match self.site {
            Site::Log => (true, path.contains("/wal")),
            Site::Rotation => (path.ends_with(".spare"), path.contains("/wal")),
            Site::CommitFiles => (true, path.contains("/committed.")),
            Site::SnapshotBuild => (true, path.contains("/built-")),
            Site::SnapshotReceipt => (true, path.contains("/received-")),
            Site::Installation => {
                (operation == Operation::Flush && path.contains("/received-"), operation != Operation::Write)
            }
            Site::StoreFlush => (true, operation == Operation::Flush && path.contains("/graph/")),
        };
        self.has_begun |= begins;
        if !self.has_begun || !counts || self.effect == Effect::Corruption && operation != Operation::Write {
            return false;
        }
        self.skip.checked_sub(1).map(|left| self.skip = left).is_none()
    }
}

impl Disks {
    /// Sets a trap, which outlasts restarts.
    pub(in super::super) fn set_trap(&self, node: NodeId, site: Site, effect: Effect, skip: u64) {
        self.with(node, |machine| machine.trap = Some(Trap { site, effect, skip, has_begun: false }));
    }

    /// The trap that has sprung since the last call.
    pub(in super::super) fn take_sprung(&self, node: NodeId) -> Option<(Site, Effect)> {
        self.with(node, |machine| machine.sprung.take())
    }
}

impl Machine {
    /// Lets an operation pass the trap. Returns whether it is to be corrupted.
    pub(super) fn pass_trap(&mut self, operation: Operation, path: &Path) -> io::Result<bool> {
        let Some(Trap { site, effect, .. }) =
            self.trap.take_if(|trap| trap.springs(operation, &path.to_string_lossy()))
        else {
            return Ok(false);
        };
        let effect =
            if effect == Effect::NoSpace && operation != Operation::Write { Effect::IoError } else { effect };
        self.sprung = Some((site, effect));
        match effect {
            Effect::PowerLoss | Effect::Kill => {
                (self.crash_in, self.keeps_power) = (Some(0), effect == Effect::Kill);
            }
            Effect::IoError if operation == Operation::Flush => self.failing_syncs = 1,
            Effect::IoError => return Err(io::Error::from_raw_os_error(EIO)),
            Effect::NoSpace => return self.refuse(),
            Effect::Corruption => return Ok(true),
        }
        Ok(false)
    }

    /// The same for an open file.
    pub(super) fn pass_trap_on(&mut self, operation: Operation, file: FileId) -> io::Result<bool> {
        let path = self.trap.as_ref().and_then(|_| match self.open.get(&file)? {
            Opened::File(inode) => {
                self.names.iter().find(|(_, at)| *at == inode).map(|(name, _)| name.clone())
            }
            Opened::Directory(path) => Some(path.clone()),
        });
        path.map_or(Ok(false), |path| self.pass_trap(operation, &path))
    }
}
