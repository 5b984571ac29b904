//! Search indexes as the catalogue has them. Their encoding is stored: add variants only at the end.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    EntityKind, Failure, Index, Map, SchemaChange, Value,
    model::{analyzer::Analyzer, similarity::Similarity},
};

/// An index that is no range index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SearchIndex {
    /// Its name.
    pub name: Arc<str>,
    /// Its kind.
    pub kind: SearchKind,
    /// Whether it finds nodes or relationships.
    pub entity: EntityKind,
    /// Those with any of these labels or types.
    pub labels: Vec<Arc<str>>,
    /// By these properties.
    pub properties: Vec<Arc<str>>,
}

/// The kind of a [`SearchIndex`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SearchKind {
    /// Terms.
    FullText(Analyzer),
    /// Similarity.
    Vector {
        /// `None`: a query is compared with the vectors of its own length.
        dimensions: Option<u16>,
        /// How vectors are compared.
        similarity: Similarity,
        /// Whether a search may miss a neighbour, to be faster.
        is_approximate: bool,
    },
    /// `CONTAINS` and `ENDS WITH`. The planner scans a column with or without it.
    Text,
    /// Distances and boxes, likewise.
    Point,
}

impl SearchIndex {
    #[doc(hidden)]
    pub fn new(
        kind: SearchKind,
        entity: EntityKind,
        labels: Vec<Arc<str>>,
        properties: Vec<Arc<str>>,
    ) -> Self {
        let name =
            format!("{}_{}_{}", kind.name().to_lowercase(), labels.join("_"), properties.join("_")).into();
        Self { name, kind, entity, labels, properties }
    }

    /// An index that has only its name in common with any other, for [`SchemaChange::is_needed`].
    #[must_use]
    pub fn as_name(&self) -> Index {
        let name = Arc::clone(&self.name);
        Index {
            label: Arc::clone(&name),
            name,
            properties: Vec::new(),
            is_unique: false,
            is_required: false,
            progress: 1.0,
        }
    }

    /// Whether creating it has an effect, given the existing indexes.
    ///
    /// # Errors
    /// Where it does not, and `if_missing` is not set.
    pub fn is_needed(&self, if_missing: bool, known: &[Self], others: &[Index]) -> Result<bool, Failure> {
        let is_equivalent = |own: &Self| {
            (own.kind.name(), own.entity, &own.labels, &own.properties)
                == (self.kind.name(), self.entity, &self.labels, &self.properties)
        };
        let label = |is_equivalent: bool| Arc::from(if is_equivalent { "equivalent" } else { "" });
        let known = known.iter().map(|own| Index { label: label(is_equivalent(own)), ..own.as_name() });
        let others = others.iter().map(|other| Index { label: label(false), ..other.clone() });
        let index = Index { label: label(true), ..self.as_name() };
        SchemaChange::Create { index, if_missing }.is_needed(&Vec::from_iter(known.chain(others)))
    }
}

impl SearchKind {
    /// Its keyword.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::FullText(_) => "FULLTEXT",
            Self::Vector { .. } => "VECTOR",
            Self::Text => "TEXT",
            Self::Point => "POINT",
        }
    }

    /// Its `indexConfig`.
    pub(crate) fn config(self) -> Map {
        let entries = match self {
            Self::FullText(analyzer) => {
                vec![
                    ("fulltext.analyzer", Value::String(analyzer.name().into())),
                    ("fulltext.eventually_consistent", Value::Boolean(false)),
                ]
            }
            Self::Vector { dimensions, similarity, is_approximate } => {
                let dimensions = dimensions.map(|count| ("vector.dimensions", Value::Integer(count.into())));
                dimensions
                    .into_iter()
                    .chain([("vector.similarity_function", Value::String(similarity.name().into()))])
                    .chain(is_approximate.then_some(("vector.approximate", Value::Boolean(true))))
                    .collect()
            }
            Self::Text | Self::Point => Vec::new(),
        };
        entries.into_iter().map(|(key, value)| (key.into(), value)).collect()
    }
}
