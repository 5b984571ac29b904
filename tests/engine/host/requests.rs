//! Every request ends, with the right outcome.

use std::time::Duration;

use kotoba_db_cluster::{host::*, raft::PeerId, storage::wal::ReadDisk as _};

use super::cluster::{Cluster, Journal, config};

#[test]
fn a_follower_names_the_leader_and_serves_current_reads() {
    for size in [2, 3, 5] {
        let mut cluster = Cluster::of(size);
        assert_eq!(
            cluster.ask(1, |member, tag| member.propose("early", tag)),
            Err(RequestError::NotLeader(None))
        );
        assert_eq!(cluster.write("a"), 1);
        let (leader, follower) = (cluster.leader(), cluster.follower());
        assert_eq!(cluster.ask(follower, |member, tag| member.read((), tag)), Ok(1));
        let refusal = Err(RequestError::NotLeader(Some(ReplicaId(leader))));
        assert_eq!(cluster.ask(follower, |member, tag| member.propose("b", tag)), refusal);
        assert_eq!(cluster.ask(follower, |member, tag| member.add_voter(ReplicaId(9), tag)), refusal);
    }
}

#[test]
fn a_read_at_a_follower_waits_for_no_heartbeat() {
    let mut cluster = Cluster::of(3);
    let follower = cluster.follower();
    let before = cluster.now;
    cluster.write("a");
    assert_eq!(cluster.ask(follower, |member, tag| member.read((), tag)), Ok(1));
    assert_eq!(cluster.now, before);
}

#[test]
fn proposals_between_two_polls_share_a_flush_and_keep_their_order() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    cluster.log_tasks = 0;
    let tags: Vec<_> =
        (0..10_000).map(|_| cluster.begin(leader, |member, tag| member.propose("", tag))).collect();
    for (count, tag) in (1..).zip(tags) {
        assert_eq!(cluster.outcome(tag), Ok(count));
    }
    assert_eq!(cluster.log_tasks, 3);
}

#[test]
fn an_oversized_command_is_refused_alone() {
    let mut config = config();
    config.limits.uncommitted_bytes = 1000;
    let mut cluster = Cluster::with(1, config, &Journal::default());
    cluster.leader();
    let tags = [400, 1001, 400, 700]
        .map(|bytes| cluster.begin(1, |member, tag| member.propose(vec![0; bytes], tag)));
    let outcomes = tags.map(|tag| cluster.outcome(tag));
    assert_eq!(outcomes, [Ok(1), Err(RequestError::TooLarge), Ok(2), Err(RequestError::Busy)]);
}

/// An isolated leader with five pending proposals, and a successor that has committed one command.
fn deposed() -> (Cluster, u64, Vec<u64>) {
    let mut cluster = Cluster::of(3);
    let old = cluster.leader();
    cluster.isolated.insert(old);
    let tags = (0..5).map(|_| cluster.begin(old, |member, tag| member.propose("lost", tag))).collect();
    cluster.write("kept");
    cluster.converge(1);
    (cluster, old, tags)
}

#[test]
fn replaced_proposals_are_refused_without_a_further_write() {
    let (mut cluster, _, tags) = deposed();
    let (leader, healed) = (cluster.leader(), cluster.now);
    cluster.isolated.clear();
    for tag in tags {
        assert_eq!(cluster.outcome(tag), Err(RequestError::NotLeader(Some(ReplicaId(leader)))));
    }
    assert!(cluster.now - healed < Duration::from_secs(2));
}

#[test]
fn proposals_that_a_snapshot_overtakes_have_unknown_outcomes() {
    let (mut cluster, old, tags) = deposed();
    cluster.compact();
    let healed = cluster.now;
    cluster.isolated.clear();
    assert_eq!(cluster.outcome(tags[0]), Err(RequestError::Unknown));
    assert!(matches!(cluster.outcome(tags[4]), Err(RequestError::NotLeader(Some(_)))));
    assert!(cluster.saw(old, |event| matches!(event, Event::SnapshotInstalled(..))));
    assert!(cluster.now - healed < Duration::from_secs(2));
}

#[test]
fn proposals_of_an_isolated_leader_time_out() {
    let (mut cluster, _, tags) = deposed();
    assert_eq!(cluster.outcome(tags[0]), Err(RequestError::Unknown));
    assert!((10..13).contains(&cluster.now.as_secs()));
}

#[test]
fn a_read_that_waits_for_a_snapshot_is_answered() {
    let mut cluster = Cluster::of(3);
    let follower = cluster.follower();
    cluster.isolated.insert(follower);
    (0..10).for_each(|_| _ = cluster.write("a"));
    cluster.compact();
    cluster.isolated.clear();
    assert_eq!(cluster.ask(follower, |member, tag| member.read((), tag)), Ok(10));
    assert!(cluster.saw(follower, |event| matches!(event, Event::SnapshotInstalled(..))));
}

#[test]
fn a_failed_flush_ends_the_requests_and_then_the_member() {
    let mut cluster = Cluster::of(1);
    cluster.write("a");
    cluster.process(1).storage.log.writer.disk_mut().fail_sync_after(0);
    let before = cluster.now;
    assert_eq!(cluster.ask(1, |member, tag| member.propose("b", tag)), Err(RequestError::Unknown));
    assert_eq!(cluster.ask(1, |member, tag| member.read((), tag)), Err(RequestError::Unavailable));
    assert!(matches!(cluster.process(1).failure, Some(ReplicaError::Write(_))));
    assert_eq!(cluster.now, before);
}

#[test]
fn a_full_disk_is_retried() {
    let mut cluster = Cluster::of(1);
    cluster.write("a");
    cluster.process(1).storage.log.writer.disk_mut().refuse_writes(true);
    let tag = cluster.begin(1, |member, tag| member.propose("b", tag));
    cluster.run_until(|cluster| cluster.saw(1, |event| *event == Event::DiskFull(true)));
    cluster.process(1).storage.log.writer.disk_mut().refuse_writes(false);
    assert_eq!(cluster.outcome(tag), Ok(2));
}

#[test]
fn a_flush_that_fails_after_a_full_disk_ends_the_member() {
    let mut cluster = Cluster::of(1);
    cluster.write("a");
    // No replica waits for the write of a compaction, and none campaigns on a full disk.
    cluster.process(1).storage.log.writer.disk_mut().refuse_writes(true);
    cluster.compact();
    cluster.run_until(|cluster| cluster.saw(1, |event| *event == Event::DiskFull(true)));
    let disk = cluster.process(1).storage.log.writer.disk_mut();
    disk.refuse_writes(false);
    disk.fail_sync_after(0);
    let later = cluster.now + Duration::from_secs(60);
    cluster.run_until(|cluster| cluster.now > later || cluster.processes[&1].failure.is_some());
    assert!(matches!(cluster.process(1).failure, Some(ReplicaError::Write(_))));
}

#[test]
fn shutting_down_ends_every_kind_of_request() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    cluster.isolated.insert(leader);
    let write = cluster.begin(leader, |member, tag| member.propose("a", tag));
    let read = cluster.begin(leader, |member, tag| member.read((), tag));
    let join = cluster.begin(leader, |member, tag| member.add_voter(ReplicaId(4), tag));
    cluster.settle();
    cluster.process(leader).member.shut_down();
    let late = cluster.begin(leader, |member, tag| member.propose("b", tag));
    cluster.settle();
    let (unknown, unavailable) = (Err(RequestError::Unknown), Err(RequestError::Unavailable));
    assert_eq!(
        [write, read, join, late].map(|tag| cluster.outcomes[&tag]),
        [unknown, unavailable, unknown, unavailable]
    );
}

#[test]
fn a_group_grows_from_one_member_to_five_and_drops_the_first() {
    let mut cluster = Cluster::of(1);
    cluster.write(vec![7; 2 << 20]);
    let join = |id| {
        cluster.open(id, Start::Join, Journal::default(), Disks::in_memory()).unwrap();
        cluster.begin(1, |member, tag| member.add_voter(ReplicaId(id), tag))
    };
    for tag in [2, 3, 4, 5].map(join) {
        assert_eq!(cluster.outcome(tag), Ok(0));
    }
    assert_eq!(cluster.ask(1, |member, tag| member.add_voter(ReplicaId(2), tag)), Ok(0));
    assert_eq!(
        cluster.ask(1, |member, tag| member.reconfigure(ConfigurationChange::Remove(ReplicaId(1)), tag)),
        Ok(0)
    );
    cluster.close(1);
    assert_eq!(cluster.write("b"), 2);
    cluster.converge(2);
}

#[test]
fn adding_a_member_that_never_answers_times_out_and_leaves_a_learner() {
    let mut cluster = Cluster::of(1);
    cluster.leader();
    assert_eq!(cluster.ask(1, |member, tag| member.add_voter(ReplicaId(2), tag)), Err(RequestError::Unknown));
    assert_eq!(cluster.process(1).member.replica().unwrap().configuration().learners, [ReplicaId(2)]);
    assert_eq!(cluster.write("a"), 1);
}

#[test]
fn the_log_is_compacted_by_itself_and_old_snapshots_are_deleted() {
    let mut config = config();
    config.compact_after_bytes = 1000;
    let mut cluster = Cluster::with(1, config, &Journal::default());
    (0..1000).for_each(|_| _ = cluster.write(vec![1; 100]));
    let compactions =
        cluster.events.iter().filter(|(_, event)| matches!(event, Event::Compacted(..))).count();
    assert!((5..20).contains(&compactions), "a growing state is written ever more seldom: {compactions}");
    assert_eq!(cluster.close(1).snapshots.list().unwrap().len(), 1);
}

#[test]
fn misdirected_and_damaged_packets_are_refused() {
    let mut cluster = Cluster::of(2);
    cluster.write("a");
    let (to, packet) = cluster.last_packet.clone().unwrap();
    assert_eq!(
        cluster.process(3 - to).member.receive(packet.clone()),
        Err(PacketError::OtherRecipient(PeerId(to)))
    );
    let mut config = config();
    config.cluster = ClusterId::named("other");
    let mut other = Cluster::with(2, config, &Journal::default());
    assert_eq!(
        other.process(to).member.receive(packet.clone()),
        Err(PacketError::OtherCluster(PeerId(3 - to)))
    );
    for at in 0..packet.len() {
        let mut flipped = packet.clone();
        flipped[at] ^= 1;
        for bad in [flipped, packet[..at].to_vec()] {
            assert!(matches!(cluster.process(to).member.receive(bad), Err(PacketError::Malformed(_))));
        }
    }
    assert_eq!(cluster.write("b"), 2);
}

#[test]
fn a_transfer_waits_for_earlier_proposals_and_has_an_outcome() {
    let mut cluster = Cluster::of(3);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let to = |id| move |member: &mut Member<_, _>, tag| member.transfer_leadership(Some(ReplicaId(id)), tag);
    assert_eq!(cluster.ask(leader, to(9)), Err(RequestError::NoSuccessor));
    let write = cluster.begin(leader, |member, tag| member.propose("a", tag));
    let tags = [write, cluster.begin(leader, to(follower)), cluster.begin(leader, to(follower))];
    assert_eq!(tags.map(|tag| cluster.outcome(tag)), [Ok(1), Ok(0), Err(RequestError::Busy)]);
    assert_eq!(cluster.leader(), follower);
    cluster.isolated.insert(leader);
    assert_eq!(cluster.ask(follower, to(leader)), Err(RequestError::Unknown));
}

#[test]
fn a_machine_whose_storage_fails_stops_its_replica() {
    let mut cluster = Cluster::of(1);
    cluster.leader();
    assert_eq!(cluster.ask(1, |member, tag| member.propose("fail", tag)), Err(RequestError::Unknown));
    assert_eq!(cluster.process(1).failure, Some(ReplicaError::Apply("no space".into())));
}

#[test]
fn altered_packets_with_valid_checksums_cause_no_panic_and_every_request_ends() {
    let mut config = config();
    (config.compact_after_bytes, config.limits.snapshot_chunk_bytes) = (100, 16);
    config.request_timeout = Duration::from_secs(1);
    let mut installs = 0;
    for seed in 0..200 {
        let mut cluster = Cluster::with(3, config.clone(), &Journal::default());
        cluster.leader();
        cluster.forger = Some(seed);
        for round in 0..12 {
            cluster.isolated = [round / 3].into();
            for id in 1..=3 {
                _ = cluster.ask(id, |member, tag| member.propose("command", tag));
                _ = cluster.ask(id, |member, tag| member.read((), tag));
            }
        }
        installs +=
            cluster.events.iter().filter(|(_, event)| matches!(event, Event::SnapshotInstalled(..))).count();
    }
    assert!(installs > 20, "{installs}");
}
