//! Requests timestamps from the oracle, on this node or another.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kotoba_consensus::raft::{GroupId, PeerId, Term};
use kotoba_db_cluster_proto::v1;
use kotoba_node::{
    handle::{Command, fence::FenceCommand, status::name_of},
    probe::Step,
    routing::{Route, Router},
};
use kotoba_placement::Registers;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net,
    wire::errors,
};
use kotoba_runtime::left;
use kotoba_txn::{HotKeys, LeaderWindow, Requester, TermReport, Timestamp};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep, timeout},
};
use tonic::Request;

use super::{
    leader_window,
    oracle::{self, Waiter},
    quorum::NEAR,
};
use crate::{
    backoff,
    calls::{self, Call, Reply},
    contention::{LockState, read_hot_keys},
    single_flight::SingleFlight,
};

/// How long a single write waits for a recent timestamp.
const REFRESH_WAIT: Duration = Duration::from_millis(100);
/// How long a reader waits for a shared request. Then it sends its own.
const SHARED_WAIT: Duration = Duration::from_millis(20);

/// A timestamp for another node, with what that node must know at it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Grant {
    /// The stable-leader window, which ends with the timestamp.
    pub(crate) window: LeaderWindow,
    /// The encoded registers, if they are newer than the requester's.
    pub(crate) registers: Vec<u8>,
    pub(crate) hot_keys: HotKeys,
}

/// Allocates timestamps for this node's partition leaders.
pub(crate) async fn provide(
    timestamps: Weak<TimestampClient>,
    mut wanted: mpsc::UnboundedReceiver<(GroupId, Term)>,
) {
    while let Some((group, term)) = wanted.recv().await {
        let Some(timestamps) = timestamps.upgrade() else { return };
        let router = Arc::clone(&timestamps.router);
        router.handle.spawn_until_stopped(Box::pin(async move {
            let until = Instant::now() + timestamps.router.deadline;
            let timestamp = Step::LeaderTimestamp
                .run(
                    timestamps.router.handle.layout.group(group),
                    timestamps.allocate_for(Requester::Leader, until),
                )
                .await
                .ok();
            // A stopping node needs no timestamp.
            let _ = timestamps.router.handle.send(Command::LeaderTimestamp { group, term, timestamp }).await;
        }));
    }
}

/// A node's source of timestamps. It passes on what comes with them.
#[derive(Debug)]
pub(crate) struct TimestampClient {
    router: Arc<Router>,
    window: Arc<leader_window::Latest>,
    locks: Arc<LockState>,
    /// The local oracle, which issues timestamps while this node leads the meta group.
    oracle: mpsc::UnboundedSender<Waiter>,
    readers: SingleFlight<Option<Timestamp>>,
    /// The last request to another node was quick, so waiting for the next one costs a reader little.
    is_near: AtomicBool,
    /// A count of the requests to the local oracle, in all layouts.
    pub(crate) requests: Arc<AtomicU64>,
}

impl TimestampClient {
    pub(crate) fn new(
        router: Arc<Router>,
        home: Option<&Self>,
        window: Arc<leader_window::Latest>,
        locks: Arc<LockState>,
    ) -> Self {
        let start = || {
            let (oracle, waiters) = mpsc::unbounded_channel();
            kotoba_runtime::spawn(oracle::serve(Arc::downgrade(&router), waiters));
            oracle
        };
        let oracle = home.map_or_else(start, |home| home.oracle.clone());
        Self {
            router,
            window,
            locks,
            oracle,
            readers: SingleFlight::default(),
            is_near: AtomicBool::new(false),
            requests: home.map(|home| Arc::clone(&home.requests)).unwrap_or_default(),
        }
    }

    /// Allocates a timestamp higher than all issued before. Afterwards this node knows the registers as of the call, or later ones.
    pub(crate) async fn allocate_timestamp(&self, until: Instant) -> Result<Timestamp, ClusterError> {
        if let (true, Route::Peer(_)) = (self.is_near.load(Relaxed), self.router.route(GroupId::META, 0)) {
            let request = async { (Box::pin(self.allocate_for(Requester::Reader, until)).await.ok(), 1) };
            match timeout(SHARED_WAIT, self.readers.share(request)).await {
                Ok(Some(timestamp)) => return Ok(timestamp),
                Ok(None) | Err(_) => self.is_near.store(false, Relaxed),
            }
        }
        self.allocate_for(Requester::Reader, until).await
    }

    /// Like [`Self::allocate_timestamp`], and no other commit gets the same one.
    pub(crate) async fn allocate_commit_timestamp(&self, until: Instant) -> Result<Timestamp, ClusterError> {
        self.allocate_for(Requester::Committer, until).await
    }

    /// An issued timestamp of at most this age, unless the oracle takes long.
    pub(crate) async fn recent_timestamp(&self, age_max: Duration) -> Timestamp {
        if self.router.handle.database.timestamp_age.age() > age_max {
            _ = timeout(REFRESH_WAIT, self.allocate_timestamp(Instant::now() + REFRESH_WAIT)).await;
        }
        self.router.known().stride_start()
    }

    /// Fetches a timestamp for single writes, which go on without one if that takes long.
    pub(crate) async fn refresh_timestamp(&self) {
        let allocated = timeout(REFRESH_WAIT, self.allocate_timestamp(Instant::now() + REFRESH_WAIT)).await;
        if !matches!(allocated, Ok(Ok(_))) {
            self.router.handle.database.timestamp_age.on_unanswered();
        }
    }

    async fn allocate_for(&self, requester: Requester, until: Instant) -> Result<Timestamp, ClusterError> {
        let began = Instant::now();
        for attempt in 0.. {
            let timestamp = match self.router.route(GroupId::META, attempt) {
                Route::Here => self.allocate_here(requester, None).await.map(|window| window.through),
                Route::Peer(peer) => {
                    let allocating = self.router.unless_silent(peer, self.allocate_at(peer, requester));
                    let timestamp = timeout(left(until), allocating).await.ok().and_then(Result::ok);
                    self.is_near.store(began.elapsed() < NEAR, Relaxed);
                    timestamp.inspect(|_| self.router.routing.trust(GroupId::META, peer))
                }
                Route::Nobody => None,
            };
            if let Some(timestamp) = timestamp {
                self.router.handle.database.learn_timestamp(timestamp);
                self.router.handle.database.timestamp_age.on_allocated();
                return Ok(timestamp);
            }
            if Instant::now() >= until {
                break;
            }
            sleep(backoff::polling(began.elapsed())).await;
        }
        let group = name_of(self.router.handle.database.id.control());
        let what = format!("no timestamp can be allocated: {group} has no leader that a majority answers");
        Err(ClusterError::new(ErrorCode::Unavailable, what))
    }

    /// Allocates a timestamp from the local oracle, if this node leads the meta group.
    async fn allocate_here(&self, requester: Requester, report: Option<TermReport>) -> Option<LeaderWindow> {
        self.requests.fetch_add(1, Relaxed);
        let (answer, answered) = oneshot::channel();
        self.oracle.send(Waiter { requester, report, answer }).ok()?;
        let window = answered.await.ok()?;
        self.window.observe(window);
        if window.is_some() {
            self.locks.learn_own();
        }
        window
    }

    pub(crate) async fn grant(
        &self,
        requester: Requester,
        registers_version: u64,
        report: Option<TermReport>,
    ) -> Result<Grant, ClusterError> {
        let window = self.allocate_here(requester, report).await.ok_or(ClusterError::NoLeader)?;
        let known = self.router.handle.database.registers();
        let registers = if known.version() > registers_version { known.encode() } else { Vec::new() };
        Ok(Grant {
            window,
            registers,
            hot_keys: self.locks.hot_keys().as_deref().cloned().unwrap_or_default(),
        })
    }

    async fn allocate_at(&self, peer: PeerId, requester: Requester) -> Result<Timestamp, ClusterError> {
        let registers_version = self.router.handle.database.registers().version();
        let report = self.router.handle.fence_request(FenceCommand::Term).await;
        let call = Call::Timestamp { requester, registers_version, report };
        match calls::send(&self.router, peer, || call, self.router.deadline).await? {
            Some(Reply::Timestamp(Grant { window, registers, hot_keys })) => {
                self.learn(Some(window), &registers, hot_keys).map(|()| window.through)
            }
            Some(_) => Err(calls::unreadable()),
            None => Box::pin(self.allocate_by_grpc(peer, requester, registers_version)).await,
        }
    }

    async fn allocate_by_grpc(
        &self,
        peer: PeerId,
        requester: Requester,
        registers: u64,
    ) -> Result<Timestamp, ClusterError> {
        let address = self.router.routing.address(peer).ok_or(ClusterError::NoLeader)?;
        let mut client = self.router.channels.transactions(&address)?;
        let call = |mut request: Request<_>| async move {
            leader_window::write_requester(requester, request.metadata_mut());
            client.draw(request).await
        };
        let answer = net::within(self.router.deadline, v1::DrawRequest { registers }, call).await;
        let (metadata, answer, _) = answer.map_err(|status| errors::of_status(&status))?.into_parts();
        self.learn(leader_window::read(&metadata), &answer.registers, read_hot_keys(&metadata))?;
        Ok(Timestamp(answer.number))
    }

    /// Takes what came with a timestamp.
    fn learn(
        &self,
        window: Option<LeaderWindow>,
        registers: &[u8],
        hot_keys: HotKeys,
    ) -> Result<(), ClusterError> {
        self.window.observe(window);
        self.locks.learn(hot_keys);
        if !registers.is_empty() {
            let registers = Registers::decode(registers)
                .ok_or_else(|| errors::malformed("the registers cannot be read"))?;
            self.router.handle.database.learn_registers(&registers);
        }
        Ok(())
    }
}
