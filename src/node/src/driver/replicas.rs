//! Which replicas live on this node: they begin when the map says so, and end when their group has let go
//! of them.
//!
//! A replica ends in an order: out of the core, so that it promises nothing more; out of the log, durably;
//! then its state goes, then its snapshots. Before all that is done no other replica of the same group
//! begins here: nothing that the old one had under way can be taken for the new one's.

use std::{collections::BTreeMap, sync::Arc};

use kotoba_base::InsertAll as _;
use kotoba_consensus::{
    multiraft::Routes,
    placement::{MemberStatus, MetaState},
    raft::{GroupId, Replica, ReplicaId, Restored},
};
use kotoba_rpc::error::ErrorCode;
use kotoba_storage::wal::GroupWrite;

use super::{Driver, Submitted, Then, groups::GroupState};
use crate::{
    driver::watcher,
    handle::status::GroupFault,
    state::{applier::Job, snapshots::BuildJob},
};

impl<V: Send + 'static> Driver<V> {
    /// The meta group's state changed: adopt its routes, and begin and end the replicas that it says.
    pub(super) fn adopt_meta(&mut self, meta: &Arc<MetaState>) {
        self.meta = Arc::clone(meta);
        self.moves.follow(meta);
        self.peers.set_members_of(meta, self.shared.level());
        for descriptor in &meta.map.groups {
            self.node.set_routes(descriptor.group, routes_of(meta, descriptor.group));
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
        watcher::set(&self.node);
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
            let report = self.node.replica(*group)?.role();
            let leader = self.node.peer_of(*group, report.leader?)?;
            (state.hint.leader() != Some(leader)).then_some((*group, report))
        };
        let found: Vec<_> = self.groups.iter().filter_map(unknown).collect();
        found.into_iter().for_each(|(group, report)| self.on_role(group, report));
    }

    /// A new replica knows nothing, its own members included, and is sent everything.
    fn begin_replica(&mut self, group: GroupId, id: ReplicaId) {
        if self.groups.contains_key(&group) || self.ending.contains(&group) {
            return;
        }
        if self.forgotten.remove(&group) == Some(id) && !mutant!(M278) {
            self.hold(group, id);
            let what = "this node lost its map of replicas, and with it what this one may have promised";
            return self.fail(group, &GroupFault::new(ErrorCode::DataDirDamaged, what));
        }
        let settings = self.settings.replica.settings(group, id);
        match Replica::recover(settings, Restored::default(), self.now) {
            Ok(replica) => {
                kotoba_runtime::info!(%group, replica = %id, "a new replica begins");
                self.node.add_group(group, replica, routes_of(&self.meta, group));
                self.hold(group, id);
            }
            Err(error) => kotoba_runtime::error!(%group, "a new replica cannot begin: {error}"),
        }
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
        self.node.remove_group(group);
        self.ending.insert(group);
        let write = GroupWrite { remove: true, ..GroupWrite::of(group) };
        self.log.submitted(&write);
        watcher::wrote(&write, &self.log);
        self.writes.push(write);
        self.submitting.push(Submitted { group, then: Then::ForgetState });
        self.shared.changes.send_modify(|changes| *changes += 1);
    }

    /// The log holds nothing of an ended replica any more.
    pub(super) fn forget_state(&mut self, group: GroupId) {
        self.applier.send(Job::Forget { group });
    }

    /// The store does not either.
    pub(super) fn forget_snapshots(&mut self, group: GroupId) {
        self.builder.send(BuildJob::Forget { group });
    }

    /// Nothing is left of it: another one may begin.
    pub(super) fn on_forgotten(&mut self, group: GroupId) {
        self.ending.remove(&group);
        let wanted = self.meta.map.group(group).and_then(|group| group.living_at(self.shared.peer));
        if let Some(id) = wanted {
            self.begin_replica(group, id);
            watcher::set(&self.node);
        }
    }
}

/// On which peers a group's replicas live, those it is about to let go of included.
pub(crate) fn routes_of(meta: &MetaState, group: GroupId) -> Routes {
    let places = meta.map.group(group).into_iter().flat_map(|group| group.places());
    places.map(|place| (place.replica, place.peer)).collect()
}
