//! The node that all clients share. A transaction leaves its requests in a mailbox, and its client's task serves them.

use std::{
    collections::BTreeSet,
    future::poll_fn,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, Weak},
    task::Poll,
};

use kotoba_db_cluster::{
    graph::{
        mvcc::{Identity, ReadResponse},
        numeric_id,
    },
    placement::PartitionId,
    raft::{GroupMap, Index},
    txn::{LeaderWindow, Timestamp},
};
use kotoba_error::ClusterError;
use kotoba_isolation::{
    Environment, ProjectionWait, ReadSnapshot,
    access::search::IndexContents,
    constraints::{Constraints, catalogue::Catalogue},
    projection::{ProjectionPin, ProjectionSnapshot},
    reader::{Blocks, PartitionRead, View},
};
use kotoba_query::{BoxFuture, EntityKind, IndexKey, SearchIndex, search::SearchView};

use super::{Client, index};
use crate::transactions::{
    executor::Sim,
    node::{reader::Snapshot, timestamps},
};

#[derive(Clone, Debug)]
pub(super) struct SharedNode {
    partitions: u32,
    /// The chance that a statement does not wait for the projection, and so reads the store.
    no_wait_permille: u32,
    state: Arc<Mutex<NodeState>>,
}

#[derive(Debug, Default)]
pub(super) struct NodeState {
    pub(super) catalogue: Catalogue,
    pub(super) constraints: Arc<Constraints>,
    pub(super) projection: Option<Arc<ProjectionSnapshot>>,
    pub(super) index: Option<IndexContents>,
    /// The timestamps that transactions want the projection and the index at.
    pub(super) demand: BTreeSet<Timestamp>,
    pub(super) wanted_indexes: Vec<IndexKey>,
    pub(super) pins: Vec<Weak<ProjectionPin>>,
    /// The start of the latest stable-leader window.
    window_start: Timestamp,
    keys: i64,
}

impl SharedNode {
    pub(super) fn new(partitions: u32, no_wait_permille: u32) -> Self {
        Self { partitions, no_wait_permille, state: Arc::default() }
    }

    /// Whether a transaction asks for the projection at its snapshot.
    pub(super) fn requests_projection(&self, client: &Client) -> bool {
        client.chance((1_000 - self.no_wait_permille) / 2)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, NodeState> {
        lock(&self.state)
    }

    pub(super) fn partition_of(&self, node: &Identity) -> PartitionId {
        PartitionId(u32::from(node[0]) % self.partitions)
    }

    pub(super) async fn allocate_timestamp(&self, sim: &Sim) -> Timestamp {
        let window = timestamps::allocate(sim).await;
        let mut state = self.state();
        state.window_start = state.window_start.max(window.after);
        window.through
    }

    /// A reader at a timestamp that this node has allocated.
    pub(super) fn reader(&self, client: &Client, timestamp: Timestamp) -> Snapshot {
        Snapshot::new(
            &client.sim,
            &client.session,
            LeaderWindow { after: self.state().window_start, through: timestamp },
            None,
        )
    }

    fn has_reached(&self, timestamp: Timestamp) -> bool {
        self.state().projection.as_ref().is_some_and(|latest| latest.through >= timestamp)
    }
}

#[derive(Debug)]
enum Request {
    Read {
        requests: Vec<PartitionRead>,
        timestamp: Timestamp,
        admitted: GroupMap<Index>,
        blocks: Blocks,
    },
    /// Wait for the builder, or not.
    Round(Timestamp),
}

/// The environment of one transaction.
#[derive(Debug)]
pub(super) struct Mailbox {
    node: SharedNode,
    request: Mutex<Option<Request>>,
    response: Mutex<(Vec<ReadResponse>, GroupMap<Index>)>,
}

impl Mailbox {
    pub(super) fn new(node: &SharedNode) -> Self {
        Self { node: node.clone(), request: Mutex::default(), response: Mutex::default() }
    }

    /// Runs a step of the transaction.
    pub(super) async fn drive<T>(&self, client: &Client, step: impl Future<Output = T>) -> T {
        let mut step = pin!(step);
        loop {
            if let Poll::Ready(result) = poll_fn(|context| Poll::Ready(step.as_mut().poll(context))).await {
                return result;
            }
            Box::pin(self.serve(client)).await;
        }
    }

    async fn serve(&self, client: &Client) {
        let request = lock(&self.request).take();
        match request {
            Some(Request::Read { requests, timestamp, admitted, blocks }) => {
                let mut reader = self.node.reader(client, timestamp);
                reader.admitted = admitted;
                let responses =
                    reader.read_all(&requests, blocks).await.expect("nothing is collected in these runs");
                *lock(&self.response) = (responses, reader.admitted);
            }
            Some(Request::Round(timestamp)) if !client.chance(self.node.no_wait_permille) => {
                self.node.state().demand.insert(timestamp);
                while !self.node.has_reached(timestamp) {
                    client.sim.sleep(10).await;
                }
            }
            _ => client.sim.sleep(0).await,
        }
    }

    async fn send(&self, request: Request) {
        *lock(&self.request) = Some(request);
        poll_fn(|_| if lock(&self.request).is_some() { Poll::Pending } else { Poll::Ready(()) }).await;
    }
}

impl Environment for Mailbox {
    fn partition_count(&self) -> u32 {
        self.node.partitions
    }

    fn partition_of(&self, node: &Identity) -> PartitionId {
        self.node.partition_of(node)
    }

    fn read<'a>(
        &'a self,
        requests: &'a [PartitionRead],
        view: View<'a>,
        blocks: Blocks,
    ) -> BoxFuture<'a, Result<Vec<ReadResponse>, ClusterError>> {
        Box::pin(async move {
            self.send(Request::Read {
                requests: requests.to_vec(),
                timestamp: view.timestamp,
                admitted: view.admitted.clone(),
                blocks,
            })
            .await;
            let responses;
            (responses, *view.admitted) = std::mem::take(&mut *lock(&self.response));
            Ok(responses)
        })
    }

    fn constraints(&self) -> Result<Arc<Constraints>, ClusterError> {
        Ok(Arc::clone(&self.node.state().constraints))
    }

    fn indexes(&self) -> Result<Vec<kotoba_query::Index>, ClusterError> {
        Ok(self.constraints()?.enforced.iter().map(|(_, index)| index.clone()).collect())
    }

    fn search_indexes(&self) -> Result<Vec<SearchIndex>, ClusterError> {
        Ok(index::definitions().into())
    }

    fn entity_key(&self) -> BoxFuture<'_, Result<String, ClusterError>> {
        let mut state = self.node.state();
        state.keys += 1;
        let id = numeric_id::claimed_range("simulation", 1).start + state.keys;
        let key = numeric_id::generated_key(id, [0; _]);
        Box::pin(async { Ok(key) })
    }

    fn latest_projection(&self) -> Option<Arc<ProjectionSnapshot>> {
        self.node.state().projection.clone()
    }

    fn await_projection(
        &self,
        timestamp: Timestamp,
        _wait: ProjectionWait,
    ) -> BoxFuture<'_, Option<Arc<ProjectionSnapshot>>> {
        Box::pin(async move {
            self.send(Request::Round(timestamp)).await;
            self.latest_projection().filter(|latest| latest.through >= timestamp)
        })
    }

    fn want_indexes(&self, keys: &[IndexKey]) {
        self.node.state().wanted_indexes.extend_from_slice(keys);
    }

    fn index_view<'a>(
        &'a self,
        index: &'a SearchIndex,
        snapshot: Option<&'a ReadSnapshot>,
    ) -> BoxFuture<'a, Option<SearchView>> {
        Box::pin(async move {
            (index.entity == EntityKind::Node).then_some(())?;
            self.send(Request::Round(snapshot?.timestamp())).await;
            if let Poll::Ready(view) = self.node.state().index.as_ref()?.view(snapshot?) {
                view
            } else {
                None
            }
        })
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("a panic ends the run")
}
