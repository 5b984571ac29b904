//! Decides when a process's idea of what is durable is compared with the disks. Audits draw no choices, so they change no run.

use kotoba_db_cluster::raft::{GroupId, Position, ReplicaId};

use super::World;
use crate::{
    check::{Check, durability},
    machine::StateMachine,
};

impl<M: StateMachine> World<M> {
    /// Compares what a replica counts as durable with its disk.
    pub(super) fn audit_replica(&mut self, at: usize, group: GroupId) {
        let host = &self.hosts[at];
        if let Some(process) = host.process.as_ref().filter(|_| !host.is_damaged(group))
            && let Some(replica) = process.node().replica(group)
            && let Some(durable) = process.storage.log.writer.durable(group)
        {
            self.judge(durability::believed(group, replica, process.engine.log(), durable));
        }
    }

    /// Compares a leader's match index with the follower's disk, unless a later leader may have truncated that.
    pub(super) fn audit_match(&mut self, at: usize, group: GroupId, follower: ReplicaId) {
        if let Some(index) = self.counted(at, group, follower)
            && let Some(term) = self.process(at).engine.log().term_at(group, index)
            && let Some(other) = self.host_of(group, follower)
            && !self.hosts[other].holds(group, Position::new(index, term))
            && let Some((leader, _)) = self.hosts[at].replica(group, self.now)
            && let Some((replica, _)) = self.hosts[other].replica(group, self.now)
            && replica.role().term <= leader.role().term
        {
            let what =
                format!("{group}: the leader's match index for {follower} is {index}, which that disk lacks");
            self.fail(Check::Promise, what);
        }
    }
}
