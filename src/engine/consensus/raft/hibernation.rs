//! Hibernating groups.
//!
//! A node may hold thousands of groups of which few do anything. A leader whose group has had nothing to
//! do for an election time-out, and whose followers hold all there is or are voters that are gone, is heard of rarely
//! from then on ([`Timing::hibernation`](super::Timing::hibernation)). Each of its heartbeats says how long the silence
//! after it will be, and followers wait for that much longer before they stand for election. Whatever happens wakes the
//! leader.
//!
//! A leader that dies while its group hibernates would be missed late. So whoever embeds a replica and lets it rest must say when
//! another node is not heard of any more, by [`Input::Unreachable`](super::Input::Unreachable);
//! [`multiraft`](crate::multiraft) does, with one heartbeat between two nodes for all groups. The next heartbeat
//! is what remains where that fails: a leader that stopped alone, on a node that lives.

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
    /// Whether nothing is heard of this replica, or of its leader, for a while, because there is nothing to say.
    #[must_use]
    pub fn is_at_rest(&self) -> bool {
        self.silent_leader().is_some()
    }

    /// The leader that is silent, because there is nothing to say: this replica or another one.
    pub(crate) fn silent_leader(&self) -> Option<ReplicaId> {
        match &self.role {
            Role::Leader(leader) => matches!(leader.pace, Pace::Rest { .. }).then_some(self.settings.id),
            Role::Follower(Follower { leader: Some(following), .. }) => {
                (!following.silence.is_zero()).then_some(following.leader)
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => None,
        }
    }

    /// Frees what only a replica that has something to do needs.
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

    /// Something happens in the group: its leader is heard of as often as any other from now on.
    pub(super) fn wake(&mut self, now: Now) {
        let timing = &self.settings.timing;
        let Role::Leader(leader) = &mut self.role else { return };
        leader.active = now.monotonic;
        if let Pace::Rest { since, silence } = leader.pace
            && !mutant!(HibernatingLeaderNeverWakes)
        {
            leader.pace = Pace::Busy;
            leader.next_heartbeat = timing.next_heartbeat(now.monotonic);
            // Nobody was to be asked since the last heartbeat: that time is held against nobody, and excuses nobody who
            // was missed before, or while this process stood still for longer than that.
            let unasked = if mutant!(WakeRevivesSilentVoters) {
                silence + timing.election
            } else {
                now.monotonic.since(since).min(silence)
            };
            for (_, progress) in &mut leader.followers {
                progress.heard = now.monotonic.min(progress.heard + unasked);
            }
            leader.quorum_check = now.monotonic + timing.election;
        }
    }

    /// Decides, when a heartbeat is due, how long the silence after it may be.
    pub(super) fn choose_pace(&mut self, now: Now) {
        let rests = self.may_rest(now);
        let longest = self.settings.timing.hibernation.unwrap_or_default().min(HIBERNATION_MAX);
        // Not all groups of a node at the same moment.
        let silence = if rests { self.draw_duration(longest / 2, longest / 2) } else { Duration::ZERO };
        if let Some(leader) = self.leader_mut() {
            leader.pace = if rests { Pace::Rest { since: now.monotonic, silence } } else { Pace::Busy };
        }
    }

    /// Whether there is nothing that anybody in the group still has to learn.
    fn may_rest(&self, now: Now) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let (last, election) = (self.log.last().index, self.settings.timing.election);
        let settled = self.commit == last && self.durability.is_settled();
        let read_by_lease = now.monotonic < leader.lease.wanted_until;
        let wanted = leader.reads.count > 0 || leader.transfer.is_some() || read_by_lease;
        // A voter that is gone is not waited for: when it is back it asks for votes, and that wakes us. A learner or a
        // witness says nothing of itself.
        let gone = |id: ReplicaId, progress: &Progress| {
            let asks = self.configuration().is_voter(id)
                && (!progress.witness || mutant!(HibernateWithAbsentWitness));
            asks && now.monotonic.since(progress.heard) >= election
        };
        let holds_all = |progress: &Progress| match &progress.stage {
            Stage::Replicate { .. } => progress.matched == last || mutant!(HibernateWithLaggingMember),
            Stage::Probe { .. } | Stage::Snapshot(_) => false,
        };
        self.settings.timing.hibernation.is_some_and(|silence| silence > self.settings.timing.heartbeat)
            && settled
            && !wanted
            && !self.configuration().is_joint()
            && now.monotonic.since(leader.active) >= election
            && leader.followers.iter().all(|(id, progress)| holds_all(progress) || gone(*id, progress))
    }

    /// When the leader's next heartbeat is due, after one at `now`.
    pub(super) fn heartbeat_after(&self, leader: &Leader, now: Instant) -> Instant {
        match leader.pace {
            Pace::Busy => self.settings.timing.next_heartbeat(now),
            Pace::Rest { silence, .. } => self.settings.timing.next_heartbeat(now + silence),
        }
    }

    /// There is reason to ask whether a leader that said it would be silent still lives. It is woken, and has
    /// as long as any other to show itself.
    pub(super) fn doubt_silence(&mut self, now: Now) {
        if let Role::Follower(Follower { leader: Some(following), deadline }) = &mut self.role
            && !following.silence.is_zero()
        {
            following.silence = Duration::ZERO;
            following.heard = now.monotonic;
            *deadline = now.monotonic + following.patience;
            // An answer to no heartbeat: whoever lacks something does not let its leader rest.
            let leader = following.leader;
            let reply = HeartbeatReply { round: Round(0), verified: None, promised: false };
            self.send_in_term(leader, Body::HeartbeatReply(reply));
        }
    }

    /// The leader will be silent for a while. One who lacks something, or has not heard that all it holds
    /// is committed, does not rest: it stands for election in time, and that wakes the leader.
    pub(super) fn expect_silence(&mut self, silence: Duration) {
        let last = self.log.last().index;
        let knows_all = self.commit == last && self.durability.durable() == last;
        let silence = silence.min(HIBERNATION_MAX);
        if let Role::Follower(Follower { leader: Some(following), deadline }) = &mut self.role
            && knows_all
        {
            following.silence = silence;
            *deadline = *deadline + silence;
        }
    }
}
