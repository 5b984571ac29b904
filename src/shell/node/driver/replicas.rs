//! Creates replicas when the map assigns them to this node, and removes them once their group has dropped them.

use std::sync::Arc;

use kotoba_base::InsertAll as _;
use kotoba_consensus::{
    multiraft::Routes,
    raft::{GroupId, ReplicaId, Restored},
};
use kotoba_placement::{MetaState, database::LayoutId};
use kotoba_rpc::error::ErrorCode;
use kotoba_runtime::RwLockExt as _;

use super::{Driver, HeldGroup, founding::first_state, groups::GroupState};
use crate::{
    driver::watcher,
    handle::{layout::LayoutState, status::GroupFault},
};

impl<V: Send + 'static> Driver<V> {
    /// Adopts a new meta state: updates the routes, and creates and removes replicas to match the map.
    pub(super) fn adopt_meta(&mut self, meta: &Arc<MetaState>) {
        let before = std::mem::replace(&mut self.meta, Arc::clone(meta));
        self.moves.follow(meta);
        self.peers.set_members_of(meta, self.shared.level());
        for descriptor in meta.map.groups.iter().filter(|now| before.map.group(now.group) != Some(now)) {
            self.replicas.set_routes(descriptor.group, routes_of(meta, descriptor.group));
        }
        if meta.role_of(self.shared.peer).is_some() {
            let is_gone = |(group, state): &(&GroupId, &GroupState)| self.wanted(**group) != Some(state.id);
            let gone: Vec<GroupId> = self.groups.iter().filter(is_gone).map(|(&group, _)| group).collect();
            gone.into_iter().for_each(|group| self.end_replica(group));
        }
        self.begin_replicas();
        self.find_leaders();
    }

    /// The replica that the map places on this node.
    pub(super) fn wanted(&self, group: GroupId) -> Option<ReplicaId> {
        self.meta.map.group(group)?.hosted_at(self.shared.peer)
    }

    /// Starts the replicas that the map places on this node, unless they are running.
    pub(super) fn begin_replicas(&mut self) {
        let (meta, own) = (Arc::clone(&self.meta), self.shared.peer);
        if meta.role_of(own).is_some() {
            meta.map.hosted_at(own).for_each(|(group, id)| self.begin_replica(group, id));
            self.submit_foundings();
        }
        watcher::state_changed(self.replicas.node());
    }

    /// Adopts a meta state from another node, because the local meta replica was damaged. The local map may be lost too, so a replica that
    /// looks new may have voted here before, and must not restart empty.
    pub(super) fn adopt_remote_meta(&mut self, meta: &Arc<MetaState>) {
        let is_new = |(group, id): &(GroupId, ReplicaId)| {
            *group != GroupId::META && self.groups.get(group).is_none_or(|state| state.id != *id)
        };
        self.forgotten = meta.map.hosted_at(self.shared.peer).filter(is_new).insert_all();
        self.adopt_meta(meta);
    }

    /// Updates the leader hints: a group may have followed a new leader before this node learnt which peer hosts it.
    fn find_leaders(&mut self) {
        let unknown = |(group, state): (&GroupId, &GroupState)| {
            let report = self.replicas.node().replica(*group)?.role();
            let leader = self.replicas.node().peer_of(*group, report.leader?)?;
            (state.hint.leader() != Some(leader)).then_some((*group, report))
        };
        let found: Vec<_> = self.groups.iter().filter_map(unknown).collect();
        found.into_iter().for_each(|(group, report)| self.on_role(group, report));
    }

    /// A new replica starts empty, even without a configuration, and gets everything from its leader. Only a database's founders have an
    /// initial state.
    fn begin_replica(&mut self, group: GroupId, id: ReplicaId) {
        if self.groups.contains_key(&group)
            || self.replicas.is_removing(group)
            || self.founding.contains(group)
        {
            return;
        }
        // The directory may be ahead of the map. The next map then lacks the group.
        let directory = self.shared.directory();
        let Some(layout) = self.shared.layout(LayoutId::of(group)).filter(|_| !directory.has_ended(group))
        else {
            return;
        };
        if self.forgotten.remove(&group) == Some(id) && !mutant!(LostReplicaRestartsEmpty) {
            self.hold(HeldGroup::empty(group, id), layout);
            let what = "this node lost its map of replicas, and with it what this one may have promised";
            return self.fail(group, &GroupFault::new(ErrorCode::DataDirDamaged, what));
        }
        if let Some(first) = first_state(&directory, group, id) {
            return self.founding.add(&directory, HeldGroup::empty(group, id), layout, first);
        }
        self.begin_empty(group, id, layout);
    }

    pub(super) fn begin_empty(&mut self, group: GroupId, id: ReplicaId, layout: Arc<LayoutState>) {
        let settings = self.settings.replica.settings(group, id);
        tracing::info!(%group, replica = %id, "a new replica begins");
        self.replicas.begin(self.now, group, settings, Restored::default(), routes_of(&self.meta, group));
        self.hold(HeldGroup::empty(group, id), layout);
    }

    pub(super) fn hold(&mut self, held: HeldGroup, layout: Arc<LayoutState>) {
        let (group, state) = (held.group, GroupState::new(held, layout));
        let hint = Arc::clone(&state.hint);
        self.groups.insert(group, state);
        self.shared.hints.write_locked().insert(group, hint);
    }

    pub(super) fn end_replica(&mut self, group: GroupId) {
        let Some(mut state) = self.groups.remove(&group) else { return };
        tracing::info!(%group, replica = %state.id, "a replica ends: its group has let go of it");
        let moved = GroupFault::new(ErrorCode::Unavailable, "it moved to another node");
        state.fail(&moved);
        self.refuse_reads(group, &moved);
        self.refuse_transfer(group, &moved);
        self.shared.hints.write_locked().remove(&group);
        let queued = self.replicas.queued_writes().len();
        self.commits.forget(group);
        self.suspended.remove(&group);
        self.replicas.remove(group);
        self.show_writes(queued);
        self.shared.changes.send_modify(|changes| *changes += 1);
    }

    /// A removed replica is fully deleted, so its successor may start.
    pub(super) fn on_forgotten(&mut self, group: GroupId) {
        self.replicas.deleted(group);
        if self.wanted(group).is_some() {
            self.begin_replicas();
        }
    }
}

/// The peers that host a group's replicas, including those being removed.
pub(crate) fn routes_of(meta: &MetaState, group: GroupId) -> Routes {
    let places = meta.map.group(group).into_iter().flat_map(|group| group.places());
    places.map(|place| (place.replica, place.peer)).collect()
}
