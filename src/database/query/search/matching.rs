//! The frequency of a query's leaf in a text. Scans and indexes share these rules.

use std::{
    cell::Cell,
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use crate::{
    Error, Map,
    model::analyzer::{Analyzer, Terms},
    search::{Glob, Matcher, TextQuery, Tick},
};

/// How often a leaf occurs, in fractions of an [`OCCURRENCE`].
pub type Frequency = u32;
/// The frequency of one exact occurrence. A fuzzy one counts a half at one edit, and a third at two.
pub const OCCURRENCE: Frequency = 6;

/// Units of work after which [`TextQuery::may_match`] assumes a match. Nothing can cancel it.
const MATCH_WORK_MAX: usize = 1 << 16;

impl TextQuery {
    /// False only if an entity does not match in an index of these fields.
    pub(crate) fn may_match(&self, analyzer: Analyzer, fields: &[Arc<str>], properties: &Map) -> bool {
        if !has_text(fields, properties) {
            return false;
        }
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

/// Whether an index of these fields has an entry for an entity.
pub(crate) fn has_text(fields: &[Arc<str>], properties: &Map) -> bool {
    fields.iter().any(|name| Analyzer::texts(properties.get(name)).next().is_some())
}

impl Matcher {
    /// Whether it is `*:*`, which matches every entry of an index, also one without terms.
    #[must_use]
    pub const fn is_match_all(&self) -> bool {
        matches!(self, Self::Range(Bound::Unbounded, Bound::Unbounded))
    }

    /// How often it matches in a field.
    pub(crate) fn frequency(&self, terms: &Terms, tick: Tick<'_>) -> Result<Frequency, Error> {
        if let Self::Phrase(phrase, slop) = self {
            return phrase_frequency(phrase, *slop, terms, tick);
        }
        if self.is_match_all() {
            return Ok(OCCURRENCE);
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
        let is_match = match self {
            Self::Phrase(..) => false,
            Self::Fuzzy(wanted, edits) => {
                return edit_distance(wanted, term, *edits)
                    .map_or(0, |distance| OCCURRENCE / (1 + distance as Frequency));
            }
            Self::Wildcard(pattern) => is_glob_match(pattern, term),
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
            Self::Fuzzy(_, edits) => 1 + 8 * edits,
            Self::Wildcard(pattern) => pattern.len(),
            Self::Phrase(..) | Self::Range(..) => 0,
        };
        1 + length * term.len() / 8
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
    let mut frequency: Frequency = 0;
    for (position, _) in terms.iter().filter(|(_, term)| *term == phrase[0].1) {
        if phrase.len() == 1 || is_phrase_at(*position, phrase, slop, terms, tick)? {
            frequency = frequency.saturating_add(OCCURRENCE);
        }
    }
    Ok(frequency)
}

/// Whether the other terms of a phrase lie near enough to an occurrence of its first one.
///
/// Each needs an occurrence of its own. The most that one lies before its place and the most that one lies behind it share the slop.
/// So each takes the earliest that is allowed, and the share `behind` grows only when a term needs it.
fn is_phrase_at<T: PartialEq>(
    first: usize,
    phrase: &[(usize, T)],
    slop: usize,
    terms: &[(usize, T)],
    tick: Tick<'_>,
) -> Result<bool, Error> {
    let (mut taken, mut behind) = (vec![first], 0);
    while let Some((offset, wanted)) = phrase.get(taken.len()) {
        let due = first + offset - phrase[0].0;
        let repeated = (1..taken.len()).rfind(|place| phrase[*place].1 == *wanted);
        let earliest = due.saturating_sub(slop - behind).max(repeated.map_or(0, |place| taken[place] + 1));
        let near = &terms[terms.partition_point(|(position, _)| *position < earliest)..];
        let near = &near[..near.partition_point(|(position, _)| *position <= due.saturating_add(slop))];
        let place = near.iter().position(|(position, term)| term == wanted && *position != first);
        tick(1 + (taken.len() + place.unwrap_or(near.len())) / 8)?;
        let Some(found) = place.map(|place| near[place].0) else { return Ok(false) };
        if found > due + behind {
            behind = found - due;
            taken.truncate(1);
        } else {
            taken.push(found);
        }
    }
    Ok(true)
}

/// The insertions, deletions, substitutions and transpositions between two terms, if at most `limit`. Linear in their length.
fn edit_distance(a: &str, b: &str, limit: usize) -> Option<usize> {
    if limit == 0 || a == b {
        return (a == b).then_some(0);
    }
    let common = a.floor_char_boundary(a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count());
    let (a, b) = (&a[common..], &b[common..]);
    let [(a1, a_rest), (b1, b_rest)] = [a, b].map(split_first);
    let [(a2, a_end), (b2, b_end)] = [a_rest, b_rest].map(split_first);
    let transposed = (a1 == b2 && a2 == b1).then_some((a_end, b_end));
    let edited = [(a, b_rest), (a_rest, b), (a_rest, b_rest)].into_iter().chain(transposed);
    edited.filter_map(|(a, b)| edit_distance(a, b, limit - 1)).min().map(|distance| distance + 1)
}

fn is_glob_match(mut pattern: &[Glob], mut term: &str) -> bool {
    // What follows the latest `*` in both. Only that one ever needs to take more.
    let mut retry = None;
    loop {
        (pattern, term) = match (pattern, split_first(term)) {
            ([], (None, _)) | ([Glob::Many], _) => return true,
            ([Glob::Many, parts @ ..], _) => *retry.insert((parts, term)),
            (_, (None, _)) => return false,
            ([part, parts @ ..], (Some(c), rest)) if [Glob::One, Glob::Char(c)].contains(part) => {
                (parts, rest)
            }
            _ => match retry {
                Some((parts, rest)) => *retry.insert((parts, split_first(rest).1)),
                None => return false,
            },
        };
    }
}

fn split_first(text: &str) -> (Option<char>, &str) {
    let mut chars = text.chars();
    (chars.next(), chars.as_str())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Tries every way to give the remaining terms of a phrase their positions.
    fn can_place(phrase: &[(usize, char)], slop: usize, terms: &[(usize, char)], taken: &[usize]) -> bool {
        let Some((_, wanted)) = phrase.get(taken.len()) else {
            let shifts = || taken.iter().zip(phrase).map(|(position, (offset, _))| 100 + position - offset);
            return shifts().max().unwrap() - shifts().min().unwrap() <= slop;
        };
        let mut free = terms.iter().filter(|(position, term)| term == wanted && !taken.contains(position));
        free.any(|(position, _)| can_place(phrase, slop, terms, &[taken, &[*position]].concat()))
    }

    proptest! {
        #[test]
        fn a_phrase_is_found_wherever_it_can_be_placed(phrase in "a[abc ]{1,4}", text in "[abc]{0,12}", slop in 0..6_usize) {
            let [phrase, terms] = [phrase, text].map(|text| Vec::from_iter(text.char_indices().filter(|(_, c)| *c != ' ')));
            for (first, _) in terms.iter().filter(|(_, term)| *term == 'a') {
                let is_found = is_phrase_at(*first, &phrase, slop, &terms, &|_| Ok(())).unwrap();
                prop_assert_eq!(is_found, can_place(&phrase, slop, &terms, &[*first]));
            }
        }

        #[test]
        fn the_edit_distance_is_that_of_optimal_string_alignment(a in "[aéè]{0,5}", b in "[aéè]{0,5}", limit in 0..3_usize) {
            let distance = strsim::osa_distance(&a, &b);
            prop_assert_eq!(edit_distance(&a, &b, limit), (distance <= limit).then_some(distance));
        }
    }
}
