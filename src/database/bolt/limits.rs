//! The memory limits of a connection.

use kotoba_base::limits;

/// Together these bound a connection's memory: two encoded messages, one decoded message, and one read from the socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of one message. A longer one is skipped and answered with a failure.
    pub message_bytes_max: usize,
    /// Bytes of one message before the client has logged on. A longer one ends the connection.
    pub unauthenticated_bytes_max: usize,
    /// The approximate memory of one message's decoded values, which is many times their encoded size.
    pub value_bytes_max: usize,
    /// The nesting depth of lists and maps.
    pub depth_max: usize,
    /// Results of one transaction that are open at a time.
    pub results_max: usize,
    /// Queued messages. At this limit [`Connection::has_room`](super::Connection::has_room) returns false.
    pub waiting_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            message_bytes_max: limits::BOLT_MESSAGE_BYTES_MAX,
            unauthenticated_bytes_max: limits::BOLT_STRANGER_BYTES_MAX,
            value_bytes_max: limits::BOLT_VALUE_BYTES_MAX,
            depth_max: limits::BOLT_DEPTH_MAX,
            results_max: limits::BOLT_RESULTS_MAX,
            waiting_max: limits::BOLT_WAITING_MAX,
        }
    }
}
