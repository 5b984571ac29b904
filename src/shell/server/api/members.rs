//! Turns gossip's liveness reports into events and member counts.

use std::{collections::BTreeMap, time::Duration};

use kotoba_placement::gossip::Health;
use kotoba_rpc::types::cluster::{ClusterEvent, ClusterStats, NodeId};
use tokio::time::Instant;

/// What is known of the other members.
#[derive(Debug, Default)]
pub(super) struct Members {
    seen: BTreeMap<NodeId, MemberLiveness>,
}

#[derive(Debug)]
struct MemberLiveness {
    last: Instant,
    /// Whether it has not been seen since this node started.
    is_unseen: bool,
    heard: Option<Duration>,
    health: Health,
}

/// The failure detector's report on a member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Report {
    pub(super) health: Health,
    /// Changes with each heartbeat.
    pub(super) heard: Option<Duration>,
    pub(super) is_connected: bool,
}

impl Members {
    /// Records the current members and their health, and returns the resulting events.
    pub(super) fn observe(&mut self, now: Instant, members: &BTreeMap<NodeId, Report>) -> Vec<ClusterEvent> {
        let mut events = Vec::new();
        self.seen.retain(|node, _| {
            let is_member = members.contains_key(node);
            if !is_member {
                events.push(ClusterEvent::NodeLeft(node.clone()));
            }
            is_member
        });
        for (node, report) in members {
            let liveness = self.seen.entry(node.clone()).or_insert(MemberLiveness {
                last: now,
                is_unseen: true,
                heard: None,
                health: Health::Alive,
            });
            let is_heard = std::mem::replace(&mut liveness.heard, report.heard) < report.heard;
            if report.health == Health::Alive && (is_heard || report.is_connected && liveness.is_unseen) {
                liveness.last = now;
                if std::mem::take(&mut liveness.is_unseen) {
                    events.push(ClusterEvent::NodeJoined(node.clone()));
                } else if liveness.health != Health::Alive {
                    events.push(ClusterEvent::NodeRecovered(node.clone()));
                }
                liveness.health = Health::Alive;
                continue;
            }
            let health = report.health;
            if health > liveness.health {
                liveness.health = health;
                events.push(match health {
                    Health::Failed => ClusterEvent::NodeFailed(node.clone()),
                    Health::Alive | Health::Suspected => ClusterEvent::NodeSuspected(node.clone()),
                });
            }
        }
        events
    }

    /// Marks a member as suspected until it is seen again. Returns whether it was alive before, or `None` if it is not a member.
    pub(super) fn suspect(&mut self, node: &NodeId) -> Option<bool> {
        let liveness = self.seen.get_mut(node)?;
        let is_new = liveness.health == Health::Alive;
        liveness.health = liveness.health.max(Health::Suspected);
        Some(is_new)
    }

    /// Counts all members, including this node.
    pub(super) fn stats(&self, replication_factor: usize, partition_count: usize) -> ClusterStats {
        let count = |health| self.seen.values().filter(|liveness| liveness.health == health).count();
        ClusterStats {
            total_nodes: self.seen.len() + 1,
            active_nodes: count(Health::Alive) + 1,
            suspected_nodes: count(Health::Suspected),
            failed_nodes: count(Health::Failed),
            replication_factor,
            partition_count,
        }
    }

    /// The longest time for which a suspected or failed member has been silent, and so has missed writes.
    pub(super) fn longest_silence(&self, now: Instant) -> Duration {
        let silent = self.seen.values().filter(|liveness| liveness.health != Health::Alive);
        silent.map(|liveness| now.duration_since(liveness.last)).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observe(members: &mut Members, health: Health, heard: Option<u64>) -> Vec<ClusterEvent> {
        let report = Report { health, heard: heard.map(Duration::from_secs), is_connected: false };
        members.observe(Instant::now(), &[(b(), report)].into())
    }

    fn b() -> NodeId {
        NodeId::from("b")
    }

    #[tokio::test]
    async fn each_change_of_a_member_is_one_event() {
        let mut members = Members::default();
        assert_eq!(observe(&mut members, Health::Alive, None), []);
        for (health, heard, event) in [
            (Health::Alive, 1, ClusterEvent::NodeJoined(b())),
            (Health::Suspected, 1, ClusterEvent::NodeSuspected(b())),
            (Health::Failed, 1, ClusterEvent::NodeFailed(b())),
            (Health::Alive, 30, ClusterEvent::NodeRecovered(b())),
        ] {
            assert_eq!(observe(&mut members, health, Some(heard)), [event]);
            assert_eq!(observe(&mut members, health, Some(heard)), []);
            assert_eq!(members.stats(3, 64).failed_nodes, usize::from(health == Health::Failed));
        }
        assert_eq!(members.observe(Instant::now(), &BTreeMap::new()), [ClusterEvent::NodeLeft(b())]);
        assert_eq!(members.stats(3, 64).total_nodes, 1);
    }

    #[tokio::test]
    async fn a_suspicion_from_outside_lasts_until_the_next_heartbeat() {
        let mut members = Members::default();
        observe(&mut members, Health::Alive, Some(1));
        assert_eq!(members.suspect(&b()), Some(true));
        assert_eq!(members.suspect(&b()), Some(false));
        assert_eq!(members.suspect(&NodeId::from("z")), None);
        assert_eq!(observe(&mut members, Health::Alive, Some(1)), []);
        assert_eq!(members.stats(3, 64).suspected_nodes, 1);
        assert_eq!(observe(&mut members, Health::Alive, Some(2)), [ClusterEvent::NodeRecovered(b())]);
    }
}
