//! Client sessions, which deduplicate requests for exactly-once execution (Raft thesis, section 6.3).
//!
//! A client numbers its requests. Ids may arrive out of order and with gaps, because one client uses many partitions. For each client the
//! partition keeps the outcomes of the largest [`SESSION_OUTCOMES_MAX`] ids in a [`RequestWindow`].
//!
//! Sessions expire by log index, never by a clock. After [`IDLE_ENTRIES`] entries without a request the outcomes are dropped, and a stub
//! remains that refuses every id up to the largest one seen. Later entries do this work in bounded steps, so it is deterministic. Above
//! [`CROWDED_SESSIONS`] sessions, stubs are dropped too, after [`FORGOTTEN_ENTRIES`] entries, so new clients eventually find room.
//!
//! The rows are authoritative, and recently used sessions are cached. [`Sessions::save`] writes a changed session once per batch.

use std::{collections::BTreeMap, ops::Bound};

use bytes::Bytes;
use kotoba_base::{level::FeatureLevel, limits::SESSION_OUTCOMES_MAX};
use kotoba_consensus::{
    raft::{GroupId, Index},
    session::{Lookup, RequestWindow},
};
use kotoba_store::graph_store::{KeyRange, ReadView, StoreError};

use serde::{Deserialize, Serialize};

use crate::{
    model::{
        command::{Fingerprint, RequestId},
        outcome::GraphError,
    },
    state::{
        digest::row_sum,
        overlay::{Before, Overlay},
        rows::{self, COUNTERS, KEY_PREFIX, OUTCOME, SESSION, key},
    },
};

/// Log entries of the partition without a request after which a client's outcomes are forgotten.
pub const IDLE_ENTRIES: u64 = 1 << 20;
/// Log entries after which an idle client's stub may be dropped, if there are many sessions. A later retry counts as a new request.
pub const FORGOTTEN_ENTRIES: u64 = 16 * IDLE_ENTRIES;
pub use kotoba_base::limits::CLIENTS_MAX;
const CROWDED_SESSIONS: u64 = 1 << 19;

/// The most sessions of a partition. With one partition, clients that write once each would reach the earlier limit long before any
/// could be forgotten.
pub(crate) const fn clients_max(level: FeatureLevel) -> u64 {
    if level.number() < FeatureLevel::AUTOMATIC_PARTITIONS.number() {
        2 * CROWDED_SESSIONS
    } else {
        CLIENTS_MAX
    }
}

/// The interval between sweeps in entries, and the sessions that each examines.
const SWEEP_SESSIONS: u64 = 32;
/// The most outcomes that one sweep drops.
const SWEEP_OUTCOMES: usize = 256;
/// The most request ids that the cache keeps between two batches.
const CACHED_IDS_MAX: usize = 64 << 10;

/// Sixteen bytes of BLAKE3 of the client's id, so keys have a fixed length. They are big-endian, and so sort like their rows.
type ClientKey = u128;

fn client_key(client_id: &str) -> ClientKey {
    u128::from_be_bytes(
        *blake3::hash(client_id.as_bytes()).as_bytes().first_chunk().expect("a hash has 32 bytes"),
    )
}

/// The row with a group's session counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counters {
    sessions: u64,
    swept_at: u64,
    /// The sweep resumes after this client.
    cursor: ClientKey,
}

impl Counters {
    #[cfg(any(test, feature = "node"))]
    pub(crate) fn with_sessions(sessions: u64) -> Self {
        Self { sessions, ..Self::default() }
    }

    pub(crate) fn key(group: GroupId) -> Vec<u8> {
        key(group, COUNTERS, &[])
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(32);
        out.extend_from_slice(&self.sessions.to_le_bytes());
        out.extend_from_slice(&self.swept_at.to_le_bytes());
        out.extend_from_slice(&self.cursor.to_be_bytes());
        out.into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        let parse = || {
            let (sessions, rest) = bytes.split_first_chunk()?;
            let (swept_at, cursor) = rest.split_first_chunk()?;
            Some(Self {
                sessions: u64::from_le_bytes(*sessions),
                swept_at: u64::from_le_bytes(*swept_at),
                cursor: u128::from_be_bytes(cursor.try_into().ok()?),
            })
        };
        parse().ok_or(StoreError::Damaged("a group's counters"))
    }
}

/// The row of one session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SessionRow {
    /// The first id that may still be executed.
    pub(crate) open_from: u64,
    pub(crate) last_used: Index,
    pub(crate) outcomes: u32,
    pub(crate) client_id: String,
}

impl SessionRow {
    /// Passes the encoded parts to `take`.
    pub(crate) fn encode<T>(&self, take: impl FnOnce(&[&[u8]]) -> T) -> T {
        let (open_from, last_used) = (self.open_from.to_le_bytes(), self.last_used.0.to_le_bytes());
        take(&[&open_from, &last_used, &self.outcomes.to_le_bytes(), self.client_id.as_bytes()])
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        let parse = || {
            let (open_from, rest) = bytes.split_first_chunk()?;
            let (last_used, rest) = rest.split_first_chunk()?;
            let (outcomes, client_id) = rest.split_first_chunk()?;
            Some(Self {
                open_from: u64::from_le_bytes(*open_from),
                last_used: Index(u64::from_le_bytes(*last_used)),
                outcomes: u32::from_le_bytes(*outcomes),
                client_id: std::str::from_utf8(client_id).ok()?.to_owned(),
            })
        };
        parse().ok_or(StoreError::Damaged("a session"))
    }
}

/// The row of a session that has lost some outcomes.
pub(crate) fn row_without(row: &[u8], lost: u32) -> Result<Bytes, StoreError> {
    let row = SessionRow::decode(row)?;
    Ok(SessionRow { outcomes: row.outcomes.saturating_sub(lost), ..row }
        .encode(|parts| parts.concat().into()))
}

/// A session in memory.
#[derive(Clone, Debug)]
struct Session {
    client: ClientKey,
    row: SessionRow,
    /// Each outcome row's contribution to the digest.
    window: RequestWindow<u128>,
    /// The session row's contribution to the digest. `None` if there is no row yet.
    saved: Option<u128>,
    /// Whether the row is dirty.
    changed: bool,
}

/// A request without its operation.
pub(crate) struct Request<'r> {
    client: ClientKey,
    client_id: &'r str,
    request_id: RequestId,
    acked_below: RequestId,
    fingerprint: Fingerprint,
}

impl<'r> Request<'r> {
    pub(crate) fn new(
        client_id: &'r str,
        request_id: RequestId,
        acked_below: RequestId,
        fingerprint: Fingerprint,
    ) -> Self {
        Self { client: client_key(client_id), client_id, request_id, acked_below, fingerprint }
    }
}

/// The result of deduplicating a request.
pub(crate) enum Admission {
    /// Execute it, then [`Sessions::remember`] the outcome.
    New,
    /// Do not execute it: return the stored outcome, or this error.
    Answer(Result<Bytes, GraphError>),
}

/// What the sweep sees of a session.
struct SessionSummary {
    last_used: Index,
    /// Its outcomes are forgotten.
    is_stub: bool,
}

/// The sessions of a group.
#[derive(Clone, Debug)]
pub(crate) struct Sessions {
    group: GroupId,
    counters: Counters,
    cache: BTreeMap<ClientKey, Session>,
    /// An upper bound on the cached sessions and ids: removals are not subtracted.
    cached: usize,
    /// The dirty sessions in the cache.
    changed: Vec<ClientKey>,
    /// The client of the last request.
    last: (String, ClientKey),
    /// No session with outcomes was last used before this entry.
    oldest_use: Index,
    /// The buffer in which outcomes are encoded.
    outcome: Vec<u8>,
}

impl Sessions {
    pub(crate) fn load(view: &dyn ReadView, group: GroupId) -> Result<Self, StoreError> {
        let row = view.get(&Counters::key(group))?;
        let counters = row.map(|row| Counters::decode(&row)).transpose()?.unwrap_or_default();
        Ok(Self {
            group,
            counters,
            cache: BTreeMap::new(),
            cached: 0,
            changed: Vec::new(),
            last: (String::new(), client_key("")),
            oldest_use: Index::ZERO,
            outcome: Vec::new(),
        })
    }

    /// Like [`Request::new`], but caches the hash of the last client's id.
    pub(crate) fn request<'r>(
        &mut self,
        client_id: &'r str,
        request_id: RequestId,
        acked_below: RequestId,
        fingerprint: Fingerprint,
    ) -> Request<'r> {
        if self.last.0 != client_id {
            client_id.clone_into(&mut self.last.0);
            self.last.1 = client_key(client_id);
        }
        Request { client: self.last.1, client_id, request_id, acked_below, fingerprint }
    }

    /// Bounds the cache between two batches, when no session is dirty.
    pub(crate) fn trim(&mut self) {
        if self.cached <= CACHED_IDS_MAX {
            return;
        }
        self.cached = self.cache.values().map(|session| 1 + session.window.outcomes().len()).sum();
        // The lower threshold keeps recounts rare.
        if self.cached > CACHED_IDS_MAX / 2 {
            self.cache.clear();
            self.cached = 0;
        }
    }

    /// Decides whether a request is to be executed.
    pub(crate) fn admit(
        &mut self,
        overlay: &mut Overlay<'_>,
        request: &Request<'_>,
        index: Index,
        level: FeatureLevel,
    ) -> Result<Admission, StoreError> {
        let client = request.client;
        if !self.open(overlay, client)? {
            if self.counters.sessions >= clients_max(level) {
                return Ok(Admission::Answer(Err(GraphError::TooManyClients)));
            }
            self.create(overlay, client, request.client_id)?;
        }
        let group = self.group;
        let session = self.session(client);
        session.forget_below(group, overlay, request.acked_below);
        let id = request.request_id.0;
        let found = session.window.lookup(id);
        let (is_new, remembered) = (found == Lookup::New, matches!(found, Lookup::Duplicate(_)));
        // The session is dirty even if no outcome follows, as at a locked row: its creation or its dropped outcomes must be saved.
        session.row.last_used = index;
        self.note_change(client);
        if is_new {
            return Ok(Admission::New);
        }
        if remembered {
            let row = overlay.get(&outcome_key(group, client, id))?;
            return recall(row, &request.fingerprint).map(Admission::Answer);
        }
        Ok(Admission::Answer(Err(GraphError::SessionExpired)))
    }

    /// Stores the outcome of a request that was just executed, as `encode` writes it.
    pub(crate) fn remember(
        &mut self,
        overlay: &mut Overlay<'_>,
        request: &Request<'_>,
        index: Index,
        encode: impl FnOnce(&mut Vec<u8>),
    ) {
        let (group, client) = (self.group, request.client);
        self.cached += 1;
        let mut outcome = std::mem::take(&mut self.outcome);
        outcome.clear();
        encode(&mut outcome);
        let session = self.session(client);
        session.row.last_used = index;
        if !mutant!(RequestOutcomeNotRecorded) {
            session.insert(group, overlay, request, &outcome);
        }
        let kept = if mutant!(SessionKeepsTwoOutcomes) { 2 } else { SESSION_OUTCOMES_MAX };
        while session.window.outcomes().len() > kept {
            session.forget_smallest(group, overlay);
        }
        self.outcome = outcome;
        self.note_change(client);
    }

    /// Adds what another partition knows of a client. The session then refuses every id that either has refused, and an id with two
    /// outcomes expires. Returns false if there are too many clients.
    pub(crate) fn merge(
        &mut self,
        overlay: &mut Overlay<'_>,
        copy: &SessionCopy,
        index: Index,
        level: FeatureLevel,
    ) -> Result<bool, StoreError> {
        let (group, client) = (self.group, client_key(&copy.client_id));
        if !self.open(overlay, client)? {
            if self.counters.sessions + 1 >= clients_max(level) {
                return Ok(false);
            }
            self.create(overlay, client, &copy.client_id)?;
        }
        self.cached += copy.outcomes.len();
        let session = self.session(client);
        session.row.last_used = index;
        session.forget_below(group, overlay, RequestId(copy.open_from));
        for (id, outcome) in &copy.outcomes {
            let key = outcome_key(group, client, *id);
            match session.window.lookup(*id) {
                Lookup::New => session.window.insert(*id, overlay.put(&key, &[outcome], Before::Absent)),
                Lookup::Duplicate(sum) if *sum != row_sum(&key, outcome) => {
                    session.forget_below(group, overlay, RequestId(id.saturating_add(1)));
                }
                _ => {}
            }
        }
        while session.window.outcomes().len() > SESSION_OUTCOMES_MAX {
            session.forget_smallest(group, overlay);
        }
        self.note_change(client);
        Ok(true)
    }

    /// Writes the rows of sessions that changed. Must be called before a batch ends.
    pub(crate) fn save(&mut self, overlay: &mut Overlay<'_>) {
        while let Some(client) = self.changed.pop() {
            let group = self.group;
            self.session(client).save(group, overlay);
        }
    }

    fn note_change(&mut self, client: ClientKey) {
        let session = self.session(client);
        if !std::mem::replace(&mut session.changed, true) {
            self.changed.push(client);
        }
    }

    /// Expires idle sessions, a bounded number at a time.
    pub(crate) fn sweep(&mut self, overlay: &mut Overlay<'_>, index: Index) -> Result<(), StoreError> {
        if index.0 < self.counters.swept_at.saturating_add(SWEEP_SESSIONS) {
            return Ok(());
        }
        self.counters.swept_at = index.0;
        let sees_all =
            self.counters.sessions < SWEEP_SESSIONS && self.counters.cursor == ClientKey::default();
        if sees_all && index.0 < self.oldest_use.0.saturating_add(IDLE_ENTRIES) {
            // The scan would find no idle session.
            return self.store_counters(overlay);
        }
        let sessions = self.next_sweep_batch(overlay)?;
        if sees_all {
            self.oldest_use = sessions
                .iter()
                .filter(|(_, own)| !own.is_stub)
                .map(|(_, own)| own.last_used)
                .fold(index, Index::min);
        }
        let ended = (sessions.len() as u64) < SWEEP_SESSIONS;
        let crowded = self.counters.sessions > CROWDED_SESSIONS;
        let mut budget = SWEEP_OUTCOMES;
        for (client, SessionSummary { last_used, is_stub }) in sessions {
            let idle_for = |entries| last_used.0.saturating_add(entries) <= index.0;
            if is_stub && crowded && idle_for(FORGOTTEN_ENTRIES) {
                self.forget(overlay, client)?;
            } else if !is_stub && idle_for(IDLE_ENTRIES) {
                budget = self.expire(overlay, client, budget)?;
                if budget == 0 {
                    // The cursor stays, so the next sweep continues with this client.
                    return self.store_counters(overlay);
                }
            }
            self.counters.cursor = client;
        }
        if ended {
            self.counters.cursor = ClientKey::default();
        }
        self.store_counters(overlay)
    }

    /// The next sessions of the sweep.
    fn next_sweep_batch(
        &mut self,
        overlay: &mut Overlay<'_>,
    ) -> Result<Vec<(ClientKey, SessionSummary)>, StoreError> {
        let cursor = self.counters.cursor;
        if self.cache.len() as u64 == self.counters.sessions {
            // Usually there are few clients and all are cached, which saves a scan.
            let remaining = self.cache.range((Bound::Excluded(cursor), Bound::Unbounded));
            let summarize = |session: &Session| SessionSummary {
                last_used: session.row.last_used,
                is_stub: session.window.outcomes().is_empty(),
            };
            let sessions = remaining.map(|(&client, session)| (client, summarize(session)));
            return Ok(sessions.take(SWEEP_SESSIONS as usize).collect());
        }
        self.save(overlay);
        let range = KeyRange::prefix(&key(self.group, SESSION, &[]));
        let range = range.after(&session_key(self.group, cursor));
        let rows = overlay.scan(&range, SWEEP_SESSIONS as usize)?;
        let session = |(key, row): (Vec<u8>, Bytes)| {
            let row = SessionRow::decode(&row)?;
            let client = key[KEY_PREFIX..].try_into().map_err(|_| StoreError::Damaged("a session's key"))?;
            Ok((
                u128::from_be_bytes(client),
                SessionSummary { last_used: row.last_used, is_stub: row.outcomes == 0 },
            ))
        };
        rows.into_iter().map(session).collect()
    }

    /// Drops up to `budget` outcomes of a session, and returns the remaining budget.
    fn expire(
        &mut self,
        overlay: &mut Overlay<'_>,
        client: ClientKey,
        mut budget: usize,
    ) -> Result<usize, StoreError> {
        let group = self.group;
        if !self.open(overlay, client)? {
            return Err(StoreError::Damaged("a session"));
        }
        let session = self.session(client);
        while budget > 0 && !session.window.outcomes().is_empty() {
            session.forget_smallest(group, overlay);
            budget -= 1;
        }
        self.note_change(client);
        Ok(budget)
    }

    /// Drops a stub, after which its client counts as new.
    fn forget(&mut self, overlay: &mut Overlay<'_>, client: ClientKey) -> Result<(), StoreError> {
        if !self.open(overlay, client)? {
            return Err(StoreError::Damaged("a session"));
        }
        let saved = self.cache.remove(&client).and_then(|session| session.saved);
        self.changed.retain(|changed| *changed != client);
        overlay.remove(&session_key(self.group, client), saved.map_or(Before::Absent, Before::Sum));
        self.counters.sessions -= 1;
        Ok(())
    }

    /// Loads a session into the cache. Returns false if there is none.
    fn open(&mut self, overlay: &mut Overlay<'_>, client: ClientKey) -> Result<bool, StoreError> {
        if self.cache.contains_key(&client) {
            return Ok(true);
        }
        let row_key = session_key(self.group, client);
        let row = overlay.get(&row_key)?;
        let Some(row) = row.filter(|_| !mutant!(SessionsInMemoryOnly)) else {
            return Ok(false);
        };
        let saved = Some(row_sum(&row_key, &row));
        let row = SessionRow::decode(&row)?;
        let range = KeyRange::prefix(&key(self.group, OUTCOME, &[&client.to_be_bytes()]));
        // Reads one extra row to detect a wrong count.
        let outcomes = overlay.scan(&range, row.outcomes as usize + 1)?;
        if outcomes.len() != row.outcomes as usize {
            return Err(StoreError::Damaged("a session's outcomes"));
        }
        let mut window = RequestWindow::new(row.open_from);
        for (key, value) in outcomes {
            let (_, id) = key.split_last_chunk().ok_or(StoreError::Damaged("an outcome's key"))?;
            let id = u64::from_be_bytes(*id);
            if matches!(window.lookup(id), Lookup::Duplicate(_)) {
                return Err(StoreError::Damaged("an outcome's key"));
            }
            window.insert(id, row_sum(&key, &value));
        }
        self.cached += 1 + window.outcomes().len();
        self.cache.insert(client, Session { client, row, window, saved, changed: false });
        Ok(true)
    }

    fn create(
        &mut self,
        overlay: &mut Overlay<'_>,
        client: ClientKey,
        client_id: &str,
    ) -> Result<(), StoreError> {
        self.counters.sessions += 1;
        self.store_counters(overlay)?;
        let row =
            SessionRow { open_from: 0, last_used: Index::ZERO, outcomes: 0, client_id: client_id.to_owned() };
        let session = Session { client, row, window: RequestWindow::new(0), saved: None, changed: false };
        self.cached += 1;
        self.cache.insert(client, session);
        Ok(())
    }

    fn store_counters(&self, overlay: &mut Overlay<'_>) -> Result<(), StoreError> {
        overlay.replace(&Counters::key(self.group), &self.counters.encode())
    }

    fn session(&mut self, client: ClientKey) -> &mut Session {
        self.cache.get_mut(&client).expect("the session was opened for this request")
    }
}

impl Session {
    fn insert(&mut self, group: GroupId, overlay: &mut Overlay<'_>, request: &Request<'_>, outcome: &[u8]) {
        let id = request.request_id.0;
        let key = outcome_key(group, self.client, id);
        let sum = overlay.put(&key, &[&request.fingerprint, outcome], Before::Absent);
        self.window.insert(id, sum);
    }

    fn forget_below(&mut self, group: GroupId, overlay: &mut Overlay<'_>, bound: RequestId) {
        self.window.close_below(bound.0, |(id, sum)| {
            overlay.remove(&outcome_key(group, self.client, id), Before::Sum(sum));
        });
    }

    fn forget_smallest(&mut self, group: GroupId, overlay: &mut Overlay<'_>) {
        if let Some((id, sum)) = self.window.pop_first() {
            overlay.remove(&outcome_key(group, self.client, id), Before::Sum(sum));
        }
    }

    fn save(&mut self, group: GroupId, overlay: &mut Overlay<'_>) {
        self.row.open_from = self.window.watermark();
        self.row.outcomes = u32::try_from(self.window.outcomes().len()).expect("a window is bounded");
        let before = self.saved.map_or(Before::Absent, Before::Sum);
        let sum = self.row.encode(|row| overlay.put(&session_key(group, self.client), row, before));
        (self.saved, self.changed) = (Some(sum), false);
    }
}

fn session_key(group: GroupId, client: ClientKey) -> [u8; KEY_PREFIX + 16] {
    rows::fixed_key(group, SESSION, &[&client.to_be_bytes()])
}

fn outcome_key(group: GroupId, client: ClientKey, id: u64) -> [u8; KEY_PREFIX + 24] {
    rows::fixed_key(group, OUTCOME, &[&client.to_be_bytes(), &id.to_be_bytes()])
}

fn recall(row: Option<Bytes>, fingerprint: &Fingerprint) -> Result<Result<Bytes, GraphError>, StoreError> {
    let row = row.ok_or(StoreError::Damaged("an outcome"))?;
    let (first, outcome) = row.split_first_chunk().ok_or(StoreError::Damaged("an outcome"))?;
    if first != fingerprint && !mutant!(ReusedRequestIdUnchecked) {
        return Ok(Err(GraphError::RequestReused));
    }
    Ok(Ok(row.slice_ref(outcome)))
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct SessionCopy {
    pub(crate) client_id: String,
    pub(crate) open_from: u64,
    /// The rows, by their request ids.
    pub(crate) outcomes: Vec<(u64, Vec<u8>)>,
}
