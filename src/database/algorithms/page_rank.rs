//! PageRank in the form of Brin and Page's paper: PR(v) = 1 - d + d Σ PR(u) / degree(u). Scores are not normalised, and a node
//! without edges passes nothing on. Each iteration propagates only the change of the last one.

use crate::{Cancelled, Graph, Job, Node, job::CHUNK_NODES};

pub struct Options {
    pub damping: f64,
    /// The first one sets the initial scores.
    pub iterations_max: usize,
    /// A change of at most this is not propagated.
    pub tolerance: f64,
    /// Where a personalised walk restarts. Empty: anywhere.
    pub sources: Vec<Node>,
}

pub struct Ranking {
    pub scores: Vec<f64>,
    pub iterations: usize,
    pub has_converged: bool,
}

/// Edges with a negative weight are left out.
pub fn page_rank(graph: &Graph, options: &Options, job: &Job) -> Result<Ranking, Cancelled> {
    let (incoming, degrees, base) =
        (graph.transpose(job)?, graph.weighted_degrees(job)?, 1.0 - options.damping);
    let share = |node: usize, change: f64| if degrees[node] > 0.0 { change / degrees[node] } else { 0.0 };
    let mut scores = vec![if options.sources.is_empty() { base } else { 0.0 }; graph.node_count()];
    options.sources.iter().for_each(|source| scores[*source as usize] = base);
    let mut shares = Vec::from_iter(scores.iter().enumerate().map(|(node, score)| share(node, *score)));
    let mut next = vec![0.0; shares.len()];
    for iteration in 1..options.iterations_max {
        job.report(iteration, options.iterations_max);
        let tasks = scores.chunks_mut(CHUNK_NODES).zip(next.chunks_mut(CHUNK_NODES)).enumerate();
        let active = job.for_each(
            tasks,
            || false,
            |is_active, (task, (scores, next)), work| {
                for (node, (score, next)) in (task * CHUNK_NODES..).zip(scores.iter_mut().zip(next)) {
                    work.add(incoming.degree(node))?;
                    let received: f64 = match incoming.weights {
                        None => incoming.neighbors(node).iter().map(|source| shares[*source as usize]).sum(),
                        Some(_) => incoming
                            .edges(node)
                            .map(|(source, weight)| shares[source] * weight.max(0.0))
                            .sum(),
                    };
                    let change = options.damping * received;
                    *score += change;
                    *next = if change > options.tolerance { share(node, change) } else { 0.0 };
                    *is_active |= change > options.tolerance;
                }
                Ok(())
            },
        )?;
        if !active.contains(&true) {
            return Ok(Ranking { scores, iterations: iteration, has_converged: true });
        }
        std::mem::swap(&mut shares, &mut next);
    }
    Ok(Ranking { scores, iterations: options.iterations_max, has_converged: false })
}
