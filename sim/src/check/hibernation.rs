//! A group hibernates only when everybody has everything, and nobody relies for long on a leader that is gone.

use std::time::Duration;

use kotoba_db_cluster::{
    multiraft::{Node, NodeInput},
    raft::{GroupId, Message, Now, Replica, RoleKind},
};

use super::{Check, Verdict, Violation};
use crate::history::{TrueTime, nanos};

/// `leader` tells one of its followers that it will be silent; `is_gone` says whether it may take that one for dead.
///
/// # Errors
/// Where the follower lacks entries, and waits for them: a voter that is gone asks for votes when it is back, and so
/// wakes the group; nobody else does.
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

/// Whether a replica relies on a silent leader, and on no promise to it.
#[must_use]
pub fn relies(replica: &Replica) -> bool {
    replica.is_at_rest() && replica.role().role == RoleKind::Follower && replica.timing().lease.is_none()
}

/// `replica` relies on a leader that leads no more, for so long.
///
/// # Errors
/// Where it should have noticed.
pub fn orphaned(group: GroupId, replica: &Replica, length: TrueTime) -> Verdict {
    let timing = replica.timing();
    // Missed within a time-out; then one voter stands after the other, those of a low priority last. Clocks may be slow.
    let longest = 4 * timing.election + 4 * timing.heartbeat + timing.election_delay.min(timing.election);
    if length <= nanos(longest) * 5 / 4 {
        return Ok(());
    }
    let (id, leader, length) = (replica.id(), replica.role().leader, Duration::from_nanos(length));
    let message = format!("{group}: {id} hibernates under {leader:?}, which has led nobody for {length:?}");
    Err(Violation::new(Check::Hibernation, message))
}

/// Whether a node's replica relies on a silent leader whose node is listed.
pub(crate) fn is_watched(group: GroupId, node: &Node) -> bool {
    let leader =
        node.replica(group).filter(|replica| relies(replica)).and_then(|replica| replica.role().leader);
    leader.is_some_and(|leader| node.peer_of(group, leader).is_some())
}

/// That was so, and is not any more. Something else mostly wakes the group in time, so a copy of the node is left alone.
///
/// # Errors
/// Where it would wait out the silence.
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
