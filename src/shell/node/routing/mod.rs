//! Request routing: any node accepts any request.
//!
//! The router finds an entity's partition, and the nodes that can serve it. No request depends on its state, which consists of hints
//! (`hints`) and immutable facts (`locations`).

pub(crate) mod barrier;
mod cluster;
mod hints;
pub mod hooks;
pub(crate) mod locations;

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, Mutex, OnceLock, Weak},
    time::Duration,
};

pub(crate) use barrier::Barriers;
use bytes::Bytes;
pub use hints::{Route, Routing};
use kotoba_consensus::raft::{GroupId, PeerId, ReadMode};
use kotoba_db_cluster_proto::v1::{
    ClientResponse, GetBlockRequest, LookupRequest, LookupResponse, ReadOptions,
};
use kotoba_graph::{Block, Cid, read::IfTruncated, transaction::ReadScope};
use kotoba_placement::{PartitionId, database::LayoutId, health::TICK};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::{self, channels::Channels},
    wire::errors,
};
use kotoba_runtime::{MutexExt as _, tasks::JoinSet};
use locations::{Locations, Targets};
use tokio::time::timeout;

use crate::{
    handle::NodeHandle,
    peers::{ForwardResponder, Peers},
    state::local::LocalReads,
};

/// Routes each request of a database to a node that can serve it.
#[derive(Debug)]
pub struct Router {
    pub handle: NodeHandle,
    pub routing: Arc<Routing>,
    pub peers: Peers,
    pub channels: Arc<Channels>,
    pub reads: Arc<dyn LocalReads>,
    pub barriers: Arc<Barriers>,
    pub(crate) locations: Locations,
    pub(crate) targets: Targets,
    pub deadline: Duration,
    /// The routers of all layouts on this node.
    all: Arc<Mutex<BTreeMap<LayoutId, Weak<Self>>>>,
    pub hooks: OnceLock<tokio::sync::mpsc::UnboundedSender<(hooks::TransactionHook, hooks::Reply)>>,
}

impl Router {
    /// A router that gives each request `deadline`.
    pub(crate) fn new(
        handle: NodeHandle,
        routing: Arc<Routing>,
        peers: Peers,
        channels: Arc<Channels>,
        reads: Arc<dyn LocalReads>,
        deadline: Duration,
    ) -> Self {
        let barriers =
            Arc::new(Barriers::new(handle.clone(), Arc::clone(&routing), Arc::clone(&channels), deadline));
        Self {
            all: Arc::default(),
            handle,
            routing,
            peers,
            channels,
            reads,
            barriers,
            locations: Locations::default(),
            targets: Targets::default(),
            deadline,
            hooks: OnceLock::new(),
        }
    }

    /// A new router for a layout. `None`: it is deleted, or not known yet.
    pub fn of_layout(&self, id: LayoutId) -> Option<Arc<Self>> {
        let handle = self.handle.of_layout(id)?;
        let (routing, channels) = (Routing::new(handle.clone()), self.channels.of_layout(id));
        let router = Self::new(
            handle,
            routing.into(),
            self.peers.clone(),
            channels.into(),
            self.reads.of_layout(id),
            self.deadline,
        );
        let router = Arc::new(Self { all: Arc::clone(&self.all), ..router });
        let mut all = self.all.locked();
        all.retain(|_, router| router.strong_count() > 0);
        all.insert(id, Arc::downgrade(&router));
        Some(router)
    }

    /// The router of the layout that has replaced this one.
    pub(crate) fn successor(&self) -> Option<Arc<Self>> {
        let id = self.handle.successor()?;
        self.all.locked().get(&id)?.upgrade()
    }

    /// The partition where a client expects an entity. After a repartitioning that may be one of any layout, so it is ignored.
    pub fn hinted_partition(&self, hint: Option<u32>) -> Result<Option<PartitionId>, ClusterError> {
        let layout = &self.handle.layout;
        // One partition needs no hint, so even a wrong one is accepted.
        hint.filter(|_| layout.is_home() && layout.is_serving() && layout.partitions > 1)
            .map(|hint| self.checked_partition(hint))
            .transpose()
    }

    /// Forwards an entry to another node, which proposes it. The wire names the partition by its global group id minus one.
    pub fn forward(&self, peer: PeerId, partition: PartitionId, entry: Bytes, responder: ForwardResponder) {
        self.peers.forward_with(peer, self.handle.layout.group(partition.group()).0 - 1, entry, responder);
    }

    /// Like [`Routing::route`], but prefers connected nodes when it guesses: a call to an unresponsive machine takes its whole timeout, and
    /// a transaction makes many.
    pub fn route(&self, group: GroupId, attempt: u32) -> Route {
        let route = self.routing.route(group, attempt);
        let Route::Peer(guess) = route else { return route };
        if self.routing.is_here(group) {
            return route;
        }
        let (connected, mut others) = (self.peers.connected(), self.routing.replicas(group));
        others.retain(|peer| connected.contains(peer));
        if connected.contains(&guess) || others.is_empty() || mutant!(RouteToDisconnectedNode) {
            return route;
        }
        Route::Peer(others[attempt as usize % others.len()])
    }

    /// Awaits a call that is safe to repeat, but gives it up when the peer falls silent: another node will soon lead.
    pub async fn unless_silent<T>(
        &self,
        peer: PeerId,
        call: impl Future<Output = Result<T, ClusterError>>,
    ) -> Result<T, ClusterError> {
        let mut call = pin!(call);
        loop {
            if let Ok(answer) = timeout(TICK, &mut call).await {
                return answer;
            }
            if self.handle.shared.health.borrow().silent.contains(&peer) {
                let what = format!(
                    "the node at {} has stopped answering",
                    self.routing.address(peer).unwrap_or_default()
                );
                return Err(ClusterError::new(ErrorCode::Unavailable, what));
            }
        }
    }

    /// Adds the map epoch and the leader's address to a response, for the client's next request.
    pub(crate) fn add_routing_hints(&self, response: &mut ClientResponse) {
        let meta = self.routing.meta();
        self.handle.database.learn_timestamp(kotoba_txn::Timestamp(response.number));
        response.map_epoch = meta.map.epoch;
        if response.leader_address.is_empty() {
            let leader = self.routing.leader(PartitionId(response.partition).group());
            if let Some(member) = leader.and_then(|peer| meta.members.get(&peer)) {
                response.leader_address.clone_from(&member.address);
            }
        }
    }

    /// # Errors
    /// If the cluster has no such partition.
    pub fn checked_partition(&self, partition: u32) -> Result<PartitionId, ClusterError> {
        let count = self.routing.meta().map.partition_count;
        if partition < count {
            return Ok(PartitionId(partition));
        }
        let what = format!("partition {partition} was named, the cluster has partitions 0 to {}", count - 1);
        Err(ClusterError::new(ErrorCode::NotFound, what))
    }

    /// Reads the generations of `cids`, all of one partition, linearizably; 0 for a node that is not live.
    pub(crate) async fn live_generations(
        &self,
        partition: PartitionId,
        cids: Vec<Cid>,
    ) -> Result<Vec<u64>, ClusterError> {
        if self.routing.keeps_up(partition.group()) {
            self.fresh(partition, ReadMode::Index, ReadScope::Lives(&cids)).await?;
            return self
                .reads
                .generations(partition, &cids)
                .and_then(|found| self.learn_clock(partition).map(|()| found));
        }
        let options = ReadOptions { partition: Some(partition.0), forwarded: true, ..ReadOptions::default() };
        Ok(self.lookup(partition, &cids, Vec::new(), options).await?.generations)
    }

    /// Like [`Self::live_generations`], for a cluster with transactions: see [`target_generation_at`](kotoba_graph::read::target::target_generation_at).
    pub async fn target_lives(
        &self,
        partition: PartitionId,
        targets: Vec<(Cid, u64)>,
    ) -> Result<Vec<u64>, ClusterError> {
        let (cids, timestamps): (Vec<_>, _) = targets.iter().copied().unzip();
        if self.routing.keeps_up(partition.group()) {
            self.fresh(partition, ReadMode::Index, ReadScope::Lives(&cids)).await?;
            return self
                .reads
                .target_lives(partition, &targets)
                .and_then(|found| self.learn_clock(partition).map(|()| found));
        }
        let options = ReadOptions { partition: Some(partition.0), forwarded: true, ..ReadOptions::default() };
        Ok(self.lookup(partition, &cids, timestamps, options).await?.generations)
    }

    /// Makes this node's next writes follow what a local replica has applied, so that no edge gets a lower timestamp than its target.
    fn learn_clock(&self, partition: PartitionId) -> Result<(), ClusterError> {
        self.reads.clock(partition).map(|clock| self.handle.database.learn_timestamp(clock))
    }

    /// Gets the generations of live nodes from another node, one for each CID.
    pub(crate) async fn lookup(
        &self,
        partition: PartitionId,
        cids: &[Cid],
        timestamps: Vec<u64>,
        options: ReadOptions,
    ) -> Result<LookupResponse, ClusterError> {
        let wanted = cids.len();
        let texts: Vec<String> = cids.iter().map(ToString::to_string).collect();
        let request = LookupRequest {
            partition: partition.0,
            cids: texts,
            numbers: timestamps,
            options: Some(options),
        };
        let found = self
            .call_replicas(partition, |address| {
                let (client, request) = (self.channels.reads(&address), request.clone());
                async move {
                    let mut client = client?;
                    let call = |request| async move { client.lookup(request).await };
                    let answer = net::within(self.deadline, request, call).await;
                    answer.map(tonic::Response::into_inner).map_err(|status| errors::of_status(&status))
                }
            })
            .await?;
        self.handle.database.learn_timestamp(kotoba_txn::Timestamp(found.clock));
        if found.generations.len() == wanted {
            return Ok(found);
        }
        let what = format!(
            "a node answered {} of {wanted} look-ups in partition {}",
            found.generations.len(),
            partition.0
        );
        Err(ClusterError::new(ErrorCode::Internal, what))
    }

    /// Tries the partition's replicas, the leader first, until one responds.
    pub async fn call_replicas<T, F, A>(&self, partition: PartitionId, call_at: F) -> Result<T, ClusterError>
    where
        F: Fn(String) -> A,
        A: Future<Output = Result<T, ClusterError>>,
    {
        let group = partition.group();
        let attempts =
            u32::try_from(self.routing.replicas(group).len()).unwrap_or(u32::MAX).saturating_mul(2).max(2);
        let mut last = self.routing.fault(group).unwrap_or(ClusterError::NoLeader);
        for attempt in 0..attempts {
            let Route::Peer(peer) = self.routing.route(group, attempt) else { continue };
            // Any replica can respond, so a sick one would otherwise be used for ever.
            if !self.handle.shared.health.borrow().is_fit(peer) {
                self.routing.distrust(group, peer);
            }
            let Some(address) = self.routing.address(peer) else { continue };
            match self.unless_silent(peer, Box::pin(call_at(address))).await {
                Ok(answer) => return Ok(answer),
                Err(error) if errors::is_transient(&error) => {
                    self.routing.distrust(group, peer);
                    last = error;
                }
                Err(error) => return Err(error),
            }
        }
        Err(last)
    }

    /// The partition that holds an entity or block. `None` only after a linearizable miss in every partition.
    pub(crate) async fn locate(self: &Arc<Self>, cid: Cid) -> Result<Option<PartitionId>, ClusterError> {
        if let Some(partition) =
            self.locations.get(&cid).map_or_else(|| self.locate_here(&cid), |known| Ok(Some(known)))?
        {
            return Ok(Some(partition));
        }
        let mut lookups = JoinSet::new();
        for partition in self.routing.partitions() {
            let router = Arc::clone(self);
            lookups.spawn(async move { (partition, router.block(partition, cid).await) });
        }
        let mut failure = None;
        while let Some(answer) = lookups.join_next().await {
            match answer {
                Ok((partition, Ok(Some(_)))) => {
                    self.locations.remember(cid, partition);
                    return Ok(Some(partition));
                }
                Ok((_, Ok(None))) => {}
                Ok((partition, Err(error))) => failure = Some(not_everywhere(&cid, partition, &error)),
                Err(panicked) => {
                    failure = Some(ClusterError::new(
                        ErrorCode::Internal,
                        format!("looking for {cid} failed: {panicked}"),
                    ));
                }
            }
        }
        match failure {
            Some(failure) => Err(failure),
            None => Ok(None),
        }
    }

    /// Searches the local replicas, however stale they are: locations never change.
    pub(crate) fn locate_here(&self, cid: &Cid) -> Result<Option<PartitionId>, ClusterError> {
        for partition in self.routing.partitions() {
            if self.routing.is_here(partition.group()) && self.reads.holds(partition, cid)? {
                self.locations.remember(*cid, partition);
                return Ok(Some(partition));
            }
        }
        Ok(None)
    }

    /// An edge's partition and target. `None` only after a linearizable miss in every partition. The partition `hint` is tried first.
    pub(crate) async fn find_edge(
        self: &Arc<Self>,
        edge: Cid,
        hint: Option<PartitionId>,
    ) -> Result<Option<EdgePlace>, ClusterError> {
        let mut found = match hint.filter(|hint| hint.0 < self.handle.layout.partitions) {
            Some(partition) => self.block(partition, edge).await?.map(|block| (partition, block)),
            None => None,
        };
        if found.is_none() {
            let Some(partition) = self.locate(edge).await? else { return Ok(None) };
            found = self.block(partition, edge).await?.map(|block| (partition, block));
        }
        let Some((partition, block)) = found else { return Ok(None) };
        self.locations.remember(edge, partition);
        let damaged = |error| ClusterError::new(ErrorCode::Internal, format!("the block {edge}: {error}"));
        let target = match Block::decode(&block).map_err(damaged)? {
            Block::Edge(block) => Some(block.target),
            Block::Node(_) => None,
            Block::Version(version) => {
                let of = version.identity;
                let what = format!("{edge} is a version of {of}: changes are asked for by that");
                return Err(ClusterError::new(ErrorCode::WrongKind, what));
            }
        };
        let target = target.map(|target| {
            self.targets.remember(edge, target);
            (target, self.routing.meta().map.partition_of(&target.to_bytes()))
        });
        Ok(Some(EdgePlace { partition, target }))
    }

    /// The error for a CID that was expected to be a node's, if it is an edge's or a version's.
    pub(crate) async fn why_no_node(
        self: &Arc<Self>,
        cid: Cid,
    ) -> Result<Option<(PartitionId, ClusterError)>, ClusterError> {
        let Some(partition) = self.locate(cid).await? else { return Ok(None) };
        let block = self.block(partition, cid).await?;
        let what = match block.as_deref().map(Block::decode) {
            Some(Ok(Block::Version(version))) => {
                format!("{cid} is a version of {}: changes are asked for by that", version.identity)
            }
            Some(Ok(Block::Edge(_))) => format!("{cid} is no node but an edge"),
            Some(Ok(Block::Node(_)) | Err(_)) | None => return Ok(None),
        };
        Ok(Some((partition, ClusterError::new(ErrorCode::WrongKind, what))))
    }

    /// A block of a partition, or the outline of a truncated entity's first block, linearizably.
    async fn block(
        self: &Arc<Self>,
        partition: PartitionId,
        cid: Cid,
    ) -> Result<Option<Bytes>, ClusterError> {
        if self.routing.keeps_up(partition.group()) {
            // Blocks never change, and a lock does not show the CIDs of the versions that it holds.
            if let Ok(Some(block)) = self.reads.block(partition, &cid, IfTruncated::Outline) {
                return Ok(Some(block));
            }
            self.fresh(partition, ReadMode::Index, ReadScope::Everything).await?;
            return self.reads.block(partition, &cid, IfTruncated::Outline);
        }
        let request = GetBlockRequest {
            cid: cid.to_string(),
            outline: true,
            options: Some(ReadOptions {
                partition: Some(partition.0),
                forwarded: true,
                ..ReadOptions::default()
            }),
        };
        self.call_replicas(partition, |address| {
            let (client, request) = (self.channels.cluster(&address), request.clone());
            async move {
                let mut client = client?;
                let call = |request| async move { client.get_block(request).await };
                let answer = net::within(self.deadline, request, call).await;
                let answer = answer.map(tonic::Response::into_inner);
                answer
                    .map(|answer| answer.found.then_some(answer.block))
                    .map_err(|status| errors::of_status(&status))
            }
        })
        .await
    }
}

/// An edge's partition and target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EdgePlace {
    pub(crate) partition: PartitionId,
    /// The target node and its partition; `None` if the CID is not an edge's.
    pub(crate) target: Option<(Cid, PartitionId)>,
}

fn not_everywhere(cid: &Cid, partition: PartitionId, error: &ClusterError) -> ClusterError {
    let what = format!("{cid} was not found, but partition {} did not answer: {}", partition.0, error.what());
    let code = if errors::is_transient(error) { ErrorCode::Unavailable } else { error.code() };
    ClusterError::new(code, what)
}
