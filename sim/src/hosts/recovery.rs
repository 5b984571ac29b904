//! What a healed cluster must do: serve, converge, compact its logs, hibernate, and replace a dead leader quickly.

use kotoba_db_cluster::raft::{GroupId, Replica};

use super::{process::Call, world::World};
use crate::{
    check::{Check, Verdict, Violation},
    cluster::{FAULT_MAX, MILLISECOND},
    history::{TrueTime, nanos},
};

const TIMEOUT: TrueTime = 30_000 * MILLISECOND;
const POLL: TrueTime = 20 * MILLISECOND;

impl World {
    pub(super) fn check_recovery(&mut self) -> Verdict {
        // The longest fault ends.
        self.run_until(self.cluster.now + FAULT_MAX)?;
        self.served.clear();
        self.expect(Check::Liveness, TIMEOUT, Self::outage)?;
        self.expect(Check::Convergence, TIMEOUT, Self::lag)?;
        self.expect(Check::Answers, TIMEOUT, |world, _| {
            Some(format!("{:?} is pending", world.requests.first_key_value()?))
        })?;
        if self.config.retain_bytes == 0 {
            self.expect(Check::Bounds, TIMEOUT, Self::uncompacted_log)?;
        }
        if self.config.timing.hibernation.is_some() {
            self.expect(Check::Hibernation, TIMEOUT, Self::awake_replica)?;
        }
        self.check_contracts()?;
        self.check_failover()?;
        self.check_refusals()
    }

    /// Runs until no group has the problem.
    fn expect(
        &mut self,
        check: Check,
        within: TrueTime,
        problem: fn(&mut Self, GroupId) -> Option<String>,
    ) -> Verdict {
        let (end, groups) = (self.cluster.now + within, self.groups.clone());
        while let Some(what) =
            groups.iter().find_map(|&group| Some(format!("{group}: {}", problem(self, group)?)))
        {
            if self.cluster.now >= end {
                return Err(Violation::new(check, format!("in a healed cluster, {what}")));
            }
            self.run_until(end.min(self.cluster.now + POLL))?;
        }
        Ok(())
    }

    fn replica(&self, node: usize, group: GroupId) -> Option<&Replica> {
        self.cluster.process(node)?.engine.replica(group)
    }

    /// The nodes in the leader's configuration.
    fn members(&self, group: GroupId) -> Option<Vec<usize>> {
        let members = self.replica(self.leader(group)?, group)?.configuration().members();
        Some(members.into_iter().map(|id| id.0 as usize - 1).collect())
    }

    fn outage(&mut self, group: GroupId) -> Option<String> {
        let is_read = [false, true].into_iter().find(|is_read| !self.served.contains(&(group, *is_read)))?;
        if let Some(leader) = self.leader(group) {
            self.ask(leader, group, if is_read { Call::Read } else { Call::Propose { bytes: 8 } });
        }
        Some("no request is served".to_owned())
    }

    fn lag(&mut self, group: GroupId) -> Option<String> {
        let Some(members) = self.members(group) else { return Some("nobody leads".to_owned()) };
        let count = |node: usize| Some(self.cluster.process(node)?.engine.machine(group)?.count);
        let all = self.ledger(group).borrow().commands.len();
        let behind = members.into_iter().find(|node| count(*node) != Some(all))?;
        Some(format!("member {} lacks commands", behind + 1))
    }

    /// The leader gets commands until `compact_after_bytes` is passed. Every member must then have dropped the earlier ones.
    fn uncompacted_log(&mut self, group: GroupId) -> Option<String> {
        let (ledger, threshold) = (self.ledger(group), self.config.compact_after_bytes);
        let mark = *self.marks.entry(group).or_insert(ledger.borrow().commands.len());
        let (last, since) =
            (ledger.borrow().commands[mark - 1].0, ledger.borrow().bytes[mark..].iter().sum::<u64>());
        let keeps = |node: &usize| {
            self.replica(*node, group).is_none_or(|replica| replica.status().start.index < last)
        };
        let node = self.members(group).map_or(Some(0), |members| members.into_iter().find(keeps))?;
        // A higher threshold would take long to reach.
        let is_explicit = threshold > 10_000;
        if is_explicit {
            self.cluster.call(node).into_iter().for_each(|process| process.engine.compact(group));
        }
        if let Some(leader) = self
            .leader(group)
            .filter(|_| self.requests.is_empty() && since < 2 * threshold.clamp(2_000, 5_000))
        {
            self.ask(leader, group, Call::Propose { bytes: 500 });
        }
        Some(format!("member {} keeps entry {last} in its log", node + 1))
    }

    fn awake_replica(&mut self, group: GroupId) -> Option<String> {
        // A removed member that is not stopped goes on asking for votes, which wakes the leader.
        let has_removed = self.removed.iter().any(|(of, _)| *of == group);
        let members = self.members(group).filter(|members| members.len() > 1 && !has_removed)?;
        let is_awake = |node: &usize| self.replica(*node, group).is_none_or(|replica| !replica.is_at_rest());
        members.into_iter().find(is_awake).map(|node| format!("member {} does not hibernate", node + 1))
    }

    /// Without a lease, followers that are notified of their leader's death do not wait for the election timeout.
    fn check_failover(&mut self) -> Verdict {
        let ([group], true) =
            (&self.groups[..], self.config.timing.lease.is_none() && self.cluster.is_healthy())
        else {
            return Ok(());
        };
        let has_majority = |leader: &usize| {
            self.replica(*leader, *group)
                .is_some_and(|it| it.configuration().voters.len() > 2 && !it.configuration().is_joint())
        };
        let Some(leader) = self.leader(*group).filter(has_majority) else { return Ok(()) };
        self.requests.retain(|_, request| request.node != leader);
        // No packet arrives after its connection has closed.
        (self.cluster.nodes[leader].life, self.cluster.nodes[leader].isolated_until) = (None, TrueTime::MAX);
        self.cluster.disconnect(leader);
        let within = nanos(self.config.timing.election - self.config.timing.heartbeat);
        self.expect(Check::Liveness, within, |world, group| {
            world
                .leader(group)
                .is_none()
                .then(|| "a closed connection does not hasten the election".to_owned())
        })
    }
}
