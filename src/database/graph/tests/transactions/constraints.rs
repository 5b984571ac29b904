//! Feature level 4: reports of single operations, constraint enforcement, and snapshot cuts.

use kotoba_store::graph_store::{Batch, clear_prefix};

use super::*;
use crate::single::IfUnchanged;
use crate::{
    read::{
        Page, by_keys,
        target::{UNDECIDED, target_generation_at},
    },
    state::{
        guard::{CommitHeader, ConstraintSet, Deferred},
        single::{Extras, Report},
    },
    transfer::{cut::Cut, snapshot::import_cut},
};

impl Partition {
    fn current() -> Self {
        Self { bench: Bench::at_level(FeatureLevel::CATALOGUE), requests: 0 }
    }

    fn apply(&mut self, payload: &[u8]) -> Effect {
        let index = self.bench.machine.applied().index.next();
        let (_, effect) = self.bench.apply(&[(index, Term(1), payload)]).remove(0);
        self.bench.check_digest();
        effect
    }

    fn single(&mut self, id: u64, operation: GraphOperation, extras: &Extras) -> (Outcome, Report) {
        let Effect::Operation(outcome) = self.apply(&extras.before(&request("c", id, operation).encode()))
        else {
            panic!("no operation")
        };
        (outcome, self.bench.machine.take_reports().next().unwrap())
    }

    fn answer(&mut self, payload: &[u8]) -> Done {
        self.apply(payload);
        self.bench.machine.take_transaction_results()[0].1.unwrap()
    }

    fn apply_with_header(&mut self, header: &CommitHeader, entry: &Entry) -> Done {
        self.requests += 1;
        self.answer(&header.before(entry_bytes("coordinator", RequestId(self.requests), RequestId(0), entry)))
    }
}

fn labelled() -> Extras {
    Extras { marks: Marks { labels: ["L".to_owned()].into(), ..Marks::default() }, ..Extras::default() }
}

fn after(timestamp: u64) -> Extras {
    Extras { after: Timestamp(timestamp), ..Extras::default() }
}

fn define() -> Bytes {
    ConstraintSet { version: 1, watched: vec![("L".into(), "x".into())] }.entry()
}

#[test]
fn operations_and_their_retries_report_their_effect() {
    let (mut partition, john) = (Partition::current(), node_cid("John"));
    let steps = [
        (create_node("John"), Change::Created),
        (create_node("John"), Change::Unchanged),
        (update_node(john, "x", 1), Change::Changed),
        (update_node(john, "x", 1), Change::Unchanged),
        (create_node("John"), Change::ChangedSince),
        (GraphOperation::DeleteNode { cid: john }, Change::Deleted),
        (create_node("John"), Change::Created),
    ];
    for later in [0, 100] {
        for (id, (operation, change)) in (1..).zip(steps.clone()) {
            let (_, report) = partition.single(
                id,
                operation,
                &Extras { if_unchanged: IfUnchanged::Skip, ..after(id + later) },
            );
            assert_eq!((report.change, report.number), (Some(change), Timestamp(id)));
        }
    }
    assert_eq!((partition.seen(john, 3), partition.seen(john, 4)), (Some(Value::Null), Some(Value::Int(1))));
    assert_eq!(partition.single(1, create_node("John"), &labelled()).0, Err(GraphError::RequestReused));
}

#[test]
fn a_retry_gets_its_outcome_whatever_the_setting_for_unchanged_writes_has_become() {
    let (mut partition, john) = (Partition::current(), node_cid("John"));
    let mut change = |id, operation, if_unchanged| {
        let (outcome, report) = partition.single(id, operation, &Extras { if_unchanged, ..after(id) });
        outcome.map(|_| report.change)
    };
    change(1, create_node("John"), IfUnchanged::Write).unwrap();
    for (id, if_unchanged, expected) in [
        (2, IfUnchanged::SkipBySetting, Change::Changed),
        (3, IfUnchanged::SkipBySetting, Change::Unchanged),
        (3, IfUnchanged::Write, Change::Unchanged),
        (4, IfUnchanged::Write, Change::Changed),
        (4, IfUnchanged::SkipBySetting, Change::Changed),
    ] {
        assert_eq!(change(id, update_node(john, "x", 1), if_unchanged), Ok(Some(expected)), "{id}");
    }
}

#[test]
fn the_sign_of_a_zero_is_a_change() {
    for if_unchanged in [IfUnchanged::Skip, IfUnchanged::SkipBySetting] {
        let bench = Bench::at_level(FeatureLevel::UNCHANGED_UPDATES);
        let (mut partition, john) = (Partition { bench, requests: 0 }, node_cid("John"));
        partition.single(1, create_node("John"), &after(1)).0.unwrap();
        for (id, zero, expected) in
            [(2, 0.0, Change::Changed), (3, -0.0, Change::Changed), (4, -0.0, Change::Unchanged)]
        {
            let mut update = update_node(john, "x", 0);
            if let GraphOperation::UpdateNode { changes, .. } = &mut update {
                changes.set.insert("x".into(), Value::Float(zero));
            }
            let extras = Extras { if_unchanged, ..after(id) };
            assert_eq!(
                partition.single(id, update, &extras).1.change,
                Some(expected),
                "{if_unchanged:?} {id}"
            );
        }
    }
}

#[test]
fn new_entries_have_these_bytes_and_are_malformed_below_their_level() {
    assert_eq!(hex::encode(labelled().before(b"")), "01040001014c00000000");
    assert_eq!(hex::encode(define()), "01060101014c0178");
    let mut partition = Partition::new();
    let forget = entry_bytes("c", RequestId(1), RequestId(0), &Entry::Forget(attempt(1)));
    let header = CommitHeader { version: 1, operations: Vec::new() };
    for entry in
        [define(), header.before(forget), after(1).before(&request("c", 1, create_node("a")).encode())]
    {
        assert_eq!(partition.apply(&entry), Effect::Operation(Err(GraphError::Malformed)));
    }
}

#[test]
fn a_constraint_waits_for_older_locks_and_refuses_unchecked_commits() {
    let mut partition = Partition::current();
    let lock = |age, name| Entry::Lock { holder: holder(age, HERE), writes: vec![first(name).1] };
    assert_eq!(partition.enter(&lock(1, "a")), Done::Locked);
    assert_eq!(partition.answer(&define()), Done::Met(holder(1, HERE)));
    partition.bench.machine = GraphMachine::open(&partition.bench.store, GROUP).unwrap();
    assert_eq!(partition.enter(&lock(2, "b")), Done::Refused);
    assert_eq!(
        partition.apply_with_header(&CommitHeader { version: 1, operations: Vec::new() }, &lock(3, "b")),
        Done::Locked
    );
    let commit = Entry::Commit { attempt: attempt(1), at: Timestamp(5), others: Vec::new() };
    assert_eq!(partition.enter(&commit), Done::Decided(Some(Timestamp(5))));
    assert_eq!(partition.answer(&define()), Done::Done);
}

#[test]
fn a_constrained_operation_has_exactly_one_outcome() {
    let (mut partition, plain) = (Partition::current(), Extras::default());
    let node = partition.single(1, create_node("a"), &labelled()).0.unwrap().cid;
    partition.answer(&define());
    assert!(partition.single(2, update_node(node, "y", 1), &plain).0.is_ok());
    let breaks = Extras { breaks_constraint: true, ..Extras::default() };
    for (id, is_refused_first) in [(3, false), (4, true)] {
        let update = || update_node(node, "x", id as i64);
        let (outcome, report) = partition.single(id, update(), &plain);
        assert_eq!(outcome, Err(GraphError::Guarded { cid: node }));
        let Deferred { operation, block } = postcard::from_bytes(&report.deferred).unwrap();
        if is_refused_first {
            assert_eq!(partition.single(id, update(), &breaks).0, Err(GraphError::Constraint));
        }
        let writes = vec![Write { place: RowKey::node(node), block, then: None }];
        let mut header = CommitHeader { version: 1, operations: Vec::new() };
        assert_eq!(
            partition.apply_with_header(&header, &Entry::Lock { holder: holder(id, HERE), writes }),
            Done::Locked
        );
        header.operations.push(operation);
        let commit = Entry::Commit { attempt: attempt(id), at: Timestamp(id), others: Vec::new() };
        assert_eq!(
            partition.apply_with_header(&header, &commit),
            Done::Decided((!is_refused_first).then_some(Timestamp(id)))
        );
        assert_eq!(partition.single(id, update(), &breaks).0.is_err(), is_refused_first);
        assert_eq!(partition.seen(node, 9), Some(Value::Int(3)));
    }
}

#[test]
fn a_target_reports_its_generation_at_an_edges_timestamp() {
    let mut partition = Partition::current();
    let node = partition.bench.ok(create_node("a")).cid;
    let lives = |partition: &Partition| {
        [0, 4, 5].map(|timestamp| {
            target_generation_at(&partition.bench.store, GROUP, node, Timestamp(timestamp)).unwrap().0
        })
    };
    assert_eq!(lives(&partition), [1; 3]);
    let end = VersionBlock {
        identity: node,
        previous: node,
        generation: Generation::FIRST,
        deleted: true,
        properties: Properties::new(),
    };
    let writes = vec![Write { place: RowKey::node(node), block: end.encode().unwrap().into(), then: None }];
    partition.enter(&Entry::Lock { holder: holder(1, ELSEWHERE), writes });
    assert_eq!(lives(&partition), [UNDECIDED.0; 3]);
    partition.enter(&Entry::Finish { attempt: attempt(1), decision: Some(Timestamp(5)) });
    assert_eq!(lives(&partition), [0, 1, 2]);
}

#[test]
fn a_cut_equals_the_snapshot_at_its_timestamp_and_lets_later_requests_execute_again() {
    let (mut partition, a) = (Partition::current(), node_cid("a"));
    let ((early, write), (_, undecided)) = (first("early"), first("undecided"));
    let created = partition.single(1, create_node("a"), &after(2));
    partition.enter(&Entry::Lock { holder: holder(1, ELSEWHERE), writes: vec![write] });
    assert!(partition.single(2, update_node(a, "x", 1), &after(5)).0.is_ok());
    partition.enter(&Entry::Finish { attempt: attempt(1), decision: Some(Timestamp(4)) });
    partition.enter(&Entry::Lock { holder: holder(6, HERE), writes: vec![undecided] });
    let bytes: Vec<u8> =
        export(partition.bench.store.view(), GROUP).unwrap().flat_map(Result::unwrap).collect();

    let cut = Cut::survey(GROUP, &mut &bytes[..], Some(Timestamp(5))).unwrap();
    let mut restored = Partition::current();
    import_cut(&restored.bench.store, GROUP, &mut Cursor::new(bytes), &cut).unwrap();
    restored.bench.machine = GraphMachine::open(&restored.bench.store, GROUP).unwrap();
    assert_eq!(cut.clock, Timestamp(5));
    assert_eq!([a, early].map(|node| restored.seen(node, 9)), [Some(Value::Null), Some(Value::Null)]);
    assert_eq!(transaction::transaction_leftovers(&restored.bench.store, GROUP).unwrap(), Default::default());
    assert_eq!(restored.single(1, create_node("a"), &after(0)), created);
    assert!(restored.single(2, update_node(a, "x", 1), &after(0)).0.is_ok());
    assert_eq!(restored.seen(a, 9), Some(Value::Int(1)));
}

#[test]
fn keys_are_found_page_by_page_also_in_a_store_from_before_their_index() {
    let mut bench = Partition::current().bench;
    let [a, b, c, _] = ["a", "b", "c", "d"]
        .map(|key| bench.ok(GraphOperation::CreateNode { block: first(key).1.block.into() }).cid);
    bench.ok(update_node(b, "x", 1));
    bench.ok(GraphOperation::DeleteNode { cid: c });
    let (whole, mut batch) = (rows_of(&bench.store), Batch::new());
    assert_eq!(hex::encode(keys::prefix(GROUP, "a")), "000000072ce6c632b61e964e1f");
    clear_prefix(&bench.store, &rows::key(GROUP, rows::KEYED, &[])).unwrap();
    batch.put(layout::key(GROUP), vec![2]);
    bench.store.commit(batch).unwrap();
    GraphMachine::open(&bench.store, GROUP).unwrap();
    assert_eq!(rows_of(&bench.store), whole);

    let wanted = ["a", "b", "c", "x"].map(str::to_owned).into();
    let page = |after| by_keys(&bench.store, GROUP, &wanted, &Page { after, ..Page::first(1) }).unwrap();
    let pages = std::iter::successors(Some(page(None)), |last| last.resume.clone().map(Some).map(page));
    let mut found: Vec<Cid> = pages.flat_map(|page| page.items).map(|node| node.cid).collect();
    found.sort();
    assert_eq!(found, [a.min(b), a.max(b)]);
}

#[test]
fn a_replica_below_the_level_goes_on_with_the_keys_that_another_has_begun() {
    let keys = ["a", "b", "c"];
    let [ahead, behind] = [Partition::current(), Partition::new()].map(|Partition { mut bench, .. }| {
        for key in keys {
            bench.ok(GraphOperation::CreateNode { block: first(key).1.block.into() });
        }
        bench.store
    });
    let wanted = keys.map(str::to_owned).into();
    let begun = by_keys(&ahead, GROUP, &wanted, &Page::first(1)).unwrap();
    let rest = by_keys(&behind, GROUP, &wanted, &Page { after: begun.resume, ..Page::first(9) }).unwrap();
    assert_eq!((begun.items.len(), rest.items.len()), (1, 2));
}

#[cfg(feature = "node")]
#[test]
fn a_search_uses_the_index_as_long_as_that_has_all() {
    let mut partition = Partition::current();
    for (id, name) in (1..).zip(["a", "b", "c", "d"]) {
        partition.bench.ok(create_node(name));
        assert!(partition.single(id, update_node(node_cid(name), "x", 1), &labelled()).0.is_ok());
    }
    let mut bench = partition.bench;
    bench.ok(update_node(node_cid("d"), "x", 2));
    let plain = bench.ok(create_node("plain")).cid;
    let (store, one) = (crate::cache::CachingStore::new(bench.store), Value::Int(1));
    let first = store.by_index(GROUP, "x", &one, &Page::first(1)).unwrap().unwrap();
    let next = Page { after: first.resume, ..Page::first(9) };
    let rest = store.by_index(GROUP, "x", &one, &next).unwrap().unwrap();
    assert_eq!((first.items.len(), rest.items.len()), (1, 2));
    assert_eq!(rest, read::by_property(&store, GROUP, "x", &one, &next).unwrap());
    assert_eq!(store.by_index(GROUP, "name", &"a".into(), &next).unwrap(), None);
    let update = request("other", 1, update_node(plain, "x", 1)).encode();
    bench.machine.apply_batch(&store, &[(Index(99), Term(1), &update)]).unwrap();
    assert_eq!(store.by_index(GROUP, "x", &one, &next).unwrap(), None);
}
