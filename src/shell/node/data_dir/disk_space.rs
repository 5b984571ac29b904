//! Monitors free disk space, and blocks writers at a reserve.
//!
//! With less than the reserve free, the WAL starts no segment, and the applier pauses until there is space again. Meanwhile the node leads
//! nothing: the driver checks the disk too, and transfers leaderships while the applier still completes the writes in flight.
//!
//! If a group has no majority without the full disks, those nodes use their reserves instead. That keeps reads, backups, retention and
//! membership changes working, while new data is refused.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kotoba_runtime::{fs, thread};
use tokio::time::Instant;

/// Jobs between two checks of a disk that had space.
const JOBS_PER_CHECK: u32 = 16;
/// How long jobs still pass once the reserve is touched. The store keeps what they change in memory if it must.
const GRACE: Duration = Duration::from_secs(2);

/// A node that uses its reserve leaves this fraction of it free.
const RESERVE_PER_FLOOR: u64 = 4;

/// Monitors the free space on a directory's disk.
#[derive(Debug)]
pub(crate) struct DiskSpaceMonitor {
    directory: PathBuf,
    reserve_bytes: u64,
    /// The bytes that the log and the applier leave free: the reserve, or a part of it.
    floor: Arc<AtomicU64>,
    poll_interval: Duration,
    /// The node is stopping, so nothing waits for space any more.
    given_up: AtomicBool,
}

impl DiskSpaceMonitor {
    pub(crate) fn new(directory: PathBuf, reserve_bytes: u64, poll_interval: Duration) -> Self {
        Self {
            directory,
            reserve_bytes,
            floor: Arc::new(reserve_bytes.into()),
            poll_interval,
            given_up: AtomicBool::new(false),
        }
    }

    /// Bytes to keep free.
    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.reserve_bytes
    }

    pub(crate) fn floor(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.floor)
    }

    pub(crate) fn use_reserve(&self, is_used: bool) {
        self.floor.store(self.reserve_bytes / if is_used { RESERVE_PER_FLOOR } else { 1 }, Relaxed);
    }

    /// Free space that cannot be measured counts as enough: a write will report the error.
    pub(crate) fn free_bytes(&self) -> u64 {
        fs::free_bytes(&self.directory).unwrap_or(u64::MAX)
    }

    /// Unblocks all waiters, because the node is stopping.
    pub(crate) fn give_up(&self) {
        self.given_up.store(true, Relaxed);
    }

    pub(crate) fn has_space(&self) -> bool {
        self.given_up.load(Relaxed) || self.free_bytes() >= self.floor.load(Relaxed)
    }
}

/// Blocks a thread's jobs while the disk is at its reserve.
pub(crate) struct DiskSpaceGuard {
    disk_space: Arc<DiskSpaceMonitor>,
    /// Whether earlier writes are still blocked, even with free space: the user's disk quota may be used up.
    is_blocked: Box<dyn Fn() -> bool + Send>,
    /// Called with `true` when the disk is full, and with `false` when it has space again.
    full: Box<dyn Fn(bool) + Send>,
    jobs: u32,
    /// When the disk was first found full.
    short_since: Option<Instant>,
}

impl DiskSpaceGuard {
    pub(crate) fn new(
        disk_space: Arc<DiskSpaceMonitor>,
        is_blocked: impl Fn() -> bool + Send + 'static,
        full: impl Fn(bool) + Send + 'static,
    ) -> Self {
        Self {
            disk_space,
            is_blocked: Box::new(is_blocked),
            full: Box::new(full),
            jobs: 0,
            short_since: None,
        }
    }

    fn is_open(&self) -> bool {
        self.disk_space.has_space() && (!(self.is_blocked)() || self.disk_space.given_up.load(Relaxed))
    }

    /// Returns when the next job may be done.
    pub(crate) async fn pass(&mut self) {
        self.jobs = (self.jobs + 1) % JOBS_PER_CHECK;
        let is_blocked = (self.is_blocked)();
        if (self.jobs != 1 && !is_blocked && self.short_since.is_none()) || self.is_open() {
            self.short_since = None;
            return;
        }
        if !is_blocked && self.short_since.get_or_insert_with(Instant::now).elapsed() < GRACE {
            return;
        }
        self.wait_for_space().await;
    }

    /// Reports a full disk, and returns when it has space. Returns false if the node stops instead.
    pub(crate) async fn wait_for_space(&mut self) -> bool {
        (self.full)(true);
        while !self.is_open() {
            thread::sleep(self.disk_space.poll_interval).await;
        }
        self.short_since = None;
        (self.full)(false);
        !self.disk_space.given_up.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn jobs_wait_for_space_and_the_callback_is_notified() {
        let directory = tempfile::tempdir().expect("there is room for a directory");
        let poll = Duration::from_millis(1);
        let disk_space = Arc::new(DiskSpaceMonitor::new(directory.path().to_owned(), u64::MAX, poll));
        let (sender, receiver) = mpsc::channel();
        let gives_up = Arc::clone(&disk_space);
        let mut gate = DiskSpaceGuard::new(
            disk_space,
            || false,
            move |full| {
                gives_up.give_up();
                sender.send(full).expect("it is heard");
            },
        );
        gate.pass().await;
        assert!(receiver.try_recv().is_err(), "what is under way is still answered");
        gate.short_since = gate.short_since.map(|since| since - GRACE);
        gate.pass().await;
        assert_eq!(receiver.try_iter().collect::<Vec<_>>(), [true, false]);

        let disk_space = Arc::new(DiskSpaceMonitor::new(directory.path().to_owned(), 1, poll));
        let mut open = DiskSpaceGuard::new(disk_space, || false, |_| panic!("there is room"));
        for _ in 0..100 {
            open.pass().await;
        }
    }
}
