//! Full-text and vector search, by scanning the transaction's snapshot with its own writes.
//!
//! | module | is for |
//! |---|---|
//! | `definition` | indexes as the catalogue has them |
//! | `vector` | similarity, and the nearest neighbours |
//! | `analyzer` | from text to terms |
//! | `lucene` | from Lucene's query syntax to a tree |
//! | `full_text` | matching, and BM25 |

mod analyzer;
mod definition;
mod full_text;
mod lucene;
mod vector;

use std::sync::Arc;

pub use self::{
    analyzer::Analyzer,
    definition::{SearchIndex, SearchKind},
    vector::Similarity,
};
pub(super) use self::{full_text::search_text, vector::nearest};
use super::{
    EntityKind, Error, Graph, Map, NodeFilter, Value,
    excerpt::excerpt,
    executor::Session,
    meter::{Holding, Meter, node_bytes, relationship_bytes},
};

const NAME: &str = "A search";

/// The index that a procedure's argument names.
fn index_named(
    graph: &impl Graph,
    name: &Value,
    kind: &str,
    entity: EntityKind,
) -> Result<SearchIndex, Error> {
    let name = if let Value::String(name) = name { name } else { "null" };
    let mut known = graph.search_indexes()?.into_iter();
    let message = match known.find(|index| *index.name == *name && index.kind.name() == kind) {
        Some(index) if index.entity == entity => return Ok(index),
        Some(index) if index.entity == EntityKind::Node => {
            format!("Index {name} is on nodes: call queryNodes")
        }
        Some(_) => format!("Index {name} is on relationships: call queryRelationships"),
        // Libraries look for these words.
        None => format!(
            "There is no such {} schema index: {}. SHOW {kind} INDEXES lists them",
            kind.to_lowercase(),
            excerpt(name)
        ),
    };
    Err(Error::run(Error::PROCEDURE_FAILED, "", message))
}

/// Visits each entity that an index covers, once.
async fn scan<G: Graph>(
    index: &SearchIndex,
    session: &mut Session<G>,
    mut visit: impl FnMut(&Value, &Map, &Meter) -> Result<(), Error> + Send,
) -> Result<(), Error> {
    let passes = if index.entity == EntityKind::Node { index.labels.len() } else { 1 };
    for pass in 0..passes {
        let mut after = None;
        loop {
            let entities: Vec<_> = if index.entity == EntityKind::Node {
                let filter = NodeFilter { labels: vec![Arc::clone(&index.labels[pass])], equal: Vec::new() };
                let mut page = session.graph.scan_nodes(&filter, after.as_deref()).await?;
                page.items
                    .retain(|node| !index.labels[..pass].iter().any(|label| node.labels.contains(label)));
                after = page.resume;
                page.items.into_iter().map(Value::Node).collect()
            } else {
                let page = session.graph.scan_relationships(&index.labels, after.as_deref()).await?;
                after = page.resume;
                page.items.into_iter().map(Value::Relationship).collect()
            };
            for entity in entities {
                session.checkpoint(1).await?;
                let env = session.run.env();
                if env.check(&entity).is_ok() {
                    visit(&entity, env.properties(&entity)?, env.meter)?;
                }
            }
            if after.is_none() {
                break;
            }
        }
    }
    Ok(())
}

fn entity_bytes(entity: &Value) -> usize {
    match entity {
        Value::Node(node) => node_bytes(node),
        Value::Relationship(relationship) => relationship_bytes(relationship),
        _ => 0,
    }
}

/// The best entities so far. Ties go by id.
#[derive(Debug, Default)]
struct Ranking {
    hits: Vec<(Value, f64)>,
    count: usize,
    memory: Holding,
}

impl Ranking {
    fn new(count: usize) -> Self {
        Self { count, ..Self::default() }
    }

    fn add(&mut self, entity: &Value, score: f64, meter: &Meter) -> Result<(), Error> {
        self.memory.add(entity_bytes(entity), NAME, meter)?;
        self.hits.push((entity.clone(), score));
        if self.hits.len() > self.count.saturating_mul(2).max(bound!(SLACK, 2)) {
            self.trim(meter);
        }
        Ok(())
    }

    fn trim(&mut self, meter: &Meter) {
        self.hits.sort_by(|(a, first), (b, second)| {
            second.total_cmp(first).then_with(|| super::eval::order(a, b))
        });
        let dropped = self.hits.drain(self.count.min(self.hits.len())..);
        self.memory.release_bytes(dropped.map(|(entity, _)| entity_bytes(&entity)).sum(), meter);
    }

    /// Rows of an entity and its score, best first.
    fn into_rows(mut self, meter: &Meter) -> Vec<Vec<Value>> {
        self.trim(meter);
        self.memory.release(meter);
        self.hits.into_iter().map(|(entity, score)| vec![entity, Value::Float(score)]).collect()
    }
}

/// Hits that a ranking collects before it sorts them, at least.
const SLACK: usize = 64;

/// A count that a procedure takes.
fn count_of(value: &Value, what: &str) -> Result<usize, Error> {
    let count = if let Value::Integer(count) = value { usize::try_from(*count).ok() } else { None };
    count.ok_or_else(|| {
        Error::argument(format!(
            "{what} is a whole number from 0, not {}",
            excerpt(&super::eval::show(value))
        ))
    })
}
