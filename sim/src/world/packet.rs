//! Packets between hosts.

use kotoba_db_cluster::{
    host::engine::Content,
    raft::{Body, PeerId},
    storage::wal::Payload,
};

/// One transmission to a host.
#[derive(Clone, Debug)]
pub(crate) struct Packet {
    pub(crate) from: PeerId,
    pub(crate) content: Content,
}

impl Packet {
    /// Whether it carries a `TimeoutNow`.
    pub(crate) fn is_wish(&self) -> bool {
        matches!(&self.content, Content::Message(message, _) if matches!(message.message.body, Body::TimeoutNow(_)))
    }

    /// Whether it carries entries or a snapshot chunk.
    pub(crate) fn replicates(&self) -> bool {
        matches!(self.content, Content::Message(_, Payload::Entries(_) | Payload::Chunk(_)))
    }
}
