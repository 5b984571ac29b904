//! Indexes, constraints, and changes to them.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use super::Failure;
use crate::{
    error::Error,
    search::{SearchIndex, SearchView},
    value::{Node, Value},
};

/// The indexes and constraints of a [`Graph`](super::Graph).
pub trait GraphSchema: Send {
    /// The schema that the planner needs: indexes and other access paths. Every statement calls this.
    fn schema(&mut self) -> impl Future<Output = Result<Schema, Failure>> + Send;

    /// The schema with all labels, types and property names. It may need a full scan, so few statements call it.
    fn contents(&mut self) -> impl Future<Output = Result<Schema, Failure>> + Send {
        self.schema()
    }

    /// Changes indexes and constraints. Returns whether anything changed.
    fn change_schema(&mut self, change: SchemaChange) -> impl Future<Output = Result<bool, Failure>> + Send;

    /// The indexes and constraints on relationships. Their label is a type.
    ///
    /// # Errors
    /// If they cannot be read.
    fn relationship_indexes(&self) -> Result<Vec<Index>, Failure> {
        Ok(Vec::new())
    }

    /// Like [`GraphSchema::change_schema`], for those. Nodes and relationships share the names, and either method drops any.
    fn change_relationship_schema(
        &mut self,
        _change: SchemaChange,
    ) -> impl Future<Output = Result<bool, Failure>> + Send {
        let message = "This graph has no indexes or constraints on relationships".to_owned();
        async { Err(Failure { code: Error::SEMANTIC, message }) }
    }

    /// The full-text, vector, text and point indexes.
    ///
    /// # Errors
    /// If they cannot be read.
    fn search_indexes(&self) -> Result<Vec<SearchIndex>, Failure> {
        Ok(Vec::new())
    }

    /// The contents of one of those, which count as read. `None`: a search has to scan.
    #[doc(hidden)]
    fn search_view(
        &mut self,
        _index: &SearchIndex,
    ) -> impl Future<Output = Result<Option<SearchView>, Failure>> + Send {
        async { Ok(None) }
    }

    /// Waits until some of those are built. Returns false after the timeout.
    fn await_search_indexes(
        &mut self,
        _indexes: &[SearchIndex],
        _timeout: Duration,
    ) -> impl Future<Output = Result<bool, Failure>> + Send {
        async { Ok(true) }
    }

    /// Creates one of those, and returns whether anything changed. They share the names of other indexes, and are dropped like them.
    fn create_search_index(
        &mut self,
        index: SearchIndex,
        _if_missing: bool,
    ) -> impl Future<Output = Result<bool, Failure>> + Send {
        let message = format!("This graph has no {} indexes", index.kind.name());
        async { Err(Failure { code: Error::SEMANTIC, message }) }
    }
}

/// A graph's names, indexes and constraints.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Schema {
    /// All labels that nodes have.
    pub labels: BTreeSet<Arc<str>>,
    /// All types that relationships have.
    pub kinds: BTreeSet<Arc<str>>,
    /// All names that properties have.
    pub property_names: BTreeSet<Arc<str>>,
    /// All indexes and constraints, by name.
    pub indexes: Vec<Index>,
    /// Nodes with a label are found by the value of any property, as if each had an index.
    pub finds_any_value: bool,
}

/// An index or constraint on the properties of one label.
#[derive(Clone, Debug, PartialEq)]
pub struct Index {
    /// Its name.
    pub name: Arc<str>,
    /// The indexed label.
    pub label: Arc<str>,
    /// The indexed properties, as one composite key.
    pub properties: Vec<Arc<str>>,
    /// Whether it is a uniqueness constraint.
    pub is_unique: bool,
    /// Whether it is an existence constraint.
    pub is_required: bool,
    /// The progress of its build, from 0 to 1. A constraint holds once that is 1.
    pub progress: f64,
}

impl Index {
    /// Whether it is a constraint.
    #[must_use]
    pub fn is_constraint(&self) -> bool {
        self.is_unique || self.is_required
    }

    /// The values that a node must not share with another one. None where it lacks the label or a property.
    #[must_use]
    pub fn values_of(&self, node: &Node) -> Option<Vec<Value>> {
        let values = self.properties.iter().map(|name| node.properties.get(name).cloned());
        node.labels.contains(&self.label).then(|| values.collect()).flatten()
    }

    /// A required property that a node lacks.
    #[must_use]
    pub fn lacking(&self, node: &Node) -> Option<&str> {
        let lacking = self.properties.iter().find(|name| !node.properties.contains_key(*name));
        lacking.filter(|_| self.is_required && node.labels.contains(&self.label)).map(|name| &**name)
    }
}

impl SchemaChange {
    /// Whether the change has an effect, given the existing indexes.
    ///
    /// # Errors
    /// Where it does not, and was meant to.
    pub fn is_needed(&self, known: &[Index]) -> Result<bool, Failure> {
        let (may_be_needless, code, message) = match self {
            Self::Create { index, if_missing } => {
                let is_equivalent = |known: &&Index| {
                    **known
                        == Index { name: Arc::clone(&known.name), progress: known.progress, ..index.clone() }
                };
                if let Some(known) = known.iter().find(is_equivalent) {
                    // Libraries search for these words.
                    let what = match (known.is_constraint(), known.name == index.name) {
                        (true, _) => "An equivalent constraint already exists,",
                        (false, true) => "An equivalent index already exists,",
                        (false, false) => "There already exists an index with this definition,",
                    };
                    let message = format!("{what} {}: add IF NOT EXISTS", known.name);
                    (if_missing, "Neo.ClientError.Schema.EquivalentSchemaRuleAlreadyExists", message)
                } else if let Some(known) = known.iter().find(|known| known.name == index.name) {
                    let (kind, code) = match known.is_constraint() {
                        true => ("constraint", "Neo.ClientError.Schema.ConstraintWithNameAlreadyExists"),
                        false => ("index", "Neo.ClientError.Schema.IndexWithNameAlreadyExists"),
                    };
                    let message = format!("A different {kind} is named {}: choose another name", known.name);
                    (if_missing, code, message)
                } else {
                    return Ok(true);
                }
            }
            Self::Drop { name, .. } if known.iter().any(|known| known.name == *name) => return Ok(true),
            Self::Drop { name, if_there } => {
                let message = format!("There is no index or constraint {name}: SHOW INDEXES lists them");
                (if_there, "Neo.DatabaseError.Schema.SchemaRuleNotFound", message)
            }
        };
        if *may_be_needless { Ok(false) } else { Err(Failure { code, message }) }
    }
}

/// A change of the schema.
#[derive(Clone, Debug, PartialEq)]
pub enum SchemaChange {
    /// Creates an index or constraint.
    Create {
        /// The definition. Its `progress` is ignored.
        index: Index,
        /// `IF NOT EXISTS`.
        if_missing: bool,
    },
    /// Removes it.
    Drop {
        /// Its name.
        name: Arc<str>,
        /// `IF EXISTS`.
        if_there: bool,
    },
}
