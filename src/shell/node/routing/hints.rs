//! Leader hints, which decide where a group's requests are sent.
//!
//! The partition map lists the replicas. The driver's hints name the leaders of local groups, and other nodes' responses those of the rest.
//! A wrong hint costs a hop, never correctness: only the group's leader can commit.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index, PeerId};
use kotoba_placement::{MetaState, PartitionId, PeerIdExt as _, health::Sickness};
use kotoba_rpc::error::ClusterError;
use kotoba_runtime::MutexExt as _;

use crate::handle::{GroupHint, NodeHandle, Shared};

/// Where to send a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// This node leads the group.
    Here,
    /// That node leads it, or may know who does.
    Peer(PeerId),
    /// No leader is known: an election is in progress.
    Nobody,
}

/// This node's view of the groups' leaders.
#[derive(Debug)]
pub struct Routing {
    pub(crate) handle: NodeHandle,
    /// The leaders of groups without a local replica, learnt from responses.
    learnt: Mutex<BTreeMap<GroupId, PeerId>>,
}

impl Routing {
    pub(crate) fn new(handle: NodeHandle) -> Self {
        Self { handle, learnt: Mutex::default() }
    }

    fn shared(&self) -> &Shared {
        &self.handle.shared
    }

    pub fn meta(&self) -> Arc<MetaState> {
        self.handle.meta()
    }

    /// The cluster's feature level.
    pub fn level(&self) -> FeatureLevel {
        self.handle.shared.level()
    }

    /// The database's registers.
    pub fn registers(&self) -> Arc<kotoba_placement::Registers> {
        self.handle.database.registers()
    }

    /// The local replica of the group, if it is in service and has received its state. Otherwise requests are routed as if there were none.
    fn own(&self, group: GroupId) -> Option<Arc<GroupHint>> {
        self.handle.hint(group).filter(|hint| hint.fault().is_none() && hint.applied() > Index::ZERO)
    }

    /// Whether this node holds a replica of the group that is in service.
    pub fn is_here(&self, group: GroupId) -> bool {
        self.own(group).is_some()
    }

    /// Whether the group continues without the local replica, whose disk is full, hung or slow.
    pub(crate) fn is_stalled(&self, group: GroupId) -> bool {
        (self.is_disk_slow() && !self.leads(group) && !self.replicas(group).is_empty())
            || (self.is_disk_full() && self.is_led_elsewhere(group))
    }

    fn is_disk_slow(&self) -> bool {
        let shared = self.shared();
        matches!(shared.health.borrow().sick.get(&shared.peer), Some(Sickness::SlowDisk | Sickness::HungDisk))
    }

    /// The local replica, if its leader hint is usable. One that cannot write does not respond to its leader, which then hibernates without
    /// it.
    fn usable_hint(&self, group: GroupId) -> Option<Arc<GroupHint>> {
        self.own(group)
            .filter(|hint| hint.leader().is_some() || !(self.is_disk_slow() || self.is_disk_full()))
    }

    pub(crate) fn is_disk_full(&self) -> bool {
        self.shared().disks.is_stopped()
    }

    /// Whether this node has a replica of the group that is worth waiting for.
    pub fn keeps_up(&self, group: GroupId) -> bool {
        self.is_here(group) && !self.is_stalled(group)
    }

    /// The applied index of the local replica, if there is one.
    pub fn applied(&self, group: GroupId) -> Option<Index> {
        Some(self.handle.hint(group)?.applied())
    }

    /// Why the local replica of the group is out of service, if it is.
    pub fn fault(&self, group: GroupId) -> Option<ClusterError> {
        Some(self.handle.hint(group)?.fault()?.error(group))
    }

    /// The error if the group's only replica is local and out of service, so that retrying cannot help.
    pub(crate) fn permanent_failure(&self, group: GroupId) -> Option<ClusterError> {
        self.fault(group).filter(|_| self.replicas(group).is_empty())
    }

    /// Whether this node believes that it leads the group.
    pub fn leads(&self, group: GroupId) -> bool {
        self.own(group).is_some_and(|hint| hint.leads())
    }

    /// The node believed to lead the group.
    pub fn leader(&self, group: GroupId) -> Option<PeerId> {
        match self.usable_hint(group) {
            Some(hint) if hint.leads() => Some(self.shared().peer),
            Some(hint) => hint.leader(),
            None => self.remote_leader(group),
        }
    }

    /// The leader of a group whose state is not here. A local witness still knows it.
    fn remote_leader(&self, group: GroupId) -> Option<PeerId> {
        let witness = self.shared().peer.is_witness_of(group).then(|| self.handle.hint(group)?.leader());
        witness.flatten().or_else(|| self.learnt().get(&group).copied())
    }

    /// Whether another node is believed to lead a group.
    pub(crate) fn is_led_elsewhere(&self, group: GroupId) -> bool {
        self.leader(group).is_some_and(|leader| leader != self.shared().peer)
    }

    /// Where to send the given attempt (counted from 0) of a request.
    pub fn route(&self, group: GroupId, attempt: u32) -> Route {
        let own = self.shared().peer;
        if let Some(hint) = self.usable_hint(group) {
            return match hint.leader() {
                _ if hint.leads() => Route::Here,
                // The hint's leader and role are read separately. If it names this node without the role, the node has just stepped down.
                Some(peer) if peer != own => Route::Peer(peer),
                Some(_) | None => Route::Nobody,
            };
        }
        let remote_leader = self.remote_leader(group);
        let is_silent = |peer: &PeerId| self.shared().health.borrow().silent.contains(peer);
        // Every second attempt distrusts what was learnt: the node may be gone.
        if let (Some(peer), 0) = (remote_leader.filter(|peer| !is_silent(peer)), attempt % 2) {
            return Route::Peer(peer);
        }
        let mut others = self.replicas(group);
        if !others.iter().all(is_silent) {
            others.retain(|peer| !is_silent(peer));
        }
        others.sort_by_key(|peer| !self.shared().health.borrow().is_fit(*peer));
        // If the hint takes every second attempt, the rest must still reach all replicas.
        let turn = if remote_leader.is_some_and(|peer| !is_silent(&peer)) { attempt / 2 } else { attempt };
        match others.len() {
            0 => Route::Nobody,
            count => Route::Peer(others[turn as usize % count]),
        }
    }

    /// The other nodes that vote in the group and hold its state, in the ring's order.
    pub fn replicas(&self, group: GroupId) -> Vec<PeerId> {
        let own = self.shared().peer;
        let meta = self.meta();
        let Some(descriptor) = meta.map.group(group) else { return Vec::new() };
        descriptor
            .replicas
            .iter()
            .map(|place| place.peer)
            .filter(|&peer| peer != own && !peer.is_witness_of(group))
            .collect()
    }

    /// Records a leader hint from another node.
    pub fn learn(&self, group: GroupId, leader_address: &str) {
        if leader_address.is_empty() || self.usable_hint(group).is_some() {
            return;
        }
        let meta = self.meta();
        let peer = meta.active().find(|(_, member)| member.address == leader_address).map(|(peer, _)| peer);
        if let Some(peer) = peer {
            self.learnt().insert(group, peer);
        }
    }

    /// Records a node that responded as the leader of a group.
    pub fn trust(&self, group: GroupId, peer: PeerId) {
        if self.usable_hint(group).is_none() {
            self.learnt().insert(group, peer);
        }
    }

    /// Guesses the next replica after a node has refused as non-leader. It is for callers that make only first attempts.
    pub fn try_next(&self, group: GroupId, refused: PeerId) {
        if self.route(group, 0) != Route::Peer(refused) {
            return;
        }
        let mut others = self.replicas(group);
        let behind = others.iter().position(|peer| *peer == refused).map_or(0, |at| at + 1);
        others.rotate_left(behind);
        if let Some(&next) = others.iter().find(|peer| self.shared().health.borrow().is_fit(**peer)) {
            self.trust(group, next);
        }
    }

    /// Drops the hint for a node that did not respond as the leader.
    pub fn distrust(&self, group: GroupId, peer: PeerId) {
        let mut learnt = self.learnt();
        if learnt.get(&group) == Some(&peer) {
            learnt.remove(&group);
        }
    }

    /// `HOST:PORT` of a member, replaced ones included.
    pub fn address(&self, peer: PeerId) -> Option<String> {
        self.meta().members.get(&peer).map(|member| member.address.clone())
    }

    /// `HOST:PORT` of the group's presumed leader; empty if there is none.
    pub fn leader_address(&self, group: GroupId) -> String {
        self.leader(group).and_then(|peer| self.address(peer)).unwrap_or_default()
    }

    /// The group's term as this node knows it; 0 without a local replica.
    pub fn term(&self, group: GroupId) -> u64 {
        self.handle.hint(group).map_or(0, |hint| hint.term().0)
    }

    /// Every partition of the cluster.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.meta().map.partition_count).map(PartitionId)
    }

    fn learnt(&self) -> std::sync::MutexGuard<'_, BTreeMap<GroupId, PeerId>> {
        self.learnt.locked()
    }
}
