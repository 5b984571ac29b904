//! The path of single reads, whichever nodes hold the data.
//!
//! A node with a replica reads it once it is as fresh as the caller requires (`Barriers`). Otherwise it forwards the request, once, to a
//! node that has one. An edge is visible only while both endpoints are live in the generations that it was created for, so the endpoints
//! are looked up as well, batched by partition.
//!
//! Calls to other nodes are boxed: a read's future is copied several times, and few reads make one.

pub mod context;
pub mod neighbors;
pub mod remote;
mod search;

#[cfg(feature = "fuzzing")]
pub use self::search::recode_search_cursor;
use std::{
    collections::{BTreeMap, BTreeSet},
    iter::repeat,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use kotoba_base::{
    InsertAll as _,
    limits::{ANSWER_BYTES_MAX, ANSWER_ENTITIES_MAX, ANSWER_NEIGHBORS_MAX},
};
use kotoba_consensus::raft::Index;
use kotoba_graph::{
    Cid, Marks, Properties,
    read::{HistoryPage, IfTruncated},
    transaction::ReadScope,
};
use kotoba_placement::{PartitionId, PeerIdExt as _};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{Entity, EntityKind, Query, QueryResult, ReadPlace, Version},
    wire::size,
};
use kotoba_runtime::tasks::JoinSet;

use self::{
    context::{Freshness, ReadContext},
    neighbors::NeighborQuery,
    remote::blocking,
};
use crate::{
    routing::Router,
    state::local::{Ends, LocalEdge, LocalEntity, LocalKind, LocalPage, ScanFilter},
};

/// Entities read from a store at a time by a query.
pub(crate) const PAGE_ENTITIES: usize = 512;

/// A read's result, and the index that it was read at.
#[derive(Clone, Debug)]
pub struct Found<T> {
    pub value: T,
    pub partition: PartitionId,
    pub index: Index,
}

/// A page of a partition scan.
#[derive(Clone, Debug)]
pub struct Page {
    pub entities: Vec<Entity>,
    pub marks: BTreeMap<Cid, Marks>,
    pub resume: Option<Bytes>,
}

/// Reads of the graph.
#[derive(Clone, Debug)]
pub struct Reads {
    pub(crate) router: Arc<Router>,
}

impl Reads {
    pub fn new(router: Arc<Router>) -> Self {
        Self { router }
    }

    /// An entity by its identity.
    pub async fn entity(
        &self,
        cid: Cid,
        context: ReadContext<'_>,
    ) -> Result<Option<Found<Entity>>, ClusterError> {
        let first = self.first_partition(&cid, context).await?;
        if let Some(found) = self.entity_in(first, cid, context).await? {
            return Ok(Some(found));
        }
        match self.other_partition(cid, first, context).await? {
            Some(partition) => self.entity_in(partition, cid, context).await,
            None => Ok(None),
        }
    }

    /// The bytes of a block.
    pub async fn block(
        &self,
        cid: Cid,
        truncated: IfTruncated,
        context: ReadContext<'_>,
    ) -> Result<Option<Found<Bytes>>, ClusterError> {
        let first = self.first_partition(&cid, context).await?;
        if let Some(found) = self.block_in(first, cid, truncated, context).await? {
            return Ok(Some(found));
        }
        match self.other_partition(cid, first, context).await? {
            Some(partition) => self.block_in(partition, cid, truncated, context).await,
            None => Ok(None),
        }
    }

    /// A page of an entity's versions after the oldest `skip`.
    pub async fn history(
        &self,
        cid: Cid,
        skip: u64,
        context: ReadContext<'_>,
    ) -> Result<Option<Found<HistoryPage<Version>>>, ClusterError> {
        let first = self.first_partition(&cid, context).await?;
        if let Some(found) = self.history_in(first, cid, skip, context).await? {
            return Ok(Some(found));
        }
        match self.other_partition(cid, first, context).await? {
            Some(partition) => self.history_in(partition, cid, skip, context).await,
            None => Ok(None),
        }
    }

    /// Runs a query from the `resume` position of an earlier response. Returns at most `limit` entities, or a full response for 0. A search
    /// that exceeds `time_limit` returns its resume position.
    pub async fn query(
        &self,
        query: &Query,
        resume: &[u8],
        limit: usize,
        time_limit: Option<Duration>,
        context: ReadContext<'_>,
    ) -> Result<QueryResult, ClusterError> {
        match query {
            Query::Get(cid) => {
                let found = self.entity(*cid, context).await?;
                Ok(QueryResult {
                    entities: found.map(|found| found.value).into_iter().collect(),
                    ..QueryResult::default()
                })
            }
            Query::Neighbors { cid, direction, label } => {
                let selection = NeighborQuery { node: *cid, direction: *direction, label: label.as_deref() };
                let limit = match limit {
                    0 => ANSWER_NEIGHBORS_MAX,
                    limit => limit.min(ANSWER_NEIGHBORS_MAX),
                };
                let (neighbors, cut) = self.first_neighbors(selection, limit, context).await?;
                Ok(QueryResult { neighbors, cut, ..QueryResult::default() })
            }
            Query::ByLabel(_) => self.search(query, resume, limit, time_limit, context).await,
            Query::ByProperty { value, .. } => {
                value.check()?;
                self.search(query, resume, limit, time_limit, context).await
            }
        }
    }

    /// The visible entities of one partition, page by page.
    pub async fn page(
        &self,
        partition: PartitionId,
        wanted: ScanFilter,
        resume: Bytes,
        limit: usize,
        context: ReadContext<'_>,
    ) -> Result<Page, ClusterError> {
        let limit = if limit == 0 { PAGE_ENTITIES } else { limit.min(ANSWER_ENTITIES_MAX) };
        if self.serves_locally(partition, context)? {
            self.await_fresh(partition, context).await?;
            return self.local_page(partition, wanted, resume, limit, context).await;
        }
        remote::page(self, partition, wanted, resume, limit, context).await
    }

    /// The generations of nodes of one partition; 0 for one that is not live.
    pub async fn generations(
        &self,
        partition: PartitionId,
        cids: &[Cid],
        context: ReadContext<'_>,
    ) -> Result<Vec<u64>, ClusterError> {
        if self.serves_locally(partition, context)? {
            self.await_fresh_for(partition, ReadScope::Lives(cids), context).await?;
            return self.router.reads.generations(partition, cids);
        }
        self.look_up(partition, cids, context).await
    }

    async fn look_up(
        &self,
        partition: PartitionId,
        cids: &[Cid],
        context: ReadContext<'_>,
    ) -> Result<Vec<u64>, ClusterError> {
        let found =
            Box::pin(self.router.lookup(partition, cids, Vec::new(), context.to_wire(partition))).await?;
        context.note_wire(found.staleness);
        Ok(found.generations)
    }

    // ------------------------------------------------------------ locating entities

    /// The partition of a node with this identity.
    pub fn home(&self, cid: &Cid) -> PartitionId {
        self.router.routing.meta().map.partition_of(&cid.to_bytes())
    }

    /// Whether this node can serve a partition. Fails if it cannot, and the request was already forwarded.
    pub(crate) fn serves_locally(
        &self,
        partition: PartitionId,
        context: ReadContext<'_>,
    ) -> Result<bool, ClusterError> {
        let routing = &self.router.routing;
        let here = routing.is_here(partition.group());
        if !context.forwarded {
            let for_leader =
                context.place == ReadPlace::Leader && routing.is_led_elsewhere(partition.group());
            // A slow disk only makes an eventual read staler. On a full disk the replica stops applying.
            let may_lag = matches!(context.freshness, Freshness::Eventual) && !routing.is_disk_full();
            return Ok(here && !for_leader && (may_lag || !routing.is_stalled(partition.group())));
        }
        if here {
            return Ok(true);
        }
        let what = match self.router.routing.fault(partition.group()) {
            Some(fault) => fault.what(),
            None => format!("the node asked has no replica of partition {}", partition.0),
        };
        // Another node may have one.
        Err(ClusterError::new(ErrorCode::Unavailable, what))
    }

    /// The partition to try first: the caller's hint, or the one that the CID has if it is a node's.
    async fn first_partition(
        &self,
        cid: &Cid,
        context: ReadContext<'_>,
    ) -> Result<PartitionId, ClusterError> {
        if let Some(known) = context.partition.or_else(|| self.router.locations.get(cid)) {
            return Ok(known);
        }
        let home = self.home(cid);
        if context.forwarded || !matches!(context.freshness, Freshness::Session(_)) {
            return Ok(home);
        }
        // The session's index belongs to the entity's partition. Another partition might never reach it.
        if self.router.routing.is_here(home.group()) && self.router.reads.holds(home, cid)? {
            return Ok(home);
        }
        let found = match self.router.locate_here(cid)? {
            Some(found) => Some(found),
            None => Box::pin(self.router.locate(*cid)).await?,
        };
        Ok(found.unwrap_or(home))
    }

    /// Finds the partition after the first one has missed: edges and versions may be anywhere.
    async fn other_partition(
        &self,
        cid: Cid,
        first: PartitionId,
        context: ReadContext<'_>,
    ) -> Result<Option<PartitionId>, ClusterError> {
        if context.forwarded {
            return Ok(None);
        }
        let is_tie_breaker = self.router.handle.shared.peer.is_tie_breaker();
        let found = if context.freshness == Freshness::Strong || is_tie_breaker {
            Box::pin(self.router.locate(cid)).await?
        } else {
            // A weak read does not wait, so it sees only what this node already holds.
            self.router.locate_here(&cid)?
        };
        Ok(found.filter(|partition| *partition != first))
    }

    // ------------------------------------------------------------ freshness

    /// Waits until the local replica is as fresh as the context requires, and returns its index.
    pub(crate) async fn await_fresh(
        &self,
        partition: PartitionId,
        context: ReadContext<'_>,
    ) -> Result<Index, ClusterError> {
        self.await_fresh_for(partition, ReadScope::Everything, context).await
    }

    /// Like [`Self::await_fresh`] for a narrower scope, so that the primaries of unrelated locks need not respond.
    async fn await_fresh_for(
        &self,
        partition: PartitionId,
        scope: ReadScope<'_>,
        context: ReadContext<'_>,
    ) -> Result<Index, ClusterError> {
        let (barriers, group) = (&self.router.barriers, partition.group());
        let is_usable = || {
            let applied = self.router.routing.applied(group).unwrap_or_default();
            self.router.handle.seal(group).allows_weak_read(applied, Index(context.highest_index()))
        };
        match context.freshness {
            Freshness::Session(_) if is_usable() => {
                let index = barriers.applied(partition, Index(context.index(partition))).await?;
                context.note(barriers.staleness(partition));
                Ok(index)
            }
            Freshness::Eventual if is_usable() => {
                // Take the staleness first: the state that is read afterwards is no older.
                context.note(barriers.staleness(partition));
                let hint = self.router.handle.hint(partition.group());
                Ok(hint.map_or(Index::ZERO, |hint| hint.applied()))
            }
            _ => {
                let index = self.router.fresh(partition, context.mode, scope).await?;
                let wanted = Index(context.index(partition));
                if wanted > index { Box::pin(barriers.applied(partition, wanted)).await } else { Ok(index) }
            }
        }
    }

    /// Waits until the local replicas among these partitions are fresh.
    pub(crate) async fn await_local_fresh(
        &self,
        partitions: impl Iterator<Item = PartitionId>,
        context: ReadContext<'_>,
    ) -> Result<(), ClusterError> {
        let here = |partition: &PartitionId| self.router.routing.is_here(partition.group());
        self.await_all_fresh(partitions.filter(here).map(|partition| (partition, None)).insert_all(), context)
            .await
    }

    /// A partition with a list of nodes needs only their generations to be fresh.
    async fn await_all_fresh(
        &self,
        partitions: BTreeMap<PartitionId, Option<Vec<Cid>>>,
        context: ReadContext<'_>,
    ) -> Result<(), ClusterError> {
        if context.freshness != Freshness::Strong {
            // An index without a token belongs to the entity's partition. The others are read as they are.
            let context = context.elsewhere();
            for partition in partitions.into_keys() {
                self.await_fresh(partition, context).await?;
            }
            return Ok(());
        }
        let mut waiting = JoinSet::new();
        for (partition, lives) in partitions {
            let (router, mode) = (Arc::clone(&self.router), context.mode);
            waiting.spawn(async move {
                router
                    .fresh(partition, mode, lives.as_deref().map_or(ReadScope::Everything, ReadScope::Lives))
                    .await
            });
        }
        while let Some(answer) = waiting.join_next().await {
            answer.map_err(|panicked| ClusterError::new(ErrorCode::Internal, panicked.to_string()))??;
        }
        Ok(())
    }

    // ------------------------------------------------------------ one partition

    async fn entity_in(
        &self,
        partition: PartitionId,
        cid: Cid,
        context: ReadContext<'_>,
    ) -> Result<Option<Found<Entity>>, ClusterError> {
        if !self.serves_locally(partition, context)? {
            return Box::pin(remote::entity(self, partition, cid, context)).await;
        }
        let index = self.await_fresh_for(partition, ReadScope::Entity(cid), context).await?;
        let Some(entity) = self.router.reads.entity(partition, &cid)? else {
            context.note_missing(partition, index);
            return Ok(None);
        };
        let value = self.resolve_visibility(partition, vec![entity], context).await?.pop();
        Ok(value.map(|value| Found { value, partition, index }))
    }

    async fn block_in(
        &self,
        partition: PartitionId,
        cid: Cid,
        truncated: IfTruncated,
        context: ReadContext<'_>,
    ) -> Result<Option<Found<Bytes>>, ClusterError> {
        if !self.serves_locally(partition, context)? {
            return remote::block(self, partition, cid, truncated, context).await;
        }
        let index = self.await_fresh(partition, context).await?;
        let block = self.router.reads.block(partition, &cid, truncated)?;
        Ok(block.map(|value| Found { value, partition, index }))
    }

    async fn history_in(
        &self,
        partition: PartitionId,
        cid: Cid,
        skip: u64,
        context: ReadContext<'_>,
    ) -> Result<Option<Found<HistoryPage<Version>>>, ClusterError> {
        if !self.serves_locally(partition, context)? {
            return remote::history(self, partition, cid, skip, context).await;
        }
        let index = self.await_fresh_for(partition, ReadScope::Entity(cid), context).await?;
        let reads = Arc::clone(&self.router.reads);
        let history = remote::blocking(move || reads.history(partition, &cid, skip)).await?;
        Ok(history.map(|value| Found { value, partition, index }))
    }

    async fn local_page(
        &self,
        partition: PartitionId,
        wanted: ScanFilter,
        resume: Bytes,
        limit: usize,
        context: ReadContext<'_>,
    ) -> Result<Page, ClusterError> {
        let mut limit = limit;
        loop {
            let mut page = self.whole_page(partition, wanted.clone(), resume.clone(), limit, context).await?;
            match fitting(&page) {
                // What does not fit is read again with the next page, which starts after this one.
                fits if fits < page.entities.len() => limit = fits,
                _ => {
                    page.entities.retain(|entity| !entity.deleted);
                    return Ok(page);
                }
            }
        }
    }

    /// Up to `limit` matching entities, including invisible ones.
    pub(crate) async fn whole_page(
        &self,
        partition: PartitionId,
        wanted: ScanFilter,
        resume: Bytes,
        limit: usize,
        context: ReadContext<'_>,
    ) -> Result<Page, ClusterError> {
        let reads = Arc::clone(&self.router.reads);
        let page = blocking(move || reads.page(partition, &wanted, &resume, limit)).await?;
        self.resolve_page(partition, page, context).await
    }

    pub(crate) async fn resolve_page(
        &self,
        partition: PartitionId,
        page: LocalPage,
        context: ReadContext<'_>,
    ) -> Result<Page, ClusterError> {
        Ok(Page {
            entities: self.resolve_visibility(partition, page.entities, context).await?,
            marks: page.marks,
            resume: page.resume,
        })
    }

    // ------------------------------------------------------------ all partitions

    pub(crate) fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        self.router.routing.partitions()
    }

    // ------------------------------------------------------------ visibility

    pub(crate) async fn visible_edges(
        &self,
        edges: Vec<LocalEdge>,
        context: ReadContext<'_>,
    ) -> Result<Vec<LocalEdge>, ClusterError> {
        let ends: Vec<Ends> = edges.iter().map(|edge| edge.ends).collect();
        let lives = self.targets_live(&ends, context).await?;
        Ok(edges.into_iter().zip(lives).filter_map(|(edge, lives)| lives.then_some(edge)).collect())
    }

    /// Converts entities for callers. An edge counts as deleted if an endpoint is no longer live in the edge's generation.
    pub(crate) async fn resolve_visibility(
        &self,
        partition: PartitionId,
        entities: Vec<LocalEntity>,
        context: ReadContext<'_>,
    ) -> Result<Vec<Entity>, ClusterError> {
        let ends: Vec<Ends> = entities.iter().filter_map(LocalEntity::ends).collect();
        let mut lives = self.targets_live(&ends, context).await?.into_iter();
        let show = |entity: LocalEntity| {
            let dangling = entity.ends().is_some() && !lives.next().unwrap_or(false);
            Entity {
                cid: entity.cid,
                version: entity.version,
                deleted: entity.deleted || dangling,
                generation: entity.generation,
                properties: if dangling { Properties::new() } else { entity.properties },
                kind: entity.kind.into(),
                partition,
            }
        };
        Ok(entities.into_iter().map(show).collect())
    }

    /// Whether each edge's target is live in the edge's generation. The source was checked in the edge's partition.
    async fn targets_live(&self, ends: &[Ends], context: ReadContext<'_>) -> Result<Vec<bool>, ClusterError> {
        let meta = self.router.routing.meta();
        let mut wanted: BTreeMap<PartitionId, Vec<(Cid, u64)>> = BTreeMap::new();
        for ends in ends {
            let home = meta.map.partition_of(&ends.target.to_bytes());
            wanted.entry(home).or_default().push((ends.target, ends.target_generation));
        }
        for lives in wanted.values_mut() {
            lives.sort_unstable();
            lives.dedup();
        }
        let here = wanted.iter().filter(|(partition, _)| self.router.routing.is_here(partition.group()));
        let here =
            here.map(|(partition, lives)| (*partition, Some(lives.iter().map(|(cid, _)| *cid).collect())));
        self.await_all_fresh(here.insert_all(), context).await?;
        let context = context.elsewhere();
        let mut over: BTreeSet<(Cid, u64)> = BTreeSet::new();
        for (partition, lives) in wanted {
            let is_here = self.router.routing.is_here(partition.group());
            let found = if is_here && context.freshness == Freshness::Strong {
                self.router.reads.live(partition, &lives)?
            } else {
                let cids: Vec<Cid> = lives.iter().map(|(cid, _)| *cid).collect();
                let found = if is_here {
                    // A replica that is behind may not have the node yet.
                    self.router.reads.generations(partition, &cids)?
                } else {
                    // This lookup is a request of its own: it may be sent while serving a forwarded read, and is itself never forwarded.
                    self.look_up(partition, &cids, context).await?
                };
                lives.iter().zip(found).map(|((_, life), found)| *life == found).collect()
            };
            let found = found.into_iter().chain(repeat(false));
            over.extend(lives.into_iter().zip(found).filter_map(|(life, lives)| (!lives).then_some(life)));
        }
        Ok(ends.iter().map(|ends| !over.contains(&(ends.target, ends.target_generation))).collect())
    }
}

/// How many of these entities fit into one response, but at least one.
fn fitting(Page { entities, marks, .. }: &Page) -> usize {
    let mut bytes = 0;
    let fits = entities.iter().take_while(|entity| {
        bytes += if entity.deleted { 0 } else { size::of_entity(entity) };
        bytes += marks.get(&entity.cid).map_or(0, size::of_marks);
        bytes <= ANSWER_BYTES_MAX
    });
    fits.count().max(1)
}

impl LocalEntity {
    fn ends(&self) -> Option<Ends> {
        match &self.kind {
            LocalKind::Edge { ends, .. } => Some(*ends),
            LocalKind::Node { .. } => None,
        }
    }
}

impl From<LocalKind> for EntityKind {
    fn from(kind: LocalKind) -> Self {
        match kind {
            LocalKind::Node { key } => Self::Node { key },
            LocalKind::Edge { label, ends } => Self::Edge { label, source: ends.source, target: ends.target },
        }
    }
}
