//! Connections on which nothing arrives are ended.
//!
//! One that speaks HTTP/2 is pinged and answers, so it may be idle for ever. This is for the others: those that never begin,
//! that stop within a handshake or a request, and those of HTTP/1 that were forgotten.

use std::{pin::Pin, task::Context, time::Duration};

use tokio::time::{Sleep, sleep};

/// Rounds of silence that end a connection before its first request, and after it: HTTP/1 waits for answers in silence.
const ROUNDS_AT_FIRST: u32 = 3;
const ROUNDS_LATER: u32 = 100;

/// Counts rounds, so that no read needs the clock, and a pause of this process is not held against the other side.
pub(super) struct Silence {
    round: Duration,
    rounds: u32,
    timer: Pin<Box<Sleep>>,
}

impl Silence {
    /// Within a `round` a ping is sent and answered.
    pub(super) fn new(round: Duration) -> Self {
        Self { round, rounds: 0, timer: Box::pin(sleep(round)) }
    }

    pub(super) fn heard(&mut self) {
        self.rounds = 0;
    }

    /// Where it is not, the task is woken to ask again.
    pub(super) fn is_too_long(&mut self, context: &mut Context<'_>, has_asked: impl Fn() -> bool) -> bool {
        while self.timer.as_mut().poll(context).is_ready() {
            self.rounds += 1;
            if self.rounds >= if has_asked() { ROUNDS_LATER } else { ROUNDS_AT_FIRST } {
                return true;
            }
            self.timer.set(sleep(self.round));
        }
        false
    }
}
