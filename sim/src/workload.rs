//! Client pacing, which both simulation engines share.

use crate::{
    choice::{Chooser, Topic},
    history::TrueTime,
};

/// A waking client stays idle once in this many times.
const IDLE_ONE_IN: u64 = 8;

/// Draws the time until a client's next wake-up, and whether it sends a request now.
pub fn wake(choices: &mut Chooser, client: u32, think: TrueTime) -> (TrueTime, bool) {
    choices.next_turn_of_client(client);
    // The calm choice is the mean think time.
    let wait = match choices.below(Topic::ClientTime, client, 4) {
        0 => think,
        1 => think / 4,
        2 => think * 2,
        _ => 1 + choices.below(Topic::ClientTime, client, think),
    };
    // The calm choice is to stay idle, so that shrinking removes operations.
    (wait, choices.below(Topic::Asks, client, IDLE_ONE_IN) != 0)
}
