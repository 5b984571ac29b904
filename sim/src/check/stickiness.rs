//! A leader stays where it is followed, whoever asks for votes: one that was removed or cut off must not
//! disturb a healthy group (Raft thesis, sections 4.2.3 and 9.6). Only whom the leader itself chose may
//! take its place.

use kotoba_db_cluster::raft::{Body, CampaignReason, GroupId, Message, Replica, RoleKind, Term};

use super::{Check, Verdict, Violation};

/// The term that `replica` leads, where `message` must not end that.
#[must_use]
pub fn led(replica: &Replica, message: &Message) -> Option<Term> {
    let report = replica.role();
    let asks = matches!(&message.body, Body::RequestVote(ask) if ask.reason == CampaignReason::LeaderLost);
    (asks && report.role == RoleKind::Leader).then_some(report.term)
}

/// It has handled the message.
///
/// # Errors
/// Where it leads that term no more.
pub fn asked(group: GroupId, replica: &Replica, led: Term) -> Verdict {
    let report = replica.role();
    if (report.role, report.term) == (RoleKind::Leader, led) {
        return Ok(());
    }
    let message = format!("{group}: {} led {led} and steps down for one who asks for votes", replica.id());
    Err(Violation::new(Check::Stickiness, message))
}
