//! Snapshots for the `backup` of earlier releases.

use kotoba_txn::{Attempt, Holder, Timestamp};

use super::{snapshots::busy_bench, *};
use crate::{
    single::Extras,
    transaction::{Entry, RowKey, Write, advance_bytes, entry_bytes},
};

fn downgraded(bench: &Bench, latest: u64) -> Result<Vec<u8>, DowngradeError> {
    let chunks: Result<Vec<_>, _> = Downgrade::new(bench.store.view(), GROUP, Timestamp(latest))?.collect();
    Ok(chunks?.concat())
}

fn apply(bench: &mut Bench, entry: &[u8]) {
    bench.apply(&[(bench.machine.applied().index.next(), Term(1), entry)]);
}

#[test]
fn the_same_writes_give_the_same_bytes_as_at_the_first_level() {
    let [first, current] = [FeatureLevel::FIRST, FeatureLevel::CURRENT].map(|level| {
        let mut bench = busy_bench(level);
        bench.ok(create_node(&"several steps".repeat(30_000)));
        bench.run(update_node(node_cid("missing"), "x", 1)).unwrap_err();
        bench
    });
    let chunks: Result<Vec<_>, _> = snapshot::export(first.store.view(), GROUP).unwrap().collect();
    assert!(downgraded(&current, 0).unwrap() == chunks.unwrap().concat());
}

#[test]
fn a_backup_at_level_7_has_the_bytes_of_level_6() {
    let [old, new] = [FeatureLevel::NEW_NODES, FeatureLevel::AVAILABILITY].map(busy_bench);
    let bytes = |export: snapshot::Export<_>| export.map(Result::unwrap).collect::<Vec<_>>().concat();
    let expected = bytes(snapshot::export(old.store.view(), GROUP).unwrap());
    assert!(bytes(snapshot::export(new.store.view(), GROUP).unwrap()) != expected);
    for bench in [old, new] {
        assert!(
            bytes(snapshot::export_compatible(bench.store.view(), GROUP, FeatureLevel::CHANGE_ROWS).unwrap())
                == expected
        );
    }
}

#[test]
fn blocks_that_the_release_cannot_decode_are_refused() {
    for (marks, operation) in [
        (Marks { labels: ["L".to_owned()].into(), ..Marks::default() }, create_node("b")),
        (
            Marks { types: [("name".to_owned(), "date".to_owned())].into(), ..Marks::default() },
            create_node("b"),
        ),
        (
            Marks { edge_key: Some("k".to_owned()), ..Marks::default() },
            create_edge(node_cid("a"), "l", node_cid("a"), 1),
        ),
    ] {
        let mut bench = Bench::at_level(FeatureLevel::CURRENT);
        bench.ok(create_node("a"));
        apply(
            &mut bench,
            &Extras { marks, ..Extras::default() }.before(&request("c", 1, operation).encode()),
        );
        assert_eq!(downgraded(&bench, 0), Err(DowngradeError::NewerBlocks));
    }
}

#[test]
fn what_a_cut_could_remove_is_refused() {
    let mut bench = Bench::at_level(FeatureLevel::CURRENT);
    bench.ok(create_node("a"));
    apply(&mut bench, &advance_bytes(Timestamp(5)));
    assert!(downgraded(&bench, 0).is_ok(), "a reader alone changes nothing");
    bench.ok(create_node("b"));
    assert_eq!(downgraded(&bench, 4), Err(DowngradeError::Concurrent));

    let block = NodeBlock { key: None, properties: Properties::new() }.encode().unwrap();
    let writes = vec![Write { place: RowKey::node(Cid::of(&block)), block: block.to_vec(), then: None }];
    let attempt = Attempt { age: Timestamp(5), coordinator: 1, number: 1 };
    let lock = Entry::Lock { holder: Holder { attempt, primary: GROUP }, writes };
    apply(&mut bench, &entry_bytes("c", RequestId(1), RequestId(0), &lock));
    assert_eq!(downgraded(&bench, 6), Err(DowngradeError::Concurrent));
    let commit = Entry::Commit { attempt, at: Timestamp(6), others: Vec::new() };
    apply(&mut bench, &entry_bytes("c", RequestId(2), RequestId(0), &commit));
    let (restored, bytes) = (MemoryStore::new(), downgraded(&bench, 6).unwrap());
    snapshot::import(&restored, GROUP, &mut std::io::Cursor::new(bytes)).unwrap();
    assert_eq!(read::block(&restored, GROUP, Cid::of(&block)), Ok(Some(block)));
    assert_eq!(clock_of(&restored, GROUP), Ok(Timestamp::ZERO));
}
