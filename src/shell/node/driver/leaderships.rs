//! Leader balancing. Each group has a [preferred leader](preferred_leaders) among the nodes that do not
//! [delay elections](kotoba_rpc::types::RaftTuning::election_delay). Once the cluster has been stable for a while after a node joined,
//! returned or recovered, other leaders transfer their groups to it, one at a time. A [workload](super::workload) overrides that choice.

use std::{collections::BTreeMap, time::Duration};

use kotoba_consensus::raft::{GroupId, Input, PeerId, ReplicaId, RoleKind, TransferOutcome};
use kotoba_placement::{ReplicaPlace, balance::preferred_leaders, database::LayoutId};
use tokio::time::Instant;

use super::{Driver, workload::Workload};

/// How long the cluster must be stable, in election timeouts: half a minute with the default settings.
const STABLE_ELECTIONS: u32 = 50;

/// A workload is sampled in this many windows per [`STABLE_ELECTIONS`], so a new leader completes one before it may be moved.
const WORKLOAD_WINDOWS: u32 = 3;

/// Transfers per round for groups of non-default databases, of which there may be thousands.
const DATABASE_TRANSFERS: usize = 16;

/// Tracks how long peers and leaderships have been stable.
#[derive(Debug, Default)]
pub(super) struct Leaderships {
    /// Since when each node has been connected and fit without a break.
    connected: BTreeMap<PeerId, Instant>,
    /// Since when this node has led each group.
    led: BTreeMap<GroupId, Instant>,
    /// No transfer starts before this time, because the last one failed.
    pause: Option<Instant>,
    preferred: BTreeMap<GroupId, PeerId>,
    /// The map's epoch, the feature level and the nodes with an election delay, from which `preferred` was computed.
    basis: (u64, Vec<PeerId>),
    /// By control group: the database's only partition, and its workload since this node has led both.
    workloads: BTreeMap<GroupId, (GroupId, Workload)>,
}

impl Leaderships {
    /// Whether a group may need a transfer.
    pub(super) fn watches(&self, group: GroupId) -> bool {
        self.led.contains_key(&group)
    }

    /// Records the currently connected peers and led groups.
    fn observe(&mut self, now: Instant, connected: &[PeerId], led: &[GroupId]) {
        track(&mut self.connected, now, connected);
        track(&mut self.led, now, led);
    }

    /// Whether the peer and the leadership have been stable for long enough to transfer the group.
    fn is_stable(&self, now: Instant, stable: Duration, group: GroupId, peer: PeerId) -> bool {
        let lasts = |since: Option<&Instant>| since.is_some_and(|since| now.duration_since(*since) >= stable);
        lasts(self.connected.get(&peer)) && lasts(self.led.get(&group))
    }
}

/// Drops the absent keys, and records when new ones first appeared. `present` is sorted, because there may be thousands.
fn track<K: Copy + Ord>(since: &mut BTreeMap<K, Instant>, now: Instant, present: &[K]) {
    since.retain(|key, _| present.binary_search(key).is_ok());
    for &key in present {
        since.entry(key).or_insert(now);
    }
}

impl<V: Send + 'static> Driver<V> {
    /// Counts a proposal toward its database's workload, if it belongs to a commit or an import.
    pub(super) fn count_commit(&mut self, group: GroupId, entry: &[u8], coordinator: PeerId) {
        let Some(state) = self.groups.get(&group).filter(|state| state.layout.partitions == 1) else {
            return;
        };
        let control = state.layout.group(GroupId::META);
        let leads_both =
            state.hint.leads() && self.groups.get(&control).is_some_and(|state| state.hint.leads());
        if leads_both && kotoba_graph::is_coordinated(entry) {
            let (now, window) = (Instant::now(), self.stable_time() / WORKLOAD_WINDOWS);
            let (partition, workload) =
                self.leaderships.workloads.entry(control).or_insert_with(|| (group, Workload::new(now)));
            *partition = group;
            workload.count(now, window, self.shared.peer, coordinator);
        }
    }

    /// The node that the workload wants to lead a group. It must be able to lead both the partition and the oracle.
    fn workload_leader(&self, group: GroupId, now: Instant) -> Option<PeerId> {
        let control = self.groups.get(&group)?.layout.group(GroupId::META);
        let (partition, workload) = self.leaderships.workloads.get(&control)?;
        let peer = workload.leader(now).filter(|peer| !self.has_election_delay(*peer))?;
        let qualifies = |group: &GroupId| match peer == self.shared.peer {
            true => self.groups.get(group).is_some_and(|state| state.hint.leads()),
            false => {
                self.meta.map.group(*group).is_some_and(|it| it.data_voters().any(|place| place.peer == peer))
            }
        };
        let both = [control, *partition];
        (both.contains(&group) && both.iter().all(qualifies)).then_some(peer)
    }

    fn preferred_leader(&self, group: GroupId, now: Instant) -> Option<PeerId> {
        self.workload_leader(group, now).or_else(|| self.leaderships.preferred.get(&group).copied())
    }

    /// Transfers a few of the groups that another node should lead.
    pub(super) fn spread_leaderships(&mut self, groups: &[GroupId]) {
        let now = Instant::now();
        self.update_preferred_leaders();
        let window = self.stable_time() / WORKLOAD_WINDOWS;
        self.leaderships.workloads.retain(|_, (_, workload)| !workload.is_stale(now, window));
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
            LayoutId::of(*group).is_genesis() || self.preferred_leader(*group, now) != Some(self.shared.peer)
        };
        let led: Vec<GroupId> = groups.iter().copied().filter(leads).filter(may_move).collect();
        self.leaderships.observe(now, &connected, &led);
        if self.leaderships.pause.is_some_and(|until| now < until) {
            return;
        }
        let stable = self.stable_time();
        let of = |is_default| {
            let groups = led.iter().filter(move |group| LayoutId::of(**group).is_genesis() == is_default);
            groups.filter_map(|group| Some((*group, self.transfer_target(*group, now, stable)?)))
        };
        for (group, to) in Vec::from_iter(of(true).take(1).chain(of(false).take(DATABASE_TRANSFERS))) {
            tracing::info!(%group, %to, "transferring leadership to the preferred leader");
            self.step_group(group, Input::TransferLeadership(Some(to)));
            let begins = self
                .replicas
                .node()
                .replica(group)
                .is_some_and(|replica| replica.leadership_transfer_target().is_some());
            if !begins {
                self.leaderships.pause = Some(now + stable);
            }
        }
    }

    fn update_preferred_leaders(&mut self) {
        let delayed =
            self.meta.active().map(|(peer, _)| peer).filter(|peer| self.has_election_delay(*peer)).collect();
        let basis: (_, Vec<_>) = (self.meta.map.epoch, delayed);
        if self.leaderships.basis != basis {
            self.leaderships.preferred =
                preferred_leaders(&self.meta.map, &self.shared.directory(), |peer| !basis.1.contains(&peer));
            self.leaderships.basis = basis;
        }
    }

    fn stable_time(&self) -> Duration {
        self.settings.replica.election() * STABLE_ELECTIONS
    }

    /// The preferred leader of a locally led group, if it is ready to take over.
    fn transfer_target(&self, group: GroupId, now: Instant, stable: Duration) -> Option<ReplicaId> {
        let descriptor = self.meta.map.group(group).filter(|descriptor| descriptor.is_settled())?;
        // A node of low priority does not wait for an unfit one to recover.
        let is_skipped =
            |peer| self.settings.replica.has_election_delay() && !self.shared.health.borrow().is_fit(peer);
        let willing = |place: &&ReplicaPlace| !self.has_election_delay(place.peer) && !is_skipped(place.peer);
        let preferred = self.preferred_leader(group, now);
        let preferred = descriptor.data_voters().filter(|place| Some(place.peer) == preferred);
        let first = preferred.chain(descriptor.data_voters()).find(willing);
        let first = first.or_else(|| descriptor.data_voters().next())?;
        if first.peer == self.shared.peer {
            return None;
        }
        let replica = self.replicas.node().replica(group)?;
        let ready = replica.has_caught_up(first.replica)
            && replica.leadership_transfer_target().is_none()
            && self.leaderships.is_stable(now, stable, group, first.peer);
        ready.then_some(first.replica)
    }

    fn has_election_delay(&self, peer: PeerId) -> bool {
        if peer == self.shared.peer {
            self.settings.replica.has_election_delay()
        } else {
            self.peers.has_election_delay(peer)
        }
    }

    /// Pauses balancing after a transfer has timed out.
    pub(super) fn note_transfer(&mut self, outcome: TransferOutcome) {
        if outcome == TransferOutcome::TimedOut {
            self.leaderships.pause = Some(Instant::now() + self.stable_time());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_interruption_restarts_the_stable_period() {
        let (begin, stable) = (Instant::now(), Duration::from_secs(30));
        let after = |seconds| begin + Duration::from_secs(seconds);
        let (group, peer, other) = (GroupId(1), PeerId(2), PeerId(3));
        let mut leaderships = Leaderships::default();
        leaderships.observe(begin, &[peer, other], &[group]);
        leaderships.observe(after(10), &[peer], &[group]);
        leaderships.observe(after(20), &[peer, other], &[group]);
        assert!(!leaderships.is_stable(after(29), stable, group, peer), "too soon");
        assert!(leaderships.is_stable(after(30), stable, group, peer));
        assert!(!leaderships.is_stable(after(49), stable, group, other), "it was away");
        assert!(leaderships.is_stable(after(50), stable, group, other));
        leaderships.observe(after(60), &[peer, other], &[]);
        leaderships.observe(after(61), &[peer, other], &[group]);
        assert!(!leaderships.is_stable(after(62), stable, group, peer), "another led meanwhile");
    }
}
