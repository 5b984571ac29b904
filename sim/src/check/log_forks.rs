//! A batch is repeated on copies of a log writer, under faults that the run itself does not suffer.
//!
//! The copies lose power after the batch, crash or fail between its file operations, crash again during recovery, and lose
//! acknowledged data. Recovery must find what was acknowledged, or report the loss. Nothing here changes the run.

use kotoba_db_cluster::{
    raft::{GroupId, HardState, Index, Position, Term},
    storage::wal::{
        Disk as _, Entry, EntryKind, GroupWrite, LogReader, MemDisk, PlannedRead, ReadDisk as _, ReadPlan,
        SegmentNumber, WalWriter, WriteError,
        codec::{ALIGNMENT, DATA_START, RECORD_HEADER_BYTES, SEGMENT_BYTES_MIN},
        recovery::{segment_name, segment_of},
    },
};

use super::{
    Check, Verdict, Violation,
    durability::{OPTIONS, intact, reopen, supposing},
    recovery::{self, Kept},
};
use crate::choice::{Chooser, Seeded, Topic};

/// Spares and the flush mark.
const OTHER_FILES_MAX: usize = 9;
/// Every host rewrites at least this many bytes with a new segment.
const REWRITTEN_BYTES: u64 = SEGMENT_BYTES_MIN / 4;
/// About the number of file operations that open a log.
const OPENING_OPERATIONS: u64 = 16;

/// A group that no run has.
const FILLER: GroupId = GroupId(1000);

type Writer = WalWriter<MemDisk>;

/// Tries faults, drawn from `seed`, on the batch that `writer` is about to write. Its disk may have lost payloads, and no more.
pub(crate) fn check(
    host: u32,
    writer: &Writer,
    groups: &[GroupId],
    writes: &[GroupWrite],
    seed: u64,
) -> Verdict {
    let mut written = writer.clone();
    if written.write(writes).is_err() {
        return Ok(());
    }
    let before = Kept::of(writer, groups.iter().copied());
    let after = before.clone().with(writes);
    let mut fork =
        Fork { host, writer, written, writes, before, after, choices: Chooser::new(Seeded::new(seed)) };
    let is_clean = fork.acknowledged(&fork.written).map_err(supposing("a power loss after a flush"))?;
    if is_clean && fork.rotates() {
        fork.check_disk_use()?;
    }
    match fork.below(3) {
        0 => fork.fail().map_err(supposing("an I/O error in a batch")),
        1 if is_clean => fork.lose_data().map_err(supposing("a loss of flushed data")),
        _ => fork.interrupt().map_err(supposing("a crash in a batch")),
    }?;
    fork.share_flush().map_err(supposing("an append earlier in the same batch"))?;
    if !fork.rotates() && fork.below(16) == 0 {
        fork.fill_segment().map_err(supposing("a batch that just fits its segment"))?;
    }
    Ok(())
}

fn append(group: GroupId, position: Position, bytes: usize) -> GroupWrite {
    let entry = Entry {
        index: position.index,
        term: position.term,
        kind: EntryKind::Normal,
        payload: vec![1; bytes].into(),
    };
    GroupWrite { entries: vec![entry], ..GroupWrite::of(group) }
}

/// A log before and after a batch.
struct Fork<'a> {
    host: u32,
    writer: &'a Writer,
    written: Writer,
    writes: &'a [GroupWrite],
    before: Kept,
    after: Kept,
    choices: Chooser,
}

impl Fork<'_> {
    fn below(&mut self, bound: u64) -> u64 {
        self.choices.below(Topic::Crash, 0, bound)
    }

    fn rotates(&self) -> bool {
        self.written.tail().0 != self.writer.tail().0
    }

    /// The batch survives the worst power loss. Returns whether the disk is free of damage.
    fn acknowledged(&self, writer: &Writer) -> Result<bool, Violation> {
        let (_, recovery) = reopen(writer.disk().clone().crash(|_| 0), &self.after)?;
        intact(self.host, &self.after, &self.after, &recovery)?;
        let reader = LogReader::new(writer.disk(), writer.log_id());
        for (&group, found) in &recovery.groups {
            let Some((_, _, entries)) = writer.durable(group) else { continue };
            let readable = entries
                .range(entries.base().index.next(), entries.last().index)
                .filter(|(position, _)| !found.unreadable.contains(&position.index));
            let reads = readable.map(|(position, place)| PlannedRead {
                position,
                segment: place.segment.unwrap_or_default(),
                offset: place.offset,
                length: place.length,
            });
            if let Err(error) = reader.read(&ReadPlan { group, reads: reads.collect(), tail: Vec::new() }) {
                let message = format!("host {} {group}: the writer's index is wrong: {error}", self.host);
                return Err(Violation::new(Check::Recovery, message));
            }
        }
        Ok(recovery.damage.is_empty())
    }

    /// A rotation keeps no segment that is unused, or that rewriting a few entries would free.
    fn check_disk_use(&self) -> Verdict {
        let newest = self.written.tail().0;
        let logs =
            || self.before.groups().filter_map(|group| self.writer.durable(group)).map(|(_, _, log)| log);
        let mut needed = logs().filter_map(|log| log.oldest_segment()).min().unwrap_or(newest);
        let live: u64 =
            logs().map(|log| log.bytes() + (log.len() * (RECORD_HEADER_BYTES + ALIGNMENT)) as u64).sum();
        if live <= REWRITTEN_BYTES {
            needed = needed.max(SegmentNumber(newest.0 - 1));
        }
        let names = self.written.disk().list().expect("the disk has power");
        let segments: Vec<_> = names.iter().filter_map(|name| segment_of(name)).collect();
        if segments.iter().all(|segment| *segment >= needed)
            && names.len() <= segments.len() + OTHER_FILES_MAX
        {
            return Ok(());
        }
        let message = format!("host {} needs segments from {needed} on, and keeps {names:?}", self.host);
        Err(Violation::new(Check::Bounds, message))
    }

    /// Group commit changes nothing: a write into the middle of a log gives the same result in one batch with an append as after it.
    fn share_flush(&mut self) -> Verdict {
        let earlier = self.writes.iter().find_map(|write| {
            let last = self.writer.durable(write.group)?.2.last();
            (write.entries.first()?.index <= last.index)
                .then(|| append(write.group, Position::new(last.index.next(), last.term), 8))
        });
        let Some(earlier) = earlier else { return Ok(()) };
        let batch = [&[earlier], self.writes].concat();
        let (mut apart, mut together) = (self.writer.clone(), self.writer.clone());
        if batch.chunks(1).any(|write| apart.write(write).is_err()) || together.write(&batch).is_err() {
            return Ok(());
        }
        self.after = Kept::of(&apart, self.after.groups());
        self.acknowledged(&together).map(drop)
    }

    /// Adds a vote to the batch, and the largest entry that causes no rotation.
    fn fill_segment(&mut self) -> Verdict {
        let (segment, hard_state) =
            (self.writer.tail().0, Some(HardState { term: Term(1), ..HardState::default() }));
        let mut sizes = 0..size(self.writer.disk().length(&segment_name(segment)).unwrap_or_default());
        let mut fullest = None;
        while sizes.len() > ALIGNMENT / 2 {
            let (bytes, mut writer) = (sizes.start.midpoint(sizes.end), self.writer.clone());
            let filler = GroupWrite { hard_state, ..append(FILLER, Position::new(Index(1), Term(1)), bytes) };
            let batch = [self.writes, &[filler]].concat();
            if writer.write(&batch).is_ok() && writer.tail().0 == segment {
                (sizes.start, fullest) = (bytes, Some((writer, batch)));
            } else {
                sizes.end = bytes;
            }
        }
        let Some((writer, batch)) = fullest else { return Ok(()) };
        self.after = self.before.clone().with(&batch);
        self.acknowledged(&writer).map(drop)
    }

    fn interrupt(&mut self) -> Verdict {
        let mut writer = self.writer.clone();
        let operations = self.written.disk().operations() - writer.disk().operations();
        writer.disk_mut().cut_power_at(self.below(operations));
        let result = writer.write(self.writes).map(drop);
        self.restart(writer, &result)
    }

    /// A flush fails or space runs out, and the batch is retried.
    fn fail(&mut self) -> Verdict {
        let mut writer = self.writer.clone();
        match self.below(5) {
            0 => writer.disk_mut().set_capacity(Some(0)),
            1 => writer.disk_mut().refuse_writes(true),
            flush => writer.disk_mut().fail_sync_after(flush - 2),
        }
        let result = writer.write(self.writes);
        writer.disk_mut().set_capacity(None);
        writer.disk_mut().refuse_writes(false);
        match result.or_else(|_| writer.write(self.writes)) {
            Ok(_) => self.acknowledged(&writer).map(drop),
            Err(error) => self.restart(writer, &Err(error)),
        }
    }

    /// A kill or a power loss.
    fn crash(&mut self, disk: MemDisk) -> MemDisk {
        match self.below(3) {
            0 => disk.process_died(),
            _ => disk.crash(|versions| size(self.below(versions as u64))),
        }
    }

    /// The batch is atomic, also if recovery crashes, and what recovery has found is durable.
    fn restart(&mut self, mut writer: Writer, result: &Result<(), WriteError>) -> Verdict {
        let mut disk = self.crash(std::mem::take(writer.disk_mut()));
        if self.below(2) == 1 {
            disk.cut_power_at(self.below(OPENING_OPERATIONS));
            drop(WalWriter::open(borrowed::Borrowed(&mut disk), OPTIONS));
            disk = self.crash(disk);
        }
        let (disk, first) = reopen(disk, &self.before)?;
        intact(self.host, if result.is_ok() { &self.after } else { &self.before }, &self.after, &first)?;
        let mut found = Kept::default();
        found.read_back(&first);
        intact(self.host, &found, &found, &reopen(disk.crash(|_| 0), &found)?.1)
    }

    /// A loss is reported, by the next recovery and by the one after it.
    fn lose_data(&mut self) -> Verdict {
        let mut disk = self.written.disk().clone().process_died();
        let ((oldest, newest), (_, end)) = (self.written.segments(), self.written.tail());
        let any = segment_name(SegmentNumber(
            newest.0 - u32::try_from(self.below((newest.0 - oldest.0 + 1).into())).expect("few"),
        ));
        let offset = size(DATA_START + self.below(end - DATA_START));
        match self.below(4) {
            0 if self.rotates() => {
                disk = disk.crash(|_| 0);
                disk.remove(&segment_name(newest)).expect("the disk has power");
            }
            1 => disk.remove(&any).expect("the disk has power"),
            2 => disk.flip_bit(&any, offset, 0),
            _ => {
                let mut bytes = disk.contents(&segment_name(newest)).unwrap_or_default().to_vec();
                bytes[offset..].fill(0);
                disk.put(&segment_name(newest), bytes);
            }
        }
        for _ in 0..2 {
            let (reopened, found) = reopen(disk, &self.after)?;
            recovery::recovered(self.host, &self.after, &self.after, &found)?;
            disk = reopened;
        }
        Ok(())
    }
}

fn size(number: u64) -> usize {
    usize::try_from(number).expect("simulated files are small")
}

mod borrowed {
    use kotoba_db_cluster::storage::wal::{Disk, DiskError, MemDisk, ReadDisk};

    /// A disk that outlives a failed attempt to open its log.
    pub(super) struct Borrowed<'a>(pub(super) &'a mut MemDisk);

    impl ReadDisk for Borrowed<'_> {
        fn read_at(&self, name: &str, offset: u64, into: &mut [u8]) -> Result<(), DiskError> {
            self.0.read_at(name, offset, into)
        }

        fn length(&self, name: &str) -> Result<u64, DiskError> {
            self.0.length(name)
        }

        fn list(&self) -> Result<Vec<String>, DiskError> {
            self.0.list()
        }
    }

    impl Disk for Borrowed<'_> {
        fn create_zeroed(&mut self, name: &str, length: u64) -> Result<(), DiskError> {
            self.0.create_zeroed(name, length)
        }

        fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
            self.0.write_at(name, offset, bytes)
        }

        fn sync_data(&mut self, name: &str) -> Result<(), DiskError> {
            self.0.sync_data(name)
        }

        fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
            self.0.rename(from, to)
        }

        fn remove(&mut self, name: &str) -> Result<(), DiskError> {
            self.0.remove(name)
        }

        fn sync_dir(&mut self) -> Result<(), DiskError> {
            self.0.sync_dir()
        }
    }
}
