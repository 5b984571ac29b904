//! Gives restored partitions the new cluster's feature level and constraints, so that both hold from the first write on.

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{Index, Position};
use kotoba_graph::{GraphMachine, level_entry};
use kotoba_isolation::constraints::catalogue::Catalogue;
use kotoba_placement::PartitionId;
use kotoba_rpc::error::ClusterError;
use kotoba_store::graph_store::GraphStore;

/// Applies the entries that a running cluster would propose. Returns the partition's new position.
pub(super) fn activate<S: GraphStore>(
    store: &S,
    partition: PartitionId,
    saved: Position,
    level: FeatureLevel,
    catalogue: &Catalogue,
) -> Result<Position, ClusterError> {
    let mut machine = GraphMachine::open_imported(store, partition.group())?;
    let constraints = catalogue.unpublished().map(|constraints| constraints.entry());
    for (index, entry) in (saved.index.0 + 1..).zip([level_entry(level)].into_iter().chain(constraints)) {
        machine.apply_batch(store, &[(Index(index), saved.term, &entry)])?;
    }
    Ok(machine.applied())
}
