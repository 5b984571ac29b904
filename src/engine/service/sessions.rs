//! The replicated table of client sessions, which deduplicates retries (Raft thesis, section 6.3).
//!
//! Expiry must be the same on all replicas, so each entry carries its leader's settings and a reading of its monotonic clock.
//! The table's time is the sum of the differences within each term, and never runs ahead of real time.
//!
//! An expired session loses its replies and keeps its watermark. It is evicted only when the table is full.

use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};

use bytes::Bytes;
use kotoba_consensus::{
    raft::{Index, Position, Term},
    session::{Lookup, RequestWindow},
};
use kotoba_host::{Snapshot, SnapshotError, SnapshotReader, SnapshotWriter};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::{Serialized, ServiceError, deserialize};

/// Sessions expired per entry: more than an entry can create, and few enough to cause no pause.
const EXPIRIES_PER_ENTRY: usize = 2;
/// The first byte of a client key: a name follows, or a member's id and incarnation.
pub(crate) const NAMED: u8 = 0;
pub(crate) const MEMBER: u8 = 1;

/// The header that a leader prepends to a request.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Stamp {
    V1 { clock_ms: u64, timeout_ms: u64, sessions_max: u64 },
}

/// The header that a requester prepends to a command.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct RequestId<'a> {
    pub(crate) client: &'a [u8],
    pub(crate) sequence: u64,
    /// The client will not retry lower sequence numbers.
    pub(crate) acked_below: u64,
}

/// The cached result of a request's first execution.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Outcome {
    fingerprint: u64,
    pub(crate) index: Index,
    pub(crate) reply: Result<Arc<[u8]>, ServiceError>,
}

#[derive(Clone, Debug)]
struct Session {
    window: RequestWindow<Outcome>,
    used: Index,
    /// The time of the last use; `None` once the session has expired.
    used_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct LogClock {
    now_ms: u64,
    term: Term,
    reading_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct SessionTable {
    clock: LogClock,
    /// Shared with snapshots that are being written.
    sessions: BTreeMap<Bytes, Arc<Session>>,
    /// Client keys by the log index of their last use.
    active: BTreeMap<Index, Bytes>,
    expired: BTreeMap<Index, Bytes>,
}

impl SessionTable {
    /// Returns the first outcome of a duplicate. A new request is recorded, and waits for [`set_reply`](Self::set_reply).
    pub(crate) fn admit(
        &mut self,
        at: Position,
        stamp: Stamp,
        id: RequestId<'_>,
        command: &[u8],
    ) -> Result<Option<Outcome>, ServiceError> {
        let Stamp::V1 { clock_ms, timeout_ms, sessions_max } = stamp;
        let elapsed =
            if at.term == self.clock.term { clock_ms.saturating_sub(self.clock.reading_ms) } else { 0 };
        self.clock = LogClock {
            now_ms: self.clock.now_ms.saturating_add(elapsed),
            term: at.term,
            reading_ms: clock_ms,
        };
        self.expire(timeout_ms);
        let window = &mut self.touch(id.client, at.index, sessions_max)?.window;
        window.close_below(id.acked_below, drop);
        let fingerprint = xxh3_64(command);
        match window.lookup(id.sequence) {
            Lookup::New => window.insert(
                id.sequence,
                Outcome { fingerprint, index: at.index, reply: Err(ServiceError::Expired) },
            ),
            Lookup::Duplicate(first) if first.fingerprint == fingerprint => return Ok(Some(first.clone())),
            Lookup::Duplicate(_) => return Err(ServiceError::SequenceReused),
            Lookup::Expired => return Err(ServiceError::Expired),
        }
        Ok(None)
    }

    /// Stores a request's reply, unless a later entry of the same batch has evicted the request.
    pub(crate) fn set_reply(
        &mut self,
        id: RequestId<'_>,
        index: Index,
        reply: &Result<Arc<[u8]>, ServiceError>,
    ) {
        if let Some(session) = self.sessions.get_mut(id.client)
            && let Lookup::Duplicate(outcome) = Arc::make_mut(session).window.lookup(id.sequence)
            && outcome.index == index
        {
            outcome.reply = reply.clone();
        }
    }

    /// Opens or renews a session.
    fn touch(
        &mut self,
        client: &[u8],
        index: Index,
        sessions_max: u64,
    ) -> Result<&mut Session, ServiceError> {
        let known = self
            .sessions
            .get(client)
            .and_then(|it| self.active.remove(&it.used).or_else(|| self.expired.remove(&it.used)));
        if known.is_none() && self.sessions.len() as u64 >= sessions_max {
            match self.expired.pop_first() {
                Some((_, oldest)) => drop(self.sessions.remove(&oldest)),
                // Clients must not lock the members out.
                None if client.first() == Some(&MEMBER) => {}
                None => return Err(ServiceError::TooManySessions),
            }
        }
        let key = known.unwrap_or_else(|| Bytes::copy_from_slice(client));
        self.active.insert(index, key.clone());
        let new = || Arc::new(Session { window: RequestWindow::new(0), used: index, used_ms: None });
        let session = Arc::make_mut(self.sessions.entry(key).or_insert_with(new));
        (session.used, session.used_ms) = (index, Some(self.clock.now_ms));
        Ok(session)
    }

    fn expire(&mut self, timeout_ms: u64) {
        for _ in 0..EXPIRIES_PER_ENTRY {
            let Some(oldest) = self.active.first_entry() else { return };
            let session = self.sessions.get_mut(oldest.get()).expect("an active key has a session");
            if session.used_ms.is_some_and(|used| self.clock.now_ms - used <= timeout_ms) {
                return;
            }
            let Session { window, used_ms, .. } = Arc::make_mut(session);
            while window.pop_first().is_some() {}
            (*window, *used_ms) = (
                RequestWindow::new(if mutant!(ExpiredSessionForgotten) { 0 } else { window.watermark() }),
                None,
            );
            self.expired.extend([oldest.remove_entry()]);
        }
    }

    pub(crate) fn snapshot(&self) -> TableSnapshot {
        let sessions = self.sessions.iter().filter(|_| !mutant!(ServiceSnapshotOmitsSessions));
        TableSnapshot(self.clock, sessions.map(|(key, session)| (key.clone(), Arc::clone(session))).collect())
    }

    pub(crate) fn read(snapshot: &mut SnapshotReader<'_>) -> Result<Self, SnapshotError> {
        let Header::V1 { clock, sessions } = deserialize(snapshot)?;
        let mut table = Self { clock, ..Self::default() };
        for _ in 0..sessions {
            let (key, used, used_ms, watermark, outcomes): (Vec<u8>, _, Option<u64>, _, Vec<_>) =
                deserialize(snapshot)?;
            let (key, mut window) = (Bytes::from(key), RequestWindow::new(watermark));
            outcomes.into_iter().for_each(|(sequence, outcome)| window.insert(sequence, outcome));
            if used_ms.is_some() { &mut table.active } else { &mut table.expired }.insert(used, key.clone());
            table.sessions.insert(key, Arc::new(Session { window, used, used_ms }));
        }
        Ok(table)
    }
}

#[derive(Serialize, Deserialize)]
enum Header {
    V1 { clock: LogClock, sessions: u64 },
}

#[derive(Debug)]
pub(crate) struct TableSnapshot(LogClock, Vec<(Bytes, Arc<Session>)>);

impl Snapshot for TableSnapshot {
    fn write(self, out: &mut SnapshotWriter<'_>) -> Result<(), SnapshotError> {
        Serialized(Header::V1 { clock: self.0, sessions: self.1.len() as u64 }).write(out)?;
        self.1.iter().try_for_each(|(key, it)| {
            Serialized((&key[..], it.used, it.used_ms, it.window.watermark(), it.window.outcomes()))
                .write(out)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_expire_by_the_leaders_clocks_and_are_forgotten_only_for_room() {
        use ServiceError::{Expired, SequenceReused, TooManySessions};
        let mut table = SessionTable::default();
        let rows = [
            // Term, clock, client, sequence number, command, and the index of a duplicate's first execution.
            (1, 500, b'a', 1, "x", Ok(None)),
            (1, 500, b'a', 1, "y", Err(SequenceReused)),
            (1, 550, b'b', 1, "x", Ok(None)),
            (2, 9000, b'c', 1, "x", Err(TooManySessions)),
            (2, 9050, b'a', 1, "x", Ok(Some(1))),
            (2, 9101, b'b', 1, "x", Err(Expired)),
            (2, 9101, b'b', 3, "x", Ok(None)),
            (2, 9101, b'b', 2, "x", Ok(None)),
            (2, 9151, b'c', 1, "x", Ok(None)),
            (2, 9151, b'b', 2, "x", Ok(Some(8))),
            (2, 9151, MEMBER, 1, "x", Ok(None)),
        ];
        for (index, (term, clock_ms, client, sequence, command, expected)) in (1..).zip(rows) {
            let (stamp, id) = (
                Stamp::V1 { clock_ms, timeout_ms: 100, sessions_max: 2 },
                RequestId { client: &[client], sequence, acked_below: 0 },
            );
            let admitted =
                table.admit(Position::new(Index(index), Term(term)), stamp, id, command.as_bytes());
            assert_eq!(admitted.map(|first| first.map(|it| it.index.0)), expected, "entry {index}");
        }
        assert_eq!(table.sessions.len(), 3);
    }
}
