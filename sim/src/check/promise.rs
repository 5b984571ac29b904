//! No message leaves before the write it rests on: a vote, an acknowledgement, a term that others
//! may count on. What the sender's disk holds is compared with what its message says.

use std::{iter::from_fn, time::Duration};

use kotoba_db_cluster::{
    raft::{
        AppendOutcome, AppendReply, Body, GroupId, HardState, Heartbeat, HeartbeatReply, Index, Input,
        Message, Now, Output, Replica, ReplicaId, Round, SnapshotMeta, VoteKind,
    },
    storage::wal::EntryIndex,
};

use super::{Check, Verdict, Violation};

/// A replica that begins its log behind `start` sends a message while its disk holds these entries.
///
/// # Errors
/// Where it acknowledges one whose bytes its disk has lost.
pub fn acknowledged(group: GroupId, message: &Message, start: Index, entries: &EntryIndex) -> Verdict {
    let Body::AppendReply(AppendReply { outcome: AppendOutcome::Accepted(accepted), .. }) = message.body
    else {
        return Ok(());
    };
    // What is lost is among the last ones.
    let first = start.max(Index(accepted.0.saturating_sub(LOOKED_AT)));
    match (first.0 + 1..=accepted.0).map(Index).find(|index| entries.is_damaged(*index)) {
        Some(lost) => {
            let message = format!("{group}: {} promises {accepted}, and has lost {lost}", message.from);
            Err(Violation::new(Check::Promise, message))
        }
        None => Ok(()),
    }
}

/// A replica of which the log is damaged sends a message.
///
/// # Errors
/// Where others rely on what it may have forgotten: whom it voted for, whom it promised something, who leads.
pub fn damaged(group: GroupId, message: &Message) -> Verdict {
    let what = match &message.body {
        Body::RequestVote(_) => "asks for votes",
        Body::RequestVoteReply(reply) if reply.granted => "votes",
        Body::HeartbeatReply(reply) if reply.promised => "promises to help elect nobody",
        Body::HeartbeatReply(HeartbeatReply { round, .. }) | Body::AppendReply(AppendReply { round, .. })
            if *round > Round(0) =>
        {
            "confirms who leads"
        }
        _ => return Ok(()),
    };
    let message = format!("{group}: {} {what}, and its log is damaged", message.from);
    Err(Violation::new(Check::Promise, message))
}

/// A replica begins with a damaged log. Few such live to hear a heartbeat, so a copy of it is sent one.
///
/// # Errors
/// Like [`damaged`].
pub(crate) fn begins_damaged(group: GroupId, mut copy: Replica, now: Now) -> Verdict {
    let heartbeat = Heartbeat {
        commit: Index::ZERO,
        round: Round(1),
        sent: Index::ZERO,
        silence: Duration::ZERO,
        promise: None,
    };
    let (to, term) = (copy.id(), copy.role().term);
    let message = Message { from: ReplicaId(to.0 + 1), to, term, body: Body::Heartbeat(heartbeat) };
    copy.handle(now, Input::Message { message, payload: None });
    from_fn(|| copy.poll_output()).try_for_each(|output| match output {
        Output::Send(answer) => damaged(group, &answer),
        _ => Ok(()),
    })
}

/// Entries looked at for each acknowledgement, at most.
const LOOKED_AT: u64 = 64;

/// A replica sends a message while its disk holds this of the group.
///
/// # Errors
/// Where a crash could take back what the message says.
pub fn sent(
    group: GroupId,
    message: &Message,
    (hard_state, start, entries): (HardState, &SnapshotMeta, &EntryIndex),
) -> Verdict {
    let broken = match &message.body {
        Body::RequestVoteReply(reply) if reply.ballot == VoteKind::Vote && reply.granted => {
            let durable = hard_state.term == message.term && hard_state.vote == Some(message.to);
            (!durable).then(|| format!("its vote for {} in {}", message.to, message.term))
        }
        Body::RequestVote(ask) if ask.ballot == VoteKind::Vote => {
            let durable = hard_state.term == message.term && hard_state.vote == Some(message.from);
            (!durable).then(|| format!("its vote for itself in {}", message.term))
        }
        Body::AppendReply(reply) => match reply.outcome {
            _ if hard_state.term < message.term => Some(format!("{}", message.term)),
            AppendOutcome::Accepted(index) => {
                let held = index <= start.position.index || index <= entries.last().index;
                (!held).then(|| format!("entry {index}"))
            }
            AppendOutcome::Rejected { .. } => None,
        },
        Body::HeartbeatReply(_) | Body::SnapshotReply(_) | Body::Delegate(_)
            if hard_state.term < message.term =>
        {
            Some(format!("{}", message.term))
        }
        Body::HeartbeatReply(reply) if reply.promised => {
            let durable = hard_state.term == message.term && hard_state.promise.is_some();
            (!durable).then(|| "to help elect nobody".to_owned())
        }
        Body::RequestVoteReply(_)
        | Body::RequestVote(_)
        | Body::Append(_)
        | Body::Heartbeat(_)
        | Body::HeartbeatReply(_)
        | Body::SnapshotChunk(_)
        | Body::LogStart(_)
        | Body::SnapshotReply(_)
        | Body::Delegate(_)
        | Body::ReadIndex(_)
        | Body::ReadIndexReply(_)
        | Body::TimeoutNow(_) => None,
    };
    broken.map_or(Ok(()), |what| {
        let message = format!("{group}: {} promises {what}, which its disk may forget", message.from);
        Err(Violation::new(Check::Promise, message))
    })
}
