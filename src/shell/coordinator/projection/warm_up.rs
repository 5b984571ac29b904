//! After a restart, rebuilds the projections and indexes that the node had, while routing tables prefer other nodes.

use std::{
    collections::BTreeMap,
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use kotoba_consensus::raft::PeerId;
use kotoba_placement::database::DatabaseId;
use kotoba_query::{EntityKind, IndexKey};
use kotoba_runtime::{MutexExt as _, fs, tasks};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    Databases,
    manager::{TransactionManager, unless_stopped},
    read::remote::RemoteRequest,
};

/// In the data directory. It is only a hint, so it is not flushed, and one that cannot be read counts as empty.
const FILE: &str = "warm-up";
const SAVE_INTERVAL: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);
/// How long a node's notice that it warms up holds.
const LEASE: Duration = Duration::from_secs(1);
/// A database whose build has failed for this long is left cold. After the second limit all remaining ones are.
const FAILING_MAX: Duration = Duration::from_secs(15);
const WARM_UP_MAX: Duration = Duration::from_mins(10);

type SavedIndex = (EntityKind, Option<Arc<str>>, Vec<Arc<str>>);
/// The databases that have a projection.
type WorkingSet = Vec<(DatabaseId, Vec<SavedIndex>)>;

#[derive(Debug, Default)]
pub struct WarmUp {
    is_running: AtomicBool,
    /// When each other node last said that it warms up.
    notices: Mutex<BTreeMap<PeerId, Instant>>,
}

impl WarmUp {
    pub fn is_running(&self) -> bool {
        self.is_running.load(Relaxed)
    }

    pub fn is_running_at(&self, other: PeerId) -> bool {
        self.notices().get(&other).is_some_and(|at| at.elapsed() < LEASE)
    }

    pub(crate) fn on_notice(&self, from: PeerId) {
        let mut notices = self.notices();
        notices.retain(|_, at| at.elapsed() < LEASE);
        notices.insert(from, Instant::now());
    }

    fn notices(&self) -> MutexGuard<'_, BTreeMap<PeerId, Instant>> {
        self.notices.locked()
    }
}

impl Databases {
    /// Warms up, and from then on keeps the working set on disk.
    pub(crate) fn start_warm_up(self: &Arc<Self>, data_dir: &Path) {
        let (databases, path) = (Arc::clone(self), data_dir.join(FILE));
        let saved: WorkingSet =
            fs::read(&path).ok().and_then(|bytes| postcard::from_bytes(&bytes).ok()).unwrap_or_default();
        self.warm_up.is_running.store(!saved.is_empty(), Relaxed);
        kotoba_runtime::spawn(async move {
            unless_stopped(&databases.default, databases.keep_warm(path, saved)).await
        });
    }

    async fn keep_warm(self: &Arc<Self>, path: PathBuf, mut saved: WorkingSet) {
        if !saved.is_empty() {
            let began = Instant::now();
            tokio::select! {
                biased;
                _ = timeout(WARM_UP_MAX, self.rebuild(&saved)) => {}
                () = self.send_notices() => {}
            }
            self.warm_up.is_running.store(false, Relaxed);
            tracing::info!("the warm-up has ended after {:.1?}", began.elapsed());
        }
        loop {
            sleep(SAVE_INTERVAL).await;
            let current = self.working_set();
            // A node that stops may lose its projections first.
            if current != saved && !self.default.drain.is_refusing() {
                let (path, bytes) =
                    (path.clone(), postcard::to_vec(&current).expect("plain data always encodes"));
                if let Ok(io::Result::Ok(())) =
                    tasks::blocking(move || fs::File::create(path)?.write_all(&bytes)).await
                {
                    saved = current;
                }
            }
        }
    }

    fn working_set(&self) -> WorkingSet {
        let indexes = |manager: &TransactionManager| {
            let snapshot = manager.projection.latest().filter(|_| !manager.layout().is_replaced())?;
            let keys =
                snapshot.projection.index_keys().cloned().map(|key| (key.kind, key.tag, key.properties));
            Some((manager.database().id, keys.collect()))
        };
        [&self.default]
            .into_iter()
            .chain(self.others().values())
            .filter_map(|manager| indexes(manager))
            .collect()
    }

    async fn rebuild(self: &Arc<Self>, saved: &WorkingSet) {
        // The other nodes may start much later.
        while self.catch_up().await.is_err() {
            sleep(POLL).await;
        }
        for (id, indexes) in saved {
            if let Some(manager) = self.get(id.home()).filter(|manager| manager.database().is_open()) {
                let keys = Vec::from_iter(indexes.iter().cloned().map(|(kind, tag, properties)| IndexKey {
                    kind,
                    tag,
                    properties,
                }));
                manager.current().build_projection(&keys).await;
            }
        }
    }

    async fn send_notices(&self) {
        let mut sent = BTreeMap::<PeerId, Instant>::new();
        loop {
            sent.retain(|_, at| at.elapsed() < LEASE / 4);
            for peer in self.default.router.peers.connected() {
                sent.entry(peer).or_insert_with(|| {
                    let (reads, notice) = (
                        Arc::clone(&self.default.reads),
                        RemoteRequest::WarmingUp(self.default.router.peer()),
                    );
                    kotoba_runtime::spawn(async move { reads.send_remote::<()>(peer, &notice, LEASE).await });
                    Instant::now()
                });
            }
            sleep(POLL).await;
        }
    }
}

impl TransactionManager {
    async fn build_projection(&self, indexes: &[IndexKey]) {
        let (service, began) = (&self.projection, Instant::now());
        let is_busy = || service.status.borrow().busy_since.is_some();
        service.want_indexes(indexes);
        while service.latest().is_none()
            && service.obstacle().is_none()
            && (is_busy() || began.elapsed() < FAILING_MAX)
        {
            if !is_busy()
                && let Ok(timestamp) = self.timestamps.allocate_timestamp(self.router.deadline()).await
            {
                service.keep_following(timestamp);
            }
            sleep(POLL).await;
        }
        // The indexes follow the first snapshot, and then the writes that came meanwhile.
        if service.latest().is_some() {
            service.catch_up(self.router.deadline()).await;
        }
    }
}
