//! One hop: to all neighbours, to a known node, or to the common neighbours of two nodes. It lists its matches or counts them.

use super::{
    super::{batch::Batch, inbox::Inbox},
    Matches, Step,
    hops::{Hops, Part, Starts, find_taken},
    intersect::intersect,
    reads::Far,
};
use crate::{
    model::{error::Error, schema::EntityKind},
    plan::Traversal,
    projection::{DenseId, Link, Projection},
};

/// Links that are examined between two looks at the time slice.
const LINKS_AT_A_TIME: usize = 4096;

#[derive(Debug)]
pub(crate) struct Expanding {
    hops: Hops,
    closing: Hops,
    starts: Starts,
    /// Within the current row: the position of each hop's list, and the rank there.
    part: usize,
    closing_part: usize,
    rank: usize,
    /// The relationships that each of the two hops must not take again.
    taken: [Vec<DenseId>; 2],
}

/// Where matches go.
enum Sink {
    Listed(Matches),
    Counted(Vec<(u32, u64)>),
}

impl Sink {
    #[inline]
    fn count(counts: &mut Vec<(u32, u64)>, row: u32, count: usize) {
        match counts.last_mut() {
            _ if count == 0 => {}
            Some((last, sum)) if *last == row => *sum += count as u64,
            _ => counts.push((row, count as u64)),
        }
    }

    #[inline]
    fn add(&mut self, row: u32, link: Link, closing: Option<DenseId>) {
        match self {
            Self::Counted(counts) => Self::count(counts, row, 1),
            Self::Listed(matches) => {
                matches.rows.push(row);
                matches.nodes.push(link.node);
                matches.relationships[0].push(link.relationship);
                matches.relationships[1].extend(closing);
            }
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Listed(matches) => matches.rows.len(),
            Self::Counted(counts) => counts.len(),
        }
    }

    fn has_counted(&self, row: usize) -> bool {
        matches!(self, Self::Counted(counts) if counts.last().is_some_and(|(last, _)| *last as usize == row))
    }
}

impl Expanding {
    pub(super) fn new(traversal: &Traversal, projection: &Projection) -> Self {
        let closing =
            traversal.closing.as_ref().map_or_else(Hops::default, |closing| Hops::of(closing, projection));
        let (starts, taken) = Default::default();
        Self {
            hops: Hops::of(&traversal.expand, projection),
            closing,
            starts,
            part: 0,
            closing_part: 0,
            rank: 0,
            taken,
        }
    }

    pub(super) fn advance(
        &mut self,
        inbox: &mut Inbox,
        traversal: &Traversal,
        step: Step<'_>,
    ) -> Result<Option<Batch>, Error> {
        let (Traversal { expand, closing, .. }, run) = (traversal, step.run);
        if self.starts.is_done() {
            let Some(batch) = inbox.batches.pop_front() else { return Ok(None) };
            let second = closing.as_ref().map(|closing| closing.from).or(expand.into.then_some(expand.to));
            self.starts = Starts::new(batch, expand.from, second, step)?;
            match expand.into {
                true => run.reads.between(expand, &self.starts.from, &self.starts.second, step),
                false => run.reads.hops(expand, &self.starts.from, Far::Labelled, step),
            }
            closing.iter().for_each(|closing| run.reads.hops(closing, &self.starts.second, Far::Known, step));
        }
        let mut sink =
            if traversal.only_counts { Sink::Counted(Vec::new()) } else { Sink::Listed(Matches::default()) };
        let (start, projection, mut examined) = (run.meter.work(), run.projection(), 0);
        while !self.starts.is_done() && sink.len() < run.batch && !run.meter.is_slice_over(start) {
            let row = self.starts.row;
            let has_enough = step.ignores_duplicates && sink.has_counted(row);
            let found = self.hops.part_from(self.part, self.starts.from[row], projection);
            let Some((position, part)) = found.filter(|_| !has_enough && self.starts.is_open(step)) else {
                (self.starts.row, self.part, self.closing_part, self.rank) = (row + 1, 0, 0, 0);
                continue;
            };
            if self.part == 0 && self.closing_part == 0 && self.rank == 0 {
                let Starts { from, second, row, .. } = &self.starts;
                let has_links = !traversal.only_counts || !second.is_empty();
                self.hops.prefetch(from, *row, has_links);
                self.closing.prefetch(second, *row, has_links);
                for (taken, hop) in
                    self.taken.iter_mut().zip(std::iter::once(expand).chain(closing.as_deref()))
                {
                    find_taken(&self.starts.batch, self.starts.row, &hop.others, projection, taken);
                }
            }
            let links;
            ((self.part, self.closing_part, self.rank), links) = if closing.is_none() {
                let (next, links) = self.follow(part, &mut sink, step);
                (next.map_or((position + 1, 0, 0), |rank| (position, 0, rank)), links)
            } else if let Some((other_position, other)) =
                self.closing.part_from(self.closing_part, self.starts.second[row], projection)
                && part.lists.of(self.starts.from[row]).len() > 0
            {
                let (next, links) = self.intersect([part, other], traversal, &mut sink, step);
                (
                    next.map_or((position, other_position + 1, 0), |rank| (position, other_position, rank)),
                    links,
                )
            } else {
                (self.part, self.closing_part) = (position + 1, 0);
                continue;
            };
            examined += links;
            run.meter.tick(4 + links / 2)?;
        }
        run.count_hits(step.place, examined);
        Ok(Some(match sink {
            Sink::Counted(counts) => self.starts.batch.multiplied(&counts, step.live),
            Sink::Listed(Matches { rows, nodes, relationships: [first, second] }) => {
                let mut batch = step.joined(
                    &self.starts.batch,
                    &rows,
                    [(expand.relationship, EntityKind::Relationship, first)],
                );
                let new = [
                    (!expand.into).then_some((expand.to, EntityKind::Node, nodes)),
                    closing.as_ref().map(|closing| (closing.relationship, EntityKind::Relationship, second)),
                ];
                for (slot, kind, ids) in new.into_iter().flatten().filter(|(slot, ..)| step.live.has(*slot)) {
                    batch.set(slot, crate::executor::batch::Column::Entities(kind, ids));
                }
                batch
            }
        }))
    }

    /// Goes on in one list. Returns the rank to resume at, if any, and the links examined.
    #[inline]
    fn follow(&self, part: Part<'_>, sink: &mut Sink, step: Step<'_>) -> (Option<usize>, usize) {
        let (row, projection) = (self.starts.row, step.run.projection());
        let (from, taken) = (self.starts.from[row], &self.taken[0]);
        let links = part.lists.of(from);
        let range_of = |node| {
            links.partition_point(|link| link.node < node)..links.partition_point(|link| link.node <= node)
        };
        let range = self.starts.second.get(row).map_or(0..links.len(), |to| range_of(*to));
        let is_plain = part.labels.is_empty() && taken.is_empty();
        if let Sink::Counted(counts) = sink
            && is_plain
        {
            let loops = if part.skips_loops && self.starts.second.get(row).is_none_or(|to| *to == from) {
                range_of(from).len()
            } else {
                0
            };
            Sink::count(counts, row as u32, range.len() - loops);
            return (None, 1);
        }
        let start = range.start.max(self.rank);
        let most = match sink {
            Sink::Listed(matches) => step.run.batch - matches.rows.len(),
            Sink::Counted(_) if step.ignores_duplicates => 16,
            Sink::Counted(_) => LINKS_AT_A_TIME,
        };
        let chunk = links.chunk(start);
        let chunk = &chunk[..chunk.len().min(range.end - start).min(most)];
        match sink {
            Sink::Listed(matches) if is_plain && !part.skips_loops => {
                matches.nodes.extend(chunk.iter().map(|link| link.node));
                matches.relationships[0].extend(chunk.iter().map(|link| link.relationship));
                matches.rows.resize(matches.nodes.len(), row as u32);
            }
            Sink::Counted(counts) => {
                Sink::count(
                    counts,
                    row as u32,
                    chunk.iter().filter(|link| part.accepts(from, **link, taken, projection)).count(),
                );
            }
            Sink::Listed(_) => {
                chunk
                    .iter()
                    .filter(|link| part.accepts(from, **link, taken, projection))
                    .for_each(|link| sink.add(row as u32, *link, None));
            }
        }
        (Some(start + chunk.len()).filter(|end| *end < range.end), chunk.len())
    }

    /// Goes on in one pair of lists, from the shorter one.
    #[inline]
    fn intersect(
        &self,
        parts: [Part<'_>; 2],
        traversal: &Traversal,
        sink: &mut Sink,
        step: Step<'_>,
    ) -> (Option<usize>, usize) {
        let (row, projection) = (self.starts.row, step.run.projection());
        let nodes = [self.starts.from[row], self.starts.second[row]];
        let lists = [parts[0].lists.of(nodes[0]), parts[1].lists.of(nodes[1])];
        let shorter = usize::from(lists[1].len() < lists[0].len());
        let mut room = step.run.batch;
        intersect(lists[shorter], self.rank, lists[1 - shorter], |own, other| {
            let links = if shorter == 0 { [own, other] } else { [other, own] };
            if (0..2).all(|side| parts[side].accepts(nodes[side], links[side], &self.taken[side], projection))
                && !(traversal.are_distinct && own.relationship == other.relationship)
            {
                sink.add(row as u32, links[0], Some(links[1].relationship));
            }
            room = room.saturating_sub(1);
            room > 0
        })
    }
}
