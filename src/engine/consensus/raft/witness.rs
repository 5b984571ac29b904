//! Witnesses: voters that hold which entries there are, and not what is in them (Pâris, *Voting with Witnesses*, 1986).
//!
//! A witness helps to form a majority at the price of a few bytes an entry: for a small third site, say. It never
//! leads and never serves, and it has no state machine. It cannot hand on what it vouches for, so it is told of an
//! entry only when two *full* replicas hold that. Two things follow:
//!
//! - Every majority that holds an entry has two full replicas in it: what is committed survives the loss of any one
//!   disk.
//! - No log of a witness ends behind those of all full replicas that are left when one is lost. Otherwise it would have
//!   to refuse them its vote, and could not lead itself.
//!
//! So a group with witnesses needs three full replicas: one may be lost and replaced. With two and a witness it
//! must accept a [lone copy](super::Configuration::lone_copy): where no other full replica has taken an entry for
//! an election time-out, while a majority answers, the leader alone is enough. If it is lost before another has
//! caught up, the group is stuck until it is back, and what it alone held is lost with its disk.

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

/// How far a leader tells its witnesses.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Witnessed {
    /// The last entry they may be told of.
    pub(super) to: Index,
    /// The last entry that another full replica holds as well.
    pub(super) copied: Index,
    /// Since when none has taken any of the entries behind that.
    pub(super) waiting: Option<Instant>,
    /// No other full replica keeps up, and the group accepts that.
    pub(super) alone: bool,
}

impl Leader {
    /// The last entry that witnesses may be told of.
    pub(super) fn witnessed_to(&self) -> Index {
        self.witnessed.as_ref().map_or(Index::ZERO, |witnessed| witnessed.to)
    }
}

/// Full replicas that hold an entry before a witness hears of it.
const COPIES: usize = 2;

impl Replica {
    /// How much of what a majority holds is on as many full replicas as the group wants. What witnesses were told while it
    /// accepted a lone copy does not count when it does not any more.
    pub(super) fn copied_of(&self, leader: &Leader, agreed: Index) -> Index {
        let configuration = self.configuration();
        if configuration.witnesses.is_empty() || configuration.lone_copy {
            return agreed;
        }
        let copied = quorum::copied(configuration, COPIES, |voter| self.held_by(leader, voter));
        copied.map_or(agreed, |copied| agreed.min(copied))
    }

    /// Tells witnesses of what others hold by now.
    #[inline(always)]
    pub(super) fn tell_witnesses(&mut self, now: Now) {
        if !self.configuration().witnesses.is_empty() {
            self.tell_what_is_copied(now);
        }
    }

    #[inline(never)]
    fn tell_what_is_copied(&mut self, now: Now) {
        // Where witnesses only learn yet, what is committed is safe without them.
        let (durable, commit, last) = (self.durability.durable(), self.commit, self.log.last().index);
        let Role::Leader(leader) = &self.role else { return };
        let held_by = |voter| self.held_by(leader, voter);
        let held_by_full = |copies| quorum::copied(self.configuration(), copies, held_by).unwrap_or(commit);
        let (copied, lone) = (held_by_full(COPIES), held_by_full(1));
        let accepted = self.configuration().lone_copy;
        let Some(leader) = self.leader_mut() else { return };
        let witnessed = leader.witnessed.get_or_insert_default();
        // Until another one has caught up.
        witnessed.alone &= accepted && (copied <= witnessed.copied || copied < commit);
        witnessed.waiting = match witnessed.waiting {
            _ if copied >= durable => None,
            Some(since) if copied <= witnessed.copied => Some(since),
            Some(_) | None => Some(now.monotonic),
        };
        witnessed.copied = copied;
        witnessed.to = match witnessed.alone {
            _ if mutant!(WitnessAheadOfFollowers) => last,
            true => lone,
            false => copied,
        };
        let mut at = 0;
        while let Some((follower, progress)) = self.leader_mut().and_then(|leader| leader.followers.get(at)) {
            let (follower, witness) = (*follower, progress.witness);
            if witness {
                self.replicate_to(now, follower);
            }
            at += 1;
        }
    }

    /// Goes on with the only copy, where the group accepts that and a majority answers while nobody else takes
    /// anything.
    pub(super) fn consider_lone_copy(&mut self, now: Now) {
        let Role::Leader(leader) = &self.role else { return };
        let waiting = leader.witnessed.as_ref().and_then(|witnessed| witnessed.waiting);
        let Some(since) = waiting.filter(|_| self.configuration().lone_copy) else { return };
        let election = self.settings.timing.election;
        let answered = self.majority_heard(leader, now) > since + election / 2;
        if now.monotonic.since(since) >= election && answered {
            if let Some(witnessed) = self.leader_mut().and_then(|leader| leader.witnessed.as_mut()) {
                witnessed.alone = true;
            }
            self.tell_witnesses(now);
        }
    }

    /// Tells a witness that is behind the purged log where that begins.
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

    /// The leader's log begins behind the end of this one.
    pub(super) fn on_log_start(&mut self, now: Now, start: &SnapshotMeta) {
        if !self.settings.witness {
            self.counters.hostile += 1;
            return;
        }
        if self.durability.is_installing() {
            // It is being written down, and acknowledged then.
            return;
        }
        self.install(now, start.clone());
    }

    /// A witness has nothing to apply, and keeps of what is committed no more than one message holds.
    pub(super) fn forget_as_witness(&mut self) {
        self.applied = self.announced;
        if self.applied.0 - self.log.start().index.0 >= self.settings.limits.append_entries {
            self.forget_to(self.applied);
        }
    }
}
