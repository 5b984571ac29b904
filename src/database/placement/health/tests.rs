//! Detectors connected by a model network, one tick at a time.

use alloc::vec::Vec;

use proptest::prelude::*;

use super::*;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

struct Cluster {
    nodes: Vec<Detector>,
    voters: u64,
    /// The round trip of the connections that `[from][to]` dials. `None`: cut.
    paths: Vec<Vec<Option<Duration>>>,
    disks: Vec<DiskSample>,
    scheduling_delays: Vec<Duration>,
    /// The node whose streams are backlogged.
    catching_up: Option<usize>,
    /// Whether nodes call each other beside their streams.
    has_calls: bool,
    /// How often node 0's verdicts have changed.
    changes: usize,
}

fn id(node: usize) -> PeerId {
    PeerId(node as u64)
}

impl Cluster {
    fn new(size: usize) -> Self {
        Self {
            nodes: (0..size).map(|node| Detector::new(id(node), BootEpoch(1), ms(500))).collect(),
            voters: size as u64,
            paths: vec![vec![Some(ms(1)); size]; size],
            disks: vec![DiskSample::Flush(ms(2)); size],
            scheduling_delays: vec![ms(1); size],
            catching_up: None,
            has_calls: true,
            changes: 0,
        }
    }

    fn warm(size: usize) -> Self {
        let mut cluster = Self::new(size);
        cluster.run(20);
        cluster
    }

    fn link(&mut self, a: usize, b: usize, round_trip: Option<Duration>) {
        (self.paths[a][b], self.paths[b][a]) = (round_trip, round_trip);
    }

    fn links_of(&mut self, node: usize, round_trip: Option<Duration>) {
        (0..self.nodes.len()).for_each(|other| self.link(node, other, round_trip));
    }

    fn relay(&self, from: usize, to: usize) -> Option<usize> {
        self.nodes[from].relay_to(id(to)).map(|via| via.0 as usize)
    }

    fn stream(&self, a: usize, b: usize) -> Option<Duration> {
        let (from, to) = (a.min(b), a.max(b));
        match self.relay(from, to) {
            Some(via) => Some(self.paths[from][via]? + self.paths[via][to]?),
            None => self.paths[from][to],
        }
    }

    fn measure(&self, node: usize) -> Measurements {
        let is_bulk = |peer| self.catching_up.is_some_and(|busy| busy == node || busy == peer);
        let sample = |peer: usize| LinkSample {
            report: self.stream(node, peer).map(|_| self.nodes[peer].report().clone()),
            round_trip: self.stream(node, peer).map(|took| if is_bulk(peer) { ms(400) } else { took }),
            is_bulk: is_bulk(peer),
            probe: match self.nodes[node].wants_probe(id(peer)) {
                true => self.paths[node][peer].map_or(Probe::Unanswered, Probe::Answered),
                false => Probe::NotSent,
            },
            was_called: self.has_calls,
        };
        Measurements {
            links: (0..self.nodes.len())
                .filter(|peer| *peer != node)
                .map(|peer| (id(peer), sample(peer)))
                .collect(),
            voters: (0..self.voters).map(PeerId).collect(),
            disk: self.disks[node],
            scheduling_delay: self.scheduling_delays[node],
            ..Measurements::default()
        }
    }

    fn run(&mut self, ticks: u32) {
        for _ in 0..ticks {
            let before = self.nodes[0].view().clone();
            let measured: Vec<_> = (0..self.nodes.len()).map(|node| self.measure(node)).collect();
            self.nodes.iter_mut().zip(measured).for_each(|(node, measured)| node.tick(measured));
            let after = self.nodes[0].view();
            self.changes += usize::from(before.sick != after.sick || before.relayed != after.relayed);
        }
    }

    fn sick(&self, viewer: usize) -> Vec<(u64, Sickness)> {
        self.nodes[viewer].view().sick.iter().map(|(peer, cause)| (peer.0, *cause)).collect()
    }

    fn is_well(&self) -> bool {
        self.nodes.iter().all(|node| *node.view() == HealthView::default())
    }

    fn ticks_until_well(&mut self) -> u32 {
        (1..2000)
            .find(|_| {
                self.run(1);
                self.is_well()
            })
            .expect("it recovers")
    }
}

#[test]
fn a_bad_link_is_relayed_until_it_has_recovered() {
    for (size, round_trip) in [(3, None), (3, Some(ms(40))), (5, None), (5, Some(ms(900)))] {
        let mut cluster = Cluster::warm(size);
        cluster.link(0, 1, round_trip);
        cluster.run(6);
        assert_eq!((cluster.relay(0, 1), cluster.relay(1, 0)), (Some(2), Some(2)));
        cluster.run(400);
        assert_eq!((cluster.changes, cluster.sick(2)), (1, vec![]));
        cluster.link(0, 1, Some(ms(1)));
        assert!((40..44).contains(&cluster.ticks_until_well()));
    }
}

#[test]
fn a_link_that_is_bad_from_the_start_is_relayed() {
    for round_trip in [None, Some(ms(100))] {
        let mut cluster = Cluster::new(3);
        cluster.link(0, 1, round_trip);
        cluster.run(100);
        assert_eq!((cluster.relay(0, 1), cluster.relay(1, 0), cluster.changes), (Some(2), Some(2), 1));
    }
}

#[test]
fn a_firewall_in_one_direction_is_relayed_in_that_direction() {
    for (from, to) in [(0, 1), (1, 0)] {
        let mut cluster = Cluster::warm(3);
        cluster.paths[from][to] = None;
        cluster.run(100);
        assert_eq!((cluster.relay(from, to), cluster.relay(to, from)), (Some(2), None));
    }
}

#[test]
fn a_lossy_or_flapping_link_stays_relayed() {
    for (bad, bad_ticks, good_ticks) in [(Some(ms(200)), 1, 6), (None, 8, 24)] {
        let mut cluster = Cluster::warm(3);
        for _ in 0..40 {
            cluster.link(0, 1, bad);
            cluster.run(bad_ticks);
            cluster.link(0, 1, Some(ms(1)));
            cluster.run(good_ticks);
        }
        assert_eq!((cluster.relay(0, 1), cluster.changes), (Some(2), 1));
    }
}

#[test]
fn a_dead_relay_is_replaced() {
    let mut cluster = Cluster::warm(5);
    cluster.link(0, 1, None);
    cluster.run(20);
    cluster.links_of(2, None);
    cluster.run(4);
    assert_eq!(cluster.relay(0, 1), Some(3));
}

#[test]
fn all_nodes_name_the_sick_one_and_the_cause_within_two_seconds() {
    use Sickness::{FailedDisk, FullDisk, HungDisk, SlowDisk, SlowNetwork, Starved};
    for size in [3, 5] {
        for cause in [SlowNetwork, Starved, SlowDisk, HungDisk, FullDisk, FailedDisk] {
            let mut cluster = Cluster::warm(size);
            match cause {
                SlowDisk => cluster.disks[1] = DiskSample::Flush(ms(100)),
                HungDisk => cluster.disks[1] = DiskSample::Flush(ms(9000)),
                FullDisk => cluster.disks[1] = DiskSample::Full,
                FailedDisk => cluster.disks[1] = DiskSample::Failed,
                _ => cluster.links_of(1, Some(ms(90))),
            }
            if cause == Starved {
                (cluster.scheduling_delays[1], cluster.disks[1]) = (ms(90), DiskSample::Flush(ms(100)));
            }
            cluster.run(8);
            (0..size).for_each(|viewer| assert_eq!(cluster.sick(viewer), [(1, cause)]));
            cluster.run(400);
            assert_eq!(cluster.changes, 1, "{cause:?}");
        }
    }
}

#[test]
fn a_node_that_is_cut_off_blames_itself_and_a_restart_clears_its_record() {
    let mut cluster = Cluster::warm(3);
    cluster.links_of(1, None);
    cluster.run(100);
    assert_eq!(
        (cluster.sick(0), cluster.sick(1)),
        (vec![(1, Sickness::Unresponsive)], vec![(1, Sickness::Isolated)])
    );
    cluster.nodes[1] = Detector::new(id(1), BootEpoch(2), ms(500));
    cluster.link(1, 2, Some(ms(1)));
    cluster.run(6);
    cluster.link(1, 0, Some(ms(1)));
    assert_eq!((cluster.ticks_until_well(), cluster.changes), (1, 2), "a late reconnect is no broken link");
}

#[test]
fn a_node_that_can_dial_nobody_is_sick() {
    for node in [1, 2] {
        let mut cluster = Cluster::warm(3);
        cluster.paths[node].fill(None);
        cluster.run(16);
        assert_eq!(cluster.sick(node), [(node as u64, Sickness::Isolated)]);
        assert_eq!(cluster.sick(0), cluster.sick(node));
    }
}

#[test]
fn a_node_with_a_bad_network_steadily_reports_itself_sick() {
    for node in 0..3 {
        let mut cluster = Cluster::warm(3);
        cluster.paths[node].fill(Some(ms(100)));
        cluster.run(10);
        assert_eq!(cluster.sick(node), [(node as u64, Sickness::SlowNetwork)]);
    }
    let mut cluster = Cluster::warm(3);
    for tick in 0..100 {
        cluster.links_of(1, (tick % 12 >= 8).then_some(ms(1)));
        cluster.run(1);
        assert!(tick < 8 || !cluster.nodes[1].view().is_fit(id(1)), "tick {tick}");
    }
}

#[test]
fn a_node_that_accepts_no_connections_learns_that_it_is_sick() {
    for (size, node) in [(3, 0), (3, 1), (3, 2), (5, 2), (5, 3)] {
        let mut cluster = Cluster::warm(size);
        cluster.paths.iter_mut().for_each(|paths| paths[node] = None);
        for ticks in [10, 100] {
            cluster.run(ticks);
            assert!(
                cluster.nodes.iter().all(|viewer| viewer.view().sick.keys().eq([&id(node)])),
                "{node} of {size}"
            );
        }
    }
}

#[test]
fn a_relay_measures_its_connections_to_the_target() {
    // The relay's own stream to node 1 is dialled by that node, and stays fast.
    for healthy_ticks in [0, 100] {
        let mut cluster = Cluster { has_calls: false, ..Cluster::warm(3) };
        cluster.paths[0][1] = Some(ms(200));
        cluster.run(healthy_ticks);
        cluster.paths[2][1] = Some(ms(200));
        cluster.run(20);
        assert_eq!(cluster.sick(0), [(1, Sickness::SlowNetwork)], "after {healthy_ticks} ticks");
    }
}

#[test]
fn noise_neither_prevents_nor_fakes_a_recovery() {
    let mut cluster = Cluster::warm(3);
    let mut run = |flushes: [u64; 3], ticks| {
        cluster.disks = flushes.map(ms).map(DiskSample::Flush).into();
        cluster.run(ticks);
        cluster.changes
    };
    assert_eq!((run([2, 100, 2], 10), run([30, 100, 30], 100)), (1, 1));
    for _ in 0..8 {
        run([2, 2, 2], 9);
        run([2, 100, 2], 1);
    }
    assert!(cluster.is_well());
}

#[test]
fn each_relapse_doubles_the_recovery() {
    let mut cluster = Cluster::warm(3);
    let mut episode = |healthy_before| {
        cluster.run(healthy_before);
        cluster.disks[1] = DiskSample::Flush(ms(1000));
        cluster.run(10);
        cluster.disks[1] = DiskSample::Idle;
        cluster.ticks_until_well() / 4
    };
    assert_eq!([0, 0, 0, 0, 0, 0, 2400].map(&mut episode), [10, 20, 40, 80, 160, 160, 10]);
}

#[test]
fn an_acute_fault_displaces_a_node_that_is_recovering() {
    let mut cluster = Cluster::warm(3);
    cluster.disks[1] = DiskSample::Flush(ms(9000));
    cluster.run(10);
    cluster.disks[1..].copy_from_slice(&[2, 200].map(ms).map(DiskSample::Flush));
    cluster.run(8);
    assert_eq!(cluster.sick(0), [(2, Sickness::SlowDisk)]);
}

#[test]
fn common_trouble_and_distance_raise_no_alarm() {
    let mut regions = Cluster::new(3);
    regions.link(0, 2, Some(ms(160)));
    regions.link(1, 2, Some(ms(140)));
    let mut overload = Cluster::warm(5);
    (0..5).for_each(|node| overload.links_of(node, Some(ms(200 + 50 * node as u64))));
    overload.disks.fill(DiskSample::Flush(ms(800)));
    for mut cluster in [regions, overload, Cluster { catching_up: Some(1), ..Cluster::warm(3) }] {
        cluster.run(400);
        assert!(cluster.changes == 0 && cluster.is_well());
    }
    let mut full = Cluster::warm(3);
    full.disks.fill(DiskSample::Full);
    full.run(2);
    assert!(full.is_well(), "nobody is healthier");
}

#[test]
fn learners_behind_a_slow_link_cannot_outvote_the_voters() {
    let mut cluster = Cluster { voters: 3, ..Cluster::warm(9) };
    (3..9).for_each(|learner| (0..3).for_each(|voter| cluster.link(voter, learner, Some(ms(300)))));
    cluster.link(0, 3, None);
    cluster.run(100);
    assert!((0..3).all(|voter| cluster.nodes[0].view().is_fit(id(voter))));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn any_faults_leave_a_majority_in_service_and_no_trace_after_healing(
        size in 2..6_usize,
        faults in prop::collection::vec((0..5_usize, 0..5_usize, prop::option::of(1..600_u64), 1..12_u32), 0..30),
    ) {
        let mut cluster = Cluster::warm(size);
        for (a, b, delay, ticks) in faults {
            let (a, b, delay) = (a % size, b % size, delay.map(ms));
            if a == b {
                cluster.disks[a] = delay.map_or(DiskSample::Full, DiskSample::Flush);
            }
            cluster.paths[a][b] = delay;
            cluster.run(ticks);
            for viewer in 0..size {
                let sick = cluster.sick(viewer).iter().filter(|(_, cause)| *cause != Sickness::Isolated).count();
                prop_assert!(2 * sick < size);
            }
        }
        let mut cluster = Cluster { nodes: cluster.nodes, ..Cluster::new(size) };
        prop_assert!(cluster.ticks_until_well() < 650);
    }
}
