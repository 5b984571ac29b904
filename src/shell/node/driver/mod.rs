//! The driver loop: the one task that owns a node's pure state.
//!
//! Each turn drains the pending inputs (requests, peers' frames, completions, deadlines), feeds them to the core one at a time, and
//! dispatches its outputs: writes to the WAL writer, messages to the peer streams, committed entries to the applier. Draining gives
//! batching: all queued proposals of a group become one, and the writes of all groups become one batch with one flush. The [`ReplicaSet`]
//! enforces the ordering rules; the driver only schedules its directives.

mod apply;
mod catch_up;
mod clock;
mod commits;
mod copy_throttle;
mod directives;
mod disk;
mod evacuation;
mod fences;
mod founding;
mod groups;
pub(crate) mod held;
mod housekeeping;
mod intake;
mod lag;
mod leaderships;
mod levels;
mod log_retention;
mod members;
mod outputs;
mod read_admission;
mod replicas;
mod requests;
mod scrub;
mod settings;
mod state_repair;
pub(crate) mod threads;
mod transfers;
mod unary;
pub mod watcher;
mod workload;

use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

pub(crate) use clock::Clock;
pub(crate) use commits::CommitRecorder;
use groups::GroupState;
use intake::{Intake, Turn};
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::{
    multiraft::NodeInput,
    raft::{GroupId, GroupMap, Index, Input, Now, ReadId, ReplicaId},
};
use kotoba_graph::seal::Seal;
use kotoba_host::replicas::ReplicaSet;
use kotoba_placement::{
    MetaState,
    balance::preferred_leaders,
    database::{ControlState, LayoutId},
};
use kotoba_rpc::error::ErrorCode;
use kotoba_runtime::RwLockExt as _;
use kotoba_storage::wal::{DiskError, WalEvent, WalHandle};
use kotoba_txn::{Timestamp, WriteScope};
pub(crate) use replicas::routes_of;
use requests::Proposals;
pub(crate) use settings::ReplicaSettings;
use tokio::sync::mpsc;
use transfers::Transfers;
use unary::Unary;

use super::{
    data_dir::disk_space::DiskSpaceMonitor,
    handle::{Command, Responder, Shared, status::GroupFault},
    peers::Peers,
    state::{
        applier::{ApplyEvent, GroupEntries, Job},
        snapshots::{BuildJob, SnapshotEvent, SnapshotJob},
        worker::Worker,
    },
};

/// The interval of periodic maintenance.
const HOUSEKEEPING: Duration = Duration::from_millis(500);

/// Completions: what the node's other threads report.
#[derive(Debug)]
pub(crate) enum Event {
    /// The log writer.
    Wal(WalEvent<u64>),
    /// The writer of commit indexes.
    CommitsStored(Result<(), DiskError>),
    /// The applier.
    Apply(ApplyEvent),
    /// The snapshot worker.
    Snapshot(SnapshotEvent),
    /// A thread of the node panicked.
    ThreadDied(&'static str),
}

/// The arguments of [`Driver::new`].
pub(crate) struct Parts<V> {
    pub(crate) replicas: ReplicaSet,
    pub(crate) clock: Clock,
    pub(crate) shared: Arc<Shared>,
    pub(crate) wal: WalHandle<u64>,
    pub(crate) commits: CommitRecorder,
    pub(crate) applier: Worker<Job<V>>,
    pub(crate) snapshots: Worker<SnapshotJob>,
    pub(crate) builder: Worker<BuildJob<V>>,
    pub(crate) peers: Peers,
    pub(crate) disk_space: Arc<DiskSpaceMonitor>,
    pub(crate) commands: mpsc::Receiver<Command>,
    pub(crate) events: mpsc::UnboundedReceiver<Event>,
    pub(crate) settings: DriverSettings,
    pub(crate) groups: Vec<HeldGroup>,
}

/// A local replica as recovered from disk.
#[derive(Debug)]
pub(crate) struct HeldGroup {
    pub(crate) group: GroupId,
    pub(crate) id: ReplicaId,
    pub(crate) applied: Index,
    /// State digest at `applied`.
    pub(crate) digest: u128,
    /// Feature level at `applied`.
    pub(crate) level: FeatureLevel,
    /// The partition clock at `applied`.
    pub(crate) clock: Timestamp,
    pub(crate) seal: Seal,
    /// The state of a control group.
    pub(crate) control: Option<ControlState>,
    pub(crate) fault: Option<GroupFault>,
}

impl HeldGroup {
    fn empty(group: GroupId, id: ReplicaId) -> Self {
        let (applied, level, clock) = (Index::ZERO, FeatureLevel::FIRST, Timestamp::ZERO);
        Self {
            group,
            id,
            applied,
            digest: 0,
            level,
            clock,
            seal: Seal::default(),
            control: None,
            fault: None,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct DriverSettings {
    pub(crate) persist_interval: Duration,
    /// Payload bytes that each group's log may keep for followers that are behind.
    pub(crate) keep_bytes: u64,
    /// The number of WAL segments at which a store flush is forced.
    pub(crate) segments_max: u64,
    pub(crate) segment_bytes: u64,
    pub(crate) replica: super::driver::ReplicaSettings,
    pub(crate) snapshots_dir: std::path::PathBuf,
    /// `ReplicationConfig::failure_rate`, which only the simulator uses.
    pub(crate) failure_rate: f32,
}

/// Owns the pure state of a node.
pub(crate) struct Driver<V> {
    replicas: ReplicaSet,
    clock: Clock,
    /// The time of this turn. Lease safety requires that it is read after all of the turn's inputs have arrived.
    now: Now,
    shared: Arc<Shared>,
    wal: WalHandle<u64>,
    commits: CommitRecorder,
    applier: Worker<Job<V>>,
    snapshots: Worker<SnapshotJob>,
    builder: Worker<BuildJob<V>>,
    peers: Peers,
    settings: DriverSettings,
    disk_space: Arc<DiskSpaceMonitor>,
    full: disk::Full,
    groups: GroupMap<GroupState>,
    /// Replicas not started yet, which may have existed here before the node lost its map.
    forgotten: BTreeMap<GroupId, ReplicaId>,
    deferred_applies: apply::DeferredApplies,
    /// Committed entries of this turn, submitted together at its end.
    applying: Vec<GroupEntries>,
    applying_bytes: u64,
    proposals: Proposals,
    unary: Unary,
    transfers: Transfers,
    leaderships: leaderships::Leaderships,
    evacuation: Option<evacuation::Evacuation>,
    reads: BTreeMap<ReadId, requests::PendingRead>,
    next_read: u64,
    founding: founding::Founding,
    suspended: BTreeMap<GroupId, state_repair::Repair>,
    catch_ups: catch_up::CatchUps,
    connections: log_retention::Connections,
    copy_throttle: copy_throttle::CopyThrottle,
    meta: Arc<MetaState>,
    housekeeping: housekeeping::Schedule,
    moves: members::Moves,
    stopping: Option<tokio::sync::oneshot::Sender<()>>,
}

impl<V: Send + 'static> Driver<V> {
    pub(crate) fn new(parts: Parts<V>) -> (Self, mpsc::Receiver<Command>, mpsc::UnboundedReceiver<Event>) {
        let meta = parts.shared.meta();
        let mut moves = members::Moves::default();
        moves.follow(&meta);
        let state_of = |held: HeldGroup| {
            let layout =
                parts.shared.layout(LayoutId::of(held.group)).expect("the directory matches the map");
            (held.group, GroupState::new(held, layout))
        };
        let groups: GroupMap<_> = parts.groups.into_iter().map(state_of).collect();
        let mut hints = parts.shared.hints.write_locked();
        groups.iter().for_each(|(&group, state)| hints.insert(group, Arc::clone(&state.hint)));
        drop(hints);
        let suspended =
            groups.iter().filter(|(_, state)| state.fault().is_some_and(GroupFault::is_lost_state));
        let driver = Self {
            suspended: suspended.map(|(group, _)| (*group, state_repair::Repair::Fetching)).collect(),
            catch_ups: catch_up::CatchUps::default(),
            connections: log_retention::Connections::default(),
            copy_throttle: copy_throttle::CopyThrottle::default(),
            replicas: parts.replicas,
            clock: parts.clock,
            now: parts.clock.now(),
            shared: parts.shared,
            wal: parts.wal,
            commits: parts.commits,
            applier: parts.applier,
            snapshots: parts.snapshots,
            builder: parts.builder,
            peers: parts.peers,
            settings: parts.settings,
            disk_space: parts.disk_space,
            full: disk::Full::default(),
            groups,
            forgotten: BTreeMap::new(),
            deferred_applies: apply::DeferredApplies::default(),
            applying: Vec::new(),
            applying_bytes: 0,
            proposals: Proposals::default(),
            unary: Unary::default(),
            transfers: Transfers::default(),
            leaderships: leaderships::Leaderships::default(),
            evacuation: None,
            reads: BTreeMap::new(),
            next_read: 0,
            founding: founding::Founding::default(),
            meta,
            housekeeping: housekeeping::Schedule::default(),
            moves,
            stopping: None,
        };
        (driver, parts.commands, parts.events)
    }

    /// Runs until the node is told to stop.
    pub(crate) async fn run(
        mut self,
        commands: mpsc::Receiver<Command>,
        events: mpsc::UnboundedReceiver<Event>,
    ) {
        watcher::state_changed(self.replicas.node());
        self.replay_committed();
        self.first_campaigns();
        self.begin_replicas();
        self.end_turn();
        let mut intake = Intake::new(commands, events, HOUSEKEEPING);
        loop {
            let deadline = self.replicas.node().deadline().map(|at| self.clock.at(at));
            let deadline = deadline.into_iter().chain(self.deferred_applies.due).min();
            let turn = intake.next_turn(deadline).await;
            self.now = self.clock.now();
            if self.replicas.excuse_lateness(self.now) {
                watcher::state_changed(self.replicas.node());
                tracing::info!(
                    "this node stood still: it listens for an election time-out before it misses anybody"
                );
            }
            match turn {
                Turn::Housekeeping => self.run_housekeeping(),
                Turn::Work => {}
                Turn::End => break,
            }
            for event in intake.happened.drain(..) {
                self.on_event(event);
                self.follow_directives();
            }
            for command in intake.arrived.drain(..) {
                self.on_command(command);
                self.follow_directives();
            }
            self.advance_moves();
            self.propose_batches();
            self.apply_deferred();
            if self.replicas.node().deadline().is_some_and(|at| at <= self.now.monotonic) {
                self.step(NodeInput::Tick);
            }
            self.end_turn();
            if let Some(done) = self.stopping.take() {
                self.stop(intake.events, done).await;
                return;
            }
        }
    }

    /// At a cluster's first start each group's preferred leader campaigns at once, which spreads the leaders and avoids an election
    /// timeout.
    fn first_campaigns(&mut self) {
        let leaders = preferred_leaders(&self.meta.map, &self.shared.directory(), |_| true);
        let first: Vec<GroupId> = leaders
            .into_iter()
            .filter_map(|(group, leader)| (leader == self.shared.peer).then_some(group))
            .filter(|group| {
                let genesis =
                    |replica: &kotoba_consensus::raft::Replica| replica.status().last.index <= Index(1);
                let alone =
                    |replica: &kotoba_consensus::raft::Replica| replica.configuration().voters.len() == 1;
                self.replicas.node().replica(*group).is_some_and(|replica| genesis(replica) || alone(replica))
            })
            .collect();
        for group in first {
            self.step_group(group, Input::Campaign);
        }
    }

    /// Submits this turn's writes and committed entries to the other threads.
    fn end_turn(&mut self) {
        self.follow_directives();
        while !self.replicas.queued_writes().is_empty() {
            self.submit();
            self.follow_directives();
        }
        self.submit_entries();
    }

    /// Feeds one input to the core and handles its outputs. A group that violates an invariant is quarantined, and the others continue.
    fn step(&mut self, input: NodeInput) {
        let now = self.now;
        watcher::input(now, &input, self.replicas.node());
        if catch_unwind(AssertUnwindSafe(|| self.replicas.handle(now, input))).is_err() {
            self.quarantine();
        }
        while let Some(output) = self.replicas.next_output() {
            watcher::output(&output, self.replicas.node(), self.replicas.log());
            self.carry_out(output);
        }
        watcher::input_handled(self.replicas.node());
    }

    fn step_group(&mut self, group: GroupId, input: Input) {
        self.step(NodeInput::Group { group, input });
    }

    fn quarantine(&mut self) {
        let Some(group) = self.replicas.quarantine() else { return };
        watcher::state_changed(self.replicas.node());
        let what =
            "an invariant of the consensus core does not hold, the panic message in the log says which";
        self.fail(group, &GroupFault::new(ErrorCode::Quarantined, what));
    }

    /// Takes a local replica out of service. Its waiters get an error, and new requests are routed to other nodes.
    fn fail(&mut self, group: GroupId, fault: &GroupFault) {
        tracing::error!("{}", fault.error(group).report());
        if self.suspended.remove(&group).is_some() {
            // An import in progress must not be mistaken for the leader's snapshot.
            self.replicas.stop(group);
        }
        if let Some(state) = self.groups.get_mut(&group) {
            state.fail(fault);
        }
        self.refuse_reads(group, fault);
        self.refuse_transfer(group, fault);
        self.shared.changes.send_modify(|changes| *changes += 1);
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Wal(WalEvent::Completed(completion)) => {
                self.on_written(&completion.tags, &completion.result);
                self.check_log_size();
            }
            Event::Wal(WalEvent::Full(full)) => {
                self.full.log = full;
                self.on_disk_space_changed();
            }
            Event::CommitsStored(result) => self.commits.on_stored(&result),
            Event::Apply(event) => self.on_applied(event),
            Event::Snapshot(event) => self.on_snapshot_event(event),
            Event::ThreadDied(thread) => self.on_thread_died(thread),
        }
    }

    /// Fails every group, because all of them depend on the thread.
    fn on_thread_died(&mut self, thread: &str) {
        let what = format!("the thread {thread:?} of this node panicked, restart the node");
        let fault = GroupFault::new(ErrorCode::Internal, what);
        let groups: Vec<GroupId> = self.groups.keys().copied().collect();
        for group in groups {
            self.fail(group, &fault);
            self.replicas.stop(group);
        }
        watcher::state_changed(self.replicas.node());
    }

    fn on_command(&mut self, command: Command) {
        match command {
            Command::Propose { group, entry, responder } => {
                self.enqueue_proposal(group, entry, WriteScope::All, responder);
            }
            Command::Forwarded { from, group, entry, responder } => {
                self.count_commit(group, &entry, from);
                self.enqueue_proposal(group, entry, WriteScope::All, responder);
            }
            Command::Enter { group, entry, changes, single_node, reply } => match single_node.as_deref() {
                Some((single_node, read)) => {
                    self.propose_single_node(group, entry, changes, *single_node, read, reply);
                }
                None => {
                    self.count_commit(group, &entry, self.shared.peer);
                    self.enqueue_proposal(group, entry, changes, Responder::One(reply));
                }
            },
            Command::Read { group, mode, until, reply } => self.begin_read(group, mode, until, None, reply),
            Command::WaitApplied { group, index, reply } => self.await_applied(group, index, reply),
            Command::Admit { groups, timestamp, window, reply } => {
                drop(reply.send(self.admit_all(&groups, timestamp, window)));
            }
            Command::LeaderTimestamp { group, term, timestamp } => self.on_timestamp(group, term, timestamp),
            Command::Fence(database, command) => self.on_fence_command(database, command),
            Command::Transfer { group, to, reply } => self.begin_transfer(group, to, reply),
            Command::Frame { peer, frame } => self.on_frame(peer, frame),
            Command::Members(reports) => self.on_members(reports),
            Command::Consensus { group, message, payloads, reply } => {
                self.on_unary(group, message, payloads, reply);
            }
            Command::AdoptMeta(meta) => self.adopt_remote_meta(&meta),
            Command::TakeOutOfService { group, replica, fault } => {
                let is_it = |state: &GroupState| state.id == replica && state.fault().is_none();
                if self.groups.get(&group).is_some_and(is_it) {
                    self.take_out(group, &fault);
                }
            }
            Command::PeerClosed(peer) => {
                self.connections.on_closed(peer);
                self.step(NodeInput::PeerClosed(peer));
            }
            Command::Throttle { group, bytes } => self.copy_throttle.set(self.now.monotonic, group, bytes),
            Command::HealthChanged => self.evacuate_if_unfit(),
            Command::Status(layout, reply) => _ = reply.send(self.status(&layout)),
            Command::HasLeftovers(reply) => _ = reply.send(self.has_leftovers()),
            Command::ImportState { group, position, file, reply } => {
                self.import_state(group, position, file, reply);
            }
            Command::ScrubLog { request, reply } => _ = reply.send(self.scrub_log(request)),
            Command::ScrubSnapshots(reply) => self.scrub_snapshots(reply),
            Command::Stop(reply) => self.stopping = Some(reply),
        }
    }

    /// Replies to the waiters, makes everything durable and joins the threads.
    async fn stop(
        mut self,
        mut events: mpsc::UnboundedReceiver<Event>,
        done: tokio::sync::oneshot::Sender<()>,
    ) {
        for (_, state) in self.groups.iter_mut() {
            state.abandon_after(Index::ZERO);
        }
        self.disk_space.give_up();
        self.applier.send(Job::Stop);
        self.record_commits(&Vec::from_iter(self.groups.keys().copied()));
        let Self { wal, commits, applier, snapshots, builder, .. } = self;
        builder.join().await;
        snapshots.join().await;
        applier.join().await;
        while let Ok(event) = events.try_recv() {
            if let Event::Apply(ApplyEvent::Applied(applied)) = event {
                applied.answer();
            }
        }
        commits.close().await;
        if let Err(error) = wal.close().await {
            tracing::error!("the log was not written to its end: {error}");
        }
        // The caller may have stopped waiting.
        let _ = done.send(());
    }
}
