//! Records the reads that the projection or an index has served, by their logical predicates.

use std::sync::Arc;

use kotoba_graph::mvcc::{Ends, Filter, Identity, ReadOp};
use kotoba_placement::PartitionId;
use kotoba_query::{Direction, EntityKind, Expansion, NodeFilter, NodeId, Read, Selection};

use crate::{Transaction, projection::ProjectionSnapshot, reader::PartitionRead, values};

impl Transaction {
    /// Makes the transaction depend on a read that it has not sent.
    pub fn record(&mut self, partitions: impl IntoIterator<Item = PartitionId>, read_op: &ReadOp) {
        if !self.is_read_only() {
            self.reads.add_keys(|keys| keys.add(partitions.into_iter().map(PartitionId::group), read_op));
        }
    }

    /// Records the pages that a fragment has read, and whether other nodes have: those do not report its properties.
    pub fn record_pushed_down(&mut self, pages: impl Iterator<Item = PartitionRead>, is_remote: bool) {
        if is_remote {
            self.supervisor.reads_all_properties();
        }
        if !self.is_read_only() {
            self.reads.add_pushed_down(&Vec::from_iter(pages));
        }
    }

    pub(crate) fn record_projected(&mut self, read: Read) {
        match read {
            Read::Nodes(filter) => self.record_seek(&filter, self.snapshot().projection().as_deref()),
            Read::NodesById(nodes) => self.record_nodes(nodes.iter().map(|node| node.0)),
            Read::Hops(expansion) => self.record_hops(&expansion),
            Read::Relationships(kinds) => {
                self.record_awaited_targets();
                self.record(
                    self.partitions(),
                    &ReadOp::EdgesLike(kinds.iter().map(ToString::to_string).collect()),
                );
            }
        }
    }

    /// Records the nodes that pass a filter: by identity, if it has a unique key that the snapshot's projection finds.
    pub(super) fn record_seek(&mut self, filter: &NodeFilter, snapshot: Option<&ProjectionSnapshot>) {
        match snapshot.and_then(|snapshot| self.key_holder(filter, &snapshot.projection)) {
            Some(holder) => self.record_key_holder(&holder, filter),
            None => self.record(self.partitions(), &ReadOp::NodesLike(vec![values::filter(filter)])),
        }
    }

    pub(crate) fn record_selection(&mut self, selection: Selection) {
        if selection.kind == EntityKind::Relationship {
            self.record_awaited_targets();
        }
        self.reads.add_selection(self.partitions().map(PartitionId::group), selection);
    }

    /// No other transaction can write a node that this one has created, nor an edge of it.
    pub(crate) fn record_nodes(&mut self, nodes: impl IntoIterator<Item = Identity>) {
        if self.is_read_only() {
            return;
        }
        let stored = nodes.into_iter().filter(|node| !self.write_set.has_created(node));
        self.reads.add_keys(|keys| {
            stored.for_each(|node| keys.add_node(self.environment.partition_of(&node).group(), &node));
        });
    }

    pub(crate) fn record_between(&mut self, pairs: &[[NodeId; 2]], kinds: &[Arc<str>]) {
        for [NodeId(source), NodeId(target)] in pairs {
            if !self.write_set.has_created(source) && !self.write_set.has_created(target) {
                self.record_nodes([*source, *target]);
                let partition = self.environment.partition_of(if mutant!(HopRecordedInWrongPartition) {
                    target
                } else {
                    source
                });
                self.reads
                    .add_keys(|keys| keys.add_edges_between(partition.group(), [source, target], kinds));
            }
        }
    }

    pub(super) fn record_hops(&mut self, Expansion { from, direction, kinds, .. }: &Expansion) {
        let nodes =
            Vec::from_iter(from.iter().map(|node| node.0).filter(|node| !self.write_set.has_created(node)));
        let labels: Vec<_> = kinds.iter().map(ToString::to_string).collect();
        // An edge vanishes with either endpoint. The caller records the far ones.
        self.record_awaited_targets();
        self.record_nodes(nodes.iter().copied());
        for node in nodes.iter().filter(|_| *direction != Direction::In) {
            self.record(
                [self.environment.partition_of(node)],
                &ReadOp::Out(Ends { nodes: vec![*node], labels: labels.clone() }),
            );
        }
        if *direction != Direction::Out && !nodes.is_empty() {
            self.record(self.partitions(), &ReadOp::In(Ends { nodes, labels }));
        }
    }

    /// Records a search for the edges of a type that have some values.
    pub(crate) fn record_edge_seek(&mut self, filter: &Filter) {
        let partitions = self.partitions().map(PartitionId::group);
        self.reads.add_keys(|keys| keys.add_edge_seek(partitions, filter));
    }

    /// The nodes whose creation would add edges to the projection.
    fn record_awaited_targets(&mut self) {
        if let Some(snapshot) = self.snapshot().projection() {
            self.record_nodes(snapshot.awaited_targets.iter().copied());
        }
    }
}
