//! Shipping a group's state, and comparing replicas.

use std::io::Cursor;

use kotoba_store::graph_store::{Batch, ReadView, StoreError};

use super::*;
use crate::{
    state::digest::{commit_rows, full_digest, state_rows},
    transfer::snapshot::{ImportError, export, import},
};

pub(super) fn busy_bench(level: FeatureLevel) -> Bench {
    let mut bench = Bench::at_level(level);
    let nodes: Vec<Cid> = (0..300).map(|n| bench.ok(create_node(&n.to_string())).cid).collect();
    for pair in nodes.windows(2) {
        bench.ok(create_edge(pair[0], "next", pair[1], 1));
        bench.ok(update_node(pair[0], "x", 1));
    }
    bench.ok(GraphOperation::DeleteNode { cid: nodes[5] });
    bench
}

fn stream(bench: &Bench) -> Vec<u8> {
    let mut bytes = Vec::new();
    for chunk in export(bench.store.view(), GROUP).unwrap() {
        bytes.extend_from_slice(&chunk.unwrap());
    }
    bytes
}

#[test]
fn an_imported_state_is_the_exported_one() {
    LEVELS.into_iter().for_each(import_and_compare);
}

fn import_and_compare(level: FeatureLevel) {
    let bench = busy_bench(level);
    let bytes = stream(&bench);
    assert!(bytes.len() > 130_000, "several frames");
    let mut other = Bench::new();
    other.ok(create_node("something else"));
    let neighbour = crate::state::rows::key(GroupId(GROUP.0 + 1), rows::NODE, &[b"neighbour"]);
    let mut batch = Batch::new();
    batch.put(neighbour.clone(), Bytes::from_static(b"stays"));
    other.store.commit(batch).unwrap();

    let header = import(&other.store, GROUP, &mut Cursor::new(&bytes)).unwrap();
    assert_eq!(header.position, bench.machine.applied());
    let mut rows = rows_of(&other.store);
    assert_eq!(rows.remove(&neighbour), Some(Bytes::from_static(b"stays")));
    assert_eq!(rows, rows_of(&bench.store));
    let machine = GraphMachine::open(&other.store, GROUP).unwrap();
    assert_eq!(machine.digest(), bench.machine.digest());
    assert_eq!(full_digest(&other.store, GROUP).unwrap().0, machine.digest());
    // The snapshot includes the sessions, so a retry is recognized.
    other.machine = machine;
    let again = other.command(&request("test", 1, create_node("0"))).unwrap();
    assert_eq!(again.index, Index(2));
}

#[test]
fn a_view_exports_the_state_when_it_was_taken() {
    for level in LEVELS {
        let mut bench = busy_bench(level);
        let expected = stream(&bench);
        let mut chunks = export(bench.store.view(), GROUP).unwrap();
        let mut bytes = chunks.next().expect("a header").unwrap().to_vec();
        bench.ok(create_node("later"));
        for chunk in chunks {
            bytes.extend_from_slice(&chunk.unwrap());
        }
        assert_eq!(bytes, expected);
    }
}

#[test]
fn a_damaged_stream_changes_nothing() {
    LEVELS.into_iter().for_each(damage_a_stream);
}

fn damage_a_stream(level: FeatureLevel) {
    let bytes = stream(&busy_bench(level));
    let mut other = Bench::new();
    other.ok(create_node("kept"));
    let before = rows_of(&other.store);
    for at in [0, 9, 20, 40, 47, 50, 60, 70_000, bytes.len() - 30, bytes.len() - 1] {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x40;
        let error = import(&other.store, GROUP, &mut Cursor::new(&damaged)).unwrap_err();
        assert!(matches!(error, ImportError::Damaged(_)), "{at}: {error}");
    }
    for length in [0, 10, 48, 60, 100_000, bytes.len() - 1] {
        let error = import(&other.store, GROUP, &mut Cursor::new(&bytes[..length])).unwrap_err();
        assert!(matches!(error, ImportError::Damaged(_)), "{length}: {error}");
    }
    let error = import(&other.store, GroupId(1), &mut Cursor::new(&bytes)).unwrap_err();
    assert!(matches!(error, ImportError::OtherGroup(7)));
    assert_eq!(rows_of(&other.store), before);
}

/// A duplicate row with valid checksums would count twice in the digest.
#[test]
fn rows_out_of_order_are_refused() {
    let mut bench = Bench::new();
    bench.ok(create_node("a"));
    let good = stream(&bench);
    let (header, frame) = good.split_at(48);
    let length = u32::from_le_bytes(frame[..4].try_into().unwrap()) as usize;
    let twice = [&frame[8..8 + length], &frame[8..8 + length]].concat();
    let digest = bench.machine.digest().wrapping_mul(2);
    let (_, rows) = full_digest(&bench.store, GROUP).unwrap();
    let checksum = |bytes: &[u8]| crc32fast::hash(bytes).to_le_bytes();
    let header = [&header[..28], &digest.to_le_bytes()].concat();
    let trailer = [&(2 * rows).to_le_bytes()[..], &digest.to_le_bytes()].concat();
    let mut bytes = [&header[..], &checksum(&header), &(2 * length as u32).to_le_bytes()].concat();
    bytes.extend([&checksum(&twice)[..], &twice, &[0; 4], &checksum(&trailer), &trailer].concat());
    let error = import(&MemoryStore::new(), GROUP, &mut Cursor::new(&bytes)).unwrap_err();
    assert!(matches!(error, ImportError::Damaged("the rows are not in order")), "{error}");
}

#[test]
fn an_interrupted_import_is_seen_and_done_again() {
    LEVELS.into_iter().for_each(interrupt_an_import);
}

fn interrupt_an_import(level: FeatureLevel) {
    let bench = busy_bench(level);
    let bytes = stream(&bench);
    let (mut commits, mut has_no_state) = (0, 0);
    loop {
        let mut other = Bench::new();
        other.ok(create_node("replaced"));
        let failing = Failing::after(&other.store, commits);
        match import(&failing, GROUP, &mut Cursor::new(&bytes)) {
            Ok(_) => break,
            Err(ImportError::Store(_)) => {}
            Err(other) => panic!("{other}"),
        }
        if let Some(applied) = applied(&other.store, GROUP).unwrap() {
            // Rows of release 0.1 are staged, so the old state is intact.
            assert!(commits == 0 || level == FeatureLevel::FIRST);
            assert_eq!(applied.digest, full_digest(&other.store, GROUP).unwrap().0);
        } else {
            has_no_state += 1;
            assert_eq!(GraphMachine::open(&other.store, GROUP).err(), Some(StoreError::NoState(GROUP.0)));
            assert!(export(other.store.view(), GROUP).is_err());
        }
        import(&other.store, GROUP, &mut Cursor::new(&bytes)).unwrap();
        assert_eq!(rows_of(&other.store), rows_of(&bench.store));
        commits += 1;
    }
    assert!(has_no_state > 2, "the import takes several commits: {commits}");
}

#[test]
fn a_failed_commit_leaves_the_batch_out() {
    let mut bench = Bench::new();
    bench.ok(create_node("a"));
    let before = rows_of(&bench.store);
    let failing = Failing::after(&bench.store, 0);
    let command = request("test", 2, create_node("b")).encode();
    let entries: [(Index, Term, &[u8]); 1] = [(Index(3), Term(1), &command)];
    assert!(bench.machine.apply_batch(&failing, &entries).is_err());
    assert_eq!(rows_of(&bench.store), before);
    // After reopening, the machine applies the entry.
    bench.machine = GraphMachine::open(&bench.store, GROUP).unwrap();
    assert!(matches!(bench.apply(&entries)[..], [(Index(3), Effect::Operation(Ok(_)))]));
}

#[test]
fn rows_of_another_state_machine_travel_too() {
    let (store, other, meta) = (MemoryStore::new(), MemoryStore::new(), GroupId::META);
    let key = |name: &[u8]| crate::state::rows::key(meta, 0x40, &[name]);
    for (index, changes) in [(1, [("a", Some("1")), ("b", Some("2"))]), (2, [("a", Some("3")), ("b", None)])]
    {
        let mut batch = Batch::new();
        for (name, value) in changes {
            match value {
                Some(value) => batch.put(key(name.as_bytes()), value),
                None => batch.remove(key(name.as_bytes())),
            }
        }
        let applied = commit_rows(&store, meta, Position::new(Index(index), Term(1)), batch).unwrap();
        assert_eq!(applied.digest, full_digest(&store, meta).unwrap().0);
    }
    let mut bytes = Vec::new();
    export(store.view(), meta).unwrap().for_each(|chunk| bytes.extend_from_slice(&chunk.unwrap()));
    import(&other, meta, &mut Cursor::new(&bytes)).unwrap();
    assert_eq!(rows_of(&other), rows_of(&store));
    assert_eq!(other.get(&key(b"a")).unwrap().as_deref(), Some(&b"3"[..]));
}

#[test]
fn rows_can_be_compared_page_by_page() {
    LEVELS.into_iter().for_each(compare_page_by_page);
}

fn compare_page_by_page(level: FeatureLevel) {
    let bench = busy_bench(level);
    let all = state_rows(&bench.store, GROUP, None, usize::MAX).unwrap();
    let (_, count) = full_digest(&bench.store, GROUP).unwrap();
    assert_eq!(all.len() as u64, count);
    let mut paged = Vec::new();
    loop {
        let after = paged.last().map(|row: &crate::state::digest::StateRow| row.key.clone());
        let page = state_rows(&bench.store, GROUP, after.as_deref(), 100).unwrap();
        let done = page.len() < 100;
        paged.extend(page);
        if done {
            break;
        }
    }
    assert_eq!(paged, all);
}

#[cfg(feature = "node")]
#[test]
fn a_backup_at_level_7_has_the_bytes_of_level_6() {
    let [old, new] = [FeatureLevel::NEW_NODES, FeatureLevel::AVAILABILITY].map(busy_bench);
    let bytes = |export: snapshot::Export<_>| export.map(Result::unwrap).collect::<Vec<_>>().concat();
    let expected = bytes(snapshot::export(old.store.view(), GROUP).unwrap());
    assert!(bytes(snapshot::export(new.store.view(), GROUP).unwrap()) != expected);
    for bench in [old, new] {
        assert!(bytes(snapshot::export_backup(bench.store.view(), GROUP).unwrap()) == expected);
    }
}
