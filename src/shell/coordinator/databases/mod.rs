//! A node's databases: one [`TransactionManager`] for each of their layouts. `docs/internals/databases.md` has the protocol.
//!
//! | module | role |
//! |---|---|
//! | `commands` | `CREATE DATABASE` and its like |
//! | `transaction` | keeps those and the commands about users for the commit |
//! | `listing` | `SHOW DATABASES` |
//! | `layouts` | moves clients to the current layout |
//! | `copy` | drives branches and repartitioning |
//! | `replacement` | drives `CREATE OR REPLACE DATABASE` |
//! | `load` | takes a backup from a client |
//! | `pages` | the reads and log entries of copies |
//! | `quota` | measures databases |
//! | `jobs` | changes the directory, and seals partitions |
//! | `supervisor` | follows the directory, resumes jobs, and hibernates unused databases |

mod commands;
mod copy;
mod jobs;
mod layouts;
mod listing;
mod load;
mod pages;
mod quota;
mod replacement;
mod supervisor;
pub(crate) mod transaction;

use std::{
    collections::{BTreeMap, btree_map::Entry},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, OnceLock, Weak},
};

use futures_util::future::{BoxFuture, join};
use kotoba_node::{
    routing::Router,
    users::{Login, Users},
};
use kotoba_placement::database::{DEFAULT_NAME, DatabaseId, Directory, LayoutId, SYSTEM_NAME};
use kotoba_query::Pool;
use kotoba_rpc::{error::ClusterError, net::database::DatabaseRef, types::Role};
use kotoba_runtime::{MutexExt as _, scheduler::Scheduler};
use kotoba_search::IndexDirectory;
use tokio::task::JoinHandle;

use crate::{
    NodeResources, StatementFiles, TransactionManager,
    archive::ArchiveService,
    locks::resolver::coordinator_id,
    peer_requests,
    projection::{ProjectionMemory, WarmUp},
    random_bytes,
    statement::planning::PlanCache,
    supervision::{
        budget::Budget,
        registry::{Registry, watch_users},
        statistics::StatementStatistics,
    },
};

#[derive(Debug)]
pub struct Databases {
    /// The manager of the genesis layout.
    pub default: Arc<TransactionManager>,
    others: Mutex<BTreeMap<LayoutId, Arc<TransactionManager>>>,
    resources: NodeResources,
    /// The data directory. `None`: search indexes live in memory.
    data_dir: Option<IndexDirectory>,
    /// Held during a change of the directory, because concurrent ones would only make each other retry.
    changing: tokio::sync::Mutex<()>,
    /// The jobs that this node has seen as the meta group's leader, with their tasks.
    jobs: Mutex<BTreeMap<DatabaseId, Option<JoinHandle<()>>>>,
    pub(crate) archive: OnceLock<Arc<ArchiveService>>,
    pub statistics: StatementStatistics,
    pub warm_up: WarmUp,
}

impl Databases {
    /// The subdirectory of the data directory that has a folder for each non-genesis layout.
    pub const FOLDER: &str = "databases";

    /// # Errors
    ///
    /// If the system provides no random bytes.
    pub fn start(
        router: &Arc<Router>,
        budget: Budget,
        scheduler: Arc<Scheduler>,
        files: StatementFiles,
        data_dir: Option<IndexDirectory>,
    ) -> Result<Arc<Self>, ClusterError> {
        let (nonce, pool, shared) = (
            u64::from_le_bytes(random_bytes()?),
            Pool::new(budget.query_bytes).for_new_tenant(),
            &router.handle.shared,
        );
        let resources = NodeResources {
            nonce,
            budget,
            feed_pool: pool.child(),
            search: crate::SearchResources::new(pool.child(), budget.query_bytes, scheduler.parallelism()),
            pool,
            projection_memory: Arc::new(ProjectionMemory::new(budget.projection_bytes)),
            plans: Arc::new(PlanCache::new(budget.query_bytes / 16)),
            graph_cache: Arc::new(crate::procedure_host::GraphCache::new(budget.query_bytes / 4)),
            scheduler,
            files: Arc::new(files),
            registry: Arc::new(Registry::new(shared.peer, coordinator_id(shared.peer, nonce))),
            users: Users::new(shared),
            drain: Arc::default(),
        };
        let databases = Arc::new_cyclic(|weak: &Weak<Self>| {
            let indexes = index_directory(data_dir.as_ref(), LayoutId::GENESIS);
            let default =
                TransactionManager::start(Arc::clone(router), None, weak.clone(), resources.clone(), indexes);
            Self {
                default,
                others: Mutex::default(),
                jobs: Mutex::default(),
                archive: OnceLock::new(),
                statistics: StatementStatistics::default(),
                warm_up: WarmUp::default(),
                resources,
                data_dir,
                changing: tokio::sync::Mutex::default(),
            }
        });
        let default = || Arc::downgrade(&databases.default);
        router.peers.set_call_handler(Arc::new(peer_requests::Server(default())));
        kotoba_runtime::spawn(join(
            watch_users(default()),
            supervisor::run(Arc::downgrade(&databases), shared.directory.subscribe()),
        ));
        if let Some(directory) = &databases.data_dir {
            databases.start_warm_up(&directory.path);
        }
        Ok(databases)
    }

    /// Where a layout's own files are.
    pub fn folder(data_dir: &Path, id: LayoutId) -> PathBuf {
        if id.is_genesis() { data_dir.to_owned() } else { data_dir.join(Self::FOLDER).join(id.0.to_string()) }
    }

    /// `None`: the layout is deleted, or not known here yet.
    pub fn get(self: &Arc<Self>, id: LayoutId) -> Option<Arc<TransactionManager>> {
        if id.is_genesis() {
            return Some(Arc::clone(&self.default));
        }
        if let Some(manager) = self.others().get(&id) {
            return Some(Arc::clone(manager));
        }
        let home = self.default.router.handle.shared.layout(id)?.database.id.home();
        let home = if home == id { None } else { Some(self.get(home)?) };
        Some(Arc::clone(match self.others().entry(id) {
            Entry::Occupied(started) => started.into_mut(),
            Entry::Vacant(entry) => {
                let (router, indexes) =
                    (self.default.router.of_layout(id)?, index_directory(self.data_dir.as_ref(), id));
                entry.insert(TransactionManager::start(
                    router,
                    home.as_deref(),
                    Arc::downgrade(self),
                    self.resources.clone(),
                    indexes,
                ))
            }
        }))
    }

    /// The layout for the cluster's own work, which goes on in a dropped database.
    pub fn for_peer(self: &Arc<Self>, id: LayoutId) -> Result<Arc<TransactionManager>, ClusterError> {
        self.get(id)
            .ok_or_else(|| ClusterError::Unavailable(format!("layout {} is not known at this node", id.0)))
    }

    /// The database for a client's request. One in which the user has no role does not exist.
    pub fn open<'a>(
        self: &'a Arc<Self>,
        named: &'a DatabaseRef,
        login: &'a Login,
    ) -> BoxFuture<'a, Result<Arc<TransactionManager>, ClusterError>> {
        Box::pin(async move {
            if let Some(manager) = self.find(named, login) {
                return Ok(manager);
            }
            // The database or the role may be new.
            if !mutant!(UnknownNameSkipsCatchUp)
                && let Err(error) = Box::pin(self.catch_up()).await
            {
                return Err(error);
            }
            if let DatabaseRef::Name(name) = named {
                Box::pin(self.await_successor(name)).await?;
            }
            self.find(named, login).ok_or_else(|| named.not_found())
        })
    }

    fn find(self: &Arc<Self>, named: &DatabaseRef, login: &Login) -> Option<Arc<TransactionManager>> {
        let id = match named {
            DatabaseRef::Name(name) if name == SYSTEM_NAME => DatabaseId::DEFAULT,
            DatabaseRef::Name(name) => self.directory().named(name)?,
            DatabaseRef::Id(id) => *id,
        };
        let manager = self
            .get(id.home())
            .filter(|manager| manager.database().is_open() && self.is_visible(id, login))?;
        manager.database().touch();
        Some(manager.current())
    }

    /// The databases that a user can read.
    pub fn names(&self, login: &Login) -> Vec<String> {
        let directory = self.directory();
        let all = directory
            .iter()
            .map(|(id, database)| (id, &*database.name))
            .chain([(DatabaseId::DEFAULT, DEFAULT_NAME)]);
        let readable = all.filter(|(id, _)| {
            directory.is_open(*id) && self.resources.users.allows_in(*id, login, Some(Role::Reader))
        });
        let mut names = Vec::from_iter(readable.map(|(_, name)| name.to_owned()));
        names.sort_unstable();
        names
    }

    fn is_visible(&self, id: DatabaseId, login: &Login) -> bool {
        id.is_default()
            || mutant!(ForeignDatabasesVisible)
            || self.resources.users.allows_in(id, login, Some(Role::Reader))
    }

    pub(crate) fn directory(&self) -> Arc<Directory> {
        self.default.router.handle.shared.directory()
    }

    pub(crate) fn others(&self) -> MutexGuard<'_, BTreeMap<LayoutId, Arc<TransactionManager>>> {
        self.others.locked()
    }
}

fn index_directory(data_dir: Option<&IndexDirectory>, id: LayoutId) -> Option<IndexDirectory> {
    data_dir.map(|root| IndexDirectory { path: Databases::folder(&root.path, id).join("search"), ..*root })
}
