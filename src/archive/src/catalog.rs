//! The objects of one database: which times they restore, whether they are whole, and which may go.

use std::{collections::BTreeSet, time::Duration};

use futures_util::{StreamExt as _, future::try_join_all, stream};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::Timestamp;

use crate::{
    Checkpoint, Folder, Kind, Segment,
    format::{ExpiryMarker, Part},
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
    marker: ExpiryMarker,
    /// What an expiry may delete: the names of all segments, parts and markers, with their timestamps.
    objects: Vec<(Timestamp, String)>,
    pub bytes: u64,
}

impl Catalog {
    pub async fn read(folder: Folder) -> Result<Self, ClusterError> {
        // First, so that the listing has all that it names.
        let checkpoint = folder.checkpoint().await?;
        let (mut segments, mut objects, mut bytes) = (Vec::new(), Vec::new(), 0);
        let mut marker = ExpiryMarker::default();
        let mut visit = |name: &str, size| {
            if let Ok(segment) = name.parse::<Segment>() {
                segments.push(segment);
                objects.push((segment.end, name.to_owned()));
            } else if let Some(Part(end, _)) = Part::parse(name) {
                objects.push((end, name.to_owned()));
            } else if let Some(found) = ExpiryMarker::parse(name) {
                marker = marker.max(found);
                // Only a later marker covers it.
                objects.push((Timestamp(found.0.0.saturating_add(1)), name.to_owned()));
            }
            bytes += size;
        };
        folder.store.list(&folder.path, &mut visit).await?;
        segments.retain(|segment| segment.end > marker.0);
        segments.sort_unstable();
        let idle = segments.extract_if(.., |segment| segment.kind == Kind::Idle).collect();
        Ok(Self { folder, checkpoint, segments, idle, marker, objects, bytes })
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

    /// Reads every object, and returns what is missing or damaged.
    pub async fn verify(&self, progress: &(dyn Fn() + Sync)) -> Result<BTreeSet<String>, ClusterError> {
        let is_empty = self.full_backups().next().is_none();
        let mut problems =
            BTreeSet::from_iter(is_empty.then(|| format!("{} has no full backup", self.folder.path)));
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
            Err(error) => note(Err(error.clone()))?,
        }
        let read = |segment: Segment| async move { (segment, self.folder.head(segment).await) };
        let mut heads =
            stream::iter([&self.segments[..], &self.idle].concat()).map(read).buffered(CONCURRENT_REQUESTS);
        let mut parts = Vec::new();
        while let Some((segment, head)) = heads.next().await {
            progress();
            note(head.and_then(|head| {
                parts.extend((0..head.parts).map(|number| Part(segment.end, number)));
                require(head.previous).and(require(head.previous_erasures))
            }))?;
        }
        for part in parts {
            progress();
            note(self.folder.read(part).await.map(drop))?;
        }
        Ok(problems)
    }

    /// The marker that leaves what restores to times from `unix_seconds` on need.
    fn marker_for(&self, unix_seconds: u64) -> ExpiryMarker {
        let kept = self.full_backups().take_while(|full| u64::from(full.unix_seconds) <= unix_seconds).last();
        kept.map_or(self.marker, |kept| ExpiryMarker(Timestamp(kept.end.0 - 1)))
    }

    /// The keys of the objects that a marker covers.
    fn expired(&self, marker: ExpiryMarker) -> Vec<String> {
        self.objects
            .iter()
            .filter(|(end, _)| *end <= marker.0)
            .map(|(_, name)| self.folder.key(name))
            .collect()
    }

    /// How many objects [`Self::expire`] deletes.
    pub fn count_expired(&self, unix_seconds: u64) -> usize {
        self.expired(self.marker_for(unix_seconds)).len()
    }

    /// Deletes what only restores to times before `unix_seconds` need, and what an interrupted expiry has left.
    pub async fn expire(&self, unix_seconds: u64, progress: &(dyn Fn() + Sync)) -> Result<(), ClusterError> {
        let marker = self.marker_for(unix_seconds);
        if marker > self.marker {
            self.folder.store.put(&self.folder.key(marker), Vec::new()).await?;
        }
        for keys in self.expired(marker).chunks(CONCURRENT_REQUESTS) {
            try_join_all(Vec::from_iter(keys.iter().map(|key| self.folder.store.delete(key)))).await?;
            keys.iter().for_each(|_| progress());
        }
        Ok(())
    }
}
