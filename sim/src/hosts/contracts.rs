//! Checks that requests succeed at the first attempt in a healthy cluster. Under faults any request may fail, so only this detects a
//! feature that never works.

use kotoba_db_cluster::{
    host::{ReplicaId, RequestError},
    raft::GroupId,
    storage::wal::ReadDisk as _,
};

use super::{process::Call, world::World};
use crate::{
    check::{Check, Verdict, Violation},
    cluster::MILLISECOND,
    history::{TrueTime, nanos},
};

/// Enough for a few round trips with a flush each, and less than a heartbeat interval.
const PROMPTLY: TrueTime = 40 * MILLISECOND;
/// The checkpoint, and one that was last sent.
const SNAPSHOT_FILES_MAX: usize = 2;

impl World {
    pub(super) fn check_contracts(&mut self) -> Verdict {
        if !self.cluster.is_healthy() {
            return Ok(());
        }
        // Let earlier lease promises and transfers expire.
        self.run_until(self.cluster.now + 3 * nanos(self.config.timing.election))?;
        for group in self.groups.clone() {
            self.check_requests(group)?;
            self.check_operations(group)?;
        }
        self.run_until(self.cluster.now + PROMPTLY)?;
        self.check_snapshot_files()
    }

    /// Makes calls between two polls of the leader. They must all end with this result in time.
    fn demand(
        &mut self,
        group: GroupId,
        calls: &[Call],
        within: TrueTime,
        expected: Result<(), RequestError>,
    ) -> Verdict {
        let (end, leader) = (self.cluster.now + within, self.leader(group));
        self.outcomes.clear();
        if let Some(leader) = leader {
            calls.iter().for_each(|call| self.ask(leader, group, *call));
        }
        self.run_until(self.cluster.now)?;
        while self.outcomes.len() < calls.len() && self.cluster.now < end {
            self.run_until(self.cluster.now + MILLISECOND)?;
        }
        if self.outcomes == vec![expected; calls.len()] {
            return Ok(());
        }
        let what = format!("in a healthy {group}, {calls:?} end with {:?} in {within} ns", self.outcomes);
        Err(Violation::new(Check::Liveness, what))
    }

    fn check_requests(&mut self, group: GroupId) -> Verdict {
        let most = self.config.limits.uncommitted_bytes as usize;
        self.demand(group, &[Call::Propose { bytes: 8 }; 7], PROMPTLY, Ok(()))?;
        if most < 10_000 {
            self.demand(group, &[Call::Propose { bytes: most }], PROMPTLY, Ok(()))?;
            self.demand(group, &[Call::Propose { bytes: most + 1 }], 0, Err(RequestError::TooLarge))?;
        }
        self.demand(group, &[Call::Read; 2], PROMPTLY, Ok(()))
    }

    /// The leader must be new, because one that has begun a transfer holds no lease in that term.
    fn check_lease(&mut self, group: GroupId) -> Verdict {
        if self.config.timing.lease.is_none() {
            return Ok(());
        }
        // These ask for the lease, which takes a flush of each promise.
        self.demand(group, &[Call::Read; 2], PROMPTLY, Ok(()))?;
        self.run_until(self.cluster.now + 3 * nanos(self.config.timing.heartbeat))?;
        // A request with an even tag reads by lease.
        self.tags |= 1;
        self.demand(group, &[Call::Read], 0, Ok(()))
    }

    fn check_operations(&mut self, group: GroupId) -> Verdict {
        let (spare, election) =
            (ReplicaId(self.cluster.nodes.len() as u64), nanos(self.config.timing.election));
        // A removed member that is not stopped goes on asking for votes.
        if self.removed.iter().any(|(of, _)| *of == group) {
            return Ok(());
        }
        self.demand(group, &[Call::AddVoter(spare)], 2 * election, Ok(()))?;
        self.run_until(self.cluster.now + election)?;
        for is_named in [true, false] {
            let before = self.leader(group);
            let successor = before.map(|leader| (leader + 1) % self.cluster.nodes.len()).filter(|_| is_named);
            let to = successor.map(|node| ReplicaId(node as u64 + 1));
            self.demand(group, &[Call::Transfer(to)], PROMPTLY, Ok(()))?;
            self.run_until(self.cluster.now + election)?;
            let after = self.leader(group);
            if after == before || is_named && after != successor {
                let what =
                    format!("{group}: a transfer from {before:?} to {successor:?} leaves {after:?} to lead");
                return Err(Violation::new(Check::Transfer, what));
            }
        }
        self.demand(group, &[Call::Propose { bytes: 8 }], PROMPTLY, Ok(()))?;
        self.check_lease(group)
    }

    fn check_snapshot_files(&self) -> Verdict {
        for (node, life) in
            self.cluster.nodes.iter().enumerate().filter_map(|(at, it)| Some((at, it.life.as_ref()?)))
        {
            let names = life.process.storage.snapshots.disk.list().unwrap_or_default();
            // A task may be about to remove one.
            if life.tasks == 0 && names.len() > SNAPSHOT_FILES_MAX * self.groups.len() {
                let what = format!("member {} keeps these snapshots: {names:?}", node + 1);
                return Err(Violation::new(Check::Bounds, what));
            }
        }
        Ok(())
    }
}
