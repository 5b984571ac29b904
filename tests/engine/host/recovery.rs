//! A restart recovers, repairs or refuses; it never serves less than was acknowledged.

use kotoba_db_cluster::{
    host::*,
    raft::{PeerId, RecoverError},
    storage::wal::{Disk as _, MemDisk, ReadDisk as _},
};

use super::cluster::{Cluster, Journal, config, damage};

const MARKED: [u8; 64] = [4; 64];

/// A stopped single member with one command in its snapshot and one in its log.
fn compacted() -> (Cluster, Disks<MemDisk>) {
    let mut cluster = Cluster::of(1);
    cluster.write(MARKED.to_vec());
    cluster.compact();
    cluster.write("after");
    let disks = cluster.close(1);
    (cluster, disks)
}

fn is_behind(result: &Result<(), StartError>) -> bool {
    matches!(
        result,
        Err(StartError::Replica(ReplicaError::Inconsistent(RecoverError::StateBehindLog { .. })))
    )
}

#[test]
fn a_restart_after_compaction_has_every_command() {
    let (mut cluster, disks) = compacted();
    cluster.resume(1, disks).unwrap();
    assert_eq!(cluster.write("next"), 3);
}

#[test]
fn commands_are_applied_while_a_snapshot_is_written_and_are_not_in_it() {
    let mut cluster = Cluster::of(1);
    cluster.write("a");
    cluster.slow_snapshots.insert(1);
    cluster.compact();
    assert_eq!(cluster.write("b"), 2);
    assert!(!cluster.saw(1, |event| matches!(event, Event::Compacted(..))));
    cluster.slow_snapshots.clear();
    cluster.settle();
    let disks = cluster.close(1);
    cluster.resume(1, disks).unwrap();
    assert_eq!(cluster.process(1).member.machine().unwrap().commands, ["a"]);
    cluster.converge(2);
}

#[test]
fn a_lost_snapshot_is_refused() {
    let (mut cluster, disks) = compacted();
    let result = cluster.resume(1, Disks { snapshots: MemDisk::new(), ..disks });
    assert!(is_behind(&result), "{result:?}");
    assert!(result.unwrap_err().to_string().contains("join under a new id"));
}

#[test]
fn a_snapshot_with_any_flipped_bit_or_cut_is_refused_by_name() {
    let (mut cluster, disks) = compacted();
    let name = disks.snapshots.list().unwrap().remove(0);
    let contents = disks.snapshots.contents(&name).unwrap();
    for at in 0..contents.len() {
        let (mut flipped, mut cut) = (disks.clone(), disks.clone());
        flipped.snapshots.flip_bit(&name, at, 3);
        cut.snapshots.put(&name, contents[..at].to_vec());
        for disks in [flipped, cut] {
            assert!(cluster.resume(1, disks).unwrap_err().to_string().contains(&name));
        }
    }
}

#[test]
fn snapshots_of_any_length_round_trip() {
    for length in [0, 65_526, 65_527, 65_528, 131_063, 200_000] {
        let state = Journal { commands: vec![(0..length).map(|at: u32| at as u8).collect()], durable: None };
        let bytes = snapshot_to_vec(state.snapshot(), Position::ZERO).unwrap();
        let mut restored = Journal::default();
        restore_from_slice(&mut restored, Position::ZERO, &bytes).unwrap();
        assert_eq!(restored, state);
        restore_from_slice(&mut restored, Position::ZERO, &bytes[..bytes.len() - 1]).unwrap_err();
    }
}

#[test]
fn a_machine_with_its_own_storage_resumes_at_its_index_and_is_refused_behind_the_log() {
    let empty = Journal { durable: Some(Index::ZERO), ..Journal::default() };
    let mut cluster = Cluster::with(1, config(), &empty);
    let mut copies = vec![empty];
    for count in 1..=3 {
        cluster.write("a");
        copies.push(cluster.process(1).member.machine().unwrap().clone());
        if count == 2 {
            cluster.compact();
        }
    }
    let disks = cluster.close(1);
    assert!(disks.snapshots.list().unwrap().is_empty());
    for (count, copy) in copies.iter().enumerate() {
        let result = cluster.open(1, Start::Resume, copy.clone(), disks.clone());
        assert_eq!(is_behind(&result), count < 2);
        if count >= 2 {
            assert_eq!(cluster.write("b"), 4);
        }
    }
    let result = cluster.open(1, Start::Bootstrap(vec![ReplicaId(1)]), copies[3].clone(), Disks::in_memory());
    assert_eq!(result, Err(StartError::Replica(ReplicaError::LogMissing)));
}

#[test]
fn a_lost_log_is_not_bootstrapped_again() {
    let (mut cluster, disks) = compacted();
    let missing = Err(StartError::Replica(ReplicaError::LogMissing));
    let disks = Disks { log: MemDisk::new(), ..disks };
    assert_eq!(cluster.open(1, Start::Bootstrap(vec![ReplicaId(1)]), Journal::default(), disks), missing);
    assert_eq!(cluster.resume(1, Disks::in_memory()), missing);
}

#[test]
fn a_log_without_its_segments_is_refused() {
    let mut cluster = Cluster::of(1);
    (0..10).for_each(|_| _ = cluster.write(vec![1; 30_000]));
    let disks = cluster.close(1);
    let segments: Vec<_> =
        disks.log.list().unwrap().into_iter().filter(|name| name.ends_with(".wal")).collect();
    for lost in [&segments[3..4], &segments[4..], &segments[..]] {
        let mut disks = disks.clone();
        lost.iter().for_each(|name| disks.log.remove(name).unwrap());
        cluster.open(1, Start::Bootstrap(vec![ReplicaId(1)]), Journal::default(), disks).unwrap_err();
    }
}

#[test]
fn the_data_of_another_member_or_cluster_is_refused() {
    let (mut cluster, disks) = compacted();
    assert_eq!(cluster.resume(2, disks.clone()), Err(StartError::OtherMember(PeerId(1))));
    cluster.config.cluster = ClusterId::named("other");
    assert_eq!(cluster.resume(1, disks), Err(StartError::OtherCluster));
}

#[test]
fn invalid_settings_are_refused() {
    let mut cluster = Cluster::of(0);
    let result =
        cluster.open(1, Start::Bootstrap(vec![ReplicaId(2)]), Journal::default(), Disks::in_memory());
    assert!(matches!(result, Err(StartError::Config(_))));
    cluster.config.timing.election = cluster.config.timing.heartbeat;
    assert!(matches!(cluster.resume(1, Disks::in_memory()), Err(StartError::Config(_))));
}

#[test]
fn members_that_each_lost_another_entry_repair_each_other() {
    let mut cluster = Cluster::of(3);
    (1..=3).for_each(|id| _ = cluster.write(vec![id + 10; 64]));
    for id in 1..=3_u8 {
        let mut disks = cluster.close(id.into());
        damage(&mut disks.log, &[id + 10; 64]);
        cluster.resume(id.into(), disks).unwrap();
    }
    cluster.converge(3);
    assert!((1..=3).all(|id| cluster.saw(id, |event| matches!(event, Event::Repairing(_, 1)))));
}

#[test]
fn a_single_member_with_a_damaged_entry_is_refused() {
    let mut cluster = Cluster::of(1);
    cluster.write(MARKED.to_vec());
    let mut disks = cluster.close(1);
    damage(&mut disks.log, &MARKED);
    assert!(matches!(cluster.resume(1, disks), Err(StartError::Replica(ReplicaError::LastCopyDamaged(_)))));
}

#[test]
fn a_leader_with_a_damaged_snapshot_writes_a_new_one() {
    let (mut cluster, disks) = compacted();
    cluster.resume(1, disks).unwrap();
    cluster.leader();
    damage(&mut cluster.process(1).storage.snapshots.disk, &MARKED);
    cluster.open(2, Start::Join, Journal::default(), Disks::in_memory()).unwrap();
    assert_eq!(cluster.ask(1, |member, tag| member.add_voter(ReplicaId(2), tag)), Ok(0));
    let disks = cluster.close(1);
    cluster.resume(1, disks).unwrap();
    cluster.converge(2);
}

#[test]
fn a_leader_that_cannot_read_an_old_entry_sends_a_snapshot() {
    let mut config = config();
    (config.cache_bytes, config.retain_bytes) = (0, u64::MAX);
    let mut cluster = Cluster::with(3, config, &Journal::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.isolated.insert(follower);
    cluster.write(MARKED.to_vec());
    damage(cluster.process(leader).storage.log.writer.disk_mut(), &MARKED);
    cluster.isolated.clear();
    cluster.converge(1);
    assert!(cluster.saw(follower, |event| matches!(event, Event::SnapshotInstalled(..))));
}

#[test]
fn a_log_longer_than_the_apply_queue_is_replayed_and_sent() {
    let mut config = config();
    config.segment_bytes = 4 << 20;
    let mut cluster = Cluster::with(3, config, &Journal::default());
    cluster.isolated.insert(3);
    (0..24).for_each(|number| _ = cluster.write(vec![number; 500_000]));
    for id in [1, 2] {
        let disks = cluster.close(id);
        cluster.resume(id, disks).unwrap();
    }
    cluster.isolated.clear();
    cluster.converge(24);
    assert!(!cluster.saw(3, |event| matches!(event, Event::SnapshotInstalled(..))));
}
