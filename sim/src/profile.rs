//! A run's profile: its sizes, limits and fault rates, drawn once at its start.
//!
//! Each class of faults is disabled in some runs, because faults mask each other: a cluster that never elects a leader does not exercise
//! snapshots ("swarm testing", Groce et al. 2012). All zeros give the calmest run: three hosts, one group and no faults.

mod trouble;

use std::{fmt, str::FromStr, time::Duration};

use kotoba_db_cluster::raft::{LeaseKind, LeaseSettings, Limits, Promise};
use serde::{Deserialize, Serialize};

use trouble::Theme;

use crate::choice::{Chooser, Topic};

/// The parameters of a run. Chances are in permille.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// Hosts at the start; each holds one replica of every group.
    pub hosts: u32,
    /// How many of the hosts are witnesses.
    pub witnesses: u32,
    /// Whether groups with witnesses initially commit with a single full copy of an entry.
    pub lone_copy: bool,
    /// Raft groups.
    pub groups: u32,
    /// The length of the fault phase. The final phases add to it.
    pub chaos: Duration,
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// The election timeout.
    pub election: Duration,
    /// The longest time for which an idle leader sends no heartbeats.
    pub hibernation: Option<Duration>,
    /// The extra election delay of every second host.
    pub election_delay: Duration,
    /// Payload bytes kept for followers that are behind.
    pub retained_bytes: u64,
    /// The limits of every replica.
    pub limits: Limits,
    /// Bytes of log entries a host keeps in memory.
    pub cache_bytes: u64,
    /// The size of a log segment in bytes.
    pub segment_bytes: u64,
    /// The maximum padding of a snapshot in bytes.
    pub snapshot_padding: u64,
    /// The maximum number of entries applied in one batch.
    pub apply_batch: u64,
    /// The number of clients.
    pub clients: u32,
    /// Mean time between two operations of one client.
    pub think: Duration,
    /// A client's request timeout, and its number of attempts before it gives up.
    pub patience: (Duration, u32),
    /// The maximum number of values that one operation writes, each as an entry.
    pub burst: u64,
    /// Chance that a client uses an id twice.
    pub reused_ids: u32,
    /// Chance that a read may use a lease.
    pub leased_reads: u32,
    /// Network faults.
    pub network: NetworkFaults,
    /// Process faults.
    pub process: ProcessFaults,
    /// Disk faults.
    pub disk: DiskFaults,
    /// Clock faults.
    pub clock: ClockFaults,
    /// Membership changes and compaction.
    pub administration: Administration,
    /// Chance that a process's background work is delayed, and the maximum delay.
    pub late: (u32, Duration),
    /// Chance that reading the entries for a message is delayed, and the maximum delay.
    pub late_reads: (u32, Duration),
    /// Whether the history is checked for linearizability.
    pub judged: bool,
    /// Mean time between two faults.
    pub fault_every: Duration,
}

/// Network faults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkFaults {
    /// Chance that a message is lost.
    pub loss: u32,
    /// Chance that a message arrives twice.
    pub duplication: u32,
    /// Chance that a message arrives once more, seconds later.
    pub replay: u32,
    /// Chance that a message is delayed, and the maximum delay. This reorders messages.
    pub late: (u32, Duration),
    /// Whether delivery is otherwise FIFO, as on a healthy stream.
    pub in_order: bool,
    /// Weight of network partitions and other link changes.
    pub partitions: u32,
    /// Weight of losing one follower's replies for a while.
    pub lost_answers: u32,
    /// Chance that a message, or a copy, is held until its receiver waits for one of its kind again.
    pub holds: u32,
    /// The capacity of a link in messages. Further ones are dropped.
    pub queue_max: u32,
    /// The loss rate of entries and snapshot chunks, in parts per million. It is never drawn: see [`FailureRate`].
    pub failed_replication: u32,
}

impl NetworkFaults {
    /// That loss rate as a fraction, as in a node's configuration.
    #[must_use]
    pub fn failure_rate(&self) -> f32 {
        (f64::from(self.failed_replication) / 1e6) as f32
    }
}

/// Process faults, as weights for the choice of the next fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessFaults {
    /// A process is killed, and started again later.
    pub crashes: u32,
    /// All processes, or a majority, are killed at once.
    pub outages: u32,
    /// A process is paused while its clock keeps running.
    pub pauses: u32,
    /// A data directory is lost.
    pub wipes: u32,
    /// A write completion is duplicated, or comes from an earlier incarnation.
    pub stale_completions: u32,
    /// A leader is replaced without learning of it yet.
    pub depositions: u32,
    /// A host is notified that a connection closed, or is told to campaign.
    pub hints: u32,
    /// Chance that a critical message (a vote, an acknowledgement) is followed by a crash of its sender or receiver, or by the receiver's
    /// isolation. Also the chance that a leader dies right after its election.
    pub aimed_crashes: u32,
    /// Chance that a process is killed inside a write that holds a term and its entries, or that begins a segment.
    pub torn_writes: u32,
    /// Chance that a deposed leader's voters restart while their lease promises are still valid.
    pub broken_promises: u32,
    /// Chance that a node goes down as soon as a group that it leads hibernates, while clients are idle.
    pub silent_ends: u32,
}

/// Disk faults. Most fields are weights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskFaults {
    /// How long a write and its flush take at most.
    pub latency: Duration,
    /// A disk stalls for seconds.
    pub stalls: u32,
    /// A disk is full for a while.
    pub full: u32,
    /// A flush fails.
    pub failed_flushes: u32,
    /// Bit flips, unreadable sectors and misdirected writes.
    pub damage: u32,
    /// Whether damage is limited to entry payloads that other replicas hold.
    pub spoils_only: bool,
    /// Chance that a snapshot cannot be built.
    pub failed_builds: u32,
}

/// Clock faults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClockFaults {
    /// The maximum clock drift in either direction, in parts per million.
    pub drift_ppm: u32,
    /// Weight of clocks that jump forward.
    pub jumps: u32,
    /// Whether hosts know bounds of wall time.
    pub wall: bool,
    /// Whether those bounds may be badly wrong. It is never drawn: see [`Clocks`].
    pub false_wall: bool,
    /// The assumptions of leases. They cover the actual clock faults unless [`Clocks`] says otherwise. No lease survives a clock jump.
    pub lease: Option<LeaseSettings>,
}

/// Operator actions, as weights and chances.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Administration {
    /// Weight of changing a group's voters.
    pub resizes: u32,
    /// Chance that an operator who visits a group transfers its leadership.
    pub transfers: u32,
    /// Chance that an operator does not wait for the previous change.
    pub impatience: u32,
    /// Chance after an apply that the log is compacted.
    pub compactions: u32,
    /// How many entries a compaction leaves at most.
    pub kept_entries: u64,
    /// The hard limit on the payload bytes that it leaves, even if followers need more.
    pub most_bytes: u64,
    /// Chance that lost or unneeded nodes are removed from the routing table, and that others learn of it late.
    pub unlisted: u32,
}

/// The size of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Scale {
    /// As the profile draws it.
    #[default]
    Drawn,
    /// The workload for measuring speed: five hosts, one group, a minute, 20 operations a second.
    Benchmark,
    /// Two to four seconds of frequent faults, with few clients, small snapshots and a linearizability check. It suits fuzzers, which do
    /// thousands of runs.
    Short,
}

/// The share of messages with entries or snapshot chunks that are dropped during the fault phase, as `ReplicationConfig::failure_rate`
/// specifies. Only the simulator honours that setting.
#[derive(Clone, Copy, Debug, PartialEq, Default, Serialize, Deserialize)]
#[serde(try_from = "f32")]
pub struct FailureRate(f32);

impl FailureRate {
    /// Returns `None` unless `share` is between 0 and 1.
    #[must_use]
    pub fn new(share: f32) -> Option<Self> {
        (0.0..=1.0).contains(&share).then_some(Self(share))
    }

    fn parts_per_million(self) -> u32 {
        (f64::from(self.0) * 1e6).round() as u32
    }
}

impl fmt::Display for FailureRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl TryFrom<f32> for FailureRate {
    type Error = String;

    fn try_from(share: f32) -> Result<Self, String> {
        Self::new(share).ok_or_else(|| format!("{share} is no share of 1"))
    }
}

impl FromStr for FailureRate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let share = text.parse().ok().and_then(Self::new);
        share.ok_or_else(|| format!("{text} is no share of 1"))
    }
}

/// Whether clocks keep the bounds that reads without a majority rest on. Where they do not, such reads must be seen to
/// fail, and no others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Clocks {
    /// They do.
    #[default]
    Sound,
    /// They are up to a third faster or slower than true time, and every lease takes them to be exact.
    Drifting,
    /// The bounds of wall time that hosts know may lie seconds from the truth.
    FalseWall,
}

/// The parameters that the caller fixes. The rest of the profile is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Default)]
pub struct Setup {
    /// The size of the run.
    pub scale: Scale,
    /// How often replication fails, beside all other faults.
    pub failure_rate: FailureRate,
    /// Whether clocks keep their bounds.
    pub clocks: Clocks,
}

impl From<Scale> for Setup {
    fn from(scale: Scale) -> Self {
        Self { scale, ..Self::default() }
    }
}

impl Profile {
    /// Draws what `setup` leaves open.
    pub fn of(choices: &mut Chooser, setup: Setup) -> Self {
        let mut profile = Self::draw(choices, setup.scale);
        profile.network.failed_replication = setup.failure_rate.parts_per_million();
        profile.break_clocks(setup.clocks);
        profile
    }

    fn break_clocks(&mut self, clocks: Clocks) {
        if clocks == Clocks::Sound {
            return;
        }
        // A wrong clock matters only while a deposed leader holds a lease. So leaders are deposed in quick succession, with no other faults.
        let calm = Self::draw(&mut Chooser::calm(), Scale::Drawn);
        self.process = ProcessFaults { depositions: 1, ..calm.process };
        (self.network, self.disk) = (calm.network, calm.disk);
        (self.late, self.late_reads) = (calm.late, calm.late_reads);
        (self.hosts, self.witnesses, self.lone_copy) = (self.hosts.max(3), 0, false);
        self.fault_every = self.election / 20;
        (self.clients, self.think) = (4, Duration::from_millis(40));
        self.leased_reads = 900;
        let election = u32::try_from(self.election.as_millis()).expect("short");
        let promise = Promise::from_millis(election / 3).expect("short");
        self.clock = if clocks == Clocks::Drifting {
            let kind = self.clock.lease.map_or(LeaseKind::Promises, |lease| lease.kind);
            let lease = Some(LeaseSettings { promise, drift_ppm: 0, kind });
            ClockFaults { drift_ppm: 333_000, jumps: 0, wall: false, false_wall: false, lease }
        } else {
            // Only log-based leases read wall clocks.
            let drift_ppm = self.clock.drift_ppm;
            let lease = Some(LeaseSettings { promise, drift_ppm, kind: LeaseKind::Log });
            ClockFaults { drift_ppm, jumps: 0, wall: true, false_wall: true, lease }
        };
    }

    /// Draws a profile.
    pub fn draw(choices: &mut Chooser, scale: Scale) -> Self {
        let mut pick = |list: &[u64]| choices.one_of(Topic::Profile, 0, list);
        let millis = Duration::from_millis;
        let micros = Duration::from_micros;
        let mut profile = Self {
            hosts: small(pick(&[3, 3, 5, 4, 2, 5])),
            witnesses: 0,
            lone_copy: false,
            groups: small(pick(&[1, 1, 1, 2, 4])),
            chaos: Duration::from_secs(pick(&[20, 20, 40, 60])),
            heartbeat: millis(pick(&[50, 50, 100])),
            election: millis(pick(&[300, 300, 600, 200])),
            hibernation: Some(pick(&[0, 1_000, 60_000])).filter(|&most| most > 0).map(millis),
            election_delay: millis(pick(&[0, 0, 200, 5_000])),
            retained_bytes: pick(&[1 << 20, 0, 0, 300, 10_000]),
            limits: draw_limits(&mut pick),
            cache_bytes: pick(&[1 << 20, 1 << 20, 0, 2_000]),
            segment_bytes: pick(&[64 << 10, 64 << 10, 20 << 10]),
            snapshot_padding: pick(&[0, 0, 600, 600 << 10, 3 << 20]),
            apply_batch: pick(&[64, 64, 1, 3]),
            clients: small(pick(&[2, 4, 8, 16])),
            think: millis(pick(&[200, 200, 100, 40, 1_000])),
            patience: (millis(pick(&[1_500, 1_500, 400, 4_000])), small(pick(&[6, 6, 2, 1]))),
            burst: pick(&[1, 1, 8, 100]),
            reused_ids: small(pick(&[0, 50])),
            leased_reads: 0,
            network: NetworkFaults {
                loss: small(pick(&[0, 0, 10, 50, 200])),
                duplication: small(pick(&[0, 0, 20, 200])),
                replay: small(pick(&[0, 0, 5, 50])),
                late: (small(pick(&[0, 0, 50, 300, 1_000])), millis(pick(&[5, 20, 100, 700]))),
                in_order: false,
                partitions: small(pick(&[0, 0, 10, 30])),
                lost_answers: small(pick(&[0, 0, 3, 10])),
                holds: 0,
                queue_max: small(pick(&[4_096, 4_096, 64, 4])),
                failed_replication: 0,
            },
            process: ProcessFaults {
                crashes: small(pick(&[0, 10, 30, 30])),
                outages: small(pick(&[0, 0, 3, 10])),
                pauses: small(pick(&[0, 0, 10])),
                wipes: small(pick(&[0, 0, 0, 5])),
                stale_completions: small(pick(&[0, 0, 10])),
                depositions: small(pick(&[0, 0, 3, 10])),
                hints: small(pick(&[0, 0, 5, 20])),
                aimed_crashes: small(pick(&[0, 0, 1, 5])),
                torn_writes: 0,
                broken_promises: 0,
                silent_ends: 0,
            },
            disk: DiskFaults {
                latency: micros(pick(&[300, 300, 5_000, 50_000, 250_000])),
                stalls: small(pick(&[0, 0, 0, 5])),
                full: small(pick(&[0, 0, 0, 5])),
                failed_flushes: small(pick(&[0, 0, 0, 5])),
                damage: small(pick(&[0, 0, 0, 5])),
                spoils_only: false,
                failed_builds: small(pick(&[0, 0, 200])),
            },
            clock: ClockFaults {
                drift_ppm: small(pick(&[0, 0, 500, 50_000])),
                jumps: small(pick(&[0, 0, 0, 5])),
                wall: pick(&[0, 0, 1]) == 1,
                false_wall: false,
                lease: None,
            },
            administration: Administration {
                resizes: small(pick(&[0, 0, 20, 60])),
                transfers: small(pick(&[0, 0, 20, 200])),
                impatience: small(pick(&[0, 50, 300])),
                compactions: small(pick(&[0, 10, 100, 500])),
                kept_entries: pick(&[100, 100, 10, 0]),
                most_bytes: u64::MAX,
                unlisted: 0,
            },
            late: (small(pick(&[0, 0, 50, 300])), millis(pick(&[1, 10, 100]))),
            late_reads: (small(pick(&[0, 0, 50, 300])), millis(pick(&[10, 100, 1_000]))),
            judged: pick(&[1, 0, 0, 0]) == 1,
            fault_every: millis(pick(&[1_500, 1_500, 400, 150, 5_000])),
        };
        let trouble = Theme::draw(&mut pick);
        if scale != Scale::Benchmark
            && let Some(trouble) = trouble
        {
            trouble.shape(&mut profile, &mut pick);
        }
        profile.lease(&mut pick);
        profile.witness(&mut pick);
        profile.administration.most_bytes = pick(&[u64::MAX, u64::MAX, 2_000, 0]);
        profile.network.holds = profile.network.holds.max(small(pick(&[0, 0, 10])));
        profile.process.torn_writes = small(pick(&[0, 0, 100, 400]));
        profile.process.broken_promises = small(pick(&[0, 500]));
        profile.administration.unlisted = small(pick(&[0, 0, 300, 1_000]));
        profile.process.silent_ends = small(pick(&[0, 100, 500]));
        // A snapshot of a million chunks shows nothing that one of a hundred does not.
        profile.snapshot_padding = profile.snapshot_padding.min(profile.limits.snapshot_chunk_bytes * 100);
        if scale == Scale::Benchmark {
            profile.hosts = 5;
            profile.witnesses = 0;
            profile.groups = 1;
            profile.chaos = Duration::from_secs(60);
            profile.heartbeat = millis(50);
            // Under faults, most clients are waiting for a reply.
            profile.clients = 10;
            profile.think = millis(170);
            profile.patience = (millis(1_500), 6);
            profile.burst = 1;
        }
        if scale == Scale::Short {
            profile.shorten();
        }
        profile
    }

    /// Draws the lease settings, which depend on the clock faults.
    fn lease(&mut self, pick: &mut impl FnMut(&[u64]) -> u64) {
        let election = u64::try_from(self.election.as_millis()).expect("short");
        let promise = u32::try_from(election * pick(&[2, 1, 4]) / 2).expect("short");
        let by_log = pick(&[0, 0, 1]) == 1;
        // Longer than a restart plus an election, so that a restarted node may have to wait.
        let promise = if by_log { promise * small(pick(&[1, 4])) } else { promise };
        self.leased_reads = self.leased_reads.max(small(pick(&[0, 500, 900])));
        if self.leased_reads > 0 && self.clock.jumps == 0 {
            let promise =
                Promise::from_millis(promise).expect("time-outs are shorter than the longest promise");
            let kind = if by_log { LeaseKind::Log } else { LeaseKind::Promises };
            self.clock.lease = Some(LeaseSettings { promise, drift_ppm: self.clock.drift_ppm, kind });
            self.clock.wall |= by_log && pick(&[0, 1, 1]) == 1;
        }
    }

    /// Draws the witnesses. At least three hosts are full replicas, unless a single copy is accepted.
    fn witness(&mut self, pick: &mut impl FnMut(&[u64]) -> u64) {
        let most = match self.hosts {
            0..=2 => 0,
            3 | 4 => 1,
            _ => 2,
        };
        self.witnesses = small(pick(&[0, 0, 0, 0, 1, 2])).min(most);
        let content = pick(&[0, 1]) == 1 || self.hosts < 4;
        self.lone_copy = self.witnesses > 0 && content;
    }

    /// As [`Scale::Short`] says.
    fn shorten(&mut self) {
        self.groups = self.groups.min(2);
        self.chaos = Duration::from_secs(1) + self.chaos / 20;
        self.fault_every = self.fault_every.min(Duration::from_millis(300));
        self.clients = self.clients.min(3);
        self.think = self.think.min(Duration::from_millis(100));
        self.burst = self.burst.min(8);
        self.snapshot_padding = self.snapshot_padding.min(600);
        self.judged = true;
    }

    /// Turns faults off.
    pub fn disable_faults(&mut self) {
        let calm = Self::draw(&mut Chooser::calm(), Scale::Drawn);
        self.reused_ids = 0;
        self.network = NetworkFaults { in_order: true, ..calm.network };
        self.process = calm.process;
        // Occasional snapshot failures stay on. They must not block progress, since the build is retried.
        self.disk = DiskFaults { failed_builds: self.disk.failed_builds, ..calm.disk };
        self.clock = ClockFaults { jumps: calm.clock.jumps, ..self.clock };
        self.administration.resizes = 0;
        self.administration.transfers = 0;
        self.administration.impatience = 0;
        self.administration.most_bytes = u64::MAX;
        self.administration.unlisted = 0;
        self.late = calm.late;
        self.late_reads = calm.late_reads;
        self.patience = calm.patience;
    }
}

/// Most runs use the production limits. Others use tiny ones, so that nothing is batched.
fn draw_limits(pick: &mut impl FnMut(&[u64]) -> u64) -> Limits {
    let default = Limits::default();
    let size = |number: u64| usize::try_from(number).expect("numbers of the lists are small");
    Limits {
        append_bytes: pick(&[default.append_bytes, default.append_bytes, 1, 200]),
        append_entries: pick(&[default.append_entries, default.append_entries, 1, 3]),
        inflight_messages: size(pick(&[
            default.inflight_messages as u64,
            default.inflight_messages as u64,
            1,
            3,
        ])),
        inflight_bytes: pick(&[default.inflight_bytes, default.inflight_bytes, 100]),
        uncommitted_bytes: pick(&[default.uncommitted_bytes, default.uncommitted_bytes, 300]),
        reads_waiting: size(pick(&[default.reads_waiting as u64, default.reads_waiting as u64, 1])),
        writes_outstanding: size(pick(&[
            default.writes_outstanding as u64,
            default.writes_outstanding as u64,
            3,
        ])),
        snapshot_chunk_bytes: pick(&[default.snapshot_chunk_bytes, default.snapshot_chunk_bytes, 64]),
        snapshot_chunks_in_flight: pick(&[default.snapshot_chunks_in_flight, 1]),
    }
}

fn small(number: u64) -> u32 {
    u32::try_from(number).expect("numbers of the lists above are small")
}
