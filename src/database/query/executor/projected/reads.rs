//! Records a statement's reads of the projection in the read set of a transaction that may write.
//!
//! Counts, weights and pruned lists skip entities, so the reads are taken from what an operator is asked, not from what it touches.
//! Beyond a budget, an operator's reads are widened to its labels and types.

use std::{
    cell::{Cell, RefCell},
    sync::Arc,
};

use kotoba_base::hashed::HashSet;

use super::{super::batch::Column, Step, hops::Hops};
use crate::{
    graph::{Condition, PreciseRead, Selection},
    model::{
        requests::{Expansion, NodeFilter, Read},
        schema::EntityKind,
    },
    plan::{Expand, Scan, Seek},
    projection::{DenseId, NO_ID},
};

/// Entities and keys that a statement reports one by one. Most transactions that could write never do.
const READER_ITEMS_MAX: usize = 2048;
const WRITER_ITEMS_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct ReadLog {
    is_enabled: bool,
    /// The graph takes [`PreciseRead`]s.
    pub(crate) is_precise: bool,
    budget: Cell<usize>,
    /// The operators whose reads are covered whatever they go on to read.
    widened: RefCell<HashSet<(usize, usize)>>,
    pending: RefCell<Vec<Read>>,
    precise: RefCell<Vec<PreciseRead>>,
}

/// Which of the nodes behind a hop matter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Far {
    /// Only one that an earlier operator has read.
    Known,
    /// Those that have the hop's labels, or may get them.
    Labelled,
    Any,
}

impl ReadLog {
    pub(crate) fn of_reader() -> Self {
        Self { is_enabled: true, budget: bound!(READER_ITEMS_MAX).into(), ..Self::default() }
    }

    pub(crate) fn of_writer() -> Self {
        Self { budget: bound!(WRITER_ITEMS_MAX).into(), ..Self::of_reader() }
    }

    pub(crate) fn take(&mut self) -> Vec<Read> {
        std::mem::take(self.pending.get_mut())
    }

    pub(crate) fn take_precise(&mut self) -> Vec<PreciseRead> {
        std::mem::take(self.precise.get_mut())
    }

    pub(super) fn add(&self, read: impl FnOnce() -> Read) {
        if self.is_enabled {
            self.pending.borrow_mut().push(read());
        }
    }

    /// Whether a part of an operator has to report. An intersection has two parts.
    fn is_open(&self, part: usize, step: Step<'_>) -> bool {
        self.is_enabled && !self.widened.borrow().contains(&(step.place, part))
    }

    fn widen(&self, part: usize, step: Step<'_>, reads: impl IntoIterator<Item = Read>) {
        self.widened.borrow_mut().insert((step.place, part));
        self.pending.borrow_mut().extend(reads);
    }

    fn can_spend(&self, items: usize) -> bool {
        self.budget.get().checked_sub(items).map(|left| self.budget.set(left)).is_some()
    }

    pub(super) fn scan(&self, scan: &Scan, step: Step<'_>) {
        if !self.is_open(0, step) || scan.only_counts && mutant!(CountReadNotRecorded) {
            return;
        }
        if scan.kind == EntityKind::Node {
            return self.widen(0, step, [labelled(&scan.tags)]);
        }
        // A relationship vanishes with either of its nodes.
        let (projection, mut pages) =
            (step.run.projection(), super::scan::Pages::new(scan, step.run.projection()));
        let (table, mut ids) = (&projection.relationships, Vec::new());
        let ends = match self.can_spend(2 * pages.members(table) as usize) {
            true => {
                while pages.read(table, &mut ids) {}
                Read::NodesById(
                    ids.iter().flat_map(|id| table.ends(*id)).map(|node| projection.node_id(node)).collect(),
                )
            }
            false => labelled(&[]),
        };
        self.widen(0, step, [Read::Relationships(scan.tags.clone()), ends]);
    }

    /// The entities that some probes of a seek select: by their keys, and by a condition each if the seek has one.
    pub(super) fn seek(
        &self,
        seek: &Seek,
        keys: &[Column],
        probes: usize,
        condition: &dyn Fn(usize) -> Option<Condition>,
        step: Step<'_>,
    ) {
        if !self.is_open(0, step) {
            return;
        }
        let Scan { kind, tags, .. } = &seek.scan;
        let names: Option<Vec<_>> = seek.keys.iter().map(|key| Some(key.as_property()?.1)).collect();
        let names = names.filter(|names| {
            (self.is_precise || !names.is_empty() && *kind == EntityKind::Node) && self.can_spend(probes)
        });
        let Some(names) = names else { return self.scan(&seek.scan, step) };
        for probe in 0..probes {
            let equal =
                names.iter().zip(keys).map(|(name, key)| (Arc::clone(name), key.value(probe).into_owned()));
            let filter = NodeFilter { labels: tags.clone(), equal: equal.collect() };
            let selections = match (kind, self.is_precise.then(|| condition(probe)).flatten()) {
                (EntityKind::Node, None) => {
                    self.pending.borrow_mut().push(Read::Nodes(filter));
                    continue;
                }
                (EntityKind::Node, condition) => vec![Selection { kind: *kind, filter, condition }],
                (EntityKind::Relationship, condition) => {
                    Selection::of_any(*kind, tags, &filter.equal, condition.as_ref())
                }
            };
            self.precise.borrow_mut().extend(selections.into_iter().map(PreciseRead::Selection));
        }
    }

    /// The entities that a seek has found. A relationship vanishes with either of its nodes.
    pub(super) fn found(&self, scan: &Scan, ids: &[DenseId], step: Step<'_>) {
        if scan.kind == EntityKind::Node || !self.is_open(0, step) || mutant!(EdgeSeekOmitsEndpoints) {
            return;
        }
        if !self.can_spend(2 * ids.len()) {
            return self.scan(scan, step);
        }
        let projection = step.run.projection();
        let ends = ids.iter().flat_map(|id| projection.relationships.ends(*id));
        self.add(|| Read::NodesById(ends.map(|node| projection.node_id(node)).collect()));
    }

    /// The relationships between the two known nodes of each row.
    pub(super) fn between(&self, expand: &Expand, from: &[DenseId], to: &[DenseId], step: Step<'_>) {
        if !self.is_precise || !self.is_open(expand.relationship, step) || !self.can_spend(2 * from.len()) {
            return self.hops(expand, from, Far::Known, step);
        }
        let ends = from.iter().zip(to).map(|(from, to)| [*from, *to]).filter(|ends| !ends.contains(&NO_ID));
        let pairs = ends.flat_map(|ends| {
            expand.direction.orientations(ends.map(|node| step.run.projection().node_id(node)))
        });
        self.precise.borrow_mut().push(PreciseRead::Between(pairs.collect(), expand.kinds.clone()));
    }

    pub(super) fn nodes(&self, ids: &[DenseId], step: Step<'_>) {
        match self.is_open(0, step) {
            false => {}
            true if self.can_spend(ids.len()) => self
                .add(|| Read::NodesById(ids.iter().map(|id| step.run.projection().node_id(*id)).collect())),
            true => self.widen(0, step, [labelled(&[])]),
        }
    }

    /// The relationships of some nodes. Each neighbour is read too: its deletion would hide one, and a new label could admit one.
    #[inline]
    pub(super) fn hops(&self, expand: &Expand, from: &[DenseId], far: Far, step: Step<'_>) {
        if self.is_enabled && self.is_open(expand.relationship, step) {
            self.add_hops(expand, from, far, step);
        }
    }

    fn add_hops(&self, expand: &Expand, from: &[DenseId], far: Far, step: Step<'_>) {
        let (projection, mut from) = (step.run.projection(), from.to_vec());
        from.retain(|node| *node != NO_ID);
        from.sort_unstable();
        from.dedup();
        let hops = if far == Far::Known || mutant!(HopTargetNotRecorded) {
            Hops::default()
        } else {
            Hops::unlabelled(expand, projection)
        };
        if !self.can_spend(from.iter().map(|node| 1 + hops.degree(*node, projection)).sum()) {
            let ends = (far != Far::Known)
                .then(|| labelled(if far == Far::Labelled { &expand.labels } else { &[] }));
            return self.widen(
                expand.relationship,
                step,
                [Read::Relationships(expand.kinds.clone())].into_iter().chain(ends),
            );
        }
        let neighbours = from
            .iter()
            .flat_map(|node| hops.links(*node, projection))
            .map(|link| projection.node_id(link.node));
        self.add(|| Read::NodesById(neighbours.collect()));
        let (from, kinds) =
            (from.iter().map(|node| projection.node_id(*node)).collect(), expand.kinds.clone());
        self.add(|| {
            Read::Hops(Expansion { from, direction: expand.direction, kinds, to: NodeFilter::default() })
        });
    }
}

fn labelled(labels: &[Arc<str>]) -> Read {
    Read::Nodes(NodeFilter { labels: labels.to_vec(), equal: Vec::new() })
}
