//! The replicated state: the meta group, each database's control group, and the partitions of all layouts.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use kotoba_db_cluster::{
    FeatureLevel,
    graph::{history::Retention, level_entry, seal::Seal},
    placement::{
        GenesisMember, Incarnation, LevelCommand, MetaGroup, MetaState, NodeId, PartitionId, Register,
        database::{
            ControlState, CopySource, DatabaseCommand, DatabaseId, Directory, DirectoryChange, LayoutId,
        },
    },
    raft::{GroupId, Index, Term},
    txn::Timestamp,
};
use kotoba_error::ClusterError;

use super::{World, clones::FirstState, network::NODES};
use crate::{
    trace::Kind,
    transactions::cluster::{Replica, Response, intact},
};

const GENESIS_PARTITIONS: u32 = 2;

pub(super) struct Cluster {
    pub(super) meta: MetaGroup,
    /// Every version of the directory, with the time from which it was the latest.
    pub(super) directories: Vec<(u64, Arc<Directory>)>,
    pub(super) controls: BTreeMap<DatabaseId, Control>,
    /// By their global ids.
    pub(super) partitions: BTreeMap<GroupId, Partition>,
    pub(super) clones: Vec<FirstState>,
}

pub(super) struct Control {
    pub(super) state: ControlState,
    /// The oracle's first timestamp, and when it was issued.
    origin: Option<(u64, u64)>,
}

pub(super) struct Partition {
    pub(super) leader: Replica,
    /// It applies entries only for a reader that waits for them.
    pub(super) follower: Replica,
    first_index: usize,
    log: Vec<Bytes>,
}

impl Partition {
    fn new(group: GroupId, first_index: Option<Index>) -> Self {
        let found = || {
            first_index.map_or_else(
                || Replica::new(group, FeatureLevel::COMMIT_IDS, None),
                |index| Replica::target(group, index),
            )
        };
        Self::founded(first_index.unwrap_or_default(), found)
    }

    pub(super) fn founded(first_index: Index, found: impl Fn() -> Replica) -> Self {
        let mut partition =
            Self { leader: found(), follower: found(), first_index: first_index.0 as usize, log: Vec::new() };
        partition.commit(level_entry(FeatureLevel::CURRENT));
        partition
    }

    pub(super) fn commit(&mut self, entry: Bytes) -> Response {
        let response =
            self.leader.apply(&[(Index(self.leader.applied() as u64 + 1), Term(1), &entry)]).remove(0);
        self.log.push(entry);
        response
    }

    /// Has the follower apply the log up to an index, if that is committed.
    pub(super) fn replicate(&mut self, index: usize) {
        let entry = |at: usize| (Index(at as u64 + 1), Term(1), &self.log[at - self.first_index][..]);
        let batch = Vec::from_iter((self.follower.applied()..index.min(self.leader.applied())).map(entry));
        if !batch.is_empty() {
            self.follower.apply(&batch);
        }
    }
}

pub(super) fn seal_of(replica: &Replica) -> Seal {
    intact(Seal::of(&replica.store, replica.group))
}

/// Fewer than the nodes, so that a database gains from more partitions.
const REPLICATION_FACTOR: u32 = 2;

impl Cluster {
    pub(super) fn new() -> Self {
        let member = |number: u8| GenesisMember {
            node_id: NodeId(format!("n{number}")),
            address: format!("n{number}:1"),
            incarnation: Incarnation([number; _]),
        };
        let members = Vec::from_iter((1..=NODES as u8).map(member));
        let state = MetaState::genesis(&members, GENESIS_PARTITIONS, REPLICATION_FACTOR)
            .expect("the members are distinct");
        let meta = MetaGroup::new(state, FeatureLevel::CURRENT);
        let mut cluster = Self {
            meta,
            directories: Vec::new(),
            controls: BTreeMap::new(),
            partitions: BTreeMap::new(),
            clones: Vec::new(),
        };
        cluster.follow_directory(0);
        cluster
    }

    pub(super) fn directory(&self) -> Arc<Directory> {
        self.meta.directory()
    }

    /// Founds the groups that are new, and deletes those that have ended.
    fn follow_directory(&mut self, now: u64) {
        let directory = self.directory();
        self.controls.retain(|id, _| directory.get(*id).is_some());
        self.partitions.retain(|group, _| !directory.has_ended(*group));
        for (id, _) in directory.all() {
            self.controls.entry(id).or_insert(Control { state: ControlState::EMPTY, origin: None });
        }
        let awaits_founders = |group: GroupId| {
            directory
                .copy_to(LayoutId::of(group))
                .is_some_and(|copy| matches!(copy.source, CopySource::Clone { .. }))
        };
        for group in
            self.meta.state().map.partitions().map(|it| it.group).filter(|group| !awaits_founders(*group))
        {
            self.partitions
                .entry(group)
                .or_insert_with(|| Partition::new(group, directory.first_index(group)));
        }
        self.directories.push((now, directory));
    }

    pub(super) fn partition(
        &mut self,
        layout: LayoutId,
        partition: PartitionId,
    ) -> Result<&mut Partition, ClusterError> {
        self.partitions.get_mut(&layout.group(partition.group())).ok_or(ClusterError::NoLeader)
    }

    pub(super) fn retention(&self, id: DatabaseId) -> Retention {
        let register = self.controls.get(&id).map(|control| control.state.registers.get(Register::Retention));
        Retention::decode(register.unwrap_or_default()).expect("the register is intact")
    }

    pub(super) fn control(&mut self, id: DatabaseId) -> Result<&mut ControlState, ClusterError> {
        self.controls.get_mut(&id).map(|control| &mut control.state).ok_or(ClusterError::NoLeader)
    }
}

/// The number of partitions in a layout that has existed.
pub(super) fn partition_count(directory: &Directory, layout: LayoutId) -> Option<u32> {
    if layout.is_genesis() { Some(GENESIS_PARTITIONS) } else { directory.partitions(layout) }
}

impl World {
    /// Returns whether the change was made.
    pub(super) fn change_directory(&mut self, change: &DirectoryChange) -> bool {
        let before = self.cluster.directory();
        self.cluster.meta.apply(&LevelCommand::Directory(change.clone()).encode());
        let after = self.cluster.directory();
        if after.version() != before.version() {
            self.trace.event(self.time, 0, change);
            self.log(Kind::Commit, 0, format_args!("{:.200}", format!("{:?}", change.command)));
            self.cluster.follow_directory(self.time);
            if let DatabaseCommand::Split(id, _) = change.command
                && after.has(change) == Some(true)
            {
                self.situations.count(crate::situations::Situation::Split);
                let is_stated = !self.reference.of(id).is_automatic;
                let copies = after.all().filter(|(_, database)| database.copy.is_some()).count();
                self.require(verdict!(
                    !is_stated,
                    Invariant,
                    "database {id} is split despite its stated partition count"
                ));
                self.require(verdict!(copies == 1, Invariant, "database {id} is split during another copy"));
            }
            let verdict = self.check_transition(&before, &after);
            if after.has(change) == Some(true) {
                self.reference.on_command(&change.command, before.next_id());
            }
            self.require(verdict);
        }
        after.has(change) == Some(true)
    }

    /// Timestamps count microseconds. The oracle of a copy first inherits those of its source.
    pub(super) fn issue_timestamp(&mut self, id: DatabaseId) -> Result<Timestamp, ClusterError> {
        let is_incomplete = self.cluster.directory().get(id).is_none_or(|database| database.is_incomplete());
        let control = self.cluster.controls.get_mut(&id).filter(|it| !is_incomplete || it.state.reserved > 0);
        let Control { state, origin } = control.ok_or(ClusterError::NoLeader)?;
        let next = Timestamp(state.reserved).stride_start().0 + Timestamp::STRIDE;
        let (first, since) = *origin.get_or_insert((next, self.time));
        let timestamp = Timestamp(next.max(first + (self.time - since) * 1_000));
        state.reserved = timestamp.stride_end().0;
        Ok(timestamp)
    }
}
