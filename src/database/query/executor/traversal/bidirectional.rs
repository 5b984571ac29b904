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
    start: N,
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
        Self { kind, start: from.clone(), sides: [from, to].map(Side::new), meeting_nodes }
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
        // Once the sides have met, this level is the last, and only further meetings matter.
        if !self.meeting_nodes.is_empty() && id != other.root && !other.visited.contains_key(&id) {
            return false;
        }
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

    /// The first node and the steps of each path, in the lexicographic order of their relationships' keys. So the first path does not depend on
    /// where the sides have met. They are built one at a time, since all may not fit in memory.
    pub(crate) fn paths<K: Ord>(
        &self,
        key: impl Fn(&R) -> K,
    ) -> impl Iterator<Item = (N, Vec<Neighbour<R, N>>)> {
        let mut successors = self.successors();
        successors
            .values_mut()
            .for_each(|steps| steps.sort_unstable_by_key(|(relationship, _)| key(relationship)));
        // Which successor the next path takes at each node, like the digits of a counter.
        let mut next = self.has_path().then(Vec::<usize>::new);
        std::iter::from_fn(move || {
            let (mut choices, mut path, mut node, mut last_open) =
                (next.take()?, Vec::new(), self.start.id(), None);
            while let Some(steps) = successors.get(&node) {
                choices.resize(choices.len().max(path.len() + 1), 0);
                let choice = choices[path.len()];
                if choice + 1 < steps.len() {
                    last_open = Some(path.len());
                }
                node = steps[choice].1.id();
                path.push(steps[choice].clone());
            }
            next = last_open.map(|place| {
                choices.truncate(place + 1);
                choices[place] += 1;
                choices
            });
            Some((self.start.clone(), path))
        })
    }

    /// For each node of a shortest path but the last, the steps by which those go on.
    fn successors(&self) -> HashMap<N::Id, Vec<Neighbour<R, N>>> {
        let ([from, to], mut successors) = (&self.sides, HashMap::<_, Vec<_>>::default());
        let mut open = Vec::from_iter(&self.meeting_nodes);
        while let Some(far) = open.pop() {
            for (relationship, near) in from.predecessors(far.id()) {
                let steps = successors.entry(near.id()).or_default();
                open.extend(steps.is_empty().then_some(near));
                steps.push((relationship.clone(), far.clone()));
            }
        }
        open.extend(&self.meeting_nodes);
        while let Some(near) = open.pop() {
            if let Entry::Vacant(entry) = successors.entry(near.id())
                && near.id() != to.root
            {
                entry.insert(to.predecessors(near.id()).cloned().collect());
                open.extend(to.predecessors(near.id()).map(|(_, far)| far));
            }
        }
        successors
    }
}

impl<R: Entity, N: Entity> Side<R, N> {
    fn new(root: N) -> Self {
        let (visited, other_predecessors) = Default::default();
        Self { root: root.id(), visited, other_predecessors, frontier: vec![root], depth: 0 }
    }

    fn predecessors(&self, node: N::Id) -> impl Iterator<Item = &Neighbour<R, N>> {
        let first = self.visited.get(&node).map(|(_, first)| first);
        first.into_iter().chain(self.other_predecessors.get(&node).into_iter().flatten())
    }
}
