//! Dijkstra's algorithm, which is a breadth-first search without weights. No weight is negative.

use std::{cmp::Reverse, collections::BinaryHeap};

use crate::{Cancelled, Graph, NO_NODE, Node, WorkCounter};

/// The shortest paths from one source. It can be used again for the next.
pub struct PathTree {
    /// The nodes whose distance is final, nearest first.
    pub settled: Vec<Node>,
    /// Infinite for a node that was not reached.
    pub distances: Vec<f64>,
    parents: Vec<Node>,
    /// A distance above a node. The bits of floats that are not negative sort as they do.
    queue: BinaryHeap<Reverse<u128>>,
}

impl PathTree {
    pub fn new(nodes: usize) -> Self {
        let (settled, queue) = Default::default();
        Self { settled, distances: vec![f64::INFINITY; nodes], parents: vec![NO_NODE; nodes], queue }
    }

    /// Searches until `is_last` holds for a node that was settled, or no node is left.
    pub fn search(
        &mut self,
        graph: &Graph,
        source: Node,
        mut is_last: impl FnMut(Node) -> bool,
        work: &mut WorkCounter<'_>,
    ) -> Result<(), Cancelled> {
        let Self { settled, distances, parents, queue } = self;
        for node in settled.drain(..).chain(queue.drain().map(|entry| entry.0 as Node)) {
            distances[node as usize] = f64::INFINITY;
        }
        (distances[source as usize], parents[source as usize]) = (0.0, NO_NODE);
        settled.push(source);
        let mut expanded = 0;
        while let Some(&node) = settled.get(expanded).filter(|node| !is_last(**node)) {
            expanded += 1;
            work.add(2 * graph.degree(node as usize))?;
            let own = distances[node as usize];
            for (target, weight) in graph.edges(node as usize) {
                if own + weight < distances[target] {
                    (distances[target], parents[target]) = (own + weight, node);
                    match graph.weights {
                        None => settled.push(target as Node),
                        Some(_) => {
                            queue.push(Reverse(u128::from((own + weight).to_bits()) << 64 | target as u128));
                        }
                    }
                }
            }
            let mut nearest =
                std::iter::from_fn(|| queue.pop()).map(|entry| ((entry.0 >> 64) as u64, entry.0 as Node));
            settled.extend(
                nearest
                    .find(|(bits, node)| distances[*node as usize].to_bits() == *bits)
                    .map(|entry| entry.1),
            );
        }
        Ok(())
    }

    /// The nodes from the source to one that is settled.
    pub fn path_to(&self, target: Node) -> Vec<Node> {
        let parent = |node: &Node| Some(self.parents[*node as usize]).filter(|parent| *parent != NO_NODE);
        let mut path = Vec::from_iter(std::iter::successors(Some(target), parent));
        path.reverse();
        path
    }
}
