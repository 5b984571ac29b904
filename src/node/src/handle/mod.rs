//! How the rest of a node talks to its driver loop.
//!
//! Services, streams and the API hold a [`NodeHandle`]. Everything that decides goes through the
//! driver as a [`Command`]; everything that is only a hint (who leads, what is applied) is read
//! from [`Shared`] without asking.

pub mod calls;
pub mod disks;
mod errors;
pub mod fence;
pub(crate) mod flushes;
pub mod metrics;
mod recency;
pub mod status;
pub(crate) mod timestamp_age;

use std::{
    collections::BTreeSet,
    fmt,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, RwLock,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::{
    placement::{
        LevelRefusal, MetaGroup, MetaOutcome, MetaState, Plan, Registers, TimeAnchors, health::HealthView,
    },
    raft::{
        Body, GroupId, GroupMap, Index, Message, PeerId, ReadMode, Refusal, ReplicaId, RoleKind, Term,
        TransferOutcome,
    },
};
use kotoba_graph::{Outcome, single::Report, transaction::Answer};
use kotoba_rpc::{
    types::{ClusterEvent, HealthProblem, Staleness},
    wire::{GroupMembers, InboundFrame},
};
use kotoba_runtime::clock;
use kotoba_storage::wal::WalMetrics;
use kotoba_txn::{AppendCounts, LeaderWindow, SingleNodeCommit, Timestamp, WriteScope};
use tokio::{
    sync::{broadcast, mpsc, oneshot, watch},
    time::Instant,
};

use self::{
    fence::FenceCommand,
    flushes::FlushTimer,
    metrics::Metrics,
    recency::Recency,
    status::{GroupFault, GroupStatus},
    timestamp_age::TimestampAge,
};
pub use errors::of_request;
pub(crate) use kotoba_base::limits::COMMANDS_WAITING_MAX;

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
    Fence(FenceCommand),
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
    /// What every group of this node is doing.
    Status(oneshot::Sender<Vec<GroupStatus>>),
    /// Go on removing from the log's files what was applied at the first such request; answered with whether that is done.
    ScrubLog { request: u64, reply: oneshot::Sender<bool> },
    /// Remove the snapshot files of earlier states; answered with whether that has succeeded.
    ScrubSnapshots(oneshot::Sender<bool>),
    /// Flush, persist and stop.
    Stop(oneshot::Sender<()>),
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

/// What a node knows and anyone may look at: hints, never decisions.
pub struct Shared {
    /// The meta group's state as applied here.
    pub(crate) meta: RwLock<Arc<MetaState>>,
    /// The members that are marked absent. Never older than `meta`.
    pub(crate) absent: RwLock<BTreeSet<PeerId>>,
    /// The cluster's feature level, as far as it is known here. It only rises.
    pub(crate) level: AtomicU32,
    /// The upper bound of the reserved timestamps. It only rises.
    pub reserved: AtomicU64,
    /// The highest timestamp that this node knows to have been issued.
    pub(crate) known: AtomicU64,
    pub timestamp_age: TimestampAge,
    /// The meta group's time anchors, as far as they are known here.
    pub(crate) anchors: RwLock<Arc<TimeAnchors>>,
    /// The timestamp of the last erasure that this node has removed from its files.
    pub scrubbed: AtomicU64,
    /// The meta group's registers, as far as they are known here. Their version only rises.
    pub registers: watch::Sender<Arc<Registers>>,
    /// Partitions whose leader, which is this node in that term, needs a timestamp.
    pub(crate) timestamps_wanted: mpsc::UnboundedSender<(GroupId, Term)>,
    /// The highest fence that has held back a write here.
    pub blocking_fence: watch::Sender<Index>,
    /// Per group: who leads, as far as this node knows.
    pub hints: RwLock<GroupMap<Arc<GroupHint>>>,
    /// Figures of the log's writer.
    pub log: Arc<WalMetrics>,
    /// What is measured.
    pub metrics: Metrics,
    /// What subscribers are told.
    pub events: broadcast::Sender<ClusterEvent>,
    /// Changes whenever any group's role or leader does.
    pub changes: watch::Sender<u64>,
    /// Rises before a log of this node grows, and when a replica fails.
    pub append_epoch: AtomicU64,
    /// What the driver has appended to partitions.
    pub(crate) append_counts: Mutex<AppendCounts>,
    /// There is no room on the disk.
    pub disk_full: AtomicBool,
    pub disks: disks::Disks,
    /// How long the log takes to flush.
    pub(crate) flushes: FlushTimer,
    /// Which members are sick.
    pub health: watch::Sender<HealthView>,
    /// The node is stopping: it sheds leaderships, and its health reports tell the peers.
    pub draining: AtomicBool,
    /// This node's number.
    pub peer: PeerId,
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

    pub(crate) fn set_applied(&self, index: Index) {
        self.applied.store(index.0, Ordering::Release);
    }
}

impl Shared {
    /// See [`Shared::append_epoch`].
    pub(crate) fn advance_append_epoch(&self) {
        self.append_epoch.fetch_add(1, Ordering::Release);
    }

    pub fn append_counts(&self) -> MutexGuard<'_, AppendCounts> {
        self.append_counts.lock().expect("no holder of this lock panics")
    }

    /// The cluster's feature level.
    pub fn level(&self) -> FeatureLevel {
        FeatureLevel::common(self.level.load(Ordering::Acquire))
    }

    /// The highest timestamp that this node knows to have been issued.
    pub fn known(&self) -> Timestamp {
        Timestamp(self.known.load(Ordering::Acquire))
    }

    /// Notes a timestamp from the oracle or a partition. A client's timestamp must not be trusted for this.
    pub fn learn_timestamp(&self, timestamp: Timestamp) {
        if timestamp > self.known() {
            self.known.fetch_max(timestamp.0, Ordering::AcqRel);
        }
    }

    /// The members that are marked absent.
    pub fn absent(&self) -> BTreeSet<PeerId> {
        self.absent.read().expect("no holder of this lock panics").clone()
    }

    /// What should move next, where these members are absent.
    pub fn plan<'a>(&self, meta: &'a MetaState, absent: &BTreeSet<PeerId>) -> Plan<'a> {
        Plan::at_level(meta, absent, self.level())
    }

    /// The meta group's registers.
    pub fn registers(&self) -> Arc<Registers> {
        Arc::clone(&self.registers.borrow())
    }

    pub fn anchors(&self) -> Arc<TimeAnchors> {
        Arc::clone(&self.anchors.read().expect("no holder of this lock panics"))
    }

    /// Remembers registers that are committed, unless later ones are known.
    pub fn learn_registers(&self, registers: &Registers) {
        self.registers.send_if_modified(|known| {
            let is_later = registers.version() > known.version();
            if is_later {
                *known = Arc::new(registers.clone());
            }
            is_later
        });
    }

    /// Remembers what the meta group decided, and returns it, unless something later is known.
    pub fn learn_meta(&self, meta: MetaGroup) -> Option<Arc<MetaState>> {
        self.level.fetch_max(meta.level().number(), Ordering::AcqRel);
        self.reserved.fetch_max(meta.numbers(), Ordering::AcqRel);
        self.learn_registers(meta.registers());
        let latest = |anchors: &TimeAnchors| anchors.as_slice().last().map(|anchor| anchor.timestamp);
        if latest(meta.anchors()) > latest(&self.anchors()) {
            *self.anchors.write().expect("no holder of this lock panics") = Arc::new(meta.anchors().clone());
        }
        let (absent, meta) = (meta.absent().clone(), meta.into_state());
        let mut known = self.meta.write().expect("no holder of this lock panics");
        if meta.map.epoch < known.map.epoch {
            return None;
        }
        *self.absent.write().expect("no holder of this lock panics") = absent;
        *known = Arc::new(meta);
        Some(Arc::clone(&known))
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("peer", &self.peer).finish_non_exhaustive()
    }
}

/// A cheap reference to a running node's driver.
#[derive(Clone, Debug)]
pub struct NodeHandle {
    pub commands: mpsc::Sender<Command>,
    pub shared: Arc<Shared>,
}

impl NodeHandle {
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
        let led =
            |(group, hint): (&GroupId, &Arc<GroupHint>)| hint.leads().then(|| (*group, Arc::clone(hint)));
        let led: Vec<_> =
            self.shared.hints.read().expect("no holder of this lock panics").iter().filter_map(led).collect();
        let handing_over = led.into_iter().map(|(group, hint)| {
            let handle = self.clone();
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

    /// What every group of this node is doing.
    pub async fn status(&self) -> Result<Vec<GroupStatus>, RequestError> {
        let (reply, answer) = oneshot::channel();
        self.send(Command::Status(reply)).await?;
        answer.await.map_err(|_| RequestError::Stopping)
    }

    pub async fn send(&self, command: Command) -> Result<(), RequestError> {
        self.commands.send(command).await.map_err(|_| RequestError::Stopping)
    }

    /// The sick nodes and broken links that this node knows of.
    pub fn health_problems(&self) -> Vec<HealthProblem> {
        let meta = self.meta();
        HealthProblem::all(&self.shared.health.borrow(), &meta)
    }

    /// The hint about a group this node has.
    pub fn hint(&self, group: GroupId) -> Option<Arc<GroupHint>> {
        self.shared.hints.read().expect("no holder of this lock panics").get(&group).cloned()
    }

    /// The meta group's state as applied here.
    pub fn meta(&self) -> Arc<MetaState> {
        Arc::clone(&self.shared.meta.read().expect("no holder of this lock panics"))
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
