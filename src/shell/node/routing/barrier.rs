//! Linearizable reads from any replica.
//!
//! A leader that has confirmed its leadership with a heartbeat round knows an index at or above every completed write (ReadIndex, Raft
//! thesis section 6.4). Any replica that has applied this index may serve the read. So a node gets only the index from the leader, and
//! reads its own state. If it has a replica, the consensus core sends the request over the peer stream.
//!
//! For other groups the node makes an RPC. At most one is in flight per peer, and later reads are batched into the next. A read cannot
//! share an RPC that was sent *before* it began: it could miss a write completed in between.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kotoba_base::InsertAll as _;
use kotoba_consensus::raft::{GroupId, Index, PeerId, ReadMode};
use kotoba_db_cluster_proto::v1::{ConfirmRequest, ConfirmResponse};
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::channels::Channels,
    types::Staleness,
    wire::errors,
};
use kotoba_runtime::{MutexExt as _, left};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, sleep, timeout},
};

use super::hints::{Route, Routing};
use crate::handle::{NodeHandle, ReadUntil, of_request};

/// The timeout of one ReadIndex request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The retry delay while there is no leader.
const PAUSE: Duration = Duration::from_millis(20);

/// Read barriers: gets read indexes, and waits until they are applied.
#[derive(Debug)]
pub struct Barriers {
    handle: NodeHandle,
    routing: Arc<Routing>,
    channels: Arc<Channels>,
    deadline: Duration,
    requests: Mutex<BTreeMap<PeerId, PeerRequests>>,
}

/// The ReadIndex requests that are queued for one peer.
#[derive(Debug, Default)]
struct PeerRequests {
    in_flight: bool,
    waiting: Vec<(GroupId, oneshot::Sender<Option<Index>>)>,
}

impl Barriers {
    pub(super) fn new(
        handle: NodeHandle,
        routing: Arc<Routing>,
        channels: Arc<Channels>,
        deadline: Duration,
    ) -> Self {
        Self { handle, routing, channels, deadline, requests: Mutex::default() }
    }

    /// Returns once the local replica of the partition reflects every write completed before the call. This node must have a replica.
    pub async fn fresh(
        self: &Arc<Self>,
        partition: PartitionId,
        mode: ReadMode,
    ) -> Result<Index, ClusterError> {
        let until = Instant::now() + self.deadline;
        let goal = if self.routing.is_stalled(partition.group()) {
            ReadUntil::Confirmed
        } else {
            ReadUntil::Applied
        };
        let index = self.confirm_until(partition.group(), mode, goal, until).await?;
        let applied = self.applied_until(partition, index, until).await?;
        match self.handle.seal(partition.group()).refuses_latest() {
            true => Err(ClusterError::new(
                ErrorCode::Unavailable,
                "the database is being dropped, started or repartitioned",
            )),
            false => Ok(applied),
        }
    }

    /// The staleness bound of the local replica. Calls trigger periodic ReadIndex requests, which keep the bound tight.
    pub(crate) fn staleness(&self, partition: PartitionId) -> Staleness {
        let group = partition.group();
        let Some(hint) = self.handle.hint(group) else { return Staleness::default() };
        let (staleness, ask) = hint.staleness();
        if ask {
            let handle = self.handle.clone();
            // The driver records the result. Without one, the age keeps growing.
            kotoba_runtime::spawn(async move {
                let request = handle.read(group, ReadMode::Index, ReadUntil::Confirmed);
                drop(timeout(REQUEST_TIMEOUT, request).await);
            });
        }
        staleness
    }

    /// Returns once this node's state of the partition includes `index`.
    pub(crate) async fn applied(&self, partition: PartitionId, index: Index) -> Result<Index, ClusterError> {
        self.applied_until(partition, index, Instant::now() + self.deadline).await
    }

    /// An index of the group's log at or above every write completed before the call.
    pub async fn confirm(self: &Arc<Self>, group: GroupId, within: Duration) -> Result<Index, ClusterError> {
        self.confirm_until(group, ReadMode::Index, ReadUntil::Confirmed, Instant::now() + within).await
    }

    async fn applied_until(
        &self,
        partition: PartitionId,
        index: Index,
        until: Instant,
    ) -> Result<Index, ClusterError> {
        let group = partition.group();
        if let Some(hint) = self.handle.hint(group)
            && hint.applied() >= index
        {
            return Ok(hint.applied());
        }
        if self.routing.is_stalled(group) {
            let what =
                format!("this node's disk is full or slow, and it is behind in partition {}", partition.0);
            return Err(ClusterError::new(ErrorCode::Unavailable, what));
        }
        match timeout(left(until), self.handle.wait_applied(group, index)).await {
            Ok(answer) => answer.map_err(|error| of_request(error, partition)),
            Err(_) => {
                let what = format!(
                    "this node has not applied index {} of partition {} in time",
                    index.0, partition.0
                );
                Err(ClusterError::new(ErrorCode::Unavailable, what))
            }
        }
    }

    async fn confirm_until(
        self: &Arc<Self>,
        group: GroupId,
        mode: ReadMode,
        goal: ReadUntil,
        until: Instant,
    ) -> Result<Index, ClusterError> {
        let mut leaders = self.handle.shared.changes.subscribe();
        for attempt in 0.. {
            if let Some(failure) = self.routing.permanent_failure(group) {
                return Err(failure);
            }
            leaders.mark_unchanged();
            let request = async {
                if self.routing.is_here(group) {
                    self.handle.read(group, mode, goal).await.ok()
                } else {
                    self.request_read_index(group, attempt, &mut leaders).await
                }
            };
            if let Ok(Some(index)) = timeout(left(until), request).await {
                return Ok(index);
            }
            if Instant::now() + PAUSE >= until {
                break;
            }
            tokio::select! {
                biased;
                _ = leaders.changed() => {}
                () = sleep(PAUSE) => {}
            }
        }
        Err(ClusterError::NoLeader)
    }

    /// Gets a read index from the presumed leader of a group without a local replica. `None` if that node does not lead or respond.
    async fn request_read_index(
        self: &Arc<Self>,
        group: GroupId,
        attempt: u32,
        leaders: &mut watch::Receiver<u64>,
    ) -> Option<Index> {
        match self.routing.route(group, attempt) {
            Route::Peer(peer) => {
                let answer = self.enqueue(peer, group);
                tokio::pin!(answer);
                loop {
                    tokio::select! {
                        biased;
                        index = &mut answer => return index.ok().flatten(),
                        // The node may be cut off or paused: do not wait for it once another leads.
                        changed = leaders.changed() => {
                            if changed.is_err() || self.routing.leader(group).is_some_and(|leader| leader != peer) {
                                return None;
                            }
                        }
                    }
                }
            }
            Route::Here | Route::Nobody => None,
        }
    }

    fn enqueue(self: &Arc<Self>, peer: PeerId, group: GroupId) -> oneshot::Receiver<Option<Index>> {
        let (reply, answer) = oneshot::channel();
        let mut all = self.requests();
        let requests = all.entry(peer).or_default();
        requests.waiting.push((group, reply));
        if !requests.in_flight {
            requests.in_flight = true;
            kotoba_runtime::spawn(Arc::clone(self).send_batches(peer));
        }
        answer
    }

    /// Sends batches to one peer until its queue is empty.
    async fn send_batches(self: Arc<Self>, peer: PeerId) {
        loop {
            let waiting = {
                let mut all = self.requests();
                let Some(requests) = all.get_mut(&peer) else { return };
                if requests.waiting.is_empty() {
                    all.remove(&peer);
                    return;
                }
                std::mem::take(&mut requests.waiting)
            };
            let groups: BTreeSet<GroupId> = waiting.iter().map(|&(group, _)| group).insert_all();
            let indexes = self.send_batch(peer, &groups).await.unwrap_or_default();
            for (group, reply) in waiting {
                // The caller may have stopped waiting.
                let _ = reply.send(indexes.get(&group).copied());
            }
        }
    }

    async fn send_batch(
        &self,
        peer: PeerId,
        groups: &BTreeSet<GroupId>,
    ) -> Result<BTreeMap<GroupId, Index>, ClusterError> {
        let address = self.routing.address(peer).ok_or(ClusterError::NoLeader)?;
        let request = ConfirmRequest { groups: groups.iter().map(|group| group.0).collect() };
        let mut client = self.channels.reads(&address)?;
        let answer = match timeout(REQUEST_TIMEOUT, client.confirm(request)).await {
            Ok(answer) => answer.map_err(|status| errors::of_status(&status))?,
            Err(_) => {
                let what = format!("the node at {address} did not answer within {REQUEST_TIMEOUT:?}");
                return Err(ClusterError::new(ErrorCode::Network, what));
            }
        };
        Ok(self.confirmed(peer, answer.into_inner()))
    }

    fn confirmed(&self, peer: PeerId, response: ConfirmResponse) -> BTreeMap<GroupId, Index> {
        let mut indexes = BTreeMap::new();
        for confirmation in response.confirmations {
            let group = GroupId(confirmation.group);
            if confirmation.index > 0 {
                indexes.insert(group, Index(confirmation.index));
            } else {
                self.routing.distrust(group, peer);
                self.routing.learn(group, &confirmation.leader_address);
            }
        }
        indexes
    }

    fn requests(&self) -> MutexGuard<'_, BTreeMap<PeerId, PeerRequests>> {
        self.requests.locked()
    }
}
