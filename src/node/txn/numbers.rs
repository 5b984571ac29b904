//! Numbers for transactions: given out by the node that leads the meta group, and asked for by all.

use std::{sync::Weak, time::Duration};

use kotoba_db_cluster_proto::v1;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep, timeout},
};
use tonic::{Request, Response};

use super::{
    Transactions, backoff,
    calm::{self, Drawer},
};
use crate::{
    error::{ClusterError, ErrorCode},
    level::FeatureLevel,
    net,
    node::{
        handle::{AppliedOutcome, Command, NodeHandle, ReadUntil},
        probe::Step,
        routing::Route,
    },
    placement::{LevelCommand, Registers, TimeAnchor},
    raft::{GroupId, Index, ReadMode, Term},
    runtime::{clock, left},
    txn::{Calm, ClockReading, Oracle, Timestamp},
    wire::errors,
};

/// Timestamps that are reserved at a time: those of ten seconds.
const SHARE: u64 = 10_000_000;

/// Somebody who wants a number.
#[derive(Debug)]
pub(super) struct Asker {
    drawer: Drawer,
    /// The number is the calm's last. Nothing: another node has to be asked.
    answer: oneshot::Sender<Option<Calm>>,
}

/// Gives out numbers while this node leads the meta group. Who asks while leadership is being confirmed waits for the next
/// time: the answer must be larger than all that were given out before.
pub(super) async fn give_out(handle: NodeHandle, mut asked: mpsc::UnboundedReceiver<Asker>) {
    let (mut oracle, mut askers, began) = (None, Vec::new(), Instant::now());
    while asked.recv_many(&mut askers, 4096).await > 0 {
        if answer(&handle, &mut oracle, askers.drain(..), began).await.is_none()
            && let Some((_, oracle)) = oracle.take()
        {
            // One who no longer waits does not want the answer.
            oracle.into_waiting().for_each(|asker| _ = asker.answer.send(None));
        }
        askers.drain(..).for_each(|asker| _ = asker.answer.send(None));
    }
}

/// Answers all of them, or nobody: then this node does not lead, or not for sure.
async fn answer(
    handle: &NodeHandle,
    oracle: &mut Option<(Term, Oracle<Asker>)>,
    askers: impl Iterator<Item = Asker>,
    began: Instant,
) -> Option<()> {
    let hint = handle.hint(GroupId::META)?;
    let leading = || hint.leads().then(|| hint.term());
    let term = leading()?;
    if oracle.as_ref().is_none_or(|(of, _)| *of != term) {
        *oracle = Some((term, Oracle::new(Index::ZERO, bound!(SHARE, 8))));
    }
    let (_, oracle) = oracle.as_mut()?;
    askers.for_each(|asker| oracle.ask(asker));
    if !oracle.begin_round() {
        return Some(());
    }
    let round = handle.read(GroupId::META, ReadMode::Index, ReadUntil::Applied);
    let index = Step::OracleRound.run(GroupId::META, round).await.ok()?;
    if leading() != Some(term) {
        return None;
    }
    let reserved = || Timestamp(handle.shared.numbers.load(std::sync::atomic::Ordering::Acquire));
    oracle.on_applied(index, reserved());
    oracle.on_confirmed();
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let (monotonic_micros, unix_micros) = (micros(began.elapsed()), micros(clock::time_of_day()));
    let anchor = (handle.shared.level() >= FeatureLevel::CHANGE_ROWS)
        .then(|| oracle.on_time(ClockReading { monotonic_micros, unix_micros }))
        .flatten()
        .map(|Timestamp(timestamp)| LevelCommand::Anchor(TimeAnchor { timestamp, unix_micros }));
    // The reservation comes first, so that a successor begins above every anchor.
    let reservation = oracle.reservation().map(|Timestamp(up_to)| LevelCommand::Reserve { up_to });
    for command in reservation.into_iter().chain(anchor) {
        let entry = command.encode();
        let applied = Step::OracleReservation
            .run(GroupId::META, handle.propose(GroupId::META, entry.into()))
            .await
            .ok()?;
        if !matches!(applied.outcome, AppliedOutcome::Meta(Ok(_))) {
            return None;
        }
        oracle.on_applied(applied.index, reserved());
    }
    let (calm, askers) = oracle.answer_telling(|asker| asker.drawer == Drawer::Leader)?;
    askers.into_iter().for_each(|asker| _ = asker.answer.send(Some(calm)));
    Some(())
}

/// Draws numbers for this node's leaders of partitions.
pub(super) async fn provide(
    transactions: Weak<Transactions>,
    mut wanted: mpsc::UnboundedReceiver<(GroupId, Term)>,
) {
    while let Some((group, term)) = wanted.recv().await {
        let Some(transactions) = transactions.upgrade() else { return };
        tokio::spawn(async move {
            let until = Instant::now() + transactions.coordinator.deadline;
            let number =
                Step::LeaderTimestamp.run(group, transactions.draw_as(Drawer::Leader, until)).await.ok();
            // A node that stops needs none.
            let _ = transactions.coordinator.handle.send(Command::Number { group, term, number }).await;
        });
    }
}

impl Transactions {
    /// A number larger than all that were given out before. Afterwards this node knows the registers as they were at the
    /// call, or later ones.
    pub(super) async fn draw(&self, until: Instant) -> Result<Timestamp, ClusterError> {
        self.draw_as(Drawer::Reader, until).await
    }

    async fn draw_as(&self, drawer: Drawer, until: Instant) -> Result<Timestamp, ClusterError> {
        let began = Instant::now();
        for attempt in 0.. {
            let number = match self.coordinator.route(GroupId::META, attempt) {
                Route::Here => self.draw_here(drawer).await.map(|calm| calm.through),
                Route::Peer(peer) => match self.coordinator.routing.address(peer) {
                    Some(address) => {
                        let drawing =
                            self.coordinator.unless_silent(peer, Box::pin(self.draw_at(&address, drawer)));
                        timeout(left(until), drawing).await.ok().and_then(Result::ok)
                    }
                    None => None,
                },
                Route::Nobody => None,
            };
            if let Some(number) = number {
                self.coordinator.handle.shared.learn_number(number);
                return Ok(number);
            }
            if Instant::now() >= until {
                break;
            }
            sleep(backoff::polling(began.elapsed())).await;
        }
        let what =
            "nobody gives out numbers for transactions: the meta group has no leader that a majority answers";
        Err(ClusterError::new(ErrorCode::Unavailable, what))
    }

    /// No transaction that this node has answered has a larger number.
    pub(crate) fn known(&self) -> Timestamp {
        self.coordinator.handle.shared.known()
    }

    /// A new one, where this node leads the meta group.
    async fn draw_here(&self, drawer: Drawer) -> Option<Calm> {
        let (answer, answered) = oneshot::channel();
        self.numbers.send(Asker { drawer, answer }).ok()?;
        let calm = answered.await.ok()?;
        self.calm.hear(calm);
        if calm.is_some() {
            self.locks.learn_own();
        }
        calm
    }

    /// Answers another node.
    pub(crate) async fn answer_draw(
        &self,
        request: Request<v1::DrawRequest>,
    ) -> Result<Response<v1::DrawResponse>, ClusterError> {
        let calm = self.draw_here(Drawer::read(request.metadata())).await.ok_or(ClusterError::NoLeader)?;
        let known = self.coordinator.handle.shared.registers();
        let registers =
            if known.version() > request.get_ref().registers { known.encode() } else { Vec::new() };
        let mut response =
            Response::new(v1::DrawResponse { number: calm.through.0, registers: registers.into() });
        calm::write(calm, response.metadata_mut());
        self.locks.write(response.metadata_mut());
        Ok(response)
    }

    async fn draw_at(&self, address: &str, drawer: Drawer) -> Result<Timestamp, ClusterError> {
        let mut client = self.coordinator.channels.transactions(address)?;
        let call = |mut request: Request<_>| async move {
            drawer.write(request.metadata_mut());
            client.draw(request).await
        };
        let shared = &self.coordinator.handle.shared;
        let request = v1::DrawRequest { registers: shared.registers().version() };
        let answer = net::within(self.coordinator.deadline, request, call).await;
        let answer = answer.map_err(|status| errors::of_status(&status))?;
        self.calm.hear(calm::read(answer.metadata()));
        self.locks.read(answer.metadata());
        let answer = answer.into_inner();
        if !answer.registers.is_empty() {
            let registers = Registers::decode(&answer.registers);
            shared.learn_registers(
                &registers.ok_or_else(|| errors::malformed("the registers cannot be read"))?,
            );
        }
        Ok(Timestamp(answer.number))
    }
}
