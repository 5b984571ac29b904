//! `Service` as `Server` runs it, with clients at any member, batches that outlast elections, and groups that come and go.
//!
//! After the faults every member moves to a new address, and at last the majority is lost and the cluster recovered.

mod audit;
mod clients;
mod operator;
mod phases;
mod world;

use std::time::Duration;

use kotoba_db_cluster::service::ServiceMachine;

use self::world::World;
use crate::{
    choice::{Chooser, Source},
    machine::Workload,
    runner::{Outcome, Reading, caught},
    situations::Situation,
    trace::Trace,
};

/// The situations that 200 seeds must reach.
pub(crate) const EXPECTED: [Situation; 13] = [
    Situation::WriteAnswered,
    Situation::ReadAnswered,
    Situation::Retried,
    Situation::GivenUp,
    Situation::RefusedAsOver,
    Situation::RefusedBusy,
    Situation::SnapshotInstalled,
    Situation::MembersChanged,
    Situation::HandedOver,
    Situation::CrashedWriting,
    Situation::DiskFull,
    Situation::Wiped,
    Situation::Outage,
];

pub(crate) trait ServiceWorkload: Workload<Machine: ServiceMachine> {}

impl<W: Workload<Machine: ServiceMachine>> ServiceWorkload for W {}

/// Runs the choices of a source.
pub(crate) fn run<W: ServiceWorkload>(source: Box<dyn Source>, trace: Trace) -> Reading {
    let mut world = World::<W>::new(Chooser::new(source), trace);
    let violation = caught(|| world.run()).unwrap_or_else(Err).err();
    let World { trace, situations, now, .. } = world;
    let simulated = Duration::from_nanos(now);
    let outcome = Outcome { violation, hash: trace.hash(), events: trace.events(), simulated, situations };
    Reading { outcome, trace, history: Vec::new() }
}
