//! Archives a database's last changes before a node stops, the database is purged, or an erasure returns.
//!
//! Any number of archivers may work at once, so the node that needs the flush runs one itself, whether or not it leads.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::{StreamExt as _, stream};
use kotoba_archive::Archiver;
use kotoba_consensus::raft::GroupId;
use kotoba_placement::database::{DatabaseId, SealEpoch};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{ArchiveService, IDLE_AFTER, source::source_of, status::JobProgress};
use crate::{
    Databases,
    manager::{TransactionManager, unless_stopped},
    supervision::drain::stopping,
};

/// Databases that a stopping node archives at once.
const CONCURRENT_FLUSHES: usize = 16;
const ATTEMPTS: u32 = 3;
const PAUSE: Duration = Duration::from_millis(100);
/// How long a purge waits for its flush, which goes on after that.
const PURGE_WAIT: Duration = Duration::from_secs(15);

/// A flush of a database that is dropped at an epoch, and its outcome.
pub(super) type Flush = (SealEpoch, watch::Receiver<Option<Result<(), ClusterError>>>);

impl Databases {
    /// Archives everything that was acknowledged before the call. Returns within `limit`, and warns about any unfinished database.
    pub async fn flush_archive(self: &Arc<Self>, limit: Duration) {
        let Some(service) = self.archive.get().filter(|_| self.default.router.handle.shared.is_migrated())
        else {
            return;
        };
        let mut homes = self.archived();
        homes.retain(|home| service.may_have_changes(home));
        let mut left = BTreeSet::from_iter(homes.iter().map(|home| home.database().id));
        let flush = |home: Arc<TransactionManager>| async move {
            let flushed = tokio::select! {
                biased;
                error = until_quorum_is_lost(&home) => Err(error),
                flushed = service.flush(&home) => flushed,
            };
            (home.database().id, flushed)
        };
        let flushes = Vec::from_iter(homes.into_iter().map(flush));
        let (mut flushes, mut cause) = (stream::iter(flushes).buffer_unordered(CONCURRENT_FLUSHES), None);
        let flushing = async {
            while let Some((id, flushed)) = flushes.next().await {
                match flushed {
                    Ok(()) => _ = left.remove(&id),
                    Err(error) => cause = Some(error.what()),
                }
            }
        };
        _ = timeout(limit, flushing).await;
        let directory = self.default.router.handle.shared.directory();
        left.retain(|id| !directory.is_purged(*id));
        if let Some(first) = left.first() {
            tracing::warn!(
                "the archive may lack the last changes of {} databases, {} among them, until the cluster runs again: {}",
                left.len(),
                directory.name(*first),
                cause.unwrap_or_else(|| format!("they were not archived within {limit:.0?}"))
            );
        }
    }

    /// Archives a database's erasures, so that no restore returns their data. Returns whether that has succeeded within `limit`.
    pub(crate) async fn archive_erasures(&self, home: &Arc<TransactionManager>, limit: Duration) -> bool {
        let Some(service) = self.archive.get().filter(|_| home.handle().has_erasure_log()) else {
            return true;
        };
        matches!(timeout(limit, Box::pin(service.flush(home))).await, Ok(Ok(())))
    }

    /// The longest time for which the archive keeps data that is deleted now. `None`: there is no archive. `Some(None)`: nothing expires.
    pub(crate) fn archive_period(&self) -> Option<Option<Duration>> {
        let config = &self.archive.get()?.config;
        // Two intervals: the next full backup must pass the cutoff, and the expiry that notices it runs after a later one.
        Some(config.keep.map(|keep| keep.saturating_add(config.full_interval.saturating_mul(2))))
    }

    /// Archives a dropped database to its end. It may be purged only after this has succeeded.
    pub(crate) async fn archive_dropped(self: &Arc<Self>, id: DatabaseId) -> Result<(), ClusterError> {
        let directory = self.default.router.handle.shared.directory();
        let (Some(service), Some(database), Some(home)) =
            (self.archive.get(), directory.get(id), self.get(id.home()))
        else {
            return Ok(());
        };
        let mut outcome = service.flush_in_background(home, database.epoch);
        let ended = timeout(PURGE_WAIT, outcome.wait_for(Option::is_some)).await;
        let flushed = ended.ok().and_then(|ended| ended.ok()?.clone()).unwrap_or_else(|| {
            Err(ClusterError::new(ErrorCode::Busy, "the database's last changes are still being archived"))
        });
        // Another node may have been faster.
        if self.default.router.handle.shared.directory().is_purged(id) { Ok(()) } else { flushed }
    }

    /// Like `archive_dropped`, for `PURGE DATABASE`, which must also be able to remove a database that has lost its quorum.
    pub(crate) async fn archive_dropped_if_readable(
        self: &Arc<Self>,
        id: DatabaseId,
    ) -> Result<(), ClusterError> {
        match self.archive_dropped(id).await {
            Err(error) if matches!(error.code(), ErrorCode::File | ErrorCode::Busy) => {
                Err(ClusterError::new(
                    error.code(),
                    format!(
                        "the database is not purged, because the archive lacks its end: {}",
                        error.what()
                    ),
                ))
            }
            Err(error) => {
                tracing::warn!(
                    "database {id} is purged, and its last changes may not be archived: {}",
                    error.what()
                );
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }
}

impl ArchiveService {
    /// Whether a database may have changes that its own archiver has not read yet.
    fn may_have_changes(&self, home: &TransactionManager) -> bool {
        let (database, state) = (home.database(), self.state());
        let is_quiet = state.appends.get(&database.id).is_some_and(|(epoch, since)| {
            *epoch == database.append_epoch.load(Relaxed)
                && since.elapsed() > IDLE_AFTER + self.config.interval
        });
        !is_quiet || database.is_active() || state.jobs.get(&database.id).is_some_and(JobProgress::is_behind)
    }

    /// A full backup may outlast its caller, and the next caller waits for the same one.
    fn flush_in_background(
        self: &Arc<Self>,
        home: Arc<TransactionManager>,
        epoch: SealEpoch,
    ) -> watch::Receiver<Option<Result<(), ClusterError>>> {
        let (id, flushes) = (home.database().id, &mut self.state().flushes);
        if let Some((_, outcome)) = flushes.get(&id).filter(|(own, _)| *own == epoch) {
            return outcome.clone();
        }
        let (service, (done, outcome)) = (Arc::clone(self), watch::channel(None));
        flushes.insert(id, (epoch, outcome.clone()));
        kotoba_runtime::spawn(async move {
            let flushed = service.flush(&home).await;
            service.state().flushes.retain(|other, (own, _)| (*other, *own) != (id, epoch));
            done.send_replace(Some(flushed));
        });
        outcome
    }

    async fn flush(&self, home: &Arc<TransactionManager>) -> Result<(), ClusterError> {
        let mut attempts = 1;
        loop {
            match unless_stopped(home, self.attempt_flush(home)).await.ok_or_else(stopping)? {
                Err(_) if attempts < ATTEMPTS => attempts += 1,
                flushed => return flushed,
            }
            sleep(PAUSE).await;
        }
    }

    async fn attempt_flush(&self, home: &Arc<TransactionManager>) -> Result<(), ClusterError> {
        let database = home.database();
        let archiver = Archiver::resume(self.folder(home), database.name.to_string()).await?;
        let source = source_of(home).await?;
        let bytes = archiver.flush(&source, &|loss| self.report_loss(database, loss)).await?;
        self.written_bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }
}

/// Returns when the quorum is lost: the last nodes of a stopping cluster cannot read, and should not wait.
async fn until_quorum_is_lost(home: &Arc<TransactionManager>) -> ClusterError {
    loop {
        let router = Arc::clone(&home.current().router);
        let has_quorum = router.routing.meta().map.group(GroupId::META).is_some_and(|control| {
            let is_up = |peer| peer == router.peer() || router.peers.is_connected(peer);
            2 * control.replicas.iter().filter(|place| is_up(place.peer)).count() > control.replicas.len()
        });
        if !has_quorum {
            return ClusterError::Unavailable("a majority of the nodes has stopped".into());
        }
        sleep(PAUSE).await;
    }
}
