//! Loss of the log's tail: the newest segment, or its last batches.

use alloc::{collections::BTreeSet, vec, vec::Vec};

use super::{
    super::{
        Damage, DamageKind, Disk, GroupId, GroupWrite, MemDisk, SegmentNumber, WalWriter,
        codec::{BATCH_HEADER_BYTES, DATA_START},
        flushed::{FLUSHED_FILE, FLUSHED_FILE_BYTES, FLUSHED_OFFSETS},
        recovery::segment_name,
    },
    append,
    damage::{check_nothing_silent, offsets, without_notes},
    genesis,
    model::{Model, apply, check_equal},
    open, options, script, vote,
};

/// Two segments, the second one with writes of its own, as a killed process leaves them.
fn killed() -> (MemDisk, Model) {
    let mut model = Model::new();
    let (mut writer, _) = open(MemDisk::new());
    let write = |writer: &mut WalWriter<MemDisk>, model: &mut Model, writes: &[GroupWrite]| {
        writer.write(writes).expect("the write succeeds");
        writes.iter().for_each(|write| apply(model, write));
    };
    script().iter().for_each(|writes| write(&mut writer, &mut model, writes));
    let (mut writer, _) = open(writer.disk().clone());
    let more =
        [vec![append(1, 13..=14, 5)], vec![vote(2, 8, 3)], vec![append(1, 15..=15, 5), append(2, 7..=7, 2)]];
    more.iter().for_each(|writes| write(&mut writer, &mut model, writes));
    (writer.disk().clone(), model)
}

fn newest() -> alloc::string::String {
    segment_name(SegmentNumber(2))
}

/// Disks whose newest segment is truncated or zeroed from various offsets on.
fn ends_lost(disk: &MemDisk) -> impl Iterator<Item = (usize, MemDisk)> {
    let whole = disk.contents(&newest()).expect("it exists").to_vec();
    let starts: Vec<usize> = (0..whole.len()).step_by(200).collect();
    starts.into_iter().flat_map(move |start| {
        let (mut cut, mut zeroed) = (whole.clone(), whole.clone());
        cut.truncate(start);
        zeroed[start..].fill(0);
        [cut, zeroed].map(|bytes| {
            let mut disk = disk.clone();
            disk.put(&newest(), bytes);
            (start, disk)
        })
    })
}

#[test]
fn a_missing_newest_segment_is_noticed_and_stays_so() {
    let (mut disk, model) = killed();
    Disk::remove(&mut disk, &newest()).expect("in memory");
    let (writer, recovery) = open(disk);
    assert_eq!(check_nothing_silent(writer.disk(), &recovery, &model), [GroupId(1), GroupId(2)]);
    let missing = Damage { segment: SegmentNumber(2), offset: 0, kind: DamageKind::Segment };
    assert_eq!(recovery.damage, [missing]);
    assert!(writer.segments().1 > SegmentNumber(2), "no number is used twice");
    let mut disk = writer.disk().clone();
    for _ in 0..3 {
        let (writer, recovery) = open(disk);
        assert!(recovery.groups.values().all(|group| group.damage == Some(missing)), "{recovery:?}");
        disk = writer.disk().clone();
    }
}

#[test]
fn a_newest_segment_truncated_or_zeroed_anywhere_is_noticed() {
    let (disk, model) = killed();
    let mut found = 0;
    for (start, broken) in ends_lost(&disk) {
        let (writer, recovery) = open(broken);
        let damaged = check_nothing_silent(writer.disk(), &recovery, &model);
        found += usize::from(!damaged.is_empty());
        let batches_lost = start < usize::try_from(DATA_START).unwrap() + BATCH_HEADER_BYTES;
        assert!(!batches_lost || damaged.len() == 2, "from {start}: {damaged:?}");
    }
    assert!(found > 100, "{found} found");
}

#[test]
fn a_flipped_bit_in_a_log_that_was_not_closed_is_found_or_harmless() {
    let (disk, model) = killed();
    for offset in offsets(&disk, &newest()).into_iter().step_by(5) {
        let mut broken = disk.clone();
        broken.flip_bit(&newest(), offset, u32::try_from(offset % 8).unwrap());
        let (writer, recovery) = open(broken);
        check_nothing_silent(writer.disk(), &recovery, &model);
    }
}

/// A power failure may lose the notes of single batches, but not the one flushed at rotation.
#[test]
fn a_missing_newest_segment_is_noticed_after_a_power_failure() {
    let (disk, model) = killed();
    let mut disk = disk.crash(|_| 0);
    Disk::remove(&mut disk, &newest()).expect("in memory");
    let (writer, recovery) = open(disk);
    assert_eq!(check_nothing_silent(writer.disk(), &recovery, &model), [GroupId(1), GroupId(2)]);
}

#[test]
fn a_log_with_only_its_flush_note_left_is_not_new() {
    let (mut disk, _) = killed();
    for segment in [1, 2] {
        Disk::remove(&mut disk, &segment_name(SegmentNumber(segment))).expect("in memory");
    }
    let expected = BTreeSet::from([GroupId(1)]);
    for _ in 0..2 {
        let (writer, recovery) = WalWriter::open_with(disk, options(), &expected).expect("it opens");
        assert!(!recovery.created && recovery.boot.0 > 2, "{recovery:?}");
        assert!(recovery.groups[&GroupId(1)].damage.is_some());
        disk = writer.disk().clone();
    }
}

/// Otherwise a group that lost all its records would start afresh, and could vote twice.
#[test]
fn a_group_that_was_lost_with_the_end_stays_known() {
    let (mut writer, _) = open(MemDisk::new());
    writer.write(&[genesis(1)]).expect("the write succeeds");
    let (mut writer, _) = open(writer.disk().clone());
    writer.write(&[genesis(2)]).expect("the write succeeds");
    let mut disk = writer.disk().clone();
    Disk::remove(&mut disk, &newest()).expect("in memory");
    let expected = BTreeSet::from([GroupId(1), GroupId(2)]);
    let (mut writer, recovery) = WalWriter::open_with(disk, options(), &expected).expect("it opens");
    assert!(recovery.groups[&GroupId(2)].damage.is_some());
    // Write until the segments that show the loss are deleted.
    writer.write(&[GroupWrite { remove: true, ..genesis(1) }]).expect("a new replica");
    let mut next = 2;
    while writer.segments().0 < SegmentNumber(5) {
        let purge = Some(super::meta(next, 1));
        writer.write(&[GroupWrite { purge, ..append(1, next..=next, 1) }]).expect("the write succeeds");
        next += 1;
    }
    let (mut writer, recovery) = open(writer.disk().clone());
    assert_eq!(recovery.damage, []);
    assert!(recovery.groups[&GroupId(2)].damage.is_some());
    writer.write(&[GroupWrite { remove: true, ..genesis(2) }]).expect("a new replica");
    assert_eq!(open(writer.disk().clone()).1.groups[&GroupId(2)].damage, None);
}

/// Released versions neither write the notes nor read them.
#[test]
fn a_log_continued_by_an_older_version_is_undamaged() {
    let (disk, mut model) = killed();
    let old_notes = disk.contents(FLUSHED_FILE).expect("it exists").to_vec();
    let (mut writer, _) = open(without_notes(disk));
    for first in (16..400).step_by(4) {
        let write = append(1, first..=first + 3, 5);
        writer.write(core::slice::from_ref(&write)).expect("the write succeeds");
        apply(&mut model, &write);
        let mut disk = writer.disk().clone();
        disk.put(FLUSHED_FILE, old_notes.clone());
        let (again, recovery) = open(disk);
        check_equal(again.disk(), &recovery, &model);
    }
    assert!(writer.segments().1 > SegmentNumber(4));
}

#[test]
fn damaged_notes_are_harmless() {
    let (disk, model) = killed();
    let notes = disk.contents(FLUSHED_FILE).expect("it exists").to_vec();
    let mut broken: Vec<MemDisk> = Vec::new();
    for offset in FLUSHED_OFFSETS {
        let offset = usize::try_from(offset).unwrap();
        broken.extend((offset..offset + 64).map(|at| {
            let mut disk = disk.clone();
            disk.flip_bit(FLUSHED_FILE, at, u32::try_from(at % 8).unwrap());
            disk
        }));
        let mut lost = disk.clone();
        lost.lose_sector(FLUSHED_FILE, offset);
        broken.push(lost);
    }
    for length in [0, 30, 4096, 4100] {
        let mut cut = disk.clone();
        cut.put(FLUSHED_FILE, notes[..length].to_vec());
        broken.push(cut);
    }
    for disk in broken {
        let (writer, recovery) = open(disk);
        check_equal(writer.disk(), &recovery, &model);
        let notes = writer.disk().contents(FLUSHED_FILE).map(<[u8]>::len);
        assert_eq!(notes, usize::try_from(FLUSHED_FILE_BYTES).ok(), "they are written again");
    }
}
