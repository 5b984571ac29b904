//! Packets between hosts.

use kotoba_db_cluster::{
    host::engine::Content,
    raft::{AppendOutcome, Body, PeerId},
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

    /// Whether it carries a rejection of entries.
    pub(crate) fn refuses(&self) -> bool {
        let Content::Message(message, _) = &self.content else { return false };
        matches!(&message.message.body, Body::AppendReply(reply)
            if matches!(reply.outcome, AppendOutcome::Rejected { prev, hint } if hint.index <= prev))
    }

    /// Whether it carries entries or a snapshot chunk.
    pub(crate) fn replicates(&self) -> bool {
        matches!(self.content, Content::Message(_, Payload::Entries(_) | Payload::Chunk(_)))
    }
}
