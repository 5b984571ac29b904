//! Drives the timestamp oracle on the meta group's leader.

use std::{sync::Weak, time::Duration};

use kotoba_consensus::raft::{GroupId, Index, Term};
use kotoba_node::{
    handle::{AppliedOutcome, NodeHandle},
    probe::Step,
    routing::Router,
};
use kotoba_placement::{LevelCommand, TimeAnchor};
use kotoba_runtime::clock;
use kotoba_txn::{ClockReading, LeaderWindow, Oracle, Requester, TermReport, Timestamp};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};

use super::quorum::QuorumCheck;

/// The number of timestamps that are reserved at a time: ten seconds' worth.
const SHARE: u64 = 10_000_000;

/// A pending request for a timestamp.
#[derive(Debug)]
pub(crate) struct Waiter {
    pub(super) requester: Requester,
    pub(super) report: Option<TermReport>,
    /// Receives the window that ends with the timestamp. `None`: another node has to be asked.
    pub(super) answer: oneshot::Sender<Option<LeaderWindow>>,
}

/// Issues timestamps while this node leads the meta group. A request that arrives during a leadership check waits for the next one:
/// its timestamp must be higher than all that were issued before it arrived.
pub(crate) async fn serve(router: Weak<Router>, mut requests: mpsc::UnboundedReceiver<Waiter>) {
    let (mut oracle, mut waiters, began) = (None, Vec::new(), Instant::now());
    let mut quorum = QuorumCheck::default();
    while requests.recv_many(&mut waiters, 4096).await > 0 {
        let Some(router) = router.upgrade() else { return };
        if answer(&router, &mut quorum, &mut oracle, waiters.drain(..), began).await.is_none()
            && let Some((_, oracle)) = oracle.take()
        {
            // The requester may have stopped waiting.
            oracle.into_waiting().for_each(|waiter| _ = waiter.answer.send(None));
        }
        waiters.drain(..).for_each(|waiter| _ = waiter.answer.send(None));
    }
}

/// Issues a timestamp to all waiters. Returns `None`, and issues none, if this node does not lead or cannot confirm that it does.
async fn answer(
    router: &Router,
    quorum: &mut QuorumCheck,
    oracle: &mut Option<(Term, Oracle<Waiter>)>,
    waiters: impl Iterator<Item = Waiter>,
    began: Instant,
) -> Option<()> {
    let handle = &router.handle;
    let hint = handle.hint(GroupId::META).filter(|_| handle.shared.is_migrated())?;
    let leading = || hint.leads().then(|| hint.term());
    let term = leading()?;
    if oracle.as_ref().is_none_or(|(of, _)| *of != term) {
        // A copy first inherits the timestamps of its source.
        if handle.shared.directory().get(handle.database.id)?.is_incomplete()
            && handle.database.reserved.load(std::sync::atomic::Ordering::Acquire) == 0
        {
            return None;
        }
        *oracle = Some((term, Oracle::new(Index::ZERO, bound!(SHARE, 100_000))));
    }
    let (_, oracle) = oracle.as_mut()?;
    waiters.for_each(|waiter| oracle.enqueue(waiter));
    if !oracle.begin_round() {
        return Some(());
    }
    let reports = Vec::from_iter(oracle.round().iter().map(|waiter| waiter.report));
    let index = Step::OracleRound.run(GroupId::META, quorum.confirm(router, &reports)).await?;
    // Read before checking the term: a deposed leader may apply its successor's reservation at any moment.
    let reserved = || {
        let reserved = Timestamp(handle.database.reserved.load(std::sync::atomic::Ordering::Acquire));
        (leading() == Some(term)).then_some(reserved)
    };
    oracle.on_applied(index, reserved()?);
    oracle.on_confirmed();
    oracle.use_strides();
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let (monotonic_micros, unix_micros) = (micros(began.elapsed()), micros(clock::time_of_day()));
    let anchor = oracle
        .on_time(ClockReading { monotonic_micros, unix_micros })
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
        oracle.on_applied(log(handle, &command).await?, reserved()?);
    }
    let may_lead = |waiter: &Waiter| waiter.requester == Requester::Leader;
    if oracle.needs_barrier(may_lead) {
        log_barrier(handle).await?;
    }
    while oracle.has_confirmed() {
        let (window, waiters) = oracle.answer_by_kind(|waiter| waiter.requester)?;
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
