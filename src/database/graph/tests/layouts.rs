//! The layout of release 0.1, and its conversion.

use std::ops::ControlFlow;

use kotoba_store::graph_store::{Batch, StoreError};

use super::{snapshots::busy_bench, *};
use crate::{layout::State, read, rows::Applied};

/// A store as that release would have left it, with rows that were changed before.
fn old_store(bench: &Bench, change: impl FnOnce(&mut BTreeMap<Vec<u8>, Bytes>)) -> MemoryStore {
    let mut rows = BTreeMap::new();
    let state = State::of(&bench.store, GROUP).unwrap();
    assert!(matches!(state, State::Released { .. }));
    state
        .scan(&bench.store, GROUP, None, &mut |key, row| {
            rows.insert(key.to_vec(), Bytes::copy_from_slice(row));
            ControlFlow::Continue(())
        })
        .unwrap();
    change(&mut rows);
    let (store, mut batch) = (MemoryStore::new(), Batch::new());
    rows.into_iter().for_each(|(key, row)| batch.put(key, row));
    let applied = Applied { position: bench.machine.applied(), digest: bench.machine.digest() };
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

/// The digest of a known state as that release had it: replicas of both have to agree.
#[test]
fn a_digest_of_the_first_level_is_that_of_release_0_1() {
    let mut bench = Bench::new();
    let [a, b] = ["a", "b"].map(|name| bench.ok(create_node(name)).cid);
    let edge = bench.ok(create_edge(a, "knows", b, 1)).cid;
    bench.ok(update_edge(edge, "since", 7, 1));
    bench.ok(update_node(b, "x", 1));
    bench.ok(GraphOperation::DeleteNode { cid: b });
    bench.ok(delete_edge(edge, 1));
    bench.ok(create_node("b"));
    assert_eq!(format!("{:032x}", bench.machine.digest()), "dc912646df9de5e95be31ce1df62c75f");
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

/// A reader may ask a node of release 0.1 for the next page, or come from one.
#[test]
fn pages_of_the_first_level_go_on_where_release_0_1_would() {
    let mut bench = busy_bench(FeatureLevel::FIRST);
    let page = |bench: &Bench, after: Option<Vec<u8>>| {
        let page = read::Page { after, ..read::Page::first(97) };
        read::live_of_kind(&bench.store, GROUP, None, &page).unwrap()
    };
    let first = page(&bench, None);
    let last = first.items.last().expect("a full page").cid;
    assert_eq!(first.resume, Some(rows::key(GROUP, 0x10, &[last.digest()])));
    // The level rises in between.
    let raise = level_entry(FeatureLevel::CURRENT);
    bench.apply(&[(bench.machine.applied().index.next(), Term(1), &raise)]);
    let (mut found, mut after) = (first.items, first.resume);
    while let Some(key) = after {
        let next = page(&bench, Some(key));
        found.extend(next.items);
        after = next.resume;
    }
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let next = page(&bench, after);
        all.extend(next.items);
        after = next.resume;
        if after.is_none() {
            break;
        }
    }
    let sorted = |mut entities: Vec<read::Entity>| {
        entities.sort_by_key(|entity| entity.cid);
        entities
    };
    assert_eq!(sorted(found), sorted(all));
}
