//! The transitions between roles (Raft paper, figure 4), with a pre-candidate between follower and candidate.

use alloc::vec::Vec;
use core::time::Duration;

use super::{
    contract::{Output, Refusal, TransferOutcome},
    durability::Change,
    lease::Lease,
    progress::{Progress, Window},
    replica::Replica,
    role::{Candidate, Follower, Following, Leader, Pace, Reader, Reads, Role},
    types::{HardState, Index, Instant, Now, ReplicaId, Round, Term},
};

impl Replica {
    /// Adopts a later term, clears the vote, and becomes a follower without a leader (paper, section 5.1).
    pub(super) fn adopt_term(&mut self, now: Now, term: Term) {
        assert!(term > self.term(), "only a later term is adopted");
        // A lease promise outlasts the term.
        let promise = self.promise_in_force(now);
        let mut adopted = HardState { term, vote: None, promise };
        if mutant!(VoteCarriedIntoNextTerm) {
            adopted.vote = self.hard_state.vote;
        }
        self.hard_state = adopted;
        let hard_state = (!mutant!(TermNotPersisted)).then_some(self.hard_state);
        self.write(now, Change { hard_state, ..Change::default() });
        self.step_down(now);
    }

    /// Becomes a follower that knows no leader, in the current term.
    pub(super) fn step_down(&mut self, now: Now) {
        self.end_leadership();
        self.await_leader(now);
    }

    /// Becomes a follower without a leader, and resets the election timer.
    pub(super) fn await_leader(&mut self, now: Now) {
        let deadline = now.monotonic + self.election_timeout() + self.election_delay();
        self.role = Role::Follower(Follower { leader: None, deadline });
    }

    /// Follows `leader`, whose message just arrived, and resets the election timer. Election Safety: the term has no other leader.
    #[inline(always)]
    pub(super) fn follow(&mut self, now: Now, leader: ReplicaId) {
        assert!(!matches!(self.role, Role::Leader(_)), "a leader follows nobody in its own term");
        self.end_promise_to_earlier_leader();
        self.needed_as_candidate = false;
        if let Role::Follower(Follower { leader: Some(following), deadline }) = &mut self.role
            && following.leader == leader
        {
            following.last_heard = now.monotonic;
            following.silence = Duration::ZERO;
            following.unreachable = false;
            *deadline = now.monotonic + following.timeout;
            return;
        }
        self.begin_to_follow(now, leader);
    }

    #[cold]
    fn begin_to_follow(&mut self, now: Now, leader: ReplicaId) {
        self.leaderless_timeouts = 0;
        let timeout = self.election_timeout() + self.election_delay();
        let following = Following {
            leader,
            last_heard: now.monotonic,
            timeout,
            silence: Duration::ZERO,
            unreachable: false,
            // Set once an append passes the consistency check, or a snapshot is installed.
            verified: None,
            acknowledged: Index::ZERO,
            round: Round(0),
        };
        self.role = Role::Follower(Follower { leader: Some(following), deadline: now.monotonic + timeout });
    }

    /// Becomes a pre-candidate, which changes neither term nor vote (thesis, section 9.6).
    pub(super) fn become_pre_candidate(&mut self, now: Now) {
        assert!(self.may_campaign(), "only an eligible replica campaigns");
        self.role = Role::PreCandidate(Candidate {
            votes: Vec::new(),
            deadline: self.candidate_deadline(now),
            by_transfer: false,
        });
    }

    /// Becomes a candidate: increments the term, votes for itself, and persists both (paper, section 5.2).
    pub(super) fn become_candidate(&mut self, now: Now) {
        let is_transfer = matches!(self.role, Role::Follower(Follower { leader: Some(_), .. }));
        assert!(
            is_transfer || matches!(self.role, Role::PreCandidate(_)),
            "a pre-vote or a TimeoutNow precedes every election"
        );
        assert!(self.may_campaign(), "only an eligible replica campaigns");
        assert!(
            self.promised_until(now).is_none() || mutant!(CampaignDuringLeasePromise),
            "no replica campaigns during a lease promise"
        );
        self.hard_state = HardState { term: self.term().next(), vote: Some(self.settings.id), promise: None };
        let hard_state = Some(self.hard_state);
        self.write(now, Change { hard_state, ..Change::default() });
        let deadline = self.candidate_deadline(now);
        self.role = Role::Candidate(Candidate { votes: Vec::new(), deadline, by_transfer: is_transfer });
    }

    /// Becomes the leader. Each follower's next index starts after the last entry, and its match index at zero.
    pub(super) fn become_leader(&mut self, now: Now) {
        let Role::Candidate(Candidate { by_transfer, .. }) = self.role else {
            panic!("only a candidate wins an election")
        };
        assert_eq!(self.hard_state.vote, Some(self.settings.id), "a leader voted for itself");
        assert!(self.term_is_durable(), "Election Safety: a leader's term and vote are durable");
        let next = self.log.last().index.next();
        let configuration = self.configuration();
        let others = configuration.members().into_iter().filter(|&member| member != self.settings.id);
        let unknown = |member| Progress::unknown(configuration.is_witness(member), next, now.monotonic);
        let followers = others.map(|member| (member, unknown(member))).collect();
        self.role = Role::Leader(Leader {
            first_of_term: next,
            old_lease_until: self.old_lease_expiry(by_transfer),
            followers,
            round: Round(0),
            next_heartbeat: self.settings.timing.next_heartbeat(now.monotonic),
            pace: Pace::Active,
            last_active: now.monotonic,
            quorum_check: now.monotonic + self.settings.timing.election,
            reads: Reads::default(),
            lease: Lease::default(),
            uncommitted: Window::default(),
            witness_state: None,
            delegated: None,
            transfer: None,
            timeout_now_sent: None,
        });
        self.leaderless_timeouts = 0;
        self.counters.elections_won += 1;
    }

    /// Ends a leader's transfer, and refuses its pending reads.
    pub(super) fn end_leadership(&mut self) {
        let Role::Leader(leader) = &mut self.role else { return };
        if leader.transfer.take().is_some() {
            self.outputs.push_back(Output::TransferEnded(TransferOutcome::SteppedDown));
        }
        let reads = core::mem::take(&mut leader.reads);
        let queued = reads
            .queued
            .into_iter()
            .filter(|_| !mutant!(StepDownDropsQueuedReads))
            .map(|reader| (reader, None));
        let confirming = reads
            .confirming
            .into_iter()
            .flat_map(|(_, index, readers)| readers.into_iter().map(move |reader| (reader, Some(index))));
        for (reader, index) in queued.chain(confirming) {
            // A follower refuses its own reads when it notices the change of leader.
            let Reader::Local(read) = reader else { continue };
            self.outputs.push_back(match index {
                Some(index) if mutant!(StepDownServesPendingReads) => Output::ReadReady { read, index },
                Some(_) | None => Output::ReadRefused { read, reason: Refusal::LeadershipLost },
            });
        }
    }

    /// A randomized election timeout in `[election, 2 election)` (Raft paper, section 5.2).
    fn election_timeout(&mut self) -> Duration {
        let election = self.settings.timing.election;
        self.draw_duration(election, election)
    }

    /// How much longer this replica waits before campaigning than one of the highest priority.
    pub(super) fn election_delay(&self) -> core::time::Duration {
        let timing = self.settings.timing;
        if mutant!(LowPriorityNeverCampaigns) && !timing.election_delay.is_zero() {
            return core::time::Duration::from_secs(1 << 20);
        }
        timing.election_delay.min(timing.election) / (1 << self.leaderless_timeouts.min(16))
    }

    /// A short randomized timeout, so that candidates retry soon after a split vote, and at different times.
    fn candidate_deadline(&mut self, now: Now) -> Instant {
        let election = self.settings.timing.election;
        now.monotonic + self.draw_duration(election / 2, election / 2) + self.election_delay()
    }
}
