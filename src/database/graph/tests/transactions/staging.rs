//! Chunks, renewals and pages of intents.

use kotoba_base::limits::TRANSACTION_CHUNK_BYTES;

use super::*;
use crate::state::transaction::transaction_leftovers;

fn partition() -> Partition {
    Partition { bench: Bench::at_level(FeatureLevel::STAGED_COMMITS), requests: 0 }
}

/// New nodes in the order of their rows, of which two fill a page.
fn large_nodes(count: i64) -> (Vec<Cid>, Vec<Write>) {
    let node = |x| {
        let padding = Value::Bytes(vec![0; TRANSACTION_CHUNK_BYTES * 2 / 5]);
        let properties = [("x".to_owned(), Value::Int(x)), ("padding".to_owned(), padding)].into();
        let block = NodeBlock { key: None, properties }.encode().unwrap();
        let cid = Cid::of(&block);
        (cid, Write { place: RowKey::node(cid), block: block.to_vec(), then: None })
    };
    let mut nodes: Vec<_> = (0..count).map(node).collect();
    nodes.sort_by_key(|(_, write)| write.place.clone());
    nodes.into_iter().unzip()
}

fn is_clean(partition: &Partition) -> bool {
    transaction_leftovers(&partition.bench.store, GROUP).unwrap() == Default::default()
}

#[test]
fn the_record_of_a_commit_stays_until_the_last_page_of_its_primary() {
    let (mut partition, (nodes, writes), at) = (partition(), large_nodes(5), Timestamp(7));
    let visible = |partition: &Partition| nodes.iter().filter_map(|node| partition.seen(*node, 8)).count();
    partition.enter(&Entry::Lock { holder: holder(3, HERE), writes: writes[..1].to_vec() });
    partition.enter(&Entry::Stage { holder: holder(3, HERE), writes: writes[1..].to_vec() });
    let commit = Entry::Commit { attempt: attempt(3), at, others: Vec::new() };
    assert_eq!((partition.enter(&commit), visible(&partition)), (Done::Decided(Some(at)), 2));
    partition.enter(&Entry::Advance(Timestamp(20)));
    assert_eq!((partition.enter(&Entry::Forget(attempt(3))), visible(&partition)), (Done::Unfinished, 4));
    assert_eq!(partition.enter(&Entry::Abort(attempt(3))), Done::Decided(Some(at)));
    assert_eq!((partition.enter(&Entry::Forget(attempt(3))), visible(&partition)), (Done::Done, 5));
    assert!(is_clean(&partition) && nodes.iter().all(|node| partition.seen(*node, 7).is_none()));
}

#[test]
fn nothing_revives_a_transaction_that_was_aborted_between_two_chunks() {
    let mut partition = partition();
    partition.enter(&Entry::Lock { holder: holder(3, HERE), writes: vec![first("a").1] });
    partition.enter(&Entry::Abort(attempt(3)));
    let stage = Entry::Stage { holder: holder(3, HERE), writes: vec![first("b").1] };
    for entry in [stage, Entry::Renew { attempt: attempt(3), is_staging: true }] {
        assert_eq!(partition.enter(&entry), Done::Refused);
    }
    let commit = Entry::Commit { attempt: attempt(3), at: Timestamp(7), others: Vec::new() };
    assert_eq!(partition.enter(&commit), Done::Decided(None));
    assert!(is_clean(&partition));
}

#[test]
fn a_chunk_that_arrives_between_two_pages_is_resolved_too() {
    let (mut partition, (_, writes)) = (partition(), large_nodes(4));
    let finish = Entry::Finish { attempt: attempt(3), decision: None };
    partition.enter(&Entry::Lock { holder: holder(3, ELSEWHERE), writes: writes[1..].to_vec() });
    assert_eq!(partition.enter(&finish), Done::Unfinished);
    partition.enter(&Entry::Stage { holder: holder(3, ELSEWHERE), writes: writes[..1].to_vec() });
    assert_eq!(partition.enter(&finish), Done::Done);
    assert!(is_clean(&partition));
}

#[test]
fn an_earlier_level_has_neither_chunks_nor_pages() {
    let mut partition = Partition { bench: Bench::at_level(FeatureLevel::AVAILABILITY), requests: 0 };
    partition.enter(&Entry::Lock { holder: holder(3, ELSEWHERE), writes: large_nodes(3).1 });
    assert_eq!(partition.enter(&Entry::Finish { attempt: attempt(3), decision: None }), Done::Done);
    let stage = Entry::Stage { holder: holder(4, ELSEWHERE), writes: vec![first("a").1] };
    let (index, payload) = (
        partition.bench.machine.applied().index.next(),
        entry_bytes("other", RequestId(1), RequestId(0), &stage),
    );
    let effects = partition.bench.apply(&[(index, Term(1), &payload)]);
    assert_eq!(effects, [(index, Effect::Operation(Err(GraphError::Malformed)))]);
}

#[test]
fn a_one_phase_commit_fits_in_a_forwarded_entry_whatever_its_edge_types() {
    use kotoba_base::limits::{LABEL_BYTES_MAX, TRANSACTION_BYTES_MAX};

    use crate::transaction::{RowKey, Write, staging};

    for label in ["A".to_owned(), "A".repeat(LABEL_BYTES_MAX)] {
        let place = RowKey::edge(crate::Cid::of(b"source"), &label, crate::Cid::of(b"edge"));
        let write = Write { place, block: vec![0; 120], then: None };
        let count = staging().one_phase_bytes / (staging().size)(&write);
        assert!(count * postcard::to_vec(&write).unwrap().len() <= TRANSACTION_BYTES_MAX / 2);
    }
}
