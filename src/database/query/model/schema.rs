//! Indexes and constraints, and their changes.

use std::sync::Arc;

use crate::model::{
    error::Failure,
    value::{Node, Value},
};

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

/// Nodes or relationships.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum EntityKind {
    /// Nodes.
    Node,
    /// Relationships.
    Relationship,
}
