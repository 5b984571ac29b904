//! Lets a follower catch up after a snapshot. Its leader keeps the entries that follow the snapshot, or the follower would need the next
//! one at once. When the log runs out of room for them, the leader slows the group's writes down.

use std::collections::BTreeSet;

use kotoba_consensus::raft::{GroupId, ReplicaId};

use super::Driver;

/// In a round of housekeeping, throttled writes take this part of the log's scarce room.
const ROUNDS: u64 = 60;

#[derive(Debug, Default)]
pub(super) struct CatchUps {
    followers: BTreeSet<(GroupId, ReplicaId)>,
    /// The bytes that their groups may still propose, or their debt. `None`: any.
    allowance: Option<i64>,
}

impl CatchUps {
    pub(super) fn contains(&self, group: GroupId) -> bool {
        self.followers.range((group, ReplicaId(0))..=(group, ReplicaId(u64::MAX))).next().is_some()
    }

    /// Whether a proposal may be made in this round.
    pub(super) fn admits(&mut self, group: GroupId, bytes: u64) -> bool {
        let Some(left) = self.allowance.filter(|_| !group.is_control() && self.contains(group)) else {
            return true;
        };
        if left > 0 {
            self.allowance = Some(left.saturating_sub_unsigned(bytes));
        }
        left > 0
    }
}

impl<V: Send + 'static> Driver<V> {
    /// A sick follower is not waited for. Another follower may send the snapshot, so only the match index tells of it.
    pub(super) fn pace_catch_ups(&mut self, groups: &[GroupId]) {
        let before = std::mem::take(&mut self.catch_ups.followers);
        for &group in groups {
            let Some((leader, placed)) = self.replicas.node().replica(group).zip(self.meta.map.group(group))
            else {
                continue;
            };
            for (id, matched) in leader.followers().filter(|(id, _)| !leader.has_caught_up(*id)) {
                let is_fit = |peer| self.peers.is_connected(peer) && self.shared.health.borrow().is_fit(peer);
                if placed.places().any(|place| place.replica == id && is_fit(place.peer))
                    && (before.contains(&(group, id)) || matched < leader.status().start.index)
                {
                    self.catch_ups.followers.insert((group, id));
                }
            }
        }
        let (scarce, debt) = (
            self.scarce_log_bytes().filter(|_| !self.catch_ups.followers.is_empty()),
            self.catch_ups.allowance.unwrap_or(0).min(0),
        );
        let allowance = scarce.map(|bytes| debt.saturating_add_unsigned(bytes.div_ceil(ROUNDS)));
        if std::mem::replace(&mut self.catch_ups.allowance, allowance).is_none() && allowance.is_some() {
            kotoba_runtime::warn!(
                "writes are slowed down until a follower has caught up; next: raise the log's disk budget if that is common"
            );
        }
    }
}
