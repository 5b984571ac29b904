//! The end of each path of a variable-length pattern, by depth-first search. No path is built, and only one is held.

use kotoba_base::hashed::HashSet;

use super::{
    super::{batch::Batch, inbox::Inbox},
    Step,
    hops::{Hops, Starts, find_taken},
    reads::Far,
};
use crate::{
    model::{error::Error, meter::MemoryReservation, schema::EntityKind},
    parser::ast::Length,
    plan::Expand,
    projection::{DenseId, NO_ID, Projection, Tag},
};

/// Steps of a path that are searched for a repeated relationship. Later ones are in a hash set.
const SEARCHED_STEPS: usize = 16;

#[derive(Debug)]
pub(crate) struct Walking {
    hops: Hops,
    /// `None`: no node has the labels of the end.
    labels: Option<Vec<Tag>>,
    starts: Starts,
    /// The relationships of the row's other hops.
    taken: Vec<DenseId>,
    path: Vec<Frame>,
    deep: HashSet<DenseId>,
    depth_max: usize,
}

/// A node of the current path, the relationship that led to it, and its next link.
#[derive(Clone, Copy, Debug)]
struct Frame {
    node: DenseId,
    via: DenseId,
    part: usize,
    rank: usize,
}

impl Walking {
    pub(super) fn new(expand: &Expand, projection: &Projection) -> Self {
        let (starts, taken, path, deep) = Default::default();
        let (hops, labels) = (Hops::unlabelled(expand, projection), projection.labels_named(&expand.labels));
        Self { hops, labels, starts, taken, path, deep, depth_max: 0 }
    }

    pub(super) fn advance(
        &mut self,
        inbox: &mut Inbox,
        expand: &Expand,
        length: Length,
        memory: &mut MemoryReservation,
        step: Step<'_>,
    ) -> Result<Option<Batch>, Error> {
        let (run, projection) = (step.run, step.run.projection());
        if self.starts.is_done() {
            let Some(batch) = inbox.batches.pop_front() else { return Ok(None) };
            self.starts = Starts::new(batch, expand.from, expand.into.then_some(expand.to), step)?;
        }
        let (mut rows, mut nodes, start) = (Vec::new(), Vec::new(), run.meter.work());
        while !self.starts.is_done() && nodes.len() < run.batch && !run.meter.is_slice_over(start) {
            run.meter.tick(2)?;
            let row = self.starts.row;
            let next = match self.path.is_empty() {
                _ if !self.starts.is_open(step) => None,
                true => {
                    find_taken(&self.starts.batch, row, &expand.others, projection, &mut self.taken);
                    Some((self.starts.from[row], NO_ID))
                }
                false => self.next_step(step)?,
            };
            let Some((node, via)) = next else {
                self.path.clear();
                self.deep.clear();
                self.starts.row += 1;
                continue;
            };
            let depth = self.path.len() as u64;
            let has_labels = self
                .labels
                .as_ref()
                .is_some_and(|labels| labels.is_empty() || projection.nodes.has_tags(node, labels));
            if depth >= length.min && has_labels && self.starts.second.get(row).is_none_or(|to| *to == node) {
                rows.push(row as u32);
                nodes.push(node);
            }
            if length.max.is_none_or(|max| depth < max) {
                run.reads.hops(expand, &[node], Far::Any, step);
                self.deep.extend((self.path.len() >= bound!(SEARCHED_STEPS)).then_some(via));
                self.path.push(Frame { node, via, part: 0, rank: 0 });
            } else if self.path.is_empty() {
                self.starts.row += 1;
            }
            if self.path.len() > self.depth_max {
                self.depth_max += 1;
                memory.add(4 * size_of::<Frame>(), "A path of many steps", &run.meter)?;
            }
        }
        run.count_hits(step.place, rows.len());
        Ok(Some(match expand.into {
            true => step.joined(&self.starts.batch, &rows, []),
            false => step.joined(&self.starts.batch, &rows, [(expand.to, EntityKind::Node, nodes)]),
        }))
    }

    /// The next node and the relationship to it, after going back as far as needed. `None`: the row has no more paths.
    #[inline]
    fn next_step(&mut self, step: Step<'_>) -> Result<Option<(DenseId, DenseId)>, Error> {
        while let Some(frame) = self.path.last_mut() {
            step.run.meter.tick(1)?;
            let Some((position, part)) = self.hops.part_from(frame.part, frame.node, step.run.projection())
            else {
                if !self.deep.is_empty() {
                    self.deep.remove(&frame.via);
                }
                self.path.pop();
                continue;
            };
            let Some(link) = part.lists.of(frame.node).chunk(frame.rank).first().copied() else {
                (frame.part, frame.rank) = (position + 1, 0);
                continue;
            };
            (frame.part, frame.rank) = (position, frame.rank + 1);
            if part.accepts(frame.node, link, &self.taken, step.run.projection())
                && self.path.iter().take(bound!(SEARCHED_STEPS)).all(|frame| frame.via != link.relationship)
                && (self.deep.is_empty() || !self.deep.contains(&link.relationship))
            {
                return Ok(Some((link.node, link.relationship)));
            }
        }
        Ok(None)
    }
}
