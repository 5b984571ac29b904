//! The format of a service's log entries. Variants are only added at the end.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::checksum::Basis;
use crate::serialized::append;

/// The first byte of a client key: a name follows, or a member's id and incarnation.
pub(crate) const NAMED: u8 = 0;
pub(crate) const MEMBER: u8 = 1;
/// The longest encoding of a [`Stamp::Command`].
pub(crate) const STAMP_BYTES_MAX: usize = 31;

/// The header that a leader writes, with a reading of its monotonic clock.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Stamp {
    /// A [`RequestId`] and a command follow.
    Command { clock_ms: u64, limits: SessionLimits },
    /// Release 0.2.1 cannot read this, so it is written only once all members have reported their versions.
    Control { clock_ms: u64, control: Control },
}

/// The leader's settings, which all replicas must use to expire the same sessions.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct SessionLimits {
    pub(crate) timeout_ms: u64,
    pub(crate) sessions_max: u64,
}

/// An entry that a leader proposes by itself.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Control {
    /// Raises the state machine's version.
    Upgrade(u32),
    /// Advances the clock, and fires the timers that are due.
    Tick,
    /// Makes each replica note its checksum.
    Check(Basis),
}

/// The header that a requester prepends to a command.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct RequestId<'a> {
    pub(crate) client: &'a [u8],
    pub(crate) sequence: u64,
    /// The client will not retry lower sequence numbers. The maximum closes its session.
    pub(crate) acked_below: u64,
}

impl RequestId<'_> {
    /// A request that has expired already, so that no release executes it.
    pub(crate) const NO_OP: RequestId<'static> = RequestId { client: &[MEMBER], sequence: 0, acked_below: 1 };

    pub(crate) fn with_command(self, command: &[u8]) -> Vec<u8> {
        let mut body = Vec::with_capacity(self.client.len() + command.len() + 24);
        append(&mut body, &self);
        body.extend_from_slice(command);
        body
    }
}

impl Stamp {
    pub(crate) fn with_body(self, body: &[u8]) -> Vec<u8> {
        let mut entry = Vec::with_capacity(body.len() + 16);
        append(&mut entry, &self);
        entry.extend_from_slice(body);
        entry
    }
}

/// A decoded entry, without its clock reading.
pub(crate) enum Entry<'a> {
    Command(SessionLimits, RequestId<'a>, Bytes),
    Control(Control),
}

impl<'a> Entry<'a> {
    /// Returns the clock reading and the entry; `None` for an unknown format.
    pub(crate) fn parse(bytes: &'a Bytes) -> Option<(u64, Self)> {
        match postcard::take_from_bytes(bytes).ok()? {
            (Stamp::Command { clock_ms, limits }, body) => {
                let (id, command) = postcard::take_from_bytes(body).ok()?;
                Some((clock_ms, Self::Command(limits, id, bytes.slice_ref(command))))
            }
            (Stamp::Control { clock_ms, control }, _) => Some((clock_ms, Self::Control(control))),
        }
    }
}
