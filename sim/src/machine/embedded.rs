//! A state machine of the host layer, unchanged, as a [`Machine`].

use std::fmt::{self, Debug};

use bytes::Bytes;
use kotoba_db_cluster::{
    host::{self, StateMachine as _},
    raft::{Index, Position, Term},
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use xxhash_rust::xxh3::xxh3_64;

use super::Machine;
use crate::choice::Chooser;

/// What simulated clients ask of a [`host::StateMachine`].
pub trait Workload {
    /// The state machine. Replies are compared by their `Debug` text, and must not depend on log positions.
    type Machine: host::StateMachine<Reply: Debug> + Clone + Debug + Default;
    /// A client's request, as histories record it.
    type Operation: Clone + Debug + PartialEq + Serialize + de::DeserializeOwned;

    /// See [`Machine::draw`].
    fn draw(choices: &mut Chooser, client: u32, serial: u64) -> Self::Operation;

    /// The command or query for an operation.
    fn call(operation: &Self::Operation) -> Call<<Self::Machine as host::StateMachine>::Query>;

    /// See [`Machine::key`]. By default every operation may affect every other.
    fn key(operation: &Self::Operation) -> u64 {
        let _ = operation;
        0
    }

    /// See [`Machine::invariant`].
    ///
    /// # Errors
    /// If the state is impossible.
    fn invariant(machine: &Self::Machine) -> Result<(), String> {
        let _ = machine;
        Ok(())
    }

    /// A hash of the state. The default hashes the `Debug` text, which also shows a field that snapshots omit; override it if equal states
    /// can print differently, as hash maps do.
    fn digest(machine: &Self::Machine) -> u64 {
        xxh3_64(format!("{machine:?}").as_bytes())
    }
}

/// How an operation reaches the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call<Q> {
    /// Through the log.
    Propose(Bytes),
    /// By a linearizable read.
    Read(Q),
}

/// The machine of a [`Workload`], for `kotoba_sim::main::<Embedded<W>>()`. It is serialised by its own `snapshot` and
/// `restore`.
pub struct Embedded<W: Workload> {
    machine: W::Machine,
    /// Stands in for the log position, which the sequential model of a history does not have.
    commands: u64,
}

fn position(commands: u64) -> Position {
    Position::new(Index(commands + 1), Term(1))
}

impl<W: Workload> Machine for Embedded<W> {
    type Operation = W::Operation;
    type Answer = String;

    const HOST_FAULTS: bool = true;

    fn draw(choices: &mut Chooser, client: u32, serial: u64) -> W::Operation {
        W::draw(choices, client, serial)
    }

    fn is_read(operation: &W::Operation) -> bool {
        matches!(W::call(operation), Call::Read(_))
    }

    fn apply(&mut self, operation: &W::Operation) -> String {
        let Call::Propose(command) = W::call(operation) else { unreachable!("reads are not applied") };
        self.commands += 1;
        let mut replies = Vec::with_capacity(1);
        self.machine
            .apply_batch(&[(position(self.commands), command)], &mut replies)
            .expect("the state machine applies its command");
        format!("{:?}", replies.pop().expect("apply_batch must push one reply for each command"))
    }

    fn read(&self, operation: &W::Operation) -> String {
        let Call::Read(query) = W::call(operation) else { unreachable!("commands are not read") };
        format!("{:?}", self.machine.query(&query))
    }

    fn invariant(&self) -> Result<(), String> {
        W::invariant(&self.machine)
    }

    fn key(operation: &W::Operation) -> u64 {
        W::key(operation)
    }

    fn digest(&self) -> u64 {
        W::digest(&self.machine)
    }

    fn restored_over(self, before: &Self) -> Result<Self, String> {
        let position = position(self.commands);
        let mut machine = before.machine.clone();
        host::snapshot_to_vec(self.machine.snapshot(), position)
            .and_then(|bytes| host::restore_from_slice(&mut machine, position, &bytes))
            .map_err(|error| error.to_string())?;
        Ok(Self { machine, ..self })
    }
}

impl<W: Workload> Serialize for Embedded<W> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let bytes = host::snapshot_to_vec(self.machine.snapshot(), position(self.commands));
        (self.commands, bytes.map_err(ser::Error::custom)?).serialize(serializer)
    }
}

impl<'de, W: Workload> Deserialize<'de> for Embedded<W> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (commands, bytes) = <(u64, Vec<u8>)>::deserialize(deserializer)?;
        let mut machine = W::Machine::default();
        // A panic is reported with its text, which postcard would drop from an error.
        if let Err(error) = host::restore_from_slice(&mut machine, position(commands), &bytes) {
            panic!("the state machine cannot restore its own snapshot: {error}");
        }
        Ok(Self { machine, commands })
    }
}

impl<W: Workload> Clone for Embedded<W> {
    fn clone(&self) -> Self {
        Self { machine: self.machine.clone(), commands: self.commands }
    }
}

impl<W: Workload> Default for Embedded<W> {
    fn default() -> Self {
        Self { machine: W::Machine::default(), commands: 0 }
    }
}

impl<W: Workload> Debug for Embedded<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.machine.fmt(f)
    }
}
