//! Reconciles each group's membership with the partition map.
//!
//! A group's leader repeatedly makes the next safe configuration change, and reports when it is done. The meta group's leader proposes
//! these reports and the next replica moves. Nothing waits for a reply: the loop is level-triggered, so a lost step is repeated.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use kotoba_consensus::raft::{ConfigurationChange, GroupId, Input, PeerId, ReconfigurationRefusal, RoleKind};
use kotoba_placement::{MetaCommand, MetaState, next_step_by_map};
use kotoba_rpc::wire::{GroupMembers, members_to_wire};
use kotoba_txn::WriteScope;
use tokio::{sync::oneshot, time::Instant};

use super::Driver;
use crate::handle::Responder;

/// How often groups with pending changes are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The check interval while all moves wait for disk space.
const DISK_FULL_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The backoff after the first report of a group's members. It doubles with each report.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long the removal of a connected node waits for it to drain its clients.
const DRAIN_WAIT_MAX: Duration = Duration::from_secs(6);
/// Groups reported in one turn.
const REPORTS_MAX: usize = 512;

/// The retry schedule of each group's membership report.
#[derive(Debug, Default)]
pub(super) struct Reports(BTreeMap<GroupId, Report>);

#[derive(Clone, Copy, Debug)]
struct Report {
    attempts: u32,
    next: Instant,
}

impl Reports {
    fn is_due(&self, group: GroupId, now: Instant) -> bool {
        self.0.get(&group).is_none_or(|report| report.next <= now)
    }

    /// Records that a report was sent, and backs off.
    fn record_attempt(&mut self, group: GroupId, now: Instant) {
        let report = self.0.entry(group).or_insert(Report { attempts: 0, next: now });
        report.next = now + PAUSE_MIN.saturating_mul(1 << report.attempts.min(16)).min(PAUSE_MAX);
        report.attempts = report.attempts.saturating_add(1);
    }

    /// The highest attempt count among these groups.
    fn max_attempts(&self, groups: &[GroupMembers]) -> u32 {
        groups
            .iter()
            .filter_map(|report| self.0.get(&report.group))
            .map(|report| report.attempts)
            .max()
            .unwrap_or(0)
    }

    /// Drops the groups that have nothing to report.
    fn keep(&mut self, groups: &[GroupMembers]) {
        self.0.retain(|group, _| groups.iter().any(|report| report.group == *group));
    }
}

/// The replica moves in progress.
#[derive(Debug, Default)]
pub(super) struct Moves {
    /// Groups whose last membership change is not complete.
    unsettled: Vec<GroupId>,
    /// The map may need further moves.
    unplanned: bool,
    next_check: Option<Instant>,
    reports: Reports,
    /// Why a group's last configuration change was refused, if its leader has to wait for other replicas.
    waiting: BTreeMap<GroupId, ReconfigurationRefusal>,
    /// The members whose full disks block moves, and for which a warning was logged.
    too_full: BTreeSet<PeerId>,
    /// When the removal of each leaving node was first planned.
    removals: BTreeMap<PeerId, Instant>,
}

impl Moves {
    /// Handles a new meta state.
    pub(super) fn follow(&mut self, meta: &MetaState) {
        let unsettled = meta.map.groups.iter().filter(|group| !group.is_settled());
        self.unsettled = unsettled.map(|group| group.group).collect();
        self.waiting.retain(|group, _| self.unsettled.contains(group));
        self.unplanned = true;
        self.next_check = None;
    }

    /// Warns once that a group's configuration change is blocked. The leader keeps retrying.
    pub(super) fn refused(&mut self, group: GroupId, why: ReconfigurationRefusal) {
        let waits = matches!(
            why,
            ReconfigurationRefusal::LosesQuorum { .. } | ReconfigurationRefusal::TooFewCopies { .. }
        );
        if waits && self.waiting.insert(group, why) != Some(why) {
            tracing::warn!(%group, "its members cannot change yet: {why}");
        }
    }

    /// Replans after the meta group's leader has changed, since the previous leader's proposals are unknown.
    pub(super) fn plan_again(&mut self) {
        self.unplanned = true;
    }

    fn is_due(&self, now: Instant) -> bool {
        (self.unplanned || !self.unsettled.is_empty()) && self.next_check.is_none_or(|at| at <= now)
    }
}

impl<V: Send + 'static> Driver<V> {
    /// Drives the pending moves, if a check is due.
    pub(super) fn advance_moves(&mut self) {
        let now = Instant::now();
        if !self.moves.is_due(now) {
            return;
        }
        self.moves.next_check = Some(now + CHECK_INTERVAL);
        self.change_members_of(&self.moves.unsettled.clone());
        self.report_members(now);
        self.plan_moves();
    }

    /// Proposes the next configuration change in each locally led group, even if the map considers it settled.
    pub(super) fn change_members_of(&mut self, groups: &[GroupId]) {
        for &group in groups {
            let Some(change) = self.next_change(group) else { continue };
            tracing::debug!(%group, ?change, "changing members");
            self.step_group(group, Input::Reconfigure { change, payload: kotoba_host::replicas::STAGED });
        }
    }

    fn next_change(&self, group: GroupId) -> Option<ConfigurationChange> {
        let replica = self.replicas.node().replica(group)?;
        let descriptor = self.meta.map.group(group)?;
        if replica.role().role != RoleKind::Leader
            || descriptor.is_desired_configuration(replica.configuration())
        {
            return None;
        }
        let (status, desired) = (replica.status(), descriptor.desired());
        if !status.configuration_committed {
            return None;
        }
        let is_reachable = |member| match self.replicas.node().peer_of(group, member) {
            Some(peer) => peer == self.shared.peer || self.peers.is_connected(peer),
            None => false,
        };
        next_step_by_map(
            &status.configuration,
            &desired,
            |member| replica.has_caught_up(member),
            is_reachable,
        )
    }

    /// Reports the locally led groups that have reached their desired membership, unless the map already records that.
    fn report_members(&mut self, now: Instant) {
        let mut reports = self.members_to_report();
        self.moves.reports.keep(&reports);
        reports.retain(|report| self.moves.reports.is_due(report.group, now));
        reports.truncate(REPORTS_MAX);
        if reports.is_empty() {
            return;
        }
        let Some(to) = self.meta_leader(self.moves.reports.max_attempts(&reports)) else { return };
        for report in &reports {
            self.moves.reports.record_attempt(report.group, now);
        }
        tracing::debug!(%to, ?reports, "reporting members");
        if to == self.shared.peer {
            self.on_members(reports);
        } else {
            self.peers.send_members(to, members_to_wire(&reports));
        }
    }

    fn members_to_report(&self) -> Vec<GroupMembers> {
        let report = |group: &GroupId| {
            let status = self.replicas.node().replica(*group)?.status();
            let leads = status.role.role == RoleKind::Leader && status.configuration_committed;
            let desired =
                self.meta.desired(*group).filter(|desired| leads && *desired == status.configuration)?;
            Some(GroupMembers { group: *group, voters: desired.voters, learners: desired.learners })
        };
        self.moves.unsettled.iter().filter_map(report).collect()
    }

    /// The meta group's leader. If no local replica knows it, cycles through the group's replicas with each attempt.
    fn meta_leader(&self, attempt: u32) -> Option<PeerId> {
        let known = self.replicas.node().replica(GroupId::META).and_then(|replica| replica.role().leader);
        if let Some(leader) = known {
            return self.replicas.node().peer_of(GroupId::META, leader);
        }
        let places = &self.meta.map.group(GroupId::META)?.replicas;
        places.get(attempt as usize % places.len()).map(|place| place.peer)
    }

    /// Proposes the reports that the map does not record yet. If this node does not lead the meta group, they are refused and the sender
    /// retries.
    pub(super) fn on_members(&mut self, reports: Vec<GroupMembers>) {
        for GroupMembers { group, voters, learners } in reports {
            if self.meta.map.group(group).is_some_and(|group| !group.is_settled()) {
                self.propose_to_meta(&MetaCommand::Settled { group, voters, learners });
            }
        }
    }

    /// Proposes the next replica moves, if this node leads the meta group.
    fn plan_moves(&mut self) {
        let leads =
            self.replicas.node().replica(GroupId::META).is_some_and(|it| it.role().role == RoleKind::Leader);
        if !leads || !self.moves.unplanned {
            return;
        }
        let meta = Arc::clone(&self.meta);
        let plan = self.shared.plan(&meta, &self.shared.absent());
        let capacities = self.shared.disks.capacities();
        let (commands, mut too_full) = plan.next_commands_within(&capacities);
        if commands.is_empty() && !too_full.is_empty() {
            // The other members have not reported their capacity yet.
            too_full.retain(|peer| capacities.0.contains_key(peer));
            for peer in too_full.difference(&self.moves.too_full) {
                let node = &meta.members[peer].node;
                tracing::warn!(
                    "replicas wait for room on the disk of node {node}; next: enlarge it, or add a node"
                );
            }
            (self.moves.too_full, self.moves.next_check) =
                (too_full, Some(Instant::now() + DISK_FULL_CHECK_INTERVAL));
            return;
        }
        // A proposal either changes the state, or is repeated at the next check.
        self.moves.unplanned = !commands.is_empty();
        self.moves.too_full.retain(|peer| too_full.contains(peer));
        self.moves.removals.retain(|&peer, _| commands.contains(&MetaCommand::RemoveNode { peer }));
        for command in commands {
            if matches!(command, MetaCommand::RemoveNode { peer } if self.awaits_drain(peer)) {
                continue;
            }
            tracing::debug!(?command, "proposing");
            self.propose_to_meta(&command);
        }
    }

    /// A removed node is cut off at once, so it first gets time to answer its clients. It reports `draining` when it has.
    fn awaits_drain(&mut self, peer: PeerId) -> bool {
        self.moves.removals.entry(peer).or_insert_with(Instant::now).elapsed() < DRAIN_WAIT_MAX
            && self.peers.is_connected(peer)
            && !self.shared.health.borrow().draining.contains(&peer)
    }

    fn propose_to_meta(&mut self, command: &MetaCommand) {
        // The reply is not needed: the map shows the result.
        let (to, _) = oneshot::channel();
        self.enqueue_proposal(GroupId::META, command.encode().into(), WriteScope::All, Responder::One(to));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(group: u32) -> GroupMembers {
        GroupMembers { group: GroupId(group), voters: Vec::new(), learners: Vec::new() }
    }

    #[tokio::test]
    async fn reports_back_off_until_there_is_nothing_to_report() {
        let (mut reports, begin) = (Reports::default(), Instant::now());
        let (mut now, mut pauses) = (begin, Vec::new());
        for _ in 0..10 {
            assert!(reports.is_due(GroupId(1), now));
            reports.record_attempt(GroupId(1), now);
            let next = reports.0[&GroupId(1)].next;
            assert!(!reports.is_due(GroupId(1), next - Duration::from_millis(1)));
            pauses.push((next - now).as_secs());
            now = next;
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60, 60, 60]);
        assert!(reports.is_due(GroupId(2), begin), "another group's reports are its own");
        reports.keep(&[members(1)]);
        assert_eq!(reports.max_attempts(&[members(1), members(2)]), 10);
        reports.keep(&[members(2)]);
        assert!(reports.is_due(GroupId(1), begin), "when it has something to say again it begins anew");
    }
}
