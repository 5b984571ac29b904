//! Records erasures, so that the archive applies them to its backups.

use std::{sync::Arc, time::Duration};

use kotoba_archive::{ErasureLog, Pending, PendingErasure};
use kotoba_graph::mvcc::Identity;
use kotoba_placement::Register;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::left;
use tokio::time::sleep;

use crate::manager::TransactionManager;

const ROOM_POLL: Duration = Duration::from_millis(250);

/// Keeps a database's [`ErasureLog`].
#[derive(Clone, Copy)]
pub(crate) struct ErasureRecorder<'a> {
    manager: &'a Arc<TransactionManager>,
}

impl<'a> ErasureRecorder<'a> {
    pub(crate) fn of(manager: &'a Arc<TransactionManager>) -> Self {
        Self { manager }
    }

    pub(crate) fn has_erasure_log(self) -> bool {
        !self.manager.database().registers().get(Register::Erasures).is_empty()
    }

    /// Logs an erasure for the archive before it begins, and again when it has ended.
    pub(crate) async fn with_erasure_logged(
        self,
        entities: Vec<Identity>,
        erasing: Pending<'_, ()>,
    ) -> Result<(), ClusterError> {
        if !self.has_erasure_log() && self.manager.databases()?.archive.get().is_none() {
            return erasing.await;
        }
        let id = self.manager.timestamps.allocate_commit_timestamp(self.manager.router.deadline()).await?;
        let (home, erasure) = (self.manager.home(), PendingErasure { id, is_complete: false, entities });
        ErasureRecorder::of(&home).log_erasure(&erasure).await?;
        erasing.await?;
        if ErasureRecorder::of(&home).has_erasure_log() {
            ErasureRecorder::of(&home).log_erasure(&PendingErasure { is_complete: true, ..erasure }).await?;
        }
        Ok(())
    }

    async fn log_erasure(self, erasure: &PendingErasure) -> Result<(), ClusterError> {
        let until = self.manager.proposer.large_step_deadline();
        let change =
            |bytes: &[u8]| ErasureLog::decode(bytes).map(|mut log| log.record(erasure).then(|| log.encode()));
        while !self.manager.registers.change_register(Register::Erasures, change).await? {
            if left(until).is_zero() && self.manager.databases()?.archive.get().is_none() {
                tracing::warn!(
                    "erasures are no longer kept for the former archive, so a restore from it brings their data back"
                );
                return self
                    .manager
                    .registers
                    .change_register(Register::Erasures, |_| Ok(Some(Vec::new())))
                    .await
                    .map(drop);
            }
            if left(until).is_zero() {
                return Err(ClusterError::new(
                    ErrorCode::Busy,
                    "too many erasures wait for the archive: see `status` for its error",
                ));
            }
            sleep(ROOM_POLL).await;
        }
        Ok(())
    }
}
