//! Log repair: refetching corrupt entries from other replicas (Alagappan et al., *Protocol-Aware Recovery for Consensus-Based
//! Storage*, FAST 2018).
//!
//! A disk may corrupt an entry's payload while its index and term stay readable. The replica still knows its term, its vote and its
//! last entry, so it votes as usual. A lost entry counts as *not durable*: the replica acknowledges, commits, applies and purges
//! only entries before the first lost one. It does not campaign until all are repaired.
//!
//! It requests the last lost entries from each member in turn, leader or not. Index and term identify an entry forever (Log
//! Matching), so any replica that has it may supply it, committed or not, and in any term. Replicas that have lost different
//! entries can thus repair each other without a leader.
//!
//! A replica that has purged the entry sends a snapshot instead: a leader as to any follower, and any other replica only while
//! neither of the two knows a leader. A snapshot covers only committed entries, which every electable or counted log contains, so
//! installing it shortens no log that may be ahead of the sender's.
//!
//! A replica never discards a lost entry on its own. Only a leader overwrites one, and no voter in that leader's quorum had it.
//!
//! Repair reuses existing messages. A request is a [rejection](AppendOutcome::Rejected) whose hint lies after `prev`, which a
//! follower never sends otherwise. The response is an [`Append`] with round zero and a marker as its creation time, which a leader
//! never sends otherwise. A snapshot comes as delegated chunks, and each reply requests the next. A version without repair ignores
//! the requests, and so never gets a response.

use alloc::{boxed::Box, vec::Vec};
use core::{num::NonZeroU64, time::Duration};

use super::{
    contract::{AppendPlan, BuiltSnapshot, EntrySource, Output, WritePlan},
    message::{
        Append, AppendOutcome, AppendReply, Body, Configurations, EntryRange, SnapshotChunk, SnapshotReply,
    },
    replica::{RecoverError, Replica, Restored, Settings},
    role::{Follower, Role},
    types::{Index, Instant, Now, PayloadId, Position, ReplicaId, Round},
};

/// The state of a repair, which exists while at least one entry is lost.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Repair {
    /// The lost entries, in ascending order.
    entries: Vec<Index>,
    /// Writes in flight that restore some of them: the sequence number, and the first and last entry.
    writes: Vec<(u64, Index, Index)>,
    /// The recipient and the range of the latest request.
    requested: Option<(ReplicaId, LostRange)>,
    /// The number of requests so far, for choosing recipients in turn.
    requests: usize,
    /// The replica that sends a snapshot while there is no leader.
    snapshot_source: Option<ReplicaId>,
    /// When the next request is due.
    next: Instant,
}

/// Consecutive lost entries of one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct LostRange {
    first: Index,
    last: Position,
}

impl Repair {
    /// The index before the first lost entry.
    pub(super) fn intact_to(&self) -> Index {
        self.entries.first().map_or(Index(u64::MAX), |first| first.previous())
    }

    /// Accounts for the deletion of the entries from `from` on, which need no repair any more.
    pub(super) fn truncate(&mut self, from: Index) {
        self.entries.retain(|entry| *entry < from || mutant!(TruncatedEntryStaysMissing) && *entry == from);
    }

    /// Records a write that restores the entries from `first` to `last`, or installs a snapshot that covers them.
    pub(super) fn record_repair_write(&mut self, write: u64, first: Index, last: Index) {
        self.writes.push((write, first, last));
    }

    /// Marks the entries as repaired that the writes up to `write`, now durable, have restored.
    pub(super) fn settled(&mut self, write: u64) {
        let entries = &mut self.entries;
        let (requested, next) = (&mut self.requested, &mut self.next);
        self.writes.retain(|&(sequence, first, last)| {
            if sequence <= write {
                let mut restored = first..=last;
                if mutant!(RepairClearsEarlierLosses) {
                    restored = Index::ZERO..=last;
                }
                entries.retain(|entry| !restored.contains(entry));
                (*requested, *next) = (None, Instant::default());
            }
            sequence > write
        });
    }

    pub(super) fn is_complete(&self) -> bool {
        self.entries.is_empty()
    }

    /// The last lost entry at or before `last`.
    fn last_up_to(&self, last: Index) -> Option<Index> {
        self.entries.iter().rfind(|entry| **entry <= last).copied()
    }
}

/// The creation time that marks a repair response. As a lower bound it is trivially true: one nanosecond into 1970.
const REPAIR_MARKER: Option<NonZeroU64> = Some(NonZeroU64::MIN);

impl Append {
    /// Whether this append is a repair response. Any replica may send one, so it does not identify the leader.
    #[must_use]
    pub fn is_repair_response(&self) -> bool {
        self.round == Round(0) && self.created == REPAIR_MARKER && !self.entries.is_empty()
    }
}

impl AppendReply {
    /// The entries that the sender has lost, if this reply is a repair request.
    fn lost_range(&self) -> Option<LostRange> {
        match self.outcome {
            AppendOutcome::Rejected { prev, hint } if hint.index > prev => {
                Some(LostRange { first: prev.next(), last: hint })
            }
            AppendOutcome::Rejected { .. } | AppendOutcome::Accepted(_) => None,
        }
    }
}

impl Replica {
    /// Like [`recover`](Self::recover), for a replica that has lost only the payloads of some entries. It participates as far as is
    /// safe, and refetches them from other replicas. They arrive as an [`Output::Write`] that appends entries which are already in
    /// the log, and replace the lost ones.
    ///
    /// No lost entry may be a configuration, or the replica would not know its group.
    ///
    /// # Errors
    /// If the arguments contradict each other.
    pub fn recover_lacking(
        settings: Settings,
        restored: Restored,
        lacking: impl IntoIterator<Item = Index>,
        now: Now,
    ) -> Result<Self, RecoverError> {
        let marked =
            restored.runs.windows(2).filter(|pair| pair[0].0 == pair[1].0).map(|pair| pair[0].0.index);
        let mut entries: Vec<_> =
            marked.chain(lacking).filter(|entry| *entry > restored.start.position.index).collect();
        let mut replica = Self::from_restored(settings, restored, now)?;
        entries.sort_unstable();
        entries.dedup();
        if entries.last().is_some_and(|last| *last > replica.log.last().index) {
            return Err(RecoverError::Malformed);
        }
        // A lost entry that is already applied needs no repair: move the log's start past it.
        let applied = replica.applied;
        if let Some(&last_applied_loss) = entries.iter().rfind(|entry| **entry <= applied) {
            let _forgotten = replica.move_log_start(last_applied_loss);
            replica.purge_pending = !mutant!(SkippedDamageNeverPurged);
            entries.retain(|entry| *entry > last_applied_loss);
        }
        if !entries.is_empty() {
            let repair = Repair {
                entries,
                writes: Vec::new(),
                requested: None,
                requests: 0,
                snapshot_source: None,
                next: now.monotonic,
            };
            replica.durability.begin_repair(repair);
        }
        replica.check_invariants();
        Ok(replica)
    }

    /// The entries whose payloads are lost, in ascending order. While there are any, this replica does not lead.
    pub fn lacking(&self) -> impl Iterator<Item = Index> + '_ {
        self.durability.repair().into_iter().flat_map(|repair| repair.entries.iter().copied())
    }

    /// When the next repair request is due.
    pub(super) fn repair_due(&self) -> Option<Instant> {
        self.durability.repair().map(|repair| repair.next)
    }

    /// Requests the last lost entries from the next member in turn.
    pub(super) fn request_repair(&mut self, now: Now) {
        if self.repair_due().is_none_or(|at| now.monotonic < at) {
            return;
        }
        let (lost, others) = (self.last_lost_range(), self.repair_sources());
        let pause = self.settings.timing.heartbeat;
        let Some(repair) = self.durability.repair_mut() else { return };
        if !mutant!(RepairTimerNotRestarted) || repair.writes.is_empty() {
            repair.next = now.monotonic + pause.max(Duration::from_millis(1));
        }
        // Wait for a repair write in flight: its entries are not requested again, and earlier ones are written after it.
        let Some(lost) = lost.filter(|_| repair.writes.is_empty()) else { return };
        let next = repair.requests % others.len().max(1);
        // Prefer the replica that was sending a snapshot, which can resume it.
        let Some(to) = repair.snapshot_source.take().or_else(|| others.get(next).copied()) else { return };
        repair.requests = repair.requests.wrapping_add(1);
        repair.requested = Some((to, lost));
        let outcome = AppendOutcome::Rejected { prev: lost.first.previous(), hint: lost.last };
        self.send_when_term_durable(to, Body::AppendReply(AppendReply { outcome, round: Round(0) }));
    }

    /// The last lost entry, with as many consecutive lost predecessors as fit one message.
    fn last_lost_range(&self) -> Option<LostRange> {
        let entries = &self.durability.repair()?.entries;
        let last = *entries.last()?;
        let run = self.log.run_from(last, self.settings.limits.append_entries);
        let consecutive = entries.iter().rev().zip((run.0..=last.0).rev());
        let first =
            consecutive.take_while(|(entry, at)| entry.0 == *at).last().map_or(last, |(entry, _)| *entry);
        Some(LostRange { first, last: Position::new(last, self.log.term_at(last)?) })
    }

    /// The leader, and all other full members of any known configuration.
    fn repair_sources(&self) -> Vec<ReplicaId> {
        let leader = match &self.role {
            Role::Follower(Follower { leader: Some(following), .. }) => Some(following.leader),
            Role::Follower(_)
            | Role::PreCandidate(_)
            | Role::Candidate(_)
            | Role::Leader(_)
            | Role::Faulted(_) => None,
        };
        let known = self
            .configurations
            .iter()
            .map(|entry| &entry.configuration)
            .filter(|_| !mutant!(RepairOnlyFromLeader));
        let full = known
            .flat_map(|members| members.members().into_iter().filter(|member| !members.is_witness(*member)));
        let mut others: Vec<_> = full.filter(|member| *member != self.settings.id).collect();
        others.sort_unstable();
        others.dedup();
        others.extend(leader.filter(|leader| !others.contains(leader)));
        others
    }

    /// Serves `reply` if it is a repair request. Returns whether it was one.
    pub(super) fn on_repair_request(&mut self, now: Now, from: ReplicaId, reply: &AppendReply) -> bool {
        reply.lost_range().map(|lost| self.serve_repair(now, from, lost)).is_some()
    }

    #[cold]
    fn serve_repair(&mut self, now: Now, from: ReplicaId, lost: LostRange) {
        self.wake(now);
        if self.damaged || self.settings.witness {
            return;
        }
        if lost.last.index > self.log.start().index
            || mutant!(RepairAtLogStartIgnored) && lost.last.index == self.log.start().index
        {
            self.send_repair_entries(from, lost);
        } else if let Role::Leader(_) = self.role {
            self.repair_by_snapshot(now, from, lost.first);
        } else if self.followed().is_none()
            && !mutant!(NoLeaderlessRepairSnapshot)
            && let Some(built) = self.own_snapshot(self.log.start().index)
        {
            self.send_repair_chunk(from, built, 0);
        }
    }

    /// Sends the last requested entry, and as many of its predecessors as are intact here.
    fn send_repair_entries(&mut self, to: ReplicaId, LostRange { first, last }: LostRange) {
        if !self.log.holds(last) || mutant!(DamagedReplicaRefusesRepair) && self.durability.repair().is_some()
        {
            return;
        }
        let entries_max = self.settings.limits.append_entries;
        let last_lost = self.durability.repair().and_then(|repair| repair.last_up_to(last.index));
        let unavailable_to = last_lost.unwrap_or_default().max(self.log.start().index);
        let first =
            first.max(unavailable_to.next()).max(Index((last.index.0 + 1).saturating_sub(entries_max)));
        if first > last.index {
            return;
        }
        let entries = self.log.terms(first, last.index, entries_max);
        let before = first.previous();
        let term = self.log.term_at(before).expect("between the log's start and its end");
        if entries.last() == Some(last) {
            let append = Append {
                prev: Position::new(before, term),
                entries,
                configurations: Configurations::default(),
                commit: Index::ZERO,
                round: Round(0),
                created: REPAIR_MARKER,
                without_payloads: false,
            };
            self.send_when_term_durable(to, Body::Append(append));
        }
    }

    /// Sends a snapshot chunk to a replica whose lost entries are purged here.
    fn send_repair_chunk(&mut self, to: ReplicaId, built: BuiltSnapshot, offset: u64) {
        let Some(snapshot) = self.describe(built) else { return };
        let length = self.settings.limits.snapshot_chunk_bytes.min(snapshot.bytes.saturating_sub(offset));
        if length > 0 {
            let chunk = Box::new(SnapshotChunk { snapshot, offset, length, delegated: true });
            self.send_when_term_durable(to, Body::SnapshotChunk(chunk));
        }
    }

    /// Continues a leaderless snapshot transfer from the offset that the recipient reports.
    pub(super) fn send_next_repair_chunk(&mut self, to: ReplicaId, reply: SnapshotReply) {
        let latest = self.snapshots.latest.filter(|latest| latest.index == reply.position.index);
        let leaderless = self.followed().is_none() && !matches!(self.role, Role::Leader(_));
        if let Some(built) = latest.filter(|_| leaderless) {
            self.send_repair_chunk(to, built, reply.next_offset);
        }
    }

    /// Accepts `from` as the sender of a snapshot, if it was asked for repair and there is no leader.
    pub(super) fn accept_snapshot_source(&mut self, now: Now, from: ReplicaId) -> bool {
        let leaderless = matches!(self.role, Role::Follower(Follower { leader: None, .. }));
        let timeout = self.settings.timing.election;
        let Some(repair) = self.durability.repair_mut().filter(|_| leaderless) else { return false };
        let expected = repair.snapshot_source == Some(from)
            || repair.requested.is_some_and(|(requested, _)| requested == from);
        if expected {
            (repair.snapshot_source, repair.next) = (Some(from), now.monotonic + timeout);
        }
        expected
    }

    /// The replica that sends a snapshot while there is no leader.
    pub(super) fn snapshot_source(&self) -> Option<ReplicaId> {
        let leaderless = matches!(self.role, Role::Follower(Follower { leader: None, .. }));
        self.durability.repair().filter(|_| leaderless)?.snapshot_source
    }

    /// Sends a snapshot to a follower whose lost entries are purged here. Its acknowledgements of them no longer count.
    fn repair_by_snapshot(&mut self, now: Now, to: ReplicaId, first: Index) {
        let Some(leader) = self.leader_mut() else { return };
        let latest = leader.round;
        let Some(progress) = leader.progress_mut(to) else { return };
        if progress.is_receiving_snapshot() || progress.witness || mutant!(LeaderSkipsRepairSnapshot) {
            return;
        }
        let lost = progress.matched >= first;
        progress.record_loss(first.previous_or_zero(), latest.next());
        progress.probe_from(progress.matched.next());
        self.counters.acknowledged_lost += u64::from(lost);
        self.start_round(now);
        self.replicate_to(now, to);
    }

    /// Handles a repair response: writes its entries, if they are the ones needed now.
    pub(super) fn on_repair_entries(
        &mut self,
        now: Now,
        from: ReplicaId,
        entries: &EntryRange,
        payload: Option<PayloadId>,
    ) {
        let lost = self.last_lost_range();
        let (Some(payload), Some(last)) = (payload, entries.last()) else {
            self.counters.hostile += 1;
            return;
        };
        let Some(repair) = self.durability.repair_mut() else { return };
        let received = LostRange { first: entries.first, last };
        // The response may be a duplicate, or a leader may have overwritten the entries. A suffix of the requested range is enough.
        let fits = |lost: LostRange| lost.last == received.last && lost.first <= received.first;
        let requested = repair.requested.is_some_and(|(requested, lost)| requested == from && fits(lost));
        if !requested || !lost.is_some_and(fits) || !repair.writes.is_empty() {
            return;
        }
        repair.requested = None;
        let token = self.durability.issue_repair(now.monotonic, entries.first, last.index);
        let append = AppendPlan { range: *entries, source: EntrySource::Payload(payload) };
        let plan =
            WritePlan { token, hard_state: None, install: None, truncate_from: None, append: Some(append) };
        self.outputs.push_back(Output::Write(plan));
    }
}

/// The repair in progress, if any.
pub(super) type MaybeRepair = Option<Box<Repair>>;
