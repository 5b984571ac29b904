//! A partition: its log, its replicas, and the state that only a leader has.

use bytes::Bytes;
use kotoba_db_cluster::{
    FeatureLevel,
    graph::{
        Cid,
        digest::full_digest,
        mvcc::ReadRequest,
        read::{self, Detail, EdgeEnds},
        transaction::{Left, advance_bytes, transaction_leftovers, with_advance},
    },
    raft::{GroupId, Index, Term},
    txn::{ReadTracker, Timestamp, WriteScope},
};

use super::{Disk, Replica, Response, intact};
use crate::{check::Verdict, transactions::history::OperationId};

/// Replicas that can lead and serve reads.
pub(crate) const REPLICAS: usize = 2;

/// An encoded entry on its way to a leader.
#[derive(Clone, Debug)]
pub(crate) struct Proposal {
    pub(crate) partition: usize,
    pub(crate) payload: Bytes,
    pub(crate) reach: WriteScope,
    pub(crate) purpose: Purpose,
    /// The kind of entry, for the trace.
    pub(crate) name: &'static str,
}

/// What an entry means to the history.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    /// It locks or commits the writes of an operation.
    Write(OperationId),
    Other,
}

pub(crate) struct Entry {
    term: u64,
    pub(crate) payload: Bytes,
    pub(crate) purpose: Purpose,
    pub(crate) name: &'static str,
    /// Orders the proposals to all partitions.
    pub(crate) sequence: u64,
}

/// Where a proposal was appended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slot {
    index: usize,
    term: u64,
}

pub(crate) enum Fate {
    Lost,
    Applied(Response),
}

/// A leader's view, which stays frozen once it is deposed.
pub(crate) struct Leader {
    pub(crate) term: u64,
    pub(crate) replica: usize,
    pub(crate) read_tracker: ReadTracker,
    /// The index of its empty first entry.
    pub(crate) first: usize,
    pub(crate) last: usize,
    pub(crate) applied: usize,
}

pub(crate) struct Partition {
    log: Vec<Entry>,
    /// Counts the entries, lost ones too.
    pub(crate) appends: u64,
    /// Applies each entry alone when it commits, and never restarts. All replicas must agree with it.
    baseline: Replica,
    /// The baseline's response and digest for each committed entry.
    results: Vec<(Response, u128)>,
    /// The baseline's closed timestamp when it was last checked.
    closed: Timestamp,
    pub(crate) replicas: [Replica; REPLICAS],
    pub(crate) leader: Leader,
    /// The previous leader, which may still believe that it leads.
    pub(crate) deposed: Option<Leader>,
    /// Until when readers ask that one first.
    pub(crate) stale_route_until: u64,
    pub(crate) last_read: Option<ReadRequest>,
    pub(crate) unavailable_until: u64,
    pub(crate) apply_paused_until: u64,
}

impl Leader {
    fn new(term: u64, replica: usize, inherited: Index) -> Self {
        let last = inherited.0 as usize;
        Self { term, replica, read_tracker: ReadTracker::new(inherited), first: last + 1, last, applied: 0 }
    }

    pub(crate) fn admits_readers(&mut self) -> bool {
        self.read_tracker.admits_readers(Index(self.applied as u64))
    }
}

impl Partition {
    pub(crate) fn new(group: GroupId, level: FeatureLevel, mut disk: Option<Disk>) -> Self {
        let mut partition = Self {
            log: Vec::new(),
            appends: 0,
            baseline: Replica::new(group, level, None),
            results: Vec::new(),
            closed: Timestamp::ZERO,
            replicas: std::array::from_fn(|_| Replica::new(group, level, disk.take())),
            leader: Leader::new(1, 0, Index::ZERO),
            deposed: None,
            stale_route_until: 0,
            last_read: None,
            unavailable_until: 0,
            apply_paused_until: 0,
        };
        partition.begin_term();
        partition
    }

    pub(crate) fn committed(&self) -> usize {
        self.results.len()
    }

    pub(crate) fn committed_term(&self) -> u64 {
        self.baseline.machine.applied().term.0
    }

    pub(crate) fn level(&self) -> FeatureLevel {
        self.baseline.machine.level()
    }

    pub(crate) fn clock(&self) -> Timestamp {
        self.baseline.machine.clock()
    }

    /// The index of the last committed entry that locks or commits writes.
    pub(crate) fn last_write(&self) -> usize {
        let is_write = |entry: &Entry| matches!(entry.purpose, Purpose::Write(_));
        self.log[..self.committed()].iter().rposition(is_write).map_or(0, |at| at + 1)
    }

    /// The transaction records and lock holders in the committed state.
    pub(crate) fn leftovers(&self) -> Left {
        intact(transaction_leftovers(&self.baseline.store, self.baseline.group))
    }

    pub(crate) fn ends(&self, edge: Cid) -> Option<EdgeEnds> {
        match intact(read::entity(&self.baseline.store, self.baseline.group, edge))?.detail {
            Detail::Edge(ends) => Some(ends),
            Detail::Node { .. } => None,
        }
    }

    pub(crate) fn propose(&mut self, proposal: &Proposal, sequence: u64) -> Option<Slot> {
        self.leader.read_tracker.accepts_writes().then(|| {
            let Proposal { mut payload, purpose, name, .. } = proposal.clone();
            let has_prefix = self.replicas[self.leader.replica].machine.level() >= FeatureLevel::CHANGE_ROWS;
            match self.leader.read_tracker.before_write().filter(|_| has_prefix) {
                Some(floor) => {
                    payload = with_advance(floor, &payload);
                    self.leader.read_tracker.on_logged(floor, Index(self.log.len() as u64 + 1));
                }
                None => self.advance_clock(),
            }
            self.append(Entry { term: self.leader.term, payload, purpose, name, sequence })
        })
    }

    /// Logs the timestamp that the gate wants before the next write, if any.
    pub(crate) fn advance_clock(&mut self) {
        if let Some(floor) = self.leader.read_tracker.before_write() {
            let slot = self.append_own("Advance", advance_bytes(floor));
            self.leader.read_tracker.on_logged(floor, Index(slot.index as u64));
        }
    }

    /// `None` until the leader has applied the entry, or an election has lost it.
    pub(crate) fn fate(&self, Slot { index, term }: Slot) -> Option<Fate> {
        if self.log.get(index - 1).is_none_or(|entry| entry.term != term) {
            return Some(Fate::Lost);
        }
        (index <= self.leader.applied).then(|| Fate::Applied(self.results[index - 1].0.clone()))
    }

    /// Commits the next entry.
    pub(crate) fn commit(&mut self) -> Option<(usize, &Entry, &Response)> {
        let (index, entry) = (self.committed() + 1, self.log.get(self.committed())?);
        let response =
            self.baseline.apply(&[(Index(index as u64), Term(entry.term), &entry.payload)]).remove(0);
        self.results.push((response, self.baseline.machine.digest()));
        Some((index, entry, &self.results[index - 1].0))
    }

    /// Checks that no entry has lowered the closed timestamp. Else a restarted replica would refuse a snapshot that it had offered.
    pub(crate) fn check_closed_timestamp(&mut self) -> Verdict {
        // Earlier levels serve no weak reads.
        if self.baseline.machine.level() < FeatureLevel::CHANGE_ROWS {
            return Ok(());
        }
        let (group, closed) = (self.baseline.group, self.baseline.closed_after_restart());
        let before = std::mem::replace(&mut self.closed, closed);
        ensure!(
            before <= closed,
            Invariant,
            "the closed timestamp of {group} fell from {before} to {closed}"
        );
        Ok(())
    }

    /// Applies committed entries up to `index` on a replica, in one batch.
    pub(crate) fn catch_up(&mut self, replica: usize, index: usize) -> Verdict {
        let missing = self.replicas[replica].applied()..index;
        if missing.is_empty() {
            return Ok(());
        }
        let entry = |at: usize| (Index(at as u64 + 1), Term(self.log[at].term), &self.log[at].payload[..]);
        let batch: Vec<_> = missing.clone().map(entry).collect();
        for (at, response) in missing.zip(self.replicas[replica].apply(&batch)) {
            let (group, index, expected) = (self.baseline.group, at + 1, &self.results[at].0);
            ensure!(
                response == *expected,
                StateMachineSafety,
                "entry {index} of {group} gave {response:?} on replica {replica}, and {expected:?} on another"
            );
        }
        self.on_applied();
        self.check_digest(replica, self.replicas[replica].machine.digest())
    }

    /// Restarts a replica, which applies again what its store has lost.
    pub(crate) fn restart(&mut self, replica: usize) -> Verdict {
        let (before, durable) = (self.replicas[replica].applied(), self.replicas[replica].crash());
        let (group, after) = (self.baseline.group, self.replicas[replica].applied());
        ensure!(
            after >= durable,
            Recovery,
            "a store of {group} reported entry {durable} as durable, and has only {after}"
        );
        self.catch_up(replica, before)?;
        self.replicas[replica].fill_caches();
        Ok(())
    }

    pub(crate) fn install_snapshot(&mut self, replica: usize) -> Verdict {
        if self.results.is_empty() {
            return Ok(());
        }
        self.replicas[replica].install(&self.baseline);
        self.on_applied();
        self.check_digest(replica, self.replicas[replica].machine.digest())
    }

    /// Brings a replica up to date, and recomputes its digest from its rows.
    pub(crate) fn audit(&mut self, replica: usize) -> Verdict {
        self.catch_up(replica, self.committed())?;
        let digest = intact(full_digest(&self.replicas[replica].store, self.baseline.group)).0;
        crate::probe::result(format_args!("{digest:?}"));
        self.check_digest(replica, digest)
    }

    /// Elects a replica whose log lacks up to `lost` uncommitted entries. Returns how many it lacks.
    pub(crate) fn elect(&mut self, replica: usize, lost: usize) -> usize {
        let lost = lost.min(self.log.len() - self.committed());
        self.log.truncate(self.log.len() - lost);
        let successor = Leader::new(self.leader.term + 1, replica, Index(self.log.len() as u64));
        self.deposed = Some(std::mem::replace(&mut self.leader, successor));
        self.begin_term();
        lost
    }

    fn begin_term(&mut self) {
        self.append_own("Empty", Bytes::new());
        self.on_applied();
    }

    fn on_applied(&mut self) {
        let replica = &self.replicas[self.leader.replica];
        self.leader.applied = replica.applied();
        self.leader.read_tracker.on_applied(replica.machine.applied().index, replica.machine.clock());
    }

    fn append_own(&mut self, name: &'static str, payload: Bytes) -> Slot {
        self.append(Entry { term: self.leader.term, payload, purpose: Purpose::Other, name, sequence: 0 })
    }

    fn append(&mut self, entry: Entry) -> Slot {
        self.log.push(entry);
        self.appends += 1;
        self.leader.last = self.log.len();
        Slot { index: self.log.len(), term: self.leader.term }
    }

    fn check_digest(&self, replica: usize, digest: u128) -> Verdict {
        let (group, index) = (self.baseline.group, self.replicas[replica].applied());
        ensure!(
            digest == self.results[index - 1].1,
            StateMachineSafety,
            "replica {replica} of {group} has diverged at entry {index}"
        );
        Ok(())
    }
}
