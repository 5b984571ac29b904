//! Streams a partition's snapshot for a backup.

use futures_util::stream;
use kotoba_consensus::raft::ReadMode;
use kotoba_db_cluster_proto::v1;
use kotoba_node::{
    handle::{ReadUntil, of_request},
    reads::remote,
    state::local::Frames,
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::{backup, errors},
};
use tonic::Request;

use super::{ResponseStream, Services};

impl Services {
    pub(super) async fn do_begin_backup(
        &self,
        request: Request<v1::BeginBackupRequest>,
    ) -> Result<v1::BeginBackupResponse, ClusterError> {
        let serving = self.serving()?;
        backup::check_client(&request, serving.router.handle.shared.level())?;
        serving.transactions.begin_backup().await
    }

    /// Streams a point-in-time snapshot that includes every write acknowledged before the call.
    pub(super) async fn do_backup_partition(
        &self,
        request: Request<v1::BackupPartitionRequest>,
    ) -> Result<ResponseStream<v1::BackupPart>, ClusterError> {
        let services = self.unpaused().await?;
        let router = &services.serving()?.router;
        services.check_partition_count(request.metadata())?;
        let partition = router.checked_partition(request.get_ref().partition)?;
        backup::check_client(&request, router.handle.shared.level())?;
        if let Some(fault) = router.routing.fault(partition.group()) {
            return Err(fault);
        }
        if !router.routing.is_here(partition.group()) {
            let what = format!("this node has no replica of partition {}", partition.0);
            return Err(ClusterError::new(ErrorCode::NotFound, what));
        }
        let read = router.handle.read(partition.group(), ReadMode::Index, ReadUntil::Applied);
        read.await.map_err(|error| of_request(error, partition))?;

        if router.handle.seal(partition.group()).refuses_latest() {
            return Err(ClusterError::Unavailable("the database is being repartitioned or dropped".into()));
        }
        let other = (kotoba_base::mutant!(BackupReadsWrongDatabase)
            && router.handle.database.id.is_default())
        .then(|| self.others().values().last().cloned())
        .flatten();
        let reads = &other.as_ref().map_or(router, |other| &other.router).reads;
        parts(reads.snapshot(partition)?).await
    }
}

/// Reads the first frame before it responds, because `backup` shows an error's code only if the error precedes the stream.
pub(super) async fn parts(frames: Frames) -> Result<ResponseStream<v1::BackupPart>, ClusterError> {
    let next = |mut frames: Frames| remote::blocking(move || Ok((frames.next().transpose()?, frames)));
    let (first, rest) = next(frames).await?;
    let frames: Frames = Box::new(first.map(Ok).into_iter().chain(rest));
    Ok(Box::pin(stream::try_unfold(frames, move |frames| async move {
        let (data, frames) = next(frames).await.map_err(|error| errors::status(&error))?;
        Ok(data.map(|data| (v1::BackupPart { data }, frames)))
    })))
}
