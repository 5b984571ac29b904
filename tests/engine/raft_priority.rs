//! Priority: one replica waits longer than the others before it stands, and less so the longer nobody leads.

use std::time::Duration;

use kotoba_db_cluster::raft::{Configuration, Input, Now, ReplicaId};

use crate::shell::Shell;

const HESITATION: Duration = Duration::from_millis(400);

/// The moments at which a replica that nobody answers stands for election, in a group of three.
fn stands(election_delay: Duration) -> Vec<Duration> {
    let voters = Configuration::of_voters((1..=3).map(ReplicaId)).expect("voters make a group");
    let mut shell = Shell::genesis(ReplicaId(1), 7, voters);
    shell.timing.election_delay = election_delay;
    shell.start(Now::default()).expect("a new group's member starts");
    let mut moments = Vec::new();
    for _ in 0..6 {
        let at = shell.replica().deadline().expect("a voter waits for something");
        moments.push(Duration::from_nanos(at.0));
        let _asks = shell.handle(Now { monotonic: at, wall: None }, Input::Tick);
        // The disk is full for a moment: it waits for a leader again.
        for full in [true, false] {
            let _nothing = shell.handle(Now { monotonic: at, wall: None }, Input::DiskFull(full));
        }
    }
    moments
}

#[test]
fn a_lower_priority_waits_longer_and_ever_less_so() {
    let (first, second) = (stands(Duration::ZERO), stands(HESITATION));
    let behind: Vec<Duration> = first.iter().zip(&second).map(|(one, other)| *other - *one).collect();
    // It loses 400 ms, then 200, then 100, and so on.
    let lost = |times: u32| HESITATION * 2 - HESITATION * 2 / 2_u32.pow(times);
    assert_eq!(behind, (1..=6).map(lost).collect::<Vec<_>>());
}

#[test]
fn no_priority_costs_more_than_an_election_time_out() {
    let (first, second) = (stands(Duration::ZERO), stands(Duration::from_secs(3_600)));
    assert_eq!(second[0] - first[0], Duration::from_millis(600));
}
