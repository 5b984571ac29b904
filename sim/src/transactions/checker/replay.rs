//! Replays a history serially and compares every result.

use std::{collections::BTreeMap, fmt::Arguments};

use kotoba_db_cluster::graph::{Change, Cid, GraphError, mvcc::Found};

use super::graph::Graph;
use crate::{
    check::{Verdict, Violation},
    transactions::{
        data::{Constraint, Content, Name, Scalar},
        history::{History, Operation, OperationId, Position, Rank, Read, Single},
    },
};

enum Step<'h> {
    Snapshot(OperationId),
    Commit(OperationId),
    Audit(&'h Read),
}

/// The node that has each value of a constraint.
type Owners = BTreeMap<Scalar, Cid>;

/// Returns the final graph.
pub(super) fn replay(history: &History) -> Result<Graph, Violation> {
    let (mut graph, mut constraints) = (Graph::new(history.collects), BTreeMap::new());
    for (Position(at, _), step) in serial_order(history) {
        match step {
            Step::Audit(read) => compare(&graph, read, None, format_args!("the audit of snapshot {at}"))?,
            Step::Snapshot(id) => {
                let operation = &history.operations[id];
                for read in &operation.reads {
                    compare(&graph, read, None, format_args!("operation {id} at its snapshot {at}"))?;
                }
                if let Some(constraint) = operation.establishes {
                    constraints.insert(constraint, owners(&graph, constraint, id)?);
                }
            }
            Step::Commit(id) => {
                let operation = &history.operations[id];
                for read in &operation.reads {
                    compare(
                        &graph,
                        read,
                        operation.properties.as_deref(),
                        format_args!("operation {id}, which committed at {at},"),
                    )?;
                }
                write(&mut graph, history, id)?;
                for (&constraint, before) in &mut constraints {
                    let after = owners(&graph, constraint, id)?;
                    let takes_value = after.iter().any(|(value, node)| before.get(value) != Some(node));
                    ensure!(
                        !takes_value || operation.checked.contains(&constraint),
                        Invariant,
                        "operation {id} wrote a value without a check of {constraint:?}"
                    );
                    *before = after;
                }
            }
        }
    }
    history
        .operations
        .iter()
        .enumerate()
        .try_for_each(|(id, operation)| edge_target(&graph, history, id, operation))?;
    numeric_ids(history)?;
    Ok(graph)
}

/// All reads agree on each entity's stored numeric id, and no two entities share one.
fn numeric_ids(history: &History) -> Verdict {
    let reads = history.operations.iter().flat_map(|operation| &operation.reads);
    let (mut ids, mut owners) = (BTreeMap::new(), BTreeMap::new());
    for found in reads.chain(history.audits.iter().map(|(_, read)| read)).flat_map(|read| &read.found) {
        let (entity, id) = (Cid::from_digest(found.identity), found.id);
        let first = *ids.entry(entity).or_insert(id);
        // An edge that is created again after its collection gets a new id.
        let may_change = history.collects && found.edge.is_some();
        ensure!(first == id || may_change, Invariant, "{entity} has the numeric ids {first:?} and {id:?}");
        let owner = id.map_or(entity, |id| *owners.entry(id).or_insert(entity));
        ensure!(owner == entity, Invariant, "{owner} and {entity} have the numeric id {id:?}");
    }
    Ok(())
}

fn serial_order(history: &History) -> Vec<(Position, Step<'_>)> {
    let audits = history.audits.iter().map(|(at, read)| (Position(*at, Rank::Snapshot), Step::Audit(read)));
    let mut steps: Vec<_> = audits.collect();
    let committed = history.operations.iter().filter(|operation| operation.position.is_some());
    let carried: Vec<_> = committed.flat_map(|operation| &operation.carries).collect();
    for (id, operation) in history.operations.iter().enumerate().filter(|(id, _)| !carried.contains(&id)) {
        steps.extend(operation.snapshot.map(|at| (Position(at, Rank::Snapshot), Step::Snapshot(id))));
        steps.extend(operation.position.map(|position| (position, Step::Commit(id))));
    }
    steps.sort_by_key(|(position, _)| *position);
    steps
}

/// With `properties`, the other properties of an entity may differ, and so its version.
fn compare(graph: &Graph, read: &Read, properties: Option<&[Name]>, reader: Arguments<'_>) -> Verdict {
    let Read { partition, read_op, .. } = read;
    let (found, names) = graph.read(*partition, read_op);
    let is_compared =
        |found: &&Found| !(found.deleted && graph.may_be_absent(Cid::from_digest(found.identity)));
    let [serial, actual] = [&found, &read.found].map(|found| {
        Vec::from_iter(found.iter().filter(is_compared).map(|found| project(found, properties)))
    });
    let (same_entities, same_names) = if read.is_complete {
        (serial == actual, names == read.names)
    } else {
        let has_names =
            read.names.labels.is_subset(&names.labels) && read.names.properties.is_subset(&names.properties);
        (serial.starts_with(&actual), has_names)
    };
    ensure!(
        same_names,
        Serializability,
        "{reader} read {:?} in partition {partition}, and serial execution gives {names:?}",
        read.names
    );
    ensure!(
        same_entities,
        Serializability,
        "{reader} read [{}] in partition {partition}, and serial execution gives [{}], for {read_op:?}",
        describe(&read.found),
        describe(&found)
    );
    Ok(())
}

/// What a reader can tell of an entity.
fn project(found: &Found, properties: Option<&[Name]>) -> (Found, Option<Content>) {
    // The reference graph has no numeric ids: see `numeric_ids`.
    let found = Found { id: None, ..found.clone() };
    let Some(properties) = properties else { return (found, None) };
    let mut content = (!found.deleted).then(|| Content::decode(&found.block));
    content.iter_mut().for_each(|content| content.properties.retain(|name, _| properties.contains(name)));
    (Found { version: found.identity, block: Vec::new(), ..found }, content)
}

fn describe(found: &[Found]) -> String {
    let describe = |found: &Found| {
        let [identity, version] = [found.identity, found.version].map(Cid::from_digest);
        format!("{identity} at {version}: {:?}", (!found.deleted).then(|| Content::decode(&found.block)))
    };
    found.iter().map(describe).collect::<Vec<_>>().join(", ")
}

fn write(graph: &mut Graph, history: &History, id: OperationId) -> Verdict {
    let operation = &history.operations[id];
    for mutation in &operation.mutations {
        graph.mutate(id, mutation);
        let (entity, serial) = (mutation.identity, current_version(graph, mutation.identity));
        ensure!(
            serial == Some(mutation.version),
            Serializability,
            "operation {id} overwrote a version of {entity} that it had not read"
        );
    }
    if let Some(single) = &operation.single {
        execute(graph, id, single)?;
    }
    operation.carries.iter().try_for_each(|&single| write(graph, history, single))
}

fn execute(graph: &mut Graph, id: OperationId, single: &Single) -> Verdict {
    if let Some((Err(GraphError::Constraint), _)) = single.outcome {
        return Ok(());
    }
    // A partition that holds the target checks it again.
    if let Some(((Err(GraphError::EndpointDeleted { cid }), _), (target, generation))) =
        single.outcome.zip(single.target)
        && cid == target
        && graph.generation(target) != Some(generation)
    {
        return Ok(());
    }
    let serial =
        graph.execute(id, single).map(|(cid, change)| (cid, current_version(graph, cid), Some(change)));
    // A transaction may have committed it after its client gave up.
    let Some((outcome, change)) = single.outcome else { return Ok(()) };
    let actual = outcome.map(|receipt| (receipt.cid, Some(receipt.version), change));
    ensure!(
        actual == serial,
        Serializability,
        "operation {id} returned {actual:?}, and serial execution gives {serial:?}"
    );
    Ok(())
}

fn current_version(graph: &Graph, entity: Cid) -> Option<Cid> {
    graph.versions(entity).last().map(|version| version.cid)
}

fn owners(graph: &Graph, constraint: Constraint, id: OperationId) -> Result<Owners, Violation> {
    let mut owners = Owners::new();
    for (node, content) in graph.living() {
        let Some(value) = constraint.value(content) else { continue };
        ensure!(
            owners.insert(value, node).is_none(),
            Invariant,
            "after operation {id}, two nodes have {value:?} under {constraint:?}"
        );
    }
    Ok(owners)
}

/// A new edge is refused if a transaction deleted its target first, and only if the target was deleted.
fn edge_target(graph: &Graph, history: &History, id: OperationId, operation: &Operation) -> Verdict {
    let (Some(single), Some(position), Some(_)) = (&operation.single, operation.position, operation.reply)
    else {
        return Ok(());
    };
    let (Some((target, generation)), Some((_, Some(Change::Created)))) = (single.target, single.outcome)
    else {
        return Ok(());
    };
    let tombstone = graph
        .versions(target)
        .iter()
        .find(|version| version.generation == generation && version.content.is_none());
    let deleter = tombstone.map(|tombstone| &history.operations[tombstone.writer]);
    if single.is_refused {
        let is_deleted =
            deleter.and_then(|deleter| deleter.position).is_some_and(|deleted| deleted.0 <= position.0);
        ensure!(is_deleted, Invariant, "operation {id} was refused, though its target {target} lived");
    } else {
        let dangles =
            deleter.is_some_and(|deleter| deleter.single.is_none() && deleter.position < Some(position));
        ensure!(
            !dangles,
            Invariant,
            "operation {id} linked to {target}, which a transaction had deleted with all its edges"
        );
    }
    Ok(())
}
