//! Generated transactions. Their reads are mostly unrelated to their writes, so locks cannot stand in for validation.

use kotoba_db_cluster::graph::{
    Cid,
    mvcc::{Ends, ReadOp},
};

use super::{
    client::Client,
    constraints,
    transaction::{End, Transaction},
};
use crate::transactions::{
    data::{Origin, PROPERTIES},
    history::Kind,
    node::projection,
    profile::Mix,
};

/// Runs a read-only transaction.
pub(super) async fn query(client: &Client) {
    let mut transaction = Transaction::begin(client, Kind::Query).await;
    use_projection(&mut transaction, 700).await;
    for _ in 0..=client.below(4) {
        read(&mut transaction).await;
    }
    transaction.close();
}

/// Runs a read-write transaction.
pub(super) async fn update(client: &Client) -> End {
    let mut transaction = Transaction::begin(client, Kind::Transaction).await;
    if client.mix() == Mix::WriteSkew {
        write_skew(&mut transaction).await;
        return transaction.commit().await;
    }
    if client.chance(500) {
        transaction.only_looks_at(PROPERTIES.into_iter().filter(|_| client.chance(300)).collect());
    }
    use_projection(&mut transaction, 100).await;
    for _ in 0..client.one_of(&[0, 1, 1, 1, 2, 3]) {
        read(&mut transaction).await;
    }
    for _ in 0..client.one_of(&[1, 1, 1, 2, 2, 4]) {
        match client.below(11) {
            _ if client.mix() == Mix::Points => write_node(&mut transaction).await,
            0..8 if client.mix() == Mix::Links => delete_node(&mut transaction).await,
            10 => insert_node(&mut transaction).await,
            0..5 => write_node(&mut transaction).await,
            5 | 6 => create_edge(&mut transaction).await,
            7 | 8 => change_edge(&mut transaction).await,
            _ => delete_node(&mut transaction).await,
        }
    }
    if constraints::hold(&mut transaction).await { transaction.commit().await } else { transaction.close() }
}

/// See [`Mix::WriteSkew`], whose runs have no constraints.
async fn write_skew(transaction: &mut Transaction<'_>) {
    let (client, read) = (transaction.client, transaction.client.node());
    let other_node = |is_local: bool| {
        let fits = |node: &Cid| {
            *node != read && (client.partition_of(*node) == client.partition_of(read)) == is_local
        };
        (0..8).map(|_| client.node()).find(fits).unwrap_or(read)
    };
    transaction.get(read).await;
    upsert(transaction, other_node(true)).await;
    if client.chance(500) {
        upsert(transaction, other_node(false)).await;
    }
}

/// With this chance the transaction advances the projection to its snapshot.
async fn use_projection(transaction: &mut Transaction<'_>, permille: u32) {
    let client = transaction.client;
    if client.chance(permille) {
        projection::advance(&client.sim, &mut transaction.snapshot).await;
    }
}

async fn read(transaction: &mut Transaction<'_>) {
    let client = transaction.client;
    if client.mix() == Mix::Points || client.chance(250) {
        let node = client.node();
        client.touch(node);
        transaction.get(node).await;
        return;
    }
    let read_op = client.read_op();
    let partition = match &read_op {
        ReadOp::Nodes(named) | ReadOp::Edges(named) | ReadOp::Out(Ends { nodes: named, .. }) => {
            named.first().map(|entity| client.partition_of(Cid::from_digest(*entity)))
        }
        _ => client.chance(600).then(|| client.below(client.partitions().len())),
    };
    match partition {
        // Like a LIMIT, which leaves the rest of the range out of the read set.
        Some(partition) => transaction.read(partition, &read_op, client.one_of(&[usize::MAX, 1, 2])).await,
        None => transaction.read_all(&read_op).await,
    };
}

async fn write_node(transaction: &mut Transaction<'_>) {
    let node = transaction.client.node();
    transaction.client.touch(node);
    upsert(transaction, node).await;
}

/// A blind write: a node with a fresh key, possibly in a partition that the transaction never reads.
async fn insert_node(transaction: &mut Transaction<'_>) {
    let (client, key) = (transaction.client, Some(format!("new {}", transaction.id)));
    let origin = Origin { key, ends: None, content: client.node_content() };
    let partition = client.below(client.partitions().len());
    let node = client.sim.with(|world| world.directory.insert(origin, partition));
    client.touch(node);
    transaction.known.entry(node).or_default();
    upsert(transaction, node).await;
}

/// Updates an entity. A missing one is created or revived, and sometimes updated too.
async fn upsert(transaction: &mut Transaction<'_>, entity: Cid) {
    let (client, origin) = (transaction.client, transaction.client.origin(entity));
    let content = match transaction.get(entity).await {
        Some(content) => client.edit(&origin, content),
        None if client.chance(500) => client.edit(&origin, origin.content.clone()),
        None => origin.content,
    };
    transaction.writes.insert(entity, Some(content));
}

async fn create_edge(transaction: &mut Transaction<'_>) {
    let (client, mut origin) = (transaction.client, transaction.client.new_edge());
    let ends = origin.ends.as_mut().expect("an edge has ends");
    for (node, generation) in
        [(ends.source, &mut ends.source_generation), (ends.target, &mut ends.target_generation)]
    {
        client.touch(node);
        if transaction.get(node).await.is_none() {
            upsert(transaction, node).await;
        }
        *generation = transaction.generation(node);
    }
    let (partition, has_fresh_key) = (client.partition_of(ends.source), client.chance(600));
    if has_fresh_key {
        origin.key = Some(transaction.id.to_string());
    }
    let edge = client.sim.with(|world| world.directory.insert(origin, partition));
    if has_fresh_key {
        // Cypher creates edges without reading them.
        transaction.known.entry(edge).or_default();
    }
    upsert(transaction, edge).await;
}

async fn change_edge(transaction: &mut Transaction<'_>) {
    let client = transaction.client;
    match client.edge() {
        Some(edge) if transaction.get(edge).await.is_some() => match client.chance(400) {
            true => delete(transaction, edge),
            false => upsert(transaction, edge).await,
        },
        _ => create_edge(transaction).await,
    }
}

/// `DETACH DELETE`.
async fn delete_node(transaction: &mut Transaction<'_>) {
    let (client, node) = (transaction.client, transaction.client.node());
    client.touch(node);
    if transaction.get(node).await.is_none() {
        return upsert(transaction, node).await;
    }
    client.sim.with(|world| world.directory.last_deleted = Some(node));
    let ends = Ends { nodes: vec![*node.digest()], labels: Vec::new() };
    let mut edges = transaction.read(client.partition_of(node), &ReadOp::Out(ends.clone()), usize::MAX).await;
    edges.extend(transaction.read_all(&ReadOp::In(ends)).await);
    let is_attached = |edge: &&Cid| {
        client.origin(**edge).ends.is_some_and(|ends| ends.source == node || ends.target == node)
    };
    edges.extend(transaction.writes.keys().filter(is_attached));
    edges.into_iter().chain([node]).for_each(|entity| delete(transaction, entity));
}

fn delete(transaction: &mut Transaction<'_>, entity: Cid) {
    match transaction.before(entity) {
        Some(_) => transaction.writes.insert(entity, None),
        None => transaction.writes.remove(&entity),
    };
}
