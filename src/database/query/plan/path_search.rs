//! Quantified path patterns, and the search for their shortest matches.

use super::{Names, Plan, Slot};
use crate::{
    Direction,
    parser::ast::{Length, Selector},
};

/// How the plan of a quantified path pattern runs again on its own results. Its first columns are the node reached and the path there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Repetition {
    pub(crate) length: Length,
    /// The direction of the pattern, if it has one relationship.
    pub(crate) hop: Option<Direction>,
    /// One path to each end is enough.
    pub(crate) is_reachability: bool,
    /// The order of the paths must not depend on how the plan batches its rows.
    pub(crate) is_sorted: bool,
}

/// The shortest paths from a known node that match a sequence of parts, for each node where they end.
#[derive(Clone, Debug)]
pub(crate) struct PathSearch {
    pub(crate) start: Slot,
    /// Where the parts find the node that they begin at.
    pub(crate) current: Slot,
    /// The last node is known, and the last part checks it.
    pub(crate) has_one_end: bool,
    pub(crate) parts: Vec<PathPart>,
    pub(crate) path: Slot,
    /// Drops whole paths before the selection.
    pub(crate) filter: Plan,
    pub(crate) selector: Selector,
    /// A relationship may come twice.
    pub(crate) is_repeatable: bool,
}

/// A part of a pattern that depends on no other.
#[derive(Clone, Debug)]
pub(crate) struct PathPart {
    /// Its columns are the path of one match, and the variables.
    pub(crate) plan: Plan,
    /// If it is quantified, its variables become lists.
    pub(crate) quantifier: Option<Length>,
    pub(crate) variables: Vec<Slot>,
    pub(crate) names: Names,
}

impl PathSearch {
    pub(crate) fn outputs(&self) -> impl Iterator<Item = Slot> {
        self.parts.iter().flat_map(|part| &part.variables).copied().chain([self.path])
    }
}
