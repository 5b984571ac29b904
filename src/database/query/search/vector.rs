//! Similarity of vectors, and nearest neighbours.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    EntityKind, Error, Value,
    executor::DynContext,
    graph::Condition,
    model::{
        meter::{MemoryReservation, Meter},
        search_index::{SearchIndex, SearchKind},
        similarity::Similarity,
    },
    search::{
        Candidate, EntityKey, NAME, SearchView, count_of,
        entities::{FETCH_MAX, entity_bytes, record, view, visit},
        index_named,
    },
};

/// The rows of `db.index.vector.queryNodes(index, count, vector)`. Properties that are no such vectors are not indexed.
pub(crate) async fn nearest(
    entity: EntityKind,
    arguments: &[Value],
    session: &mut DynContext<'_>,
) -> Result<Vec<Vec<Value>>, Error> {
    let index = index_named(&session.graph, &arguments[0], "VECTOR", entity)?;
    let SearchKind::Vector { dimensions, similarity, is_approximate } = index.kind else {
        unreachable!("the index was found by its kind")
    };
    let (count, query) =
        (count_of(&arguments[1], "The number of neighbours")?, similarity.required(&arguments[2])?);
    if let Some(dimensions) = dimensions.filter(|dimensions| usize::from(*dimensions) != query.len()) {
        let message = format!(
            "The query vector has {} dimensions, but index {} has {dimensions}: use the same embedding model",
            query.len(),
            index.name
        );
        return Err(Error::run(Error::PROCEDURE_FAILED, "", message));
    }
    if count == 0 {
        return Ok(Vec::new());
    }
    let mut ranking = Ranking {
        index,
        similarity,
        query,
        count,
        best: BTreeMap::new(),
        memory: MemoryReservation::default(),
    };
    let is_served = match view(&ranking.index, session).await? {
        Some(view) => ranking.add_indexed(view, session).await?,
        None => false,
    };
    if !is_served {
        ranking.add(None, session).await?;
    }
    // With fewer results than were wanted any vector would be one, and any may change the course of an approximate search.
    let worst = ranking
        .best
        .last_key_value()
        .filter(|_| (ranking.best.len() == count || mutant!(ShortVectorSearchTooNarrow)) && !is_approximate);
    let property = Arc::clone(&ranking.index.properties[0]);
    let condition = worst.map(|(worst, _)| Condition::Near {
        property,
        similarity,
        query: ranking.query.into(),
        score: worst.score,
    });
    record(&ranking.index, condition.as_ref(), session);
    ranking.memory.release(&session.run.meter);
    Ok(ranking.best.into_iter().map(|(hit, entity)| vec![entity, Value::Float(hit.score)]).collect())
}

/// The nearest entities so far.
struct Ranking {
    index: SearchIndex,
    similarity: Similarity,
    query: Vec<f64>,
    count: usize,
    best: BTreeMap<Candidate, Value>,
    memory: MemoryReservation,
}

impl Ranking {
    /// Scores the candidates of an index until no other can be better. Returns false if the index fails.
    async fn add_indexed(
        &mut self,
        SearchView { reader, changed: mut excluded }: SearchView,
        session: &mut DynContext<'_>,
    ) -> Result<bool, Error> {
        self.add(Some(&excluded), session).await?;
        let mut wanted = self.count;
        loop {
            let meter = &session.run.meter;
            let Some(candidates) =
                reader.nearest(&self.query, wanted, &excluded, &|units| meter.tick(units))?
            else {
                return Ok(false);
            };
            self.memory.add(2 * size_of_val(&candidates[..]), NAME, meter)?;
            let (mut rest, mut page, mut is_complete) = (&candidates[..], self.count, true);
            loop {
                page = page.min(bound!(FETCH_MAX));
                let promising = rest.iter().take(page).take_while(|candidate| self.admits(candidate));
                let keys = Vec::from_iter(promising.map(|candidate| candidate.key));
                if keys.is_empty() {
                    break;
                }
                is_complete &= self.add(Some(&keys), session).await? == keys.len();
                (rest, page) = (&rest[keys.len()..], 4 * page);
                excluded.extend(keys);
            }
            if is_complete {
                return Ok(true);
            }
            // A relationship vanishes with its end nodes, which its index does not see.
            excluded.sort_unstable();
            wanted = wanted.saturating_mul(4);
        }
    }

    fn admits(&self, candidate: &Candidate) -> bool {
        self.best.len() < self.count || self.best.last_key_value().is_some_and(|(worst, _)| candidate < worst)
    }

    /// Scores some entities, or all. Returns how many of them exist.
    async fn add(
        &mut self,
        keys: Option<&[EntityKey]>,
        session: &mut DynContext<'_>,
    ) -> Result<usize, Error> {
        let (index, mut found) = (self.index.clone(), 0);
        visit(&index, keys, session, |entity, properties, meter| {
            found += 1;
            meter.tick(self.query.len())?;
            let vector = properties.get(&index.properties[0]).and_then(|value| self.similarity.vector(value));
            match vector.filter(|vector| vector.len() == self.query.len()) {
                Some(vector) => self.insert(entity, self.similarity.score(&self.query, &vector), meter),
                None => Ok(()),
            }
        })
        .await?;
        Ok(found)
    }

    fn insert(&mut self, entity: &Value, score: f64, meter: &Meter) -> Result<(), Error> {
        let hit = Candidate { key: EntityKey::of(entity), score };
        if self.admits(&hit) && self.best.insert(hit, entity.clone()).is_none() {
            self.memory.add(entity_bytes(entity), NAME, meter)?;
        }
        if self.best.len() > self.count
            && let Some((_, worst)) = self.best.pop_last()
        {
            self.memory.release_bytes(entity_bytes(&worst), meter);
        }
        Ok(())
    }
}
