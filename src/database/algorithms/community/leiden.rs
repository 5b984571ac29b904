//! The Leiden algorithm (Traag, Waltman and van Eck, 2019), for undirected graphs.

use std::collections::VecDeque;

use fastrand::Rng;

use super::{
    Hierarchy,
    level::{Level, Mover},
    renumber, singletons,
};
use crate::{Cancelled, Graph, Job, Node, components, graph::SparseSums, job::generator};

/// Each pass goes through the levels again from the last result. They end when one gains less than this part of the modularity.
const PASS_GAIN_MIN: f64 = 0.002;
const PASSES_MAX: usize = 8;

pub struct LeidenOptions {
    pub levels_max: usize,
    /// γ: a higher one gives smaller communities.
    pub resolution: f64,
    /// θ, the randomness of the refinement.
    pub temperature: f64,
    /// A smaller gain in modularity ends the levels.
    pub tolerance: f64,
    pub seed: u64,
}

/// Improves a partition, by default that into single nodes. The communities of every level are connected.
///
/// The levels are those of the first pass. Later passes improve the last level.
pub fn leiden(
    graph: &Graph,
    initial: Option<Vec<Node>>,
    options: &LeidenOptions,
    job: &Job,
) -> Result<Hierarchy, Cancelled> {
    let input = Level::new(graph.clone(), options.resolution, job)?;
    let mut search = Search { options, job, random: generator(options.seed, 0) };
    let mut hierarchy =
        search.pass(&input, initial.unwrap_or_else(|| singletons(graph.node_count())), false)?;
    let last = hierarchy.partitions.len() - 1;
    for pass in 1..PASSES_MAX {
        job.report(pass, PASSES_MAX);
        let mut next = search.pass(&input, hierarchy.partitions[last].clone(), true)?;
        let gain = hierarchy.gain(next.modularities[0]);
        if gain > 0.0 {
            (hierarchy.partitions[last], hierarchy.modularities[last]) =
                (next.partitions.remove(0), next.modularities[0]);
        }
        if gain <= options.tolerance.max(PASS_GAIN_MIN * next.modularities[0]) {
            break;
        }
    }
    Ok(hierarchy)
}

struct Search<'a> {
    options: &'a LeidenOptions,
    job: &'a Job,
    random: Rng,
}

impl Search<'_> {
    /// A repeated pass returns only its last level. Its first levels gain little, so the tolerance does not end it.
    fn pass(
        &mut self,
        input: &Level,
        mut partition: Vec<Node>,
        is_repeated: bool,
    ) -> Result<Hierarchy, Cancelled> {
        let (mut level, mut owners, mut hierarchy) =
            (input.clone(), singletons(input.node_count()), Hierarchy::default());
        for depth in 1.. {
            let has_moved = self.move_nodes(&level, &mut partition)?;
            hierarchy.has_converged = renumber(&mut partition) == level.node_count();
            let is_last = hierarchy.has_converged || depth >= self.options.levels_max;
            if if is_repeated { is_last } else { has_moved || depth == 1 } {
                // The nodes of a level are connected sets, and splitting a community into its components never lowers modularity.
                partition = components::weak(&level.graph, |a, b, _| partition[a] == partition[b], self.job)?;
                let modularity = level.modularity(&partition, self.job)?;
                hierarchy.has_converged |= hierarchy.gain(modularity) <= self.options.tolerance;
                hierarchy.push(&owners, &partition, modularity);
            }
            if is_last || hierarchy.has_converged {
                break;
            }
            let mut refined = self.refine(&level, &partition)?;
            if renumber(&mut refined) == level.node_count() {
                refined = components::weak(&level.graph, |a, b, _| partition[a] == partition[b], self.job)?;
                partition.clone_from(&refined);
            }
            let mut coarse = vec![0; renumber(&mut refined)];
            refined.iter().zip(&partition).for_each(|(part, community)| coarse[*part as usize] = *community);
            owners.iter_mut().for_each(|owner| *owner = refined[*owner as usize]);
            renumber(&mut coarse);
            (level, partition) = (level.aggregate(&refined, coarse.len(), self.job)?, coarse);
        }
        Ok(hierarchy)
    }

    /// All nodes, shuffled within runs, and the runs too. A run's edges lie together in memory.
    fn order(&mut self, nodes: usize) -> Vec<Node> {
        let mut all = singletons(nodes);
        let mut runs = Vec::from_iter(all.chunks_mut(256));
        self.random.shuffle(&mut runs);
        runs.iter_mut().for_each(|run| self.random.shuffle(run));
        runs.concat()
    }

    /// Moves nodes until none gains. Only the neighbours of a node that has moved are visited again.
    fn move_nodes(&mut self, level: &Level, partition: &mut [Node]) -> Result<bool, Cancelled> {
        let (mut queue, mut is_queued) =
            (VecDeque::from(self.order(partition.len())), vec![true; partition.len()]);
        let (mut mover, mut work, mut has_moved) = (Mover::new(level, partition), self.job.counter(), false);
        while let Some(node) = queue.pop_front().map(|node| node as usize) {
            work.add(2 * level.graph.degree(node))?;
            is_queued[node] = false;
            if mover.improve(node).is_none() {
                continue;
            }
            has_moved = true;
            for other in level.graph.neighbors(node) {
                if !is_queued[*other as usize] && mover.partition[*other as usize] != mover.partition[node] {
                    is_queued[*other as usize] = true;
                    queue.push_back(*other);
                }
            }
        }
        Ok(has_moved)
    }

    /// Splits each community into connected parts: single nodes join well-connected parts, at random and preferring large gains.
    fn refine(&mut self, level: &Level, partition: &[Node]) -> Result<Vec<Node>, Cancelled> {
        struct Part {
            volume: f64,
            /// The weight of its edges to the rest of its community.
            cut: f64,
            is_single: bool,
        }
        let inside = |node: usize| {
            level.graph.edges(node).filter(move |edge| edge.0 != node && partition[edge.0] == partition[node])
        };
        let (nodes, volumes, mut work) =
            (partition.len(), level.community_volumes(partition), self.job.counter());
        let (mut refined, mut links, mut parts) =
            (singletons(nodes), SparseSums::new(nodes), Vec::with_capacity(nodes));
        for node in 0..nodes {
            work.add(level.graph.degree(node))?;
            parts.push(Part {
                volume: level.volumes[node],
                cut: inside(node).map(|edge| edge.1).sum(),
                is_single: true,
            });
        }
        let mut choices = Vec::new();
        for node in self.order(nodes).into_iter().map(|node| node as usize) {
            work.add(2 * level.graph.degree(node))?;
            let whole = volumes[partition[node] as usize];
            let is_well_connected =
                |part: &Part| part.cut >= level.density * part.volume * (whole - part.volume);
            if !parts[node].is_single || !is_well_connected(&parts[node]) {
                continue;
            }
            links.clear();
            inside(node).for_each(|(other, weight)| links.add(refined[other], weight));
            choices.clear();
            for &(target, weight) in &links.entries {
                let part = &parts[target as usize];
                let gain = weight - level.density * level.volumes[node] * part.volume;
                choices.extend((gain >= 0.0 && is_well_connected(part)).then_some(((target, weight), gain)));
            }
            let Some((target, weight)) = self.draw(&mut choices) else { continue };
            let (cut, part) = (parts[node].cut, &mut parts[target as usize]);
            *part = Part {
                volume: part.volume + level.volumes[node],
                cut: part.cut + cut - 2.0 * weight,
                is_single: false,
            };
            refined[node] = target;
        }
        Ok(refined)
    }

    /// Draws a choice with a probability in proportion to exp(gain / θ).
    fn draw<T: Copy>(&mut self, choices: &mut [(T, f64)]) -> Option<T> {
        let (best, mut total) = (choices.iter().map(|choice| choice.1).reduce(f64::max)?, 0.0);
        for (_, gain) in choices.iter_mut() {
            total += if *gain == best { 1.0 } else { libm::exp((*gain - best) / self.options.temperature) };
            *gain = total;
        }
        let drawn = self.random.f64() * total;
        choices.iter().find(|choice| choice.1 >= drawn).map(|choice| choice.0)
    }
}
