//! Erases entities in all partitions of a database.
//!
//! | module | role |
//! |---|---|
//! | `targets` | finds the entities that a call names |
//! | `derived` | repeats an erasure in branches and predecessors |
//! | `log` | records erasures for the archive |

mod derived;
mod log;
mod targets;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::try_join_all;
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{
    Cid,
    history::HistoryEntry,
    mvcc::{Found, HistoryQuery, Identity, ReadOp},
    transaction::RowKey,
};
use kotoba_isolation::{
    Transaction,
    reader::{NAMED_MAX, PartitionRead},
};
use kotoba_placement::{PartitionId, partition_of};
use kotoba_txn::{Outcome, Timestamp};

use self::targets::{stored_edges_of, stored_entities};
pub use self::{
    derived::Propagation,
    log::{ErasureLog, PendingErasure},
    targets::{Request, ResolvedTargets, Target, listed},
};
use crate::{Jobs, Layout};

/// Entities that one log entry erases.
const PLACES_PER_ENTRY: usize = 128;
/// How often a long erasure renews its mark in the control group.
const RENEWAL: Duration = Duration::from_secs(20);

/// The calls of a statement.
#[derive(Debug, Default)]
pub struct Erasure {
    pub calls: BTreeMap<Request, ResolvedTargets>,
    /// How long it waits for copies, and for the nodes to rewrite their files.
    pub wait: Duration,
}

impl Erasure {
    pub fn entities(&self, keeps_current: bool) -> BTreeSet<Identity> {
        let calls = self.calls.iter().filter(|(request, _)| request.keeps_current == keeps_current);
        calls.flat_map(|(_, resolved)| &resolved.entities).copied().collect()
    }
}

impl Jobs<'_> {
    /// Erases all that a statement has asked for in one database, and has the nodes rewrite their files.
    pub async fn erase(self, any: &(dyn Layout + 'static), erasure: &Erasure) -> Result<(), ClusterError> {
        let (mut marks, mut marked_at) = (Vec::new(), None);
        for keeps_current in [false, true] {
            for entities in Vec::from_iter(erasure.entities(keeps_current)).chunks(bound!(NAMED_MAX)) {
                if marked_at.is_none_or(|at| self.since(at) >= RENEWAL) {
                    marked_at = Some(self.node.elapsed());
                    marks.push(self.layout(any.database().home())?.mark_erasing(&marks).await?);
                }
                any.begin_erasing();
                self.across_layouts(any, |layout| async move {
                    self.erase_entities(&*layout, entities, keeps_current).await
                })
                .await?;
            }
        }
        // An unknown entity may have been collected, and stays in the files until they are rewritten.
        if marks.is_empty() && any.retention()?.horizon() == Timestamp::ZERO {
            return Ok(());
        }
        // The archive may still have those too.
        let unknown = erasure.calls.values().flat_map(|resolved| &resolved.unknown);
        for entities in Vec::from_iter(unknown.filter_map(Target::identity)).chunks(bound!(NAMED_MAX)) {
            self.with_erasure_logged(any, entities.to_vec(), Box::pin(async { Ok(()) })).await?;
        }
        // The timestamp is issued after the entries were applied.
        any.change_retention(|retention, now| {
            retention.erased = retention.erased.max(now);
            retention.erasing.retain(|mark| !marks.contains(mark));
            Ok(())
        })
        .await
    }

    async fn erase_entities(
        self,
        layout: &(dyn Layout + 'static),
        entities: &[Identity],
        keeps_current: bool,
    ) -> Result<(), ClusterError> {
        let mut reader = layout.fresh_reader().await?;
        let (nodes, edges) = stored_entities(&mut reader, entities).await?;
        let edges = reader.incarnations(edges).await?.concat();
        let logged = BTreeSet::from_iter(edges.iter().map(|edge| &edge.identity).chain(entities).copied());
        let erasing = Box::pin(self.erase_stored(layout, reader, nodes, edges, keeps_current));
        self.with_erasure_logged(layout, Vec::from_iter(logged), erasing).await
    }

    /// Erases a node after its edges, so that a retry after a failure still finds it.
    async fn erase_stored(
        self,
        layout: &(dyn Layout + 'static),
        mut reader: Box<Transaction>,
        nodes: Vec<Found>,
        edges: Vec<Found>,
        keeps_current: bool,
    ) -> Result<(), ClusterError> {
        if keeps_current {
            // An edge that has lost an endpoint has no current version to keep.
            let named = edges.iter().map(|edge| (edge.identity, edge.edge.as_ref().map(|ends| ends.source)));
            let live =
                BTreeSet::from_iter(reader.edges(named.collect()).await?.iter().map(|edge| edge.identity));
            let (kept, lost): (Vec<_>, _) =
                edges.into_iter().partition(|edge| edge.deleted || live.contains(&edge.identity));
            self.erase_found(layout, &lost, false).await?;
            return self.erase_found(layout, &[nodes, kept].concat(), true).await;
        }
        let edges = [edges, stored_edges_of(&mut reader, &nodes).await?].concat();
        self.erase_found(layout, &edges, false).await?;
        self.erase_found(layout, &nodes, false).await?;
        // This reader resolves every earlier lock. A later transaction that has read one of the nodes fails its validation.
        let mut later = stored_edges_of(&mut *layout.fresh_reader().await?, &nodes).await?;
        // An edge that was created again has another generation.
        let erased = BTreeSet::from_iter(edges.iter().map(|edge| (edge.identity, edge.generation)));
        later.retain(|edge| !erased.contains(&(edge.identity, edge.generation)));
        self.erase_found(layout, &later, false).await
    }

    async fn erase_found(
        self,
        layout: &(dyn Layout + 'static),
        found: &[Found],
        keeps_current: bool,
    ) -> Result<(), ClusterError> {
        let mut places = BTreeMap::<PartitionId, BTreeSet<RowKey>>::new();
        for entity in found {
            let node = Cid::from_digest(entity.edge.as_ref().map_or(entity.identity, |edge| edge.source));
            places
                .entry(partition_of(&node.to_bytes(), layout.partition_count()))
                .or_default()
                .insert(entity.place());
        }
        let erasing = places.into_iter().map(|(partition, places)| async move {
            for places in Vec::from_iter(places).chunks(bound!(PLACES_PER_ENTRY)) {
                self.erase_places(layout, partition, places, keeps_current).await?;
            }
            Ok(())
        });
        try_join_all(Vec::from_iter(erasing)).await.map(drop)
    }

    async fn erase_places(
        self,
        layout: &(dyn Layout + 'static),
        partition: PartitionId,
        places: &[RowKey],
        keeps_current: bool,
    ) -> Result<(), ClusterError> {
        let (began, limit) = (self.node.elapsed(), self.node.settings().long_timeout);
        while self.since(began) < limit {
            let mut reader = layout.fresh_reader().await?;
            let entry =
                HistoryEntry::Erase { after: reader.timestamp(), places: places.to_vec(), keeps_current };
            if layout.propose_history(partition, &entry).await? == Outcome::Done {
                return Ok(());
            }
            // This read waits for all locks in the partition.
            reader
                .fetch(vec![PartitionRead::new(partition, ReadOp::History(HistoryQuery::Earliest))])
                .await?;
        }
        let what = "the erasure is incomplete: transactions keep locking one of the entities";
        Err(ClusterError::new(ErrorCode::UnknownOutcome, what))
    }
}

impl dyn Layout {
    /// Records an erasure in progress, so that the files are rewritten even if this node dies. Returns the mark that replaces the earlier
    /// ones.
    async fn mark_erasing(&self, earlier: &[Timestamp]) -> Result<Timestamp, ClusterError> {
        let mark = self.unique_timestamp().await?;
        let marking = self.change_retention(|retention, _| {
            retention.erasing.retain(|mark| !earlier.contains(mark));
            retention.erasing.push(mark);
            Ok(())
        });
        marking.await.map(|()| mark)
    }
}
