//! Faults, injected at random times and at the steps of reads and commits.

use kotoba_db_cluster::txn::Attempt;

use super::{
    cluster::{Partition, Proposal, REPLICAS},
    executor::Sim,
    profile::Topology,
    world::World,
};
use crate::{choice::Topic, situations::Situation, trace::Kind};

/// Lengths of outages and pauses. The last exceeds every lock timeout and the shortest request timeout.
const DURATIONS: [u64; 5] = [40, 100, 200, 400, 1_600];
/// How long a task is held at most.
const HOLD_STEPS_MAX: u64 = 3_000;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Election,
    /// The new leader applies nothing for a while.
    ElectionOfLaggard,
    OracleElection,
    /// The partition commits nothing for a while.
    Outage,
    /// An outage that ends with an election, which loses the uncommitted entries.
    IsolatedLeader,
    OracleOutage,
    Restart,
    SnapshotInstall,
}

/// Injects faults at random times.
pub(super) async fn run(sim: Sim) {
    // Some rules concern a partition's first reader.
    if sim.with(|world| world.fault(Topic::Fault, 200)) {
        inject(&sim, Fault::IsolatedLeader, 0);
    }
    while sim.with(|world| world.has_faults()) {
        sim.sleep(100).await;
        let victim = sim.with(|world| {
            world.choices.next_turn_of_faults();
            if world.profile.topology == Topology::Rebalancing
                && world.remote.is_none()
                && world.fault(Topic::Members, 200)
            {
                elect(world, 0, 0, 0);
            }
            let is_due = world.fault(Topic::Fault, world.profile.random_faults);
            is_due.then(|| world.choices.below(Topic::Victim, 0, world.partitions.len() as u64))
        });
        if let Some(partition) = victim {
            inject_any(&sim, partition as usize);
        }
    }
}

/// Marks a protocol step at a partition, where a fault may strike.
pub(super) fn aim(sim: &Sim, partition: usize) {
    if sim.with(|world| world.fault(Topic::Aim, world.profile.aimed_faults)) {
        inject_any(sim, partition);
    }
}

/// A message's travel time, which is sometimes long.
pub(super) async fn delay(sim: &Sim) {
    let steps = sim.with(|world| {
        let is_late = world.fault(Topic::Late, world.profile.delays);
        if is_late { world.choices.one_of(Topic::Delay, 0, &[30, 100, 300, 800]) } else { 0 }
    });
    sim.sleep(steps).await;
}

/// May pause an operation between two of its steps, and wake an idle client meanwhile.
pub(super) async fn stall(sim: &Sim) {
    if sim.with(|world| world.fault(Topic::Tardy, world.profile.stalls)) {
        let steps = sim.with(|world| {
            world.wants_rival = world.choices.chance(Topic::Tardy, 2, 600);
            world.choices.one_of(Topic::Delay, 2, &[100, 250, 500])
        });
        sim.sleep(steps).await;
        sim.with(|world| world.wants_rival = false);
    }
}

/// May hold a task until something has happened, which lines up races that a pause of random length rarely meets.
pub(super) async fn hold(sim: &Sim, permille: u32, has_happened: impl Fn(&mut World) -> bool) {
    if sim.with(|world| world.has_faults() && world.choices.chance(Topic::Tardy, 60, permille)) {
        wait_for(sim, has_happened).await;
    }
}

/// May hold a task until another transaction has committed.
pub(super) async fn hold_until_commit(sim: &Sim, permille: u32) {
    let before = sim.with(|world| world.history.commits());
    hold(sim, permille, |world| world.history.commits() > before).await;
}

/// May hold a commit until another has succeeded and left intents in its primary partition.
pub(super) async fn overtake_commit(sim: &Sim, primary: usize) {
    let (permille, before) = sim.with(|world| (world.profile.overtaken_commits, world.history.commits()));
    let is_overtaken = |world: &mut World| {
        world.history.commits() > before && !world.partitions[primary].leftovers().1.is_empty()
    };
    hold(sim, permille, is_overtaken).await;
}

async fn wait_for(sim: &Sim, has_happened: impl Fn(&mut World) -> bool) {
    let until = sim.now() + HOLD_STEPS_MAX;
    while !sim.with(|world| world.time > until || !world.has_faults() || has_happened(world)) {
        sim.sleep(30).await;
    }
}

/// May cut a reader off with the leader at which it has met an intent, until the others have resolved that.
pub(super) async fn isolate_reader(sim: &Sim, partition: usize, holder: Attempt) {
    let is_isolated = sim.with(|world| {
        let is_due = world.has_faults()
            && world.time > world.partitions[partition].stale_route_until + HOLD_STEPS_MAX / 4
            && !world.has_isolated_reader
            && world.choices.chance(Topic::Aim, 60, world.profile.isolated_readers);
        let successor = (world.partitions[partition].leader.replica + 1) % REPLICAS;
        is_due.then(|| elect(world, partition, successor, 0)).is_some()
    });
    if !is_isolated {
        return;
    }
    sim.with(|world| world.has_isolated_reader = true);
    // A task of its own, because the reader may give up.
    let healed = sim.spawn(|sim| async move {
        let is_resolved = |partition: &Partition| {
            let (records, holders) = partition.leftovers();
            records.iter().all(|(of, _)| *of != holder) && holders.iter().all(|other| other.attempt != holder)
        };
        wait_for(&sim, |world| world.partitions.iter().all(is_resolved)).await;
        sim.with(|world| {
            world.has_isolated_reader = false;
            world.partitions[partition].stale_route_until = world.time + 400;
        });
    });
    while healed.get().is_none() {
        sim.sleep(30).await;
    }
}

/// May move the remote partition back, just before a commit that needs to lead all.
pub(super) fn aim_at_single_node_commit(world: &mut World, mut read: impl Iterator<Item = usize>) {
    if let Some(remote) = read.find(|partition| world.remote == Some(*partition))
        && world.fault(Topic::Aim, 700)
    {
        elect(world, remote, 0, 0);
    }
}

/// May deliver a rejected request again once its partition has no locks, when it could succeed.
pub(super) fn duplicate_rejected(sim: &Sim, proposal: &Proposal) {
    if sim.with(|world| world.fault(Topic::Replay, 500)) {
        let (waiter, partition) = (sim.clone(), proposal.partition);
        redeliver(sim, proposal.clone(), async move {
            while waiter.with(|world| !world.partitions[partition].leftovers().1.is_empty()) {
                waiter.sleep(40).await;
            }
        });
    }
}

/// May deliver a copy of a request later, whether or not its sender still lives.
pub(super) fn duplicate(sim: &Sim, proposal: &Proposal) {
    if !sim.with(|world| world.fault(Topic::Replay, world.profile.duplicates)) {
        return;
    }
    let steps = sim.with(|world| world.choices.one_of(Topic::Delay, 1, &[0, 100, 400, 1_000, 2_000]));
    let waiter = sim.clone();
    redeliver(sim, proposal.clone(), async move { waiter.sleep(steps).await });
}

fn redeliver(sim: &Sim, proposal: Proposal, delay: impl Future<Output = ()> + 'static) {
    sim.with(|world| world.in_flight += 1);
    sim.spawn(|sim| async move {
        delay.await;
        sim.until(|world| world.append(&proposal)).await;
        sim.with(|world| {
            world.in_flight -= 1;
            world.situations.count(Situation::Repeated);
        });
    });
}

fn inject_any(sim: &Sim, partition: usize) {
    let fault = match sim.with(|world| world.choices.below(Topic::Crash, 0, 20)) {
        0..6 => Fault::Election,
        6..8 => Fault::ElectionOfLaggard,
        8..12 => Fault::OracleElection,
        12 => Fault::Outage,
        13 => Fault::IsolatedLeader,
        14 => Fault::OracleOutage,
        15..18 => Fault::Restart,
        _ => Fault::SnapshotInstall,
    };
    inject(sim, fault, partition);
}

fn inject(sim: &Sim, fault: Fault, partition: usize) {
    sim.with(|world| {
        let steps = world.choices.one_of(Topic::Down, 0, &DURATIONS);
        let replica = world.choices.below(Topic::Crash, 1, REPLICAS as u64) as usize;
        let (lost, until) = (world.choices.below(Topic::Crash, 2, 4) as usize, world.time + steps);
        world.log(Kind::Fault, Some(partition), |_| format!("{fault:?}"));
        let situation = match fault {
            Fault::Election => {
                elect(world, partition, replica, lost);
                Situation::Elected
            }
            Fault::ElectionOfLaggard => {
                let elected = elect(world, partition, replica, lost);
                world.partitions[elected].apply_paused_until = until;
                Situation::Paused
            }
            Fault::OracleElection => {
                let is_confirmed_late = world.choices.chance(Topic::Stale, 2, 500);
                world.oracle.elect(lost, until, is_confirmed_late);
                Situation::Elected
            }
            Fault::Outage => {
                world.partitions[partition].unavailable_until = until;
                Situation::Outage
            }
            Fault::IsolatedLeader => {
                world.partitions[partition].unavailable_until = u64::MAX;
                sim.spawn(|sim| async move {
                    sim.sleep(steps).await;
                    sim.with(|world| {
                        world.partitions[partition].unavailable_until = 0;
                        if world.has_faults() {
                            elect(world, partition, replica, usize::MAX);
                        }
                    });
                });
                Situation::Outage
            }
            Fault::OracleOutage => {
                world.oracle.unavailable_until = until;
                Situation::Outage
            }
            Fault::Restart => {
                let verdict = world.partitions[partition].restart(replica);
                world.require(verdict);
                Situation::Crashed
            }
            Fault::SnapshotInstall => {
                let verdict = world.partitions[partition].install_snapshot(replica);
                world.require(verdict);
                Situation::SnapshotInstalled
            }
        };
        world.situations.count(situation);
    });
}

/// Changes the leader of the remote partition, or else of this one. Returns which it was.
fn elect(world: &mut World, partition: usize, replica: usize, lost: usize) -> usize {
    let partition = world.remote.unwrap_or(partition);
    let lost = world.partitions[partition].elect(replica, lost);
    let moves_away = world.profile.topology == Topology::Rebalancing && world.remote.is_none();
    world.remote = moves_away.then_some(partition);
    if !moves_away {
        world.append_counts.on_elected();
    }
    world.log(Kind::Role, Some(partition), |_| {
        format!("replica {replica} leads, and {lost} entries are lost")
    });
    partition
}
