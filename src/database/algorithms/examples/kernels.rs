//! The kernels for `benches/graph/algorithms.py`, which starts this program and measures it.
//!
//! Arguments: a node count, and a file with a source, a target and a weight for each edge, as little-endian `u32`s. Each line of the
//! input names an algorithm and its threads, and is answered by a figure of the result.

use std::{
    error::Error,
    io::{Write as _, stdin, stdout},
    sync::Arc,
};

use kotoba_db_cluster_algorithms::{
    Cancelled, Executor, Graph, Job, community, components, page_rank, shortest_paths::PathTree, triangles,
};

struct Threads;

impl Executor for Threads {
    fn run(&self, threads: usize, worker: &(dyn Fn() + Sync)) {
        std::thread::scope(|scope| {
            (1..threads).for_each(|_| _ = scope.spawn(worker));
            worker();
        });
    }

    fn checkpoint(&self) -> Result<(), Cancelled> {
        Ok(())
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let [_, nodes, path] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: kernels NODES FILE".into());
    };
    let numbers = Vec::from_iter(std::fs::read(path)?.as_chunks().0.iter().copied().map(u32::from_le_bytes));
    let (edges, weights): (Vec<_>, Vec<_>) =
        numbers.chunks(3).map(|edge| ([edge[0], edge[1]], f64::from(edge[2]))).unzip();
    let job = |threads| Job::new(Arc::new(Threads), threads);
    let weighted =
        Graph::from_edges(nodes.parse()?, &edges, Some(&weights), false, &job(1)).expect("nothing cancels");
    let directed = Graph { weights: None, ..weighted.clone() };
    let undirected = directed.to_undirected(&job(1)).expect("nothing cancels");
    for line in stdin().lines() {
        let line = line?;
        let (name, threads) = line.split_once(' ').ok_or("a line is ALGORITHM THREADS")?;
        let figure =
            run(name, [&directed, &undirected, &weighted], &job(threads.parse()?)).expect("nothing cancels");
        writeln!(stdout(), "{figure}")?;
    }
    Ok(())
}

fn run(name: &str, [directed, undirected, weighted]: [&Graph; 3], job: &Job) -> Result<f64, Cancelled> {
    Ok(match name {
        "pagerank" => {
            let options =
                page_rank::Options { damping: 0.85, iterations_max: 21, tolerance: 0.0, sources: Vec::new() };
            let scores = page_rank::page_rank(directed, &options, job)?.scores;
            scores.iter().copied().fold(0.0, f64::max) / scores.iter().sum::<f64>()
        }
        "components" => (0..)
            .zip(components::weak(directed, |_, _, _| true, job)?)
            .filter(|(node, root)| node == root)
            .count() as f64,
        "leiden" => {
            let options = community::LeidenOptions {
                levels_max: 10,
                resolution: 1.0,
                temperature: 0.01,
                tolerance: 1e-4,
                seed: 1,
            };
            community::leiden(undirected, None, &options, job)?.modularities.pop().unwrap_or_default()
        }
        "triangles" => {
            let counts = triangles::count(undirected, usize::MAX, job)?.into_iter().enumerate();
            counts
                .map(|(node, count)| triangles::clustering_coefficient(undirected, node, count as f64))
                .sum()
        }
        "dijkstra" => {
            let mut tree = PathTree::new(weighted.node_count());
            tree.search(weighted, weighted.adjacency.edge(0)[0], |_| false, &mut job.counter())?;
            tree.distances.iter().filter(|distance| distance.is_finite()).sum()
        }
        other => panic!("there is no algorithm {other}"),
    })
}
