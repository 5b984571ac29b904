//! The task that owns one search index. A scan builds it, and rounds over the change rows advance it.
//!
//! A node may have thousands of these tasks, so whatever takes much memory needs one of its few [`WriterPermit`]s: holding a large
//! batch, and writing files. A small batch needs none, so a search in a small index does not wait behind the builds of others.

use std::{
    collections::VecDeque,
    io,
    sync::{Arc, Weak},
    time::Duration,
};

use kotoba_consensus::raft::{GroupMap, Index};
use kotoba_graph::mvcc::{ChangeQuery, Entities, Filter, Found, ReadOp};
use kotoba_isolation::{
    Environment,
    access::search::IndexContents,
    reader::{Blocks, PartitionRead, View, partition_of},
    values,
};
use kotoba_query::{
    EntityKind, SearchIndex,
    search::{ChangeLog, EntityKey},
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::errors,
};
use kotoba_search::{self as search, BUFFER_BYTES_MAX, IndexDirectory, IndexWriter, MergePermit, MergeState};
use kotoba_txn::Timestamp;
use tokio::{
    sync::oneshot::{self, error::TryRecvError},
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use super::{
    LocalIndex, Status,
    resources::{Charge, Footprint, WriterPermit},
};
use crate::manager::TransactionManager;

/// How often an index follows writes while no search asks, and how long changes wait for a commit.
const REFRESH: Duration = Duration::from_secs(1);
/// From this many changed entities on, a commit is not delayed, because each search must read them from the store until then.
const UNCOMMITTED_MAX: usize = 128;
/// The pause after a failed read, and the first after a failure of the index itself, which doubles.
const RETRY: Duration = Duration::from_millis(100);
const REBUILD: Duration = Duration::from_secs(15);
/// The least time between two saves, and how many times as long as the last one took.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);
const SAVE_PAUSE_FACTOR: u32 = 50;
/// Entities in a page, and pages that are read at a time.
const PAGE_ROWS: u32 = 256;
const PAGES_MAX: usize = 8;
/// The largest batch that needs no permit, and that an index in memory takes in without going to another thread.
const SMALL_BATCH_BYTES: usize = 64 << 10;
/// The memory of an empty index, with its task.
const INDEX_BYTES: usize = 32 << 10;
/// How often a long build reports its progress.
const REPORT: Duration = Duration::from_secs(10);

/// Why the indexer has to pause.
enum Interruption {
    /// The round goes on later.
    Unavailable(ClusterError),
    /// The index and its files are given up.
    Broken(String),
    /// The index does not fit in memory.
    TooLarge(String),
}

impl From<ClusterError> for Interruption {
    fn from(error: ClusterError) -> Self {
        if errors::is_transient(&error) { Self::Unavailable(error) } else { Self::Broken(error.to_string()) }
    }
}

/// The reads that bring the index to a timestamp. They are repeated until they succeed, so no round is abandoned.
struct Round {
    timestamp: Timestamp,
    admitted: GroupMap<Index>,
    requests: VecDeque<PartitionRead>,
    /// The last batch was large, so the next one is read with a permit.
    is_bulk: bool,
}

struct Indexer {
    index: Arc<SearchIndex>,
    local: Arc<LocalIndex>,
    directory: Option<IndexDirectory>,
    /// Builds in a row that failed.
    failures: u32,
    /// The node's count of versions at the index's last background refresh.
    followed_versions: u64,
    saving: Option<JoinHandle<Duration>>,
    next_save: Instant,
    next_report: Instant,
    progress: Progress,
}

/// The state that is discarded after a failure.
#[derive(Default)]
struct Progress {
    /// `None` before it is opened, and while another thread has it.
    writer: Option<Box<dyn IndexWriter>>,
    /// The timestamp of the last complete round.
    through: Option<Timestamp>,
    round: Option<Round>,
    /// Entities that have changed in the index since its last commit, and when the first one did.
    uncommitted: usize,
    uncommitted_since: Option<Instant>,
    /// A restart would have to read change rows again.
    is_unsaved: bool,
    entities_read: usize,
    charge: Option<Charge>,
}

pub(super) async fn run(
    manager: Weak<TransactionManager>,
    index: SearchIndex,
    local: Arc<LocalIndex>,
    directory: Option<IndexDirectory>,
    mut stop: oneshot::Receiver<()>,
) {
    let (mut demand, now) = (local.demand.subscribe(), Instant::now());
    let mut indexer = Indexer {
        index: Arc::new(index),
        local,
        directory,
        failures: 0,
        followed_versions: 0,
        saving: None,
        next_save: now,
        next_report: now + REPORT,
        progress: Progress::default(),
    };
    let mut refreshed = now;
    while stop.try_recv() == Err(TryRecvError::Empty) {
        let Some(manager) = manager.upgrade() else { return };
        let (wanted, is_refresh) = (*demand.borrow_and_update(), refreshed.elapsed() >= REFRESH);
        if is_refresh {
            refreshed = Instant::now();
        }
        // A stopped node must not be kept alive by retries.
        let stepped = tokio::select! {
            biased;
            stepped = Box::pin(indexer.step(&manager, wanted, is_refresh)) => stepped,
            () = manager.router.handle.commands.closed() => return,
        };
        let pause = match stepped {
            Ok(true) => continue,
            Ok(false) => None,
            Err(interruption) => Some(indexer.interrupt(&manager, interruption).await),
        };
        drop(manager);
        let waiting = async {
            match pause {
                Some(pause) => sleep(pause).await,
                None => drop(timeout(REFRESH, demand.changed()).await),
            }
        };
        tokio::select! {
            biased;
            _ = &mut stop => break,
            () = waiting => {}
        }
    }
    if let Some(manager) = manager.upgrade() {
        indexer.close(&manager).await;
    }
}

impl Indexer {
    /// Does a bounded piece of work. Returns whether there is more.
    async fn step(
        &mut self,
        manager: &Arc<TransactionManager>,
        wanted: Timestamp,
        is_refresh: bool,
    ) -> Result<bool, Interruption> {
        if self.progress.writer.is_none() {
            self.open(manager).await?;
        }
        self.merge(manager).await?;
        self.charge(manager)?;
        if self.progress.round.is_none()
            && let Some(timestamp) = self.next_timestamp(manager, wanted, is_refresh).await?
        {
            self.begin_round(manager, timestamp).await?;
        }
        if self.progress.round.is_some() {
            self.advance_round(manager).await?;
        }
        self.report();
        if self.progress.round.is_some() {
            return Ok(true);
        }
        let is_linking = self.link(manager).await?;
        let uncommitted_since = self.progress.uncommitted_since;
        // While the writers are busy, a few changes wait until they are many.
        if uncommitted_since.is_some_and(|since| since.elapsed() >= REFRESH)
            && let Some(_permit) = manager.search.writers.try_acquire()
        {
            self.commit(manager, None).await?;
        }
        self.save(manager).await?;
        Ok(is_linking)
    }

    /// Opens the index's files, or deletes them if they cannot be used.
    async fn open(&mut self, manager: &TransactionManager) -> Result<(), Interruption> {
        self.set_status(|status| (status.busy_since, status.is_unavailable) = (Some(Instant::now()), false));
        let mut is_retry = false;
        let (writer, checkpoint) = loop {
            let (index, directory) = (Arc::clone(&self.index), self.directory.clone());
            let open = move || {
                directory.iter().filter(|_| is_retry).try_for_each(IndexDirectory::remove)?;
                search::open(&index, directory)
            };
            match manager.step(true, open).await.unwrap_or_else(|panic| Err(io::Error::other(panic))) {
                Ok(opened) => break opened,
                // A node that has just stopped in this process has not closed them yet.
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
                    return Err(Interruption::Unavailable(ClusterError::NoLeader));
                }
                Err(error) if is_retry => return Err(Interruption::Broken(error.to_string())),
                Err(error) => {
                    tracing::warn!("search index {} is built again: {error}", self.index.name);
                }
            }
            is_retry = true;
        };
        (self.progress.writer, self.progress.through) = (Some(writer), checkpoint.map(Timestamp));
        self.charge(manager)?;
        if checkpoint.is_none() {
            manager.router.handle.shared.metrics.search.builds.inc();
            return Ok(());
        }
        // Nothing has changed, so this writes no file.
        self.commit(manager, None).await
    }

    async fn next_timestamp(
        &mut self,
        manager: &TransactionManager,
        wanted: Timestamp,
        is_refresh: bool,
    ) -> Result<Option<Timestamp>, ClusterError> {
        let through = self.progress.through;
        // A build must not begin at a snapshot that has expired, or that a lagging replica serves with erased data.
        let retention = manager.retention()?;
        if wanted > through.unwrap_or(retention.horizon().max(retention.erased)) {
            return Ok(Some(wanted));
        }
        let versions = manager.router.reads.versions_written();
        if through.is_some() && (!is_refresh || versions == self.followed_versions) {
            return Ok(None);
        }
        // A search that needs no leader must not wait behind this for long.
        let timestamp = match manager.timestamps.allocate_timestamp(Instant::now() + REFRESH / 4).await {
            Err(_) if through.is_some() => return Ok(None),
            timestamp => timestamp?,
        };
        self.followed_versions = versions;
        Ok(Some(timestamp).filter(|timestamp| Some(*timestamp) > through))
    }

    async fn begin_round(
        &mut self,
        manager: &TransactionManager,
        timestamp: Timestamp,
    ) -> Result<(), ClusterError> {
        self.set_status(|status| _ = status.busy_since.get_or_insert_with(Instant::now));
        let (since, labels) = (self.progress.through, self.index.labels.iter().map(ToString::to_string));
        let admission = manager.closing.admit_any_round(timestamp, since.unwrap_or_default()).await;
        let op = Arc::new(match (since, self.index.entity) {
            (Some(since), EntityKind::Node) => {
                ReadOp::Changes(ChangeQuery { since, entities: Entities::Nodes })
            }
            (Some(since), EntityKind::Relationship) => {
                ReadOp::Changes(ChangeQuery { since, entities: Entities::Edges })
            }
            (None, EntityKind::Node) => ReadOp::NodesLike(
                labels.map(|label| Filter { labels: vec![label], equal: Vec::new() }).collect(),
            ),
            (None, EntityKind::Relationship) => ReadOp::EdgesLike(labels.collect()),
        });
        let partitions: Vec<_> = match since {
            Some(_) => admission.changed.into_iter().map(partition_of).collect::<Result<_, _>>()?,
            None => manager.router.partitions().collect(),
        };
        let request = |partition| PartitionRead {
            limit: bound!(PAGE_ROWS, 2),
            ..PartitionRead::new(partition, Arc::clone(&op))
        };
        let requests = partitions.into_iter().map(request).collect();
        self.progress.round =
            Some(Round { timestamp, admitted: admission.admitted, requests, is_bulk: false });
        Ok(())
    }

    /// Reads and applies some pages, and publishes the round after its last one.
    async fn advance_round(&mut self, manager: &Arc<TransactionManager>) -> Result<(), Interruption> {
        // Indexes that were created just below the quota must not multiply the database's size.
        if self.progress.through.is_none() {
            manager.database().check_quota(|| false)?;
        }
        let (writers, commits_to_disk) = (&manager.search.writers, self.writer().commits_to_disk());
        let Round { timestamp, admitted, requests, is_bulk } =
            self.progress.round.as_mut().expect("a round is under way");
        // After a failed read the next one has no permit, so a database without a leader holds up no other.
        let mut permit = if std::mem::take(is_bulk) { Some(writers.acquire().await) } else { None };
        let (timestamp, batch) = (*timestamp, Vec::from_iter(requests.iter().take(PAGES_MAX).cloned()));
        let view = View { supervisor: &*manager.internal_activity(), timestamp, committing: None, admitted };
        let responses =
            manager.read(&batch, view, Blocks::Wanted).await.map_err(|error| match error.code() {
                ErrorCode::Expired => Interruption::Broken(error.what()),
                _ => Interruption::Unavailable(error),
            })?;
        let size = |found: &Found| size_of::<Found>() + found.block.len();
        *is_bulk = responses.iter().flat_map(|response| &response.found).map(size).sum::<usize>()
            > SMALL_BATCH_BYTES;
        let is_large = *is_bulk || commits_to_disk;
        if *is_bulk {
            permit = permit.or_else(|| writers.try_acquire());
            // The batch is read again, rather than kept in memory while it waits.
            if permit.is_none() {
                return Ok(());
            }
        }
        let mut found = Vec::new();
        for response in responses {
            let request = requests.pop_front().expect("each response has its request");
            if response.resume.as_deref() == Some(ChangeQuery::EXPIRED) {
                return Err(Interruption::Broken("the change rows do not reach back to it".to_owned()));
            }
            requests.extend(response.resume.map(|resume| PartitionRead { after: Some(resume), ..request }));
            found.extend(response.found);
        }
        let is_complete = requests.is_empty();
        self.set_status(|status| status.is_unavailable = false);
        if !found.is_empty() {
            self.apply(manager, found, is_large).await?;
        }
        // A small batch must not fill the buffer: the flush that follows would have no permit.
        let buffer_max = match manager.search.resources.is_short_of_memory() {
            true => SMALL_BATCH_BYTES,
            false => BUFFER_BYTES_MAX / 4 * 3,
        };
        let is_buffer_full = self.writer().buffered_bytes() > buffer_max;
        if !is_complete {
            if is_buffer_full {
                let _permit = self.permit_to_write(manager, permit).await;
                self.with_writer(manager, true, |writer| writer.flush()).await?;
            }
            return Ok(());
        }
        let is_first = self.progress.through.replace(timestamp).is_none();
        self.progress.round = None;
        let uncommitted = self.progress.uncommitted;
        let is_due = !commits_to_disk || uncommitted >= UNCOMMITTED_MAX || is_buffer_full;
        if is_first || uncommitted > 0 && is_due {
            self.failures = 0;
            let _permit = self.permit_to_write(manager, permit).await;
            return self.commit(manager, Some(timestamp)).await;
        }
        let mut is_served = true;
        self.publish(|contents| {
            contents.log.end_round(timestamp);
            if uncommitted == 0 {
                contents.timestamp = timestamp;
            }
            is_served = contents.log.reaches(contents.timestamp);
        });
        // After a large round the log may not reach back to the last commit.
        if is_served {
            return Ok(());
        }
        let _permit = self.permit_to_write(manager, permit).await;
        self.commit(manager, None).await
    }

    /// The permit that is held already, or a new one if a commit writes files.
    async fn permit_to_write(
        &self,
        manager: &TransactionManager,
        held: Option<WriterPermit>,
    ) -> Option<WriterPermit> {
        if held.is_some() || !self.writer().commits_to_disk() {
            return held;
        }
        Some(manager.search.writers.acquire().await)
    }

    async fn apply(
        &mut self,
        manager: &TransactionManager,
        found: Vec<Found>,
        is_large: bool,
    ) -> Result<(), Interruption> {
        let index = Arc::clone(&self.index);
        (self.progress.entities_read, self.progress.is_unsaved) =
            (self.progress.entities_read + found.len(), true);
        let put_all = move |writer: &mut dyn IndexWriter| {
            found
                .iter()
                .filter_map(|found| put(writer, &index, found).transpose())
                .collect::<io::Result<Vec<_>>>()
        };
        let changes = self.with_writer(manager, is_large, put_all).await?;
        self.add_uncommitted(changes.iter().filter(|(_, is_reindexed)| *is_reindexed).count());
        self.set_status(|status| {
            if let Some(IndexContents { log, .. }) = &mut status.contents {
                changes.into_iter().for_each(|(key, is_reindexed)| log.record(key, is_reindexed));
            }
        });
        self.charge(manager)
    }

    fn add_uncommitted(&mut self, entities: usize) {
        self.progress.uncommitted += entities;
        if entities > 0 {
            self.progress.uncommitted_since.get_or_insert_with(Instant::now);
        }
    }

    /// Publishes a reader of the last complete round, together with the end of that round if it is given.
    async fn commit(
        &mut self,
        manager: &TransactionManager,
        ended: Option<Timestamp>,
    ) -> Result<(), Interruption> {
        let (timestamp, is_large) =
            (self.progress.through.unwrap_or_default(), self.writer().commits_to_disk());
        let reader = self.with_writer(manager, is_large, move |writer| writer.commit(timestamp.0)).await?;
        (self.progress.uncommitted, self.progress.uncommitted_since) = (0, None);
        self.progress.is_unsaved &= !is_large;
        let is_linking = self.writer().unlinked() > 0;
        let file_bytes = Some(self.writer().file_bytes());
        self.local.status.send_modify(|status| {
            let mut log = status.contents.take().map_or_else(|| ChangeLog::new(timestamp), |old| old.log);
            ended.into_iter().for_each(|ended| log.end_round(ended));
            let contents = Some(IndexContents { reader, timestamp, log });
            *status = Status { contents, busy_since: None, is_unavailable: false, is_linking, file_bytes };
        });
        Ok(())
    }

    fn publish(&self, change: impl FnOnce(&mut IndexContents)) {
        self.local.status.send_modify(|status| {
            status.busy_since = None;
            if let Some(contents) = &mut status.contents {
                change(contents);
            }
        });
    }

    /// Adds a few vectors to the HNSW graph. Returns whether more can follow at once.
    async fn link(&mut self, manager: &TransactionManager) -> Result<bool, Interruption> {
        if self.writer().unlinked() == 0 || self.saving.as_ref().is_some_and(|job| !job.is_finished()) {
            return Ok(false);
        }
        self.with_writer(manager, true, |writer| writer.link()).await?;
        self.progress.is_unsaved = true;
        self.commit(manager, None).await.map(|()| true)
    }

    /// Ends a background merge, or begins one if the node has a permit for it.
    async fn merge(&mut self, manager: &TransactionManager) -> Result<(), Interruption> {
        if self.writer().merge_state() == MergeState::Running {
            self.with_writer(manager, true, |writer| writer.poll_merge()).await?;
        }
        if self.writer().merge_state() == MergeState::Due
            && let Some(permit) = manager.search.resources.try_merge()
        {
            self.with_writer(manager, true, |writer| writer.begin_merge(permit)).await?;
        }
        Ok(())
    }

    /// Begins to save the index, if that is due.
    async fn save(&mut self, manager: &TransactionManager) -> Result<(), Interruption> {
        if let Some(job) = self.saving.take_if(|job| job.is_finished()) {
            self.next_save += job.await.unwrap_or_default() * SAVE_PAUSE_FACTOR;
        }
        let Progress { through: Some(through), is_unsaved: true, uncommitted: 0, .. } = self.progress else {
            return Ok(());
        };
        if self.directory.is_none() || self.saving.is_some() || Instant::now() < self.next_save {
            return Ok(());
        }
        // A save is either a commit, or a job that may take as long as a merge.
        let permit = match self.writer().commits_to_disk() {
            true => manager.search.writers.try_acquire().map(|permit| -> MergePermit { Box::new(permit) }),
            false => manager.search.resources.try_merge(),
        };
        let Some(permit) = permit else { return Ok(()) };
        (self.progress.is_unsaved, self.next_save) = (false, Instant::now() + SAVE_INTERVAL);
        let job = self.with_writer(manager, true, move |writer| writer.save(through.0)).await?;
        let (scheduler, name) = (Arc::clone(&manager.scheduler), Arc::clone(&self.index.name));
        self.saving = job.map(|job| {
            kotoba_runtime::spawn(async move {
                let (began, _permit) = (Instant::now(), permit);
                if let Err(error) =
                    scheduler.blocking(job).await.unwrap_or_else(|panic| Err(io::Error::other(panic)))
                {
                    tracing::warn!(
                        "search index {name} could not be saved, so a restart has more to index: {error}"
                    );
                }
                began.elapsed()
            })
        });
        Ok(())
    }

    /// Reports the index's memory to the node, and the size of its files to the quota.
    fn charge(&mut self, manager: &TransactionManager) -> Result<(), Interruption> {
        let (resources, writer) = (&manager.search.resources, self.writer());
        let mut footprint = Footprint { bytes: INDEX_BYTES + writer.bytes(), segments: writer.segments() };
        let (file_bytes, is_short) = (writer.file_bytes(), resources.is_short_of_memory());
        self.set_status(|status| {
            status.file_bytes = Some(file_bytes);
            if let Some(IndexContents { log, timestamp, .. }) = &mut status.contents {
                if is_short {
                    log.shrink(*timestamp);
                }
                footprint.bytes += log.bytes();
            }
        });
        let charge = self.progress.charge.get_or_insert_with(|| resources.new_charge(manager.database().id));
        charge.set(footprint).map_err(Interruption::TooLarge)
    }

    fn report(&mut self) {
        let (now, unlinked) = (Instant::now(), self.writer().unlinked());
        let busy_since = self.local.status.borrow().busy_since;
        if now < self.next_report {
            return;
        }
        self.next_report = now + REPORT;
        if busy_since.is_some_and(|since| now - since >= REPORT / 2) {
            let count = self.progress.entities_read;
            tracing::info!("search index {} has read {count} entities so far", self.index.name);
        } else if unlinked > PAGE_ROWS as usize {
            tracing::info!("search index {} has {unlinked} vectors left to link", self.index.name);
        }
    }

    /// Returns the pause before the next step.
    async fn interrupt(&mut self, manager: &TransactionManager, interruption: Interruption) -> Duration {
        self.local.status.send_modify(|status| status.is_unavailable = true);
        let name = Arc::clone(&self.index.name);
        let directory = match interruption {
            Interruption::Unavailable(error) => {
                tracing::debug!(%error, "search index {name} could not be advanced");
                return RETRY;
            }
            Interruption::Broken(why) => {
                tracing::warn!(
                    "search index {name} will be built again, and searches scan until then: {why}"
                );
                self.set_status(|status| status.file_bytes = Some(0));
                self.directory.clone()
            }
            Interruption::TooLarge(why) => {
                tracing::warn!("searches scan, since index {name} needs {why}");
                self.failures += 4;
                None
            }
        };
        self.close(manager).await;
        // Files that stay are checked when they are opened.
        drop(manager.step(true, move || directory.map(|directory| directory.remove())).await);
        self.failures += 1;
        if self.failures == 1 { RETRY } else { REBUILD * (1 << (self.failures - 2).min(8)) }
    }

    /// Frees the index, and waits until nothing writes its files.
    async fn close(&mut self, manager: &TransactionManager) {
        self.local.status.send_modify(|status| {
            let file_bytes = status.file_bytes.or(Some(0));
            *status = Status { is_unavailable: true, file_bytes, ..Status::default() };
        });
        if let Some(job) = self.saving.take() {
            drop(job.await);
        }
        let progress = std::mem::take(&mut self.progress);
        drop(manager.step(true, move || drop(progress)).await);
    }

    /// Changes the status in a way that no search has to be woken for.
    fn set_status(&self, change: impl FnOnce(&mut Status)) {
        self.local.status.send_if_modified(|status| {
            change(status);
            false
        });
    }

    fn writer(&self) -> &dyn IndexWriter {
        self.progress.writer.as_deref().expect("a step has opened the index")
    }

    /// Works on the index, on another thread if the step is large.
    async fn with_writer<T: Send + 'static>(
        &mut self,
        manager: &TransactionManager,
        is_large: bool,
        step: impl FnOnce(&mut dyn IndexWriter) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Interruption> {
        let mut writer = self.progress.writer.take().expect("a step has opened the index");
        let stepped = manager.step(is_large, move || (step(&mut *writer), writer)).await;
        let (result, writer) = stepped.map_err(|panic| Interruption::Broken(panic.to_string()))?;
        self.progress.writer = Some(writer);
        result.map_err(|error| Interruption::Broken(error.to_string()))
    }
}

/// Indexes a version. Returns its key and whether its entry has changed, unless no version of it concerns the index.
fn put(
    writer: &mut dyn IndexWriter,
    index: &SearchIndex,
    found: &Found,
) -> io::Result<Option<(EntityKey, bool)>> {
    let key =
        EntityKey { id: found.identity, source: found.edge.as_ref().map_or([0; 32], |edge| edge.source) };
    if found.edge.as_ref().is_some_and(|edge| index.labels.iter().all(|kind| **kind != edge.label)) {
        return Ok(None);
    }
    let properties = values::indexed_properties(found, index).map_err(io::Error::other)?;
    if properties.is_none() && found.version == found.identity && !found.deleted {
        return Ok(None);
    }
    Ok(Some((key, writer.put(key, &properties.unwrap_or_default())?)))
}
