//! Similarity of vectors, and exact nearest neighbours.

use serde::{Deserialize, Serialize};

use super::{Ranking, SearchKind, count_of, index_named, scan};
use crate::query::{EntityKind, Error, Graph, Value, executor::Session};

/// How vectors are compared. Scores lie between 0 and 1, and equal vectors get 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Similarity {
    /// (1 + cosine) / 2
    Cosine,
    /// 1 / (1 + distance²)
    Euclidean,
}

impl Similarity {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Cosine => "COSINE",
            Self::Euclidean => "EUCLIDEAN",
        }
    }

    /// The coordinates of a value that can be compared. For the cosine they have the length 1.
    #[expect(clippy::cast_precision_loss, reason = "coordinates are floats")]
    fn vector(self, value: &Value) -> Option<Vec<f64>> {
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

    fn score(self, a: &[f64], b: &[f64]) -> f64 {
        let squared: f64 = a.iter().zip(b).map(|(a, b)| (a - b) * (a - b)).sum();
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
pub(crate) async fn nearest<G: Graph>(
    entity: EntityKind,
    arguments: &[Value],
    session: &mut Session<G>,
) -> Result<Vec<Vec<Value>>, Error> {
    let index = index_named(&session.graph, &arguments[0], "VECTOR", entity)?;
    let SearchKind::Vector { dimensions, similarity } = index.kind else {
        unreachable!("the index was found by its kind")
    };
    let (mut ranking, query) = (
        Ranking::new(count_of(&arguments[1], "The number of neighbours")?),
        similarity.required(&arguments[2])?,
    );
    if let Some(dimensions) = dimensions.filter(|dimensions| usize::from(*dimensions) != query.len()) {
        let message = format!(
            "The query vector has {} dimensions, but index {} has {dimensions}: use the same embedding model",
            query.len(),
            index.name
        );
        return Err(Error::run(Error::PROCEDURE_FAILED, "", message));
    }
    scan(&index, session, |entity, properties, meter| {
        meter.tick(query.len())?;
        let vector = properties.get(&index.properties[0]).and_then(|value| similarity.vector(value));
        vector
            .filter(|vector| vector.len() == query.len())
            .map_or(Ok(()), |vector| ranking.add(entity, similarity.score(&query, &vector), meter))
    })
    .await?;
    Ok(ranking.into_rows(&session.run.meter))
}
