//! Checks that no vote, acknowledgement or term is sent before it is durable, by comparing each message with its sender's disk.

use std::{iter::from_fn, time::Duration};

use kotoba_db_cluster::{
    raft::{
        AppendOutcome, AppendReply, Body, GroupId, HardState, Heartbeat, HeartbeatReply, Index, Input,
        Message, Now, Output, Replica, ReplicaId, Round, SnapshotMeta, VoteKind,
    },
    storage::wal::EntryIndex,
};

use super::{Check, Verdict, Violation};

/// Checks a message from a replica whose log begins after `start`, and whose disk holds `entries`.
///
/// # Errors
/// If it acknowledges an entry whose payload its disk has lost.
pub fn acknowledged(group: GroupId, message: &Message, start: Index, entries: &EntryIndex) -> Verdict {
    let Body::AppendReply(AppendReply { outcome: AppendOutcome::Accepted(accepted), .. }) = message.body
    else {
        return Ok(());
    };
    // Only recent entries are corrupted.
    let first = start.max(Index(accepted.0.saturating_sub(LOOKED_AT)));
    match (first.0 + 1..=accepted.0).map(Index).find(|index| entries.is_damaged(*index)) {
        Some(lost) => {
            let message = format!("{group}: {} promises {accepted}, and has lost {lost}", message.from);
            Err(Violation::new(Check::Promise, message))
        }
        None => Ok(()),
    }
}

/// Checks a message from a replica with a damaged log.
///
/// # Errors
/// If the message depends on state that it may have lost: its vote, its lease promise, or the leader.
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

/// Checks a replica that starts with a damaged log. Few of those live to receive a heartbeat, so a copy is sent one.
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

/// The maximum number of entries checked for each acknowledgement.
const LOOKED_AT: u64 = 64;

/// Checks a message against its sender's durable state of the group.
///
/// # Errors
/// If a crash could undo what the message says.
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
