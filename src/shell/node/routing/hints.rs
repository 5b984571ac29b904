//! Where a request for a group goes.
//!
//! Everything here is a hint: the partition map says who holds replicas, the driver's hints say who
//! leads the groups this node takes part in, and answers of other nodes say it for the rest. A
//! wrong hint costs a hop, never correctness: only the group's leader can commit.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index, PeerId};
use kotoba_placement::{MetaState, PartitionId, PeerIdExt as _, health::Sickness};
use kotoba_rpc::error::ClusterError;

use crate::handle::{GroupHint, NodeHandle, Shared};

/// Where to send a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// This node leads the group.
    Here,
    /// That node leads it, or may know who does.
    Peer(PeerId),
    /// Nobody is known to lead: an election is under way.
    Nobody,
}

/// Who leads what, as far as this node knows.
#[derive(Debug)]
pub struct Routing {
    pub(crate) handle: NodeHandle,
    /// Leaders of groups this node has no replica of, learnt from answers.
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

    /// This node's replica of the group, while it is in service. One that is not, or has not received its
    /// state yet, counts for nothing: its requests go to other nodes, as if it were not there.
    fn own(&self, group: GroupId) -> Option<Arc<GroupHint>> {
        self.handle.hint(group).filter(|hint| hint.fault().is_none() && hint.applied() > Index::ZERO)
    }

    /// Whether this node holds a replica of the group that is in service.
    pub fn is_here(&self, group: GroupId) -> bool {
        self.own(group).is_some()
    }

    /// Whether the group goes on without the replica here, whose disk is full, hung or slow.
    pub(crate) fn is_stalled(&self, group: GroupId) -> bool {
        (self.is_disk_slow() && !self.leads(group) && !self.replicas(group).is_empty())
            || (self.is_disk_full() && self.is_led_elsewhere(group))
    }

    fn is_disk_slow(&self) -> bool {
        let shared = self.shared();
        matches!(shared.health.borrow().sick.get(&shared.peer), Some(Sickness::SlowDisk | Sickness::HungDisk))
    }

    /// This node's replica, if it can tell who leads. One that cannot write answers no leader, which then hibernates without it.
    fn informed(&self, group: GroupId) -> Option<Arc<GroupHint>> {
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

    /// How much of the group's log this node has applied, where it has a replica.
    pub fn applied(&self, group: GroupId) -> Option<Index> {
        Some(self.handle.hint(group)?.applied())
    }

    /// Why this node's replica of the group is out of service, where it is.
    pub fn fault(&self, group: GroupId) -> Option<ClusterError> {
        Some(self.handle.hint(group)?.fault()?.error(group))
    }

    /// Why nobody can answer for the group: this node's replica is out of service, and no other node
    /// has one. Waiting would not help.
    pub(crate) fn dead_end(&self, group: GroupId) -> Option<ClusterError> {
        self.fault(group).filter(|_| self.replicas(group).is_empty())
    }

    /// Whether this node believes to lead the group.
    pub fn leads(&self, group: GroupId) -> bool {
        self.own(group).is_some_and(|hint| hint.leads())
    }

    /// The node believed to lead the group.
    pub fn leader(&self, group: GroupId) -> Option<PeerId> {
        match self.informed(group) {
            Some(hint) if hint.leads() => Some(self.shared().peer),
            Some(hint) => hint.leader(),
            None => self.heard_of(group),
        }
    }

    /// The leader of a group whose state is not here. A witness follows it all the same.
    fn heard_of(&self, group: GroupId) -> Option<PeerId> {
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
        if let Some(hint) = self.informed(group) {
            return match hint.leader() {
                _ if hint.leads() => Route::Here,
                // The hint's two halves are read apart: a leader that is this node but does not
                // lead has just stepped down.
                Some(peer) if peer != own => Route::Peer(peer),
                Some(_) | None => Route::Nobody,
            };
        }
        let heard_of = self.heard_of(group);
        let is_silent = |peer: &PeerId| self.shared().health.borrow().silent.contains(peer);
        // Every second attempt distrusts what was learnt: the node may be gone.
        if let (Some(peer), 0) = (heard_of.filter(|peer| !is_silent(peer)), attempt % 2) {
            return Route::Peer(peer);
        }
        let mut others = self.replicas(group);
        if !others.iter().all(is_silent) {
            others.retain(|peer| !is_silent(peer));
        }
        others.sort_by_key(|peer| !self.shared().health.borrow().is_fit(*peer));
        // Where every second attempt is taken, the rest must still reach all replicas.
        let turn = if heard_of.is_some_and(|peer| !is_silent(&peer)) { attempt / 2 } else { attempt };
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

    /// Remembers what another node said about the leader of a group.
    pub fn learn(&self, group: GroupId, leader_address: &str) {
        if leader_address.is_empty() || self.informed(group).is_some() {
            return;
        }
        let meta = self.meta();
        let peer = meta.active().find(|(_, member)| member.address == leader_address).map(|(peer, _)| peer);
        if let Some(peer) = peer {
            self.learnt().insert(group, peer);
        }
    }

    /// Remembers a node that answered as the leader of a group.
    pub fn trust(&self, group: GroupId, peer: PeerId) {
        if self.informed(group).is_none() {
            self.learnt().insert(group, peer);
        }
    }

    /// A node did not answer as the leader of a group, to a caller that makes only first attempts: guesses the next replica.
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

    /// Forgets a leader that did not answer as one.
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

    /// `HOST:PORT` of the node believed to lead the group; empty where nobody is.
    pub fn leader_address(&self, group: GroupId) -> String {
        self.leader(group).and_then(|peer| self.address(peer)).unwrap_or_default()
    }

    /// The group's term as this node knows it; 0 where it has no replica.
    pub fn term(&self, group: GroupId) -> u64 {
        self.handle.hint(group).map_or(0, |hint| hint.term().0)
    }

    /// Every partition of the cluster.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.meta().map.partition_count).map(PartitionId)
    }

    fn learnt(&self) -> std::sync::MutexGuard<'_, BTreeMap<GroupId, PeerId>> {
        self.learnt.lock().expect("no holder of this lock panics")
    }
}
