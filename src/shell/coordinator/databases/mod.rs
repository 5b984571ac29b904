//! A node's databases: one [`TransactionManager`] for each of their layouts. `docs/internals/databases.md` has the protocol.
//!
//! | module | role |
//! |---|---|
//! | `commands` | `CREATE DATABASE` and its like |
//! | `transaction` | keeps those and the commands about users for the commit |
//! | `listing` | `SHOW DATABASES` |
//! | `replacement` | `CREATE OR REPLACE DATABASE` |
//! | `node`, `layout` | what the [jobs](kotoba_jobs) of databases run on |
//! | `load` | takes a backup from a client |
//! | `pages` | the reads of copies |
//! | `quota` | measures databases |
//! | `supervisor` | follows the directory, resumes jobs, and hibernates unused databases |

mod commands;
mod layout;
mod listing;
mod load;
mod node;
mod pages;
mod quota;
mod replacement;
pub(crate) mod supervisor;
pub(crate) mod transaction;

use std::{
    collections::{BTreeMap, btree_map::Entry},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, OnceLock},
};

use futures_util::future::BoxFuture;
use kotoba_jobs::{Jobs, Schedule};
use kotoba_node::users::Login;
use kotoba_placement::database::{DEFAULT_NAME, DatabaseId, Directory, LayoutId};
use kotoba_rpc::{error::ClusterError, net::database::DatabaseRef, types::Role};
use kotoba_runtime::MutexExt as _;
use kotoba_search::IndexDirectory;
use tokio::{task::JoinHandle, time::Instant};

pub(crate) use self::pages::Partitions;
use crate::{
    archive::ArchiveService,
    manager::{NodeResources, TransactionManager},
    projection::WarmUp,
    supervision::statistics::StatementStatistics,
};

#[derive(Debug)]
pub struct Databases {
    /// The manager of the genesis layout.
    pub default: Arc<TransactionManager>,
    pub(crate) others: Mutex<BTreeMap<LayoutId, Arc<TransactionManager>>>,
    pub(crate) resources: NodeResources,
    /// The data directory. `None`: search indexes live in memory.
    pub(crate) data_dir: Option<IndexDirectory>,
    /// Held during a change of the directory, because concurrent ones would only make each other retry.
    pub(crate) changing: tokio::sync::Mutex<()>,
    /// The jobs that this node has seen as the meta group's leader, with their tasks.
    pub(crate) schedule: Mutex<Schedule<JoinHandle<()>>>,
    /// The origin of the jobs' monotonic clock.
    pub(crate) started: Instant,
    pub(crate) archive: OnceLock<Arc<ArchiveService>>,
    pub statistics: StatementStatistics,
    pub warm_up: WarmUp,
}

impl Databases {
    /// The subdirectory of the data directory that has a folder for each non-genesis layout.
    pub const FOLDER: &str = "databases";
}

impl Databases {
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
            let has_role = |id| self.resources.users.allows_in(id, login, Some(Role::Reader));
            let id = match named {
                DatabaseRef::Name(name) => self.jobs().open_named(name, &has_role).await?,
                DatabaseRef::Id(id) => self.jobs().open(*id, &has_role).await?,
            };
            let home = id.and_then(|id| self.get(id.home())).ok_or_else(|| named.not_found())?;
            home.database().touch();
            Ok(home.current())
        })
    }

    pub(crate) fn jobs(&self) -> Jobs<'_> {
        Jobs::on(self)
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
        kotoba_jobs::is_visible(id, &|id| self.resources.users.allows_in(id, login, Some(Role::Reader)))
    }

    pub(crate) fn directory(&self) -> Arc<Directory> {
        self.default.router.handle.shared.directory()
    }

    pub(crate) fn others(&self) -> MutexGuard<'_, BTreeMap<LayoutId, Arc<TransactionManager>>> {
        self.others.locked()
    }
}

pub(crate) fn index_directory(data_dir: Option<&IndexDirectory>, id: LayoutId) -> Option<IndexDirectory> {
    data_dir.map(|root| IndexDirectory { path: Databases::folder(&root.path, id).join("search"), ..*root })
}
