//! Every change of role, in one place.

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
    /// Adopts a later term, as a follower that knows no leader.
    pub(super) fn adopt_term(&mut self, now: Now, term: Term) {
        assert!(term > self.term(), "a term is adopted only where it is later");
        // A promise holds in every term.
        let promise = self.promise_in_force(now);
        self.hard_state = HardState {
            term,
            vote: self.hard_state.vote.filter(|_| mutant!(VoteCarriedIntoNextTerm)),
            promise,
        };
        let hard_state = Some(self.hard_state).filter(|_| !mutant!(TermNotPersisted));
        self.write(now, Change { hard_state, ..Change::default() });
        self.step_down(now);
    }

    /// Becomes a follower that knows no leader, in the current term.
    pub(super) fn step_down(&mut self, now: Now) {
        self.end_leadership();
        self.await_leader(now);
    }

    /// Waits for a leader, for a full time-out.
    pub(super) fn await_leader(&mut self, now: Now) {
        let deadline = now.monotonic + self.election_timeout() + self.election_delay();
        self.role = Role::Follower(Follower { leader: None, deadline });
    }

    /// Follows `leader`, heard of just now. Election Safety: there is no other leader in this term.
    pub(super) fn follow(&mut self, now: Now, leader: ReplicaId) {
        assert!(!matches!(self.role, Role::Leader(_)), "a leader follows nobody in its own term");
        self.end_promise_to_earlier_leader();
        self.called_upon = false;
        if let Role::Follower(Follower { leader: Some(following), deadline }) = &mut self.role
            && following.leader == leader
        {
            following.heard = now.monotonic;
            following.silence = Duration::ZERO;
            following.unreachable = false;
            *deadline = now.monotonic + following.patience;
            return;
        }
        self.begin_to_follow(now, leader);
    }

    #[cold]
    fn begin_to_follow(&mut self, now: Now, leader: ReplicaId) {
        self.leaderless = 0;
        let patience = self.election_timeout() + self.election_delay();
        let following = Following {
            leader,
            heard: now.monotonic,
            patience,
            silence: Duration::ZERO,
            unreachable: false,
            // Committed entries are equal everywhere, so they need no proof.
            verified: None,
            acknowledged: Index::ZERO,
            round: Round(0),
        };
        self.role = Role::Follower(Follower { leader: Some(following), deadline: now.monotonic + patience });
    }

    /// Asks whether an election would be won; term and vote stay (thesis, section 9.6).
    pub(super) fn become_pre_candidate(&mut self, now: Now) {
        assert!(self.may_campaign(), "only an intact voter stands for election");
        self.role = Role::PreCandidate(Candidate {
            votes: Vec::new(),
            deadline: self.candidate_deadline(now),
            wished_for: false,
        });
    }

    /// Stands for election in the next term, and votes for itself.
    pub(super) fn become_candidate(&mut self, now: Now) {
        let called = matches!(self.role, Role::Follower(Follower { leader: Some(_), .. }));
        assert!(
            called || matches!(self.role, Role::PreCandidate(_)),
            "a pre-vote or a leader's wish precedes every election"
        );
        assert!(
            self.bound_until(now).is_none() || mutant!(CampaignDuringLeasePromise),
            "who promised to help elect nobody does not stand"
        );
        self.hard_state = HardState { term: self.term().next(), vote: Some(self.settings.id), promise: None };
        let hard_state = Some(self.hard_state);
        self.write(now, Change { hard_state, ..Change::default() });
        let deadline = self.candidate_deadline(now);
        self.role = Role::Candidate(Candidate { votes: Vec::new(), deadline, wished_for: called });
    }

    /// Leads the current term, of which nothing is committed yet.
    pub(super) fn become_leader(&mut self, now: Now) {
        let Role::Candidate(Candidate { wished_for, .. }) = self.role else {
            panic!("only a candidate wins an election")
        };
        assert_eq!(self.hard_state.vote, Some(self.settings.id), "a leader voted for itself");
        let next = self.log.last().index.next();
        let configuration = self.configuration();
        let others = configuration.members().into_iter().filter(|&member| member != self.settings.id);
        let unknown = |member| Progress::unknown(configuration.is_witness(member), next, now.monotonic);
        let followers = others.map(|member| (member, unknown(member))).collect();
        self.role = Role::Leader(Leader {
            first_of_term: next,
            free_at: self.free_to_commit_at(wished_for),
            followers,
            round: Round(0),
            next_heartbeat: self.settings.timing.next_heartbeat(now.monotonic),
            pace: Pace::Busy,
            active: now.monotonic,
            quorum_check: now.monotonic + self.settings.timing.election,
            reads: Reads::default(),
            lease: Lease::default(),
            uncommitted: Window::default(),
            witnessed: None,
            delegated: None,
            transfer: None,
            offered: None,
        });
        self.leaderless = 0;
        self.counters.elections_won += 1;
    }

    /// Gives up what only a leader may promise.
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
            // Followers find out by themselves.
            let Reader::Here(read) = reader else { continue };
            self.outputs.push_back(match index {
                Some(index) if mutant!(StepDownServesPendingReads) => Output::ReadReady { read, index },
                Some(_) | None => Output::ReadRefused { read, reason: Refusal::LeadershipLost },
            });
        }
    }

    /// A random time in `[election, 2 election)` (Raft paper, section 5.2).
    fn election_timeout(&mut self) -> Duration {
        let election = self.settings.timing.election;
        self.draw_duration(election, election)
    }

    /// How much longer this replica waits than one of the highest priority.
    pub(super) fn election_delay(&self) -> core::time::Duration {
        let timing = self.settings.timing;
        if mutant!(LowPriorityNeverCampaigns) && !timing.election_delay.is_zero() {
            return core::time::Duration::from_secs(1 << 20);
        }
        timing.election_delay.min(timing.election) / (1 << self.leaderless.min(16))
    }

    /// Candidates that split the vote meet again soon, at different times.
    fn candidate_deadline(&mut self, now: Now) -> Instant {
        let election = self.settings.timing.election;
        now.monotonic + self.draw_duration(election / 2, election / 2) + self.election_delay()
    }
}
