//! What Louvain and Leiden share: modularity, the move of one node, and aggregation.

use std::sync::Arc;

use crate::{Adjacency, Cancelled, Graph, Job, Node, graph::SparseSums};

/// An undirected graph whose nodes stand for sets of the input's nodes. No weight is negative.
#[derive(Clone)]
pub(super) struct Level {
    pub(super) graph: Graph,
    /// Weighted degrees.
    pub(super) volumes: Vec<f64>,
    total_volume: f64,
    /// The resolution over the total volume: the expected weight between two sets is this times their volumes.
    pub(super) density: f64,
}

impl Level {
    pub(super) fn new(graph: Graph, resolution: f64, job: &Job) -> Result<Self, Cancelled> {
        let volumes = graph.weighted_degrees(job)?;
        let total_volume = Some(volumes.iter().sum()).filter(|total| *total > 0.0).unwrap_or(1.0);
        Ok(Self { graph, volumes, total_volume, density: resolution / total_volume })
    }

    pub(super) fn node_count(&self) -> usize {
        self.volumes.len()
    }

    pub(super) fn community_volumes(&self, partition: &[Node]) -> Vec<f64> {
        let mut volumes = vec![0.0; self.node_count()];
        partition
            .iter()
            .zip(&self.volumes)
            .for_each(|(community, volume)| volumes[*community as usize] += volume);
        volumes
    }

    pub(super) fn modularity(&self, partition: &[Node], job: &Job) -> Result<f64, Cancelled> {
        let (mut inside, mut work) = (0.0, job.counter());
        for (node, own) in partition.iter().enumerate() {
            work.add(self.graph.degree(node))?;
            inside += self
                .graph
                .edges(node)
                .map(|(other, weight)| f64::from(partition[other] == *own) * weight)
                .sum::<f64>();
        }
        let expected: f64 =
            self.community_volumes(partition).iter().map(|volume| self.density * volume * volume).sum();
        Ok((inside - expected) / self.total_volume)
    }

    /// The level with a node for each of `count` communities.
    pub(super) fn aggregate(&self, partition: &[Node], count: usize, job: &Job) -> Result<Self, Cancelled> {
        let membership = Vec::from_iter((0..).zip(partition).map(|(node, community)| [*community, node]));
        let (members, _) = Adjacency::from_edges(count, &membership, job)?;
        let edges = self.graph.adjacency.edge_count();
        let (mut adjacency, mut weights) =
            (Adjacency::with_capacity(count, edges), Vec::with_capacity(edges));
        let (mut sums, mut work) = (SparseSums::new(count), job.counter());
        for community in 0..count {
            for member in members.neighbors(community) {
                work.add(4 * self.graph.degree(*member as usize))?;
                self.graph
                    .edges(*member as usize)
                    .for_each(|(other, weight)| sums.add(partition[other], weight));
            }
            sums.entries.sort_unstable_by_key(|entry| entry.0);
            adjacency.push(sums.entries.iter().map(|entry| entry.0));
            weights.extend(sums.entries.iter().map(|entry| entry.1));
            sums.clear();
        }
        let graph =
            Graph { adjacency: adjacency.into(), weights: Some(Arc::new(weights)), is_undirected: true };
        Ok(Self { graph, volumes: self.community_volumes(partition)[..count].to_vec(), ..*self })
    }
}

/// A partition whose nodes move greedily.
pub(super) struct Mover<'a> {
    level: &'a Level,
    pub(super) partition: &'a mut [Node],
    volumes: Vec<f64>,
    sizes: Vec<u32>,
    empty: Vec<Node>,
    links: SparseSums,
}

impl<'a> Mover<'a> {
    pub(super) fn new(level: &'a Level, partition: &'a mut [Node]) -> Self {
        let mut sizes = vec![0; partition.len()];
        partition.iter().for_each(|community| sizes[*community as usize] += 1);
        let empty =
            (0..).zip(&sizes).filter(|(_, size)| **size == 0).map(|(community, _)| community).collect();
        let (volumes, links) = (level.community_volumes(partition), SparseSums::new(partition.len()));
        Self { level, partition, volumes, sizes, empty, links }
    }

    /// Moves a node to its best community, which may be a new one. Returns the gain in modularity, or `None` if it stays.
    #[inline]
    pub(super) fn improve(&mut self, node: usize) -> Option<f64> {
        /// Rounding errors must not move a node back and forth for ever.
        const RELATIVE_GAIN_MIN: f64 = 1e-10;

        let (level, own) = (self.level, self.partition[node]);
        self.links.clear();
        self.links.add(own, 0.0);
        for (other, weight) in level.graph.edges(node).filter(|edge| edge.0 != node) {
            self.links.add(self.partition[other], weight);
        }
        let (volume, pull) = (level.volumes[node], level.volumes[node] * level.density);
        let staying = self.links.entries[0].1 - pull * (self.volumes[own as usize] - volume);
        let mut best = (own, staying + RELATIVE_GAIN_MIN * volume);
        for (community, weight) in &self.links.entries[1..] {
            let value = weight - pull * self.volumes[*community as usize];
            if value > best.1 {
                best = (*community, value);
            }
        }
        if best.1 < 0.0 && self.sizes[own as usize] > 1 {
            best = (self.empty.pop().expect("there are fewer communities than nodes"), 0.0);
        }
        if best.0 == own {
            return None;
        }
        self.partition[node] = best.0;
        self.volumes[own as usize] -= volume;
        self.volumes[best.0 as usize] += volume;
        self.sizes[own as usize] -= 1;
        self.sizes[best.0 as usize] += 1;
        self.empty.extend((self.sizes[own as usize] == 0).then_some(own));
        Some(2.0 * (best.1 - staying) / level.total_volume)
    }
}
