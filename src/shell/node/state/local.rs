//! Reads of this node's replicas at their current applied index.
//!
//! This is the boundary to the graph store. The layers above it work with partitions and entities, and ensure freshness themselves before
//! they read.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;
use kotoba_graph::{
    Cid, Kind, Marks, Properties, Value,
    cache::{CacheLoad, CachedTable},
    copy::{PageReply, PageRequest},
    history::{Purge, Usage, UsageScan},
    mvcc::{Quota, ReadOp, ReadRequest, ReadResponse},
    read::{HistoryPage, IfTruncated, Page, PageOf},
    transaction::{Left, ReadScope},
};
use kotoba_placement::{PartitionId, database::LayoutId};
use kotoba_rpc::error::ClusterError;
use kotoba_txn::{Holder, Timestamp};

/// Reads of this node's replicas. Point reads take microseconds. The others may scan, and must be called where blocking is allowed.
pub trait LocalReads: std::fmt::Debug + Send + Sync + 'static {
    /// The reads of another layout on the same store.
    fn of_layout(&self, id: LayoutId) -> Arc<dyn LocalReads>;

    /// See [`read_page`](kotoba_graph::copy::read_page).
    fn copy_page(&self, partition: PartitionId, request: &PageRequest) -> Result<PageReply, ClusterError>;

    /// About the bytes that a partition's rows take.
    fn stored_bytes(&self, partition: PartitionId) -> u64;

    /// The oldest copy that has pinned a partition.
    fn oldest_pin(&self, partition: PartitionId) -> Result<Option<LayoutId>, ClusterError>;

    /// The exact state of any group, by its global id.
    fn export_state(&self, group: GroupId) -> Result<Frames, ClusterError>;

    /// The current version of an entity by its identity, deleted or not.
    fn entity(&self, partition: PartitionId, cid: &Cid) -> Result<Option<LocalEntity>, ClusterError>;
    /// The generations of nodes; 0 for one that is not live.
    fn generations(&self, partition: PartitionId, cids: &[Cid]) -> Result<Vec<u64>, ClusterError>;
    /// The generations of edge targets, for edge writes: see [`target_generation_at`](kotoba_graph::read::target::target_generation_at).
    fn target_lives(&self, partition: PartitionId, targets: &[(Cid, u64)]) -> Result<Vec<u64>, ClusterError>;
    /// For each generation that a node of this partition has started, whether it is still live.
    fn live(&self, partition: PartitionId, lives: &[(Cid, u64)]) -> Result<Vec<bool>, ClusterError>;
    /// Whether the partition holds a block or entity with this CID.
    fn holds(&self, partition: PartitionId, cid: &Cid) -> Result<bool, ClusterError>;
    /// The bytes of a block.
    fn block(
        &self,
        partition: PartitionId,
        cid: &Cid,
        truncated: IfTruncated,
    ) -> Result<Option<Bytes>, ClusterError>;
    /// A page of an entity's versions after the oldest `skip`, or `None` if there is no such entity.
    fn history(
        &self,
        partition: PartitionId,
        cid: &Cid,
        skip: u64,
    ) -> Result<Option<HistoryPage<kotoba_rpc::types::Version>>, ClusterError>;
    /// A page of the undeleted outgoing edges of a live node, whatever the state of their targets.
    fn out_edges(
        &self,
        partition: PartitionId,
        node: &Cid,
        label: Option<&str>,
        page: &Page,
    ) -> Result<PageOf<LocalEdge>, ClusterError>;
    /// A page of a node's undeleted incoming edges in this partition whose sources are live.
    fn in_edges(
        &self,
        partition: PartitionId,
        node: &Cid,
        label: Option<&str>,
        page: &Page,
    ) -> Result<PageOf<LocalEdge>, ClusterError>;
    /// Undeleted entities that match the filter, in key order after `resume`. If matches are sparse, a page may be empty without being the
    /// last.
    fn page(
        &self,
        partition: PartitionId,
        wanted: &ScanFilter,
        resume: &[u8],
        limit: usize,
    ) -> Result<LocalPage, ClusterError>;
    /// A transaction's snapshot read.
    fn read_snapshot(
        &self,
        partition: PartitionId,
        request: &ReadRequest<&ReadOp>,
        quota: Quota<'_>,
    ) -> Result<ReadResponse, ClusterError>;
    /// Whether in-memory summaries prove that a read would find no version and no intent.
    fn finds_nothing(&self, _partition: PartitionId, _op: &ReadOp, _timestamp: Timestamp) -> bool {
        false
    }
    /// Whether a small read, or [`Self::is_unchanged`], may still take long.
    fn may_scan_long(&self, _partition: PartitionId, _op: Option<&ReadOp>) -> bool {
        false
    }
    /// Whether it is known from memory that an admitted reader meets no intent, and finds no version from a timestamp on.
    fn is_unchanged(&self, _partition: PartitionId, _since: Timestamp) -> bool {
        false
    }
    /// A timestamp at which the replica is closed: `wanted` or above, or else the highest.
    fn closed(&self, _partition: PartitionId, _wanted: Timestamp) -> Result<Timestamp, ClusterError> {
        Ok(Timestamp::ZERO)
    }
    /// A timestamp that no version is above, if that is known from memory.
    fn newest_version(&self, _partition: PartitionId) -> Option<Timestamp> {
        None
    }
    /// Loads a table into the row cache.
    fn cache_rows(
        &self,
        _: PartitionId,
        _: CachedTable,
        _bytes_max: usize,
    ) -> Result<CacheLoad, ClusterError> {
        Ok(CacheLoad::TooLarge)
    }
    /// The size of a table, if it is in the row cache.
    fn cached_bytes(&self, _partition: PartitionId, _table: CachedTable) -> Option<usize> {
        None
    }
    /// Removes a table from the row cache.
    fn evict_rows(&self, _partition: PartitionId, _table: CachedTable) {}
    /// A count of the versions that the database's replicas here have stored, from feature level 9.
    fn versions_written(&self) -> u64 {
        0
    }
    /// An estimate of the nodes or edges with a label, if one is available.
    fn estimate(&self, _partition: PartitionId, _kind: Kind, _label: &str) -> Option<u64> {
        None
    }
    /// Whether collection up to a horizon would have work.
    fn is_collectable(&self, _partition: PartitionId, _horizon: Timestamp) -> Result<bool, ClusterError> {
        Ok(false)
    }
    /// The lowest timestamp at which a replica can be read.
    fn oldest_snapshot(&self, _partition: PartitionId) -> Result<Timestamp, ClusterError> {
        Ok(Timestamp::ZERO)
    }
    /// See [`Purge::find`].
    fn find_purge(
        &self,
        _: PartitionId,
        _: Range<Timestamp>,
        _after: Option<[u8; 32]>,
    ) -> Result<Purge, ClusterError> {
        Ok(Purge::default())
    }
    /// One step of a measurement.
    fn measure_history(&self, _: PartitionId, _: &mut UsageScan) -> Result<Option<Usage>, ClusterError> {
        Ok(Some(Usage::default()))
    }
    /// See [`GraphStore::scrub`](kotoba_store::graph_store::GraphStore::scrub).
    fn scrub(&self, _request: u64, _erased: &dyn Fn(GroupId) -> bool) -> Result<bool, ClusterError> {
        Ok(true)
    }
    /// The transactions whose locks may hide something from a reader.
    fn holders(&self, partition: PartitionId, scope: ReadScope<'_>)
    -> Result<BTreeSet<Holder>, ClusterError>;
    /// The locks and records that transactions have left in the partition.
    fn left_of_transactions(&self, partition: PartitionId) -> Result<Left, ClusterError>;
    /// The partition's clock.
    fn clock(&self, partition: PartitionId) -> Result<Timestamp, ClusterError>;
    /// The partition's whole state as it is now.
    fn snapshot(&self, partition: PartitionId) -> Result<Frames, ClusterError>;
}

/// The entities that a scan selects.
#[derive(Clone, Debug, PartialEq)]
pub enum ScanFilter {
    /// All live entities.
    All,
    /// All nodes, or all edges.
    Kind(Kind),
    /// Entities with this property value.
    Property { name: String, value: Value },
    /// Edges of this label.
    Label(String),
    /// Nodes with one of these keys.
    Keys(BTreeSet<String>),
}

/// The frames of a snapshot. Getting the next one may block on the disk.
pub type Frames = Box<dyn Iterator<Item = Result<Bytes, ClusterError>> + Send>;

/// An entity as its partition holds it.
#[derive(Clone, Debug, PartialEq)]
pub struct LocalEntity {
    pub(crate) cid: Cid,
    pub(crate) version: Cid,
    pub(crate) deleted: bool,
    pub(crate) generation: u64,
    pub(crate) properties: Properties,
    pub(crate) kind: LocalKind,
}

/// The fields specific to nodes or edges.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum LocalKind {
    Node { key: Option<String> },
    Edge { label: String, ends: Ends },
}

/// An edge's endpoints, and their generations to which it belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ends {
    pub(crate) source: Cid,
    pub(crate) source_generation: u64,
    pub(crate) target: Cid,
    pub(crate) target_generation: u64,
}

/// An edge, without its properties.
#[derive(Clone, Debug, PartialEq)]
pub struct LocalEdge {
    pub(crate) cid: Cid,
    pub(crate) label: String,
    pub(crate) ends: Ends,
}

/// A page of a partition scan.
#[derive(Clone, Debug, PartialEq)]
pub struct LocalPage {
    pub(crate) entities: Vec<LocalEntity>,
    /// The marks of the entities that have any. Filled only for `All` and `Kind` scans.
    pub(crate) marks: BTreeMap<Cid, Marks>,
    /// Where the next page begins; `None` after the last one.
    pub(crate) resume: Option<Bytes>,
}
