//! How the rest of a node talks to its driver loop.
//!
//! Services, streams and the API hold a [`NodeHandle`]. Everything that decides goes through the
//! driver as a [`Command`]; everything that is only a hint (who leads, what is applied) is read
//! from [`Shared`] without asking.

pub mod calls;
pub mod database;
pub mod disks;
mod errors;
pub mod fence;
pub(crate) mod flushes;
pub mod metrics;
mod recency;
mod shared;
pub mod status;
pub(crate) mod timestamp_age;

use std::sync::{
    Arc, Mutex, MutexGuard, OnceLock,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use bytes::Bytes;
pub use errors::of_request;
use futures_util::future::BoxFuture;
pub(crate) use kotoba_base::limits::COMMANDS_WAITING_MAX;
use kotoba_consensus::{
    placement::{LevelRefusal, MetaOutcome, MetaState, database::DatabaseId},
    raft::{
        Body, GroupId, Index, Message, PeerId, ReadMode, Refusal, ReplicaId, RoleKind, Term, TransferOutcome,
    },
};
use kotoba_graph::{Outcome, single::Report, transaction::Answer};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{HealthProblem, Staleness},
    wire::{GroupMembers, InboundFrame},
};
use kotoba_runtime::clock;
use kotoba_txn::{LeaderWindow, SingleNodeCommit, Timestamp, WriteScope};
pub use shared::Shared;
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};

use self::{
    database::{DatabaseState, Phase},
    fence::FenceCommand,
    recency::Recency,
    status::{GroupFault, GroupStatus},
};

/// A request to the driver loop.
#[derive(Debug)]
pub enum Command {
    /// Append an entry to a group's log; answered when it is applied here, or cannot be.
    Propose { group: GroupId, entry: Bytes, responder: Responder },
    /// Like `Propose`, for an entry of a transaction that this node coordinates. With `single_node`, which names the partitions that
    /// were read, it is refused unless that commit holds and this node is the only voter of all partitions.
    Enter {
        group: GroupId,
        entry: Bytes,
        changes: WriteScope,
        single_node: Option<Box<(SingleNodeCommit, Vec<GroupId>)>>,
        reply: oneshot::Sender<ProposalResult>,
    },
    /// Find an index for a linearizable read; answered with it, at once or when the local state includes it.
    Read {
        group: GroupId,
        mode: ReadMode,
        until: ReadUntil,
        reply: oneshot::Sender<Result<Index, RequestError>>,
    },
    /// Answered once the local state of a group includes `index`.
    WaitApplied { group: GroupId, index: Index, reply: oneshot::Sender<Result<Index, RequestError>> },
    /// Admit a transaction's reader to partitions at a timestamp; answered immediately, for each of them. Without a stable-leader
    /// window the reader sees all that was acknowledged so far.
    Admit {
        groups: Vec<GroupId>,
        timestamp: Timestamp,
        window: Option<LeaderWindow>,
        reply: oneshot::Sender<Vec<Admission>>,
    },
    /// The timestamp that a partition's leader requested in this term; `None`: the allocation failed.
    LeaderTimestamp { group: GroupId, term: Term, timestamp: Option<Timestamp> },
    /// Create, accept, check or lift a write fence.
    Fence(DatabaseId, FenceCommand),
    /// Hand leadership of a group over, to this replica or to the best one; answered when that has
    /// ended, within an election time-out and a heartbeat.
    Transfer { group: GroupId, to: Option<ReplicaId>, reply: oneshot::Sender<TransferResult> },
    /// Frames from a peer's stream.
    Frame { peer: PeerId, frame: InboundFrame },
    /// Leaders of groups tell their members: for the meta group, where this node leads it.
    Members(Vec<GroupMembers>),
    /// A consensus message of a unary call; answered with the core's own answer to its sender.
    Consensus { group: GroupId, message: Message, payloads: Vec<Bytes>, reply: oneshot::Sender<Message> },
    /// The meta group's state, told by another node: this one's own replica does not follow any more.
    AdoptMeta(Arc<MetaState>),
    /// A replica of this node holds a wrong state: it takes part in nothing any more.
    TakeOut { group: GroupId, replica: ReplicaId, fault: GroupFault },
    /// The stream to a peer was closed by the other side.
    PeerClosed(PeerId),
    /// [`Shared::health`] has changed.
    HealthChanged,
    /// What this node's groups of a database are doing.
    Status(DatabaseId, oneshot::Sender<Vec<GroupStatus>>),
    /// Go on removing from the log's files what was applied at the first such request; answered with whether that is done.
    ScrubLog { request: u64, reply: oneshot::Sender<bool> },
    /// Remove the snapshot files of earlier states; answered with whether that has succeeded.
    ScrubSnapshots(oneshot::Sender<bool>),
    /// Flush, persist and stop.
    Stop(oneshot::Sender<()>),
}

impl Command {
    /// Replaces a database's local group ids by global ones.
    fn globalize(&mut self, database: DatabaseId) {
        let map = |group: &mut GroupId| *group = database.group(*group);
        match self {
            Self::Propose { group, .. }
            | Self::Read { group, .. }
            | Self::WaitApplied { group, .. }
            | Self::LeaderTimestamp { group, .. }
            | Self::Transfer { group, .. }
            | Self::Consensus { group, .. }
            | Self::TakeOut { group, .. } => map(group),
            Self::Enter { group, single_node, .. } => {
                single_node.iter_mut().flat_map(|commit| &mut commit.1).chain([group]).for_each(map);
            }
            Self::Admit { groups, .. } | Self::Fence(_, FenceCommand::Accept { groups, .. }) => {
                groups.iter_mut().for_each(map);
            }
            Self::Fence(..)
            | Self::Frame { .. }
            | Self::Members(_)
            | Self::AdoptMeta(_)
            | Self::PeerClosed(_)
            | Self::HealthChanged
            | Self::Status(..)
            | Self::ScrubLog { .. }
            | Self::ScrubSnapshots(_)
            | Self::Stop(_) => {}
        }
    }
}

/// A reader's admission index, from which on a partition's state can serve it. The local state includes it.
#[derive(Debug)]
pub enum Admission {
    /// This node has applied its whole log, and is the only voter or vouched for by the stable-leader window.
    Now(Index),
    /// The index follows on this channel.
    Later(oneshot::Receiver<Result<Index, RequestError>>),
}

/// When a read is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadUntil {
    /// As soon as the leader has confirmed an index.
    Confirmed,
    /// When the local state includes that.
    Applied,
    /// When it includes that, and this entry.
    Includes(Index),
}

/// Where the answer to a proposal goes.
#[derive(Debug)]
pub enum Responder {
    /// To one who waits for nothing else.
    One(oneshot::Sender<ProposalResult>),
    /// To one who has many under way: beside the asker's own number for the proposal.
    Many(u64, mpsc::UnboundedSender<(u64, ProposalResult)>),
    /// Nobody waits.
    Nobody,
}

impl Responder {
    /// Sends the answer. An asker that is gone does not want it.
    pub(crate) fn answer(self, result: ProposalResult) {
        match self {
            Self::One(to) => drop(to.send(result)),
            Self::Many(id, to) => drop(to.send((id, result))),
            Self::Nobody => {}
        }
    }
}

/// What became of a proposal.
pub type ProposalResult = Result<Applied, RequestError>;

/// How handing leadership over ended, or why it did not begin.
pub type TransferResult = Result<TransferOutcome, RequestError>;

/// A proposal that was committed and applied.
#[derive(Clone, Debug)]
pub struct Applied {
    /// Where its entry stands.
    pub index: Index,
    /// What the state machine said. Meta commands answer with their own encoding.
    pub outcome: AppliedOutcome,
}

/// What the state machine said.
#[derive(Clone, Debug)]
pub enum AppliedOutcome {
    /// The graph's answer.
    Graph(Outcome, Report),
    /// The meta group's answer.
    Meta(Result<MetaOutcome, LevelRefusal>),
    /// A marker: members keep their state at its index for a comparison.
    Verify,
    /// The outcome of a transaction's entry.
    Transaction(Answer),
}

/// Why the driver did not do what was asked.
#[derive(Clone, Debug)]
pub enum RequestError {
    /// The core refused.
    Refused(Refusal),
    /// Appended here, then leadership was lost before the commit: the outcome is unknown. The
    /// same session id may be proposed again, to the new leader.
    OutcomeUnknown,
    /// This node has no replica of the group.
    NotHere,
    /// The group is quarantined, damaged or faulted: the reason for people.
    Faulted(GroupFault),
    /// The node is stopping.
    Stopping,
}

/// Hints about one group, updated by the driver.
#[derive(Debug, Default)]
pub struct GroupHint {
    /// The leader's peer number; 0 where none is known.
    leader: AtomicU64,
    term: AtomicU64,
    applied: AtomicU64,
    /// The commit index that the replica started with.
    replay_end: AtomicU64,
    role: AtomicU64,
    is_sealed: AtomicBool,
    fault: OnceLock<GroupFault>,
    recency: Mutex<Recency>,
    /// Where members last compared their states, and the state digest there.
    compared: Mutex<(Index, u128)>,
}

impl GroupHint {
    pub(crate) fn leader(&self) -> Option<PeerId> {
        match self.leader.load(Ordering::Relaxed) {
            0 => None,
            peer => Some(PeerId(peer)),
        }
    }

    pub fn term(&self) -> Term {
        Term(self.term.load(Ordering::Relaxed))
    }

    pub fn applied(&self) -> Index {
        Index(self.applied.load(Ordering::Acquire))
    }

    pub fn leads(&self) -> bool {
        self.role.load(Ordering::Relaxed) == 1
    }

    pub(crate) fn set_role(&self, role: RoleKind, term: Term, leader: Option<PeerId>) {
        self.leader.store(leader.map_or(0, |peer| peer.0), Ordering::Relaxed);
        self.term.store(term.0, Ordering::Relaxed);
        self.role.store(u64::from(role == RoleKind::Leader), Ordering::Relaxed);
    }

    /// Why this node's replica is out of service, where it is.
    pub fn fault(&self) -> Option<&GroupFault> {
        self.fault.get()
    }

    /// The replica is out of service from now on.
    pub(crate) fn set_fault(&self, fault: GroupFault) {
        // What failed first is what is told.
        let _ = self.fault.set(fault);
        self.leader.store(0, Ordering::Relaxed);
        self.role.store(0, Ordering::Relaxed);
    }

    /// The leader named an index, asked at this moment of the node's clock.
    pub(crate) fn confirmed(&self, asked: Instant, index: Index) {
        self.recency().confirmed(asked, index, self.applied());
    }

    /// How old the state here may be, and whether it is time to ask the leader again.
    pub(crate) fn staleness(&self) -> (Staleness, bool) {
        let (now, applied) = (clock::now(), self.applied());
        let mut recency = self.recency();
        (recency.staleness(now, applied), recency.take_turn(now))
    }

    fn recency(&self) -> MutexGuard<'_, Recency> {
        self.recency.lock().expect("no holder of this lock panics")
    }

    /// The state digest here at a marker for comparisons, where that was the last one.
    pub fn digest_at(&self, marker: Index) -> Option<u128> {
        let (index, digest) = *self.compared.lock().expect("no holder of this lock panics");
        (index == marker).then_some(digest)
    }

    /// Others may compare the state here with theirs.
    pub(crate) fn set_digest_at(&self, marker: Index, digest: u128) {
        *self.compared.lock().expect("no holder of this lock panics") = (marker, digest);
    }

    pub(crate) fn set_replay_end(&self, index: Index) {
        self.replay_end.store(index.0, Ordering::Release);
    }

    /// Whether entries that were committed before the restart are still to be applied.
    pub fn is_replaying(&self) -> bool {
        self.applied().0 < self.replay_end.load(Ordering::Acquire)
    }

    /// Call this before [`Self::set_applied`].
    pub(crate) fn set_sealed(&self, is_sealed: bool) {
        self.is_sealed.store(is_sealed, Ordering::Release);
    }

    pub(crate) fn set_applied(&self, index: Index) {
        self.applied.store(index.0, Ordering::Release);
    }
}

/// A cheap reference to a running node's driver, for one database. It takes local group ids, so [`GroupId::META`] stands for the
/// database's control group.
#[derive(Clone, Debug)]
pub struct NodeHandle {
    pub commands: mpsc::Sender<Command>,
    pub shared: Arc<Shared>,
    pub database: Arc<DatabaseState>,
}

impl NodeHandle {
    /// The handle of the default database.
    pub(crate) fn new(commands: mpsc::Sender<Command>, shared: Arc<Shared>) -> Self {
        Self { commands, database: Arc::clone(&shared.default_database), shared }
    }

    /// `None`: the database is purged, or not known yet.
    pub fn of_database(&self, id: DatabaseId) -> Option<Self> {
        Some(Self {
            commands: self.commands.clone(),
            shared: Arc::clone(&self.shared),
            database: self.shared.database(id)?,
        })
    }

    /// Runs a background task until the database is purged. That of an idle database also has to be told when the node stops.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task));
    }

    fn spawn_boxed(&self, task: BoxFuture<'static, ()>) {
        if self.database.id.is_default() {
            return drop(kotoba_runtime::spawn(task));
        }
        let Self { commands, database, .. } = self.clone();
        kotoba_runtime::spawn(async move {
            tokio::select! {
                biased;
                () = task => {}
                () = commands.closed() => {}
                () = database.until(|phase| phase == Phase::Purged) => {}
            }
        });
    }

    /// A strong reader checks this once the replica has applied its read index: this node may not have heard of a drop.
    pub fn check_seal(&self, group: GroupId) -> Result<(), ClusterError> {
        let is_sealed = || self.hint(group).is_none_or(|hint| hint.is_sealed.load(Ordering::Acquire));
        if !self.database.id.is_default() && is_sealed() && !mutant!(M441) {
            return Err(ClusterError::new(
                ErrorCode::Unavailable,
                "the database is being dropped or started",
            ));
        }
        Ok(())
    }

    /// The global ids of this node's replicas that are out of service, in all databases but this one.
    pub fn failed_in_other_databases(&self) -> Vec<GroupId> {
        let failed =
            self.all_hints().into_iter().filter(|(_, hint)| hint.fault().is_some()).map(|(group, _)| group);
        failed.filter(|group| DatabaseId::of(*group) != self.database.id).collect()
    }

    /// This node's replicas of all databases, by their global ids.
    pub fn all_hints(&self) -> Vec<(GroupId, Arc<GroupHint>)> {
        let hints = self.shared.hints.read().expect("no holder of this lock panics");
        hints.iter().map(|(group, hint)| (*group, Arc::clone(hint))).collect()
    }

    /// See [`Command::ScrubLog`].
    pub async fn scrub_log(&self, request: u64) -> Result<bool, RequestError> {
        let (reply, answer) = oneshot::channel();
        self.send(Command::ScrubLog { request, reply }).await?;
        answer.await.map_err(|_| RequestError::Stopping)
    }

    /// See [`Command::ScrubSnapshots`].
    pub async fn scrub_snapshots(&self) -> Result<bool, RequestError> {
        let (reply, answer) = oneshot::channel();
        self.send(Command::ScrubSnapshots(reply)).await?;
        answer.await.map_err(|_| RequestError::Stopping)
    }

    /// An index at or above every write to a group that was completed before the call. A replica that follows a
    /// leader asks that one.
    pub async fn read(
        &self,
        group: GroupId,
        mode: ReadMode,
        until: ReadUntil,
    ) -> Result<Index, RequestError> {
        let (reply, answer) = oneshot::channel();
        self.send(Command::Read { group, mode, until, reply }).await?;
        answer.await.map_err(|_| RequestError::Stopping)?
    }

    /// Waits until the local state of a group includes `index`.
    pub async fn wait_applied(&self, group: GroupId, index: Index) -> Result<Index, RequestError> {
        let (reply, answer) = oneshot::channel();
        self.send(Command::WaitApplied { group, index, reply }).await?;
        answer.await.map_err(|_| RequestError::Stopping)?
    }

    /// Admits a transaction's reader to partitions that this node leads: see [`Command::Admit`].
    pub async fn admit(
        &self,
        groups: Vec<GroupId>,
        timestamp: Timestamp,
        window: Option<LeaderWindow>,
    ) -> Result<Vec<Admission>, RequestError> {
        let (reply, answer) = oneshot::channel();
        self.send(Command::Admit { groups, timestamp, window, reply }).await?;
        answer.await.map_err(|_| RequestError::Stopping)
    }

    /// Appends one entry and waits until it is applied here.
    pub async fn propose(&self, group: GroupId, entry: Bytes) -> ProposalResult {
        let (to, answer) = oneshot::channel();
        self.send(Command::Propose { group, entry, responder: Responder::One(to) }).await?;
        answer.await.map_err(|_| RequestError::Stopping)?
    }

    /// Like [`Self::propose`], for an entry of a transaction: see [`Command::Enter`].
    pub async fn enter(
        &self,
        group: GroupId,
        entry: Bytes,
        changes: WriteScope,
        single_node: Option<(SingleNodeCommit, Vec<GroupId>)>,
    ) -> ProposalResult {
        let (reply, answer) = oneshot::channel();
        self.send(Command::Enter { group, entry, changes, single_node: single_node.map(Box::new), reply })
            .await?;
        answer.await.map_err(|_| RequestError::Stopping)?
    }

    /// Hands leadership of a group over, to this replica or to the best one there is.
    pub(crate) async fn transfer(&self, group: GroupId, to: Option<ReplicaId>) -> TransferResult {
        let (reply, answer) = oneshot::channel();
        self.send(Command::Transfer { group, to, reply }).await?;
        answer.await.map_err(|_| RequestError::Stopping)?
    }

    /// Lets others lead what this node leads, and returns when they do: until then its votes may be
    /// needed.
    pub async fn hand_over(&self) {
        let led = self.all_hints().into_iter().filter(|(_, hint)| hint.leads());
        let led = led.filter_map(|(group, hint)| {
            Some((self.of_database(DatabaseId::of(group))?, group.local(), hint))
        });
        let handing_over = led.map(|(handle, group, hint)| {
            kotoba_runtime::spawn(async move {
                let mut changes = handle.shared.changes.subscribe();
                if let Ok(TransferOutcome::SteppedDown) = handle.transfer(group, None).await {
                    let own = handle.shared.peer;
                    let another_leads = || hint.leader().is_some_and(|leader| leader != own);
                    // An error means that the node is gone, and nobody has to wait for it.
                    while !another_leads() && changes.changed().await.is_ok() {}
                }
            })
        });
        for task in handing_over.collect::<Vec<_>>() {
            // A task that panicked has said so, and keeps nobody from stopping.
            let _ = task.await;
        }
    }

    /// What this node's groups of the database are doing.
    pub async fn status(&self) -> Result<Vec<GroupStatus>, RequestError> {
        let (reply, answer) = oneshot::channel();
        self.send(Command::Status(self.database.id, reply)).await?;
        answer.await.map_err(|_| RequestError::Stopping)
    }

    pub(crate) fn try_send(&self, mut command: Command) -> Result<(), mpsc::error::TrySendError<()>> {
        command.globalize(self.database.id);
        self.commands.try_reserve().map(|permit| permit.send(command))
    }

    pub async fn send(&self, mut command: Command) -> Result<(), RequestError> {
        command.globalize(self.database.id);
        self.commands.send(command).await.map_err(|_| RequestError::Stopping)
    }

    /// The sick nodes and broken links that this node knows of.
    pub fn health_problems(&self) -> Vec<HealthProblem> {
        let meta = self.meta();
        HealthProblem::all(&self.shared.health.borrow(), &meta)
    }

    /// The hint about a group this node has.
    pub fn hint(&self, group: GroupId) -> Option<Arc<GroupHint>> {
        self.shared
            .hints
            .read()
            .expect("no holder of this lock panics")
            .get(&self.database.id.group(group))
            .cloned()
    }

    /// The meta group's state as applied here, with the database's map. That of the default database has all other groups too.
    pub fn meta(&self) -> Arc<MetaState> {
        let meta = self.shared.meta();
        if self.database.id.is_default() { meta } else { self.database.view_of(&meta) }
    }
}

/// Whether a message answers a unary call of the given kind.
pub(crate) fn answers(body: &Body) -> bool {
    matches!(body, Body::VoteReply(_) | Body::AppendReply(_) | Body::BeatReply(_))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_grows_older_while_the_machine_is_suspended() {
        let hint = GroupHint::default();
        hint.confirmed(clock::now(), Index::ZERO);
        let hour = std::time::Duration::from_secs(3600);
        clock::suspend(hour);
        let (staleness, ask) = hint.staleness();
        assert!(staleness.age.is_some_and(|age| age >= hour), "{staleness:?}");
        assert!(ask);
    }
}
