//! What a statement does: operators, one behind the other.
//!
//! `lower` writes a plan in which each MATCH is still a [`Pattern`]. [`solve`] replaces those by operators that read the
//! graph, once it is known which labels and indexes there are.
//!
//! A row is a list of values. Names are gone: each variable has a *slot*, its place in the row. Rows only grow, until a
//! projection makes new ones.

mod describe;
mod expression;
mod narrow;
mod pattern;
mod push_down;
mod solve;
mod written;

use std::sync::Arc;

pub use self::describe::Description;
pub(crate) use self::{
    describe::describe,
    expression::{Expr, ProjectedEntry},
    narrow::{Wanted, narrow},
    pattern::{Pattern, PatternNode, PatternPath, PatternRelationship, Segment},
    push_down::push_down,
    solve::solve,
};
use super::{
    eval::Aggregate,
    fragment::Fragment,
    graph::{Direction, Index, SchemaChange},
    procedures::Procedure,
    syntax::ast::{Length, Shortest},
};

/// A value's place in a row.
pub(crate) type Slot = usize;

/// Names of properties, and what they equal or become.
pub(crate) type Properties = Vec<(Arc<str>, Expr)>;

/// Operators, the first of which gets the rows to begin with.
pub(crate) type Plan = Vec<Operator>;

#[derive(Clone, Debug)]
pub(crate) enum Operator {
    /// Finds a pattern. Never runs: `solve` replaces it.
    Match(Pattern),

    /// The nodes that are like this, which is the same for all rows.
    ScanNodes {
        slot: Slot,
        labels: Vec<Arc<str>>,
        equal: Properties,
        access: Access,
    },
    /// What a fragment makes of the nodes with some labels. Only a statement begins with it.
    Gather(Gather),
    /// For each row, the nodes with its values: equal to all of some, and to one of a list.
    SeekNodes {
        slot: Slot,
        labels: Vec<Arc<str>>,
        equal: Properties,
        one_of: Option<(Arc<str>, Expr)>,
        access: Access,
    },
    /// The nodes with these element ids: a text, or a list of them.
    FindNodes {
        slot: Slot,
        ids: Expr,
    },
    /// For each row, all relationships of these types, with both their ends.
    ScanRelationships(Expand),
    /// One step from a node that is known.
    Expand(Expand),
    /// Many steps.
    ExpandMany {
        expand: Expand,
        length: Length,
    },
    /// The fewest steps between two nodes that are known.
    ShortestPath {
        expand: Expand,
        length: Length,
        kind: Shortest,
        demands: Demands,
    },
    /// The nodes that a known relationship connects.
    Endpoints(Expand),
    /// The node that a relationship leaves, or the one it enters.
    FindEndpoint {
        relationship: Expr,
        slot: Slot,
        is_start: bool,
    },
    /// Makes a path of what was found.
    BindPath(PatternPath),

    Filter(Vec<Expr>),
    Unwind {
        list: Expr,
        slot: Slot,
    },
    /// Adds values to each row.
    Extend(Vec<(Slot, Expr)>),
    /// Makes new rows, which begin with the first values of the old ones.
    Project {
        keep: usize,
        items: Vec<Expr>,
    },
    Aggregate {
        keep: usize,
        keys: Vec<Expr>,
        aggregates: Vec<Aggregate>,
    },
    Distinct(Vec<Slot>),
    /// Sorts. With a limit it remembers no more rows than that.
    Sort {
        keys: Vec<SortKey>,
        limit: Option<Expr>,
    },
    Skip(Expr),
    /// Lets some rows pass. Where an operator before it writes, it takes the others, too, and drops them.
    Limit {
        count: Expr,
        exhausts: bool,
    },

    /// Rows for which the plan finds nothing stay, with nothing in these slots.
    Optional {
        plan: Plan,
        slots: Vec<Slot>,
    },
    /// Puts into a slot what the plan finds for a row.
    Rollup {
        plan: Plan,
        kind: Rollup,
        slot: Slot,
    },
    /// Joins each row with those that the plan finds for it.
    Call {
        plan: Plan,
        columns: Vec<Slot>,
        writes: bool,
    },
    /// The same, for a plan without result: each row stays as it is.
    Perform {
        plan: Plan,
        list: Option<(Expr, Slot)>,
    },
    /// Runs a plan for so many rows at a time, each time in a transaction of its own.
    Batches {
        plan: Plan,
        rows: Expr,
    },
    /// What any of the plans finds.
    Union(Vec<Plan>),
    Procedure {
        procedure: Arc<Procedure>,
        arguments: Vec<Expr>,
        columns: Vec<(usize, Slot)>,
        is_void: bool,
    },

    /// Creates patterns, one after the other for each row.
    Create(Vec<CreatePattern>),
    Merge(Box<Merge>),
    Set(Vec<SetItem>),
    Delete {
        entities: Vec<Expr>,
        detaches: bool,
    },
    ChangeSchema {
        change: SchemaChange,
        is_constraint: bool,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct Gather {
    pub(crate) labels: Vec<Arc<str>>,
    pub(crate) fragment: Fragment,
    /// What the fragment's parameters are worth.
    pub(crate) parameters: Properties,
    /// Where its columns go.
    pub(crate) slots: Vec<Slot>,
}

/// How nodes are found.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Access {
    /// All of them, one after the other.
    All,
    /// By label.
    Label,
    /// By label and value, which this graph does without an index.
    Value,
    /// By an index, which has this name.
    Index(Arc<str>),
    /// By the index of a constraint: there is one at most.
    Unique(Arc<str>),
}

impl Access {
    fn by(index: &Index) -> Self {
        let name = Arc::clone(&index.name);
        if index.is_unique { Self::Unique(name) } else { Self::Index(name) }
    }

    /// Whether values are found without looking at others.
    pub(crate) fn is_direct(&self) -> bool {
        matches!(self, Self::Value | Self::Index(_) | Self::Unique(_))
    }
}

/// A relationship of a pattern, followed from one side.
#[derive(Clone, Debug)]
pub(crate) struct Expand {
    pub(crate) from: Slot,
    pub(crate) relationship: Slot,
    pub(crate) to: Slot,
    /// Whether `to` is known already.
    pub(crate) into: bool,
    pub(crate) direction: Direction,
    pub(crate) kinds: Vec<Arc<str>>,
    /// What the relationship's properties equal.
    pub(crate) properties: Properties,
    /// What the node there is like.
    pub(crate) labels: Vec<Arc<str>>,
    pub(crate) equal: Properties,
    /// Relationships of the same pattern: none is found twice.
    pub(crate) others: Vec<Slot>,
    /// What holds for each step of many, so that no way is followed in vain.
    pub(crate) each: Vec<StepCondition>,
    /// Where the way goes that many steps took. Its order is that of the pattern.
    pub(crate) route: Option<Slot>,
    /// The pattern leads the other way.
    pub(crate) is_reversed: bool,
    /// `None`: all rows, and all of each.
    pub(crate) wanted: Option<Wanted>,
}

/// What a condition on a whole path, like `all(r IN relationships(p) WHERE r.open)`, says of its parts.
#[derive(Clone, Debug)]
pub(crate) struct StepCondition {
    /// Where the condition looks for the relationship or node.
    pub(crate) slot: Slot,
    pub(crate) condition: Expr,
    /// What it must be.
    pub(crate) truth: bool,
    /// Of the nodes, not of the relationships.
    pub(crate) is_of_nodes: bool,
}

/// Conditions that a longer path may meet where the shortest does not, like `length(p) > 1`.
#[derive(Clone, Debug)]
pub(crate) struct Demands {
    /// The named paths that they look at.
    pub(crate) paths: Vec<PatternPath>,
    pub(crate) conditions: Vec<Expr>,
}

#[derive(Clone, Debug)]
pub(crate) struct SortKey {
    pub(crate) value: Expr,
    pub(crate) is_descending: bool,
}

/// What remains of the rows of a subquery.
#[derive(Clone, Debug)]
pub(crate) enum Rollup {
    Exists,
    Count,
    Collect(Expr),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct CreatePattern {
    pub(crate) nodes: Vec<CreateNode>,
    pub(crate) relationships: Vec<CreateRelationship>,
    pub(crate) paths: Vec<PatternPath>,
}

#[derive(Clone, Debug)]
pub(crate) struct CreateNode {
    pub(crate) slot: Slot,
    pub(crate) labels: Vec<Arc<str>>,
    pub(crate) properties: Option<Expr>,
}

#[derive(Clone, Debug)]
pub(crate) struct CreateRelationship {
    pub(crate) slot: Slot,
    pub(crate) kind: Arc<str>,
    pub(crate) start: Slot,
    pub(crate) end: Slot,
    pub(crate) properties: Option<Expr>,
}

#[derive(Clone, Debug)]
pub(crate) struct Merge {
    /// Finds the pattern.
    pub(crate) plan: Plan,
    pub(crate) create: CreatePattern,
    pub(crate) on_create: Vec<SetItem>,
    pub(crate) on_match: Vec<SetItem>,
    /// What tells rows apart that cannot find what was created for another one. `None`: they may.
    pub(crate) identity: Option<Vec<Expr>>,
}

#[derive(Clone, Debug)]
pub(crate) enum SetItem {
    /// Null removes it.
    Property {
        entity: Expr,
        name: Expr,
        value: Expr,
    },
    /// All properties, or those that the map names.
    Properties {
        entity: Slot,
        value: Expr,
        replaces: bool,
    },
    Labels {
        entity: Slot,
        labels: Vec<Arc<str>>,
        removes: bool,
    },
}

impl Operator {
    /// The plans inside it.
    pub(crate) fn plans(&self) -> &[Plan] {
        match self {
            Self::Optional { plan, .. }
            | Self::Rollup { plan, .. }
            | Self::Call { plan, .. }
            | Self::Batches { plan, .. }
            | Self::Perform { plan, .. } => std::slice::from_ref(plan),
            Self::Merge(merge) => std::slice::from_ref(&merge.plan),
            Self::Union(plans) => plans,
            _ => &[],
        }
    }

    /// Operators in it, itself included.
    pub(crate) fn size(&self) -> usize {
        1 + self.plans().iter().flatten().map(Self::size).sum::<usize>()
    }

    /// Whether it only filters, projects, sorts or aggregates its input.
    pub(crate) fn is_relational(&self) -> bool {
        matches!(
            self,
            Self::Filter(_)
                | Self::Extend(_)
                | Self::Project { .. }
                | Self::Distinct(_)
                | Self::Aggregate { .. }
                | Self::Sort { .. }
                | Self::Skip(_)
                | Self::Limit { .. }
        )
    }

    /// Whether it changes the graph.
    pub(crate) fn writes(&self) -> bool {
        match self {
            Self::Create(_)
            | Self::Merge(_)
            | Self::Set(_)
            | Self::Batches { .. }
            | Self::Delete { .. }
            | Self::ChangeSchema { .. } => true,
            _ => self.plans().iter().flatten().any(Self::writes),
        }
    }
}
