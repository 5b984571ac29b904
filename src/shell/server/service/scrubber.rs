//! Removes erased data from all files of this node, after each erasure in a database. Its file `erased` has the last one that is complete.

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use kotoba_consensus::raft::{GroupId, ReadMode};
use kotoba_coordinator::{Databases, SearchIndexes, TransactionManager, history::History};
use kotoba_node::{
    handle::{Command, ReadUntil, of_request},
    queue::Queue,
    routing::Router,
    state::graph_dir,
};
use kotoba_placement::{PartitionId, database::LayoutId};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::{fs, tasks};
use kotoba_txn::Timestamp;
use tokio::time::{Instant, sleep};

const MARKER: &str = "erased";
/// The pause between two steps, after a failure, and between two reports.
const PAUSE: Duration = Duration::from_millis(200);
const RETRY: Duration = Duration::from_secs(2);
const REPORT: Duration = Duration::from_secs(30);
/// How long a transaction may go on with a snapshot from before the erasure.
const GRACE: Duration = Duration::from_secs(5);

pub(super) struct Scrubber {
    pub(super) transactions: Arc<TransactionManager>,
    pub(super) queue: Queue,
    pub(super) data_dir: PathBuf,
    /// The store and the log serve one scrub request at a time. Holds the number of the latest request of any database.
    pub(super) turn: Arc<tokio::sync::Mutex<u64>>,
}

impl Scrubber {
    /// Never ends.
    pub(super) async fn run(self) {
        let database = self.transactions.database();
        let mut registers = database.registers.subscribe();
        loop {
            registers.mark_unchanged();
            let erased = self.transactions.retention().unwrap_or_default().erased;
            if erased.0 <= database.scrubbed.load(Ordering::Acquire) {
                registers.changed().await.expect("the sender is held here");
                continue;
            }
            match Box::pin(self.scrub(erased)).await {
                Ok(()) => database.scrubbed.store(erased.0, Ordering::Release),
                Err(error) => {
                    tracing::warn!("erased data is still in this node's files: {}", error.what());
                    sleep(RETRY).await;
                }
            }
        }
    }

    async fn scrub(&self, erased: Timestamp) -> Result<(), ClusterError> {
        let id = self.transactions.database().id;
        if self.with_files(move |data_dir| read_marker(&Databases::folder(data_dir, id.home()))).await?
            >= Some(erased)
        {
            return Ok(());
        }
        let (Router { handle, reads, .. }, began) = (&*self.transactions.router, Instant::now());
        let stopping = |error| of_request(error, PartitionId(0));
        Box::pin(self.transactions.databases()?.catch_up()).await?;
        // A copy never had the data that was erased in its source.
        if handle.shared.directory().get(id).is_some_and(|database| erased.0 <= database.inherited_until) {
            return Ok(());
        }
        self.wait_for_copies().await;
        while handle.request(Command::HasLeftovers).await.map_err(stopping)? {
            sleep(PAUSE).await;
        }
        self.catch_up().await?;
        let (mut reported, readers, listed) =
            (began, History::of(&self.transactions).projection_readers(), Instant::now());
        let mut turn = Some(self.turn.lock().await);
        turn.iter_mut().for_each(|request| **request += 1);
        loop {
            let (tables, log) = match turn.as_deref() {
                Some(&request) => (
                    reads.scrub(request, &|group| !self.is_of_other_database(group))?,
                    handle.request(|reply| Command::ScrubLog { request, reply }).await.map_err(stopping)?,
                ),
                None => (true, true),
            };
            turn.take_if(|_| tables && log);
            let parts = [
                ("tables", tables),
                ("log", log),
                ("queue", !id.is_default() || self.queue.scrub(erased.0).await?),
                (
                    "search indexes",
                    SearchIndexes::of(&self.transactions.current()).has_search_indexes_from(erased),
                ),
                ("open transactions", readers.have_ended(listed.elapsed() >= GRACE)),
            ];
            let left = Vec::from_iter(parts.iter().filter(|(_, is_done)| !is_done).map(|(name, _)| *name));
            if left.is_empty() && handle.request(Command::ScrubSnapshots).await.map_err(stopping)? {
                break;
            }
            if reported.elapsed() >= REPORT {
                reported = Instant::now();
                tracing::info!("erased data is still being removed from: {}", left.join(", "));
            }
            sleep(PAUSE).await;
        }
        self.with_files(move |data_dir| {
            let folder = Databases::folder(data_dir, id.home());
            if !id.is_default() {
                fs::create_private_dir(&folder)?;
            }
            graph_dir::remove_damaged(data_dir).and_then(|()| write_marker(&folder, erased))
        })
        .await?;
        tracing::info!("removed erased data from all files in {:.1?}", began.elapsed());
        Ok(())
    }

    /// Whether an erasure leaves a group's tables alone. The meta group has rows about every database.
    fn is_of_other_database(&self, group: GroupId) -> bool {
        let directory = self.transactions.router.handle.shared.directory();
        let owner = directory.owner(LayoutId::of(group));
        group != GroupId::META && owner != self.transactions.database().id && !directory.has_ended(group)
    }

    /// Waits until the running copies of the database have ended or begun again, and its former layouts are deleted.
    async fn wait_for_copies(&self) {
        let (shared, id) = (&self.transactions.router.handle.shared, self.transactions.database().id);
        let (before, mut changes) = (shared.directory(), shared.directory.subscribe());
        let readers = before.all().filter(|(own, database)| *own == id || database.parent == Some(id));
        for target in Vec::from_iter(readers.filter_map(|(_, database)| Some(database.copy.as_ref()?.target)))
        {
            drop(changes.wait_for(|directory| directory.copy_to(target).is_none()).await);
        }
        for (layout, _) in
            shared.directory().get(id).map(|database| database.retired.clone()).unwrap_or_default()
        {
            drop(changes.wait_for(|directory| directory.is_deleted(layout)).await);
        }
    }

    /// Waits until this node's replicas have applied the erasure.
    async fn catch_up(&self) -> Result<(), ClusterError> {
        let current = self.transactions.current();
        let Router { handle, routing, .. } = &*current.router;
        let partitions = (0..routing.meta().map.partition_count).map(PartitionId);
        let held = partitions.filter(|partition| routing.is_here(partition.group()));
        let reading = held.map(|partition| async move {
            let read = handle.read(partition.group(), ReadMode::Index, ReadUntil::Applied).await;
            read.map(drop).map_err(|error| of_request(error, partition))
        });
        futures_util::future::join_all(Vec::from_iter(reading)).await.into_iter().collect()
    }

    async fn with_files<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, ClusterError> {
        let data_dir = self.data_dir.clone();
        let done = tasks::blocking(move || work(&data_dir))
            .await
            .unwrap_or_else(|panic| Err(io::Error::other(panic.to_string())));
        done.map_err(|error| {
            ClusterError::new(ErrorCode::DiskFailed, format!("{}: {error}", self.data_dir.display()))
        })
    }
}

/// `None` if the file is missing or torn. The node then scrubs once more.
fn read_marker(data_dir: &Path) -> io::Result<Option<Timestamp>> {
    match fs::read(data_dir.join(MARKER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        bytes => Ok(String::from_utf8_lossy(&bytes?)
            .strip_suffix('\n')
            .and_then(|text| text.parse().ok())
            .map(Timestamp)),
    }
}

fn write_marker(data_dir: &Path, erased: Timestamp) -> io::Result<()> {
    fs::File::create(data_dir.join(MARKER))?.write_all(format!("{erased}\n").as_bytes())
}
