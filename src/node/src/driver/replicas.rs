//! Which replicas live on this node: they begin when the map says so, and end when their group has let go
//! of them.

use std::{collections::BTreeMap, sync::Arc};

use kotoba_base::InsertAll as _;
use kotoba_consensus::{
    multiraft::Routes,
    placement::{MemberStatus, MetaState},
    raft::{GroupId, ReplicaId, Restored},
};
use kotoba_rpc::error::ErrorCode;

use super::{Driver, groups::GroupState};
use crate::{driver::watcher, handle::status::GroupFault};

impl<V: Send + 'static> Driver<V> {
    /// The meta group's state changed: adopt its routes, and begin and end the replicas that it says.
    pub(super) fn adopt_meta(&mut self, meta: &Arc<MetaState>) {
        self.meta = Arc::clone(meta);
        self.moves.follow(meta);
        self.peers.set_members_of(meta, self.shared.level());
        for descriptor in &meta.map.groups {
            self.replicas.set_routes(descriptor.group, routes_of(meta, descriptor.group));
        }
        let own = self.shared.peer;
        let counts = meta.members.get(&own).is_some_and(|member| member.status == MemberStatus::Active);
        if counts {
            let living: BTreeMap<GroupId, ReplicaId> = meta.map.living_at(own).insert_all();
            let gone = |(group, state): &(&GroupId, &GroupState)| living.get(*group) != Some(&state.id);
            let gone: Vec<GroupId> = self.groups.iter().filter(gone).map(|(&group, _)| group).collect();
            gone.into_iter().for_each(|group| self.end_replica(group));
            living.into_iter().for_each(|(group, id)| self.begin_replica(group, id));
        }
        watcher::set(self.replicas.node());
        self.find_leaders();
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

    /// A new replica knows nothing, its own members included, and is sent everything.
    fn begin_replica(&mut self, group: GroupId, id: ReplicaId) {
        if self.groups.contains_key(&group) || self.replicas.is_removing(group) {
            return;
        }
        if self.forgotten.remove(&group) == Some(id) && !mutant!(M278) {
            self.hold(group, id);
            let what = "this node lost its map of replicas, and with it what this one may have promised";
            return self.fail(group, &GroupFault::new(ErrorCode::DataDirDamaged, what));
        }
        let settings = self.settings.replica.settings(group, id);
        kotoba_runtime::info!(%group, replica = %id, "a new replica begins");
        self.replicas.begin(self.now, group, settings, Restored::default(), routes_of(&self.meta, group));
        self.hold(group, id);
    }

    fn hold(&mut self, group: GroupId, id: ReplicaId) {
        let state = GroupState::new(id);
        let hint = Arc::clone(&state.hint);
        self.groups.insert(group, state);
        self.shared.hints.write().expect("no holder of this lock panics").insert(group, hint);
    }

    fn end_replica(&mut self, group: GroupId) {
        let Some(mut state) = self.groups.remove(&group) else { return };
        kotoba_runtime::info!(%group, replica = %state.id, "a replica ends: its group has let go of it");
        let moved = GroupFault::new(ErrorCode::Unavailable, "it moved to another node");
        state.fail(&moved);
        self.refuse_reads(group, &moved);
        self.refuse_transfer(group, &moved);
        self.shared.hints.write().expect("no holder of this lock panics").remove(&group);
        let queued = self.replicas.queued_writes().len();
        self.replicas.remove(group);
        self.show_writes(queued);
        self.shared.changes.send_modify(|changes| *changes += 1);
    }

    /// Nothing is left of an ended replica: another one may begin.
    pub(super) fn on_forgotten(&mut self, group: GroupId) {
        self.replicas.deleted(group);
        let wanted = self.meta.map.group(group).and_then(|group| group.living_at(self.shared.peer));
        if let Some(id) = wanted {
            self.begin_replica(group, id);
            watcher::set(self.replicas.node());
        }
    }
}

/// On which peers a group's replicas live, those it is about to let go of included.
pub(crate) fn routes_of(meta: &MetaState, group: GroupId) -> Routes {
    let places = meta.map.group(group).into_iter().flat_map(|group| group.places());
    places.map(|place| (place.replica, place.peer)).collect()
}
