//! Finds and reads the segments that make up an archived time.

use std::{ops::Range, path::Path};

use futures_util::future::try_join_all;
use kotoba_base::limits::PARTITIONS_MAX;
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_placement::Register;
use kotoba_txn::Timestamp;

use crate::{
    Catalog, Checkpoint, Kind, Metadata, Segment, catalog::CONCURRENT_REQUESTS, format::Part, merge::Merger,
    unusable,
};

/// The archived records that make up a snapshot.
pub struct Merged {
    pub snapshot: Timestamp,
    pub merger: Merger,
    /// That of the last segment up to the snapshot, and that of the segment which includes it.
    pub metadata: Metadata,
    pub later: Metadata,
    /// Those segments, if their users, settings or databases differ.
    pub changed_between: Option<[Segment; 2]>,
}

impl Catalog {
    /// That of the newest segment which can be read. Its anchors convert times.
    pub async fn latest_metadata(&self) -> Result<Metadata, ClusterError> {
        let mut failure = None;
        for segment in self.segments.iter().rev() {
            match self.folder.head(*segment).await {
                Err(error) if error.code() == ErrorCode::Backup => _ = failure.get_or_insert(error),
                head => return head.map(|head| head.metadata),
            }
        }
        Err(failure.unwrap_or_else(|| self.empty()))
    }

    /// Reads the records of a snapshot, by default the newest. Large ones are sorted in temporary files in `dir`.
    pub async fn merge(
        &self,
        as_of: Option<Timestamp>,
        dir: &Path,
        progress: &(dyn Fn() + Sync),
    ) -> Result<Merged, ClusterError> {
        let (snapshot, mut plan) = self.plan(as_of).await?;
        let (base, last) = (plan[0].0, plan[plan.len() - 1].0);
        // A user or database that was dropped just after the snapshot is still there.
        let before =
            plan.iter().map(|(segment, _)| *segment).rfind(|segment| segment.end <= snapshot).unwrap_or(base);
        let is_planned =
            |segment: &Segment| plan.binary_search_by_key(segment, |(planned, _)| *planned).is_ok();
        let erasures = self.segments.iter().filter(|segment| {
            segment.kind == Kind::Erasures
                && segment.end > base.end
                && !is_planned(segment)
                && !mutant!(RestoreIgnoresLaterErasures)
        });
        let erasures = erasures.copied().chain(self.full_backup_ahead().filter(|full| *full != base));
        plan.extend(Vec::from_iter(erasures.map(|segment| (segment, Range::default()))));
        self.require(self.last_erasures().await?, base.end)?;

        let (mut merger, mut metadata, mut later) =
            (Merger::new(dir, snapshot), Metadata::default(), Metadata::default());
        for planned in plan.chunks(CONCURRENT_REQUESTS) {
            let heads =
                try_join_all(Vec::from_iter(planned.iter().map(|(segment, _)| self.folder.head(*segment))))
                    .await?;
            for ((segment, range), head) in planned.iter().zip(heads) {
                self.require(head.previous_erasures, base.end)?;
                for number in 0..head.parts {
                    merger.add(&self.folder.read(Part(segment.end, number)).await?, range, &head)?;
                    progress();
                }
                merger.add(&head.records, range, &head)?;
                progress();
                if *segment == before {
                    metadata.clone_from(&head.metadata);
                }
                if *segment == last {
                    later = head.metadata;
                }
            }
        }
        if !(1..=PARTITIONS_MAX).contains(&metadata.partitions) {
            return Err(self.folder.damaged(before));
        }

        let has_changed = metadata.databases != later.databases
            || [Register::Users, Register::Settings]
                .iter()
                .any(|name| metadata.registers.get(*name) != later.registers.get(*name));
        Ok(Merged {
            snapshot,
            merger,
            metadata,
            later,
            changed_between: has_changed.then_some([before, last]),
        })
    }

    /// The newest full backup, if no round has passed it. It may be the only segment with the latest erasures.
    fn full_backup_ahead(&self) -> Option<Segment> {
        let Checkpoint { last_full, through, .. } = self.checkpoint.clone().unwrap_or_default();
        self.segments.last().copied().max(last_full).filter(|it| it.kind == Kind::Full && it.end > through)
    }

    async fn last_erasures(&self) -> Result<Option<Segment>, ClusterError> {
        match (&self.checkpoint, self.segments.last()) {
            (Ok(checkpoint), _) => Ok(checkpoint.last_erasures),
            (Err(_), Some(newest)) => Ok(self.folder.head(*newest).await?.previous_erasures),
            (Err(_), None) => Ok(None),
        }
    }

    /// The snapshot, and the segments that make it up, each with the timestamps to take from it.
    async fn plan(
        &self,
        as_of: Option<Timestamp>,
    ) -> Result<(Timestamp, Vec<(Segment, Range<Timestamp>)>), ClusterError> {
        let newest = *self.segments.last().ok_or_else(|| self.empty())?;
        let checkpoint = match (&self.checkpoint, as_of) {
            (Err(error), None) => {
                return Err(unusable(format!(
                    "{}, so the newest time is unknown: name one with --as-of",
                    error.what()
                )));
            }
            (checkpoint, _) => checkpoint.clone().unwrap_or_default(),
        };
        let wanted = as_of.unwrap_or(self.newest());
        let Some(base) = self.full_backups().rfind(|full| full.end <= wanted) else {
            self.require(checkpoint.last_full.filter(|full| full.end <= wanted), Timestamp::ZERO)?;
            self.require_oldest_full_backup().await?;
            return Err(self.not_archived(wanted));
        };
        let (mut plan, mut reached) = (vec![(base, Timestamp::ZERO..base.end)], base.end);
        for segment in self.chain(base) {
            if reached < wanted {
                plan.push((segment, reached..segment.end.min(wanted)));
                reached = segment.end;
            }
        }
        if reached >= wanted {
            return Ok((wanted, plan));
        }
        if let Some(idle) = self.idle_after(reached).filter(|idle| idle.end >= wanted) {
            // The object's checksum covers its name.
            if self.idle.contains(&idle) {
                self.folder.read(idle).await?;
            }
            return Ok((reached, plan));
        }
        match self.segments.iter().chain(&self.idle).filter(|segment| segment.start > reached).min() {
            Some(next) => self.require(self.folder.head(*next).await?.previous, reached)?,
            None => self.require(checkpoint.last, reached)?,
        }
        let newest_base = match self.full_backups().find(|full| full.end > wanted) {
            Some(next) => self.folder.head(next).await?.previous,
            None => checkpoint.last_full,
        };
        self.require(newest_base.filter(|full| full.end <= wanted), reached)?;
        match &self.checkpoint {
            // Only the checkpoint has the range after the last segment.
            Err(error) if reached >= newest.end => Err(error.clone()),
            _ => Err(self.not_archived(wanted)),
        }
    }

    fn not_archived(&self, wanted: Timestamp) -> ClusterError {
        let describe = |(first, last): (Segment, Segment)| {
            format!("timestamps {} to {} ({} to {})", first.end, last.end, first.time(), last.time())
        };
        let periods = Vec::from_iter(self.periods().into_iter().map(describe)).join(" and ");
        let periods = if periods.is_empty() { "no complete full backup" } else { &periods };
        ClusterError::new(
            ErrorCode::Usage,
            format!("timestamp {wanted} is not archived: {} has {periods}", self.folder.path),
        )
    }

    fn empty(&self) -> ClusterError {
        unusable(format!("the archive has no segment in {}", self.folder.path))
    }
}
