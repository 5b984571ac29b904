//! The objects of one database: which times they restore, and whether they are whole.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::{StreamExt as _, stream};
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_txn::Timestamp;

use crate::{
    Checkpoint, Folder, Kind, Segment, Tick, UNFINISHED,
    format::{ExpiryMarker, Part, PartCount, Tombstone},
    unusable,
};

pub(crate) const CONCURRENT_REQUESTS: usize = 8;
/// How often a further database is archived while it is idle.
pub const IDLE_INTERVAL: Duration = Duration::from_mins(5);

#[derive(Debug)]
pub struct Catalog {
    pub folder: Folder,
    pub checkpoint: Result<Checkpoint, ClusterError>,
    /// The segments with records and metadata, sorted by their ends.
    pub segments: Vec<Segment>,
    /// Those of [`Kind::Idle`].
    pub(crate) idle: Vec<Segment>,
    /// The newest marker. The segments that it covers are left out.
    pub(crate) marker: ExpiryMarker,
    pub(crate) tombstones: Vec<Tombstone>,
    /// The listed parts, and how many there should be, by the ends of their segments.
    parts: BTreeSet<(Timestamp, u32)>,
    part_counts: BTreeMap<Timestamp, u32>,
    /// What an expiry may delete: each name with the lowest marker that covers it.
    pub(crate) objects: Vec<(Timestamp, String)>,
    pub bytes: u64,
}

impl Catalog {
    pub async fn read(folder: Folder) -> Result<Self, ClusterError> {
        // First, so that the listing has all that it names.
        let checkpoint = folder.checkpoint().await?;
        Self::list(folder, checkpoint, Timestamp::ZERO).await
    }

    /// Lists only the objects that end at or above a timestamp.
    pub(crate) async fn list(
        folder: Folder,
        checkpoint: Result<Checkpoint, ClusterError>,
        from: Timestamp,
    ) -> Result<Self, ClusterError> {
        let (segments, idle, marker, tombstones, parts, part_counts, objects, bytes) = Default::default();
        let mut catalog = Self {
            folder: folder.clone(),
            checkpoint,
            segments,
            idle,
            marker,
            tombstones,
            parts,
            part_counts,
            objects,
            bytes,
        };
        let after = if from == Timestamp::ZERO { String::new() } else { format!("{:020}", from.0) };
        folder.store.list(&folder.path, &after, &mut |name, size| catalog.add(name, size)).await?;
        catalog.segments.retain(|segment| segment.end > catalog.marker.0);
        catalog.segments.sort_unstable();
        catalog.idle = catalog.segments.extract_if(.., |segment| segment.kind == Kind::Idle).collect();
        Ok(catalog)
    }

    fn add(&mut self, name: &str, size: u64) {
        self.bytes += size;
        let end = if let Some((unfinished, _)) = name.split_once(UNFINISHED) {
            // An object with records may still be in the making until a later full backup exists. Any other is written again.
            let segment = unfinished.parse().ok().map(|segment: Segment| segment.end);
            segment.or(Part::parse(unfinished).map(|part| part.0)).unwrap_or(Timestamp(1))
        } else if let Ok(segment) = name.parse::<Segment>() {
            self.segments.push(segment);
            segment.end
        } else if let Some(Part(end, number)) = Part::parse(name) {
            self.parts.insert((end, number));
            end
        } else if let Some(PartCount(end, count)) = PartCount::parse(name) {
            self.part_counts.insert(end, count);
            end
        } else if let Some(marker) = ExpiryMarker::parse(name) {
            self.marker = self.marker.max(marker);
            // Only a later marker covers it.
            Timestamp(marker.0.0.saturating_add(1))
        } else {
            return self.tombstones.extend(Tombstone::parse(name));
        };
        self.objects.push((end, name.to_owned()));
    }

    /// A tick of the default database before which this one was destroyed.
    pub fn destroyed(&self) -> Option<Tick> {
        self.tombstones.iter().map(|tombstone| tombstone.0).min_by_key(|tick| tick.timestamp)
    }

    /// The highest timestamp that is archived.
    pub fn newest(&self) -> Timestamp {
        let through = self.checkpoint.as_ref().map_or(Timestamp::ZERO, |checkpoint| checkpoint.through);
        self.segments.last().map_or(through, |last| last.end.max(through))
    }

    pub fn full_backups(&self) -> impl DoubleEndedIterator<Item = Segment> {
        self.segments.iter().copied().filter(|segment| segment.kind == Kind::Full)
    }

    /// The changes that follow a full backup without a gap. Those of different archivers may overlap.
    pub(crate) fn chain(&self, full: Segment) -> impl Iterator<Item = Segment> {
        let mut reached = full.end;
        self.segments.iter().copied().filter(move |segment| {
            let follows = segment.kind != Kind::Full && (segment.start..segment.end).contains(&reached);
            reached = if follows { segment.end } else { reached };
            follows
        })
    }

    /// The first and last segment of each period that can be restored. The last may be [`Kind::Idle`].
    pub fn periods(&self) -> Vec<(Segment, Segment)> {
        let mut periods = Vec::<(Segment, Segment)>::new();
        for full in self.full_backups() {
            if periods.last().is_none_or(|(_, last)| last.end < full.end) {
                let last = self.chain(full).last().unwrap_or(full);
                periods.push((full, self.idle_after(last.end).unwrap_or(last)));
            }
        }
        periods
    }

    /// The longest range without changes that continues from a timestamp.
    pub(crate) fn idle_after(&self, reached: Timestamp) -> Option<Segment> {
        let current = self.checkpoint.as_ref().ok().and_then(Checkpoint::idle);
        self.idle
            .iter()
            .copied()
            .chain(current)
            .filter(|idle| (idle.start..idle.end).contains(&reached))
            .max()
    }

    /// The range with which the archive of a further database ends idle, less than an [`IDLE_INTERVAL`] before a timestamp.
    pub fn idle_before(&self, wanted: Timestamp) -> Option<Segment> {
        let idle =
            self.idle_after(self.segments.last()?.end).filter(|_| !self.folder.database.is_default())?;
        let age = Duration::from_micros(wanted.0.saturating_sub(idle.end.0));
        // The checkpoint may be a heartbeat older than the last round.
        (!age.is_zero() && age < IDLE_INTERVAL + Duration::from_mins(1)).then_some(idle)
    }

    /// Fails if a segment that is referred to is missing, and ends above a timestamp.
    pub(crate) fn require(&self, segment: Option<Segment>, above: Timestamp) -> Result<(), ClusterError> {
        let is_listed =
            |segment: &Segment| self.segments.binary_search(segment).is_ok() || self.idle.contains(segment);
        let missing = segment.filter(|segment| segment.end > above && !is_listed(segment));
        missing.map_or(Ok(()), |segment| Err(self.folder.missing(segment)))
    }

    /// Fails if the oldest full backup has a predecessor that has not expired.
    pub(crate) async fn require_oldest_full_backup(&self) -> Result<(), ClusterError> {
        let Some(oldest) = self.full_backups().next() else { return Ok(()) };
        self.require(self.folder.head(oldest).await?.previous, self.marker.0)
    }

    pub(crate) fn missing_part(&self, Segment { end, .. }: Segment) -> Option<Part> {
        // An earlier release wrote no count.
        let highest = || self.parts.range((end, 0)..=(end, u32::MAX)).next_back().map(|(_, number)| *number);
        let count = self.part_counts.get(&end).copied().or_else(highest)?;
        (0..count).find(|number| !self.parts.contains(&(end, *number))).map(|number| Part(end, number))
    }

    /// Fails if an object is lost that a restore of an archiver's position needs, judging by names alone.
    pub(crate) fn require_chain(&self, position: &Checkpoint) -> Result<(), ClusterError> {
        let known = position.last_full.filter(|full| full.end >= position.chain_start);
        let lowest = known.map_or(position.chain_start, |full| full.end);
        let Some(base) = self.full_backups().next_back().filter(|full| full.end >= lowest) else {
            return known.map_or(Ok(()), |full| Err(self.folder.missing(full)));
        };
        let mut needed = self.segments.iter().filter(|segment| segment.end >= base.end);
        if let Some(part) = needed.find_map(|segment| self.missing_part(*segment)) {
            return Err(self.folder.missing(part));
        }
        let reached = self.chain(base).last().unwrap_or(base);
        if position.last.is_some_and(|last| last.end > reached.end) {
            let path = &self.folder.path;
            return Err(unusable(format!("the archive's segment after {path}/{reached} is missing")));
        }
        self.require(position.last_erasures, base.end)
    }

    /// Reads every object, and returns what is missing or damaged. It begins again if an expiry has deleted objects meanwhile.
    pub async fn verify(&self, progress: &(dyn Fn() + Sync)) -> Result<BTreeSet<String>, ClusterError> {
        let (mut problems, mut marker) = (self.find_problems(progress).await?, self.marker);
        while !problems.is_empty() {
            let again = Self::read(self.folder.clone()).await?;
            if again.bytes == 0 && self.destroyed().is_some() {
                return Ok(BTreeSet::new());
            }
            if again.marker <= marker {
                break;
            }
            (problems, marker) = (again.find_problems(progress).await?, again.marker);
        }
        Ok(problems)
    }

    async fn find_problems(&self, progress: &(dyn Fn() + Sync)) -> Result<BTreeSet<String>, ClusterError> {
        // A destroyed database may never have had a full backup, or its folder is being deleted.
        let is_empty = self.full_backups().next().is_none();
        let is_void = is_empty && self.destroyed().is_some();
        let mut problems = BTreeSet::from_iter(
            (is_empty && !is_void).then(|| format!("{} has no full backup", self.folder.path)),
        );
        let mut note = |checked: Result<(), ClusterError>| match checked {
            Err(error) if error.code() == ErrorCode::Backup => Ok(_ = problems.insert(error.what())),
            checked => checked,
        };
        let require = |segment| self.require(segment, self.marker.0);
        match &self.checkpoint {
            Ok(checkpoint) => [checkpoint.last, checkpoint.last_erasures, checkpoint.last_full]
                .into_iter()
                .map(require)
                .try_for_each(&mut note)?,
            Err(_) if is_void => {}
            Err(error) => note(Err(error.clone()))?,
        }
        let read = |segment: Segment| async move { (segment, self.folder.head(segment).await) };
        let mut heads =
            stream::iter([&self.segments[..], &self.idle].concat()).map(read).buffered(CONCURRENT_REQUESTS);
        let mut part_counts = Vec::new();
        while let Some((segment, head)) = heads.next().await {
            progress();
            note(head.and_then(|head| {
                part_counts.push((segment.end, head.parts));
                require(head.previous).and(require(head.previous_erasures))
            }))?;
        }
        for (end, count) in part_counts {
            for number in 0..count {
                progress();
                let read = self.folder.read(Part(end, number)).await.map(drop);
                // A head may claim billions of parts, so of those beyond the listed ones only the first is reported.
                let is_last =
                    read.is_err() && self.parts.range((end, number)..=(end, u32::MAX)).next().is_none();
                note(read)?;
                if is_last {
                    break;
                }
            }
        }
        Ok(problems)
    }
}
