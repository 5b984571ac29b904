//! Graphs in compressed sparse row (CSR) form: four bytes for each node and each edge.

use std::{ops::Range, sync::Arc};

use crate::{Cancelled, Job, job::CHUNK_NODES};

/// Nodes are numbered from 0.
pub type Node = u32;

pub const NO_NODE: Node = Node::MAX;

/// The outgoing edges of each node, sorted by target.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub struct Adjacency {
    offsets: Vec<u32>,
    targets: Vec<Node>,
}

impl Adjacency {
    /// Leaves room for the same edges in both directions.
    pub const EDGES_MAX: usize = (u32::MAX / 2) as usize;

    /// Sorts edges by source and target. Also returns, for each sorted edge, its index in `edges`.
    pub fn from_edges(nodes: usize, edges: &[[Node; 2]], job: &Job) -> Result<(Self, Vec<u32>), Cancelled> {
        let offsets = offsets_of(nodes, edges.iter().map(|edge| edge[0]), job)?;
        let (mut next, mut entries, mut work) = (offsets.clone(), vec![0_u64; edges.len()], job.counter());
        for (index, [source, target]) in (0..).zip(edges) {
            work.add(1)?;
            entries[next[*source as usize] as usize] = u64::from(*target) << 32 | index;
            next[*source as usize] += 1;
        }
        for ends in offsets.windows(2) {
            work.add(4 * (ends[1] - ends[0]) as usize)?;
            entries[ends[0] as usize..ends[1] as usize].sort_unstable();
        }
        let targets = entries.iter().map(|entry| (entry >> 32) as Node).collect();
        Ok((Self { offsets, targets }, entries.iter().map(|entry| *entry as u32).collect()))
    }

    /// A graph without nodes, to which [`Self::push`] adds them.
    pub fn with_capacity(nodes: usize, edges: usize) -> Self {
        let mut offsets = Vec::with_capacity(nodes + 1);
        offsets.push(0);
        Self { offsets, targets: Vec::with_capacity(edges) }
    }

    /// Adds a node with its targets, in ascending order.
    pub fn push(&mut self, targets: impl IntoIterator<Item = Node>) {
        self.targets.extend(targets);
        self.offsets.push(u32::try_from(self.targets.len()).expect("the caller keeps to EDGES_MAX"));
    }

    pub fn shrink_to_fit(&mut self) {
        self.targets.shrink_to_fit();
    }

    pub fn node_count(&self) -> usize {
        self.offsets.len() - 1
    }

    pub fn edge_count(&self) -> usize {
        self.targets.len()
    }

    pub fn bytes(&self) -> usize {
        size_of::<u32>() * (self.offsets.capacity() + self.targets.capacity())
    }

    /// The indexes of a node's edges.
    #[inline]
    pub fn range(&self, node: usize) -> Range<usize> {
        self.offsets[node] as usize..self.offsets[node + 1] as usize
    }

    #[inline]
    pub fn neighbors(&self, node: usize) -> &[Node] {
        &self.targets[self.range(node)]
    }

    /// The source and the target of the edge with an index.
    pub fn edge(&self, index: usize) -> [Node; 2] {
        [self.offsets.partition_point(|offset| *offset as usize <= index) as Node - 1, self.targets[index]]
    }
}

fn offsets_of(nodes: usize, sources: impl Iterator<Item = Node>, job: &Job) -> Result<Vec<u32>, Cancelled> {
    let (mut offsets, mut work) = (vec![0_u32; nodes + 1], job.counter());
    for source in sources {
        work.add(0)?;
        offsets[source as usize + 1] += 1;
    }
    for node in 0..nodes {
        offsets[node + 1] += offsets[node];
    }
    Ok(offsets)
}

/// A multigraph. Cloning it is cheap.
#[derive(Clone, Debug)]
pub struct Graph {
    pub adjacency: Arc<Adjacency>,
    /// A finite number for each edge; degrees and components also take NaN for a missing one. `None`: all are 1.
    pub weights: Option<Arc<Vec<f64>>>,
    /// Each edge is stored in both directions, and so a loop twice.
    pub is_undirected: bool,
}

impl Graph {
    /// An undirected graph has each edge in both directions already.
    pub fn from_edges(
        nodes: usize,
        edges: &[[Node; 2]],
        weights: Option<&[f64]>,
        is_undirected: bool,
        job: &Job,
    ) -> Result<Self, Cancelled> {
        let (adjacency, order) = Adjacency::from_edges(nodes, edges, job)?;
        let weights =
            weights.map(|weights| Arc::new(order.iter().map(|index| weights[*index as usize]).collect()));
        Ok(Self { adjacency: adjacency.into(), weights, is_undirected })
    }

    pub fn node_count(&self) -> usize {
        self.adjacency.node_count()
    }

    #[inline]
    pub fn neighbors(&self, node: usize) -> &[Node] {
        self.adjacency.neighbors(node)
    }

    #[inline]
    pub fn degree(&self, node: usize) -> usize {
        self.adjacency.range(node).len()
    }

    /// The target and the weight of each edge of a node.
    #[inline]
    pub fn edges(&self, node: usize) -> impl Iterator<Item = (usize, f64)> + Clone {
        let weights = self.weights.as_ref().map_or(&[][..], |weights| &weights[self.adjacency.range(node)]);
        let targets = self.neighbors(node).iter().enumerate();
        targets.map(move |(index, target)| (*target as usize, weights.get(index).copied().unwrap_or(1.0)))
    }

    /// For each node, the sum of its positive weights.
    pub fn weighted_degrees(&self, job: &Job) -> Result<Vec<f64>, Cancelled> {
        let mut work = job.counter();
        let degree = |node| match self.weights {
            None => work.add(0).map(|()| self.degree(node) as f64),
            Some(_) => work
                .add(self.degree(node))
                .map(|()| self.edges(node).fold(0.0, |sum, edge| sum + edge.1.max(0.0))),
        };
        (0..self.node_count()).map(degree).collect()
    }

    /// The graph with each edge reversed.
    pub fn transpose(&self, job: &Job) -> Result<Self, Cancelled> {
        if self.is_undirected {
            return Ok(self.clone());
        }
        let offsets = offsets_of(self.node_count(), self.adjacency.targets.iter().copied(), job)?;
        let mut targets = vec![0; self.adjacency.edge_count()];
        let mut weights = self.weights.as_ref().map(|weights| vec![0.0; weights.len()]);
        // Each thread reads all edges, and writes those into its own range of nodes. The scattered writes are the larger cost.
        let range_nodes = self.node_count().div_ceil(job.threads()).max(CHUNK_NODES);
        let (mut free_targets, mut free_weights) = (&mut targets[..], weights.as_deref_mut());
        let ranges = (0..self.node_count()).step_by(range_nodes).map(|first| {
            let nodes = first..self.node_count().min(first + range_nodes);
            let edges = ..(offsets[nodes.end] - offsets[first]) as usize;
            let targets = free_targets.split_off_mut(edges).expect("the offsets count the edges");
            (nodes, targets, free_weights.as_mut().and_then(|free| free.split_off_mut(edges)))
        });
        job.for_each(ranges, Vec::new, |pending, (nodes, targets, mut weights), work| {
            let mut next =
                Vec::from_iter(offsets[nodes.clone()].iter().map(|offset| offset - offsets[nodes.start]));
            // Buffered, because the cache misses of a loop without branches overlap.
            let mut flush = |pending: &mut Vec<(Node, Node, f64)>| {
                for (node, source, weight) in pending.drain(..) {
                    let index = next[node as usize] as usize;
                    next[node as usize] += 1;
                    targets[index] = source;
                    if let Some(weights) = &mut weights {
                        weights[index] = weight;
                    }
                }
            };
            for source in 0..self.node_count() {
                work.add(self.degree(source))?;
                for (target, weight) in self.edges(source).filter(|(target, _)| nodes.contains(target)) {
                    pending.push(((target - nodes.start) as Node, source as Node, weight));
                    if pending.len() == CHUNK_NODES {
                        flush(pending);
                    }
                }
            }
            flush(pending);
            Ok(())
        })?;
        Ok(Self {
            adjacency: Adjacency { offsets, targets }.into(),
            weights: weights.map(Arc::new),
            is_undirected: false,
        })
    }

    /// The graph with each edge in both directions.
    pub fn to_undirected(&self, job: &Job) -> Result<Self, Cancelled> {
        if self.is_undirected {
            return Ok(self.clone());
        }
        let nodes = Vec::from_iter(0..self.node_count() as Node);
        let both = Self::union(&[self.clone(), self.transpose(job)?], &nodes, job)?;
        Ok(Self { is_undirected: true, ..both })
    }

    /// The edges of several graphs among some of their nodes, which ascend and are numbered anew.
    pub fn union(graphs: &[Self], nodes: &[Node], job: &Job) -> Result<Self, Cancelled> {
        if let [only] = graphs
            && only.node_count() == nodes.len()
        {
            return Ok(only.clone());
        }
        let mut renumbered = vec![NO_NODE; nodes.last().map_or(0, |last| *last as usize + 1)];
        (0..).zip(nodes).for_each(|(new, old)| renumbered[*old as usize] = new);
        let capacity = graphs.iter().map(|graph| graph.adjacency.edge_count()).sum();
        let mut adjacency = Adjacency::with_capacity(nodes.len(), capacity);
        let mut weights =
            graphs.iter().any(|graph| graph.weights.is_some()).then(|| Vec::with_capacity(capacity));
        let (mut edges, mut work) = (Vec::new(), job.counter());
        for node in nodes {
            edges.clear();
            for (target, weight) in graphs.iter().flat_map(|graph| graph.edges(*node as usize)) {
                work.add(4)?;
                edges.extend(renumbered.get(target).filter(|new| **new != NO_NODE).map(|new| (*new, weight)));
            }
            edges.sort_by_key(|edge| edge.0);
            adjacency.push(edges.iter().map(|edge| edge.0));
            if let Some(weights) = &mut weights {
                weights.extend(edges.iter().map(|edge| edge.1));
            }
        }
        let is_undirected = graphs.iter().all(|graph| graph.is_undirected);
        Ok(Self { adjacency: adjacency.into(), weights: weights.map(Arc::new), is_undirected })
    }
}

/// Sums by key, where few of many keys are in use at a time.
pub(crate) struct SparseSums {
    /// For each key, its index in `entries`, or `NO_NODE`.
    indexes: Vec<u32>,
    pub(crate) entries: Vec<(Node, f64)>,
}

impl SparseSums {
    pub(crate) fn new(keys: usize) -> Self {
        Self { indexes: vec![NO_NODE; keys], entries: Vec::new() }
    }

    #[inline]
    pub(crate) fn add(&mut self, key: Node, value: f64) {
        let index = &mut self.indexes[key as usize];
        if let Some(entry) = self.entries.get_mut(*index as usize) {
            entry.1 += value;
        } else {
            *index = self.entries.len() as u32;
            self.entries.push((key, value));
        }
    }

    #[inline]
    pub(crate) fn clear(&mut self) {
        self.entries.drain(..).for_each(|(key, _)| self.indexes[key as usize] = NO_NODE);
    }
}
