//! Damages the disk of a stopped log, and says which groups may suffer from it.

use std::collections::BTreeSet;

use kotoba_db_cluster::{
    raft::GroupId,
    storage::wal::{
        Disk as _, EntryKind, MemDisk, SegmentNumber, WalWriter,
        codec::{ALIGNMENT, DATA_START, RECORD_HEADER_BYTES, RecordHeader, RecordKind, Seal},
        recovery::segment_name,
    },
};

use super::world::World;
use crate::{choice::Topic, situations::Situation, trace::Kind};

const SECTOR_BYTES: usize = 512;

/// The groups that a recovery may newly report.
#[derive(Debug, Default)]
pub(super) struct Exposure {
    /// As damaged.
    pub(super) records: BTreeSet<GroupId>,
    /// As lacking payloads.
    pub(super) payloads: BTreeSet<GroupId>,
}

impl World<'_> {
    /// `writer` is the one that left this disk, with proof that its last batch was complete.
    pub(super) fn damage(&mut self, writer: &WalWriter<MemDisk>, disk: &mut MemDisk) -> Exposure {
        if !self.choices.chance(Topic::Spoil, 0, self.profile.damage_permille) || self.has_lost_records {
            return Exposure::default();
        }
        if self.below(Topic::Spoil, 2) == 0 {
            let payloads =
                (0..=self.below(Topic::Spoil, 3)).filter_map(|_| self.damage_payload(writer, disk));
            return Exposure { payloads: payloads.collect(), ..Exposure::default() };
        }
        self.has_lost_records = true;
        self.situations.count(Situation::Damaged);
        let ((oldest, newest), everybody) =
            (writer.segments(), (1..=self.profile.groups as u32).map(GroupId));
        let age = self.below(Topic::Spoil, u64::from(newest.0 - oldest.0) + 1) * self.below(Topic::Spoil, 2);
        let segment = SegmentNumber(newest.0 - age as u32);
        let name = segment_name(segment);
        let mut bytes = disk.contents(&name).unwrap_or_default().to_vec();
        let written = Vec::from_iter((0..bytes.len()).step_by(ALIGNMENT).filter(|at| bytes[*at] != 0));
        let records = records(&bytes, &Seal::new(writer.log_id(), segment));
        let offset = match (self.below(Topic::Spoil, 3), &records[..], &written[..]) {
            (_, _, []) => return Exposure::default(),
            (1, [.., (last, _)], _) => *last,
            (2, [_, ..], _) => records[self.below(Topic::Spoil, records.len() as u64) as usize].0,
            _ => written[self.below(Topic::Spoil, written.len() as u64) as usize],
        } + self.below(Topic::Spoil, ALIGNMENT as u64) as usize;
        let kind = self.below(Topic::Spoil, 9);
        self.note(Kind::Fault, format_args!("damage {kind} at offset {offset} of segment {segment}"));
        match kind {
            0..5 => {
                disk.flip_bit(&name, offset, 0);
                let hit = records.iter().find(|(at, record)| {
                    (*at..at + RECORD_HEADER_BYTES + record.payload_bytes as usize).contains(&offset)
                });
                let Some((at, record)) = hit else { return Exposure::default() };
                let is_cleared = |group: &GroupId| {
                    segment < newest || self.written_after.get(group) > Some(&(segment, offset as u64))
                };
                let has_mirror = self.failed_batches.get(&segment).is_none_or(|start| (*at as u64) < *start);
                let records = match record.kind {
                    RecordKind::HardState(_) if has_mirror => BTreeSet::new(),
                    RecordKind::Entry(_, EntryKind::Normal) if offset >= at + RECORD_HEADER_BYTES => {
                        BTreeSet::new()
                    }
                    _ if offset >= at + RECORD_HEADER_BYTES => [record.group].into(),
                    _ => everybody.filter(|group| *group == record.group || !is_cleared(group)).collect(),
                };
                return Exposure { records, payloads: [record.group].into() };
            }
            5 => disk.lose_sector(&name, offset),
            6 => {
                bytes
                    .chunks_mut(SECTOR_BYTES)
                    .nth(offset / SECTOR_BYTES)
                    .into_iter()
                    .for_each(|it| it.fill(0));
                disk.put(&name, bytes);
            }
            7 if oldest < newest => disk.remove(&name).expect("the disk has power"),
            // Only the next segment's header tells where an older one ends.
            _ if segment < newest => {
                bytes.truncate(offset.max(DATA_START as usize));
                disk.put(&name, bytes);
            }
            _ => {}
        }
        Exposure { records: everybody.clone().collect(), payloads: everybody.collect() }
    }

    /// Flips a bit in the payload of a normal entry. Returns its group.
    fn damage_payload(&mut self, writer: &WalWriter<MemDisk>, disk: &mut MemDisk) -> Option<GroupId> {
        let group = GroupId(1 + self.below(Topic::Spoil, self.profile.groups) as u32);
        let entries = self.durable.0.get(&group)?.entries.len();
        let (at, bit) = (self.below(Topic::Spoil, entries as u64) as usize, self.below(Topic::Spoil, 64));
        let entry = self.durable.0[&group].entries.get(at).filter(|entry| entry.kind == EntryKind::Normal)?;
        let (index, place) = (entry.index, writer.durable(group)?.2.place(entry.index)?);
        let offset = place.offset as usize + RECORD_HEADER_BYTES + bit as usize / 8;
        disk.flip_bit(&segment_name(place.segment?), offset, bit as u32);
        self.note(Kind::Fault, format_args!("{group}: the payload of entry {index} is damaged"));
        self.situations.count(Situation::Spoilt);
        Some(group)
    }
}

/// The records of a segment, with their offsets.
fn records(bytes: &[u8], seal: &Seal) -> Vec<(usize, RecordHeader)> {
    let (mut records, mut at) = (Vec::new(), DATA_START as usize);
    while at < bytes.len() {
        let record = RecordHeader::decode(&bytes[at..], at as u64, seal).map(|record| (at, record));
        at += record.as_ref().map_or(ALIGNMENT, |(_, record)| record.record_bytes());
        records.extend(record);
    }
    records
}
