//! The interface between the driver loop and the rest of a node.
//!
//! Services, streams and the API hold a [`NodeHandle`]. Every decision goes through the driver as a [`Command`]. Hints, such as leaders and
//! applied indexes, are read directly from [`Shared`].

pub mod calls;
pub mod database;
pub mod disks;
mod errors;
pub mod fence;
pub(crate) mod flushes;
mod hint;
pub mod layout;
pub mod metrics;
mod recency;
mod shared;
pub mod status;
pub(crate) mod timestamp_age;

use std::{
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
pub use errors::of_request;
use futures_util::future::BoxFuture;
pub use hint::GroupHint;
pub(crate) use kotoba_base::limits::COMMANDS_WAITING_MAX;
use kotoba_consensus::raft::{
    Body, GroupId, Index, Message, PeerId, Position, ReadMode, Refusal, ReplicaId, Term, TransferOutcome,
};
use kotoba_graph::seal::SealLimit;
use kotoba_graph::{Outcome, single::Report, transaction::Answer};
use kotoba_placement::{
    GroupIdExt as _, LevelRefusal, MetaOutcome, MetaState,
    database::{DatabaseId, LayoutId},
};
use kotoba_rpc::{
    self,
    types::HealthProblem,
    wire::{GroupMembers, InboundFrame},
};
use kotoba_runtime::RwLockExt as _;
use kotoba_txn::{LeaderWindow, SingleNodeCommit, Timestamp, WriteScope};
pub use shared::Shared;
use tokio::sync::{mpsc, oneshot};

use self::{
    database::{DatabaseState, Phase},
    fence::FenceCommand,
    layout::{LayoutState, Stage},
    status::{GroupFault, GroupStatus},
};

/// A request to the driver loop.
#[derive(Debug)]
pub enum Command {
    /// Append an entry to a group's log. Replies when it is applied locally, or has failed.
    Propose { group: GroupId, entry: Bytes, responder: Responder },
    /// Like `Propose`, for another node's entry.
    Forwarded { from: PeerId, group: GroupId, entry: Bytes, responder: Responder },
    /// Like `Propose`, for an entry of a transaction that this node coordinates. With `single_node`, which names the partitions that
    /// were read, it is refused unless that commit holds and this node is the only voter of all partitions.
    Enter {
        group: GroupId,
        entry: Bytes,
        changes: WriteScope,
        single_node: Option<Box<(SingleNodeCommit, Vec<GroupId>)>>,
        reply: oneshot::Sender<ProposalResult>,
    },
    /// Get a read index for a linearizable read. `until` says whether the reply waits for it to be applied.
    Read {
        group: GroupId,
        mode: ReadMode,
        until: ReadUntil,
        reply: oneshot::Sender<Result<Index, RequestError>>,
    },
    /// Replies once the group's applied index reaches `index`.
    WaitApplied { group: GroupId, index: Index, reply: oneshot::Sender<Result<Index, RequestError>> },
    /// Admit a transaction's reader to partitions at a timestamp. Replies immediately, for each partition. Without a stable-leader window
    /// the reader sees everything acknowledged so far.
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
    /// Transfer a group's leadership to this replica, or to the best candidate. Replies when the transfer ends, within an election timeout
    /// and a heartbeat.
    Transfer { group: GroupId, to: Option<ReplicaId>, reply: oneshot::Sender<TransferResult> },
    /// Limit a group's proposals to about so many bytes, until the next such command or for a few seconds. `None` ends the limit.
    Throttle { group: GroupId, bytes: Option<u64> },
    /// Frames from a peer's stream.
    Frame { peer: PeerId, frame: InboundFrame },
    /// Membership reports from group leaders, for the meta group's leader.
    Members(Vec<GroupMembers>),
    /// A consensus message from a unary RPC. Replies with the core's response to its sender.
    Consensus { group: GroupId, message: Message, payloads: Vec<Bytes>, reply: oneshot::Sender<Message> },
    /// The meta group's state from another node, because the local replica no longer follows.
    AdoptMeta(Arc<MetaState>),
    /// Take a local replica whose state is wrong out of service.
    TakeOutOfService { group: GroupId, replica: ReplicaId, fault: GroupFault },
    /// The stream to a peer was closed by the other side.
    PeerClosed(PeerId),
    /// [`Shared::health`] has changed.
    HealthChanged,
    /// Get the status of this node's groups of a layout.
    Status(Arc<LayoutState>, oneshot::Sender<Vec<GroupStatus>>),
    /// Continue removing from the WAL's files what was applied at the first such request. Replies whether that is done.
    ScrubLog { request: u64, reply: oneshot::Sender<bool> },
    /// Remove the snapshot files of earlier states. Replies whether that has succeeded.
    ScrubSnapshots(oneshot::Sender<bool>),
    /// Whether replicas of deleted layouts are still here.
    HasLeftovers(oneshot::Sender<bool>),
    /// Import this file into a replica that has lost its state. Replies true when done, false if its log does not continue from that state
    /// yet, and not at all after a failure.
    ImportState { group: GroupId, position: Position, file: PathBuf, reply: oneshot::Sender<bool> },
    /// Flush, persist and stop.
    Stop(oneshot::Sender<()>),
}

impl Command {
    /// Replaces a database's local group ids by global ones.
    fn globalize(&mut self, layout: &LayoutState) {
        let map = |group: &mut GroupId| *group = layout.group(*group);
        match self {
            Self::Propose { group, .. }
            | Self::Forwarded { group, .. }
            | Self::Read { group, .. }
            | Self::WaitApplied { group, .. }
            | Self::LeaderTimestamp { group, .. }
            | Self::Transfer { group, .. }
            | Self::Throttle { group, .. }
            | Self::Consensus { group, .. }
            | Self::ImportState { group, .. }
            | Self::TakeOutOfService { group, .. } => map(group),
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
            | Self::HasLeftovers(_)
            | Self::ScrubLog { .. }
            | Self::ScrubSnapshots(_)
            | Self::Stop(_) => {}
        }
    }
}

/// A reader's admission index, from which a partition's state can serve it. The local state includes it.
#[derive(Debug)]
pub enum Admission {
    /// This node has applied its whole log, and is the only voter or vouched for by the stable-leader window.
    Now(Index),
    /// The index follows on this channel.
    Later(oneshot::Receiver<Result<Index, RequestError>>),
}

/// When a read request gets its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadUntil {
    /// As soon as the leader has confirmed an index.
    Confirmed,
    /// When that index is applied locally.
    Applied,
    /// When that index and this one are applied locally.
    Includes(Index),
}

/// Where a proposal's result is sent.
#[derive(Debug)]
pub enum Responder {
    /// A dedicated channel.
    One(oneshot::Sender<ProposalResult>),
    /// A shared channel, with the caller's id for the proposal.
    Many(u64, mpsc::UnboundedSender<(u64, ProposalResult)>),
    /// The result is discarded.
    Nobody,
}

impl Responder {
    /// Sends the result. The caller may have stopped waiting.
    pub(crate) fn answer(self, result: ProposalResult) {
        match self {
            Self::One(to) => drop(to.send(result)),
            Self::Many(id, to) => drop(to.send((id, result))),
            Self::Nobody => {}
        }
    }
}

pub type ProposalResult = Result<Applied, RequestError>;

/// How a leadership transfer ended, or why it did not start.
pub type TransferResult = Result<TransferOutcome, RequestError>;

/// A proposal that was committed and applied.
#[derive(Clone, Debug)]
pub struct Applied {
    pub index: Index,
    /// Meta commands return their own encoding.
    pub outcome: AppliedOutcome,
}

/// The state machine's result for an entry.
#[derive(Clone, Debug)]
pub enum AppliedOutcome {
    Graph(Outcome, Report),
    Meta(Result<MetaOutcome, LevelRefusal>),
    /// A verification marker: members keep their state at its index for comparison.
    Verify,
    /// The outcome of a transaction's entry.
    Transaction(Answer),
}

/// Why a request to the driver failed.
#[derive(Clone, Debug)]
pub enum RequestError {
    /// The core refused.
    Refused(Refusal),
    /// Appended here, then leadership was lost before the commit: the outcome is unknown. The
    /// same session id may be proposed again, to the new leader.
    OutcomeUnknown,
    /// This node has no replica of the group.
    NotHere,
    /// The group is quarantined, damaged or faulted.
    Faulted(GroupFault),
    /// The node is stopping.
    Stopping,
}

/// How long a background task runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    Database,
    Layout,
    /// Like `Layout`, but not while the layout is loading.
    Service,
}

/// A cheap reference to a running node's driver, for one layout of a database. It takes local group ids, so [`GroupId::META`] stands for
/// the database's control group.
#[derive(Clone, Debug)]
pub struct NodeHandle {
    pub commands: mpsc::Sender<Command>,
    pub shared: Arc<Shared>,
    pub database: Arc<DatabaseState>,
    pub layout: Arc<LayoutState>,
}

impl NodeHandle {
    /// The handle of the genesis layout.
    pub(crate) fn new(commands: mpsc::Sender<Command>, shared: Arc<Shared>) -> Self {
        let layout = shared.layout(LayoutId::GENESIS).expect("the default database is never purged");
        Self { commands, database: Arc::clone(&layout.database), layout, shared }
    }

    /// `None`: the layout is deleted, or not known yet.
    pub fn of_layout(&self, id: LayoutId) -> Option<Self> {
        let layout = self.shared.layout(id)?;
        Some(Self {
            commands: self.commands.clone(),
            shared: Arc::clone(&self.shared),
            database: Arc::clone(&layout.database),
            layout,
        })
    }

    /// The layout that has replaced this one.
    pub fn successor(&self) -> Option<LayoutId> {
        let current =
            self.layout.is_replaced().then(|| Some(self.shared.directory().get(self.database.id)?.layout))?;
        current.filter(|current| *current != self.layout.id)
    }

    /// Runs a background task from when the layout is loaded until it is deleted.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_for(Lifetime::Service, Box::pin(task));
    }

    /// Waits until the cluster is [migrated](Shared::is_migrated). Returns false if the node stops first.
    pub async fn migrated(&self) -> bool {
        tokio::select! {
            biased;
            () = self.shared.migrated() => true,
            () = self.commands.closed() => false,
        }
    }

    /// The task begins once the cluster is migrated. It is also cancelled when the node stops.
    pub fn spawn_for(&self, lifetime: Lifetime, task: BoxFuture<'static, ()>) {
        let handle = self.clone();
        kotoba_runtime::spawn(async move {
            if !handle.migrated().await {
                return;
            }
            let Self { commands, database, layout, .. } = handle;
            let running = async {
                layout.until(|stage| stage != Stage::Loading || lifetime != Lifetime::Service).await;
                if lifetime != Lifetime::Service || !layout.is_replaced() {
                    task.await;
                }
            };
            tokio::select! {
                biased;
                () = running => {}
                () = commands.closed() => {}
                () = layout.until(|stage| stage == Stage::Deleted), if lifetime != Lifetime::Database => {}
                () = database.until(|phase| phase == Phase::Purged), if lifetime == Lifetime::Database => {}
            }
        });
    }

    /// Runs a task until it ends or the node stops. Retries would otherwise keep the store open, and fail a restart in this process.
    pub fn spawn_until_stopped(&self, task: BoxFuture<'static, ()>) -> tokio::task::JoinHandle<()> {
        let commands = self.commands.clone();
        kotoba_runtime::spawn(async move {
            tokio::select! {
                biased;
                () = task => {}
                () = commands.closed() => {}
            }
        })
    }

    /// A node without a replica of the group serves nothing of it.
    pub fn seal(&self, group: GroupId) -> SealLimit {
        SealLimit(Timestamp(self.hint(group).map_or(0, |hint| hint.seal_limit.load(Ordering::Acquire))))
    }

    /// The global ids of this node's replicas that are out of service, in all layouts but this one.
    pub fn failed_in_other_databases(&self) -> Vec<GroupId> {
        let failed =
            self.all_hints().into_iter().filter(|(_, hint)| hint.fault().is_some()).map(|(group, _)| group);
        failed.filter(|group| self.layout.group(group.local()) != *group).collect()
    }

    /// The global ids of this node's replicas that have lost only their state, with their applied indexes.
    pub fn lost_states(&self) -> Vec<(GroupId, Index)> {
        let hints = self.shared.hints.read_locked();
        let lost = hints.iter().filter(|(_, hint)| hint.fault().is_some_and(GroupFault::is_lost_state));
        lost.map(|(group, hint)| (*group, hint.applied())).collect()
    }

    /// Sends a command whose reply is a boolean.
    pub async fn request(
        &self,
        command: impl FnOnce(oneshot::Sender<bool>) -> Command,
    ) -> Result<bool, RequestError> {
        let (reply, answer) = oneshot::channel();
        self.send(command(reply)).await?;
        answer.await.map_err(|_| RequestError::Stopping)
    }

    /// This node's replicas of all databases, by their global ids.
    pub fn all_hints(&self) -> Vec<(GroupId, Arc<GroupHint>)> {
        let hints = self.shared.hints.read_locked();
        hints.iter().map(|(group, hint)| (*group, Arc::clone(hint))).collect()
    }

    /// A read index: at or above every write to the group that completed before the call. A follower gets it from its leader.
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

    /// Transfers a group's leadership to this replica, or to the best candidate.
    pub(crate) async fn transfer(&self, group: GroupId, to: Option<ReplicaId>) -> TransferResult {
        let (reply, answer) = oneshot::channel();
        self.send(Command::Transfer { group, to, reply }).await?;
        answer.await.map_err(|_| RequestError::Stopping)?
    }

    /// Transfers all leaderships away, and waits for the new leaders: until then this node's votes may be needed.
    pub async fn hand_over(&self) {
        let led = self.all_hints().into_iter().filter(|(_, hint)| hint.leads());
        let led =
            led.filter_map(|(group, hint)| Some((self.of_layout(LayoutId::of(group))?, group.local(), hint)));
        let handing_over = led.map(|(handle, group, hint)| {
            kotoba_runtime::spawn(async move {
                let mut changes = handle.shared.changes.subscribe();
                if let Ok(TransferOutcome::SteppedDown) = handle.transfer(group, None).await {
                    let own = handle.shared.peer;
                    let another_leads = || hint.leader().is_some_and(|leader| leader != own);
                    // An error means that the node has stopped.
                    while !another_leads() && changes.changed().await.is_ok() {}
                }
            })
        });
        for task in handing_over.collect::<Vec<_>>() {
            // A panic was already reported, and must not block the shutdown.
            let _ = task.await;
        }
    }

    /// The status of this node's groups of the database.
    pub async fn status(&self) -> Result<Vec<GroupStatus>, RequestError> {
        let (reply, answer) = oneshot::channel();
        self.send(Command::Status(Arc::clone(&self.layout), reply)).await?;
        answer.await.map_err(|_| RequestError::Stopping)
    }

    pub(crate) fn try_send(&self, mut command: Command) -> Result<(), mpsc::error::TrySendError<()>> {
        command.globalize(&self.layout);
        self.commands.try_reserve().map(|permit| permit.send(command))
    }

    pub async fn send(&self, mut command: Command) -> Result<(), RequestError> {
        command.globalize(&self.layout);
        self.commands.send(command).await.map_err(|_| RequestError::Stopping)
    }

    /// The sick nodes and broken links that this node knows of.
    pub fn health_problems(&self) -> Vec<HealthProblem> {
        let meta = self.meta();
        HealthProblem::all(&self.shared.health.borrow(), &meta)
    }

    /// The hint for a local replica.
    pub fn hint(&self, group: GroupId) -> Option<Arc<GroupHint>> {
        self.shared.hints.read_locked().get(&self.layout.group(group)).cloned()
    }

    /// The meta group's state as applied here, with the layout's map. That of the genesis layout has all other groups too.
    pub fn meta(&self) -> Arc<MetaState> {
        let meta = self.shared.meta();
        if self.layout.id.is_genesis() { meta } else { self.layout.view_of(&meta) }
    }
}

/// Whether a message can be the response to a unary call.
pub(crate) fn is_unary_response(body: &Body) -> bool {
    matches!(body, Body::RequestVoteReply(_) | Body::AppendReply(_) | Body::HeartbeatReply(_))
}
