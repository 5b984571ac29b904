//! Requests to the timestamp oracle.

use std::{cell::Cell, rc::Rc};

use kotoba_db_cluster::txn::{LeaderWindow, Requester, Timestamp};

use crate::{
    check::Verdict,
    choice::Topic,
    transactions::{cluster::Waiter, executor::Sim, faults},
};

pub(super) async fn run_oracle(sim: Sim) {
    sim.with(|world| world.oracle.has_term_reports = world.profile.has_term_reports);
    loop {
        sim.with(|world| {
            let lags = world.oracle.has_unapplied() && world.fault(Topic::Tardy, 600);
            world.oracle.step(world.time, lags);
        });
        sim.sleep(0).await;
    }
}

/// Returns a stable-leader window, which ends with the new timestamp.
pub(crate) async fn allocate(sim: &Sim) -> LeaderWindow {
    request(sim, Requester::Reader).await
}

/// The same for a two-phase commit.
pub(super) async fn allocate_for_commit(sim: &Sim) -> LeaderWindow {
    request(sim, Requester::Committer).await
}

/// Fetches and logs the first timestamp of a partition's leader.
pub(super) async fn initialize_leader(sim: Sim, partition: usize, term: u64) {
    let timestamp = request(&sim, Requester::Leader).await.through;
    sim.with(|world| {
        let partition = &mut world.partitions[partition];
        if partition.leader.term == term {
            partition.leader.read_tracker.on_timestamp(timestamp);
            partition.advance_clock();
        }
    });
    faults::aim(&sim, partition);
}

async fn request(sim: &Sim, requester: Requester) -> LeaderWindow {
    let (report, issued_before) = sim.with(|world| {
        let votes = world.oracle.has_term_reports && world.choices.chance(Topic::Stale, 60, 800);
        votes.then(|| (world.oracle.report(1), world.oracle.highest)).unzip()
    });
    faults::delay(sim).await;
    let answer = Rc::new(Cell::new(None));
    let issued = sim.with(|world| {
        let is_route_stale = world.fault(Topic::Stale, 300);
        world.oracle.ask(Waiter { answer: Rc::clone(&answer), requester, report }, is_route_stale);
        issued_before.unwrap_or(world.oracle.highest)
    });
    let window = sim.until(|_| answer.get()).await;
    sim.with(|world| world.require(check_increase(issued, window)));
    faults::delay(sim).await;
    window
}

fn check_increase(issued: Timestamp, LeaderWindow { through, .. }: LeaderWindow) -> Verdict {
    ensure!(through > issued, RealTime, "a request made after timestamp {issued} was issued got {through}");
    Ok(())
}
