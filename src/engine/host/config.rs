//! Settings of a host and of its groups.

use alloc::vec::Vec;
use core::time::Duration;

use kotoba_base::limits::MEMBERS_MAX;
use kotoba_consensus::{
    multiraft::Routes,
    raft::{GroupId, Limits, ReplicaId, Timing},
};
use xxhash_rust::xxh3::xxh3_64;

use super::{PACKET_BYTES_MAX, StartError};

/// The smallest packet limit: the datagram that QUIC requires every network path to carry.
const PACKET_BYTES_MIN: usize = 1200;
/// The most bytes that a packet needs besides its payload and a configuration.
const PACKET_HEADER_BYTES: usize = 200;
/// The most bytes of the configuration that accompanies each chunk of a snapshot.
const CONFIGURATION_BYTES: usize = 9 * MEMBERS_MAX;

/// Identifies a cluster. Directories and packets of another cluster are rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ClusterId(pub u64);

impl ClusterId {
    /// The id of the cluster with this name.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self(xxh3_64(name.as_bytes()))
    }
}

/// Settings of a host. Begin with [`Config::new`], then change fields.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// The cluster id, which must be the same on all members.
    pub cluster: ClusterId,
    /// Heartbeat interval, election timeout, leases.
    pub timing: Timing,
    /// Flow control.
    pub limits: Limits,
    /// No packet is larger than this, and a command that would not fit into one is refused. At least 1,200. Default: 40 MiB.
    pub packet_bytes: usize,
    /// Seeds the election timeouts. Any value works: the replica id is mixed in.
    pub seed: u64,
    /// A request that has no result after this time fails. Default: 10 s.
    pub request_timeout: Duration,
    /// How long `add_voter` waits for the new member to catch up. Default: 10 minutes.
    pub catch_up_timeout: Duration,
    /// The log is compacted after this many bytes were applied, or the size of the last snapshot up to 1 GiB, so that
    /// snapshots cost a bounded share of the writes. An entry counts as its command plus 64 bytes. Default: 16 MiB.
    pub compact_after_bytes: u64,
    /// Bytes of log that a leader keeps for lagging followers when it compacts. Default: 16 MiB.
    pub retain_bytes: u64,
    /// Bytes of applied entries that stay cached. Default: 4 MiB.
    pub cache_bytes: u64,
    /// Size of a log file, at least 20 KiB. Default: 16 MiB.
    pub segment_bytes: u64,
    /// The most entries in one call of `apply_batch`. Default: 1,024.
    pub apply_batch: usize,
    /// Where commands are applied. Default: inline.
    pub apply_mode: ApplyMode,
    /// Silence or lag of this length is reported as an [`Event`](super::Event). Default: none, and lag is not measured.
    pub alarm_after: Option<Duration>,
}

/// Where committed commands are applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ApplyMode {
    /// Inside `poll`, in time slices of half a heartbeat. One command must take much less than the election timeout.
    Inline,
    /// In the [`ApplyTask`](super::ApplyTask)s that `poll_apply` returns.
    Background {
        /// Proposals fail with `Busy` while the leader has more than this many committed but unapplied entries.
        backlog: u64,
    },
}

impl Config {
    /// The defaults, for the cluster with this name.
    #[must_use]
    pub fn new(cluster: &str) -> Self {
        Self {
            cluster: ClusterId::named(cluster),
            timing: Timing::default(),
            limits: Limits::default(),
            packet_bytes: PACKET_BYTES_MAX,
            seed: 0,
            request_timeout: Duration::from_secs(10),
            catch_up_timeout: Duration::from_secs(600),
            compact_after_bytes: 16 << 20,
            retain_bytes: 16 << 20,
            cache_bytes: 4 << 20,
            segment_bytes: 16 << 20,
            apply_batch: 1024,
            apply_mode: ApplyMode::Inline,
            alarm_after: None,
        }
    }

    /// The most payload bytes of one packet.
    #[doc(hidden)]
    #[must_use]
    pub fn payload_bytes(&self) -> usize {
        self.packet_bytes.saturating_sub(PACKET_HEADER_BYTES)
    }

    /// The size of the largest command.
    #[doc(hidden)]
    #[must_use]
    pub fn command_bytes(&self) -> u64 {
        self.limits.uncommitted_bytes.min(self.payload_bytes() as u64)
    }

    /// The core's limits, with snapshot chunks that fit into a packet.
    pub(super) fn core_limits(&self) -> Limits {
        let fitting = self.payload_bytes().saturating_sub(CONFIGURATION_BYTES) as u64;
        Limits { snapshot_chunk_bytes: self.limits.snapshot_chunk_bytes.min(fitting), ..self.limits }
    }

    pub(super) fn seed_of(&self, group: GroupId) -> u64 {
        self.seed.wrapping_add(group.0.into())
    }

    pub(super) fn validate(&self) -> Result<(), StartError> {
        let (Self { timing, limits, .. }, defaults) = (self, Limits::default());
        let windows = [limits.inflight_messages, limits.reads_waiting, limits.writes_outstanding];
        let rules = [
            (!timing.heartbeat.is_zero(), "timing.heartbeat must not be zero"),
            (timing.heartbeat < timing.election, "timing.election must be longer than timing.heartbeat"),
            (!self.request_timeout.is_zero(), "request_timeout must not be zero"),
            (
                self.alarm_after.is_none_or(|limit| limit > timing.heartbeat),
                "alarm_after must be longer than timing.heartbeat",
            ),
            (
                (PACKET_BYTES_MIN..=PACKET_BYTES_MAX).contains(&self.packet_bytes),
                "packet_bytes must be between 1,200 and its default",
            ),
            (self.apply_batch > 0, "apply_batch must not be zero"),
            (
                (1..=defaults.append_entries).contains(&limits.append_entries),
                "limits.append_entries must be between 1 and its default",
            ),
            (
                (1..=defaults.snapshot_chunk_bytes).contains(&limits.snapshot_chunk_bytes),
                "limits.snapshot_chunk_bytes must be between 1 and its default",
            ),
            (limits.append_bytes <= defaults.append_bytes, "limits.append_bytes must not exceed its default"),
            (
                limits.uncommitted_bytes <= defaults.uncommitted_bytes,
                "limits.uncommitted_bytes must not exceed its default",
            ),
            (
                !windows.contains(&0) && limits.snapshot_chunks_in_flight > 0,
                "limits must allow at least one message, chunk, read and write at a time",
            ),
        ];
        rules.iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, rule)| Err(StartError::Config(rule)))
    }
}

/// How a replica starts if its storage is empty. If it has stored data, all three variants resume from that.
///
/// A replica whose storage was lost has forgotten its votes and acknowledgements. A service readmits it safely. On a plain host it must
/// [`Join`](Self::Join) under a new id, and [`Resume`](Self::Resume) guards against starting it under the old one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// Creates a new group with these voters. All of them must pass the same list and the same initial state.
    Bootstrap(Vec<ReplicaId>),
    /// Waits until the leader of an existing group adds it.
    Join,
    /// Fails to start.
    Resume,
}

/// One replica on a [`Host`](super::Host).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupConfig<M> {
    /// The group.
    pub group: GroupId,
    /// The replica's id: the same at every start, and never reused after its data is lost.
    pub replica: ReplicaId,
    /// How to start if the host has no data for the group.
    pub start: Start,
    /// The state machine; `None` for a witness.
    pub machine: Option<M>,
    /// The peer of each replica. With `None`, replica `n` is on peer `n`.
    pub routes: Option<Routes>,
    /// Deletes the group's stored data. To replace a damaged replica, set it for one start only, with a new replica id and routes.
    pub danger_discard: bool,
}

impl<M> GroupConfig<M> {
    /// A full replica in a group whose replica ids equal their peers' ids.
    #[must_use]
    pub fn new(group: GroupId, replica: ReplicaId, start: Start, machine: M) -> Self {
        Self { machine: Some(machine), ..Self::witness(group, replica, start) }
    }

    /// A witness: it votes, and has neither commands nor a state machine.
    #[must_use]
    pub fn witness(group: GroupId, replica: ReplicaId, start: Start) -> Self {
        Self { group, replica, start, machine: None, routes: None, danger_discard: false }
    }
}
