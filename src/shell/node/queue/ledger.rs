//! What the queue holds, what goes out next and what its log must remember. No clock, file or network here.
//!
//! Writes that touch the same entity go out one after the other, in the order in which they were taken; all
//! others go side by side. A partition that takes nothing at the moment holds up its own writes only.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    ops::Bound,
    time::Duration,
};

use bytes::Bytes;
use kotoba_base::limits::{QUEUED_BYTES_MAX, QUEUED_WRITES_MAX};
use kotoba_consensus::raft::{GroupId, Index, Position, SnapshotMeta, Term};
use kotoba_graph::{Cid, Command, Execute, GraphOperation, RoutingKey, commit::Preamble, routing_key};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_storage::wal::{Entry, EntryKind, GroupWrite};
use tokio::time::Instant;

use super::{record::Record, refusal::is_refusal};
use crate::writes::{Session, Write};

/// The queue's log is a log of one group, and nobody ever elects anyone in it.
pub(super) const GROUP: GroupId = GroupId(0);
const TERM: Term = Term(1);
/// Writes on their way to one partition.
const SENT_MAX: usize = 256;
/// What is over is written down together with what comes next, or so much later.
pub(super) const SETTLE_WITHIN: Duration = Duration::from_secs(1);
/// Entries of the log that are of no use any more, and their bytes, before it is written anew; and never less than half of it.
const STALE_MIN: usize = 4096;
const STALE_BYTES_MIN: usize = 16 << 20;

/// How often a partition that takes nothing is tried.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Attempts before it is left alone for longer.
    pub burst: u32,
    /// The pause between those.
    pub soon: Duration,
    /// The pause after them.
    pub later: Duration,
}

/// What a partition knows a write by.
type Name = (String, u64);

/// What became of a write that was to be taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken {
    /// It waits for the log.
    New(u64),
    /// The same one is here and on its way to the disk.
    Writing(u64),
    /// The same one is here and durable.
    Durable,
}

/// What has to answer before a write can be carried out. Writes that need the same share a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Way {
    /// The partition of the write, where it is known.
    pub(super) partition: Option<PartitionId>,
    /// For a new edge: that of the node it enters.
    pub(super) target: Option<PartitionId>,
    /// Some partition besides, nobody knows which: an edge that exists is looked up first.
    looks_up: bool,
}

impl Way {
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
    /// As it enters the partition's log, but for the life of an edge's target.
    command: Bytes,
    name: Name,
    way: Way,
    entities: Vec<Cid>,
    /// Where the queue's log has it.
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

/// The writes of one way.
#[derive(Debug, Default)]
struct Lane {
    ready: BTreeSet<u64>,
    sent: usize,
    failures: u32,
    /// The one that failed last: it goes on behind that.
    failed: u64,
    closed_until: Option<Instant>,
}

/// A write that was refused.
#[derive(Debug)]
pub(super) struct Refused<'a> {
    pub(super) number: u64,
    pub(super) operation: GraphOperation,
    pub(super) error: &'a ClusterError,
}

/// The account of the queue.
#[derive(Debug)]
pub(super) struct Ledger {
    pace: Pace,
    items: BTreeMap<u64, Item>,
    names: BTreeMap<Name, u64>,
    /// Of each entity, the writes that touch it: only the first may go.
    lines: BTreeMap<Cid, VecDeque<u64>>,
    lanes: BTreeMap<Way, Lane>,
    /// Those that are to be delivered.
    waiting: BTreeSet<u64>,
    refused: usize,
    bytes: usize,
    next_number: u64,
    log: Span,
    /// Entries to be written.
    records: Vec<(Record, Bytes)>,
    /// Those that are over, and when that must be written down.
    done: Vec<(u64, Index)>,
    settle_at: Option<Instant>,
    must_rewrite: bool,
}

impl Ledger {
    pub(super) fn new(pace: Pace) -> Self {
        Self {
            pace,
            items: BTreeMap::new(),
            names: BTreeMap::new(),
            lines: BTreeMap::new(),
            lanes: BTreeMap::new(),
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

    /// Takes up what an earlier life left in the log, which begins behind `start`.
    ///
    /// # Errors
    /// Where an entry cannot be read.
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
                    let way = Way::new(&write.operation, write.hint, target.map(PartitionId));
                    ledger.insert(number, command, &write, way, (entry.index, now));
                }
                (Record::Refused { number, code, what }, _) => {
                    ledger.refuse(number, ClusterError::from_wire(&code, &what));
                }
                (Record::Done { numbers }, _) => numbers.iter().for_each(|number| ledger.remove(*number)),
            }
        }
        // Each number takes an index of the log: none comes twice.
        ledger.next_number = ledger.log.last().0 + 1;
        let durable: Vec<u64> = ledger.items.keys().copied().collect();
        durable.into_iter().for_each(|number| ledger.stored(number));
        Ok(ledger)
    }

    /// Writes that are to be delivered, and those that were refused.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.items.len() - self.refused, self.refused)
    }

    /// When the oldest write that is not delivered came, in this life of the node.
    pub(super) fn oldest(&self) -> Option<Instant> {
        Some(self.items.get(self.waiting.first()?)?.since)
    }

    /// Takes a write.
    ///
    /// # Errors
    /// Where there is no room, or the same request asked for something else.
    pub(super) fn take(&mut self, write: &Write, way: Way, now: Instant) -> Result<Taken, ClusterError> {
        let command = queued(write);
        let name = name_of(write);
        if let Some(&number) = self.names.get(&name) {
            let known = &self.items[&number];
            if Preamble::split(&known.command).1 != Preamble::split(&command).1 {
                let what = format!("request {} was used for another operation that is still queued", name.1);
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
        Ok(Taken::New(self.accept(command, write, way, now)))
    }

    fn accept(&mut self, command: Bytes, write: &Write, way: Way, now: Instant) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        self.records.push((taken(number, way), command.clone()));
        self.insert(number, command, write, way, (Index::ZERO, now));
        number
    }

    fn insert(
        &mut self,
        number: u64,
        command: Bytes,
        write: &Write,
        way: Way,
        (index, since): (Index, Instant),
    ) {
        let entities = entities_of(&write.operation);
        for cid in &entities {
            self.lines.entry(*cid).or_default().push_back(number);
        }
        let name = name_of(write);
        self.names.insert(name.clone(), number);
        self.bytes += command.len();
        let item = Item { command, name, way, entities, index, since, state: State::Writing };
        self.items.insert(number, item);
        self.waiting.insert(number);
    }

    /// A write is durable: it may go, when its turn comes.
    pub(super) fn stored(&mut self, number: u64) {
        if let Some(item) = self.items.get_mut(&number)
            && matches!(item.state, State::Writing)
        {
            item.state = State::Waiting;
            self.admit(number);
        }
    }

    /// A write could not be made durable.
    pub(super) fn abandon(&mut self, number: u64) {
        self.remove(number);
    }

    /// Lets a write go if it is the first one everywhere.
    fn admit(&mut self, number: u64) {
        let Some(item) = self.items.get(&number) else { return };
        let first = |cid: &Cid| self.lines.get(cid).and_then(VecDeque::front) == Some(&number);
        if matches!(item.state, State::Waiting) && item.entities.iter().all(first) {
            self.lanes.entry(item.way).or_default().ready.insert(number);
        }
    }

    /// What goes out now.
    pub(super) fn deliver(&mut self, now: Instant) -> Vec<Write> {
        let mut writes = Vec::new();
        self.lanes.retain(|_, lane| lane.sent > 0 || !lane.ready.is_empty());
        for lane in self.lanes.values_mut() {
            if lane.closed_until.is_some_and(|until| now < until) {
                continue;
            }
            // One is enough to find out whether the partition is there again.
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

    /// When there is something to do, if nothing happens before.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let reopens = |lane: &Lane| lane.closed_until.filter(|_| lane.sent == 0 && !lane.ready.is_empty());
        self.lanes.values().filter_map(reopens).chain(self.settle_at).min()
    }

    /// The partition answered the write of this name: it is over, was refused, or has to be sent again.
    pub(super) fn answered(&mut self, name: &Name, answer: Result<(), ClusterError>, now: Instant) {
        let Some(&number) = self.names.get(name) else { return };
        let Some(item) = self.items.get_mut(&number) else { return };
        let lane = self.lanes.entry(item.way).or_default();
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

    /// A write is over; that is written down at `at` or before.
    fn settle(&mut self, number: u64, at: Instant) {
        self.done.extend(self.items.get(&number).map(|item| (number, item.index)));
        self.remove(number);
        self.settle_at = Some(self.settle_at.map_or(at, |before| before.min(at)));
    }

    fn refuse(&mut self, number: u64, error: ClusterError) {
        if let Some(item) = self.items.get_mut(&number) {
            item.state = State::Refused(error);
            self.refused += 1;
            self.waiting.remove(&number);
            self.leave_lines(number);
        }
    }

    /// The refused writes from a number on.
    pub(super) fn refused(&self, from: u64) -> impl Iterator<Item = Refused<'_>> {
        self.items.range(from..).filter_map(|(&number, item)| match &item.state {
            State::Refused(error) => Some(Refused { number, operation: item.write().operation, error }),
            State::Writing | State::Waiting | State::Sent => None,
        })
    }

    /// Forgets a refused write, and takes it again under another session where there is one. Returns whether there was such
    /// a write. Both are in the same batch of the log: it is never there twice, nor gone.
    pub(super) fn decide(&mut self, number: u64, again: Option<Session>, now: Instant) -> bool {
        let Some(item) = self.items.get(&number).filter(|item| matches!(item.state, State::Refused(_)))
        else {
            return false;
        };
        if let Some(session) = again {
            let (write, way) = (Write { session, ..item.write() }, item.way);
            self.accept(queued(&write), &write, way, now);
        }
        self.settle(number, now);
        true
    }

    fn remove(&mut self, number: u64) {
        self.leave_lines(number);
        self.waiting.remove(&number);
        if let Some(item) = self.items.remove(&number) {
            // The same request may have been taken again before this was written down.
            if self.names.get(&item.name) == Some(&number) {
                self.names.remove(&item.name);
            }
            self.bytes -= item.command.len();
            self.refused -= usize::from(matches!(item.state, State::Refused(_)));
        }
    }

    /// The next ones in the lines of a write that is out of the way may go.
    fn leave_lines(&mut self, number: u64) {
        let Some(item) = self.items.get_mut(&number) else { return };
        let mut next = Vec::new();
        for cid in mem::take(&mut item.entities) {
            let Some(line) = self.lines.get_mut(&cid) else { continue };
            if line.pop_front_if(|first| *first == number).is_none() {
                line.retain(|other| *other != number);
            }
            match line.front() {
                Some(first) => next.push(*first),
                None => _ = self.lines.remove(&cid),
            }
        }
        next.into_iter().for_each(|first| self.admit(first));
    }

    /// Has the next write begin the log anew. Returns the last entry that this purges.
    pub(super) fn rewrite(&mut self, now: Instant) -> (GroupId, Index) {
        (self.must_rewrite, self.settle_at) = (true, Some(now));
        (GROUP, self.log.last())
    }

    /// What the log has to take in, and the writes that are durable with it.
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
        let anew = mem::take(&mut self.must_rewrite) || self.is_mostly_stale();
        if anew {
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
        // Numbers rise with the log, also when it was written anew.
        let first = self.items.values().next().map(|item| item.index.previous());
        let start = if anew { end } else { first.unwrap_or_else(|| self.log.last()) };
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

    /// Whether more of the log is over than not.
    fn is_mostly_stale(&self) -> bool {
        // A refusal is another entry.
        let live = self.items.len() + self.refused;
        let (stale, stale_bytes) =
            (self.log.sizes.len().saturating_sub(live), self.log.bytes.saturating_sub(self.bytes));
        stale >= live.max(STALE_MIN) || stale_bytes >= self.bytes.max(STALE_BYTES_MIN)
    }
}

/// The entries of the log, by their sizes.
#[derive(Debug, Default)]
struct Span {
    /// It begins behind this one.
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

    /// Forgets entries up to this one; returns whether there were any.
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
    /// The next one to send, in turn: those that fail again and again do not keep the others back.
    fn next(&mut self) -> Option<u64> {
        let behind = (Bound::Excluded(self.failed), Bound::Unbounded);
        let number = *self.ready.range(behind).next().or_else(|| self.ready.first())?;
        self.ready.remove(&number);
        Some(number)
    }
}

impl Item {
    fn write(&self) -> Write {
        write_of(&self.command, self.way.partition).expect("it was read when it was taken")
    }

    /// What the log says of it.
    fn records(&self, number: u64) -> Vec<(Record, Bytes)> {
        let mut records = vec![(taken(number, self.way), self.command.clone())];
        if let State::Refused(error) = &self.state {
            records.push((refusal(number, error), Bytes::new()));
        }
        records
    }
}

fn name_of(write: &Write) -> Name {
    (write.session.client_id.clone(), write.session.request_id)
}

fn refusal(number: u64, error: &ClusterError) -> Record {
    Record::Refused { number, code: error.code().to_string(), what: error.what() }
}

fn taken(number: u64, way: Way) -> Record {
    let number_of = |partition: PartitionId| partition.0;
    Record::Taken { number, partition: way.partition.map(number_of), target: way.target.map(number_of) }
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
