//! Full-text and vector search in a transaction's snapshot with its own writes.
//!
//! An index proposes candidates, and the snapshot decides. Entities that the index has in another version than the transaction are
//! read and scored here. Without an index all are, with the same results.
//!
//! | module | is for |
//! |---|---|
//! | `reader` | what a search needs of an index |
//! | `change_log` | which entities differ between an index and a snapshot |
//! | `entities` | reads and scans the entities that an index covers |
//! | `vector` | the nearest neighbours |
//! | `lucene` | from Lucene's query syntax to a tree |
//! | `matching` | the frequency of a query's leaf in a text |
//! | `bm25` | from frequencies to scores |
//! | `full_text` | the cursor over a full-text search |

mod bm25;
mod change_log;
mod entities;
mod full_text;
mod lucene;
mod matching;
mod reader;
mod vector;

use std::time::Duration;

pub use self::{
    bm25::{FieldStatistics, Scorer, Statistics},
    change_log::ChangeLog,
    lucene::{Glob, Leaf, Matcher, TextQuery},
    matching::{Frequency, OCCURRENCE, phrase_frequency},
    reader::{Candidate, EntityKey, IndexReader, SearchView, TextMatches, Tick},
};
pub(super) use self::{full_text::TextCursor, vector::nearest};
pub use crate::model::{
    analyzer::{Analyzer, Language, Terms, tokenizer::character_classes_hash},
    search_index::{SearchIndex, SearchKind},
    similarity::Similarity,
};
use crate::{EntityKind, Error, Value, graph::DynGraph, model::excerpt::excerpt};

/// The holder of a search's memory.
const NAME: &str = "A search";

/// The index that a procedure's argument names.
fn index_named(
    graph: &dyn DynGraph,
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

/// `db.awaitIndex(name, seconds)` and `db.awaitIndexes(seconds)`.
pub(super) async fn await_indexes(arguments: &[Value], graph: &mut dyn DynGraph) -> Result<(), Error> {
    let Some((seconds, names)) = arguments.split_last() else { return Ok(()) };
    let seconds = count_of(seconds, "The timeout")?;
    let mut indexes = graph.search_indexes()?;
    indexes.retain(|index| names.iter().all(|name| *name == Value::String(index.name.clone())));
    if graph.await_search_indexes(&indexes, Duration::from_secs(seconds as u64)).await? {
        return Ok(());
    }
    let message = format!(
        "An index is still being built after {seconds} s. Searches work meanwhile, more slowly; the node's log shows the progress"
    );
    Err(Error::run("Neo.ClientError.Procedure.ProcedureTimedOut", "", message))
}

/// A count that a procedure takes.
fn count_of(value: &Value, what: &str) -> Result<usize, Error> {
    let count = if let Value::Integer(count) = value { usize::try_from(*count).ok() } else { None };
    count.ok_or_else(|| {
        Error::argument(format!(
            "{what} is a whole number from 0, not {}",
            excerpt(&crate::model::text::show(value))
        ))
    })
}
