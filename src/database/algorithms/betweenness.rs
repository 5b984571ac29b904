//! Betweenness centrality, by Brandes' algorithm (2001). Weights are positive, and parallel edges make different paths.

use crate::{Cancelled, Graph, Job, Node, job::generator, shortest_paths::PathTree};

/// Scores are summed in fixed point, which unlike floating point is associative.
const ONE: f64 = (1_u64 << 62) as f64;

/// The scores over the paths from some sources. In an undirected graph a path and its reverse count once.
///
/// `None`: two nodes have more shortest paths than a float can count.
pub fn betweenness(graph: &Graph, sources: &[Node], job: &Job) -> Result<Option<Vec<f64>>, Cancelled> {
    struct State {
        tree: PathTree,
        path_counts: Vec<f64>,
        dependencies: Vec<f64>,
        scores: Vec<u128>,
        has_overflowed: bool,
    }
    let nodes = graph.node_count();
    let new_state = || State {
        tree: PathTree::new(nodes),
        path_counts: vec![0.0; nodes],
        dependencies: vec![0.0; nodes],
        scores: vec![0; nodes],
        has_overflowed: false,
    };
    let states = job.for_each(sources.iter().enumerate(), new_state, |state, (done, source), work| {
        let State { tree, path_counts, dependencies, scores, has_overflowed } = state;
        job.report(done, sources.len());
        tree.search(graph, *source, |_| false, work)?;
        let (distances, settled) = (&tree.distances, tree.settled.iter().map(|node| *node as usize));
        let successors = |node: usize| {
            let own = distances[node];
            graph
                .edges(node)
                .filter(move |(next, weight)| distances[*next] == own + weight && distances[*next] > own)
        };
        settled.clone().for_each(|node| path_counts[node] = 0.0);
        path_counts[*source as usize] = 1.0;
        for node in settled.clone() {
            work.add(graph.degree(node))?;
            *has_overflowed |= path_counts[node].is_infinite();
            successors(node).for_each(|(next, _)| path_counts[next] += path_counts[node]);
        }
        for node in settled.skip(1).rev() {
            work.add(graph.degree(node))?;
            let parts = successors(node)
                .map(|(next, _)| path_counts[node] / path_counts[next] * (1.0 + dependencies[next]));
            dependencies[node] = parts.sum();
            scores[node] += (dependencies[node] * ONE) as u128;
        }
        Ok(())
    })?;
    let unit = if graph.is_undirected { 2.0 * ONE } else { ONE };
    let score = |node: usize| states.iter().map(|state| state.scores[node]).sum::<u128>() as f64 / unit;
    Ok(states.iter().all(|state| !state.has_overflowed).then(|| (0..nodes).map(score).collect()))
}

/// Draws different sources, each with a probability in proportion to its degree (Efraimidis and Spirakis, 2006).
pub fn sample_sources(graph: &Graph, count: usize, seed: u64) -> Vec<Node> {
    let (mut sources, mut random) = (Vec::from_iter(0..graph.node_count() as Node), generator(seed, 0));
    if count < sources.len() {
        let keys = Vec::from_iter(
            (0..sources.len()).map(|node| -libm::log(random.f64()) / graph.degree(node) as f64),
        );
        sources.select_nth_unstable_by(count, |a, b| {
            keys[*a as usize].total_cmp(&keys[*b as usize]).then(a.cmp(b))
        });
        sources.truncate(count);
    }
    sources
}
