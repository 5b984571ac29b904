//! The node's runtime interface, implemented by the simulated clock, disk and network.

use std::{
    hash::Hasher as _,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use kotoba_db_cluster::{
    multiraft::NodeOutput,
    raft::{Body, Output, RoleKind},
    runtime::{Acceptor, Connection, Disk, Host, Waiting},
    watcher::{DriverEvent, Watcher},
};
use madsim::{
    plugin::{node, simulator},
    rand::RngCore as _,
    time::{TimeHandle, sleep},
};
use xxhash_rust::xxh3::Xxh3;

use super::{
    auditor::Auditor, clock::Clocks, disk::Disks, false_alarms::FalseAlarms, profile::Conditions,
    random::SharedChooser, stream::Stream, wire::Wires, work_limit,
};
use crate::choice::Topic;

/// Hashes all events of a run, so that two runs can be compared.
#[derive(Clone, Default)]
pub(super) struct Ears(Arc<Mutex<Heard>>);

#[derive(Default)]
struct Heard {
    hasher: Xxh3,
    events: u64,
}

impl Ears {
    /// Hashes a message from or to a node. Node 0 is the run itself.
    pub(super) fn hear(&self, at: Duration, node: &str, what: &str, bytes: &[u8]) {
        let mut heard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        heard.events += 1;
        let nanos = u64::try_from(at.as_nanos()).expect("a run is shorter than 500 years");
        heard.hasher.write_u64(nanos);
        for part in [node.as_bytes(), what.as_bytes(), bytes] {
            heard.hasher.write_u64(part.len() as u64);
            heard.hasher.write(part);
        }
    }

    /// The hash of all events so far, and their number.
    pub(super) fn digest(&self) -> (u64, u64) {
        let heard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        (heard.hasher.digest(), heard.events)
    }
}

/// The runtime of all nodes in the run.
pub(super) struct World {
    pub(super) ears: Ears,
    pub(super) auditor: Auditor,
    pub(super) conditions: Conditions,
    pub(super) random: SharedChooser,
    pub(super) false_alarms: FalseAlarms,
    pub(super) entropy: Stream,
    pub(super) job_times: Stream,
    pub(super) replication_failures: Stream,
}

impl Host for World {
    fn disk(&self) -> Arc<dyn Disk> {
        simulator::<Disks>().disk(node())
    }

    fn clock(&self) -> Instant {
        work_limit::charge();
        simulator::<Clocks>().show(node())
    }

    fn wall_time(&self) -> Duration {
        simulator::<Clocks>().wall_time(node())
    }

    fn wake_at(&self, time: Instant) -> Instant {
        simulator::<Clocks>().wake_at(node(), time)
    }

    fn random(&self, bytes: &mut [u8]) {
        self.entropy.clone().fill_bytes(bytes);
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Acceptor>> {
        simulator::<Wires>().listen(node(), address)
    }

    fn connect(&self, address: &str) -> Waiting<io::Result<Box<dyn Connection>>> {
        let Ok(address) = address.parse() else {
            return Box::pin(async { Err(io::ErrorKind::InvalidInput.into()) });
        };
        let wires = Wires::clone(&simulator::<Wires>());
        Box::pin(wires.connect(node(), address))
    }

    fn job(&self, thread: &'static str) -> Waiting<()> {
        work_limit::charge();
        let (node, mut time) = (node(), self.conditions.job(&mut self.job_times.clone(), thread));
        time += self.conditions.slowdown(node, thread);
        if thread.starts_with("wal") {
            time += simulator::<Disks>().flush_delay(node, TimeHandle::current().now_instant());
        }
        if thread == "applier" {
            time += self.conditions.applier_stall(node);
        }
        Box::pin(async move {
            if time >= Duration::from_millis(1) {
                sleep(time).await;
            }
            loop {
                let stalled = simulator::<Disks>().stalled_for(node, TimeHandle::current().now_instant());
                if stalled.is_zero() {
                    return;
                }
                sleep(stalled).await;
            }
        })
    }

    fn checkpoint(&self) {
        work_limit::charge();
    }

    fn false_alarm(&self) -> Option<u64> {
        self.false_alarms.bits(node(), TimeHandle::current().elapsed())
    }

    fn overheard(&self, what: &'static str, bytes: &[u8]) {
        work_limit::charge();
        self.ears.hear(TimeHandle::current().elapsed(), &node().to_string(), what, bytes);
    }
}

impl Watcher for World {
    fn watch(&self, event: &DriverEvent<'_>) {
        work_limit::charge();
        self.auditor.watch(node(), event);
        if matters(event) {
            self.maybe_aim();
        }
    }

    fn fails_replication(&self, failure_rate: f32) -> bool {
        self.conditions.fails_replication(&mut self.replication_failures.clone(), failure_rate)
    }
}

/// A targeted crash strikes within this many disk operations.
const AIMED_OPERATIONS: u64 = 4;

impl World {
    /// May crash the machine inside one of its next disk operations.
    fn maybe_aim(&self) {
        let chance = self.conditions.ask(|profile| profile.process.aimed_crashes);
        let machine = node();
        let number = machine.to_string().parse().unwrap_or_default();
        if self.random.with(|choices| choices.chance(Topic::Aim, number, chance)) {
            let operations = self.random.below(Topic::Aim, number, AIMED_OPERATIONS);
            simulator::<Disks>().crash_in(machine, operations);
        }
    }
}

/// Whether a crash now is of interest: a vote or an acknowledgement is given, or a leader elected.
fn matters(event: &DriverEvent<'_>) -> bool {
    let DriverEvent::Output { output, .. } = event else { return false };
    match output {
        NodeOutput::Send { message, .. } => matches!(
            message.message.body,
            Body::RequestVoteReply(_) | Body::AppendReply(_) | Body::SnapshotReply(_) | Body::TimeoutNow(_)
        ),
        NodeOutput::Group { output: Output::RoleChanged(report), .. } => report.role == RoleKind::Leader,
        NodeOutput::Group { .. } | NodeOutput::Pulse { .. } => false,
    }
}
