//! Changing the members of groups until they are where the map wants them.
//!
//! A group's leader takes the next safe step, again and again, and reports when none is left. The node that
//! leads the meta group proposes what it is told, and what should move next. Nobody waits for an answer:
//! what was lost on the way is done again, because the state still asks for it.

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

/// How often groups in change are looked at.
const LOOK: Duration = Duration::from_millis(50);
/// The same while all moves wait for room.
const ROOM_LOOK: Duration = Duration::from_secs(1);
/// The pause after the first report of a group's members; each further one doubles it.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long the removal of a connected node waits for it to drain its clients.
const DRAIN_WAIT_MAX: Duration = Duration::from_secs(6);
/// Groups reported in one turn.
const REPORTS_MAX: usize = 512;

/// When the members of which group are to be reported again.
#[derive(Debug, Default)]
pub(super) struct Reports(BTreeMap<GroupId, Report>);

#[derive(Clone, Copy, Debug)]
struct Report {
    made: u32,
    next: Instant,
}

impl Reports {
    /// Whether a group's members are to be reported now.
    fn is_due(&self, group: GroupId, now: Instant) -> bool {
        self.0.get(&group).is_none_or(|report| report.next <= now)
    }

    /// Notes that they were.
    fn made(&mut self, group: GroupId, now: Instant) {
        let report = self.0.entry(group).or_insert(Report { made: 0, next: now });
        report.next = now + PAUSE_MIN.saturating_mul(1 << report.made.min(16)).min(PAUSE_MAX);
        report.made = report.made.saturating_add(1);
    }

    /// How often the most patient of these groups was reported.
    fn most_made(&self, groups: &[GroupMembers]) -> u32 {
        groups
            .iter()
            .filter_map(|report| self.0.get(&report.group))
            .map(|report| report.made)
            .max()
            .unwrap_or(0)
    }

    /// Forgets groups of which there is nothing to report.
    fn keep(&mut self, groups: &[GroupMembers]) {
        self.0.retain(|group, _| groups.iter().any(|report| report.group == *group));
    }
}

/// What is on its way.
#[derive(Debug, Default)]
pub(super) struct Moves {
    /// Groups that have not taken in their last change.
    unsettled: Vec<GroupId>,
    /// The state may ask for further moves.
    unplanned: bool,
    next_look: Option<Instant>,
    reports: Reports,
    /// Why the last change of a group's members was refused, where its leader has to wait for others.
    waiting: BTreeMap<GroupId, ReconfigurationRefusal>,
    /// The members for whose room replicas wait, as far as that was logged.
    too_full: BTreeSet<PeerId>,
    /// When the removal of each leaving node was first planned.
    removals: BTreeMap<PeerId, Instant>,
}

impl Moves {
    /// The meta group decided something.
    pub(super) fn follow(&mut self, meta: &MetaState) {
        let unsettled = meta.map.groups.iter().filter(|group| !group.is_settled());
        self.unsettled = unsettled.map(|group| group.group).collect();
        self.waiting.retain(|group, _| self.unsettled.contains(group));
        self.unplanned = true;
        self.next_look = None;
    }

    /// A group's leader cannot take its next step, and tries again: its operator is told once.
    pub(super) fn refused(&mut self, group: GroupId, why: ReconfigurationRefusal) {
        let waits = matches!(
            why,
            ReconfigurationRefusal::LosesQuorum { .. } | ReconfigurationRefusal::TooFewCopies { .. }
        );
        if waits && self.waiting.insert(group, why) != Some(why) {
            tracing::warn!(%group, "its members cannot change yet: {why}");
        }
    }

    /// The meta group has another leader: who knows what the last one proposed.
    pub(super) fn plan_again(&mut self) {
        self.unplanned = true;
    }

    fn is_due(&self, now: Instant) -> bool {
        (self.unplanned || !self.unsettled.is_empty()) && self.next_look.is_none_or(|at| at <= now)
    }
}

impl<V: Send + 'static> Driver<V> {
    /// Looks after what is on its way, where anything is.
    pub(super) fn look_after_moves(&mut self) {
        let now = Instant::now();
        if !self.moves.is_due(now) {
            return;
        }
        self.moves.next_look = Some(now + LOOK);
        self.change_members_of(&self.moves.unsettled.clone());
        self.report_members(now);
        self.plan_moves();
    }

    /// Takes the next step in those that are led here, whether or not the map thinks that there is one.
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
        if replica.role().role != RoleKind::Leader || descriptor.is_made_of(replica.configuration()) {
            return None;
        }
        let (status, desired) = (replica.status(), descriptor.desired());
        if !status.configuration_committed {
            return None;
        }
        let answers = |member| match self.replicas.node().peer_of(group, member) {
            Some(peer) => peer == self.shared.peer || self.peers.is_connected(peer),
            None => false,
        };
        next_step_by_map(&status.configuration, &desired, |member| replica.has_caught_up(member), answers)
    }

    /// Reports groups led here that have the members the map wants, where the map does not know it.
    fn report_members(&mut self, now: Instant) {
        let mut reports = self.members_to_report();
        self.moves.reports.keep(&reports);
        reports.retain(|report| self.moves.reports.is_due(report.group, now));
        reports.truncate(REPORTS_MAX);
        if reports.is_empty() {
            return;
        }
        let Some(to) = self.meta_leader(self.moves.reports.most_made(&reports)) else { return };
        for report in &reports {
            self.moves.reports.made(report.group, now);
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

    /// The node that leads the meta group. Where this one has no replica of it that knows: one that should
    /// have, another at each attempt.
    fn meta_leader(&self, attempt: u32) -> Option<PeerId> {
        let known = self.replicas.node().replica(GroupId::META).and_then(|replica| replica.role().leader);
        if let Some(leader) = known {
            return self.replicas.node().peer_of(GroupId::META, leader);
        }
        let places = &self.meta.map.group(GroupId::META)?.replicas;
        places.get(attempt as usize % places.len()).map(|place| place.peer)
    }

    /// Proposes what the map does not know yet. Where this node does not lead the meta group that is
    /// refused, and whoever reported does it again.
    pub(super) fn on_members(&mut self, reports: Vec<GroupMembers>) {
        for GroupMembers { group, voters, learners } in reports {
            if self.meta.map.group(group).is_some_and(|group| !group.is_settled()) {
                self.propose_to_meta(&MetaCommand::Settled { group, voters, learners });
            }
        }
    }

    /// Where this node leads the meta group: proposes what should move next.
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
            // The others have yet to report.
            too_full.retain(|peer| capacities.0.contains_key(peer));
            for peer in too_full.difference(&self.moves.too_full) {
                let node = &meta.members[peer].node;
                tracing::warn!(
                    "replicas wait for room on the disk of node {node}; next: enlarge it, or add a node"
                );
            }
            (self.moves.too_full, self.moves.next_look) = (too_full, Some(Instant::now() + ROOM_LOOK));
            return;
        }
        // What is proposed changes the state, or the next look proposes it again.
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
        // Nobody waits for the answer: the map tells.
        let (to, _) = oneshot::channel();
        self.gather_proposal(GroupId::META, command.encode().into(), WriteScope::All, Responder::One(to));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(group: u32) -> GroupMembers {
        GroupMembers { group: GroupId(group), voters: Vec::new(), learners: Vec::new() }
    }

    #[tokio::test]
    async fn a_report_is_repeated_ever_more_rarely_until_there_is_nothing_to_say() {
        let (mut reports, begin) = (Reports::default(), Instant::now());
        let (mut now, mut pauses) = (begin, Vec::new());
        for _ in 0..10 {
            assert!(reports.is_due(GroupId(1), now));
            reports.made(GroupId(1), now);
            let next = reports.0[&GroupId(1)].next;
            assert!(!reports.is_due(GroupId(1), next - Duration::from_millis(1)));
            pauses.push((next - now).as_secs());
            now = next;
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60, 60, 60]);
        assert!(reports.is_due(GroupId(2), begin), "another group's reports are its own");
        reports.keep(&[members(1)]);
        assert_eq!(reports.most_made(&[members(1), members(2)]), 10);
        reports.keep(&[members(2)]);
        assert!(reports.is_due(GroupId(1), begin), "when it has something to say again it begins anew");
    }
}
