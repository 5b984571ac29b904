//! The wire encoding of a Raft message together with its payload.
//!
//! A packet is a checksum, the message's length, the message, and then its entries or snapshot chunk.

use alloc::vec::Vec;

use bytes::{Buf as _, Bytes};
use kotoba_base::limits::APPEND_ENTRIES_MAX;
use kotoba_consensus::raft::{Body, Configuration, ConfigurationEntry, Index, Message, MessageError};

use super::EntryKind;

/// A Raft message and its payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet {
    /// The message.
    pub message: Message,
    /// The entries or snapshot chunk that the message refers to.
    pub payload: Payload,
}

/// The data that accompanies a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Payload {
    /// The message has no payload.
    #[default]
    None,
    /// The entries of an [`Append`](kotoba_consensus::raft::Append), in order.
    Entries(Vec<(EntryKind, Bytes)>),
    /// A chunk of a snapshot.
    Chunk(Bytes),
}

impl Packet {
    /// Encodes the packet, with a checksum.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = alloc::vec![0; 4];
        Self::encode_body(&self.message, &self.payload, &mut bytes);
        let sum = crc32fast::hash(&bytes[4..]);
        bytes[..4].copy_from_slice(&sum.to_le_bytes());
        bytes
    }

    /// Appends a packet without its checksum.
    #[doc(hidden)]
    pub fn encode_body(message: &Message, payload: &Payload, bytes: &mut Vec<u8>) {
        put(bytes, &message.encode());
        // A witness needs the entries' positions and configurations, but not the commands.
        let bare = matches!(&message.body, Body::Append(append) if append.without_payloads);
        match payload {
            Payload::None => {}
            Payload::Entries(entries) => {
                for (kind, payload) in entries {
                    bytes.push(match kind {
                        EntryKind::Normal => 0,
                        EntryKind::Empty => 1,
                        EntryKind::Configuration => 2,
                    });
                    put(bytes, if bare && *kind == EntryKind::Normal { &[] } else { payload });
                }
            }
            Payload::Chunk(chunk) => bytes.extend_from_slice(chunk),
        }
    }

    /// Decodes a packet, including the configurations among its entries.
    ///
    /// # Errors
    /// If the bytes are not a well-formed packet.
    pub fn decode(mut bytes: Bytes) -> Result<Self, MessageError> {
        let sum = bytes.try_get_u32_le().map_err(|_| MessageError::Malformed)?;
        if crc32fast::hash(&bytes) != sum {
            return Err(MessageError::Malformed);
        }
        Self::decode_body(bytes)
    }

    /// The inverse of [`encode_body`](Self::encode_body).
    #[doc(hidden)]
    pub fn decode_body(mut bytes: Bytes) -> Result<Self, MessageError> {
        let mut message = Message::decode(&take(&mut bytes)?)?;
        let payload = match &mut message.body {
            Body::Append(append) => {
                let count = append.entries.count();
                let mut entries =
                    Vec::with_capacity(usize::try_from(count.min(APPEND_ENTRIES_MAX)).unwrap_or(0));
                let mut configurations = Vec::new();
                for index in (append.entries.first.0..).map(Index).take(entries.capacity()) {
                    let kind = match bytes.try_get_u8() {
                        Ok(0) => EntryKind::Normal,
                        Ok(1) => EntryKind::Empty,
                        Ok(2) => EntryKind::Configuration,
                        Ok(_) | Err(_) => return Err(MessageError::Entries),
                    };
                    let payload = take(&mut bytes)?;
                    match kind {
                        EntryKind::Normal if !append.without_payloads => {}
                        EntryKind::Normal | EntryKind::Empty if payload.is_empty() => {}
                        EntryKind::Normal | EntryKind::Empty => return Err(MessageError::Entries),
                        EntryKind::Configuration => {
                            let configuration = Configuration::decode(&payload)?;
                            configurations.push(ConfigurationEntry { index, configuration });
                        }
                    }
                    entries.push((kind, payload));
                }
                if !bytes.is_empty() {
                    return Err(MessageError::Entries);
                }
                append.entries.bytes = entries.iter().map(|(_, payload)| payload.len() as u64).sum();
                append.configurations = configurations.into();
                if entries.is_empty() { Payload::None } else { Payload::Entries(entries) }
            }
            Body::SnapshotChunk(chunk) if chunk.length == bytes.len() as u64 => Payload::Chunk(bytes),
            Body::SnapshotChunk(_) => return Err(MessageError::Chunk),
            _ if bytes.is_empty() => Payload::None,
            _ => return Err(MessageError::Malformed),
        };
        Ok(Self { message, payload })
    }
}

fn put(out: &mut Vec<u8>, bytes: &[u8]) {
    let length = u32::try_from(bytes.len()).expect("an entry is shorter than 4 GiB");
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(bytes);
}

fn take(bytes: &mut Bytes) -> Result<Bytes, MessageError> {
    let length = bytes.try_get_u32_le().ok().and_then(|length| usize::try_from(length).ok());
    let length = length.filter(|length| *length <= bytes.len()).ok_or(MessageError::Malformed)?;
    Ok(bytes.split_to(length))
}
