use alloc::collections::BTreeSet;

use super::{
    Health::{Alive, Failed, Suspected},
    *,
};

const TIMING: Timing = Timing {
    heartbeat: Duration::from_secs(1),
    gossip: Duration::from_secs(2),
    detection: Duration::from_secs(5),
    suspect_after: Duration::from_secs(3),
    fail_after: Duration::from_secs(15),
};

/// Nodes whose messages take a quarter of a second.
struct Net {
    nodes: Vec<Gossip>,
    now: Duration,
    in_flight: Vec<(PeerId, PeerId, Message)>,
}

impl Net {
    fn new(nodes: u64) -> Self {
        let nodes = (0..nodes).map(|own| Gossip::new(PeerId(own), TIMING)).collect();
        let mut net = Self { nodes, now: Duration::ZERO, in_flight: Vec::new() };
        assert_eq!(net.run(20, |_, _| false), [Alive]);
        net
    }

    /// Returns the distinct health states that node 0 has assigned to node 1. Messages are lost without a link going down.
    fn run(&mut self, seconds: u32, is_lost: fn(u64, u64) -> bool) -> Vec<Health> {
        let mut observed = BTreeSet::new();
        let all = (0..self.nodes.len() as u64).map(PeerId);
        for _ in 0..seconds * 4 {
            self.now += Duration::from_millis(250);
            for (from, to, message) in core::mem::take(&mut self.in_flight) {
                if !is_lost(from.0, to.0) && !is_lost(to.0, from.0) {
                    let answer = self.nodes[to.0 as usize].receive(self.now, from, &message);
                    self.in_flight.extend(answer.map(|answer| (to, from, answer)));
                }
            }
            for node in &mut self.nodes {
                let links =
                    all.clone().filter(|peer| *peer != node.own).map(|peer| (peer, Link::Up)).collect();
                let sent = node.tick(self.now, &links);
                self.in_flight.extend(sent.into_iter().map(|(to, message)| (node.own, to, message)));
            }
            observed.insert(self.nodes[0].others[&PeerId(1)].health);
        }
        observed.into_iter().collect()
    }
}

#[test]
fn silence_becomes_suspicion_then_failure_and_ends_with_a_heartbeat() {
    let mut net = Net::new(5);
    for (seconds, observed) in [
        (2, &[Alive][..]),
        (2, &[Alive, Suspected]),
        (10, &[Suspected]),
        (6, &[Suspected, Failed]),
        (60, &[Failed]),
    ] {
        assert_eq!(net.run(seconds, |node, _| node == 1), observed, "until {:?}", net.now);
    }
    net.run(2, |_, _| false);
    assert_eq!(net.run(20, |_, _| false), [Alive]);
}

#[test]
fn a_member_that_others_hear_is_never_suspected() {
    for nodes in [3, 7, 20] {
        assert_eq!(Net::new(nodes).run(60, |from, to| (from, to) == (0, 1)), [Alive], "of {nodes}");
    }
}

#[test]
fn a_restarted_member_is_heard_of_through_others() {
    let mut net = Net::new(3);
    net.run(100, |node, _| node == 1);
    net.nodes[1] = Gossip::new(PeerId(1), TIMING);
    net.run(5, |from, to| (from, to) == (0, 1));
    assert_eq!(net.run(20, |from, to| (from, to) == (0, 1)), [Alive]);
}

#[test]
fn a_restarted_node_ignores_an_old_heartbeat() {
    let mut net = Net::new(3);
    net.run(30, |node, _| node == 1);
    net.nodes[0] = Gossip::new(PeerId(0), TIMING);
    net.run(5, |node, _| node == 1);
    assert_eq!(net.nodes[0].others[&PeerId(1)].heard, None);
}

#[test]
fn a_member_with_longer_intervals_is_polled() {
    let mut net = Net::new(20);
    net.nodes[1].timing = Timing { heartbeat: Duration::MAX, gossip: Duration::MAX, ..TIMING };
    assert_eq!(net.run(30, |_, _| false), [Alive]);
}

#[test]
fn gossip_adds_no_member() {
    let Net { mut nodes, now, .. } = Net::new(3);
    nodes[0].tick(now, &[(PeerId(1), Link::Up)].into());
    let message = Message { heartbeats: nodes[2].all(now), asks: true };
    assert!(nodes[0].receive(now, PeerId(2), &message).is_none());
    assert!(nodes[0].receive(now, PeerId(1), &message).is_some());
    assert!(nodes[0].others.keys().eq([&PeerId(1)]));
}
