//! Failure detection by gossip of heartbeat counters.
//!
//! Every node counts its heartbeats and sends them to the others. Periodically, and sooner if a heartbeat is overdue, it exchanges all
//! counters that it knows with a few peers. So a member counts as alive while any node hears it, even for nodes whose link to it is
//! broken. Only a higher counter refreshes a member, so gossip about a dead member dies out.
//!
//! Membership comes from the meta group. No election or commit depends on this detector, and replicas move only through
//! [`absence`](super::absence).

use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

use kotoba_consensus::raft::PeerId;

/// The number of members that are polled in a round.
const FANOUT: usize = 3;

/// The intervals and time-outs.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    pub heartbeat: Duration,
    pub gossip: Duration,
    /// The interval between checks for failed members.
    pub detection: Duration,
    pub suspect_after: Duration,
    pub fail_after: Duration,
}

/// A member's health, from good to bad.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    #[default]
    Alive,
    Suspected,
    Failed,
}

impl Health {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Suspected => "suspected",
            Self::Failed => "failed",
        }
    }
}

/// The state of the link from this node to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    Down,
    Up,
}

/// The latest heartbeat of a member that the sender knows of.
#[derive(Clone, Copy, Debug)]
pub struct Heartbeat {
    pub peer: PeerId,
    pub count: u64,
    pub age: Duration,
}

/// A gossip message. It may be lost, delayed or duplicated.
#[derive(Clone, Debug)]
pub struct Message {
    pub heartbeats: Vec<Heartbeat>,
    pub asks: bool,
}

/// The liveness of another member, as gossip reports it.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemberLiveness {
    pub health: Health,
    /// When the member was last known to be alive, unless that was before `since`.
    pub heard: Option<Duration>,
    /// When this node learned of the member.
    since: Duration,
    count: u64,
}

impl MemberLiveness {
    fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(self.heard.unwrap_or(self.since))
    }
}

/// One node's gossip state. Times are measured from the node's start.
#[derive(Debug)]
pub struct Gossip {
    own: PeerId,
    timing: Timing,
    count: u64,
    others: BTreeMap<PeerId, MemberLiveness>,
    /// The member that was polled last. Members are polled round-robin.
    last_polled: PeerId,
    next_heartbeat: Duration,
    next_round: Duration,
    next_detection: Duration,
}

impl Gossip {
    pub const fn new(own: PeerId, timing: Timing) -> Self {
        let now = Duration::ZERO;
        Self {
            own,
            timing,
            count: 0,
            others: BTreeMap::new(),
            last_polled: own,
            next_heartbeat: now,
            next_round: now,
            next_detection: now,
        }
    }

    pub const fn others(&self) -> &BTreeMap<PeerId, MemberLiveness> {
        &self.others
    }

    /// Advances the time. `links` lists all other members. Returns the messages to send.
    pub fn tick(&mut self, now: Duration, links: &BTreeMap<PeerId, Link>) -> Vec<(PeerId, Message)> {
        self.others.retain(|peer, _| links.contains_key(peer));
        for &peer in links.keys() {
            self.others.entry(peer).or_insert(MemberLiveness { since: now, ..MemberLiveness::default() });
        }
        self.update_health(now);
        self.outgoing_messages(now, links)
    }

    /// Handles a message, and returns the reply.
    pub fn receive(&mut self, now: Duration, from: PeerId, message: &Message) -> Option<Message> {
        self.others.get_mut(&from)?.heard = Some(now);
        for &Heartbeat { peer, count, age } in &message.heartbeats {
            if peer == self.own {
                // After a restart, the counter continues above the value that the others remember.
                self.count = self.count.max(count);
            } else if let Some(other) = self.others.get_mut(&peer).filter(|other| count > other.count) {
                other.count = count;
                other.heard = other.heard.max(now.checked_sub(age).filter(|at| *at >= other.since));
            }
        }
        message.asks.then(|| Message { heartbeats: self.all(now), asks: false })
    }

    fn update_health(&mut self, now: Duration) {
        let Timing { detection, suspect_after, fail_after, .. } = self.timing;
        let detects = is_due(&mut self.next_detection, now, detection);
        for other in self.others.values_mut() {
            let silence = other.silence(now);
            other.health = if silence >= fail_after && (detects || other.health == Health::Failed) {
                Health::Failed
            } else if silence > suspect_after {
                Health::Suspected
            } else {
                Health::Alive
            };
        }
    }

    fn outgoing_messages(&mut self, now: Duration, links: &BTreeMap<PeerId, Link>) -> Vec<(PeerId, Message)> {
        let Timing { heartbeat, gossip, .. } = self.timing;
        let beats = is_due(&mut self.next_heartbeat, now, heartbeat);
        self.count = self.count.saturating_add(u64::from(beats));
        let is_overdue = |other: &MemberLiveness| {
            beats && other.health != Health::Failed && other.silence(now) > heartbeat
        };
        let is_round = is_due(&mut self.next_round, now, gossip) || self.others.values().any(is_overdue);
        let mut reachable: Vec<_> =
            links.iter().filter(|(_, link)| **link == Link::Up).map(|(peer, _)| *peer).collect();
        reachable.sort_by_key(|peer| *peer <= self.last_polled);
        let mut messages = Vec::new();
        for (position, peer) in reachable.into_iter().enumerate() {
            let has_turn = is_round && position < FANOUT;
            if has_turn {
                self.last_polled = peer;
            }
            if has_turn || is_overdue(&self.others[&peer]) {
                messages.push((peer, Message { heartbeats: self.all(now), asks: true }));
            } else if beats {
                messages.push((peer, Message { heartbeats: [self.heartbeat()].into(), asks: false }));
            }
        }
        messages
    }

    const fn heartbeat(&self) -> Heartbeat {
        Heartbeat { peer: self.own, count: self.count, age: Duration::ZERO }
    }

    fn all(&self, now: Duration) -> Vec<Heartbeat> {
        let to_heartbeat = |(&peer, other): (&PeerId, &MemberLiveness)| {
            let age = other.heard.map_or(Duration::MAX, |heard| now.saturating_sub(heard));
            Heartbeat { peer, count: other.count, age }
        };
        self.others.iter().map(to_heartbeat).chain([self.heartbeat()]).collect()
    }
}

fn is_due(next: &mut Duration, now: Duration, interval: Duration) -> bool {
    let is_due = now >= *next;
    if is_due {
        *next = now.saturating_add(interval);
    }
    is_due
}

#[cfg(test)]
#[path = "gossip_tests.rs"]
mod tests;
