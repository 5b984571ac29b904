//! Community detection. A *partition* has a community for each node, below the number of nodes.
//!
//! Nodes move one at a time, on one thread: the parallel variants trade quality or determinism for their speed.

mod label_propagation;
mod leiden;
mod level;
mod louvain;

pub use self::{
    label_propagation::{Labelling, label_propagation},
    leiden::{LeidenOptions, leiden},
    louvain::{LouvainOptions, louvain},
};
use crate::{NO_NODE, Node};

/// The partition after each level, with its modularity. There is at least one.
#[derive(Debug, Default)]
pub struct Hierarchy {
    pub partitions: Vec<Vec<Node>>,
    pub modularities: Vec<f64>,
    pub has_converged: bool,
}

impl Hierarchy {
    /// The improvement over the last level.
    fn gain(&self, modularity: f64) -> f64 {
        self.modularities.last().map_or(f64::INFINITY, |last| modularity - last)
    }

    /// `owners` has, for each node of the input, the node of the level that contains it.
    fn push(&mut self, owners: &[Node], partition: &[Node], modularity: f64) {
        self.partitions.push(owners.iter().map(|owner| partition[*owner as usize]).collect());
        self.modularities.push(modularity);
    }
}

/// Numbers communities from 0, in the order of their first nodes. Returns how many there are.
fn renumber(partition: &mut [Node]) -> usize {
    let bound = partition.iter().max().map_or(0, |last| *last as usize + 1);
    let (mut numbers, mut count) = (vec![NO_NODE; bound], 0);
    for community in partition {
        let number = &mut numbers[*community as usize];
        if *number == NO_NODE {
            (*number, count) = (count, count + 1);
        }
        *community = *number;
    }
    count as usize
}

fn singletons(nodes: usize) -> Vec<Node> {
    (0..nodes as Node).collect()
}
