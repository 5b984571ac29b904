//! The similarity of nodes by their targets. It is exact: an inverted index finds the pairs that share one.

use std::{cmp::Ordering, ops::RangeInclusive, sync::Arc};

use crate::{Adjacency, Cancelled, Graph, Job, Node, graph::SparseSums};

const CHUNK_NODES: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    Jaccard,
    Overlap,
    Cosine,
}

pub struct Options {
    pub metric: Metric,
    /// Only nodes with so many [`targets`] are compared.
    pub degrees: RangeInclusive<usize>,
    pub similarity_min: f64,
    /// Results for each node.
    pub k: usize,
    /// Whether those are the least similar ones.
    pub is_ascending: bool,
    /// Only nodes in the same component are compared.
    pub components: Option<Vec<i64>>,
}

/// Another node, and its similarity.
pub type Neighbor = (Node, f64);

/// The most similar first, and of equal ones the smallest node.
pub(crate) fn descending(a: &Neighbor, b: &Neighbor) -> Ordering {
    b.1.total_cmp(&a.1).then(a.0.cmp(&b.0))
}

/// The first `k` in an order.
pub(crate) fn top_k(
    found: &mut [Neighbor],
    k: usize,
    order: impl Fn(&Neighbor, &Neighbor) -> Ordering,
) -> Vec<Neighbor> {
    let best = if k < found.len() { found.select_nth_unstable_by(k, &order).0 } else { found };
    best.sort_unstable_by(order);
    best.to_vec()
}

/// The results of each node. No weight is negative.
pub fn node_similarity(graph: &Graph, options: &Options, job: &Job) -> Result<Vec<Vec<Neighbor>>, Cancelled> {
    let (nodes, vectors) = (graph.node_count(), vectors(graph, options, job)?);
    let overlap = |a: f64, b: f64| if options.metric == Metric::Cosine { a * b } else { a.min(b) };
    let sizes: Vec<f64> =
        (0..nodes).map(|node| vectors.edges(node).map(|edge| overlap(edge.1, edge.1)).sum()).collect();
    let (index, mut results) = (vectors.transpose(job)?, vec![Vec::new(); nodes]);
    let new_state = || (SparseSums::new(nodes), Vec::new());
    job.for_each_node(&mut results, CHUNK_NODES, new_state, |(shared, found), node, result, work| {
        if node.is_multiple_of(CHUNK_NODES) {
            job.report(node, nodes);
        }
        shared.clear();
        for (target, own) in vectors.edges(node) {
            work.add(4 * index.degree(target))?;
            index.edges(target).for_each(|(other, weight)| shared.add(other as Node, overlap(own, weight)));
        }
        if options.similarity_min <= 0.0 && vectors.degree(node) > 0 {
            work.add(4 * nodes)?;
            (0..nodes)
                .filter(|other| vectors.degree(*other) > 0)
                .for_each(|other| shared.add(other as Node, 0.0));
        }
        found.clear();
        for &(other, common) in shared.entries.iter().filter(|entry| entry.0 as usize != node) {
            let similarity = options.metric.of_sizes(common, sizes[node], sizes[other as usize]);
            let is_compared = options.components.as_ref().is_none_or(|all| all[node] == all[other as usize]);
            found
                .extend((is_compared && similarity >= options.similarity_min).then_some((other, similarity)));
        }
        *result = match options.is_ascending {
            true => top_k(found, options.k, |a, b| a.1.total_cmp(&b.1).then(a.0.cmp(&b.0))),
            false => top_k(found, options.k, descending),
        };
        Ok(())
    })?;
    Ok(results)
}

/// What a node is compared by: its different targets other than itself, each with the weight of the first edge to it.
pub fn targets(graph: &Graph, node: usize) -> impl Iterator<Item = (usize, f64)> {
    let mut last = None;
    graph.edges(node).filter(move |(target, _)| last.replace(*target) != Some(*target) && *target != node)
}

/// The targets of the nodes that are compared.
fn vectors(graph: &Graph, options: &Options, job: &Job) -> Result<Graph, Cancelled> {
    let mut adjacency = Adjacency::with_capacity(graph.node_count(), graph.adjacency.edge_count());
    let (mut weights, mut edges, mut work) =
        (graph.weights.as_ref().map(|_| Vec::new()), Vec::new(), job.counter());
    for node in 0..graph.node_count() {
        work.add(graph.degree(node))?;
        edges.clear();
        edges.extend(targets(graph, node));
        if !options.degrees.contains(&edges.len()) {
            edges.clear();
        }
        adjacency.push(edges.iter().map(|edge| edge.0 as Node));
        if let Some(weights) = &mut weights {
            weights.extend(edges.iter().map(|edge| edge.1));
        }
    }
    Ok(Graph { adjacency: adjacency.into(), weights: weights.map(Arc::new), is_undirected: false })
}

/// `None` if a vector has no length.
pub fn cosine(a: &[f64], b: &[f64]) -> Option<f64> {
    cosine_of(a.iter().copied().zip(b.iter().copied()))
}

fn cosine_of(pairs: impl Iterator<Item = (f64, f64)>) -> Option<f64> {
    let [dot, a, b] = pairs.fold([0.0; 3], |[dot, aa, bb], (a, b)| [dot + a * b, aa + a * a, bb + b * b]);
    (a * b != 0.0).then(|| dot / (a * b).sqrt())
}

/// `None` if a vector is constant.
pub fn pearson(a: &[f64], b: &[f64]) -> Option<f64> {
    let [mean_a, mean_b] = [a, b].map(|vector| vector.iter().sum::<f64>() / vector.len() as f64);
    cosine_of(a.iter().zip(b).map(|(a, b)| (a - mean_a, b - mean_b)))
}

pub fn euclidean_distance(a: &[f64], b: &[f64]) -> f64 {
    a.iter().zip(b).fold(0.0, |sum, (a, b)| sum + (a - b) * (a - b)).sqrt()
}

/// The size of the intersection of two sorted multisets.
pub fn common_items<T: Ord>(a: &[T], b: &[T]) -> f64 {
    let (mut i, mut j, mut common) = (0, 0, 0.0);
    while i < a.len() && j < b.len() {
        let order = a[i].cmp(&b[j]);
        common += f64::from(order.is_eq());
        (i, j) = (i + usize::from(order.is_le()), j + usize::from(order.is_ge()));
    }
    common
}

impl Metric {
    /// The similarity of two sorted multisets.
    pub fn of_sets<T: Ord>(self, a: &[T], b: &[T]) -> f64 {
        self.of_sizes(common_items(a, b), a.len() as f64, b.len() as f64)
    }

    fn of_sizes(self, common: f64, a: f64, b: f64) -> f64 {
        match self {
            _ if common == 0.0 => 0.0,
            Self::Jaccard => common / (a + b - common),
            Self::Overlap => common / a.min(b),
            Self::Cosine => common / (a * b).sqrt(),
        }
    }
}
