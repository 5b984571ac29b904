//! The routing cache: the known nodes and each partition's presumed leader.
//!
//! Everything here is a hint. A wrong one costs a hop, since a node forwards requests to the leader.

use std::collections::BTreeMap;

use kotoba_db_cluster_proto::v1;
use kotoba_placement::PartitionId;
use tokio::time::Instant;

use super::health::{Health, PROBE_INTERVAL};

#[derive(Clone, Debug, Default)]
pub(super) struct Routes {
    /// `HOST:PORT` of every node, seed addresses first.
    addresses: Vec<String>,
    /// In the order of `addresses`.
    nodes: Vec<Node>,
    cluster_id: String,
    leaders: BTreeMap<u32, usize>,
    partition_count: u32,
    /// The first partition count that a node reported. The caller may still be iterating over those partitions.
    pub(super) first_count: Option<u32>,
    epoch: u64,
}

#[derive(Clone, Copy, Debug)]
struct Node {
    health: Health,
    /// `None` while a probe is under way.
    next_probe: Option<Instant>,
}

impl Routes {
    pub(super) fn new(endpoints: Vec<String>) -> Self {
        let mut routes = Self::default();
        for endpoint in endpoints {
            let node = routes.index_of(endpoint);
            routes.nodes[node].health = Health::Fit;
        }
        routes
    }

    pub(super) fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// The partition count, or 0 while it is unknown.
    pub(super) fn partition_count(&self) -> u32 {
        self.partition_count
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch
    }

    pub(super) fn leader_of(&self, partition: PartitionId) -> Option<&str> {
        self.leaders.get(&partition.0).map(|&node| self.addresses[node].as_str())
    }

    /// Updates the routes from a cluster configuration.
    pub(super) fn learn(&mut self, config: &v1::ClusterConfig) {
        if config.version < self.epoch {
            return;
        }
        self.epoch = config.version;
        self.cluster_id.clone_from(&config.cluster_id);
        self.partition_count = config.partition_count;
        self.first_count = self.first_count.or(Some(config.partition_count).filter(|count| *count > 0));
        let mut by_id = BTreeMap::new();
        for node in &config.nodes {
            if let Some(address) = address_of(node) {
                by_id.insert(node.id.as_str(), self.index_of(address));
            }
        }
        for partition in &config.partitions {
            if let Some(&node) = by_id.get(partition.leader.as_str()) {
                self.leaders.insert(partition.partition, node);
            }
        }
    }

    /// Records the leader hint of a response.
    pub(super) fn learn_leader(&mut self, partition: PartitionId, address: &str) {
        if !address.is_empty() {
            let node = self.index_of(address.to_owned());
            self.leaders.insert(partition.0, node);
        }
    }

    /// Ranks a node last and forgets that it leads anything: a call to it failed.
    pub(super) fn mark_failed(&mut self, address: &str, now: Instant) {
        let failed = self.index_of(address.to_owned());
        self.leaders.retain(|_, node| *node != failed);
        let node = &mut self.nodes[failed];
        if !matches!(node.health, Health::Failed(_)) {
            node.next_probe = node.next_probe.map(|_| now + PROBE_INTERVAL);
        }
        node.health = Health::Failed(now);
    }

    /// Records a node's self-reported health. Only a probe clears a failure.
    pub(super) fn update_health(&mut self, address: &str, health: Health) {
        let node = self.index_of(address.to_owned());
        if !matches!(self.nodes[node].health, Health::Failed(_)) {
            self.set_health(node, health, Instant::now());
        }
    }

    /// All addresses, best first. Among equals the seed addresses come first, since others may be in another region.
    pub(super) fn ranked(&self) -> Vec<String> {
        let mut nodes: Vec<_> = self.nodes.iter().zip(&self.addresses).collect();
        nodes.sort_by_key(|(node, _)| node.health);
        nodes.into_iter().map(|(_, address)| address.clone()).collect()
    }

    /// The partition's leader, unless that has failed and another node is fit; else the best node.
    pub(super) fn target(&self, partition: Option<PartitionId>) -> &str {
        let best = self.best();
        let is_usable = |leader: &usize| {
            !matches!((self.nodes[*leader].health, self.nodes[best].health), (Health::Failed(_), Health::Fit))
        };
        let leader = partition.and_then(|partition| self.leaders.get(&partition.0).copied());
        &self.addresses[leader.filter(is_usable).unwrap_or(best)]
    }

    /// The nodes to probe now, each with its health so far.
    pub(super) fn begin_probes(&mut self, now: Instant) -> Vec<(String, Health)> {
        let (best, mut due) = (self.best(), Vec::new());
        let has_choice = self.nodes.len() > 1;
        let is_searching = self.nodes[best].health != Health::Fit;
        for (index, node) in self.nodes.iter_mut().enumerate() {
            let matters =
                is_searching || index == best || matches!(node.health, Health::Unfit | Health::Failed(_));
            if has_choice && matters && node.next_probe.take_if(|at| *at <= now).is_some() {
                due.push((self.addresses[index].clone(), node.health));
            }
        }
        due
    }

    /// Records a probe's result, unless a call has changed the node's health meanwhile.
    pub(super) fn end_probe(&mut self, address: &str, before: Health, found: Option<Health>, now: Instant) {
        let index = self.index_of(address.to_owned());
        let node = &mut self.nodes[index];
        node.next_probe = Some(now + PROBE_INTERVAL);
        match (found, before) {
            _ if node.health != before => {}
            (Some(health), _) => self.set_health(index, health, now),
            (None, Health::Failed(_)) => {}
            (None, _) => node.health = Health::Failed(now),
        }
    }

    /// An address may be another cluster's by now.
    pub(super) fn is_same_cluster(&self, config: &v1::ClusterConfig) -> bool {
        self.cluster_id.is_empty() || self.cluster_id == config.cluster_id
    }

    /// Whether several nodes were fit when last heard from.
    pub(super) fn has_fit_alternative(&self) -> bool {
        self.nodes.iter().filter(|node| node.health == Health::Fit).count() > 1
    }

    /// Whether calls go to another node than the first endpoint.
    pub(super) fn is_away(&self) -> bool {
        self.best() != 0
    }

    fn set_health(&mut self, index: usize, health: Health, now: Instant) {
        if (self.nodes[index].health, health) == (Health::Fit, Health::Unfit) && index == self.best() {
            // The others have not been probed lately. This node may be unfit because they are gone.
            for node in self.nodes.iter_mut().filter(|node| node.health == Health::Fit) {
                *node = Node { health: Health::Untried, next_probe: node.next_probe.map(|_| now) };
            }
        }
        self.nodes[index].health = health;
    }

    fn best(&self) -> usize {
        (0..self.nodes.len()).min_by_key(|node| self.nodes[*node].health).expect("a client has an endpoint")
    }

    fn index_of(&mut self, address: String) -> usize {
        self.addresses.iter().position(|known| *known == address).unwrap_or_else(|| {
            self.addresses.push(address);
            self.nodes
                .push(Node { health: Health::Untried, next_probe: Some(Instant::now() + PROBE_INTERVAL) });
            self.addresses.len() - 1
        })
    }
}

/// `HOST:PORT` of a node, if the message has both.
pub fn address_of(node: &v1::NodeId) -> Option<String> {
    let has_port = |text: &str| text.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    match (node.address.as_str(), node.port) {
        ("", _) => None,
        (address, _) if has_port(address) && !address.ends_with(']') => Some(address.to_owned()),
        (_, 0) => None,
        (host, port) => Some(format!("{host}:{port}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(version: u64, leader: &str) -> v1::ClusterConfig {
        let node = |id: &str, address: &str, port| v1::NodeId {
            id: id.into(),
            address: address.into(),
            port,
            ..Default::default()
        };
        v1::ClusterConfig {
            nodes: vec![node("a", "h", 1), node("b", "h:2", 2), node("c", "", 3)],
            version,
            partition_count: 8,
            partitions: vec![v1::PartitionReplicas {
                partition: 5,
                nodes: vec![],
                leader: leader.into(),
                learners: vec![],
            }],
            ..Default::default()
        }
    }

    #[test]
    fn a_sick_endpoint_is_left_only_for_a_node_that_answers_and_only_until_it_recovers() {
        let mut routes = Routes::new(vec!["h:2".into()]);
        routes.learn(&config(3, "a"));
        let mut now = Instant::now();
        let (fit, unfit) = (Some(Health::Fit), Some(Health::Unfit));
        for (endpoint, other, probes, target) in [
            (fit, fit, 1, "h:2"),
            (unfit, None, 1, "h:2"),
            (unfit, None, 2, "h:2"),
            (unfit, fit, 2, "h:1"),
            (fit, fit, 2, "h:2"),
            (None, fit, 1, "h:1"),
            (fit, fit, 2, "h:2"),
            (unfit, None, 1, "h:2"),
        ] {
            now += PROBE_INTERVAL;
            let due = routes.begin_probes(now);
            assert_eq!((due.len(), routes.begin_probes(now).len()), (probes, 0));
            for (address, before) in due {
                routes.end_probe(&address, before, if address == "h:2" { endpoint } else { other }, now);
            }
            assert_eq!(routes.target(None), target, "{endpoint:?}, {other:?}");
        }
    }

    #[test]
    fn leaders_are_learnt_from_the_cluster_and_from_answers() {
        let mut routes = Routes::new(vec!["h:2".into(), "h:2".into()]);
        routes.learn(&config(3, "a"));
        assert_eq!(routes.addresses(), ["h:2", "h:1"]);
        assert_eq!(routes.leader_of(PartitionId(5)), Some("h:1"));
        assert_eq!(routes.leader_of(PartitionId(6)), None);
        routes.learn_leader(PartitionId(5), "h:2");
        assert_eq!(routes.leader_of(PartitionId(5)), Some("h:2"));
        routes.learn(&config(2, "a"));
        assert_eq!(routes.leader_of(PartitionId(5)), Some("h:2"), "an older map changes nothing");
        routes.mark_failed("h:2", Instant::now());
        assert_eq!(routes.leader_of(PartitionId(5)), None);
        assert_eq!((routes.partition_count(), routes.epoch()), (8, 3));
    }
}
