//! The state of one replica, its recovery, and the dispatch of inputs.

use alloc::{boxed::Box, vec::Vec};
use core::{fmt, time::Duration};

use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng, SeedableRng},
};

use super::{
    configuration::{Configuration, ConfigurationEntry},
    contract::{Input, Output, Refusal, RoleKind, RoleReport, WriteFault},
    durability::Durability,
    lease::{GivenPromise, LeaseSettings},
    limits::Limits,
    log::LogMeta,
    log_lease::Ages,
    message::{Body, Message},
    outputs::Outputs,
    read_remote::FollowerReads,
    role::{Follower, Role},
    snapshot::{SnapshotMeta, Snapshots},
    types::{BootEpoch, HardState, Index, Instant, Now, Position, ReplicaId, Term, WriteToken},
};

/// The settings that a replica starts with.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// The replica's id.
    pub id: ReplicaId,
    /// The incarnation of its process.
    pub boot: BootEpoch,
    /// Seeds every random draw.
    pub seed: u64,
    /// Its timeouts.
    pub timing: Timing,
    /// Its flow control limits.
    pub limits: Limits,
    /// Whether the replica is a witness, which never changes. A witness votes and stores log metadata but no payloads. It has no
    /// state machine, emits no commits, and compacts its log by itself (see the `witness` module).
    pub witness: bool,
}

/// The timeouts of a replica. All replicas of a group should use the same ones, except for `election_delay`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Timing {
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// The minimum election timeout, which followers randomize up to twice this. A leader that has not heard from a quorum for this
    /// long steps down.
    pub election: Duration,
    /// The heartbeat interval of an idle group, randomized between half of this and all of it. `None` disables hibernation. An
    /// embedder that sets it must report silent nodes with [`Input::Unreachable`], as [`multiraft`](crate::multiraft) does. Capped
    /// at a minute, and ignored unless it exceeds `heartbeat`.
    pub hibernation: Option<Duration>,
    /// A leader whose write is not durable after this long steps down.
    pub disk_stall: Duration,
    /// Lowers this replica's election priority: an extra delay before it campaigns, capped at one election timeout. The delay
    /// halves with each timeout without a leader, so that it costs at most one timeout if the preferred replicas are down.
    pub election_delay: Duration,
    /// Enables lease reads. Without it they fall back to ReadIndex.
    pub lease: Option<LeaseSettings>,
}

impl Timing {
    /// The time of the heartbeat after one at `now`. Heartbeats are aligned to multiples of the interval on the node's clock, so
    /// that those of all groups can be coalesced.
    pub(crate) fn next_heartbeat(&self, now: Instant) -> Instant {
        let interval = u64::try_from(self.heartbeat.as_nanos()).unwrap_or(u64::MAX).max(1);
        Instant((now.0 / interval).saturating_add(1).saturating_mul(interval))
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election: Duration::from_millis(600),
            hibernation: None,
            disk_stall: Duration::from_secs(5),
            election_delay: Duration::ZERO,
            lease: None,
        }
    }
}

/// The persistent state from which a replica restarts.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct Restored {
    /// Term, vote and promise.
    pub hard_state: HardState,
    /// The snapshot metadata that replaces the log's purged prefix. The default for a joining replica with no data. For the initial
    /// voters: position 1/t1 and the same initial configuration.
    pub start: SnapshotMeta,
    /// The entries after `start`: the last position and payload bytes of each run, in order. A run of zero bytes that repeats the
    /// previous position marks that entry as damaged: see [`Replica::recover_lacking`].
    pub runs: Vec<(Position, u64)>,
    /// The configurations among them, in order.
    pub configurations: Vec<ConfigurationEntry>,
    /// The state machine has applied every entry up to here.
    pub applied: Index,
    /// Part of the log or of the hard state is damaged, so the replica does not vote, lead, confirm a leader or purge.
    pub damaged: bool,
}

/// Why a replica cannot be recovered from its persistent state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoverError {
    /// The state machine holds entries that the log does not: the log lost durable writes.
    LogBehindState {
        /// The log's last entry.
        last: Index,
        /// The state machine's last entry.
        applied: Index,
    },
    /// The state machine lacks entries that the log no longer holds.
    StateBehindLog {
        /// The last purged entry.
        start: Index,
        /// The state machine's last entry.
        applied: Index,
    },
    /// The runs or configurations are not in order.
    Malformed,
    /// The log holds entries of a later term than the hard state knows.
    TermBehindLog,
}

impl fmt::Display for RecoverError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LogBehindState { last, applied } => {
                write!(f, "the log ends at {last} but the state machine holds entries up to {applied}")
            }
            Self::StateBehindLog { start, applied } => {
                write!(
                    f,
                    "the log begins behind {start} but the state machine holds entries only up to {applied}"
                )
            }
            Self::Malformed => f.write_str("the log's runs or configurations are out of order"),
            Self::TermBehindLog => f.write_str("the log holds entries of a later term than the stored one"),
        }
    }
}

impl core::error::Error for RecoverError {}

/// A replica's event counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub struct Counters {
    /// Dropped messages: malformed, misaddressed, or impossible in this term.
    pub hostile: u64,
    /// Completions of unknown, repeated or earlier writes.
    pub stale_completions: u64,
    /// Campaigns started.
    pub campaigns: u64,
    /// Elections won.
    pub elections_won: u64,
    /// How often this leader found that a follower had lost acknowledged entries. It resends them, but that follower's disk is unreliable.
    pub acknowledged_lost: u64,
}

/// A summary of a replica's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The replica's id.
    pub id: ReplicaId,
    /// Role, term and known leader.
    pub role: RoleReport,
    /// The last purged entry.
    pub start: Position,
    /// The last entry.
    pub last: Position,
    /// The last locally durable entry.
    pub durable: Index,
    /// The commit index.
    pub commit: Index,
    /// The last applied entry.
    pub applied: Index,
    /// The configuration in force.
    pub configuration: Configuration,
    /// The index of its entry, or the log's start if that is purged.
    pub configuration_index: Index,
    /// Whether the newest configuration is committed.
    pub configuration_committed: bool,
    /// The event counters.
    pub counters: Counters,
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, role: RoleReport { role, term, leader }, start, last, durable, commit, .. } = self;
        write!(f, "{id}: {role:?} in {term}")?;
        if let Some(leader) = leader {
            write!(f, " of {leader}")?;
        }
        write!(f, ", log {start} to {last}, durable to {durable}, committed to {commit}")?;
        write!(f, ", applied to {}, members {:?}", self.applied, self.configuration)
    }
}

/// One replica of one Raft group: a synchronous state machine without a clock, entropy, file, socket or thread. The module's
/// documentation explains how to drive it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    pub(super) settings: Settings,
    pub(super) hard_state: HardState,
    /// The latest lease promise that this replica gave.
    pub(super) given_promise: Option<GivenPromise>,
    /// The ages of recent entries, if the log is the lease.
    pub(super) ages: Option<Box<Ages>>,
    pub(super) follower_reads: FollowerReads,
    pub(super) role: Role,
    pub(super) log: LogMeta,
    /// The configuration at the log's start, then those of later entries.
    pub(super) configurations: Vec<ConfigurationEntry>,
    pub(super) durability: Durability,
    pub(super) snapshots: Snapshots,
    pub(super) commit: Index,
    /// The highest commit index that the embedder was given to apply.
    pub(super) announced: Index,
    pub(super) applied: Index,
    pub(super) disk_full: bool,
    pub(super) damaged: bool,
    /// See [`Replica::set_floor`].
    pub(super) floor: Option<Position>,
    /// Recovery has moved the start of the log past a damaged entry, and the embedder has not been told.
    pub(super) purge_pending: bool,
    /// This replica is not a voter in its own configuration, but a candidate with a less up-to-date log has requested its vote, and
    /// no leader has been heard from since. See `may_be_needed`.
    pub(super) needed_as_candidate: bool,
    pub(super) draws: u64,
    /// Election timeouts since there was a leader.
    pub(super) leaderless_timeouts: u8,
    pub(super) outputs: Outputs,
    pub(super) counters: Counters,
    reported: RoleReport,
}

impl Replica {
    /// Restarts a replica from its persistent state, as a follower without a leader. A pure function of its arguments.
    ///
    /// # Errors
    /// If the parts of `restored` contradict each other.
    pub fn recover(settings: Settings, restored: Restored, now: Now) -> Result<Self, RecoverError> {
        Self::recover_lacking(settings, restored, [], now)
    }

    /// Recovers a replica on the assumption that all its entries are readable.
    pub(super) fn from_restored(
        settings: Settings,
        restored: Restored,
        now: Now,
    ) -> Result<Self, RecoverError> {
        let log = restored_log(&restored)?;
        let last = log.last();
        if restored.hard_state.term < last.term {
            return Err(RecoverError::TermBehindLog);
        }
        if restored.applied > last.index {
            return Err(RecoverError::LogBehindState { last: last.index, applied: restored.applied });
        }
        let start = restored.start.position.index;
        // A witness has no state machine that could lag.
        let applied = if settings.witness { start } else { restored.applied };
        if applied < start {
            return Err(RecoverError::StateBehindLog { start, applied });
        }
        let base = ConfigurationEntry { index: start, configuration: restored.start.configuration };
        let mut replica = Self {
            durability: Durability::new(settings.boot, last.index),
            hard_state: restored.hard_state,
            // The time of a stored promise is unknown, so its full duration starts again.
            given_promise: restored.hard_state.promise.filter(|_| !mutant!(RestartIgnoresLeasePromise)).map(
                |promise| GivenPromise {
                    term: restored.hard_state.term,
                    until: now.monotonic + promise.duration(),
                },
            ),
            ages: Ages::after_restart(&settings.timing, now),
            follower_reads: FollowerReads::default(),
            role: Role::Follower(Follower { leader: None, deadline: now.monotonic }),
            log,
            configurations: core::iter::once(base)
                .chain(restored.configurations.into_iter().filter(|_| !mutant!(RestartForgetsLoggedConfigs)))
                .collect(),
            snapshots: Snapshots::default(),
            // The commit index is volatile, but every applied entry was committed.
            commit: if mutant!(RestartCommitsWholeLog) { last.index } else { applied },
            announced: applied,
            applied,
            disk_full: false,
            damaged: restored.damaged,
            floor: None,
            purge_pending: false,
            needed_as_candidate: false,
            draws: 0,
            leaderless_timeouts: 0,
            outputs: Outputs::default(),
            counters: Counters::default(),
            reported: RoleReport { role: RoleKind::Follower, term: restored.hard_state.term, leader: None },
            settings,
        };
        replica.await_leader(now);
        replica.check_invariants();
        Ok(replica)
    }

    /// Handles one input, and queues the resulting outputs for [`Self::poll_output`].
    ///
    /// # Panics
    /// If the previous input's outputs were not drained, or if an invariant is violated. The latter is a bug in this crate, and no
    /// message can cause it. Drop the replica then, and recover it from its disk.
    #[expect(clippy::needless_pass_by_value, reason = "an input is handled once")]
    #[inline]
    pub fn handle(&mut self, now: Now, input: Input) {
        self.step(now, &input);
    }

    /// Like [`handle`](Self::handle), but borrows the input, which is large.
    ///
    /// # Panics
    /// Like `handle`.
    pub fn step(&mut self, now: Now, input: &Input) {
        assert!(self.outputs.is_empty(), "drain poll_output to None before the next handle");
        if let Role::Faulted(_) = self.role {
            self.refuse_when_faulted(input);
            return;
        }
        let before = self.monotonic_state();
        // Messages are the most frequent input, and a test costs less than the jump table.
        if let Input::Message { ref message, payload } = *input {
            self.receive(now, message, payload);
        } else {
            self.dispatch(now, input);
        }
        self.settle_follower_reads();
        self.report_role();
        self.check_invariants();
        self.check_monotone(&before);
    }

    #[inline(never)]
    fn dispatch(&mut self, now: Now, input: &Input) {
        match *input {
            Input::Tick => self.tick(now),
            Input::Message { ref message, payload } => self.receive(now, message, payload),
            Input::Propose(proposal) => self.propose(now, proposal),
            Input::Reconfigure { ref change, payload } => self.reconfigure(now, change.clone(), payload),
            Input::Read { read, mode } => self.read(now, read, mode),
            Input::Persisted { token, result } => self.persisted(now, token, result),
            Input::Applied(index) => self.applied = self.applied.max(index.min(self.announced)),
            Input::Compact { index, keep_bytes, most_bytes } => {
                self.compact(now, index, keep_bytes, most_bytes);
            }
            Input::SnapshotBuilt(built) => self.snapshot_built(now, built),
            Input::ChunkStored { position, next_offset } => self.chunk_stored(now, position, next_offset),
            Input::SnapshotDamaged(position) => self.snapshot_damaged(position),
            Input::GatherFailed { to, index } => self.gather_failed(now, to, index),
            Input::Unreachable(replica) => self.on_unreachable(now, replica),
            Input::Campaign => self.campaign_if_leaderless(now),
            Input::TransferLeadership(to) => self.transfer(now, to),
            Input::DiskFull(full) => self.set_disk_full(now, full),
        }
    }

    /// [`Input::Persisted`] for synchronous storage. It may be called for an [`Output::Write`] while outputs are being drained, and
    /// its own outputs join the queue.
    pub fn written(&mut self, now: Now, token: WriteToken) {
        if !matches!(self.role, Role::Faulted(_)) {
            self.persisted(now, token, Ok(()));
            self.settle_follower_reads();
            if self.role.kind() != self.reported.role {
                self.report_if_changed();
            }
        }
    }

    /// The next output, or `None` when all are drained.
    #[inline]
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Like [`poll_output`](Self::poll_output), but lends the output, which is large, instead of moving it. The caller may take its
    /// contents. The outputs are drained only once `None` has been returned.
    #[inline]
    pub fn poll_output_mut(&mut self) -> Option<&mut Output> {
        self.outputs.next_mut()
    }

    /// Drains all outputs, faster than [`poll_output`](Self::poll_output). Outputs left in the iterator are lost.
    #[must_use = "what a replica wants done must be done"]
    #[inline]
    pub fn drain_outputs(&mut self) -> impl Iterator<Item = Output> {
        self.outputs.drain()
    }

    /// When the next [`Input::Tick`] is due, or `None` if no timer is running.
    #[inline]
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        match &self.role {
            Role::Follower(follower) => {
                // A follower that cannot campaign needs the election timer only to forget a silent leader.
                let waits = follower.leader.is_some() || self.may_campaign();
                let election = waits.then_some(follower.deadline);
                election.into_iter().chain(self.read_index_due()).chain(self.repair_due()).min()
            }
            Role::PreCandidate(candidate) | Role::Candidate(candidate) => Some(candidate.deadline),
            // A leader without followers sends no heartbeats, and only a stalled disk can depose it.
            Role::Leader(leader) if leader.followers.is_empty() => {
                let stall = (!self.durability.is_settled()).then_some(leader.quorum_check);
                stall.into_iter().chain(leader.old_lease_until).min()
            }
            Role::Leader(leader) => {
                let due = leader.next_heartbeat.min(leader.quorum_check);
                Some(leader.old_lease_until.map_or(due, |at| at.min(due)))
            }
            Role::Faulted(_) => None,
        }
    }

    /// A summary of the replica's state.
    #[must_use]
    pub fn status(&self) -> Status {
        Status {
            id: self.settings.id,
            role: self.report(),
            start: self.log.start(),
            last: self.log.last(),
            durable: self.durability.durable(),
            commit: self.commit,
            applied: self.applied,
            configuration: self.configuration().clone(),
            configuration_index: self.configuration_index(),
            configuration_committed: self.configuration_index() <= self.commit,
            counters: self.counters,
        }
    }

    /// Its role, its term, and the leader it knows of.
    #[inline]
    #[must_use]
    pub fn role(&self) -> RoleReport {
        self.report()
    }

    /// The candidate that it voted for in the current term.
    #[must_use]
    pub fn vote(&self) -> Option<ReplicaId> {
        self.hard_state.vote
    }

    /// The commit index: the highest entry that this replica knows to be committed.
    #[must_use]
    pub fn commit(&self) -> Index {
        self.commit
    }

    /// Its timeouts.
    #[must_use]
    pub fn timing(&self) -> Timing {
        self.settings.timing
    }

    /// Changes [`Timing::election_delay`], from the next timeout on.
    pub fn set_election_delay(&mut self, election_delay: Duration) {
        self.settings.timing.election_delay = election_delay;
    }

    /// The incarnation of its process.
    #[must_use]
    pub fn boot(&self) -> BootEpoch {
        self.settings.boot
    }

    /// The last entry of its log, durable or not.
    #[must_use]
    pub fn last(&self) -> Position {
        self.log.last()
    }

    /// The payload bytes in its log. Scans the whole log, so avoid calling it on every step.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.log.bytes_after(self.log.start().index)
    }

    /// The replica's id.
    #[must_use]
    pub fn id(&self) -> ReplicaId {
        self.settings.id
    }

    /// The configuration in force: the newest one in the log, committed or not (thesis, section 4.1).
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        let mut newest = self.configurations.last();
        if mutant!(ConfigEffectiveOnCommit) {
            newest = self.configurations.iter().rfind(|entry| entry.index <= self.commit);
        }
        &newest.expect("the base configuration is never removed").configuration
    }

    /// The other members and their match indexes, if this replica leads.
    pub fn followers(&self) -> impl Iterator<Item = (ReplicaId, Index)> {
        let followers = match &self.role {
            Role::Leader(leader) => leader.followers.as_slice(),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => &[],
        };
        followers.iter().map(|(follower, progress)| (*follower, progress.matched))
    }

    /// Whether this replica leads and `member` holds almost all of the log.
    #[must_use]
    pub fn has_caught_up(&self, member: ReplicaId) -> bool {
        match &self.role {
            Role::Leader(leader) => {
                leader.progress(member).is_some_and(|progress| self.is_caught_up(progress))
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => false,
        }
    }

    /// The time since `member` last responded, if this replica leads.
    #[doc(hidden)]
    #[must_use]
    pub fn time_since_response(&self, now: Now, member: ReplicaId) -> Option<Duration> {
        let Role::Leader(leader) = &self.role else { return None };
        Some(now.monotonic.since(leader.progress(member)?.last_heard))
    }

    /// Whether this replica leads and has committed an entry of its term. Only then is its commit index known to be current.
    #[must_use]
    pub fn has_committed_in_term(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if self.commit >= leader.first_of_term)
    }

    /// Whether its term covers every election that it has voted in: its disk has neither failed nor lost data.
    #[doc(hidden)]
    #[must_use]
    pub fn has_intact_hard_state(&self) -> bool {
        !self.damaged && !matches!(self.role, Role::Faulted(_))
    }

    /// The target of this leader's leadership transfer, if one is in progress.
    #[must_use]
    pub fn leadership_transfer_target(&self) -> Option<ReplicaId> {
        match &self.role {
            Role::Leader(leader) => leader.transfer.map(|transfer| transfer.to),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => None,
        }
    }

    /// Its hard state, whether that is damaged, and the outputs that are not polled yet.
    #[cfg(feature = "journal")]
    pub(crate) fn unpublished(&self) -> (HardState, bool, &[Output]) {
        (self.hard_state, self.damaged, self.outputs.as_slice())
    }

    /// The index of the newest configuration.
    pub(super) fn configuration_index(&self) -> Index {
        self.configurations.last().expect("the base configuration is never removed").index
    }

    /// The current term.
    pub(super) fn term(&self) -> Term {
        self.hard_state.term
    }

    /// Whether this replica is currently eligible to campaign.
    pub(super) fn may_campaign(&self) -> bool {
        let repairing = self.durability.repair().is_some() && !mutant!(CampaignWithLostEntries);
        let disk_full = self.disk_full && !mutant!(CampaignWithFullDisk);
        !self.damaged
            && !repairing
            && !disk_full
            && self.reaches_floor(self.log.last())
            && self.may_be_needed()
    }

    /// Whether this replica is no witness, and is a voter or may be the only electable replica. If a membership change has reached
    /// only some logs, the most up-to-date one may belong to a replica that is removed, or not yet promoted, in its own
    /// configuration (thesis, section 4.2.2). Its own vote counts only if that configuration makes it a voter.
    fn may_be_needed(&self) -> bool {
        let is_voter = self.configuration().is_voter(self.settings.id);
        let is_needed = self.needed_as_candidate && !mutant!(NeededNonVoterNeverCampaigns);
        let is_witness = self.settings.witness && !mutant!(WitnessCampaigns);
        (is_voter || is_needed) && !is_witness
    }

    /// The next pseudorandom number: a function of the seed, the replica id and the number of earlier draws. Replicas with equal
    /// seeds, or with their ids as seeds, must still draw different numbers, or their elections would always collide.
    pub(super) fn draw(&mut self, below: u64) -> u64 {
        assert!(below > 0, "the range of a draw is not empty");
        self.draws += 1;
        let mut key = <ChaCha8Rng as SeedableRng>::Seed::default();
        key[..8].copy_from_slice(&self.settings.seed.to_le_bytes());
        key[8..16].copy_from_slice(&self.settings.id.0.to_le_bytes());
        let mut generator = ChaCha8Rng::from_seed(key);
        generator.set_stream(self.draws);
        generator.next_u64() % below
    }

    /// A random duration in `[shortest, shortest + spread)`.
    pub(super) fn draw_duration(&mut self, shortest: Duration, spread: Duration) -> Duration {
        let nanos = u64::try_from(spread.as_nanos()).unwrap_or(u64::MAX).max(1);
        shortest + Duration::from_nanos(self.draw(nanos))
    }

    /// Emits a message of the current term.
    pub(super) fn send(&mut self, to: ReplicaId, body: Body) {
        self.send_with(to, || body);
    }

    /// Like `send`, but constructs the message in place: see [`Outputs::make`].
    #[inline(always)]
    pub(super) fn send_with(&mut self, to: ReplicaId, body: impl FnOnce() -> Body) {
        let (from, term) = (self.settings.id, self.term());
        assert!(to != from, "a replica sends no message to itself");
        self.outputs.make(|| Output::Send(Message { from, to, term, body: body() }));
    }

    /// A message of the current term.
    pub(super) fn message(&self, to: ReplicaId, body: Body) -> Message {
        assert_ne!(to, self.settings.id, "a replica sends no message to itself");
        Message { from: self.settings.id, to, term: self.term(), body }
    }

    #[inline]
    fn report(&self) -> RoleReport {
        let leader = match &self.role {
            Role::Follower(follower) => follower.leader.as_ref().map(|following| following.leader),
            Role::Leader(_) => Some(self.settings.id),
            Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => None,
        };
        RoleReport { role: self.role.kind(), term: self.term(), leader }
    }

    #[inline(always)]
    fn report_role(&mut self) {
        let RoleReport { role, term, leader } = self.reported;
        // Cheaper than making a report, and true after nearly every step.
        let is_unchanged = term == self.term()
            && role == self.role.kind()
            && match &self.role {
                Role::Follower(Follower { leader: Some(following), .. }) => leader == Some(following.leader),
                _ => role == RoleKind::Leader,
            };
        if !is_unchanged {
            self.report_if_changed();
        }
    }

    #[cold]
    fn report_if_changed(&mut self) {
        let report = self.report();
        if self.reported != report {
            self.reported = report;
            self.outputs.push_back(Output::RoleChanged(report));
        }
    }

    /// Stops the replica permanently: after a failed write the disk's contents are unknown.
    #[cold]
    pub(super) fn fault(&mut self, fault: WriteFault) {
        if !mutant!(FaultedLeaderDropsWaiters) {
            self.end_leadership();
        }
        self.durability.forget_held();
        self.role = Role::Faulted(fault);
        self.outputs.push_back(Output::Faulted(fault));
        assert_eq!(self.role.kind(), RoleKind::Faulted);
    }

    #[inline(never)]
    fn refuse_when_faulted(&mut self, input: &Input) {
        let refusal = match input {
            Input::Propose(proposal) => {
                Output::ProposalRefused { payload: proposal.payload, reason: Refusal::Faulted }
            }
            Input::Reconfigure { payload, .. } => {
                Output::ProposalRefused { payload: *payload, reason: Refusal::Faulted }
            }
            Input::Read { .. } if mutant!(FaultedReplicaIgnoresReads) => return,
            Input::Read { read, .. } => Output::ReadRefused { read: *read, reason: Refusal::Faulted },
            Input::TransferLeadership(_) => Output::TransferRefused(Refusal::Faulted),
            Input::Tick
            | Input::Message { .. }
            | Input::Persisted { .. }
            | Input::Applied(_)
            | Input::Compact { .. }
            | Input::SnapshotBuilt(_)
            | Input::ChunkStored { .. }
            | Input::SnapshotDamaged(_)
            | Input::GatherFailed { .. }
            | Input::Unreachable(_)
            | Input::Campaign
            | Input::DiskFull(_) => return,
        };
        self.outputs.push_back(refusal);
    }
}

fn restored_log(restored: &Restored) -> Result<LogMeta, RecoverError> {
    let mut log = LogMeta::starting_at(restored.start.position);
    for &(last, bytes) in &restored.runs {
        let before = log.last();
        if (last, bytes) == (before, 0) && last != restored.start.position {
            continue;
        }
        if last.index <= before.index || last.term < before.term {
            return Err(RecoverError::Malformed);
        }
        log.append(&super::EntryRange {
            first: before.index.next(),
            bytes,
            runs: super::TermRuns::one(last),
        });
    }
    let indexes = restored.configurations.iter().map(|entry| entry.index);
    let ascending = indexes.clone().zip(indexes.clone().skip(1)).all(|(a, b)| a < b);
    let inside =
        indexes.clone().all(|index| index > restored.start.position.index && index <= log.last().index);
    if ascending && inside { Ok(log) } else { Err(RecoverError::Malformed) }
}
