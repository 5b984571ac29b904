//! The health monitor: feeds measurements to the [`Detector`] and carries out its verdicts.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use kotoba_base::InsertAll as _;
use kotoba_consensus::raft::{GroupId, PeerId};
use kotoba_placement::{
    MemberRole, MetaState,
    health::{Detector, DiskSample, Measurements, Probe, TICK},
};
use kotoba_rpc::{
    net::channels::Channels,
    types::{ClusterEvent, HealthProblem},
};
use kotoba_runtime::random;
use tokio::time::sleep_until;

use super::{
    handle::{Command, NodeHandle},
    peers::{Peers, Prober},
};

/// Runs a node's detector.
pub(crate) struct Monitor {
    detector: Detector,
    handle: NodeHandle,
    peers: Peers,
    channels: Arc<Channels>,
    /// The other members, each with its address.
    probers: BTreeMap<PeerId, (String, Prober)>,
    /// The problems last published.
    problems: Vec<HealthProblem>,
}

impl Monitor {
    pub(crate) fn new(detector: Detector, handle: NodeHandle, peers: Peers, channels: Arc<Channels>) -> Self {
        Self { detector, handle, peers, channels, probers: BTreeMap::new(), problems: Vec::new() }
    }

    /// Runs until the peer streams are closed.
    pub(crate) async fn run(mut self) {
        while !self.peers.is_closed() {
            let due = self.peers.next_tick(TICK);
            sleep_until(due).await;
            let meta = self.handle.meta();
            self.follow_members(&meta);
            let mut measured = self.measure(&meta, due.elapsed());
            if self.peers.is_closed() {
                continue;
            }
            if let Some(bits) = random::false_alarm() {
                falsify(&mut measured, bits);
            }
            self.detector.tick(measured);
            self.peers.send_report(self.detector.report());
            self.route();
            self.publish(&meta);
        }
    }

    fn follow_members(&mut self, meta: &MetaState) {
        let is_member =
            |peer, address: &str| meta.role_of(peer).is_some() && meta.members[&peer].address == address;
        for (_, (address, _)) in self.probers.extract_if(.., |peer, (address, _)| !is_member(*peer, address))
        {
            self.channels.reroute(&address, None);
        }
        for (peer, member) in meta.active().filter(|(peer, _)| *peer != self.handle.shared.peer) {
            let address = || member.address.clone();
            self.probers
                .entry(peer)
                .or_insert_with(|| (address(), Prober::start(self.peers.clone(), address())));
        }
    }

    fn measure(&mut self, meta: &MetaState, scheduling_delay: Duration) -> Measurements {
        let shared = &self.handle.shared;
        let links = self.probers.iter_mut().map(|(&peer, (address, prober))| {
            let mut sample = self.peers.take_sample(peer);
            sample.probe = prober.take_outcome();
            sample.was_called = self.channels.take_used(address);
            (peer, sample)
        });
        let flushes = shared.flushes.take_sample();
        Measurements {
            links: links.insert_all(),
            voters: meta
                .active()
                .filter(|(_, member)| member.role != MemberRole::Learner)
                .map(|(peer, _)| peer)
                .insert_all(),
            disk: if shared.disk_full.load(Relaxed) { DiskSample::Full } else { flushes },
            scheduling_delay,
            knows_meta_leader: self.handle.hint(GroupId::META).is_some_and(|hint| hint.leader().is_some()),
            is_draining: shared.draining.load(Relaxed),
        }
    }

    fn route(&mut self) {
        for (&peer, (address, prober)) in &mut self.probers {
            if self.peers.set_relay(peer, self.detector.relay_to(peer)) {
                self.channels.reroute(address, self.peers.tunnel_to(peer));
            }
            if self.detector.wants_probe(peer) {
                prober.send();
            }
        }
    }

    fn publish(&mut self, meta: &MetaState) {
        let (shared, view) = (&self.handle.shared, self.detector.view());
        if *shared.health.borrow() == *view {
            return;
        }
        shared.health.send_replace(view.clone());
        // A driver with a full queue finds out at its next housekeeping.
        let _ = self.handle.commands.try_send(Command::HealthChanged);
        let before = std::mem::replace(&mut self.problems, HealthProblem::all(view, meta));
        let is_among = |problem: &HealthProblem, all: &[HealthProblem]| {
            all.iter().any(|other| other.nodes() == problem.nodes())
        };
        // There may be no subscriber.
        for problem in before.iter().filter(|problem| !is_among(problem, &self.problems)) {
            tracing::info!("cleared: {problem}");
            let _ = shared.events.send(ClusterEvent::ProblemCleared(problem.clone()));
        }
        for problem in self.problems.iter().filter(|problem| !before.contains(problem)) {
            tracing::warn!("{problem}; next: {}", problem.advice());
            shared.metrics.health_alarms.inc_by(u64::from(!is_among(problem, &before)));
            let _ = shared.events.send(ClusterEvent::ProblemDetected(problem.clone()));
        }
    }
}

/// Fault injection by the simulator: bit 0 spoils the disk's sample, and the next pairs of bits those of the links.
fn falsify(measured: &mut Measurements, mut bits: u64) {
    if bits & 1 == 1 {
        measured.disk = DiskSample::Failed;
    }
    for link in measured.links.values_mut() {
        match bits >> 1 & 3 {
            1 => link.probe = Probe::Unanswered,
            2 => link.report = None,
            _ => {}
        }
        bits >>= 2;
    }
}
