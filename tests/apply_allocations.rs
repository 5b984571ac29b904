//! What a new node costs the state machine and the default store in allocations.
//!
//! The test has a process of its own, because it counts what the whole process allocates.
#![cfg(feature = "node")]

use std::alloc::System;

use kotoba_db_cluster::{
    FeatureLevel,
    graph::{Command, Effect, GraphMachine, GraphOperation, NodeBlock, RequestId},
    raft::{GroupId, Index, Position, Term},
    storage::graph_store::{TablesOptions, TablesStore},
};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Too few for a flush.
const NODES: u64 = 2048;

fn creation(number: u64) -> bytes::Bytes {
    let properties = [("value".to_owned(), "x".repeat(256).into())].into();
    let block = NodeBlock { key: Some(number.to_string()), properties }.encode().unwrap();
    let request = RequestId(number);
    Command::execute("client", request, request, GraphOperation::CreateNode { block }).unwrap().encode()
}

#[test]
fn rows_take_no_allocations_of_their_own() {
    let directory = tempfile::tempdir().unwrap();
    let store = TablesStore::open(directory.path(), &TablesOptions::default()).unwrap();
    let commands: Vec<_> = (1..=NODES).map(creation).collect();
    let entries: Vec<_> =
        (1..).zip(&commands).map(|(at, command)| (Index(at), Term(1), &command[..])).collect();
    // A leader mostly applies one entry of a partition, a follower many.
    for (group, together, most) in [(GroupId(1), 1, 8), (GroupId(2), 64, 2)] {
        let mut machine =
            GraphMachine::create_at_level(&store, group, Position::ZERO, FeatureLevel::CURRENT).unwrap();
        let region = Region::new(ALLOCATOR);
        for batch in entries.chunks(together) {
            let effects = machine.apply_batch(&store, batch).unwrap();
            assert!(effects.iter().all(|(_, effect)| matches!(effect, Effect::Operation(Ok(_)))));
        }
        let counted = region.change().allocations + region.change().reallocations;
        assert_eq!(machine.applied().index, Index(NODES));
        assert!(counted <= most * entries.len(), "{counted} for {NODES} nodes, {together} at a time");
    }
}
