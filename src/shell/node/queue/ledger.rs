//! The sans-IO state of the write queue: its contents, the delivery order and the records of its log.
//!
//! Writes that touch the same entity are delivered one at a time, in arrival order. All others are delivered concurrently. An unavailable
//! partition blocks only its own writes.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    ops::Bound,
    time::Duration,
};

use bytes::Bytes;
use kotoba_base::limits::{QUEUED_BYTES_MAX, QUEUED_WRITES_MAX, SESSION_OUTCOMES_MAX};
use kotoba_consensus::raft::{GroupId, Index, Position, SnapshotMeta, Term};
use kotoba_graph::{Cid, Command, Execute, GraphOperation, RoutingKey, commit::Preamble, routing_key};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_storage::wal::{Entry, EntryKind, GroupWrite};
use tokio::time::Instant;

use super::{record::Record, refusal::is_refusal};
use crate::writes::{Session, Write};

/// The queue's log is a WAL with one group and no elections.
pub(super) const GROUP: GroupId = GroupId(0);
const TERM: Term = Term(1);
/// The maximum number of writes in flight to one partition.
const SENT_MAX: usize = 256;
/// A completion is logged together with the next record, or after this delay.
pub(super) const SETTLE_WITHIN: Duration = Duration::from_secs(1);
/// The log is rewritten once this many of its entries or bytes are stale, and at least half of it.
const STALE_MIN: usize = 4096;
const STALE_BYTES_MIN: usize = 16 << 20;

/// The retry schedule for an unavailable partition.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// The number of quick attempts.
    pub burst: u32,
    /// The delay between the quick attempts.
    pub soon: Duration,
    /// The delay after them.
    pub later: Duration,
}

/// The client id and request id by which a partition deduplicates a write.
type RequestKey = (String, u64);

type WindowKey = (String, Option<PartitionId>);

/// The result of enqueuing a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken {
    /// The write is new, and waits for the log.
    New(u64),
    /// A duplicate of a write that is not durable yet.
    Writing(u64),
    /// A duplicate of a durable write.
    Durable,
}

/// The partitions that a write depends on. Writes with the same dependencies share a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LaneKey {
    /// The write's partition, if it is known.
    pub(super) partition: Option<PartitionId>,
    /// For a new edge: the target's partition.
    pub(super) target: Option<PartitionId>,
    /// The write also depends on an unknown partition, because an existing edge is looked up first.
    looks_up: bool,
}

impl LaneKey {
    pub(super) fn new(
        operation: &GraphOperation,
        partition: Option<PartitionId>,
        target: Option<PartitionId>,
    ) -> Self {
        let looks_up = matches!(routing_key(operation), RoutingKey::Edge(_));
        Self { partition, target, looks_up }
    }
}

#[derive(Debug)]
struct Item {
    /// The partition's log entry, except for the generation of an edge's target.
    command: Bytes,
    key: RequestKey,
    lane_key: LaneKey,
    entities: Vec<Cid>,
    /// Its index in the queue's log.
    index: Index,
    since: Instant,
    state: State,
}

#[derive(Debug)]
enum State {
    /// Not durable yet.
    Writing,
    Waiting,
    Sent,
    Refused(ClusterError),
}

/// The writes with one [`LaneKey`].
#[derive(Debug, Default)]
struct Lane {
    ready: BTreeSet<u64>,
    sent: usize,
    failures: u32,
    /// The write that failed last. Delivery resumes after it.
    failed: u64,
    closed_until: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct Refused<'a> {
    pub(super) number: u64,
    pub(super) operation: GraphOperation,
    pub(super) error: &'a ClusterError,
}

/// The queue's contents and delivery state.
#[derive(Debug)]
pub(super) struct Ledger {
    pace: Pace,
    items: BTreeMap<u64, Item>,
    keys: BTreeMap<RequestKey, u64>,
    /// For each entity, the writes that touch it. Only the first may be sent.
    entity_queues: BTreeMap<Cid, VecDeque<u64>>,
    lanes: BTreeMap<LaneKey, Lane>,
    /// For each session and partition: its oldest undelivered write, and all later ones. The partition would forget the place of the
    /// first among a session's requests once it has a whole window of later outcomes.
    windows: BTreeMap<WindowKey, VecDeque<u64>>,
    /// The undelivered writes.
    waiting: BTreeSet<u64>,
    refused: usize,
    bytes: usize,
    next_number: u64,
    log: Span,
    /// Entries to be written.
    records: Vec<(Record, Bytes)>,
    /// Finished writes that are not logged yet, and the deadline for logging them.
    done: Vec<(u64, Index)>,
    settle_at: Option<Instant>,
    must_rewrite: bool,
}

/// Recovers a queue from its records, and acknowledges each delivery. Returns how many writes were undelivered, and how many were sent.
#[cfg(feature = "fuzzing")]
pub fn drain_queue(records: Vec<Bytes>) -> Option<(usize, usize)> {
    let entry =
        |(index, payload)| Entry { index: Index(index), term: TERM, kind: EntryKind::Normal, payload };
    let (pace, now) = (Pace { burst: 1, soon: Duration::ZERO, later: Duration::ZERO }, Instant::now());
    let mut ledger =
        Ledger::recover(pace, Index::ZERO, &Vec::from_iter((1..).zip(records).map(entry)), now).ok()?;
    let (undelivered, mut sent) = (ledger.counts().0, 0);
    while let writes = ledger.deliver(now)
        && !writes.is_empty()
    {
        sent += writes.len();
        writes.iter().for_each(|write| ledger.answered(&key_of(write), Ok(()), now));
    }
    Some((undelivered, sent))
}

impl Ledger {
    pub(super) fn new(pace: Pace) -> Self {
        Self {
            pace,
            items: BTreeMap::new(),
            keys: BTreeMap::new(),
            entity_queues: BTreeMap::new(),
            lanes: BTreeMap::new(),
            windows: BTreeMap::new(),
            waiting: BTreeSet::new(),
            refused: 0,
            bytes: 0,
            next_number: 1,
            log: Span::default(),
            records: Vec::new(),
            done: Vec::new(),
            settle_at: None,
            must_rewrite: false,
        }
    }

    /// Recovers the queue from its log, whose entries follow `start`.
    ///
    /// # Errors
    /// If an entry cannot be read.
    pub(super) fn recover(
        pace: Pace,
        start: Index,
        entries: &[Entry],
        now: Instant,
    ) -> Result<Self, ClusterError> {
        let log = Span { start, ..Span::default() };
        let mut ledger = Self { log, ..Self::new(pace) };
        for entry in entries {
            ledger.log.push(entry.payload.len());
            match Record::decode(&entry.payload)? {
                (Record::Taken { number, partition, target }, command) => {
                    let write = write_of(&command, partition.map(PartitionId))?;
                    let lane_key = LaneKey::new(&write.operation, write.hint, target.map(PartitionId));
                    // A number or a request id is taken again only after its write has finished.
                    [number]
                        .into_iter()
                        .chain(ledger.keys.get(&key_of(&write)).copied())
                        .for_each(|earlier| ledger.remove(earlier));
                    ledger.insert(number, command, &write, lane_key, (entry.index, now));
                }
                (Record::Refused { number, code, what }, _) => {
                    ledger.refuse(number, ClusterError::from_wire(&code, &what));
                }
                (Record::Done { numbers }, _) => numbers.iter().for_each(|number| ledger.remove(*number)),
            }
        }
        // Each number uses a log index, so numbers are never reused.
        ledger.next_number = ledger.log.last().0 + 1;
        let durable: Vec<u64> = ledger.items.keys().copied().collect();
        durable.into_iter().for_each(|number| ledger.stored(number));
        Ok(ledger)
    }

    /// The numbers of undelivered and of refused writes.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.items.len() - self.refused, self.refused)
    }

    /// When the oldest undelivered write was enqueued, or recovered after a restart.
    pub(super) fn oldest(&self) -> Option<Instant> {
        Some(self.items.get(self.waiting.first()?)?.since)
    }

    /// Enqueues a write.
    ///
    /// # Errors
    /// If the queue is full, or the request id was used for another operation.
    pub(super) fn take(
        &mut self,
        write: &Write,
        lane_key: LaneKey,
        now: Instant,
    ) -> Result<Taken, ClusterError> {
        let command = queued(write);
        let key = key_of(write);
        if let Some(&number) = self.keys.get(&key) {
            let known = &self.items[&number];
            if Preamble::split(&known.command).1 != Preamble::split(&command).1 {
                let what = format!("request {} was used for another operation that is still queued", key.1);
                return Err(ClusterError::new(ErrorCode::RequestReused, what));
            }
            let writing = matches!(known.state, State::Writing);
            return Ok(if writing { Taken::Writing(number) } else { Taken::Durable });
        }
        if self.items.len() >= QUEUED_WRITES_MAX || self.bytes + command.len() > QUEUED_BYTES_MAX {
            let (waiting, refused) = self.counts();
            let what =
                format!("the queue of this node is full: {waiting} writes wait, {refused} were refused");
            return Err(ClusterError::new(ErrorCode::Busy, what));
        }
        if self.trim_window(&(key.0, lane_key.partition)) >= SESSION_OUTCOMES_MAX {
            let what =
                "too many queued writes of this client have overtaken an earlier one, which still waits";
            return Err(ClusterError::new(ErrorCode::Busy, what));
        }
        Ok(Taken::New(self.accept(command, write, lane_key, now)))
    }

    /// Drops the settled writes from the start of a window, and returns its length.
    fn trim_window(&mut self, key: &WindowKey) -> usize {
        let Some(window) = self.windows.get_mut(key) else { return 0 };
        while window.pop_front_if(|number| !self.waiting.contains(number)).is_some() {}
        let length = window.len();
        if length == 0 {
            self.windows.remove(key);
        }
        length
    }

    fn accept(&mut self, command: Bytes, write: &Write, lane_key: LaneKey, now: Instant) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        self.records.push((taken(number, lane_key), command.clone()));
        self.insert(number, command, write, lane_key, (Index::ZERO, now));
        number
    }

    fn insert(
        &mut self,
        number: u64,
        command: Bytes,
        write: &Write,
        lane_key: LaneKey,
        (index, since): (Index, Instant),
    ) {
        let entities = entities_of(&write.operation);
        for cid in &entities {
            self.entity_queues.entry(*cid).or_default().push_back(number);
        }
        let key = key_of(write);
        self.keys.insert(key.clone(), number);
        self.windows.entry((key.0.clone(), lane_key.partition)).or_default().push_back(number);
        self.bytes += command.len();
        let item = Item { command, key, lane_key, entities, index, since, state: State::Writing };
        self.items.insert(number, item);
        self.waiting.insert(number);
    }

    /// Marks a write as durable, so that it may be sent in its turn.
    pub(super) fn stored(&mut self, number: u64) {
        if let Some(item) = self.items.get_mut(&number)
            && matches!(item.state, State::Writing)
        {
            item.state = State::Waiting;
            self.admit(number);
        }
    }

    /// Drops a write that could not be made durable.
    pub(super) fn abandon(&mut self, number: u64) {
        self.remove(number);
    }

    /// Marks a write as ready if it is first in the queues of all its entities.
    fn admit(&mut self, number: u64) {
        let Some(item) = self.items.get(&number) else { return };
        let first = |cid: &Cid| self.entity_queues.get(cid).and_then(VecDeque::front) == Some(&number);
        if matches!(item.state, State::Waiting) && item.entities.iter().all(first) {
            self.lanes.entry(item.lane_key).or_default().ready.insert(number);
        }
    }

    /// Takes the writes to send now.
    pub(super) fn deliver(&mut self, now: Instant) -> Vec<Write> {
        let mut writes = Vec::new();
        self.lanes.retain(|_, lane| lane.sent > 0 || !lane.ready.is_empty());
        for lane in self.lanes.values_mut() {
            if lane.closed_until.is_some_and(|until| now < until) {
                continue;
            }
            // One write is enough to probe whether the partition is back.
            let most = if lane.failures == 0 { SENT_MAX } else { 1 };
            while lane.sent < most
                && let Some(number) = lane.next()
            {
                let item = self.items.get_mut(&number).expect("what is ready is here");
                item.state = State::Sent;
                lane.sent += 1;
                writes.push(item.write());
            }
        }
        writes
    }

    /// When the next timer is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let reopens = |lane: &Lane| lane.closed_until.filter(|_| lane.sent == 0 && !lane.ready.is_empty());
        self.lanes.values().filter_map(reopens).chain(self.settle_at).min()
    }

    /// Handles a partition's response: the write is done, refused, or must be retried.
    pub(super) fn answered(&mut self, key: &RequestKey, answer: Result<(), ClusterError>, now: Instant) {
        let Some(&number) = self.keys.get(key) else { return };
        let Some(item) = self.items.get_mut(&number) else { return };
        let lane = self.lanes.entry(item.lane_key).or_default();
        lane.sent = lane.sent.saturating_sub(1);
        match answer {
            Err(error) if !is_refusal(error.code()) => {
                item.state = State::Waiting;
                lane.ready.insert(number);
                lane.failed = number;
                if lane.closed_until.is_none_or(|until| until <= now) {
                    lane.failures += 1;
                    let pause =
                        if lane.failures < self.pace.burst { self.pace.soon } else { self.pace.later };
                    lane.closed_until = Some(now + pause);
                }
                return;
            }
            _ => (lane.failures, lane.closed_until) = (0, None),
        }
        match answer {
            Ok(()) => self.settle(number, now + SETTLE_WITHIN),
            Err(error) => {
                self.records.push((refusal(number, &error), Bytes::new()));
                self.refuse(number, error);
            }
        }
    }

    /// Finishes a write. That is logged by `at`.
    fn settle(&mut self, number: u64, at: Instant) {
        self.done.extend(self.items.get(&number).map(|item| (number, item.index)));
        self.remove(number);
        self.settle_at = Some(self.settle_at.map_or(at, |before| before.min(at)));
    }

    fn refuse(&mut self, number: u64, error: ClusterError) {
        if let Some(item) = self.items.get_mut(&number) {
            let before = mem::replace(&mut item.state, State::Refused(error));
            self.refused += usize::from(!matches!(before, State::Refused(_)));
            self.waiting.remove(&number);
            self.leave_queues(number);
        }
    }

    /// The refused writes from a number on.
    pub(super) fn refused(&self, from: u64) -> impl Iterator<Item = Refused<'_>> {
        self.items.range(from..).filter_map(|(&number, item)| match &item.state {
            State::Refused(error) => Some(Refused { number, operation: item.write().operation, error }),
            State::Writing | State::Waiting | State::Sent => None,
        })
    }

    /// Discards a refused write, or enqueues it again under the session `again`. Returns whether there was such a write. Both records are
    /// in one log batch, so a crash neither duplicates nor loses the write.
    pub(super) fn decide(&mut self, number: u64, again: Option<Session>, now: Instant) -> bool {
        let Some(item) = self.items.get(&number).filter(|item| matches!(item.state, State::Refused(_)))
        else {
            return false;
        };
        if let Some(session) = again {
            let (write, lane_key) = (Write { session, ..item.write() }, item.lane_key);
            self.accept(queued(&write), &write, lane_key, now);
        }
        self.settle(number, now);
        true
    }

    fn remove(&mut self, number: u64) {
        self.leave_queues(number);
        self.waiting.remove(&number);
        if let Some(item) = self.items.remove(&number) {
            // The same request may have been enqueued again before this was logged.
            if self.keys.get(&item.key) == Some(&number) {
                self.keys.remove(&item.key);
            }
            self.bytes -= item.command.len();
            self.refused -= usize::from(matches!(item.state, State::Refused(_)));
            self.trim_window(&(item.key.0, item.lane_key.partition));
        }
    }

    /// Removes a write from its entities' queues, which unblocks its successors.
    fn leave_queues(&mut self, number: u64) {
        let Some(item) = self.items.get_mut(&number) else { return };
        let mut next = Vec::new();
        for cid in mem::take(&mut item.entities) {
            let Some(queue) = self.entity_queues.get_mut(&cid) else { continue };
            if queue.pop_front_if(|first| *first == number).is_none() {
                queue.retain(|other| *other != number);
            }
            match queue.front() {
                Some(first) => next.push(*first),
                None => _ = self.entity_queues.remove(&cid),
            }
        }
        next.into_iter().for_each(|first| self.admit(first));
    }

    /// Makes the next write rewrite the log. Returns the last entry that this purges.
    pub(super) fn rewrite(&mut self, now: Instant) -> (GroupId, Index) {
        (self.must_rewrite, self.settle_at) = (true, Some(now));
        (GROUP, self.log.last())
    }

    /// The next log batch, and the writes that it makes durable.
    pub(super) fn write(&mut self, now: Instant) -> Option<(GroupWrite, Vec<u64>)> {
        if self.records.is_empty() && self.settle_at.is_none_or(|at| now < at) {
            return None;
        }
        self.settle_at = None;
        let mut records = mem::take(&mut self.records);
        let numbers: Vec<u64> = records
            .iter()
            .filter_map(|(record, _)| match record {
                Record::Taken { number, .. } => Some(*number),
                Record::Refused { .. } | Record::Done { .. } => None,
            })
            .collect();
        let is_rewrite = mem::take(&mut self.must_rewrite) || self.is_mostly_stale();
        if is_rewrite {
            records = self.items.iter().flat_map(|(&number, item)| item.records(number)).collect();
        }
        let end = self.log.last();
        let mut entries = Vec::with_capacity(records.len() + 1);
        let mut add = |log: &mut Span, record: &Record, command: &[u8]| {
            let payload = record.encode(command);
            let index = log.push(payload.len());
            entries.push(Entry { index, term: TERM, kind: EntryKind::Normal, payload });
            index
        };
        for (record, command) in records {
            let index = add(&mut self.log, &record, &command);
            if let Record::Taken { number, .. } = &record
                && let Some(item) = self.items.get_mut(number)
            {
                item.index = index;
            }
        }
        // Numbers rise with log indexes, also after a rewrite.
        let first = self.items.values().next().map(|item| item.index.previous());
        let start = if is_rewrite { end } else { first.unwrap_or_else(|| self.log.last()) };
        let mut done = mem::take(&mut self.done);
        done.retain(|(_, index)| *index > start);
        if !done.is_empty() {
            let numbers = done.into_iter().map(|(number, _)| number).collect();
            add(&mut self.log, &Record::Done { numbers }, &[]);
        }
        let position = Position::new(start, TERM);
        let purge = self.log.purge(start).then(|| SnapshotMeta { position, ..SnapshotMeta::default() });
        Some((GroupWrite { entries, purge, ..GroupWrite::of(GROUP) }, numbers))
    }

    /// Whether the log has more stale than live entries.
    fn is_mostly_stale(&self) -> bool {
        // A refusal is another entry.
        let live = self.items.len() + self.refused;
        let (stale, stale_bytes) =
            (self.log.sizes.len().saturating_sub(live), self.log.bytes.saturating_sub(self.bytes));
        stale >= live.max(STALE_MIN) || stale_bytes >= self.bytes.max(STALE_BYTES_MIN)
    }
}

/// The sizes of the log's entries.
#[derive(Debug, Default)]
struct Span {
    /// The index before the first entry.
    start: Index,
    sizes: VecDeque<usize>,
    bytes: usize,
}

impl Span {
    fn last(&self) -> Index {
        Index(self.start.0 + self.sizes.len() as u64)
    }

    fn push(&mut self, size: usize) -> Index {
        self.sizes.push_back(size);
        self.bytes += size;
        self.last()
    }

    /// Purges the entries up to this one. Returns whether there were any.
    fn purge(&mut self, to: Index) -> bool {
        let before = self.start;
        while self.start < to
            && let Some(size) = self.sizes.pop_front()
        {
            self.start = self.start.next();
            self.bytes -= size;
        }
        self.start > before
    }
}

impl Lane {
    /// The next write to send, round robin, so that repeatedly failing writes do not block the others.
    fn next(&mut self) -> Option<u64> {
        let behind = (Bound::Excluded(self.failed), Bound::Unbounded);
        let number = *self.ready.range(behind).next().or_else(|| self.ready.first())?;
        self.ready.remove(&number);
        Some(number)
    }
}

impl Item {
    fn write(&self) -> Write {
        write_of(&self.command, self.lane_key.partition).expect("it was read when it was taken")
    }

    /// The log records that describe this write.
    fn records(&self, number: u64) -> Vec<(Record, Bytes)> {
        let mut records = vec![(taken(number, self.lane_key), self.command.clone())];
        if let State::Refused(error) = &self.state {
            records.push((refusal(number, error), Bytes::new()));
        }
        records
    }
}

fn key_of(write: &Write) -> RequestKey {
    (write.session.client_id.clone(), write.session.request_id)
}

fn refusal(number: u64, error: &ClusterError) -> Record {
    Record::Refused { number, code: error.code().to_string(), what: error.what() }
}

fn taken(number: u64, lane_key: LaneKey) -> Record {
    let number_of = |partition: PartitionId| partition.0;
    Record::Taken {
        number,
        partition: lane_key.partition.map(number_of),
        target: lane_key.target.map(number_of),
    }
}

/// A write as the queue stores it.
fn queued(write: &Write) -> Bytes {
    Preamble { user: &write.user, ..Preamble::default() }.before(write.command())
}

fn write_of(command: &[u8], partition: Option<PartitionId>) -> Result<Write, ClusterError> {
    let damaged = |what: String| ClusterError::new(ErrorCode::DataDirDamaged, what);
    let (Preamble { user, .. }, command) = Preamble::split(command);
    match Command::decode(command) {
        Ok(Command::Execute(Execute { client_id, request_id, acked_below, operation })) => {
            let session = Session { client_id, request_id: request_id.0, acked_below: acked_below.0 };
            Ok(Write { user: user.to_owned(), ..Write::new(session, operation, partition) })
        }
        Ok(Command::Verify(_)) => Err(damaged("the queue holds something that is no write".to_owned())),
        Err(error) => Err(damaged(format!("a queued write cannot be read: {error}"))),
    }
}

/// The entities whose state an operation depends on or changes.
fn entities_of(operation: &GraphOperation) -> Vec<Cid> {
    match operation {
        GraphOperation::CreateNode { block } => vec![Cid::of(block)],
        GraphOperation::UpdateNode { cid, .. }
        | GraphOperation::DeleteNode { cid }
        | GraphOperation::UpdateEdge { cid, .. }
        | GraphOperation::DeleteEdge { cid, .. } => vec![*cid],
        GraphOperation::CreateEdge { source, target, .. } if source == target => vec![*source],
        GraphOperation::CreateEdge { source, target, .. } => vec![*source, *target],
    }
}

#[cfg(test)]
mod tests;
