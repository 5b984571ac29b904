//! The flow control limits of one replica. The defaults are those of [`kotoba_base::limits`], which are also the most that a
//! replica accepts from others. An embedder with little memory, or a simulator that tests behaviour at a limit, sets lower ones.

use kotoba_base::limits;

/// Limits on a replica's messages, queues and windows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Limits {
    /// Payload bytes of one append message. A larger entry is sent alone. The core also sends consecutive entries of up to 64 KiB
    /// in total together, and a `Host` splits such a message.
    pub append_bytes: u64,
    /// Entries of one append message and of one proposal; at least one.
    pub append_entries: u64,
    /// Append messages in flight to one follower; at least one.
    pub inflight_messages: usize,
    /// Payload bytes in flight to one follower.
    pub inflight_bytes: u64,
    /// Payload bytes appended and not yet committed. Beyond it proposals are refused as busy.
    pub uncommitted_bytes: u64,
    /// Reads waiting to be confirmed.
    pub reads_waiting: usize,
    /// Writes that are not yet reported durable. Beyond it proposals are refused as busy.
    pub writes_outstanding: usize,
    /// Bytes of one snapshot chunk; at least one.
    pub snapshot_chunk_bytes: u64,
    /// Snapshot chunks in flight to one follower; at least one.
    pub snapshot_chunks_in_flight: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            append_bytes: limits::APPEND_BYTES_MAX,
            append_entries: limits::APPEND_ENTRIES_MAX,
            inflight_messages: limits::INFLIGHT_MESSAGES_MAX,
            inflight_bytes: limits::INFLIGHT_BYTES_MAX,
            uncommitted_bytes: limits::UNCOMMITTED_BYTES_MAX,
            reads_waiting: limits::READS_WAITING_MAX,
            writes_outstanding: limits::WRITES_OUTSTANDING_MAX,
            snapshot_chunk_bytes: limits::SNAPSHOT_CHUNK_BYTES,
            snapshot_chunks_in_flight: limits::SNAPSHOT_CHUNKS_IN_FLIGHT_MAX,
        }
    }
}
