//! Advances the production projection to the timestamps that transactions want, and the search index with it.

use std::sync::{Arc, Weak};

use kotoba_db_cluster::{
    graph::{
        feed::{ProjectionRefresher, Request},
        mvcc::ReadRequest,
    },
    raft::{GroupMap, Index},
    txn::Timestamp,
};
use kotoba_isolation::projection::{ProjectionSink, ProjectionSnapshot};
use kotoba_query::{EntityKind, IndexKey};

use super::{Client, environment::SharedNode, index::Indexer};
use crate::transactions::{
    cluster::{group_of, partition_of},
    node::reader::request,
};

fn index_key(kind: EntityKind, tag: &str, property: &str) -> IndexKey {
    IndexKey { kind, tag: Some(tag.into()), properties: vec![property.into()] }
}

pub(super) async fn run(client: Client, node: SharedNode) {
    let declared = [
        (EntityKind::Node, "A", "y"),
        (EntityKind::Relationship, "R", "x"),
        (EntityKind::Relationship, "R", "y"),
        (EntityKind::Node, "B", "x"),
        (EntityKind::Node, "A", "x"),
    ];
    let declared = Vec::from_iter(
        declared
            .into_iter()
            .filter(|_| !client.chance(150))
            .map(|(kind, tag, name)| index_key(kind, tag, name)),
    );
    let mut versions = 0;
    loop {
        let (mut refresher, mut indexer) =
            (ProjectionRefresher::new(ProjectionSink::default()), Indexer::default());
        node.state().wanted_indexes.clone_from(&declared);
        loop {
            let timestamp = next_timestamp(&client, &node, refresher.target()).await;
            let Some(admitted) = round(&client, &node, timestamp, &mut refresher, &mut indexer).await else {
                break;
            };
            let mut state = node.state();
            let wanted = std::mem::take(&mut state.wanted_indexes);
            wanted.iter().for_each(|key| _ = refresher.sink.editor.add_index(key, usize::MAX));
            versions += 1;
            let snapshot = Arc::new(ProjectionSnapshot::after_round(
                &mut refresher,
                state.projection.as_deref(),
                admitted,
                !wanted.is_empty(),
                versions,
            ));
            for pin in state.pins.iter().filter_map(Weak::upgrade) {
                if client.sim.with(|world| world.has_faults()) && client.chance(30) {
                    pin.revoke()
                } else {
                    pin.offer(&snapshot)
                };
            }
            state.projection = Some(snapshot);
            indexer.end_round(&mut state.index, timestamp);
        }
        // A partition has no change rows yet.
        let mut state = node.state();
        (state.projection, state.index) = (None, None);
        state.demand.insert(refresher.target());
    }
}

/// Mostly the lowest timestamp that is wanted. Otherwise the round passes some transactions.
async fn next_timestamp(client: &Client, node: &SharedNode, last: Timestamp) -> Timestamp {
    loop {
        node.state().demand.retain(|wanted| *wanted > last);
        let lowest = node.state().demand.first().copied();
        match lowest {
            Some(_) if client.chance(150) => return node.allocate_timestamp(&client.sim).await,
            Some(lowest) => return lowest,
            None => client.sim.sleep(20).await,
        }
    }
}

/// Returns the round's admissions. `None`: the projection has to be built anew.
async fn round(
    client: &Client,
    node: &SharedNode,
    timestamp: Timestamp,
    refresher: &mut ProjectionRefresher<ProjectionSink>,
    indexer: &mut Indexer,
) -> Option<GroupMap<Index>> {
    let mut reader = node.reader(client, timestamp);
    refresher.begin(timestamp, client.partitions().map(group_of));
    loop {
        let requests = refresher.next_requests(|identity| node.partition_of(identity).group());
        if requests.is_empty() {
            return Some(reader.admitted);
        }
        for next in requests {
            let Request { partition, read_op, after, limit } = next.clone();
            let response = reader
                .page(
                    partition_of(partition),
                    &ReadRequest { after, limit, ..request((*read_op).clone(), timestamp) },
                )
                .await;
            indexer.add(&response.found);
            refresher.on_response(next, response).ok()?;
        }
    }
}
