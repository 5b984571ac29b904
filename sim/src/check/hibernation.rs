//! Checks that a group hibernates only when its followers are caught up, and that they soon notice a dead leader.

use std::time::Duration;

use kotoba_db_cluster::{
    multiraft::{Node, NodeInput},
    raft::{GroupId, Message, Now, Replica, RoleKind},
};

use super::{Check, Verdict, Violation};
use crate::history::{TrueTime, nanos};

/// Checks a `leader` that announces hibernation to a follower. `is_gone` tells whether it may consider that follower dead.
///
/// # Errors
/// If the follower still waits for entries. Only a dead voter is exempt, since it wakes the group by campaigning when it returns.
pub fn begun(group: GroupId, leader: &Replica, message: &Message, is_gone: impl FnOnce() -> bool) -> Verdict {
    let (members, to, last) = (leader.configuration(), message.to, leader.last().index);
    let held = super::lost_acknowledgements::counted(leader, to);
    let wakes_it = members.is_voter(to) && !members.is_witness(to);
    if held.is_none_or(|held| held == last) || wakes_it && is_gone() {
        return Ok(());
    }
    let message = format!("{group}: {} hibernates while {to} has {held:?} of {last}", leader.id());
    Err(Violation::new(Check::Hibernation, message))
}

/// Whether a replica is a hibernating follower without leases.
#[must_use]
pub fn relies(replica: &Replica) -> bool {
    replica.is_at_rest() && replica.role().role == RoleKind::Follower && replica.timing().lease.is_none()
}

/// Checks a `replica` that has hibernated for `length` under a leader that no longer leads.
///
/// # Errors
/// If it should have noticed by now.
pub fn orphaned(group: GroupId, replica: &Replica, length: TrueTime) -> Verdict {
    let timing = replica.timing();
    // Detection takes one timeout. Then voters campaign in turn, those with a low priority last. Clocks may be slow.
    let longest = 4 * timing.election + 4 * timing.heartbeat + timing.election_delay.min(timing.election);
    if length <= nanos(longest) * 5 / 4 {
        return Ok(());
    }
    let (id, leader, length) = (replica.id(), replica.role().leader, Duration::from_nanos(length));
    let message = format!("{group}: {id} hibernates under {leader:?}, which has led nobody for {length:?}");
    Err(Violation::new(Check::Hibernation, message))
}

/// Whether a node's replica hibernates under a leader whose node is in the routing table.
pub(crate) fn is_watched(group: GroupId, node: &Node) -> bool {
    let leader =
        node.replica(group).filter(|replica| relies(replica)).and_then(|replica| replica.role().leader);
    leader.is_some_and(|leader| node.peer_of(group, leader).is_some())
}

/// Checks a replica whose leader's node has left the routing table. It ticks a copy of the node, since other traffic usually wakes the real
/// one.
///
/// # Errors
/// If the replica would sleep until the hibernation ends.
pub(crate) fn unwatched(group: GroupId, mut copy: Node, now: Now) -> Verdict {
    copy.handle(now, NodeInput::Tick);
    let Some(replica) = copy.replica(group).filter(|replica| relies(replica)) else { return Ok(()) };
    let timing = replica.timing();
    if replica.deadline().is_some_and(|at| at <= now.monotonic + timing.election + timing.election_delay) {
        return Ok(());
    }
    let message = format!("{group}: {} hibernates under a leader that nobody would miss", replica.id());
    Err(Violation::new(Check::Hibernation, message))
}
