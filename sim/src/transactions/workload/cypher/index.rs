//! A search index that compares all its entries. The production change log and searches make it serve any snapshot.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::{Arc, LazyLock},
    task::{Context, Waker},
};

use kotoba_db_cluster::{graph::mvcc::Found, txn::Timestamp};
use kotoba_isolation::{access::search::IndexContents, values};
use kotoba_query::{
    EntityKind, Error, GraphSchema as _, Map, MemoryGraph, Statement,
    search::{
        Analyzer, Candidate, ChangeLog, EntityKey, FieldStatistics, Frequency, IndexReader, Matcher, Scorer,
        SearchIndex, Similarity, Statistics, TextMatches, TextQuery, Tick, phrase_frequency,
    },
};

use super::session::execute;
use crate::serial::search;

const SIMILARITY: Similarity = Similarity::Euclidean;
const ANALYZER: Analyzer = Analyzer::StandardNoStopWords;

pub(super) fn definitions() -> &'static [SearchIndex] {
    static DEFINITIONS: LazyLock<Vec<SearchIndex>> = LazyLock::new(|| {
        let (mut graph, parameters) = (MemoryGraph::new(), Map::new());
        for index in search::SearchIndex::ALL {
            let statement = Statement::parse(&index.definition()).expect("the statement is valid");
            let mut creating = pin!(execute(&statement, &mut graph, &parameters));
            // A statement on a graph in memory only yields.
            while creating.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {}
        }
        graph.search_indexes().expect("they are in memory")
    });
    &DEFINITIONS
}

#[derive(Default)]
pub(super) struct Indexer {
    entries: Entries,
    /// The nodes with a version in this round, and whether their entries have changed.
    changes: Vec<(EntityKey, bool)>,
}

/// The indexed properties of each node, for both indexes.
#[derive(Clone, Debug, Default)]
struct Entries(BTreeMap<EntityKey, Map>);

impl Indexer {
    pub(super) fn add(&mut self, versions: &[Found]) {
        for node in versions.iter().filter(|found| found.edge.is_none()) {
            let indexed = definitions()
                .iter()
                .filter(|index| index.entity == EntityKind::Node)
                .map(|index| values::indexed_properties(node, index).expect("a read returns valid blocks"));
            let (key, entry) =
                (EntityKey::of_node(node.identity), Map::from_iter(indexed.flatten().flatten()));
            self.changes.push((key, self.entries.0.insert(key, entry.clone()).unwrap_or_default() != entry));
        }
    }

    pub(super) fn end_round(&mut self, contents: &mut Option<IndexContents>, timestamp: Timestamp) {
        let changes = std::mem::take(&mut self.changes);
        let log = contents.take().map_or_else(
            || ChangeLog::new(timestamp),
            |IndexContents { mut log, .. }| {
                changes.into_iter().for_each(|(key, is_reindexed)| log.record(key, is_reindexed));
                log.end_round(timestamp);
                log
            },
        );
        *contents = Some(IndexContents { reader: Arc::new(self.entries.clone()), timestamp, log });
    }
}

impl IndexReader for Entries {
    fn nearest(
        &self,
        query: &[f64],
        count: usize,
        excluded: &[EntityKey],
        _tick: Tick<'_>,
    ) -> Result<Option<Vec<Candidate>>, Error> {
        let candidates =
            self.0.iter().filter(|(key, _)| !excluded.contains(key)).filter_map(|(key, entry)| {
                let distance = SIMILARITY.vector(entry.get(search::VECTOR)?)?[0] - query[0];
                Some(Candidate { key: *key, score: SIMILARITY.score_at(distance * distance) })
            });
        Ok(Some(best(candidates, count)))
    }

    fn matches(
        &self,
        query: &TextQuery,
        excluded: &[EntityKey],
        _tick: Tick<'_>,
    ) -> Result<Option<Box<dyn TextMatches>>, Error> {
        let [leaf] = &query.leaves[..] else { return Ok(None) };
        let (mut field, mut documents) = (FieldStatistics::default(), Vec::new());
        for (key, entry) in self.0.iter().filter(|(key, _)| !excluded.contains(key)) {
            let terms = ANALYZER.property_terms(entry.get(search::TEXT));
            let frequency = match &leaf.matcher {
                Matcher::Phrase(phrase, slop) => phrase_frequency(phrase, *slop, &terms, &|_| Ok(()))?,
                matcher => terms.iter().map(|(_, term)| matcher.weight(term)).sum(),
            };
            field.add(terms.len() as u64);
            documents.extend((frequency > 0).then_some((*key, frequency, terms.len() as u64)));
        }
        Ok(Some(Box::new(Postings {
            statistics: Statistics { fields: vec![field], matching: vec![documents.len() as u64] },
            documents,
        })))
    }
}

/// The documents with one term: how often each has it, and its length.
#[derive(Debug)]
struct Postings {
    statistics: Statistics,
    documents: Vec<(EntityKey, Frequency, u64)>,
}

impl TextMatches for Postings {
    fn statistics(&self) -> &Statistics {
        &self.statistics
    }

    fn bytes(&self) -> usize {
        size_of_val(&self.documents[..])
    }

    fn best(&self, scorer: &Scorer<'_>, count: usize, _tick: Tick<'_>) -> Result<Vec<Candidate>, Error> {
        let scored = self.documents.iter().filter_map(|&(key, frequency, length)| {
            Some(Candidate { key, score: scorer.score(&mut |_| (frequency, length))? })
        });
        Ok(best(scored, count))
    }
}

fn best(candidates: impl Iterator<Item = Candidate>, count: usize) -> Vec<Candidate> {
    BTreeSet::from_iter(candidates).into_iter().take(count).collect()
}
