//! Spreading leaderships. Each group has a [preferred leader](preferred_leaders) among the nodes that do not
//! [delay elections](kotoba_rpc::types::RaftTuning::election_delay). Whoever leads in its place hands over, one group after the other,
//! when the cluster has been quiet for a while. That is so after a node came, came back or recovered.

use std::{collections::BTreeMap, time::Duration};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Input, PeerId, ReplicaId, RoleKind, TransferOutcome};
use kotoba_placement::{ReplicaPlace, balance::preferred_leaders, database::LayoutId};
use tokio::time::Instant;

use super::Driver;

/// How long all must have been quiet, in election time-outs: half a minute with the default settings.
const QUIET_ELECTIONS: u32 = 50;

/// Groups of further databases that are handed over in one round. There may be thousands.
const DATABASE_TRANSFERS: usize = 16;

/// What this node knows of the quiet.
#[derive(Debug, Default)]
pub(super) struct Leaderships {
    /// Since when each node has been connected and fit without a break.
    connected: BTreeMap<PeerId, Instant>,
    /// Since when this node has led each group.
    led: BTreeMap<GroupId, Instant>,
    /// Nothing is handed over before: the last attempt came to nothing.
    pause: Option<Instant>,
    preferred: BTreeMap<GroupId, PeerId>,
    /// The map's epoch, the feature level and the hesitant nodes from which `preferred` was computed.
    basis: (u64, FeatureLevel, Vec<PeerId>),
}

impl Leaderships {
    /// Whether a group may have to be handed over.
    pub(super) fn watches(&self, group: GroupId) -> bool {
        self.led.contains_key(&group)
    }

    /// Notes who is connected and what is led now.
    fn look(&mut self, now: Instant, connected: &[PeerId], led: &[GroupId]) {
        keep(&mut self.connected, now, connected);
        keep(&mut self.led, now, led);
    }

    /// Whether this node may hand the group over to that one.
    fn is_quiet(&self, now: Instant, quiet: Duration, group: GroupId, peer: PeerId) -> bool {
        let lasts = |since: Option<&Instant>| since.is_some_and(|since| now.duration_since(*since) >= quiet);
        lasts(self.connected.get(&peer)) && lasts(self.led.get(&group))
    }
}

/// Forgets what is not there any more, and notes since when the rest is. There may be thousands: they come in order.
fn keep<K: Copy + Ord>(since: &mut BTreeMap<K, Instant>, now: Instant, there: &[K]) {
    since.retain(|key, _| there.binary_search(key).is_ok());
    for &key in there {
        since.entry(key).or_insert(now);
    }
}

impl<V: Send + 'static> Driver<V> {
    /// Hands over a few of the groups that another node should lead.
    pub(super) fn spread_leaderships(&mut self, groups: &[GroupId]) {
        let now = Instant::now();
        self.update_preferred_leaders();
        let peers = self.meta.active().map(|(peer, _)| peer);
        let is_fit =
            |peer: &PeerId| self.peers.is_connected(*peer) && self.shared.health.borrow().is_fit(*peer);
        let connected: Vec<PeerId> = peers.filter(is_fit).collect();
        let leads = |group: &GroupId| {
            self.replicas
                .node()
                .replica(*group)
                .is_some_and(|replica| replica.role().role == RoleKind::Leader)
        };
        let may_move = |group: &GroupId| {
            LayoutId::of(*group).is_genesis()
                || self.leaderships.preferred.get(group) != Some(&self.shared.peer)
        };
        let led: Vec<GroupId> = groups.iter().copied().filter(leads).filter(may_move).collect();
        self.leaderships.look(now, &connected, &led);
        if self.leaderships.pause.is_some_and(|until| now < until) {
            return;
        }
        let quiet = self.quiet_time();
        let of = |is_default| {
            let groups = led.iter().filter(move |group| LayoutId::of(**group).is_genesis() == is_default);
            groups.filter_map(|group| Some((*group, self.rightful_leader(*group, now, quiet)?)))
        };
        for (group, to) in Vec::from_iter(of(true).take(1).chain(of(false).take(DATABASE_TRANSFERS))) {
            tracing::info!(%group, %to, "handing leadership over to the one who should have it");
            self.step_group(group, Input::TransferLeadership(Some(to)));
            let begins = self
                .replicas
                .node()
                .replica(group)
                .is_some_and(|replica| replica.handing_over_to().is_some());
            if !begins {
                self.leaderships.pause = Some(now + quiet);
            }
        }
    }

    fn update_preferred_leaders(&mut self) {
        let hesitant =
            self.meta.active().map(|(peer, _)| peer).filter(|peer| self.has_election_delay(*peer)).collect();
        let basis: (_, _, Vec<_>) = (self.meta.map.epoch, self.shared.level(), hesitant);
        if self.leaderships.basis != basis {
            self.leaderships.preferred = preferred_leaders(
                &self.meta.map,
                &self.shared.directory(),
                |peer| !basis.2.contains(&peer),
                basis.1,
            );
            self.leaderships.basis = basis;
        }
    }

    fn quiet_time(&self) -> Duration {
        self.settings.replica.election() * QUIET_ELECTIONS
    }

    /// The replica that should lead a group that this node leads, where it could begin now.
    fn rightful_leader(&self, group: GroupId, now: Instant, quiet: Duration) -> Option<ReplicaId> {
        let descriptor = self.meta.map.group(group).filter(|descriptor| descriptor.is_settled())?;
        // A node of low priority does not wait for an unfit one to recover.
        let is_skipped =
            |peer| self.settings.replica.has_election_delay() && !self.shared.health.borrow().is_fit(peer);
        let willing = |place: &&ReplicaPlace| !self.has_election_delay(place.peer) && !is_skipped(place.peer);
        let preferred = self.leaderships.preferred.get(&group);
        let preferred = descriptor.data_voters().filter(|place| Some(&place.peer) == preferred);
        let first = preferred.chain(descriptor.data_voters()).find(willing);
        let first = first.or_else(|| descriptor.data_voters().next())?;
        if first.peer == self.shared.peer {
            return None;
        }
        let replica = self.replicas.node().replica(group)?;
        let ready = replica.has_caught_up(first.replica)
            && replica.handing_over_to().is_none()
            && self.leaderships.is_quiet(now, quiet, group, first.peer);
        ready.then_some(first.replica)
    }

    fn has_election_delay(&self, peer: PeerId) -> bool {
        if peer == self.shared.peer {
            self.settings.replica.has_election_delay()
        } else {
            self.peers.has_election_delay(peer)
        }
    }

    /// Leadership was not taken over: whoever should have it is left alone for a while.
    pub(super) fn note_transfer(&mut self, outcome: TransferOutcome) {
        if outcome == TransferOutcome::TimedOut {
            self.leaderships.pause = Some(Instant::now() + self.quiet_time());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_break_begins_the_quiet_anew() {
        let (begin, quiet) = (Instant::now(), Duration::from_secs(30));
        let after = |seconds| begin + Duration::from_secs(seconds);
        let (group, peer, other) = (GroupId(1), PeerId(2), PeerId(3));
        let mut leaderships = Leaderships::default();
        leaderships.look(begin, &[peer, other], &[group]);
        leaderships.look(after(10), &[peer], &[group]);
        leaderships.look(after(20), &[peer, other], &[group]);
        assert!(!leaderships.is_quiet(after(29), quiet, group, peer), "too soon");
        assert!(leaderships.is_quiet(after(30), quiet, group, peer));
        assert!(!leaderships.is_quiet(after(49), quiet, group, other), "it was away");
        assert!(leaderships.is_quiet(after(50), quiet, group, other));
        leaderships.look(after(60), &[peer, other], &[]);
        leaderships.look(after(61), &[peer, other], &[group]);
        assert!(!leaderships.is_quiet(after(62), quiet, group, peer), "another led meanwhile");
    }
}
