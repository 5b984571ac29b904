//! The store-and-forward queue for writes of the consistency level EVENTUAL.
//!
//! A node acknowledges such a write once it is durable in a separate log (`queue/` in the data directory), and delivers it to its partition
//! in the background, with unlimited retries. So writes are accepted even without a quorum, but until delivery they are only as safe as
//! this node's disk. The session makes a write take effect once, however often and through whichever nodes it is sent.
//!
//! A write that its partition refuses is kept, with the reason, until an operator retries or discards it.
//!
//! `ledger` makes the decisions, the worker here does the I/O, and `record` is the log's format.

mod ledger;
mod record;
mod refusal;

#[cfg(feature = "fuzzing")]
pub use self::ledger::drain_queue;
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use kotoba_base::{
    hashed::HashMap,
    limits::{ANSWER_BYTES_MAX, COMMANDS_WAITING_MAX, QUEUED_WRITES_MAX, SESSION_OUTCOMES_MAX},
};
use kotoba_db_cluster_proto::v1::{self, ClientRequest, ClientResponse};
use kotoba_graph::{Cid, GraphOperation, RoutingKey, routing_key};
use kotoba_placement::MemberRole;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::convert,
};
use kotoba_runtime::{MutexExt as _, fs, random, sleep_until, tasks};
use kotoba_storage::wal::{
    GatherError, LogId, LogIndex, LogReader, OsDisk, WalEvent, WalHandle, WalHooks, WalOptions, WalRequest,
    WalWriter, WriteError,
};
pub use ledger::Pace;
use ledger::{GROUP, LaneKey, Ledger, Refused, SETTLE_WITHIN, Taken};
use prost::Message as _;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout},
};

use super::{
    routing::Router,
    writes::{NodeSession, Pipeline, Session, Write, failed},
};

/// The log's place in a data directory.
const DIRECTORY: &str = "queue";
const SEGMENT_BYTES: u64 = 4 << 20;
/// The sessions per client. Together their windows cover as many requests as a node may hold.
const SESSIONS: u64 = (QUEUED_WRITES_MAX / SESSION_OUTCOMES_MAX) as u64;
/// How often opening the log is retried on a full disk.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);

/// A handle to the node's queue.
#[derive(Clone, Debug)]
pub struct Queue {
    requests: mpsc::Sender<Request>,
    counts: Arc<Counts>,
    router: Arc<Router>,
    own_session: Arc<NodeSession>,
    /// Counts the writes that came without a session.
    sessionless: Arc<AtomicU64>,
}

#[derive(Debug, Default)]
struct Counts {
    waiting: AtomicUsize,
    refused: AtomicUsize,
    /// When the oldest undelivered write arrived.
    oldest: Mutex<Option<Instant>>,
    /// Why the queue accepts no writes.
    fault: Mutex<Option<String>>,
}

/// A request to the worker.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all are writes")]
enum Request {
    Take {
        write: Write,
        lane_key: LaneKey,
        answer: oneshot::Sender<Result<(), ClusterError>>,
    },
    Refused {
        from: u64,
        answer: oneshot::Sender<Vec<v1::RefusedWrite>>,
    },
    Scrub {
        request: u64,
        answer: oneshot::Sender<bool>,
    },
    /// Discards a refused write, or enqueues it again under the session `again`.
    Decide {
        number: u64,
        again: Option<Session>,
        answer: oneshot::Sender<Result<(), ClusterError>>,
    },
    Stop(oneshot::Sender<()>),
}

#[derive(Clone, Debug)]
pub struct QueueSettings {
    pub data_dir: PathBuf,
    pub disk_reserve_bytes: u64,
    pub pace: Pace,
}

impl Queue {
    /// Starts the queue, which also delivers the writes left from before a restart.
    pub fn start(settings: QueueSettings, router: Arc<Router>, own_session: Arc<NodeSession>) -> Self {
        let (requests, arriving) = mpsc::channel(COMMANDS_WAITING_MAX);
        let counts = Arc::<Counts>::default();
        // The queue must not look empty until the worker has read the log.
        *counts.fault.locked() = Some("it is being read".to_owned());
        let worker = QueueWorker {
            ledger: Ledger::new(settings.pace),
            log: None,
            broken: None,
            open_at: None,
            pipeline: Pipeline::new(Arc::clone(&router)),
            written: mpsc::unbounded_channel(),
            writing: HashMap::default(),
            waiters: BTreeMap::new(),
            submissions: 0,
            counts: Arc::clone(&counts),
            settings,
        };
        kotoba_runtime::spawn(worker.run(arriving));
        Self { requests, counts, router, own_session, sessionless: Arc::default() }
    }

    /// The numbers of undelivered and of refused writes.
    pub fn counts(&self) -> (usize, usize) {
        (self.counts.waiting.load(Relaxed), self.counts.refused.load(Relaxed))
    }

    /// How long the oldest write has waited.
    pub fn oldest(&self) -> Duration {
        let oldest = *self.counts.oldest.locked();
        oldest.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Why the queue accepts and delivers nothing, if so.
    pub fn fault(&self) -> Option<String> {
        self.counts.fault.locked().clone()
    }

    /// Enqueues a write, and responds when it is durable locally. Writes are enqueued in call order, whenever their futures are polled.
    pub fn take(&self, request: ClientRequest, user: &str) -> impl Future<Output = ClientResponse> + use<> {
        let (client_id, request_id) = (request.client_id.clone(), request.request_id);
        let taken = self.prepare(request, user).and_then(|write| self.send(write));
        let router = self.current_router();
        async move {
            let taken = match taken {
                Ok(sent) => sent.answer(router.deadline).await,
                Err(error) => Err(error),
            };
            let session = Session { client_id, request_id, acked_below: 0 };
            let mut response = taken.unwrap_or_else(|error| failed(&session, &error));
            router.add_routing_hints(&mut response);
            response
        }
    }

    /// Like [`Self::take`], for an operation without a session.
    ///
    /// # Errors
    /// If the operation was not enqueued.
    pub async fn enqueue_sessionless(
        &self,
        operation: GraphOperation,
    ) -> Result<ClientResponse, ClusterError> {
        let session = self.own_session()?;
        self.send(Write::new(session, operation, None))?.answer(self.router.deadline).await
    }

    fn prepare(&self, request: ClientRequest, user: &str) -> Result<Write, ClusterError> {
        let request = if request.client_id.is_empty() {
            let Session { client_id, request_id, .. } = self.own_session()?;
            ClientRequest { client_id, request_id, ..request }
        } else {
            request
        };
        let write = self.router.prepare(request, user)?.write;
        if write.extras.are_optional() {
            return Ok(write);
        }
        let what = "a write with labels, types, an edge's key or if_different cannot be queued: its consistency must be strong";
        Err(ClusterError::new(ErrorCode::MalformedValue, what))
    }

    /// The session of a write that comes without one.
    fn own_session(&self) -> Result<Session, ClusterError> {
        let client_id = self.own_session.client_id()?.to_owned();
        Ok(Session { client_id, request_id: self.sessionless.fetch_add(1, Relaxed) + 1, acked_below: 0 })
    }

    fn current_router(&self) -> Arc<Router> {
        self.router.successor().unwrap_or_else(|| Arc::clone(&self.router))
    }

    /// Hands a write to the worker.
    fn send(&self, mut write: Write) -> Result<Sent, ClusterError> {
        self.check_open()?;
        let router = self.current_router();
        router.check_quota(&write)?;
        let meta = router.routing.meta();
        let partition_of = |cid: &Cid| meta.map.partition_of(&cid.to_bytes());
        let (cid, partition) = match routing_key(&write.operation) {
            RoutingKey::Identity(cid) => (cid, Some(partition_of(&cid))),
            RoutingKey::Edge(cid) => (cid, write.hint.or_else(|| router.locations.get(&cid))),
        };
        let target = match &write.operation {
            GraphOperation::CreateEdge { target, .. } => Some(partition_of(target)),
            _ => None,
        };
        // An edge's CID depends on the generations of its endpoints, which are not known yet.
        let result_cid = if target.is_some() { String::new() } else { cid.to_string() };
        let response = ClientResponse {
            success: true,
            queued: true,
            result_cid,
            partition: partition.map_or(0, |partition| partition.0),
            client_id: write.session.client_id.clone(),
            request_id: write.session.request_id,
            ..ClientResponse::default()
        };
        write.hint = partition;
        write.session = session_of(&write.session);
        let lane_key = LaneKey::new(&write.operation, partition, target);
        let (answer, taken) = oneshot::channel();
        match self.requests.try_send(Request::Take { write, lane_key, answer }) {
            Ok(()) => Ok(Sent { response, taken }),
            Err(mpsc::error::TrySendError::Full(_)) => {
                let what = "more writes wait for this node's disk than it takes on";
                Err(ClusterError::new(ErrorCode::Busy, what))
            }
            Err(mpsc::error::TrySendError::Closed(_)) => Err(stopping()),
        }
    }

    /// Refuses writes on a leaving node, which would take them with it, and on a full disk, where clients would block.
    fn check_open(&self) -> Result<(), ClusterError> {
        let (meta, shared) = (self.router.routing.meta(), &self.router.handle.shared);
        if meta.members.get(&shared.peer).is_some_and(|member| member.role == MemberRole::Leaving) {
            return Err(ClusterError::Unavailable("this node is leaving the cluster".into()));
        }
        if shared.disk_full.load(Relaxed) {
            return Err(ClusterError::new(
                ErrorCode::DiskFull,
                "the disk of this node's data directory is full",
            ));
        }
        Ok(())
    }

    /// The writes that were refused, from a number on.
    ///
    /// # Errors
    /// If the node is stopping.
    pub async fn refused(&self, from: u64) -> Result<Vec<v1::RefusedWrite>, ClusterError> {
        let (answer, refused) = oneshot::channel();
        self.call(Request::Refused { from, answer }, refused).await
    }

    /// Rewrites the queue's log without the writes that are done. Returns whether `request` is fulfilled.
    ///
    /// # Errors
    /// If the node is stopping.
    pub async fn scrub(&self, request: u64) -> Result<bool, ClusterError> {
        let (answer, done) = oneshot::channel();
        self.call(Request::Scrub { request, answer }, done).await
    }

    /// Discards a refused write, or retries it as a new one.
    ///
    /// # Errors
    /// If there is no such write.
    pub async fn decide(&self, number: u64, again: bool) -> Result<(), ClusterError> {
        let again = again.then(|| self.own_session()).transpose()?.map(|session| session_of(&session));
        let (answer, decided) = oneshot::channel();
        self.call(Request::Decide { number, again, answer }, decided).await?
    }

    async fn call<T>(&self, request: Request, answer: oneshot::Receiver<T>) -> Result<T, ClusterError> {
        self.requests.send(request).await.map_err(|_| stopping())?;
        answer.await.map_err(|_| stopping())
    }

    /// Stops accepting writes, and logs the completed deliveries.
    pub async fn stop(&self) {
        let (done, stopped) = oneshot::channel();
        if self.requests.send(Request::Stop(done)).await.is_ok() {
            // A panic of the worker was already reported.
            let _ = stopped.await;
        }
    }
}

fn stopping() -> ClusterError {
    ClusterError::Unavailable("this node is stopping".into())
}

/// A write that was handed to the worker.
#[derive(Debug)]
struct Sent {
    response: ClientResponse,
    taken: oneshot::Receiver<Result<(), ClusterError>>,
}

impl Sent {
    async fn answer(self, within: Duration) -> Result<ClientResponse, ClusterError> {
        let unknown = |what: String| Err(ClusterError::new(ErrorCode::UnknownOutcome, what));
        match timeout(within, self.taken).await {
            Ok(Ok(taken)) => taken.map(|()| self.response),
            Ok(Err(_)) => unknown("this node stopped before its disk had the write for certain".to_owned()),
            Err(_) => {
                unknown(format!("this node's disk did not take the write within {} s", within.as_secs()))
            }
        }
    }
}

/// The session under which a queued write is executed. A partition keeps only a session's newest outcomes, and a queued write may wait for
/// long. So each session gets one window's worth of ids, none is ever acknowledged, and a client rotates through several sessions.
fn session_of(original: &Session) -> Session {
    let part = original.request_id / SESSION_OUTCOMES_MAX as u64 % SESSIONS;
    let client = blake3::hash(original.client_id.as_bytes()).to_hex();
    let client_id = format!("queued-{}-{part}", &client[..32]);
    Session { client_id, request_id: original.request_id, acked_below: 0 }
}

type Written = (Vec<u64>, Result<(), ClusterError>);

/// The task that owns the queue.
struct QueueWorker {
    settings: QueueSettings,
    ledger: Ledger,
    /// Opened at the first write.
    log: Option<WalHandle<u64>>,
    /// Why no more writes are accepted.
    broken: Option<ClusterError>,
    /// When to open the log, or to retry that after a full disk.
    open_at: Option<Instant>,
    pipeline: Pipeline,
    written: (mpsc::UnboundedSender<Written>, mpsc::UnboundedReceiver<Written>),
    /// The writes in each pending log submission.
    writing: HashMap<u64, Vec<u64>>,
    /// The callers that wait for each write to become durable.
    waiters: BTreeMap<u64, Vec<oneshot::Sender<Result<(), ClusterError>>>>,
    submissions: u64,
    counts: Arc<Counts>,
}

impl QueueWorker {
    async fn run(mut self, mut requests: mpsc::Receiver<Request>) {
        match fs::exists(self.settings.data_dir.join(DIRECTORY)) {
            Ok(false) => self.publish_fault(None),
            Ok(true) | Err(_) => self.open_at = Some(Instant::now()),
        }
        let stopped = loop {
            if self.open_at.is_some_and(|at| at <= Instant::now()) {
                // A failure is reported in the status.
                let _ = self.open().await;
            }
            self.turn();
            let deadline = self.ledger.deadline().into_iter().chain(self.open_at).min();
            let mut received = tokio::select! {
                biased;
                Some((tags, result)) = self.written.1.recv() => {
                    self.on_written(&tags, &result);
                    None
                }
                answer = self.pipeline.next() => {
                    self.on_answer(&answer);
                    None
                }
                request = requests.recv() => match request {
                    Some(request) => Some(request),
                    None => return,
                },
                () = sleep_until(deadline) => None,
            };
            // Drain the queued requests into one group commit.
            let mut stopped = None;
            while let Some(request) = received.take().or_else(|| requests.try_recv().ok()) {
                match request {
                    Request::Stop(done) => stopped = Some(done),
                    request => self.on_request(request).await,
                }
            }
            if let Some(done) = stopped {
                break done;
            }
        };
        self.close().await;
        // The caller may have stopped waiting.
        let _ = stopped.send(());
    }

    /// Sends the ready writes, and logs the new records.
    fn turn(&mut self) {
        let now = Instant::now();
        for write in self.ledger.deliver(now) {
            self.pipeline.admit_write(write);
        }
        self.write(now);
        self.publish_counts();
    }

    fn publish_counts(&self) {
        let (waiting, refused) = self.ledger.counts();
        self.counts.waiting.store(waiting, Relaxed);
        self.counts.refused.store(refused, Relaxed);
        *self.counts.oldest.locked() = self.ledger.oldest();
    }

    /// Submits the new records to the log.
    fn write(&mut self, now: Instant) {
        let Some(log) = &self.log else { return };
        let Some((write, numbers)) = self.ledger.write(now) else { return };
        self.submissions += 1;
        self.writing.insert(self.submissions, numbers);
        if log.submit(WalRequest { tag: self.submissions, writes: vec![write] }).is_err() {
            let error = ClusterError::new(ErrorCode::DiskFailed, "the log of the queue has ended");
            self.on_written(&[self.submissions], &Err(error));
        }
    }

    /// Continues removing delivered writes from the log's files. Returns whether that is done.
    fn scrub(&mut self, request: u64) -> bool {
        let Some(log) = &self.log else { return self.open_at.is_none() && self.broken.is_none() };
        let now = Instant::now();
        if log.scrub(request, || vec![self.ledger.rewrite(now)]) {
            return true;
        }
        // The writer advances the scrub before each batch, even an empty one.
        self.submissions += 1;
        _ = log.submit(WalRequest { tag: self.submissions, writes: Vec::new() });
        // Writes that are delivered meanwhile must not pin their segment.
        self.write(now + SETTLE_WITHIN);
        false
    }

    /// Handles the completion or failure of log submissions.
    fn on_written(&mut self, tags: &[u64], result: &Result<(), ClusterError>) {
        if let Err(error) = result {
            self.fail(error);
        }
        let numbers: Vec<u64> = tags.iter().filter_map(|tag| self.writing.remove(tag)).flatten().collect();
        for number in numbers {
            match result {
                Ok(()) => self.ledger.stored(number),
                Err(_) => self.ledger.abandon(number),
            }
            for waiter in self.waiters.remove(&number).into_iter().flatten() {
                // The caller may have stopped waiting.
                let _ = waiter.send(result.clone());
            }
        }
    }

    fn on_answer(&mut self, answer: &ClientResponse) {
        let result = match answer.success {
            true => Ok(()),
            false => Err(ClusterError::from_wire(&answer.error_code, &answer.error_message)),
        };
        let key = (answer.client_id.clone(), answer.request_id);
        self.ledger.answered(&key, result, Instant::now());
    }

    async fn on_request(&mut self, received: Request) {
        match received {
            Request::Take { write, lane_key, answer } => {
                let opened = match self.open_at {
                    Some(at) if Instant::now() < at => {
                        let what = "there is no room for the queue of this node";
                        Err(ClusterError::new(ErrorCode::DiskFull, what))
                    }
                    _ if self.log.is_some() => Ok(()),
                    _ => self.open().await,
                };
                match opened.and_then(|()| self.take(&write, lane_key)) {
                    Ok(Some(number)) => self.waiters.entry(number).or_default().push(answer),
                    // Here and below, the caller may have stopped waiting.
                    Ok(None) => _ = answer.send(Ok(())),
                    Err(error) => _ = answer.send(Err(error)),
                }
            }
            Request::Scrub { request, answer } => _ = answer.send(self.scrub(request)),
            Request::Refused { from, answer } => {
                let _ = answer.send(self.refused(from));
            }
            Request::Decide { number, again, answer } => {
                let _ = answer.send(self.decide(number, again));
            }
            Request::Stop(_) => unreachable!("it ends the loop"),
        }
    }

    /// Enqueues a write. Returns its number, or `None` if it is already durable.
    fn take(&mut self, write: &Write, lane_key: LaneKey) -> Result<Option<u64>, ClusterError> {
        if let Some(broken) = &self.broken {
            // Another node may accept it.
            let what = format!("this node takes no writes for later: {}", broken.what());
            return Err(ClusterError::Unavailable(what));
        }
        Ok(match self.ledger.take(write, lane_key, Instant::now())? {
            Taken::New(number) | Taken::Writing(number) => Some(number),
            Taken::Durable => None,
        })
    }

    fn decide(&mut self, number: u64, again: Option<Session>) -> Result<(), ClusterError> {
        if let Some(broken) = &self.broken {
            return Err(ClusterError::Unavailable(format!("nothing can be written down: {}", broken.what())));
        }
        if self.ledger.decide(number, again, Instant::now()) {
            return Ok(());
        }
        let what = format!("no write with the number {number} was refused on this node");
        Err(ClusterError::NotFound(what))
    }

    /// As many refused writes as fit into one response.
    fn refused(&self, from: u64) -> Vec<v1::RefusedWrite> {
        let mut bytes = 0;
        let row = |Refused { number, operation, error }: Refused<'_>| v1::RefusedWrite {
            number,
            // An operation that cannot be converted is left out.
            operation: convert::operation_to_wire(operation).ok(),
            error_code: error.code().to_string(),
            error_message: error.what(),
        };
        let fits = |row: &v1::RefusedWrite| {
            let first = bytes == 0;
            bytes += row.encoded_len();
            first || bytes <= ANSWER_BYTES_MAX
        };
        self.ledger.refused(from).map(row).take_while(fits).collect()
    }

    /// Stops accepting writes.
    fn fail(&mut self, error: &ClusterError) {
        if self.broken.is_none() {
            tracing::error!("{}", error.report());
            self.publish_fault(Some(error));
            self.broken = Some(error.clone());
        }
    }

    fn publish_fault(&self, fault: Option<&ClusterError>) {
        *self.counts.fault.locked() = fault.map(ToString::to_string);
    }

    /// Opens the log, or creates it.
    async fn open(&mut self) -> Result<(), ClusterError> {
        if self.broken.is_some() {
            return Ok(());
        }
        match self.try_open().await {
            Ok(()) => {
                self.open_at = None;
                // Publish the counts first, so that the queue never looks empty.
                self.publish_counts();
                self.publish_fault(None);
                Ok(())
            }
            // Space may become free.
            Err(error) if error.code() == ErrorCode::DiskFull => {
                self.open_at = Some(Instant::now() + REOPEN_INTERVAL);
                self.publish_fault(Some(&error));
                Err(error)
            }
            Err(error) => {
                self.open_at = None;
                self.fail(&error);
                Ok(())
            }
        }
    }

    async fn try_open(&mut self) -> Result<(), ClusterError> {
        let settings = self.settings.clone();
        let Opened { ledger, writer, spare } = tasks::blocking(move || Opened::new(&settings))
            .await
            .map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))??;
        let events = self.written.0.clone();
        let hooks = WalHooks::new(move |event| match event {
            WalEvent::Completed(completion) => {
                let failed = |error: WriteError| {
                    let what = format!("the log of queued writes cannot be written: {error}");
                    ClusterError::new(ErrorCode::DiskFailed, what)
                };
                // The worker may have stopped.
                let _ = events.send((completion.tags, completion.result.map(drop).map_err(failed)));
            }
            // The waiting callers time out.
            WalEvent::Full(_) => {}
        });
        let log = WalHandle::start(writer, spare, hooks);
        self.log = Some(log.map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))?);
        self.ledger = ledger;
        Ok(())
    }

    async fn close(mut self) {
        // Log the completed deliveries, so that they are not repeated.
        self.write(Instant::now() + SETTLE_WITHIN);
        if let Some(log) = self.log.take()
            && let Err(error) = log.close().await
        {
            tracing::warn!("the log of queued writes was not closed: {error}");
        }
        while let Ok((tags, result)) = self.written.1.try_recv() {
            self.on_written(&tags, &result);
        }
    }
}

/// The queue as recovered from disk.
struct Opened {
    ledger: Ledger,
    writer: WalWriter<OsDisk>,
    spare: OsDisk,
}

impl Opened {
    fn new(settings: &QueueSettings) -> Result<Self, ClusterError> {
        let directory = settings.data_dir.join(DIRECTORY);
        let damaged = |what: String| {
            let what = format!("the queue in {} cannot be used: {what}", directory.display());
            ClusterError::new(ErrorCode::DataDirDamaged, what)
        };
        let disk = OsDisk::open(&directory)?.with_reserve(settings.disk_reserve_bytes);
        let mut log_id = [0; 16];
        random::fill(&mut log_id)
            .map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))?;
        let options = WalOptions { segment_bytes: SEGMENT_BYTES, ..WalOptions::new(LogId(log_id)) };
        let (writer, recovery) = WalWriter::open(disk.clone(), options)?;
        let Some(found) = recovery.groups.get(&GROUP) else {
            if !recovery.damage.is_empty() {
                return Err(damaged("its log is damaged, and nothing is left of it".to_owned()));
            }
            return Ok(Self { ledger: Ledger::new(settings.pace), writer, spare: disk });
        };
        if let Some(damage) = &found.damage {
            return Err(damaged(damage.to_string()));
        }
        let (start, last) = (found.start.position.index, found.last().index);
        let entries = if start == last {
            Vec::new()
        } else {
            match LogIndex::of_recovery(&recovery, 0).entries(GROUP, start.next(), last, u64::MAX) {
                Ok(entries) => entries,
                Err(GatherError::OnDisk(plan)) => {
                    let read = LogReader::new(&disk, recovery.log_id).read(&plan);
                    read.map_err(|error| damaged(error.to_string()))?
                }
                Err(error) => return Err(damaged(error.to_string())),
            }
        };
        let ledger = Ledger::recover(settings.pace, start, &entries, Instant::now())?;
        Ok(Self { ledger, writer, spare: disk })
    }
}
