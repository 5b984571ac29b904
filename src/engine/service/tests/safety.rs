//! What a service does by default about stalled, diverged, emptied and removed members.

use std::{cell::Cell, time::Duration};

use kotoba_db_cluster_service::*;

use crate::{
    machines::{ADD, Command, Counter},
    memory::{Cluster, GROUP},
};

fn id(at: usize) -> ReplicaId {
    ReplicaId(at as u64)
}

#[test]
fn a_stalled_leader_gives_way_to_a_member_that_has_applied_more() {
    let mut cluster = Cluster::<Counter>::new(|_| {});
    let [leader, _, other] = cluster.roles();
    cluster.nodes[leader].is_stalled = true;
    assert!((0..3).any(|_| cluster.propose(other, ADD).is_ok()));
    assert_ne!(cluster.roles()[0], leader);
}

#[test]
fn a_command_that_stalls_every_member_does_not_rotate_the_leader() {
    let mut cluster = Cluster::<Counter>::new(|_| {});
    let [leader, ..] = cluster.roles();
    cluster.nodes.iter_mut().for_each(|node| node.is_stalled = true);
    cluster.events.clear();
    assert_eq!(cluster.propose(leader, ADD), Err(ServiceError::Unknown));
    cluster.run(30);
    assert!(!cluster.events.iter().any(|(_, event)| matches!(event, Event::Role(..))));
}

#[test]
fn a_transfer_avoids_a_member_that_is_behind_or_silent() {
    for behind in [1, 2] {
        let mut cluster = Cluster::<Counter>::new(|_| {});
        let roles = cluster.roles();
        cluster.nodes[roles[behind]].is_stalled = true;
        for _ in 0..5 {
            cluster.propose(roles[0], ADD).unwrap();
            cluster.run(1);
        }
        cluster.change(roles[0], Change::TransferLeadership(None)).unwrap();
        assert_eq!(cluster.roles()[0], roles[3 - behind]);

        cluster.nodes[roles[behind]].is_down = true;
        cluster.run(10);
        let refused = cluster.change(roles[0], Change::TransferLeadership(Some(id(roles[behind]))));
        assert!(matches!(refused, Err(ServiceError::Refused(_))), "{refused:?}");
    }
}

#[test]
fn a_diverged_member_stops_serving_and_leading_but_votes() {
    for role in 0..2 {
        let outlier = Cluster::<Counter>::new(|_| {}).roles()[role];
        let machines = [0, 1, 2].map(|at| Counter::<1> { count: 0, step: 1 + u64::from(at == outlier) });
        let mut cluster = Cluster::of(machines, |_| {});
        cluster.propose(0, ADD).unwrap();
        cluster.run(5);
        let is_reported = |(at, event): &(usize, Event)| {
            *at == outlier && matches!(event, Event::Diverged(_, _, named) if *named == [id(outlier)])
        };
        assert!(cluster.events.iter().any(is_reported), "{:?}", cluster.events);
        assert!(matches!(cluster.read(outlier), Err(ServiceError::Suspended(_))));

        let leader = cluster.roles()[0];
        assert_ne!(leader, outlier);
        cluster.nodes[leader].is_down = true;
        cluster.run(10);
        assert_eq!(cluster.propose(3 - leader - outlier, ADD), Ok(2));
    }
}

#[test]
fn members_that_all_differ_say_so_and_keep_serving() {
    let mut cluster = Cluster::of([1, 2, 3].map(|step| Counter::<1> { count: 0, step }), |_| {});
    cluster.propose(0, ADD).unwrap();
    cluster.run(5);
    for at in 0..3 {
        let is_reported = |it: &(usize, Event)| matches!(it, (of, Event::Diverged(.., named)) if *of == at && named.is_empty());
        assert!(cluster.events.iter().any(is_reported), "{:?}", cluster.events);
        assert_eq!(cluster.read(at), Ok(at as u64 + 1));
    }
}

#[test]
fn an_emptied_member_cannot_undo_a_write_and_returns_through_a_leader() {
    let mut cluster = Cluster::<Counter>::new(|_| {});
    let [leader, emptied, behind] = cluster.roles();
    assert_eq!(cluster.propose(leader, ADD), Ok(1));
    cluster.run(1);
    cluster.nodes[behind].is_down = true;
    assert_eq!(cluster.propose(leader, ADD), Ok(2));
    cluster.nodes[emptied] = cluster.open(emptied, Disks::in_memory(), Counter::default());
    (cluster.nodes[leader].is_down, cluster.nodes[behind].is_down) = (true, false);
    assert_eq!(cluster.read(behind), Err(ServiceError::Unavailable));

    cluster.nodes[leader].is_down = false;
    cluster.run(10);
    cluster.nodes[leader].is_down = true;
    assert_eq!(cluster.read(emptied), Ok(2));
}

#[test]
fn a_removed_member_is_told_even_if_it_was_down() {
    for was_down in [false, true] {
        let mut cluster = Cluster::<Counter>::new(|_| {});
        let [leader, removed, _] = cluster.roles();
        cluster.nodes[removed].is_down = was_down;
        cluster.change(leader, Change::Remove(id(removed))).unwrap();
        cluster.run(10);
        cluster.nodes[removed].is_down = false;
        cluster.run(10);
        assert!(cluster.events.iter().any(|it| matches!(it, (at, Event::Removed(_)) if *at == removed)));
        let began = cluster.now;
        assert_eq!(cluster.propose(removed, ADD), Err(ServiceError::NotHere));
        assert!(cluster.now - began < Duration::from_millis(100));
    }
}

#[test]
fn no_packet_exceeds_the_limit() {
    let mut cluster = Cluster::<Counter>::new(|settings| {
        (settings.host.packet_bytes, settings.host.compact_after_bytes) = (1_200, 10_000);
        settings.host.retain_bytes = 0;
    });
    let [_, follower, late] = cluster.roles();
    cluster.nodes[late].is_down = true;
    let propose = |service: &mut Service<_, _>, tag| service.propose(GROUP, Command::Add(vec![0; 600]), tag);
    let tags = Vec::from_iter((0..400).map(|_| cluster.begin(follower, propose)));
    assert!(tags.into_iter().all(|tag| cluster.wait(tag).is_ok()));
    assert!(matches!(cluster.propose(follower, Command::Add(vec![0; 1_200])), Err(ServiceError::Refused(_))));
    cluster.nodes[late].is_down = false;
    assert_eq!(cluster.read(late), Ok(400));
    assert!(cluster.largest_packet <= 1_200, "{}", cluster.largest_packet);
}

#[test]
fn a_command_of_a_term_is_not_forwarded_to_the_next_leader() {
    let mut cluster = Cluster::<Counter>::new(|_| {});
    let [leader, other, _] = cluster.roles();
    let term = cluster.nodes[leader].service.metrics(GROUP).unwrap().status.role.term;
    let propose = |service: &mut Service<_, _>, tag| service.propose_as_leader(GROUP, term, ADD, tag);
    assert_eq!(cluster.call(leader, propose), Ok(1));
    cluster.nodes[leader].is_down = true;
    cluster.run(10);
    cluster.nodes[leader].is_down = false;
    assert!(cluster.call(leader, propose).is_err());
    assert_eq!(cluster.call(leader, propose), Err(ServiceError::Unavailable));
    assert_eq!(cluster.read(other), Ok(1));
}

thread_local!(static COPIES: Cell<u64> = const { Cell::new(0) });

/// A plain machine all of whose state is durable at once.
#[derive(Clone, Default)]
struct Stored(u64, Index);

impl StateMachine for Stored {
    type Query = ();
    type Reply = u64;
    type Snapshot = Serialized<u64>;

    fn apply(&mut self, at: Position, _: &Bytes) -> u64 {
        *self = Self(self.0 + 1, at.index);
        self.0
    }

    fn apply_batch(&mut self, batch: &[(Position, Bytes)], replies: &mut Vec<u64>) -> Result<(), ApplyError> {
        assert!(!batch.is_empty());
        replies.extend(batch.iter().map(|(at, command)| self.apply(*at, command)));
        Ok(())
    }

    fn query(&self, (): &()) -> u64 {
        self.0
    }

    fn snapshot(&self) -> Serialized<u64> {
        COPIES.set(COPIES.get() + 1);
        Serialized(self.0)
    }

    fn restore(&mut self, _: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        panic!("no member is behind");
    }

    fn durable_index(&self) -> Option<Index> {
        Some(self.1)
    }
}

#[test]
fn a_stored_machine_restarts_with_its_sessions_and_is_never_copied() {
    let mut cluster = Cluster::<Stored>::new(|settings| settings.host.compact_after_bytes = 2_000);
    COPIES.set(0);
    let propose = |cluster: &mut Cluster<Stored>, at, n| {
        cluster.call(at, |service, tag| service.propose_once(GROUP, "ann", n, "x", tag))
    };
    assert!((1..=100).all(|n| propose(&mut cluster, 0, n) == Ok(n)));
    cluster.run(1);
    for at in 0..3 {
        let machine = cluster.nodes[at].service.machine(GROUP).unwrap().clone();
        cluster.restart(at, machine);
    }
    assert_eq!(propose(&mut cluster, 2, 100), Ok(100));
    assert_eq!((cluster.read(1), COPIES.get()), (Ok(100), 0));
}

const SECOND: GroupId = GroupId(2);

fn add_second(cluster: &mut Cluster<Counter>, at: usize) {
    let start = Start::Bootstrap((0..3).map(id).collect());
    cluster.call(at, |service, tag| service.add_group(SECOND, start, Counter::default(), tag)).unwrap();
}

/// Members 0 and 1 found a second group and write to it, while member 2 is down.
fn with_second_group() -> Cluster<Counter> {
    let mut cluster = Cluster::<Counter>::new(|_| {});
    cluster.nodes[2].is_down = true;
    (0..2).for_each(|at| add_second(&mut cluster, at));
    assert_eq!(cluster.call(0, |service, tag| service.propose(SECOND, ADD, tag)), Ok(1));
    cluster
}

#[test]
fn a_further_group_needs_only_a_majority_of_its_founders() {
    let mut cluster = with_second_group();
    cluster.nodes[0].is_down = true;
    cluster.restart(2, Counter::default());
    add_second(&mut cluster, 2);
    assert_eq!(cluster.call(2, |service, tag| service.read(SECOND, (), tag)), Ok(1));
}

#[test]
fn an_emptied_member_does_not_found_a_further_group_again() {
    for is_removed in [false, true] {
        let mut cluster = with_second_group();
        cluster.nodes[2].is_down = false;
        if is_removed {
            cluster.call(0, |service, tag| service.remove_group(SECOND, tag)).unwrap();
        }
        cluster.nodes[1] = cluster.open(1, Disks::in_memory(), Counter::default());
        cluster.run(10);
        cluster.nodes[0].is_down = true;
        (1..3).for_each(|at| add_second(&mut cluster, at));
        let read = cluster.call(2, |service, tag| service.read(SECOND, (), tag));
        assert_eq!(read, Err(ServiceError::Unavailable));
    }
}
