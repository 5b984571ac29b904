//! The interface from jobs to the node or the simulator that runs them.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::PeerId;
use kotoba_error::ClusterError;
use kotoba_graph::{
    copy::{PageReply, PageRequest},
    history::{HistoryEntry, Purge},
    mvcc::Identity,
};
use kotoba_isolation::Transaction;
use kotoba_placement::{
    MetaState, PartitionId, Register, Registers,
    capacity::Capacities,
    database::{
        ControlState, DatabaseCommand, DatabaseId, DatabaseRefusal, Directory, LayoutId, NewLayout, Now,
    },
};
use kotoba_txn::{Holder, Outcome, Timestamp};

use crate::{Origin, SplitPolicy};

/// A request to the cluster. One that fails may still take effect, even later.
pub type Pending<'a, T> = BoxFuture<'a, Result<T, ClusterError>>;

/// Makes a command from the latest state of the meta group.
pub type DirectoryEdit<'a> = &'a (dyn Fn(&MetaState, &Directory) -> DatabaseCommand + Sync);

/// Makes a register's new value from its latest one. `None` leaves it unchanged.
pub type RegisterEdit<'a> = &'a mut (dyn FnMut(&[u8]) -> Result<Option<Vec<u8>>, ClusterError> + Send);

#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub level: FeatureLevel,
    pub request_timeout: Duration,
    /// The timeout of a request that may wait for large transactions.
    pub long_timeout: Duration,
    pub keep_dropped: Duration,
    pub default_retention: Option<Duration>,
    pub has_archive: bool,
    /// Whether a branch may share the tables of its source.
    pub clones: bool,
    /// `None`: no database is repartitioned automatically.
    pub split: Option<SplitPolicy>,
}

/// The data nodes of a cluster in which nothing is changing.
#[derive(Clone, Debug)]
pub struct SteadyNodes {
    pub peers: Vec<PeerId>,
    pub replication_factor: u32,
    pub capacities: Capacities,
}

/// The failpoints of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyPhase {
    Pause,
    Switch,
}

/// The cluster, as one of its nodes sees it.
pub trait Node: Send + Sync {
    /// A monotonic clock.
    fn elapsed(&self) -> Duration;

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()>;

    fn now(&self) -> Now;

    /// Brings [`Now::uptime`] up to date, and has the meta group record it.
    fn refresh_uptime(&self) -> Pending<'_, u64>;

    fn settings(&self) -> Settings;

    /// Whether this node believes that it leads the meta group.
    fn leads(&self) -> bool;

    /// The directory that this node has applied, which may be stale.
    fn directory(&self) -> Arc<Directory>;

    /// Returns when [`Self::directory`] has another version than this.
    fn directory_changed(&self, version: u64) -> BoxFuture<'_, ()>;

    /// Learns of every change of the directory that was acknowledged before the call.
    fn catch_up(&self) -> Pending<'_, ()>;

    /// Asks the connected nodes to catch up, and waits for them at most this long.
    fn announce(&self, limit: Duration) -> BoxFuture<'_, ()>;

    /// Changes the directory by compare-and-set. `edit` is called again after a concurrent change.
    fn change<'a>(&'a self, edit: DirectoryEdit<'a>) -> Pending<'a, Result<(), DatabaseRefusal>>;

    /// `None` while a member is down, sick or has another version, or a replica is moving. Absent members do not count.
    fn steady_nodes(&self) -> Option<SteadyNodes>;

    /// Whether a node is connected and healthy.
    fn is_fit(&self, peer: PeerId) -> bool;

    /// Places a new layout on the nodes that are fit.
    fn place(&self, meta: &MetaState, partitions: u32, origin: Option<Origin>) -> NewLayout;

    /// `None`: the layout is deleted, or not known here yet. A home layout lives as long as its database.
    fn layout(&self, id: LayoutId) -> Option<Arc<dyn Layout>>;

    /// Whether this node lets clients use a database.
    fn is_open(&self, id: DatabaseId) -> bool;

    /// Gives the roles in a dropped database to its successor, if it has one.
    fn inherit_roles(&self, id: DatabaseId) -> Pending<'_, ()>;

    /// Archives a dropped database to its end, if there is an archive.
    fn archive_dropped(&self, id: DatabaseId) -> Pending<'_, ()>;

    /// Puts a failpoint before and after `work`.
    fn probe<'a>(&'a self, phase: CopyPhase, work: Pending<'a, bool>) -> Pending<'a, bool>;
}

/// One set of partitions of a database, and the database's control group.
pub trait Layout: Send + Sync {
    fn id(&self) -> LayoutId;

    fn database(&self) -> DatabaseId;

    fn partition_count(&self) -> u32;

    /// Keeps the database from hibernating.
    fn touch(&self);

    /// Whether this node knows that another layout has replaced this one, or that its database is purged.
    fn is_replaced(&self) -> bool;

    /// Returns when another layout has replaced this one.
    fn retired(&self) -> BoxFuture<'_, ()>;

    /// The layout that the directory names, after a pause of at most [`PAUSE_MAX`](crate::PAUSE_MAX). Its readers belong to the same client.
    fn serving(&self) -> BoxFuture<'_, Arc<dyn Layout>>;

    /// A fresh timestamp, which concurrent requests may share.
    fn timestamp(&self) -> Pending<'_, Timestamp>;

    /// A fresh timestamp that no other request gets.
    fn unique_timestamp(&self) -> Pending<'_, Timestamp>;

    /// Like `unique_timestamp`, but it does not count as a sign of writes.
    fn background_timestamp(&self) -> Pending<'_, Timestamp> {
        self.unique_timestamp()
    }

    /// The highest issued timestamp that this node knows.
    fn known_timestamp(&self) -> Timestamp;

    /// The registers as of the last timestamp that this node has allocated, or later ones.
    fn registers(&self) -> Arc<Registers>;

    /// The control group's state, with every change that was acknowledged before the call.
    fn control(&self) -> Pending<'_, ControlState>;

    /// Changes a register by compare-and-set. Returns false if `edit` has left it unchanged.
    fn change_register<'a>(&'a self, register: Register, edit: RegisterEdit<'a>) -> Pending<'a, bool>;

    /// Has the control group take over the state of a source, unless it has done so.
    fn inherit(&self, state: Box<ControlState>) -> Pending<'_, ()>;

    /// Commits an idempotent entry.
    fn propose(&self, partition: PartitionId, entry: Bytes) -> Pending<'_, Outcome>;

    /// Commits an entry under this node's session.
    fn propose_history<'a>(&'a self, partition: PartitionId, entry: &'a HistoryEntry)
    -> Pending<'a, Outcome>;

    /// Raises a partition's clock to an issued timestamp.
    fn advance(&self, partition: PartitionId, timestamp: Timestamp) -> Pending<'_, ()>;

    /// Aborts a transaction unless it has committed, and resolves its intents in a partition.
    fn abort(&self, partition: PartitionId, holder: Holder) -> Pending<'_, ()>;

    /// The highest committed index of any partition.
    fn last_index(&self) -> Pending<'_, u64>;

    /// Reads a page at any replica, after a read barrier.
    fn read_page<'a>(&'a self, partition: PartitionId, request: &'a PageRequest) -> Pending<'a, PageReply>;

    /// Whether the partition's replica runs on each of its voters whose node is healthy.
    fn is_founded(&self, partition: PartitionId) -> BoxFuture<'_, bool>;

    /// A read-only transaction at an issued timestamp.
    fn reader(&self, timestamp: Timestamp) -> Box<Transaction>;

    /// Marks the client as an erasure that has begun. Its readers are then served in a dropped database too.
    fn begin_erasing(&self);

    /// Drops the named graphs whose definitions may repeat stored values.
    fn drop_named_graphs(&self) -> Pending<'_, ()>;

    /// Fails if a disk of the layout has no room for a copy.
    fn check_room(&self) -> Result<(), ClusterError>;

    /// Has a partition's leader accept only about so many bytes of proposals, until the next call or for a few seconds. `None` ends the
    /// limit. It is advisory, so the request may be lost.
    fn throttle(&self, partition: PartitionId, bytes: Option<u64>) -> BoxFuture<'_, ()>;

    /// Whether this node believes that it leads a partition. The following methods read its replica.
    fn leads(&self, partition: PartitionId) -> bool;

    fn applied_index(&self, partition: PartitionId) -> Option<u64>;

    fn stored_bytes(&self, partition: PartitionId) -> u64;

    fn oldest_pin(&self, partition: PartitionId) -> Result<Option<LayoutId>, ClusterError>;

    fn oldest_snapshot(&self, partition: PartitionId) -> Result<Timestamp, ClusterError>;

    fn is_collectable(&self, partition: PartitionId, horizon: Timestamp) -> Pending<'_, bool>;

    /// See [`Purge::find`].
    fn find_purge(
        &self,
        partition: PartitionId,
        range: Range<Timestamp>,
        after: Option<Identity>,
    ) -> Pending<'_, Purge>;
}

impl dyn Layout {
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.partition_count()).map(PartitionId)
    }

    /// Has every partition commit an idempotent entry.
    pub(crate) async fn propose_everywhere(&self, entry: Bytes) -> Result<(), ClusterError> {
        try_join_all(self.partitions().map(|partition| self.propose(partition, entry.clone())))
            .await
            .map(drop)
    }

    pub(crate) async fn fresh_reader(&self) -> Result<Box<Transaction>, ClusterError> {
        Ok(self.reader(self.timestamp().await?))
    }
}
