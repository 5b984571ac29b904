//! The state machine of the example `kv_threads`, unchanged, under every fault:
//! `cargo run --release -p kotoba-sim --example kv -- run`.

#[path = "../../examples/kv/store.rs"]
pub(crate) mod store;

use std::process::ExitCode;

use kotoba_db_cluster::host::Bytes;
use kotoba_sim::{
    choice::{Chooser, Topic},
    machine::{Call, Embedded, Workload},
};

pub(crate) struct Clients;

impl Workload for Clients {
    type Machine = store::Store;
    /// A key, and a command on it; none for a read.
    type Operation = (u64, Option<String>);

    fn draw(choices: &mut Chooser, client: u32, serial: u64) -> Self::Operation {
        let key = choices.below(Topic::Client, client, 6);
        match choices.below(Topic::Client, client, 4) {
            0 | 1 => (key, Some(format!("put {key} {serial}"))),
            2 => (key, Some(format!("delete {key}"))),
            _ => (key, None),
        }
    }

    fn call((key, command): &Self::Operation) -> Call<Bytes> {
        match command {
            Some(command) => Call::Propose(command.clone().into()),
            None => Call::Read(key.to_string().into()),
        }
    }

    fn key((key, _): &Self::Operation) -> u64 {
        *key
    }
}

fn main() -> ExitCode {
    kotoba_sim::main::<Embedded<Clients>>()
}
