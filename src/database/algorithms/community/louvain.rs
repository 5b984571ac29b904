//! The Louvain method (Blondel, Guillaume, Lambiotte and Lefebvre, 2008).

use super::{
    Hierarchy,
    level::{Level, Mover},
    renumber, singletons,
};
use crate::{Cancelled, Graph, Job, Node};

pub struct LouvainOptions {
    pub levels_max: usize,
    /// Sweeps over the nodes of one level.
    pub iterations_max: usize,
    /// A smaller gain in modularity ends the sweeps, or the levels.
    pub tolerance: f64,
}

/// Improves a partition, by default that into single nodes. The direction of edges does not matter.
pub fn louvain(
    graph: &Graph,
    initial: Option<Vec<Node>>,
    options: &LouvainOptions,
    job: &Job,
) -> Result<Hierarchy, Cancelled> {
    let (mut level, mut owners) =
        (Level::new(graph.to_undirected(job)?, 1.0, job)?, singletons(graph.node_count()));
    let mut partition = initial.unwrap_or_else(|| owners.clone());
    let (mut hierarchy, mut work) = (Hierarchy::default(), job.counter());
    while hierarchy.partitions.len() < options.levels_max && !hierarchy.has_converged {
        job.report(hierarchy.partitions.len(), options.levels_max);
        let mut mover = Mover::new(&level, &mut partition);
        for _ in 0..options.iterations_max {
            let mut gain = 0.0;
            for node in 0..level.node_count() {
                work.add(2 * level.graph.degree(node))?;
                gain += mover.improve(node).unwrap_or(0.0);
            }
            if gain <= options.tolerance {
                break;
            }
        }
        let (count, modularity) = (renumber(&mut partition), level.modularity(&partition, job)?);
        hierarchy.has_converged =
            count == level.node_count() || hierarchy.gain(modularity) <= options.tolerance;
        if count < level.node_count() || hierarchy.partitions.is_empty() {
            hierarchy.push(&owners, &partition, modularity);
        }
        owners.iter_mut().for_each(|owner| *owner = partition[*owner as usize]);
        (level, partition) = (level.aggregate(&partition, count, job)?, singletons(count));
    }
    Ok(hierarchy)
}
