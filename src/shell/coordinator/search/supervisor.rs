//! Runs an indexer for each search index in the catalogue, and deletes the files of dropped ones.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use kotoba_base::InsertAll as _;
use kotoba_node::handle::{database::Phase, layout::Stage};
use kotoba_placement::PeerIdExt as _;
use kotoba_query::SearchIndex;
use kotoba_rpc::error::ClusterError;
use kotoba_search::{self as search, IndexDirectory};
use tokio::{sync::oneshot, task::JoinHandle, time::timeout};

use super::{IndexId, indexer};
use crate::{databases::index_directory, manager::TransactionManager, search::SearchIndexes};

/// The pause before a retry.
const RETRY: Duration = Duration::from_secs(5);

struct Supervisor {
    directory: Option<IndexDirectory>,
    /// An indexer stops when its sender is dropped.
    indexers: BTreeMap<IndexId, (oneshot::Sender<()>, JoinHandle<()>)>,
    /// The directory may have the files of an index that is not in the catalogue.
    has_orphans: bool,
}

pub(super) async fn run(manager: Weak<TransactionManager>, directory: Option<IndexDirectory>) {
    let Some((mut registers, added, commands)) = manager.upgrade().map(|manager| {
        let handle = &manager.router.handle;
        (handle.database.registers.subscribe(), Arc::clone(&manager.search.added), handle.commands.clone())
    }) else {
        return;
    };
    let has_orphans = directory.as_ref().is_some_and(|directory| directory.path.exists());
    let mut supervisor = Supervisor { directory, indexers: BTreeMap::new(), has_orphans };
    let supervising = async {
        while let Some(manager) = manager.upgrade() {
            let database = Arc::clone(manager.database());
            let layout = Arc::clone(manager.layout());
            let (is_active, is_replaced) = (database.phase() == Phase::Active, layout.is_replaced());
            // An error means that the catalogue cannot be read now, which statements report.
            let is_done =
                Box::pin(supervisor.reconcile(&manager, is_active && !is_replaced)).await.unwrap_or(false);
            drop(manager);
            let woken = async {
                tokio::select! {
                    biased;
                    _ = registers.changed() => {}
                    () = added.notified() => {}
                    () = layout.until(|stage| stage >= Stage::Retired), if !is_replaced => {}
                    () = database.until(|phase| (phase == Phase::Active) != is_active) => {}
                }
            };
            if is_done { woken.await } else { drop(timeout(RETRY, woken).await) }
        }
    };
    tokio::select! {
        biased;
        () = commands.closed() => {}
        () = supervising => {}
    }
}

impl Supervisor {
    /// Returns whether nothing is left to do until the catalogue changes.
    async fn reconcile(
        &mut self,
        manager: &Arc<TransactionManager>,
        is_active: bool,
    ) -> Result<bool, ClusterError> {
        let erased = manager.retention()?.erased;
        // The files of closed indexes are outdated by an erasure too.
        self.has_orphans |= !manager.database().id.is_default()
            && !SearchIndexes::of(manager).has_search_indexes_from(erased);
        // A tie-breaker holds no data, so its searches scan. An idle database closes its indexes, and keeps their files.
        let defined = if manager.router.peer().is_tie_breaker() || !is_active {
            BTreeMap::new()
        } else {
            definitions(manager)?
        };
        let dropped =
            Vec::from_iter(manager.search.indexes().extract_if(.., |id, _| !defined.contains_key(id)));
        for (id, local) in dropped {
            if let Some((stop, indexer)) = self.indexers.remove(&id) {
                drop(stop);
                // A panic releases its files too.
                drop(indexer.await);
                self.has_orphans = true;
            }
            local.status.send_modify(|status| (status.contents, status.is_unavailable) = (None, true));
        }
        manager.search.open_indexers.send_replace(self.indexers.len());
        // A node without replicas builds an index only for a search.
        let meta = manager.router.handle.meta();
        let has_replicas = manager.router.partitions().any(|partition| {
            meta.map
                .group(partition.group())
                .is_some_and(|placed| placed.replica_at(manager.router.peer()).is_some())
        });
        let mut is_done = true;
        for (id, index) in defined {
            let is_wanted = has_replicas || manager.search.indexes().contains_key(&id);
            is_done &= is_wanted;
            if is_wanted && !self.indexers.contains_key(&id) {
                let local = Arc::clone(manager.search.indexes().entry(id).or_default());
                let directory = self.directory.as_ref().map(|directory| directory.join(name_of(id)));
                if let Some(indexes) = self.directory.as_ref().filter(|_| !manager.layout().id.is_genesis()) {
                    let folder = IndexDirectory { path: indexes.path.with_file_name(""), ..*indexes };
                    // The indexer reports a failure.
                    _ = manager.step(true, move || folder.create()).await;
                    inherit_files(manager, indexes.clone(), id).await;
                }
                let (stop, stopped) = oneshot::channel();
                let indexer = indexer::run(Arc::downgrade(manager), index, local, directory, stopped);
                self.indexers.insert(id, (stop, kotoba_runtime::spawn(indexer)));
                manager.search.open_indexers.send_replace(self.indexers.len());
            }
        }
        if let Some(directory) = self.directory.clone().filter(|_| self.has_orphans) {
            self.delete_orphans(manager, directory).await?;
        }
        let is_clean = self.directory.is_none() || !self.has_orphans;
        if is_clean {
            manager.search.built_after.store(erased.0, Ordering::Release);
        }
        Ok(is_done && is_clean)
    }

    async fn delete_orphans(
        &mut self,
        manager: &TransactionManager,
        directory: IndexDirectory,
    ) -> Result<(), ClusterError> {
        // A node that has just started may know only an early catalogue.
        manager.registers.latest_registers().await?;
        let kept =
            Vec::from_iter(definitions(manager)?.keys().chain(self.indexers.keys()).copied().map(name_of));
        let delete = move || {
            for entry in std::fs::read_dir(&directory.path).into_iter().flatten() {
                let name = entry?.file_name();
                if kept.iter().all(|kept| name != **kept) {
                    directory.join(name).remove()?;
                }
            }
            Ok::<_, std::io::Error>(())
        };
        match manager.step(true, delete).await? {
            Ok(()) => self.has_orphans = false,
            Err(error) => {
                tracing::warn!("the files of a dropped search index could not be deleted: {error}");
            }
        }
        Ok(())
    }
}

/// Moves an index's files from the previous layout, unless the new layout already has some. The new layout has every change row since the
/// files' checkpoint, so the index catches up. After any failure it is rebuilt.
async fn inherit_files(manager: &TransactionManager, indexes: IndexDirectory, id: IndexId) -> Option<()> {
    let databases = manager.databases.upgrade()?;
    let (previous, _) = *databases.directory().get(manager.database().id)?.retired.last()?;
    let mut open_indexers = databases.get(previous)?.search.open_indexers.subscribe();
    timeout(RETRY, open_indexers.wait_for(|count| *count == 0)).await.ok()?.ok()?;
    let files = index_directory(databases.data_dir.as_ref(), previous)?.join(name_of(id));
    let rename =
        move || indexes.create().and_then(|()| std::fs::rename(files.path, indexes.join(name_of(id)).path));
    let renamed = manager.step(true, rename).await.ok()?;
    if let Some(error) = renamed.as_ref().err().filter(|error| error.kind() != std::io::ErrorKind::NotFound) {
        tracing::warn!(
            "a search index is rebuilt after the repartitioning, because its files cannot be moved: {error}"
        );
    }
    renamed.ok()
}

fn definitions(manager: &TransactionManager) -> Result<BTreeMap<IndexId, SearchIndex>, ClusterError> {
    let indexes = manager
        .schema
        .catalogue()?
        .search_indexes
        .into_iter()
        .filter(|index| search::is_supported(index.kind));
    Ok(indexes.map(|index| (SearchIndexes::of(manager).index_id(&index), index)).insert_all())
}

fn name_of(id: IndexId) -> String {
    format!("{id:032x}")
}
