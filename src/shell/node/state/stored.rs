//! [`LocalReads`] on the graph store.

use std::{collections::BTreeSet, fmt, sync::Arc};

use bytes::Bytes;
use kotoba_base::limits::ANSWER_BYTES_MAX;
use kotoba_consensus::raft::GroupId;
use kotoba_graph::{
    self as graph, Cid, Kind,
    cache::{CacheLoad, CachedTable, CachingStore},
    copy::{self, PageReply, PageRequest},
    history::{self, Usage, UsageScan},
    mvcc::{Quota, ReadOp, ReadRequest, ReadResponse},
    read::{self, Detail, EdgeEnds, EdgeRef, HistoryPage, IfTruncated, Page, PageOf},
    sample, snapshot,
    transaction::{Left, ReadScope},
};
use kotoba_placement::{PartitionId, database::LayoutId};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::Version,
};
use kotoba_store::graph_store::{GraphStore, ReadView, StoreError};
use kotoba_txn::{Holder, Timestamp};

use super::local::{Ends, Frames, LocalEdge, LocalEntity, LocalKind, LocalPage, LocalReads, ScanFilter};

/// Rows that a scan examines before the caller can cancel it: about 50 ms.
const SCAN_ROWS_MAX: usize = 65_536;
/// Bytes of properties read at a time. They grow in a response, and what does not fit is read again.
const READ_BYTES_MAX: usize = ANSWER_BYTES_MAX / 8 * 7;

/// A replica may leave this node at any time. Once its rows are gone, reads fail and go to another node, instead of reporting "not found".
pub(crate) struct StoredReads<S> {
    store: CachingStore<S>,
    layout: LayoutId,
}

impl<S> fmt::Debug for StoredReads<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StoredReads")
    }
}

impl<S: GraphStore> StoredReads<S> {
    /// Reads from the store that the applier writes to.
    pub(crate) fn new(store: CachingStore<S>) -> Self {
        Self { store, layout: LayoutId::GENESIS }
    }

    fn group(&self, partition: PartitionId) -> GroupId {
        self.layout.group(partition.group())
    }

    /// Reads from one consistent view. Even a single row needs that, because a snapshot may be installed during the lookup.
    fn with_view<T>(
        &self,
        partition: PartitionId,
        read: impl FnOnce(&S::View) -> Result<T, StoreError>,
    ) -> Result<T, ClusterError> {
        let view = self.store.group_view(self.group(partition));
        read(&view)
            .and_then(|found| check_complete(&view, self.group(partition)).map(|()| found))
            .map_err(failed(partition))
    }
}

/// Fails unless the partition's state is complete.
fn check_complete(view: &impl ReadView, group: GroupId) -> Result<(), StoreError> {
    graph::applied(view, group)?.map(|_| ()).ok_or(StoreError::NoState(group.0))
}

impl<S: GraphStore> LocalReads for StoredReads<S> {
    fn of_layout(&self, layout: LayoutId) -> Arc<dyn LocalReads> {
        Arc::new(Self { store: self.store.clone(), layout })
    }

    fn copy_page(&self, partition: PartitionId, request: &PageRequest) -> Result<PageReply, ClusterError> {
        self.with_view(partition, |view| copy::read_page(view, self.group(partition), request))
    }

    fn stored_bytes(&self, partition: PartitionId) -> u64 {
        self.store.group_bytes(self.group(partition))
    }

    fn oldest_pin(&self, partition: PartitionId) -> Result<Option<LayoutId>, ClusterError> {
        self.with_view(partition, |view| copy::oldest_pin(view, self.group(partition)))
    }

    fn export_state(&self, group: GroupId) -> Result<Frames, ClusterError> {
        Ok(Box::new(snapshot::export(self.store.group_view(group), group)?.map(|frame| Ok(frame?))))
    }

    fn entity(&self, partition: PartitionId, cid: &Cid) -> Result<Option<LocalEntity>, ClusterError> {
        let entity = self.with_view(partition, |view| read::entity(view, self.group(partition), *cid))?;
        Ok(entity.map(LocalEntity::from))
    }

    fn generations(&self, partition: PartitionId, cids: &[Cid]) -> Result<Vec<u64>, ClusterError> {
        self.with_view(partition, |view| {
            let living = |cid: &Cid| read::live_generation_of(view, self.group(partition), *cid);
            cids.iter().map(|cid| Ok(living(cid)?.map_or(0, |generation| generation.0))).collect()
        })
    }

    fn target_lives(&self, partition: PartitionId, targets: &[(Cid, u64)]) -> Result<Vec<u64>, ClusterError> {
        self.with_view(partition, |view| {
            let generation = |&(node, timestamp)| {
                graph::read::target::target_generation_at(
                    view,
                    self.group(partition),
                    node,
                    kotoba_txn::Timestamp(timestamp),
                )
            };
            targets.iter().map(|target| Ok(generation(target)?.0)).collect()
        })
    }

    fn live(&self, partition: PartitionId, lives: &[(Cid, u64)]) -> Result<Vec<bool>, ClusterError> {
        self.with_view(partition, |view| read::are_generations_live(view, self.group(partition), lives))
    }

    fn holds(&self, partition: PartitionId, cid: &Cid) -> Result<bool, ClusterError> {
        self.with_view(partition, |view| read::contains(view, self.group(partition), *cid))
    }

    fn block(
        &self,
        partition: PartitionId,
        cid: &Cid,
        truncated: IfTruncated,
    ) -> Result<Option<Bytes>, ClusterError> {
        self.with_view(partition, |view| read::block_or(view, self.group(partition), *cid, truncated))
    }

    fn history(
        &self,
        partition: PartitionId,
        cid: &Cid,
        skip: u64,
    ) -> Result<Option<HistoryPage<Version>>, ClusterError> {
        let page =
            |view: &S::View| read::history_page(view, self.group(partition), *cid, skip, READ_BYTES_MAX);
        Ok(self.with_view(partition, page)?.map(|HistoryPage { versions, total }| HistoryPage {
            versions: versions.into_iter().map(Version::from).collect(),
            total,
        }))
    }

    fn out_edges(
        &self,
        partition: PartitionId,
        node: &Cid,
        label: Option<&str>,
        page: &Page,
    ) -> Result<PageOf<LocalEdge>, ClusterError> {
        let edges = |view: &S::View| read::out_edges(view, self.group(partition), *node, label, page);
        self.with_view(partition, edges).map(local_edges)
    }

    fn in_edges(
        &self,
        partition: PartitionId,
        node: &Cid,
        label: Option<&str>,
        page: &Page,
    ) -> Result<PageOf<LocalEdge>, ClusterError> {
        let edges = |view: &S::View| read::in_edges(view, self.group(partition), *node, label, page);
        self.with_view(partition, edges).map(local_edges)
    }

    fn page(
        &self,
        partition: PartitionId,
        wanted: &ScanFilter,
        resume: &[u8],
        limit: usize,
    ) -> Result<LocalPage, ClusterError> {
        if resume
            .first_chunk()
            .is_some_and(|group| LayoutId::of(GroupId(u32::from_be_bytes(*group))) < self.layout)
        {
            return Err(kotoba_rpc::net::database::repartitioned());
        }
        let after = (!resume.is_empty()).then(|| resume.to_vec());
        let page = Page { after, limit, examine: SCAN_ROWS_MAX, bytes: READ_BYTES_MAX };
        let group = self.group(partition);
        let mut marks = Default::default();
        let page = self.with_view(partition, |view| match wanted {
            ScanFilter::All => read::live_with_marks(view, group, None, &page, &mut marks),
            ScanFilter::Kind(kind) => read::live_with_marks(view, group, Some(*kind), &page, &mut marks),
            ScanFilter::Keys(keys) => read::by_keys(view, group, keys, &page),
            ScanFilter::Property { name, value } => match self.store.by_index(group, name, value, &page)? {
                Some(found) => Ok(found),
                None => read::by_property(view, group, name, value, &page),
            },
            ScanFilter::Label(label) => read::edges_with_label(view, group, label, &page),
        })?;
        Ok(LocalPage {
            marks,
            entities: page.items.into_iter().map(LocalEntity::from).collect(),
            resume: page.resume.map(Bytes::from),
        })
    }

    fn read_snapshot(
        &self,
        partition: PartitionId,
        request: &ReadRequest<&ReadOp>,
        quota: Quota<'_>,
    ) -> Result<ReadResponse, ClusterError> {
        self.store.read_snapshot(self.group(partition), request, quota).map_err(failed(partition))
    }

    fn finds_nothing(&self, partition: PartitionId, op: &ReadOp, timestamp: Timestamp) -> bool {
        self.store.finds_nothing(self.group(partition), op, timestamp)
    }

    fn is_collectable(&self, partition: PartitionId, horizon: Timestamp) -> Result<bool, ClusterError> {
        let group = self.group(partition);
        history::is_collectable(&self.store.group_view(group), group, horizon).map_err(failed(partition))
    }

    fn oldest_snapshot(&self, partition: PartitionId) -> Result<Timestamp, ClusterError> {
        self.with_view(partition, |view| history::oldest_snapshot(view, self.group(partition)))
    }

    fn find_purge(
        &self,
        partition: PartitionId,
        range: std::ops::Range<Timestamp>,
        after: Option<[u8; 32]>,
    ) -> Result<history::Purge, ClusterError> {
        let group = self.group(partition);
        history::Purge::find(&self.store.group_view(group), group, range, after).map_err(failed(partition))
    }

    fn measure_history(
        &self,
        partition: PartitionId,
        scan: &mut UsageScan,
    ) -> Result<Option<Usage>, ClusterError> {
        scan.step(&self.store.group_view(self.group(partition))).map_err(failed(partition))
    }

    fn scrub(&self, request: u64, erased: &dyn Fn(GroupId) -> bool) -> Result<bool, ClusterError> {
        Ok(self.store.scrub(request, erased)?)
    }

    fn may_scan_long(&self, partition: PartitionId, op: Option<&ReadOp>) -> bool {
        self.store.may_scan_long(self.group(partition), op)
    }

    fn is_unchanged(&self, partition: PartitionId, since: Timestamp) -> bool {
        // After an error the caller reads the store, which reports it.
        self.store.is_unchanged(self.group(partition), since).unwrap_or(false)
    }

    fn closed(&self, partition: PartitionId, wanted: Timestamp) -> Result<Timestamp, ClusterError> {
        self.store.closed(self.group(partition), wanted).map_err(failed(partition))
    }

    fn newest_version(&self, partition: PartitionId) -> Option<Timestamp> {
        self.store.newest_version(self.group(partition))
    }

    fn cache_rows(
        &self,
        partition: PartitionId,
        table: CachedTable,
        bytes_max: usize,
    ) -> Result<CacheLoad, ClusterError> {
        self.store.cache(self.group(partition), table, bytes_max).map_err(failed(partition))
    }

    fn cached_bytes(&self, partition: PartitionId, table: CachedTable) -> Option<usize> {
        self.store.cached_bytes(self.group(partition), table)
    }

    fn evict_rows(&self, partition: PartitionId, table: CachedTable) {
        self.store.evict(self.group(partition), table);
    }

    fn versions_written(&self) -> u64 {
        self.store.versions_written_in(self.layout)
    }

    fn estimate(&self, partition: PartitionId, kind: Kind, label: &str) -> Option<u64> {
        self.with_view(partition, |view| sample::estimate(view, self.group(partition), kind, label)).ok()
    }

    fn holders(
        &self,
        partition: PartitionId,
        scope: ReadScope<'_>,
    ) -> Result<BTreeSet<Holder>, ClusterError> {
        self.store.holders(self.group(partition), scope).map_err(failed(partition))
    }

    fn left_of_transactions(&self, partition: PartitionId) -> Result<Left, ClusterError> {
        self.store.left(self.group(partition)).map_err(failed(partition))
    }

    fn clock(&self, partition: PartitionId) -> Result<Timestamp, ClusterError> {
        self.with_view(partition, |view| graph::clock_of(view, self.group(partition)))
    }

    fn snapshot(&self, partition: PartitionId) -> Result<Frames, ClusterError> {
        let group = self.group(partition);
        let export =
            snapshot::export_backup(self.store.group_view(group), group).map_err(failed(partition))?;
        Ok(Box::new(export.map(move |frame| frame.map_err(failed(partition)))))
    }
}

impl From<read::Entity> for LocalEntity {
    fn from(entity: read::Entity) -> Self {
        Self {
            cid: entity.cid,
            version: entity.version,
            deleted: entity.deleted,
            generation: entity.generation.0,
            properties: entity.properties,
            kind: match entity.detail {
                Detail::Node { key } => LocalKind::Node { key },
                Detail::Edge(ends) => LocalKind::Edge { ends: Ends::from(&ends), label: ends.label },
            },
        }
    }
}

impl From<&EdgeEnds> for Ends {
    fn from(ends: &EdgeEnds) -> Self {
        Self {
            source: ends.source,
            source_generation: ends.source_generation.0,
            target: ends.target,
            target_generation: ends.target_generation.0,
        }
    }
}

impl From<EdgeRef> for LocalEdge {
    fn from(edge: EdgeRef) -> Self {
        Self { cid: edge.edge, ends: Ends::from(&edge.ends), label: edge.ends.label }
    }
}

fn local_edges(page: PageOf<EdgeRef>) -> PageOf<LocalEdge> {
    PageOf { items: page.items.into_iter().map(LocalEdge::from).collect(), resume: page.resume }
}

fn failed(partition: PartitionId) -> impl FnOnce(StoreError) -> ClusterError {
    move |error| {
        let code = match error {
            StoreError::Io { .. } if error.is_fd_exhaustion() => ErrorCode::Busy,
            StoreError::Io { .. } => ErrorCode::DiskFailed,
            StoreError::Full { .. } => ErrorCode::DiskFull,
            StoreError::Damaged(_) => ErrorCode::DataDirDamaged,
            StoreError::NoState(_) => ErrorCode::Unavailable,
            StoreError::Expired { .. } => ErrorCode::Expired,
        };
        ClusterError::new(code, format!("partition {} cannot be read on this node: {error}", partition.0))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    };

    use kotoba_graph::{
        GraphOperation,
        testing::{Bench, GROUP, create_node},
    };
    use kotoba_store::graph_store::{Batch, KeyRange, MemoryStore, MemoryView, Order, Visitor};

    use super::*;

    /// A store that is empty at one access, as if a snapshot were being installed.
    #[derive(Clone)]
    struct Interrupted {
        store: MemoryStore,
        accesses: Arc<AtomicUsize>,
        at: usize,
    }

    impl ReadView for Interrupted {
        fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
            self.view().get(key)
        }

        fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
            self.view().scan(range, order, visit)
        }
    }

    impl GraphStore for Interrupted {
        type View = MemoryView;

        fn view(&self) -> MemoryView {
            if self.accesses.fetch_add(1, Relaxed) == self.at {
                MemoryStore::new().view()
            } else {
                self.store.view()
            }
        }

        fn commit(&self, batch: Batch) -> Result<(), StoreError> {
            self.store.commit(batch)
        }

        fn persist(&self) -> Result<(), StoreError> {
            self.store.persist()
        }
    }

    #[test]
    fn a_read_that_meets_the_install_of_a_snapshot_is_right_or_refused() {
        let (mut bench, partition) = (Bench::new(), PartitionId::of_group(GROUP).unwrap());
        let [living, deleted] = ["living", "deleted"].map(|name| bench.ok(create_node(name)).cid);
        bench.ok(GraphOperation::DeleteNode { cid: deleted });
        type Read<'r> = &'r dyn Fn(&dyn LocalReads) -> Result<bool, ClusterError>;
        let reads: [(&str, Read<'_>); 7] = [
            ("holders", &|reads| Ok(reads.holders(partition, ReadScope::Everything)?.is_empty())),
            ("entity", &|reads| Ok(reads.entity(partition, &living)?.is_some())),
            ("generations", &|reads| Ok(reads.generations(partition, &[living])? == [1])),
            ("holds", &|reads| reads.holds(partition, &living)),
            ("block", &|reads| Ok(reads.block(partition, &living, IfTruncated::Nothing)?.is_some())),
            ("one life", &|reads| Ok(reads.live(partition, &[(deleted, 1)])? == [false])),
            ("many lives", &|reads| Ok(reads.live(partition, &[(deleted, 1); 100])? == [false; 100])),
        ];
        for (name, read) in reads {
            let answers = (0..8).map(|at| {
                let store = Interrupted { store: bench.store.clone(), accesses: Arc::default(), at };
                read(&StoredReads::new(CachingStore::new(store))).map_err(|error| error.code())
            });
            let mut answers: Vec<_> = answers.collect();
            answers.dedup();
            assert_eq!(answers, [Err(ErrorCode::Unavailable), Ok(true)], "{name}");
        }
    }
}
