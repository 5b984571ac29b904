//! The life of databases: drops, branches, repartitioning, replacement, retention, erasure and the archive, beside clients and under faults.
//!
//! The production [jobs](kotoba_jobs), directory, partitions and transactions run on three nodes. A Raft group is reduced to a state
//! machine that applies each entry once, and a node to a stale view of the directory.
//!
//! | module | role |
//! |---|---|
//! | `executor` | runs the tasks, which share the world |
//! | `cluster` | the meta group, the control groups and the partitions |
//! | `clones` | the founders of branches that share their sources' rows |
//! | `network` | requests, and the faults of messages and nodes |
//! | `node`, `layout` | the interfaces that the jobs run on |
//! | `client`, `admin` | the operations |
//! | `archive` | the object store, the archivers, and restores |
//! | `reference` | what each database must contain |

mod admin;
mod archive;
mod client;
mod clones;
mod cluster;
mod executor;
mod layout;
mod network;
mod node;
mod reference;

use std::time::Duration;

use kotoba_db_cluster::{bounds, placement::database::DatabaseStatus};
use kotoba_jobs::Layout;

use self::{
    cluster::Cluster,
    executor::{sleep, spawn, with},
    layout::SimLayout,
    network::{NODES, NodeState},
    node::Host,
    reference::Reference,
};
use crate::{
    check::{Verdict, Violation},
    choice::{Chooser, Source, Topic},
    runner::{Outcome, Reading, caught},
    situations::{Situation, Situations},
    trace::{Kind, Trace},
};

pub(crate) const EXPECTED: [Situation; 14] = [
    Situation::Crashed,
    Situation::Paused,
    Situation::WriteAnswered,
    Situation::ReadAnswered,
    Situation::TransactionCommitted,
    Situation::Repartitioned,
    Situation::Split,
    Situation::Branched,
    Situation::Cloned,
    Situation::Replaced,
    Situation::DatabasePurged,
    Situation::Erased,
    Situation::ArchiveRestored,
    Situation::ArchiveExpired,
];

/// Times are in milliseconds.
const HEALING_MAX: u64 = 120_000;
const CLIENTS: u32 = 3;

/// The rates of a run, per thousand requests, and its settings.
#[derive(Clone, Copy, Debug)]
struct Profile {
    delays: u32,
    losses: u32,
    pauses: u32,
    crashes: u32,
    /// The longest pause between two operations of a client.
    think_time: u64,
    keep_dropped: u64,
    retention: Option<u64>,
    has_archive: bool,
    archive_keep: u64,
    /// Per thousand rounds of an archiver.
    lost_objects: u32,
    /// The measuring window of automatic repartitioning. `None`: all partition counts are stated.
    split_window: Option<u64>,
    /// Per thousand chances, the founders of a clone let one pass. `None`: no branch is a clone.
    slow_founders: Option<u32>,
}

struct World {
    time: u64,
    has_faults: bool,
    profile: Profile,
    choices: Chooser,
    trace: Trace,
    situations: Situations,
    violation: Option<Violation>,
    cluster: Cluster,
    nodes: [NodeState; NODES],
    reference: Reference,
    archive: archive::Archive,
    /// The erasures that have begun and not succeeded. Only those may have a mark in a register.
    open_erasures: usize,
    /// The last id of a request, a transaction or a value.
    serial: u64,
}

impl World {
    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Ends the run after this step if a check has failed.
    fn require(&mut self, verdict: Verdict) {
        self.violation = self.violation.take().or(verdict.err());
    }

    fn log(&mut self, kind: Kind, node: usize, text: std::fmt::Arguments<'_>) {
        self.trace.note(self.time * 1_000_000, node as u32, kind, text);
    }
}

pub(crate) fn run(source: impl Source + 'static, trace: Trace) -> Reading {
    let (mut choices, topic) = (Chooser::new(source), Topic::Profile);
    let _bounds =
        bounds::shrink(if choices.chance(topic, 0, 750) { choices.below(topic, 1, 1 << 16) } else { 0 });
    let profile = Profile {
        delays: choices.one_of(topic, 2, &[0, 20, 100]),
        losses: choices.one_of(topic, 3, &[0, 10, 60]),
        pauses: choices.one_of(topic, 4, &[0, 2, 8]),
        crashes: choices.one_of(topic, 5, &[0, 1, 4]),
        think_time: choices.one_of(topic, 6, &[600, 150, 2_000]),
        keep_dropped: choices.one_of(topic, 7, &[60_000, 6_000]),
        retention: choices.one_of(topic, 8, &[None, Some(200), Some(3_000)]),
        has_archive: choices.chance(topic, 9, 400),
        archive_keep: choices.one_of(topic, 10, &[3_600_000, 5_000]),
        lost_objects: choices.one_of(topic, 11, &[0, 0, 40]),
        split_window: choices.one_of(topic, 12, &[None, Some(500), Some(3_000)]),
        slow_founders: choices.one_of(topic, 13, &[None, None, Some(0), Some(900), Some(900), Some(999)]),
    };
    let world = World {
        time: 0,
        has_faults: false,
        profile,
        choices,
        trace,
        situations: Situations::default(),
        violation: None,
        cluster: Cluster::new(),
        nodes: Default::default(),
        reference: Reference::default(),
        archive: archive::Archive::default(),
        open_erasures: 0,
        serial: 0,
    };
    let (verdict, world) = executor::enter(world, || caught(|| executor::block_on(phases())).flatten());
    let outcome = Outcome {
        violation: verdict.err(),
        hash: world.trace.hash(),
        events: world.trace.events(),
        simulated: Duration::from_millis(world.time),
        situations: world.situations,
    };
    Reading { outcome, trace: world.trace, history: Vec::new() }
}

async fn phases() {
    (0..NODES).for_each(|node| drop(spawn(node::supervise(Host(node)))));
    admin::prepare().await;
    with(|world| {
        let profile = world.profile;
        world.has_faults = true;
        world.log(Kind::Phase, 0, format_args!("clients start: {profile:?}"));
    });
    let admins = [CLIENTS, CLIENTS + 1].map(|id| spawn(admin::work(id)));
    let clients = Vec::from_iter((0..CLIENTS).map(|id| spawn(client::work(id))));
    while !admins.iter().all(|admin| admin.get()) {
        sleep(100).await;
    }
    with(World::heal);
    while !clients.iter().all(|client| client.get()) {
        sleep(100).await;
    }
    settle().await;
    // Cancelling every copy would pass all other checks.
    admin::repartition_in_quiet().await;
    client::audit().await;
    archive::audit().await;
    await_collection().await;
    with(|world| world.require(world.reference.check_erasures(&world.cluster)));
}

/// Waits until every job has ended.
async fn settle() {
    let deadline = with(|world| world.time) + HEALING_MAX;
    while let Some(busy) = with(|world| {
        let directory = world.cluster.directory();
        let mut busy = directory.all().filter(|(_, database)| {
            !matches!(
                database.status,
                DatabaseStatus::Online | DatabaseStatus::Dropped | DatabaseStatus::Failed
            ) || database.copy.is_some()
                || database.lineage.replacement.is_some()
        });
        busy.next().map(|(id, database)| format!("the job of database {id} does not end: {database:?}"))
    }) {
        with(|world| world.require(verdict!(world.time < deadline, Liveness, "{busy}")));
        sleep(200).await;
    }
}

/// Waits until all expired history is collected. A pin or a lock that a job has left behind would prevent that.
async fn await_collection() {
    let (deadline, directory) = with(|world| (world.time + HEALING_MAX, world.cluster.directory()));
    for (id, database) in directory.all().filter(|(_, database)| database.is_open()) {
        let layout = SimLayout::known(Host(0), database.layout).expect("the node has caught up");
        let retention = with(|world| world.cluster.retention(id));
        for partition in <dyn Layout>::partitions(&layout).filter(|_| retention.period.is_some()) {
            while !matches!(layout.is_collectable(partition, retention.horizon()).await, Ok(false)) {
                with(|world| {
                    world.require(verdict!(
                        world.time < deadline,
                        Liveness,
                        "database {id} keeps expired history"
                    ));
                });
                sleep(200).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::choice::Seeded;

    #[test]
    fn seeds_pass_and_repeat_themselves() {
        for seed in 0..3 {
            let [one, other] = [(); 2].map(|()| run(Seeded::new(seed), Trace::hashing()).outcome);
            assert_eq!((one.violation, one.hash), (None, other.hash), "seed {seed}");
            assert!(one.situations.of(Situation::Repartitioned) > 0, "seed {seed}");
        }
    }
}
