//! Vector searches: their Cypher text, and their results by brute force.

use super::graph::{Entity, Graph, Name, Value};

/// The property that the vector indexes cover. Its values are lists of one number.
pub(crate) const VECTOR: Name = "v";
/// More than any graph has.
pub(crate) const ALL: usize = 999;

/// A vector index, which is named after its label or type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VectorIndex {
    Nodes(Name),
    Relationships(Name),
}

/// A search for the entities nearest to zero.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Search {
    pub(crate) index: VectorIndex,
    pub(crate) count: usize,
}

impl VectorIndex {
    pub(crate) const ALL: [Self; 2] = [Self::Nodes("A"), Self::Relationships("R")];

    pub(crate) fn definition(self) -> String {
        let (name, pattern) = match self {
            Self::Nodes(label) => (label, format!("(t:{label})")),
            Self::Relationships(kind) => (kind, format!("()-[t:{kind}]-()")),
        };
        format!(
            "CREATE VECTOR INDEX {name} IF NOT EXISTS FOR {pattern} ON t.{VECTOR} \
             OPTIONS {{indexConfig: {{`vector.similarity_function`: 'euclidean'}}}}"
        )
    }
}

impl Search {
    /// Ties go by element id, which the reference graph lacks. So a search for a few returns only their vectors.
    pub(super) fn cypher(self) -> String {
        let (procedure, name, column) = match self.index {
            VectorIndex::Nodes(label) => ("queryNodes", label, "node"),
            VectorIndex::Relationships(kind) => ("queryRelationships", kind, "relationship"),
        };
        let returned = if self.count == ALL { "t".to_owned() } else { format!("t.{VECTOR}") };
        format!(
            "CALL db.index.vector.{procedure}('{name}', {}, [0]) YIELD {column} AS t RETURN {returned}",
            self.count
        )
    }

    pub(super) fn rows(self, graph: &Graph) -> Vec<String> {
        // No label is also a type.
        let (VectorIndex::Nodes(name) | VectorIndex::Relationships(name)) = self.index;
        let covered = graph.entities.values().filter(|entity| entity.labels.contains(name));
        let mut found =
            Vec::from_iter(covered.filter_map(|entity| Some((entity.properties.get(VECTOR)?, entity))));
        found.sort();
        let row = |(vector, entity): (&Value, &Entity)| match self.count {
            ALL => entity.to_string(),
            _ => vector.to_string(),
        };
        found.into_iter().take(self.count).map(row).collect()
    }
}
