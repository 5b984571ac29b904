//! The state machines of the tests.

use std::{ops::RangeInclusive, time::Duration};

use kotoba_db_cluster_service::*;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

/// A query of this sum panics.
pub(crate) const UNREADABLE: usize = 13;

/// Counts the bytes of its commands.
#[derive(Default)]
pub(crate) struct Sum(pub(crate) usize);

impl StateMachine for Sum {
    type Query = ();
    type Reply = usize;
    type Snapshot = Serialized<usize>;

    fn apply(&mut self, _: Position, command: &Bytes) -> usize {
        assert_ne!(command, "panic");
        if command == "await" {
            tokio::runtime::Handle::current()
                .block_on(async { tokio::spawn(sleep(Duration::from_millis(50))).await })
                .unwrap();
        }
        self.0 += command.len();
        self.0
    }

    fn query(&self, (): &()) -> usize {
        assert_ne!(self.0, UNREADABLE);
        self.0
    }

    fn snapshot(&self) -> Serialized<usize> {
        Serialized(self.0)
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        deserialize(snapshot).map(|sum| self.0 = sum)
    }
}

/// Counts commands, and emits each count. A replica with another `step` diverges.
pub(crate) struct Counter<const VERSION: u32 = 1> {
    pub(crate) count: u64,
    pub(crate) step: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Add(Vec<u8>),
    /// Version 2 has it.
    Double,
}

pub(crate) const ADD: Command = Command::Add(Vec::new());

impl<const VERSION: u32> Default for Counter<VERSION> {
    fn default() -> Self {
        Self { count: 0, step: 1 }
    }
}

impl<const VERSION: u32> application::Application for Counter<VERSION> {
    type Command = Command;
    type Query = ();
    type Reply = u64;
    type Event = u64;
    type Snapshot = Serialized<u64>;

    const VERSIONS: RangeInclusive<u32> = 1..=VERSION;

    fn apply(&mut self, cx: &mut Context<'_, u64>, command: Command) -> u64 {
        self.count += if matches!(command, Command::Double) { self.count } else { self.step };
        cx.emit(&self.count);
        self.count
    }

    fn version_of(command: &Command) -> u32 {
        if matches!(command, Command::Double) { 2 } else { 1 }
    }

    fn query(&self, (): &()) -> u64 {
        self.count
    }

    fn snapshot(&self) -> Serialized<u64> {
        Serialized(self.count)
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        deserialize(snapshot).map(|count| self.count = count)
    }
}
