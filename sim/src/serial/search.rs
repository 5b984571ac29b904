//! Vector and full-text searches: their Cypher text, and their results by brute force.

use super::graph::{Entity, Graph, Name, Value, words};

/// The property that the vector indexes cover. A vector is a list of one number, and other values are not indexed.
pub(crate) const VECTOR: Name = "v";
/// The property that the full-text index covers.
pub(crate) const TEXT: Name = "text";
/// More than any graph has.
pub(crate) const ALL: usize = 999;
/// A score is compared to this many parts of one.
const SCORE_PARTS: f64 = 100_000.0;
/// BM25's parameters.
const K1: f64 = 1.2;
const B: f64 = 0.75;

/// A search index, which is named after its label or type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SearchIndex {
    NodeVectors(Name),
    RelationshipVectors(Name),
    NodeTexts(Name),
}

/// A search for the entities nearest to zero, or for those with some words.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Search {
    pub(crate) index: SearchIndex,
    pub(crate) count: usize,
    /// As in [`Value::Words`].
    pub(crate) words: i64,
}

impl SearchIndex {
    pub(crate) const ALL: [Self; 3] =
        [Self::NodeVectors("A"), Self::RelationshipVectors("R"), Self::NodeTexts("A")];

    pub(crate) fn definition(self) -> String {
        let (name, pattern) = match self {
            Self::NodeVectors(label) => (label, format!("(t:{label})")),
            Self::RelationshipVectors(kind) => (kind, format!("()-[t:{kind}]-()")),
            Self::NodeTexts(label) => {
                return format!(
                    "CREATE FULLTEXT INDEX texts{label} IF NOT EXISTS FOR (t:{label}) ON EACH [t.{TEXT}]"
                );
            }
        };
        format!(
            "CREATE VECTOR INDEX {name} IF NOT EXISTS FOR {pattern} ON t.{VECTOR} \
             OPTIONS {{indexConfig: {{`vector.similarity_function`: 'euclidean'}}}}"
        )
    }
}

impl Search {
    /// Ties go by element id, which the reference graph lacks. So a search for a few returns only what ranks them.
    pub(super) fn cypher(self) -> String {
        let Self { index, count, words } = self;
        let nearest = |call, name, column| {
            format!("{call}'{name}', {count}, [0]) YIELD {column} AS t RETURN t.{VECTOR}")
        };
        let call = match index {
            SearchIndex::NodeVectors(label) => nearest("CALL db.index.vector.queryNodes(", label, "node"),
            SearchIndex::RelationshipVectors(kind) => {
                nearest("CALL db.index.vector.queryRelationships(", kind, "relationship")
            }
            SearchIndex::NodeTexts(label) => format!(
                "CALL db.index.fulltext.queryNodes('texts{label}', {}{}) YIELD node AS t, score \
                 RETURN toInteger(score * {SCORE_PARTS})",
                Value::Words(words),
                if count == ALL { String::new() } else { format!(", {{limit: {count}}}") }
            ),
        };
        format!("{call}{}", if count == ALL { ", t" } else { "" })
    }

    pub(super) fn rows(self, graph: &Graph) -> Vec<String> {
        // No label is also a type.
        let covered = |name: Name, property: Name| {
            let entities = graph.entities.values().filter(|entity| entity.labels.contains(name));
            Vec::from_iter(entities.filter_map(|entity| Some((*entity.properties.get(property)?, entity))))
        };
        let ranked = match self.index {
            SearchIndex::NodeVectors(name) | SearchIndex::RelationshipVectors(name) => {
                let mut nearest = covered(name, VECTOR);
                nearest.retain(|(value, _)| matches!(value, Value::List(_)));
                nearest.sort();
                nearest
            }
            SearchIndex::NodeTexts(label) => {
                let mut texts = covered(label, TEXT);
                texts.retain(|(value, _)| matches!(value, Value::Words(_) | Value::Text(_)));
                self.by_score(&texts)
            }
        };
        let row = |(rank, entity): (Value, &Entity)| match self.count {
            ALL => format!("{rank}, {entity}"),
            _ => rank.to_string(),
        };
        ranked.into_iter().take(self.count).map(row).collect()
    }

    /// The texts that have any of the words, with their BM25 scores, the best first.
    fn by_score<'g>(self, texts: &[(Value, &'g Entity)]) -> Vec<(Value, &'g Entity)> {
        // A `Value::Text` is one term, which no query has.
        let terms = |text: &Value| if let Value::Words(text) = text { words(*text) } else { vec![""] };
        let documents = Vec::from_iter(texts.iter().map(|(text, _)| terms(text)));
        let count = documents.len() as f64;
        let mean_length = documents.concat().len() as f64 / count;
        let weight = |word: &str, document: &[&str]| {
            let matching = documents.iter().filter(|other| other.contains(&word)).count() as f64;
            let frequency = document.iter().filter(|term| **term == word).count() as f64;
            let idf = (1.0 + (count - matching + 0.5) / (matching + 0.5)).ln();
            idf * frequency / (frequency + K1 * (1.0 - B + B * document.len() as f64 / mean_length))
        };
        let score = |document| words(self.words).into_iter().map(|word| weight(word, document)).sum::<f64>();
        let scores =
            documents.iter().map(|document| score(document)).zip(texts).filter(|(score, _)| *score > 0.0);
        let mut ranked = Vec::from_iter(
            scores.map(|(score, (_, entity))| (Value::Integer((score * SCORE_PARTS) as i64), *entity)),
        );
        ranked.sort();
        ranked.reverse();
        ranked
    }
}
