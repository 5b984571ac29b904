//! One layout at one node, as the jobs and the production transaction use it.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use kotoba_db_cluster::{
    FeatureLevel,
    graph::{
        Cid, RequestId,
        copy::{self, PageReply, PageRequest},
        guard::CommitHeader,
        history::{self, HistoryEntry, Purge},
        mvcc::{Identity, Quota, ReadOp, ReadRequest, ReadResponse},
        numeric_id,
        transaction::{Entry, advance_bytes, entry_bytes, transaction_leftovers},
    },
    placement::{
        LevelCommand, PartitionId, Register, Registers,
        database::{ControlState, DatabaseId, DatabaseStatus, Directory, LayoutId},
        partition_of,
    },
    raft::Index,
    txn::{Attempt, Decision, Holder, LeaderWindow, Outcome, Record, Timestamp},
};
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_isolation::{
    Environment, ProjectionWait, ReadSnapshot, Transaction, TransactionOptions,
    constraints::Constraints,
    projection::ProjectionSnapshot,
    reader::{self, AdmittedRead, Answer, Blocks, PartitionRead, ReadOptions, Transport, View},
    recovery::{self, PartitionLogs},
};
use kotoba_jobs::{Layout, Node as _, PAUSE_MAX, Pending, RegisterEdit};
use kotoba_query::{BoxFuture, IndexKey, SearchIndex, search::SearchView};

use super::{
    World,
    cluster::{partition_count, seal_of},
    executor::{sleep, until, with},
    network::REQUEST_TIMEOUT,
    node::Host,
};
use crate::transactions::{
    cluster::{Replica, Response, intact},
    node::{reader::request, supervisor::Unlimited},
};

const LOCK_TIMEOUT: u64 = 2_000;
/// The requests of transactions and jobs share a session, whose partitions keep so many outcomes.
const OPEN_REQUESTS: u64 = 200;

#[derive(Clone, Debug)]
pub(super) struct SimLayout {
    pub(super) host: Host,
    pub(super) id: LayoutId,
    database: DatabaseId,
    partitions: u32,
    is_erasing: Arc<AtomicBool>,
}

/// Encodes an entry as a request of the shared session.
pub(super) fn in_session(request: u64, header: &CommitHeader, entry: &Entry) -> Bytes {
    header.before(entry_bytes(
        "node",
        RequestId(request),
        RequestId(request.saturating_sub(OPEN_REQUESTS)),
        entry,
    ))
}

pub(super) fn answer(response: &Response) -> Result<Outcome, ClusterError> {
    match *response {
        Response::Transaction(answer) => answer.map_err(|error| ClusterError::Unavailable(error.to_string())),
        Response::None | Response::Single(..) => Err(ClusterError::NoLeader),
    }
}

pub(super) fn sealed() -> ClusterError {
    ClusterError::new(ErrorCode::Conflict, "the partition is sealed")
}

impl SimLayout {
    /// A home layout stays known as long as its database.
    pub(super) fn known(host: Host, id: LayoutId) -> Option<Self> {
        let directory = host.directory();
        let database = directory.owner(id);
        let partitions = partition_count(&directory, id).or((database.home() == id).then_some(0))?;
        directory.get(database).map(|_| Self { host, id, database, partitions, is_erasing: Arc::default() })
    }

    /// The layout that this node's directory names, after a pause has ended.
    pub(super) async fn current(&self) -> Self {
        let (host, database) = (self.host, self.database);
        let deadline = with(|world| world.time) + PAUSE_MAX.as_millis() as u64;
        let is_paused = |directory: &Directory| {
            directory
                .get(database)
                .is_some_and(|it| matches!(it.status, DatabaseStatus::Switching | DatabaseStatus::Starting))
        };
        until(|world| !is_paused(world.view(host.0)) || world.time > deadline).await;
        let current = host.directory().get(database).and_then(|it| Self::known(host, it.layout));
        Self { is_erasing: Arc::clone(&self.is_erasing), ..current.unwrap_or_else(|| self.clone()) }
    }

    pub(super) fn begin(&self, timestamp: Timestamp) -> Box<Transaction> {
        let options = TransactionOptions {
            // The coordinator's id tells when the transaction began.
            attempt: with(|world| Attempt {
                age: timestamp,
                coordinator: world.time,
                number: world.next_serial(),
            }),
            level: FeatureLevel::CURRENT,
            bytes_max: usize::MAX,
            batch_input_bytes_max: usize::MAX,
            sends_ids: false,
        };
        let supervisor = Arc::new(Unlimited::default());
        Box::new(Transaction::new(Arc::new(self.clone()), supervisor, ReadSnapshot::at(timestamp), options))
    }

    pub(super) async fn abort_abandoned(&self) -> Result<(), ClusterError> {
        for partition in (0..self.partitions).map(PartitionId) {
            let (_, holders) =
                self.local(partition, |leader| intact(transaction_leftovers(&leader.store, leader.group)))?;
            for holder in holders.into_iter().filter(|holder| has_expired(holder.attempt)) {
                recovery::abort(self, partition, holder).await?;
            }
        }
        Ok(())
    }

    fn local<T>(&self, partition: PartitionId, read: impl FnOnce(&Replica) -> T) -> Result<T, ClusterError> {
        with(|world| Ok(read(&world.cluster.partition(self.id, partition)?.leader)))
    }

    async fn remote<T: 'static>(
        &self,
        partition: PartitionId,
        read: impl FnOnce(&Replica) -> T + Clone + 'static,
    ) -> Result<T, ClusterError> {
        let id = self.id;
        self.host.call(move |world| Ok(read(&world.cluster.partition(id, partition)?.leader))).await
    }

    fn is_retired(&self, world: &World) -> bool {
        world.view(self.host.0).get(self.database).is_none_or(|database| {
            database.layout != self.id && database.copy.as_ref().is_none_or(|copy| copy.target != self.id)
        })
    }
}

fn has_expired(attempt: Attempt) -> bool {
    with(|world| world.time > attempt.coordinator + LOCK_TIMEOUT)
}

impl Layout for SimLayout {
    fn id(&self) -> LayoutId {
        self.id
    }

    fn database(&self) -> DatabaseId {
        self.database
    }

    fn partition_count(&self) -> u32 {
        self.partitions
    }

    fn touch(&self) {}

    fn is_replaced(&self) -> bool {
        with(|world| self.is_retired(world))
    }

    fn retired(&self) -> BoxFuture<'_, ()> {
        Box::pin(until(|world| self.is_retired(world)))
    }

    fn serving(&self) -> BoxFuture<'_, Arc<dyn Layout>> {
        Box::pin(async { Arc::new(self.current().await) as _ })
    }

    fn timestamp(&self) -> Pending<'_, Timestamp> {
        let database = self.database;
        Box::pin(self.host.call(move |world| world.issue_timestamp(database)))
    }

    fn unique_timestamp(&self) -> Pending<'_, Timestamp> {
        self.timestamp()
    }

    fn known_timestamp(&self) -> Timestamp {
        Timestamp(with(|world| world.cluster.control(self.database).map_or(0, |state| state.reserved)))
            .stride_start()
    }

    fn registers(&self) -> Arc<Registers> {
        Arc::new(with(|world| {
            world
                .cluster
                .control(self.database)
                .map_or(ControlState::EMPTY.registers, |it| it.registers.clone())
        }))
    }

    fn control(&self) -> Pending<'_, ControlState> {
        let database = self.database;
        Box::pin(self.host.call(move |world| world.cluster.control(database).cloned()))
    }

    fn change_register<'a>(&'a self, register: Register, edit: RegisterEdit<'a>) -> Pending<'a, bool> {
        Box::pin(async move {
            loop {
                let (database, read) = (self.database, self.control().await?.registers);
                let Some(value) = edit(read.get(register))? else { return Ok(false) };
                let writer = with(World::next_serial);
                let change = kotoba_db_cluster::placement::RegisterChange {
                    register,
                    read: read.version(),
                    writer,
                    value,
                };
                let set = move |world: &mut World| {
                    let state = world.cluster.control(database)?;
                    state.apply(LevelCommand::Set(change.clone()));
                    Ok(state.registers.has(&change) == Some(true))
                };
                if self.host.call(set).await? {
                    return Ok(true);
                }
            }
        })
    }

    fn inherit(&self, state: Box<ControlState>) -> Pending<'_, ()> {
        let database = self.database;
        Box::pin(
            self.host.call(move |world| {
                Ok(_ = world.cluster.control(database)?.apply(LevelCommand::Inherit(state)))
            }),
        )
    }

    fn propose(&self, partition: PartitionId, entry: Bytes) -> Pending<'_, Outcome> {
        let id = self.id;
        Box::pin(self.host.call(move |world| answer(&world.commit(id, partition, entry)?)))
    }

    fn propose_history<'a>(
        &'a self,
        partition: PartitionId,
        entry: &'a HistoryEntry,
    ) -> Pending<'a, Outcome> {
        let request = with(World::next_serial);
        let entry =
            entry.encode("node", RequestId(request), RequestId(request.saturating_sub(OPEN_REQUESTS)));
        Layout::propose(self, partition, entry)
    }

    fn advance(&self, partition: PartitionId, timestamp: Timestamp) -> Pending<'_, ()> {
        Box::pin(async move { self.resolve(partition, &Entry::Advance(timestamp)).await })
    }

    fn abort(&self, partition: PartitionId, holder: Holder) -> Pending<'_, ()> {
        Box::pin(recovery::abort(self, partition, holder))
    }

    fn last_index(&self) -> Pending<'_, u64> {
        Box::pin(async {
            let mut last = 0;
            for partition in (0..self.partitions).map(PartitionId) {
                last = last.max(self.remote(partition, Replica::applied).await? as u64);
            }
            Ok(last)
        })
    }

    fn read_page<'a>(&'a self, partition: PartitionId, request: &'a PageRequest) -> Pending<'a, PageReply> {
        let request = request.clone();
        Box::pin(
            self.remote(partition, move |leader| {
                intact(copy::read_page(&leader.store, leader.group, &request))
            }),
        )
    }

    fn is_founded(&self, partition: PartitionId) -> BoxFuture<'_, bool> {
        let group = self.id.group(partition.group());
        Box::pin(
            async move { self.host.send(move |world| Ok(world.found_clone(group))).await.unwrap_or(false) },
        )
    }

    fn reader(&self, timestamp: Timestamp) -> Box<Transaction> {
        let mut reader = self.begin(timestamp);
        reader.only_reads();
        reader
    }

    fn begin_erasing(&self) {
        self.is_erasing.store(true, Relaxed);
    }

    fn drop_named_graphs(&self) -> Pending<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    fn check_room(&self) -> Result<(), ClusterError> {
        Ok(())
    }

    fn leads(&self, _: PartitionId) -> bool {
        self.host.leads()
    }

    fn throttle(&self, _: PartitionId, _: Option<u64>) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn applied_index(&self, partition: PartitionId) -> Option<u64> {
        self.local(partition, |leader| leader.machine.applied().index.0).ok()
    }

    fn stored_bytes(&self, _: PartitionId) -> u64 {
        0
    }

    fn oldest_pin(&self, partition: PartitionId) -> Result<Option<LayoutId>, ClusterError> {
        self.local(partition, |leader| intact(copy::oldest_pin(&leader.store, leader.group)))
    }

    fn oldest_snapshot(&self, partition: PartitionId) -> Result<Timestamp, ClusterError> {
        self.local(partition, |leader| intact(history::oldest_snapshot(&leader.store, leader.group)))
    }

    fn is_collectable(&self, partition: PartitionId, horizon: Timestamp) -> Pending<'_, bool> {
        Box::pin(self.remote(partition, move |leader| {
            intact(history::is_collectable(&leader.store, leader.group, horizon))
        }))
    }

    fn find_purge(
        &self,
        partition: PartitionId,
        range: Range<Timestamp>,
        after: Option<Identity>,
    ) -> Pending<'_, Purge> {
        Box::pin(
            self.remote(partition, move |leader| {
                intact(Purge::find(&leader.store, leader.group, range, after))
            }),
        )
    }
}

impl World {
    pub(super) fn commit(
        &mut self,
        layout: LayoutId,
        partition: PartitionId,
        entry: Bytes,
    ) -> Result<Response, ClusterError> {
        self.trace.event(self.time, layout.0, &entry);
        let response = self.cluster.partition(layout, partition)?.commit(entry);
        self.on_source_changed(layout.group(partition.group()));
        Ok(response)
    }
}

impl PartitionLogs for SimLayout {
    async fn propose(&self, partition: PartitionId, entry: &Entry) -> Result<Outcome, ClusterError> {
        Layout::propose(
            self,
            partition,
            in_session(with(World::next_serial), &CommitHeader::default(), entry),
        )
        .await
    }

    async fn resolve(&self, partition: PartitionId, entry: &Entry) -> Result<(), ClusterError> {
        while PartitionLogs::propose(self, partition, entry).await? == Outcome::Unfinished {}
        Ok(())
    }
}

impl Transport for SimLayout {
    fn elapsed(&self) -> Duration {
        self.host.elapsed()
    }

    /// Each request has been repeated already.
    fn timeout(&self) -> Duration {
        Duration::ZERO
    }

    fn window(&self) -> Option<LeaderWindow> {
        None
    }

    fn has_expired(&self, holder: Attempt, _: Duration) -> bool {
        has_expired(holder)
    }

    async fn serve(&self, reads: Vec<AdmittedRead>, options: ReadOptions, _: u32) -> Vec<Answer> {
        let (id, timestamp, is_erasing, mut answers) =
            (self.id, options.timestamp, self.is_erasing.load(Relaxed), Vec::new());
        for AdmittedRead { ask, admitted, ignored } in reads {
            let serve = move |world: &mut World| {
                let PartitionRead { partition, read_op, after, until, limit } = ask;
                let partition = world.cluster.partition(id, partition)?;
                // An admission keeps later writes above the reader.
                if admitted == Index::ZERO {
                    partition.commit(advance_bytes(timestamp));
                }
                if seal_of(&partition.leader).limit().refuses(timestamp, is_erasing) {
                    return Err(sealed());
                }
                let admitted = Index(partition.leader.applied() as u64);
                let read = ReadRequest {
                    admitted,
                    after,
                    until,
                    limit,
                    ignored,
                    ..request((*read_op).clone(), timestamp)
                };
                Ok((
                    admitted,
                    partition
                        .leader
                        .read(&read, Quota { wants_blocks: options.wants_blocks, ..Quota::UNLIMITED })?,
                ))
            };
            answers.push(self.host.call(serve).await);
        }
        answers
    }

    async fn record(&self, holder: Holder) -> Result<Option<Record>, ClusterError> {
        let read = request(ReadOp::Record(holder.attempt), Timestamp::ZERO);
        self.remote(reader::partition_of(holder.primary)?, move |leader| {
            intact(leader.read(&read, Quota::UNLIMITED)).record
        })
        .await
    }

    async fn finish(
        &self,
        partition: PartitionId,
        attempt: Attempt,
        decision: Decision,
    ) -> Result<(), ClusterError> {
        self.resolve(partition, &Entry::Finish { attempt, decision }).await
    }

    async fn abort(&self, partition: PartitionId, holder: Holder) -> Result<(), ClusterError> {
        recovery::abort(self, partition, holder).await
    }

    async fn pause(&self) {
        sleep(REQUEST_TIMEOUT / 100).await;
    }
}

impl Environment for SimLayout {
    fn partition_count(&self) -> u32 {
        self.partitions
    }

    fn partition_of(&self, node: &Identity) -> PartitionId {
        partition_of(&Cid::from_digest(*node).to_bytes(), self.partitions)
    }

    fn read<'a>(
        &'a self,
        requests: &'a [PartitionRead],
        view: View<'a>,
        blocks: Blocks,
    ) -> Pending<'a, Vec<ReadResponse>> {
        Box::pin(reader::read(self, requests, view, blocks))
    }

    fn constraints(&self) -> Result<Arc<Constraints>, ClusterError> {
        Ok(Arc::default())
    }

    fn indexes(&self) -> Result<Vec<kotoba_query::Index>, ClusterError> {
        Ok(Vec::new())
    }

    fn search_indexes(&self) -> Result<Vec<SearchIndex>, ClusterError> {
        Ok(Vec::new())
    }

    fn entity_key(&self) -> Pending<'_, String> {
        let id = numeric_id::claimed_range("simulation", 1).start + with(World::next_serial) as i64;
        Box::pin(async move { Ok(numeric_id::generated_key(id, [0; _])) })
    }

    fn latest_projection(&self) -> Option<Arc<ProjectionSnapshot>> {
        None
    }

    fn await_projection(
        &self,
        _: Timestamp,
        _: ProjectionWait,
    ) -> BoxFuture<'_, Option<Arc<ProjectionSnapshot>>> {
        Box::pin(async { None })
    }

    fn want_indexes(&self, _: &[IndexKey]) {}

    fn index_view<'a>(
        &'a self,
        _: &'a SearchIndex,
        _: Option<&'a ReadSnapshot>,
    ) -> BoxFuture<'a, Option<SearchView>> {
        Box::pin(async { None })
    }
}
