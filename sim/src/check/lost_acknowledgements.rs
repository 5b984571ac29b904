//! Checks that a follower keeps what it acknowledged, unless its disk lost data. The leader then lowers its match index, and must not raise
//! it again on a stale acknowledgement (Leader Completeness, Raft paper, section 5.4).

use std::collections::BTreeMap;

use kotoba_db_cluster::raft::{
    AppendOutcome, AppendReply, Body, GroupId, Index, Input, Message, Now, Replica, ReplicaId, Round, Term,
};

use super::{Check, Verdict, Violation};
use crate::history::TrueTime;

/// A leader's match index for a follower. `None` if it does not lead that follower.
#[must_use]
pub fn counted(leader: &Replica, follower: ReplicaId) -> Option<Index> {
    leader.followers().find(|(id, _)| *id == follower).map(|(_, index)| index)
}

/// Redelivers the old acknowledgement to a copy of a leader that has just lowered a follower's match index.
///
/// # Errors
/// If the leader counts it again.
pub(crate) fn repeated(
    group: GroupId,
    mut copy: Replica,
    (from, lost): (ReplicaId, Index),
    now: Now,
) -> Verdict {
    let (to, term, before) = (copy.id(), copy.role().term, counted(&copy, from));
    let body = Body::AppendReply(AppendReply { outcome: AppendOutcome::Accepted(lost), round: Round(0) });
    copy.handle(now, Input::Message { message: Message { from, to, term, body }, payload: None });
    if counted(&copy, from) == before {
        return Ok(());
    }
    Err(Violation::new(
        Check::LostAcknowledgements,
        format!("{group}: {to} would count {lost} again, which {from} has lost"),
    ))
}

/// When leaders noticed that a follower had lost something.
#[derive(Clone, Debug, Default)]
pub struct Losses(BTreeMap<(GroupId, ReplicaId, Term, ReplicaId), TrueTime>);

impl Losses {
    /// Checks a leader that handled, at `now`, a reply that `follower` sent at `sent`. `counted` is the previous match index, and `forgot`
    /// tells whether the follower's disk ever lost data.
    ///
    /// # Errors
    /// If the match index fell without a loss, or rose again on a stale reply.
    pub fn heard(
        &mut self,
        group: GroupId,
        (leader, follower): (&Replica, ReplicaId),
        counted_before: Index,
        (sent, now): (TrueTime, TrueTime),
        forgot: bool,
    ) -> Verdict {
        let Some(counts) = counted(leader, follower) else { return Ok(()) };
        let key = (group, leader.id(), leader.role().term, follower);
        let what = if counts < counted_before {
            self.0.insert(key, now);
            if forgot {
                return Ok(());
            }
            format!("lost what is behind {counts}, and has it")
        } else if counts > counted_before && self.0.get(&key).is_some_and(|noticed| sent < *noticed) {
            format!("has everything up to {counts} by what it said before it had lost some of that")
        } else {
            return Ok(());
        };
        let message = format!("{group}: {} believes that {follower} {what}", leader.id());
        Err(Violation::new(Check::LostAcknowledgements, message))
    }
}
