//! Sends read requests to a local replica or to the partitions' leaders, batched per node, and serves them there.

use postcard::{DeserializerError, SerializerError, UnexpectedEnd};
use std::{
    cell::{Cell, OnceCell},
    collections::BTreeMap,
    convert::Infallible,
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::{TryFutureExt as _, future::join_all};
use kotoba_base::limits::{ANSWER_BYTES_MAX, ANSWER_MESSAGE_BYTES_MAX, GRPC_MESSAGE_BYTES_MAX};
use kotoba_consensus::raft::{Index, PeerId};
use kotoba_db_cluster_proto::v1;
use kotoba_graph::mvcc::{CLOSED, ChangeQuery, Entities, Quota, ReadOp, ReadRequest, ReadResponse};
use kotoba_isolation::{
    Supervisor,
    memory::LARGE_ENCODED_BYTES,
    read_set::validation::FIRST_PAGE_CHANGES,
    reader::{AdmittedRead, Answer, PartitionRead, ReadOptions, Replicas},
};
use kotoba_node::{
    handle::{Admission, GroupHint, RequestError, of_request},
    probe::{self, Step},
    routing::Router,
    state::local::LocalReads,
};
use kotoba_placement::{MemberRole, PartitionId};
use kotoba_query::{Pool, Share};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net,
    wire::errors,
};
use kotoba_runtime::{MutexExt as _, left, scheduler::Scheduler};
use kotoba_txn::{LeaderWindow, Timestamp};
use prost::Message as _;
use tokio::time::{Instant, timeout};
use tonic::Request;

use super::fan_out::FanOut;
use crate::{
    calls::{self, Call, Reply},
    manager::step,
    read::batch_gate::BatchGate,
    supervision::budget::Budget,
    timestamp::leader_window,
};

/// How long a leader may take to admit a reader. After that it may have been deposed.
pub(crate) const ADMISSION_TIMEOUT: Duration = Duration::from_secs(1);
/// The approximate number of rows that are read inline, without another thread.
const INLINE_ROWS_MAX: usize = 128;
/// The number of bytes that are read inline.
const BYTES_IN_PLACE: usize = 1 << 20;
/// The rows that a short range scan counts for.
const RANGE_ROWS: usize = 16;
/// A small read of at least this many nodes waits at the batch gate.
const WIDE_NODES: usize = 4;
/// Threads that one request keeps busy.
const THREADS: usize = 4;

/// The memory of the responses to one request, which several threads fill.
#[derive(Clone)]
pub(crate) struct ResponseMemory(Arc<Mutex<Share>>);

impl ResponseMemory {
    /// Bytes that are charged at a time.
    const QUANTUM: usize = 16 << 10;

    pub(crate) fn new(supervisor: &dyn Supervisor) -> Self {
        Self::within(supervisor.pool(), supervisor.statement_bytes_max())
    }

    fn within(pool: &Pool, bytes_max: usize) -> Self {
        Self(Arc::new(Mutex::new(Share::new(pool.clone(), "a statement", bytes_max))))
    }

    pub(super) fn hold(&self, bytes: usize) -> Result<(), ClusterError> {
        let bytes = bytes + probe::memory_pressure();
        self.0.locked().try_hold(bytes).map_err(|more| {
            ClusterError::new(
                ErrorCode::TooLarge,
                format!("Reading from the graph needs {more}: read less at a time"),
            )
        })
    }
}

/// What a request to another node is expected to return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResponseSize {
    Small,
    Any,
}

/// Encodes and decodes the [`ReadRequest`]s of a batch. Most share their predecessor's operation, which may be large.
#[derive(Default)]
pub(crate) struct Codec {
    last: Option<(Arc<ReadOp>, Vec<u8>)>,
}

impl Codec {
    pub(crate) fn write(
        &mut self,
        admitted_read: AdmittedRead,
        timestamp: Timestamp,
    ) -> Result<Vec<u8>, SerializerError<Infallible, Infallible>> {
        let AdmittedRead { ask: PartitionRead { read_op, after, until, limit, .. }, admitted, ignored } =
            admitted_read;
        let known = self.last.take().filter(|(last, _)| Arc::ptr_eq(last, &read_op));
        let bytes = known.map_or_else(|| postcard::to_vec(&*read_op), |(_, bytes)| Ok(bytes))?;
        let mut encoded =
            postcard::serialize_with_flavor(&(timestamp, admitted), Vec::with_capacity(bytes.len() + 32))?;
        encoded.extend_from_slice(&bytes);
        self.last = Some((read_op, bytes));
        postcard::serialize_with_flavor(&(after, until, limit, ignored), encoded)
    }

    pub(crate) fn read(
        &mut self,
        partition: PartitionId,
        encoded: &[u8],
    ) -> Result<(Timestamp, AdmittedRead), DeserializerError<UnexpectedEnd, Infallible>> {
        let ((timestamp, admitted), rest) = postcard::take_from_bytes(encoded)?;
        let (read_op, bytes) = match self.last.take().filter(|(_, bytes)| rest.starts_with(bytes)) {
            Some(known) => known,
            None => {
                let (read_op, behind) = postcard::take_from_bytes(rest)?;
                (Arc::new(read_op), rest[..rest.len() - behind.len()].to_vec())
            }
        };
        let (after, until, limit, ignored) = postcard::from_bytes(&rest[bytes.len()..])?;
        self.last = Some((Arc::clone(&read_op), bytes));
        Ok((
            timestamp,
            AdmittedRead {
                ask: PartitionRead { partition, read_op, after, until, limit },
                admitted,
                ignored,
            },
        ))
    }
}

/// An estimate of the rows that the request will read.
fn estimated_rows(read: &AdmittedRead) -> usize {
    match &*read.ask.read_op {
        ReadOp::Record(_) => 1,
        ReadOp::NumericIds(query) => query.rows(),
        ReadOp::Conflicts(query) if read.ask.after.is_none() => 4 + query.reads.predicates.len() / 16,
        ReadOp::Candidates(_) if read.ask.limit <= FIRST_PAGE_CHANGES => 4,
        ReadOp::Changes(ChangeQuery { entities: Entities::All, .. }) => 4,
        ReadOp::Nodes(named) | ReadOp::Edges(named) => named.len(),
        ReadOp::NodesLike(filters)
            if filters.iter().all(|filter| !filter.labels.is_empty() && !filter.equal.is_empty()) =>
        {
            filters.len() * RANGE_ROWS
        }
        ReadOp::Out(ends) => ends.nodes.len() * RANGE_ROWS * 4,
        _ => INLINE_ROWS_MAX + 1,
    }
}

/// Whether the response is likely to be small: it is the first page of a search by identity, value or endpoint.
pub(super) fn is_selective(read: &AdmittedRead) -> bool {
    let is_hop = matches!(&*read.ask.read_op, ReadOp::In(ends) if ends.nodes.len() <= RANGE_ROWS);
    read.ask.after.is_none() && (is_hop || estimated_rows(read) <= INLINE_ROWS_MAX)
}

/// Whether most partitions have no results, which their leaders know from memory.
fn is_pruned(read: &AdmittedRead) -> bool {
    match &*read.ask.read_op {
        ReadOp::NodesLike(filters) => filters.iter().any(|filter| !filter.equal.is_empty()),
        read_op => matches!(read_op, ReadOp::In(_) | ReadOp::Names { .. }),
    }
}

fn serve_read(
    read: AdmittedRead,
    reads: &dyn LocalReads,
    options: ReadOptions,
    page_bytes: usize,
    reserve: &dyn Fn(usize) -> Result<(), ClusterError>,
) -> Answer {
    let AdmittedRead { ask: PartitionRead { partition, read_op, after, until, limit }, admitted, ignored } =
        read;
    let request = ReadRequest {
        timestamp: options.timestamp,
        admitted,
        read_op: &*read_op,
        after,
        until,
        limit,
        ignored,
    };
    let (uncharged, refusal) = (Cell::new(0), OnceCell::new());
    let reserve = &|bytes| {
        uncharged.set(uncharged.get() + bytes);
        uncharged.get() < ResponseMemory::QUANTUM
            || reserve(uncharged.take()).map_err(|error| refusal.set(error)).is_ok()
    };
    let response = reads.read_snapshot(
        partition,
        &request,
        Quota { page_bytes, wants_blocks: options.wants_blocks, reserve },
    )?;
    refusal.into_inner().map_or(Ok((admitted, response)), Err)
}

/// Admits readers and serves their requests, here or on other nodes. It resolves no lock.
#[derive(Debug)]
pub(crate) struct ReadService {
    pub(super) router: Arc<Router>,
    pub(super) scheduler: Arc<Scheduler>,
    pool: Pool,
    budget: Budget,
    pub(super) window: Arc<leader_window::Latest>,
    batch_gate: BatchGate,
}

impl ReadService {
    pub(crate) fn new(
        router: Arc<Router>,
        scheduler: Arc<Scheduler>,
        pool: Pool,
        budget: Budget,
        window: Arc<leader_window::Latest>,
    ) -> Self {
        Self { router, scheduler, pool, budget, window, batch_gate: BatchGate::default() }
    }

    /// Memory for responses that no statement is charged for.
    pub(crate) fn response_memory(&self, bytes_max: usize) -> ResponseMemory {
        ResponseMemory::within(&self.pool, bytes_max.min(self.budget.statement_bytes))
    }

    /// The node to ask first for a reader with this admission index.
    pub(crate) fn server_of(&self, partition: PartitionId, admitted: Index, attempt: u32) -> Option<PeerId> {
        if admitted == CLOSED {
            self.router.nearest_replica(partition, attempt)
        } else {
            self.router.leader_of(partition, attempt)
        }
    }

    /// This node's follower or learner, if it can serve a read. A learner may be far from the leaders, so it serves pruned ones too.
    fn follower_for(&self, read: &AdmittedRead) -> Option<Arc<GroupHint>> {
        let is_learner =
            || self.router.handle.meta().role_of(self.router.peer()) == Some(MemberRole::Learner);
        let group = (read.admitted > Index::ZERO && (!is_pruned(read) || is_learner()))
            .then(|| read.ask.partition.group())?;
        let replica = self.router.handle.hint(group)?;
        let has_applied =
            replica.applied() >= read.admitted || read.admitted != CLOSED && mutant!(FollowerReadBeforeApply);
        (has_applied && !replica.leads() && self.router.routing.keeps_up(group)).then_some(replica)
    }

    /// Reads partitions, each at a local replica or at its leader.
    pub(crate) async fn read_all(
        &self,
        batch: Vec<AdmittedRead>,
        options: ReadOptions,
        memory: &ResponseMemory,
        attempt: u32,
    ) -> Vec<Answer> {
        let mut followers = Vec::new();
        let route = |(position, admitted_read): (usize, &AdmittedRead)| {
            let follower =
                (options.replicas == Replicas::Any).then(|| self.follower_for(admitted_read)).flatten();
            let Some(follower) = follower else {
                return self.server_of(admitted_read.ask.partition, admitted_read.admitted, attempt);
            };
            followers.push((position, admitted_read.ask.partition, follower));
            Some(self.router.peer())
        };
        let servers: Vec<_> = batch.iter().enumerate().map(route).collect();
        let mut answers = self.read_routed(batch, &servers, options, memory, attempt).await;
        for (position, partition, replica) in followers {
            // The leader may answer where a follower fails, or is replaced by an empty one meanwhile.
            let is_same =
                self.router.handle.hint(partition.group()).is_some_and(|now| Arc::ptr_eq(&now, &replica));
            if !is_same || answers[position].as_ref().is_err_and(|error| error.code() != ErrorCode::TooLarge)
            {
                answers[position] = Err(ClusterError::NoLeader);
            }
        }
        answers
    }

    async fn read_routed(
        &self,
        batch: Vec<AdmittedRead>,
        leaders: &[Option<PeerId>],
        options: ReadOptions,
        memory: &ResponseMemory,
        attempt: u32,
    ) -> Vec<Answer> {
        if leaders.iter().all(|leader| *leader == Some(self.router.peer())) {
            return self.read_here(batch, options, memory).await;
        }
        let mut routes: BTreeMap<PeerId, Vec<AdmittedRead>> = BTreeMap::new();
        for (admitted_read, leader) in batch.into_iter().zip(leaders) {
            if let Some(leader) = leader {
                routes.entry(*leader).or_default().push(admitted_read);
            }
        }
        let is_wide = routes.len() >= bound!(WIDE_NODES, 2) && routes.values().flatten().all(is_selective);
        let _permit = if is_wide && attempt == 0 { Some(self.batch_gate.enter().await) } else { None };
        let asking = routes.into_iter().map(|(peer, batch)| async move {
            let answers = match peer == self.router.peer() {
                true => self.read_here(batch, options, memory).await,
                false => {
                    let groups: Vec<_> = batch
                        .iter()
                        .map(|admitted_read| {
                            (admitted_read.admitted != CLOSED).then(|| admitted_read.ask.partition.group())
                        })
                        .collect();
                    let answers = self.read_at(peer, batch, options, memory).await;
                    // Without this, every statement would search anew for the leaders that have moved.
                    for (group, answer) in groups.into_iter().zip(&answers) {
                        let Some(group) = group else { continue };
                        match answer {
                            Ok(_) if attempt > 0 => self.router.routing.trust(group, peer),
                            Ok(_) => {}
                            Err(_) => self.router.routing.distrust(group, peer),
                        }
                    }
                    answers
                }
            };
            (Some(peer), answers.into_iter())
        });
        let mut answers: BTreeMap<_, _> = join_all(asking).await.into_iter().collect();
        let answer =
            |leader| answers.get_mut(leader).and_then(Iterator::next).unwrap_or(Err(ClusterError::NoLeader));
        leaders.iter().map(answer).collect()
    }

    /// Admits a reader to partitions that this node leads, with one message to the driver. A nonzero index means that it was admitted
    /// before. Returns each admission index once it is applied.
    pub(crate) async fn admit(
        &self,
        partitions: &[(PartitionId, Index)],
        ReadOptions { timestamp, window, replicas, reads_dropped, .. }: ReadOptions,
    ) -> Vec<Result<Index, ClusterError>> {
        let (handle, until) = (&self.router.handle, Instant::now() + ADMISSION_TIMEOUT);
        let new = partitions.iter().filter(|(_, admitted)| *admitted == Index::ZERO);
        let new: Vec<_> = new.map(|(partition, _)| partition.group()).collect();
        let admissions = match new.first().copied() {
            None => None,
            Some(first) => Step::Admission
                .run(first, timeout(ADMISSION_TIMEOUT, handle.admit(new, timestamp, window)))
                .await
                .ok()
                .and_then(Result::ok),
        };
        let (mut admissions, mut indexes) =
            (admissions.unwrap_or_default().into_iter(), Vec::with_capacity(partitions.len()));
        for &(partition, admitted) in partitions {
            let index = if admitted == Index::ZERO {
                match admissions.next() {
                    Some(Admission::Now(index)) => Some(Ok(index)),
                    // Most are confirmed together with the first.
                    Some(Admission::Later(mut pending)) if !pending.is_empty() => pending.try_recv().ok(),
                    Some(Admission::Later(pending)) => timeout(left(until), pending)
                        .await
                        .ok()
                        .map(|pending| pending.unwrap_or(Err(RequestError::Stopping))),
                    None => None,
                }
            } else if admitted == CLOSED {
                let closed = self.router.reads.closed(partition, timestamp);
                let is_served = self.router.routing.is_here(partition.group())
                    && closed.is_ok_and(|closed| closed >= timestamp);
                is_served.then_some(Ok(CLOSED))
            } else {
                match handle
                    .hint(partition.group())
                    .filter(|hint| hint.fault().is_none() && (hint.leads() || replicas == Replicas::Any))
                {
                    Some(hint)
                        if hint.applied() >= admitted
                            || !hint.leads() && mutant!(FollowerReadBeforeApply) =>
                    {
                        Some(Ok(admitted))
                    }
                    Some(_) => {
                        let applied =
                            timeout(left(until), handle.wait_applied(partition.group(), admitted)).await;
                        applied.ok().map(|applied| applied.map(|_| admitted))
                    }
                    None => None,
                }
            };
            indexes.push(match index {
                Some(Ok(_))
                    if handle.seal(partition.group()).refuses(timestamp, reads_dropped)
                        && handle.hint(partition.group()).is_some() =>
                {
                    Err(ClusterError::new(
                        ErrorCode::Conflict,
                        "the database is being repartitioned or dropped",
                    ))
                }
                Some(Ok(index)) => {
                    handle.hint(partition.group()).map(|_| index).ok_or(ClusterError::NoLeader)
                }
                // Another node may be able to serve the read.
                None | Some(Err(RequestError::NotHere | RequestError::Faulted(_))) => {
                    Err(ClusterError::NoLeader)
                }
                Some(Err(error)) => Err(of_request(error, partition)),
            });
        }
        indexes
    }

    /// Reads this node's replicas.
    pub(super) async fn read_here(
        &self,
        batch: Vec<AdmittedRead>,
        options: ReadOptions,
        memory: &ResponseMemory,
    ) -> Vec<Answer> {
        let reads = &self.router.reads;
        let partitions: Vec<_> =
            batch.iter().map(|admitted_read| (admitted_read.ask.partition, admitted_read.admitted)).collect();
        let (mut answers, mut open) = (Vec::with_capacity(batch.len()), Vec::new());
        for (admitted_read, admitted) in batch.into_iter().zip(self.admit(&partitions, options).await) {
            answers.push(admitted.and_then(|admitted| {
                if reads.finds_nothing(
                    admitted_read.ask.partition,
                    &admitted_read.ask.read_op,
                    options.timestamp,
                ) {
                    return Ok((admitted, ReadResponse::default()));
                }
                open.push((answers.len(), AdmittedRead { admitted, ..admitted_read }));
                Err(ClusterError::NoLeader)
            }));
        }
        let page_bytes =
            (self.budget.page_bytes() / open.len().max(1)).clamp(ResponseMemory::QUANTUM, ANSWER_BYTES_MAX);
        // This thread may be the driver's.
        let is_short = open.iter().map(|(_, admitted_read)| estimated_rows(admitted_read)).sum::<usize>()
            <= INLINE_ROWS_MAX
            && !open.iter().any(|(_, admitted_read)| {
                reads.may_scan_long(admitted_read.ask.partition, Some(&admitted_read.ask.read_op))
            });
        if is_short {
            // Few rows can still be large: then the rest is read on other threads.
            let bytes = Cell::new(0);
            let reserve = |more| {
                bytes.set(bytes.get() + more);
                if bytes.get() > bound!(BYTES_IN_PLACE, 500) {
                    Err(ClusterError::NoLeader)
                } else {
                    memory.hold(more)
                }
            };
            open.retain(|(position, admitted_read)| {
                if bytes.get() <= bound!(BYTES_IN_PLACE, 500) {
                    answers[*position] =
                        serve_read(admitted_read.clone(), &**reads, options, page_bytes, &reserve);
                }
                bytes.get() > bound!(BYTES_IN_PLACE, 500)
            });
        }
        if open.is_empty() {
            return answers;
        }
        let shares = open.chunks(open.len().div_ceil(THREADS).max(8));
        let working = shares.clone().map(|share| {
            let (share, reads, memory) = (share.to_vec(), Arc::clone(reads), memory.clone());
            self.scheduler.blocking(move || {
                let reserve = |bytes| memory.hold(bytes);
                share
                    .into_iter()
                    .map(|(_, admitted_read)| {
                        serve_read(admitted_read, &*reads, options, page_bytes, &reserve)
                    })
                    .collect()
            })
        });
        let mut working = pin!(join_all(working));
        let results = loop {
            if let Ok(results) = timeout(ADMISSION_TIMEOUT, &mut working).await {
                break results;
            }
            // A read from a hung disk never returns, and by now the partition may have a leader that can answer.
            let routing = &self.router.routing;
            if open.iter().any(|(_, admitted_read)| {
                admitted_read.admitted != CLOSED && !routing.leads(admitted_read.ask.partition.group())
            }) {
                return answers;
            }
        };
        for (share, response) in shares.zip(results) {
            let response: Vec<Answer> = response.unwrap_or_else(|panicked| {
                vec![Err(ClusterError::new(ErrorCode::Internal, panicked)); share.len()]
            });
            share.iter().zip(response).for_each(|((position, _), answer)| answers[*position] = answer);
        }
        answers
    }

    async fn read_at(
        &self,
        peer: PeerId,
        batch: Vec<AdmittedRead>,
        options: ReadOptions,
        memory: &ResponseMemory,
    ) -> Vec<Answer> {
        let fan_out = FanOut::of(&batch, options);
        let may_call = fan_out.is_none();
        if let Some(fan_out) = fan_out {
            match self.fan_out(peer, fan_out, memory).await {
                Ok(Some(answers)) => return answers,
                Ok(None) => {}
                Err(error) => return vec![Err(error); batch.len()],
            }
        }
        let (mut response, mut batch) = (Vec::with_capacity(batch.len()), batch.into_iter());
        let mut codec = Codec::default();
        while batch.len() > 0 {
            let mut request = v1::SnapshotReadRequest {
                without_blocks: !options.wants_blocks,
                reads_dropped: options.reads_dropped,
                ..v1::SnapshotReadRequest::default()
            };
            let (mut bytes, mut size) = (0, ResponseSize::Small);
            while bytes < GRPC_MESSAGE_BYTES_MAX / 4
                && let Some(admitted_read) = batch.next()
            {
                let partition = admitted_read.ask.partition.0;
                if !may_call || !is_selective(&admitted_read) {
                    size = ResponseSize::Any;
                }
                let encoded =
                    codec.write(admitted_read, options.timestamp).expect("plain data always encodes");
                bytes += encoded.len();
                request.reads.push(v1::PartitionReadRequest { partition, request: encoded.into() });
            }
            let count = request.reads.len();
            match self.request(peer, request, size, options.window, self.router.deadline).await {
                Ok(answers) if answers.len() == count => {
                    let bytes: usize = answers.iter().map(|answer| answer.response_bytes.len()).sum();
                    let decode = move || answers.iter().map(read_answer).collect();
                    let decoded = async {
                        memory.hold(2 * bytes)?;
                        step(&self.scheduler, bytes > 4 * LARGE_ENCODED_BYTES, decode).await
                    };
                    response.extend(decoded.await.unwrap_or_else(|error| vec![Err(error); count]));
                }
                Ok(_) => {
                    response.extend(vec![
                        Err(ClusterError::new(
                            ErrorCode::Internal,
                            "a node left out answers"
                        ));
                        count
                    ]);
                }
                Err(error) => response.extend(vec![Err(error); count]),
            }
        }
        response
    }

    pub(crate) async fn request(
        &self,
        peer: PeerId,
        request: v1::SnapshotReadRequest,
        size: ResponseSize,
        window: Option<LeaderWindow>,
        within: Duration,
    ) -> Result<Vec<v1::SnapshotReadResult>, ClusterError> {
        if size == ResponseSize::Small && request.encoded_len() <= calls::REQUEST_BYTES_MAX {
            let call = || Call::Read { window, request: request.encode_to_vec() };
            match self.router.unless_silent(peer, calls::send(&self.router, peer, call, within)).await? {
                Some(Reply::Read(response)) => {
                    let response = v1::SnapshotReadResponse::decode(bytes::Bytes::from(response));
                    return Ok(response.map_err(|_| calls::unreadable())?.answers);
                }
                Some(_) => return Err(calls::unreadable()),
                None => {}
            }
        }
        let address = self.router.routing.address(peer).ok_or(ClusterError::NoLeader)?;
        let mut client = self.router.channels.transactions(&address)?;
        let call = |mut request: Request<_>| async move {
            if let Some(window) = window {
                leader_window::write(window, request.metadata_mut());
            }
            client.look(request).await
        };
        let answer =
            Box::pin(net::within(within, request, call)).map_err(|status| errors::of_status(&status));
        Ok(self.router.unless_silent(peer, answer).await?.into_inner().answers)
    }

    /// Serves the reads of another node.
    pub(crate) async fn serve_batch(
        &self,
        request: v1::SnapshotReadRequest,
        window: Option<LeaderWindow>,
        memory: &ResponseMemory,
    ) -> Result<v1::SnapshotReadResponse, ClusterError> {
        self.window.observe(window);
        let (mut batch, mut timestamp) = (Vec::with_capacity(request.reads.len()), None);
        let mut codec = Codec::default();
        for encoded in request.reads {
            let read = codec.read(self.router.checked_partition(encoded.partition)?, &encoded.request).ok();
            let read = read.filter(|(own, _)| timestamp.get_or_insert(*own) == own);
            batch.push(
                read.ok_or_else(|| errors::malformed("a read request of a transaction cannot be read"))?.1,
            );
        }
        let options = ReadOptions {
            timestamp: timestamp.unwrap_or(Timestamp::ZERO),
            wants_blocks: !request.without_blocks,
            window,
            replicas: Replicas::Leader,
            reads_dropped: request.reads_dropped,
        };
        let answers = self.read_here(batch, options, memory).await;
        let found = answers.iter().flatten().flat_map(|(_, response)| &response.found);
        let size: usize = found.map(|found| size_of_val(found) + found.block.len()).sum();
        // The encoded responses, and the message that they are copied into.
        memory.hold(2 * size.min(ANSWER_MESSAGE_BYTES_MAX / 2))?;
        let mut bytes = 0;
        let answers = answers.into_iter().map(move |response| {
            // The reader retries what does not fit.
            let answer = write_answer(match bytes < ANSWER_MESSAGE_BYTES_MAX / 2 {
                true => response,
                false => Err(ClusterError::new(
                    ErrorCode::Unavailable,
                    "the answers are too large for one message",
                )),
            });
            bytes += answer.response_bytes.len();
            answer
        });
        Ok(v1::SnapshotReadResponse {
            answers: step(&self.scheduler, size > LARGE_ENCODED_BYTES, || answers.collect()).await?,
        })
    }
}

pub(crate) fn write_answer(response: Answer) -> v1::SnapshotReadResult {
    match response {
        Ok((index, response)) => v1::SnapshotReadResult {
            response_bytes: response
                .append_ids(postcard::to_vec(&(index.0, &response)).expect("plain data always encodes"))
                .into(),
            ..v1::SnapshotReadResult::default()
        },
        Err(error) => v1::SnapshotReadResult {
            error_code: error.code().to_string(),
            error_message: error.to_string(),
            ..v1::SnapshotReadResult::default()
        },
    }
}

pub(crate) fn read_answer(answer: &v1::SnapshotReadResult) -> Answer {
    if !answer.error_code.is_empty() {
        return Err(ClusterError::from_wire(&answer.error_code, &answer.error_message));
    }
    postcard::take_from_bytes::<(u64, ReadResponse)>(&answer.response_bytes)
        .ok()
        .and_then(|((index, response), rest)| Some((Index(index), response.with_ids(rest)?)))
        .ok_or_else(|| ClusterError::new(ErrorCode::Internal, "an answer to a transaction cannot be read"))
}

#[cfg(test)]
mod tests {
    use kotoba_graph::mvcc::Until;
    use kotoba_txn::Attempt;

    use super::*;

    #[test]
    fn the_codec_matches_the_encoding_of_read_requests() {
        let [a, b] = [1, 2].map(|byte| Arc::new(ReadOp::Nodes(vec![[byte; 32]])));
        let (mut writer, mut reader) = (Codec::default(), Codec::default());
        for (limit, read_op) in (1..).zip([&a, &a, &b]) {
            let (timestamp, admitted, after, until) =
                (Timestamp(300), Index(4), Some(vec![5]), Some(Until::End));
            let ignored = vec![Attempt { age: timestamp, coordinator: 6, number: 7 }];
            let ask = PartitionRead {
                after: after.clone(),
                until: until.clone(),
                limit,
                ..PartitionRead::new(PartitionId(0), Arc::clone(read_op))
            };
            let admitted_read = AdmittedRead { ask, admitted, ignored: ignored.clone() };
            let request =
                ReadRequest { timestamp, admitted, read_op: &**read_op, after, until, limit, ignored };
            let bytes = writer.write(admitted_read.clone(), timestamp).unwrap();
            assert_eq!(bytes, postcard::to_vec(&request).unwrap());
            assert_eq!(reader.read(PartitionId(0), &bytes), Ok((timestamp, admitted_read)));
        }
    }
}
