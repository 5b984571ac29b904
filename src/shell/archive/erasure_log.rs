//! The register in which erasures wait for the archiver. They change past versions, so they have no change rows.

use kotoba_graph::mvcc::Identity;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

/// Half of what a register holds.
const ENTITIES_MAX: usize = 16_384;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingErasure {
    /// A timestamp that was issued only for this erasure.
    pub id: Timestamp,
    pub is_complete: bool,
    pub entities: Vec<Identity>,
}

#[derive(Debug, Default)]
pub struct ErasureLog(pub Vec<PendingErasure>);

impl ErasureLog {
    pub fn decode(bytes: &[u8]) -> Result<Self, ClusterError> {
        let erasures = if bytes.is_empty() { Ok(Vec::new()) } else { postcard::from_bytes(bytes) };
        erasures
            .map(Self)
            .map_err(|_| ClusterError::new(ErrorCode::Internal, "the log of erasures cannot be read"))
    }

    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(&self.0).expect("plain data always encodes")
    }

    /// Adds or replaces an erasure. Returns false if there is no room to begin it.
    pub fn record(&mut self, erasure: &PendingErasure) -> bool {
        self.0.retain(|known| known.id != erasure.id);
        let has_room = erasure.is_complete
            || self.0.iter().map(|known| known.entities.len() + 1).sum::<usize>() < ENTITIES_MAX;
        self.0.extend(has_room.then(|| erasure.clone()));
        has_room
    }
}
