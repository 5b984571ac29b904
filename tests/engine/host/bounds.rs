//! Large states catch up, and no work or file grows without a bound.

use std::time::Duration;

use kotoba_db_cluster::{host::*, storage::wal::ReadDisk as _};

use super::cluster::{Cluster, Journal, config};

fn installs(cluster: &Cluster) -> usize {
    cluster.events.iter().filter(|(_, event)| matches!(event, Event::SnapshotInstalled(..))).count()
}

/// Three members with their own storage, and a fourth that is stuck in restoring their snapshot.
fn restoring() -> Cluster {
    let empty = Journal { durable: Some(Index::ZERO), ..Journal::default() };
    let mut cluster = Cluster::with(3, config(), &empty);
    cluster.write(vec![1; 100_000]);
    cluster.converge(1);
    cluster.open(4, Start::Join, empty, Disks::in_memory()).unwrap();
    cluster.slow_restores.insert(4);
    let leader = cluster.leader();
    cluster.begin(leader, |member, tag| member.add_voter(ReplicaId(4), tag));
    cluster.run_until(|cluster| cluster.processes[&4].member.machine().is_none());
    cluster
}

#[test]
fn a_slow_restore_beside_a_writer_is_not_repeated() {
    let mut cluster = restoring();
    for _ in 0..10 {
        cluster.write("a");
        let later = cluster.now + Duration::from_secs(1);
        cluster.run_until(|cluster| cluster.now >= later);
    }
    cluster.slow_restores.clear();
    cluster.converge(11);
    assert_eq!(installs(&cluster), 1);
}

#[test]
fn the_log_behind_a_snapshot_is_kept_until_its_receiver_has_caught_up() {
    let mut cluster = restoring();
    let leader = cluster.leader();
    // More entries than a member may lack and count as caught up.
    (0..2000).for_each(|_| _ = cluster.begin(leader, |member, tag| member.propose("a", tag)));
    cluster.settle();
    cluster.process(4).storage.log.writer.disk_mut().refuse_writes(true);
    cluster.slow_restores.clear();
    cluster.settle();
    cluster.compact();
    let start = |cluster: &Cluster| cluster.processes[&leader].member.replica().unwrap().status().start.index;
    assert!(start(&cluster) < Index(10));
    cluster.process(4).storage.log.writer.disk_mut().refuse_writes(false);
    cluster.converge(2001);
    cluster.compact();
    assert!(start(&cluster) > Index(2000));
}

#[test]
fn a_quiet_log_does_not_pin_ever_more_files() {
    let mut config = config();
    config.compact_after_bytes = 100_000;
    let mut cluster = Cluster::with(1, config, &Journal::default());
    // Too much to be moved to a new file, too little to be compacted.
    cluster.write(vec![1; 50_000]);
    for _ in 0..30 {
        let disks = cluster.close(1);
        assert!(disks.log.list().unwrap().len() < 15);
        cluster.resume(1, disks).unwrap();
        cluster.converge(1);
    }
}

#[test]
fn an_endless_chain_of_requests_starves_neither_the_flush_nor_the_caller() {
    let mut cluster = Cluster::of(1);
    cluster.leader();
    let now = cluster.now;
    let member = &mut cluster.process(1).member;
    member.propose("a", 0);
    member.read((), 1);
    let mut flushes = 0;
    while let Some(action) = member.poll(now).unwrap() {
        match action {
            Action::Reply { tag: tag @ ..100_000, .. } => member.read((), tag + 1),
            Action::Task(_) => flushes += 1,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!((flushes, member.timeout(now)), (1, Duration::ZERO));
}
