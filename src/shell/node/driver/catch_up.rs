//! Lets a follower catch up after a snapshot. Its leader keeps the entries that follow the snapshot, or the follower would need the next
//! one at once. When the log runs out of room for them, the leader slows the group's writes down.

use std::{collections::BTreeSet, time::Duration};

use kotoba_consensus::raft::{GroupId, Index, ReplicaId};
use kotoba_placement::GroupIdExt as _;

use super::Driver;

/// In each housekeeping round, throttled writes may use 1/ROUNDS of the log's scarce space.
const ROUNDS: u64 = 60;
/// A follower that is silent for this long is no longer waited for.
const SILENCE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct CatchUps {
    followers: BTreeSet<(GroupId, ReplicaId)>,
    /// The groups of the followers whose nodes are healthy.
    throttled: BTreeSet<GroupId>,
    /// The bytes that these groups may still propose, or their debt. `None`: unlimited.
    allowance: Option<i64>,
}

impl CatchUps {
    pub(super) const fn is_throttling(&self) -> bool {
        self.allowance.is_some()
    }

    /// Whether a proposal may be made in this round.
    pub(super) fn admits(&mut self, group: GroupId, bytes: u64) -> bool {
        let Some(left) = self.allowance.filter(|_| self.throttled.contains(&group)) else {
            return true;
        };
        if left > 0 {
            self.allowance = Some(left.saturating_sub_unsigned(bytes));
        }
        left > 0
    }
}

impl<V: Send + 'static> Driver<V> {
    /// Whether a compaction up to `durable` must spare a follower's entries. It also ends the catch-ups that have passed
    /// `durable`. Ending one earlier would let compaction purge entries that the follower still needs.
    pub(super) fn is_catching_up(&mut self, group: GroupId, durable: Index) -> bool {
        let (Some(leader), followers) = (self.replicas.node().replica(group), &mut self.catch_ups.followers)
        else {
            return false;
        };
        for (id, _) in
            leader.followers().filter(|(id, matched)| *matched >= durable && leader.has_caught_up(*id))
        {
            followers.remove(&(group, id));
        }
        leader.followers().any(|(id, _)| followers.contains(&(group, id)))
    }

    /// Writes do not wait for a sick follower. Another follower may send the snapshot, so only the match index reveals a catch-up.
    pub(super) fn pace_catch_ups(&mut self, groups: &[GroupId]) {
        let before = std::mem::take(&mut self.catch_ups.followers);
        self.catch_ups.throttled.clear();
        for &group in groups {
            let Some((leader, placed)) = self.replicas.node().replica(group).zip(self.meta.map.group(group))
            else {
                continue;
            };
            for (id, matched) in leader.followers() {
                let needs_snapshot = || !leader.has_caught_up(id) && matched < leader.status().start.index;
                let Some(place) = placed.places().find(|place| place.replica == id) else { continue };
                if (before.contains(&(group, id)) || needs_snapshot() && self.peers.is_connected(place.peer))
                    && leader.time_since_response(self.now, id).is_some_and(|silence| silence < SILENCE_MAX)
                {
                    self.catch_ups.followers.insert((group, id));
                    if !group.is_control()
                        && self.peers.is_connected(place.peer)
                        && self.shared.health.borrow().is_fit(place.peer)
                    {
                        self.catch_ups.throttled.insert(group);
                    }
                }
            }
        }
        let (scarce, debt) = (
            self.scarce_log_bytes().filter(|_| !self.catch_ups.throttled.is_empty()),
            self.catch_ups.allowance.unwrap_or(0).min(0),
        );
        let allowance = scarce.map(|bytes| debt.saturating_add_unsigned(bytes.div_ceil(ROUNDS)));
        if std::mem::replace(&mut self.catch_ups.allowance, allowance).is_none() && allowance.is_some() {
            tracing::warn!(
                "writes are slowed down until a follower has caught up; next: raise the log's disk budget if that is common"
            );
        }
    }
}
