//! What a client may make a connection hold.

use kotoba_base::limits;

/// Bounds of one connection. Together they bound its memory: two messages as they are sent, one as it is decoded, and what
/// was received at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of one message. A longer one is skipped and answered with a failure.
    pub message_bytes_max: usize,
    /// Bytes of one message before the client has logged on. A longer one ends the connection.
    pub stranger_bytes_max: usize,
    /// Bytes that the values of one message take in memory, about: many times more than when they are sent.
    pub value_bytes_max: usize,
    /// How deep lists and maps may be in each other.
    pub depth_max: usize,
    /// Results of one transaction that are open at a time.
    pub results_max: usize,
    /// Messages that wait. With more, [`Connection::has_room`](super::Connection::has_room) says no.
    pub waiting_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            message_bytes_max: limits::BOLT_MESSAGE_BYTES_MAX,
            stranger_bytes_max: limits::BOLT_STRANGER_BYTES_MAX,
            value_bytes_max: limits::BOLT_VALUE_BYTES_MAX,
            depth_max: limits::BOLT_DEPTH_MAX,
            results_max: limits::BOLT_RESULTS_MAX,
            waiting_max: limits::BOLT_WAITING_MAX,
        }
    }
}
