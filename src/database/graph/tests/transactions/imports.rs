//! An import's entry takes effect whole, or is refused and left to single operations.

use super::*;
use crate::apply::import::ImportEntry;

fn node_block(name: &str) -> Bytes {
    first(name).1.block.into()
}

fn edge_block(label: &str, source: Cid, (target, generation): (Cid, u64)) -> Bytes {
    let (source_generation, target_generation) = (Generation::FIRST, Generation(generation));
    let (label, properties) = (label.to_owned(), Properties::new());
    EdgeBlock { label, source, target, source_generation, target_generation, properties }.encode().unwrap()
}

impl Partition {
    /// The number of new entities, or `None` for a refusal, which must create none of them.
    fn import(&mut self, blocks: &[&Bytes]) -> Option<u32> {
        self.requests += 1;
        let entry = ImportEntry { are_targets_live: true, blocks: blocks.iter().map(|it| &it[..]).collect() };
        let payload = entry.encode("importer", RequestId(self.requests));
        let stored = |store: &MemoryStore| {
            Vec::from_iter(blocks.iter().map(|block| entity(store, GROUP, Cid::of(block)).unwrap()))
        };
        let (index, before) = (self.bench.machine.applied().index.next(), stored(&self.bench.store));
        self.bench.apply(&[(index, Term(1), &payload)]);
        self.bench.check_digest();
        match self.bench.machine.take_transaction_results()[..] {
            [(_, Ok(Done::Imported(created, _)))] => Some(created),
            [(_, Ok(Done::Refused))] if stored(&self.bench.store) == before => None,
            ref other => panic!("{other:?}"),
        }
    }
}

fn partition() -> Partition {
    Partition { bench: Bench::at_level(FeatureLevel::CURRENT), requests: 0 }
}

#[test]
fn a_target_is_checked_in_each_generation_that_an_entry_names() {
    let mut partition = partition();
    partition.enter(&Entry::Advance(Timestamp(5)));
    let [source, target] = ["a", "b"].map(|name| partition.bench.ok(create_node(name)).cid);
    partition.bench.ok(GraphOperation::DeleteNode { cid: target });
    partition.bench.ok(create_node("b"));
    let [live, also_live, stale] = [("A", 2), ("B", 2), ("C", 1)]
        .map(|(label, generation)| edge_block(label, source, (target, generation)));
    assert_eq!(partition.import(&[&live, &stale]), None);
    assert_eq!(partition.import(&[&live, &also_live]), Some(2));

    partition.bench.ok(GraphOperation::DeleteNode { cid: target });
    assert_eq!(
        partition.import(&[&edge_block("D", source, (target, 2))]),
        None,
        "and again in the next entry"
    );
}

#[test]
fn one_locked_entity_refuses_the_whole_entry() {
    let mut partition = partition();
    let [free, locked] = ["a", "b"].map(node_block);
    partition.enter(&Entry::Lock { holder: holder(3, HERE), writes: vec![first("b").1] });
    assert_eq!(partition.import(&[&free, &locked]), None);
    partition.enter(&Entry::Abort(attempt(3)));
    assert_eq!(partition.import(&[&free, &locked, &free]), Some(2));
    assert_eq!(partition.import(&[&free, &locked]), Some(0));
}
