//! What a search needs of an index.

use std::{cmp::Ordering, fmt::Debug, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{Scorer, Statistics, TextQuery};
use crate::{Error, Value};

/// Identifies an entity, and locates it. Keys are compared by their ids.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct EntityKey {
    /// The id of a node or a relationship.
    pub id: [u8; 32],
    /// The id of a relationship's start node. Zero for a node.
    pub source: [u8; 32],
}

impl EntityKey {
    /// The key of a node.
    #[must_use]
    pub const fn of_node(id: [u8; 32]) -> Self {
        Self { id, source: [0; 32] }
    }

    pub(crate) fn of(entity: &Value) -> Self {
        match entity {
            Value::Node(node) => Self::of_node(node.id.0),
            Value::Relationship(relationship) => Self { id: relationship.id.0, source: relationship.start.0 },
            _ => unreachable!("an index covers only entities"),
        }
    }
}

impl Ord for EntityKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.id.cmp(&other.id)
    }
}

impl PartialOrd for EntityKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for EntityKey {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Eq for EntityKey {}

/// An entity with a score. The best is the least, and ties go by id.
#[derive(Clone, Copy, Debug)]
pub struct Candidate {
    /// The entity.
    pub key: EntityKey,
    /// Its score, or an upper bound on that.
    pub score: f64,
}

impl Ord for Candidate {
    fn cmp(&self, other: &Self) -> Ordering {
        other.score.total_cmp(&self.score).then_with(|| self.key.cmp(&other.key))
    }
}

impl PartialOrd for Candidate {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Candidate {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Candidate {}

/// Counts units of work, and fails if the statement is cancelled. It may block, so the caller must hold no lock.
pub type Tick<'a> = &'a dyn Fn(usize) -> Result<(), Error>;

/// An index as it serves one transaction.
#[derive(Debug)]
pub struct SearchView {
    /// The index.
    pub reader: Arc<dyn IndexReader>,
    /// The entities that the transaction may see in another version than the index, in ascending order.
    pub changed: Vec<EntityKey>,
}

/// An immutable state of an index. `excluded` is in ascending order, and after `None` the search scans.
pub trait IndexReader: Debug + Send + Sync {
    /// The vectors that may be among the `count` nearest, best first, with upper bounds on their scores.
    ///
    /// # Errors
    /// That of `tick`.
    fn nearest(
        &self,
        _query: &[f64],
        _count: usize,
        _excluded: &[EntityKey],
        _tick: Tick<'_>,
    ) -> Result<Option<Vec<Candidate>>, Error> {
        Ok(None)
    }

    /// Looks up the leaves of a full-text query.
    ///
    /// # Errors
    /// That of `tick`.
    fn matches(
        &self,
        _query: &TextQuery,
        _excluded: &[EntityKey],
        _tick: Tick<'_>,
    ) -> Result<Option<Box<dyn TextMatches>>, Error> {
        Ok(None)
    }
}

/// The postings of a query's leaves.
pub trait TextMatches: Debug + Send + Sync {
    /// The statistics of the entities that are not excluded.
    fn statistics(&self) -> &Statistics;

    /// The memory that it holds.
    fn bytes(&self) -> usize;

    /// The `count` best matches, best first.
    ///
    /// # Errors
    /// That of `tick`, or if the index cannot be read.
    fn best(&self, scorer: &Scorer<'_>, count: usize, tick: Tick<'_>) -> Result<Vec<Candidate>, Error>;
}
