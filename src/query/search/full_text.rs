//! Matches entities against a full-text query, and ranks them by BM25.

use std::ops::RangeBounds;

use super::{
    Analyzer, NAME, Ranking, SearchKind, count_of, entity_bytes, index_named,
    lucene::{self, Clause, Glob, Matcher, Occur, Operand},
    scan,
};
use crate::query::{
    EntityKind, Error, Graph, Value,
    executor::Session,
    meter::{Holding, Meter},
};

/// BM25's saturation of term frequencies, and its weight of a field's length.
const K1: f64 = 1.2;
const B: f64 = 0.75;
/// Positions between the items of a list, which no phrase bridges.
const ITEM_GAP: usize = 100;
/// Bytes of a term beyond which it matches only exactly.
const TERM_BYTES_MAX: usize = 255;

type Terms = Vec<(usize, String)>;

/// An entity that matches, with the length of each field and the frequency of each leaf.
struct Hit {
    entity: Value,
    lengths: Vec<f64>,
    frequencies: Vec<f64>,
}

/// The rows of `db.index.fulltext.queryNodes(index, query, options)`.
pub(crate) async fn search_text<G: Graph>(
    entity: EntityKind,
    arguments: &[Value],
    session: &mut Session<G>,
) -> Result<Vec<Vec<Value>>, Error> {
    let index = index_named(&session.graph, &arguments[0], "FULLTEXT", entity)?;
    let (SearchKind::FullText(analyzer), Value::String(text)) = (index.kind, &arguments[1]) else {
        return Err(Error::argument("A full-text query is a string, not null"));
    };
    let option = |name: &str, default| match &arguments[2] {
        Value::Map(options) => options
            .get(name)
            .filter(|value| **value != Value::Null)
            .map_or(Ok(default), |count| count_of(count, name)),
        _ => Ok(default),
    };
    let (skip, limit) = (option("skip", 0)?, option("limit", usize::MAX)?);
    let query = lucene::parse(text, &index.properties, analyzer)?;
    // For each field the entities that have it and their terms, and for each leaf the entities that match it.
    let (mut fields, mut matching) =
        (vec![(0.0, 0.0); index.properties.len()], vec![0.0; query.leaves.len()]);
    let (mut hits, mut memory) = (Vec::new(), Holding::default());
    scan(&index, session, |entity, properties, meter| {
        let terms = index
            .properties
            .iter()
            .map(|name| terms_of(properties.get(name), analyzer, meter))
            .collect::<Result<Vec<_>, _>>()?;
        let lengths = Vec::from_iter(terms.iter().map(|terms| real(terms.len())));
        let frequencies = query
            .leaves
            .iter()
            .map(|leaf| leaf.matcher.frequency(&terms[leaf.field], meter).map(real))
            .collect::<Result<Vec<_>, _>>()?;
        for ((entities, total), length) in fields.iter_mut().zip(&lengths) {
            (*entities, *total) = (*entities + length.min(1.0), *total + length);
        }
        matching
            .iter_mut()
            .zip(&frequencies)
            .for_each(|(entities, frequency)| *entities += frequency.min(1.0));
        if score(&query.clauses, &|leaf| (frequencies[leaf] > 0.0).then_some(1.0)).is_some() {
            memory.add(
                entity_bytes(entity) + size_of::<Hit>() + 8 * (lengths.len() + frequencies.len()),
                NAME,
                meter,
            )?;
            hits.push(Hit { entity: entity.clone(), lengths, frequencies });
        }
        Ok(())
    })
    .await?;
    let (mut ranking, meter) = (Ranking::new(skip.saturating_add(limit)), &session.run.meter);
    memory.release(meter);
    for Hit { entity, lengths, frequencies } in hits {
        let of_leaf = |place: usize| {
            let (leaf, frequency) =
                (&query.leaves[place], Some(frequencies[place]).filter(|frequency| *frequency > 0.0)?);
            if matches!(leaf.matcher, Matcher::Wildcard(_) | Matcher::Range(..)) {
                return Some(1.0);
            }
            let (entities, total) = fields[leaf.field];
            let rarity = ((entities - matching[place] + 0.5) / (matching[place] + 0.5)).ln_1p();
            Some(
                rarity * frequency
                    / (frequency + K1 * (1.0 - B + B * lengths[leaf.field] * entities / total)),
            )
        };
        meter.tick(query.leaves.len())?;
        ranking.add(&entity, score(&query.clauses, &of_leaf).unwrap_or_default(), meter)?;
    }
    Ok(ranking.into_rows(meter).into_iter().skip(skip).collect())
}

#[expect(clippy::cast_precision_loss, reason = "counts of terms are far below 2^53")]
fn real(count: usize) -> f64 {
    count as f64
}

/// Strings and lists of strings are indexed.
fn terms_of(value: Option<&Value>, analyzer: Analyzer, meter: &Meter) -> Result<Terms, Error> {
    let mut terms = Terms::new();
    for item in
        if let Some(Value::List(items)) = value { items } else { value.map_or(&[][..], std::slice::from_ref) }
    {
        if let Value::String(text) = item {
            meter.tick(text.len())?;
            let first = terms.last().map_or(0, |(position, _)| position + ITEM_GAP);
            terms.extend(analyzer.terms(text).into_iter().map(|(position, term)| (first + position, term)));
        }
    }
    Ok(terms)
}

/// The sum of the clauses that match. `None`: a required one does not, a prohibited one does, or none does.
fn score(clauses: &[Clause], of_leaf: &dyn Fn(usize) -> Option<f64>) -> Option<f64> {
    let mut sum = None;
    for Clause { occur, boost, operand } in clauses {
        let own = match operand {
            Operand::Leaf(leaf) => of_leaf(*leaf),
            Operand::Group(clauses) => score(clauses, of_leaf),
        };
        match (occur, own) {
            (Occur::Must, None) | (Occur::MustNot, Some(_)) => return None,
            (_, Some(own)) => sum = Some(sum.unwrap_or(0.0) + boost * own),
            (_, None) => {}
        }
    }
    sum
}

impl Matcher {
    /// How often it matches in a field.
    fn frequency(&self, terms: &Terms, meter: &Meter) -> Result<usize, Error> {
        let mut count = 0;
        for (position, term) in terms {
            let is_short = term.len() <= TERM_BYTES_MAX;
            let (is_match, work) = match self {
                Self::Phrase(phrase, slop) if phrase[0].1 == *term => {
                    let reach =
                        phrase[phrase.len() - 1].0.saturating_add(*slop).saturating_mul(2).min(terms.len());
                    (is_phrase_at(*position, phrase, *slop, terms), phrase.len() * reach)
                }
                Self::Phrase(..) => (false, 0),
                Self::Fuzzy(wanted, edits) if is_short && wanted.len().abs_diff(term.len()) <= 4 * edits => {
                    (strsim::osa_distance(wanted, term) <= *edits, wanted.len() * term.len())
                }
                Self::Fuzzy(wanted, _) => (wanted == term, 0),
                Self::Wildcard(pattern) => (
                    *pattern == [Glob::Many] || is_short && is_glob_match(pattern, term),
                    pattern.len() * term.len().min(TERM_BYTES_MAX),
                ),
                Self::Range(first, last) => {
                    (RangeBounds::<String>::contains(&(first.as_ref(), last.as_ref()), term), 0)
                }
            };
            meter.tick(1 + work / 8)?;
            count += usize::from(is_match);
        }
        Ok(count)
    }
}

/// Whether the other terms of a phrase lie near enough to its first one. Each takes the nearest occurrence that is still free.
fn is_phrase_at(first: usize, phrase: &[(usize, String)], slop: usize, terms: &Terms) -> bool {
    let (mut taken, mut before, mut behind) = (vec![first], 0, 0);
    for (offset, wanted) in &phrase[1..] {
        let due = first + offset - phrase[0].0;
        let near = &terms[terms.partition_point(|(position, _)| *position < due.saturating_sub(slop))..];
        let near = near.iter().take_while(|(position, _)| *position <= due.saturating_add(slop));
        let free = near.filter(|(position, term)| term == wanted && !taken.contains(position));
        let Some(found) = free.map(|(position, _)| *position).min_by_key(|position| position.abs_diff(due))
        else {
            return false;
        };
        (before, behind) = (before.max(due.saturating_sub(found)), behind.max(found.saturating_sub(due)));
        taken.push(found);
    }
    before + behind <= slop
}

fn is_glob_match(pattern: &[Glob], term: &str) -> bool {
    // Which prefixes of the term the pattern has matched so far.
    let term: Vec<char> = term.chars().collect();
    let mut matched = Vec::from_iter((0..=term.len()).map(|length| length == 0));
    for part in pattern {
        if *part == Glob::Many {
            (1..matched.len()).for_each(|length| matched[length] |= matched[length - 1]);
        } else {
            for (place, c) in term.iter().enumerate().rev() {
                matched[place + 1] = matched[place] && (*part == Glob::One || *part == Glob::Char(*c));
            }
            matched[0] = false;
        }
    }
    matched[term.len()]
}
