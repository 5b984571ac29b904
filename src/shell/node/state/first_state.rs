//! Creates the initial states of a new node's groups.
//!
//! Groups start at *genesis*, as if a snapshot at index 1, term 1 with the first members and an empty graph had been installed. A restored
//! group starts with the backup's graph at its saved position. A marker file records that all of this is durable. After that, a group
//! missing from the log counts as lost, and is never created again.

use std::path::Path;

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{HardState, Index, Position, SnapshotMeta, Term};
use kotoba_graph::GraphMachine;
use kotoba_placement::{MetaGroup, PartitionId};
use kotoba_rpc::error::ClusterError;
use kotoba_runtime::fs::{self, File};
use kotoba_storage::wal::{GroupWrite, OsDisk, WalWriter};
use kotoba_store::graph_store::GraphStore;

use super::machine;
use crate::data_dir::{
    identity::{Membership, Origin},
    unwritable,
};

/// The initial position of every group.
pub(crate) const GENESIS: Position = Position::new(Index(1), Term(1));
/// The marker file for durable initial states.
const STARTED: &str = "started";

/// Whether a data directory has the initial states of its groups.
///
/// # Errors
/// If it cannot be read.
pub(crate) fn is_marked(data_dir: &Path) -> Result<bool, ClusterError> {
    let path = data_dir.join(STARTED);
    fs::exists(&path).map_err(|error| unwritable(&path, &error))
}

/// Writes the marker file durably.
///
/// # Errors
/// If it cannot be written.
pub(crate) fn mark(data_dir: &Path) -> Result<(), ClusterError> {
    let path = data_dir.join(STARTED);
    let written = File::create(&path).and_then(|file| file.sync_all());
    let synced = written.and_then(|()| File::open(data_dir)?.sync_all());
    synced.map_err(|error| unwritable(&path, &error))
}

/// Creates an empty partition.
///
/// # Errors
/// If it cannot be written.
pub(crate) fn empty<S: GraphStore>(
    store: &S,
    partition: PartitionId,
    level: FeatureLevel,
) -> Result<Position, ClusterError> {
    GraphMachine::create_at_level(store, partition.group(), GENESIS, level)?;
    Ok(GENESIS)
}

/// Makes the initial state of every group of a new node durable: in the store, then in the log. `fill` creates a partition's state and
/// returns its position.
///
/// # Errors
/// If either cannot be written, or a partition cannot be filled.
pub(crate) fn begin<S: GraphStore>(
    store: &S,
    writer: &mut WalWriter<OsDisk>,
    membership: &Membership,
    first: &MetaGroup,
    mut fill: impl FnMut(&S, PartitionId) -> Result<Position, ClusterError>,
) -> Result<(), ClusterError> {
    let mut writes = Vec::new();
    for (group, _) in first.state().map.replicas_of(membership.peer) {
        let founder = membership.origin == Origin::Founder;
        let start = if founder {
            let position = match PartitionId::of_group(group) {
                None => machine::create_meta(store, first, GENESIS).map(|()| GENESIS)?,
                Some(partition) => fill(store, partition)?,
            };
            let configuration = first.state().desired(group).expect("the map has every group it names");
            SnapshotMeta { position, configuration }
        } else {
            // A replica that replaces a lost one starts empty, and gets everything from its leader.
            SnapshotMeta::default()
        };
        let hard_state = HardState { term: start.position.term, ..HardState::default() };
        writes.push(GroupWrite {
            remove: true,
            hard_state: Some(hard_state),
            install: founder.then_some(start),
            ..GroupWrite::of(group)
        });
    }
    store.persist()?;
    writer.write(&writes)?;
    Ok(())
}
