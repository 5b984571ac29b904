//! Attaching entries and snapshot chunks to outgoing messages.
//!
//! A follower rejects entries and chunks that arrive out of order. So while one payload is read from disk, later messages
//! with a payload for the same peer wait behind it.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};

use kotoba_base::limits::INFLIGHT_MESSAGES_MAX;
use kotoba_consensus::{
    multiraft::GroupMessage,
    raft::{Body, GroupId, Index, Input, PeerId},
};
use kotoba_storage::wal::{Entry, GatherError, Payload};

use super::{Directive, ReadPurpose, ReplicaSet};

/// The most messages queued behind a hanging read. Further ones are dropped, and the core resends them.
const OUTBOX_MESSAGES_MAX: usize = 2 * INFLIGHT_MESSAGES_MAX;

impl ReplicaSet {
    pub(super) fn send(&mut self, peer: PeerId, message: GroupMessage) {
        if payload_index(&message).is_none() {
            return self.directives.push_back(Directive::Send(peer, message, Payload::None));
        }
        let id = message.group;
        let Some(replica) = self.running.get_mut(&id) else { return };
        if let Some(outbox) = replica.outboxes.get_mut(&peer) {
            if outbox.len() < OUTBOX_MESSAGES_MAX {
                outbox.push_back(message);
            }
            return;
        }
        let read = match &message.message.body {
            Body::Append(append) => match self.log.gather(id, append.entries.first, &append.entries.runs) {
                Ok(entries) => return self.dispatch(peer, message, Some(payload_of(entries))),
                Err(GatherError::Gone | GatherError::Damaged) => return self.dispatch(peer, message, None),
                Err(GatherError::OnDisk(plan)) => {
                    Directive::ReadEntries(Box::new(plan), ReadPurpose::Send(peer))
                }
            },
            Body::SnapshotChunk(chunk) => Directive::ReadChunk(id, peer, message.message.to, chunk.clone()),
            _ => unreachable!("no other message has a payload"),
        };
        self.directives.push_back(read);
        replica.outboxes.insert(peer, VecDeque::from([message]));
    }

    /// Handles the payload that was read for the first queued message to a peer; `None` if the read failed.
    pub fn payload_read(&mut self, id: GroupId, peer: PeerId, payload: Option<Payload>) {
        let Some(replica) = self.running.get_mut(&id) else { return };
        let mut outbox = replica.outboxes.remove(&peer).expect("a read was planned");
        let first = outbox.pop_front().expect("an outbox is never empty");
        self.dispatch(peer, first, payload);
        outbox.into_iter().for_each(|message| self.send(peer, message));
    }

    /// Sends a message, or tells the core that its payload is gone.
    fn dispatch(&mut self, peer: PeerId, message: GroupMessage, payload: Option<Payload>) {
        self.directives.push_back(match payload {
            Some(payload) => Directive::Send(peer, message, payload),
            None if mutant!(MissingPayloadNotReported) => return,
            None => {
                let index = payload_index(&message).expect("it has a payload");
                Directive::Input(message.group, Input::GatherFailed { to: message.message.to, index })
            }
        });
    }
}

/// The index of a message's first entry or of its snapshot; `None` if it has no payload.
fn payload_index(message: &GroupMessage) -> Option<Index> {
    match &message.message.body {
        Body::Append(append) if !append.entries.is_empty() => Some(append.entries.first),
        Body::SnapshotChunk(chunk) => Some(chunk.snapshot.meta.position.index),
        _ => None,
    }
}

pub(super) fn payload_of(entries: Vec<Entry>) -> Payload {
    Payload::Entries(entries.into_iter().map(|entry| (entry.kind, entry.payload)).collect())
}
