//! An embedder's state machine runs unchanged, and its bugs are found.

#[allow(dead_code, reason = "its main function is that of the example")]
#[path = "../../examples/kv.rs"]
mod kv;

use std::collections::BTreeMap;

use kotoba_db_cluster::service::*;
use kotoba_sim::{
    check::Check,
    choice::Chooser,
    machine::{Call, Embedded, ExactlyOnce, Workload},
    profile::Scale,
    runner::run_seed,
    situations::Situation,
};

#[test]
fn the_store_of_the_examples_passes() {
    let installs = (0..12).map(|seed| {
        let outcome = run_seed::<ExactlyOnce<Embedded<kv::Clients>>>(seed, Scale::Short);
        assert_eq!(outcome.violation, None, "seed {seed}");
        outcome.situations.of(Situation::SnapshotInstalled)
    });
    assert!(installs.sum::<u64>() > 0);
}

/// Counts commands by their first byte. Its `restore` adds to the counts instead of replacing them.
#[derive(Clone, Debug, Default)]
struct Tally(BTreeMap<u8, usize>);

impl StateMachine for Tally {
    type Query = Bytes;
    type Reply = ();
    type Snapshot = Vec<u8>;

    fn apply(&mut self, _: Position, command: &Bytes) {
        *self.0.entry(command[0]).or_default() += 1;
    }

    fn query(&self, _: &Bytes) {}

    fn snapshot(&self) -> Vec<u8> {
        self.0.iter().flat_map(|(byte, count)| vec![*byte; *count]).collect()
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        snapshot.rest()?.into_iter().for_each(|byte| *self.0.entry(byte).or_default() += 1);
        Ok(())
    }
}

impl Workload for Tally {
    type Machine = Self;
    type Operation = <kv::Clients as Workload>::Operation;

    fn draw(choices: &mut Chooser, client: u32, serial: u64) -> Self::Operation {
        kv::Clients::draw(choices, client, serial)
    }

    fn call(operation: &Self::Operation) -> Call<Bytes> {
        kv::Clients::call(operation)
    }
}

#[test]
fn a_restore_that_keeps_the_old_state_is_found() {
    let found =
        (0..100).find_map(|seed| run_seed::<ExactlyOnce<Embedded<Tally>>>(seed, Scale::Short).violation);
    assert_eq!(found.map(|violation| violation.check), Some(Check::StateMachineSafety));
}

/// Issues numbers. Its `apply_batch` acts like a transaction that does not read its own writes.
#[derive(Clone, Debug, Default)]
struct Tickets(u64);

impl StateMachine for Tickets {
    type Query = ();
    type Reply = u64;
    type Snapshot = Serialized<u64>;

    fn apply(&mut self, _: Position, _: &Bytes) -> u64 {
        self.0 += 1;
        self.0
    }

    fn apply_batch(&mut self, batch: &[(Position, Bytes)], replies: &mut Vec<u64>) -> Result<(), ApplyError> {
        self.0 += 1;
        replies.extend(batch.iter().map(|_| self.0));
        Ok(())
    }

    fn query(&self, (): &()) -> u64 {
        self.0
    }

    fn snapshot(&self) -> Serialized<u64> {
        Serialized(self.0)
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        deserialize(snapshot).map(|issued| self.0 = issued)
    }
}

#[test]
fn a_plain_machine_whose_batches_differ_from_its_commands_is_found() {
    let test =
        kotoba_sim::service::<Tickets>().clients(4, async |client| client.propose("take").await.map(drop));
    let failure = test.try_run().unwrap_err();
    assert!(failure.contains("depends on batching"), "{failure}");
}
