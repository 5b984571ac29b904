//! Private decoders, opened to the fuzz targets in `fuzz/`. Hidden, and no part of the library's promise.

use bytes::Bytes;
#[cfg(all(feature = "node", not(madsim)))]
pub use kotoba_cli::fuzzing::{FileEntity, csv_rows, export, import};
use kotoba_consensus::{
    multiraft::GroupMessage,
    raft::{Body, BootEpoch, GroupId, Message, ReplicaId},
};
#[cfg(feature = "node")]
pub use kotoba_coordinator::fuzzing::{
    DecodedMessage, archive, decode_call, decode_fragment_rows, decode_listings, decode_read_response,
    decode_remote_request, decode_terminations, decode_values, encode_values, node, recode_read_requests,
    recode_register, search,
};
use kotoba_db_cluster_proto::v1;
#[cfg(all(feature = "node", not(madsim)))]
pub use kotoba_node::backup::{Backup, FirstNode, MANIFEST, Manifest, Repartitioning};
use kotoba_rpc::wire::consensus::{self as wire, GroupMembers, InboundPayload, WireEntry};
use kotoba_storage::wal::EntryKind;

/// A message of a peer as the core is given it, and the bytes it is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerMessage {
    /// The group.
    pub group: GroupId,
    /// The message.
    pub message: Message,
    /// Kind and payload of each entry.
    pub entries: Vec<(EntryKind, Bytes)>,
    /// A chunk of a snapshot.
    pub chunk: Option<Bytes>,
}

/// What a peer's frame says, checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerFrame {
    /// Everything that the core would be given, heartbeats last.
    pub messages: Vec<PeerMessage>,
    /// The peer's life, where it says that it goes on.
    pub life: BootEpoch,
    /// Voters and learners of groups.
    pub members: Vec<(GroupId, Vec<ReplicaId>, Vec<ReplicaId>)>,
}

/// What an item of a snapshot of this version adds to its digest.
#[must_use]
pub fn snapshot_item_sum(version: u8, key: &[u8], value: &[u8]) -> u128 {
    kotoba_graph::snapshot::item_sum(version, key, value)
}

/// What a frame says, and how much of it was dropped.
#[must_use]
pub fn decode_frame(frame: v1::PeerFrame) -> (PeerFrame, usize) {
    let reports = frame.group_members.iter().map(wire::members_from_wire);
    let (reports, refused): (Vec<_>, Vec<_>) = reports.partition(Result::is_ok);
    let reports = reports.into_iter().flatten();
    let members = reports.map(|report| (report.group, report.voters, report.learners)).collect();
    let (inbound, errors) =
        wire::frame_from_wire(frame.life, frame.messages, &frame.heartbeats, &frame.heartbeat_replies);
    let messages = inbound.messages.into_iter().map(|inbound| {
        let GroupMessage { group, message } = inbound.message;
        let (entries, chunk) = match inbound.payload {
            InboundPayload::None => (Vec::new(), None),
            InboundPayload::Entries(entries) => (entries, None),
            InboundPayload::Chunk(bytes) => (Vec::new(), Some(bytes)),
        };
        let entries = entries.into_iter().map(|entry| (entry.kind, entry.payload)).collect();
        PeerMessage { group, message, entries, chunk }
    });
    let pulse = inbound.pulse.unwrap_or_default();
    let heartbeats = pulse.messages.into_iter().map(|GroupMessage { group, message }| PeerMessage {
        group,
        message,
        entries: Vec::new(),
        chunk: None,
    });
    let frame = PeerFrame { messages: messages.chain(heartbeats).collect(), life: pulse.boot, members };
    (frame, errors.len() + refused.len())
}

/// The frame that a peer would send to say this.
#[must_use]
pub fn encode_frame(PeerFrame { messages, life, members }: &PeerFrame) -> v1::PeerFrame {
    let mut frame = v1::PeerFrame { life: life.0, ..v1::PeerFrame::default() };
    let reports = members.iter().cloned();
    let reports = reports.map(|(group, voters, learners)| GroupMembers { group, voters, learners });
    frame.group_members = wire::members_to_wire(&reports.collect::<Vec<_>>());
    let mut heartbeats = Vec::new();
    for PeerMessage { group, message, entries, chunk } in messages {
        match &message.body {
            Body::Append(_) => {
                let entry = |(kind, payload): &(EntryKind, Bytes)| WireEntry {
                    kind: *kind,
                    payload: payload.clone(),
                };
                frame.messages.push(wire::append_to_wire(*group, message, entries.iter().map(entry)));
            }
            Body::SnapshotChunk(_) => {
                let data = chunk.clone().expect("a chunk has bytes");
                frame.messages.push(wire::chunk_to_wire(*group, message, data));
            }
            Body::Heartbeat(_) | Body::HeartbeatReply(_) => {
                heartbeats.push(GroupMessage { group: *group, message: message.clone() });
            }
            Body::RequestVote(_)
            | Body::RequestVoteReply(_)
            | Body::AppendReply(_)
            | Body::LogStart(_)
            | Body::SnapshotReply(_)
            | Body::Delegate(_)
            | Body::TimeoutNow(_)
            | Body::ReadIndex(_)
            | Body::ReadIndexReply(_) => {
                frame.messages.extend(wire::message_to_wire(*group, message));
            }
        }
    }
    (frame.heartbeats, frame.heartbeat_replies) = wire::heartbeats_to_wire(&heartbeats);
    frame
}
