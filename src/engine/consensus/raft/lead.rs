//! The leader's side of log replication (Raft paper, sections 5.3 and 5.4.2; thesis, section 10.2).
//!
//! The leader appends proposals to its log and pipelines them to each follower from that follower's next index. An acceptance
//! raises the follower's match index, and a rejection moves its next index back. An entry of the current term is committed once a
//! quorum has it on disk. Appends are sent in parallel with the leader's own write, so the leader counts itself only once that is
//! durable.

use core::{num::NonZeroU64, time::Duration};

use super::{
    contract::{AppendPlan, BusyReason, EntrySource, Output, Proposal, Refusal},
    log::TermRuns,
    message::{
        Append, AppendOutcome, AppendReply, Body, Configurations, EntryRange, Heartbeat, HeartbeatReply,
    },
    progress::{Progress, SnapshotTransfer, Stage, Window},
    quorum,
    replica::Replica,
    role::{Follower, Leader, Pace, Role},
    types::{Index, Instant, Now, Position, ReplicaId, Round},
};

impl Replica {
    /// Takes office and appends a no-op entry: entries of earlier terms can be committed only through one of the current term (Raft
    /// paper, sections 5.4.2 and 8).
    pub(super) fn lead(&mut self, now: Now) {
        self.become_leader(now);
        self.append_as_leader(now, 1, 0, EntrySource::Empty);
        self.start_round(now);
        self.replicate_to_all(now);
    }

    /// The leader's state, if this replica leads.
    pub(super) fn leader_mut(&mut self) -> Option<&mut Leader> {
        match &mut self.role {
            Role::Leader(leader) => Some(leader),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => None,
        }
    }

    /// Appends a proposal and replicates it, or refuses it.
    #[inline(never)]
    pub(super) fn propose(&mut self, now: Now, proposal: Proposal) {
        let Proposal { count, bytes, payload } = proposal;
        if let Err(reason) = self.check_proposal(&proposal) {
            core::hint::cold_path();
            self.outputs.push_back(Output::ProposalRefused { payload, reason });
            if !mutant!(RefusedProposalAppended) || reason != Refusal::Busy(BusyReason::WritesOutstanding) {
                return;
            }
        }
        let first = self.log.last().index.next();
        let last = self.append_as_leader(now, u64::from(count), bytes, EntrySource::Payload(payload));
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

    /// The refusal that redirects a client to the known leader.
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

    /// Appends entries of the current term. Leader Append-Only: a leader never overwrites or deletes its entries.
    #[inline(always)]
    pub(super) fn append_as_leader(
        &mut self,
        now: Now,
        count: u64,
        bytes: u64,
        source: EntrySource,
    ) -> Position {
        assert!(matches!(self.role, Role::Leader(_)), "Log Matching: only the leader creates entries");
        self.wake(now);
        let before = self.log.last().index;
        let last = Position::new(Index(before.0 + count), self.term());
        self.log.append_to(last, bytes);
        self.record_age(now, last.index, now.wall.and_then(|wall| NonZeroU64::new(wall.earliest)));
        if let Some(leader) = self.leader_mut() {
            leader.uncommitted.push(last.index, bytes);
        }
        let range = EntryRange { first: before.next(), bytes, runs: TermRuns::one(last) };
        self.write_entries(now, None, last.index, move || AppendPlan { range, source });
        last
    }

    /// Fires the leader's timers: check-quorum, the expiry of an earlier log lease, and the heartbeat.
    pub(super) fn leader_tick(&mut self, now: Now) {
        let Role::Leader(leader) = &self.role else { return };
        let (check, heartbeat) =
            (leader.quorum_check <= now.monotonic, leader.next_heartbeat <= now.monotonic);
        if check && !self.passes_quorum_check(now) {
            if !self.is_at_rest() {
                self.step_down(now);
                return;
            }
            // A hibernating leader's rare heartbeat may have been lost, so it retries before stepping down.
            self.wake(now);
        }
        self.commit_after_old_lease(now);
        if heartbeat && self.keep_leading(now) {
            self.consider_lone_copy(now);
            self.choose_pace(now);
            self.start_round(now);
            self.replicate_to_all(now);
            self.maybe_send_timeout_now(now);
        }
        let election = self.settings.timing.election;
        if let Some(leader) = self.leader_mut()
            && check
        {
            // A hibernating leader gets no replies before its next heartbeat.
            leader.quorum_check = match leader.pace {
                Pace::Active => now.monotonic + election,
                Pace::Hibernating { .. } => leader.next_heartbeat + election / 2,
            };
        }
    }

    /// Sends heartbeats without checking any timeout, if this replica leads and is not hibernating.
    pub(crate) fn force_heartbeat(&mut self, now: Now) {
        if !self.is_at_rest() {
            self.start_round(now);
        }
    }

    /// Check-quorum (thesis, section 6.2): whether a quorum has responded within an election timeout, and the local disk is not stalled.
    fn passes_quorum_check(&self, now: Now) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let timing = self.settings.timing;
        let has_quorum = now.monotonic.since(self.quorum_last_heard(leader, now)) < timing.election
            || mutant!(CheckQuorumSkipped);
        let stalled = self.is_stalled(now) && !mutant!(StalledLeaderKeepsLeading);
        has_quorum && !stalled
    }

    /// The latest time since which a quorum has responded.
    pub(super) fn quorum_last_heard(&self, leader: &Leader, now: Now) -> Instant {
        quorum::agreed(self.configuration(), |voter| {
            if voter == self.settings.id {
                now.monotonic
            } else {
                leader.progress(voter).map_or_else(Default::default, |progress| progress.last_heard)
            }
        })
    }

    /// Whether a local write has been outstanding for longer than `Timing::disk_stall`.
    pub(super) fn is_stalled(&self, now: Now) -> bool {
        let timeout = self.settings.timing.disk_stall;
        self.durability.oldest().is_some_and(|issued_at| now.monotonic.since(issued_at) > timeout)
    }

    /// Starts a round by sending a heartbeat to every follower. Replies from a quorum prove that this replica led when the round began.
    pub(super) fn start_round(&mut self, now: Now) {
        let commit = if mutant!(HeartbeatCommitsLastIndex) { self.log.last().index } else { self.commit };
        let Role::Leader(leader) = &self.role else { return };
        let next_heartbeat = self.heartbeat_after(leader, now.monotonic);
        let Some(leader) = self.leader_mut() else { return };
        let round = leader.round.next();
        leader.round = round;
        leader.next_heartbeat = next_heartbeat;
        let silence = match leader.pace {
            Pace::Active => Duration::ZERO,
            Pace::Hibernating { silence, .. } => silence,
        };
        let followers = leader.followers.len();
        let promise = self.promise_to_request(now, round);
        for at in 0..followers {
            let leader = self.leader_mut().expect("starting a round does not change the role");
            let (follower, progress) = &mut leader.followers[at];
            progress.sent_at_heartbeat = progress.next.previous();
            let (follower, sent) = (*follower, progress.sent_at_heartbeat);
            self.send(follower, Body::Heartbeat(Heartbeat { commit, round, sent, silence, promise }));
        }
    }

    /// Records that a follower is alive and has seen `round`, which may confirm reads.
    #[inline(always)]
    pub(super) fn record_response(&mut self, now: Now, from: ReplicaId, round: Round) {
        let Some(leader) = self.leader_mut() else { return };
        if round > leader.round {
            self.count_hostile();
            return;
        }
        let round = if mutant!(StaleAckConfirmsReads) { leader.round } else { round };
        let Some(progress) = leader.progress_mut(from) else { return };
        progress.last_heard = now.monotonic;
        if round > progress.round {
            progress.round = round;
            self.confirm_reads(now);
        }
    }

    #[inline(never)]
    pub(super) fn on_append_reply(&mut self, now: Now, from: ReplicaId, reply: &AppendReply) {
        self.record_response(now, from, reply.round);
        match reply.outcome {
            AppendOutcome::Accepted(index) => self.on_accepted(now, from, reply.round, index),
            AppendOutcome::Rejected { prev, hint } => self.on_rejected(now, from, reply.round, prev, hint),
        }
    }

    /// Raises the follower's match index and next index, and commits what a quorum now holds.
    #[inline(always)]
    fn on_accepted(&mut self, now: Now, from: ReplicaId, round: Round, index: Index) {
        let (start, last) = (self.log.start().index, self.log.last().index);
        if index > last {
            self.count_hostile();
            return;
        }
        let Some(leader) = self.leader_mut() else { return };
        let latest = leader.round;
        let Some(progress) = leader.progress_mut(from) else { return };
        if round < progress.trusted_from && !mutant!(AckOfLostEntriesCounted) {
            // Leader Completeness: the follower has since lost these entries, so they must not count towards a quorum.
            return;
        }
        let index = if mutant!(AckCoversAllSent) { progress.next.previous().max(index) } else { index };
        if index > progress.matched {
            (progress.matched, progress.matched_in) = (index, latest);
            progress.next = progress.next.max(index.next());
        }
        match &mut progress.stage {
            // A witness that is still before the log's start gets `LogStart` again after the next heartbeat.
            Stage::Probe { .. } if progress.witness && index < start => {}
            Stage::Probe { .. } if index.next() >= progress.next => {
                progress.stage = Stage::Replicate { inflight: Window::default() };
            }
            // The acknowledgement predates the probe, whose reply is still to come.
            Stage::Probe { .. } => {}
            Stage::Replicate { inflight } => inflight.free_to(index),
            Stage::Snapshot(sending) => {
                let target = sending.snapshot.as_ref().map(|snapshot| snapshot.meta.position.index);
                // Any snapshot that the log continues from will do, even one from an earlier sender.
                if index >= start || target.is_some_and(|target| index >= target) {
                    progress.next = progress.matched.next();
                    progress.stage = Stage::Replicate { inflight: Window::default() };
                }
            }
        }
        let needs_more = !matches!(progress.stage, Stage::Replicate { .. }) || progress.next <= last;
        self.advance_commit(now);
        self.replicate_to_witnesses(now);
        if needs_more {
            self.replicate_to(now, from);
        }
        self.maybe_send_timeout_now(now);
    }

    /// Moves the follower's next index back to its hint and probes from there, unless the rejection is stale.
    #[inline(never)]
    fn on_rejected(&mut self, now: Now, from: ReplicaId, round: Round, prev: Index, hint: Position) {
        let found = self.log.last_that_may_match(hint).index;
        let Some(leader) = self.leader_mut() else { return };
        let latest = leader.round;
        let Some(progress) = leader.progress_mut(from) else { return };
        // The reply to a probe carries the probe's round or a later one.
        let (answers_current, answers_probe) = match &progress.stage {
            Stage::Probe { waiting } => {
                (prev == progress.next.previous(), waiting.is_some_and(|sent| round >= sent))
            }
            // Reordering may get a whole window of appends rejected. Only one rejection counts per round, or each would cause the
            // window to be resent.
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
            // A rejection that was sent before the acknowledgement and arrived after it indicates no loss.
            let is_stale = round <= progress.matched_in && !mutant!(StaleRejectionLowersMatch);
            if !answers_probe || prev == Index::ZERO || is_stale {
                return;
            }
            // The follower has lost acknowledged entries. Resend them, as a new leader with a match index of zero would.
            progress.record_loss(found.min(prev.previous()), latest.next());
            self.counters.acknowledged_lost += 1;
        }
        let Some(progress) = self.leader_mut().and_then(|leader| leader.progress_mut(from)) else { return };
        // Every rejection moves the probe back, so probing terminates.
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

    /// Handles a heartbeat reply, whose verified index reveals lost appends and acknowledgements.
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
        // This may be below the match index, if the follower restarted and then received an old append.
        let held = reply.verified.unwrap_or(Index::ZERO);
        let held = if mutant!(RestartedFollowerNotProbed) { held.max(progress.matched) } else { held };
        match &mut progress.stage {
            // A later heartbeat was answered first, so the probe or its reply was lost.
            Stage::Probe { waiting }
                if waiting.is_some_and(|sent| sent < reply.round) && !mutant!(LostProbeNotResent) =>
            {
                *waiting = None;
            }
            Stage::Probe { .. } => {}
            // The follower restarted or campaigned. It cannot use the commit index until an append passes its consistency check again.
            Stage::Replicate { .. }
                if latest && reply.verified.is_none() && !mutant!(RestartedFollowerNotProbed) =>
            {
                progress.probe_from(progress.matched.next());
            }
            Stage::Replicate { .. } if latest && held < progress.sent_at_heartbeat => {
                // Messages may be reordered, so a gap counts as a loss only if it persists for another heartbeat.
                if progress.behind_at_heartbeat == Some(held) {
                    progress.behind_at_heartbeat = None;
                    progress.probe_from(progress.matched.next());
                } else {
                    progress.behind_at_heartbeat = Some(held);
                }
            }
            Stage::Replicate { .. } => {
                progress.behind_at_heartbeat = None;
                // The follower has the entries but has not acknowledged them: its disk is slow, or the acknowledgement was lost.
                // Only asking again tells which.
                if latest && progress.matched < progress.sent_at_heartbeat && !mutant!(LostAckNotRequested) {
                    let sent = progress.sent_at_heartbeat;
                    self.request_acknowledgement(from, sent);
                }
            }
            Stage::Snapshot(_) => self.resume_snapshot(now, from),
        }
        self.replicate_to(now, from);
    }

    /// Sends an empty append to a follower that holds every entry up to `index`, so that it acknowledges them once they are durable.
    fn request_acknowledgement(&mut self, to: ReplicaId, index: Index) {
        let Some(term) = self.log.term_at(index) else {
            // The acknowledgement was lost and the log is purged past `index`, so only a snapshot helps.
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

    /// Sends every follower the entries that it lacks, as far as flow control allows.
    pub(super) fn replicate_to_all(&mut self, now: Now) {
        let mut at = 0;
        while matches!(&self.role, Role::Leader(leader) if at < leader.followers.len()) {
            if !self.stream_tail(at) {
                self.replicate_at(now, at);
            }
            at += 1;
        }
    }

    /// Sends one follower the entries that it lacks, as far as flow control allows.
    pub(super) fn replicate_to(&mut self, now: Now, to: ReplicaId) {
        let Role::Leader(leader) = &self.role else { return };
        if let Some(at) = leader.slot(to) {
            self.replicate_at(now, at);
        }
    }

    /// The steady state of `replicate_at`: a full replica with room in its window lacks only entries of the log's newest run, so one
    /// append brings it up to date. Returns whether that was the case.
    #[inline(always)]
    fn stream_tail(&mut self, at: usize) -> bool {
        let Role::Leader(leader) = &mut self.role else { return false };
        let (to, progress) = &mut leader.followers[at];
        if let Stage::Replicate { inflight } = &mut progress.stage
            && !progress.witness
            && inflight.has_room(&self.settings.limits)
            && let Some(entries) = self.log.tail(progress.next)
            && let Some(term) = self.log.term_at(progress.next.previous())
        {
            let (to, round, last) = (*to, leader.round, self.log.last().index);
            inflight.push(last, entries.bytes);
            progress.next = last.next();
            self.send_entries((to, false), round, Position::new(entries.first.previous(), term), entries);
            return true;
        }
        false
    }

    #[inline(never)]
    fn replicate_at(&mut self, now: Now, at: usize) {
        loop {
            let (start, last) = (self.log.start().index, self.log.last().index);
            let Role::Leader(leader) = &self.role else { return };
            let (to, progress) = &leader.followers[at];
            let (to, next) = (*to, progress.next);
            let last = if progress.witness { last.min(leader.witness_limit()) } else { last };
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

    /// Sends one append from the follower's next index. Returns the index before its new next index.
    fn send_append(&mut self, at: usize) -> Index {
        let Role::Leader(leader) = &mut self.role else { unreachable!("only a leader sends appends") };
        let (witness_limit, round) = (leader.witness_limit(), leader.round);
        let (to, progress) = &mut leader.followers[at];
        let (to, next, limits) = (*to, progress.next, &self.settings.limits);
        let term = self.log.term_at(next.previous());
        let term = term.expect("a follower behind the purged log gets a snapshot");
        let entries = match progress.witness {
            true => self.log.terms(next, witness_limit, limits.append_entries),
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
        let (commit, created) = (self.commit, entries.last().and_then(|last| self.created(last.index)));
        self.send_with(to, move || {
            let configurations = Configurations::default();
            Body::Append(Append { prev, entries, configurations, commit, round, created, without_payloads })
        });
    }

    /// Commits the highest entry that a quorum holds durably, if it is of the current term (Raft paper, section 5.4.2).
    #[inline(always)]
    pub(super) fn advance_commit(&mut self, now: Now) {
        let Role::Leader(leader) = &self.role else { return };
        // With three or more voters every quorum includes a follower, so one must be ahead of the commit index.
        let is_ahead = |(_, progress): &(_, Progress)| progress.matched > self.commit;
        let may_rise = leader.followers.iter().any(is_ahead) || self.configuration().voters.len() < 3;
        if self.commit < self.log.last().index && may_rise {
            self.commit_quorum_index(now);
        }
    }

    fn commit_quorum_index(&mut self, now: Now) {
        let Role::Leader(leader) = &self.role else { return };
        let agreed = quorum::agreed(self.configuration(), |voter| self.match_index(leader, voter));
        let agreed = self.cap_by_full_copies(leader, agreed);
        // Leader Completeness: an entry of an earlier term is never committed by counting replicas, only along with one of the
        // current term (paper, figure 8).
        let is_of_earlier_term = agreed < leader.first_of_term && !mutant!(CommitOldTermByCount);
        if agreed <= self.commit || is_of_earlier_term {
            return;
        }
        if leader.old_lease_until.is_some_and(|at| now.monotonic < at) {
            return;
        }
        self.commit = agreed;
        self.announce_commit();
        if let Some(leader) = self.leader_mut()
            && !mutant!(UncommittedBytesNeverFreed)
        {
            leader.uncommitted.free_to(agreed);
        }
        if matches!(&self.role, Role::Leader(leader) if !leader.reads.queued.is_empty()) {
            self.start_waiting_reads(now);
        }
        self.finish_reconfiguration(now);
    }

    /// A voter's match index. For the leader itself, that is its last durable entry.
    #[inline(always)]
    pub(super) fn match_index(&self, leader: &Leader, voter: ReplicaId) -> Index {
        // A leader that has removed itself is not among the voters, so it does not count (thesis, section 4.2.2).
        let mut is_leader = voter == self.settings.id;
        if mutant!(RemovedLeaderCountsItself) && !self.configuration().is_voter(self.settings.id) {
            is_leader = voter == self.configuration().voters[0];
        }
        if is_leader {
            let durable = self.durability.durable();
            if mutant!(LeaderCountsUnflushedEntries) { self.log.last().index } else { durable }
        } else {
            leader.progress(voter).map_or(Index::ZERO, |progress| progress.matched)
        }
    }

    /// Handles a closed connection to a follower: the appends in flight are lost.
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

    /// Handles the embedder's failure to read entries or a snapshot chunk for a follower.
    pub(super) fn gather_failed(&mut self, now: Now, to: ReplicaId, index: Index) {
        self.snapshots.latest = self.snapshots.latest.filter(|latest| latest.index != index);
        // A delegate tells its leader, which may be relying on the lost snapshot.
        let Some(leader) = self.leader_mut() else { return self.offer_snapshot(self.snapshots.latest) };
        let Some(progress) = leader.progress_mut(to) else { return };
        match &mut progress.stage {
            Stage::Replicate { .. } if index > progress.matched => {
                progress.probe_from(progress.matched.next());
            }
            // The snapshot is gone, so find another. A failure to read entries from before the transfer is irrelevant.
            Stage::Snapshot(sending) if sending.is_at(index) && sending.delegate.is_none() => {
                **sending = SnapshotTransfer::pending(now.monotonic);
            }
            Stage::Replicate { .. } | Stage::Probe { .. } | Stage::Snapshot(_) => {}
        }
    }

    /// Records whether the disk is full. A leader with a full disk gives up leadership.
    pub(super) fn set_disk_full(&mut self, now: Now, full: bool) {
        self.disk_full = full;
        match &self.role {
            Role::Leader(_) if full => self.yield_leadership(now),
            Role::Follower(Follower { leader: None, .. }) | Role::PreCandidate(_) | Role::Candidate(_) => {
                self.await_leader(now);
            }
            Role::Follower(_) | Role::Leader(_) | Role::Faulted(_) => {}
        }
    }

    /// Whether a follower has responded to this leader within the last election timeout.
    pub(super) fn is_responsive(&self, now: Now, progress: &Progress) -> bool {
        progress.round > Round(0) && now.monotonic.since(progress.last_heard) < self.settings.timing.election
    }

    /// Whether a follower holds all but the last few entries.
    pub(super) fn is_caught_up(&self, progress: &Progress) -> bool {
        let replicating = match &progress.stage {
            Stage::Replicate { .. } => true,
            Stage::Probe { .. } | Stage::Snapshot(_) => false,
        };
        let few = progress.matched.0 + CAUGHT_UP_ENTRIES >= self.commit.0;
        let missing = || self.log.bytes_after(progress.matched) - self.log.bytes_after(self.commit);
        replicating && few && (progress.matched >= self.commit || missing() <= CAUGHT_UP_BYTES)
    }
}

/// A learner may be promoted if it lacks at most this many committed entries, and this many bytes of them.
const CAUGHT_UP_ENTRIES: u64 = 1024;
const CAUGHT_UP_BYTES: u64 = 16 << 20;
