//! Each anomaly fails the replay, and its correct twin passes.

use super::{
    graph::{Constraint, Entity, ID, Id, Value},
    history::{Action, Ending, Fact, History, Lifetime, Observation, Operation, Position, Step},
    output::Output,
    pattern::{Element, Pattern, Selector},
    replay,
    single::SingleWrite,
    statement::{Change, Projection, Statement, Write},
};
use crate::check::Check;

const UNIQUE: Constraint = Constraint::Unique("A", &["x"]);

fn node(id: Id) -> Entity {
    Entity::labelled("A").with(ID, Value::Integer(id)).with("x", Value::Integer(0))
}

fn create(id: Id) -> Step {
    (
        Statement::Write(
            Write::Create { nodes: vec![node(id)], relationships: Vec::new(), change: None },
            false,
        ),
        None,
    )
}

fn read(projection: Projection, row: i64) -> Step {
    let statement = Statement::Read(Pattern::Nodes(Selector::Like(Entity::labelled("A"))), projection);
    (statement, Some(Output { rows: vec![row.to_string()], growth: 0 }))
}

fn count(nodes: i64) -> Step {
    read(Projection::Count, nodes)
}

fn commit(commit_ts: u64, steps: &[Step]) -> Operation {
    let (position, action) = (Position::commit(commit_ts), Action::Commit(steps.to_vec()));
    Operation { id: 0, client: None, begun: 10, ended: 20, position, action }
}

fn snapshot(start_ts: u64, steps: &[Step], ending: Ending) -> Operation {
    Operation {
        position: Position::snapshot(start_ts),
        action: Action::Snapshot(steps.to_vec(), ending),
        ..commit(0, &[])
    }
}

fn later(operation: Operation) -> Operation {
    Operation { begun: 30, ended: 40, ..operation }
}

fn failed(history: &History) -> Option<Check> {
    replay::check(history).err().map(|violation| violation.check)
}

fn history(operations: &[Operation]) -> History {
    History { operations: operations.to_vec(), ..History::default() }
}

#[test]
fn a_phantom_fails_whatever_the_timestamps() {
    for (first, second) in [(1, 2), (2, 1), (1, 1)] {
        let skew = [commit(first, &[count(0), create(1)]), commit(second, &[count(0), create(2)])];
        assert_eq!(failed(&history(&skew)), Some(Check::Serializability));
    }
}

#[test]
fn equal_timestamps_take_any_order_that_real_time_allows() {
    let (second, first) = (commit(1, &[count(1), create(1)]), commit(1, &[count(0), create(2)]));
    assert_eq!(failed(&history(&[second.clone(), first.clone()])), None);
    assert_eq!(failed(&history(&[second, later(first)])), Some(Check::Serializability));
}

#[test]
fn a_stale_snapshot_fails_unless_it_is_concurrent() {
    let (writer, reader) = (commit(5, &[create(1)]), snapshot(5, &[count(0)], Ending::Committed));
    assert_eq!(failed(&history(&[writer.clone(), reader.clone()])), None);
    assert_eq!(failed(&history(&[writer, later(reader)])), Some(Check::RealTime));
}

#[test]
fn an_uncommitted_transaction_sees_its_writes_and_needs_a_true_reason() {
    for (seen, ending, expected) in [
        (1, Ending::Aborted, None),
        (0, Ending::Aborted, Some(Check::Serializability)),
        (1, Ending::Committed, Some(Check::Atomicity)),
        (1, Ending::BreaksConstraint, Some(Check::Invariant)),
        (1, Ending::StillConnected, Some(Check::Serializability)),
    ] {
        let operations =
            [snapshot(1, &[create(1), count(seen)], ending), snapshot(2, &[count(0)], Ending::Committed)];
        assert_eq!(failed(&history(&operations)), expected, "{ending:?}");
    }
}

#[test]
fn an_indeterminate_write_happens_at_most_once() {
    let write = SingleWrite::UpdateNode(
        Element { id: 1, cid: String::new() },
        Change::Set("x", Some(Value::Integer(1))),
    );
    let write = Operation { action: Action::Indeterminate(write, Position::LAST), ..commit(0, &[]) };
    for (seen, expected) in
        [([0, 0], None), ([0, 1], None), ([1, 1], None), ([1, 0], Some(Check::Serializability))]
    {
        let reader = |at: usize| {
            snapshot(2 + at as u64, &[read(Projection::Property("x"), seen[at])], Ending::Committed)
        };
        assert_eq!(
            failed(&history(&[commit(1, &[create(1)]), write.clone(), reader(0), reader(1)])),
            expected
        );
    }
}

#[test]
fn a_constraint_holds_from_its_acknowledgement_to_the_request_to_drop_it() {
    for (established, drop_requested, expected) in
        [(25, 50, Some(Check::Invariant)), (25, 35, None), (45, 50, None)]
    {
        let mut history = history(&[commit(1, &[create(1)]), later(commit(2, &[create(2)]))]);
        history.constraints.push(Lifetime { established, drop_requested, ..Lifetime::new(UNIQUE, 0) });
        assert_eq!(failed(&history), expected);
    }
}

#[test]
fn an_observation_is_true_during_its_call() {
    for (time, fact, is_true) in [
        (5, Fact::Node(1, None), true),
        (5, Fact::Node(1, Some(None)), false),
        (15, Fact::Node(1, None), true),
        (15, Fact::Node(1, Some(None)), true),
        (25, Fact::Node(1, None), false),
        (25, Fact::Node(1, Some(None)), true),
        (25, Fact::Broken(UNIQUE), false),
        (25, Fact::Constrained, false),
    ] {
        let mut history = history(&[commit(1, &[create(1)])]);
        history.observations.push(Observation { begun: time, ended: time + 1, fact });
        assert_eq!(
            failed(&history),
            (!is_true).then_some(Check::Linearizability),
            "{:?}",
            history.observations
        );
    }
}
