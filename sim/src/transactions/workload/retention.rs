//! Garbage collection beside writers, readers of the past and a consumer of the change feed. Then, in some runs, erasure.

use kotoba_db_cluster::{
    graph::{
        history::{HistoryEntry, Unreadable},
        mvcc::{Filter, ReadOp},
    },
    placement::TimeAnchors,
    txn::{LeaderWindow, Outcome, Timestamp},
};

use super::{change_feed, client::Client, erasure, operate, settle};
use crate::{
    situations::Situation,
    trace::Kind,
    transactions::{
        cluster::REPLICAS,
        faults,
        node::{propose, reader::Snapshot, timestamps},
    },
};

/// Operations of each writer.
const OPERATIONS: u32 = 5;

pub(super) async fn run(operator: &Client) {
    let sim = &operator.sim;
    let period = operator.one_of(&[0, 0, 3, 10, 30]);
    sim.with(|world| {
        world.enable_faults();
        (world.retention.period, world.history.collects) = (Some(period * Timestamp::STRIDE), true);
        world.log(Kind::Phase, None, |_| format!("history is kept for {period} strides of timestamps"));
    });
    sim.spawn(faults::run);
    let client = |number| Client::new(sim, operator.id + number);
    let writers = [1, 2, 3].map(|number| sim.spawn(|_| write(client(number))));
    let others =
        [sim.spawn(|_| collect_repeatedly(client(4))), sim.spawn(|_| change_feed::consume(client(5)))];
    while writers.iter().any(|writer| writer.get().is_none()) {
        operator.next_turn();
        sim.sleep(operator.one_of(&[20, 100, 400])).await;
        operator.unless_expired(read_past(operator)).await;
    }
    sim.with(|world| world.faults_until = world.faults_until.min(world.time));
    while others.iter().any(|other| other.get().is_none()) {
        sim.sleep(100).await;
    }
    settle(sim).await;
    collect(operator).await;
    operator.unless_expired(read_past(operator)).await;
    audit_replicas(operator).await;
    if operator.chance(500) {
        erasure::run(operator).await;
    }
}

async fn write(client: Client) {
    for _ in 0..OPERATIONS {
        client.next_turn();
        client.sim.sleep(client.one_of(&[0, 100, 400])).await;
        if client.sim.timeout(client.unless_expired(operate(&client, 300))).await.is_none() {
            client.sim.with(|world| world.situations.count(Situation::GivenUp));
        }
    }
}

async fn collect_repeatedly(client: Client) {
    while client.sim.with(|world| world.has_faults()) {
        client.next_turn();
        client.sim.sleep(client.one_of(&[20, 100, 600])).await;
        collect(&client).await;
    }
}

/// Raises the horizon, and collects all partitions up to it.
pub(super) async fn collect(client: &Client) {
    let (sim, now) = (&client.sim, timestamps::allocate(&client.sim).await.through);
    let entry = sim.with(|world| {
        world.retention.advance(now, &TimeAnchors::default());
        HistoryEntry::Collect(world.retention.horizon())
    });
    for partition in client.partitions() {
        while propose::history(sim, &client.session, partition, &entry).await == Outcome::Unfinished {}
    }
}

/// Reads all partitions at a timestamp between the horizon and the present, or just outside. The checker compares what it finds.
async fn read_past(client: &Client) {
    let (sim, now) = (&client.sim, timestamps::allocate(&client.sim).await.through);
    let margin = 3 * Timestamp::STRIDE;
    let lowest = sim.with(|world| world.retention.horizon().0.saturating_sub(margin).max(1));
    let timestamp =
        Timestamp(lowest + client.below((now.0 + margin).saturating_sub(lowest) as usize + 1) as u64);
    // The horizon may pass a reader at any moment, so the partitions must refuse an expired one by themselves.
    if sim.with(|world| world.retention.check(timestamp, now)) == Err(Unreadable::Future) {
        return;
    }
    let mut snapshot = past_snapshot(client, timestamp);
    for partition in client.partitions() {
        for read_op in
            [ReadOp::NodesLike(vec![Filter::default()]), ReadOp::EdgesLike(Vec::new()), client.read_op()]
        {
            let read = snapshot.read_to_end(partition, read_op).await;
            sim.with(|world| world.history.audits.push((timestamp, read)));
        }
    }
}

/// The oracle vouches for no leader at a past timestamp.
fn past_snapshot(client: &Client, timestamp: Timestamp) -> Snapshot {
    Snapshot::new(&client.sim, &client.session, LeaderWindow { after: timestamp, through: timestamp }, None)
}

/// Every replica's rows follow from its retained versions, also after a snapshot.
pub(super) async fn audit_replicas(client: &Client) {
    for partition in client.partitions() {
        for replica in 0..REPLICAS {
            client.sim.sleep(0).await;
            let installs = client.chance(300);
            client.sim.with(|world| {
                let partition = &mut world.partitions[partition];
                let installed = if installs { partition.install_snapshot(replica) } else { Ok(()) };
                let verdict = installed.and_then(|()| partition.audit(replica));
                world.require(verdict);
            });
        }
    }
}
