//! Node embeddings by fast random projection (Chen, Sultan, Tian, Chen and Skiena, 2019).

use fastrand::Rng;

use crate::{Cancelled, Graph, Job, job::generator};

const CHUNK_NODES: usize = 128;

pub struct Options<'a> {
    pub dimension: usize,
    /// The last so many dimensions begin as a projection of the features.
    pub feature_dimension: usize,
    /// Equally many numbers for each node.
    pub features: &'a [f64],
    /// The weight of the initial vectors, then that of each iteration.
    pub weights: &'a [f64],
    /// An initial vector is scaled by its node's degree to this power.
    pub normalization_strength: f64,
    pub seed: u64,
    /// A node with the same key has the same initial vector in any graph.
    pub keys: &'a [i64],
}

/// The embeddings, one after the other.
pub fn fast_rp(graph: &Graph, options: &Options<'_>, job: &Job) -> Result<Vec<f32>, Cancelled> {
    let (nodes, dimension) = (graph.node_count(), options.dimension);
    let (width, mut random) = (options.features.len() / nodes.max(1), generator(!options.seed, 0));
    let basis =
        Vec::from_iter((0..width * options.feature_dimension).map(|_| sparse_entry(&mut random, dimension)));
    let initialize = |node: usize, vector: &mut [f32]| {
        let mut random = generator(options.seed, options.keys[node].cast_unsigned());
        let scale = libm::pow(graph.degree(node).max(1) as f64, options.normalization_strength) as f32;
        let (own, projected) = vector.split_at_mut(dimension - options.feature_dimension);
        own.fill_with(|| scale * sparse_entry(&mut random, dimension));
        for (feature, row) in
            options.features[node * width..].iter().zip(basis.chunks(projected.len().max(1)))
        {
            add_scaled(projected, row, *feature as f32);
        }
    };
    let [mut embeddings, mut previous, mut current] = [(); 3].map(|()| vec![0.0_f32; nodes * dimension]);
    for (iteration, weight) in options.weights.iter().enumerate() {
        job.report(iteration, options.weights.len());
        let mut rows = Vec::from_iter(current.chunks_mut(dimension).zip(embeddings.chunks_mut(dimension)));
        job.for_each_node(
            &mut rows,
            CHUNK_NODES,
            || (),
            |(), node, (vector, embedding), work| {
                vector.fill(0.0);
                if iteration == 0 {
                    work.add(dimension + basis.len())?;
                    initialize(node, vector);
                } else {
                    for (target, weight) in graph.edges(node) {
                        work.add(dimension / 4)?;
                        let share = (weight / graph.degree(node) as f64) as f32;
                        add_scaled(vector, &previous[target * dimension..][..dimension], share);
                    }
                }
                let norm =
                    vector.iter().map(|entry| f64::from(*entry) * f64::from(*entry)).sum::<f64>().sqrt();
                if norm > f64::from(f32::MIN_POSITIVE) {
                    add_scaled(embedding, vector, (weight / norm) as f32);
                }
                work.add(dimension)
            },
        )?;
        std::mem::swap(&mut previous, &mut current);
    }
    Ok(embeddings)
}

/// An entry of Achlioptas' sparse projection: two thirds are zero.
fn sparse_entry(random: &mut Rng, dimension: usize) -> f32 {
    [1.0, -1.0, 0.0, 0.0, 0.0, 0.0][random.u8(..6) as usize] * (3.0 / dimension as f32).sqrt()
}

fn add_scaled(sum: &mut [f32], vector: &[f32], factor: f32) {
    sum.iter_mut().zip(vector).for_each(|(sum, entry)| *sum += factor * entry);
}
