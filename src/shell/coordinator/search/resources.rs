//! What the search indexes of all databases on a node share: memory, and permits to write and to merge files.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

use kotoba_placement::database::DatabaseId;
use kotoba_query::{Pool, Share};
use kotoba_runtime::MutexExt as _;
use kotoba_search::MergePermit;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A node has one writer for each this much query memory, within these bounds.
const QUERY_BYTES_PER_WRITER: usize = 128 << 20;
const WRITERS_MIN: usize = 2;
const WRITERS_MAX: usize = 8;
/// Open segments on a node. Each maps up to seven files, and Linux allows a process 65,530 mappings by default.
const SEGMENTS_MAX: usize = 6000;

#[derive(Debug)]
pub(crate) struct SearchResources {
    pool: Pool,
    ledger: Mutex<Ledger>,
    writers: Arc<Semaphore>,
    writers_max: usize,
    merges: Arc<Semaphore>,
}

/// What an index holds, or several do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Footprint {
    pub(super) bytes: usize,
    pub(super) segments: usize,
}

#[derive(Debug)]
struct Ledger {
    limit: Footprint,
    total: Footprint,
    databases: BTreeMap<DatabaseId, Footprint>,
}

/// An index's entry in the ledger and in the statements' pool, until it is dropped.
pub(super) struct Charge {
    resources: Arc<SearchResources>,
    database: DatabaseId,
    footprint: Footprint,
    memory: Share,
}

/// One database's queue for the node's writers. It cannot take all of them, nor fill their queue.
#[derive(Debug)]
pub(super) struct WriterQueue {
    own: Arc<Semaphore>,
    node: Arc<Semaphore>,
}

/// The right to hold a large batch of entities and to write an index's files.
pub(super) struct WriterPermit {
    _permits: [OwnedSemaphorePermit; 2],
}

impl SearchResources {
    /// Indexes get half of the statements' memory. Writers run on the scheduler's threads, so they follow its `parallelism`.
    pub(crate) fn new(pool: Pool, query_bytes: usize, parallelism: usize) -> Arc<Self> {
        let writers = (query_bytes / QUERY_BYTES_PER_WRITER).min(parallelism).clamp(WRITERS_MIN, WRITERS_MAX);
        Arc::new(Self {
            pool,
            ledger: Mutex::new(Ledger::new(Footprint { bytes: query_bytes / 2, segments: SEGMENTS_MAX })),
            writers: Arc::new(Semaphore::new(writers)),
            writers_max: writers,
            merges: Arc::new(Semaphore::new(writers)),
        })
    }

    /// The part of the statements' pool that indexes hold.
    pub(crate) fn held_bytes(&self) -> usize {
        self.pool.held_bytes()
    }

    pub(super) fn writer_queue(&self) -> WriterQueue {
        WriterQueue { own: Arc::new(Semaphore::new(self.writers_max - 1)), node: Arc::clone(&self.writers) }
    }

    pub(super) fn try_merge(&self) -> Option<MergePermit> {
        Some(Box::new(Arc::clone(&self.merges).try_acquire_owned().ok()?))
    }

    /// Whether indexes should free what only makes them faster.
    pub(super) fn is_short_of_memory(&self) -> bool {
        let ledger = self.ledger();
        ledger.total.bytes > ledger.limit.bytes / 2
    }

    pub(super) fn new_charge(self: &Arc<Self>, database: DatabaseId) -> Charge {
        let memory = Share::new(self.pool.clone(), "an index", usize::MAX);
        Charge { resources: Arc::clone(self), database, footprint: Footprint::default(), memory }
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.locked()
    }
}

impl Charge {
    /// Records what the index holds now. After an error, which names the limit, it is to be closed and counts no longer.
    pub(super) fn set(&mut self, footprint: Footprint) -> Result<(), String> {
        let verdict = self.resources.ledger().replace(self.database, self.footprint, footprint);
        self.footprint = if verdict.is_ok() { footprint } else { Footprint::default() };
        match footprint.bytes.checked_sub(self.memory.bytes()) {
            // Statements that fill the pool for a while are no reason to give the index up.
            Some(more) => drop(self.memory.hold(more)),
            None => self.memory.release(self.memory.bytes() - footprint.bytes),
        }
        verdict
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.resources.ledger().remove(self.database, self.footprint);
    }
}

impl Ledger {
    fn new(limit: Footprint) -> Self {
        Self { limit, total: Footprint::default(), databases: BTreeMap::new() }
    }

    /// Above a limit, only databases with more than an equal share of it are refused. So the total exceeds the limit until their
    /// indexes next report, which each does every second.
    fn replace(&mut self, database: DatabaseId, before: Footprint, after: Footprint) -> Result<(), String> {
        self.remove(database, before);
        let own = self.databases.entry(database).or_default();
        (*own, self.total) = (own.plus(after), self.total.plus(after));
        let (own, Self { limit, total, databases }) = (*own, &*self);
        let exceeds = |part: fn(&Footprint) -> usize| {
            part(total) > part(limit) && part(&own) > part(limit) / databases.len()
        };
        let exceeded = if exceeds(|it| it.bytes) {
            format!(
                "the {} MiB that all indexes share; next: drop indexes, or raise --query-memory",
                limit.bytes >> 20
            )
        } else if after.segments > 0 && exceeds(|it| it.segments) {
            format!("the {} segments that a node keeps open; next: drop full-text indexes", limit.segments)
        } else {
            return Ok(());
        };
        self.remove(database, after);
        Err(format!("more than its database's part of {exceeded}"))
    }

    fn remove(&mut self, database: DatabaseId, footprint: Footprint) {
        self.total = self.total.minus(footprint);
        let own = self.databases.remove(&database).unwrap_or_default().minus(footprint);
        self.databases.extend((own != Footprint::default()).then_some((database, own)));
    }
}

impl Footprint {
    fn plus(self, other: Self) -> Self {
        Self { bytes: self.bytes + other.bytes, segments: self.segments + other.segments }
    }

    fn minus(self, other: Self) -> Self {
        Self { bytes: self.bytes - other.bytes, segments: self.segments - other.segments }
    }
}

impl WriterQueue {
    pub(super) async fn acquire(&self) -> WriterPermit {
        let own = Arc::clone(&self.own).acquire_owned().await.expect("it is never closed");
        let node = Arc::clone(&self.node).acquire_owned().await.expect("it is never closed");
        WriterPermit { _permits: [own, node] }
    }

    /// `None` also while others wait.
    pub(super) fn try_acquire(&self) -> Option<WriterPermit> {
        let take = |semaphore: &Arc<Semaphore>| Arc::clone(semaphore).try_acquire_owned().ok();
        Some(WriterPermit { _permits: [take(&self.own)?, take(&self.node)?] })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn bytes(mib: usize) -> Footprint {
        Footprint { bytes: mib * MIB, segments: 0 }
    }

    #[test]
    fn a_database_may_fill_the_memory_until_another_needs_its_share() {
        let pool = Pool::new(200 * MIB);
        let resources = SearchResources::new(pool.clone(), 200 * MIB, 1);
        let [mut first, mut second, mut newcomer] = [1, 1, 2].map(|id| resources.new_charge(DatabaseId(id)));
        assert_eq!((first.set(bytes(40)), second.set(bytes(60))), (Ok(()), Ok(())));
        assert_eq!(newcomer.set(bytes(30)), Ok(()));
        assert!(second.set(bytes(60)).unwrap_err().contains("100 MiB"));
        assert_eq!(first.set(bytes(40)), Ok(()), "one index was enough to give up");
        assert!(newcomer.set(bytes(61)).is_err());
        drop((first, second, newcomer));
        assert_eq!((pool.held_bytes(), resources.ledger().total), (0, Footprint::default()));
    }

    #[test]
    fn segments_are_bounded_whatever_the_memory() {
        let mut charge = SearchResources::new(Pool::new(usize::MAX), usize::MAX, 1).new_charge(DatabaseId(1));
        assert_eq!(charge.set(Footprint { bytes: 1, segments: SEGMENTS_MAX }), Ok(()));
        assert!(charge.set(Footprint { bytes: 1, segments: SEGMENTS_MAX + 1 }).is_err());
    }

    #[test]
    fn writers_are_bounded_and_one_database_leaves_one_to_others() {
        let resources = SearchResources::new(Pool::new(256 * MIB), 256 * MIB, 16);
        let [busy, quiet, third] = [(); 3].map(|()| resources.writer_queue());
        let held = [&busy, &busy, &quiet, &third].map(WriterQueue::try_acquire);
        assert_eq!(held.each_ref().map(Option::is_some), [true, false, true, false]);
        drop(held);
        assert!(third.try_acquire().is_some());
    }
}
