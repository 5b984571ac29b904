//! Erases entities in all partitions, and waits until the nodes have rewritten their files. Every step may be repeated.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use futures_util::future::join_all;
use kotoba_consensus::{placement::PartitionId, raft::PeerId};
use kotoba_graph::{
    Cid,
    history::HistoryEntry,
    mvcc::{Found, HistoryQuery, Identity, ReadOp},
    transaction::RowKey,
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::{Outcome, Timestamp};
use tokio::time::{Instant, sleep};

use crate::{
    Transaction, TransactionManager,
    calls::{Call, Reply},
    read::requests::{NAMED_MAX, PartitionRead},
    supervision::activity::{Abort, Activity},
};

/// Entities that one log entry erases, and nodes whose edges are looked up at a time.
const PLACES_PER_ENTRY: usize = 128;
const NODES_AT_ONCE: usize = 8;
/// How often the members are asked whether they are done, and how long one is waited for that does not answer.
const POLL: Duration = Duration::from_millis(100);
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// What an erasure has found.
#[derive(Debug, Default)]
pub(super) struct Erased {
    pub(super) nodes: usize,
    pub(super) edges: usize,
    /// Identities that no partition has.
    pub(super) unknown: BTreeSet<Identity>,
}

/// Transactions that may still read erased data, each with its version of the projection.
#[derive(Debug)]
pub struct ProjectionReaders(Vec<(Weak<Activity>, u64)>);

impl ProjectionReaders {
    /// Whether all have let go of their versions. With `aborts`, the others are aborted.
    pub fn have_ended(&self, aborts: bool) -> bool {
        let mut left = self.0.iter().filter_map(|(activity, version)| {
            activity.upgrade().filter(|activity| {
                activity.projection_version.load(Ordering::Relaxed) == *version
                    && !activity.is_erasing.load(Ordering::Relaxed)
            })
        });
        if aborts {
            left.by_ref().for_each(|activity| _ = activity.terminate(Abort::Erased));
        }
        left.next().is_none()
    }
}

impl TransactionManager {
    /// Erases entities, and unless their current versions stay, the edges of the nodes among them.
    pub(super) async fn erase(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        entities: BTreeSet<Identity>,
        keeps_current: bool,
    ) -> Result<Erased, ClusterError> {
        activity.is_erasing.store(true, Ordering::Relaxed);
        let (mut erased, mut edges) =
            (Erased { unknown: entities.clone(), ..Erased::default() }, BTreeSet::new());
        for named in Vec::from_iter(entities).chunks(bound!(NAMED_MAX)) {
            let mut reader = self.fresh_reader(activity).await?;
            let [nodes, own_edges] =
                [ReadOp::Nodes, ReadOp::Edges].map(|read| reader.everywhere(read(named.to_vec())));
            let found = reader.read_to_end([nodes, own_edges].concat()).await?;
            self.erase_found(activity, &found, keeps_current).await?;
            found.iter().for_each(|entity| _ = erased.unknown.remove(&entity.identity));
            edges.extend(found.iter().filter(|entity| entity.edge.is_some()).map(|edge| edge.identity));
            let nodes = Vec::from_iter(found.iter().filter(|entity| entity.edge.is_none()));
            erased.nodes += nodes.len();
            // This reader resolves every earlier lock. A later transaction that has read one of the nodes fails its validation.
            let mut reader = self.fresh_reader(activity).await?;
            for nodes in nodes.chunks(NODES_AT_ONCE).filter(|_| !keeps_current) {
                let reads = nodes
                    .iter()
                    .flat_map(|node| reader.everywhere(ReadOp::History(HistoryQuery::Edges(node.identity))));
                let mut incident = reader.read_to_end(reads.collect()).await?;
                incident.retain(|edge| edges.insert(edge.identity));
                self.erase_found(activity, &incident, false).await?;
            }
        }
        erased.edges = edges.len();
        // An unknown entity may be a collected edge, which stays in the files until they are rewritten.
        if erased.nodes + erased.edges > 0 || self.retention()?.horizon() > Timestamp::ZERO {
            // The timestamp is issued after the entries were applied.
            self.change_retention(|retention, now| {
                retention.erased = retention.erased.max(now);
                Ok(())
            })
            .await?;
        }
        Ok(erased)
    }

    async fn fresh_reader(self: &Arc<Self>, activity: &Arc<Activity>) -> Result<Transaction, ClusterError> {
        Ok(self.reader_at(activity, self.allocate_timestamp(self.deadline()).await?))
    }

    async fn erase_found(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        found: &[Found],
        keeps_current: bool,
    ) -> Result<(), ClusterError> {
        let mut places = BTreeMap::<PartitionId, Vec<RowKey>>::new();
        for entity in found {
            let identity = Cid::from_digest(entity.identity);
            let source = entity.edge.as_ref().map_or(identity, |edge| Cid::from_digest(edge.source));
            let place = entity
                .edge
                .as_ref()
                .map_or_else(|| RowKey::node(identity), |edge| RowKey::edge(source, &edge.label, identity));
            places.entry(self.partition_of_node(&source)).or_default().push(place);
        }
        let erasing = places.iter().map(|(partition, places)| async move {
            for places in places.chunks(bound!(PLACES_PER_ENTRY)) {
                self.erase_places(activity, *partition, places, keeps_current).await?;
            }
            Ok(())
        });
        join_all(erasing).await.into_iter().collect()
    }

    async fn erase_places(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        partition: PartitionId,
        places: &[RowKey],
        keeps_current: bool,
    ) -> Result<(), ClusterError> {
        let until = self.large_step_deadline();
        while Instant::now() < until {
            let mut reader = self.fresh_reader(activity).await?;
            let entry =
                HistoryEntry::Erase { after: reader.timestamp, places: places.to_vec(), keeps_current };
            if self.propose_history(partition, &entry).await? == Outcome::Done {
                return Ok(());
            }
            // This read waits for all locks in the partition.
            reader.ask(vec![PartitionRead::new(partition, ReadOp::History(HistoryQuery::Earliest))]).await?;
        }
        let what = "the erasure is incomplete: transactions keep locking one of the entities";
        Err(ClusterError::new(ErrorCode::UnknownOutcome, what))
    }

    /// Waits until all members have removed erased data from their files. Returns those that have not.
    pub(super) async fn await_scrubbed(&self, wait: Duration) -> Result<Vec<String>, ClusterError> {
        let (erased, began, meta) = (self.retention()?.erased, Instant::now(), self.router.handle.meta());
        let waiting = meta.active().map(|(peer, member)| async move {
            let mut heard = began;
            loop {
                match self.scrubbed_at(peer).await {
                    Some(scrubbed) if scrubbed >= erased => return None,
                    Some(_) => heard = Instant::now(),
                    None => {}
                }
                if began.elapsed() >= wait || heard.elapsed() >= SILENCE_MAX {
                    return Some(member.node.0.clone());
                }
                sleep(POLL).await;
            }
        });
        Ok(join_all(Vec::from_iter(waiting)).await.into_iter().flatten().collect())
    }

    /// The transactions that hold a projection now.
    pub fn projection_readers(&self) -> ProjectionReaders {
        let reader = |(_, activity): (u64, Arc<Activity>)| {
            let version = activity.projection_version.load(Ordering::Relaxed);
            (version > 0).then(|| (Arc::downgrade(&activity), version))
        };
        ProjectionReaders(self.registry.all().filter_map(reader).collect())
    }

    /// The last erasure that this node has removed from its files.
    pub fn scrubbed(&self) -> Timestamp {
        Timestamp(self.router.handle.shared.scrubbed.load(Ordering::Acquire))
    }

    async fn scrubbed_at(&self, peer: PeerId) -> Option<Timestamp> {
        if peer == self.peer() {
            return Some(self.scrubbed());
        }
        match self.call(peer, || Call::Scrubbed, SILENCE_MAX).await {
            Ok(Some(Reply::Scrubbed(timestamp))) => Some(timestamp),
            _ => None,
        }
    }
}
