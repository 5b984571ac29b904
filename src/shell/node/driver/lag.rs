//! The replication lag of the groups that this node leads.

use std::{collections::BTreeMap, time::Duration};

use kotoba_consensus::raft::{GroupId, Index, Instant, Replica, RoleKind, Status};
use kotoba_host::lag::CommitHistory;
use kotoba_placement::{GroupDescriptor, MetaState, PeerIdExt as _};

/// The commit history of each group that is led here and has a replica behind.
#[derive(Debug, Default)]
pub(super) struct LagTracker(BTreeMap<GroupId, CommitHistory>);

impl LagTracker {
    /// Samples one group, continuing its history in the `previous` round.
    pub(super) fn sample(
        &mut self,
        previous: &mut Self,
        now: Instant,
        group: GroupId,
        progress: Option<Progress>,
    ) {
        if let Some(progress) = progress.filter(|progress| progress.slowest < progress.commit) {
            let mut history = previous.0.remove(&group).unwrap_or_default();
            history.record(now, progress.commit, progress.slowest);
            self.0.insert(group, history);
        }
    }

    pub(super) fn lag(&self, now: Instant, group: GroupId, progress: Option<Progress>) -> Duration {
        let known = self.0.get(&group).zip(progress);
        known.map_or(Duration::ZERO, |(history, progress)| history.lag(now, progress.slowest))
    }
}

/// A group's replication progress on its leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    commit: Index,
    /// The last entry that all replicas have on disk, except witnesses and those being added or removed.
    slowest: Index,
}

impl Progress {
    /// `None` unless the replica leads.
    pub(super) fn of(meta: &MetaState, group: GroupId, replica: &Replica, status: &Status) -> Option<Self> {
        let GroupDescriptor { replicas, learners, changing, .. } =
            meta.map.group(group).filter(|_| status.role.role == RoleKind::Leader)?;
        let counts = |id| {
            let mut places = replicas.iter().chain(learners);
            !changing.contains(&id)
                && places.any(|place| place.replica == id && !place.peer.is_witness_of(group))
        };
        let behind = replica.followers().filter(|&(id, matched)| matched < status.commit && counts(id));
        let slowest = behind.map(|(_, matched)| matched).fold(status.durable, Index::min);
        Some(Self { commit: status.commit, slowest })
    }
}
