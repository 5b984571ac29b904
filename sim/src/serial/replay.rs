//! Checks a history by replaying it serially, in timestamp order.
//!
//! A committed transaction is replayed at its commit timestamp, so a read that validation missed differs at once: it need not be
//! part of a dependency cycle. Writes with equal timestamps are tried in every order that real time allows, and all resulting
//! graphs are kept until a read tells them apart. The timestamps are only a witness: wrong ones cannot make a bad history pass.

use std::{
    collections::BTreeSet,
    ops::{Range, RangeInclusive},
};

use super::{
    graph::{Constraint, Graph, Value, WRITER},
    history::{Action, Ending, Fact, History, Observation, Operation, Position, Step},
    statement::StillConnected,
};
use crate::{
    check::{Check, Verdict, Violation},
    history::TrueTime,
};

/// A graph that the history may have led to, and the writes in it that could also have come later.
type Candidate = (Graph, BTreeSet<usize>);

/// Whether the history is strictly serializable, and keeps its constraints.
pub(crate) fn check(history: &History) -> Verdict {
    check_real_time(&history.operations)?;
    check_promises(&history.operations)?;
    let enforced = enforcement(history);
    let mut open: Vec<_> =
        history.observations.iter().map(|it| (it, window(it, &history.operations))).collect();
    let positions = history.operations.iter().flat_map(|it| [it.position, *it.positions().end()]);
    let positions = positions.chain(history.relied_on.iter().map(|(_, position)| *position));
    let positions: BTreeSet<_> = positions.chain(open.iter().map(|(_, window)| *window.start())).collect();
    let mut candidates = BTreeSet::from([Candidate::default()]);
    for position in positions {
        let here = history.operations.iter().enumerate().filter(|(_, it)| it.positions().contains(&position));
        let (writes, snapshots): (Vec<_>, Vec<_>) = here.partition(|(_, it)| it.writes());
        candidates = apply(candidates, &writes, position, &mut |graph| {
            open.retain(|(observation, window)| {
                !(window.contains(&position) && explains(graph, observation, history))
            });
        })?;
        for (_, operation) in snapshots {
            narrow(&mut candidates, |graph| check_snapshot(operation, graph, history))?;
        }
        for (constraint, _) in enforced.iter().filter(|(_, range)| range.contains(&position)) {
            let broken =
                || Violation::new(Check::Invariant, format!("the graph at {position} breaks {constraint}"));
            narrow(&mut candidates, |graph| constraint.holds(graph).then_some(()).ok_or_else(broken))?;
        }
    }
    open.first().map_or(Ok(()), |(observation, _)| {
        Err(Violation::new(
            Check::Linearizability,
            format!("no state during the call explains {observation:?}"),
        ))
    })
}

fn check_real_time(operations: &[Operation]) -> Verdict {
    for first in operations {
        if let Some(second) =
            operations.iter().find(|second| second.position < first.position && first.precedes(second))
        {
            return Err(Violation::new(Check::RealTime, format!("{first} happened before {second}")));
        }
    }
    Ok(())
}

/// A weak read may lack only writes that its age and its session allow it to lack.
fn check_promises(operations: &[Operation]) -> Verdict {
    for read in operations {
        let Action::WeakRead(_, promise) = read.action else { continue };
        let own = operations
            .iter()
            .filter(|it| it.client.is_some() && it.client == promise.session && it.ended < read.begun);
        let seen = own.clone().filter(|it| !it.writes()).map(|it| it.position).max();
        let is_due = |write: &Operation| {
            write.client.is_some() && write.ended < promise.complete_at
                || Some(write.position) < seen
                || own.clone().any(|own| std::ptr::eq(own, write))
        };
        // A single write may have changed nothing.
        let mut later = operations
            .iter()
            .filter(|it| matches!(it.action, Action::Commit(_)) && it.position > read.position);
        if let Some(write) = later.find(|write| is_due(write)) {
            return Err(Violation::new(
                Check::RealTime,
                format!("{read} lacks {write}, against {promise:?}"),
            ));
        }
    }
    Ok(())
}

/// The first position of a write that had not ended by this time.
fn first_unfinished(operations: &[Operation], time: TrueTime) -> Position {
    let writes = operations.iter().filter(|it| it.writes() && it.ended >= time);
    writes.map(|it| it.position).min().unwrap_or(Position::LAST)
}

/// The positions whose graphs an observation may have seen.
fn window(observation: &Observation, operations: &[Operation]) -> RangeInclusive<Position> {
    let first = first_unfinished(operations, observation.begun).previous();
    let begun = operations.iter().filter(|it| it.writes() && it.begun <= observation.ended);
    first..=begun.map(|it| *it.positions().end()).fold(first, Position::max)
}

/// The positions at which each constraint must hold.
fn enforcement(history: &History) -> Vec<(Constraint, Range<Position>)> {
    let ranges = history.constraints.iter().filter_map(|life| {
        let later = history.operations.iter().filter(|it| it.is_transaction() && it.begun > life.established);
        let first = later.map(|it| it.position).min()?;
        Some((life.constraint, first..first_unfinished(&history.operations, life.drop_requested)))
    });
    ranges.chain(history.relied_on.iter().map(|&(constraint, at)| (constraint, at..at.next()))).collect()
}

/// The constraints that may be enforced during a call.
fn possible_constraints(
    history: &History,
    call: RangeInclusive<TrueTime>,
) -> impl Iterator<Item = Constraint> {
    let lives = history
        .constraints
        .iter()
        .filter(move |life| life.requested <= *call.end() && *call.start() <= life.removed);
    lives.map(|life| life.constraint)
}

fn explains(graph: &Graph, observation: &Observation, history: &History) -> bool {
    match observation.fact {
        Fact::Node(id, found) => {
            graph.entities.get(&id).map(|node| node.properties.get(WRITER).copied())
                == found.map(|writer| writer.map(Value::Integer))
        }
        Fact::Broken(constraint) => !constraint.holds(graph),
        Fact::Constrained => {
            possible_constraints(history, observation.begun..=observation.ended).next().is_some()
        }
    }
}

/// Keeps the candidates that pass a check. Fails if none does.
fn narrow(candidates: &mut BTreeSet<Candidate>, check: impl Fn(&Graph) -> Verdict) -> Verdict {
    let mut verdict = Ok(());
    candidates.retain(|(graph, _)| check(graph).map_err(|violation| verdict = Err(violation)).is_ok());
    if candidates.is_empty() { verdict } else { Ok(()) }
}

/// Applies the writes of one position in every allowed order. `visit` sees each graph on the way.
fn apply(
    mut layer: BTreeSet<Candidate>,
    writes: &[(usize, &Operation)],
    position: Position,
    visit: &mut dyn FnMut(&Graph),
) -> Result<BTreeSet<Candidate>, Violation> {
    let mut complete = BTreeSet::new();
    let mut failure = Violation::new(Check::RealTime, format!("the writes at {position} have no order"));
    while !layer.is_empty() {
        for (graph, mut done) in std::mem::take(&mut layer) {
            visit(&graph);
            let left: Vec<_> = writes.iter().filter(|(at, _)| !done.contains(at)).collect();
            for (at, write) in
                left.iter().filter(|(_, write)| !left.iter().any(|(_, other)| other.precedes(write)))
            {
                let mut next = graph.clone();
                match run_write(write, &mut next) {
                    Ok(()) => _ = layer.insert((next, done.iter().copied().chain([*at]).collect())),
                    Err(_) if matches!(write.action, Action::Indeterminate(..)) => {}
                    Err(violation) => failure = violation,
                }
            }
            if left.iter().all(|(_, write)| matches!(write.action, Action::Indeterminate(..))) {
                done.retain(|at| {
                    writes.iter().any(|(own, write)| own == at && *write.positions().end() > position)
                });
                complete.insert((graph, done));
            }
        }
    }
    if complete.is_empty() { Err(failure) } else { Ok(complete) }
}

fn run_write(operation: &Operation, graph: &mut Graph) -> Verdict {
    let problem = match &operation.action {
        Action::Commit(steps) | Action::Snapshot(steps, _) | Action::WeakRead(steps, _) => {
            run_steps(operation, steps, graph)?
                .map(|StillConnected| "deleted a node that has relationships".to_owned())
        }
        Action::Single(write, _) | Action::Indeterminate(write, _) => {
            (!write.run(graph, operation.id)).then(|| format!("succeeded without its node: {write:?}"))
        }
    };
    problem.map_or(Ok(()), |problem| {
        Err(Violation::new(Check::Serializability, format!("{operation} {problem}")))
    })
}

fn run_steps(
    operation: &Operation,
    steps: &[Step],
    graph: &mut Graph,
) -> Result<Option<StillConnected>, Violation> {
    for (statement, seen) in steps {
        let Ok(expected) = statement.run(graph, operation.id) else { return Ok(Some(StillConnected)) };
        if let Some(seen) = seen.as_ref().filter(|seen| **seen != expected) {
            let what = format!(
                "{operation}: `{}` returned {seen:?}; a serial run returns {expected:?}",
                statement.cypher()
            );
            return Err(Violation::new(Check::Serializability, what));
        }
    }
    Ok(None)
}

fn check_snapshot(operation: &Operation, before: &Graph, history: &History) -> Verdict {
    let (steps, ending) = match &operation.action {
        Action::Snapshot(steps, ending) => (steps, ending),
        Action::WeakRead(steps, _) => (steps, &Ending::Aborted),
        _ => return Ok(()),
    };
    let mut after = before.clone();
    let is_connected = run_steps(operation, steps, &mut after)?.is_some();
    let mut constraints = possible_constraints(history, operation.begun..=operation.ended);
    let (check, problem) = match ending {
        Ending::Committed if is_connected || after != *before => {
            (Check::Atomicity, "was acknowledged, but did not commit")
        }
        Ending::StillConnected if !is_connected => {
            (Check::Serializability, "could not delete a node without relationships")
        }
        Ending::BreaksConstraint if constraints.all(|constraint| constraint.holds(&after)) => {
            (Check::Invariant, "was refused, but breaks no constraint")
        }
        _ => return Ok(()),
    };
    let statements: Vec<_> = steps.iter().map(|(statement, _)| statement.cypher()).collect();
    Err(Violation::new(check, format!("{operation} {problem}: {statements:?}")))
}
