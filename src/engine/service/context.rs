//! What an [`Application`](crate::application::Application) is given while it applies entries.

use alloc::vec::Vec;
use core::{fmt, marker::PhantomData, time::Duration};

use bytes::Bytes;
use kotoba_host::{Index, Position};
use serde::{Deserialize, Serialize};

use crate::{
    serialized::encode,
    state::{EngineState, hash::unordered_hash},
};

/// The name of a timer, which the application chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TimerId(pub u64);

/// The entry that is being applied, and its effects besides the reply. All of it is the same on every replica.
pub struct Context<'a, E> {
    position: Position,
    state: &'a mut EngineState,
    emitted: &'a mut Vec<(Index, Bytes)>,
    event: PhantomData<fn(E)>,
}

impl<'a, E: Serialize> Context<'a, E> {
    pub(crate) fn new(
        position: Position,
        state: &'a mut EngineState,
        emitted: &'a mut Vec<(Index, Bytes)>,
    ) -> Self {
        Self { position, state, emitted, event: PhantomData }
    }

    /// The entry's position. Its index grows with every entry, so it can serve as a fencing token.
    #[must_use]
    pub fn position(&self) -> Position {
        self.position
    }

    /// The version that the group runs.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.state.version()
    }

    /// The group's clock, in whole milliseconds. It follows the leaders' monotonic clocks and stands still between two leaders, so it
    /// measures durations and is no date.
    #[must_use]
    pub fn now(&self) -> Duration {
        Duration::from_millis(self.state.header.clock.now_ms)
    }

    /// Sets or replaces a timer. It fires once, and never before `duration` has passed since this command was proposed, on any clock
    /// whose rate is within 1 % of real time.
    pub fn set_timer(&mut self, id: TimerId, duration: Duration) {
        self.state.header.checksum.add(unordered_hash(&(id, duration)));
        self.state.timers.set(id, self.state.header.clock.deadline_after(duration));
    }

    /// Cancels a timer, if it is set.
    pub fn cancel_timer(&mut self, id: TimerId) {
        self.state.timers.cancel(id);
    }

    /// Sends an event to the subscribers.
    ///
    /// # Panics
    /// If postcard cannot encode the event's type.
    pub fn emit(&mut self, event: &E) {
        let bytes = encode(event).unwrap_or_else(|reason| panic!("an event is invalid: {reason}"));
        self.state.header.checksum.add(unordered_hash(event));
        self.state.header.last_event = self.position.index;
        self.emitted.push((self.position.index, bytes.into()));
    }
}

impl<E> fmt::Debug for Context<'_, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("position", &self.position).finish_non_exhaustive()
    }
}

/// The end of a batch, at which a machine with its own storage may store its state.
#[derive(Debug)]
pub struct Commit<'a>(pub(crate) &'a mut EngineState);

impl Commit<'_> {
    /// The index that the state has reached.
    #[must_use]
    pub fn index(&self) -> Index {
        self.0.applied
    }

    /// The engine's sessions, timers and version, as the keys that have changed since the last call. Store each value under its key, and
    /// delete the keys without a value.
    #[must_use = "each change is returned only once"]
    pub fn engine_rows(self) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
        self.0.take_changed_rows()
    }
}
