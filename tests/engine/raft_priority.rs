//! Election priority: a replica with an election delay campaigns later, and the delay shrinks while there is no leader.

use std::time::Duration;

use kotoba_db_cluster::raft::{Configuration, Input, Now, ReplicaId};

use crate::shell::Shell;

const HESITATION: Duration = Duration::from_millis(400);

/// The times at which an isolated replica in a group of three campaigns.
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
        // A briefly full disk makes the replica a follower again.
        for full in [true, false] {
            let _nothing = shell.handle(Now { monotonic: at, wall: None }, Input::DiskFull(full));
        }
    }
    moments
}

#[test]
fn a_lower_priority_campaigns_later_with_a_shrinking_delay() {
    let (first, second) = (stands(Duration::ZERO), stands(HESITATION));
    let behind: Vec<Duration> = first.iter().zip(&second).map(|(one, other)| *other - *one).collect();
    // The delay is 400 ms, then 200, then 100, and so on.
    let lost = |times: u32| HESITATION * 2 - HESITATION * 2 / 2_u32.pow(times);
    assert_eq!(behind, (1..=6).map(lost).collect::<Vec<_>>());
}

#[test]
fn the_election_delay_is_capped_at_an_election_timeout() {
    let (first, second) = (stands(Duration::ZERO), stands(Duration::from_secs(3_600)));
    assert_eq!(second[0] - first[0], Duration::from_millis(600));
}
