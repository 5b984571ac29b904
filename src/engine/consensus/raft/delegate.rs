//! Followers that send others the state, so that the leader need not.
//!
//! A snapshot may be many thousand times what the leader sends otherwise, and any replica that has applied enough can
//! read it from its disk. So the leader asks one that keeps up to have a snapshot ready, and tells it which parts to
//! send. All else stays as it is: the one who receives them answers to the leader, which keeps the window, sends
//! again what is lost, and falls back on itself where nobody helps.

use alloc::boxed::Box;

use super::{
    contract::BuiltSnapshot,
    message::{Body, Delegate, SnapshotChunk},
    progress::{Progress, Sending, Stage},
    replica::Replica,
    role::{Delegated, Follower, Role},
    snapshot::SnapshotDescriptor,
    types::{Index, Now, ReplicaId, Round},
};

impl Replica {
    /// A snapshot that the log continues, and the follower that is to send it; has one built where there is none.
    pub(super) fn find_snapshot(
        &mut self,
        now: Now,
        to: ReplicaId,
    ) -> Option<(SnapshotDescriptor, Option<ReplicaId>)> {
        let at_least = self.log.start().index;
        let Some(delegate) = self.choose_delegate(now, to) else {
            let built = self.own_snapshot(at_least)?;
            return Some((self.describe(built)?, None));
        };
        let leader = self.leader_mut()?;
        let round = leader.round;
        let known = leader.delegated.filter(|known| known.to == delegate);
        let known = known.unwrap_or(Delegated { to: delegate, asked: Round(0), ready: None });
        let ready = known.ready.filter(|ready| ready.index >= at_least);
        let ask = ready.is_none() && known.asked < round;
        leader.delegated = Some(Delegated { asked: if ask { round } else { known.asked }, ..known });
        if ask {
            self.send(delegate, Body::Delegate(Box::new(Delegate::Prepare { at_least })));
        }
        Some((self.describe(ready?)?, Some(delegate)))
    }

    /// The follower that already helps, or one that keeps up: rather one that is no voter, and has time.
    fn choose_delegate(&self, now: Now, to: ReplicaId) -> Option<ReplicaId> {
        let Role::Leader(leader) = &self.role else { return None };
        let asked = leader.delegated.map(|delegated| delegated.to);
        let helps = |&&(id, ref progress): &&(ReplicaId, Progress)| {
            let able = !progress.witness && !progress.no_delegate && self.answers(now, progress);
            id != to && able && (asked == Some(id) || self.is_caught_up(progress))
        };
        let rank = |id| (asked != Some(id), self.configuration().is_voter(id));
        leader.followers.iter().filter(helps).map(|&(id, _)| id).min_by_key(|&id| rank(id))
    }

    /// The leader and a follower talk about a snapshot for another one.
    pub(super) fn on_delegate(&mut self, now: Now, from: ReplicaId, delegate: &Delegate) {
        match delegate {
            Delegate::Ready(built) => self.on_snapshot_ready(now, from, *built),
            Delegate::Prepare { .. } | Delegate::Send { .. } if self.settings.witness => {
                self.counters.hostile += 1;
            }
            Delegate::Prepare { at_least } => {
                if self.accept_leader(now, from) {
                    self.prepare_snapshot(*at_least);
                }
            }
            Delegate::Send { to, chunk } => {
                if *to == self.settings.id || *to == from {
                    self.counters.hostile += 1;
                } else if self.accept_leader(now, from) {
                    self.send_in_place_of_leader(*to, chunk);
                }
            }
        }
    }

    fn prepare_snapshot(&mut self, at_least: Index) {
        if self.applied < at_least {
            // Its state machine is slow: somebody else is sooner ready.
            self.offer_snapshot(None);
        } else if let Some(built) = self.own_snapshot(at_least) {
            self.offer_snapshot(Some(built));
        }
    }

    /// Sends a part, if it is of the snapshot there is: another life may have used its name for another one.
    fn send_in_place_of_leader(&mut self, to: ReplicaId, chunk: &SnapshotChunk) {
        let SnapshotDescriptor { id, meta, bytes } = &chunk.snapshot;
        let meant = BuiltSnapshot { id: *id, index: meta.position.index, bytes: *bytes };
        if self.snapshots.latest == Some(meant) || mutant!(DelegateSendsWrongSnapshot) {
            self.send_in_term(to, Body::SnapshotChunk(Box::new(chunk.clone())));
        } else {
            self.offer_snapshot(self.snapshots.latest);
        }
    }

    /// Tells the leader, if one is followed, what there is to send.
    pub(super) fn offer_snapshot(&mut self, built: Option<BuiltSnapshot>) {
        let Role::Follower(Follower { leader: Some(following), .. }) = &self.role else { return };
        let leader = following.leader;
        self.send_in_term(leader, Body::Delegate(Box::new(Delegate::Ready(built))));
    }

    /// A follower has a snapshot, or can have none.
    fn on_snapshot_ready(&mut self, now: Now, from: ReplicaId, built: Option<BuiltSnapshot>) {
        let commit = self.commit;
        let Some(leader) = self.leader_mut() else { return };
        let Some(delegated) = leader.delegated.as_mut().filter(|delegated| delegated.to == from) else {
            return;
        };
        match built.filter(|built| built.index <= commit && built.bytes > 0) {
            Some(built) => {
                delegated.ready = Some(built);
                // It need not keep the one before.
                self.end_sending(now, from, |snapshot| snapshot.id != built.id);
            }
            None => self.dismiss_delegate(now, from),
        }
        self.replicate_to_all(now);
    }

    /// Nothing of what it was to send arrives.
    pub(super) fn doubt_delegate(&mut self, now: Now, delegate: ReplicaId, again: bool) {
        let Role::Leader(leader) = &self.role else { return };
        let answers = leader.progress(delegate).is_some_and(|progress| self.answers(now, progress));
        if (again || !answers) && !mutant!(StuckDelegateNeverReplaced) {
            self.dismiss_delegate(now, delegate);
        }
    }

    /// Asks somebody else from now on.
    fn dismiss_delegate(&mut self, now: Now, delegate: ReplicaId) {
        if let Some(progress) = self.leader_mut().and_then(|leader| leader.progress_mut(delegate)) {
            progress.no_delegate = true;
        }
        self.forget_delegate(now, delegate);
    }

    /// What a follower had ready may be gone.
    pub(super) fn forget_delegate(&mut self, now: Now, delegate: ReplicaId) {
        let Some(leader) = self.leader_mut() else { return };
        leader.delegated = leader.delegated.filter(|delegated| delegated.to != delegate);
        self.end_sending(now, delegate, |_| true);
    }

    /// Looks for other snapshots in the place of those that `by` was to send.
    fn end_sending(&mut self, now: Now, by: ReplicaId, ends: impl Fn(&SnapshotDescriptor) -> bool) {
        let Some(leader) = self.leader_mut() else { return };
        for (_, progress) in &mut leader.followers {
            if let Stage::Snapshot(sending) = &mut progress.stage
                && sending.by == Some(by)
                && sending.snapshot.as_ref().is_some_and(&ends)
            {
                let abandoned = sending
                    .abandoned
                    .or(sending.snapshot.as_ref().map(|snapshot| snapshot.meta.position.index));
                **sending = Sending { abandoned, ..Sending::nothing(now.monotonic) };
            }
        }
    }
}
