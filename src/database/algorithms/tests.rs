//! What holds for all algorithms. `tests/algorithms` compares their results with igraph's.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use fastrand::Rng;

use super::*;

/// Real threads, which are cancelled after so many checkpoints.
struct Threads(AtomicUsize);

impl Executor for Threads {
    fn run(&self, threads: usize, worker: &(dyn Fn() + Sync)) {
        std::thread::scope(|scope| (0..threads).for_each(|_| _ = scope.spawn(worker)));
    }

    fn checkpoint(&self) -> Result<(), Cancelled> {
        std::thread::yield_now();
        self.0.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).map(drop).map_err(|_| Cancelled)
    }
}

fn job(threads: usize, checkpoints: usize) -> Job {
    Job::new(Arc::new(Threads(checkpoints.into())), threads)
}

fn random_graph(nodes: u32, edges: usize) -> Graph {
    let (mut random, job) = (Rng::with_seed(edges as u64), job(1, usize::MAX));
    let ends = Vec::from_iter((0..edges).map(|_| [random.u32(..nodes), random.u32(..nodes)]));
    let weights = Vec::from_iter((0..edges).map(|_| f64::from(random.u8(1..9)) / 7.0));
    Graph::from_edges(nodes as usize, &ends, Some(&weights), false, &job)
        .unwrap()
        .to_undirected(&job)
        .unwrap()
}

fn leiden(graph: &Graph, levels_max: usize, job: &Job) -> Result<community::Hierarchy, Cancelled> {
    let options =
        community::LeidenOptions { levels_max, resolution: 1.0, temperature: 0.01, tolerance: 1e-4, seed: 1 };
    community::leiden(graph, None, &options, job)
}

fn nearness(a: usize, b: usize) -> f64 {
    let point =
        |node: usize| [37, 101, 211].map(|factor| ((node * node + node) * factor % 1009 + node % 7) as f64);
    -similarity::euclidean_distance(&point(a), &point(b))
}

fn nearest(nodes: usize, job: &Job) -> Result<knn::Neighbors, Cancelled> {
    let options = knn::Options {
        k: 5,
        sample_rate: 0.5,
        change_min: 0.001,
        iterations_max: 20,
        random_joins: 10,
        seed: 1,
        comparison_cost: 3,
    };
    knn::knn(nodes, &nearness, &options, job)
}

type Run = fn(&Graph, &Job) -> Result<String, Cancelled>;

/// Each with a checksum of its result on one graph.
const ALGORITHMS: [(&str, u32, Run); 11] = [
    ("PageRank", 840_660_440, |graph, job| {
        let options =
            page_rank::Options { damping: 0.85, iterations_max: 20, tolerance: 1e-7, sources: Vec::new() };
        Ok(format!("{:?}", page_rank::page_rank(graph, &options, job)?.scores))
    }),
    ("weak components", 740_311_314, |graph, job| {
        Ok(format!("{:?}", components::weak(graph, |_, _, weight| weight > 0.9, job)?))
    }),
    ("strong components", 422_233_728, |graph, job| Ok(format!("{:?}", components::strong(graph, job)?))),
    ("triangles", 1_349_698_744, |graph, job| Ok(format!("{:?}", triangles::count(graph, usize::MAX, job)?))),
    ("betweenness", 492_811_291, |graph, job| {
        Ok(format!("{:?}", betweenness::betweenness(graph, &betweenness::sample_sources(graph, 50, 1), job)?))
    }),
    ("Leiden", 1_414_164_556, |graph, job| Ok(format!("{:?}", leiden(graph, 10, job)?))),
    ("Louvain", 4_045_485_073, |graph, job| {
        let options = community::LouvainOptions { levels_max: 10, iterations_max: 10, tolerance: 1e-4 };
        Ok(format!("{:?}", community::louvain(graph, None, &options, job)?))
    }),
    ("label propagation", 2_019_685_302, |graph, job| {
        let labels = (0..graph.node_count() as Node).collect();
        Ok(format!("{:?}", community::label_propagation(graph, labels, None, 10, job)?.labels))
    }),
    ("node similarity", 1_827_530_744, |graph, job| {
        let metric = similarity::Metric::Jaccard;
        let options = similarity::Options {
            metric,
            degrees: 1..=99,
            similarity_min: 0.01,
            k: 3,
            is_ascending: false,
            components: None,
        };
        Ok(format!("{:?}", similarity::node_similarity(graph, &options, job)?))
    }),
    ("kNN", 2_634_106_983, |graph, job| Ok(format!("{:?}", nearest(graph.node_count(), job)?.lists))),
    ("FastRP", 1_118_720_097, |graph, job| {
        let (keys, features) = (&Vec::from_iter(0..graph.node_count() as i64), &graph.weighted_degrees(job)?);
        let weights = &[0.1, 1.0, 1.0];
        let options = fast_rp::Options {
            dimension: 8,
            feature_dimension: 2,
            features,
            weights,
            normalization_strength: -0.5,
            seed: 1,
            keys,
        };
        Ok(format!("{:?}", fast_rp::fast_rp(graph, &options, job)?))
    }),
];

/// A changed checksum means that named graphs with such a `mutate` step do not survive an upgrade.
#[test]
fn results_are_the_same_on_any_number_of_threads_and_in_every_version() {
    let graph = random_graph(1200, 3000);
    let checksum =
        |text: String| text.bytes().fold(0_u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()));
    for threads in [1, 2, 7] {
        let found = ALGORITHMS
            .map(|(name, _, run)| (name, checksum(run(&graph, &job(threads, usize::MAX)).unwrap())));
        assert_eq!(found, ALGORITHMS.map(|(name, sum, _)| (name, sum)), "{threads} threads");
    }
}

#[test]
fn each_algorithm_can_be_cancelled_and_takes_graphs_without_edges() {
    let graph = random_graph(20_000, 100_000);
    for (name, _, run) in ALGORITHMS {
        assert_eq!(run(&graph, &job(2, 4)).err(), Some(Cancelled), "{name}");
        for nodes in [0, 1, 3] {
            assert!(!run(&random_graph(nodes, 0), &job(2, usize::MAX)).unwrap().contains("NaN"), "{name}");
        }
    }
}

#[test]
fn leiden_has_connected_communities_and_rising_modularity_at_every_level() {
    let job = job(1, usize::MAX);
    for edges in (100..900).step_by(9) {
        let graph = random_graph(200, edges);
        let hierarchy = leiden(&graph, 1 + edges % 5, &job).unwrap();
        assert!(hierarchy.modularities.is_sorted(), "{:?}", hierarchy.modularities);
        for partition in &hierarchy.partitions {
            let parts = components::weak(&graph, |a, b, _| partition[a] == partition[b], &job).unwrap();
            let [communities, parts] = [partition, &parts].map(std::collections::BTreeSet::from_iter);
            assert_eq!(communities.len(), parts.len(), "{edges} edges");
        }
    }
}

#[test]
fn the_descent_finds_most_neighbors_with_few_comparisons() {
    let (nodes, found) = (4000, nearest(4000, &job(2, usize::MAX)).unwrap());
    let is_exact = |node: &usize| {
        (0..nodes).filter(|other| nearness(*node, *other) > found.lists[*node][4].1).count() <= 5
    };
    assert!((0..200).filter(is_exact).count() >= 190);
    assert!(found.comparisons < nodes * nodes / 4, "{}", found.comparisons);
}
