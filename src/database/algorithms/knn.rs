//! The k nearest neighbours of all nodes, by NN-Descent (Dong, Charikar and Li, 2011): a neighbour's neighbour is likely near.
//!
//! Each node pulls its candidates from the previous iteration, so threads share no writes.

use crate::{
    Cancelled, Job, Node,
    job::generator,
    similarity::{Neighbor, descending, top_k},
};

const CHUNK_NODES: usize = 64;
/// Up to so many nodes, comparing all pairs costs about as much as the descent.
const EXACT_NODES_MAX: usize = 1000;
/// With shorter lists the descent gets stuck.
pub const LIST_LENGTH_MIN: usize = 10;

pub struct Options {
    pub k: usize,
    /// Bounds the reverse neighbours of a node that an iteration uses, as a part of twice `k`.
    pub sample_rate: f64,
    /// The search ends when an iteration replaces at most this part of all neighbours.
    pub change_min: f64,
    pub iterations_max: usize,
    /// Random candidates of each node in each iteration.
    pub random_joins: usize,
    pub seed: u64,
    /// The steps of one comparison.
    pub comparison_cost: usize,
}

pub struct Neighbors {
    pub lists: Vec<Vec<Neighbor>>,
    pub iterations: usize,
    pub has_converged: bool,
    pub comparisons: usize,
}

/// A neighbour in either direction, and whether the last iteration has found it.
type Link = (Node, bool);

pub fn knn(
    nodes: usize,
    similarity: &(dyn Fn(usize, usize) -> f64 + Sync),
    options: &Options,
    job: &Job,
) -> Result<Neighbors, Cancelled> {
    let length = options.k.max(LIST_LENGTH_MIN).min(nodes);
    let is_exact = nodes <= EXACT_NODES_MAX.max(length * length);
    let mut result =
        Neighbors { lists: vec![Vec::new(); nodes], iterations: 0, has_converged: false, comparisons: 0 };
    let mut links: Vec<Vec<Link>> = vec![Vec::new(); nodes];
    // Round 0 draws the first lists.
    for round in 0..=options.iterations_max {
        job.report(round, options.iterations_max);
        let mut next = vec![Vec::new(); nodes];
        let new_state = || (vec![usize::MAX; nodes], 0);
        let states = job.for_each_node(
            &mut next,
            CHUNK_NODES,
            new_state,
            |(seen_by, comparisons), node, list, work| {
                let (mut found, mut random) =
                    (result.lists[node].clone(), generator(options.seed, (round * nodes + node) as u64));
                seen_by[node] = node;
                found.iter().for_each(|known| seen_by[known.0 as usize] = node);
                let near = links[node].iter().flat_map(|&(middle, is_new)| {
                    let beyond = links[middle as usize].iter().filter(move |link| is_new || link.1);
                    beyond.map(|link| link.0).chain([middle]).map(|other| other as usize)
                });
                let draws = if round == 0 { 2 * length } else { options.random_joins.min(nodes) };
                let drawn = (0..draws).map(|_| random.u32(..nodes as u32) as usize);
                for other in near.chain(drawn).chain(0..if is_exact { nodes } else { 0 }) {
                    if std::mem::replace(&mut seen_by[other], node) != node {
                        work.add(options.comparison_cost)?;
                        found.push((other as Node, similarity(node, other)));
                        *comparisons += 1;
                    }
                }
                *list = top_k(&mut found, length, descending);
                Ok(())
            },
        )?;
        result.comparisons += states.iter().map(|state| state.1).sum::<usize>();
        result.iterations = round.max(1);
        let previous = std::mem::replace(&mut result.lists, next);
        result.has_converged = is_exact || {
            let changes = link(&mut links, &previous, &result, options, job)?;
            round > 0 && changes as f64 <= options.change_min * (nodes * length) as f64
        };
        if result.has_converged {
            break;
        }
    }
    result.lists.iter_mut().for_each(|list| list.truncate(options.k));
    Ok(result)
}

/// Gives each node its neighbours and a sample of its reverse neighbours. Returns how many neighbours are new.
fn link(
    links: &mut [Vec<Link>],
    previous: &[Vec<Neighbor>],
    current: &Neighbors,
    options: &Options,
    job: &Job,
) -> Result<usize, Cancelled> {
    let (mut changes, mut work, mut random) =
        (0, job.counter(), generator(!options.seed, current.iterations as u64));
    let forward = |node: usize| {
        current.lists[node].iter().map(move |new| (new.0, previous[node].iter().all(|old| old.0 != new.0)))
    };
    links.iter_mut().for_each(Vec::clear);
    for (node, list) in current.lists.iter().enumerate() {
        work.add(list.len().pow(2))?;
        for (other, is_new) in forward(node) {
            links[other as usize].push((node as Node, is_new));
            changes += usize::from(is_new);
        }
    }
    for (node, links) in links.iter_mut().enumerate() {
        work.add(current.lists[node].len().pow(2))?;
        random.shuffle(links);
        links.truncate((2.0 * options.sample_rate * current.lists[node].len() as f64).ceil() as usize);
        links.extend(forward(node));
    }
    Ok(changes)
}
