//! A consumer of the change feed. A snapshot and the events since must give every later snapshot, however often it restarts.

use std::collections::BTreeMap;

use kotoba_base::InsertAll as _;
use kotoba_db_cluster::{
    graph::{
        Cid,
        history::{ChangeEvent, ChangeFeed, FeedPosition, Hold},
        mvcc::{Filter, Found, Identity, ReadOp, ReadRequest},
    },
    txn::Timestamp,
};

use super::client::Client;
use crate::{
    check::Verdict,
    transactions::{
        cluster::{group_of, intact, partition_of},
        node::{
            reader::{Snapshot, request},
            timestamps,
        },
    },
};

/// The name of the consumer's hold.
const HOLD: &str = "consumer";

/// What the consumer stores durably.
struct Mirror {
    position: FeedPosition,
    /// The entities that are not deleted, each edge with its source's generation.
    entities: BTreeMap<Identity, (Found, u64)>,
}

/// Begins again with a snapshot whenever the horizon has passed it.
pub(super) async fn consume(client: Client) {
    while client.unless_expired(follow(&client)).await.is_none() {}
    client.sim.with(|world| world.retention.release(HOLD));
}

async fn follow(client: &Client) {
    client.next_turn();
    let (sim, holds) = (&client.sim, client.chance(600));
    if !sim.with(|world| world.has_faults()) {
        return;
    }
    let mut mirror = Mirror::read(client, &mut present(client).await).await;
    loop {
        let is_last = !sim.with(|world| world.has_faults());
        let hold = Hold { timestamp: mirror.position.timestamp, expires: Timestamp(u64::MAX) };
        sim.with(|world| match holds {
            true => drop(world.retention.hold(HOLD, hold, world.oracle.highest)),
            false => drop(world.retention.release(HOLD)),
        });
        client.next_turn();
        sim.sleep(client.one_of(&[20, 200, 800])).await;
        let mut snapshot = present(client).await;
        if mirror.advance(client, &mut snapshot, client.one_of(&[usize::MAX, usize::MAX, 1, 2, 3])).await {
            let stored = Mirror::read(client, &mut snapshot).await;
            sim.with(|world| world.require(mirror.compare(&stored)));
        }
        if is_last {
            return;
        }
    }
}

async fn present(client: &Client) -> Snapshot {
    Snapshot::new(&client.sim, &client.session, timestamps::allocate(&client.sim).await, None)
}

impl Mirror {
    async fn read(client: &Client, snapshot: &mut Snapshot) -> Self {
        let mut mirror = Self { position: FeedPosition::at(snapshot.timestamp()), entities: BTreeMap::new() };
        for read_op in [ReadOp::NodesLike(vec![Filter::default()]), ReadOp::EdgesLike(Vec::new())] {
            for partition in client.partitions() {
                for found in snapshot.read_to_end(partition, read_op.clone()).await.found {
                    let source = found.edge.as_ref().and_then(|edge| mirror.generation(&edge.source));
                    mirror.entities.insert(found.identity, (found, source.unwrap_or_default()));
                }
            }
        }
        mirror
    }

    /// Applies events up to the snapshot, or restarts after `events_max`. Returns whether it has reached the snapshot.
    async fn advance(&mut self, client: &Client, snapshot: &mut Snapshot, events_max: usize) -> bool {
        let mut changed = Vec::new();
        for partition in client.partitions() {
            if snapshot.has_changed(partition, self.position.timestamp).await {
                changed.push(group_of(partition));
            }
        }
        let (mut feed, mut events) =
            (ChangeFeed::new(self.position, changed, kotoba_db_cluster::FeatureLevel::CURRENT), 0);
        while events < events_max {
            if let Some(event) = feed.pop() {
                let verdict = self.apply(event);
                client.sim.with(|world| world.require(verdict));
                events += 1;
                continue;
            }
            let requests = feed.requests();
            if requests.is_empty() {
                self.position = self.position.max(FeedPosition::at(snapshot.timestamp()));
                return true;
            }
            for next in requests {
                let first = request(next.read_op.clone(), snapshot.timestamp());
                let read = ReadRequest { after: next.after.clone(), limit: next.limit, ..first };
                let page = snapshot.page(partition_of(next.partition), &read).await;
                intact(feed.on_response(next, page));
            }
        }
        false
    }

    fn apply(&mut self, ChangeEvent { position, entity, change }: ChangeEvent) -> Verdict {
        ensure!(
            position > self.position,
            ExactlyOnce,
            "the feed delivered {position:?} after {:?}",
            self.position
        );
        let identity = Cid::from_digest(entity.identity);
        let held = self.entities.remove(&entity.identity).map(|(held, _)| Cid::from_digest(held.version));
        let before = change.before.as_deref().map(Cid::of);
        // A snapshot does not show the edges of an earlier generation.
        let is_hidden = held.is_none()
            && entity
                .edge
                .as_ref()
                .is_some_and(|edge| self.generation(&edge.source) != Some(change.source_generation));
        ensure!(
            before == held || is_hidden,
            Invariant,
            "the feed changes {identity} from {before:?} at {position:?}, and the consumer has {held:?}"
        );
        if !entity.deleted {
            self.entities.insert(entity.identity, (entity, change.source_generation));
        }
        self.position = position;
        Ok(())
    }

    fn generation(&self, node: &Identity) -> Option<u64> {
        self.entities.get(node).map(|(node, _)| node.generation)
    }

    fn versions(&self) -> BTreeMap<Cid, Cid> {
        let is_visible = |(found, source): &&(Found, u64)| {
            found.edge.as_ref().is_none_or(|edge| self.generation(&edge.source) == Some(*source))
        };
        let visible = self.entities.values().filter(is_visible);
        visible
            .map(|(found, _)| (Cid::from_digest(found.identity), Cid::from_digest(found.version)))
            .insert_all()
    }

    fn compare(&self, stored: &Self) -> Verdict {
        let (own, other) = (self.versions(), stored.versions());
        for entity in own.keys().chain(other.keys()) {
            let (own, other, at) = (own.get(entity), other.get(entity), stored.position.timestamp);
            ensure!(
                own == other,
                Invariant,
                "at {at}, {entity} is {own:?} by the feed and {other:?} in the store"
            );
        }
        Ok(())
    }
}
