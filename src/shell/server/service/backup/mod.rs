//! Streams a partition's snapshot for a backup.

mod negotiation;

use std::sync::{Mutex, MutexGuard};

use futures_util::stream;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::ReadMode;
use kotoba_db_cluster_proto::v1;
use kotoba_isolation::constraints::catalogue::Catalogue;
use kotoba_node::{
    handle::{ReadUntil, of_request},
    reads::remote,
    state::local::{BackupFormat, Frames},
};
use kotoba_placement::{PeerIdExt as _, Register};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::connection_state,
    wire::{backup, errors},
};
use tokio::time::Instant;
use tonic::Request;

use self::negotiation::Negotiation;
use super::{ResponseStream, Services};

impl Services {
    pub(super) async fn do_begin_backup(
        &self,
        request: Request<v1::BeginBackupRequest>,
    ) -> Result<v1::BeginBackupResponse, ClusterError> {
        lock(&connection_state(request.extensions())).has_begun = true;
        let readable = backup::stated_level(&request)?.unwrap_or(FeatureLevel::RELEASE_0_2);
        self.serving()?.transactions.begin_backup(readable).await
    }

    /// Streams a point-in-time snapshot that includes every write acknowledged before the call.
    pub(super) async fn do_backup_partition(
        &self,
        request: Request<v1::BackupPartitionRequest>,
    ) -> Result<ResponseStream<v1::BackupPart>, ClusterError> {
        let router = &self.serving()?.router;
        self.check_partition_count(request.metadata())?;
        let partition = router.checked_partition(request.get_ref().partition)?;
        let stated = backup::stated_level(&request)?;
        if stated < Some(FeatureLevel::ASSIGNED_IDS)
            && router.handle.shared.level() >= FeatureLevel::ASSIGNED_IDS
        {
            return Err(backup::refusal("the cluster stores numeric ids", FeatureLevel::ASSIGNED_IDS));
        }
        if partition.0 == 0
            && stated < Some(FeatureLevel::COMMIT_IDS)
            && router.handle.shared.directory().iter().next().is_some()
        {
            tracing::warn!(
                "a backup has only the database {}; next: save each other one with `backup --database`",
                router.handle.database.name
            );
        }
        if let Some(fault) = router.routing.fault(partition.group()) {
            return Err(fault);
        }
        if !router.routing.is_here(partition.group()) {
            let what = format!("this node has no replica of partition {}", partition.0);
            return Err(ClusterError::new(ErrorCode::NotFound, what));
        }
        let read = router.handle.read(partition.group(), ReadMode::Index, ReadUntil::Applied);
        read.await.map_err(|error| of_request(error, partition))?;

        if router.handle.is_sealed(partition.group(), None) {
            return Err(ClusterError::Unavailable("the database is being repartitioned or dropped".into()));
        }
        let (database, began) = (&router.handle.database, Instant::now());
        let latest = router.reads.clock(partition)?.max(database.known());
        let negotiation = connection_state(request.extensions());
        let format = match stated {
            Some(FeatureLevel::FIRST) => BackupFormat::First { latest },
            Some(level) => BackupFormat::UpTo(level),
            None => lock(&negotiation).format(partition, began),
        };
        let is_first = matches!(format, BackupFormat::First { .. });
        if is_first && !Catalogue::decode(database.registers().get(Register::Catalogue))?.is_empty() {
            return Err(backup::refusal("the cluster has indexes or constraints", FeatureLevel::CATALOGUE));
        }
        let meta = router.routing.meta();
        let places = meta.map.partition(partition).into_iter().flat_map(|group| &group.replicas);
        let replicas = places.map(|place| u32::from(!place.peer.is_tie_breaker())).sum();
        let delivered = std::iter::from_fn(move || {
            if stated.is_none() && !is_first {
                lock(&negotiation).delivered(partition, replicas, latest, began..Instant::now());
            }
            None
        });
        let other = (kotoba_base::mutant!(BackupReadsWrongDatabase) && database.id.is_default())
            .then(|| self.others().values().last().cloned())
            .flatten();
        let reads = &other.as_ref().map_or(router, |other| &other.router).reads;
        parts(Box::new(reads.snapshot(partition, format)?.chain(delivered))).await
    }
}

/// Reads the first frame before it answers: released clients show an error's code only if it precedes the stream.
pub(super) async fn parts(frames: Frames) -> Result<ResponseStream<v1::BackupPart>, ClusterError> {
    let next = |mut frames: Frames| remote::blocking(move || Ok((frames.next().transpose()?, frames)));
    let (first, rest) = next(frames).await?;
    let frames: Frames = Box::new(first.map(Ok).into_iter().chain(rest));
    Ok(Box::pin(stream::try_unfold(frames, move |frames| async move {
        let (data, frames) = next(frames).await.map_err(|error| errors::status(&error))?;
        Ok(data.map(|data| (v1::BackupPart { data }, frames)))
    })))
}

fn lock(negotiation: &Mutex<Negotiation>) -> MutexGuard<'_, Negotiation> {
    negotiation.lock().expect("no holder of this lock panics")
}
