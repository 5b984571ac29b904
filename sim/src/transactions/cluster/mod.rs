//! The replicated groups. Raft is reduced to one log per group, whose uncommitted suffix an election may lose.

mod disk;
mod oracle;
mod partition;
mod replica;
mod store;

use kotoba_db_cluster::raft::GroupId;

pub(crate) use self::{
    disk::Disk,
    oracle::{OracleGroup, Waiter},
    partition::{Fate, Partition, Proposal, Purpose, REPLICAS, Slot},
    replica::{Replica, Response},
    store::{intact, livelock, reset_work},
};

/// The group of a partition. Group 0 is the meta group.
pub(super) fn group_of(partition: usize) -> GroupId {
    GroupId(partition as u32 + 1)
}

pub(super) fn partition_of(group: GroupId) -> usize {
    group.0 as usize - 1
}
