//! Writes the segments of one database. Any number of archivers may work at once, and each may stop at any step.

use std::{
    collections::BTreeSet,
    mem::take,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use futures_util::future::try_join_all;
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{
    Cid,
    archive::{Record, Selection},
    copy::Page,
    history::Retention,
};
use kotoba_jobs::erasure::{ErasureLog, PendingErasure};
use kotoba_placement::{PartitionId, Register};
use kotoba_txn::Timestamp;

use crate::{
    Base, Catalog, Checkpoint, Folder, Kind, Metadata, Pending, Segment,
    format::{Head, Part, PartCount},
};

const PART_BYTES: usize = 4 << 20;
/// Partitions whose changes are read at once.
const CONCURRENT_PAGES: usize = 16;
/// How often the checkpoint is written while nothing changes.
const HEARTBEAT_SECONDS: u32 = 15;

/// A timestamp and its wall-clock time.
#[derive(Clone, Copy, Debug)]
pub struct Tick {
    pub timestamp: Timestamp,
    pub unix_seconds: u32,
}

/// One layout of a database.
pub trait Source: Sync {
    fn partitions(&self) -> u32;

    /// A fresh and unique timestamp. All versions below it are written, and no other will be.
    fn close(&self) -> Pending<'_, Tick>;

    fn page(&self, partition: PartitionId, selection: Selection, cursor: Vec<u8>) -> Pending<'_, Page>;

    /// With every change that was acknowledged before the call.
    fn metadata(&self) -> Pending<'_, Metadata>;

    /// Removes exactly these entries from the [`ErasureLog`].
    fn forget(&self, erasures: Vec<PendingErasure>) -> Pending<'_, ()>;
}

#[derive(Debug)]
pub struct Archiver {
    pub folder: Folder,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    checkpoint: Checkpoint,
    stored: Checkpoint,
    /// That of the last segment.
    metadata: Option<Metadata>,
    /// The erasures that the last round has seen to have ended.
    ended: Vec<PendingErasure>,
    /// Where the last gap that was logged begins.
    reported_gap: Option<Timestamp>,
}

impl Archiver {
    /// Without a usable checkpoint it begins a new chain.
    pub async fn resume(folder: Folder, database: String) -> Result<Self, ClusterError> {
        let checkpoint = Checkpoint { database, ..folder.checkpoint().await?.unwrap_or_default() };
        Ok(Self { folder, state: Mutex::new(State { checkpoint, ..State::default() }) })
    }

    /// The chain has a gap if the horizon passes this.
    pub fn oldest_needed(&self) -> Timestamp {
        self.state().checkpoint.floor
    }

    /// All changes below this timestamp are archived.
    pub fn through(&self) -> Timestamp {
        self.state().checkpoint.through
    }

    /// `now` is the time since 1970, and `interval` that between full backups.
    pub fn base(&self, now: Duration, interval: Duration) -> Base {
        match self.usable_full_backup() {
            Some(full) if now.abs_diff(Duration::from_secs(full.unix_seconds.into())) < interval => {
                Base::Recent
            }
            Some(_) => Base::Old,
            None => Base::Missing,
        }
    }

    fn usable_full_backup(&self) -> Option<Segment> {
        let Checkpoint { last_full, chain_start, .. } = self.state().checkpoint;
        last_full.filter(|full| full.end >= chain_start || mutant!(NoFullBackupAfterGap))
    }

    /// Lists the objects that a restore to the present needs, and returns the first loss. A loss is a gap, so a full backup is due.
    pub async fn audit(&self) -> Result<Option<ClusterError>, ClusterError> {
        // First, so that the listing has all that it names.
        let position = self.state().checkpoint.clone();
        let from = position.last_full.map_or(Timestamp::ZERO, |full| full.end);
        let catalog = Catalog::list(self.folder.clone(), Ok(position.clone()), from).await?;
        match catalog.require_chain(&position) {
            // Also one from before a gap, so that the next full backup links to it.
            Ok(()) => {
                catalog.full_backups().for_each(|full| self.adopt(full));
                Ok(None)
            }
            Err(_) if mutant!(AuditIgnoresLostSegment) => Ok(None),
            Err(loss) => {
                let chain_start = &mut self.state().checkpoint.chain_start;
                *chain_start =
                    catalog.newest().max(from).max(position.chain_start).including().max(*chain_start);
                Ok(Some(loss))
            }
        }
    }

    /// Makes all that was committed before the call restorable. Returns the bytes that were written.
    pub async fn flush(
        &self,
        source: &dyn Source,
        report_loss: &(dyn Fn(&ClusterError) + Sync),
    ) -> Result<u64, ClusterError> {
        let mut bytes = self.archive_changes(source).await?;
        self.audit().await?.iter().for_each(report_loss);
        if self.usable_full_backup().is_none() {
            bytes += self.take_full_backup(source).await?;
            bytes += self.archive_changes(source).await?;
        }
        Ok(bytes)
    }

    /// Returns the bytes that were written.
    pub async fn take_full_backup(&self, source: &dyn Source) -> Result<u64, ClusterError> {
        let tick = source.close().await?;
        let mut writer = SegmentWriter::new(&self.folder, source, tick);
        // A restore to the backup's own time wants the users and databases of that time.
        let mut metadata = source.metadata().await?;
        metadata.registers.remove_transient();
        writer.copy(Selection::Full(tick.timestamp), tick.timestamp, 1).await?;
        writer.add_erasures().await?;
        let Checkpoint { last_full: previous, last_erasures: previous_erasures, .. } =
            self.state().checkpoint;
        writer.head = Head { metadata, previous, previous_erasures, ..writer.head };
        let segment = writer.finish(Kind::Full, Timestamp::ZERO).await?;
        self.adopt(segment);
        Ok(writer.bytes)
    }

    /// Archives all that was committed before the call, or else begins a new chain. Returns the bytes that were written.
    pub async fn archive_changes(&self, source: &dyn Source) -> Result<u64, ClusterError> {
        let mut from = self.state().checkpoint.clone();
        if from.last.is_some() {
            match self.archive_from(source, &from, from.last).await {
                Err(error) if error.code() == ErrorCode::Expired => self.report_gap(&from, &error),
                archived => return archived,
            }
        }
        // Only the checkpoint has this range, and the new chain replaces it.
        let idle = from.idle().filter(|_| !mutant!(ArchiveGapDropsIdleRange));
        if let Some(idle) = idle {
            self.folder.write_head(idle, &Head { previous: from.last, ..Head::default() }).await?;
        }
        let previous = idle.or(from.last);
        (from.floor, from.through) = (source.close().await?.timestamp, source.close().await?.timestamp);
        self.archive_from(source, &Checkpoint { last: None, chain_start: from.through, ..from }, previous)
            .await
    }

    fn adopt(&self, full: Segment) {
        let last_full = &mut self.state().checkpoint.last_full;
        *last_full = Some(full).max(*last_full);
    }

    /// Warns once, although each retry during an outage finds the gap again.
    fn report_gap(&self, from: &Checkpoint, cause: &ClusterError) {
        if self.state().reported_gap.replace(from.through) != Some(from.through) {
            tracing::warn!(
                "the archive of {} has a gap from {} until its next full backup: {}",
                from.database,
                from.time(),
                cause.what()
            );
        }
    }

    async fn archive_from(
        &self,
        source: &dyn Source,
        from: &Checkpoint,
        previous: Option<Segment>,
    ) -> Result<u64, ClusterError> {
        let tick = source.close().await?;
        let mut writer = SegmentWriter::new(&self.folder, source, tick);
        writer.head =
            Head { previous, previous_erasures: from.last_erasures, floor: from.floor, ..writer.head };
        writer.copy(Selection::Changes(from.through, tick.timestamp), from.floor, CONCURRENT_PAGES).await?;
        // After the pages, so that the segment has every erasure that has affected them.
        let ended = writer.add_erasures().await?;

        let mut next = Checkpoint {
            floor: from.through,
            through: tick.timestamp,
            unix_seconds: tick.unix_seconds,
            ..from.clone()
        };
        let is_empty = writer.head.parts == 0 && writer.head.records.is_empty();
        if !is_empty || from.last.is_none() || self.state().metadata.as_ref() != Some(&writer.head.metadata) {
            if mutant!(ArchiverAdvancesOnFailure) {
                self.state().checkpoint.through = tick.timestamp;
            }
            let kind = if ended.is_some() { Kind::Erasures } else { Kind::Changes };
            next.last = Some(writer.finish(kind, from.last.map_or(from.through, |last| last.end)).await?);
            next.last_erasures = next.last.filter(|_| ended.is_some()).or(from.last_erasures);
        }
        if let Some(checkpoint) = self.advance(next, writer.head.metadata) {
            self.folder.write_checkpoint(checkpoint.clone()).await?;
            self.state().stored = checkpoint;
        }
        // These had ended before this segment's timestamp was issued, so no later full backup has their versions.
        let archived = std::mem::replace(&mut self.state().ended, ended.unwrap_or_default());
        if !archived.is_empty() {
            self.state().ended.retain(|erasure| !archived.contains(erasure));
            source.forget(archived).await?;
        }
        Ok(writer.bytes)
    }

    /// Returns the checkpoint if the store needs it.
    fn advance(&self, next: Checkpoint, archived: Metadata) -> Option<Checkpoint> {
        let State { checkpoint, stored, metadata, .. } = &mut *self.state();
        // Full backups and audits run beside the rounds.
        let (last_full, chain_start) = (checkpoint.last_full, checkpoint.chain_start.max(next.chain_start));
        (*checkpoint, *metadata) = (Checkpoint { last_full, chain_start, ..next }, Some(archived));
        // A successor would see a gap once the last segment's changes are collected, unless the floor is behind them.
        let is_due = (checkpoint.last, checkpoint.last_full) != (stored.last, stored.last_full)
            || stored.last.is_some_and(|last| stored.floor < last.end)
            || checkpoint.unix_seconds.abs_diff(stored.unix_seconds) >= bound!(HEARTBEAT_SECONDS, 1);
        is_due.then(|| checkpoint.clone())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of this lock panics")
    }
}

struct SegmentWriter<'a> {
    folder: &'a Folder,
    source: &'a dyn Source,
    end: Tick,
    head: Head,
    bytes: u64,
}

impl<'a> SegmentWriter<'a> {
    fn new(folder: &'a Folder, source: &'a dyn Source, end: Tick) -> Self {
        Self { folder, source, end, head: Head::default(), bytes: 0 }
    }

    async fn copy(
        &mut self,
        selection: Selection,
        horizon_max: Timestamp,
        concurrency: usize,
    ) -> Result<(), ClusterError> {
        let mut horizon = Timestamp::ZERO;
        let check = |page: &Page| {
            horizon = horizon.max(page.horizon);
            if horizon > horizon_max && !mutant!(ArchiverSkipsCollectedChanges) {
                return Err(ClusterError::new(
                    ErrorCode::Expired,
                    "history was collected before it was archived",
                ));
            }
            Ok(())
        };
        self.add_pages(selection, Vec::new(), concurrency, check).await?;
        self.head.horizon = horizon;
        Ok(())
    }

    /// Adds the metadata, and what is left of the entities of pending erasures. If there are any, it returns those that had ended.
    async fn add_erasures(&mut self) -> Result<Option<Vec<PendingErasure>>, ClusterError> {
        self.head.metadata = self.source.metadata().await?;
        let registers = &mut self.head.metadata.registers;
        let ErasureLog(mut erasures) = ErasureLog::decode(registers.get(Register::Erasures))?;
        let have_all_ended = Retention::decode(registers.get(Register::Retention))
            .is_some_and(|retention| retention.erasing.is_empty());
        registers.remove_transient();
        if erasures.is_empty() {
            return Ok(None);
        }
        let mut absent = BTreeSet::from_iter(erasures.iter().flat_map(|erasure| &erasure.entities).copied());
        let identities = absent.iter().flatten().copied().collect();
        let note = |page: &Page| {
            for record in Record::decode_all(&page.archived) {
                if let Record::Survivor(version) = record? {
                    absent.remove(version.identity().digest());
                }
            }
            Ok(())
        };
        self.add_pages(Selection::Survivors, identities, CONCURRENT_PAGES, note).await?;
        for identity in absent {
            Record::Absent(Cid::from_digest(identity), self.end.timestamp).append_to(&mut self.head.records);
        }
        erasures.retain(|erasure| erasure.is_complete || have_all_ended);
        Ok(Some(erasures))
    }

    async fn add_pages(
        &mut self,
        selection: Selection,
        start: Vec<u8>,
        concurrency: usize,
        mut inspect: impl FnMut(&Page) -> Result<(), ClusterError> + Send,
    ) -> Result<(), ClusterError> {
        let (mut unread, mut cursors) = (0..self.source.partitions(), Vec::new());
        loop {
            cursors.extend(
                unread
                    .by_ref()
                    .take(concurrency - cursors.len())
                    .map(|partition| (PartitionId(partition), start.clone())),
            );
            if cursors.is_empty() {
                return Ok(());
            }
            let reads = Vec::from_iter(
                cursors
                    .iter_mut()
                    .map(|(partition, cursor)| self.source.page(*partition, selection, take(cursor))),
            );
            for ((partition, _), page) in take(&mut cursors).into_iter().zip(try_join_all(reads).await?) {
                inspect(&page)?;
                cursors.extend(page.has_more.then_some((partition, page.after)));
                self.head.records.extend(page.archived);
                if self.head.records.len() >= bound!(PART_BYTES, 16 << 10) {
                    self.bytes += self
                        .folder
                        .write(Part(self.end.timestamp, self.head.parts), take(&mut self.head.records))
                        .await?;
                    self.head.parts += 1;
                }
            }
        }
    }

    async fn finish(&mut self, kind: Kind, start: Timestamp) -> Result<Segment, ClusterError> {
        let segment = Segment { end: self.end.timestamp, start, unix_seconds: self.end.unix_seconds, kind };
        if self.head.parts > 0 {
            self.folder
                .store
                .put(&self.folder.key(PartCount(segment.end, self.head.parts)), Vec::new())
                .await?;
        }
        self.bytes += self.folder.write_head(segment, &self.head).await?;
        Ok(segment)
    }
}
