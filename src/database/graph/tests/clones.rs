//! Founding a branch's partition from its source's rows.

use kotoba_placement::{GroupIdExt as _, database::LayoutId};
use kotoba_store::graph_store::{KeyRange, Order, ReadView};
use kotoba_txn::{Attempt, Holder, Timestamp};
use proptest::{collection::vec, prelude::*};

use super::*;
use crate::{
    history::HistoryEntry,
    state::{
        content,
        digest::full_digest,
        level::level_entry,
        single::Extras,
        transaction::{Entry, RowKey, Write, entry_bytes},
    },
    transfer::copy::{CloneRequest, Cloned, CopyEntry, clone_partitions},
};

const BRANCH: LayoutId = LayoutId(5);
const NAMES: [&str; 3] = ["a", "b", "c"];

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

struct Source {
    bench: Bench,
    now: u64,
    entities: Vec<Cid>,
}

impl Source {
    fn at_level(level: FeatureLevel) -> Self {
        Self { bench: Bench::at_level(level), now: 0, entities: Vec::new() }
    }

    fn apply(&mut self, entry: &[u8]) -> Effect {
        let index = self.bench.machine.applied().index.next();
        self.bench.apply(&[(index, Term(1), entry)]).remove(0).1
    }

    fn tick(&mut self) -> Timestamp {
        self.now += 1 << 20;
        Timestamp(self.now)
    }

    fn change_history(&mut self, entry: &HistoryEntry) {
        self.apply(&entry.encode("job", RequestId(self.now), RequestId(0)));
    }

    /// Writes labelled nodes and edges, with values that recur and are large enough to be shared.
    fn write(&mut self, (kind, choice, value): (u8, usize, usize)) {
        let after = self.tick();
        let known = |place: usize| self.entities.get(place % self.entities.len().max(1)).copied();
        let (cid, other) = (known(choice).unwrap_or(node_cid("a")), known(value).unwrap_or(node_cid("a")));
        let text = [("x", Value::from(value.to_string().repeat(150 * (value % 3))))];
        let operation = match kind {
            0 | 1 => {
                let key = Some(NAMES[choice % NAMES.len()].to_owned());
                GraphOperation::CreateNode {
                    block: NodeBlock { key, properties: Properties::new() }.encode().unwrap(),
                }
            }
            2..5 => {
                let update = Operation::UpdateNode { cid, properties: properties(text) };
                GraphOperation::new(update, OperationDetails::default()).unwrap()
            }
            5 => GraphOperation::DeleteNode { cid },
            6 => create_edge(cid, "R", other, 1),
            7 => update_edge(cid, "w", value as i64, 1),
            8 => delete_edge(cid, 1),
            9 => return self.change_history(&HistoryEntry::Collect(Timestamp(after.0 / 2))),
            _ => return self.change_history(&HistoryEntry::Fence(after)),
        };
        let labels = (2..5).contains(&kind).then(|| "L".to_owned()).into_iter().collect();
        let extras = Extras { after, marks: Marks { labels, ..Marks::default() }, ..Extras::default() };
        if let Effect::Operation(Ok(receipt)) =
            self.apply(&extras.before(&request("c", self.now, operation).encode()))
        {
            self.entities.push(receipt.cid);
        }
    }

    fn pin(&mut self) -> Timestamp {
        let now = self.tick();
        self.apply(&CopyEntry::Pin(BRANCH, now).encode());
        now
    }

    /// The result of cloning it now, with the clone's versions and all its rows.
    fn clone_below(&self, below: Timestamp) -> (Cloned, Rows, Rows) {
        let (store, target) = (MemoryStore::from(self.bench.store.view()), BRANCH.group(GROUP.local()));
        let request =
            CloneRequest { source: GROUP, target, below, position: Position::new(Index(1 << 32), Term(1)) };
        let (cloned, mut rows) = (clone_partitions(&store, &[request]).unwrap()[0], Rows::new());
        let Cloned::Founded(digest) = cloned else { return (cloned, Rows::new(), rows) };
        assert_eq!(full_digest(&store, target).unwrap().0, digest);
        let all = KeyRange::prefix(&group_prefix(target));
        store.scan(&all, Order::Ascending, &mut |key, row| collect(&mut rows, key, row)).unwrap();
        (cloned, versions(&store, target), rows)
    }
}

fn collect(rows: &mut Rows, key: &[u8], row: &[u8]) -> std::ops::ControlFlow<()> {
    rows.push((key.to_vec(), row.to_vec()));
    std::ops::ControlFlow::Continue(())
}

fn versions(store: &MemoryStore, group: GroupId) -> Rows {
    let mut items = Rows::new();
    content::scan(store, group, None, &mut |key, item| collect(&mut items, key, item)).unwrap();
    items.retain(|(key, _)| content::split_key(key).is_some());
    items.into_iter().map(|(key, item)| (key[size_of::<u32>()..].to_vec(), item)).collect()
}

proptest! {
    #[test]
    fn a_clone_has_the_versions_at_its_branch_point_whenever_it_is_made(
        [old, earlier, later] in proptest::array::uniform3(vec((0_u8..11, 0_usize..12, 0_usize..6), 0..25)),
    ) {
        let mut source = Source::at_level(FeatureLevel::CATALOGUE);
        old.into_iter().for_each(|step| source.write(step));
        source.apply(&level_entry(FeatureLevel::CLONES));
        earlier.into_iter().for_each(|step| source.write(step));
        let below = source.pin();
        let first = source.clone_below(below);
        prop_assert_eq!(&first.1, &versions(&source.bench.store, GROUP));
        for step in later {
            source.write(step);
            prop_assert_eq!(&source.clone_below(below), &first);
        }
    }
}

#[test]
fn a_source_is_cloned_only_under_its_first_pin() {
    let mut source = Source::at_level(FeatureLevel::CLONES);
    source.write((0, 0, 0));
    let below = source.tick();
    assert_eq!(source.clone_below(below).0, Cloned::NotYet);
    source.pin();
    assert!(matches!(source.clone_below(below).0, Cloned::Founded(_)));
    source.apply(&CopyEntry::Release(LayoutId(BRANCH.0 + 1)).encode());
    source.pin();
    assert_eq!(source.clone_below(below).0, Cloned::NotYet);
}

#[test]
fn a_source_is_not_cloned_once_an_erased_node_has_its_key_again() {
    let mut source = Source::at_level(FeatureLevel::CLONES);
    source.write((0, 0, 0));
    let (after, places) = (source.tick(), vec![RowKey::node(source.entities[0])]);
    source.change_history(&HistoryEntry::Erase { after, places, keeps_current: false });
    let below = source.pin();
    assert!(matches!(source.clone_below(below).0, Cloned::Founded(_)));
    source.write((0, 0, 0));
    assert_eq!(source.clone_below(below).0, Cloned::NotYet);
}

#[test]
fn a_founder_waits_for_a_transaction_that_may_commit_below_the_branch_point() {
    let mut source = Source::at_level(FeatureLevel::CLONES);
    let attempt = Attempt { age: source.tick(), coordinator: 1, number: 1 };
    let block = NodeBlock { key: None, properties: Properties::new() }.encode().unwrap();
    let writes = vec![Write { place: RowKey::node(Cid::of(&block)), block: block.to_vec(), then: None }];
    let lock = Entry::Lock { holder: Holder { attempt, primary: GroupId(1) }, writes };
    source.apply(&entry_bytes("node", RequestId(1), RequestId(0), &lock));
    let (decision, below) = (Some(source.tick()), source.pin());
    assert_eq!(source.clone_below(below).0, Cloned::NotYet);
    source.apply(&entry_bytes("node", RequestId(2), RequestId(0), &Entry::Finish { attempt, decision }));
    assert_eq!(source.clone_below(below).1.len(), 1);
}
