//! The projection that all clients share, as those of one node do: the production feed, with maps as its sink.

use std::collections::BTreeMap;

use kotoba_db_cluster::{
    graph::{
        Cid,
        feed::{ProjectionRefresher, Request, Sink},
        mvcc::{Filter, Found, Identity, ReadOp, ReadRequest},
    },
    txn::Timestamp,
};

use super::reader::{Snapshot, request};
use crate::{
    check::Verdict,
    transactions::{
        cluster::{group_of, partition_of},
        executor::Sim,
        world::World,
    },
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GraphCopy {
    nodes: BTreeMap<Identity, Found>,
    edges: BTreeMap<Identity, Found>,
}

impl Sink for GraphCopy {
    fn has_node(&self, node: &Identity) -> bool {
        self.nodes.contains_key(node)
    }

    fn put_node(&mut self, node: &Found) {
        self.nodes.insert(node.identity, Found { of: 0, ..node.clone() });
    }

    fn remove_node(&mut self, node: &Identity) {
        self.nodes.remove(node);
        self.edges
            .retain(|_, edge| edge.edge.iter().all(|ends| ends.source != *node && ends.target != *node));
    }

    fn put_edge(&mut self, edge: &Found) {
        self.edges.insert(edge.identity, edge.clone());
    }

    fn remove_edge(&mut self, edge: &Found) {
        self.edges.remove(&edge.identity);
    }
}

/// Advances the projection to a reader's snapshot, and compares it with the store. A later reader may take the feed over midway.
pub(crate) async fn advance(sim: &Sim, snapshot: &mut Snapshot) {
    let timestamp = snapshot.timestamp();
    let partitions = sim.with(|world| world.profile.partitions);
    let since = sim.with(|world| world.feed.through());
    let mut changed = Vec::new();
    for partition in 0..partitions {
        if since.is_none() || snapshot.has_changed(partition, since.unwrap_or_default()).await {
            changed.push(group_of(partition));
        }
    }
    let begin = |world: &mut World| {
        let is_next = world.feed.target() < timestamp && world.feed.through() >= since;
        if is_next && world.feed.through().is_none() {
            world.feed = ProjectionRefresher::new(GraphCopy::default());
        }
        is_next.then(|| world.feed.begin(timestamp, changed)).is_some()
    };
    if !sim.with(begin) {
        return;
    }
    let Some(copy) = feed(sim, snapshot).await else { return };
    let stored = read_all(snapshot, partitions).await;
    sim.with(|world| world.require(compare(timestamp, &copy, &stored)));
}

async fn feed(sim: &Sim, snapshot: &mut Snapshot) -> Option<GraphCopy> {
    let timestamp = snapshot.timestamp();
    loop {
        let requests = sim.with(|World { feed, directory, .. }| {
            let next = feed.next_requests(|node| group_of(directory.partitions[&Cid::from_digest(*node)]));
            [next, feed.requests_ahead()].concat()
        });
        if requests.is_empty() {
            return Some(sim.with(|world| world.feed.sink.clone()));
        }
        for next in requests {
            let Request { partition, read_op, after, limit } = next.clone();
            let limit = limit.min(snapshot.page_limit());
            let read = ReadRequest { after, limit, ..request((*read_op).clone(), timestamp) };
            let response = snapshot.page(partition_of(partition), &read).await;
            let goes_on = sim.with(|world| {
                let is_own = world.feed.target() == timestamp;
                if is_own && world.feed.on_response(next, response).is_err() {
                    world.feed = ProjectionRefresher::new(GraphCopy::default());
                    return false;
                }
                is_own
            });
            goes_on.then_some(())?;
        }
    }
}

async fn read_all(snapshot: &mut Snapshot, partitions: usize) -> GraphCopy {
    let mut copy = GraphCopy::default();
    for read_op in [ReadOp::NodesLike(vec![Filter::default()]), ReadOp::EdgesLike(Vec::new())] {
        for partition in 0..partitions {
            let mut read = request(read_op.clone(), snapshot.timestamp());
            loop {
                let page = snapshot.page(partition, &read).await;
                for found in &page.found {
                    match &found.edge {
                        None => copy.put_node(found),
                        Some(ends) => {
                            if copy
                                .nodes
                                .get(&ends.target)
                                .is_some_and(|node| node.generation == ends.target_generation)
                            {
                                copy.put_edge(found);
                            }
                        }
                    }
                }
                read.after = page.resume;
                if read.after.is_none() {
                    break;
                }
            }
        }
    }
    copy
}

fn compare(timestamp: Timestamp, projection: &GraphCopy, stored: &GraphCopy) -> Verdict {
    for (own, other) in [(&projection.nodes, &stored.nodes), (&projection.edges, &stored.edges)] {
        for entity in own.keys().chain(other.keys()) {
            let [own, other] =
                [own, other].map(|all| all.get(entity).map(|found| Cid::from_digest(found.version)));
            let entity = Cid::from_digest(*entity);
            ensure!(
                own == other,
                Invariant,
                "at {timestamp}, {entity} is {own:?} in the projection and {other:?} in the store"
            );
        }
    }
    Ok(())
}
