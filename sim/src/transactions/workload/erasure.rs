//! Erasure beside transactions that update the same nodes. It changes past snapshots, so the checker runs before it.

use std::collections::BTreeMap;

use kotoba_db_cluster::{
    graph::{
        Block, Cid, Properties,
        history::HistoryEntry,
        mvcc::{HistoryQuery, ReadOp, VersionChange},
        read::{self, Detail, Page},
        transaction::RowKey,
    },
    txn::{Outcome, Timestamp},
};

use super::{client::Client, retention, settle, transaction::Transaction};
use crate::{
    check::Verdict,
    trace::Kind,
    transactions::{
        checker,
        cluster::intact,
        faults, history,
        node::{propose, reader::Snapshot, timestamps},
    },
};

/// Transactions of each writer.
const OPERATIONS: u32 = 4;

pub(super) async fn run(operator: &Client) {
    let sim = &operator.sim;
    sim.with(|world| {
        world.require(checker::check(&world.history));
        world.history.is_checked = true;
        world.enable_faults();
        world.log(Kind::Phase, None, |_| "erasure begins".to_owned());
    });
    sim.spawn(faults::run);
    let writers = [6, 7].map(|number| sim.spawn(|sim| write(Client::new(&sim, operator.id + number))));
    let mut erased = BTreeMap::new();
    while writers.iter().any(|writer| writer.get().is_none()) {
        operator.next_turn();
        sim.sleep(operator.one_of(&[20, 100, 300])).await;
        let (node, keeps_current) = (operator.node(), operator.chance(300));
        if let Some(after) = erase(operator, node, keeps_current).await {
            erased.insert(node, after);
        }
        if operator.chance(200) {
            retention::collect(operator).await;
        }
    }
    sim.with(|world| world.faults_until = world.faults_until.min(world.time));
    settle(sim).await;
    let mut snapshot = Snapshot::new(sim, &operator.session, timestamps::allocate(sim).await, None);
    for (node, after) in erased {
        let read_op = ReadOp::History(HistoryQuery::Versions(*node.digest()));
        let mut read = snapshot.read_to_end(operator.partition_of(node), read_op).await;
        let versions = Vec::from_iter(read.found.iter_mut().map(|found| intact(found.take_change())));
        sim.with(|world| world.require(check_versions(node, after, &versions)));
    }
    retention::audit_replicas(operator).await;
    check_collateral(operator).await;
}

/// In a quiet cluster, erasing a node's past changes nothing in the present, and erasing the node removes only it and its edges.
async fn check_collateral(operator: &Client) {
    for keeps_current in [true, true, false] {
        operator.next_turn();
        let node = operator.node();
        let mut expected = present(operator, node);
        if erase(operator, node, keeps_current).await.is_some() && !keeps_current {
            expected.retain(|cid, (detail, _)| match detail {
                Detail::Edge(ends) => ends.source != node,
                Detail::Node { .. } => *cid != node,
            });
        }
        settle(&operator.sim).await;
        let found = present(operator, node);
        let verdict = || {
            ensure!(
                found == expected,
                Invariant,
                "erasing {node}, with {keeps_current}, left {found:?} of {expected:?}"
            );
            Ok(())
        };
        operator.sim.with(|world| world.require(verdict()));
    }
}

/// The living entities in a node's partition.
fn present(client: &Client, node: Cid) -> BTreeMap<Cid, (Detail, Properties)> {
    let partition = client.partition_of(node);
    client.sim.with(|world| {
        let partition = &world.partitions[partition];
        let replica = &partition.replicas[partition.leader.replica];
        let (mut page, mut entities) = (Page::first(1_000), BTreeMap::new());
        loop {
            let found = intact(read::live_of_kind(&replica.store, replica.group, None, &page));
            entities.extend(
                found.items.into_iter().map(|entity| (entity.cid, (entity.detail, entity.properties))),
            );
            page.after = found.resume;
            if page.after.is_none() {
                return entities;
            }
        }
    })
}

/// Updates two nodes at a time, so that most commits take locks.
async fn write(client: Client) {
    for _ in 0..OPERATIONS {
        client.next_turn();
        let updating = async {
            let mut transaction = Transaction::begin(&client, history::Kind::Transaction).await;
            for node in [client.node(), client.node()] {
                let origin = client.origin(node);
                let content = transaction.get(node).await.unwrap_or_else(|| origin.content.clone());
                transaction.writes.insert(node, Some(client.edit(&origin, content)));
            }
            transaction.commit().await
        };
        client.sim.timeout(client.unless_expired(updating)).await;
    }
}

/// Returns the request's timestamp, unless a lock was in the way.
async fn erase(client: &Client, node: Cid, keeps_current: bool) -> Option<Timestamp> {
    let after = timestamps::allocate(&client.sim).await.through;
    let entry = HistoryEntry::Erase { after, places: vec![RowKey::node(node)], keeps_current };
    let outcome = propose::history(&client.sim, &client.session, client.partition_of(node), &entry).await;
    (outcome == Outcome::Done).then_some(after)
}

/// No version is left that was superseded before the erasure, and none derives from an erased one.
fn check_versions(node: Cid, after: Timestamp, versions: &[VersionChange]) -> Verdict {
    for (earlier, later) in versions.iter().zip(versions.iter().skip(1)) {
        let previous = match Block::decode(&later.after) {
            Ok(Block::Version(version)) => Some(version.previous),
            _ => None,
        };
        ensure!(
            previous == Some(Cid::of(&earlier.after)) && later.timestamp >= Some(after),
            Invariant,
            "{node} was erased after {after}, and has a version at {:?} that follows {previous:?}",
            later.timestamp
        );
    }
    Ok(())
}
