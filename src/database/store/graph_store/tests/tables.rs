//! Tests specific to the LSM store: flushes and compactions under concurrent reads, dropping groups, and crashes.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
};

use proptest::prelude::*;

use super::*;

/// A write buffer so small that it flushes constantly.
fn small() -> TablesOptions {
    TablesOptions { write_buffer_bytes: 2_000, cache_bytes: 100_000, ..TablesOptions::default() }
}

pub(super) fn open(directory: &Path) -> TablesStore {
    TablesStore::open(directory, &small()).expect("the directory is usable")
}

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

fn is(view: &impl ReadView, expected: &Map) -> bool {
    let range = KeyRange::prefix(&[]);
    let mut ours = rows(view, &range, Order::Ascending, usize::MAX);
    let forward = ours.iter().map(|(key, value)| (key, value)).eq(expected);
    ours = rows(view, &range, Order::Descending, usize::MAX);
    forward && ours.iter().map(|(key, value)| (key, value)).eq(expected.iter().rev())
}

#[derive(Clone, Debug)]
enum Step {
    Commit(u8, Vec<(u8, Option<u8>)>),
    End(u8),
    Persist,
    View,
    /// Everything that is not on disk is lost.
    Crash,
}

fn any_steps() -> impl Strategy<Value = Vec<Step>> {
    let change = (0_u8..12, proptest::option::weighted(0.7, any::<u8>()));
    let commit = (0_u8..4, proptest::collection::vec(change, 0..8));
    let step = prop_oneof![
        12 => commit.prop_map(|(group, changes)| Step::Commit(group, changes)),
        1 => (0_u8..4).prop_map(Step::End),
        1 => Just(Step::Persist),
        2 => Just(Step::View),
        1 => Just(Step::Crash),
    ];
    proptest::collection::vec(step, 1..60)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    /// Reads and views match an ordered map. A crash leaves the state as of some commit, no older than the last durable one.
    #[test]
    fn it_is_an_ordered_map_that_loses_only_the_newest_commits(steps in any_steps()) {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut store = open(directory.path());
        // The state after each commit since the last one known to be durable.
        let (mut past, mut views) = (vec![Map::new()], Vec::new());
        for step in steps {
            let mut now = past.last().expect("never empty").clone();
            match step {
                Step::Commit(group, changes) => {
                    let mut batch = Batch::new();
                    for (key, value) in changes {
                        // Rows so large that a few commits fill the memory.
                        let key = vec![0, 0, 0, group, key];
                        match value.map(|value| vec![value; 100]) {
                            Some(value) if now.insert(key.clone(), value.clone()).is_none() => batch.insert(key, value),
                            Some(value) => batch.put(key, value),
                            None => {
                                now.remove(&key);
                                batch.remove(key);
                            }
                        }
                    }
                    store.commit(batch).unwrap();
                    past.push(now);
                }
                Step::End(group) => {
                    store.drop_group(GroupId(u32::from(group))).unwrap();
                    now.retain(|key, _| key[3] != group);
                    past.push(now);
                }
                Step::Persist => {
                    store.persist().unwrap();
                    past = vec![now];
                }
                Step::View => views.push((store.view(), now)),
                Step::Crash => {
                    views.clear();
                    drop(store);
                    store = open(directory.path());
                    let found = past.iter().rposition(|then| is(&store, then));
                    prop_assert!(found.is_some(), "what is left was never there: {:?}", all(&store));
                    past = vec![past.swap_remove(found.expect("just looked at"))];
                }
            }
            prop_assert!(is(&store, past.last().expect("never empty")));
        }
        for (view, then) in views {
            prop_assert!(is(&view, &then));
        }
    }
}

#[test]
fn readers_see_whole_batches_while_rows_move_from_memory_to_tables_and_are_merged() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = open(directory.path());
    let done = AtomicBool::new(false);
    let write = |round: u32| {
        let mut batch = Batch::new();
        for id in 0..6_u8 {
            batch.put(vec![0, 0, 0, 1, id], round.to_le_bytes().repeat(50));
        }
        store.commit(batch).unwrap();
    };
    write(0);
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                let mut last = 0;
                while !done.load(Relaxed) {
                    let view = store.group_view(GroupId(1));
                    let rows = rows(&view, &KeyRange::prefix(&[0, 0, 0, 1]), Order::Ascending, usize::MAX);
                    assert_eq!(rows.len(), 6);
                    let round = |value: &[u8]| u32::from_le_bytes(*value.first_chunk().expect("four bytes"));
                    let first = round(&rows[0].1);
                    assert!(rows.iter().all(|(_, value)| round(value) == first), "half a batch");
                    assert!(first >= last, "an older state than before");
                    last = round(&store.get(&[0, 0, 0, 1, 5]).unwrap().expect("always there"));
                    assert!(last >= first);
                }
            });
        }
        // However slow the threads of the store are.
        let has_seen_all = || {
            let figures = store.figures();
            figures.flushes > 20 && figures.merges > 0
        };
        (1..).take_while(|round| *round < 3_000 || !has_seen_all()).for_each(write);
        done.store(true, Relaxed);
    });
    store.persist().unwrap();
    assert!(store.tables().runs_max() < 100, "merges keep up: {:?}", store.figures());
}

#[test]
fn the_disk_is_locked_while_it_is_open_and_given_back_when_groups_end() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = open(directory.path());
    let second = TablesStore::open(directory.path(), &small());
    assert!(matches!(second, Err(StoreError::Io { action: "open", .. })));
    for id in 0..100_u8 {
        let mut batch = Batch::new();
        let noise = (0..100_u8).flat_map(|n| blake3::hash(&[n, id]).as_bytes().to_vec()).collect::<Vec<u8>>();
        batch.put(vec![0, 0, 0, 1, id], noise);
        store.commit(batch).unwrap();
    }
    store.persist().unwrap();
    let before = store.disk_bytes();
    assert!(before > 300_000);
    store.drop_group(GroupId(1)).unwrap();
    assert_eq!(all(&store), []);
    store.persist().unwrap();
    assert!(store.disk_bytes() < before / 10, "{} of {before} bytes are left", store.disk_bytes());
    let file = directory.path().join("file");
    std::fs::write(&file, b"x").unwrap();
    assert!(TablesStore::open(&file, &small()).is_err());
}

/// Every group writes a little all the time: the worst case for a store that keeps them apart.
#[test]
fn memory_stays_within_its_budget_however_many_groups_write() {
    const GROUPS: u32 = 4_096;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let options = TablesOptions { write_buffer_bytes: 4 << 20, ..TablesOptions::default() };
    let store = TablesStore::open(directory.path(), &options).unwrap();
    let (value, mut most) = (Bytes::from(vec![7; 2_000]), 0);
    for round in 0..4_u32 {
        for group in 1..=GROUPS {
            let mut batch = Batch::new();
            batch.put([group.to_be_bytes(), round.to_be_bytes()].concat(), value.clone());
            store.commit(batch).unwrap();
            most = most.max(store.figures().buffered_bytes);
        }
    }
    store.persist().unwrap();
    assert!(most <= options.write_buffer_bytes + 4_000, "{most} bytes");
    assert!(store.figures().flushes >= 8, "{:?}", store.figures());
    let last = [GROUPS.to_be_bytes(), 3_u32.to_be_bytes()].concat();
    assert_eq!(store.get(&last).unwrap(), Some(value));
}

#[test]
fn a_group_that_begins_during_a_merge_keeps_its_rows() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = open(directory.path());
    let done = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|threads| {
        threads.spawn(|| {
            while !done.load(std::sync::atomic::Ordering::Relaxed) {
                store.tables().merge_now();
            }
        });
        let lost = (0..150_u8).find(|round| {
            for group in 1..=4_u8 {
                store.drop_group(GroupId(group.into())).unwrap();
                let mut batch = Batch::new();
                batch.put(vec![0, 0, 0, group, 1], vec![*round]);
                store.commit(batch).unwrap();
            }
            // From then on they are read from the disk, where another merge may be under way.
            store.persist().unwrap();
            store.tables().merge_now();
            (1..=4).any(|group| store.get(&[0, 0, 0, group, 1]).unwrap().as_deref() != Some(&[*round][..]))
        });
        done.store(true, std::sync::atomic::Ordering::Relaxed);
        assert_eq!(lost, None, "the round that lost a row");
    });
}
