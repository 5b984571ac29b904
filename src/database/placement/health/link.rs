//! Health checks of the direct path to one peer.
//!
//! The reports on the Raft stream measure that path for free, as long as the stream uses it. Probes cover the rest: a path that
//! is being relayed around, a stream whose reports queue behind bulk data, and the connections of the node that does not dial the
//! stream, which a firewall may treat differently.

use core::time::Duration;

use super::{
    Report, TICK,
    alarm::{Alarm, Delay, Grade, Peak, Thresholds},
    report::LinkReport,
    view::Relay,
};
use kotoba_consensus::raft::{BootEpoch, PeerId};

/// Ticks that may pass without a report, because reports piggyback on other frames.
const SLACK_TICKS: u32 = 2;
/// The slack before a peer's first report, which waits for the reconnect backoff.
const CONNECT_TICKS: u32 = 10;
/// Ticks for which the last report of a silent peer is kept.
const STALE_TICKS: u32 = 40;
/// Round trips that a probe may need to set up its connection.
const SETUP_ROUND_TRIPS: u32 = 3;

/// Ticks for which bulk data may delay a stream's reports.
const BULK_TICKS: u32 = 16;
/// Ticks of unanswered probes after which a peer counts as impossible to dial.
const UNDIALLABLE_TICKS: u32 = 6;

/// What happened between this node and a peer during one tick.
#[derive(Clone, Debug, Default)]
pub struct LinkSample {
    /// The last report that arrived.
    pub report: Option<Report>,
    /// The longest round trip on the stream.
    pub round_trip: Option<Duration>,
    /// Whether the stream carried bulk data, in either direction.
    pub is_bulk: bool,
    pub probe: Probe,
    /// Whether this node used connections to the peer other than the stream.
    pub was_called: bool,
}

/// A call over a direct connection that this node dialled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Probe {
    #[default]
    NotSent,
    /// Failed, or still under way.
    Unanswered,
    Answered(Duration),
}

/// The two nodes of a link. The one with the smaller id dials the stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ends {
    pub(super) own: PeerId,
    pub(super) peer: PeerId,
}

pub(super) fn thresholds(election_timeout: Duration) -> Thresholds {
    Thresholds { slow: election_timeout / 25, spike: election_timeout / 8, spikes: 8 }
}

#[derive(Debug, Default)]
pub(super) struct Link {
    pub(super) boot: BootEpoch,
    pub(super) relay: Option<Relay>,
    /// The grade of the latest tick.
    pub(super) grade: Grade,
    report: Option<Report>,
    /// Ticks since the peer's last report.
    unheard: u32,
    /// Ticks since a report last showed that the stream works in both directions.
    unconfirmed: u32,
    /// Ticks since a probe should have been answered.
    unanswered: u32,
    /// Counts down from the last bulk data.
    bulk: u32,
    is_stream_direct: bool,
    has_unmeasured_traffic: bool,
    baseline: Option<Duration>,
    /// The baseline, or that of the best detour if that is shorter.
    expected: Duration,
    /// The latest tick's round trip or wait, whichever is longer.
    delay: Option<Duration>,
    /// For how long an answer has been overdue.
    overdue: Duration,
    peak: Peak,
    alarm: Alarm,
    /// The delay of probes alone, which is compared with the stream that the peer dialled.
    probe_delay: Option<Duration>,
    stream_peak: Peak,
    pub(super) egress: Alarm,
}

impl Link {
    /// Clears the history after the peer has restarted.
    pub(super) fn restart(&mut self, boot: BootEpoch) {
        *self = Self { boot, ..Self::default() };
    }

    /// `detour`: the shortest round trip through a third node.
    pub(super) fn observe(&mut self, sample: LinkSample, Ends { own, peer }: Ends, detour: Option<Duration>) {
        let count = |ticks: u32, goes_on: bool| if goes_on { ticks.saturating_add(1) } else { 0 };
        let probed = if let Probe::Answered(took) = sample.probe { Some(took) } else { None };
        self.bulk =
            if sample.is_bulk && sample.report.is_some() { BULK_TICKS } else { self.bulk.saturating_sub(1) };
        let is_bulk = sample.is_bulk || self.bulk > 0;
        self.unheard = count(self.unheard, sample.report.is_none() && !(is_bulk && probed.is_some()));
        let was_heard = self.report.is_some();
        self.report = sample.report.or(self.report.take());
        let reverse = self.report.as_ref().and_then(|report| report.links.get(&own));
        self.unconfirmed = count(
            self.unconfirmed,
            self.unheard > 0 || (was_heard && !is_bulk && reverse.is_some_and(|link| link.is_silent)),
        );
        self.is_stream_direct =
            if own < peer { self.relay } else { reverse.and_then(|link| link.relay) }.is_none();
        self.has_unmeasured_traffic = is_bulk || (sample.was_called && own > peer);

        // A node that starts or stops refuses connections.
        let listens = self.relay.is_some() || self.fresh_report().is_some_and(|report| !report.is_draining);
        self.unanswered = count(self.unanswered, sample.probe == Probe::Unanswered && listens);

        let streamed = sample.round_trip.filter(|_| self.is_stream_direct && !is_bulk);
        self.baseline = [self.baseline, probed, streamed].into_iter().flatten().min();
        self.expected = self.baseline.into_iter().chain(detour).min().unwrap_or_default();

        // Silence on a relayed stream says nothing about the direct path, unless the peer is gone on all paths.
        let counts = self.is_stream_direct || self.relay.is_none();
        let stream_ticks = if counts { self.unconfirmed.saturating_sub(self.slack()) } else { 0 };
        let setup = self.expected.saturating_mul(SETUP_ROUND_TRIPS);
        self.overdue = (TICK * stream_ticks).max((TICK * self.unanswered).saturating_sub(setup));
        self.delay = probed.max(streamed).max(Some(self.overdue).filter(|wait| !wait.is_zero()));
        let unanswered = Some((TICK * self.unanswered).saturating_sub(setup)).filter(|wait| !wait.is_zero());
        self.probe_delay =
            probed.max(unanswered).filter(|_| own > peer && self.is_stream_direct && !self.is_silent());
        self.stream_peak.record(sample.round_trip.unwrap_or_default().saturating_sub(self.expected));
        // The cap lets the link serve as a reference soon after a long outage.
        self.peak.record(self.delay.unwrap_or_default().saturating_sub(self.expected).min(TICK * 8));
    }

    /// `noise`: the extra delay on this node's other links. `None`: none works, so the fault may be this node's.
    pub(super) fn grade(&mut self, noise: Option<Duration>, election_timeout: Duration) {
        let thresholds = thresholds(election_timeout);
        // An alarm lasts for as long as its cause, also with nothing to compare it with.
        let noise = noise.or(self.alarm.is_raised().then_some(Duration::ZERO));
        let is_down = self.overdue > election_timeout.max(TICK * 2);
        let grade = self.delay.zip(noise).map(|(measured, noise)| {
            match self.alarm.grade(Delay { measured, baseline: self.expected, noise }, &thresholds) {
                Grade::Spike if is_down => Grade::Down,
                grade => grade,
            }
        });
        self.grade = grade.unwrap_or_default();
        self.alarm.record(grade, &thresholds);
        let probed = self.probe_delay.map(|measured| Delay {
            measured,
            baseline: self.expected,
            noise: self.stream_peak.get(),
        });
        self.egress.record(probed.map(|delay| self.egress.grade(delay, &thresholds)), &thresholds);
    }

    pub(super) fn is_silent(&self) -> bool {
        self.unheard > self.slack()
    }

    /// Whether the peer is running, but no direct connection to it can be established.
    pub(super) fn is_undiallable(&self) -> bool {
        self.unanswered >= UNDIALLABLE_TICKS && !self.is_silent()
    }

    pub(super) fn fresh_report(&self) -> Option<&Report> {
        self.report.as_ref().filter(|_| !self.is_silent())
    }

    /// The last report, unless the peer has been silent for long.
    pub(super) fn recent_report(&self) -> Option<&Report> {
        self.report.as_ref().filter(|_| self.unheard <= STALE_TICKS)
    }

    /// Whether either end considers the link faulty.
    pub(super) fn is_impaired(&self, own: PeerId) -> bool {
        let reverse = self.fresh_report().and_then(|report| report.links.get(&own));
        self.is_silent()
            || self.alarm.is_raised()
            || self.egress.is_raised()
            || reverse.is_some_and(|link| link.has_alarm)
    }

    /// The recent extra delay, if this link can serve as a reference for others.
    pub(super) fn peak(&self) -> Option<Duration> {
        let is_in_use = self.fresh_report().is_some() && self.relay.is_none() && self.is_stream_direct;
        is_in_use.then_some(self.peak.get())
    }

    /// The longest recent round trip.
    pub(super) fn worst_round_trip(&self) -> Duration {
        self.expected.saturating_add(self.peak.get())
    }

    pub(super) fn wants_probe(&self) -> bool {
        let is_in_doubt = !self.is_stream_direct || self.has_unmeasured_traffic || self.unanswered > 0;
        self.relay.is_some() || (is_in_doubt && !self.is_silent())
    }

    pub(super) fn to_report(&self) -> LinkReport {
        LinkReport {
            boot: self.boot,
            baseline: self.baseline,
            has_alarm: self.alarm.is_raised(),
            was_bad_recently: self.alarm.was_bad_recently(),
            is_silent: self.is_silent(),
            relay: self.relay,
        }
    }

    const fn slack(&self) -> u32 {
        if self.report.is_some() { SLACK_TICKS } else { CONNECT_TICKS }
    }
}
