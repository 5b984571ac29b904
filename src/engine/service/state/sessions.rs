//! The replicated table of client sessions, which deduplicates retries (Raft thesis, section 6.3).
//!
//! Expiry must be the same on all replicas, so it follows the [log's clock](super::time) and the limits that each entry carries.
//! An expired session loses its replies and keeps its watermark. It is evicted only when the table is full.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    sync::Arc,
    vec::Vec,
};

use bytes::Bytes;
use kotoba_consensus::{
    raft::Index,
    session::{Lookup, RequestWindow},
};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    Changed,
    entry::{MEMBER, RequestId, SessionLimits},
};
use crate::{
    ServiceError,
    serialized::{decode, to_vec},
};

/// Sessions expired per entry: more than an entry can create, and few enough to cause no pause.
const EXPIRIES_PER_ENTRY: usize = 2;
/// A closed session is kept this long, because a member may still be forwarding one of its commands.
const CLOSED_TIMEOUT_MS: u64 = 60_000;

/// The cached result of a request's first execution.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Outcome {
    fingerprint: u64,
    pub(crate) index: Index,
    pub(crate) reply: Result<Arc<[u8]>, ServiceError>,
}

#[derive(Clone, Debug)]
pub(super) struct Session {
    window: RequestWindow<Outcome>,
    used: Index,
    /// The time of the last use; `None` once the session has expired.
    used_ms: Option<u64>,
}

impl Session {
    pub(super) fn record(&self, key: &[u8]) -> Vec<u8> {
        to_vec(&(key, self.used, self.used_ms, self.window.watermark(), self.window.outcomes()))
    }
}

#[derive(Debug, Default)]
pub(crate) struct SessionTable {
    /// Shared with snapshots that are being written.
    sessions: BTreeMap<Bytes, Arc<Session>>,
    /// Client keys by the log index of their last use.
    active: BTreeMap<Index, Bytes>,
    expired: BTreeMap<Index, Bytes>,
    /// The last uses of the active sessions that their clients have closed.
    closed: BTreeSet<Index>,
    pub(super) changed: Changed<Bytes>,
}

impl SessionTable {
    /// Returns the first outcome of a duplicate. A new request is recorded, and waits for [`set_reply`](Self::set_reply).
    pub(crate) fn admit(
        &mut self,
        (index, now_ms): (Index, u64),
        limits: SessionLimits,
        id: RequestId<'_>,
        command: &[u8],
    ) -> Result<Option<Outcome>, ServiceError> {
        self.expire_idle(now_ms, limits.timeout_ms);
        let window = &mut self.touch(id.client, (index, now_ms), limits.sessions_max)?.window;
        window.close_below(id.acked_below, drop);
        if window.watermark() == u64::MAX {
            self.closed.insert(index);
            return Err(ServiceError::Expired);
        }
        let fingerprint = xxh3_64(command);
        match window.lookup(id.sequence) {
            Lookup::New => {
                window.insert(id.sequence, Outcome { fingerprint, index, reply: Err(ServiceError::Expired) });
            }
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
        (index, now_ms): (Index, u64),
        sessions_max: u64,
    ) -> Result<&mut Session, ServiceError> {
        self.sessions
            .get(client)
            .filter(|_| !self.closed.is_empty())
            .inspect(|it| _ = self.closed.remove(&it.used));
        let known = self
            .sessions
            .get(client)
            .and_then(|it| self.active.remove(&it.used).or_else(|| self.expired.remove(&it.used)));
        if known.is_none() && self.sessions.len() as u64 >= sessions_max {
            match self.expired.pop_first() {
                Some((_, oldest)) => {
                    self.changed.mark(&oldest);
                    self.sessions.remove(&oldest);
                }
                // Clients must not lock the members out.
                None if client.first() == Some(&MEMBER) => {}
                None => return Err(ServiceError::TooManySessions),
            }
        }
        let key = known.unwrap_or_else(|| Bytes::copy_from_slice(client));
        self.active.insert(index, key.clone());
        self.changed.mark(&key);
        let new = || Arc::new(Session { window: RequestWindow::new(0), used: index, used_ms: None });
        let session = Arc::make_mut(self.sessions.entry(key).or_insert_with(new));
        (session.used, session.used_ms) = (index, Some(now_ms));
        Ok(session)
    }

    fn expire_idle(&mut self, now_ms: u64, timeout_ms: u64) {
        for _ in 0..EXPIRIES_PER_ENTRY {
            let Some((&used, oldest)) = self.active.first_key_value() else { return };
            if self.sessions[oldest].used_ms.is_some_and(|used_ms| now_ms - used_ms <= timeout_ms) {
                return;
            }
            self.expire(used);
        }
    }

    /// Release 0.2.1 does not do this, so it must wait for the group's first upgrade.
    pub(crate) fn expire_closed(&mut self, now_ms: u64) {
        for _ in 0..EXPIRIES_PER_ENTRY {
            let Some(&used) = self.closed.first() else { return };
            if self.sessions[&self.active[&used]]
                .used_ms
                .is_some_and(|used_ms| now_ms - used_ms <= CLOSED_TIMEOUT_MS)
            {
                return;
            }
            self.expire(used);
        }
    }

    fn expire(&mut self, used: Index) {
        self.closed.remove(&used);
        let key = self.active.remove(&used).expect("only an active session expires");
        let session = self.sessions.get_mut(&key).expect("an active key has a session");
        let Session { window, used_ms, .. } = Arc::make_mut(session);
        while window.pop_first().is_some() {}
        let watermark = if mutant!(ExpiredSessionForgotten) { 0 } else { window.watermark() };
        (*window, *used_ms) = (RequestWindow::new(watermark), None);
        self.changed.mark(&key);
        self.expired.insert(used, key);
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Session> {
        self.sessions.get(key).map(Arc::as_ref)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Bytes, &Arc<Session>)> {
        self.sessions.iter()
    }

    /// Checks sessions that were read against the state's index and time.
    pub(super) fn validate(&self, applied: Index, now_ms: u64) -> Result<(), String> {
        let is_past = |session: &Arc<Session>| session.used <= applied && session.used_ms <= Some(now_ms);
        if self.sessions.values().all(is_past) {
            Ok(())
        } else {
            Err("a session is newer than its state".into())
        }
    }

    /// Adds the session of a [`Session::record`].
    pub(super) fn insert_record(&mut self, record: &[u8]) -> Result<(), String> {
        let (key, used, used_ms, watermark, outcomes): (Vec<u8>, _, Option<u64>, _, Vec<_>) = decode(record)?;
        let (key, mut window) = (Bytes::from(key), RequestWindow::new(watermark));
        let is_new = !self.sessions.contains_key(&key)
            && !self.active.contains_key(&used)
            && !self.expired.contains_key(&used);
        if !is_new || !outcomes.is_sorted_by(|(earlier, _), (later, _)| earlier < later) {
            return Err("a session or one of its requests is stored twice".into());
        }
        outcomes.into_iter().for_each(|(sequence, outcome)| window.insert(sequence, outcome));
        if used_ms.is_some() { &mut self.active } else { &mut self.expired }.insert(used, key.clone());
        self.closed.extend(used_ms.filter(|_| watermark == u64::MAX).map(|_| used));
        self.sessions.insert(key, Arc::new(Session { window, used, used_ms }));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kotoba_consensus::raft::Term;

    use super::*;
    use crate::state::time::LogClock;

    #[test]
    fn sessions_expire_by_the_leaders_clocks_and_are_forgotten_only_for_room() {
        use ServiceError::{Expired, SequenceReused, TooManySessions};
        let (mut table, mut clock) = (SessionTable::default(), LogClock::default());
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
            let limits = SessionLimits { timeout_ms: 100, sessions_max: 2 };
            let id = RequestId { client: &[client], sequence, acked_below: 0 };
            clock.advance(Term(term), clock_ms);
            let admitted = table.admit((Index(index), clock.now_ms), limits, id, command.as_bytes());
            assert_eq!(admitted.map(|first| first.map(|it| it.index.0)), expected, "entry {index}");
        }
        assert_eq!(table.sessions.len(), 3);
    }

    #[test]
    fn a_closed_session_makes_room_after_a_minute() {
        let (mut table, limits) =
            (SessionTable::default(), SessionLimits { timeout_ms: 600_000, sessions_max: 1 });
        let mut admit = |index, now_ms, client: &[u8], acked_below| {
            table.expire_closed(now_ms);
            table
                .admit((Index(index), now_ms), limits, RequestId { client, sequence: 1, acked_below }, b"")
                .map(drop)
        };
        assert_eq!(admit(1, 0, b"a", u64::MAX), Err(ServiceError::Expired));
        assert_eq!(admit(2, 60_000, b"b", 0), Err(ServiceError::TooManySessions));
        assert_eq!(admit(3, 60_001, b"b", 0), Ok(()));
    }
}
