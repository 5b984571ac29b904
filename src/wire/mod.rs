//! What nodes and clients send each other, as protobuf.

#[cfg(feature = "node")]
pub(crate) mod absence;
#[cfg(feature = "node")]
pub(crate) mod backup;
pub(crate) mod consensus;
#[cfg(feature = "node")]
pub(crate) mod convert;
#[cfg(feature = "node")]
pub(crate) mod entities;
#[cfg(feature = "node")]
pub(crate) mod errors;
#[cfg(feature = "node")]
pub(crate) mod json;
#[cfg(feature = "node")]
pub(crate) mod marks;
#[cfg(feature = "node")]
pub(crate) mod notifications;
#[cfg(feature = "node")]
pub(crate) mod projection;
#[cfg(feature = "node")]
pub(crate) mod read_level;
#[cfg(feature = "node")]
pub(crate) mod statements;

#[cfg(feature = "node")]
pub(crate) use consensus::wire_entries;
#[cfg_attr(
    not(feature = "node"),
    allow(unused_imports, reason = "all of it is the node's; fuzz targets use a part")
)]
pub(crate) use consensus::{
    EntryKind, GroupMembers, InboundFrame, InboundPayload, MESSAGE_BYTES_MAX, WireEntry, append_to_wire,
    beats_to_wire, chunk_to_wire, frame_from_wire, members_from_wire, members_to_wire, message_from_wire,
    message_to_wire, read_mode_from_wire, read_mode_to_wire,
};
