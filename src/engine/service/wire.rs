//! The packets between the members of a service. `docs/engine/host.md` has the byte layout. Variants are only added at the end.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

use bytes::Bytes;
use kotoba_consensus::raft::{MessageError, Term};
use kotoba_host::{ClusterId, GroupId, Index, PacketError, PeerId, ReplicaId};
use serde::{Deserialize, Serialize};

use crate::{Change, ServiceError, addresses::Address, serialized::append};

/// The last byte of a packet, which tells whether it belongs to the host or to this layer.
pub(crate) const HOST: u8 = 0;
pub(crate) const SERVICE: u8 = 1;
/// A packet is closed once it reaches this size.
const BATCH_BYTES: usize = 1 << 20;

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
}

/// Batches the messages to each member into packets, and decodes incoming packets.
#[derive(Debug)]
pub(crate) struct Codec {
    cluster: ClusterId,
    own: ReplicaId,
    open: BTreeMap<ReplicaId, Vec<u8>>,
    full: VecDeque<(ReplicaId, Vec<u8>)>,
}

impl Codec {
    pub(crate) fn new(cluster: ClusterId, own: ReplicaId) -> Self {
        Self { cluster, own, open: BTreeMap::new(), full: VecDeque::new() }
    }

    pub(crate) fn push(&mut self, to: ReplicaId, message: &Message, body: &[u8]) {
        let packet = self.open.entry(to).or_default();
        if packet.is_empty() {
            append(packet, &(self.cluster.0, self.own, to));
        }
        append(packet, &(message, body.len()));
        packet.extend_from_slice(body);
        if packet.len() >= BATCH_BYTES {
            self.full.extend(self.open.remove_entry(&to));
        }
    }

    pub(crate) fn pop(&mut self) -> Option<(ReplicaId, Vec<u8>)> {
        let (to, mut packet) = self.full.pop_front().or_else(|| self.open.pop_first())?;
        packet.extend(crc32fast::hash(&packet).to_le_bytes());
        packet.push(SERVICE);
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
