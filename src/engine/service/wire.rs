//! The packets between the members of a service. `docs/engine/host.md` has the byte layout. Variants are only added at the end.

use alloc::{
    collections::{BTreeMap, VecDeque, btree_map::Entry},
    string::String,
    vec::Vec,
};
use core::mem;

use bytes::Bytes;
use kotoba_consensus::raft::{MessageError, Term};
use kotoba_host::{ClusterId, Config, GroupId, Index, PacketError, PeerId, Position, ReplicaId};
use serde::{Deserialize, Serialize};

use crate::{
    Change, ServiceError,
    addresses::Address,
    group::status::Status,
    serialized::{append, to_vec},
};

/// The last byte of a packet, which tells whether it belongs to the host or to this layer.
pub(crate) const HOST: u8 = 0;
pub(crate) const SERVICE: u8 = 1;
/// Messages that release 0.2.1 cannot read travel apart, so that it drops no others with them.
pub(crate) const SERVICE_V2: u8 = 2;

/// Identifies a request uniquely across all incarnations of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct CallId {
    pub(crate) incarnation: u64,
    pub(crate) serial: u64,
}

/// What a leader is asked to do.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Operation {
    /// The body is a `RequestId` and a command.
    Propose,
    /// A change, with the leader that first received it.
    Change(Change, Option<ReplicaId>),
}

/// The result of one attempt.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum AttemptResult {
    /// The body is a command's reply.
    Done(Index),
    Retry(ServiceError),
    Failed(ServiceError),
}

/// Each message has a body, which may be empty.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// A request for the leader of this term.
    Request(CallId, GroupId, Term, Operation),
    Response(CallId, AttemptResult),
    Addresses(Vec<(ReplicaId, Address)>),
    Status(GroupId, Status),
    /// A silent replica of this incarnation asks whether it may take part.
    Admit(GroupId, u64),
    /// The answer for that incarnation.
    Verdict(GroupId, u64, Verdict),
    /// The committed configuration at this index lacks the recipient.
    Removed(GroupId, Index),
    /// Where the sender serves clients.
    ClientAddress(String),
    /// This incarnation asks for the highest group id that the recipient has used.
    AskWatermark(u64),
    /// The answer for that incarnation.
    Watermark(u64, Option<GroupId>),
}

/// What a member tells a silent replica.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Verdict {
    /// The sender is a founder that has neither voted nor stored an entry. The hash identifies its initial state.
    Untouched(u64),
    /// The group has held an election.
    Exists,
    /// The entry at this position was committed after the request.
    Admitted(Position),
}

/// Batches the messages to each member into packets, and decodes incoming packets.
#[derive(Debug)]
pub(crate) struct Codec {
    cluster: ClusterId,
    own: ReplicaId,
    /// A packet takes no further message that would make it larger than this.
    batch_bytes: usize,
    /// By recipient and last byte.
    open: BTreeMap<(ReplicaId, u8), Vec<u8>>,
    full: VecDeque<((ReplicaId, u8), Vec<u8>)>,
}

impl Codec {
    pub(crate) fn new(config: &Config, own: ReplicaId) -> Self {
        let batch_bytes = config.payload_bytes().min(config.limits.append_bytes as usize);
        Self { cluster: config.cluster, own, batch_bytes, open: BTreeMap::new(), full: VecDeque::new() }
    }

    pub(crate) fn push(&mut self, to: ReplicaId, message: &Message, body: &[u8]) {
        let kind = match message {
            Message::Request(..) | Message::Response(..) | Message::Addresses(_) => SERVICE,
            _ => SERVICE_V2,
        };
        let header = || to_vec(&(self.cluster.0, self.own, to));
        let (is_first, packet) = match self.open.entry((to, kind)) {
            Entry::Vacant(entry) => (true, entry.insert(header())),
            Entry::Occupied(entry) => (false, entry.into_mut()),
        };
        let start = packet.len();
        append(packet, &(message, body.len()));
        if !is_first && packet.len() + body.len() > self.batch_bytes {
            let next = [header(), packet.split_off(start)].concat();
            self.full.push_back(((to, kind), mem::replace(packet, next)));
        }
        packet.extend_from_slice(body);
    }

    pub(crate) fn pop(&mut self) -> Option<(ReplicaId, Vec<u8>)> {
        let ((to, kind), mut packet) = self.full.pop_front().or_else(|| self.open.pop_first())?;
        packet.extend(crc32fast::hash(&packet).to_le_bytes());
        packet.push(kind);
        Some((to, packet))
    }

    /// Decodes a packet, without its last byte, into its sender and messages.
    pub(crate) fn decode(&self, packet: &Bytes) -> Result<(ReplicaId, Vec<(Message, Bytes)>), PacketError> {
        let malformed = |_| MessageError::Malformed;
        let contents = verify_checksum(packet).ok_or(MessageError::Malformed)?;
        let ((cluster, from, to), mut rest) = postcard::take_from_bytes(contents).map_err(malformed)?;
        if ClusterId(cluster) != self.cluster {
            return Err(PacketError::OtherCluster(PeerId(from)));
        } else if ReplicaId(to) != self.own {
            return Err(PacketError::OtherRecipient(PeerId(to)));
        } else if from == to {
            return Err(MessageError::Malformed.into());
        }
        let mut messages = Vec::new();
        while !rest.is_empty() {
            let ((message, body), tail) = postcard::take_from_bytes(rest).map_err(malformed)?;
            messages.push((message, packet.slice_ref(body)));
            rest = tail;
        }
        Ok((ReplicaId(from), messages))
    }
}

/// Verifies a trailing CRC-32, and returns the bytes before it.
pub(crate) fn verify_checksum(bytes: &[u8]) -> Option<&[u8]> {
    let (contents, checksum) = bytes.split_last_chunk()?;
    (crc32fast::hash(contents).to_le_bytes() == *checksum).then_some(contents)
}
