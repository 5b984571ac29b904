//! Creates uniqueness constraints, and checks writes against them.

use std::collections::BTreeSet;

use bytes::Bytes;
use kotoba_db_cluster::{
    graph::{
        Cid,
        guard::{ConstraintSet, Deferred},
        mvcc::{Filter, ReadOp},
    },
    txn::{Outcome, WriteScope},
};

use super::{client::Client, transaction::Transaction};
use crate::transactions::{
    cluster::{Proposal, Purpose},
    data::{Constraint, Content, Scalar},
    history::{Kind, OperationId},
    node::propose,
};

/// Creates a constraint, and drops it again if the existing nodes violate it.
pub(super) async fn create(client: &Client) {
    let constraint = Constraint { label: client.label(), property: client.property() };
    if !client.sim.with(|world| world.catalogue.constraints.insert(constraint)) {
        return;
    }
    publish(client).await;
    let (mut scan, mut seen) = (Transaction::begin(client, Kind::Query).await, BTreeSet::new());
    let nodes = scan.read_all(&lookup(constraint, None)).await;
    let holds =
        nodes.iter().filter_map(|node| constraint.value(scan.before(*node)?)).all(|value| seen.insert(value));
    client.record(scan.id, |operation| operation.establishes = holds.then_some(constraint));
    scan.close();
    if !holds {
        client.sim.with(|world| world.catalogue.constraints.remove(&constraint));
        publish(client).await;
    }
}

/// Whether the write set satisfies the constraints. The lookups join the read set.
pub(super) async fn hold(transaction: &mut Transaction<'_>) -> bool {
    for constraint in transaction.catalogue.constraints.clone() {
        let mut taken = BTreeSet::new();
        for (node, content) in transaction.writes.clone() {
            let Some(value) = content.and_then(|content| constraint.value(&content)) else { continue };
            if !taken.insert(value) {
                return false;
            }
            if transaction.before(node).and_then(|before| constraint.value(before)) != Some(value) {
                let owners = transaction.read_all(&lookup(constraint, Some(value))).await;
                if owners.iter().any(|owner| !transaction.writes.contains_key(owner)) {
                    return false;
                }
            }
        }
    }
    true
}

/// Tries to commit a single write that its partition handed back. Returns whether it violates a constraint.
pub(super) async fn commit_deferred(
    client: &Client,
    partition: usize,
    id: OperationId,
    deferred: Deferred,
) -> bool {
    let mut transaction = Transaction::begin(client, Kind::Transaction).await;
    // Another write joins the batch. Its client also runs it, as after a retry through another node.
    let joins = client.sim.with(|world| world.has_faults()) && client.chance(400);
    let batch: Vec<_> = client.sim.with(|world| {
        let others = world.deferred.iter().filter(|_| joins).rfind(|(at, _, other)| {
            *at == partition && other.operation.identity != deferred.operation.identity
        });
        let other = others.map(|(_, id, other)| (*id, other.clone()));
        world.deferred.push((partition, id, deferred.clone()));
        [(id, deferred)].into_iter().chain(other).collect()
    });
    for (_, Deferred { operation, block }) in &batch {
        transaction.writes.insert(Cid::from_digest(operation.identity), Some(Content::decode(block)));
    }
    if hold(&mut transaction).await {
        transaction.commit_deferred(partition, batch).await;
        return false;
    }
    transaction.close();
    batch.len() == 1
}

/// Sends a new catalogue version to all partitions, and waits for the intents of older versions.
async fn publish(client: &Client) {
    let guard = client.sim.with(|world| {
        world.catalogue.version += 1;
        let watched =
            world.catalogue.constraints.iter().map(|rule| (rule.label.to_owned(), rule.property.to_owned()));
        ConstraintSet { version: world.catalogue.version, watched: watched.collect() }
    });
    for partition in client.partitions() {
        while let Outcome::Met(_) = propose::outcome(&client.sim, &definition(partition, guard.entry())).await
        {
            client.sim.sleep(150).await;
        }
    }
}

pub(super) fn definition(partition: usize, payload: Bytes) -> Proposal {
    Proposal { partition, payload, reach: WriteScope::All, purpose: Purpose::Other, name: "Define" }
}

fn lookup(Constraint { label, property }: Constraint, value: Option<Scalar>) -> ReadOp {
    let equal = Vec::from_iter(value.map(|value| (property.to_owned(), value.hash())));
    ReadOp::NodesLike(vec![Filter { labels: vec![label.to_owned()], equal }])
}
