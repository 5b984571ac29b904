//! A partition's whole state for a backup.

use futures_util::stream;
use kotoba_db_cluster_proto::v1;

use super::{Answers, Services};
use crate::{
    error::{ClusterError, ErrorCode},
    node::{
        handle::{ReadUntil, of_request},
        reads::remote,
    },
    raft::ReadMode,
    wire::errors,
};

impl Services {
    /// The state with everything that was acknowledged before; it is of one moment, however long the stream takes.
    pub(super) async fn do_backup_partition(
        &self,
        request: v1::BackupPartitionRequest,
    ) -> Result<Answers<v1::BackupPart>, ClusterError> {
        let coordinator = &self.serving()?.coordinator;
        let partition = coordinator.checked_partition(request.partition)?;
        if let Some(fault) = coordinator.routing.fault(partition.group()) {
            return Err(fault);
        }
        if !coordinator.routing.is_here(partition.group()) {
            let what = format!("this node has no replica of partition {}", partition.0);
            return Err(ClusterError::new(ErrorCode::NotFound, what));
        }
        let read = coordinator.handle.read(partition.group(), ReadMode::Index, ReadUntil::Applied);
        read.await.map_err(|error| of_request(error, partition))?;
        let frames = coordinator.reads.snapshot(partition)?;
        Ok(Box::pin(stream::unfold(Some(frames), |frames| async {
            let mut frames = frames?;
            let read = remote::blocking(move || Ok((frames.next().transpose()?, frames))).await;
            match read {
                Ok((Some(data), frames)) => Some((Ok(v1::BackupPart { data }), Some(frames))),
                Ok((None, _)) => None,
                Err(error) => Some((Err(errors::status(&error)), None)),
            }
        })))
    }
}
