//! Operators that read a [`Projection`](crate::Projection). They work on dense ids, and keep the order of their input.

use std::sync::Arc;

use super::{Access, Expand, Expr, Slot};
use crate::{model::schema::EntityKind, parser::ast::Length, projection::IndexKey};

#[derive(Clone, Debug)]
pub(crate) enum Projected {
    Scan(Scan),
    Seek(Box<Seek>),
    /// The nodes of relationships that are known.
    Endpoints(Expand),
    Expand(Traversal),
    /// Each node that a variable-length pattern reaches, once, by breadth-first search.
    Reach(Expand, Length),
    /// The end of each path of a variable-length pattern, by depth-first search.
    Walk(Expand, Length),
    /// One shortest path between two known nodes.
    Shortest(Expand, Length),
}

/// For each row, the nodes with all of some labels, or the relationships with one of some types.
#[derive(Clone, Debug)]
pub(crate) struct Scan {
    pub(crate) kind: EntityKind,
    pub(crate) slot: Slot,
    pub(crate) tags: Vec<Arc<str>>,
    /// Nothing reads the slot, so each row's weight is multiplied by the count.
    pub(crate) only_counts: bool,
    /// The nodes come in the order of their identities.
    pub(crate) is_sorted: bool,
}

/// For each row, the entities of a scan whose keys equal the row's values.
#[derive(Clone, Debug)]
pub(crate) struct Seek {
    pub(crate) scan: Scan,
    /// Expressions that read only the entity.
    pub(crate) keys: Vec<Expr>,
    /// Expressions that read only the row, one for each key.
    pub(crate) values: Vec<Expr>,
    /// The last value is a list, and its key may equal any item.
    pub(crate) is_one_of: bool,
    /// Without an index this is a hash join.
    pub(crate) index: Option<IndexScan>,
    /// A range of another index that has all wanted entities. Where `index` only gives the order and this range turns out to be
    /// short, it is read and sorted instead.
    pub(crate) range: Option<IndexScan>,
}

/// How a seek reads a sorted index, whose first properties are its keys.
#[derive(Clone, Debug)]
pub(crate) struct IndexScan {
    pub(crate) key: IndexKey,
    pub(crate) access: Access,
    /// Bounds on the next property. A filter behind the seek checks them exactly.
    pub(crate) lower: Option<Expr>,
    pub(crate) upper: Option<Expr>,
    pub(crate) prefix: Option<Expr>,
    pub(crate) order: Option<IndexOrder>,
}

/// The order of the next property, which the plan's first `Top` relies on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IndexOrder {
    Ascending,
    Descending,
}

/// One hop. Conditions on properties are left to a filter behind it.
#[derive(Clone, Debug)]
pub(crate) struct Traversal {
    pub(crate) expand: Expand,
    /// A hop from another known node to the same new one. The two adjacency lists are intersected.
    pub(crate) closing: Option<Box<Expand>>,
    /// The two hops must take different relationships.
    pub(crate) are_distinct: bool,
    /// Nothing reads what the hop finds, so each row's weight is multiplied by the count.
    pub(crate) only_counts: bool,
}

impl Seek {
    /// Whether the errors of a key or a value are deferred. Where one fails, it matches everything.
    pub(crate) fn is_speculative(&self) -> bool {
        self.keys.iter().chain(&self.values).any(|side| matches!(side, Expr::Speculative(..)))
    }
}

impl IndexScan {
    /// Rows that a `Top` is taken to want.
    pub(crate) const TOP_ROWS: u32 = 20;

    pub(crate) fn bounds(&self) -> impl Iterator<Item = &Expr> {
        self.lower.iter().chain(&self.upper).chain(&self.prefix)
    }
}

impl Projected {
    /// The slots that it fills.
    pub(crate) fn outputs(&self) -> Vec<Slot> {
        match self {
            Self::Scan(scan) => vec![scan.slot],
            Self::Seek(seek) => vec![seek.scan.slot],
            Self::Endpoints(expand) => {
                let ends = [(expand.from, expand.is_from_bound), (expand.to, expand.into)];
                ends.into_iter().filter(|(_, is_bound)| !is_bound).map(|(slot, _)| slot).collect()
            }
            Self::Expand(Traversal { expand, closing, .. }) => {
                expand.outputs().chain(closing.iter().map(|closing| closing.relationship)).collect()
            }
            Self::Reach(expand, _) | Self::Walk(expand, _) | Self::Shortest(expand, _) => {
                expand.outputs().collect()
            }
        }
    }
}

impl Expand {
    /// The slots that a hop from a known node fills.
    pub(crate) fn outputs(&self) -> impl Iterator<Item = Slot> {
        [Some(self.relationship), self.route, (!self.into).then_some(self.to)].into_iter().flatten()
    }
}
