//! Recovers the replicas that the node's last known partition map places on it.
//!
//! The WAL distinguishes three cases. A replica with a log resumes. One that was assigned shortly before the node stopped may have no log
//! yet: it has never voted or acknowledged, so it starts empty. One that is known to have started but has no log has lost its votes and
//! acknowledgements, and stays out of service.

use std::collections::BTreeMap;

use kotoba_base::{InsertAll as _, level::FeatureLevel};
use kotoba_consensus::raft::{GroupId, Index, Now, PeerId, ReplicaId, Restored};
use kotoba_graph as graph;
use kotoba_graph::seal::Seal;
use kotoba_host::{
    ReplicaError,
    replicas::{ReplicaSet, StoredReplica, finish_removals, removal, was_never_logged},
};
use kotoba_placement::{GroupIdExt as _, MemberStatus, MetaGroup, PeerIdExt as _};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_storage::wal::{
    Damage, OsDisk, Recovery, WalWriter,
    commits::{CommitFiles, CommitPoint, CommitPoints},
};
use kotoba_store::graph_store::{GraphStore, StoreError};

use super::{HeldGroup, ReplicaSettings, routes_of, state_repair::can_refetch};
use crate::{
    driver::watcher,
    handle::status::{GroupFault, name_of},
    state::machine,
};

/// What a node knows of its replicas before it reads the WAL.
#[derive(Debug)]
pub(crate) struct Held {
    pub(crate) peer: PeerId,
    /// The node's initial replicas, whose logs were durable before it joined any group.
    pub(crate) begun: BTreeMap<GroupId, ReplicaId>,
    /// The last known state of the meta group.
    pub(crate) meta: MetaGroup,
    /// No later map was lost with the store.
    pub(crate) is_map_latest: bool,
}

impl Held {
    /// Finishes removing the replicas that had moved away before the restart.
    pub(crate) fn finish_deletions<S: GraphStore>(
        &self,
        store: &S,
        writer: &mut WalWriter<OsDisk>,
        recovery: &mut Recovery,
    ) -> Result<(), ClusterError> {
        let member = self.meta.state().members.get(&self.peer);
        if member.is_none_or(|member| member.status != MemberStatus::Active) {
            // The node is about to learn that it is no longer a member. Keep its data for inspection.
            return Ok(());
        }
        let living: BTreeMap<_, _> = self.meta.state().map.hosted_at(self.peer).insert_all();
        let ended: Vec<_> = recovery
            .groups
            .keys()
            .copied()
            .filter(|group| !living.contains_key(group))
            .map(removal)
            .collect();
        if !ended.is_empty() {
            watcher::removing_logs(&ended);
            let removed = finish_removals(writer, recovery, &ended);
            watcher::completed(&[watcher::AT_START], &removed);
            removed?;
        }
        for group in self.meta.state().map.groups.iter().map(|group| group.group) {
            let begins = living.get(&group).is_some_and(|id| self.begins(recovery, group, *id));
            if begins || !living.contains_key(&group) {
                machine::forget(store, group)?;
            }
        }
        let directory = self.meta.directory();
        let stored = if directory.version() > 0 { store.groups() } else { Vec::new() };
        Ok(stored
            .into_iter()
            .filter(|group| directory.has_ended(*group))
            .try_for_each(|group| machine::forget(store, group))?)
    }

    fn can_refetch(&self, group: GroupId) -> bool {
        self.is_map_latest
            && !self.peer.is_witness_of(group)
            && can_refetch(self.meta.state(), self.meta.level(), group)
    }

    /// Whether a replica has no log because it never wrote to it.
    fn begins(&self, recovery: &Recovery, group: GroupId, id: ReplicaId) -> bool {
        was_never_logged(recovery, group) && self.begun.get(&group) != Some(&id)
    }

    /// Reads the stored commit points, and keeps those that the local logs confirm.
    pub(crate) fn commit_points(&self, disk: &OsDisk, recovery: &Recovery) -> (CommitFiles, CommitPoints) {
        let (files, stored) = CommitFiles::open(disk, recovery.log_id);
        let checked = self.meta.state().map.hosted_at(self.peer).filter_map(|(group, replica)| {
            let position = stored.get(&group)?.within(replica, recovery.groups.get(&group)?)?;
            Some((group, CommitPoint { replica, position }))
        });
        (files, checked.insert_all())
    }

    /// Restarts every replica of this node from what its disk holds.
    pub(crate) fn recover<S: GraphStore>(
        &self,
        store: &S,
        (writer, recovery): (&mut WalWriter<OsDisk>, &Recovery),
        commits: &CommitPoints,
        settings: &ReplicaSettings,
        now: Now,
        replicas: &mut ReplicaSet,
    ) -> Result<Vec<HeldGroup>, ClusterError> {
        let mut groups = Vec::new();
        let living: BTreeMap<_, _> = self.meta.state().map.hosted_at(self.peer).insert_all();
        if recovery.groups.is_empty() {
            let what = format!("the log is empty, but this node took part in {} groups", living.len());
            return Err(ClusterError::new(ErrorCode::DataDirDamaged, what));
        }
        let directory = self.meta.directory();
        for (group, id) in living {
            if self.begins(recovery, group, id) && directory.founders(group, id).is_some() {
                // The driver founds it.
                continue;
            }
            let level = if group.is_control() { self.meta.level() } else { FeatureLevel::FIRST };
            let mut held = HeldGroup { level, ..HeldGroup::empty(group, id) };
            let damage = match read_state(store, &mut held) {
                Ok(()) => None,
                Err(error @ StoreError::Damaged(_)) => Some(error.to_string()),
                Err(error) => return Err(error.into()),
            };
            let (settings, routes) = (settings.settings(group, id), routes_of(self.meta.state(), group));
            let lost_at = recovery.groups.get(&group).map(|log| log.start.position.index).filter(|start| {
                (damage.is_some() || held.applied < *start) && *start > Index::ZERO && self.can_refetch(group)
            });
            held.applied = lost_at.unwrap_or(held.applied);
            let damage = damage.filter(|_| lost_at.is_none()).or_else(|| match recovery.groups.get(&group) {
                Some(log) => {
                    let commit = commits.get(&group).map(|point| point.position.index);
                    let stored = StoredReplica {
                        log,
                        repairable: writer.begin_repair(group),
                        applied: held.applied,
                        commit,
                    };
                    replicas
                        .recover(now, group, settings, stored, routes)
                        .err()
                        .map(|error| describe(&error, log.damage))
                }
                None if self.begins(recovery, group, id) => {
                    replicas.begin(now, group, settings, Restored::default(), routes);
                    None
                }
                None => Some("the log holds nothing of it any more".to_owned()),
            });
            held.fault = damage.map(|what| GroupFault::new(ErrorCode::DataDirDamaged, what));
            if let Some(fault) = &held.fault {
                replicas.stop(group);
                tracing::error!("{}", fault.error(group).report());
            } else if lost_at.is_some() && replicas.suspend(group) {
                let fault = held.fault.insert(GroupFault::lost_state("the graph store has lost its state"));
                tracing::error!("{}", fault.error(group).report());
            } else if let Some(fault) =
                replicas.node().replica(group).and_then(GroupFault::of_damaged_entries)
            {
                tracing::warn!("{}: {fault}", name_of(group));
            }
            groups.push(held);
        }
        Ok(groups)
    }
}

/// Reads a replica's applied state from the store.
fn read_state<S: GraphStore>(store: &S, held: &mut HeldGroup) -> Result<(), StoreError> {
    let group = held.group;
    if let Some(applied) = graph::applied(store, group)? {
        (held.applied, held.digest) = (applied.position.index, applied.digest);
    }
    if !group.is_control() {
        (held.level, held.clock) = (graph::level_of(store, group)?, graph::clock_of(store, group)?);
        held.seal = Seal::of(store, group)?;
    } else if group != GroupId::META {
        held.control = machine::stored_control(store, group)?;
    }
    if graph::migrate::has_legacy_layout(store, group)? {
        // The state is unreadable, and would look empty.
        return Err(StoreError::Damaged("its state of release 0.1 cannot be migrated"));
    }
    Ok(())
}

/// Why a replica cannot start, without the advice that is meant for embedders.
fn describe(error: &ReplicaError, damage: Option<Damage>) -> String {
    match (error, damage) {
        (ReplicaError::Inconsistent(error), _) => error.to_string(),
        (_, Some(damage)) => format!("{damage}, in the log in wal/"),
        (_, None) => "the log takes no writes of it".to_owned(),
    }
}
