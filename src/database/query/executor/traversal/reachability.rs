//! The nodes that a variable-length pattern reaches from one start, by breadth-first search.
//!
//! A shortest path repeats no relationship, so it is a match wherever any path is. The exception is the start itself: an undirected path
//! must return by another relationship than its first, which names its *branch*. Until one has, a node is expanded for two branches.

use std::hash::Hash;

use kotoba_base::hashed::{HashMap, HashSet};

use super::{Entity, Neighbour};
use crate::{model::requests::Direction, projection::DenseId};

#[derive(Debug)]
pub(crate) struct Reachability<R: Entity, N: Entity, V = HashSet<<N as Entity>::Id>> {
    start: N::Id,
    is_undirected: bool,
    /// The start is wanted as an end, and no path has returned to it yet.
    seeks_start: bool,
    pub(crate) visited: V,
    /// The nodes that have been expanded for only one branch.
    branches: HashMap<N::Id, R::Id>,
}

/// What follows from a step.
#[derive(Clone, Copy)]
pub(crate) struct Visit {
    /// Its node is a result.
    pub(crate) is_new: bool,
    /// The neighbours of its node belong to the next level.
    pub(crate) expands: bool,
}

impl<R: Entity, N: Entity, V: VisitedSet<N::Id>> Reachability<R, N, V> {
    /// The bytes for an expanded node, in hash tables that grow by doubling.
    pub(crate) const NODE_BYTES: usize = 3 * size_of::<(N::Id, N::Id, R::Id)>();

    pub(crate) fn new(start: &N, direction: Direction, seeks_start: bool, visited: V) -> Self {
        let is_undirected = direction == Direction::Both;
        Self { start: start.id(), is_undirected, seeks_start, visited, branches: HashMap::default() }
    }

    /// Takes a step that meets the pattern's conditions. Steps must come in the order of their depth.
    /// `branch` is `None` for a path's first step.
    #[inline]
    pub(crate) fn visit(
        &mut self,
        branch: Option<R::Id>,
        (relationship, node): Neighbour<&R, &N>,
        is_last_level: bool,
    ) -> Visit {
        let (relationship, node) = (relationship.id(), node.id());
        if node == self.start {
            let is_new = self.seeks_start && branch != Some(relationship);
            self.seeks_start &= !is_new;
            return Visit { is_new, expands: false };
        }
        let is_new = self.visited.add(node, is_last_level);
        let expands = match (is_last_level, self.is_undirected && self.seeks_start) {
            (true, _) => false,
            (false, false) => is_new,
            (false, true) => self.add_branch(node, branch.unwrap_or(relationship), is_new),
        };
        Visit { is_new, expands }
    }

    pub(crate) fn seeks_start(&self) -> bool {
        self.seeks_start
    }

    /// [`Self::visit`] at the last level, once the start is not sought. Returns whether the node is a result.
    #[inline]
    pub(crate) fn visit_last(&mut self, node: &N) -> bool {
        node.id() != self.start && self.visited.add(node.id(), true)
    }

    /// Returns whether the branch is the node's first or second.
    fn add_branch(&mut self, node: N::Id, branch: R::Id, is_new: bool) -> bool {
        if is_new {
            self.branches.insert(node, branch);
            return true;
        }
        self.branches.get(&node).is_some_and(|first| *first != branch)
            && self.branches.remove(&node).is_some()
    }

    pub(crate) fn branch_bytes(&self) -> usize {
        2 * self.branches.capacity() * size_of::<(N::Id, R::Id)>()
    }
}

pub(crate) trait VisitedSet<Id> {
    /// Returns whether the node is new. To save memory, a set may forget the last level, whose results then repeat.
    fn add(&mut self, node: Id, is_last_level: bool) -> bool;
}

impl<Id: Eq + Hash> VisitedSet<Id> for HashSet<Id> {
    fn add(&mut self, node: Id, is_last_level: bool) -> bool {
        if is_last_level { !self.contains(&node) } else { self.insert(node) }
    }
}

/// A bit for each node of a projection.
#[derive(Debug, Default)]
pub(crate) struct NodeBitmap(Vec<u64>);

impl NodeBitmap {
    pub(crate) fn new(id_bound: usize) -> Self {
        Self(vec![0; id_bound.div_ceil(64)])
    }

    /// Empties the set, given all of its nodes.
    pub(crate) fn clear(&mut self, nodes: &[DenseId]) {
        nodes.iter().for_each(|node| self.0[*node as usize / 64] = 0);
    }
}

impl VisitedSet<DenseId> for NodeBitmap {
    #[inline]
    fn add(&mut self, node: DenseId, _: bool) -> bool {
        let (word, bit) = (&mut self.0[node as usize / 64], 1 << (node % 64));
        std::mem::replace(word, *word | bit) & bit == 0
    }
}
