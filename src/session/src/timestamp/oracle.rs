//! Timestamps for transactions: issued by the meta group's leader, and requested by all nodes.

use std::{sync::Weak, time::Duration};

use futures_util::future::BoxFuture;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::{
    placement::{LevelCommand, Registers, TimeAnchor},
    raft::{GroupId, Index, PeerId, ReadMode, Term},
};
use kotoba_db_cluster_proto::v1;
use kotoba_node::{
    handle::{AppliedOutcome, Command, NodeHandle, ReadUntil},
    probe::Step,
    routing::Route,
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net,
    wire::errors,
};
use kotoba_runtime::{clock, left};
use kotoba_txn::{ClockReading, HotKeys, LeaderWindow, Oracle, Requester, Timestamp};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep, timeout},
};
use tonic::{Request, Response};

use super::leader_window;
use crate::{
    TransactionManager, backoff,
    calls::{self, Call, Reply},
    contention::{read_hot_keys, write_hot_keys},
};

/// Timestamps that are reserved at a time: those of ten seconds.
const SHARE: u64 = 10_000_000;

/// How long a single write waits for a recent timestamp.
const REFRESH_WAIT: Duration = Duration::from_millis(100);

/// A pending request for a timestamp.
#[derive(Debug)]
pub(crate) struct Waiter {
    requester: Requester,
    /// Receives the window that ends with the timestamp. `None`: another node has to be asked.
    answer: oneshot::Sender<Option<LeaderWindow>>,
}

/// A timestamp for another node, with what that node must know at it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Grant {
    /// The stable-leader window, which ends with the timestamp.
    window: LeaderWindow,
    /// The encoded registers, if they are newer than the requester's.
    registers: Vec<u8>,
    hot_keys: HotKeys,
}

/// Issues timestamps while this node leads the meta group. A request that arrives during a leadership check waits for the next one:
/// its timestamp must be higher than all that were issued before it arrived.
pub(crate) async fn serve(handle: NodeHandle, mut asked: mpsc::UnboundedReceiver<Waiter>) {
    let (mut oracle, mut waiters, began) = (None, Vec::new(), Instant::now());
    while asked.recv_many(&mut waiters, 4096).await > 0 {
        if answer(&handle, &mut oracle, waiters.drain(..), began).await.is_none()
            && let Some((_, oracle)) = oracle.take()
        {
            // The requester may have stopped waiting.
            oracle.into_waiting().for_each(|waiter| _ = waiter.answer.send(None));
        }
        waiters.drain(..).for_each(|waiter| _ = waiter.answer.send(None));
    }
}

/// Issues a timestamp to all waiters. `None`: to none, because this node does not lead, or cannot confirm that it does.
async fn answer(
    handle: &NodeHandle,
    oracle: &mut Option<(Term, Oracle<Waiter>)>,
    waiters: impl Iterator<Item = Waiter>,
    began: Instant,
) -> Option<()> {
    let hint = handle.hint(GroupId::META)?;
    let leading = || hint.leads().then(|| hint.term());
    let term = leading()?;
    if oracle.as_ref().is_none_or(|(of, _)| *of != term) {
        *oracle = Some((term, Oracle::new(Index::ZERO, bound!(SHARE, 100_000))));
    }
    let (_, oracle) = oracle.as_mut()?;
    waiters.for_each(|waiter| oracle.ask(waiter));
    if !oracle.begin_round() {
        return Some(());
    }
    let round = handle.read(GroupId::META, ReadMode::Index, ReadUntil::Applied);
    let index = Step::OracleRound.run(GroupId::META, round).await.ok()?;
    if leading() != Some(term) {
        return None;
    }
    let reserved = || Timestamp(handle.shared.reserved.load(std::sync::atomic::Ordering::Acquire));
    oracle.on_applied(index, reserved());
    oracle.on_confirmed();
    if handle.shared.level() >= FeatureLevel::COMMIT_IDS {
        oracle.use_strides();
    }
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let (monotonic_micros, unix_micros) = (micros(began.elapsed()), micros(clock::time_of_day()));
    let anchor = (handle.shared.level() >= FeatureLevel::CHANGE_ROWS)
        .then(|| oracle.on_time(ClockReading { monotonic_micros, unix_micros }))
        .flatten()
        .map(|Timestamp(timestamp)| LevelCommand::Anchor(TimeAnchor { timestamp, unix_micros }));
    let mut reservation = oracle.reservation().or(oracle.shortfall());
    if let Some(Timestamp(up_to)) = reservation.take_if(|_| oracle.shortfall().is_none()) {
        // No request waits for this reservation yet. If it fails, the shortfall proposes it again.
        let handle = handle.clone();
        kotoba_runtime::spawn(async move { log(&handle, &LevelCommand::Reserve { up_to }).await });
    }
    // The reservation comes first, so that a successor begins above every anchor.
    for command in
        reservation.map(|Timestamp(up_to)| LevelCommand::Reserve { up_to }).into_iter().chain(anchor)
    {
        oracle.on_applied(log(handle, &command).await?, reserved());
    }
    let may_lead = |waiter: &Waiter| waiter.requester == Requester::Leader;
    if handle.shared.level() >= FeatureLevel::CHANGE_ROWS && oracle.needs_barrier(may_lead) {
        log_barrier(handle).await?;
    }
    while oracle.has_confirmed() {
        let (window, waiters) = oracle.answer_telling(|waiter| waiter.requester)?;
        waiters.into_iter().for_each(|waiter| _ = waiter.answer.send(Some(window)));
    }
    Some(())
}

/// Commits an entry that changes nothing, and so lifts all [fences](kotoba_txn::Fence). Returns its log index.
pub(crate) async fn log_barrier(handle: &NodeHandle) -> Option<Index> {
    log(handle, &LevelCommand::Reserve { up_to: 0 }).await
}

/// Commits a command of the oracle. Returns its log index.
async fn log(handle: &NodeHandle, command: &LevelCommand) -> Option<Index> {
    let proposal = handle.propose(GroupId::META, command.encode().into());
    let applied = Step::OracleReservation.run(GroupId::META, proposal).await.ok()?;
    matches!(applied.outcome, AppliedOutcome::Meta(Ok(_))).then_some(applied.index)
}

/// Allocates timestamps for this node's partition leaders.
pub(crate) async fn provide(
    transactions: Weak<TransactionManager>,
    mut wanted: mpsc::UnboundedReceiver<(GroupId, Term)>,
) {
    while let Some((group, term)) = wanted.recv().await {
        let Some(transactions) = transactions.upgrade() else { return };
        kotoba_runtime::spawn(async move {
            let until = Instant::now() + transactions.router.deadline;
            let timestamp = Step::LeaderTimestamp
                .run(group, transactions.allocate_for(Requester::Leader, until))
                .await
                .ok();
            // A stopping node needs no timestamp.
            let _ =
                transactions.router.handle.send(Command::LeaderTimestamp { group, term, timestamp }).await;
        });
    }
}

impl TransactionManager {
    /// Allocates a timestamp higher than all issued before. Afterwards this node knows the registers as of the call, or later ones.
    pub(crate) async fn allocate_timestamp(&self, until: Instant) -> Result<Timestamp, ClusterError> {
        self.allocate_for(Requester::Reader, until).await
    }

    /// Like [`Self::allocate_timestamp`]. From feature level 10 no other commit gets the same one.
    pub(crate) async fn allocate_commit_timestamp(&self, until: Instant) -> Result<Timestamp, ClusterError> {
        self.allocate_for(if self.has_commit_ids() { Requester::Committer } else { Requester::Reader }, until)
            .await
    }

    /// An issued timestamp of at most this age, unless the oracle takes long.
    pub(crate) async fn recent_timestamp(&self, age_max: Duration) -> Timestamp {
        if self.router.handle.shared.timestamp_age.age() > age_max {
            _ = timeout(REFRESH_WAIT, self.allocate_timestamp(Instant::now() + REFRESH_WAIT)).await;
        }
        self.known().stride_start()
    }

    /// Fetches a timestamp for single writes, which go on without one if that takes long.
    pub(crate) async fn refresh_timestamp(&self) {
        let allocated = timeout(REFRESH_WAIT, self.allocate_timestamp(Instant::now() + REFRESH_WAIT)).await;
        if !matches!(allocated, Ok(Ok(_))) {
            self.router.handle.shared.timestamp_age.on_unanswered();
        }
    }

    async fn allocate_for(&self, requester: Requester, until: Instant) -> Result<Timestamp, ClusterError> {
        let began = Instant::now();
        for attempt in 0.. {
            let timestamp = match self.router.route(GroupId::META, attempt) {
                Route::Here => self.allocate_here(requester).await.map(|window| window.through),
                Route::Peer(peer) => {
                    let allocating = self.router.unless_silent(peer, self.allocate_at(peer, requester));
                    timeout(left(until), allocating).await.ok().and_then(Result::ok)
                }
                Route::Nobody => None,
            };
            if let Some(timestamp) = timestamp {
                self.router.handle.shared.learn_timestamp(timestamp);
                self.router.handle.shared.timestamp_age.on_allocated();
                return Ok(timestamp);
            }
            if Instant::now() >= until {
                break;
            }
            sleep(backoff::polling(began.elapsed())).await;
        }
        let what = "no timestamp can be allocated: the meta group has no leader that a majority answers";
        Err(ClusterError::new(ErrorCode::Unavailable, what))
    }

    /// The highest known timestamp. No transaction that this node has acknowledged has a higher one.
    pub fn known(&self) -> Timestamp {
        self.router.handle.shared.known()
    }

    /// Allocates a timestamp from the local oracle, if this node leads the meta group.
    async fn allocate_here(&self, requester: Requester) -> Option<LeaderWindow> {
        let (answer, answered) = oneshot::channel();
        self.oracle.send(Waiter { requester, answer }).ok()?;
        let window = answered.await.ok()?;
        self.window.hear(window);
        if window.is_some() {
            self.locks.learn_own();
        }
        window
    }

    /// Serves another node's gRPC request for a timestamp.
    pub fn answer_draw(
        &self,
        request: Request<v1::DrawRequest>,
    ) -> BoxFuture<'_, Result<Response<v1::DrawResponse>, ClusterError>> {
        Box::pin(async move {
            let requester = leader_window::read_requester(request.metadata());
            let Grant { window, registers, hot_keys } =
                self.grant(requester, request.get_ref().registers).await?;
            let mut response =
                Response::new(v1::DrawResponse { number: window.through.0, registers: registers.into() });
            leader_window::write(window, response.metadata_mut());
            write_hot_keys(&hot_keys, response.metadata_mut());
            Ok(response)
        })
    }

    pub(crate) async fn grant(
        &self,
        requester: Requester,
        registers_version: u64,
    ) -> Result<Grant, ClusterError> {
        let window = self.allocate_here(requester).await.ok_or(ClusterError::NoLeader)?;
        let known = self.router.handle.shared.registers();
        let registers = if known.version() > registers_version { known.encode() } else { Vec::new() };
        Ok(Grant {
            window,
            registers,
            hot_keys: self.locks.hot_keys().as_deref().cloned().unwrap_or_default(),
        })
    }

    async fn allocate_at(&self, peer: PeerId, requester: Requester) -> Result<Timestamp, ClusterError> {
        let registers_version = self.router.handle.shared.registers().version();
        let call = || match requester {
            Requester::Committer => Call::CommitTimestamp { registers_version },
            _ => Call::Timestamp { is_for_leader: requester == Requester::Leader, registers_version },
        };
        match self.call(peer, call, self.router.deadline).await? {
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
        self.window.hear(window);
        self.locks.learn(hot_keys);
        if !registers.is_empty() {
            let registers = Registers::decode(registers)
                .ok_or_else(|| errors::malformed("the registers cannot be read"))?;
            self.router.handle.shared.learn_registers(&registers);
        }
        Ok(())
    }
}
