//! Raft settings for the node's replicas.

use std::time::Duration;

use kotoba_base::limits::SNAPSHOT_CHUNK_BYTES;
use kotoba_consensus::raft::{
    BootEpoch, GroupId, LeaseKind, LeaseSettings, Limits, PeerId, Promise, ReplicaId, Settings, Timing,
};
use kotoba_placement::PeerIdExt as _;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::RaftTuning,
};
use kotoba_runtime::random;

#[derive(Clone, Debug)]
pub(crate) struct ReplicaSettings {
    peer: PeerId,
    boot: BootEpoch,
    seed: u64,
    timing: Timing,
}

impl ReplicaSettings {
    pub(crate) fn new(tuning: &RaftTuning, peer: PeerId, boot: BootEpoch) -> Result<Self, ClusterError> {
        let mut seed = [0; 8];
        random::fill(&mut seed).map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))?;
        let timing = Timing {
            heartbeat: tuning.heartbeat_interval,
            election: tuning.election_timeout,
            hibernation: Some(tuning.hibernation).filter(|silence| !silence.is_zero()),
            lease: lease_terms(tuning),
            election_delay: tuning.election_delay,
            ..Timing::default()
        };
        Ok(Self { peer, boot, seed: u64::from_le_bytes(seed), timing })
    }

    /// The election timeout.
    pub(crate) fn election(&self) -> Duration {
        self.timing.election
    }

    /// The configured election delay.
    pub(crate) fn election_delay(&self) -> Duration {
        self.timing.election_delay
    }

    /// Whether this node leads only if no other node can.
    pub(crate) fn has_election_delay(&self) -> bool {
        !self.timing.election_delay.is_zero()
    }

    /// The settings of one replica. Each group has its own random seed.
    pub(crate) fn settings(&self, group: GroupId, id: ReplicaId) -> Settings {
        Settings {
            id,
            boot: self.boot,
            seed: self.seed ^ (u64::from(group.0) << 32),
            timing: self.timing,
            limits: Limits { snapshot_chunk_bytes: bound!(SNAPSHOT_CHUNK_BYTES, 4096), ..Limits::default() },
            witness: self.peer.is_witness_of(group),
        }
    }
}

/// The parameters of lease reads, or `None` if they are disabled.
fn lease_terms(tuning: &RaftTuning) -> Option<LeaseSettings> {
    let millis = u32::try_from(tuning.lease_promise.as_millis()).ok()?;
    let promise = Promise::from_millis(millis)?;
    Some(LeaseSettings { promise, drift_ppm: tuning.clock_drift_ppm, kind: LeaseKind::Promises })
}
