//! Change rows across their activation, snapshots and backups.

use kotoba_txn::PropertySet;

use super::*;
use crate::{
    level_entry,
    read::{
        closed::complete_below,
        mvcc::{Filter, ReadOp, ReadRequest, read_snapshot},
        read_set::ReadSet,
    },
    state::rows::{CHANGE, CLOCK, table_of},
};

fn raise(partition: &mut Partition) {
    let index = partition.bench.machine.applied().index.next();
    partition.bench.apply(&[(index, Term(1), &level_entry(FeatureLevel::CHANGE_ROWS))]);
}

fn write(partition: &mut Partition, name: &str, at: u64) {
    let entry = Entry::Write { write: first(name).1, after: Timestamp(at) };
    assert_eq!(partition.enter(&entry), Done::Written(Timestamp(at)));
}

fn scan_of_all_nodes() -> ReadSet {
    let mut reads = ReadSet::default();
    reads.add([GROUP], &ReadOp::NodesLike(vec![Filter::default()]));
    reads
}

/// Whether a scan of all nodes at `since` still holds at `at`.
fn holds(store: &MemoryStore, since: u64, at: u64) -> bool {
    let reads = scan_of_all_nodes();
    let mut validation = reads.validation(Timestamp(since), &PropertySet::All);
    let [check] = validation.next_round().try_into().expect("one request");
    let (timestamp, admitted, read_op) = (Timestamp(at), Index(u64::MAX), (*check.read_op).clone());
    let request = ReadRequest {
        timestamp,
        admitted,
        read_op,
        after: None,
        until: None,
        limit: u32::MAX,
        ignored: Vec::new(),
    };
    validation.on_response(check, read_snapshot(store, GROUP, &request).unwrap())
}

fn count(store: &MemoryStore, table: u8) -> usize {
    rows_of(store).keys().filter(|key| table_of(key) == Some(table)).count()
}

/// Versions at 5 before the activation, and at 10 and 20 after it.
fn upgraded() -> Partition {
    let mut partition = Partition { bench: Bench::at_level(FeatureLevel::STAGED_COMMITS), requests: 0 };
    write(&mut partition, "a", 5);
    raise(&mut partition);
    write(&mut partition, "b", 10);
    write(&mut partition, "c", 20);
    partition
}

#[test]
fn validation_covers_the_start_timestamp_and_refuses_what_is_older_than_the_change_rows() {
    let partition = upgraded();
    let ranges = [(5, 6), (6, 10), (6, 11), (10, 11), (11, 20), (11, 21), (21, 30)];
    let valid = ranges.map(|(since, at)| holds(&partition.bench.store, since, at));
    assert_eq!(valid, [false, true, false, false, true, false, true]);
    assert_eq!([CHANGE, CLOCK].map(|table| count(&partition.bench.store, table)), [2, 2]);
    let nodes = ["a", "b", "c"].map(|name| first(name).0);
    let visible = |timestamp| nodes.iter().filter(|node| partition.seen(**node, timestamp).is_some()).count();
    assert_eq!([5, 6, 10, 11, 21].map(visible), [0, 1, 1, 2, 3]);
}

#[test]
fn a_snapshot_gives_the_same_change_rows() {
    let (partition, copy) = (upgraded(), MemoryStore::new());
    let chunks: Vec<_> = export(partition.bench.store.view(), GROUP).unwrap().map(Result::unwrap).collect();
    import(&copy, GROUP, &mut Cursor::new(chunks.concat())).unwrap();
    assert_eq!(rows_of(&copy), rows_of(&partition.bench.store));
}

#[cfg(feature = "node")]
#[test]
fn a_restored_backup_keeps_its_history_and_begins_its_change_rows_anew() {
    let (original, store) = (upgraded(), MemoryStore::new());
    let export = crate::transfer::snapshot::export_backup(original.bench.store.view(), GROUP).unwrap();
    import(&store, GROUP, &mut Cursor::new(export.map(Result::unwrap).collect::<Vec<_>>().concat())).unwrap();
    let machine = GraphMachine::open(&store, GROUP).unwrap();
    assert_eq!(
        (machine.level(), machine.clock(), count(&store, CHANGE)),
        (FeatureLevel::NEW_NODES, Timestamp(20), 0)
    );
    let mut restored = Partition { bench: Bench { store, machine, request: 0 }, requests: original.requests };
    write(&mut restored, "d", 25);
    raise(&mut restored);
    write(&mut restored, "e", 30);
    assert_eq!(
        [(25, 26), (26, 30), (26, 31)].map(|(since, at)| holds(&restored.bench.store, since, at)),
        [false, true, false]
    );
    let nodes = ["a", "b", "c", "d", "e"].map(|name| first(name).0);
    let visible = |timestamp| nodes.iter().filter(|node| restored.seen(**node, timestamp).is_some()).count();
    assert_eq!([6, 11, 21, 25, 26, 31].map(visible), [1, 2, 3, 3, 4, 5]);
}

#[test]
fn a_lock_remembers_the_clock_that_is_overwritten_later() {
    let mut partition = Partition { bench: Bench::at_level(FeatureLevel::STAGED_COMMITS), requests: 0 };
    let lock = |age, name| Entry::Lock { holder: holder(age, ELSEWHERE), writes: vec![first(name).1] };
    partition.enter(&Entry::Advance(Timestamp(5)));
    partition.enter(&lock(2, "a"));
    raise(&mut partition);
    for (entry, below) in [
        (Entry::Advance(Timestamp(9)), 6),
        (lock(3, "b"), 6),
        (Entry::Advance(Timestamp(12)), 6),
        (Entry::Finish { attempt: attempt(2), decision: Some(Timestamp(7)) }, 10),
        (Entry::Finish { attempt: attempt(3), decision: None }, 13),
    ] {
        partition.enter(&entry);
        assert_eq!(complete_below(&partition.bench.store, GROUP), Ok(Timestamp(below)), "after {entry:?}");
    }
}

#[test]
fn a_one_phase_commit_is_refused_by_a_version_and_deferred_by_an_intent() {
    let mut partition = upgraded();
    let commit = |from, name| {
        let reads = scan_of_all_nodes().within(GROUP, &PropertySet::All).expect("one partition");
        Entry::OnePhase { from: Timestamp(from), reads, writes: vec![first(name).1] }
    };
    assert_eq!(partition.enter(&commit(20, "d")), Done::Refused);
    assert_eq!(partition.enter(&commit(21, "d")), Done::Committed(Timestamp(21)));
    partition.enter(&Entry::Lock { holder: holder(22, ELSEWHERE), writes: vec![first("e").1] });
    assert_eq!(partition.enter(&commit(23, "f")), Done::Inconclusive);
    let request = partition.requests;
    partition.enter(&Entry::Finish { attempt: attempt(22), decision: None });
    assert_eq!(partition.again(request, &commit(23, "f")), Ok(Done::Inconclusive));
}
