//! Checks leadership transfer (Raft thesis, section 3.10): the leader accepts no proposals meanwhile, and the target campaigns only with
//! exactly the leader's log. Otherwise the target may never catch up, or may disrupt a leader that has carried on.

use kotoba_db_cluster::raft::{Body, GroupId, Message, Replica, RoleKind, TimeoutNow};

use super::{Check, Verdict, Violation};

/// Checks a leader that appended a client's proposal.
///
/// # Errors
/// If it is transferring leadership.
pub fn proposed(group: GroupId, leader: &Replica) -> Verdict {
    leader.leadership_transfer_target().map_or(Ok(()), |to| {
        let message = format!("{group}: {} takes proposals while {to} is to take over", leader.id());
        Err(Violation::new(Check::Transfer, message))
    })
}

/// Checks a message that `leader` sends.
///
/// # Errors
/// If it sends `TimeoutNow` to a target that lags, or while entries are uncommitted.
pub fn offered(group: GroupId, leader: &Replica, message: &Message) -> Verdict {
    let Body::TimeoutNow(TimeoutNow { last }) = &message.body else { return Ok(()) };
    let held = super::lost_acknowledgements::counted(leader, message.to);
    if held == Some(last.index) && leader.commit() == last.index {
        return Ok(());
    }
    let message = format!(
        "{group}: {} wants {} to take over, which has {held:?} of {last}; committed is {}",
        leader.id(),
        message.to,
        leader.commit()
    );
    Err(Violation::new(Check::Transfer, message))
}

/// Checks a replica that was told that its disk is full.
///
/// # Errors
/// If it keeps leading as before, although proposals cannot become durable.
pub fn has_no_room(group: GroupId, replica: &Replica) -> Verdict {
    if replica.role().role != RoleKind::Leader || replica.leadership_transfer_target().is_some() {
        return Ok(());
    }
    Err(Violation::new(
        Check::Transfer,
        format!("{group}: {} leads on without room on its disk", replica.id()),
    ))
}

/// Checks a replica that handled a `TimeoutNow` of its own term or a later one.
///
/// # Errors
/// If it campaigns with a log other than the leader's.
pub fn told(group: GroupId, replica: &Replica, TimeoutNow { last }: TimeoutNow) -> Verdict {
    let held = replica.last();
    if replica.role().role != RoleKind::Candidate || held == last {
        return Ok(());
    }
    let message = format!(
        "{group}: {} takes over with a log that ends at {held}, the leader's at {last}",
        replica.id()
    );
    Err(Violation::new(Check::Transfer, message))
}
