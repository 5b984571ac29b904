//! Leadership transfer (thesis, section 3.10).
//!
//! The leader stops accepting proposals, and waits until its whole log is committed and replicated to the target. Then it sends
//! `TimeoutNow`, and the target starts an election at once. The leader aborts the transfer after an election timeout. `TimeoutNow`
//! may be delayed, so it names the leader's last entry: a shorter log could not win, and a longer one shows that the transfer was
//! aborted.

use super::{
    contract::{BusyReason, Output, Refusal, TransferOutcome},
    message::{Body, TimeoutNow},
    replica::Replica,
    role::{Role, Transfer},
    types::{Now, ReplicaId},
};

impl Replica {
    /// Starts a transfer at the embedder's request, or refuses it.
    pub(super) fn transfer(&mut self, now: Now, to: Option<ReplicaId>) {
        self.wake(now);
        match self.successor(now, to) {
            Ok(to) => self.begin_transfer(now, to),
            Err(Refusal::Busy(_)) if mutant!(SecondTransferNeverAnswered) => {}
            Err(reason) => self.outputs.push_back(Output::TransferRefused(reason)),
        }
    }

    fn successor(&self, now: Now, target: Option<ReplicaId>) -> Result<ReplicaId, Refusal> {
        let Role::Leader(leader) = &self.role else { return Err(self.not_leader()) };
        if leader.transfer.is_some() {
            return Err(Refusal::Busy(BusyReason::LeadershipTransfer));
        }
        let may_lead = |to: &ReplicaId| self.successors().any(|voter| voter == *to);
        target
            .map_or_else(|| self.best_successor(now), |to| Some(to).filter(may_lead))
            .ok_or(Refusal::NoSuccessor)
    }

    /// The eligible targets: the other voters, except witnesses and outgoing voters.
    fn successors(&self) -> impl Iterator<Item = ReplicaId> {
        let configuration = self.configuration();
        let can_lead = |voter: &ReplicaId| *voter != self.settings.id && !configuration.is_witness(*voter);
        configuration.voters.iter().copied().filter(can_lead)
    }

    /// The responsive, caught-up voter with the highest match index. Ties go to the next id in the ring, which spreads the leaders
    /// of many groups.
    pub(super) fn best_successor(&self, now: Now) -> Option<ReplicaId> {
        let Role::Leader(leader) = &self.role else { return None };
        let ready = self.successors().filter_map(|voter| {
            let progress = leader.progress(voter)?;
            (self.is_responsive(now, progress) && self.is_caught_up(progress))
                .then_some((voter, progress.matched))
        });
        let best = ready
            .max_by_key(|&(voter, matched)| (matched, voter > self.settings.id, core::cmp::Reverse(voter)));
        best.map(|(voter, _)| voter)
    }

    pub(super) fn begin_transfer(&mut self, now: Now, to: ReplicaId) {
        let deadline = now.monotonic + self.settings.timing.election;
        let Some(leader) = self.leader_mut() else { return };
        leader.transfer = Some(Transfer { to, deadline, sent_in: None });
        self.replicate_to(now, to);
        self.maybe_send_timeout_now(now);
    }

    /// Gives up leadership because the disk is full, so that proposals could not become durable. Transfers it if there is a target.
    /// A target whose disk is also full does not take over, and the group then waits for an election timeout.
    pub(super) fn yield_leadership(&mut self, now: Now) {
        self.wake(now);
        if self.leader_mut().is_some_and(|leader| leader.transfer.is_some()) {
            return;
        }
        match self.best_successor(now) {
            Some(to) => self.begin_transfer(now, to),
            None => self.step_down(now),
        }
    }

    /// Sends `TimeoutNow`, once per round, when the target holds the whole log. The log must be committed too, so that every
    /// proposal made here gets its result.
    #[inline(always)]
    pub(super) fn maybe_send_timeout_now(&mut self, now: Now) {
        if matches!(&self.role, Role::Leader(leader) if leader.transfer.is_some()) {
            self.continue_transfer(now);
        }
    }

    #[cold]
    fn continue_transfer(&mut self, now: Now) {
        let (last, commit) = (self.log.last(), self.commit);
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(Transfer { to, sent_in, .. }) = leader.transfer else { return };
        let caught_up = leader.progress(to).is_some_and(|progress| progress.matched == last.index)
            || mutant!(TimeoutNowToLaggingTarget);
        let committed = commit == last.index || mutant!(TimeoutNowBeforeCommit);
        if !caught_up || !committed || sent_in == Some(leader.round) {
            return;
        }
        leader.transfer =
            leader.transfer.map(|transfer| Transfer { sent_in: Some(leader.round), ..transfer });
        leader.timeout_now_sent.get_or_insert(now.monotonic);
        self.send(to, Body::TimeoutNow(TimeoutNow { last }));
    }

    /// Aborts a transfer that has timed out. A leader that is removed or has a full disk steps down instead. Returns whether it
    /// still leads.
    pub(super) fn keep_leading(&mut self, now: Now) -> bool {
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

    /// Handles `TimeoutNow`: starts an election at once, without a pre-vote.
    pub(super) fn on_timeout_now(&mut self, now: Now, leader: ReplicaId, request: TimeoutNow) {
        let log_matches = self.log.last() == request.last || mutant!(TimeoutNowIgnoresLogEnd);
        // With writes in flight the log is not durable yet. The leader will resend the message.
        if log_matches && self.may_campaign() && self.durability.is_settled() {
            self.counters.campaigns += 1;
            // The leader has given up its lease, which releases the promises made to it.
            self.given_promise = None;
            self.start_election(now, Some(leader));
        }
    }
}
