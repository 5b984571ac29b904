//! The nodes that a variable-length pattern reaches, each once, on adjacency lists.

use super::{
    super::{
        batch::Batch,
        inbox::Inbox,
        traversal::{NodeBitmap, Reachability},
    },
    Step,
    hops::{Hops, Starts},
    reads::Far,
};
use crate::{
    model::{error::Error, meter::MemoryReservation, schema::EntityKind},
    parser::ast::Length,
    plan::Expand,
    projection::{DenseId, Projection, Tag},
};

const NAME: &str = "A path of many steps";

#[derive(Debug)]
pub(crate) struct Reaching {
    hops: Hops,
    /// `None`: no node has the labels of the end.
    labels: Option<Vec<Tag>>,
    starts: Starts,
    /// Empty between two searches.
    visited: Option<NodeBitmap>,
    /// The matches of the previous row that have not been passed on, the nearest last.
    found: Vec<DenseId>,
    charged: usize,
}

impl Reaching {
    pub(super) fn new(expand: &Expand, projection: &Projection) -> Self {
        let (starts, visited, found) = Default::default();
        let (hops, labels) = (Hops::unlabelled(expand, projection), projection.labels_named(&expand.labels));
        Self { hops, labels, starts, visited, found, charged: 0 }
    }

    pub(super) fn advance(
        &mut self,
        inbox: &mut Inbox,
        expand: &Expand,
        length: Length,
        memory: &mut MemoryReservation,
        step: Step<'_>,
    ) -> Result<Option<Batch>, Error> {
        let run = step.run;
        if self.starts.is_done() && self.found.is_empty() {
            let Some(batch) = inbox.batches.pop_front() else { return Ok(None) };
            self.starts = Starts::new(batch, expand.from, expand.into.then_some(expand.to), step)?;
        }
        let (mut rows, mut nodes, start) = (Vec::new(), Vec::new(), run.meter.work());
        while nodes.len() < run.batch && !run.meter.is_slice_over(start) {
            if self.found.is_empty() {
                if self.starts.is_done() {
                    break;
                }
                if self.starts.is_open(step) {
                    self.search(expand, length, memory, step)?;
                }
                self.starts.row += 1;
            }
            let rest = self.found.len().saturating_sub(run.batch - nodes.len());
            nodes.extend(self.found.drain(rest..).rev());
            rows.resize(nodes.len(), self.starts.row as u32 - 1);
        }
        Ok(Some(match expand.into {
            true => step.joined(&self.starts.batch, &rows, []),
            false => step.joined(&self.starts.batch, &rows, [(expand.to, EntityKind::Node, nodes)]),
        }))
    }

    fn search(
        &mut self,
        expand: &Expand,
        length: Length,
        memory: &mut MemoryReservation,
        step: Step<'_>,
    ) -> Result<(), Error> {
        let (run, projection, max) = (step.run, step.run.projection(), length.max.unwrap_or(u64::MAX));
        let (from, to) =
            (self.starts.from[self.starts.row], self.starts.second.get(self.starts.row).copied());
        let is_end = |node: DenseId| {
            to.is_none_or(|to| to == node)
                && self
                    .labels
                    .as_ref()
                    .is_some_and(|labels| labels.is_empty() || projection.nodes.has_tags(node, labels))
        };
        let wants_one = expand.into || !step.live.has(expand.to);
        if self.visited.is_none() {
            memory.add(projection.nodes.id_bound() / 8, NAME, &run.meter)?;
        }
        let visited = self.visited.take().unwrap_or_else(|| NodeBitmap::new(projection.nodes.id_bound()));
        let mut search = Reachability::new(&from, expand.direction, length.min > 0 && is_end(from), visited);
        let (mut queue, mut branches) = (vec![from], vec![None]);
        let mut found = Vec::from_iter((length.min == 0).then_some(from));
        // The next node to expand, where its level ends, and how many nodes have been tested as ends.
        let (mut next, mut level_end, mut depth, mut tested) = (0, 1, 0, 0);
        while next < queue.len() && depth < max {
            if wants_one
                && found[std::mem::replace(&mut tested, found.len())..].iter().any(|node| is_end(*node))
            {
                break;
            }
            let (branch, is_last_level, mut examined) = (branches[next], depth + 1 == max, 0);
            self.hops.prefetch(&queue, next, true);
            let links = self.hops.links(queue[next], projection);
            if is_last_level && !search.seeks_start() {
                // Most steps are these.
                links.for_each(|link| {
                    examined += 1;
                    if search.visit_last(&link.node) {
                        found.push(link.node);
                    }
                });
            } else {
                links.for_each(|link| {
                    examined += 1;
                    let visit = search.visit(branch, (&link.relationship, &link.node), is_last_level);
                    if visit.is_new {
                        found.push(link.node);
                    }
                    if visit.expands {
                        queue.push(link.node);
                        branches.push(branch.or(Some(link.relationship)));
                    }
                });
            }
            run.meter.tick(4 + examined / 2)?;
            run.count_hits(step.place, examined);
            next += 1;
            if next == level_end {
                (level_end, depth) = (queue.len(), depth + 1);
            }
            let bytes =
                (found.capacity() + 3 * queue.capacity()) * size_of::<DenseId>() + search.branch_bytes();
            if bytes > self.charged {
                memory.add(bytes - self.charged, NAME, &run.meter)?;
                self.charged = bytes;
            }
        }
        self.visited.insert(search.visited).clear(&found);
        run.reads.hops(expand, &queue[..next], Far::Any, step);
        found.retain(|node| is_end(*node));
        found.truncate(if wants_one { 1 } else { usize::MAX });
        found.reverse();
        self.found = found;
        Ok(())
    }
}
