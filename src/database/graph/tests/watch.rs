//! Compares a caching store with uncached reads, through random histories.

use std::collections::BTreeSet;

use kotoba_txn::{Attempt, Holder, Timestamp};

use super::*;
use crate::{
    cache::{CacheLoad, CachedTable, CachingStore},
    read::mvcc::{Ends, Filter, Found, Quota, ReadOp, ReadRequest, ReadResponse, read_snapshot},
    state::{
        index::brief,
        transaction::{Entry, Left, RowKey, Write, entry_bytes, transaction_leftovers},
    },
};

const NODES: u8 = 3;

struct History {
    store: CachingStore<MemoryStore>,
    machine: GraphMachine,
    locked: Vec<Attempt>,
}

fn marks(label: u8) -> Marks {
    Marks { labels: ["L".to_owned(), format!("L{label}")].into(), ..Marks::default() }
}

fn first(node: u8) -> Bytes {
    NodeBlock { key: Some(node.to_string()), properties: Properties::new() }.encode_with(&marks(0)).unwrap()
}

fn having(x: u8) -> ReadOp {
    let equal = vec![("x".to_owned(), brief(&Value::Int(x.into()), None).unwrap())];
    ReadOp::NodesLike(vec![Filter { labels: vec!["L".to_owned()], equal }])
}

fn read_ops() -> Vec<ReadOp> {
    let mut all = vec![ReadOp::Names { of_edges: false }, ReadOp::Names { of_edges: true }];
    all.extend([ReadOp::EdgesLike(Vec::new()), ReadOp::NodesLike(vec![Filter::default()])]);
    for x in 0..NODES {
        all.push(ReadOp::NodesLike(vec![Filter { labels: vec![format!("L{x}")], equal: Vec::new() }]));
        let nodes = vec![*Cid::of(&first(x)).digest()];
        let ends = Ends { nodes: nodes.clone(), labels: Vec::new() };
        all.extend([having(x), ReadOp::Nodes(nodes), ReadOp::Out(ends.clone()), ReadOp::In(ends)]);
    }
    all
}

impl History {
    fn new() -> Self {
        Self::at_level(FeatureLevel::TRANSACTIONS)
    }

    fn at_level(level: FeatureLevel) -> Self {
        let Bench { store, machine, .. } = Bench::at_level(level);
        Self { store: CachingStore::new(store), machine, locked: Vec::new() }
    }

    fn request(&self, read_op: &ReadOp, timestamp: u64) -> ReadRequest {
        let (timestamp, admitted) = (Timestamp(timestamp), self.machine.applied().index);
        ReadRequest {
            timestamp,
            admitted,
            read_op: read_op.clone(),
            after: None,
            until: None,
            limit: 100,
            ignored: Vec::new(),
        }
    }

    fn plain(&self, read_op: &ReadOp, timestamp: u64) -> ReadResponse {
        read_snapshot(&self.store.view(), GROUP, &self.request(read_op, timestamp)).unwrap()
    }

    /// Creates, changes, deletes or revives node `a`, or its edge to `b`.
    fn write(&self, is_edge: bool, a: u8, b: u8, x: u8) -> Write {
        let [source, target] = [a, b].map(|node| Cid::of(&first(node)));
        let (label, generation) = (format!("E{b}"), Generation::FIRST);
        let edge = EdgeBlock {
            label,
            source,
            target,
            source_generation: generation,
            target_generation: generation,
            properties: Properties::new(),
        };
        let is_edge = is_edge && read::entity(&self.store, GROUP, source).unwrap().is_some();
        let block = if is_edge { edge.encode().unwrap() } else { first(a) };
        let identity = Cid::of(&block);
        let (place, read_op) = match is_edge {
            true => (RowKey::edge(source, &edge.label, identity), ReadOp::Edges(vec![*identity.digest()])),
            false => (RowKey::node(identity), ReadOp::Nodes(vec![*identity.digest()])),
        };
        let next = |now: Found| {
            let deleted = x == NODES;
            let properties = (!deleted).then(|| ("x".to_owned(), Value::Int(x.into()))).into_iter().collect();
            let (previous, generation) =
                (Cid::from_digest(now.version), Generation(now.generation + u64::from(now.deleted)));
            let marks = if is_edge || deleted { Marks::default() } else { marks(x) };
            VersionBlock { identity, previous, generation, deleted, properties }.encode_with(&marks).unwrap()
        };
        Write {
            place,
            block: self.plain(&read_op, u64::MAX).found.pop().map_or(block, next).to_vec(),
            then: None,
        }
    }

    fn step(&mut self, timestamp: u64, what: u8, write: Write) {
        let at = Timestamp(timestamp);
        let entry = match (what, self.locked.first().copied()) {
            (0, _) => {
                let attempt = Attempt { age: at, coordinator: 1, number: timestamp };
                self.locked.push(attempt);
                Entry::Lock { holder: Holder { attempt, primary: GroupId(8) }, writes: vec![write] }
            }
            (1 | 2, Some(attempt)) => {
                Entry::Finish { attempt: self.locked.remove(0), decision: (what == 1).then_some(attempt.age) }
            }
            _ => Entry::Write { write, after: at },
        };
        let payload = entry_bytes("coordinator", RequestId(timestamp), RequestId(0), &entry);
        self.machine
            .apply_batch(&self.store, &[(self.machine.applied().index.next(), Term(1), &payload)])
            .unwrap();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn a_watch_changes_no_response(
        steps in proptest::collection::vec((0..5_u8, any::<bool>(), 0..NODES, 0..NODES, 0..=NODES), 30),
        unwatched in 0..15_u64,
        level in proptest::sample::select(vec![FeatureLevel::TRANSACTIONS, FeatureLevel::CURRENT]),
    ) {
        let (mut history, read_ops) = (History::at_level(level), read_ops());
        for (timestamp, (what, is_edge, a, b, x)) in (1..).zip(steps) {
            let before: Vec<_> = read_ops.iter().map(|read_op| history.plain(read_op, timestamp)).collect();
            let was_locked = !transaction_leftovers(&history.store, GROUP).unwrap().1.is_empty();
            history.step(timestamp, what, history.write(is_edge, a, b, x));
            if timestamp <= unwatched {
                continue;
            }
            let table = CachedTable::ALL[usize::from(x)];
            if timestamp % 4 == 0 && history.store.cached_bytes(GROUP, table).is_none() {
                prop_assert!(matches!(history.store.cache(GROUP, table, 1 << 20), Ok(CacheLoad::Done(_))));
            }
            let is_unchanged = history.store.is_unchanged(GROUP, Timestamp(timestamp)).unwrap();
            prop_assert_eq!(history.store.left(GROUP), transaction_leftovers(&history.store, GROUP));
            prop_assert!(is_unchanged || history.machine.clock().0 >= timestamp || !history.store.left(GROUP).unwrap().1.is_empty());
            for (read_op, before) in read_ops.iter().zip(before) {
                for reader in [timestamp + 1, timestamp / 2] {
                    let plain = history.plain(read_op, reader);
                    prop_assert!(!history.store.finds_nothing(GROUP, read_op, Timestamp(u64::MAX)) || plain == ReadResponse::default());
                    let mut cached = history.store.read_snapshot(GROUP, &history.request(read_op, reader).borrowed(), Quota::UNLIMITED).unwrap();
                    if matches!(read_op, ReadOp::Names { of_edges: true }) {
                        // Any edge with a name may stand for it.
                        for response in [&cached, &plain] {
                            let types = response.found.iter().map(|found| found.edge.clone().unwrap().label);
                            prop_assert_eq!(&types.collect::<BTreeSet<_>>(), &plain.names.labels);
                        }
                        cached.found.clone_from(&plain.found);
                    }
                    prop_assert_eq!(cached, plain);
                }
                prop_assert!(!is_unchanged || was_locked || history.plain(read_op, timestamp + 1) == before);
            }
        }
    }
}

#[test]
fn former_holders_leave_the_live_index_and_older_readers_still_find_them() {
    let mut history = History::at_level(FeatureLevel::CURRENT);
    let labelled = ReadOp::NodesLike(vec![Filter { labels: vec!["L1".to_owned()], equal: Vec::new() }]);
    let read_ops = [having(1), labelled];
    let found = |history: &History, read_op, timestamp| {
        let (mut request, mut found) =
            (ReadRequest { limit: 2, ..history.request(read_op, timestamp) }, Vec::new());
        loop {
            let page = history.store.read_snapshot(GROUP, &request.borrowed(), Quota::UNLIMITED).unwrap();
            found.extend(page.found);
            request.after = page.resume;
            if request.after.is_none() {
                return found;
            }
        }
    };
    // Seven nodes get the value, lose it, get it again and are deleted. The watch begins only after that.
    let mut expected = Vec::new();
    for (timestamp, (x, node)) in
        (1..).zip([0, 1, 2, 1, NODES].into_iter().flat_map(|x| (0..7).map(move |node| (x, node))))
    {
        history.step(timestamp * Timestamp::STRIDE, 3, history.write(false, node, 0, x));
        let timestamp = history.machine.clock().0 + 1;
        expected.push((timestamp, history.plain(&read_ops[0], timestamp).found));
    }
    assert_eq!(expected.iter().map(|(_, found)| found.len()).max(), Some(7));
    assert!(!rows_of(&history.store).keys().any(|key| crate::state::rows::is_of_index(key)));
    for (timestamp, expected) in expected.iter().rev() {
        read_ops.iter().for_each(|read_op| {
            assert_eq!(found(&history, read_op, *timestamp), *expected, "at {timestamp}");
        });
    }
}

#[test]
fn what_a_partition_lacks_is_known_until_it_comes_or_the_replica_ends() {
    let mut history = History::new();
    let lacks = |history: &History| {
        [1, 2].map(|x| history.store.finds_nothing(GROUP, &having(x), Timestamp(u64::MAX)))
    };
    history.store.read_snapshot(GROUP, &history.request(&having(0), 1).borrowed(), Quota::UNLIMITED).unwrap();
    assert_eq!(lacks(&history), [true, true]);
    (1..=2).for_each(|timestamp| history.step(timestamp, 3, history.write(false, 0, 0, 1)));
    assert_eq!(lacks(&history), [false, true]);
    assert_eq!(history.store.left(GROUP), Ok(Left::default()));
    history.store.drop_group(GROUP).unwrap();
    assert!(history.store.left(GROUP).is_err());
    assert_eq!(lacks(&history), [false, false]);
    assert!(
        history
            .store
            .read_snapshot(GROUP, &history.request(&having(2), 3).borrowed(), Quota::UNLIMITED)
            .is_err()
    );
}

#[test]
fn a_seek_finds_a_second_node_with_a_value_that_only_one_had() {
    let mut history = History::new();
    let found = |history: &History, at| {
        history
            .store
            .read_snapshot(GROUP, &history.request(&having(1), at).borrowed(), Quota::UNLIMITED)
            .unwrap()
            .found
            .len()
    };
    (1..=2).for_each(|timestamp| history.step(timestamp, 3, history.write(false, 0, 0, 1)));
    assert_eq!([found(&history, 3), found(&history, 3)], [1, 1]);
    (3..=4).for_each(|timestamp| history.step(timestamp, 3, history.write(false, 1, 0, 1)));
    assert_eq!(found(&history, 5), 2);
}

#[test]
fn a_tidy_partition_is_not_read_again_until_a_transaction_leaves_something() {
    let Bench { store, mut machine, .. } = Bench::at_level(FeatureLevel::TRANSACTIONS);
    let watched = CachingStore::new(store.clone());
    let attempt = |number| Attempt { age: Timestamp(1), coordinator: 1, number };
    // A record, and no locked row.
    let begin = |number| {
        let entry =
            Entry::Lock { holder: Holder { attempt: attempt(number), primary: GROUP }, writes: Vec::new() };
        entry_bytes("coordinator", RequestId(number), RequestId(0), &entry)
    };
    assert_eq!(watched.left(GROUP), Ok(Left::default()));
    machine.apply_batch(&store, &[(machine.applied().index.next(), Term(1), &begin(1))]).unwrap();
    assert_eq!(watched.left(GROUP), Ok(Left::default()), "it would see that only by reading");
    machine.apply_batch(&watched, &[(machine.applied().index.next(), Term(1), &begin(2))]).unwrap();
    assert_eq!(watched.left(GROUP).unwrap().0.len(), 2);
}
