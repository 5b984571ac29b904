//! What gossip says of the members, as events and counts.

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
    /// It was never seen since this node started.
    never: bool,
    heard: Option<Duration>,
    health: Health,
}

/// What the node says of a member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Report {
    pub(super) health: Health,
    /// Changes with each heartbeat.
    pub(super) heard: Option<Duration>,
    pub(super) is_connected: bool,
}

impl Members {
    /// Takes note of who is a member now, and how each is. Returns what changed.
    pub(super) fn observe(&mut self, now: Instant, members: &BTreeMap<NodeId, Report>) -> Vec<ClusterEvent> {
        let mut events = Vec::new();
        self.seen.retain(|node, _| {
            let stays = members.contains_key(node);
            if !stays {
                events.push(ClusterEvent::NodeLeft(node.clone()));
            }
            stays
        });
        for (node, report) in members {
            let sighting = self.seen.entry(node.clone()).or_insert(MemberLiveness {
                last: now,
                never: true,
                heard: None,
                health: Health::Alive,
            });
            let is_heard = std::mem::replace(&mut sighting.heard, report.heard) < report.heard;
            if report.health == Health::Alive && (is_heard || report.is_connected && sighting.never) {
                sighting.last = now;
                if std::mem::take(&mut sighting.never) {
                    events.push(ClusterEvent::NodeJoined(node.clone()));
                } else if sighting.health != Health::Alive {
                    events.push(ClusterEvent::NodeRecovered(node.clone()));
                }
                sighting.health = Health::Alive;
                continue;
            }
            let health = report.health;
            if health > sighting.health {
                sighting.health = health;
                events.push(match health {
                    Health::Failed => ClusterEvent::NodeFailed(node.clone()),
                    Health::Alive | Health::Suspected => ClusterEvent::NodeSuspected(node.clone()),
                });
            }
        }
        events
    }

    /// Records that somebody suspects a member. It counts as alive again once it is seen. Returns
    /// whether this is news; `None` where it is no member.
    pub(super) fn suspect(&mut self, node: &NodeId) -> Option<bool> {
        let sighting = self.seen.get_mut(node)?;
        let news = sighting.health == Health::Alive;
        sighting.health = sighting.health.max(Health::Suspected);
        Some(news)
    }

    /// The figures of all members, this node included.
    pub(super) fn stats(&self, replication_factor: usize, partition_count: usize) -> ClusterStats {
        let count = |health| self.seen.values().filter(|sighting| sighting.health == health).count();
        ClusterStats {
            total_nodes: self.seen.len() + 1,
            active_nodes: count(Health::Alive) + 1,
            suspected_nodes: count(Health::Suspected),
            failed_nodes: count(Health::Failed),
            replication_factor,
            partition_count,
        }
    }

    /// For how long the member that is silent longest has been silent: so long its replicas have
    /// not heard of new writes.
    pub(super) fn silence(&self, now: Instant) -> Duration {
        let silent = self.seen.values().filter(|sighting| sighting.health != Health::Alive);
        silent.map(|sighting| now.duration_since(sighting.last)).max().unwrap_or_default()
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
