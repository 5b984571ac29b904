//! Decides when a process's idea of what is durable is compared with the disks. Audits draw no choices, so they change no run.

use kotoba_db_cluster::{
    raft::{GroupId, Position, ReplicaId},
    storage::wal::GroupWrite,
};

use super::{World, aimed::bytes_of, host::Damage};
use crate::{
    check::{Check, durability, log_forks},
    machine::StateMachine,
    situations::Probe,
};

/// Bytes of log that each step of a run allows to be forked.
const BYTES_PER_STEP: u64 = 30;
/// Repairs may overdraw that allowance by this much, and plain appends leave as much to rarer batches.
const MARGIN_BYTES: u64 = 256 << 10;

impl<M: StateMachine> World<M> {
    /// Tries faults on a sample of the batches that are about to be written.
    pub(super) fn audit_batch(&mut self, at: usize) {
        let host = &self.hosts[at];
        let Some(process) =
            host.process.as_ref().filter(|_| !matches!(host.damage, Damage::Hidden | Damage::Known))
        else {
            return;
        };
        let (writer, Some(batch)) = (&process.storage.log.writer, &process.writing) else { return };
        let rotates = writer.tail().1 + host.mirrored + bytes_of(&batch.writes) > self.profile.segment_bytes;
        let rewinds = |write: &GroupWrite| write.install.is_some() || write.truncate_from.is_some();
        let earned = self.steps * BYTES_PER_STEP;
        let allowance = match host.damage {
            Damage::Repairing => earned + MARGIN_BYTES,
            _ if rotates => earned,
            _ if batch.writes.iter().any(rewinds) => earned.saturating_sub(MARGIN_BYTES / 2),
            _ => earned.saturating_sub(MARGIN_BYTES),
        };
        if self.forked_bytes >= allowance {
            return;
        }
        let (oldest, newest) = writer.segments();
        self.forked_bytes += u64::from(newest.0 - oldest.0 + 2) * self.profile.segment_bytes;
        let groups: Vec<_> = host.groups.keys().copied().collect();
        let verdict = log_forks::check(host.number, writer, &groups, &batch.writes, self.now);
        self.situations.note(Probe::LogForked);
        self.judge(verdict);
    }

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
