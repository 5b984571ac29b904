//! A leader's side of replication (Raft paper, section 5.3 and 5.4.2; thesis, section 10.2).
//!
//! Appends leave in parallel with the leader's own write; the leader counts itself only once that
//! write is durable.

use core::{num::NonZeroU64, time::Duration};

use super::{
    contract::{AppendPlan, BusyReason, EntrySource, Output, Proposal, Refusal},
    log::TermRuns,
    message::{
        Append, AppendOutcome, AppendReply, Body, Configurations, EntryRange, Heartbeat, HeartbeatReply,
    },
    progress::{Progress, Sending, Stage, Window},
    quorum,
    replica::Replica,
    role::{Follower, Leader, Pace, Role},
    types::{Index, Instant, Now, Position, ReplicaId, Round},
};

impl Replica {
    /// Won an election: lead, and commit an entry of the new term, because nothing earlier can be
    /// known to be committed before (Raft paper, section 5.4.2).
    pub(super) fn lead(&mut self, now: Now) {
        self.become_leader(now);
        self.append_own(now, 1, 0, EntrySource::Empty);
        self.start_round(now);
        self.replicate_to_all(now);
    }

    /// The leader, where this replica is it.
    pub(super) fn leader_mut(&mut self) -> Option<&mut Leader> {
        match &mut self.role {
            Role::Leader(leader) => Some(leader),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => None,
        }
    }

    /// A client wants entries appended.
    #[inline(never)]
    pub(super) fn propose(&mut self, now: Now, proposal: Proposal) {
        let Proposal { count, bytes, payload } = proposal;
        if let Err(reason) = self.check_proposal(&proposal) {
            self.outputs.push_back(Output::ProposalRefused { payload, reason });
            if !mutant!(RefusedProposalAppended) || reason != Refusal::Busy(BusyReason::WritesOutstanding) {
                return;
            }
        }
        let first = self.log.last().index.next();
        let last = self.append_own(now, u64::from(count), bytes, EntrySource::Payload(payload));
        self.outputs.make(|| Output::Proposed { payload, first, last });
        self.replicate_to_all(now);
    }

    fn check_proposal(&self, proposal: &Proposal) -> Result<(), Refusal> {
        let Role::Leader(leader) = &self.role else { return Err(self.not_leader()) };
        let count = u64::from(proposal.count);
        let limits = &self.settings.limits;
        let oversized =
            count > 1 && proposal.bytes > limits.append_bytes || proposal.bytes > limits.uncommitted_bytes;
        if count == 0 || count > limits.append_entries || oversized {
            return Err(Refusal::Malformed);
        }
        if leader.transfer.is_some() && !mutant!(ProposalsDuringTransfer) {
            return Err(Refusal::Busy(BusyReason::LeadershipTransfer));
        }
        if leader.uncommitted.bytes() + proposal.bytes > limits.uncommitted_bytes
            && !mutant!(UncommittedLimitIgnored)
        {
            return Err(Refusal::Busy(BusyReason::UncommittedBytes));
        }
        if self.durability.outstanding() >= limits.writes_outstanding {
            return Err(Refusal::Busy(BusyReason::WritesOutstanding));
        }
        Ok(())
    }

    /// The refusal of one who does not lead.
    pub(super) fn not_leader(&self) -> Refusal {
        match &self.role {
            Role::Follower(follower) => {
                Refusal::NotLeader(follower.leader.as_ref().map(|following| following.leader))
            }
            Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) | Role::Faulted(_) => {
                Refusal::NotLeader(None)
            }
        }
    }

    /// Appends entries of the leader's own. Leader Append-Only: never anything else to its log.
    pub(super) fn append_own(&mut self, now: Now, count: u64, bytes: u64, source: EntrySource) -> Position {
        self.wake(now);
        let before = self.log.last().index;
        let last = Position::new(Index(before.0 + count), self.term());
        let range = EntryRange { first: before.next(), bytes, runs: TermRuns::one(last) };
        self.log.append(&range);
        self.note_age(now, last.index, now.wall.and_then(|wall| NonZeroU64::new(wall.earliest)));
        if let Some(leader) = self.leader_mut() {
            leader.uncommitted.push(last.index, bytes);
        }
        self.write_entries(now, None, AppendPlan { range, source }, last.index);
        last
    }

    /// Something is due.
    pub(super) fn leader_tick(&mut self, now: Now) {
        let Role::Leader(leader) = &self.role else { return };
        let (check, heartbeat) =
            (leader.quorum_check <= now.monotonic, leader.next_heartbeat <= now.monotonic);
        if check && !self.still_leads(now) {
            if !self.is_at_rest() {
                self.step_down(now);
                return;
            }
            // One heartbeat in many seconds may be lost: ask again before giving up.
            self.wake(now);
        }
        self.commit_when_free(now);
        if heartbeat && self.leads_on(now) {
            self.consider_lone_copy(now);
            self.choose_pace(now);
            self.start_round(now);
            self.replicate_to_all(now);
            self.offer_leadership(now);
        }
        let election = self.settings.timing.election;
        if let Some(leader) = self.leader_mut()
            && check
        {
            // Nobody answers a leader that is silent.
            leader.quorum_check = match leader.pace {
                Pace::Busy => now.monotonic + election,
                Pace::Rest { .. } => leader.next_heartbeat + election / 2,
            };
        }
    }

    /// A heartbeat, where this replica leads and does not hibernate, without a look at any time-out.
    pub(crate) fn speak_up(&mut self, now: Now) {
        if !self.is_at_rest() {
            self.start_round(now);
        }
    }

    /// Whether a majority was heard of within an election time-out (thesis, section 6.2), and the
    /// own disk answers.
    fn still_leads(&self, now: Now) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let timing = self.settings.timing;
        let stalled = self.is_stalled(now);
        let heard = mutant!(CheckQuorumSkipped)
            || now.monotonic.since(self.majority_heard(leader, now)) < timing.election;
        (!stalled || mutant!(StalledLeaderKeepsLeading)) && heard
    }

    /// Since when a majority has been heard of.
    pub(super) fn majority_heard(&self, leader: &Leader, now: Now) -> Instant {
        quorum::agreed(self.configuration(), |voter| {
            if voter == self.settings.id {
                now.monotonic
            } else {
                leader.progress(voter).map_or_else(Default::default, |progress| progress.heard)
            }
        })
    }

    /// Whether the own disk does not answer.
    pub(super) fn is_stalled(&self, now: Now) -> bool {
        let patience = self.settings.timing.disk_stall;
        self.durability.oldest().is_some_and(|asked| now.monotonic.since(asked) > patience)
    }

    /// Begins a round: a heartbeat to every follower, whose answers prove that this replica led when
    /// the round began.
    pub(super) fn start_round(&mut self, now: Now) {
        let commit = if mutant!(HeartbeatCommitsLastIndex) { self.log.last().index } else { self.commit };
        let Role::Leader(leader) = &self.role else { return };
        let next_heartbeat = self.heartbeat_after(leader, now.monotonic);
        let Some(leader) = self.leader_mut() else { return };
        let round = leader.round.next();
        leader.round = round;
        leader.next_heartbeat = next_heartbeat;
        let silence = match leader.pace {
            Pace::Busy => Duration::ZERO,
            Pace::Rest { silence, .. } => silence,
        };
        let followers = leader.followers.len();
        let promise = self.promise_to_ask(now, round);
        for at in 0..followers {
            let leader = self.leader_mut().expect("it was when the round began");
            let (follower, progress) = &mut leader.followers[at];
            progress.sent_at_heartbeat = progress.next.previous();
            let (follower, sent) = (*follower, progress.sent_at_heartbeat);
            self.send(follower, Body::Heartbeat(Heartbeat { commit, round, sent, silence, promise }));
        }
    }

    /// A follower answered something: it follows this leader.
    #[inline(always)]
    pub(super) fn heard_from(&mut self, now: Now, from: ReplicaId, round: Round) {
        let Some(leader) = self.leader_mut() else { return };
        if round > leader.round {
            self.counters.hostile += 1;
            return;
        }
        let round = if mutant!(StaleAckConfirmsReads) { leader.round } else { round };
        let Some(progress) = leader.progress_mut(from) else { return };
        progress.heard = now.monotonic;
        if round > progress.round {
            progress.round = round;
            self.confirm_reads(now);
        }
    }

    /// A follower answered an append.
    #[inline(always)]
    pub(super) fn on_append_reply(&mut self, now: Now, from: ReplicaId, reply: AppendReply) {
        match reply.outcome {
            AppendOutcome::Accepted(index) => self.on_accepted(now, from, reply.round, index),
            AppendOutcome::Rejected { prev, hint } => self.on_rejected(now, from, reply.round, prev, hint),
        }
    }

    #[inline(always)]
    fn on_accepted(&mut self, now: Now, from: ReplicaId, round: Round, index: Index) {
        let (start, last) = (self.log.start().index, self.log.last().index);
        if index > last {
            self.counters.hostile += 1;
            return;
        }
        let Some(leader) = self.leader_mut() else { return };
        let latest = leader.round;
        let Some(progress) = leader.progress_mut(from) else { return };
        if round < progress.trusted_from && !mutant!(AckOfLostEntriesCounted) {
            // Leader Completeness: what its disk has lost since counts towards no majority.
            return;
        }
        let index = if mutant!(AckCoversAllSent) { progress.next.previous().max(index) } else { index };
        if index > progress.matched {
            (progress.matched, progress.matched_in) = (index, latest);
            progress.next = progress.next.max(index.next());
        }
        match &mut progress.stage {
            // A witness that has not reached the log's beginning yet is told of it again with the next heartbeat.
            Stage::Probe { .. } if progress.witness && index < start => {}
            Stage::Probe { .. } if index.next() >= progress.next => {
                progress.stage = Stage::Replicate { inflight: Window::default() };
            }
            // An acknowledgement from before the probe: its answer is still to come.
            Stage::Probe { .. } => {}
            Stage::Replicate { inflight } => inflight.free_to(index),
            Stage::Snapshot(sending) => {
                let target = sending.snapshot.as_ref().map(|snapshot| snapshot.meta.position.index);
                // Any snapshot that the log continues will do, also that of an earlier sender.
                if index >= start || target.is_some_and(|target| index >= target) {
                    progress.next = progress.matched.next();
                    progress.stage = Stage::Replicate { inflight: Window::default() };
                }
            }
        }
        let lacks = !matches!(progress.stage, Stage::Replicate { .. }) || progress.next <= last;
        self.advance_commit(now);
        self.tell_witnesses(now);
        if lacks {
            self.replicate_to(now, from);
        }
        self.offer_leadership(now);
    }

    #[inline(never)]
    fn on_rejected(&mut self, now: Now, from: ReplicaId, round: Round, prev: Index, hint: Position) {
        let found = self.log.last_that_may_match(hint).index;
        let Some(leader) = self.leader_mut() else { return };
        let latest = leader.round;
        let Some(progress) = leader.progress_mut(from) else { return };
        // The answer to a probe that left in a round confirms that round, or a later one.
        let (answers_current, answers_probe) = match &progress.stage {
            Stage::Probe { waiting } => {
                (prev == progress.next.previous(), waiting.is_some_and(|sent| round >= sent))
            }
            // Where messages overtake each other, each of a whole window may be refused: one of them counts until
            // the next heartbeat, or every refusal would call for another window.
            Stage::Replicate { .. } => {
                (round > progress.rewound || mutant!(EveryRejectionResendsWindow), false)
            }
            Stage::Snapshot(_) => (false, false),
        };
        if !answers_current || hint.index > prev || mutant!(RejectionKeepsNextIndex) {
            return;
        }
        if let Stage::Replicate { .. } = progress.stage {
            progress.rewound = latest;
        }
        let lost = prev <= progress.matched;
        if lost {
            // Refused before it acknowledged that, and overtaken: nothing is lost.
            let is_old = round <= progress.matched_in && !mutant!(StaleRejectionLowersMatch);
            if !answers_probe || prev == Index::ZERO || is_old {
                return;
            }
            // It gets it again: another leader, who starts from nothing, would do no better.
            progress.has_lost(found.min(prev.previous()), latest.next());
            self.counters.acknowledged_lost += 1;
        }
        let Some(progress) = self.leader_mut().and_then(|leader| leader.progress_mut(from)) else { return };
        // Every rejection moves the probe back, so that it ends.
        let next = found.min(prev.previous_or_zero()).max(progress.matched).next();
        if mutant!(RejectionHintTakenAsMatch) {
            progress.matched = next.previous();
        }
        progress.probe_from(next);
        if lost {
            self.start_round(now);
        }
        self.replicate_to(now, from);
    }

    /// A follower answered a heartbeat: a lost message shows in what it holds.
    pub(super) fn on_heartbeat_reply(&mut self, now: Now, from: ReplicaId, reply: HeartbeatReply) {
        if reply.verified != Some(self.log.last().index) {
            self.wake(now);
        }
        if reply.promised {
            self.count_promise(now, from, reply.round);
        }
        let Some(leader) = self.leader_mut() else { return };
        let latest = reply.round == leader.round;
        let Some(progress) = leader.progress_mut(from) else { return };
        // Less than it acknowledged, where it restarted and heard an append from before that.
        let held = reply.verified.unwrap_or(Index::ZERO);
        let held = if mutant!(RestartedFollowerNotProbed) { held.max(progress.matched) } else { held };
        match &mut progress.stage {
            // A heartbeat that left later is answered before it: the probe, or its answer, was lost.
            Stage::Probe { waiting }
                if waiting.is_some_and(|sent| sent < reply.round) && !mutant!(LostProbeNotResent) =>
            {
                *waiting = None;
            }
            Stage::Probe { .. } => {}
            // It restarted, or stood for election meanwhile: until an append shows it again that its
            // log equals ours, it cannot believe what is committed.
            Stage::Replicate { .. }
                if latest && reply.verified.is_none() && !mutant!(RestartedFollowerNotProbed) =>
            {
                progress.probe_from(progress.matched.next());
            }
            Stage::Replicate { .. } if latest && held < progress.sent_at_heartbeat => {
                // Messages may overtake each other, so a gap counts when it is still there a heartbeat later.
                if progress.behind_at_heartbeat == Some(held) {
                    progress.behind_at_heartbeat = None;
                    progress.probe_from(progress.matched.next());
                } else {
                    progress.behind_at_heartbeat = Some(held);
                }
            }
            Stage::Replicate { .. } => {
                progress.behind_at_heartbeat = None;
                // It holds everything but has not said that it is durable: its disk is slow, or its
                // acknowledgement was lost. Only asking again tells which.
                if latest && progress.matched < progress.sent_at_heartbeat && !mutant!(LostAckNotRequested) {
                    let asked = progress.sent_at_heartbeat;
                    self.ask_for_acknowledgement(from, asked);
                }
            }
            Stage::Snapshot(_) => self.resume_snapshot(now, from),
        }
        self.replicate_to(now, from);
    }

    /// Asks a follower that holds every entry up to `index` whether they are durable: an append
    /// without entries, which is acknowledged like any other.
    fn ask_for_acknowledgement(&mut self, to: ReplicaId, index: Index) {
        let Some(term) = self.log.term_at(index) else {
            // Its acknowledgement was lost and the log is purged past it: only a snapshot helps.
            if let Some(progress) = self.leader_mut().and_then(|leader| leader.progress_mut(to))
                && !mutant!(NoProbeAfterCompaction)
            {
                progress.probe_from(progress.matched.next());
            }
            return;
        };
        let Role::Leader(leader) = &self.role else { return };
        let Some(progress) = leader.progress(to) else { return };
        let (to, round) = ((to, progress.witness), leader.round);
        let entries = EntryRange { first: index.next(), ..EntryRange::default() };
        self.send_entries(to, round, Position::new(index, term), entries);
    }

    /// Sends every follower what it lacks and the windows allow.
    pub(super) fn replicate_to_all(&mut self, now: Now) {
        let mut at = 0;
        while matches!(&self.role, Role::Leader(leader) if at < leader.followers.len()) {
            self.replicate_at(now, at);
            at += 1;
        }
    }

    /// Sends a follower what it lacks and its window allows.
    pub(super) fn replicate_to(&mut self, now: Now, to: ReplicaId) {
        let Role::Leader(leader) = &self.role else { return };
        if let Some(at) = leader.place(to) {
            self.replicate_at(now, at);
        }
    }

    fn replicate_at(&mut self, now: Now, at: usize) {
        loop {
            let (start, last) = (self.log.start().index, self.log.last().index);
            let Role::Leader(leader) = &self.role else { return };
            let (to, progress) = &leader.followers[at];
            let (to, next) = (*to, progress.next);
            let last = if progress.witness { last.min(leader.witnessed_to()) } else { last };
            let may_send = match &progress.stage {
                Stage::Probe { waiting } => waiting.is_none(),
                Stage::Replicate { inflight } => next <= last && inflight.has_room(&self.settings.limits),
                Stage::Snapshot(_) => return self.send_chunks(now, to),
            };
            if !may_send || mutant!(EmptyLogStopsReplication) && start == last {
                return;
            }
            match (next <= start, progress.witness) {
                (true, true) => return self.send_log_start(to),
                (true, false) => return self.begin_snapshot(now, to),
                (false, _) => {}
            }
            if self.send_append(at) >= last {
                return;
            }
        }
    }

    /// Returns up to where entries were sent.
    fn send_append(&mut self, at: usize) -> Index {
        let Role::Leader(leader) = &mut self.role else { unreachable!("only a leader sends appends") };
        let (told, round) = (leader.witnessed_to(), leader.round);
        let (to, progress) = &mut leader.followers[at];
        let (to, next, limits) = (*to, progress.next, &self.settings.limits);
        let term = self.log.term_at(next.previous());
        let term = term.expect("a follower behind the purged log gets a snapshot");
        let entries = match progress.witness {
            true => self.log.terms(next, told, limits.append_entries),
            false => self.log.slice(next, limits.append_bytes, limits.append_entries),
        };
        match &mut progress.stage {
            Stage::Probe { waiting } => *waiting = Some(round),
            Stage::Replicate { inflight } => {
                let last = entries.last().expect("a stream of appends carries entries");
                inflight.push(last.index, entries.bytes);
                progress.next = last.index.next();
            }
            Stage::Snapshot(_) => unreachable!("a follower that gets a snapshot gets no entries"),
        }
        let (without_payloads, sent) = (progress.witness, progress.next.previous());
        self.send_entries((to, without_payloads), round, Position::new(next.previous(), term), entries);
        sent
    }

    #[inline(always)]
    fn send_entries(
        &mut self,
        (to, without_payloads): (ReplicaId, bool),
        round: Round,
        prev: Position,
        entries: EntryRange,
    ) {
        let configurations = Configurations::default();
        let created = entries.last().and_then(|last| self.created(last.index));
        let append =
            Append { prev, entries, configurations, commit: self.commit, round, created, without_payloads };
        self.send(to, Body::Append(append));
    }

    /// Commits what a majority holds durably, if it is of this term (Raft paper, section 5.4.2).
    #[inline(always)]
    pub(super) fn advance_commit(&mut self, now: Now) {
        let Role::Leader(leader) = &self.role else { return };
        // A majority of three or more has another one in it.
        let is_ahead = |(_, progress): &(_, Progress)| progress.matched > self.commit;
        let may_rise = leader.followers.iter().any(is_ahead) || self.configuration().voters.len() < 3;
        if self.commit < self.log.last().index && may_rise {
            self.commit_what_is_agreed(now);
        }
    }

    fn commit_what_is_agreed(&mut self, now: Now) {
        let Role::Leader(leader) = &self.role else { return };
        let agreed = quorum::agreed(self.configuration(), |voter| self.held_by(leader, voter));
        let agreed = self.copied_of(leader, agreed);
        // Leader Completeness: an entry of an earlier term is committed only along with one of
        // this term, however many replicas hold it (figure 8 of the paper).
        if agreed <= self.commit || agreed < leader.first_of_term && !mutant!(CommitOldTermByCount) {
            return;
        }
        if leader.free_at.is_some_and(|at| now.monotonic < at) {
            return;
        }
        self.commit = agreed;
        self.announce_commit();
        if let Some(leader) = self.leader_mut()
            && !mutant!(UncommittedBytesNeverFreed)
        {
            leader.uncommitted.free_to(agreed);
        }
        self.start_waiting_reads(now);
        self.settle_members(now);
    }

    /// The last entry that a voter holds durably, as far as this leader knows.
    #[inline(always)]
    pub(super) fn held_by(&self, leader: &Leader, voter: ReplicaId) -> Index {
        // A leader outside the configuration it appended has no seat, and counts for nothing.
        let seat = if mutant!(RemovedLeaderCountsItself) && !self.configuration().is_voter(self.settings.id) {
            self.configuration().voters[0]
        } else {
            self.settings.id
        };
        if voter == seat {
            if mutant!(LeaderCountsUnflushedEntries) {
                self.log.last().index
            } else {
                self.durability.durable()
            }
        } else {
            leader.progress(voter).map_or(Index::ZERO, |progress| progress.matched)
        }
    }

    /// A follower's node closed its connection: what was in flight is lost.
    pub(super) fn follower_unreachable(&mut self, now: Now, replica: ReplicaId) {
        let Some(progress) = self.leader_mut().and_then(|leader| leader.progress_mut(replica)) else {
            return;
        };
        match &progress.stage {
            Stage::Replicate { .. } => progress.probe_from(progress.matched.next()),
            Stage::Probe { .. } | Stage::Snapshot(_) => {}
        }
        self.forget_delegate(now, replica);
    }

    /// Entries for a follower are no longer in the log, or cannot be read.
    pub(super) fn gather_failed(&mut self, now: Now, to: ReplicaId, index: Index) {
        self.snapshots.latest = self.snapshots.latest.filter(|latest| latest.index != index);
        // Whoever leads now may count on the one that is gone.
        let Some(leader) = self.leader_mut() else { return self.offer_snapshot(self.snapshots.latest) };
        let Some(progress) = leader.progress_mut(to) else { return };
        match &mut progress.stage {
            Stage::Replicate { .. } if index > progress.matched => {
                progress.probe_from(progress.matched.next());
            }
            // The snapshot is gone: look for another. Entries that were to be read before it was begun are no matter.
            Stage::Snapshot(sending) if sending.is_at(index) && sending.by.is_none() => {
                **sending = Sending::nothing(now.monotonic);
            }
            Stage::Replicate { .. } | Stage::Probe { .. } | Stage::Snapshot(_) => {}
        }
    }

    /// The disk has no room, or has room again.
    pub(super) fn set_disk_full(&mut self, now: Now, full: bool) {
        self.disk_full = full;
        match &self.role {
            Role::Leader(_) if full => self.give_way(now),
            Role::Follower(Follower { leader: None, .. }) | Role::PreCandidate(_) | Role::Candidate(_) => {
                self.await_leader(now);
            }
            Role::Follower(_) | Role::Leader(_) | Role::Faulted(_) => {}
        }
    }

    /// Whether a follower has answered this leader, and within an election time-out.
    pub(super) fn answers(&self, now: Now, progress: &Progress) -> bool {
        progress.round > Round(0) && now.monotonic.since(progress.heard) < self.settings.timing.election
    }

    /// Whether a follower holds all but the last few entries.
    pub(super) fn is_caught_up(&self, progress: &Progress) -> bool {
        let replicating = match &progress.stage {
            Stage::Replicate { .. } => true,
            Stage::Probe { .. } | Stage::Snapshot(_) => false,
        };
        let few = progress.matched.0 + CAUGHT_UP_ENTRIES >= self.commit.0;
        let missing = || self.log.bytes_behind(progress.matched) - self.log.bytes_behind(self.commit);
        replicating && few && (progress.matched >= self.commit || missing() <= CAUGHT_UP_BYTES)
    }
}

/// A learner that lacks no more committed entries than this, and no more bytes of them, may be promoted.
const CAUGHT_UP_ENTRIES: u64 = 1024;
const CAUGHT_UP_BYTES: u64 = 16 << 20;
