//! The documents of a segment that match one leaf of a query, with the leaf's frequencies.

use std::{
    io,
    ops::Bound,
    sync::{Arc, OnceLock},
};

use kotoba_query::{
    Error,
    search::{Frequency, Glob, Leaf, Matcher, OCCURRENCE, Tick, phrase_frequency},
};
use levenshtein_automata::{DFA, Distance, LevenshteinAutomatonBuilder, SINK_STATE};
use tantivy::{
    DocId, DocSet as _, InvertedIndexReader, TERMINATED,
    postings::{Postings as _, SegmentPostings},
    schema::IndexRecordOption,
    termdict::TermStreamer,
};
use tantivy_fst::Automaton;

use super::reader::Segment;

/// Bytes of a fuzzy term beyond which it is compared with every term: its automaton would be large.
const AUTOMATON_BYTES_MAX: usize = 64;
/// Units of work for building an automaton, and for opening a term's postings.
const AUTOMATON_WORK: usize = 1 << 16;
const TERM_WORK: usize = 64;

/// Why a lookup has ended early.
pub(super) enum Interruption {
    Cancelled(Error),
    Io(io::Error),
}

impl From<Error> for Interruption {
    fn from(error: Error) -> Self {
        Self::Cancelled(error)
    }
}

impl From<io::Error> for Interruption {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// A cursor over documents in ascending order.
#[derive(Clone)]
pub(super) enum Postings {
    /// Those of one term, as they are stored.
    Term(Box<SegmentPostings>),
    /// A list that was computed, and the place in it.
    List(Arc<[(DocId, Frequency)]>, usize),
}

impl Postings {
    fn of(list: Vec<(DocId, Frequency)>) -> Self {
        Self::List(list.into(), 0)
    }

    pub(super) fn len(&self) -> u64 {
        match self {
            Self::Term(postings) => postings.doc_freq().into(),
            Self::List(list, _) => list.len() as u64,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Term(_) => size_of::<SegmentPostings>(),
            Self::List(list, _) => size_of_val(&list[..]),
        }
    }

    /// The current document, or [`TERMINATED`].
    #[inline]
    pub(super) fn doc(&self) -> DocId {
        match self {
            Self::Term(postings) => postings.doc(),
            Self::List(list, place) => list.get(*place).map_or(TERMINATED, |(doc, _)| *doc),
        }
    }

    #[inline]
    pub(super) fn frequency(&self) -> Frequency {
        match self {
            Self::Term(postings) => postings.term_freq().saturating_mul(OCCURRENCE),
            Self::List(list, place) => list[*place].1,
        }
    }

    #[inline]
    pub(super) fn advance(&mut self) {
        match self {
            Self::Term(postings) => _ = postings.advance(),
            Self::List(_, place) => *place += 1,
        }
    }

    /// Moves to the first document from `target` on, and returns that.
    #[inline]
    pub(super) fn seek(&mut self, target: DocId) -> DocId {
        match self {
            _ if self.doc() >= target => {}
            Self::Term(postings) => _ = postings.seek(target),
            Self::List(list, place) => *place += list[*place..].partition_point(|(doc, _)| *doc < target),
        }
        self.doc()
    }

    /// How many of some documents it has. They are in ascending order.
    pub(super) fn count_among(&self, mut docs: &[DocId], tick: Tick<'_>) -> Result<u64, Error> {
        if docs.is_empty() {
            return Ok(0);
        }
        tick(docs.len().min(self.len() as usize))?;
        let (mut cursor, mut count) = (self.clone(), 0);
        while let Some((first, rest)) = docs.split_first() {
            let found = cursor.seek(*first);
            count += u64::from(found == *first);
            docs = if found == *first { rest } else { &rest[rest.partition_point(|doc| *doc < found)..] };
        }
        Ok(count)
    }
}

/// A leaf, prepared for all segments.
pub(super) struct LeafLookup<'q> {
    leaf: &'q Leaf,
    automaton: Option<DFA>,
}

impl<'q> LeafLookup<'q> {
    pub(super) fn new(leaf: &'q Leaf, tick: Tick<'_>) -> Result<Self, Error> {
        static BUILDERS: [OnceLock<LevenshteinAutomatonBuilder>; 3] = [const { OnceLock::new() }; 3];
        let automaton = match &leaf.matcher {
            Matcher::Fuzzy(term, edits) if term.len() <= AUTOMATON_BYTES_MAX => {
                tick(AUTOMATON_WORK)?;
                let builder =
                    BUILDERS[*edits].get_or_init(|| LevenshteinAutomatonBuilder::new(*edits as u8, true));
                Some(builder.build_dfa(term))
            }
            _ => None,
        };
        Ok(Self { leaf, automaton })
    }

    pub(super) fn postings(&self, segment: &Segment, tick: Tick<'_>) -> Result<Postings, Interruption> {
        tick(TERM_WORK)?;
        let index = &*segment.terms[self.leaf.field];
        let range = index.terms().range();
        let range = match (&self.leaf.matcher, &self.automaton) {
            (matcher, _) if matcher.is_match_all() => {
                tick(segment.docs() as usize)?;
                return Ok(Postings::of((0..segment.docs()).map(|doc| (doc, OCCURRENCE)).collect()));
            }
            (Matcher::Phrase(phrase, _), _) if phrase.len() == 1 => {
                let postings = read(index, &phrase[0].1, IndexRecordOption::WithFreqs)?;
                return Ok(
                    postings.map_or_else(|| Postings::of(Vec::new()), |found| Postings::Term(found.into()))
                );
            }
            (Matcher::Phrase(phrase, slop), _) => return of_phrase(index, phrase, *slop, tick),
            (Matcher::Fuzzy(..), Some(automaton)) => {
                return self.union(
                    segment,
                    index.terms().search(Levenshtein(automaton)).into_stream()?,
                    tick,
                );
            }
            (Matcher::Fuzzy(..), None) => range,
            (Matcher::Wildcard(pattern), _) if *pattern == [Glob::Many] => {
                tick(segment.docs() as usize)?;
                let docs =
                    (0..segment.docs()).filter(|doc| segment.lengths[self.leaf.field].get_val(*doc) > 0);
                return Ok(Postings::of(docs.map(|doc| (doc, OCCURRENCE)).collect()));
            }
            (Matcher::Wildcard(pattern), _) => {
                let literal =
                    pattern.iter().map_while(|part| if let Glob::Char(c) = part { Some(c) } else { None });
                let prefix = String::from_iter(literal).into_bytes();
                // No text has that byte.
                range.lt([&prefix[..], &[u8::MAX]].concat()).ge(prefix)
            }
            (Matcher::Range(first, last), _) => {
                let [first, last] = [first, last].map(|bound| match bound {
                    Bound::Included(term) | Bound::Excluded(term) => Some(term.as_bytes()),
                    Bound::Unbounded => None,
                });
                if last.is_some() && first > last {
                    return Ok(Postings::of(Vec::new()));
                }
                range.ge(first.unwrap_or_default()).le(last.unwrap_or(&[u8::MAX]))
            }
        };
        self.union(segment, range.into_stream()?, tick)
    }

    /// The documents that have any matching term of a stream.
    fn union<A: Automaton>(
        &self,
        segment: &Segment,
        mut terms: TermStreamer<'_, A>,
        tick: Tick<'_>,
    ) -> Result<Postings, Interruption> {
        let (index, matcher, mut list) = (&segment.terms[self.leaf.field], &self.leaf.matcher, Vec::new());
        while let Some((term, info)) = terms.next() {
            let term = str::from_utf8(term).map_err(io::Error::other)?;
            tick(matcher.work(term))?;
            let weight = matcher.weight(term);
            if weight == 0 {
                continue;
            }
            tick(TERM_WORK + 4 * info.doc_freq as usize)?;
            let mut blocks = index.read_block_postings_from_terminfo(info, IndexRecordOption::WithFreqs)?;
            while !blocks.docs().is_empty() {
                let frequencies = blocks.freqs().iter().map(|count| count.saturating_mul(weight));
                list.extend(blocks.docs().iter().copied().zip(frequencies));
                blocks.advance();
            }
            if list.len() > 2 * segment.docs() as usize {
                merge_equal_docs(&mut list);
            }
        }
        merge_equal_docs(&mut list);
        Ok(Postings::of(list))
    }
}

fn merge_equal_docs(list: &mut Vec<(DocId, Frequency)>) {
    // This sort merges the runs that are in order already.
    list.sort_by_key(|(doc, _)| *doc);
    list.dedup_by(|(doc, frequency), (kept, sum)| {
        if doc == kept {
            *sum = sum.saturating_add(*frequency);
        }
        doc == kept
    });
}

fn read(
    index: &InvertedIndexReader,
    term: &str,
    option: IndexRecordOption,
) -> io::Result<Option<SegmentPostings>> {
    index.terms().get(term)?.map(|info| index.read_postings_from_terminfo(&info, option)).transpose()
}

fn of_phrase(
    index: &InvertedIndexReader,
    phrase: &[(usize, String)],
    slop: usize,
    tick: Tick<'_>,
) -> Result<Postings, Interruption> {
    let mut distinct = Vec::from_iter(phrase.iter().map(|(_, term)| term));
    distinct.sort_unstable();
    distinct.dedup();
    let place_of = |term| distinct.binary_search(&term).expect("it has all terms of the phrase");
    let phrase = Vec::from_iter(phrase.iter().map(|(position, term)| (*position, place_of(term))));
    let mut cursors = Vec::new();
    for term in &distinct {
        tick(TERM_WORK)?;
        let Some(postings) = read(index, term, IndexRecordOption::WithFreqsAndPositions)? else {
            return Ok(Postings::of(Vec::new()));
        };
        cursors.push(postings);
    }
    let (mut list, mut positions, mut terms, mut target) = (Vec::new(), Vec::new(), Vec::new(), 0);
    while target != TERMINATED {
        tick(cursors.len())?;
        let seek = |cursor: &mut SegmentPostings| {
            if cursor.doc() < target { cursor.seek(target) } else { cursor.doc() }
        };
        if let Some(later) = cursors.iter_mut().map(seek).find(|doc| *doc > target) {
            target = later;
            continue;
        }
        terms.clear();
        for (place, cursor) in cursors.iter_mut().enumerate() {
            cursor.positions(&mut positions);
            terms.extend(positions.iter().map(|position| (*position as usize, place)));
        }
        terms.sort_unstable();
        let frequency = phrase_frequency(&phrase, slop, &terms, tick)?;
        list.extend((frequency > 0).then_some((target, frequency)));
        target += 1;
    }
    Ok(Postings::of(list))
}

/// Accepts the terms within some edits of another.
struct Levenshtein<'a>(&'a DFA);

impl Automaton for Levenshtein<'_> {
    type State = u32;

    fn start(&self) -> u32 {
        self.0.initial_state()
    }

    fn is_match(&self, state: &u32) -> bool {
        matches!(self.0.distance(*state), Distance::Exact(_))
    }

    fn can_match(&self, state: &u32) -> bool {
        *state != SINK_STATE
    }

    fn accept(&self, state: &u32, byte: u8) -> u32 {
        self.0.transition(*state, byte)
    }
}
