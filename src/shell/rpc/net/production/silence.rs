//! Connections on which nothing arrives are ended.
//!
//! One that speaks HTTP/2 is pinged and answers, so it may be idle for ever. This is for the others: those that never begin,
//! that stop within a handshake or a request, and those of HTTP/1 that were forgotten. And it is for other members, which
//! ping by themselves: in a crowd this node's pings would find out late that one is gone.

use std::{pin::Pin, task::Context, time::Duration};

use tokio::time::{Sleep, sleep};

/// So many looks without a byte in between end a connection.
const LOOKS: u32 = 3;
/// Rounds between two looks at a client: HTTP/1 waits for its answers in silence, and HTTP/2 for the next ping.
const ROUNDS_OF_CLIENTS: u32 = 50;
/// What HTTP/2 begins with.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Who has sent the first request of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Asker {
    Client,
    Member,
}

/// Counts looks, so that no read needs the clock, and a pause of this process is not held against the other side.
pub(super) struct Silence {
    round: Duration,
    looks: u32,
    /// What is still to come of the preface. `None`: something else came.
    preface: Option<&'static [u8]>,
    timer: Pin<Box<Sleep>>,
}

impl Silence {
    /// Within a `round` a ping is sent and answered.
    pub(super) fn new(round: Duration) -> Self {
        Self { round, looks: 0, preface: Some(PREFACE), timer: Box::pin(sleep(round)) }
    }

    pub(super) fn heard(&mut self, bytes: &[u8]) {
        self.looks = 0;
        self.preface = self.preface.and_then(|rest| rest.strip_prefix(&bytes[..bytes.len().min(rest.len())]));
    }

    /// Where it is not, the task is woken to ask again.
    pub(super) fn is_too_long(&mut self, context: &mut Context<'_>, asker: Option<Asker>) -> bool {
        while self.timer.as_mut().poll(context).is_ready() {
            self.looks += 1;
            if self.looks >= LOOKS {
                return true;
            }
            let is_client = asker.map_or(self.preface == Some(b""), |asker| asker == Asker::Client);
            self.timer.set(sleep(self.round.saturating_mul(if is_client { ROUNDS_OF_CLIENTS } else { 1 })));
        }
        false
    }
}
