//! Work in proportion to the data, counted in rows that the store returns.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use kotoba_store::graph_store::{Batch, KeyRange, Order, ReadView, StoreError, Visitor};
use kotoba_txn::{Attempt, Holder, Timestamp};

use super::*;
use crate::{
    read::mvcc::{Filter, ReadOp, ReadRequest, Until, read_snapshot},
    state::{
        index::brief,
        transaction::{Entry, RowKey, Write, entry_bytes},
    },
};

/// A store or view that counts the rows read from it.
#[derive(Clone)]
struct Counting<S>(S, Arc<AtomicUsize>);

impl<S> Counting<S> {
    fn take_count(&self) -> usize {
        self.1.swap(0, Relaxed)
    }
}

impl<S: ReadView> ReadView for Counting<S> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.1.fetch_add(1, Relaxed);
        self.0.get(key)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        self.0.scan(range, order, &mut |key, row| {
            self.1.fetch_add(1, Relaxed);
            visit(key, row)
        })
    }
}

impl<S: GraphStore> GraphStore for Counting<S> {
    type View = Counting<S::View>;

    fn view(&self) -> Self::View {
        Counting(self.0.view(), Arc::clone(&self.1))
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        self.0.commit(batch)
    }

    fn persist(&self) -> Result<(), StoreError> {
        self.0.persist()
    }
}

/// A node and an edge of 8 KiB, each changed so many times.
fn with_history(level: FeatureLevel, changes: i64) -> (Bench, Cid) {
    let (mut bench, large) = (Bench::at_level(level), "x".repeat(8 << 10));
    let node = bench.ok(create_node(&large)).cid;
    let edge = bench.ok(create_edge(node, "l", node, 1)).cid;
    for change in 0..changes {
        bench.ok(update_node(node, "x", change));
        bench.ok(update_edge(edge, &large, change, 1));
    }
    (bench, node)
}

#[test]
fn a_snapshot_is_linear_in_the_versions_of_an_entity() {
    for level in LEVELS {
        let [small, large] = [100, 1000].map(|changes| {
            let store = Counting(with_history(level, changes).0.store, Arc::default());
            let chunks: Result<Vec<_>, _> = snapshot::export(store.view(), GROUP).unwrap().collect();
            snapshot::check(GROUP, &mut &chunks.unwrap().concat()[..]).unwrap();
            store.take_count()
        });
        assert!(large < 15 * small, "level {level}: {small} rows, then {large}");
    }
}

#[test]
fn a_page_of_history_decodes_only_its_versions() {
    let (bench, node) = with_history(FeatureLevel::CURRENT, 9);
    let all = read::history(&bench.store, GROUP, node).unwrap().unwrap();
    for (skip, expected) in [(0, 0..3), (3, 3..6), (9, 9..10), (u64::MAX, 0..0)] {
        let page = read::history_page(&bench.store, GROUP, node, skip, 20 << 10).unwrap().unwrap();
        assert_eq!((&page.versions[..], page.total), (&all[expected], 10));
    }
}

#[test]
fn a_past_version_is_found_without_reading_the_later_ones() {
    let mut bench = Bench::at_level(FeatureLevel::CURRENT);
    let node = bench.ok(create_node("counter")).cid;
    let versions = Vec::from_iter((1..=4000).map(|at| {
        enter(&mut bench, &Entry::Advance(Timestamp(at * Timestamp::STRIDE)));
        bench.ok(update_node(node, "x", at.cast_signed())).version
    }));
    let store = Counting(bench.store, Arc::default());
    for (version, at) in versions.iter().zip(1..).step_by(37) {
        let read_op = ReadOp::Nodes(vec![*node.digest()]);
        let timestamp = Timestamp((at + 1) * Timestamp::STRIDE);
        let found = read_snapshot(&store, GROUP, &ReadRequest { timestamp, read_op, ..seek(&[]) });
        assert_eq!(found.unwrap().found[0].version, *version.digest());
        assert!(store.take_count() < 40, "at {at}");
    }
}

const WRITER: Holder =
    Holder { attempt: Attempt { age: Timestamp(1), coordinator: 1, number: 1 }, primary: GROUP };

fn enter(bench: &mut Bench, entry: &Entry) {
    let index = bench.machine.applied().index.next();
    bench.apply(&[(index, Term(1), &entry_bytes("coordinator", RequestId(index.0), RequestId(0), entry))]);
}

/// Locks nodes `(:L {all: 0, few: n / 5})`.
fn lock(bench: &mut Bench, holder: Holder, nodes: std::ops::Range<i64>) {
    let marks = Marks { labels: ["L".to_owned()].into(), ..Marks::default() };
    let write = |n: i64| {
        let properties = [("all".to_owned(), Value::Int(0)), ("few".to_owned(), Value::Int(n / 5))].into();
        let block = NodeBlock { key: Some(n.to_string()), properties }.encode_with(&marks).unwrap();
        Write { place: RowKey::node(Cid::of(&block)), block: block.to_vec(), then: None }
    };
    enter(bench, &Entry::Lock { holder, writes: nodes.map(write).collect() });
}

fn seek(equal: &[(&str, i64)]) -> ReadRequest {
    let equal =
        equal.iter().map(|&(name, value)| (name.to_owned(), brief(&Value::Int(value), None).unwrap()));
    let read_op = ReadOp::NodesLike(vec![Filter { labels: vec!["L".to_owned()], equal: equal.collect() }]);
    let (timestamp, admitted) = (Timestamp(9), Index(u64::MAX));
    ReadRequest { timestamp, admitted, read_op, after: None, until: None, limit: 100, ignored: Vec::new() }
}

#[test]
fn a_seek_by_several_values_reads_the_rarest() {
    let [small, large] = [100, 1000].map(|nodes| {
        let mut bench = Bench::at_level(FeatureLevel::CURRENT);
        lock(&mut bench, WRITER, 0..nodes);
        enter(&mut bench, &Entry::Commit { attempt: WRITER.attempt, at: Timestamp(2), others: Vec::new() });
        let (store, both) = (Counting(bench.store, Arc::default()), seek(&[("all", 0), ("few", 3)]));
        let answer = |request: ReadRequest| read_snapshot(&store, GROUP, &request).unwrap();
        let expected = answer(seek(&[("few", 3)])).found;
        let resume = answer(ReadRequest { limit: 2, ..both.clone() }).resume;
        assert!(resume.as_ref().unwrap().windows(3).any(|name| name == b"all"), "as released nodes resume");
        assert_eq!(answer(ReadRequest { after: resume.clone(), ..both.clone() }).found, expected[2..5]);
        assert_eq!(answer(ReadRequest { until: resume.map(Until::Place), ..both }).found, expected[..2]);
        store.take_count()
    });
    assert_eq!(small, large);
}

#[cfg(feature = "node")]
#[test]
fn validating_a_read_skips_the_transactions_own_locks() {
    let other = Holder { attempt: Attempt { number: 2, ..WRITER.attempt }, ..WRITER };
    let [small, large] = [100, 1000].map(|nodes| {
        let mut bench = Bench::at_level(FeatureLevel::CURRENT);
        lock(&mut bench, WRITER, 1..nodes);
        lock(&mut bench, other, 0..1);
        let store = Counting(bench.store, Arc::default());
        let watched = crate::cache::CachingStore::new(store.clone());
        assert_eq!(
            watched
                .read_snapshot(GROUP, &seek(&[]).borrowed(), crate::read::mvcc::Quota::UNLIMITED)
                .unwrap()
                .met
                .len(),
            2
        );
        store.take_count();
        let validation = ReadRequest { ignored: vec![WRITER.attempt], ..seek(&[]) };
        assert_eq!(
            watched
                .read_snapshot(GROUP, &validation.borrowed(), crate::read::mvcc::Quota::UNLIMITED)
                .unwrap()
                .met,
            [other]
        );
        store.take_count()
    });
    assert_eq!(small, large);
}
