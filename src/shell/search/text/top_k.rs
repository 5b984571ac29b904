//! Finds the best matches of a query by MaxScore (Turtle and Flood, 1995).
//!
//! Once enough matches are known, the leaves whose ceilings add up to less than the worst of them cannot make a better one alone.
//! Only the other, *essential* leaves are enumerated.

use std::{cmp::Ordering, collections::BinaryHeap, fmt, sync::Arc};

use kotoba_query::{
    Error,
    search::{Candidate, Scorer, Statistics, TextMatches, Tick},
};
use tantivy::{DocId, TERMINATED};

use super::{postings::Postings, reader::Segment};

/// Covers the rounding of a sum that is taken in another order.
const SLACK: f64 = 1.0 + 1e-9;
/// Documents between two counts of work.
const DOCS_PER_TICK: usize = 256;

#[derive(Debug)]
pub(super) struct Matches {
    pub(super) statistics: Statistics,
    pub(super) segments: Vec<SegmentMatches>,
}

pub(super) struct SegmentMatches {
    pub(super) segment: Arc<Segment>,
    /// Live documents that the search leaves out, in ascending order.
    pub(super) excluded: Vec<DocId>,
    /// The field and the postings of each leaf.
    pub(super) leaves: Vec<(usize, Postings)>,
}

impl fmt::Debug for SegmentMatches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.segment.fmt(f)
    }
}

/// A match, in the order of [`Candidate`]. Its key takes eight column reads, so only a prefix is read ahead.
struct Hit<'s> {
    score: f64,
    key_prefix: u64,
    segment: &'s Segment,
    doc: DocId,
}

impl Hit<'_> {
    fn candidate(&self) -> Candidate {
        Candidate { key: self.segment.key(self.doc), score: self.score }
    }
}

impl Ord for Hit<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let order = other.score.total_cmp(&self.score).then(self.key_prefix.cmp(&other.key_prefix));
        order.then_with(|| self.candidate().cmp(&other.candidate()))
    }
}

impl PartialOrd for Hit<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Hit<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Hit<'_> {}

/// The best matches so far, with the worst on top.
struct TopK<'s> {
    heap: BinaryHeap<Hit<'s>>,
    count: usize,
    /// No lower score is among the best.
    threshold: f64,
}

impl<'s> TopK<'s> {
    fn push(&mut self, candidate: Hit<'s>) {
        if self.heap.len() < self.count {
            self.heap.push(candidate);
        } else if let Some(mut worst) = self.heap.peek_mut().filter(|worst| candidate < **worst) {
            *worst = candidate;
        }
        if let Some(worst) = self.heap.peek().filter(|_| self.heap.len() == self.count) {
            self.threshold = worst.score;
        }
    }

    #[inline]
    fn excludes(&self, bound: f64) -> bool {
        bound * SLACK < self.threshold
    }
}

impl TextMatches for Matches {
    fn statistics(&self) -> &Statistics {
        &self.statistics
    }

    fn bytes(&self) -> usize {
        self.segments.iter().flat_map(|matches| &matches.leaves).map(|(_, postings)| postings.bytes()).sum()
    }

    fn best(&self, scorer: &Scorer<'_>, count: usize, tick: Tick<'_>) -> Result<Vec<Candidate>, Error> {
        let mut top = TopK { heap: BinaryHeap::new(), count, threshold: f64::NEG_INFINITY };
        for matches in &self.segments {
            matches.collect(scorer, &mut top, tick)?;
        }
        Ok(top.heap.into_sorted_vec().iter().map(Hit::candidate).collect())
    }
}

impl SegmentMatches {
    fn collect<'s>(&'s self, scorer: &Scorer<'_>, top: &mut TopK<'s>, tick: Tick<'_>) -> Result<(), Error> {
        let (segment, mut leaves) = (&*self.segment, self.leaves.clone());
        let present = (0..leaves.len()).filter(|leaf| leaves[*leaf].1.len() > 0);
        let mut order = Vec::from_iter(present.filter_map(|leaf| Some((leaf, scorer.ceiling(leaf)?))));
        order.sort_by(|(_, a), (_, b)| a.total_cmp(b));
        // The most that the first so many leaves in that order add.
        let mut ceilings = vec![0.0];
        order.iter().for_each(|(_, ceiling)| ceilings.push(ceilings[ceilings.len() - 1] + ceiling));
        let contribution = |leaf: usize, (field, postings): &(usize, Postings)| {
            scorer.contribution(leaf, postings.frequency(), segment.lengths[*field].get_val(postings.doc()))
        };
        let mut optional = 0;
        for step in 0.. {
            if step % DOCS_PER_TICK == 0 {
                tick(DOCS_PER_TICK.min(segment.docs() as usize) * order.len())?;
            }
            while optional < order.len() && top.excludes(ceilings[optional + 1]) {
                optional += 1;
            }
            let essential = &order[optional..];
            let doc = essential.iter().map(|(leaf, _)| leaves[*leaf].1.doc()).min().unwrap_or(TERMINATED);
            if doc == TERMINATED {
                break;
            }
            let here = essential.iter().filter(|(leaf, _)| leaves[*leaf].1.doc() == doc);
            let mut known: f64 = here.map(|(leaf, _)| contribution(*leaf, &leaves[*leaf])).sum();
            let mut unknown = optional;
            while unknown > 0 && !top.excludes(known + ceilings[unknown]) {
                unknown -= 1;
                let (leaf, _) = order[unknown];
                if leaves[leaf].1.seek(doc) == doc {
                    known += contribution(leaf, &leaves[leaf]);
                }
            }
            if !top.excludes(known + ceilings[unknown]) && self.is_visible(doc) {
                let score = scorer.score(&mut |leaf| {
                    let (field, postings) = &mut leaves[leaf];
                    match postings.seek(doc) == doc {
                        true => (postings.frequency(), segment.lengths[*field].get_val(doc)),
                        false => (0, 0),
                    }
                });
                if let Some(score) = score {
                    top.push(Hit { score, key_prefix: segment.key_prefix(doc), segment, doc });
                }
            }
            for (leaf, _) in essential {
                let (_, postings) = &mut leaves[*leaf];
                if postings.doc() == doc {
                    postings.advance();
                }
            }
        }
        Ok(())
    }

    fn is_visible(&self, doc: DocId) -> bool {
        !self.segment.is_deleted(doc) && self.excluded.binary_search(&doc).is_err()
    }
}
