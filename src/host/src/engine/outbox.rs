//! Attaching entries and snapshot chunks to outgoing messages.
//!
//! A follower rejects entries and chunks that arrive out of order. So while one payload is read from disk, later messages
//! with a payload for the same peer wait behind it.

use alloc::{boxed::Box, collections::VecDeque, format, vec::Vec};

use bytes::Bytes;
use kotoba_base::limits::INFLIGHT_MESSAGES_MAX;
use kotoba_consensus::{
    multiraft::GroupMessage,
    raft::{Body, Delegate, GroupId, Index, Input, Message, Now, PeerId, ReplicaId},
};
use kotoba_storage::wal::{DiskError, Entry, GatherError, Payload, ReadError};

use super::{Content, Engine, LogJob, ReadPurpose, SnapshotFile, SnapshotJob, known};
use crate::StateMachine;

/// Further messages are dropped while a read hangs; the core sends them again.
const OUTBOX_MESSAGES_MAX: usize = 2 * INFLIGHT_MESSAGES_MAX;

impl<M: StateMachine, T> Engine<M, T> {
    pub(super) fn send(&mut self, now: Now, peer: PeerId, message: Box<GroupMessage>) {
        if let Some((receiver, bytes)) = snapshot_transfer(&message.message) {
            known(&mut self.groups, message.group).snapshots.receivers.insert(receiver, bytes);
        }
        if payload_index(&message).is_none() {
            return self.effects.send(peer, Content::Message(message, Payload::None));
        }
        let id = message.group;
        let group = known(&mut self.groups, id);
        if let Some(outbox) = group.outboxes.get_mut(&peer) {
            if outbox.len() < OUTBOX_MESSAGES_MAX {
                outbox.push_back(message);
            }
            return;
        }
        match &message.message.body {
            Body::Append(append) => match self.log.gather(id, append.entries.first, &append.entries.runs) {
                Ok(entries) => return self.dispatch(peer, message, Some(payload_of(entries))),
                Err(GatherError::Gone | GatherError::Damaged) => return self.dispatch(peer, message, None),
                Err(GatherError::OnDisk(plan)) => {
                    self.effects.log_task(LogJob::Read(Box::new(plan), ReadPurpose::Send(peer)));
                }
            },
            Body::SnapshotChunk(chunk) => match group.snapshots.serve(now, &chunk.snapshot) {
                Some(file) => {
                    self.effects
                        .snapshot_task(id, SnapshotJob::ReadChunk(file, chunk.offset..chunk.end(), peer));
                }
                None => return self.dispatch(peer, message, None),
            },
            _ => unreachable!("no other message has a payload"),
        }
        group.outboxes.insert(peer, VecDeque::from([message]));
    }

    pub(super) fn entries_read(
        &mut self,
        now: Now,
        id: GroupId,
        peer: PeerId,
        entries: Result<Vec<Entry>, ReadError>,
    ) {
        if let Err(error @ (ReadError::Damaged { .. } | ReadError::Disk(_))) = &entries {
            // Once the entry is compacted away, the follower gets a snapshot instead.
            self.effects.warn(id, format!("{error}; compacting the log"));
            self.compact_all(id);
        }
        self.resume_sending(now, (id, peer), entries.ok().map(payload_of));
    }

    pub(super) fn chunk_read(
        &mut self,
        now: Now,
        (id, peer): (GroupId, PeerId),
        file: SnapshotFile,
        chunk: Result<Bytes, DiskError>,
    ) {
        if let Err(error) = &chunk {
            self.snapshot_unreadable(id, file, error);
        }
        self.resume_sending(now, (id, peer), chunk.ok().map(Payload::Chunk));
    }

    fn resume_sending(&mut self, now: Now, (id, peer): (GroupId, PeerId), payload: Option<Payload>) {
        let mut outbox = known(&mut self.groups, id).outboxes.remove(&peer).expect("a read was planned");
        let first = outbox.pop_front().expect("an outbox is never empty");
        self.dispatch(peer, first, payload);
        outbox.into_iter().for_each(|message| self.send(now, peer, message));
    }

    /// Sends a message, or tells the core that its payload is gone.
    fn dispatch(&mut self, peer: PeerId, message: Box<GroupMessage>, payload: Option<Payload>) {
        match payload {
            Some(payload) => self.effects.send(peer, Content::Message(message, payload)),
            None if mutant!(M236) => {}
            None => {
                let index = payload_index(&message).expect("it has a payload");
                self.effects.input(message.group, Input::GatherFailed { to: message.message.to, index });
            }
        }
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

/// The receiver and the size of the snapshot that a message sends, or has a follower send.
fn snapshot_transfer(message: &Message) -> Option<(ReplicaId, u64)> {
    match &message.body {
        Body::SnapshotChunk(chunk) => Some((message.to, chunk.snapshot.bytes)),
        Body::Delegate(delegate) => match &**delegate {
            Delegate::Send { to, chunk } => Some((*to, chunk.snapshot.bytes)),
            Delegate::Prepare { .. } | Delegate::Ready(_) => None,
        },
        _ => None,
    }
}

fn payload_of(entries: Vec<Entry>) -> Payload {
    Payload::Entries(entries.into_iter().map(|entry| (entry.kind, entry.payload)).collect())
}
