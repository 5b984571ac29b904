//! The register in which erasures wait for the archiver. They change past versions, so they have no change rows.

use std::time::Duration;

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::mvcc::Identity;
use kotoba_placement::Register;
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{Jobs, Layout, Pending};

const ROOM_POLL: Duration = Duration::from_millis(250);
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

impl dyn Layout {
    /// An empty log, unlike none, has every node record its erasures.
    pub fn has_erasure_log(&self) -> bool {
        !self.registers().get(Register::Erasures).is_empty()
    }
}

impl Jobs<'_> {
    /// Logs an erasure for the archive before it begins, and again when it has ended.
    pub(super) async fn with_erasure_logged(
        self,
        layout: &(dyn Layout + 'static),
        entities: Vec<Identity>,
        erasing: Pending<'_, ()>,
    ) -> Result<(), ClusterError> {
        if !layout.has_erasure_log() && !self.node.settings().has_archive {
            return erasing.await;
        }
        let erasure = PendingErasure { id: layout.unique_timestamp().await?, is_complete: false, entities };
        self.log_erasure(layout, &erasure).await?;
        erasing.await?;
        if layout.has_erasure_log() {
            self.log_erasure(layout, &PendingErasure { is_complete: true, ..erasure }).await?;
        }
        Ok(())
    }

    async fn log_erasure(self, layout: &dyn Layout, erasure: &PendingErasure) -> Result<(), ClusterError> {
        let (settings, began) = (self.node.settings(), self.node.elapsed());
        let mut record =
            |bytes: &[u8]| ErasureLog::decode(bytes).map(|mut log| log.record(erasure).then(|| log.encode()));
        while !layout.change_register(Register::Erasures, &mut record).await? {
            if self.since(began) < settings.long_timeout {
                self.node.sleep(ROOM_POLL).await;
            } else if settings.has_archive {
                let what = "too many erasures wait for the archive: see `status` for its error";
                return Err(ClusterError::new(ErrorCode::Busy, what));
            } else {
                tracing::warn!(
                    "erasures are no longer kept for the former archive, so a restore from it brings their data back"
                );
                return layout
                    .change_register(Register::Erasures, &mut |_| Ok(Some(Vec::new())))
                    .await
                    .map(drop);
            }
        }
        Ok(())
    }
}
