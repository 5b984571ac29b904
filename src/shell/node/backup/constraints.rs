//! Gives restored partitions the constraints of their catalogue, so that the first write is already checked.

use kotoba_consensus::raft::{Index, Position};
use kotoba_graph::GraphMachine;
use kotoba_isolation::constraints::catalogue::Catalogue;
use kotoba_placement::PartitionId;
use kotoba_rpc::error::ClusterError;
use kotoba_store::graph_store::GraphStore;

/// Applies the entry that the new cluster would otherwise propose only after its start. Returns the partition's position.
pub(super) fn define<S: GraphStore>(
    store: &S,
    partition: PartitionId,
    saved: Position,
    catalogue: &Catalogue,
) -> Result<Position, ClusterError> {
    let Some(constraints) = catalogue.unpublished() else { return Ok(saved) };
    let next = Position::new(Index(saved.index.0 + 1), saved.term);
    let mut machine = GraphMachine::open(store, partition.group())?;
    machine.apply_batch(store, &[(next.index, next.term, &constraints.entry())])?;
    Ok(next)
}
