use kotoba_db_cluster::{
    graph::mvcc::{Filter, ReadOp},
    txn::{Outcome, Timestamp},
};

use super::{graph::Graph, *};
use crate::{
    check::Check,
    transactions::{
        cluster::{Purpose, Response},
        data::{Constraint, Content, Origin, Scalar},
        history::{Mutation, Observation, Rank, Read, Reply, SingleRead},
    },
};

const UNIQUE: Constraint = Constraint { label: "A", property: "x" };

fn creation(key: u8) -> Mutation {
    let content = Content { labels: ["A"].into(), properties: [("x", Scalar::Int(1))].into() };
    let origin = Origin { key: Some(key.to_string()), ends: None, content: content.clone() };
    Mutation {
        is_first: true,
        partition: 0,
        identity: origin.identity(),
        version: origin.identity(),
        origin,
        content: Some(content),
    }
}

/// A scan that returned these nodes.
fn scan(keys: &[u8]) -> Read {
    let (mut graph, read_op) = (Graph::new(false), ReadOp::NodesLike(vec![Filter::default()]));
    keys.iter().for_each(|key| graph.mutate(0, &creation(*key)));
    Read { found: graph.read(0, &read_op).0, is_complete: true, ..Read::new(0, read_op) }
}

/// Two overlapping transactions, at timestamps 1 to 2 and 3 to 4. Each scans all nodes and creates one.
fn serial() -> History {
    let mut history = History::default();
    for (key, seen) in [(0, &[][..]), (1, &[0])] {
        let id = history.begin(Kind::Transaction, key.into(), 0);
        let (operation, commit) = (&mut history.operations[id], Timestamp(2 * id as u64 + 2));
        (operation.reads, operation.mutations) = (vec![scan(seen)], vec![creation(key)]);
        operation.snapshot = Some(Timestamp(commit.0 - 1));
        operation.position = Some(Position(commit, Rank::Clock(0)));
        operation.reply = Some(Reply { time: 10, decision: Some(commit) });
        operation.checked.insert(UNIQUE);
        operation.first_entries.insert(0, id + 1);
    }
    history
}

fn failed(change: impl FnOnce(&mut History)) -> Option<Check> {
    let mut history = serial();
    change(&mut history);
    check(&history).err().map(|violation| violation.check)
}

#[test]
fn the_final_state_must_hold_every_committed_write() {
    let audit = |keys| failed(|history| history.audits.push((Timestamp(5), scan(keys))));
    assert_eq!((audit(&[0, 1]), audit(&[0])), (None, Some(Check::Serializability)));
}

#[test]
fn write_skew_is_rejected() {
    let skew = failed(|history| {
        history.operations[1].snapshot = Some(Timestamp(1));
        history.operations[1].reads = vec![scan(&[])];
    });
    assert_eq!(skew, Some(Check::Serializability));
}

/// A partition below feature level 10 writes at the timestamp at which it has just validated another's commit.
#[test]
fn a_one_phase_commit_at_an_allocated_timestamp_precedes_earlier_entries_at_that_timestamp() {
    let (mut history, at) = (History::default(), Timestamp(8));
    let [validated, later] = [0, 1].map(|client| history.begin(Kind::Transaction, client, 0));
    history.operations[validated].allocated = Some(at);
    let committed = Response::Transaction(Ok(Outcome::Committed(at)));
    for (sequence, id) in [(0, later), (1, validated)] {
        history.on_entry((id, 1), sequence, Purpose::Write(id), &committed).unwrap();
    }
    assert!(history.operations[validated].position < history.operations[later].position);
}

#[test]
fn a_commit_that_was_reported_as_aborted_is_rejected() {
    let reply = Some(Reply { time: 10, decision: None });
    assert_eq!(failed(|history| history.operations[0].reply = reply), Some(Check::Atomicity));
}

#[test]
fn a_read_is_stale_only_after_the_acknowledgement() {
    let query = |begun| {
        failed(|history| {
            let id = history.begin(Kind::Query, 2, begun);
            history.operations[id].snapshot = Some(Timestamp(3));
        })
    };
    assert_eq!((query(9), query(11)), (None, Some(Check::RealTime)));
    let (entity, observation) = (creation(0).identity, Observation::Version(None));
    let single = |begun| {
        failed(|history| history.single_reads.push(SingleRead { entity, begun, ended: 12, observation }))
    };
    assert_eq!((single(9), single(11)), (None, Some(Check::Linearizability)));
}

#[test]
fn a_duplicate_under_a_constraint_is_rejected() {
    assert_eq!(failed(|history| history.operations[0].establishes = Some(UNIQUE)), Some(Check::Invariant));
}

#[test]
fn a_write_below_an_admitted_reader_is_rejected() {
    let admit = |index| {
        failed(|history| history.admissions.push(Admission { partition: 0, timestamp: Timestamp(5), index }))
    };
    assert_eq!((admit(2), admit(1)), (None, Some(Check::Invariant)));
}
