//! The course of a run: faults, a healed cluster, new addresses, and a lost majority.

use kotoba_db_cluster::{
    raft::RoleKind,
    service::{Change, Disks, GroupId, PeerId, Settings, Survivor},
    storage::wal::ReadDisk as _,
};

use super::{
    ServiceWorkload,
    world::{Member, Requests, World},
};
use crate::{
    check::{Check, Verdict, Violation},
    choice::Topic,
    cluster::{FAULT_MAX, FAULTS_END, MILLISECOND, id_of},
    situations::Situation,
};

/// Rounds of a probe, each of at least 100 ms, before a healed cluster counts as stuck.
const ATTEMPTS: usize = 100;

impl<W: ServiceWorkload> World<W> {
    pub(super) fn run(&mut self) -> Verdict {
        self.cluster.plan(0, Requests);
        self.run_for(FAULTS_END)?;
        self.cluster.heal();
        for node in 0..self.members.len() {
            if self.cluster.nodes[node].life.as_ref().is_some_and(|life| life.may_fail) {
                self.crash(node);
            }
        }
        self.run_for(2 * FAULT_MAX + 1_000 * MILLISECOND)?;
        self.check_removals()?;
        self.check_service()?;
        match self.cluster.below(Topic::Profile, 3) {
            1 => self.move_all(),
            2 if !self.has_backends => self.lose_majority(),
            _ => Ok(()),
        }
    }

    /// Runs until there is no problem.
    fn expect(&mut self, mut problem: impl FnMut(&mut Self) -> Result<Option<String>, Violation>) -> Verdict {
        let mut last = None;
        for _ in 0..ATTEMPTS {
            last = problem(self)?;
            if last.is_none() {
                break;
            }
            self.run_for(100 * MILLISECOND)?;
        }
        last.map_or(Ok(()), |what| {
            Err(Violation::new(Check::Liveness, format!("in a healed cluster, {what}")))
        })
    }

    /// Makes a request until it succeeds.
    fn retry(&mut self, request: impl Fn(&mut Self)) -> Verdict {
        self.expect(|world| {
            request(world);
            let tag = world.tags;
            let what = format!("{:?} fails", world.requests[&tag]);
            while world.requests.contains_key(&tag) {
                world.run_for(5 * MILLISECOND)?;
            }
            Ok((world.last_success != tag).then_some(what))
        })
    }

    fn check_removals(&mut self) -> Verdict {
        (0..self.cluster.nodes.len()).try_for_each(|node| {
            self.expect(|world| {
                world.reconcile(node);
                world.run_for(0)?;
                let process =
                    &mut world.cluster.nodes[node].life.as_mut().expect("all have restarted").process;
                let (groups, files) =
                    (process.service.groups(), process.storage.disks()[1].list().unwrap_or_default());
                let is_left = |group: &GroupId| {
                    let is_own = |name: &String| {
                        name.starts_with(&format!("{}-", group.0)) && !name.ends_with(".removed")
                    };
                    !world.groups.contains(group)
                        && (files.iter().any(is_own) || process.storage.has_log(*group))
                };
                let is_clean = groups == world.groups && !world.ledgers.keys().any(is_left);
                Ok((!is_clean).then(|| format!("{} has {groups:?} and {files:?}", id_of(node))))
            })
        })
    }

    /// The members of the first node's cluster, as a leader with a committed configuration has them.
    fn members(&self, group: GroupId) -> Option<Vec<usize>> {
        let nodes =
            (0..self.members.len()).filter(|node| self.members[*node].cluster == self.members[0].cluster);
        let all = nodes.filter_map(|node| Some(self.cluster.process(node)?.service.metrics(group)?.status));
        let leader = all
            .filter(|it| it.role.role == RoleKind::Leader && it.configuration_committed)
            .max_by_key(|it| it.role.term)?;
        Some(leader.configuration.members().into_iter().map(|id| id.0 as usize - 1).collect())
    }

    /// Every member takes commands, and then has them all.
    fn check_service(&mut self) -> Verdict {
        for group in self.groups.clone() {
            self.retry(|world| world.propose(0, group, &[]))?;
            self.expect(|world| {
                Ok(world.members(group).is_none().then(|| format!("{group} has no leader")))
            })?;
            let members = self.members(group).unwrap_or_default();
            members.iter().try_for_each(|&node| self.retry(|world| world.propose(node, group, &[])))?;
            members.iter().try_for_each(|&node| self.retry(|world| world.read(node, group, None)))?;
        }
        Ok(())
    }

    /// Afterwards no configured address of another member is right.
    fn move_all(&mut self) -> Verdict {
        for node in 0..self.cluster.nodes.len() {
            self.stop(node);
            self.members[node].moves += 1;
            self.start(node)?;
            self.run_for(700 * MILLISECOND)?;
        }
        (0..self.cluster.nodes.len()).for_each(|node| self.stop(node));
        (0..self.cluster.nodes.len()).try_for_each(|node| self.start(node))?;
        self.check_service()
    }

    /// The first member becomes a new cluster, which the last joins with empty disks. One of the others may come back.
    fn lose_majority(&mut self) -> Verdict {
        self.cluster.situations.count(Situation::Outage);
        (0..self.cluster.nodes.len()).for_each(|node| self.stop(node));
        let (mut config, spare) = (self.settings.host.clone(), self.cluster.nodes.len() - 1);
        config.cluster = Settings::new("recovered", id_of(0), []).host.cluster;
        let replicas: Vec<_> = self.groups.iter().map(|group| (*group, id_of(0))).collect();
        self.cluster.nodes[0].disks =
            Survivor::open(&self.settings.host, PeerId(1), self.cluster.take_disks(0))
                .and_then(|mut survivor| survivor.danger_recover(&config, &replicas, Disks::in_memory()))
                .map_err(|error| {
                    Violation::new(Check::Recovery, format!("the survivor cannot be recovered: {error}"))
                })?;
        self.refused.retain(|(group, _)| self.groups.contains(group));
        self.ledgers.retain(|group, _| self.groups.contains(group));
        self.members[0].cluster = config.cluster;
        self.cluster.refinement.refound([0, spare].map(id_of));
        (self.members[spare], self.cluster.nodes[spare].disks) =
            (Member::new(config.cluster), Disks::in_memory());
        // The old cluster would write another history into the ledgers, so it stays without a majority.
        [0, spare].into_iter().chain((spare > 3).then_some(1)).try_for_each(|node| self.start(node))?;
        for group in self.groups.clone() {
            self.retry(|world| {
                world.change(0, group, Change::AddVoter(id_of(spare), world.address(spare)));
            })?;
        }
        self.check_service()
    }
}
