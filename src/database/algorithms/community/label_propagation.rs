//! Label propagation (Raghavan, Albert and Kumara, 2007).

use crate::{Cancelled, Graph, Job, Node, graph::SparseSums};

pub struct Labelling {
    pub labels: Vec<Node>,
    pub iterations: usize,
    pub has_converged: bool,
}

/// Each node in turn takes the heaviest label among its targets, and of equal ones the smallest.
pub fn label_propagation(
    graph: &Graph,
    mut labels: Vec<Node>,
    node_weights: Option<&[f64]>,
    iterations_max: usize,
    job: &Job,
) -> Result<Labelling, Cancelled> {
    let (mut votes, mut work) = (SparseSums::new(labels.len()), job.counter());
    for iterations in 1..=iterations_max {
        job.report(iterations - 1, iterations_max);
        let mut has_converged = true;
        for node in 0..labels.len() {
            work.add(2 * graph.degree(node))?;
            votes.clear();
            for (target, weight) in graph.edges(node) {
                votes.add(labels[target], weight * node_weights.map_or(1.0, |weights| weights[target]));
            }
            if let Some((winner, _)) =
                votes.entries.iter().max_by(|a, b| a.1.total_cmp(&b.1).then(b.0.cmp(&a.0)))
            {
                has_converged &= std::mem::replace(&mut labels[node], *winner) == *winner;
            }
        }
        if has_converged {
            return Ok(Labelling { labels, iterations, has_converged });
        }
    }
    Ok(Labelling { labels, iterations: iterations_max, has_converged: false })
}
