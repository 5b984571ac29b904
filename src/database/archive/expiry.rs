//! Decides which objects no restore within a period needs, and deletes them.
//!
//! A backup is old only if both the wall clock and the database's timestamps say so. Timestamps follow a monotonic clock, so a wrong
//! wall clock expires nothing.

use std::time::Duration;

use futures_util::future::try_join_all;
use kotoba_error::ClusterError;
use kotoba_placement::TimeAnchors;
use kotoba_txn::Timestamp;

use crate::{CHECKPOINT, Catalog, Folder, Tick, catalog::CONCURRENT_REQUESTS, format::ExpiryMarker};

/// The beginning of the period that must stay restorable, by both clocks.
#[derive(Clone, Copy, Debug)]
pub struct Cutoff {
    pub(crate) timestamp: Timestamp,
    pub(crate) unix_seconds: u64,
}

impl Cutoff {
    /// `issued` is a recent timestamp of the database. The anchors tell which timestamps were skipped, and so are no time.
    pub fn new(keep: Duration, issued: Timestamp, anchors: &TimeAnchors, unix_seconds: u64) -> Self {
        Self {
            timestamp: Timestamp(anchors.before(issued.0, keep.as_micros().try_into().unwrap_or(u64::MAX))),
            unix_seconds: Duration::from_secs(unix_seconds).saturating_sub(keep).as_secs(),
        }
    }

    pub fn has_passed(self, tick: Tick) -> bool {
        tick.timestamp <= self.timestamp && u64::from(tick.unix_seconds) <= self.unix_seconds
    }
}

/// The deletions in one folder.
#[derive(Debug)]
pub struct Expiry {
    folder: Folder,
    /// Written first, unless the folder has it.
    marker: Option<ExpiryMarker>,
    objects: Vec<String>,
    /// Deleted last and in this order, so that an interrupted expiry of a whole folder is resumed.
    remains: Vec<String>,
}

impl Catalog {
    /// What only restores to times before the cutoff need, and what an interrupted expiry has left.
    pub fn expiry(&self, cutoff: Cutoff) -> Expiry {
        let kept = self
            .full_backups()
            .rfind(|full| cutoff.has_passed(full.tick()) && self.missing_part(*full).is_none());
        self.expiry_up_to(kept.map_or(self.marker, |kept| ExpiryMarker(Timestamp(kept.end.0 - 1))))
    }

    /// The whole folder, if its database was destroyed before a cutoff of the default database.
    pub fn final_expiry(&self, cutoff: Cutoff) -> Option<Expiry> {
        cutoff.has_passed(self.destroyed()?).then(|| {
            let tombstones = self.tombstones.iter().map(ToString::to_string);
            let remains =
                [CHECKPOINT.to_owned(), ExpiryMarker::ALL.to_string()].into_iter().chain(tombstones);
            Expiry { remains: remains.collect(), ..self.expiry_up_to(ExpiryMarker::ALL) }
        })
    }

    fn expiry_up_to(&self, marker: ExpiryMarker) -> Expiry {
        let covered = self.objects.iter().filter(|(end, _)| *end <= marker.0);
        Expiry {
            folder: self.folder.clone(),
            marker: (marker > self.marker).then_some(marker),
            objects: covered.map(|(_, name)| name.clone()).collect(),
            remains: Vec::new(),
        }
    }
}

impl Expiry {
    pub fn count(&self) -> usize {
        self.objects.len() + self.remains.len()
    }

    pub async fn run(&self, progress: &(dyn Fn() + Sync)) -> Result<(), ClusterError> {
        let Self { folder, marker, objects, remains } = self;
        if let Some(marker) = marker {
            folder.store.put(&folder.key(marker), Vec::new()).await?;
        }
        for names in objects.chunks(CONCURRENT_REQUESTS).chain(remains.chunks(1)) {
            let keys = Vec::from_iter(names.iter().map(|name| folder.key(name)));
            try_join_all(Vec::from_iter(keys.iter().map(|key| folder.store.delete(key)))).await?;
            keys.iter().for_each(|_| progress());
        }
        Ok(())
    }
}
