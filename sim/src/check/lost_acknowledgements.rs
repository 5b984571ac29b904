//! What a follower has acknowledged stays with it, unless its disk forgot it. Then its leader takes it back, and does not
//! count it again because of something that was said before (Leader Completeness, Raft paper, section 5.4).

use std::collections::BTreeMap;

use kotoba_db_cluster::raft::{
    AppendOutcome, AppendReply, Body, GroupId, Index, Input, Message, Now, Replica, ReplicaId, Round, Term,
};

use super::{Check, Verdict, Violation};
use crate::history::TrueTime;

/// Up to where a leader takes a follower's log for durable; nothing where it does not lead it.
#[must_use]
pub fn counted(leader: &Replica, follower: ReplicaId) -> Option<Index> {
    leader.followers().find(|(id, _)| *id == follower).map(|(_, index)| index)
}

/// A leader has just taken back what a follower acknowledged. A copy of it hears that acknowledgement once more.
///
/// # Errors
/// Where it counts.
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
    /// A leader has heard something at `now` that `follower` said at `sent`; up to then it had `counted` so much.
    /// `forgot` says whether that one's disk ever lost anything.
    ///
    /// # Errors
    /// Where it takes back what nobody has lost, or counts again what it took back.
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
