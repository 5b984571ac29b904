//! Many groups on one host.

use std::time::Duration;

use kotoba_db_cluster::{
    host::*,
    raft::{GroupId, PeerId},
    storage::wal::MemDisk,
};

use super::cluster::{Journal, config, damage};

type Opened = (Host<Journal, u32>, Storage<MemDisk>);

fn open(disks: Disks<MemDisk>) -> Opened {
    let group = |id| {
        GroupConfig::new(GroupId(id), ReplicaId(1), Start::Bootstrap(vec![ReplicaId(1)]), Journal::default())
    };
    Host::open(config(), PeerId(1), (1..=3).map(group).collect(), disks, Duration::ZERO).unwrap()
}

/// Polls for two seconds; returns how many tasks ran, and the replies and failures as text.
fn run((host, storage): &mut Opened) -> (usize, Vec<String>) {
    let (mut tasks, mut said) = (0, Vec::new());
    for now in (0..200).map(|step| Duration::from_millis(10 * step)) {
        while let Some(action) = host.poll(now) {
            match action {
                Action::Task(task) => {
                    tasks += 1;
                    host.complete(storage.run(task));
                }
                Action::Reply { tag, result } => {
                    said.push(format!("{tag}: {:?}", result.map(|done| done.value)));
                }
                Action::Event(event) => {
                    if let Event::Failed(group, _) = *event {
                        said.push(format!("{group} failed"));
                    }
                }
                other => panic!("{other:?}"),
            }
        }
    }
    said.sort();
    (tasks, said)
}

#[test]
fn groups_share_a_flush_and_fail_alone() {
    let propose =
        |(host, _): &mut Opened| (1..=4).for_each(|id| host.propose(GroupId(id), vec![id as u8; 64], id));
    let mut opened = open(Disks::in_memory());
    run(&mut opened);
    propose(&mut opened);
    let (tasks, said) = run(&mut opened);
    assert_eq!(said, ["1: Ok(1)", "2: Ok(1)", "3: Ok(1)", "4: Err(Unavailable)"]);
    assert_eq!(tasks, 1);

    (1..=3).for_each(|id| opened.0.compact(GroupId(id)));
    run(&mut opened);
    let mut disks = opened.1.close().unwrap();
    damage(&mut disks.snapshots, &[2; 64]);
    let mut opened = open(disks);
    assert_eq!(run(&mut opened).1, ["g2 failed"]);
    propose(&mut opened);
    assert_eq!(run(&mut opened).1, ["1: Ok(2)", "2: Err(Unavailable)", "3: Ok(2)", "4: Err(Unavailable)"]);
}

#[test]
fn a_stored_replica_is_neither_discarded_under_its_id_nor_opened_as_a_witness() {
    let disks = open(Disks::in_memory()).1.close().unwrap();
    let mut discarded = GroupConfig::new(GroupId(1), ReplicaId(1), Start::Join, Journal::default());
    discarded.danger_discard = true;
    for group in [discarded, GroupConfig::witness(GroupId(1), ReplicaId(1), Start::Resume)] {
        let opened = Host::<_, ()>::open(config(), PeerId(1), vec![group], disks.clone(), Duration::ZERO);
        assert!(matches!(opened, Err(StartError::Config(_))));
    }
}

fn routed(group: u32, replica: u64) -> GroupConfig<Journal> {
    let replica = ReplicaId(replica);
    let mut config =
        GroupConfig::new(GroupId(group), replica, Start::Bootstrap(vec![replica]), Journal::default());
    config.routes = Some([(replica, PeerId(1))].into_iter().collect());
    config
}

#[test]
fn a_removed_replica_never_returns_and_its_successor_is_not_mistaken_for_it() {
    let (mut opened, group) = (open(Disks::in_memory()), GroupId(3));
    opened.0.remove_group(group, ReplicaId(1)).unwrap();
    assert!(opened.0.add_group(routed(3, 7)).is_err(), "the removal is under way");
    run(&mut opened);
    assert_eq!(opened.0.add_group(routed(3, 1)), Err(StartError::Replica(ReplicaError::Removed)));
    opened.0.add_group(routed(3, 7)).unwrap();
    run(&mut opened);

    let mut opened = open(opened.1.close().unwrap());
    assert!(opened.0.remove_group(group, ReplicaId(8)).is_err());
    opened.0.remove_group(group, ReplicaId(1)).unwrap();
    let mut successor = routed(3, 7);
    successor.start = Start::Resume;
    opened.0.add_group(successor).unwrap();
    assert_eq!(run(&mut opened).1, ["g3 failed"], "the one that `open` lists");
    opened.0.propose(group, "x", 1);
    assert_eq!(run(&mut opened).1, ["1: Ok(1)"]);
}

#[test]
fn a_damaged_command_of_one_group_does_not_keep_new_groups_out() {
    let mut opened = open(Disks::in_memory());
    run(&mut opened);
    opened.0.propose(GroupId(2), vec![7; 64], 1);
    run(&mut opened);
    let mut disks = opened.1.close().unwrap();
    damage(&mut disks.log, &[7; 64]);
    let (host, _): Opened =
        Host::open(config(), PeerId(1), vec![routed(4, 1)], disks.clone(), Duration::ZERO).unwrap();
    assert!(host.replica(GroupId(4)).is_some());

    let mut opened = open(disks);
    opened.0.add_group(routed(4, 1)).unwrap();
    assert_eq!(run(&mut opened).1, ["g2 failed"]);
    assert!(opened.0.replica(GroupId(4)).is_some());
}
