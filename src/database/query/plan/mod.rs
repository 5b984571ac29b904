//! Query plans: sequences of operators.
//!
//! The binder writes a plan in which each MATCH is still a [`Pattern`]. The [`Planner`] replaces those by operators that read the
//! graph, once it is known which labels and indexes there are.
//!
//! A row is a list of values. Each variable has a *slot*, its index in the row. Rows only grow, until a projection makes new ones.

mod benefit;
mod describe;
mod describe_projected;
mod estimates;
mod expression;
mod join_order;
mod liveness;
mod names;
mod operands;
mod optimizer;
mod paging;
mod path_search;
mod pattern;
mod predicate;
mod printer;
mod projected;
mod row_order;
mod slot_set;
mod statistics;

use std::{collections::BTreeSet, sync::Arc};

pub use self::benefit::Benefit;
pub(crate) use self::benefit::only_scanned_label;
pub use self::describe::Description;
pub(crate) use crate::plan::{
    describe::describe,
    estimates::estimate_rows,
    expression::{Expr, ProjectedEntry},
    join_order::Planner,
    liveness::live_slots,
    names::Names,
    optimizer::{
        Annotation, ProjectionPlan, Wanted, count_rows, find_reachability, find_unread, limit_search, narrow,
        plan_for_projection, properties_read, push_down, use_sorted_scans,
    },
    paging::{order_pages, saturating_sum},
    path_search::{PathPart, PathSearch, Repetition},
    pattern::{
        Page, Pattern, PatternNode, PatternPath, PatternRelationship, Segment, StepSubquery,
        SubqueryCondition,
    },
    projected::{IndexOrder, IndexScan, Projected, Scan, Seek, Traversal},
    row_order::{RowOrder, keep_row_order},
    slot_set::SlotSet,
    statistics::Statistics,
};
use crate::{
    eval::{Aggregate, AggregateKind},
    fragment::Fragment,
    model::{
        csv::CsvFormat,
        requests::{Direction, Unread},
        schema::{EntityKind, Index},
        schema_command::SchemaCommand,
    },
    parser::ast::{Length, OnError, Shortest},
    procedures::Procedure,
};

/// A value's index in a row.
pub(crate) type Slot = usize;

/// Names of properties, and what they equal or become.
pub(crate) type Properties = Vec<(Arc<str>, Expr)>;

/// A pipeline of operators. The first one gets the input rows.
pub(crate) type Plan = Vec<Operator>;

#[derive(Clone, Debug)]
pub(crate) enum Operator {
    /// Finds a pattern. Never runs: the planner replaces it.
    Match(Pattern),

    /// Scans the nodes that pass a filter, which is the same for all rows.
    ScanNodes {
        slot: Slot,
        labels: Vec<Arc<str>>,
        equal: Properties,
        access: Access,
        /// They come in the order of their identities.
        is_sorted: bool,
    },
    /// Gathers the rows of a fragment over the nodes with some labels. It can only be a statement's first operator.
    Gather(Gather),
    /// For each row, the nodes with its values: equal to all of some, and to one of a list.
    SeekNodes {
        slot: Slot,
        labels: Vec<Arc<str>>,
        equal: Properties,
        one_of: Option<(Arc<str>, Expr)>,
        access: Access,
    },
    /// The nodes with these element ids, which are a list.
    FindNodes {
        slot: Slot,
        ids: Expr,
    },
    /// The nodes or the relationships with these numeric ids, which are a list.
    SeekNumericIds {
        kind: EntityKind,
        slot: Slot,
        ids: Expr,
    },
    /// `id(entity)`
    NumericId {
        entity: Expr,
        slot: Slot,
    },
    /// For each row, all relationships of these types, with both their ends.
    ScanRelationships(Expand),
    /// One hop from a bound node.
    Expand(Expand),
    /// A variable-length expansion.
    ExpandMany {
        expand: Expand,
        length: Length,
    },
    /// The shortest paths between two bound nodes.
    ShortestPath(Box<ShortestPath>),
    PathSearch(Box<PathSearch>),
    /// The nodes that a known relationship connects.
    Endpoints(Expand),
    /// The start node or the end node of a relationship.
    FindEndpoint {
        relationship: Expr,
        slot: Slot,
        is_start: bool,
    },
    /// Any of those, on a projection.
    Projected(Projected),
    /// Makes a path of what was found.
    BindPath(PatternPath),

    Filter(Vec<Expr>),
    Unwind {
        list: Expr,
        slot: Slot,
    },
    LoadCsv(LoadCsv),
    /// Adds values to each row.
    Extend(Vec<(Slot, Expr)>),
    /// Makes new rows, which begin with the first values of the old ones.
    Project {
        keep: usize,
        items: Vec<Expr>,
        /// `None`: the slots keep their names.
        names: Option<Names>,
    },
    Aggregate {
        keep: usize,
        keys: Vec<Expr>,
        aggregates: Vec<Aggregate>,
        /// Groups come in the order of their first rows, else in the order of their keys.
        is_input_ordered: bool,
        names: Names,
    },
    Distinct(Vec<Slot>),
    /// Sorts. With a limit it is a top-k.
    Sort {
        keys: Vec<SortKey>,
        limit: Option<Expr>,
    },
    Skip(Expr),
    /// `LIMIT`. If an earlier operator writes, it consumes and drops the remaining rows.
    Limit {
        count: Expr,
        exhausts: bool,
    },

    /// A left outer join: rows without a match stay, with null in these slots.
    Optional {
        plan: Plan,
        slots: Vec<Slot>,
        order: RowOrder,
    },
    /// What the plan finds, in the order of the input rows.
    Ordered {
        plan: Plan,
        order: RowOrder,
    },
    /// A partial sort: what the plan finds and sorts for each input row, in the order of those rows.
    SortEach {
        plan: Plan,
        order: RowOrder,
    },
    /// Runs a plan that only fills slots, for the rows where a condition is true.
    Conditional {
        condition: Expr,
        plan: Plan,
    },
    /// Runs a plan that only fills slots, once for each item of a list: `reduce()` with a subquery.
    Reduce {
        list: Expr,
        slot: Slot,
        plan: Plan,
    },
    /// Puts the result of a subquery expression into a slot.
    Rollup {
        plan: Plan,
        kind: Rollup,
        names: Names,
        slot: Slot,
    },
    /// Joins each row with those that the plan finds for it.
    Call {
        plan: Plan,
        columns: Vec<Slot>,
        writes: bool,
        /// A quantified path pattern: the plan runs again on its own results, so many times in all.
        repetition: Option<Repetition>,
        order: RowOrder,
        names: Names,
    },
    /// The same, for a plan without result: each row stays as it is.
    Perform {
        plan: Plan,
        list: Option<(Expr, Slot)>,
        names: Names,
    },
    /// Runs a plan for so many rows at a time, each time in a transaction of its own.
    Batches(Batches),
    /// The union of the plans' rows.
    Union(Vec<(Plan, Names)>),
    Procedure {
        procedure: Arc<Procedure>,
        arguments: Vec<Expr>,
        columns: Vec<(usize, Slot)>,
        is_void: bool,
    },

    /// Creates entities, one after the other for each row.
    Create(Vec<Creation>),
    Merge(Box<Merge>),
    Set(Vec<SetItem>),
    Delete {
        entities: Vec<Expr>,
        detaches: bool,
    },
    ChangeSchema(Box<SchemaCommand<Expr>>),
}

#[derive(Clone, Debug)]
pub(crate) struct Gather {
    pub(crate) labels: Vec<Arc<str>>,
    pub(crate) fragment: Fragment,
    /// The values of the fragment's parameters.
    pub(crate) parameters: Properties,
    /// Where its columns go.
    pub(crate) slots: Vec<Slot>,
    /// The names after the last projection in the fragment.
    pub(crate) names: Option<Names>,
}

#[derive(Clone, Debug)]
pub(crate) struct LoadCsv {
    pub(crate) url: Expr,
    pub(crate) format: CsvFormat,
    pub(crate) slot: Slot,
    /// Gets the URL and the line number, as a list.
    pub(crate) position: Option<Slot>,
}

/// `CALL { } IN TRANSACTIONS`
#[derive(Clone, Debug)]
pub(crate) struct Batches {
    pub(crate) plan: Plan,
    pub(crate) rows: Expr,
    /// The slots that the subquery reads. Their entities are read again in each transaction.
    pub(crate) imports: Vec<Slot>,
    /// The slots that later clauses read. Their entities are read again after the last transaction.
    pub(crate) exports: Vec<Slot>,
    pub(crate) consumer: Consumer,
    /// Its input is not read from the statement's first snapshot, so all of it is taken first.
    pub(crate) follows_batches: bool,
    pub(crate) on_error: OnError,
    /// The slot of `REPORT STATUS`.
    pub(crate) status: Option<Slot>,
}

/// What follows the batches. It must not see the graph between two of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consumer {
    /// It reads the graph, and waits for the last batch.
    Graph,
    /// It reads only its rows, and waits if they hold entities.
    Rows,
    /// It only counts values, and never waits.
    Count,
}

impl Consumer {
    pub(crate) fn of(plan: &[Operator]) -> Self {
        let is_count = |aggregate: &Aggregate| {
            matches!(aggregate.kind, AggregateKind::CountRows | AggregateKind::Count)
                && aggregate.arguments.iter().all(|argument| matches!(argument, Expr::Slot(_)))
        };
        match plan {
            _ if !plan.iter().all(Operator::is_relational) => Self::Graph,
            [Operator::Aggregate { keep: 0, keys, aggregates, .. }, ..]
                if keys.is_empty() && aggregates.iter().all(is_count) =>
            {
                Self::Count
            }
            _ => Self::Rows,
        }
    }
}

/// An access path for nodes.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Access {
    /// A full scan.
    All,
    /// By label.
    Label,
    /// By label and value, which this graph does without an index.
    Value,
    /// By an index, which has this name.
    Index(Arc<str>),
    /// By the index of a uniqueness constraint, so at most one node matches.
    Unique(Arc<str>),
}

impl Access {
    fn by(index: &Index) -> Self {
        let name = Arc::clone(&index.name);
        if index.is_unique { Self::Unique(name) } else { Self::Index(name) }
    }

    /// Whether values are found without a scan.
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
    /// Whether `from` is known already.
    pub(crate) is_from_bound: bool,
    /// Whether `to` is known already.
    pub(crate) into: bool,
    pub(crate) direction: Direction,
    pub(crate) kinds: Vec<Arc<str>>,
    /// What the relationship's properties equal.
    pub(crate) properties: Properties,
    /// The filter of the far node.
    pub(crate) labels: Vec<Arc<str>>,
    pub(crate) equal: Properties,
    /// Relationships of the same pattern: none is found twice.
    pub(crate) others: Vec<Slot>,
    /// Conditions on each step of a variable-length pattern, which prune paths early.
    pub(crate) each: Vec<StepCondition>,
    /// The slot of a variable-length pattern's path, in the order of the pattern.
    pub(crate) route: Option<Slot>,
    /// Whether `relationship` gets a list.
    pub(crate) is_list: bool,
    /// The pattern leads the other way.
    pub(crate) is_reversed: bool,
    /// The relationship comes from a scan, so it is not null and has the right type.
    pub(crate) is_scanned: bool,
    /// Variable length: one path to each end is enough.
    pub(crate) is_reachability: bool,
    /// Variable length: paths come by length, and then by the identities of their relationships from `from` on. One shortest path is the
    /// first.
    pub(crate) is_sorted: bool,
    /// `None`: all rows, and all of each.
    pub(crate) wanted: Option<Wanted>,
    /// On a store: what need not be fetched.
    pub(crate) unread: Unread,
}

/// The per-step form of a condition on a whole path, like `all(r IN relationships(p) WHERE r.open)`.
#[derive(Clone, Debug)]
pub(crate) struct StepCondition {
    /// Where the condition looks for the relationship or node.
    pub(crate) slot: Slot,
    pub(crate) condition: Expr,
    /// The required truth value.
    pub(crate) truth: bool,
    /// Of the nodes, not of the relationships.
    pub(crate) is_of_nodes: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct ShortestPath {
    pub(crate) expand: Expand,
    pub(crate) length: Length,
    pub(crate) kind: Shortest,
    pub(crate) allows_cycles: bool,
    /// Filters whole paths by conditions that a longer one may meet where the shortest does not, like `length(p) > 1`.
    pub(crate) path_filter: Plan,
    /// Filters single steps by conditions with subqueries, which find the step's node and relationship in these slots.
    pub(crate) step_filter: Plan,
    pub(crate) step_nodes: Vec<Slot>,
    pub(crate) step_relationships: Vec<Slot>,
}

#[derive(Clone, Debug)]
pub(crate) struct SortKey {
    pub(crate) value: Expr,
    pub(crate) is_descending: bool,
}

/// How the rows of a subquery become one value.
#[derive(Clone, Debug)]
pub(crate) enum Rollup {
    Exists,
    Count,
    Collect(Expr),
}

/// The labels or the type that a clause writes.
#[derive(Clone, Debug, Default)]
pub(crate) struct NewLabels {
    pub(crate) names: Vec<Arc<str>>,
    /// Each gives a name, or a list of names.
    pub(crate) dynamic: Vec<Expr>,
}

/// One step of creating a pattern.
#[derive(Clone, Debug)]
pub(crate) enum Creation {
    Node { slot: Slot, labels: NewLabels, properties: Option<Expr> },
    Relationship { slot: Slot, kind: NewLabels, start: Slot, end: Slot, properties: Option<Expr> },
    Path(PatternPath),
}

impl Creation {
    pub(crate) fn slot(&self) -> Slot {
        match self {
            Self::Node { slot, .. }
            | Self::Relationship { slot, .. }
            | Self::Path(PatternPath { slot, .. }) => *slot,
        }
    }

    pub(crate) fn dynamic_labels(&self) -> &[Expr] {
        match self {
            Self::Node { labels, .. } | Self::Relationship { kind: labels, .. } => &labels.dynamic,
            Self::Path(_) => &[],
        }
    }

    pub(crate) fn properties(&self) -> Option<&Expr> {
        match self {
            Self::Node { properties, .. } | Self::Relationship { properties, .. } => properties.as_ref(),
            Self::Path(_) => None,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Merge {
    /// Finds the pattern.
    pub(crate) plan: Plan,
    pub(crate) create: Vec<Creation>,
    pub(crate) on_create: Vec<SetItem>,
    pub(crate) on_match: Vec<SetItem>,
    /// The labels and property names in the pattern.
    pub(crate) sought_names: Arc<BTreeSet<Arc<str>>>,
    /// Rows with different values of these cannot match each other's creations. `None`: there is no such key.
    pub(crate) identity: Option<Vec<Expr>>,
}

#[derive(Clone, Debug)]
pub(crate) enum SetItem {
    /// Assignments that are all evaluated before any takes effect.
    Assignments(Vec<Assignment>),
    /// All properties, or those that the map names.
    Properties {
        entity: Slot,
        value: Expr,
        replaces: bool,
    },
    Labels {
        entity: Slot,
        labels: NewLabels,
        removes: bool,
    },
}

/// `entity[name] = value`. Null removes the property.
#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    pub(crate) entity: Expr,
    pub(crate) name: Expr,
    pub(crate) value: Expr,
}

/// The plans inside an operator, shared or mutable.
macro_rules! inner_plans {
    ($operator:expr, $iter:ident $(, $mutable:tt)?) => {
        match $operator {
            Operator::Optional { plan, .. }
            | Operator::Ordered { plan, .. }
            | Operator::SortEach { plan, .. }
            | Operator::Conditional { plan, .. }
            | Operator::Reduce { plan, .. }
            | Operator::Rollup { plan, .. }
            | Operator::Call { plan, .. }
            | Operator::Batches(Batches { plan, .. })
            | Operator::Perform { plan, .. } => vec![plan],
            Operator::Merge(merge) => vec![&$($mutable)? merge.plan],
            Operator::ShortestPath(search) => {
                vec![&$($mutable)? search.path_filter, &$($mutable)? search.step_filter]
            }
            Operator::PathSearch(search) => {
                let PathSearch { parts, filter, .. } = &$($mutable)? **search;
                parts.$iter().map(|PathPart { plan, .. }| plan).chain([filter]).collect()
            }
            Operator::Union(parts) => parts.$iter().map(|(plan, _)| plan).collect(),
            Operator::Match(pattern) => (pattern.subqueries.$iter())
                .flat_map(|SubqueryCondition { plan, step, .. }| {
                    step.$iter().map(|StepSubquery { plan, .. }| plan).chain([plan])
                })
                .collect(),
            _ => Vec::new(),
        }
    };
}

impl Operator {
    /// The plans inside it.
    pub(crate) fn plans(&self) -> Vec<&Plan> {
        inner_plans!(self, iter)
    }

    fn plans_mut(&mut self) -> Vec<&mut Plan> {
        inner_plans!(self, iter_mut, mut)
    }

    /// The operators of the plans inside it.
    pub(crate) fn children(&self) -> impl Iterator<Item = &Self> {
        self.plans().into_iter().flatten()
    }

    /// Levels of plans inside it.
    pub(crate) fn depth(&self) -> usize {
        self.children().map(|child| 1 + child.depth()).max().unwrap_or(0)
    }

    /// Operators in it, itself included.
    pub(crate) fn size(&self) -> usize {
        1 + self.children().map(Self::size).sum::<usize>()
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

    /// Whether it looks up something that no write can change.
    pub(crate) fn is_immutable_lookup(&self) -> bool {
        matches!(self, Self::FindEndpoint { .. } | Self::NumericId { .. })
    }

    /// Whether it changes the graph.
    pub(crate) fn writes(&self) -> bool {
        match self {
            Self::Procedure { procedure, .. } => procedure.writes(),
            _ => self.effect() > crate::Effect::Read || self.children().any(Self::writes),
        }
    }
}
