//! Corruption anywhere in the log is detected and reported, never silently dropped. `end` covers a lost tail.

use alloc::vec::Vec;

use kotoba_consensus::raft::{HardState, Index, Promise};

use super::{
    super::{
        BootEpoch, Damage, DamageKind, Disk, GatherError, GroupId, GroupWrite, LogIndex, LogReader, MemDisk,
        OpenError, ReadError, Recovery, SegmentNumber, WalOptions, WalWriter, WriteError,
        codec::{
            BATCH_HEADER_BYTES, DATA_START, HEADER_OFFSETS, MARK_OFFSETS, RECORD_HEADER_BYTES, SegmentHeader,
        },
        flushed::FLUSHED_FILE,
        recovery::segment_name,
    },
    append, genesis, hard_state, meta,
    model::{Model, apply, check_equal, read_group},
    open, options, script, vote,
};

/// Runs the script and closes the log, so that the last batch has a mark too.
fn closed() -> (MemDisk, Model) {
    let mut model = Model::new();
    let (mut writer, _) = open(MemDisk::new());
    for writes in script() {
        writer.write(&writes).expect("the write succeeds");
        writes.iter().for_each(|write| apply(&mut model, write));
    }
    (writer.close().expect("the write succeeds"), model)
}

/// Asserts that every group is as the model says or known to be damaged; returns the damaged ones.
pub(super) fn check_nothing_silent(disk: &MemDisk, recovery: &Recovery, model: &Model) -> Vec<GroupId> {
    let mut damaged = Vec::new();
    for (id, group) in &recovery.groups {
        if group.damage.is_some() {
            assert!(!recovery.damage.is_empty(), "a damaged group has a cause");
            damaged.push(*id);
        } else {
            assert_eq!(Some(&read_group(disk, recovery, *id)), model.get(id), "group {id}");
        }
    }
    assert!(model.keys().all(|id| recovery.groups.contains_key(id)), "no group is forgotten");
    damaged
}

/// The offsets near nonzero bytes, and a sample of the others.
pub(super) fn offsets(disk: &MemDisk, name: &str) -> Vec<usize> {
    let bytes = disk.contents(name).expect("it exists");
    let near_something =
        |offset: usize| bytes[offset.saturating_sub(8)..bytes.len().min(offset + 8)].iter().any(|&b| b != 0);
    (0..bytes.len()).filter(|&offset| near_something(offset) || offset % 61 == 0).collect()
}

#[test]
fn a_flipped_bit_anywhere_is_found_or_harmless() {
    let (disk, model) = closed();
    let name = segment_name(SegmentNumber(1));
    let (mut whole, mut partial) = (0, 0);
    for offset in offsets(&disk, &name) {
        let mut broken = disk.clone();
        broken.flip_bit(&name, offset, u32::try_from(offset % 8).unwrap());
        let (writer, recovery) = open(broken);
        let damaged = check_nothing_silent(writer.disk(), &recovery, &model);
        if damaged.is_empty() {
            whole += 1;
        } else {
            partial += 1;
        }
        let outside_batches = offset < usize::try_from(DATA_START).unwrap();
        assert!(!outside_batches || damaged.is_empty(), "headers and marks have copies: {offset}");
    }
    assert!(whole > 500 && partial > 500, "{whole} harmless, {partial} found");
}

#[test]
fn a_flipped_bit_in_a_sealed_segment_is_found_or_harmless() {
    let (disk, mut model) = closed();
    let (mut writer, _) = open(disk);
    let more = [append(1, 13..=14, 5), vote(2, 8, 3)];
    writer.write(&more).expect("the write succeeds");
    more.iter().for_each(|write| apply(&mut model, write));
    let disk = writer.disk().clone();
    let name = segment_name(SegmentNumber(1));
    for offset in offsets(&disk, &name).into_iter().step_by(3) {
        let mut broken = disk.clone();
        broken.flip_bit(&name, offset, u32::try_from(offset % 8).unwrap());
        let (writer, recovery) = open(broken);
        for id in check_nothing_silent(writer.disk(), &recovery, &model) {
            // The next segment's checkpoint knows all groups and their hard states.
            assert_eq!(recovery.groups[&id].hard_state, model[&id].hard_state);
        }
    }
}

#[test]
fn a_damaged_batch_header_after_a_damaged_entry_loses_only_the_entry() {
    let (mut writer, _) = open(closed().0);
    let receipt = writer.write(&[append(1, 13..=13, 5)]).expect("the write succeeds");
    let (_, entry, place) = *receipt.places.last().expect("an entry was written");
    let (segment, header) = writer.tail();
    writer.write(&[vote(2, 8, 3)]).expect("the write succeeds");
    let mut disk = writer.close().expect("the write succeeds");
    let name = segment_name(segment);
    disk.flip_bit(&name, usize::try_from(place.offset).unwrap() + RECORD_HEADER_BYTES, 0);
    disk.flip_bit(&name, usize::try_from(header).unwrap() + 16, 0);
    let (mut writer, recovery) = open(disk);
    assert_eq!(writer.begin_repair(GroupId(1)), Some([entry.index].into()));
    assert_eq!(recovery.groups.values().filter(|group| group.damage.is_some()).count(), 1);
    assert_eq!(Some(recovery.groups[&GroupId(2)].hard_state), vote(2, 8, 3).hard_state);
}

#[test]
fn a_lost_sector_anywhere_is_found_or_harmless() {
    let (disk, model) = closed();
    let name = segment_name(SegmentNumber(1));
    let length = disk.contents(&name).expect("it exists").len();
    for offset in (0..length).step_by(512) {
        let mut broken = disk.clone();
        broken.lose_sector(&name, offset);
        let (writer, recovery) = open(broken);
        check_nothing_silent(writer.disk(), &recovery, &model);
    }
}

#[test]
fn a_misdirected_write_is_found_or_harmless() {
    let (disk, mut model) = closed();
    let (mut writer, _) = open(disk);
    let more = [append(1, 13..=14, 5), vote(2, 8, 3)];
    writer.write(&more).expect("the write succeeds");
    more.iter().for_each(|write| apply(&mut model, write));
    let disk = writer.disk().clone();
    let name = segment_name(SegmentNumber(1));
    let bytes = disk.contents(&name).expect("it exists");
    let written = |at: &usize| bytes[*at..at + 512].iter().any(|&byte| byte != 0);
    let sectors: Vec<usize> = (0..bytes.len()).step_by(512).filter(written).collect();
    let mut found = 0;
    for &from in &sectors {
        for &to in sectors.iter().filter(|&&to| to != from) {
            let mut broken = disk.clone();
            broken.misdirect((&name, from), (&name, to));
            let (writer, recovery) = open(broken);
            found += usize::from(!check_nothing_silent(writer.disk(), &recovery, &model).is_empty());
        }
    }
    assert!(found > sectors.len(), "{found} found, {} sectors", sectors.len());
}

/// Offset of the first byte of this text in a segment.
fn find(disk: &MemDisk, name: &str, text: &str) -> usize {
    let bytes = disk.contents(name).expect("it exists");
    bytes.windows(text.len()).position(|window| window == text.as_bytes()).expect("it was written")
}

#[test]
fn a_damaged_entry_is_reported_and_affects_only_its_group() {
    let (mut disk, model) = closed();
    let name = segment_name(SegmentNumber(1));
    let at = find(&disk, &name, "group 1 entry 8 term 2");
    disk.flip_bit(&name, at + 3, 1);
    let (writer, recovery) = open(disk);
    assert_eq!(check_nothing_silent(writer.disk(), &recovery, &model), [GroupId(1)]);
    let one = DamageKind::Entries { first: Index(8), last: Index(8) };
    let damage = Damage { segment: SegmentNumber(1), offset: (at - RECORD_HEADER_BYTES) as u64, kind: one };
    let group = &recovery.groups[&GroupId(1)];
    assert_eq!((group.damage, recovery.damage.as_slice()), (Some(damage), &[damage][..]));
    assert_eq!(group.last(), model[&GroupId(1)].entries.last().expect("it has entries").position());
    assert_eq!(group.hard_state, model[&GroupId(1)].hard_state);

    let index = LogIndex::of_recovery(&recovery, 1 << 20);
    assert_eq!(index.entries(GroupId(1), Index(7), Index(9), u64::MAX), Err(GatherError::Damaged));
    assert!(matches!(index.entries(GroupId(1), Index(4), Index(7), u64::MAX), Err(GatherError::OnDisk(_))));
}

/// The map may name a replica that has not written yet.
#[test]
fn a_damaged_entry_does_not_mark_an_absent_group_as_lost() {
    let ((mut disk, _), name) = (closed(), segment_name(SegmentNumber(1)));
    let at = find(&disk, &name, "group 1 entry 8 term 2");
    disk.flip_bit(&name, at, 1);
    let (_, recovery) = WalWriter::open_with(disk, options(), &[GroupId(99)].into()).unwrap();
    assert_eq!((recovery.damage.len(), recovery.groups.contains_key(&GroupId(99))), (1, false));
}

#[test]
fn damage_outlives_segments_and_restarts_until_the_group_is_removed() {
    let (mut disk, model) = closed();
    let name = segment_name(SegmentNumber(1));
    let at = find(&disk, &name, "group 1 entry 8 term 2") - RECORD_HEADER_BYTES;
    disk.flip_bit(&name, at, 1);
    let (mut writer, first) = open(disk);
    let damage = first.groups[&GroupId(1)].damage.expect("its record is lost");
    assert_eq!(damage.kind, DamageKind::Records);
    let sound = GroupId(2);
    assert_eq!(writer.write(&[vote(1, 9, 1)]), Err(WriteError::Damaged(GroupId(1))));
    for round in 0..4_u64 {
        let (again, recovery) = open(writer.disk().clone());
        assert_eq!(recovery.groups[&GroupId(1)].damage, Some(damage), "round {round}");
        assert_eq!(read_group(again.disk(), &recovery, sound), model[&sound]);
        writer = again;
    }
    writer.write(&[GroupWrite { remove: true, ..genesis(1) }]).expect("a new replica");
    let (_, recovery) = open(writer.disk().clone());
    assert_eq!(recovery.groups[&GroupId(1)].damage, None);
    assert_eq!(recovery.groups[&GroupId(1)].last(), meta(1, 1).position);
}

/// Removes the flush notes, as in a released version or after a power failure before their write-back.
pub(super) fn without_notes(mut disk: MemDisk) -> MemDisk {
    Disk::remove(&mut disk, FLUSHED_FILE).expect("in memory");
    disk
}

#[test]
fn a_torn_tail_is_truncated_but_a_completed_batch_is_not() {
    let (mut writer, _) = open(MemDisk::new());
    writer.write(&[genesis(1)]).expect("the write succeeds");
    writer.write(&[append(1, 2..=2, 1)]).expect("the write succeeds");
    let name = segment_name(SegmentNumber(1));
    let break_last = |mut disk: MemDisk| {
        let at = find(&disk, &name, "group 1 entry 2");
        disk.flip_bit(&name, at, 0);
        open(disk).1
    };
    let torn = break_last(without_notes(writer.disk().clone()));
    assert_eq!((torn.groups[&GroupId(1)].damage, torn.damage.len()), (None, 0));
    assert_eq!(torn.groups[&GroupId(1)].last(), meta(1, 1).position);
    assert!(torn.torn.is_some());
    let noted = break_last(writer.disk().clone());
    assert!(noted.groups[&GroupId(1)].damage.is_some() && noted.torn.is_none(), "{noted:?}");
    writer.write(&[genesis(2)]).expect("the write succeeds");
    let marked = break_last(without_notes(writer.disk().clone()));
    assert!(marked.groups[&GroupId(1)].damage.is_some());
}

#[test]
fn a_mark_alone_tells_damage_from_a_torn_tail() {
    let (mut writer, _) = open(MemDisk::new());
    writer.write(&[genesis(1)]).expect("the write succeeds");
    writer.write(&[append(1, 2..=2, 1)]).expect("the write succeeds");
    let tail = writer.disk().contents(&segment_name(SegmentNumber(1))).expect("it exists").to_vec();
    writer.write(&[genesis(2)]).expect("the write succeeds");
    // The disk loses all it was told after the first batch, except the last mark.
    let name = segment_name(SegmentNumber(1));
    let mut bytes = writer.disk().contents(&name).expect("it exists").to_vec();
    let start = tail.windows(15).position(|window| window == b"group 1 entry 2").expect("it was written");
    let mark = bytes.windows(4).rposition(|window| window == b"KDBm").expect("it was written");
    bytes[start - RECORD_HEADER_BYTES - 56..mark].fill(0);
    let mut disk = without_notes(writer.disk().clone());
    disk.put(&name, bytes);
    let (_, recovery) = open(disk);
    assert_eq!(recovery.damage.len(), 1, "{:?}", recovery.damage);
    assert!(recovery.groups[&GroupId(1)].damage.is_some());
}

#[test]
fn a_hard_state_survives_the_loss_of_either_copy() {
    let (mut writer, _) = open(MemDisk::new());
    let mut model = Model::new();
    for write in [genesis(1), genesis(2), vote(1, 5, 2), append(2, 2..=2, 1)] {
        writer.write(core::slice::from_ref(&write)).expect("the write succeeds");
        apply(&mut model, &write);
    }
    let sound = writer.close().expect("the write succeeds");
    let name = segment_name(SegmentNumber(1));
    // Find the vote's record, in the batch after those that create the two groups.
    let bytes = sound.contents(&name).expect("it exists").to_vec();
    let vote_term = 5_u64.to_le_bytes();
    let copies: Vec<_> = (usize::try_from(DATA_START).unwrap()..bytes.len() - 8)
        .step_by(8)
        .filter(|&offset| bytes[offset..offset + 8] == vote_term)
        .collect();
    let votes: Vec<_> = copies
        .into_iter()
        .filter(|&at| {
            bytes[at - 8..at] == 2_u64.to_le_bytes() || bytes[at + 8..at + 16] == 2_u64.to_le_bytes()
        })
        .collect();
    assert!(votes.len() >= 2, "two copies: {votes:?}");
    for copy in votes {
        let mut disk = sound.clone();
        disk.flip_bit(&name, copy, 3);
        let (writer, recovery) = open(disk);
        assert!(recovery.groups.values().all(|group| group.damage.is_none()), "{recovery:?}");
        assert_eq!(read_group(writer.disk(), &recovery, GroupId(1)), model[&GroupId(1)]);
        assert_eq!(read_group(writer.disk(), &recovery, GroupId(2)), model[&GroupId(2)]);
    }
}

#[test]
fn a_vote_in_the_last_batch_survives_the_loss_of_that_batch() {
    let (mut writer, _) = open(MemDisk::new());
    writer.write(&[genesis(1)]).expect("the write succeeds");
    writer.write(&[vote(1, 5, 2)]).expect("the write succeeds");
    let mut disk = writer.disk().clone();
    let name = segment_name(SegmentNumber(1));
    // The first copy is the record; no mark tells that its batch was complete.
    disk.flip_bit(&name, find_term(&disk, &name, 5), 3);
    let (_, recovery) = open(disk);
    assert_eq!(recovery.groups[&GroupId(1)].hard_state, hard_state(5, Some(2)));
}

#[test]
fn a_promise_in_the_last_batch_survives_the_loss_of_that_batch() {
    let (mut writer, _) = open(MemDisk::new());
    writer.write(&[genesis(1)]).expect("the write succeeds");
    let voted = vote(1, 5, 2);
    writer.write(core::slice::from_ref(&voted)).expect("the write succeeds");
    let promise = Promise::from_millis(300);
    let promised = voted.hard_state.map(|voted| HardState { promise, ..voted });
    writer.write(&[GroupWrite { hard_state: promised, ..voted }]).expect("the write succeeds");
    let mut disk = writer.disk().clone();
    let name = segment_name(SegmentNumber(1));
    let (first, bytes) = (find_term(&disk, &name, 5), disk.contents(&name).expect("it exists"));
    let again = bytes[first + 8..].windows(8).position(|window| window == 5_u64.to_le_bytes());
    disk.flip_bit(&name, first + 8 + again.expect("the second record"), 3);
    let (_, recovery) = open(disk);
    assert_eq!(Some(recovery.groups[&GroupId(1)].hard_state), promised);
}

/// The first offset at which a term is stored.
fn find_term(disk: &MemDisk, name: &str, term: u64) -> usize {
    let bytes = disk.contents(name).expect("it exists");
    let mut offsets = (usize::try_from(DATA_START).expect("small")..bytes.len() - 8).step_by(8);
    offsets.find(|&at| bytes[at..at + 8] == term.to_le_bytes()).expect("it exists")
}

#[test]
fn one_copy_of_a_header_and_one_mark_are_enough() {
    let (sound, model) = closed();
    let name = segment_name(SegmentNumber(1));
    for offset in HEADER_OFFSETS.into_iter().chain(MARK_OFFSETS) {
        let mut disk = sound.clone();
        disk.lose_sector(&name, usize::try_from(offset).unwrap());
        let (writer, recovery) = open(disk);
        check_equal(writer.disk(), &recovery, &model);
    }
    let mut disk = sound;
    disk.flip_bit(&name, 20, 1);
    disk.flip_bit(&name, 4096 + 20, 1);
    let opened = WalWriter::open(disk, options()).map(|_| ());
    assert_eq!(opened, Err(OpenError::Header(SegmentNumber(1))), "no other segment says what log this is");
}

#[test]
fn segments_that_compensate_for_damage_are_kept_across_restarts() {
    let mut model = Model::new();
    let (mut writer, _) = open(MemDisk::new());
    // The entry keeps the first segment, which alone says how the other group began.
    let first = [genesis(1), genesis(2), append(2, 2..=2, 1)];
    writer.write(&first).expect("the write succeeds");
    let (mut writer, _) = open(writer.disk().clone());
    let second = append(1, 2..=4, 1);
    writer.write(core::slice::from_ref(&second)).expect("the write succeeds");
    first.iter().chain([&second]).for_each(|write| apply(&mut model, write));
    let mut disk = writer.close().expect("the write succeeds");
    // The first record of the second segment's checkpoint.
    let record = usize::try_from(DATA_START).unwrap() + BATCH_HEADER_BYTES;
    disk.flip_bit(&segment_name(SegmentNumber(2)), record, 0);
    for round in 0..5 {
        let (writer, recovery) = open(disk);
        assert_eq!(check_nothing_silent(writer.disk(), &recovery, &model), [], "round {round}");
        disk = writer.disk().clone();
    }
}

#[test]
fn a_missing_segment_damages_the_groups_with_entries_in_it() {
    let keep_all = WalOptions { rewrite_bytes_max: 0, ..options() };
    let open = |disk: MemDisk| WalWriter::open(disk, keep_all).expect("it opens");
    let (mut writer, _) = open(MemDisk::new());
    writer.write(&[genesis(1), genesis(2), append(1, 2..=3, 1), append(2, 2..=2, 1)]).expect("sound");
    let (mut writer, _) = open(writer.disk().clone());
    writer.write(&[append(1, 4..=5, 1)]).expect("sound");
    let (mut writer, _) = open(writer.disk().clone());
    Disk::remove(writer.disk_mut(), &segment_name(SegmentNumber(2))).expect("in memory");
    let (_, recovery) = open(writer.disk().clone());
    let missing = Damage { segment: SegmentNumber(2), offset: 0, kind: DamageKind::Segment };
    assert!(recovery.damage.contains(&missing));
    let lost = recovery.groups[&GroupId(1)].damage.map(|damage| damage.kind);
    assert_eq!(lost, Some(DamageKind::Entries { first: Index(2), last: Index(5) }));
    assert_eq!(recovery.groups[&GroupId(2)].damage, None, "the next checkpoint proves it complete");
}

/// A corrupt segment number must not cost time or memory.
#[test]
fn a_gap_of_many_segments_is_one_damage() {
    let far = SegmentNumber(4_000_000_000);
    let header = SegmentHeader {
        log: super::LOG,
        segment: far,
        oldest: SegmentNumber(1),
        boot: BootEpoch(1),
        length: super::SEGMENT_BYTES,
        previous: None,
    };
    let mut bytes = alloc::vec![0; usize::try_from(super::SEGMENT_BYTES).unwrap()];
    bytes[..128].copy_from_slice(&header.encode());
    let mut disk = MemDisk::new();
    disk.put(&segment_name(far), bytes);
    let (_, recovery) = open(disk);
    let missing = Damage { segment: SegmentNumber(1), offset: 0, kind: DamageKind::Segment };
    assert_eq!(recovery.damage, [missing]);
}

#[test]
fn a_truncated_sealed_segment_is_damaged_to_its_end() {
    let (mut writer, _) = open(MemDisk::new());
    writer.write(&[genesis(1), append(1, 2..=9, 1)]).expect("the write succeeds");
    let (writer, _) = open(writer.disk().clone());
    let (mut disk, name) = (writer.disk().clone(), segment_name(SegmentNumber(1)));
    let mut bytes = disk.contents(&name).expect("it exists").to_vec();
    bytes.truncate(usize::try_from(DATA_START).unwrap() + 200);
    disk.put(&name, bytes);
    let (_, recovery) = open(disk);
    assert!(!recovery.damage.is_empty() && recovery.groups[&GroupId(1)].damage.is_some());
}

#[test]
fn entries_that_rot_later_are_refused_by_the_reader() {
    let (mut disk, _) = closed();
    let (_, recovery) = open(disk.clone());
    let index = LogIndex::of_recovery(&recovery, 0);
    let Err(GatherError::OnDisk(plan)) = index.entries(GroupId(1), Index(4), Index(12), u64::MAX) else {
        panic!("nothing is in memory");
    };
    let name = segment_name(SegmentNumber(1));
    let at = find(&disk, &name, "group 1 entry 8 term 2");
    let reader = |disk: &MemDisk| LogReader::new(disk.clone(), recovery.log_id);
    assert_eq!(reader(&disk).read(&plan).map(|entries| entries.len()), Ok(9));
    disk.flip_bit(&name, at, 0);
    let refused = reader(&disk).read(&plan);
    assert!(
        matches!(refused, Err(ReadError::Damaged { group: GroupId(1), index: Index(8), .. })),
        "{refused:?}"
    );
    disk.flip_bit(&name, at, 0);
    disk.lose_sector(&name, at);
    assert!(matches!(reader(&disk).read(&plan), Err(ReadError::Damaged { .. })));
    Disk::remove(&mut disk, &name).expect("in memory");
    assert_eq!(reader(&disk).read(&plan), Err(ReadError::Gone));
}
