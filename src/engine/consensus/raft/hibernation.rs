//! Hibernation: idle groups send heartbeats rarely, like TiKV's hibernated regions and CockroachDB's quiesced ranges.
//!
//! A node may hold thousands of groups, most of them idle. A leader hibernates once its group has been idle for an election timeout
//! and every follower is fully caught up or is an unresponsive voter ([`Timing::hibernation`](super::Timing::hibernation)). Each of
//! its heartbeats then announces the *silence* until the next, and followers extend their election timeout by that much. Any
//! activity wakes the leader.
//!
//! The failure of a hibernating leader would be detected late. So an embedder that enables hibernation must report silent nodes
//! with [`Input::Unreachable`](super::Input::Unreachable). [`multiraft`](crate::multiraft) does, with one heartbeat between two
//! nodes for all groups. The group's own rare heartbeat covers the remaining case: a leader that has stopped on a live node.

use core::time::Duration;

use kotoba_base::limits::HIBERNATION_MAX;

use super::{
    message::{Body, HeartbeatReply},
    progress::{Progress, Stage},
    replica::Replica,
    role::{Follower, Leader, Pace, Role},
    types::{Instant, Now, ReplicaId, Round},
};

impl Replica {
    /// Whether this replica is a hibernating leader, or follows one.
    #[must_use]
    pub fn is_at_rest(&self) -> bool {
        self.hibernating_leader().is_some()
    }

    /// The leader, which may be this replica, if the group hibernates.
    pub(crate) fn hibernating_leader(&self) -> Option<ReplicaId> {
        match &self.role {
            Role::Leader(leader) => {
                matches!(leader.pace, Pace::Hibernating { .. }).then_some(self.settings.id)
            }
            Role::Follower(Follower { leader: Some(following), .. }) => {
                (!following.silence.is_zero()).then_some(following.leader)
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => None,
        }
    }

    /// Frees the memory that only an active replica needs.
    pub(crate) fn release_buffers(&mut self) {
        let commit = self.commit;
        self.snapshots.incoming.take_if(|incoming| incoming.snapshot.meta.position.index <= commit);
        if let Role::Leader(leader) = &mut self.role {
            leader.followers.shrink_to_fit();
        }
        self.outputs.shrink_to_fit();
        self.configurations.shrink_to_fit();
        self.durability.release_buffers();
    }

    /// Records activity. A hibernating leader returns to the normal heartbeat interval.
    pub(super) fn wake(&mut self, now: Now) {
        let timing = &self.settings.timing;
        let Role::Leader(leader) = &mut self.role else { return };
        leader.last_active = now.monotonic;
        if let Pace::Hibernating { since, silence } = leader.pace
            && !mutant!(HibernatingLeaderNeverWakes)
        {
            leader.pace = Pace::Active;
            leader.next_heartbeat = timing.next_heartbeat(now.monotonic);
            // Followers had no reason to respond during the announced silence, so check-quorum discounts that time. It does not
            // discount an earlier absence, or a pause of this process beyond the silence.
            let excused = if mutant!(WakeRevivesSilentVoters) {
                silence + timing.election
            } else {
                now.monotonic.since(since).min(silence)
            };
            for (_, progress) in &mut leader.followers {
                progress.last_heard = now.monotonic.min(progress.last_heard + excused);
            }
            leader.quorum_check = now.monotonic + timing.election;
        }
    }

    /// Decides, when a heartbeat is due, whether to hibernate after it and for how long.
    pub(super) fn choose_pace(&mut self, now: Now) {
        let hibernates = self.may_hibernate(now);
        let longest = self.settings.timing.hibernation.unwrap_or_default().min(HIBERNATION_MAX);
        // Jitter spreads the heartbeats of a node's groups.
        let silence = if hibernates { self.draw_duration(longest / 2, longest / 2) } else { Duration::ZERO };
        if let Some(leader) = self.leader_mut() {
            leader.pace =
                if hibernates { Pace::Hibernating { since: now.monotonic, silence } } else { Pace::Active };
        }
    }

    /// Whether the group is idle and no member has anything left to learn.
    fn may_hibernate(&self, now: Now) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let (last, election) = (self.log.last().index, self.settings.timing.election);
        let settled = self.commit == last && self.durability.is_settled();
        let read_by_lease = now.monotonic < leader.lease.wanted_until;
        let busy = leader.reads.count > 0 || leader.transfer.is_some() || read_by_lease;
        // An unresponsive voter does not prevent hibernation: when it returns it campaigns, which wakes the leader. A learner or
        // witness would stay silent.
        let is_absent_voter = |id: ReplicaId, progress: &Progress| {
            let campaigns = self.configuration().is_voter(id)
                && (!progress.witness || mutant!(HibernateWithAbsentWitness));
            campaigns && now.monotonic.since(progress.last_heard) >= election
        };
        let holds_all = |progress: &Progress| match &progress.stage {
            Stage::Replicate { .. } => progress.matched == last || mutant!(HibernateWithLaggingMember),
            Stage::Probe { .. } | Stage::Snapshot(_) => false,
        };
        self.settings.timing.hibernation.is_some_and(|silence| silence > self.settings.timing.heartbeat)
            && settled
            && !busy
            && !self.configuration().is_joint()
            && now.monotonic.since(leader.last_active) >= election
            && leader
                .followers
                .iter()
                .all(|(id, progress)| holds_all(progress) || is_absent_voter(*id, progress))
    }

    /// When the leader's next heartbeat is due, after one at `now`.
    pub(super) fn heartbeat_after(&self, leader: &Leader, now: Instant) -> Instant {
        match leader.pace {
            Pace::Active => self.settings.timing.next_heartbeat(now),
            Pace::Hibernating { silence, .. } => self.settings.timing.next_heartbeat(now + silence),
        }
    }

    /// Checks that a hibernating leader is alive: wakes it, and gives it a normal election timeout to respond.
    pub(super) fn probe_hibernating_leader(&mut self, now: Now) {
        if let Role::Follower(Follower { leader: Some(following), deadline }) = &mut self.role
            && !following.silence.is_zero()
        {
            following.silence = Duration::ZERO;
            following.last_heard = now.monotonic;
            *deadline = now.monotonic + following.timeout;
            // An unsolicited reply without a verified index wakes the leader, because the follower appears to lag.
            let leader = following.leader;
            let reply = HeartbeatReply { round: Round(0), verified: None, promised: false };
            self.send_when_term_durable(leader, Body::HeartbeatReply(reply));
        }
    }

    /// Extends the election timeout by the leader's announced silence. A follower whose log is not fully durable and committed does
    /// not: it campaigns at the usual time, which wakes the leader.
    pub(super) fn hibernate_as_follower(&mut self, silence: Duration) {
        let last = self.log.last().index;
        let caught_up = self.commit == last && self.durability.durable() == last;
        let silence = silence.min(HIBERNATION_MAX);
        if let Role::Follower(Follower { leader: Some(following), deadline }) = &mut self.role
            && caught_up
        {
            following.silence = silence;
            *deadline = *deadline + silence;
        }
    }
}
