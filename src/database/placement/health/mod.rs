//! Gray failure detection: which nodes are sick and which links are broken.
//!
//! Every [`TICK`] a node grades its own disk and its direct link to each peer, and sends all peers a [`Report`]. A delay is bad
//! only if it stands out from its own past *and* from the other disks or links, so a far region or common overload raises no
//! alarm. From the reports every node derives the same picture:
//!
//! ```text
//!  A ──╳── X    one link is bad:          A ──╳── X    most links of X are bad, or X blames its disk:
//!   ╲     ╱     A and X tunnel             ╲     ╳     X is sick, and leaders and clients leave it
//!      B        through B                     B
//! ```
//!
//! Time is counted in ticks, so a node that was paused does not blame others. Nothing here is replicated or stored, and no
//! verdict affects safety. `docs/operate/availability.md` has the operator's view.

mod alarm;
mod disk;
mod isolation;
mod link;
mod relay;
mod report;
mod verdict;
mod view;

use crate::PeerIdExt as _;
use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use kotoba_base::InsertAll as _;

use self::{
    alarm::{Peak, median},
    disk::Disk,
    isolation::Isolation,
    link::Link,
    report::Symptom,
};
use kotoba_consensus::raft::{BootEpoch, PeerId};

pub use self::{
    disk::DiskSample,
    link::{LinkSample, Probe},
    report::Report,
    view::HealthView,
};
pub use view::{LinkFault, Sickness};

/// The interval of measurements and reports.
pub const TICK: Duration = Duration::from_millis(250);

/// What a node measured during one tick.
#[derive(Clone, Debug, Default)]
pub struct Measurements {
    /// One for each other member.
    pub links: BTreeMap<PeerId, LinkSample>,
    /// The members whose reports about others count. Learners in a far region must not outvote them.
    pub voters: BTreeSet<PeerId>,
    pub disk: DiskSample,
    /// How late the tick ran.
    pub scheduling_delay: Duration,
    pub knows_meta_leader: bool,
    pub is_draining: bool,
}

/// One node's failure detector.
#[derive(Debug)]
pub struct Detector {
    own: PeerId,
    /// Scales all thresholds: an operator who raises it expects a noisy environment.
    election_timeout: Duration,
    links: BTreeMap<PeerId, Link>,
    disk: Disk,
    scheduling_delay: Peak,
    isolation: Isolation,
    report: Report,
    view: HealthView,
}

impl Detector {
    pub fn new(own: PeerId, boot: BootEpoch, election_timeout: Duration) -> Self {
        Self {
            own,
            election_timeout,
            links: BTreeMap::new(),
            disk: Disk::default(),
            scheduling_delay: Peak::default(),
            isolation: Isolation::default(),
            report: Report { boot, ..Report::default() },
            view: HealthView::default(),
        }
    }

    /// Takes one tick's measurements and updates all outputs.
    pub fn tick(&mut self, measured: Measurements) {
        self.scheduling_delay.record(measured.scheduling_delay);
        self.observe_links(measured.links);
        self.grade_links();
        self.choose_relays();
        self.grade_disk(measured.disk);
        self.report = Report {
            boot: self.report.boot,
            is_draining: measured.is_draining,
            is_starved: self.scheduling_delay.get() > link::thresholds(self.election_timeout).slow,
            flush_peak: self.disk.peak(),
            symptom: self.disk.symptom().max(self.egress_symptom()).max(self.isolation.symptom()),
            links: self.links.iter().map(|(&peer, link)| (peer, link.to_report())).insert_all(),
            accused: BTreeMap::new(),
        };
        self.report.accused = self
            .links
            .keys()
            .filter_map(|&peer| Some((peer, self.observed_symptom(peer, &measured.voters)?)))
            .insert_all();
        let in_reach = |voter: &&PeerId| !self.links.get(voter).is_some_and(Link::is_silent);
        let has_majority = 2 * measured.voters.iter().filter(in_reach).count() > measured.voters.len();
        self.isolation.record(!has_majority && !measured.knows_meta_leader);
        self.view = self.verdicts(&measured.voters);
    }

    /// The report to send to every peer.
    pub const fn report(&self) -> &Report {
        &self.report
    }

    pub const fn view(&self) -> &HealthView {
        &self.view
    }

    /// The member through which to dial a peer. `None`: directly.
    pub fn relay_to(&self, peer: PeerId) -> Option<PeerId> {
        Some(self.links.get(&peer)?.relay?.via)
    }

    /// Whether to probe the direct path to a peer during the next tick.
    pub fn wants_probe(&self, peer: PeerId) -> bool {
        // If connections to one peer are bad, probing the others shows which end is at fault.
        self.links.get(&peer).is_some_and(Link::wants_probe)
            || self.links.values().any(|link| link.egress.is_raised())
    }

    /// The reports of the peers that are not silent.
    fn fresh_reports(&self) -> impl Iterator<Item = (PeerId, &Report)> + Clone {
        self.links.iter().filter_map(|(&peer, link)| Some((peer, link.fresh_report()?)))
    }

    fn observe_links(&mut self, samples: BTreeMap<PeerId, LinkSample>) {
        self.links.retain(|peer, _| samples.contains_key(peer));
        for (peer, mut sample) in samples {
            sample.was_called |= self.dials_for_tunnel(peer);
            // A restart clears a peer's history, even if only other nodes have seen the restart so far.
            let seen =
                self.fresh_reports().filter_map(|(_, report)| Some(report.links.get(&peer)?.boot)).max();
            let detour = self.detours(peer).map(|detour| detour.round_trip).min();
            let link = self.links.entry(peer).or_default();
            let boot =
                sample.report.as_ref().map_or(seen.unwrap_or_default().max(link.boot), |report| report.boot);
            if boot != link.boot {
                link.restart(boot);
            }
            link.observe(sample, link::Ends { own: self.own, peer }, detour);
        }
    }

    /// Whether a tunnel has a connection from this node to a peer, as its first or second leg. No stream measures that.
    fn dials_for_tunnel(&self, peer: PeerId) -> bool {
        let mut others = self.fresh_reports().filter_map(|(_, report)| report.links.get(&peer)?.relay);
        self.links.values().filter_map(|link| link.relay).any(|relay| relay.via == peer)
            || others.any(|relay| relay.via == self.own)
    }

    fn grade_links(&mut self) {
        let peaks: BTreeMap<_, _> =
            self.links.iter().filter_map(|(&peer, link)| Some((peer, link.peak()?))).insert_all();
        for (peer, link) in &mut self.links {
            let others = median(peaks.iter().filter(|(other, _)| *other != peer).map(|(_, peak)| *peak));
            let noise = others.map(|others| others.max(self.scheduling_delay.get()));
            link.grade(noise, self.election_timeout);
        }
    }

    /// Checks this node's outgoing connections. If only those are bad, it looks healthy to the peers that dial it.
    fn egress_symptom(&self) -> Option<Symptom> {
        let links = || self.links.values();
        // Once the symptom is raised, the quorum drops to two, because the links recover one by one.
        let was_bad = self.report.symptom.is_some_and(|symptom| !symptom.cause.is_disk_fault());
        let quorum = if was_bad { 2 } else { (links().len() / 2 + 1).max(2) };
        let is_bad = links().any(|link| link.egress.is_raised())
            && links().filter(|link| link.is_impaired(self.own)).count() >= quorum;
        is_bad.then(|| Symptom {
            is_acute: links().any(|link| link.egress.was_bad_recently()),
            cause: if links().any(Link::is_undiallable) { Sickness::Isolated } else { Sickness::SlowNetwork },
        })
    }

    fn grade_disk(&mut self, sample: DiskSample) {
        let data_nodes = self.fresh_reports().filter(|(peer, _)| !peer.is_tie_breaker());
        let others = median(data_nodes.filter_map(|(_, report)| report.flush_peak));
        let noise = others.unwrap_or_default().max(self.scheduling_delay.get());
        self.disk.grade(sample, noise, self.election_timeout);
    }
}

#[cfg(test)]
mod tests;
