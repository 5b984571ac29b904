//! The frequency of a query's leaf in a text. Scans and indexes share these rules.

use std::{
    cell::Cell,
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use super::{Analyzer, Glob, Matcher, Terms, TextQuery, Tick};
use crate::{Error, Map};

/// How often a leaf occurs, in fractions of an [`OCCURRENCE`].
pub type Frequency = u32;
/// The frequency of one exact occurrence. A fuzzy one counts a half at one edit, and a third at two.
pub const OCCURRENCE: Frequency = 6;
/// Bytes of a term beyond which it matches only exactly.
const TERM_BYTES_MAX: usize = 255;

/// Units of work after which [`TextQuery::may_match`] assumes a match. Nothing can cancel it.
const MATCH_WORK_MAX: usize = 1 << 16;

impl TextQuery {
    /// False only if an entity does not match in an index of these fields.
    pub(crate) fn may_match(&self, analyzer: Analyzer, fields: &[Arc<str>], properties: &Map) -> bool {
        let terms = Vec::from_iter(fields.iter().map(|name| analyzer.property_terms(properties.get(name))));
        let work = Cell::new(0);
        let tick = |units: usize| {
            work.set(units.saturating_add(work.get()));
            if work.get() <= MATCH_WORK_MAX {
                Ok(())
            } else {
                Err(Error::argument("The query takes too long"))
            }
        };
        let frequencies: Result<Vec<_>, _> =
            self.leaves.iter().map(|leaf| leaf.matcher.frequency(&terms[leaf.field], &tick)).collect();
        frequencies.map_or(true, |frequencies| self.is_match(&frequencies))
    }
}

impl Matcher {
    /// How often it matches in a field.
    pub(super) fn frequency(&self, terms: &Terms, tick: Tick<'_>) -> Result<Frequency, Error> {
        if let Self::Phrase(phrase, slop) = self {
            return phrase_frequency(phrase, *slop, terms, tick);
        }
        let mut frequency: Frequency = 0;
        for (_, term) in terms {
            tick(self.work(term))?;
            frequency = frequency.saturating_add(self.weight(term));
        }
        Ok(frequency)
    }

    /// What one occurrence of a term adds to the frequency. A phrase matches no single term.
    #[must_use]
    pub fn weight(&self, term: &str) -> Frequency {
        let is_short = term.len() <= TERM_BYTES_MAX;
        let is_match = match self {
            Self::Phrase(..) => false,
            Self::Fuzzy(wanted, edits) if is_short && wanted.len().abs_diff(term.len()) <= 4 * edits => {
                let distance = strsim::osa_distance(wanted, term);
                return if distance <= *edits { OCCURRENCE / (1 + distance as Frequency) } else { 0 };
            }
            Self::Fuzzy(wanted, _) => wanted == term,
            Self::Wildcard(pattern) => *pattern == [Glob::Many] || is_short && is_glob_match(pattern, term),
            Self::Range(first, last) => {
                let range: (Bound<&str>, Bound<&str>) =
                    (first.as_ref().map(String::as_str), last.as_ref().map(String::as_str));
                RangeBounds::<str>::contains(&range, term)
            }
        };
        if is_match { OCCURRENCE } else { 0 }
    }

    /// The units of work of [`Self::weight`].
    #[must_use]
    pub fn work(&self, term: &str) -> usize {
        let length = match self {
            Self::Fuzzy(wanted, _) => wanted.len().min(2 * TERM_BYTES_MAX),
            Self::Wildcard(pattern) => pattern.len(),
            Self::Phrase(..) | Self::Range(..) => 0,
        };
        1 + length * term.len().min(TERM_BYTES_MAX) / 8
    }

    /// Whether its score is 1, whatever its frequency.
    #[must_use]
    pub const fn has_constant_score(&self) -> bool {
        matches!(self, Self::Wildcard(_) | Self::Range(..))
    }
}

/// How often a phrase occurs among terms, which are in the order of their positions.
///
/// # Errors
/// That of `tick`.
pub fn phrase_frequency<T: PartialEq>(
    phrase: &[(usize, T)],
    slop: usize,
    terms: &[(usize, T)],
    tick: Tick<'_>,
) -> Result<Frequency, Error> {
    tick(terms.len())?;
    let reach = phrase[phrase.len() - 1].0.saturating_add(slop).saturating_mul(2).min(terms.len());
    let mut frequency: Frequency = 0;
    for (position, _) in terms.iter().filter(|(_, term)| *term == phrase[0].1) {
        tick(1 + phrase.len() * reach / 8)?;
        if phrase.len() == 1 || is_phrase_at(*position, phrase, slop, terms) {
            frequency = frequency.saturating_add(OCCURRENCE);
        }
    }
    Ok(frequency)
}

/// Whether the other terms of a phrase lie near enough to its first one. Each takes the nearest occurrence that is still free.
fn is_phrase_at<T: PartialEq>(
    first: usize,
    phrase: &[(usize, T)],
    slop: usize,
    terms: &[(usize, T)],
) -> bool {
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
