//! The nodes that a variable-length pattern reaches, each once, by breadth-first search.
//!
//! A shortest path repeats no relationship, so it is a match wherever any path is. The exception is the start itself: without a
//! direction, going there and back over one relationship does not count, and a real cycle is needed.

use kotoba_base::hashed::HashMap;

use super::{
    super::{batch::Batch, inbox::Inbox},
    Step,
    hops::{Hops, Starts},
    reads::Far,
};
use crate::{
    error::Error,
    graph::Direction,
    meter::MemoryReservation,
    parser::ast::Length,
    plan::Expand,
    projection::{DenseId, EntityKind, Projection, Tag},
};

const NAME: &str = "A path of many steps";

#[derive(Debug)]
pub(crate) struct Reaching {
    hops: Hops,
    /// `None`: no node has the labels of the end.
    labels: Option<Vec<Tag>>,
    starts: Starts,
    /// A bit for each node. All are clear between two searches.
    visited: Vec<u64>,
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
        if self.visited.is_empty() {
            memory.add(projection.nodes.id_bound() / 8, NAME, &run.meter)?;
            self.visited = vec![0; projection.nodes.id_bound() / 64];
        }
        let mut visit = |node: DenseId| {
            let (word, bit) = (&mut self.visited[node as usize / 64], 1 << (node % 64));
            std::mem::replace(word, *word | bit) & bit == 0
        };
        let mut queue = vec![from];
        visit(from);
        // The next node to expand, where its depth ends, and how many nodes have been tested as ends.
        let (mut next, mut level_end, mut depth, mut tested, mut returns) = (0, 1, 0, 1, length.min == 0);
        while next < queue.len() && depth < max && !(wants_one && returns && is_end(from)) {
            let mut examined = 0;
            self.hops.prefetch(&queue, next, true);
            self.hops.links(queue[next]).for_each(|link| {
                examined += 1;
                returns |= link.node == from && expand.direction != Direction::Both;
                if visit(link.node) {
                    queue.push(link.node);
                }
            });
            run.meter.tick(4 + examined / 2)?;
            run.count_hits(step.place, examined);
            next += 1;
            if next == level_end {
                (level_end, depth) = (queue.len(), depth + 1);
            }
            if queue.capacity() > self.charged {
                memory.add((queue.capacity() - self.charged) * size_of::<DenseId>(), NAME, &run.meter)?;
                self.charged = queue.capacity();
            }
            if wants_one
                && queue[std::mem::replace(&mut tested, queue.len())..].iter().any(|node| is_end(*node))
            {
                break;
            }
        }
        queue.iter().for_each(|node| self.visited[*node as usize / 64] = 0);
        run.reads.hops(expand, &queue[..next], Far::Any, step);
        let is_cyclic = || {
            Ok::<_, Error>(
                expand.direction == Direction::Both && has_cycle(&self.hops, expand, from, max, step)?,
            )
        };
        let has_start = is_end(from) && (returns || is_cyclic()?);
        queue.retain(|node| if *node == from { has_start } else { is_end(*node) });
        queue.truncate(if wants_one { 1 } else { usize::MAX });
        queue.reverse();
        self.found = queue;
        Ok(())
    }
}

/// Whether a node lies on an undirected cycle of at most `max` relationships: two branches of a search from it meet.
fn has_cycle(hops: &Hops, expand: &Expand, start: DenseId, max: u64, step: Step<'_>) -> Result<bool, Error> {
    // For each node, the first relationship of the way to it, and the length of that.
    let mut reached: HashMap<DenseId, (DenseId, u64)> = HashMap::default();
    let (mut queue, mut next, mut memory) = (vec![start], 0, step.run.meter.reserve(0, NAME)?);
    while let Some(node) = queue.get(next).copied() {
        let known = reached.get(&node).copied();
        let depth = known.map_or(0, |(_, depth)| depth);
        if 2 * depth >= max {
            break;
        }
        step.run.reads.hops(expand, &[node], Far::Any, step);
        for link in hops.links(node) {
            step.run.meter.tick(2)?;
            let branch = known.map_or(link.relationship, |(branch, _)| branch);
            match reached.get(&link.node) {
                _ if link.node == start && (node == start || link.relationship != branch) => return Ok(true),
                _ if link.node == start => {}
                Some((other, length)) if *other != branch && depth + length < max => return Ok(true),
                Some(_) => {}
                None => {
                    memory.grow(4 * size_of::<(DenseId, (DenseId, u64))>())?;
                    reached.insert(link.node, (branch, depth + 1));
                    queue.push(link.node);
                }
            }
        }
        next += 1;
    }
    Ok(false)
}
