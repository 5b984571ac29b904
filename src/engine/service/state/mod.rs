//! The engine's share of the replicated state: sessions, the clock, timers, the version and the checksum.
//!
//! It is stored as records, which begin each snapshot and make up the attachment of a plain machine with its own storage. An application
//! with its own storage keeps it as rows instead, so that one write covers both states.

pub(crate) mod checksum;
pub(crate) mod entry;
pub(crate) mod hash;
pub(crate) mod sessions;
pub(crate) mod time;

use alloc::{collections::BTreeSet, format, string::String, sync::Arc, vec, vec::Vec};
use core::mem;

use bytes::Bytes;
use kotoba_host::Index;
use serde::{Deserialize, Serialize};

use self::{
    checksum::Checksum,
    sessions::{Session, SessionTable},
    time::{LogClock, Timers},
};
use crate::{
    TimerId,
    serialized::{decode, to_vec},
};

/// The first byte of a row's key. A client's key or a timer's id follows.
const HEADER_ROW: u8 = b'h';
const SESSION_ROW: u8 = b's';
const TIMER_ROW: u8 = b't';

#[derive(Debug, Default)]
pub(crate) struct EngineState {
    /// The last entry or snapshot that the state includes.
    pub(crate) applied: Index,
    pub(crate) header: Header,
    pub(crate) sessions: SessionTable,
    pub(crate) timers: Timers,
}

/// The fields of a fixed size.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) clock: LogClock,
    /// Zero until the first `Control::Upgrade`. Until then, only formats of release 0.2.1 are written.
    pub(crate) version: u32,
    pub(crate) checksum: Checksum,
    /// The last entries that ran a command, and that emitted an event.
    pub(crate) last_command: Index,
    pub(crate) last_event: Index,
}

/// The first record, or the header's row. A record for each session follows. Variants are only added at the end.
#[derive(Serialize, Deserialize)]
enum FirstRecord {
    V1 { clock: LogClock, sessions: u64 },
    V2 { header: Header, timers: Vec<(TimerId, u64)>, sessions: u64 },
}

/// The keys whose rows are outdated; `None` if the state is not stored as rows.
#[derive(Debug)]
struct Changed<K>(Option<BTreeSet<K>>);

impl<K> Default for Changed<K> {
    fn default() -> Self {
        Self(None)
    }
}

impl<K: Ord + Clone> Changed<K> {
    fn mark(&mut self, key: &K) {
        if let Some(keys) = self.0.as_mut().filter(|keys| !keys.contains(key)) {
            keys.insert(key.clone());
        }
    }

    fn take(&mut self) -> BTreeSet<K> {
        self.0.as_mut().map(mem::take).unwrap_or_default()
    }
}

/// A point-in-time view of the state.
#[derive(Clone, Debug)]
pub(crate) struct StateView {
    pub(crate) applied: Index,
    pub(crate) header: Header,
    timers: Vec<(TimerId, u64)>,
    sessions: Vec<(Bytes, Arc<Session>)>,
}

impl StateView {
    pub(crate) fn sessions(&self) -> usize {
        self.sessions.len()
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Vec<u8>> {
        let sessions = self.sessions.len() as u64;
        let first = match self.header.version {
            0 if self.timers.is_empty() => FirstRecord::V1 { clock: self.header.clock, sessions },
            _ => FirstRecord::V2 { header: self.header, timers: self.timers.clone(), sessions },
        };
        [to_vec(&first)].into_iter().chain(self.sessions.iter().map(|(key, session)| session.record(key)))
    }
}

impl EngineState {
    /// The version that commands run under.
    pub(crate) fn version(&self) -> u32 {
        self.header.version.max(1)
    }

    pub(crate) fn view(&self) -> StateView {
        let timers = self.timers.deadlines().iter().filter(|_| !mutant!(ServiceSnapshotOmitsTimers));
        let sessions = self.sessions.iter().filter(|_| !mutant!(ServiceSnapshotOmitsSessions));
        StateView {
            applied: self.applied,
            header: self.header,
            timers: timers.map(|(id, deadline_ms)| (*id, *deadline_ms)).collect(),
            sessions: sessions.map(|(key, session)| (key.clone(), Arc::clone(session))).collect(),
        }
    }

    /// Reads the [records](StateView::records) of the state at `applied`.
    pub(crate) fn from_records(
        applied: Index,
        mut next: impl FnMut() -> Result<Vec<u8>, String>,
    ) -> Result<Self, String> {
        let (header, timers, sessions) = match decode(&next()?)? {
            FirstRecord::V1 { clock, sessions } => {
                (Header { clock, ..Header::default() }, Vec::new(), sessions)
            }
            FirstRecord::V2 { header, timers, sessions } => (header, timers, sessions),
        };
        let mut state = Self { applied, header, ..Self::default() };
        timers.into_iter().for_each(|(id, deadline_ms)| state.timers.set(id, deadline_ms));
        (0..sessions).try_for_each(|_| state.sessions.insert_record(&next()?))?;
        state.sessions.validate(applied, header.clock.now_ms)?;
        Ok(state)
    }

    /// Reads the stored rows, and tracks later changes.
    pub(crate) fn from_rows(rows: &[(Vec<u8>, Vec<u8>)]) -> Result<Self, String> {
        let mut state = Self::default();
        for (key, value) in rows {
            match key.split_first() {
                Some((&HEADER_ROW, [])) => match decode(value)? {
                    (applied, FirstRecord::V2 { header, .. }) => {
                        (state.applied, state.header) = (applied, header);
                    }
                    (_, FirstRecord::V1 { .. }) => {
                        return Err("the header's row has an unknown format".into());
                    }
                },
                Some((&SESSION_ROW, _)) => state.sessions.insert_record(value)?,
                Some((&TIMER_ROW, id)) => state.timers.set(decode(id)?, decode(value)?),
                _ => return Err(format!("the key {key:?} is not the engine's")),
            }
        }
        state.sessions.validate(state.applied, state.header.clock.now_ms)?;
        (state.sessions.changed, state.timers.changed) = (Changed(Some([].into())), Changed(Some([].into())));
        Ok(state)
    }

    /// Marks all rows as changed, so that this state replaces the `stored` one.
    pub(crate) fn replace_rows(&mut self, stored: &[(Vec<u8>, Vec<u8>)]) {
        let keys = |kind| stored.iter().filter_map(move |(key, _)| key.strip_prefix(&[kind]));
        let sessions = keys(SESSION_ROW).map(Bytes::copy_from_slice);
        let timers = keys(TIMER_ROW).filter_map(|id| decode(id).ok());
        self.sessions.changed.0 =
            Some(sessions.chain(self.sessions.iter().map(|(key, _)| key.clone())).collect());
        self.timers.changed.0 = Some(timers.chain(self.timers.deadlines().keys().copied()).collect());
    }

    pub(crate) fn take_changed_rows(&mut self) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
        let header = FirstRecord::V2 { header: self.header, timers: Vec::new(), sessions: 0 };
        let mut rows = vec![(vec![HEADER_ROW], Some(to_vec(&(self.applied, header))))];
        for key in self.sessions.changed.take() {
            let record = self.sessions.get(&key).map(|session| session.record(&key));
            rows.push(([&[SESSION_ROW], &key[..]].concat(), record));
        }
        for id in self.timers.changed.take() {
            rows.push((to_vec(&(TIMER_ROW, id)), self.timers.deadlines().get(&id).map(to_vec)));
        }
        rows
    }
}
