//! Bound patterns: the query graph of a `MATCH`.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    model::requests::Direction,
    parser::ast::{Length, Shortest},
    plan::{Expr, Plan, Properties, RowOrder, Slot},
};

/// What one MATCH looks for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pattern {
    pub(crate) nodes: Vec<PatternNode>,
    pub(crate) relationships: Vec<PatternRelationship>,
    pub(crate) paths: Vec<PatternPath>,
    /// The conditions on a whole match.
    pub(crate) conditions: Vec<Expr>,
    pub(crate) subqueries: Vec<SubqueryCondition>,
    pub(crate) order: RowOrder,
    /// A page is cut from the matches, which must come in their canonical order.
    pub(crate) page: Option<Page>,
    /// It matters which of several equally short paths is found.
    pub(crate) reads_shortest_path: bool,
    /// The statement is too large to rank all parts at each step of the join order.
    pub(crate) has_narrow_search: bool,
}

impl Pattern {
    /// The parts that each step of a narrow search ranks.
    pub(crate) const NARROW_CANDIDATES: usize = 8;
}

/// How many of a pattern's first matches `SKIP` and `LIMIT` need.
#[derive(Clone, Debug)]
pub(crate) struct Page {
    /// No input row needs more than so many. `None`: there is no `LIMIT`, or something before it drops rows.
    pub(crate) bound: Option<Expr>,
    /// An estimate, which only chooses the plan.
    pub(crate) rows: f64,
}

/// A condition that reads the graph.
#[derive(Clone, Debug)]
pub(crate) struct SubqueryCondition {
    /// Drops the rows for which it does not hold.
    pub(crate) plan: Plan,
    pub(crate) reads: BTreeSet<Slot>,
    /// Of `all()` or `none()` beside a shortest path.
    pub(crate) step: Option<StepSubquery>,
}

/// What such a condition says of each item of its list.
#[derive(Clone, Debug)]
pub(crate) struct StepSubquery {
    pub(crate) list: Expr,
    /// Where the plan looks for the item.
    pub(crate) slot: Slot,
    pub(crate) plan: Plan,
    pub(crate) reads: BTreeSet<Slot>,
}

#[derive(Clone, Debug)]
pub(crate) struct PatternNode {
    pub(crate) slot: Slot,
    /// Whether an earlier clause has bound it.
    pub(crate) is_bound: bool,
    pub(crate) labels: Vec<Arc<str>>,
    pub(crate) equal: Properties,
}

#[derive(Clone, Debug)]
pub(crate) struct PatternRelationship {
    pub(crate) slot: Slot,
    /// Whether an earlier clause has bound it.
    pub(crate) is_bound: bool,
    /// The node to its left, by its place in the pattern's nodes.
    pub(crate) left: usize,
    pub(crate) right: usize,
    /// As seen from the left.
    pub(crate) direction: Direction,
    pub(crate) kinds: Vec<Arc<str>>,
    pub(crate) properties: Properties,
    /// `None`: one relationship, not a list of them.
    pub(crate) length: Option<Length>,
    /// The slot of a variable-length relationship's path.
    pub(crate) route: Option<Slot>,
    pub(crate) shortest: Option<Shortest>,
    /// Unlike `shortestPath()`, `SHORTEST` finds a path from a node back to itself.
    pub(crate) allows_cycles: bool,
    /// Only relationships with the same number must differ: those of one `MATCH`, unless it has `REPEATABLE ELEMENTS`.
    pub(crate) clause: usize,
}

impl PatternRelationship {
    /// Whether both could match the same relationship, and may not.
    pub(crate) fn must_differ_from(&self, other: &Self) -> bool {
        let shares_type = self.kinds.iter().any(|kind| other.kinds.contains(kind));
        self.clause == other.clause && (shares_type || self.kinds.is_empty() || other.kinds.is_empty())
    }
}

/// A path that has a name.
#[derive(Clone, Debug)]
pub(crate) struct PatternPath {
    pub(crate) slot: Slot,
    pub(crate) start: Slot,
    pub(crate) segments: Vec<Segment>,
}

/// What comes next in a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Segment {
    /// A relationship, and the node behind it.
    Step(Slot, Slot),
    /// A path of its own.
    Route(Slot),
}
