//! The services of each database, and its files on this node.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{Arc, MutexGuard},
};

use futures_util::future::join;
use kotoba_consensus::placement::database::DatabaseId;
use kotoba_node::{handle::database::Phase, queue::Queue, reads::Reads, users::Login};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::database::{self, DatabaseRef},
};
use kotoba_session::TransactionManager;
use tonic::{Request, codegen::http};

use super::{Services, Serving, scrubber::Scrubber};

/// The database that a request's header names.
pub(super) fn named_in(headers: &http::HeaderMap) -> Result<Option<DatabaseRef>, ClusterError> {
    let named = headers
        .get(database::HEADER)
        .map(|header| DatabaseRef::parse(&String::from_utf8_lossy(header.as_bytes())));
    named.map(DatabaseRef::with_data).transpose()
}

impl Serving {
    pub(super) fn database_id(&self) -> DatabaseId {
        self.router.handle.database.id
    }

    /// The queue for this database's writes.
    pub(super) fn own_queue(&self) -> Result<&Queue, ClusterError> {
        let what = "only the database neo4j takes queued (eventual) writes: write with strong consistency";
        self.database_id()
            .is_default()
            .then_some(&self.queue)
            .ok_or_else(|| ClusterError::new(ErrorCode::Usage, what))
    }

    fn of_database(&self, transactions: Arc<TransactionManager>) -> Self {
        Self {
            router: Arc::clone(&transactions.router),
            reads: Reads::new(Arc::clone(&transactions.router)),
            users: Arc::clone(&transactions.users),
            transactions,
            own_session: Arc::default(),
            usage: Arc::default(),
            verify: Arc::clone(&self.verify),
            queue: self.queue.clone(),
            databases: Arc::clone(&self.databases),
            slow: Arc::clone(&self.slow),
            began: self.began,
        }
    }
}

impl Services {
    /// The services of the database that the gate has admitted a call to.
    pub(super) fn of<M>(&self, request: &Request<M>) -> Cow<'_, Self> {
        request.extensions().get::<Self>().cloned().map_or(Cow::Borrowed(self), Cow::Owned)
    }

    /// The services of a database, for a client.
    pub(super) async fn open_database(
        &self,
        named: &DatabaseRef,
        login: &Login,
    ) -> Result<Self, ClusterError> {
        self.of_manager(self.serving()?.databases.open(named, login).await?)
    }

    /// The same for the cluster's own work, which goes on in a dropped database.
    pub(super) fn of_database(&self, id: DatabaseId) -> Result<Self, ClusterError> {
        self.of_manager(self.serving()?.databases.for_peer(id)?)
    }

    fn of_manager(&self, manager: Arc<TransactionManager>) -> Result<Self, ClusterError> {
        let (any, id) = (self.serving()?, manager.database().id);
        let serving = (!id.is_default())
            .then(|| Arc::clone(self.others().entry(id).or_insert_with(|| any.of_database(manager).into())));
        Ok(Self(Arc::clone(&self.0), serving))
    }

    fn others(&self) -> MutexGuard<'_, BTreeMap<DatabaseId, Arc<Serving>>> {
        self.0.others.lock().expect("no holder of this lock panics")
    }

    /// Runs a scrubber for each database, and deletes the files of purged ones, until the node stops.
    pub(crate) async fn clean_files(self, data_dir: PathBuf) {
        let serving = self.opened().await;
        let (handle, turn) = (&serving.router.handle, Arc::default());
        let scrubber = |transactions| Scrubber {
            transactions,
            queue: serving.queue.clone(),
            data_dir: data_dir.clone(),
            turn: Arc::clone(&turn),
        };
        let following = async {
            let (mut changes, mut known) = (handle.shared.directory.subscribe(), BTreeSet::new());
            loop {
                let directory = Arc::clone(&changes.borrow_and_update());
                for manager in directory
                    .iter()
                    .filter(|(id, _)| known.insert(*id))
                    .filter_map(|(id, _)| serving.databases.get(id))
                {
                    manager.router.handle.spawn(scrubber(Arc::clone(&manager)).run());
                }
                known.retain(|id| !directory.is_purged(*id));
                self.others().retain(|_, serving| serving.transactions.database().phase() != Phase::Purged);
                #[cfg(not(madsim))]
                if directory.version() > 0 {
                    let data_dir = data_dir.clone();
                    _ = kotoba_runtime::tasks::blocking(move || {
                        delete_folders(&data_dir, |id| directory.is_purged(id));
                    })
                    .await;
                }
                changes.changed().await.expect("the sender is held here");
            }
        };
        tokio::select! {
            biased;
            () = handle.commands.closed() => {}
            _ = join(scrubber(Arc::clone(&serving.transactions)).run(), following) => {}
        }
    }
}

/// What fails is tried again at the next change of the directory, and at the next start.
#[cfg(not(madsim))]
fn delete_folders(data_dir: &std::path::Path, is_purged: impl Fn(DatabaseId) -> bool) {
    for entry in
        std::fs::read_dir(data_dir.join(kotoba_session::Databases::FOLDER)).into_iter().flatten().flatten()
    {
        if entry.file_name().to_string_lossy().parse().is_ok_and(|id| is_purged(DatabaseId(id)))
            && let Err(error) = std::fs::remove_dir_all(entry.path())
        {
            kotoba_runtime::warn!(
                "{} of a purged database cannot be deleted: {error}",
                entry.path().display()
            );
        }
    }
}
