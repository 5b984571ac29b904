//! Asynchronous persistence: the writes in flight, and the messages that wait for them.
//!
//! Raft requires persistent state to be on stable storage before a reply depends on it (paper, figure 2). Such a message is held
//! here until its write is durable, and nothing else waits. A replica's writes are totally ordered. Completions may arrive in any
//! order, and a write is *settled* once it and all earlier writes are complete.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};
use core::hint::cold_path;

use super::{
    contract::{AppendPlan, Output, WriteFault, WritePlan},
    message::{Body, Message},
    repair::{MaybeRepair, Repair},
    replica::Replica,
    role::Role,
    snapshot::SnapshotMeta,
    types::{BootEpoch, HardState, Index, Instant, Now, WriteToken},
};

/// The writes in flight, by sequence number, and the messages that wait for them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Durability {
    boot: BootEpoch,
    /// The latest write issued.
    issued: u64,
    /// The latest write of a term or vote.
    hard_state: u64,
    /// The latest write that installs a snapshot.
    install: u64,
    /// Every write up to this one is durable.
    settled: u64,
    outstanding: VecDeque<Outstanding>,
    /// Every entry up to here is durable.
    durable: Index,
    /// Messages and the write each waits for.
    held: Vec<(u64, Message)>,
    /// The repair of entries that were once durable but are now unreadable.
    repair: MaybeRepair,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Outstanding {
    /// The last entry that this write makes durable. A truncation lowers it, so that the completion of an overwritten entry does
    /// not count for its replacement.
    reaches: Index,
    issued_at: Instant,
    done: bool,
}

/// The maximum number of messages that wait for writes.
const HELD_MAX: usize = 1024;

/// The parts of a write.
#[derive(Default)]
pub(super) struct Change {
    pub(super) hard_state: Option<HardState>,
    pub(super) install: Option<SnapshotMeta>,
    pub(super) truncate_from: Option<Index>,
    pub(super) append: Option<AppendPlan>,
}

impl Durability {
    pub(super) fn new(boot: BootEpoch, durable: Index) -> Self {
        Self {
            boot,
            issued: 0,
            hard_state: 0,
            install: 0,
            settled: 0,
            outstanding: VecDeque::new(),
            durable,
            held: Vec::new(),
            repair: None,
        }
    }

    /// Every entry up to here is durable and readable.
    #[inline]
    pub(super) fn durable(&self) -> Index {
        if mutant!(LostEntriesAcknowledged) { self.durable } else { self.durable.min(self.intact_to()) }
    }

    /// The index before the first lost entry, or the maximum if none is lost.
    #[inline]
    pub(super) fn intact_to(&self) -> Index {
        let Some(repair) = &self.repair else { return Index(u64::MAX) };
        cold_path();
        repair.intact_to()
    }

    pub(super) fn begin_repair(&mut self, repair: Repair) {
        self.repair = Some(Box::new(repair));
    }

    pub(super) fn repair(&self) -> Option<&Repair> {
        self.repair.as_deref()
    }

    pub(super) fn repair_mut(&mut self) -> Option<&mut Repair> {
        self.repair.as_deref_mut()
    }

    /// Issues the write of lost entries that another replica has supplied.
    pub(super) fn issue_repair(&mut self, now: Instant, first: Index, last: Index) -> WriteToken {
        let token = self.issue(None, now);
        self.record_repair_write(token, first, last);
        token
    }

    fn record_repair_write(&mut self, token: WriteToken, first: Index, last: Index) {
        if let Some(repair) = &mut self.repair {
            repair.record_repair_write(token.sequence, first, last);
            if mutant!(RepairCountsBeforeDurable) {
                repair.settled(token.sequence);
                self.repair.take_if(|repair| repair.is_complete());
            }
        }
    }

    /// The number of unsettled writes.
    pub(super) fn outstanding(&self) -> usize {
        self.outstanding.len()
    }

    /// When the oldest unsettled write was issued.
    pub(super) fn oldest(&self) -> Option<Instant> {
        self.outstanding.front().map(|write| write.issued_at)
    }

    /// Whether a snapshot is being installed: until then the state machine is behind the log.
    pub(super) fn is_installing(&self) -> bool {
        self.settled < self.install
    }

    /// Whether every issued write is durable.
    pub(super) fn is_settled(&self) -> bool {
        self.outstanding.is_empty()
    }

    /// Accounts for the deletion of the entries from `from` on.
    pub(super) fn truncate(&mut self, from: Index) {
        let kept = from.previous();
        self.durable = self.durable.min(kept);
        for write in self.outstanding.iter_mut().filter(|_| !mutant!(OverwrittenWriteCountsDurable)) {
            write.reaches = write.reaches.min(kept);
        }
        if let Some(repair) = &mut self.repair {
            repair.truncate(from);
            self.repair.take_if(|repair| repair.is_complete());
        }
    }

    /// Frees unused capacity.
    pub(super) fn release_buffers(&mut self) {
        self.outstanding.shrink_to_fit();
        self.held.shrink_to_fit();
    }

    /// Drops the held messages of a replica that has stopped.
    pub(super) fn forget_held(&mut self) {
        self.held.clear();
    }

    /// Renumbers writes from the latest settled one, and forgets when they were issued.
    #[cfg(feature = "model")]
    pub(super) fn abstract_history(&mut self) {
        let settled = core::mem::take(&mut self.settled);
        self.issued -= settled;
        self.hard_state = self.hard_state.saturating_sub(settled);
        for write in &mut self.outstanding {
            write.issued_at = Instant::default();
        }
        for (waits_for, _) in &mut self.held {
            *waits_for -= settled;
        }
    }

    #[inline(always)]
    fn issue(&mut self, reaches: Option<Index>, now: Instant) -> WriteToken {
        let sequence = self.issued + 1;
        self.issued = sequence;
        self.outstanding.push_back(Outstanding {
            reaches: reaches.unwrap_or(Index::ZERO),
            issued_at: now,
            done: false,
        });
        WriteToken { boot: self.boot, sequence }
    }

    /// Whether the token belongs to a write in flight.
    fn awaits(&self, token: WriteToken) -> bool {
        (token.boot == self.boot || mutant!(StaleBootWriteAccepted))
            && token.sequence <= self.issued
            && token.sequence > self.settled
            // The oldest write would be settled if it were done.
            && (self.slot(token) == 0 || !self.outstanding[self.slot(token)].done)
    }

    fn slot(&self, token: WriteToken) -> usize {
        usize::try_from(token.sequence - self.settled - 1).expect("bounded by the writes in flight")
    }

    #[inline(always)]
    fn settle_oldest(&mut self) {
        if let Some(write) = self.outstanding.pop_front() {
            self.settled += 1;
            self.durable = self.durable.max(write.reaches);
        }
    }

    /// Marks a write as done, and settles the completed prefix of the writes.
    fn complete(&mut self, token: WriteToken) {
        let at = self.slot(token);
        if mutant!(CompletionCoversNextWrite) {
            self.outstanding.iter_mut().skip(at).take(2).for_each(|write| write.done = true);
        }
        if at == 0 {
            self.settle_oldest();
            while self.outstanding.front().is_some_and(|write| write.done) {
                cold_path();
                self.settle_oldest();
            }
        } else {
            self.outstanding[at].done = true;
        }
        assert!(
            self.issued - self.settled == self.outstanding.len() as u64,
            "each unsettled write is tracked"
        );
        if let Some(repair) = &mut self.repair {
            cold_path();
            repair.settled(self.settled);
            self.repair.take_if(|repair| repair.is_complete());
        }
    }
}

impl Replica {
    /// Issues a write that appends entries up to `last`.
    #[inline(always)]
    pub(super) fn write_entries(
        &mut self,
        now: Now,
        truncate_from: Option<Index>,
        last: Index,
        append: impl FnOnce() -> AppendPlan,
    ) {
        let token = self.durability.issue(Some(last), now.monotonic);
        self.outputs.make(|| {
            Output::Write(WritePlan {
                token,
                hard_state: None,
                install: None,
                truncate_from,
                append: Some(append()),
            })
        });
    }

    /// Issues one atomic write, ordered after all earlier ones.
    pub(super) fn write(&mut self, now: Now, change: Change) {
        let appended = change.append.as_ref().and_then(|append| append.range.last()).map(|last| last.index);
        let installed = change.install.as_ref().map(|install| install.position.index);
        let token = self.durability.issue(appended.or(installed), now.monotonic);
        if change.hard_state.is_some() {
            self.durability.hard_state = token.sequence;
        }
        if let Some(last) = installed {
            self.purge_pending = false;
            self.durability.install = token.sequence;
            self.durability.record_repair_write(token, Index(1), last);
        }
        self.outputs.push_back(Output::Write(WritePlan {
            token,
            hard_state: change.hard_state.map(Box::new),
            install: change.install.map(Box::new),
            truncate_from: change.truncate_from,
            append: change.append,
        }));
    }

    /// Emits `message` once every write issued so far is durable.
    pub(super) fn send_when_durable(&mut self, message: Message) {
        if self.durability.is_settled() {
            self.outputs.push_back(Output::Send(message));
        } else if self.durability.held.len() < HELD_MAX {
            self.durability.held.push((self.durability.issued, message));
        }
        // Otherwise the disk has long been stalled, and the message is dropped, as the network might do.
    }

    /// Whether this replica would remember its term after a crash.
    #[must_use]
    pub fn term_is_durable(&self) -> bool {
        self.durability.settled >= self.durability.hard_state
    }

    /// Handles the completion or permanent failure of a write.
    pub(super) fn persisted(&mut self, now: Now, token: WriteToken, result: Result<(), WriteFault>) {
        if !self.durability.awaits(token) {
            cold_path();
            self.counters.stale_completions += 1;
            return;
        }
        if let Err(fault) = result
            && !mutant!(FailedWriteCountsDurable)
        {
            self.fault(fault);
            return;
        }
        self.durability.complete(token);
        if !self.durability.held.is_empty() {
            self.release_held();
        }
        self.announce_commit();
        match &self.role {
            Role::Follower(_) => {
                self.acknowledge();
            }
            Role::Candidate(_) => self.count_own_vote(now),
            Role::Leader(_) => {
                self.advance_commit(now);
                self.replicate_to_witnesses(now);
                self.maybe_send_timeout_now(now);
            }
            Role::PreCandidate(_) | Role::Faulted(_) => {}
        }
    }

    #[cold]
    fn release_held(&mut self) {
        let settled = self.durability.settled;
        let term = self.term();
        let is_candidate = matches!(self.role, Role::Candidate(_));
        let outputs = &mut self.outputs;
        self.durability.held.retain(|(waits_for, message)| {
            let due =
                *waits_for <= settled || mutant!(MessageReleasedOneWriteEarly) && *waits_for == settled + 1;
            // Drop messages of an earlier term, and vote requests of a replica that is no longer a candidate, whose log may have
            // changed since.
            let is_vote_request = matches!(message.body, Body::RequestVote(_));
            if due && message.term == term && (is_candidate || !is_vote_request) {
                outputs.push_back(Output::Send(message.clone()));
            }
            !due
        });
    }
}
