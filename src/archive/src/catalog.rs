//! The objects of one database: which times they restore, whether they are whole, and which may go.

use std::{collections::BTreeSet, time::Duration};

use futures_util::{StreamExt as _, future::try_join_all, stream};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::Timestamp;

use crate::{Checkpoint, Folder, Kind, Segment, format::Part, unusable};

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
    parts: Vec<Part>,
    pub bytes: u64,
}

impl Catalog {
    pub async fn read(folder: Folder) -> Result<Self, ClusterError> {
        // First, so that the listing has all that it names.
        let checkpoint = folder.checkpoint().await?;
        let (mut segments, mut parts, mut bytes) = (Vec::<Segment>::new(), Vec::new(), 0);
        let mut visit = |name: &str, size| {
            segments.extend(name.parse::<Segment>());
            parts.extend(Part::parse(name));
            bytes += size;
        };
        folder.store.list(&folder.path, &mut visit).await?;
        segments.sort_unstable();
        let idle = segments.extract_if(.., |segment| segment.kind == Kind::Idle).collect();
        Ok(Self { folder, checkpoint, segments, idle, parts, bytes })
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

    /// Fails if the oldest full backup had a predecessor whose changes are still there. A completed expiry deletes both.
    pub(crate) async fn require_oldest_full_backup(&self) -> Result<(), ClusterError> {
        let Some(oldest) = self.full_backups().next().filter(|oldest| *oldest != self.segments[0]) else {
            return Ok(());
        };
        self.folder.head(oldest).await?.previous.map_or(Ok(()), |previous| {
            let missing = self.folder.missing(previous).what();
            Err(unusable(format!(
                "{missing}: if it has expired, `archive expire` deletes the changes that it has left"
            )))
        })
    }

    /// Reads every object, and returns what is missing or damaged.
    pub async fn verify(&self, progress: &(dyn Fn() + Sync)) -> Result<BTreeSet<String>, ClusterError> {
        let oldest = self.full_backups().next().map(|full| full.end);
        let mut problems =
            BTreeSet::from_iter(oldest.is_none().then(|| format!("{} has no full backup", self.folder.path)));
        let mut note = |checked: Result<(), ClusterError>| match checked {
            Err(error) if error.code() == ErrorCode::Backup => Ok(_ = problems.insert(error.what())),
            checked => checked,
        };
        let require = |segment| self.require(segment, oldest.unwrap_or_default());
        match &self.checkpoint {
            Ok(checkpoint) => [checkpoint.last, checkpoint.last_erasures, checkpoint.last_full]
                .into_iter()
                .map(require)
                .try_for_each(&mut note)?,
            Err(error) => note(Err(error.clone()))?,
        }
        note(self.require_oldest_full_backup().await)?;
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

    /// The objects that no restore to a time from `unix_seconds` on needs. Full backups come first, so that an interrupted expiry
    /// leaves none that lacks its later erasures.
    pub(crate) fn expired(&self, unix_seconds: u64) -> Vec<Vec<String>> {
        let Some(kept) =
            self.full_backups().take_while(|full| u64::from(full.unix_seconds) <= unix_seconds).last()
        else {
            return Vec::new();
        };
        let (full, changes): (Vec<&Segment>, _) = self
            .segments
            .iter()
            .chain(&self.idle)
            .filter(|segment| segment.end < kept.end)
            .partition(|segment| segment.kind == Kind::Full);
        let parts =
            self.parts.iter().filter(|part| part.0 < kept.end).map(|part| self.folder.key(part)).collect();
        [full, changes]
            .into_iter()
            .map(|segments| segments.iter().map(|segment| self.folder.key(segment)).collect())
            .chain([parts])
            .collect()
    }

    /// How many objects [`Self::expire`] deletes.
    pub fn count_expired(&self, unix_seconds: u64) -> usize {
        self.expired(unix_seconds).iter().map(Vec::len).sum()
    }

    /// Deletes what only restores to times before `unix_seconds` need.
    pub async fn expire(&self, unix_seconds: u64, progress: &(dyn Fn() + Sync)) -> Result<(), ClusterError> {
        for keys in self.expired(unix_seconds) {
            for keys in keys.chunks(CONCURRENT_REQUESTS) {
                try_join_all(Vec::from_iter(keys.iter().map(|key| self.folder.store.delete(key)))).await?;
                keys.iter().for_each(|_| progress());
            }
        }
        Ok(())
    }
}
