//! Status reports and faults of a node's groups.

use std::{fmt, time::Duration};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index, PeerId, Replica, RoleKind, Term};
use kotoba_placement::{GroupIdExt as _, PartitionId, database::LayoutId};
use kotoba_rpc::error::{ClusterError, ErrorCode};

/// Why a local replica is out of service. It stays so until the node restarts or its directory is replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupFault {
    code: ErrorCode,
    what: String,
}

impl GroupFault {
    /// The suffix of the description of a replica that has lost only its state.
    pub const REFETCHING: &str =
        "; its log is intact, so it keeps voting and fetches the state of another replica";

    pub(crate) fn lost_state(what: &str) -> Self {
        Self::new(ErrorCode::DataDirDamaged, format!("{what}{}", Self::REFETCHING))
    }

    pub fn is_lost_state(&self) -> bool {
        self.what.ends_with(Self::REFETCHING)
    }

    pub fn new(code: ErrorCode, what: impl Into<String>) -> Self {
        Self { code, what: what.into() }
    }

    /// The fault of a replica with damaged log entries, until they are refetched from other members.
    pub(crate) fn of_damaged_entries(replica: &Replica) -> Option<Self> {
        let lacking: Vec<_> = replica.lacking().map(|index| index.0).collect();
        let runs = lacking.chunk_by(|before, next| before + 1 == *next);
        let runs: Vec<_> = runs
            .map(|run| match run {
                [first, .., last] => format!("{first} to {last}"),
                run => run.iter().map(u64::to_string).collect(),
            })
            .collect();
        let what = format!(
            "its log has lost what is in these entries, and asks the other members for it: {} (if none has it, `kotoba-cluster \
             recover` goes on without)",
            runs.join(", ")
        );
        (!lacking.is_empty()).then(|| Self::new(ErrorCode::DataDirDamaged, what))
    }

    /// Whether the replica's data is damaged, so that it must be replaced.
    pub fn is_damage(&self) -> bool {
        self.code == ErrorCode::DataDirDamaged && !self.is_lost_state()
    }

    /// The error for requests that need this replica.
    pub(crate) fn error(&self, group: GroupId) -> ClusterError {
        let what = format!("this node's replica of {} is out of service: {}", name_of(group), self.what);
        ClusterError::new(self.code, what)
    }
}

impl fmt::Display for GroupFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.what)
    }
}

/// A group's name in messages.
pub fn name_of(group: GroupId) -> String {
    match (PartitionId::of_group(group.local()), LayoutId::of(group).0) {
        (None, 0) => "the meta group".to_owned(),
        (None, database) => format!("the control group of database {database}"),
        (Some(PartitionId(partition)), 0) => format!("partition {partition}"),
        (Some(PartitionId(partition)), layout) => format!("partition {partition} of layout {layout}"),
    }
}

/// The status of one local replica.
#[derive(Clone, Debug)]
pub struct GroupStatus {
    pub group: GroupId,
    pub role: RoleKind,
    /// A non-voting replica.
    pub learner: bool,
    pub term: Term,
    pub leader: Option<PeerId>,
    pub last: Index,
    pub commit: Index,
    pub applied: Index,
    /// Elections that this replica has started.
    pub elections: u64,
    /// On a leader: each follower's node, and how many entries it has not acknowledged.
    pub follower_lags: Vec<(PeerId, u64)>,
    /// On a leader: the longest time for which a replica has lacked a committed entry.
    pub replication_lag: Duration,
    /// State digest at `applied`, hex.
    pub digest: String,
    /// Feature level at `applied`.
    pub level: FeatureLevel,
    pub fault: Option<GroupFault>,
}

impl GroupStatus {
    /// The status of a replica that is out of service.
    pub(crate) fn stopped(
        group: GroupId,
        applied: Index,
        digest: String,
        level: FeatureLevel,
        fault: GroupFault,
    ) -> Self {
        Self {
            group,
            role: RoleKind::Faulted,
            learner: false,
            term: Term(0),
            leader: None,
            last: applied,
            commit: applied,
            applied,
            elections: 0,
            follower_lags: Vec::new(),
            replication_lag: Duration::ZERO,
            digest,
            level,
            fault: Some(fault),
        }
    }
}
