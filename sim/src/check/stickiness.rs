//! Checks leader stickiness: a removed or partitioned replica's vote requests must not disrupt a healthy group (Raft thesis, sections 4.2.3
//! and 9.6). Only the leader's own transfer target may depose it.

use kotoba_db_cluster::raft::{Body, CampaignReason, GroupId, Message, Replica, RoleKind, Term};

use super::{Check, Verdict, Violation};

/// The term that `replica` leads, if `message` must not depose it.
#[must_use]
pub fn led(replica: &Replica, message: &Message) -> Option<Term> {
    let report = replica.role();
    let asks = matches!(&message.body, Body::RequestVote(ask) if ask.reason == CampaignReason::LeaderLost);
    (asks && report.role == RoleKind::Leader).then_some(report.term)
}

/// Checks the replica after it handled the message.
///
/// # Errors
/// If it no longer leads that term.
pub fn asked(group: GroupId, replica: &Replica, led: Term) -> Verdict {
    let report = replica.role();
    if (report.role, report.term) == (RoleKind::Leader, led) {
        return Ok(());
    }
    let message = format!("{group}: {} led {led} and steps down for a candidate", replica.id());
    Err(Violation::new(Check::Stickiness, message))
}
