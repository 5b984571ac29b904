//! Delegated snapshots: a follower sends the snapshot on the leader's behalf.
//!
//! A snapshot may be thousands of times the leader's usual traffic, and any replica that has applied enough can provide it. So the
//! leader asks a caught-up follower, the *delegate*, to prepare one, and tells it which chunks to send. The recipient still replies
//! to the leader, which manages the window and retransmissions, and sends the snapshot itself if no delegate can.

use alloc::boxed::Box;

use super::{
    contract::BuiltSnapshot,
    message::{Body, Delegate, SnapshotChunk},
    progress::{Progress, SnapshotTransfer, Stage},
    replica::Replica,
    role::{Delegated, Follower, Role},
    snapshot::SnapshotDescriptor,
    types::{Index, Now, ReplicaId, Round},
};

impl Replica {
    /// A snapshot that the log continues from, and the delegate that sends it, if any. Requests a build if none is ready.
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
        let known = known.unwrap_or(Delegated { to: delegate, requested_in: Round(0), ready: None });
        let ready = known.ready.filter(|ready| ready.index >= at_least);
        let should_request = ready.is_none() && known.requested_in < round;
        leader.delegated = Some(Delegated {
            requested_in: if should_request { round } else { known.requested_in },
            ..known
        });
        if should_request {
            self.send(delegate, Body::Delegate(Box::new(Delegate::Prepare { at_least })));
        }
        Some((self.describe(ready?)?, Some(delegate)))
    }

    /// Chooses the current delegate, or else a caught-up follower. Non-voters are preferred, because commits do not wait for them.
    fn choose_delegate(&self, now: Now, to: ReplicaId) -> Option<ReplicaId> {
        let Role::Leader(leader) = &self.role else { return None };
        let current = leader.delegated.map(|delegated| delegated.to);
        let is_eligible = |&&(id, ref progress): &&(ReplicaId, Progress)| {
            let able = !progress.witness && !progress.delegation_failed && self.is_responsive(now, progress);
            id != to && able && (current == Some(id) || self.is_caught_up(progress))
        };
        let rank = |id| (current != Some(id), self.configuration().is_voter(id));
        leader.followers.iter().filter(is_eligible).map(|&(id, _)| id).min_by_key(|&id| rank(id))
    }

    /// Handles a message between a leader and its delegate.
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
                    self.send_delegated_chunk(*to, chunk);
                }
            }
        }
    }

    fn prepare_snapshot(&mut self, at_least: Index) {
        if self.applied < at_least {
            // The state machine lags, so another replica will be ready sooner.
            self.offer_snapshot(None);
        } else if let Some(built) = self.own_snapshot(at_least) {
            self.offer_snapshot(Some(built));
        }
    }

    /// Sends a chunk if it belongs to the local snapshot. An earlier incarnation may have used the same id for another one.
    fn send_delegated_chunk(&mut self, to: ReplicaId, chunk: &SnapshotChunk) {
        let SnapshotDescriptor { id, meta, bytes } = &chunk.snapshot;
        let requested = BuiltSnapshot { id: *id, index: meta.position.index, bytes: *bytes };
        if self.snapshots.latest == Some(requested) || mutant!(DelegateSendsWrongSnapshot) {
            self.send_when_term_durable(to, Body::SnapshotChunk(Box::new(chunk.clone())));
        } else {
            self.offer_snapshot(self.snapshots.latest);
        }
    }

    /// Tells the leader, if there is one, which snapshot is available.
    pub(super) fn offer_snapshot(&mut self, built: Option<BuiltSnapshot>) {
        let Role::Follower(Follower { leader: Some(following), .. }) = &self.role else { return };
        let leader = following.leader;
        self.send_when_term_durable(leader, Body::Delegate(Box::new(Delegate::Ready(built))));
    }

    /// Handles a delegate's report that it has a snapshot, or cannot provide one.
    fn on_snapshot_ready(&mut self, now: Now, from: ReplicaId, built: Option<BuiltSnapshot>) {
        let commit = self.commit;
        let Some(leader) = self.leader_mut() else { return };
        let Some(delegated) = leader.delegated.as_mut().filter(|delegated| delegated.to == from) else {
            return;
        };
        match built.filter(|built| built.index <= commit && built.bytes > 0) {
            Some(built) => {
                delegated.ready = Some(built);
                // The delegate may have deleted its previous snapshot.
                self.abandon_transfers(now, from, |snapshot| snapshot.id != built.id);
            }
            None => self.dismiss_delegate(now, from),
        }
        self.replicate_to_all(now);
    }

    /// Dismisses the delegate of a stalled transfer, if it has stalled before or is unresponsive.
    pub(super) fn on_delegate_stalled(&mut self, now: Now, delegate: ReplicaId, stalled_before: bool) {
        let Role::Leader(leader) = &self.role else { return };
        let responsive = leader.progress(delegate).is_some_and(|progress| self.is_responsive(now, progress));
        if (stalled_before || !responsive) && !mutant!(StuckDelegateNeverReplaced) {
            self.dismiss_delegate(now, delegate);
        }
    }

    /// Stops using a delegate for the rest of the term.
    fn dismiss_delegate(&mut self, now: Now, delegate: ReplicaId) {
        if let Some(progress) = self.leader_mut().and_then(|leader| leader.progress_mut(delegate)) {
            progress.delegation_failed = true;
        }
        self.forget_delegate(now, delegate);
    }

    /// Forgets a delegate's snapshot, which may be gone.
    pub(super) fn forget_delegate(&mut self, now: Now, delegate: ReplicaId) {
        let Some(leader) = self.leader_mut() else { return };
        leader.delegated = leader.delegated.filter(|delegated| delegated.to != delegate);
        self.abandon_transfers(now, delegate, |_| true);
    }

    /// Abandons the delegate's transfers that `ends` selects, so that they look for another snapshot.
    fn abandon_transfers(
        &mut self,
        now: Now,
        delegate: ReplicaId,
        ends: impl Fn(&SnapshotDescriptor) -> bool,
    ) {
        let Some(leader) = self.leader_mut() else { return };
        for (_, progress) in &mut leader.followers {
            if let Stage::Snapshot(sending) = &mut progress.stage
                && sending.delegate == Some(delegate)
                && sending.snapshot.as_ref().is_some_and(&ends)
            {
                let abandoned = sending
                    .abandoned
                    .or(sending.snapshot.as_ref().map(|snapshot| snapshot.meta.position.index));
                **sending = SnapshotTransfer { abandoned, ..SnapshotTransfer::pending(now.monotonic) };
            }
        }
    }
}
