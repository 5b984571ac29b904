//! Stored commit points under crashes and damage, and against logs that have changed since.

use super::*;
use crate::wal::{
    Damage, DamageKind, SegmentNumber,
    commits::{CommitFiles, CommitPoint, CommitPoints, FILES},
};

const REPLICA: ReplicaId = ReplicaId(1);

fn point(index: u64, term: u64) -> CommitPoint {
    CommitPoint { replica: REPLICA, position: position(index, term) }
}

fn points(groups: u32, index: u64) -> CommitPoints {
    (0..groups).map(|group| (GroupId(group), point(index, 2))).collect()
}

fn stored(versions: &[CommitPoints]) -> (CommitFiles, MemDisk) {
    let mut disk = MemDisk::new();
    let (mut files, _) = CommitFiles::open(&disk, LOG);
    versions.iter().for_each(|points| files.store(&mut disk, points).unwrap());
    (files, disk)
}

fn read(disk: &MemDisk) -> CommitPoints {
    CommitFiles::open(disk, LOG).1
}

#[test]
fn the_format_is_fixed_and_bound_to_its_log() {
    let (_, disk) = stored(&[points(1, 300)]);
    assert_eq!(
        &disk.contents(FILES[1]).unwrap()[..19],
        b"KDBc\x61\x23\x47\x39\x07\x00\x00\x00\x01\x01\x00\x01\xac\x02\x02"
    );
    assert_eq!(read(&disk), points(1, 300));
    assert!(CommitFiles::open(&disk, LogId([7; 16])).1.is_empty());
}

#[test]
fn a_power_failure_leaves_the_old_points_or_the_new_ones() {
    // Files are created, overwritten, grown, and overwritten with less.
    let versions = [points(200, 1), points(200, 2), points(200, 3), points(2000, 4), points(1, 5)];
    for (done, new) in versions.iter().enumerate() {
        let old = versions[..done].last().cloned().unwrap_or_default();
        for (operation, pattern) in
            (0..6).flat_map(|operation| (0..16).map(move |pattern| (operation, pattern)))
        {
            let (_, mut disk) = stored(&versions[..done]);
            let (mut files, _) = CommitFiles::open(&disk, LOG);
            disk.cut_power_at(operation);
            let result = files.store(&mut disk, new);
            let mut bits = (0..4).cycle().map(|bit| (pattern >> bit) & 1);
            let found = read(&disk.crash(|choices| bits.next().unwrap() * (choices - 1)));
            assert!(found == *new || result.is_err() && found == old, "{done}, {operation}, {pattern}");
        }
    }
}

#[test]
fn a_damaged_file_falls_back_to_the_other_one() {
    for bit in 0..19 * 8 {
        let (_, mut disk) = stored(&[points(1, 300), points(1, 301)]);
        disk.flip_bit(FILES[0], bit as usize / 8, bit);
        assert_eq!(read(&disk), points(1, 300), "bit {bit}");
        disk.lose_sector(FILES[1], 0);
        assert!(read(&disk).is_empty());
    }
}

#[test]
fn a_retry_after_a_failed_flush_spares_the_valid_file() {
    let (mut files, mut disk) = stored(&[points(1, 1), points(1, 2)]);
    let valid = disk.contents(FILES[0]).unwrap().to_vec();
    disk.fail_sync_after(0);
    files.store(&mut disk, &points(1, 3)).unwrap_err();
    files.store(&mut disk, &points(1, 4)).unwrap();
    assert_eq!(disk.contents(FILES[0]).unwrap(), valid);
    assert_eq!(read(&disk.crash(|_| 0)), points(1, 4));
}

#[test]
fn a_point_counts_only_as_far_as_the_log_matches_it() {
    let (mut writer, _) = open(MemDisk::new());
    let replaced =
        GroupWrite { truncate_from: Some(Index(7)), purge: Some(meta(3, 1)), ..append(1, 7..=9, 3) };
    for write in [genesis(1), append(1, 2..=8, 1), vote(1, 3, 1), replaced] {
        writer.write(&[write]).unwrap();
    }
    let mut log = open(writer.close().unwrap()).1.groups.remove(&GroupId(1)).unwrap();
    for (case, point, expected) in [
        ("before an uncommitted tail", point(5, 1), Some(position(5, 1))),
        ("at the end", point(9, 3), Some(position(9, 3))),
        ("purged", point(2, 1), None),
        ("the log ends earlier in that term", point(12, 3), Some(position(9, 3))),
        ("a later leader may have replaced the tail", point(12, 4), None),
        ("a later leader has replaced the tail", point(8, 4), None),
        ("a later leader has restored the truncated entries", point(8, 1), None),
        ("of a removed replica", CommitPoint { replica: ReplicaId(9), ..point(5, 1) }, None),
    ] {
        assert_eq!(point.within(REPLICA, &log), expected, "{case}");
    }
    let payload = DamageKind::Entries { first: Index(6), last: Index(6) };
    for (kind, counts) in [(payload, true), (DamageKind::Records, false), (DamageKind::Segment, false)] {
        log.damage = Some(Damage { segment: SegmentNumber(1), offset: 0, kind });
        assert_eq!(point(9, 3).within(REPLICA, &log).is_some(), counts, "{kind:?}");
    }
}

#[test]
fn a_restored_commit_index_ends_before_the_first_lost_entry() {
    use kotoba_consensus::raft::{BootEpoch, Now, Replica, Restored, Settings};
    for (stored, lost, witness, expected) in [
        (7, None, false, 7),
        (2, None, false, 3),
        (7, Some(6), false, 5),
        (7, Some(8), false, 7),
        (7, Some(2), false, 7),
        (7, None, true, 1),
    ] {
        let founder = Restored::founder((1..=3).map(ReplicaId)).unwrap();
        let restored = Restored { runs: vec![(position(9, 1), 80)], applied: Index(3), ..founder };
        let settings = Settings { witness, ..Settings::new(REPLICA, BootEpoch(1), 1) };
        let mut replica =
            Replica::recover_lacking(settings, restored, lost.map(Index), Now::default()).unwrap();
        replica.restore_commit(Index(stored));
        assert_eq!(replica.commit(), Index(expected), "{stored}, {lost:?}, {witness}");
    }
}
