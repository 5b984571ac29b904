//! Records a transaction's reads in its [`ReadSet`], within its memory limit, and validates them.

pub mod validation;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kotoba_consensus::raft::GroupId;
use kotoba_graph::{
    mvcc::{ReadOp, ReadResponse},
    read_set::ReadSet,
    transaction::{Write, staging},
};
use kotoba_placement::PartitionId;
use kotoba_query::{EntityKind, Pool, Selection, Share};
use kotoba_txn::{ConflictKey, LocalReads, Predicates, PropertySet, ReadKeys, WriteScope};

use crate::{reader::PartitionRead, values};

/// Predicates of a read set that a savepoint copies.
const SAVED_PREDICATES_MAX: usize = 4096;

/// Residual predicates of a transaction. Further reads are recorded by their keys alone.
const SELECTIONS_MAX: usize = 256;
/// Predicates of [`Reads::partial`], which are this many only for as many labels and types.
const PARTIAL_PREDICATES_MAX: usize = 1024;

/// All that a transaction has read.
#[derive(Debug)]
pub struct Reads {
    keys: ReadSet,
    residual: ResidualReads,
    /// The labels in which a seek by unique key was recorded as the node that it found.
    unique_labels: BTreeSet<Arc<str>>,
    memory: Share,
    charged: usize,
}

/// Reads whose conflict keys are only a filter: a write conflicts if one of the selections also accepts its old or its new version.
#[derive(Clone, Debug, Default)]
struct ResidualReads {
    keys: ReadSet,
    selections: Vec<Selection>,
}

/// The reads before a statement.
#[derive(Debug)]
pub struct ReadSavepoint(ReadSet, ResidualReads);

impl Reads {
    pub fn new(pool: &Pool, bytes_max: usize) -> Self {
        Self {
            keys: ReadSet::default(),
            residual: ResidualReads::default(),
            unique_labels: BTreeSet::new(),
            memory: Share::new(pool.clone(), "a transaction", bytes_max),
            charged: 0,
        }
    }

    /// Records completed read requests.
    pub fn add(&mut self, answered: Vec<(PartitionRead, &ReadResponse)>) {
        self.add_requests(&Vec::from_iter(answered.iter().map(|(request, _)| request)));
        for (request, answer) in answered {
            self.keys.add_results(request.partition.group(), answer);
        }
        self.charge();
    }

    /// Records the pages that a fragment has read on other nodes.
    pub(crate) fn add_pushed_down(&mut self, requests: &[PartitionRead]) {
        self.add_requests(&Vec::from_iter(requests));
        self.charge();
    }

    /// Records reads that no partition has served.
    pub(crate) fn add_keys(&mut self, add: impl FnOnce(&mut ReadSet)) {
        add(&mut self.keys);
        self.charge();
    }

    pub(crate) fn add_selection(&mut self, partitions: impl Iterator<Item = GroupId>, selection: Selection) {
        let (kind, filter) = (selection.kind, values::filter(&selection.filter));
        let residual = Some(&mut self.residual).filter(|residual| {
            selection.has_condition()
                && residual.selections.len() < bound!(SELECTIONS_MAX, 2)
                && self.memory.try_hold(selection.bytes()).is_ok()
        });
        let keys = residual.map_or(&mut self.keys, |residual| {
            residual.selections.push(selection);
            &mut residual.keys
        });
        match kind {
            EntityKind::Node => keys.add(partitions, &ReadOp::NodesLike(vec![filter])),
            EntityKind::Relationship => keys.add_edge_seek(partitions, &filter),
        }
        self.charge();
    }

    pub(crate) fn add_unique_label(&mut self, label: &Arc<str>) {
        self.unique_labels.insert(Arc::clone(label));
    }

    pub(crate) fn take_unique_labels(&mut self) -> BTreeSet<Arc<str>> {
        std::mem::take(&mut self.unique_labels)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all_keys().all(ReadSet::is_empty)
    }

    pub fn has_residual_predicates(&self) -> bool {
        self.residual().is_some()
    }

    /// The partitions that were read, some of them twice.
    pub fn partitions(&self) -> impl Iterator<Item = GroupId> {
        self.all_keys().flat_map(ReadSet::partitions)
    }

    /// Which kinds of entities the reads depend on.
    pub fn reach(&self) -> WriteScope {
        if self.all_keys().all(|keys| keys.reach() == WriteScope::Nodes) {
            WriteScope::Nodes
        } else {
            WriteScope::All
        }
    }

    /// The predicates, each with whether it only filters for a residual one.
    pub(crate) fn predicates(&self) -> impl Iterator<Item = (&[ConflictKey], bool)> {
        self.all_keys()
            .zip([false, true])
            .flat_map(|(keys, is_coarse)| keys.predicates().map(move |keys| (keys, is_coarse)))
    }

    fn residual(&self) -> Option<&ResidualReads> {
        Some(&self.residual).filter(|residual| !residual.selections.is_empty())
    }

    fn all_keys(&self) -> impl Iterator<Item = &ReadSet> {
        std::iter::once(&self.keys).chain(self.residual().map(|residual| &residual.keys))
    }

    fn add_requests(&mut self, requests: &[&PartitionRead]) {
        // Many partitions get the same read operation, which is hashed once.
        for same in requests.chunk_by(|one, next| Arc::ptr_eq(&one.read_op, &next.read_op)) {
            self.keys.add(same.iter().map(|request| request.partition.group()), &same[0].read_op);
        }
    }

    /// A read set that outgrows its memory becomes coarse, which costs conflicts and never fails the transaction.
    fn charge(&mut self) {
        let bytes = self.keys.len() * ReadSet::PREDICATE_BYTES;
        if bytes <= self.charged {
            return;
        }
        if self.memory.try_hold(bytes - self.charged).is_ok() {
            self.charged = bytes;
        } else {
            self.keys.coarsen();
            self.memory.release(std::mem::take(&mut self.charged));
        }
    }

    /// What a one-phase commit carries, if no other partition was read.
    pub fn within(&self, partition: PartitionId, properties: &PropertySet) -> Option<LocalReads> {
        let exact = self.keys.within(partition.group(), properties)?;
        let Some(residual) = self.residual().filter(|_| !mutant!(OnePhaseOmitsResidualKeys)) else {
            return Some(LocalReads::Keys(exact));
        };
        let mut keys = residual.keys.clone();
        keys.extend(&self.keys);
        keys.within(partition.group(), properties).map(LocalReads::CoarseKeys)
    }

    /// What a one-phase commit with a commit timestamp carries. `None`: the writes need locks.
    ///
    /// A deleted node does: only its lock keeps a single write from linking to it.
    pub fn partial(
        &self,
        writes: &BTreeMap<GroupId, Vec<Write>>,
        properties: &PropertySet,
    ) -> Option<LocalReads> {
        let (partition, writes) = writes.first_key_value().filter(|_| writes.len() == 1)?;
        let fits = writes.iter().map(Write::entry_bytes_max).sum::<usize>() <= staging().one_phase_bytes;
        if !fits || writes.iter().any(Write::deletes_node) && !mutant!(TimestampedCommitDeletesNode) {
            return None;
        }
        let mut keys = ReadKeys { predicates: Predicates::default(), properties: properties.clone() };
        self.all_keys()
            .take(if mutant!(TimestampedCommitOmitsResidual) { 1 } else { 2 })
            .for_each(|set| set.add_keys_of(*partition, &mut keys));
        (keys.predicates.len() <= PARTIAL_PREDICATES_MAX).then_some(LocalReads::PartialKeys(keys))
    }

    /// About how many predicates validation handles.
    pub fn size(&self) -> usize {
        self.keys.len()
    }

    /// `None` if the reads are too many to copy.
    pub(crate) fn savepoint(&self) -> Option<ReadSavepoint> {
        (self.keys.len() <= bound!(SAVED_PREDICATES_MAX, 8))
            .then(|| ReadSavepoint(self.keys.clone(), self.residual.clone()))
    }

    pub(crate) fn roll_back_to(&mut self, ReadSavepoint(keys, residual): ReadSavepoint) {
        (self.keys, self.residual) = (keys, residual);
    }
}
