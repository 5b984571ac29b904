//! Triangles of an undirected graph, without its loops and parallel edges. Each is found once, from its node of the lowest degree.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::{Adjacency, Cancelled, Graph, Job, Node, job::CHUNK_NODES};

/// The triangles at each node. Nodes above `degree_max` are left out.
pub fn count(graph: &Graph, degree_max: usize, job: &Job) -> Result<Vec<u64>, Cancelled> {
    let (nodes, mut work) = (graph.node_count(), job.counter());
    let mut forward = Adjacency::with_capacity(nodes, graph.adjacency.edge_count() / 2);
    let mut higher = Vec::new();
    for node in 0..nodes {
        work.add(graph.degree(node))?;
        let (rank, mut previous, mut kept) =
            ((graph.degree(node) as u64) << 32 | node as u64, node as Node, 0);
        higher.resize(graph.degree(node), 0);
        // Without a branch, which would be mispredicted for every other edge.
        for &other in graph.neighbors(node) {
            let degree = graph.degree(other as usize);
            higher[kept] = other;
            kept += usize::from(
                ((degree as u64) << 32 | u64::from(other) > rank)
                    & (other != previous)
                    & (degree <= degree_max),
            );
            previous = other;
        }
        forward.push(higher[..kept].iter().copied());
    }
    let counts = Vec::from_iter((0..nodes).map(|_| AtomicU64::new(0)));
    // `marks` has 0 for strangers. For the current node's neighbours it has 1 plus the triangles that they share with it.
    job.for_each_node(
        &mut vec![(); nodes],
        CHUNK_NODES,
        || vec![0_u32; nodes],
        |marks, node, (), work| {
            if node.is_multiple_of(CHUNK_NODES) {
                job.report(node, nodes);
            }
            let (neighbors, mut own) = (forward.neighbors(node), 0);
            neighbors.iter().for_each(|second| marks[*second as usize] = 1);
            for second in neighbors {
                let (thirds, mut shared) = (forward.neighbors(*second as usize), 0);
                work.add(thirds.len())?;
                for third in thirds {
                    let mark = &mut marks[*third as usize];
                    if *mark != 0 {
                        *mark += 1;
                        shared += 1;
                    }
                }
                marks[*second as usize] += shared;
                own += u64::from(shared);
            }
            for second in neighbors {
                let shared = std::mem::take(&mut marks[*second as usize]) - 1;
                if shared > 0 {
                    counts[*second as usize].fetch_add(shared.into(), Relaxed);
                }
            }
            counts[node].fetch_add(own, Relaxed);
            Ok(())
        },
    )?;
    Ok(counts.into_iter().map(AtomicU64::into_inner).collect())
}

/// The local clustering coefficient of a node with so many triangles.
pub fn clustering_coefficient(graph: &Graph, node: usize, triangles: f64) -> f64 {
    let degree =
        graph.neighbors(node).chunk_by(PartialEq::eq).filter(|run| run[0] as usize != node).count() as f64;
    if degree < 2.0 { 0.0 } else { 2.0 * triangles / (degree * (degree - 1.0)) }
}
