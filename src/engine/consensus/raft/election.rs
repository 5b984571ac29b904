//! Elections (Raft paper, sections 5.2 and 5.4.1; pre-vote and stickiness: thesis, section 9.6 and 4.2.3).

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
    /// Something is due.
    pub(super) fn tick(&mut self, now: Now) {
        if self.deadline().is_none_or(|at| now.monotonic < at) {
            return;
        }
        match &self.role {
            Role::Follower(follower) => {
                let silent = follower.deadline <= now.monotonic;
                let followed = follower.leader.is_some();
                self.repeat_question(now);
                self.fetch_lacking(now);
                if silent && self.may_campaign() {
                    self.campaign(now);
                } else if silent && followed {
                    // Nobody is sent to a leader that is not heard of any more.
                    self.await_leader(now);
                }
            }
            // A pre-vote or an election that was not decided in time: try again.
            Role::PreCandidate(_) | Role::Candidate(_) if self.may_campaign() => self.campaign(now),
            Role::PreCandidate(_) | Role::Candidate(_) => self.await_leader(now),
            Role::Leader(_) => self.leader_tick(now),
            Role::Faulted(_) => {}
        }
    }

    /// Stands for election where nobody leads: the embedder wants this replica first.
    pub(super) fn campaign_if_leaderless(&mut self, now: Now) {
        if let Role::Follower(Follower { leader: None, .. }) = self.role
            && self.may_campaign()
        {
            self.campaign(now);
        }
    }

    fn campaign(&mut self, now: Now) {
        self.leaderless = self.leaderless.saturating_add(1);
        // While the disk does not answer, an election could not be won; while a snapshot is being
        // installed, the log is not what it will be.
        if !self.durability.is_settled() && !mutant!(CampaignWithUnflushedWrites) {
            self.await_leader(now);
            return;
        }
        // Its own vote would help to elect a leader, too.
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

    /// Stands for election in the next term, maybe because a leader wishes it. That one is asked, too,
    /// where it does not vote any more: so it hears of the next term.
    pub(super) fn stand(&mut self, now: Now, called_by: Option<ReplicaId>) {
        self.become_candidate(now);
        let reason = called_by.map_or(CampaignReason::LeaderLost, |_| CampaignReason::Transfer);
        let voters = self.other_voters();
        let outsider = called_by.filter(|leader| !voters.contains(leader));
        // A request leaves only when the term, the vote and every entry it boasts of are durable:
        // after a crash the candidate must still be what it claimed (Leader Completeness).
        for voter in voters.into_iter().chain(outsider) {
            let ask = self.message(voter, self.request_vote(VoteKind::Vote, self.term(), reason));
            if mutant!(RequestVoteBeforeDurable) {
                self.outputs.push_back(super::Output::Send(ask));
            } else {
                self.send_when_durable(ask);
            }
        }
    }

    /// Its own vote counts like any other: once it is durable.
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

    /// Another replica asks for a vote. Terms are not compared before: a pre-vote must not change
    /// ours, and one who disturbs a group with a living leader must not either.
    pub(super) fn on_request_vote(&mut self, now: Now, from: ReplicaId, ask: RequestVote) {
        // Whoever asks has not heard of the leader, or knows of another one: no time to hibernate.
        self.wake(now);
        self.doubt_silence(now);
        let called = ask.reason == CampaignReason::Transfer && !mutant!(StickinessBlocksTransfer);
        let given_up = self.leads_no_more(from, &ask);
        let bound = self.is_bound_against(now, &ask) && !given_up;
        if bound || self.is_content(now) && !called && !mutant!(NoLeaderStickiness) && !given_up {
            // Told all the same, so that a later term of ours is learnt.
            self.answer_vote(from, &ask, Vote::Refused);
            return;
        }
        if (ask.ballot == VoteKind::Vote || mutant!(PreVoteRaisesTerm)) && ask.campaign_term > self.term() {
            self.adopt_term(now, ask.campaign_term);
        }
        if mutant!(PreVoteResetsElectionTimer) && ask.ballot == VoteKind::PreVote {
            self.await_leader(now);
        }
        let vote = self.vote_for(now, from, &ask);
        if vote == Vote::Granted && ask.ballot == VoteKind::Vote {
            self.grant(now, from);
        }
        self.answer_vote(from, &ask, vote);
    }

    /// Whether this replica has a leader and no reason to doubt it (thesis, section 4.2.3).
    fn is_content(&self, now: Now) -> bool {
        match &self.role {
            Role::Leader(_) => true,
            Role::Follower(Follower { leader: Some(following), .. }) => {
                !following.unreachable
                    && now.monotonic.since(following.heard)
                        < self.settings.timing.election + following.silence
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => false,
        }
    }

    /// Whether the leader itself wants to be elected to a later term: there is none to be loyal to.
    fn leads_no_more(&self, from: ReplicaId, ask: &RequestVote) -> bool {
        match &self.role {
            Role::Follower(Follower { leader: Some(following), .. }) => {
                following.leader == from && ask.campaign_term > self.term()
            }
            Role::Follower(_)
            | Role::PreCandidate(_)
            | Role::Candidate(_)
            | Role::Leader(_)
            | Role::Faulted(_) => false,
        }
    }

    fn vote_for(&mut self, now: Now, from: ReplicaId, ask: &RequestVote) -> Vote {
        let free = match ask.ballot {
            // Its word would not be followed by a vote while its disk does not answer; encouraged again
            // and again, a candidate that cannot win would disturb the one that can.
            VoteKind::PreVote => {
                ask.campaign_term > self.term()
                    && (!self.is_stalled(now) || mutant!(StalledVoterGrantsPreVote))
            }
            VoteKind::Vote => {
                let kept = |vote| vote == from || mutant!(VoteTwiceInTerm);
                ask.campaign_term == self.term() && self.hard_state.vote.is_none_or(kept)
            }
        };
        // Leader Completeness: a candidate that lacks a committed entry finds no majority.
        let holds_enough = ask.last.is_up_to_date_with(self.log.last());
        self.called_upon |= !holds_enough && !self.configuration().is_voter(self.settings.id);
        let granted = (!self.damaged || mutant!(DamagedReplicaVotes)) && free && holds_enough;
        if granted { Vote::Granted } else { Vote::Refused }
    }

    fn grant(&mut self, now: Now, to: ReplicaId) {
        if self.hard_state.vote.is_none() {
            self.hard_state = HardState { vote: Some(to), ..self.hard_state };
            let hard_state = Some(self.hard_state).filter(|_| !mutant!(VoteNotPersisted));
            self.write(now, Change { hard_state, ..Change::default() });
        }
        // One who has voted waits for the outcome before standing itself.
        self.await_leader(now);
    }

    fn answer_vote(&mut self, to: ReplicaId, ask: &RequestVote, vote: Vote) {
        let granted = vote == Vote::Granted;
        let reply = RequestVoteReply { ballot: ask.ballot, campaign_term: ask.campaign_term, granted };
        let message = self.message(to, Body::RequestVoteReply(reply));
        match ask.ballot {
            // Election Safety: a vote that could be forgotten is not given.
            VoteKind::Vote if !mutant!(VoteSentBeforeDurable) => self.send_when_durable(message),
            VoteKind::Vote | VoteKind::PreVote => self.outputs.push_back(super::Output::Send(message)),
        }
    }

    /// A voter answered.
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
        // Who has no vote may have been asked all the same: see `stand`.
        if reply.campaign_term != campaign_term || !self.configuration().is_voter(from) {
            return;
        }
        if !self.term_is_durable() {
            // Nobody was asked yet: a candidacy that could be forgotten must not be won.
            self.counters.hostile += 1;
            return;
        }
        self.record_vote(now, from, if reply.granted { Vote::Granted } else { Vote::Refused });
    }

    fn record_vote(&mut self, now: Now, voter: ReplicaId, vote: Vote) {
        let (Role::PreCandidate(candidate) | Role::Candidate(candidate)) = &mut self.role else {
            unreachable!("votes are recorded only while one stands");
        };
        candidate.record(voter, vote);
        match (self.outcome(), &self.role) {
            (Election::Won, Role::PreCandidate(_)) => self.stand(now, None),
            (Election::Won, _) => self.lead(now),
            (Election::Lost, _) => self.retry_later(now),
            (Election::Open, _) => {}
        }
    }

    fn outcome(&self) -> Election {
        let (Role::PreCandidate(candidate) | Role::Candidate(candidate)) = &self.role else {
            return Election::Open;
        };
        let grants = || candidate.votes.iter().filter(|(_, vote)| *vote == Vote::Granted).count();
        if mutant!(DuplicateVotesCounted) && 2 * grants() > self.configuration().voters.len() {
            return Election::Won;
        }
        quorum::election(self.configuration(), |voter| candidate.vote_of(voter))
    }

    /// Lost: somebody else leads, will win, or does not know yet that the leader is gone.
    fn retry_later(&mut self, now: Now) {
        let election = self.settings.timing.election;
        let deadline = now.monotonic + self.draw_duration(election / 4, election / 4) + self.election_delay();
        self.role = Role::Follower(Follower { leader: None, deadline });
    }

    /// The connection to a replica's node was closed. Where that replica led, stand for election
    /// soon, one voter after the other, so that the first has won before the second asks.
    pub(super) fn unreachable_hint(&mut self, now: Now, replica: ReplicaId) {
        self.wake(now);
        self.follower_unreachable(now, replica);
        let rank = self.rank_behind(replica);
        let step = self.settings.timing.election / 16;
        let wait = self.draw_duration(step * rank, step / 2 + Duration::from_nanos(1));
        let election_delay = self.election_delay();
        // No hint shortens a promise: the leader may be well, and serve reads.
        self.bound = self.bound.filter(|_| !mutant!(DisconnectEndsLeasePromise));
        let free = self.bound_until(now).unwrap_or(now.monotonic);
        let Role::Follower(Follower { leader: Some(following), deadline }) = &mut self.role else { return };
        if following.leader == replica && !mutant!(LeaderDisconnectIgnored) {
            following.unreachable = true;
            *deadline = (*deadline).min(free + wait + election_delay);
        }
    }

    /// How many voters stand between `leader` and this replica, around the ring of ids.
    fn rank_behind(&self, leader: ReplicaId) -> u32 {
        let voters = &self.configuration().voters;
        let place = |id| voters.partition_point(|&voter| voter < id);
        let steps = (place(self.settings.id) + voters.len()).saturating_sub(place(leader) + 1);
        u32::try_from(steps % voters.len().max(1)).unwrap_or(0)
    }
}
