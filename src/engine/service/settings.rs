//! The settings of one member of a service.

use alloc::{collections::BTreeMap, string::String};
use core::time::Duration;

use kotoba_host::{ApplyMode, Config, ReplicaId, Start, StartError};

/// The low bits of a service's cluster id. Its entries and snapshots differ from a plain host's, so each must reject the other's data.
const CLUSTER_MARK: u16 = 0x5e4c;

/// The settings of one member. Begin with [`Settings::new`], then change fields.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// This member's replica id in all its groups.
    pub id: ReplicaId,
    /// The addresses of this member and of the initial members. New and changed addresses are learned and stored.
    pub addresses: BTreeMap<ReplicaId, String>,
    /// Timing, limits and storage. By default commands are applied in the background, and alarms are raised after 3 s.
    pub host: Config,
    /// An idle client's replies are kept for at least this long. Default: 10 minutes.
    pub session_timeout: Duration,
    /// A sequence number expires when its client uses one that is higher by this much. Default: 16.
    pub session_window: u64,
    /// The most client sessions that a group keeps, expired ones included. Default: 65,536.
    pub sessions_max: u64,
    /// The most pending requests of this member. Default: 65,536.
    pub requests_max: usize,
    /// New commands are rejected while this member's pending commands have more bytes than this. Default: 64 MiB.
    pub request_bytes_max: usize,
    /// The memory of each group for its latest events, from which subscribers resume. Default: 16 MiB.
    pub event_bytes: usize,
    /// How often a busy group compares its replicas' replies and digests; `None` turns that off. At least an election timeout. Default: 1 s.
    pub check_interval: Option<Duration>,
    /// Founds a new group without waiting for more than a majority of its founders. A member that has lost its directory may then undo
    /// committed writes, so set this for the first start only. Default: false.
    pub danger_found_with_majority: bool,
}

impl Settings {
    /// The defaults, for a member of the cluster with this name.
    #[must_use]
    pub fn new(
        cluster: &str,
        id: ReplicaId,
        addresses: impl IntoIterator<Item = (ReplicaId, String)>,
    ) -> Self {
        let mut host = Config::new(cluster);
        host.cluster.0 = host.cluster.0 << u16::BITS | u64::from(CLUSTER_MARK);
        (host.apply_mode, host.alarm_after) =
            (ApplyMode::Background { backlog: 4096 }, Some(Duration::from_secs(3)));
        Self {
            id,
            addresses: addresses.into_iter().collect(),
            host,
            session_timeout: Duration::from_secs(600),
            session_window: 16,
            sessions_max: 1 << 16,
            requests_max: 1 << 16,
            request_bytes_max: 64 << 20,
            event_bytes: 16 << 20,
            check_interval: Some(Duration::from_secs(1)),
            danger_found_with_majority: false,
        }
    }

    /// Bootstraps a new group with all members in [`addresses`](Self::addresses) as its voters.
    #[must_use]
    pub fn bootstrap(&self) -> Start {
        Start::Bootstrap(self.addresses.keys().copied().collect())
    }

    pub(crate) fn validate(&self) -> Result<(), StartError> {
        let rules = [
            (
                self.host.cluster.0 as u16 == CLUSTER_MARK,
                "host.cluster must come from Settings::new; change fields of `host`, do not replace it",
            ),
            (
                self.host.timing.election <= Duration::from_secs(3600),
                "host.timing.election must not exceed an hour",
            ),
            (self.addresses.contains_key(&self.id), "addresses must include this member's"),
            (
                self.session_timeout / 2 >= self.host.request_timeout,
                "session_timeout must be at least twice host.request_timeout",
            ),
            (self.session_window > 0, "session_window must not be zero"),
            (self.sessions_max > 0, "sessions_max must not be zero"),
            (self.requests_max > 0, "requests_max must not be zero"),
        ];
        rules.iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, rule)| Err(StartError::Config(rule)))
    }
}
