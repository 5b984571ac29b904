//! What nodes and clients send each other, as protobuf.

#[cfg(feature = "node")]
pub mod absence;
#[cfg(feature = "node")]
pub mod backup;
pub mod consensus;
#[cfg(feature = "node")]
pub mod convert;
#[cfg(feature = "node")]
pub mod entities;
#[cfg(feature = "node")]
pub mod errors;
#[cfg(feature = "node")]
pub mod json;
#[cfg(feature = "node")]
pub mod marks;
#[cfg(feature = "node")]
pub mod notifications;
#[cfg(feature = "node")]
pub mod projection;
#[cfg(feature = "node")]
pub mod read_level;
#[cfg(feature = "node")]
pub mod size;
#[cfg(feature = "node")]
pub mod statements;

#[cfg_attr(
    not(feature = "node"),
    allow(unused_imports, reason = "all of it is the node's; fuzz targets use a part")
)]
pub use consensus::{
    EntryKind, GroupMembers, InboundFrame, InboundPayload, MESSAGE_BYTES_MAX, WireEntry, append_to_wire,
    chunk_to_wire, frame_from_wire, heartbeats_to_wire, members_from_wire, members_to_wire,
    message_from_wire, message_to_wire, read_mode_from_wire, read_mode_to_wire,
};
