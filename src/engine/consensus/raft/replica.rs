//! One replica: its state, and how inputs reach the file that handles them.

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
    lease::{Bound, LeaseTerms},
    limits::Limits,
    log::LogMeta,
    log_lease::Ages,
    message::{Body, Message},
    outputs::Outputs,
    read_remote::AskedReads,
    role::{Follower, Role},
    snapshot::{SnapshotMeta, Snapshots},
    types::{BootEpoch, HardState, Index, Instant, Now, Position, ReplicaId, Term, WriteToken},
};

/// What a replica is told at its start and keeps.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// Which replica this is.
    pub id: ReplicaId,
    /// How often its data directory was opened.
    pub boot: BootEpoch,
    /// Seeds every random draw.
    pub seed: u64,
    /// Its time-outs.
    pub timing: Timing,
    /// How much it has under way at once.
    pub limits: Limits,
    /// Whether it is a witness, for ever: it votes, and holds which entries there are, not what is in them. It has
    /// no state machine, is told of no commit, and forgets the log by itself (see the `witness` module).
    pub witness: bool,
}

/// The time-outs of a replica. All of a group should have the same, but for their election_delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Timing {
    /// How often a leader is heard of when it has nothing to say.
    pub heartbeat: Duration,
    /// A follower stands for election when it has heard of no leader for this long, and up to
    /// twice as long; a leader that has not heard of a majority for this long steps down.
    pub election: Duration,
    /// How often a leader is heard of whose group has nothing to do: at random between half of this and all
    /// of it. `None`: as often as any other. Whoever sets it must tell the replicas of nodes that are not
    /// heard of any more ([`Input::Unreachable`]); [`multiraft`](crate::multiraft) does. A minute at most; without effect
    /// where it is no longer than `heartbeat`.
    pub hibernation: Option<Duration>,
    /// A leader whose write is not durable after this long steps down.
    pub disk_stall: Duration,
    /// The priority of this replica: how much longer than others it waits for a leader before it stands
    /// for election, an election time-out at most. That halves with each time-out in which there is none,
    /// so that it costs no more than one where the others are gone.
    pub election_delay: Duration,
    /// What reads by lease rest on. Without it they are confirmed like any other.
    pub lease: Option<LeaseTerms>,
}

impl Timing {
    /// When a leader that heartbeats at `now` heartbeats next. Heartbeats fall on a grid of the node's clock, so that
    /// those of all groups leave together.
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

/// What the disk holds of a replica: the whole argument of a restart.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct Restored {
    /// Term, vote and promise.
    pub hard_state: HardState,
    /// What stands for the log's purged part. For a replica that joins a group, and never held anything: zero and empty.
    /// For those who found one: 1/t1 with the members, the same for all of them.
    pub start: SnapshotMeta,
    /// The entries behind it: last position and payload bytes of each run, in order. A run of no entries and no bytes,
    /// which repeats the position before it, marks that entry as damaged: see [`Replica::recover_lacking`].
    pub runs: Vec<(Position, u64)>,
    /// The configurations among them, in order.
    pub configurations: Vec<ConfigurationEntry>,
    /// The state machine holds the effect of every entry up to here.
    pub applied: Index,
    /// Part of the log or of the hard state is damaged: the replica neither votes nor leads, nor confirms who does.
    pub damaged: bool,
}

/// Why a replica cannot be started from what its disk holds.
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
        /// The last entry the log has forgotten.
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

/// What a replica counted and dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub struct Counters {
    /// Messages that are not well formed, for another replica, or impossible in this term.
    pub hostile: u64,
    /// Completions of unknown, repeated or earlier writes.
    pub stale_completions: u64,
    /// Campaigns begun.
    pub campaigns: u64,
    /// Elections won.
    pub elections_won: u64,
    /// As a leader: followers that turned out to have lost entries they had acknowledged. They get them
    /// again; their disks break their promises.
    pub acknowledged_lost: u64,
}

/// A replica at a glance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Which replica this is.
    pub id: ReplicaId,
    /// Role, term and known leader.
    pub role: RoleReport,
    /// The log's purged part ends here.
    pub start: Position,
    /// The last entry.
    pub last: Position,
    /// Entries up to here are durable here.
    pub durable: Index,
    /// Entries up to here are committed.
    pub commit: Index,
    /// Entries up to here are applied.
    pub applied: Index,
    /// The members in force.
    pub configuration: Configuration,
    /// The entry that brought them, or where the log begins.
    pub configuration_index: Index,
    /// Whether the newest configuration is committed.
    pub configuration_committed: bool,
    /// What was counted and dropped.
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

/// One replica of one Raft group: a synchronous state machine without clock, randomness of its
/// own, file, socket or thread. How to drive one is said at the head of this module.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    pub(super) settings: Settings,
    pub(super) hard_state: HardState,
    /// The latest promise to a leader.
    pub(super) bound: Option<Bound>,
    /// How old the log is, where it is the lease.
    pub(super) ages: Option<Box<Ages>>,
    pub(super) asked: AskedReads,
    pub(super) role: Role,
    pub(super) log: LogMeta,
    /// The configuration in force at the log's start, then those of the entries behind it.
    pub(super) configurations: Vec<ConfigurationEntry>,
    pub(super) durability: Durability,
    pub(super) snapshots: Snapshots,
    pub(super) commit: Index,
    /// What the embedder was told to be committed.
    pub(super) announced: Index,
    pub(super) applied: Index,
    pub(super) disk_full: bool,
    pub(super) damaged: bool,
    /// Recovery has moved the start of the log past a damaged entry, and the embedder has not been told.
    pub(super) owes_purge: bool,
    /// It is no voter in its own eyes; somebody who takes it for one asked for its vote and holds less, and no
    /// leader was heard of since.
    pub(super) called_upon: bool,
    pub(super) draws: u64,
    /// Time-outs since there was a leader.
    pub(super) leaderless: u8,
    pub(super) outputs: Outputs,
    pub(super) counters: Counters,
    reported: RoleReport,
}

impl Replica {
    /// A replica as its disk left it: a follower that knows no leader. A pure function of its
    /// arguments.
    ///
    /// # Errors
    /// Where the parts contradict each other.
    pub fn recover(settings: Settings, restored: Restored, now: Now) -> Result<Self, RecoverError> {
        Self::recover_lacking(settings, restored, [], now)
    }

    /// A replica that takes all its entries for readable.
    pub(super) fn of_restored(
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
        // A witness has no state that could be behind.
        let applied = if settings.witness { start } else { restored.applied };
        if applied < start {
            return Err(RecoverError::StateBehindLog { start, applied });
        }
        let base = ConfigurationEntry { index: start, configuration: restored.start.configuration };
        let mut replica = Self {
            durability: Durability::new(settings.boot, last.index),
            hard_state: restored.hard_state,
            // When it was given is not known: it is waited out in full.
            bound: restored.hard_state.promise.filter(|_| !mutant!(RestartIgnoresLeasePromise)).map(
                |promise| Bound { term: restored.hard_state.term, until: now.monotonic + promise.duration() },
            ),
            ages: Ages::of_restart(&settings.timing, now),
            asked: AskedReads::default(),
            role: Role::Follower(Follower { leader: None, deadline: now.monotonic }),
            log,
            configurations: core::iter::once(base)
                .chain(restored.configurations.into_iter().filter(|_| !mutant!(RestartForgetsLoggedConfigs)))
                .collect(),
            snapshots: Snapshots::default(),
            // Commit safety: what was applied was committed.
            commit: if mutant!(RestartCommitsWholeLog) { last.index } else { applied },
            announced: applied,
            applied,
            disk_full: false,
            damaged: restored.damaged,
            owes_purge: false,
            called_upon: false,
            draws: 0,
            leaderless: 0,
            outputs: Outputs::default(),
            counters: Counters::default(),
            reported: RoleReport { role: RoleKind::Follower, term: restored.hard_state.term, leader: None },
            settings,
        };
        replica.await_leader(now);
        replica.check_invariants();
        Ok(replica)
    }

    /// Handles one input. Everything that follows from it is waiting in [`Self::poll_output`].
    ///
    /// # Panics
    /// Where outputs of the input before were not drained, and where an invariant of this replica does not hold any
    /// more: that is a bug here, never the doing of a message. Drop the replica then, and start it from its disk.
    #[expect(clippy::needless_pass_by_value, reason = "an input is handled once")]
    #[inline]
    pub fn handle(&mut self, now: Now, input: Input) {
        self.step(now, &input);
    }

    /// [`handle`](Self::handle) for one who has the input and need not move it: it is large.
    ///
    /// # Panics
    /// Like `handle`.
    pub fn step(&mut self, now: Now, input: &Input) {
        assert!(self.outputs.is_empty(), "drain poll_output to None before the next handle");
        if let Role::Faulted(_) = self.role {
            self.refuse_when_faulted(input);
            return;
        }
        let before = self.milestones();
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
            Input::Unreachable(replica) => self.unreachable_hint(now, replica),
            Input::Campaign => self.campaign_if_leaderless(now),
            Input::TransferLeadership(to) => self.transfer(now, to),
            Input::DiskFull(full) => self.set_disk_full(now, full),
        }
        self.settle_asked_reads();
        self.report_role();
        self.check_invariants();
        self.check_monotone(&before);
    }

    /// [`Input::Persisted`] for storage that has written when it returns, in memory or by waiting for the disk: may be
    /// said of an [`Output::Write`] while outputs are still drained, and what follows from it comes out with them.
    pub fn written(&mut self, now: Now, token: WriteToken) {
        if !matches!(self.role, Role::Faulted(_)) {
            self.persisted(now, token, Ok(()));
            self.settle_asked_reads();
            if self.role.kind() != self.reported.role {
                self.report_role();
            }
        }
    }

    /// The next thing to do; `None` when everything is done.
    #[inline]
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// All that [`poll_output`](Self::poll_output) would give, in less time. What is left in the iterator is lost.
    #[must_use = "what a replica wants done must be done"]
    #[inline]
    pub fn drain_outputs(&mut self) -> impl Iterator<Item = Output> {
        self.outputs.drain()
    }

    /// When [`Input::Tick`] is due; `None` while nothing waits for time.
    #[inline]
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        match &self.role {
            Role::Follower(follower) => {
                // One who does not stand has nobody to wait for once it knows of no leader.
                let waits = follower.leader.is_some() || self.may_campaign();
                let election = waits.then_some(follower.deadline);
                election.into_iter().chain(self.question_due()).chain(self.fetch_due()).min()
            }
            Role::PreCandidate(candidate) | Role::Candidate(candidate) => Some(candidate.deadline),
            // Alone, it can only be stopped by its disk.
            Role::Leader(leader) if leader.followers.is_empty() => {
                let stall = (!self.durability.is_settled()).then_some(leader.quorum_check);
                stall.into_iter().chain(leader.free_at).min()
            }
            Role::Leader(leader) => {
                let due = leader.next_heartbeat.min(leader.quorum_check);
                Some(leader.free_at.map_or(due, |at| at.min(due)))
            }
            Role::Faulted(_) => None,
        }
    }

    /// The replica at a glance.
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

    /// Whom it has voted for in its term.
    #[must_use]
    pub fn vote(&self) -> Option<ReplicaId> {
        self.hard_state.vote
    }

    /// Entries up to here are committed, as far as this replica knows.
    #[must_use]
    pub fn commit(&self) -> Index {
        self.commit
    }

    /// Its time-outs.
    #[must_use]
    pub fn timing(&self) -> Timing {
        self.settings.timing
    }

    /// Changes [`Timing::election_delay`], its election delay, from the next time-out on.
    pub fn set_election_delay(&mut self, election_delay: Duration) {
        self.settings.timing.election_delay = election_delay;
    }

    /// The life of the node it belongs to.
    #[must_use]
    pub fn boot(&self) -> BootEpoch {
        self.settings.boot
    }

    /// The last entry of its log, durable or not.
    #[must_use]
    pub fn last(&self) -> Position {
        self.log.last()
    }

    /// Payload bytes of the entries its log holds. Looks at the whole log: not for every step.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.log.bytes_behind(self.log.start().index)
    }

    /// Which replica this is.
    #[must_use]
    pub fn id(&self) -> ReplicaId {
        self.settings.id
    }

    /// The members in force: those of the newest configuration in the log, committed or not.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        let in_force =
            |entry: &&ConfigurationEntry| !mutant!(ConfigEffectiveOnCommit) || entry.index <= self.commit;
        let newest = self.configurations.iter().rfind(in_force);
        &newest.expect("the base configuration is never removed").configuration
    }

    /// Where this replica leads: the other members, and up to where their logs are known to be durable and like its own.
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

    /// How long `member` has not answered, if this replica leads.
    #[doc(hidden)]
    #[must_use]
    pub fn silence_of(&self, now: Now, member: ReplicaId) -> Option<Duration> {
        let Role::Leader(leader) = &self.role else { return None };
        Some(now.monotonic.since(leader.progress(member)?.heard))
    }

    /// Whether this replica leads and has committed an entry of its term: only then does it know everything that is
    /// committed.
    #[must_use]
    pub fn has_committed_in_term(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if self.commit >= leader.first_of_term)
    }

    /// Whether its term says which elections it has voted in: its disk has neither failed nor lost anything.
    #[doc(hidden)]
    #[must_use]
    pub fn knows_its_votes(&self) -> bool {
        !self.damaged && !matches!(self.role, Role::Faulted(_))
    }

    /// The voter that this replica, which leads, is handing leadership over to.
    #[must_use]
    pub fn handing_over_to(&self) -> Option<ReplicaId> {
        match &self.role {
            Role::Leader(leader) => leader.transfer.map(|transfer| transfer.to),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => None,
        }
    }

    /// The newest configuration's place in the log.
    pub(super) fn configuration_index(&self) -> Index {
        self.configurations.last().expect("the base configuration is never removed").index
    }

    /// The term of this replica.
    pub(super) fn term(&self) -> Term {
        self.hard_state.term
    }

    /// Whether it may ever stand for election as things are.
    pub(super) fn may_campaign(&self) -> bool {
        let whole =
            !self.damaged && (self.durability.lacking().is_none() || mutant!(CampaignWithLostEntries));
        whole && (!self.disk_full || mutant!(CampaignWithFullDisk)) && self.may_be_needed()
    }

    /// Whether this replica can lead, and votes, or others believe so and cannot win without it. Where a change of members
    /// is in some logs only, the one whose log lets it win may be no voter in its own eyes (thesis, section
    /// 4.2.2): it was removed, or not promoted yet. Its own vote counts only where its configuration has it.
    fn may_be_needed(&self) -> bool {
        let votes = self.configuration().is_voter(self.settings.id)
            || self.called_upon && !mutant!(NeededNonVoterNeverCampaigns);
        votes && (!self.settings.witness || mutant!(WitnessCampaigns))
    }

    /// The next random number: a function of the seed, the replica and how many were drawn before. Replicas with equal
    /// seeds, and those whose seeds are their ids, must draw different ones too, or all would stand for election at once.
    pub(super) fn draw(&mut self, below: u64) -> u64 {
        assert!(below > 0, "there is no number below zero");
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
    #[inline(always)]
    pub(super) fn send(&mut self, to: ReplicaId, body: Body) {
        let message = self.message(to, body);
        self.outputs.make(|| Output::Send(message));
    }

    /// A message of the current term.
    pub(super) fn message(&self, to: ReplicaId, body: Body) -> Message {
        assert_ne!(to, self.settings.id, "a replica does not write to itself");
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
        let report = self.report();
        if self.reported != report {
            self.reported = report;
            self.outputs.push_back(Output::RoleChanged(report));
        }
    }

    /// Stops for good: nothing is known of the disk from a failed write on.
    pub(super) fn fault(&mut self, fault: WriteFault) {
        if !mutant!(FaultedLeaderDropsWaiters) {
            self.end_leadership();
        }
        self.durability.forget_held();
        self.role = Role::Faulted(fault);
        self.outputs.push_back(Output::Faulted(fault));
        assert_eq!(self.role.kind(), RoleKind::Faulted);
    }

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
