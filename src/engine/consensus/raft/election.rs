//! Leader election (Raft paper, sections 5.2 and 5.4.1), with pre-vote (thesis, section 9.6) and leader stickiness (section 4.2.3).
//!
//! A follower whose election timeout elapses first runs a pre-vote, which changes no term. With a quorum of pre-votes it increments
//! its term, votes for itself and requests real votes. With a quorum of those it becomes the leader. A voter grants one vote per
//! term, and only to a candidate whose log is at least as up to date as its own.

use alloc::vec::Vec;
use core::time::Duration;

use super::{
    durability::Change,
    message::{Body, CampaignReason, RequestVote, RequestVoteReply, VoteKind},
    quorum::{self, Election},
    replica::Replica,
    role::{Follower, Role, Vote},
    types::{HardState, Now, ReplicaId, Term},
};

impl Replica {
    /// Fires the timers that are due.
    #[inline(never)]
    pub(super) fn tick(&mut self, now: Now) {
        if self.deadline().is_none_or(|at| now.monotonic < at) {
            return;
        }
        match &self.role {
            Role::Follower(follower) => {
                let timed_out = follower.deadline <= now.monotonic;
                let had_leader = follower.leader.is_some();
                self.retry_read_index(now);
                self.request_repair(now);
                if timed_out && self.may_campaign() {
                    self.campaign(now);
                } else if timed_out && had_leader {
                    // Forget the silent leader, so that clients are no longer redirected to it.
                    self.await_leader(now);
                }
            }
            // The pre-vote or election timed out, as after a split vote: start a new one.
            Role::PreCandidate(_) | Role::Candidate(_) if self.may_campaign() => self.campaign(now),
            Role::PreCandidate(_) | Role::Candidate(_) => self.await_leader(now),
            Role::Leader(_) => self.leader_tick(now),
            Role::Faulted(_) => {}
        }
    }

    /// Campaigns at the embedder's request, unless a leader is known.
    pub(super) fn campaign_if_leaderless(&mut self, now: Now) {
        if let Role::Follower(Follower { leader: None, .. }) = self.role
            && self.may_campaign()
        {
            self.campaign(now);
        }
    }

    /// Starts a pre-vote, unless a pending write or a lease promise forbids it.
    fn campaign(&mut self, now: Now) {
        self.leaderless_timeouts = self.leaderless_timeouts.saturating_add(1);
        // An election cannot be won while the disk is stalled, and a snapshot installation is about to change the log.
        if !self.durability.is_settled() && !mutant!(CampaignWithUnflushedWrites) {
            self.await_leader(now);
            return;
        }
        // A lease promise also forbids voting for oneself.
        if self.wait_for_promise(now) {
            return;
        }
        self.counters.campaigns += 1;
        self.become_pre_candidate(now);
        let campaign_term = self.term().next();
        for voter in self.other_voters() {
            self.send(voter, self.request_vote(VoteKind::PreVote, campaign_term, CampaignReason::LeaderLost));
        }
        self.record_vote(now, self.settings.id, Vote::Granted);
    }

    /// Becomes a candidate in the next term and requests votes. In a leadership transfer the old leader gets a request even if it
    /// is no longer a voter, so that it learns the new term.
    pub(super) fn start_election(&mut self, now: Now, transferred_by: Option<ReplicaId>) {
        self.become_candidate(now);
        let reason = transferred_by.map_or(CampaignReason::LeaderLost, |_| CampaignReason::Transfer);
        let voters = self.other_voters();
        let outsider = transferred_by.filter(|leader| !voters.contains(leader));
        // Leader Completeness: a request is sent only once the term, the vote and the log that it advertises are durable, so that a
        // crash cannot make it false.
        for voter in voters.into_iter().chain(outsider) {
            let request = self.message(voter, self.request_vote(VoteKind::Vote, self.term(), reason));
            if mutant!(RequestVoteBeforeDurable) {
                self.outputs.push_back(super::Output::Send(request));
            } else {
                self.send_when_durable(request);
            }
        }
    }

    /// Counts the candidate's own vote once it is durable, like any other vote.
    #[cold]
    pub(super) fn count_own_vote(&mut self, now: Now) {
        if self.durability.is_settled() {
            self.record_vote(now, self.settings.id, Vote::Granted);
        }
    }

    fn request_vote(&self, ballot: VoteKind, campaign_term: Term, reason: CampaignReason) -> Body {
        Body::RequestVote(RequestVote { ballot, campaign_term, last: self.log.last(), reason })
    }

    fn other_voters(&self) -> Vec<ReplicaId> {
        let configuration = self.configuration();
        let members = configuration.members().into_iter();
        members.filter(|&id| id != self.settings.id && configuration.is_voter(id)).collect()
    }

    /// Handles RequestVote. It bypasses the usual term rule, because neither a pre-vote nor a disruptive candidate in a group with
    /// a live leader may raise this replica's term.
    pub(super) fn on_request_vote(&mut self, now: Now, from: ReplicaId, request: RequestVote) {
        // The candidate has lost contact with the leader or knows of another one, so the group must not hibernate.
        self.wake(now);
        self.probe_hibernating_leader(now);
        let is_transfer = request.reason == CampaignReason::Transfer && !mutant!(StickinessBlocksTransfer);
        let sticks_to_leader = self.has_live_leader(now) && !is_transfer && !mutant!(NoLeaderStickiness);
        let promised = self.promise_forbids_vote(now, &request);
        if (sticks_to_leader || promised) && !self.leader_is_campaigning(from, &request) {
            // Reply anyway, so that a candidate with a stale term learns the current one.
            self.send_vote_reply(from, &request, Vote::Refused);
            return;
        }
        let may_raise_term = request.ballot == VoteKind::Vote || mutant!(PreVoteRaisesTerm);
        if may_raise_term && request.campaign_term > self.term() {
            self.adopt_term(now, request.campaign_term);
        }
        if mutant!(PreVoteResetsElectionTimer) && request.ballot == VoteKind::PreVote {
            self.await_leader(now);
        }
        let vote = self.decide_vote(now, from, &request);
        if vote == Vote::Granted && request.ballot == VoteKind::Vote {
            self.grant_vote(now, from);
        }
        self.send_vote_reply(from, &request, vote);
    }

    /// Leader stickiness: whether this replica leads, or has heard from a leader within the minimum election timeout (thesis,
    /// section 4.2.3).
    fn has_live_leader(&self, now: Now) -> bool {
        match &self.role {
            Role::Leader(_) => true,
            Role::Follower(Follower { leader: Some(following), .. }) => {
                !following.unreachable
                    && now.monotonic.since(following.last_heard)
                        < self.settings.timing.election + following.silence
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => false,
        }
    }

    /// Whether the request comes from this follower's own leader, for a later term. That leader has evidently stepped down.
    fn leader_is_campaigning(&self, from: ReplicaId, request: &RequestVote) -> bool {
        match &self.role {
            Role::Follower(Follower { leader: Some(following), .. }) => {
                following.leader == from && request.campaign_term > self.term()
            }
            Role::Follower(_)
            | Role::PreCandidate(_)
            | Role::Candidate(_)
            | Role::Leader(_)
            | Role::Faulted(_) => false,
        }
    }

    fn decide_vote(&mut self, now: Now, from: ReplicaId, request: &RequestVote) -> Vote {
        let can_vote = match request.ballot {
            // A voter with a stalled disk could not follow up with a real vote. Its pre-votes would keep encouraging a candidate
            // that cannot win, which disrupts the one that can.
            VoteKind::PreVote => {
                let stalled = self.is_stalled(now) && !mutant!(StalledVoterGrantsPreVote);
                request.campaign_term > self.term() && !stalled
            }
            VoteKind::Vote => {
                let voted_for_other =
                    self.hard_state.vote.is_some_and(|vote| vote != from) && !mutant!(VoteTwiceInTerm);
                request.campaign_term == self.term() && !voted_for_other
            }
        };
        // The election restriction (paper, section 5.4.1): a candidate that lacks a committed entry cannot get a quorum.
        let is_up_to_date = request.last.is_up_to_date_with(self.log.last());
        self.needed_as_candidate |= !is_up_to_date && !self.configuration().is_voter(self.settings.id);
        let damaged = self.damaged && !mutant!(DamagedReplicaVotes);
        let is_granted = can_vote && is_up_to_date && !damaged && self.reaches_floor(request.last);
        if is_granted { Vote::Granted } else { Vote::Refused }
    }

    fn grant_vote(&mut self, now: Now, to: ReplicaId) {
        if self.hard_state.vote.is_none() {
            self.hard_state = HardState { vote: Some(to), ..self.hard_state };
            let hard_state = (!mutant!(VoteNotPersisted)).then_some(self.hard_state);
            self.write(now, Change { hard_state, ..Change::default() });
        }
        // Granting a vote resets the election timer.
        self.await_leader(now);
    }

    fn send_vote_reply(&mut self, to: ReplicaId, request: &RequestVote, vote: Vote) {
        let granted = vote == Vote::Granted;
        let reply =
            RequestVoteReply { ballot: request.ballot, campaign_term: request.campaign_term, granted };
        let message = self.message(to, Body::RequestVoteReply(reply));
        match request.ballot {
            // Election Safety: a vote is sent only once it is durable.
            VoteKind::Vote if !mutant!(VoteSentBeforeDurable) => self.send_when_durable(message),
            VoteKind::Vote | VoteKind::PreVote => self.outputs.push_back(super::Output::Send(message)),
        }
    }

    /// Counts a reply, if it belongs to the current campaign.
    pub(super) fn on_request_vote_reply(&mut self, now: Now, from: ReplicaId, reply: RequestVoteReply) {
        let campaign_term = match (&self.role, reply.ballot) {
            (Role::PreCandidate(_), VoteKind::PreVote) => self.term().next(),
            (Role::Candidate(_), VoteKind::Vote) => self.term(),
            (
                Role::Follower(_)
                | Role::PreCandidate(_)
                | Role::Candidate(_)
                | Role::Leader(_)
                | Role::Faulted(_),
                VoteKind::PreVote | VoteKind::Vote,
            ) => return,
        };
        // A non-voter may have been sent a request too: see `start_election`.
        if reply.campaign_term != campaign_term || !self.configuration().is_voter(from) {
            return;
        }
        if !self.term_is_durable() {
            // No request has been sent yet, so the reply is bogus. A term that a crash could erase must not be won.
            self.counters.hostile += 1;
            return;
        }
        self.record_vote(now, from, if reply.granted { Vote::Granted } else { Vote::Refused });
    }

    /// Counts a vote. With a quorum, a pre-candidate becomes a candidate, and a candidate becomes the leader.
    fn record_vote(&mut self, now: Now, voter: ReplicaId, vote: Vote) {
        let (Role::PreCandidate(candidate) | Role::Candidate(candidate)) = &mut self.role else {
            unreachable!("votes are recorded only during a campaign");
        };
        candidate.record(voter, vote);
        match (self.tally(), &self.role) {
            (Election::Won, Role::PreCandidate(_)) => self.start_election(now, None),
            (Election::Won, _) => self.lead(now),
            (Election::Lost, _) => self.retry_later(now),
            (Election::Open, _) => {}
        }
    }

    fn tally(&self) -> Election {
        let (Role::PreCandidate(candidate) | Role::Candidate(candidate)) = &self.role else {
            return Election::Open;
        };
        let grants = || candidate.votes.iter().filter(|(_, vote)| *vote == Vote::Granted).count();
        if mutant!(DuplicateVotesCounted) && 2 * grants() > self.configuration().voters.len() {
            return Election::Won;
        }
        quorum::election(self.configuration(), |voter| candidate.vote_of(voter))
    }

    /// Backs off after a lost election: another replica leads or will win, or the voters have not yet noticed that the leader is gone.
    fn retry_later(&mut self, now: Now) {
        let election = self.settings.timing.election;
        let deadline = now.monotonic + self.draw_duration(election / 4, election / 4) + self.election_delay();
        self.role = Role::Follower(Follower { leader: None, deadline });
    }

    /// Handles a closed connection to a replica's node. If that replica is the leader, its followers campaign early, staggered by
    /// rank so that the first has won before the second starts.
    pub(super) fn on_unreachable(&mut self, now: Now, replica: ReplicaId) {
        self.wake(now);
        self.follower_unreachable(now, replica);
        let rank = self.rank_after(replica);
        let step = self.settings.timing.election / 16;
        let wait = self.draw_duration(step * rank, step / 2 + Duration::from_nanos(1));
        let election_delay = self.election_delay();
        // A hint never shortens a lease promise: the leader may be alive and serving reads.
        self.given_promise = self.given_promise.filter(|_| !mutant!(DisconnectEndsLeasePromise));
        let earliest = self.promised_until(now).unwrap_or(now.monotonic);
        let Role::Follower(Follower { leader: Some(following), deadline }) = &mut self.role else { return };
        if following.leader == replica && !mutant!(LeaderDisconnectIgnored) {
            following.unreachable = true;
            *deadline = (*deadline).min(earliest + wait + election_delay);
        }
    }

    /// The number of voters between `leader` and this replica, in the ring of sorted ids.
    fn rank_after(&self, leader: ReplicaId) -> u32 {
        let voters = &self.configuration().voters;
        let place = |id| voters.partition_point(|&voter| voter < id);
        let steps = (place(self.settings.id) + voters.len()).saturating_sub(place(leader) + 1);
        u32::try_from(steps % voters.len().max(1)).unwrap_or(0)
    }
}
