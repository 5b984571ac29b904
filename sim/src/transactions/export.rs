//! The history as JSON lines of a list-append workload: entities are numbered, and a value lists an entity's writers.

use std::collections::BTreeMap;

use kotoba_base::InsertAll as _;
use kotoba_db_cluster::graph::{Change, Cid};
use serde::Serialize;

use super::history::{History, Kind, Operation};

/// One line. Its fields are a released format.
#[derive(Serialize)]
struct Event {
    kind: Kind,
    client: u32,
    begun: u64,
    ended: Option<u64>,
    reads: BTreeMap<u32, Vec<u32>>,
    writes: Vec<u32>,
    /// `None`: the client does not know the outcome.
    done: Option<bool>,
    /// The target of a single write's edge.
    target: Option<u32>,
    is_refused: bool,
    /// A node that the transaction deletes.
    deletes: Option<u32>,
}

pub(super) fn json_lines(history: &History) -> Vec<u8> {
    let mut committed: Vec<_> =
        (0..).zip(&history.operations).filter(|(_, operation)| operation.position.is_some()).collect();
    committed.sort_by_key(|(_, operation)| operation.position);
    let (mut writers, mut values) = (BTreeMap::<Cid, Vec<u32>>::new(), BTreeMap::new());
    for (id, operation) in committed {
        for (entity, version) in writes(operation) {
            writers.entry(entity).or_default().push(id);
            values.insert(*version.digest(), writers[&entity].clone());
        }
    }
    let (mut numbers, mut lines) = (BTreeMap::new(), Vec::new());
    let mut number = |entity: Cid| {
        let next = numbers.len() as u32;
        *numbers.entry(entity).or_insert(next)
    };
    for operation in &history.operations {
        let (found, single) =
            (operation.reads.iter().flat_map(|read| &read.found), operation.single.as_ref());
        let deleted =
            operation.mutations.iter().find(|write| write.content.is_none() && write.origin.ends.is_none());
        let value = |version| values.get(version).cloned().unwrap_or_default();
        let event = Event {
            kind: operation.kind,
            client: operation.client,
            begun: operation.begun,
            ended: operation.reply.map(|reply| reply.time),
            reads: found
                .map(|found| (number(Cid::from_digest(found.identity)), value(&found.version)))
                .insert_all(),
            writes: writes(operation).into_iter().map(|(entity, _)| number(entity)).collect(),
            done: operation.reply.map(|reply| reply.decision.is_some()),
            target: single.and_then(|single| single.target).map(|(target, _)| number(target)),
            is_refused: single.is_some_and(|single| single.is_refused),
            deletes: deleted.map(|write| number(write.identity)),
        };
        serde_json::to_writer(&mut lines, &event).expect("plain data");
        lines.push(b'\n');
    }
    lines
}

/// The entities that an operation writes, with their new versions.
fn writes(operation: &Operation) -> Vec<(Cid, Cid)> {
    match operation.single.as_ref().and_then(|single| single.outcome) {
        Some((Ok(receipt), Some(Change::Created | Change::Changed | Change::Deleted))) => {
            vec![(receipt.cid, receipt.version)]
        }
        _ => operation.mutations.iter().map(|write| (write.identity, write.version)).collect(),
    }
}
