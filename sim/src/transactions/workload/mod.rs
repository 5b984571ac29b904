//! The phases of a run: load a graph, run clients under faults, heal, and audit. Some runs end with a nearly quiet graph, with
//! weak reads, or with garbage collection.

mod audit;
mod change_feed;
mod client;
mod constraints;
pub(crate) mod cypher;
mod erasure;
mod generate;
mod retention;
mod single;
mod statements;
mod transaction;
mod weak_reads;

use kotoba_db_cluster::{FeatureLevel, graph::mvcc::ReadOp};

use self::client::Client;
use super::{
    data::Origin,
    executor::Sim,
    faults,
    history::{self, Action},
    node::{fence, single_read, upgrade},
    profile::Mix,
    world::World,
};
use crate::{
    check::{Check, Violation},
    choice::Topic,
    situations::Situation,
    trace::Kind,
};

/// Operations of each client.
const OPERATIONS: u32 = 7;

pub(super) async fn run(sim: Sim) {
    let clients = sim.with(|world| world.profile.clients);
    let operator = Client::new(&sim, clients);
    load(&operator).await;
    sim.with(|world| {
        world.enable_faults();
        world.log(Kind::Phase, None, |world| format!("clients start: {:?}", world.profile));
    });
    sim.spawn(faults::run);
    sim.spawn(upgrade::run);
    let clients: Vec<_> = (0..clients).map(|id| sim.spawn(|sim| work(Client::new(&sim, id)))).collect();
    while clients.iter().any(|client| client.get().is_none()) {
        sim.sleep(100).await;
    }
    sim.with(|world| {
        world.faults_until = world.faults_until.min(world.time);
        world.log(Kind::Phase, None, |_| "faults end".to_owned());
    });
    settle(&sim).await;
    probe(&operator).await;
    settle(&sim).await;
    audit::run(&operator).await;
    if operator.chance(300) {
        write_rarely(&operator).await;
    } else if operator.chance(400) {
        admit_above_audit(&operator).await;
        weak_reads::run(&operator).await;
    } else if operator.chance(800) {
        admit_above_audit(&operator).await;
        retention::run(&operator).await;
    }
}

/// The audit has read above all clocks without an admission, and later writes must land above it.
async fn admit_above_audit(client: &Client) {
    let mut reader = transaction::Transaction::begin(client, history::Kind::Query).await;
    reader.read_all(&ReadOp::Nodes(Vec::new())).await;
    reader.close();
}

/// One or two readers fence the graph between rare writes, under faults again.
async fn write_rarely(client: &Client) {
    let sim = &client.sim;
    admit_above_audit(client).await;
    let singles = sim.with(|world| {
        world.enable_faults();
        world.oracle.has_fences = true;
        world.log(Kind::Phase, None, |_| "readers fence the graph".to_owned());
        world.profile.singles
    });
    sim.spawn(faults::run);
    let readers = Vec::from_iter((0..client.one_of(&[2, 1])).map(|_| sim.spawn(fence::read_repeatedly)));
    for _ in 0..4 {
        client.next_turn();
        sim.sleep(client.one_of(&[300, 1_000, 2_000])).await;
        if sim.timeout(operate(client, singles.max(600))).await.is_none() {
            sim.with(|world| world.situations.count(Situation::GivenUp));
        }
    }
    sim.sleep(200).await;
    sim.with(|world| world.faults_until = world.faults_until.min(world.time));
    while readers.iter().any(|reader| reader.get().is_none()) {
        sim.sleep(100).await;
    }
    settle(sim).await;
}

/// Creates a part of the nodes, and edges between them, by single writes: the partitions' clocks stay at zero.
async fn load(client: &Client) {
    let profile = client.sim.with(|world| world.profile);
    for number in 0..profile.nodes {
        client.next_turn();
        let origin = Origin { key: Some(number.to_string()), ends: None, content: client.node_content() };
        let node =
            client.sim.with(|world| world.directory.insert(origin.clone(), number % profile.partitions));
        if client.chance(700) {
            single::execute(client, node, Action::Create(origin)).await;
        }
    }
    for _ in 0..client.below(profile.nodes.min(10) + 3) {
        client.next_turn();
        single::create_edge(client).await;
    }
}

async fn work(client: Client) {
    let (sim, profile) = (&client.sim, client.sim.with(|world| world.profile));
    for _ in 0..OPERATIONS {
        client.next_turn();
        // The calm choice is to do nothing, so that shrinking removes operations.
        if !sim.with(|world| world.choices.chance(Topic::Asks, client.id, 950)) {
            continue;
        }
        let due = sim
            .with(|world| world.time + world.choices.below(Topic::ClientTime, client.id, profile.think_time));
        while sim.with(|world| world.time < due && !std::mem::take(&mut world.wants_rival)) {
            sim.sleep(40).await;
        }
        if profile.mix == Mix::Full && client.chance(profile.constraints) {
            constraints::create(&client).await;
        } else if sim.timeout(operate(&client, profile.singles)).await.is_none() {
            sim.with(|world| world.situations.count(Situation::GivenUp));
        }
    }
}

async fn operate(client: &Client, singles: u32) {
    if client.chance(singles) {
        for _ in 0..=client.below(2) {
            single::write(client).await;
        }
    } else if client.chance(200) {
        statements::query(client).await;
    } else {
        statements::update(client).await;
    }
    if client.chance(400) {
        let entity = client.edge().filter(|_| client.chance(300)).unwrap_or_else(|| client.node());
        single_read::version(&client.sim, &client.session, entity).await;
    }
}

/// Waits until every entry is applied, and no lock or transaction record is left.
async fn settle(sim: &Sim) {
    let is_settled = |world: &mut World| {
        world.in_flight == 0
            && world.partitions.iter().all(|partition| {
                partition.leader.applied == partition.leader.last
                    && partition.level() == FeatureLevel::CURRENT
                    && partition.leftovers() == Default::default()
            })
    };
    while !sim.with(is_settled) {
        sim.sleep(100).await;
    }
}

/// Without faults or contention, a transaction must commit. Aborting everything would pass all other checks.
async fn probe(client: &Client) {
    client.next_turn();
    if statements::update(client).await == transaction::End::Conflict {
        let violation = Violation::new(Check::Liveness, "a transaction that ran alone had a conflict");
        client.sim.with(|world| world.require(Err(violation)));
    }
}
