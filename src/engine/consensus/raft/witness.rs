//! Witnesses: voters that store the log's metadata but no payloads (Pâris, *Voting with Witnesses*, 1986).
//!
//! A witness completes a quorum for a few bytes per entry, as at a small third site. It has no state machine, never leads and
//! serves no reads. It cannot replicate the entries that it acknowledges, so it is sent an entry only once two *full* replicas hold
//! it. Therefore:
//!
//! - Every committed entry is on two full replicas, and survives the loss of any one disk.
//! - After the loss of one full replica, a witness's log is never ahead of all the remaining ones. Otherwise it would have to
//!   refuse them its vote, while being unable to lead itself.
//!
//! So a group with witnesses needs three full replicas, to be able to replace one. With two and a witness it must accept a [lone
//! copy](super::Configuration::lone_copy): if no other full replica has acknowledged an entry for an election timeout while a
//! quorum responds, the leader's copy is enough. If that leader fails before another replica catches up, the group is unavailable
//! until it returns, and the entries that only it held are lost with its disk.

use alloc::boxed::Box;

use super::{
    message::Body,
    progress::Stage,
    quorum,
    replica::Replica,
    role::{Leader, Role},
    snapshot::SnapshotMeta,
    types::{Index, Instant, Now, ReplicaId},
};

/// The leader's state for replicating to witnesses.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct WitnessState {
    /// The last entry that witnesses may be sent.
    pub(super) limit: Index,
    /// The last entry that another full replica holds as well.
    pub(super) copied: Index,
    /// Since when no other full replica has acknowledged an entry after `copied`.
    pub(super) waiting: Option<Instant>,
    /// No other full replica keeps up, and the configuration accepts a lone copy.
    pub(super) alone: bool,
}

impl Leader {
    /// The last entry that witnesses may be sent.
    pub(super) fn witness_limit(&self) -> Index {
        self.witness_state.as_ref().map_or(Index::ZERO, |witness_state| witness_state.limit)
    }
}

/// How many full replicas must hold an entry before a witness is sent it.
const COPIES: usize = 2;

impl Replica {
    /// Caps the quorum's index at what enough full replicas hold. Entries that witnesses got while a lone copy was accepted thus
    /// stop counting once it no longer is.
    pub(super) fn cap_by_full_copies(&self, leader: &Leader, agreed: Index) -> Index {
        let configuration = self.configuration();
        if configuration.witnesses.is_empty() || configuration.lone_copy {
            return agreed;
        }
        let copied = quorum::copied(configuration, COPIES, |voter| self.match_index(leader, voter));
        copied.map_or(agreed, |copied| agreed.min(copied))
    }

    /// Sends witnesses the entries that enough full replicas now hold.
    #[inline(always)]
    pub(super) fn replicate_to_witnesses(&mut self, now: Now) {
        if !self.configuration().witnesses.is_empty() {
            self.advance_witness_limit(now);
        }
    }

    #[inline(never)]
    fn advance_witness_limit(&mut self, now: Now) {
        // If all witnesses are still learners, they are sent the committed entries, which are safe without them.
        let (durable, commit, last) = (self.durability.durable(), self.commit, self.log.last().index);
        let Role::Leader(leader) = &self.role else { return };
        let match_index = |voter| self.match_index(leader, voter);
        let held_by_full =
            |copies| quorum::copied(self.configuration(), copies, match_index).unwrap_or(commit);
        let (copied, lone) = (held_by_full(COPIES), held_by_full(1));
        let accepted = self.configuration().lone_copy;
        let Some(leader) = self.leader_mut() else { return };
        let witness_state = leader.witness_state.get_or_insert_default();
        // Lone-copy mode ends when another full replica has caught up.
        witness_state.alone &= accepted && (copied <= witness_state.copied || copied < commit);
        witness_state.waiting = match witness_state.waiting {
            _ if copied >= durable => None,
            Some(since) if copied <= witness_state.copied => Some(since),
            Some(_) | None => Some(now.monotonic),
        };
        witness_state.copied = copied;
        witness_state.limit = if witness_state.alone { lone } else { copied };
        if mutant!(WitnessAheadOfFollowers) {
            witness_state.limit = last;
        }
        let mut at = 0;
        while let Some((follower, progress)) = self.leader_mut().and_then(|leader| leader.followers.get(at)) {
            let (follower, witness) = (*follower, progress.witness);
            if witness {
                self.replicate_to(now, follower);
            }
            at += 1;
        }
    }

    /// Enters lone-copy mode if the configuration accepts it, a quorum responds, and no other full replica makes progress.
    pub(super) fn consider_lone_copy(&mut self, now: Now) {
        let Role::Leader(leader) = &self.role else { return };
        let waiting = leader.witness_state.as_ref().and_then(|witness_state| witness_state.waiting);
        let Some(since) = waiting.filter(|_| self.configuration().lone_copy) else { return };
        let election = self.settings.timing.election;
        let quorum_responded = self.quorum_last_heard(leader, now) > since + election / 2;
        if now.monotonic.since(since) >= election && quorum_responded {
            if let Some(witness_state) = self.leader_mut().and_then(|leader| leader.witness_state.as_mut()) {
                witness_state.alone = true;
            }
            self.replicate_to_witnesses(now);
        }
    }

    /// Sends the log's start to a witness whose next entry is purged.
    pub(super) fn send_log_start(&mut self, to: ReplicaId) {
        let position = self.log.start();
        let configuration = self.configuration_at(position.index).clone();
        let Some(leader) = self.leader_mut() else { return };
        let round = leader.round;
        if let Some(progress) = leader.progress_mut(to) {
            progress.stage = Stage::Probe { waiting: Some(round) };
        }
        self.send(to, Body::LogStart(Box::new(SnapshotMeta { position, configuration })));
    }

    /// Handles `LogStart`, which a witness installs like a snapshot without data.
    pub(super) fn on_log_start(&mut self, now: Now, start: &SnapshotMeta) {
        if !self.settings.witness {
            self.counters.hostile += 1;
            return;
        }
        if self.durability.is_installing() {
            // An installation is in progress, and is acknowledged when it completes.
            return;
        }
        self.install(now, start.clone());
    }

    /// A witness has nothing to apply, so it purges its committed entries once they would fill one message.
    #[inline(never)]
    pub(super) fn compact_as_witness(&mut self) {
        self.applied = self.announced;
        if self.applied.0 - self.log.start().index.0 >= self.settings.limits.append_entries {
            self.purge_to(self.applied);
        }
    }
}
