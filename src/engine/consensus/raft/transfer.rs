//! Handing leadership over (thesis, section 3.10).
//!
//! The leader takes no more proposals and waits until everything it has is committed, and held by the
//! voter that was chosen; then it tells that one to stand for election at once. The message names the
//! last entry, because it may come late: a log that ends before it could not win, and one that ends
//! behind it shows that the leader has gone on leading, as it does where nobody has taken over within an
//! election time-out.

use super::{
    contract::{BusyReason, Output, Refusal, TransferOutcome},
    message::{Body, TimeoutNow},
    replica::Replica,
    role::{Role, Transfer},
    types::{Now, ReplicaId},
};

impl Replica {
    /// The embedder wants another replica to lead.
    pub(super) fn transfer(&mut self, now: Now, to: Option<ReplicaId>) {
        self.wake(now);
        match self.successor(now, to) {
            Ok(to) => self.begin_transfer(now, to),
            Err(Refusal::Busy(_)) if mutant!(SecondTransferNeverAnswered) => {}
            Err(reason) => self.outputs.push_back(Output::TransferRefused(reason)),
        }
    }

    fn successor(&self, now: Now, wanted: Option<ReplicaId>) -> Result<ReplicaId, Refusal> {
        let Role::Leader(leader) = &self.role else { return Err(self.not_leader()) };
        if leader.transfer.is_some() {
            return Err(Refusal::Busy(BusyReason::LeadershipTransfer));
        }
        let may_lead = |to: &ReplicaId| self.successors().any(|voter| voter == *to);
        wanted
            .map_or_else(|| self.best_successor(now), |to| Some(to).filter(may_lead))
            .ok_or(Refusal::NoSuccessor)
    }

    /// The voters that can lead for long: no witnesses, and not those that are being left.
    fn successors(&self) -> impl Iterator<Item = ReplicaId> {
        let configuration = self.configuration();
        let can_lead = |voter: &ReplicaId| *voter != self.settings.id && !configuration.is_witness(*voter);
        configuration.voters.iter().copied().filter(can_lead)
    }

    /// Of the voters that answer and have caught up the one that holds most; of equals the next one
    /// around the ring of ids, so that the leaderships of many groups spread.
    pub(super) fn best_successor(&self, now: Now) -> Option<ReplicaId> {
        let Role::Leader(leader) = &self.role else { return None };
        let ready = self.successors().filter_map(|voter| {
            let progress = leader.progress(voter)?;
            (self.answers(now, progress) && self.is_caught_up(progress)).then_some((voter, progress.matched))
        });
        let best = ready
            .max_by_key(|&(voter, matched)| (matched, voter > self.settings.id, core::cmp::Reverse(voter)));
        best.map(|(voter, _)| voter)
    }

    pub(super) fn begin_transfer(&mut self, now: Now, to: ReplicaId) {
        let deadline = now.monotonic + self.settings.timing.election;
        let Some(leader) = self.leader_mut() else { return };
        leader.transfer = Some(Transfer { to, deadline, asked: None });
        self.replicate_to(now, to);
        self.offer_leadership(now);
    }

    /// The disk has no room: what is proposed here would not become durable. Others lead at once, where one can; a
    /// follower that is out of room as well does not take over, and then all wait for a time-out.
    pub(super) fn give_way(&mut self, now: Now) {
        self.wake(now);
        if self.leader_mut().is_some_and(|leader| leader.transfer.is_some()) {
            return;
        }
        match self.best_successor(now) {
            Some(to) => self.begin_transfer(now, to),
            None => self.step_down(now),
        }
    }

    /// Tells the one who was chosen to stand, once a round, as soon as it holds everything. Everything
    /// is committed by then, so that whoever proposed something here has an answer.
    #[inline(always)]
    pub(super) fn offer_leadership(&mut self, now: Now) {
        let (last, commit) = (self.log.last(), self.commit);
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(Transfer { to, asked, .. }) = leader.transfer else { return };
        let holds = leader.progress(to).is_some_and(|progress| progress.matched == last.index);
        let (holds, committed) = (
            holds || mutant!(TimeoutNowToLaggingTarget),
            commit == last.index || mutant!(TimeoutNowBeforeCommit),
        );
        if !holds || !committed || asked == Some(leader.round) {
            return;
        }
        leader.transfer = leader.transfer.map(|transfer| Transfer { asked: Some(leader.round), ..transfer });
        leader.offered.get_or_insert(now.monotonic);
        self.send(to, Body::TimeoutNow(TimeoutNow { last }));
    }

    /// Leads on where nobody has taken over in time, unless it was removed or its disk is full. Returns whether it leads.
    pub(super) fn leads_on(&mut self, now: Now) -> bool {
        let may_lead = !self.is_removed() && !self.disk_full;
        let Some(leader) = self.leader_mut() else { return false };
        if leader.transfer.is_none_or(|transfer| transfer.deadline > now.monotonic) {
            return true;
        }
        if !may_lead {
            self.step_down(now);
            return false;
        }
        leader.transfer = None;
        if !mutant!(TransferTimeoutNotReported) {
            self.outputs.push_back(Output::TransferEnded(TransferOutcome::TimedOut));
        }
        true
    }

    /// The leader wants this replica to take over: it stands at once, without a pre-vote.
    pub(super) fn on_timeout_now(&mut self, now: Now, leader: ReplicaId, ask: TimeoutNow) {
        let meant = self.log.last() == ask.last || mutant!(TimeoutNowIgnoresLogEnd);
        // While the disk has not answered, the log may not be what it will be; the leader asks again.
        if meant && self.may_campaign() && self.durability.is_settled() {
            self.counters.campaigns += 1;
            // The leader reads by lease no more, and releases whoever promised it something.
            self.bound = None;
            self.stand(now, Some(leader));
        }
    }
}
