//! Scores a match by BM25, from the frequencies of a query's leaves.

use serde::{Deserialize, Serialize};

use super::{
    Frequency, OCCURRENCE, TextQuery,
    lucene::{Clause, Occur, Operand},
};

/// BM25's saturation of term frequencies, and its weight of a field's length.
const K1: f64 = 1.2;
const B: f64 = 0.75;

/// What BM25 needs to know of all entities.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statistics {
    /// For each property of the index.
    pub fields: Vec<FieldStatistics>,
    /// For each leaf of the query, the entities that match it.
    pub matching: Vec<u64>,
}

/// The size of one property over all entities.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldStatistics {
    entities: u64,
    terms: u64,
}

impl FieldStatistics {
    /// Counts an entity that has so many terms in the property.
    pub fn add(&mut self, length: u64) {
        (self.entities, self.terms) = (self.entities + length.min(1), self.terms + length);
    }

    /// Undoes that.
    pub fn remove(&mut self, length: u64) {
        (self.entities, self.terms) = (self.entities - length.min(1), self.terms - length);
    }
}

/// A query with the weights of its leaves.
#[derive(Debug)]
pub struct Scorer<'q> {
    query: &'q TextQuery,
    leaves: Vec<LeafWeight>,
}

#[derive(Clone, Copy, Debug)]
struct LeafWeight {
    /// The inverse document frequency. `None`: the score is 1.
    idf: Option<f64>,
    /// What each term of the field adds to the saturation.
    slope: f64,
    /// The product of the boosts around the leaf. `None`: it is prohibited.
    boost: Option<f64>,
}

impl<'q> Scorer<'q> {
    pub(crate) fn new(query: &'q TextQuery, statistics: &Statistics) -> Self {
        let leaves = query.leaves.iter().zip(&statistics.matching).map(|(leaf, matching)| {
            let FieldStatistics { entities, terms } = statistics.fields[leaf.field];
            let idf = ((real(entities) - real(*matching) + 0.5) / (real(*matching) + 0.5)).ln_1p();
            let slope = K1 * B * real(entities) / real(terms.max(1));
            LeafWeight { idf: (!leaf.matcher.has_constant_score()).then_some(idf), slope, boost: None }
        });
        let mut scorer = Self { query, leaves: leaves.collect() };
        scorer.set_boosts(&query.clauses, 1.0);
        scorer
    }

    fn set_boosts(&mut self, clauses: &[Clause], outer: f64) {
        for Clause { boost, operand, .. } in clauses.iter().filter(|clause| clause.occur != Occur::MustNot) {
            match operand {
                Operand::Leaf(leaf) => self.leaves[*leaf].boost = Some(outer * boost),
                Operand::Group(clauses) => self.set_boosts(clauses, outer * boost),
            }
        }
    }

    /// The most that a leaf adds to a score. `None`: it is prohibited. Every match has a leaf that is not.
    #[must_use]
    pub fn ceiling(&self, leaf: usize) -> Option<f64> {
        let LeafWeight { idf, boost, .. } = self.leaves[leaf];
        boost.map(|boost| boost * idf.unwrap_or(1.0))
    }

    /// What a leaf adds to a score at most, where it occurs in a field of some length.
    #[inline]
    #[must_use]
    pub fn contribution(&self, leaf: usize, frequency: Frequency, length: u64) -> f64 {
        self.leaves[leaf].boost.unwrap_or(0.0) * self.leaf_score(leaf, frequency, length)
    }

    #[inline]
    fn leaf_score(&self, leaf: usize, frequency: Frequency, length: u64) -> f64 {
        let (LeafWeight { idf, slope, .. }, frequency) = (self.leaves[leaf], f64::from(frequency));
        let saturation = f64::from(OCCURRENCE) * (K1 * (1.0 - B) + slope * real(length));
        idf.map_or(1.0, |idf| idf * frequency / (frequency + saturation))
    }

    /// The score of an entity, from each leaf's frequency and the length of its field. `None`: it does not match.
    pub fn score(&self, occurrences: &mut impl FnMut(usize) -> (Frequency, u64)) -> Option<f64> {
        sum(&self.query.clauses, &mut |leaf| {
            let (frequency, length) = occurrences(leaf);
            (frequency > 0).then(|| self.leaf_score(leaf, frequency, length))
        })
    }
}

impl TextQuery {
    /// Whether an entity matches in which the leaves have these frequencies.
    pub(crate) fn is_match(&self, frequencies: &[Frequency]) -> bool {
        sum(&self.clauses, &mut |leaf| (frequencies[leaf] > 0).then_some(1.0)).is_some()
    }
}

/// The sum of the clauses that match. `None`: a required one does not, a prohibited one does, or none does.
fn sum(clauses: &[Clause], of_leaf: &mut impl FnMut(usize) -> Option<f64>) -> Option<f64> {
    let mut total = None;
    for Clause { occur, boost, operand } in clauses {
        let own = match operand {
            Operand::Leaf(leaf) => of_leaf(*leaf),
            Operand::Group(clauses) => sum(clauses, of_leaf),
        };
        match (occur, own) {
            (Occur::Must, None) | (Occur::MustNot, Some(_)) => return None,
            (_, Some(own)) => total = Some(total.unwrap_or(0.0) + boost * own),
            (_, None) => {}
        }
    }
    total
}

#[inline]
#[expect(clippy::cast_precision_loss, reason = "counts of terms are far below 2^53")]
fn real(count: u64) -> f64 {
    count.cast_signed() as f64
}
