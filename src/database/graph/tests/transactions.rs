//! Transactions on real blocks.

mod change_rows;
mod constraints;
mod imports;
mod staging;

use std::io::Cursor;

use kotoba_txn::{Attempt, Holder, Outcome as Done, Timestamp};

use super::*;
use crate::{
    read::{entity, mvcc::reader::MvccReader},
    state::transaction::{Answer, Entry, RowKey, Seen, Write, entry_bytes},
    transfer::snapshot::{export, import},
};

const HERE: GroupId = GROUP;
const ELSEWHERE: GroupId = GroupId(8);

struct Partition {
    bench: Bench,
    requests: u64,
}

impl Partition {
    fn new() -> Self {
        Self { bench: Bench::at_level(FeatureLevel::TRANSACTIONS), requests: 0 }
    }

    fn again(&mut self, request: u64, entry: &Entry) -> Answer {
        let index = self.bench.machine.applied().index.next();
        let payload = entry_bytes("coordinator", RequestId(request), RequestId(0), entry);
        assert_eq!(self.bench.apply(&[(index, Term(1), &payload)]), [(index, Effect::Nothing)]);
        self.bench.check_digest();
        match self.bench.machine.take_transaction_results()[..] {
            [(at, answer)] if at == index => answer,
            ref other => panic!("one answer expected, not {other:?}"),
        }
    }

    fn enter(&mut self, entry: &Entry) -> Done {
        self.requests += 1;
        self.again(self.requests, entry).expect("a new request")
    }

    /// The property `x` of a node at a timestamp.
    fn seen(&self, node: Cid, timestamp: u64) -> Option<Value> {
        let reader = MvccReader::new(&self.bench.store, GROUP, Timestamp(timestamp)).unwrap();
        let entity = reader.entity(node).unwrap().filter(|entity| !entity.deleted)?;
        Some(entity.properties.get("x").cloned().unwrap_or(Value::Null))
    }
}

fn attempt(age: u64) -> Attempt {
    Attempt { age: Timestamp(age), coordinator: 1, number: age }
}

fn holder(age: u64, primary: GroupId) -> Holder {
    Holder { attempt: attempt(age), primary }
}

/// The next version of a node, with this `x`.
fn next(node: Cid, previous: Cid, x: i64) -> Write {
    let properties = [("x".to_owned(), Value::Int(x))].into();
    let generation = Generation::FIRST;
    let block = VersionBlock { identity: node, previous, generation, deleted: false, properties };
    Write { place: RowKey::node(node), block: block.encode().unwrap().to_vec(), then: None }
}

fn first(name: &str) -> (Cid, Write) {
    let block = NodeBlock { key: Some(name.to_owned()), properties: Properties::new() }.encode().unwrap();
    let cid = Cid::of(&block);
    (cid, Write { place: RowKey::node(cid), block: block.to_vec(), then: None })
}

#[test]
fn readers_see_the_versions_below_their_timestamp() {
    let mut partition = Partition::new();
    let (node, create) = first("a");
    assert_eq!(
        partition.enter(&Entry::Write { write: create, after: Timestamp(0) }),
        Done::Written(Timestamp(0))
    );
    partition.enter(&Entry::Advance(Timestamp(5)));
    let update = next(node, node, 1);
    let version = Cid::of(&update.block);
    assert_eq!(
        partition.enter(&Entry::Write { write: update, after: Timestamp(2) }),
        Done::Written(Timestamp(5))
    );
    // A transaction commits at 9, while the clock has come to 12.
    let lock = Entry::Lock { holder: holder(6, ELSEWHERE), writes: vec![next(node, version, 2)] };
    assert_eq!(partition.enter(&lock), Done::Locked);
    partition.enter(&Entry::Advance(Timestamp(12)));
    partition.enter(&Entry::Finish { attempt: attempt(6), decision: Some(Timestamp(9)) });
    let seen = [0, 1, 5, 6, 9, 10, 13].map(|timestamp| partition.seen(node, timestamp));
    let [none, x1, x2] = [Value::Null, Value::Int(1), Value::Int(2)].map(Some);
    assert_eq!(seen, [None, none.clone(), none, x1.clone(), x1, x2.clone(), x2]);
}

#[test]
fn a_replica_is_complete_up_to_its_clock_or_its_oldest_lock() {
    let mut partition = Partition::new();
    let lock = |age, name| Entry::Lock { holder: holder(age, ELSEWHERE), writes: vec![first(name).1] };
    for (entry, below) in [
        (Entry::Advance(Timestamp(5)), 6),
        (lock(2, "a"), 6),
        (lock(8, "b"), 6),
        (Entry::Advance(Timestamp(12)), 6),
        (Entry::Finish { attempt: attempt(2), decision: Some(Timestamp(7)) }, 9),
        (Entry::Finish { attempt: attempt(8), decision: None }, 13),
    ] {
        partition.enter(&entry);
        let found = crate::read::closed::complete_below(&partition.bench.store, GROUP).unwrap();
        assert_eq!(found, Timestamp(below), "after {entry:?}");
    }
}

#[test]
fn a_locked_row_waits_for_its_primary() {
    let mut partition = Partition::new();
    let (node, create) = first("a");
    let lock = Entry::Lock { holder: holder(3, HERE), writes: vec![create.clone()] };
    assert_eq!(partition.enter(&lock), Done::Locked);
    assert_eq!(partition.again(1, &lock), Ok(Done::Locked), "the same request");
    assert!(entity(&partition.bench.store, GROUP, node).unwrap().is_none(), "nothing is there yet");
    let other = Entry::Lock { holder: holder(4, HERE), writes: vec![create.clone()] };
    assert_eq!(partition.enter(&other), Done::Met(holder(3, HERE)));
    let single = Entry::Write { write: create, after: Timestamp(0) };
    assert_eq!(partition.enter(&single), Done::Met(holder(3, HERE)));
    let request = partition.requests;
    let commit = Entry::Commit { attempt: attempt(3), at: Timestamp(7), others: vec![ELSEWHERE] };
    assert_eq!(partition.enter(&commit), Done::Decided(Some(Timestamp(7))));
    assert_eq!(partition.enter(&Entry::Abort(attempt(3))), Done::Decided(Some(Timestamp(7))), "too late");
    assert!(entity(&partition.bench.store, GROUP, node).unwrap().is_some());
    assert_eq!(partition.again(request, &single), Ok(Done::Refused), "it is there already");
    partition.enter(&Entry::Forget(attempt(3)));
    assert_eq!(partition.enter(&Entry::Abort(attempt(3))), Done::Decided(None));
}

#[test]
fn operations_of_clients_wait_at_locked_rows() {
    let mut partition = Partition::new();
    let node = partition.bench.ok(create_node("a")).cid;
    let lock = Entry::Lock { holder: holder(3, HERE), writes: vec![next(node, node, 1)] };
    assert_eq!(partition.enter(&lock), Done::Locked);
    let update = request("c", 1, update_node(node, "x", 2));
    assert_eq!(partition.bench.command(&update), Err(GraphError::Locked { cid: node }));
    assert_eq!(partition.bench.run(create_edge(node, "l", node, 1)), Err(GraphError::Locked { cid: node }));
    assert_eq!(partition.enter(&Entry::Abort(attempt(3))), Done::Decided(None));
    assert!(partition.bench.command(&update).is_ok(), "the same request is carried out now");
    assert_eq!(partition.seen(node, 1), Some(Value::Int(2)));
}

#[test]
fn operations_of_clients_wait_for_a_node_that_is_being_created() {
    let (node, create) = first("a");
    for (level, refusal) in [
        (FeatureLevel::TIE_BREAKERS, GraphError::NotFound { cid: node }),
        (FeatureLevel::NEW_NODES, GraphError::Locked { cid: node }),
    ] {
        let mut partition = Partition { bench: Bench::at_level(level), requests: 0 };
        partition.enter(&Entry::Lock { holder: holder(3, ELSEWHERE), writes: vec![create.clone()] });
        let update = request("c", 1, update_node(node, "x", 2));
        assert_eq!(partition.bench.command(&update), Err(refusal));
        partition.enter(&Entry::Finish { attempt: attempt(3), decision: Some(Timestamp(7)) });
        assert_eq!(partition.bench.command(&update).is_ok(), level == FeatureLevel::NEW_NODES);
    }
}

#[test]
fn a_single_read_reports_the_locks_that_affect_it() {
    use crate::state::transaction::{ReadScope, holders_of};
    let mut partition = Partition::new();
    let [changed, deleted] = ["a", "b"].map(|name| partition.bench.ok(create_node(name)).cid);
    let edge = partition.bench.ok(create_edge(deleted, "l", changed, 1)).cid;
    assert_eq!(holders_of(&partition.bench.store, GROUP, ReadScope::Everything, None), Ok(None));
    let (generation, properties) = (Generation::FIRST, Properties::new());
    let end = VersionBlock { identity: deleted, previous: deleted, generation, deleted: true, properties };
    let end = Write { place: RowKey::node(deleted), block: end.encode().unwrap().to_vec(), then: None };
    let (new, create) = first("c");
    for (age, write) in (1..).zip([next(changed, changed, 1), end, create]) {
        partition.enter(&Entry::Lock { holder: holder(age, ELSEWHERE), writes: vec![write] });
    }
    for (concern, ages) in [
        (ReadScope::Everything, &[1, 2, 3][..]),
        (ReadScope::Entity(changed), &[1]),
        (ReadScope::Entity(edge), &[2]),
        (ReadScope::Lives(&[changed, deleted, new]), &[2, 3]),
        (ReadScope::Lives(&[changed]), &[]),
    ] {
        let expected = ages.iter().map(|age| holder(*age, ELSEWHERE)).collect();
        assert_eq!(
            holders_of(&partition.bench.store, GROUP, concern, None),
            Ok(Some(expected)),
            "{concern:?}"
        );
    }
}

#[test]
fn a_replica_that_restarts_after_a_request_at_a_locked_row_does_not_diverge() {
    // That request creates one client's session, and drops an outcome of the other's.
    for client in ["newcomer", "coordinator"] {
        let [running, restarted] = [false, true].map(|restarts| {
            let mut partition = Partition::new();
            let lock = |age| Entry::Lock { holder: holder(age, HERE), writes: vec![first("a").1] };
            assert_eq!(partition.enter(&lock(3)), Done::Locked);
            let bench = &mut partition.bench;
            let payload = entry_bytes(client, RequestId(2), RequestId(2), &lock(4));
            for _ in 0..2 {
                bench.apply(&[(bench.machine.applied().index.next(), Term(1), &payload)]);
                if restarts {
                    bench.machine = GraphMachine::open(&bench.store, GROUP).unwrap();
                }
            }
            bench.machine.digest()
        });
        assert_eq!(running, restarted, "{client}");
    }
}

#[test]
fn a_transaction_within_a_partition_needs_what_it_read() {
    let mut partition = Partition::new();
    let (node, create) = first("a");
    let (other, _) = first("b");
    let absent = Seen { place: RowKey::node(other), version: None };
    let whole = |reads, writes| Entry::Transact { from: Timestamp(4), reads, writes };
    let done = partition.enter(&whole(vec![absent.clone()], vec![create]));
    assert_eq!(done, Done::Committed(Timestamp(4)));
    let stale = Seen { place: RowKey::node(node), version: None };
    assert_eq!(partition.enter(&whole(vec![stale], vec![next(node, node, 1)])), Done::Refused);
    assert_eq!(
        partition.enter(&whole(vec![absent], vec![next(node, other, 1)])),
        Done::Refused,
        "another version"
    );
    assert_eq!(partition.seen(node, 5), Some(Value::Null));
}

#[test]
fn snapshots_carry_locks_and_timestamps() {
    let mut partition = Partition::new();
    let (node, create) = first("a");
    partition.enter(&Entry::Lock { holder: holder(3, ELSEWHERE), writes: vec![create] });
    partition.enter(&Entry::Advance(Timestamp(9)));
    partition.enter(&Entry::Finish { attempt: attempt(3), decision: Some(Timestamp(5)) });
    partition.enter(&Entry::Lock { holder: holder(8, HERE), writes: vec![next(node, node, 1)] });
    let stream: Vec<u8> = export(partition.bench.store.view(), GROUP)
        .unwrap()
        .flat_map(|chunk| chunk.unwrap().to_vec())
        .collect();
    let store = MemoryStore::new();
    import(&store, GROUP, &mut Cursor::new(&stream)).unwrap();
    assert_eq!(rows_of(&store), rows_of(&partition.bench.store));
    partition.bench.machine = GraphMachine::open(&store, GROUP).unwrap();
    partition.bench.store = store;
    assert_eq!(
        partition.enter(&Entry::Write { write: next(node, node, 2), after: Timestamp(0) }),
        Done::Met(holder(8, HERE))
    );
    assert_eq!([5, 6].map(|timestamp| partition.seen(node, timestamp)), [None, Some(Value::Null)]);
}

#[test]
fn below_their_level_such_entries_are_malformed() {
    let entry = entry_bytes("c", RequestId(1), RequestId(0), &Entry::Advance(Timestamp(5)));
    for level in [FeatureLevel::FIRST, FeatureLevel::CONTENTS] {
        let mut bench = Bench::at_level(level);
        let malformed = Effect::Operation(Err(GraphError::Malformed));
        assert_eq!(bench.apply(&[(Index(2), Term(1), &entry)]), [(Index(2), malformed)]);
    }
    // An entry whose block does not match its row is malformed too.
    let (_, mut write) = first("a");
    write.place = RowKey::node(first("b").0);
    let entry = entry_bytes("c", RequestId(1), RequestId(0), &Entry::Write { write, after: Timestamp(0) });
    let mut bench = Bench::at_level(FeatureLevel::TRANSACTIONS);
    let malformed = Effect::Operation(Err(GraphError::Malformed));
    assert_eq!(bench.apply(&[(Index(2), Term(1), &entry)]), [(Index(2), malformed)]);
}

#[test]
fn an_entry_with_an_oversized_edge_label_is_malformed() {
    let write = Write { block: malformed::edge_with_oversized_label().to_vec(), ..first("a").1 };
    let entry = entry_bytes("c", RequestId(1), RequestId(0), &Entry::Write { write, after: Timestamp(0) });
    let effects = Partition::new().bench.apply(&[(Index(2), Term(1), &entry)]);
    assert_eq!(effects, [(Index(2), Effect::Operation(Err(GraphError::Malformed)))]);
}
