//! Similarity of vectors, and nearest neighbours.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    Candidate, EntityKey, NAME, SearchIndex, SearchKind, SearchView, count_of,
    entities::{FETCH_MAX, entity_bytes, record, view, visit},
    index_named,
};
use crate::{
    EntityKind, Error, Value,
    executor::DynContext,
    graph::Condition,
    meter::{MemoryReservation, Meter},
};

/// How vectors are compared. Scores lie between 0 and 1, and equal vectors get 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Similarity {
    /// (1 + cosine) / 2
    Cosine,
    /// 1 / (1 + distance²)
    Euclidean,
}

impl Similarity {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Cosine => "COSINE",
            Self::Euclidean => "EUCLIDEAN",
        }
    }

    /// The coordinates of a value that can be compared. For the cosine they have the length 1.
    #[expect(clippy::cast_precision_loss, reason = "coordinates are floats")]
    #[doc(hidden)]
    #[must_use]
    pub fn vector(self, value: &Value) -> Option<Vec<f64>> {
        let Value::List(items) = value else { return None };
        let coordinate = |item: &Value| match item {
            Value::Float(number) => number.is_finite().then_some(*number),
            Value::Integer(number) => Some(*number as f64),
            _ => None,
        };
        let mut vector =
            items.iter().map(coordinate).collect::<Option<Vec<_>>>().filter(|vector| !vector.is_empty())?;
        if self == Self::Cosine {
            let length =
                Some(vector.iter().map(|x| x * x).sum::<f64>().sqrt()).filter(|length| length.is_normal())?;
            vector.iter_mut().for_each(|x| *x /= length);
        }
        Some(vector)
    }

    fn required(self, value: &Value) -> Result<Vec<f64>, Error> {
        let zeros = if self == Self::Cosine { ", not all of them zero" } else { "" };
        self.vector(value)
            .ok_or_else(|| Error::argument(format!("A vector is a list of finite numbers{zeros}")))
    }

    pub(crate) fn score(self, a: &[f64], b: &[f64]) -> f64 {
        self.score_at(a.iter().zip(b).map(|(a, b)| (a - b) * (a - b)).sum())
    }

    /// The score of vectors at a squared distance. It never rises with that.
    #[doc(hidden)]
    #[must_use]
    pub fn score_at(self, squared: f64) -> f64 {
        match self {
            // Between unit vectors the cosine is 1 - distance² / 2, which is exact for equal ones.
            Self::Cosine => (1.0 - squared / 4.0).max(0.0),
            Self::Euclidean => 1.0 / (1.0 + squared),
        }
    }

    pub(crate) fn of(self, a: &Value, b: &Value) -> Result<Value, Error> {
        let (a, b) = (self.required(a)?, self.required(b)?);
        if a.len() != b.len() {
            return Err(Error::argument(format!(
                "Vectors of {} and {} dimensions cannot be compared",
                a.len(),
                b.len()
            )));
        }
        Ok(Value::Float(self.score(&a, &b)))
    }
}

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
