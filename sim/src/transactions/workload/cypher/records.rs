//! Joins what clients have seen with the positions in the logs, for [the serial replay](crate::serial::replay).

use std::collections::BTreeMap;

use crate::{
    check::Verdict,
    serial::{
        generator::CONSTRAINTS,
        graph::{Constraint, Id},
        history::{self as serial, Action, Ending, Lifetime, NEVER, Step},
        replay,
        single::SingleWrite,
    },
    transactions::history::{History, Operation, OperationId, Position},
};

/// The unique key that some runs create and drop.
pub(super) const KEY: Constraint = CONSTRAINTS[0];

/// What a client has seen of one operation.
pub(super) enum Record {
    Transaction(Id, Vec<Step>, Ending),
    Single(SingleWrite),
}

/// The key must hold at each of `key_uses`.
pub(super) fn check(
    history: &History,
    records: &BTreeMap<OperationId, Record>,
    key_uses: impl Iterator<Item = Position>,
) -> Verdict {
    let operations = records.iter().filter_map(|(id, record)| convert(&history.operations[*id], record));
    replay::check(&serial::History {
        operations: operations.collect(),
        observations: Vec::new(),
        constraints: vec![Lifetime::new(KEY, 0)],
        relied_on: key_uses.map(|position| (KEY, serial::Position::snapshot(position.0.0))).collect(),
    })
}

/// `None` for a single write without an effect.
fn convert(operation: &Operation, record: &Record) -> Option<serial::Operation> {
    let committed = operation.position.map(|position| serial::Position::commit(position.0.0));
    let (id, position, action) = match (record, committed) {
        (Record::Transaction(id, steps, _), Some(position)) => (*id, position, Action::Commit(steps.clone())),
        (Record::Transaction(id, steps, ending), None) => {
            (*id, serial::Position::snapshot(operation.snapshot?.0), Action::Snapshot(steps.clone(), *ending))
        }
        (Record::Single(write), position) => {
            operation.single.as_ref()?.outcome?.0.ok()?;
            let (partition, index) = operation.first_entries.first_key_value()?;
            (0, position?, Action::Single(write.clone(), Some((*partition as u32, *index as u64))))
        }
    };
    let acknowledged = operation.reply.filter(|reply| reply.decision.is_some());
    Some(serial::Operation {
        id,
        client: acknowledged.map(|_| operation.client as u8),
        begun: operation.begun,
        ended: acknowledged.map_or(NEVER, |reply| reply.time),
        position,
        action,
    })
}
