//! Log repair accepts exact copies of damaged entries, and nothing else.

use alloc::{collections::BTreeSet, vec, vec::Vec};

use kotoba_consensus::raft::{EntryRange, Index, Position, Term, TermRuns};

use super::{
    super::{GatherError, GroupId, GroupWrite, LogIndex, LogReader, MemDisk, WalWriter, WriteError},
    append, entries, genesis, meta,
    model::{Model, apply, read_group},
    open, vote,
};

const GROUP: GroupId = GroupId(1);

/// Entries 2 to 9 of group 1, of which some are damaged, and what the log should hold.
fn corrupted(indexes: &[u64]) -> (MemDisk, Model) {
    let (mut writer, _) = open(MemDisk::new());
    let mut model = Model::new();
    for writes in [vec![genesis(1), genesis(2)], vec![append(1, 2..=9, 1)], vec![vote(2, 3, 1)]] {
        writer.write(&writes).expect("the write succeeds");
        writes.iter().for_each(|write| apply(&mut model, write));
    }
    let mut disk = writer.close().expect("the write succeeds");
    for &index in indexes {
        let text = alloc::format!("group 1 entry {index} term 1");
        let name = super::super::recovery::segment_name(super::super::SegmentNumber(1));
        let bytes = disk.contents(&name).expect("it exists");
        let at = bytes.windows(text.len()).position(|window| window == text.as_bytes());
        disk.flip_bit(&name, at.expect("it was written"), 1);
    }
    (disk, model)
}

fn repair_of(indexes: core::ops::RangeInclusive<u64>) -> GroupWrite {
    append(1, indexes, 1)
}

/// Checks that the log is undamaged, equals the model, and has its records in index order.
fn check_repaired(writer: &WalWriter<MemDisk>, model: &Model) {
    let (again, recovery) = open(writer.disk().clone());
    assert_eq!(recovery.groups[&GROUP].damage, None);
    assert_eq!(read_group(again.disk(), &recovery, GROUP), model[&GROUP]);
    let (_, _, index) = writer.durable(GROUP).expect("it exists");
    let places: Vec<_> = index.range(Index(2), index.last().index).map(|(_, place)| place).collect();
    let order = places.iter().map(|place| (place.segment, place.offset));
    assert!(order.is_sorted(), "a reader lets segments go by the first entry's: {places:?}");
}

#[test]
fn refetched_entries_repair_the_log() {
    let (disk, mut model) = corrupted(&[4, 5, 7]);
    let (mut writer, recovery) = open(disk);
    let mut log = LogIndex::of_recovery(&recovery, 0);
    assert_eq!(writer.write(&[append(1, 10..=10, 1)]), Err(WriteError::Damaged(GROUP)), "not asked for");
    assert_eq!(writer.begin_repair(GROUP), Some(BTreeSet::from([4, 5, 7].map(Index))));
    assert_eq!(writer.write(&[repair_of(5..=5)]), Err(WriteError::Damaged(GROUP)), "7 stands behind it");
    // Entries appended earlier in the same batch are rewritten after the repaired one too.
    let mut writes = vec![append(1, 10..=11, 1), repair_of(7..=7), append(1, 12..=12, 2)];
    for writes in [core::mem::take(&mut writes), vec![repair_of(4..=5)]] {
        writes.iter().for_each(|write| log.submitted(write));
        log.written(&writer.write(&writes).expect("the write succeeds"));
    }
    [append(1, 10..=11, 1), append(1, 12..=12, 2)].iter().for_each(|write| apply(&mut model, write));
    check_repaired(&writer, &model);
    let Err(GatherError::OnDisk(plan)) = log.entries(GROUP, Index(2), Index(11), u64::MAX) else {
        panic!("all is on disk, and nothing damaged")
    };
    let read = LogReader::new(writer.disk(), writer.log_id()).read(&plan).expect("it can be read");
    assert_eq!(read, entries(1, 2..=11, 1));
}

#[test]
fn a_new_replica_in_the_same_batch_gets_no_entry_of_the_damaged_one() {
    // The new log ends before the damaged index in one case, and after it in the other.
    for last in [3, 6] {
        let (disk, mut model) = corrupted(&[4]);
        let (mut writer, _) = open(disk);
        writer.begin_repair(GROUP).expect("nothing else is damaged");
        let writes = [GroupWrite { remove: true, ..genesis(1) }, append(1, 2..=last, 2)];
        writer.write(&writes).expect("the new replica has no damage");
        writes.iter().for_each(|write| apply(&mut model, write));
        check_repaired(&writer, &model);
    }
}

#[test]
fn a_crash_leaves_the_log_unchanged_or_repaired() {
    let (disk, model) = corrupted(&[4]);
    let mut outcomes = BTreeSet::new();
    for operations in 0..6 {
        for kept in 0..2 {
            let (mut writer, _) = open(disk.clone());
            writer.begin_repair(GROUP).expect("nothing else is damaged");
            writer.disk_mut().cut_power_at(operations);
            let _unreported = writer.write(&[repair_of(4..=4)]);
            let crashed = writer.disk().clone().crash(|versions| kept.min(versions - 1));
            let (mut writer, recovery) = open(crashed);
            let group = &recovery.groups[&GROUP];
            assert_eq!(group.last(), Position::new(Index(9), Term(1)), "nothing behind it is lost");
            outcomes.insert(group.damage.is_some());
            match group.damage {
                Some(_) => assert_eq!(writer.begin_repair(GROUP), Some(BTreeSet::from([Index(4)]))),
                None => check_repaired(&writer, &model),
            }
        }
    }
    assert_eq!(outcomes, BTreeSet::from([false, true]), "both were seen");
}

#[test]
fn other_bytes_and_other_entries_are_refused() {
    let (disk, _) = corrupted(&[4]);
    let (mut writer, recovery) = open(disk);
    let log = LogIndex::of_recovery(&recovery, 0);
    writer.begin_repair(GROUP).expect("nothing else is damaged");
    let mut wrong = repair_of(4..=4);
    wrong.entries[0].payload = b"group 1 entry 4 term 9".as_slice().into();
    let range = |term| {
        let runs = TermRuns::one(Position::new(Index(4), Term(term)));
        EntryRange { first: Index(4), bytes: 0, runs }
    };
    assert!(!log.fits(GROUP, &range(1), [&wrong.entries[0].payload]));
    assert!(log.fits(GROUP, &range(1), [&repair_of(4..=4).entries[0].payload]));
    assert!(log.fits(GROUP, &range(2), [&wrong.entries[0].payload]), "a later leader's own entry");
    for write in [wrong, append(1, 4..=4, 2), repair_of(6..=6)] {
        assert!(matches!(writer.write(&[write]), Err(WriteError::OutOfOrder { .. })));
    }
    writer.write(&[repair_of(4..=4)]).expect("nothing was changed by those");
}

#[test]
fn a_log_that_lost_records_cannot_be_repaired() {
    let (mut disk, _) = corrupted(&[4]);
    let name = super::super::recovery::segment_name(super::super::SegmentNumber(1));
    let bytes = disk.contents(&name).expect("it exists");
    let text = b"group 1 entry 6 term 1";
    let at = bytes.windows(text.len()).position(|window| window == text).expect("it was written");
    disk.flip_bit(&name, at - 8, 1);
    let (mut writer, recovery) = open(disk);
    assert!(recovery.groups[&GROUP].damage.is_some());
    assert_eq!(writer.begin_repair(GROUP), None);
    assert_eq!(writer.begin_repair(GroupId(2)), Some(BTreeSet::new()), "another group has lost nothing");
}

#[test]
fn damage_checkpointed_by_an_earlier_version_can_be_repaired() {
    let (disk, model) = corrupted(&[4, 5]);
    let (mut writer, recovery) = open(disk);
    let damage = recovery.groups[&GROUP].damage;
    assert!(damage.is_some());
    // That version stored the damage in every segment's checkpoint.
    writer.groups.get_mut(&GROUP).expect("it exists").damage = damage;
    let (_, began) = writer.segments();
    let mut index = 2;
    while writer.segments().1 == began {
        let mut large = append(2, index..=index, 1);
        large.entries[0].payload = vec![7; 4096].into();
        writer.write(&[large]).expect("the write succeeds");
        index += 1;
    }
    let (mut writer, recovery) = open(writer.disk().clone());
    assert_eq!(recovery.groups[&GROUP].damage, damage);
    assert_eq!(writer.begin_repair(GROUP), Some(BTreeSet::from([4, 5].map(Index))));
    writer.write(&[repair_of(4..=5)]).expect("the write succeeds");
    check_repaired(&writer, &model);
}

#[test]
fn a_repair_with_a_gap_or_of_a_purged_entry_is_refused() {
    let (disk, _) = corrupted(&[4, 7]);
    let (mut writer, _) = open(disk);
    writer.begin_repair(GROUP).expect("nothing else is damaged");
    let mut with_gap = repair_of(4..=4);
    with_gap.entries.extend(entries(1, 7..=7, 1));
    for writes in [
        vec![with_gap],
        vec![GroupWrite { purge: Some(meta(8, 1)), ..GroupWrite::of(GROUP) }, repair_of(7..=7)],
    ] {
        let refusal = writer.write(&writes);
        assert!(matches!(refusal, Err(WriteError::OutOfOrder { .. })), "{refusal:?}");
    }
}
