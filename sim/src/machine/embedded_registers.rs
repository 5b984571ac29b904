//! The registers as an embedder would write them: `--machine embedded`.

use bytes::Bytes;
use kotoba_db_cluster::host::{self, Position, SnapshotError, SnapshotReader};

use super::{Call, Machine as _, RegisterAnswer, RegisterOperation, Registers, Workload};
use crate::choice::Chooser;

/// [`Registers`] as a state machine of the host layer, and their workload.
#[derive(Clone, Debug, Default)]
pub struct EmbeddedRegisters(Registers);

impl host::StateMachine for EmbeddedRegisters {
    type Query = RegisterOperation;
    type Reply = RegisterAnswer;
    type Snapshot = Vec<u8>;

    fn apply(&mut self, _: Position, command: &Bytes) -> RegisterAnswer {
        self.0.apply(&postcard::from_bytes(command).expect("only operations are proposed"))
    }

    fn query(&self, query: &RegisterOperation) -> RegisterAnswer {
        self.0.read(query)
    }

    fn snapshot(&self) -> Vec<u8> {
        postcard::to_vec(&self.0).expect("registers serialise")
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        self.0 = postcard::from_bytes(&snapshot.rest()?).map_err(|error| error.to_string())?;
        Ok(())
    }
}

impl Workload for EmbeddedRegisters {
    type Machine = Self;
    type Operation = RegisterOperation;

    fn draw(choices: &mut Chooser, client: u32, serial: u64) -> RegisterOperation {
        Registers::draw(choices, client, serial)
    }

    fn call(operation: &RegisterOperation) -> Call<RegisterOperation> {
        if Registers::is_read(operation) {
            return Call::Read(operation.clone());
        }
        Call::Propose(postcard::to_vec(operation).expect("an operation serialises").into())
    }

    fn key(operation: &RegisterOperation) -> u64 {
        Registers::key(operation)
    }

    fn digest(machine: &Self) -> u64 {
        machine.0.digest()
    }
}
