//! The wire format of packets between hosts. `docs/engine/host.md` has the byte layout.

use alloc::{boxed::Box, vec::Vec};

use bytes::{Buf as _, BufMut as _, Bytes};
use kotoba_base::limits::UNCOMMITTED_BYTES_MAX;
use kotoba_consensus::{
    multiraft::{GroupMessage, Pulse},
    raft::{BootEpoch, GroupId, Message, MessageError, PeerId},
};
use kotoba_storage::wal::{Packet, Payload};

use super::{ClusterId, PacketError};

/// The maximum size of a packet. A transport should reject a frame that claims to be larger.
pub const PACKET_BYTES_MAX: usize = UNCOMMITTED_BYTES_MAX as usize + (8 << 20);

const VERSION: u8 = 1;
const MESSAGE: u8 = 0;
const HEARTBEATS: u8 = 1;
const CHECKSUM_BYTES: usize = 4;

/// A decoded packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The sender.
    pub from: PeerId,
    /// The recipient.
    pub to: PeerId,
    /// The packet's body.
    pub content: Content,
}

/// The body of a packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A message of one group, with its entries or snapshot chunk.
    Message(Box<GroupMessage>, Payload),
    /// The coalesced heartbeats of all groups.
    Heartbeats(Pulse),
}

impl Envelope {
    /// Encodes the packet.
    #[must_use]
    pub fn encode(&self, cluster: ClusterId) -> Vec<u8> {
        let payload_bytes = match &self.content {
            Content::Message(_, Payload::Entries(entries)) => {
                entries.iter().map(|(_, command)| command.len() + 5).sum()
            }
            Content::Message(_, Payload::Chunk(chunk)) => chunk.len(),
            Content::Message(_, Payload::None) | Content::Heartbeats(_) => 0,
        };
        let mut out = Vec::with_capacity(128 + payload_bytes);
        out.put_bytes(0, CHECKSUM_BYTES);
        out.put_u8(VERSION);
        [cluster.0, self.from.0, self.to.0].into_iter().for_each(|id| out.put_u64_le(id));
        match &self.content {
            Content::Message(message, payload) => {
                out.put_u8(MESSAGE);
                out.put_u32_le(message.group.0);
                Packet::encode_body(&message.message, payload, &mut out);
            }
            Content::Heartbeats(Pulse { boot, messages }) => {
                out.put_u8(HEARTBEATS);
                out.put_u64_le(boot.0);
                for GroupMessage { group, message } in messages {
                    let message = message.encode();
                    out.put_u32_le(group.0);
                    out.put_u16_le(u16::try_from(message.len()).expect("a heartbeat is shorter than 64 KiB"));
                    out.put_slice(&message);
                }
            }
        }
        let checksum = crc32fast::hash(&out[CHECKSUM_BYTES..]);
        out[..CHECKSUM_BYTES].copy_from_slice(&checksum.to_le_bytes());
        out
    }

    /// Decodes a packet that arrived at `recipient`.
    ///
    /// # Errors
    /// If the packet is malformed, or addressed to another cluster or peer.
    pub fn decode(mut bytes: Bytes, cluster: ClusterId, recipient: PeerId) -> Result<Self, PacketError> {
        let truncated = |_| MessageError::Malformed;
        if bytes.try_get_u32_le().map_err(truncated)? != crc32fast::hash(&bytes) {
            return Err(MessageError::Malformed.into());
        }
        match bytes.try_get_u8().map_err(truncated)? {
            VERSION => {}
            other => return Err(MessageError::Version(other).into()),
        }
        let mut id = || bytes.try_get_u64_le().map_err(truncated);
        let (origin, from, to) = (ClusterId(id()?), PeerId(id()?), PeerId(id()?));
        if origin != cluster {
            return Err(PacketError::OtherCluster(from));
        }
        if to != recipient {
            return Err(PacketError::OtherRecipient(to));
        }
        let content = match bytes.try_get_u8().map_err(truncated)? {
            MESSAGE => {
                let group = GroupId(bytes.try_get_u32_le().map_err(truncated)?);
                let Packet { message, payload } = Packet::decode_body(bytes)?;
                Content::Message(Box::new(GroupMessage { group, message }), payload)
            }
            HEARTBEATS => {
                let boot = BootEpoch(bytes.try_get_u64_le().map_err(truncated)?);
                let mut messages = Vec::new();
                while !bytes.is_empty() {
                    let group = GroupId(bytes.try_get_u32_le().map_err(truncated)?);
                    let length = usize::from(bytes.try_get_u16_le().map_err(truncated)?);
                    let message = Message::decode(bytes.get(..length).ok_or(MessageError::Malformed)?)?;
                    bytes.advance(length);
                    messages.push(GroupMessage { group, message });
                }
                Content::Heartbeats(Pulse { boot, messages })
            }
            _ => return Err(MessageError::Malformed.into()),
        };
        Ok(Self { from, to, content })
    }
}
