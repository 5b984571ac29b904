//! The services of each layout of each database.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    sync::{Arc, MutexGuard},
};

use kotoba_coordinator::TransactionManager;
use kotoba_node::{queue::Queue, reads::Reads, users::Login};
use kotoba_placement::database::{DatabaseId, LayoutId};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::database::{self, DatabaseRef},
};
use kotoba_runtime::MutexExt as _;
use tonic::{Request, codegen::http, metadata::MetadataMap};

use super::{Services, Serving};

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
            node_usage: Arc::clone(&self.node_usage),
            verify: Arc::clone(&self.verify),
            queue: self.queue.clone(),
            databases: Arc::clone(&self.databases),
            slow: Arc::clone(&self.slow),
            logs: self.logs.clone(),
        }
    }
}

impl Services {
    /// The services of the database that the gate has admitted a call to.
    pub(super) fn of<M>(&self, request: &Request<M>) -> Cow<'_, Self> {
        request.extensions().get::<Self>().cloned().map_or_else(|| self.current(), Cow::Owned)
    }

    /// The services of the layout that the directory names for this database. Changes of the members need those of the genesis layout.
    pub(crate) fn current(&self) -> Cow<'_, Self> {
        let successor =
            self.member().ok().and_then(|serving| self.of_layout(serving.router.handle.successor()?).ok());
        successor.map_or(Cow::Borrowed(self), Cow::Owned)
    }

    /// Like `current`, but waits while the database is paused.
    pub(crate) async fn unpaused(&self) -> Result<Self, ClusterError> {
        self.of_manager(self.member()?.transactions.serving().await)
    }

    /// Refuses a client that iterates over the partitions of an earlier layout. A client that sends no count may be one.
    pub(super) fn check_partition_count(&self, metadata: &MetadataMap) -> Result<(), ClusterError> {
        let handle = &self.member()?.router.handle;
        match metadata.get(database::PARTITIONS_HEADER) {
            Some(count) if *count != handle.layout.partitions.to_string() => Err(database::repartitioned()),
            None if handle
                .shared
                .directory()
                .get(handle.database.id)
                .is_some_and(|database| !database.retired.is_empty()) =>
            {
                Err(ClusterError::new(
                    ErrorCode::Usage,
                    "the database was just repartitioned: read it from the beginning in a minute",
                ))
            }
            _ => Ok(()),
        }
    }

    /// The services of a database, for a client.
    pub(super) async fn open_database(
        &self,
        named: &DatabaseRef,
        login: &Login,
    ) -> Result<Self, ClusterError> {
        self.of_manager(self.member()?.databases.open(named, login).await?.serving().await)
    }

    /// The services of a layout, for internal work, which continues in a dropped database.
    pub(super) fn of_layout(&self, id: LayoutId) -> Result<Self, ClusterError> {
        self.of_manager(self.member()?.databases.for_peer(id)?)
    }

    fn of_manager(&self, manager: Arc<TransactionManager>) -> Result<Self, ClusterError> {
        let (any, id) = (self.member()?, manager.layout().id);
        let serving = (!id.is_genesis())
            .then(|| Arc::clone(self.others().entry(id).or_insert_with(|| any.of_database(manager).into())));
        Ok(Self(Arc::clone(&self.0), serving))
    }

    pub(super) fn others(&self) -> MutexGuard<'_, BTreeMap<LayoutId, Arc<Serving>>> {
        self.0.others.locked()
    }
}
