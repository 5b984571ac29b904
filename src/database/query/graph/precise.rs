//! Reads that a transaction can record more narrowly than by labels, types and values. None of this is public API.

use std::{cmp::Ordering, sync::Arc};

use crate::{
    graph::BoxFuture,
    model::{
        analyzer::Analyzer,
        compare::{equal, order},
        error::Failure,
        meter::value_bytes,
        requests::NodeFilter,
        schema::EntityKind,
        search_index::SearchIndex,
        similarity::Similarity,
        value::{Map, Node, NodeId, Relationship, Value},
    },
    projection::Bounds,
    search::{SearchView, TextQuery},
};

/// For each pair of nodes, the relationships from the first to the second.
pub type RelationshipsBetween = Vec<Vec<Arc<Relationship>>>;

/// A [`Graph`](super::Graph) that takes [`PreciseRead`]s.
pub trait PreciseGraph: Send {
    /// Adds a read to the read set.
    fn record_precise(&mut self, read: PreciseRead);

    /// Reads and records the relationships of some types, or of all. `None`: the caller has to expand the nodes.
    fn relationships_between<'a>(
        &'a mut self,
        pairs: &'a [[NodeId; 2]],
        kinds: &'a [Arc<str>],
    ) -> BoxFuture<'a, Result<Option<RelationshipsBetween>, Failure>>;

    /// The contents of an index. The search records what its result depends on.
    fn unrecorded_view<'a>(&'a mut self, index: &'a SearchIndex) -> BoxFuture<'a, Option<SearchView>>;

    /// The candidates of such a search.
    fn unrecorded_nodes<'a>(
        &'a mut self,
        ids: &'a [NodeId],
    ) -> BoxFuture<'a, Result<Vec<Option<Arc<Node>>>, Failure>>;
}

/// What a statement's result depends on.
#[derive(Clone, Debug)]
pub enum PreciseRead {
    /// The relationships of these types, or of all, from the first node of each pair to the second.
    Between(Vec<[NodeId; 2]>, Vec<Arc<str>>),
    /// Entities by their values. The nodes of relationships are reported apart.
    Selection(Selection),
}

/// The entities that pass a filter and meet a condition.
#[derive(Clone, Debug)]
pub struct Selection {
    /// Nodes or relationships.
    pub kind: EntityKind,
    /// For relationships its only label, if any, is their type.
    pub filter: NodeFilter,
    pub(crate) condition: Option<Condition>,
}

/// The part of a read's predicate that conflict keys cannot express.
#[derive(Clone, Debug)]
pub(crate) enum Condition {
    /// A range of a sorted index. An ordered scan that was not read to its end has its `last` value, and the side of that which is unread.
    Range { property: Arc<str>, bounds: Box<Bounds>, last: Option<(Value, Ordering)> },
    /// The vectors with at least a score.
    Near { property: Arc<str>, similarity: Similarity, query: Arc<[f64]>, score: f64 },
    /// The matches of a full-text query.
    Text { properties: Vec<Arc<str>>, analyzer: Analyzer, query: Arc<TextQuery> },
}

impl Selection {
    /// The entities with any of some labels or types, or all.
    pub(crate) fn of_any(
        kind: EntityKind,
        tags: &[Arc<str>],
        equal: &[(Arc<str>, Value)],
        condition: Option<&Condition>,
    ) -> Vec<Self> {
        let labels = tags.chunks(1).chain(tags.is_empty().then_some(tags));
        let filters = labels.map(|labels| NodeFilter { labels: labels.to_vec(), equal: equal.to_vec() });
        filters.map(|filter| Self { kind, filter, condition: condition.cloned() }).collect()
    }

    /// Whether its filter says less than it.
    pub fn has_condition(&self) -> bool {
        self.condition.is_some()
    }

    /// About the memory that it keeps alive.
    pub fn bytes(&self) -> usize {
        let condition = match &self.condition {
            Some(Condition::Range { bounds, .. }) => {
                [&bounds.lower, &bounds.upper, &bounds.prefix].into_iter().flatten().map(value_bytes).sum()
            }
            Some(Condition::Near { query, .. }) => size_of_val(&**query),
            Some(Condition::Text { query, .. }) => 256 * query.leaves.len(),
            None => 0,
        };
        512 + condition + self.filter.equal.iter().map(|(_, value)| value_bytes(value)).sum::<usize>()
    }

    /// Whether an entity with its labels or type is selected.
    pub fn accepts(&self, properties: &Map) -> bool {
        let value = |name: &str| properties.get(name).unwrap_or(&Value::Null);
        self.filter.equal.iter().all(|(name, wanted)| equal(value(name), wanted) == Some(true))
            && match &self.condition {
                None => true,
                // Null sorts last: a descending scan without bounds depends on no entity lacking the property.
                Some(Condition::Range { property, bounds, last }) => {
                    let is_unread = |(last, unread): &(Value, Ordering)| {
                        order(value(property), last)
                            == if mutant!(OrderedScanRecordsWrongSide) { unread.reverse() } else { *unread }
                    };
                    bounds.contains(value(property)) && !last.as_ref().is_some_and(is_unread)
                }
                Some(Condition::Near { property, similarity, query, score }) => {
                    let vector =
                        similarity.vector(value(property)).filter(|vector| vector.len() == query.len());
                    vector.is_some_and(|vector| similarity.score(query, &vector) >= *score)
                }
                Some(Condition::Text { properties: names, analyzer, query }) => {
                    query.may_match(*analyzer, names, properties)
                }
            }
    }
}
