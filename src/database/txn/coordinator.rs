//! The coordinator of one two-phase commit.
//!
//! ```text
//! Locking ──(staged: EndingStaging)──> Allocating ──> Validating ──> Committing ──> Ending ──> Ended
//! ```
//!
//! A commit that writes one partition may skip `Locking`, and return to it if its one entry is inconclusive.
//!
//! A large write set that needs locks is *staged*: it is locked in chunks and resolved in pages, with a bounded window in flight, so
//! that other transactions can interleave.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

use kotoba_base::InsertAll as _;
use kotoba_consensus::raft::GroupId;

use super::{
    Attempt, Decision, Entry, Holder, Outcome, ReadKeys, Timestamp,
    journal::{self, Event, Step},
};

/// A transaction that is ready to commit.
#[derive(Clone, Debug)]
pub struct Plan<W> {
    /// The attempt that commits.
    pub attempt: Attempt,
    /// The start timestamp.
    pub from: Timestamp,
    /// The primary partition: one of those with writes.
    pub primary: GroupId,
    /// The write set, which is not empty.
    pub writes: BTreeMap<GroupId, Vec<W>>,
    /// The read set in the primary partition, if a one-phase commit may be tried.
    pub reads: Option<LocalReads>,
}

/// The read set of a one-phase commit.
#[derive(Clone, Debug)]
pub enum LocalReads {
    /// Conflict keys.
    Keys(ReadKeys),
    /// Coarsened conflict keys. If one matches a write, the commit falls back to the exact validation of a two-phase commit.
    CoarseKeys(ReadKeys),
    /// Conflict keys that cover the reads in this partition. The other partitions validate theirs first, at a commit timestamp.
    PartialKeys(ReadKeys),
}

/// How a write set is split into log entries.
#[derive(Debug)]
pub struct Staging<W> {
    /// A chunk has at most this many bytes, or one write. Partitions resolve intents in pages of the same size.
    pub chunk_bytes: usize,
    /// No further chunk or page is proposed while this many bytes are in flight.
    pub window_bytes: usize,
    /// A commit that writes one partition tries one phase with up to this many bytes, or one chunk.
    pub one_phase_bytes: usize,
    /// Returns the size of a write in bytes.
    pub size: fn(&W) -> usize,
}

/// An entry to be proposed until its outcome is known.
#[derive(Clone, Debug)]
pub struct Request<W, R> {
    /// The request number in the coordinator's session. A retry returns the first outcome.
    pub number: u64,
    /// The partition.
    pub to: GroupId,
    /// The entry.
    pub entry: Entry<W, R>,
}

/// An action for the coordinator's caller to perform.
#[derive(Clone, Debug)]
pub enum Output<W, R> {
    /// Propose this entry, and call [`Coordinator::on_outcome`].
    Propose(Request<W, R>),
    /// Get the commit timestamp, and call [`Coordinator::on_timestamp`].
    AllocateTimestamp,
    /// Validate the read set at this timestamp, and call [`Coordinator::on_validated`].
    Validate(Timestamp),
    /// The transaction's outcome. Only cleanup follows, which lock resolution can also do.
    Answer(Decision),
}

/// Drives a transaction from its first lock to the last resolved intent.
///
/// The coordinator may crash at any point: lock resolution cleans up the intents that it leaves.
#[derive(Debug)]
pub struct Coordinator<W, R> {
    attempt: Attempt,
    primary: GroupId,
    parts: BTreeMap<GroupId, PartitionWrites<W>>,
    phase: Phase,
    is_staged: bool,
    /// The start timestamp and the keys of a one-phase commit that waits for the validation in other partitions.
    one_phase: Option<(Timestamp, ReadKeys)>,
    is_preempted: bool,
    window_bytes: usize,
    /// The bytes of the chunks and pages that are proposed and have no outcome yet.
    bytes_in_flight: usize,
    in_flight: BTreeMap<u64, Purpose>,
    next: u64,
    outputs: VecDeque<Output<W, R>>,
}

/// The write set in one partition.
#[derive(Debug)]
struct PartitionWrites<W> {
    chunks: Vec<Chunk<W>>,
    /// The index of the first chunk that has not been proposed.
    next: usize,
    /// Chunks that are proposed, or wait for the abort of a younger transaction.
    pending: usize,
    locked: usize,
    is_resolving: bool,
}

#[derive(Debug)]
struct Chunk<W> {
    writes: Vec<W>,
    bytes: usize,
    /// A retry keeps its request number: otherwise a delayed duplicate could lock rows after the transaction has ended.
    request: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct ChunkId {
    partition: GroupId,
    index: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Locking,
    /// All chunks are locked, and the primary is told that a commit timestamp follows.
    EndingStaging,
    Allocating,
    Validating(Timestamp),
    /// The commit waits for an in-flight renewal, so that the commit is the only request whose outcome can be unknown.
    Validated(Timestamp),
    /// The primary was told to commit.
    Committing,
    Aborting,
    /// The intents are being resolved.
    Ending(Decision),
    Ended,
}

/// What a request is for.
#[derive(Clone, Copy, Debug)]
enum Purpose {
    OnePhase {
        is_coarse: bool,
    },
    Lock(ChunkId),
    /// Aborts a younger transaction that holds a row of the chunk.
    AbortOther(ChunkId, Holder),
    /// Resolves that transaction's intents.
    ResolveOther(ChunkId),
    Renewal,
    EndOfStaging,
    Decision,
    Resolve(GroupId),
    Forget,
}

impl<W> PartitionWrites<W> {
    fn new(writes: Vec<W>, staging: &Staging<W>) -> Self {
        let mut chunks: Vec<Chunk<W>> = Vec::new();
        for write in writes {
            let bytes = (staging.size)(&write);
            match chunks.last_mut().filter(|last| last.bytes + bytes <= staging.chunk_bytes) {
                Some(last) => {
                    last.writes.push(write);
                    last.bytes += bytes;
                }
                None => chunks.push(Chunk { writes: alloc::vec![write], bytes, request: None }),
            }
        }
        Self { chunks, next: 0, pending: 0, locked: 0, is_resolving: false }
    }

    fn is_locked(&self) -> bool {
        self.locked == self.chunks.len()
    }
}

impl<W: Clone, R> Coordinator<W, R> {
    /// Begins a commit with one entry for each partition's writes, however large.
    ///
    /// # Panics
    /// If nothing is written in the primary partition.
    #[must_use]
    pub fn new(plan: Plan<W>) -> Self {
        Self::with_staging(
            plan,
            &Staging {
                chunk_bytes: usize::MAX,
                window_bytes: usize::MAX,
                one_phase_bytes: usize::MAX,
                size: |_| 0,
            },
        )
    }

    /// Begins a commit that is staged if it is large.
    ///
    /// # Panics
    /// If nothing is written in the primary partition.
    #[must_use]
    pub fn with_staging(plan: Plan<W>, staging: &Staging<W>) -> Self {
        let Plan { attempt, from, primary, writes, reads } = plan;
        let counts = writes.iter().map(|(partition, writes)| (*partition, writes.len()));
        journal::record(|| Event::Coordinator(attempt, Step::Begin(counts.collect())));
        let parts =
            writes.into_iter().map(|(partition, writes)| (partition, PartitionWrites::new(writes, staging)));
        let parts: BTreeMap<_, _> = parts.filter(|(_, part)| !part.chunks.is_empty()).insert_all();
        assert!(parts.contains_key(&primary), "the primary is a partition with writes");
        let bytes: usize = parts.values().flat_map(|part| &part.chunks).map(|chunk| chunk.bytes).sum();
        let is_split = parts.values().any(|part| part.chunks.len() > 1);
        let mut coordinator = Self {
            attempt,
            primary,
            parts,
            phase: Phase::Locking,
            is_staged: is_split || bytes > staging.window_bytes,
            one_phase: None,
            is_preempted: false,
            window_bytes: staging.window_bytes,
            bytes_in_flight: 0,
            in_flight: BTreeMap::new(),
            next: 0,
            outputs: VecDeque::new(),
        };
        let fits_one_entry = !is_split || bytes <= staging.one_phase_bytes;
        match reads.filter(|_| coordinator.parts.len() == 1 && fits_one_entry) {
            Some(LocalReads::Keys(reads)) => {
                coordinator.commit_one_phase(false, |writes| Entry::OnePhase { from, reads, writes });
            }
            Some(LocalReads::CoarseKeys(reads)) => {
                coordinator.commit_one_phase(true, |writes| Entry::OnePhase { from, reads, writes });
            }
            Some(LocalReads::PartialKeys(reads)) => {
                coordinator.one_phase = Some((from, reads));
                coordinator.allocate_timestamp();
            }
            None if mutant!(CommitTimestampBeforeLocks) => coordinator.allocate_timestamp(),
            None => coordinator.lock_next(),
        }
        coordinator
    }

    /// The next action for the caller.
    pub fn poll_output(&mut self) -> Option<Output<W, R>> {
        self.outputs.pop_front()
    }

    /// Whether the commit has ended, with no output or request left.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.phase == Phase::Ended && self.outputs.is_empty() && self.in_flight.is_empty()
    }

    /// Whether a request that was blocked by a lock may be proposed again with the same request number.
    #[must_use]
    pub fn may_repeat(&self, number: u64) -> bool {
        self.in_flight.values().any(|purpose| match *purpose {
            Purpose::Lock(chunk) | Purpose::AbortOther(chunk, _) | Purpose::ResolveOther(chunk) => {
                self.parts[&chunk.partition].chunks[chunk.index].request == Some(number)
            }
            _ => false,
        })
    }

    /// Whether the commit entry is proposed or has committed. If not, a failure leaves the transaction aborted.
    #[must_use]
    pub fn may_be_committed(&self) -> bool {
        let is_one_phase =
            || self.in_flight.values().any(|purpose| matches!(purpose, Purpose::OnePhase { .. }));
        matches!(self.phase, Phase::Committing | Phase::Ending(Some(_)))
            && !(mutant!(UnknownCommitReportedFailed) && is_one_phase())
    }

    /// Whether another transaction, or the cleanup of abandoned locks, has aborted this one.
    #[must_use]
    pub fn is_preempted(&self) -> bool {
        self.is_preempted
    }

    /// The partition that [`Output::Validate`] skips, because the commit entry validates it.
    #[must_use]
    pub fn validated_by_entry(&self) -> Option<GroupId> {
        self.one_phase.as_ref().map(|_| self.primary)
    }

    /// Renews the transaction's locks, unless it is decided or a renewal is in flight. The partitions must support staging.
    pub fn renew(&mut self) {
        let is_undecided = matches!(self.phase, Phase::Locking | Phase::Allocating | Phase::Validating(_));
        if is_undecided && self.parts[&self.primary].locked > 0 && !self.is_renewing() {
            let is_staging = self.is_staged && self.phase == Phase::Locking;
            self.propose(self.primary, Entry::Renew { attempt: self.attempt, is_staging }, Purpose::Renewal);
        }
    }

    /// Handles the allocated commit timestamp.
    pub fn on_timestamp(&mut self, at: Timestamp) {
        if self.phase != Phase::Allocating {
            return;
        }
        self.phase = Phase::Validating(at);
        self.record(Step::ReceiveTimestamp(at));
        if mutant!(CommitTimestampBeforeLocks)
            && self.one_phase.is_none()
            && !self.parts.values().all(PartitionWrites::is_locked)
        {
            return self.lock_next();
        }
        self.validate_reads(at);
    }

    /// Handles the result of validation. `is_valid`: nothing in the read set has changed, and no older transaction is changing it.
    pub fn on_validated(&mut self, is_valid: bool) {
        let Phase::Validating(at) = self.phase else { return };
        match self.one_phase.take() {
            _ if !is_valid => self.abort(),
            Some((from, reads)) => {
                self.commit_one_phase(false, |writes| Entry::OnePhaseAt { from, at, reads, writes });
            }
            None => {
                self.phase = Phase::Validated(at);
                self.commit();
            }
        }
    }

    /// Handles the outcome of a request.
    pub fn on_outcome(&mut self, number: u64, outcome: Outcome) {
        let Some(purpose) = self.in_flight.remove(&number) else { return };
        match (purpose, outcome) {
            (Purpose::OnePhase { .. }, Outcome::Inconclusive)
            | (Purpose::OnePhase { is_coarse: true }, Outcome::Refused) => {
                self.phase = Phase::Locking;
                self.lock_next();
            }
            (Purpose::OnePhase { .. }, outcome) => {
                let decision = if let Outcome::Committed(at) = outcome { Some(at) } else { None };
                self.outputs.push_back(Output::Answer(decision));
                self.phase = Phase::Ended;
            }
            (Purpose::Lock(chunk), Outcome::Locked) => self.on_locked(chunk),
            (Purpose::Lock(chunk), Outcome::Met(holder))
                if self.is_locking() && holder.attempt >= self.attempt =>
            {
                self.propose(
                    holder.primary,
                    Entry::Abort(holder.attempt),
                    Purpose::AbortOther(chunk, holder),
                );
            }
            (Purpose::AbortOther(chunk, holder), Outcome::Decided(decision)) => {
                let finish = Entry::Finish { attempt: holder.attempt, decision };
                self.propose(chunk.partition, finish, Purpose::ResolveOther(chunk));
            }
            (Purpose::ResolveOther(chunk), _) if self.is_locking() => self.lock(chunk),
            (Purpose::Lock(chunk) | Purpose::ResolveOther(chunk) | Purpose::AbortOther(chunk, _), _) => {
                self.release(chunk);
                if self.is_locking() {
                    self.abort();
                }
            }
            (Purpose::Renewal, Outcome::Done) => self.commit(),
            (Purpose::EndOfStaging, Outcome::Done) if self.phase == Phase::EndingStaging => {
                self.allocate_timestamp();
            }
            (Purpose::Renewal | Purpose::EndOfStaging, _) => {
                if !matches!(self.phase, Phase::Aborting | Phase::Ending(_)) {
                    self.is_preempted = true;
                    self.abort();
                }
            }
            (Purpose::Decision, outcome) => {
                let decision = if let Outcome::Decided(decision) = outcome { decision } else { None };
                self.is_preempted |= self.phase == Phase::Committing && decision.is_none();
                self.end(decision);
            }
            (Purpose::Resolve(partition), Outcome::Unfinished) => {
                let Phase::Ending(decision) = self.phase else {
                    unreachable!("intents are resolved at the end")
                };
                self.propose(partition, Entry::Finish { attempt: self.attempt, decision }, purpose);
            }
            (Purpose::Resolve(partition), _) => {
                self.bytes_in_flight -= self.parts[&partition].chunks[0].bytes;
                let part = self.part(partition);
                (part.locked, part.is_resolving) = (0, false);
            }
            (Purpose::Forget, _) => {}
        }
        self.resolve_next();
    }

    /// Journals a step, unless it belongs to a one-phase commit.
    fn record(&self, step: Step) {
        if self.one_phase.is_none() {
            journal::record(|| Event::Coordinator(self.attempt, step));
        }
    }

    fn part(&mut self, partition: GroupId) -> &mut PartitionWrites<W> {
        self.parts.get_mut(&partition).expect("the transaction writes in this partition")
    }

    fn is_locking(&self) -> bool {
        self.phase == Phase::Locking
            || mutant!(CommitTimestampBeforeLocks) && matches!(self.phase, Phase::Validating(_))
    }

    fn is_renewing(&self) -> bool {
        self.in_flight.values().any(|purpose| matches!(purpose, Purpose::Renewal))
    }

    fn propose(&mut self, to: GroupId, entry: Entry<W, R>, purpose: Purpose) {
        let number = self.next;
        self.next += 1;
        self.propose_as(number, to, entry, purpose);
    }

    fn propose_as(&mut self, number: u64, to: GroupId, entry: Entry<W, R>, purpose: Purpose) {
        self.in_flight.insert(number, purpose);
        self.outputs.push_back(Output::Propose(Request { number, to, entry }));
    }

    /// Proposes chunks as far as the window allows. The primary's first chunk goes alone: it creates the transaction record, without
    /// which readers treat an intent as aborted.
    fn lock_next(&mut self) {
        let has_record = self.parts[&self.primary].locked > 0;
        let others_are_first = mutant!(PrimaryLockedLast)
            && self.parts.iter().any(|(partition, part)| *partition != self.primary && !part.is_locked());
        for partition in Vec::from_iter(self.parts.keys().copied()) {
            let chunks = match partition == self.primary {
                true if others_are_first => 0,
                true if !has_record => 1,
                false if !has_record && !others_are_first => 0,
                true | false => self.parts[&partition].chunks.len(),
            };
            while self.parts[&partition].next < chunks && self.bytes_in_flight < self.window_bytes {
                let part = self.part(partition);
                let (index, bytes) = (part.next, part.chunks[part.next].bytes);
                (part.next, part.pending) = (index + 1, part.pending + 1);
                self.bytes_in_flight += bytes;
                self.lock(ChunkId { partition, index });
            }
        }
        if !self.parts.values().all(PartitionWrites::is_locked) {
            return;
        }
        match self.phase {
            Phase::Validating(at) => self.validate_reads(at),
            // Readers ignore the intents of a staging transaction, because its commit timestamp will be above theirs.
            _ if self.is_staged && !mutant!(CommitTimestampWhileStaging) => {
                self.phase = Phase::EndingStaging;
                let entry = Entry::Renew { attempt: self.attempt, is_staging: false };
                self.propose(self.primary, entry, Purpose::EndOfStaging);
            }
            _ => self.allocate_timestamp(),
        }
    }

    fn lock(&mut self, id: ChunkId) {
        let (holder, next) = (Holder { attempt: self.attempt, primary: self.primary }, self.next);
        let chunk = &mut self.part(id.partition).chunks[id.index];
        let (number, writes) = (*chunk.request.get_or_insert(next), chunk.writes.clone());
        let entry =
            if id.index == 0 { Entry::Lock { holder, writes } } else { Entry::Stage { holder, writes } };
        self.next = next.max(number + 1);
        self.propose_as(number, id.partition, entry, Purpose::Lock(id));
    }

    fn on_locked(&mut self, chunk: ChunkId) {
        self.release(chunk);
        self.part(chunk.partition).locked += 1;
        if !self.is_locking() {
            return;
        }
        self.lock_next();
        if self.is_staged && chunk.partition == self.primary && chunk.index == 0 {
            self.renew();
        }
    }

    /// Takes a completed chunk out of the window.
    fn release(&mut self, id: ChunkId) {
        let part = self.part(id.partition);
        part.pending -= 1;
        part.chunks[id.index].writes = Vec::new();
        self.bytes_in_flight -= part.chunks[id.index].bytes;
    }

    fn allocate_timestamp(&mut self) {
        self.phase = Phase::Allocating;
        self.record(Step::RequestTimestamp);
        self.outputs.push_back(Output::AllocateTimestamp);
    }

    fn validate_reads(&mut self, at: Timestamp) {
        let skips_other_partitions = mutant!(OnePhaseSkipsOtherPartitions) && self.one_phase.is_some();
        if mutant!(ReadValidationSkipped) || skips_other_partitions {
            return self.on_validated(true);
        }
        self.outputs.push_back(Output::Validate(at));
    }

    fn commit_one_phase(&mut self, is_coarse: bool, entry: impl FnOnce(Vec<W>) -> Entry<W, R>) {
        let chunks = self.parts[&self.primary].chunks.iter();
        let entry = entry(chunks.flat_map(|chunk| &chunk.writes).cloned().collect());
        self.phase = Phase::Committing;
        self.propose(self.primary, entry, Purpose::OnePhase { is_coarse });
    }

    fn commit(&mut self) {
        if let Phase::Validated(at) = self.phase
            && !self.is_renewing()
        {
            let others = self.parts.keys().copied().filter(|partition| *partition != self.primary).collect();
            self.phase = Phase::Committing;
            self.record(Step::RequestCommit(at));
            self.propose(
                self.primary,
                Entry::Commit { attempt: self.attempt, at, others },
                Purpose::Decision,
            );
        }
    }

    fn abort(&mut self) {
        if self.parts[&self.primary].locked == 0 {
            return self.end(None);
        }
        self.phase = Phase::Aborting;
        self.propose(self.primary, Entry::Abort(self.attempt), Purpose::Decision);
    }

    /// Answers the client, and begins the cleanup.
    fn end(&mut self, decision: Decision) {
        self.phase = Phase::Ending(decision);
        self.record(Step::Answer(decision));
        self.outputs.push_back(Output::Answer(decision));
        // The commit or abort entry has already resolved one page at the primary.
        let primary = self.part(self.primary);
        if primary.chunks.len() == 1 {
            primary.locked = 0;
        }
        if decision.is_some() && mutant!(RecordDeletedBeforeResolve) {
            self.propose(self.primary, Entry::Forget(self.attempt), Purpose::Forget);
        }
        self.resolve_next();
    }

    /// Resolves intents where no chunk is pending, as far as the window allows. When none are left, deletes the record.
    fn resolve_next(&mut self) {
        let Phase::Ending(decision) = self.phase else { return };
        let is_due = |part: &PartitionWrites<W>| part.locked > 0 && part.pending == 0 && !part.is_resolving;
        let due = self.parts.iter().filter(|(_, part)| is_due(part)).map(|(partition, _)| *partition);
        for partition in Vec::from_iter(due) {
            if self.bytes_in_flight >= self.window_bytes {
                break;
            }
            self.bytes_in_flight += self.parts[&partition].chunks[0].bytes;
            self.part(partition).is_resolving = true;
            let finish = Entry::Finish { attempt: self.attempt, decision };
            self.propose(partition, finish, Purpose::Resolve(partition));
        }
        if self.in_flight.is_empty() {
            self.phase = Phase::Ended;
            if decision.is_some()
                && (self.parts.len() > 1 || self.is_staged)
                && !mutant!(RecordDeletedBeforeResolve)
            {
                self.propose(self.primary, Entry::Forget(self.attempt), Purpose::Forget);
            }
        }
    }
}
