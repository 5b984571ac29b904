//! The layout of release 0.1, and its conversion.

use kotoba_store::graph_store::{Batch, StoreError};

use super::{snapshots::busy_bench, *};

/// A store as that release would have left it, with rows that were changed before.
fn old_store(bench: &Bench, change: impl FnOnce(&mut BTreeMap<Vec<u8>, Bytes>)) -> MemoryStore {
    let old = migrate::fixture::old_rows(&bench.store, GROUP).unwrap();
    let mut rows = old.into_iter().map(|(key, row)| (key, row.into())).collect();
    change(&mut rows);
    let (store, mut batch) = (MemoryStore::new(), Batch::new());
    rows.into_iter().for_each(|(key, row)| batch.put(key, row));
    let applied = Applied { position: bench.machine.applied(), digest: 0 };
    batch.put(Applied::key(GROUP), applied.encode());
    store.commit(batch).unwrap();
    store
}

/// The key of the one row of a table.
fn key_in(rows: &BTreeMap<Vec<u8>, Bytes>, table: u8) -> Vec<u8> {
    rows.keys().find(|key| key[4] == table).expect("there is one").clone()
}

#[test]
fn a_graph_of_release_0_1_is_converted() {
    let bench = busy_bench(FeatureLevel::FIRST);
    let store = old_store(&bench, |_| {});
    let machine = GraphMachine::open(&store, GROUP).unwrap();
    assert_eq!((machine.applied(), machine.digest()), (bench.machine.applied(), bench.machine.digest()));
    assert_eq!(rows_of(&store), rows_of(&bench.store));
}

#[test]
fn an_interrupted_conversion_is_done_again() {
    let bench = busy_bench(FeatureLevel::FIRST);
    let expected = rows_of(&bench.store);
    let mut commits = 0;
    loop {
        let store = old_store(&bench, |_| {});
        let done = GraphMachine::open(&Failing::after(&store, commits), GROUP).is_ok();
        let machine = GraphMachine::open(&store, GROUP).unwrap();
        assert_eq!((machine.digest(), rows_of(&store)), (bench.machine.digest(), expected.clone()));
        if done {
            break;
        }
        commits += 1;
    }
    assert!(commits > 4, "a conversion takes several commits: {commits}");
}

/// The digest is that release's own, so the fixture has the rows that it had.
#[test]
fn the_fixture_writes_the_rows_of_release_0_1() {
    let mut bench = Bench::new();
    let [a, b] = ["a", "b"].map(|name| bench.ok(create_node(name)).cid);
    let edge = bench.ok(create_edge(a, "knows", b, 1)).cid;
    bench.ok(update_edge(edge, "since", 7, 1));
    bench.ok(update_node(b, "x", 1));
    bench.ok(GraphOperation::DeleteNode { cid: b });
    bench.ok(delete_edge(edge, 1));
    bench.ok(create_node("b"));
    let rows = migrate::fixture::old_rows(&bench.store, GROUP).unwrap();
    let sum = rows.iter().map(|(key, row)| digest::row_sum(key, row)).fold(0, u128::wrapping_add);
    assert_eq!(format!("{sum:032x}"), "dc912646df9de5e95be31ce1df62c75f");
}

#[test]
fn a_cyclic_history_is_damaged() {
    let mut bench = Bench::new();
    let cid = bench.ok(create_node("a")).cid;
    let version = bench.ok(update_node(cid, "x", 1)).version;
    let circle = VersionBlock {
        identity: cid,
        previous: version,
        generation: Generation::FIRST,
        deleted: false,
        properties: Properties::new(),
    };
    let store = old_store(&bench, |rows| {
        let block = circle.encode().unwrap();
        let row = [&[0][..], &3_u64.to_le_bytes(), &block].concat();
        rows.insert(key_in(rows, 0x12), row.into());
    });
    assert_eq!(GraphMachine::open(&store, GROUP).err(), Some(StoreError::Damaged("the order of versions")));
}

#[test]
fn a_generation_that_no_version_began_is_damaged() {
    let mut bench = Bench::new();
    let receipt = bench.ok(create_node("a"));
    bench.ok(GraphOperation::DeleteNode { cid: receipt.cid });
    let store = old_store(&bench, |rows| {
        let key = key_in(rows, 0x11);
        let mut row = rows[&key].to_vec();
        row[1..9].fill(0xff);
        rows.insert(key, row.into());
    });
    let damaged = StoreError::Damaged("an entity's current version");
    assert_eq!(GraphMachine::open(&store, GROUP).err(), Some(damaged));
}

/// Index rows are derived from entities, and a comparison of replicas detects those that are inconsistent.
#[test]
fn rows_that_contradict_each_other_are_found() {
    for level in LEVELS {
        let bench = busy_bench(level);
        for (table, name) in
            [(rows::EDGE, "edge"), (rows::VERSION, "version"), (rows::IN, "in"), (rows::ENDED, "ended")]
        {
            let before = rows_of(&bench.store);
            let key = key_in(&before, table);
            let mut batch = Batch::new();
            batch.remove(key.clone());
            bench.store.commit(batch).unwrap();
            assert!(
                matches!(digest::full_digest(&bench.store, GROUP), Err(StoreError::Damaged(_))),
                "{name}"
            );
            let mut batch = Batch::new();
            batch.put(key.clone(), before[&key].clone());
            bench.store.commit(batch).unwrap();
        }
        bench.check_digest();
    }
}

#[test]
fn a_level_1_partition_of_a_later_release_adopts_its_content_digest() {
    let bench = busy_bench(FeatureLevel::FIRST);
    let (expected, digest) = (rows_of(&bench.store), bench.machine.digest());
    let mut batch = Batch::new();
    batch.put(layout::key(GROUP), [&layout::ROW[..], &digest.to_le_bytes()].concat());
    batch.put(Applied::key(GROUP), Applied { position: bench.machine.applied(), digest: 7 }.encode());
    bench.store.commit(batch).unwrap();
    // A snapshot can be built before the partition is opened.
    let stream =
        Vec::from_iter(snapshot::export(bench.store.view(), GROUP).unwrap().flat_map(Result::unwrap));
    assert_eq!(snapshot::check(GROUP, &mut &stream[..]).unwrap().digest, digest);
    assert_eq!(GraphMachine::open(&bench.store, GROUP).unwrap().digest(), digest);
    assert_eq!(rows_of(&bench.store), expected);
}
