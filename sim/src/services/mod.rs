//! `Service` as `Server` runs it, with clients at any member, batches that outlast elections, and groups that come and go.
//!
//! After the faults every member moves to a new address, and at last the majority is lost and the cluster recovered.

mod audit;
mod clients;
mod operator;
mod phases;
mod world;

use kotoba_db_cluster::service::ServiceMachine;

use self::world::World;
use crate::{
    choice::{Chooser, Source},
    machine::Workload,
    outcome::{Reading, caught},
    situations::Situation,
    trace::Trace,
};

/// The situations that 200 seeds must reach.
pub(crate) const EXPECTED: [Situation; 12] = [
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
    Situation::Outage,
];

pub(crate) trait ServiceWorkload: Workload<Machine: ServiceMachine> + 'static {}

impl<W: Workload<Machine: ServiceMachine> + 'static> ServiceWorkload for W {}

/// Runs the choices of a source.
pub(crate) fn run<W: ServiceWorkload>(source: Box<dyn Source>, trace: Trace) -> Reading {
    let mut world = World::<W>::new(Chooser::new(source), trace);
    let violation = caught(|| world.run()).unwrap_or_else(Err).err();
    world.cluster.finish(violation)
}
