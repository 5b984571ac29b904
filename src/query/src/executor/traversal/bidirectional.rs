//! The shortest paths between two nodes, by breadth-first search from both.
//!
//! One side advances a whole level at a time. So when the two first meet, every node where they do lies on a shortest path, and every
//! shortest path leads through exactly one of them.

use std::{collections::hash_map::Entry, mem};

use kotoba_base::hashed::HashMap;

use super::{Entity, Neighbour};
use crate::parser::ast::Shortest;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    From,
    To,
}

pub(crate) struct BidirectionalSearch<R, N: Entity> {
    kind: Shortest,
    /// By [`End`].
    sides: [Side<R, N>; 2],
    meeting_nodes: Vec<N>,
}

struct Side<R, N: Entity> {
    root: N::Id,
    /// The depth and the first predecessor of each visited node but the root.
    visited: HashMap<N::Id, (u32, Neighbour<R, N>)>,
    other_predecessors: HashMap<N::Id, Vec<Neighbour<R, N>>>,
    frontier: Vec<N>,
    depth: u32,
}

impl<R: Entity, N: Entity> BidirectionalSearch<R, N> {
    pub(crate) fn new(from: N, to: N, kind: Shortest) -> Self {
        let meeting_nodes = Vec::from_iter((from.id() == to.id()).then(|| to.clone()));
        Self { kind, sides: [from, to].map(Side::new), meeting_nodes }
    }

    /// The length of the paths that have been considered.
    pub(crate) fn length(&self) -> u64 {
        self.sides.iter().map(|side| u64::from(side.depth)).sum()
    }

    pub(crate) fn has_path(&self) -> bool {
        !self.meeting_nodes.is_empty()
    }

    /// Whether another level is needed.
    pub(crate) fn is_open(&self, max_length: Option<u64>) -> bool {
        !self.has_path()
            && self.sides.iter().all(|side| !side.frontier.is_empty())
            && max_length.is_none_or(|max| self.length() < max)
    }

    /// Whether the rest of the current level can be skipped.
    pub(crate) fn has_enough(&self) -> bool {
        self.kind == Shortest::One && self.has_path()
    }

    /// The end at which some searches have the smaller frontiers.
    pub(crate) fn cheaper_end<'a>(searches: impl IntoIterator<Item = &'a Self>) -> End
    where
        Self: 'a,
    {
        let (mut from, mut to) = (0, 0);
        for Self { sides, .. } in searches {
            (from, to) = (from + sides[0].frontier.len(), to + sides[1].frontier.len());
        }
        if from <= to { End::From } else { End::To }
    }

    /// Begins a level. Returns the nodes whose neighbours are to be visited.
    pub(crate) fn next_level(&mut self, end: End) -> Vec<N> {
        let side = &mut self.sides[end as usize];
        side.depth += 1;
        mem::take(&mut side.frontier)
    }

    /// Whether [`Self::visit`] would keep a step to a node, so that its conditions are worth evaluating.
    pub(crate) fn wants(&self, end: End, node: &N) -> bool {
        let side = &self.sides[end as usize];
        !self.has_enough()
            && node.id() != side.root
            && side
                .visited
                .get(&node.id())
                .is_none_or(|(depth, _)| self.kind == Shortest::All && *depth == side.depth)
    }

    /// Takes a step from a node of the current level. Returns whether it is kept.
    #[inline]
    pub(crate) fn visit(&mut self, end: End, near: &N, (relationship, far): Neighbour<&R, &N>) -> bool {
        let [from, to] = &mut self.sides;
        let (side, other) = if end == End::From { (from, to) } else { (to, from) };
        let (id, predecessor) = (far.id(), || (relationship.clone(), near.clone()));
        match side.visited.entry(id) {
            Entry::Vacant(entry) if id != side.root => {
                entry.insert((side.depth, predecessor()));
                side.frontier.push(far.clone());
                if id == other.root || other.visited.contains_key(&id) {
                    self.meeting_nodes.push(far.clone());
                }
            }
            Entry::Occupied(entry) if self.kind == Shortest::All && entry.get().0 == side.depth => {
                side.other_predecessors.entry(id).or_default().push(predecessor());
            }
            _ => return false,
        }
        true
    }

    /// The first node and the steps of each path. They are built one at a time, since all may not fit in memory.
    pub(crate) fn paths(&self) -> impl Iterator<Item = (N, Vec<Neighbour<R, N>>)> {
        let [from, to] = &self.sides;
        let halves = (self.meeting_nodes.iter())
            .flat_map(|middle| from.paths_to_root(middle.id()).map(move |back| (middle, back)));
        halves.flat_map(move |(middle, back)| {
            let (mut start, mut first_half) = (middle.clone(), Vec::new());
            for (relationship, node) in back {
                first_half.push((relationship, mem::replace(&mut start, node)));
            }
            first_half.reverse();
            to.paths_to_root(middle.id()).map(move |rest| (start.clone(), [&first_half[..], &rest].concat()))
        })
    }
}

impl<R: Entity, N: Entity> Side<R, N> {
    fn new(root: N) -> Self {
        let (visited, other_predecessors) = Default::default();
        Self { root: root.id(), visited, other_predecessors, frontier: vec![root], depth: 0 }
    }

    fn paths_to_root(&self, from: N::Id) -> impl Iterator<Item = Vec<Neighbour<R, N>>> {
        // Which predecessor the next path takes at each node, like the digits of a counter.
        let mut next = Some(Vec::<usize>::new());
        std::iter::from_fn(move || {
            let (mut choices, mut path, mut node, mut last_open) = (next.take()?, Vec::new(), from, None);
            while let Some((_, first)) = self.visited.get(&node) {
                let others = self.other_predecessors.get(&node).map_or(&[][..], Vec::as_slice);
                choices.resize(choices.len().max(path.len() + 1), 0);
                let choice = choices[path.len()];
                if choice < others.len() {
                    last_open = Some(path.len());
                }
                let step = choice.checked_sub(1).map_or(first, |other| &others[other]);
                node = step.1.id();
                path.push(step.clone());
            }
            next = last_open.map(|place| {
                choices.truncate(place + 1);
                choices[place] += 1;
                choices
            });
            Some(path)
        })
    }
}
