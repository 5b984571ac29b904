//! Which replicas live on this node: they begin when the map says so, and end when their group has let go
//! of them.

use std::sync::Arc;

use kotoba_base::InsertAll as _;
use kotoba_consensus::{
    multiraft::Routes,
    raft::{GroupId, ReplicaId, Restored},
};
use kotoba_placement::{MetaState, database::LayoutId};
use kotoba_rpc::error::ErrorCode;

use super::{Driver, HeldGroup, founding::first_state, groups::GroupState};
use crate::{
    driver::watcher,
    handle::{layout::LayoutState, status::GroupFault},
};

impl<V: Send + 'static> Driver<V> {
    /// The meta group's state changed: adopt its routes, and begin and end the replicas that it says.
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

    /// The replica that the map has on this node.
    pub(super) fn wanted(&self, group: GroupId) -> Option<ReplicaId> {
        self.meta.map.group(group)?.living_at(self.shared.peer)
    }

    /// Begins the replicas that the map has on this node, as far as they do not run.
    pub(super) fn begin_replicas(&mut self) {
        let (meta, own) = (Arc::clone(&self.meta), self.shared.peer);
        if meta.role_of(own).is_some() {
            meta.map.living_at(own).for_each(|(group, id)| self.begin_replica(group, id));
            self.submit_foundings();
        }
        watcher::set(self.replicas.node());
    }

    /// The same from another node's word, because this one's replica of the meta group was damaged. Its own map may have been lost
    /// with that: a replica that is news to it may have voted here before, and must not begin again as if it had promised nothing.
    pub(super) fn adopt_told_meta(&mut self, meta: &Arc<MetaState>) {
        let is_news = |(group, id): &(GroupId, ReplicaId)| {
            *group != GroupId::META && self.groups.get(group).is_none_or(|state| state.id != *id)
        };
        self.forgotten = meta.map.living_at(self.shared.peer).filter(is_news).insert_all();
        self.adopt_meta(meta);
    }

    /// A group may have followed a new leader before this node heard where that one lives.
    fn find_leaders(&mut self) {
        let unknown = |(group, state): (&GroupId, &GroupState)| {
            let report = self.replicas.node().replica(*group)?.role();
            let leader = self.replicas.node().peer_of(*group, report.leader?)?;
            (state.hint.leader() != Some(leader)).then_some((*group, report))
        };
        let found: Vec<_> = self.groups.iter().filter_map(unknown).collect();
        found.into_iter().for_each(|(group, report)| self.on_role(group, report));
    }

    /// A new replica knows nothing, its own members included, and is sent everything. Only the founders of a database know more.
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
            return self.founding.add(HeldGroup::empty(group, id), layout, first);
        }
        let settings = self.settings.replica.settings(group, id);
        tracing::info!(%group, replica = %id, "a new replica begins");
        self.replicas.begin(self.now, group, settings, Restored::default(), routes_of(&self.meta, group));
        self.hold(HeldGroup::empty(group, id), layout);
    }

    pub(super) fn hold(&mut self, held: HeldGroup, layout: Arc<LayoutState>) {
        let (group, state) = (held.group, GroupState::new(held, layout));
        let hint = Arc::clone(&state.hint);
        self.groups.insert(group, state);
        self.shared.hints.write().expect("no holder of this lock panics").insert(group, hint);
    }

    pub(super) fn end_replica(&mut self, group: GroupId) {
        let Some(mut state) = self.groups.remove(&group) else { return };
        tracing::info!(%group, replica = %state.id, "a replica ends: its group has let go of it");
        let moved = GroupFault::new(ErrorCode::Unavailable, "it moved to another node");
        state.fail(&moved);
        self.refuse_reads(group, &moved);
        self.refuse_transfer(group, &moved);
        self.shared.hints.write().expect("no holder of this lock panics").remove(&group);
        let queued = self.replicas.queued_writes().len();
        self.commits.forget(group);
        self.suspended.remove(&group);
        self.replicas.remove(group);
        self.show_writes(queued);
        self.shared.changes.send_modify(|changes| *changes += 1);
    }

    /// Nothing is left of an ended replica: another one may begin.
    pub(super) fn on_forgotten(&mut self, group: GroupId) {
        self.replicas.deleted(group);
        if self.wanted(group).is_some() {
            self.begin_replicas();
        }
    }
}

/// On which peers a group's replicas live, those it is about to let go of included.
pub(crate) fn routes_of(meta: &MetaState, group: GroupId) -> Routes {
    let places = meta.map.group(group).into_iter().flat_map(|group| group.places());
    places.map(|place| (place.replica, place.peer)).collect()
}
