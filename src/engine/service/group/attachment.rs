//! Stores the sessions of a plain state machine that has its own storage.
//!
//! A restart replays the log from the attachment's index, and skips the commands that the machine has stored. So a view of the sessions is
//! written only once the machine has made all its commands durable, and the log is compacted only up to a written one.

use alloc::{collections::BTreeMap, format, string::String, sync::Arc, vec::Vec};
use core::{fmt, mem, time::Duration};

use kotoba_consensus::raft::Instant;
use kotoba_host::{GroupId, Index, engine::Attachment};
use kotoba_storage::disk::{DiskError, ReadDisk};

use crate::{
    Deduplicated,
    application::Application,
    files,
    state::{EngineState, StateView},
};

/// Each session lengthens the pause between two writes by this much, which bounds their cost.
const PAUSE_PER_SESSION: Duration = Duration::from_micros(200);

#[derive(Debug, Default)]
pub(crate) struct Saver {
    phase: Phase,
    /// The earliest time for the next view.
    next: Instant,
    is_outdated: bool,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    AwaitingMachine(StateView),
    Writing(Index),
    Written(Index),
}

impl Saver {
    /// Returns the attachment to write now.
    pub(super) fn advance<M: Application>(
        &mut self,
        machine: &mut Deduplicated<M>,
        now: Instant,
        election: Duration,
    ) -> Option<Attachment> {
        let durable = M::PLAIN.and_then(|_| machine.inner.durable_index())?;
        if let Phase::Written(index) = self.phase {
            (machine.attached, self.phase) = (index, Phase::Idle);
        }
        self.is_outdated = machine.state.applied > machine.attached;
        if matches!(self.phase, Phase::Idle) && self.is_outdated && self.next <= now {
            let view = machine.state.view();
            self.next =
                now + election / 2 + PAUSE_PER_SESSION * u32::try_from(view.sessions()).unwrap_or(u32::MAX);
            self.phase = Phase::AwaitingMachine(view);
        }
        match mem::take(&mut self.phase) {
            Phase::AwaitingMachine(view)
                if view.header.last_command <= durable || mutant!(SessionsAheadOfMachine) =>
            {
                self.phase = Phase::Writing(view.applied);
                let encode = move || {
                    files::encode(&(view.applied, view.header.last_command, Vec::from_iter(view.records())))
                };
                return Some(Attachment(Arc::new(encode)));
            }
            phase => self.phase = phase,
        }
        None
    }

    pub(crate) fn end_write(&mut self, has_succeeded: bool) {
        self.phase = match self.phase {
            Phase::Writing(index) if has_succeeded => Phase::Written(index),
            _ => Phase::Idle,
        };
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.is_outdated.then_some(self.next)
    }
}

/// An attachment as it was read at the start: its index, that of its last command, and its records.
pub(crate) type Stored = Result<(Index, Index, Vec<Vec<u8>>), DiskError>;

/// The stored groups' attachments. An error concerns only its group.
pub(crate) fn read_all(disk: &dyn ReadDisk, groups: &[GroupId]) -> BTreeMap<GroupId, Stored> {
    groups
        .iter()
        .filter_map(|&group| Some((group, files::read(disk, &Attachment::file_name(group)).transpose()?)))
        .collect()
}

pub(crate) fn decode(stored: &Stored) -> Result<EngineState, String> {
    let failed = |error: &dyn fmt::Display| {
        format!("its sessions cannot be read: {error}; next: empty its directory and storage")
    };
    let (applied, last_command, records) = stored.as_ref().map_err(|error| failed(error))?;
    let mut records = records.iter().cloned();
    let next = || records.next().ok_or_else(|| "a record is missing".into());
    let mut state = EngineState::from_records(*applied, next).map_err(|error| failed(&error))?;
    state.header.last_command = *last_command;
    Ok(state)
}
