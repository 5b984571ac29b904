//! Runs a full-text search, and yields its matches a page at a time, best first.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use crate::{
    Analyzer, EntityKind, Error, Map, Value,
    executor::DynContext,
    graph::Condition,
    model::{
        meter::{MemoryReservation, Meter},
        search_index::{SearchIndex, SearchKind},
    },
    search::{
        Candidate, EntityKey, FieldStatistics, Frequency, NAME, Scorer, Statistics, TextMatches, TextQuery,
        count_of,
        entities::{FETCH_MAX, entity_bytes, fetch, record, view, visit},
        index_named, lucene,
        matching::has_text,
    },
};

/// Rows in the first page of a search without a limit, which a later `LIMIT` often makes the only one.
const FIRST_PAGE_ROWS: usize = 16;
/// The factor by which the ranked matches grow when all have been yielded.
const GROWTH: usize = 16;

/// A call of `db.index.fulltext.queryNodes` or `queryRelationships` under way.
#[derive(Debug)]
pub(crate) struct TextCursor {
    index: SearchIndex,
    query: Arc<TextQuery>,
    statistics: Statistics,
    indexed: Option<Box<dyn TextMatches>>,
    /// The matches that the index does not serve, and that are not yielded yet.
    scanned: BTreeMap<EntityKey, ScannedMatch>,
    /// The next matches in order.
    ranked: VecDeque<Candidate>,
    /// The last match that was ranked.
    last: Option<Candidate>,
    /// How many matches to ask the index for next. `None`: all are ranked.
    depth: Option<usize>,
    /// Rows that are still to be skipped, and to be yielded.
    skip: usize,
    limit: usize,
    page: usize,
    memory: MemoryReservation,
}

/// An entity that matches, with the length of each field and the frequency of each leaf.
#[derive(Debug)]
struct ScannedMatch {
    entity: Value,
    lengths: Vec<u64>,
    frequencies: Vec<Frequency>,
}

impl TextCursor {
    /// `arguments` are the index, the query, the options, and perhaps the count of rows that the plan needs.
    pub(crate) async fn open(
        entity: EntityKind,
        arguments: &[Value],
        yields_score: bool,
        session: &mut DynContext<'_>,
    ) -> Result<Self, Error> {
        let index = index_named(&session.graph, &arguments[0], "FULLTEXT", entity)?;
        let (SearchKind::FullText(analyzer), Value::String(text)) = (index.kind, &arguments[1]) else {
            return Err(Error::argument("A full-text query is a string, not null"));
        };
        let option = |name: &str| match &arguments[2] {
            Value::Map(options) => options.get(name).filter(|value| **value != Value::Null),
            _ => None,
        };
        if let Value::Map(options) = &arguments[2]
            && let Some(unknown) = options
                .keys()
                .find(|key| !["skip", "limit", "analyzer"].contains(&&***key) && option(key).is_some())
        {
            return Err(Error::argument(format!(
                "A full-text search does not take the option {}: it takes skip, limit and analyzer",
                crate::excerpt(unknown)
            )));
        }
        let count = |name: &str, default| option(name).map_or(Ok(default), |count| count_of(count, name));
        let query_analyzer =
            option("analyzer").map_or(Ok(analyzer), |name| Analyzer::from_option("analyzer", name))?;
        // `LIMIT` itself refuses a bad count.
        let needed = arguments.get(3).and_then(|count| count_of(count, "").ok()).unwrap_or(usize::MAX);
        let (skip, limit) = (count("skip", 0)?, count("limit", usize::MAX)?.min(needed));
        let query = Arc::new(lucene::parse(text, &index.properties, query_analyzer)?);

        let (view, mut memory) = (view(&index, session).await?, MemoryReservation::default());
        let meter = &session.run.meter;
        let indexed = match &view {
            Some(view) => view.reader.matches(&query, &view.changed, &|units| meter.tick(units))?,
            None => None,
        };
        memory.add(indexed.as_ref().map_or(0, |indexed| indexed.bytes()), NAME, meter)?;
        let statistics = indexed.as_ref().map_or_else(
            || Statistics {
                fields: vec![FieldStatistics::default(); index.properties.len()],
                matching: vec![0; query.leaves.len()],
            },
            |indexed| indexed.statistics().clone(),
        );
        let changed = view.filter(|_| indexed.is_some()).map(|view| view.changed);
        let page = if limit == usize::MAX { bound!(FIRST_PAGE_ROWS) } else { limit };
        let mut cursor = Self {
            index: index.clone(),
            query,
            statistics,
            indexed,
            scanned: BTreeMap::new(),
            ranked: VecDeque::new(),
            last: None,
            depth: Some(skip.saturating_add(page)),
            skip,
            limit,
            page,
            memory,
        };
        visit(&index, changed.as_deref(), session, |entity, properties, meter| {
            cursor.add_scanned(analyzer, entity, properties, meter)
        })
        .await?;
        if let Some(depth) = cursor.depth.filter(|_| limit > 0) {
            cursor.rank(depth, &session.run.meter)?;
        }
        // BM25 uses the whole corpus, so the scores and the order of several matches depend on every indexed entity.
        let is_unranked = (!yields_score || mutant!(TextScoreIgnoresCorpus))
            && cursor.depth.is_none()
            && cursor.ranked.len() <= 1;
        let condition = is_unranked.then(|| Condition::Text {
            properties: index.properties.clone(),
            analyzer,
            query: Arc::clone(&cursor.query),
        });
        record(&index, condition.as_ref(), session);
        Ok(cursor)
    }

    fn add_scanned(
        &mut self,
        analyzer: Analyzer,
        entity: &Value,
        properties: &Map,
        meter: &Meter,
    ) -> Result<(), Error> {
        if !has_text(&self.index.properties, properties) {
            return Ok(());
        }
        let mut terms = Vec::with_capacity(self.index.properties.len());
        for property in self.index.properties.iter().map(|name| properties.get(name)) {
            meter.tick(Analyzer::texts(property).map(str::len).sum())?;
            terms.push(analyzer.property_terms(property));
        }
        let lengths = Vec::from_iter(terms.iter().map(|terms| terms.len() as u64));
        let leaves = self.query.leaves.iter();
        let frequencies = leaves
            .map(|leaf| leaf.matcher.frequency(&terms[leaf.field], &|units| meter.tick(units)))
            .collect::<Result<Vec<_>, _>>()?;
        let Statistics { fields, matching } = &mut self.statistics;
        fields.iter_mut().zip(&lengths).for_each(|(field, length)| field.add(*length));
        matching.iter_mut().zip(&frequencies).for_each(|(count, own)| *count += u64::from(*own > 0));
        if self.query.is_match(&frequencies) {
            let own_bytes = size_of_val(&lengths[..]) + size_of_val(&frequencies[..]);
            self.memory.add(entity_bytes(entity) + own_bytes + 3 * size_of::<ScannedMatch>(), NAME, meter)?;
            self.scanned
                .insert(EntityKey::of(entity), ScannedMatch { entity: entity.clone(), lengths, frequencies });
        }
        Ok(())
    }

    /// The next rows of an entity and its score, perhaps none. `None`: those were all.
    pub(crate) async fn next(
        &mut self,
        session: &mut DynContext<'_>,
    ) -> Result<Option<Vec<Vec<Value>>>, Error> {
        if let Some(depth) = self.depth.filter(|_| self.ranked.is_empty() && self.limit > 0) {
            self.rank(depth, &session.run.meter)?;
        }
        let count = self.skip.saturating_add(self.page.min(self.limit)).min(bound!(FETCH_MAX));
        let page = Vec::from_iter(self.ranked.drain(..count.min(self.ranked.len())));
        if page.is_empty() || self.limit == 0 {
            self.memory.release(&session.run.meter);
            return Ok(None);
        }
        let unread = page.iter().map(|hit| hit.key).filter(|key| !self.scanned.contains_key(key));
        let mut fetched = fetch(&self.index, &Vec::from_iter(unread), session).await?.into_iter();
        let mut rows = Vec::with_capacity(page.len());
        for Candidate { key, score } in page {
            // A relationship vanishes with its end nodes, which its index does not see.
            match self.scanned.remove(&key).map(|hit| hit.entity).or_else(|| fetched.next().flatten()) {
                Some(_) if self.skip > 0 => self.skip -= 1,
                Some(entity) => rows.push(vec![entity, Value::Float(score)]),
                None => {}
            }
        }
        (self.limit, self.page) = (self.limit - rows.len(), self.page.saturating_mul(4));
        Ok(Some(rows))
    }

    /// Ranks the matches behind the last one, as far as the `depth` best of the index.
    fn rank(&mut self, depth: usize, meter: &Meter) -> Result<(), Error> {
        let scorer = Scorer::new(&self.query, &self.statistics);
        let mut ranked = match &self.indexed {
            Some(indexed) => indexed.best(&scorer, depth, &|units| meter.tick(units))?,
            None => Vec::new(),
        };
        let end = ranked.last().copied().filter(|_| ranked.len() == depth);
        for (key, ScannedMatch { lengths, frequencies, .. }) in &self.scanned {
            meter.tick(frequencies.len())?;
            let score = scorer.score(&mut |leaf| (frequencies[leaf], lengths[self.query.leaves[leaf].field]));
            ranked.extend(score.map(|score| Candidate { key: *key, score }));
        }
        self.memory.add(size_of_val(&ranked[..]), NAME, meter)?;
        ranked.retain(|hit| Some(*hit) > self.last && end.is_none_or(|end| *hit <= end));
        meter.tick(16 * ranked.len())?;
        ranked.sort_unstable();
        (self.ranked, self.last) = (ranked.into(), end);
        self.depth = end.map(|_| depth.saturating_mul(bound!(GROWTH, 2)));
        Ok(())
    }
}
