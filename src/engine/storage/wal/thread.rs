//! The WAL writer thread, with group commit.
//!
//! Requests queue in a channel. The thread writes all pending ones, up to a bound, as one batch, so slower flushes lead to larger
//! batches. A second thread preallocates the next segment file, so that the writer seldom has to.

#[cfg(feature = "node")]
mod scrubbing;

use std::{
    collections::VecDeque,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
        mpsc::RecvTimeoutError,
    },
    time::{Duration, Instant},
};

use kotoba_runtime::thread::{self, Inbox, Outbox, Thread};

#[cfg(feature = "node")]
use self::scrubbing::Scrubbing;
use super::{
    Disk, GroupWrite, SpareReady, SpareRequest, WalCounters, WalWriter, WriteError, WriteReceipt,
    prepare_spare, writer::Staging,
};

/// Payload bytes after which no further request joins a batch.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// The overhead per record that counts towards the size of a batch.
const RECORD_OVERHEAD_BYTES: usize = 64;
/// The names of the writer thread and the preallocation thread.
const THREAD: &str = "wal";
const SPARE_THREAD: &str = "wal-spare";
/// The default retry interval for a full disk.
const FULL_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Writes to be made durable together.
#[derive(Debug)]
pub struct WalRequest<T> {
    /// What to write.
    pub writes: Vec<GroupWrite>,
    /// The caller's identifier for the request.
    pub tag: T,
}

/// The outcome of one or more requests.
#[derive(Debug)]
pub struct Completion<T> {
    /// The requests' tags, in submission order.
    pub tags: Vec<T>,
    /// Whether they are durable. After a [`Fault`](WriteError::Fault) every later request gets it too.
    pub result: Result<WriteReceipt, WriteError>,
}

/// An event from the writer thread.
#[derive(Debug)]
pub enum WalEvent<T> {
    /// Requests have completed.
    Completed(Completion<T>),
    /// The disk became full, and requests are stalled (`true`), or it has space again (`false`).
    Full(bool),
}

/// Callbacks from the writer. They run on the writer thread and must not block.
pub struct WalHooks<T> {
    /// Receives each event.
    pub on_event: Box<dyn FnMut(WalEvent<T>) + Send>,
    /// Receives the duration of each batch's write and flush, including any segment rotation.
    pub on_sync: Box<dyn FnMut(Duration) + Send>,
    /// The retry interval for a full disk.
    pub full_poll_interval: Duration,
}

impl<T> WalHooks<T> {
    /// Hooks that listen to events only.
    #[must_use]
    pub fn new(on_event: impl FnMut(WalEvent<T>) + Send + 'static) -> Self {
        Self {
            on_event: Box::new(on_event),
            on_sync: Box::new(|_| {}),
            full_poll_interval: FULL_POLL_INTERVAL,
        }
    }
}

impl<T> fmt::Debug for WalHooks<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WalHooks")
            .field("full_poll_interval", &self.full_poll_interval)
            .finish_non_exhaustive()
    }
}

/// Metrics of a running writer, readable from any thread.
#[derive(Debug, Default)]
pub struct WalMetrics {
    /// Flushes of segment files since the log was opened.
    pub syncs: AtomicU64,
    /// Bytes written to segment files.
    pub bytes: AtomicU64,
    /// Batches written.
    pub batches: AtomicU64,
    /// Records written.
    pub records: AtomicU64,
    /// Segments created.
    pub segments: AtomicU64,
    /// The oldest segment that is needed.
    pub oldest_segment: AtomicU64,
    /// The segment being written.
    pub newest_segment: AtomicU64,
}

impl WalMetrics {
    fn publish<D: Disk>(&self, writer: &WalWriter<D>) {
        let WalCounters { syncs, bytes, batches, records, segments } = writer.counters();
        let (oldest, newest) = writer.segments();
        self.syncs.store(syncs, Relaxed);
        self.bytes.store(bytes, Relaxed);
        self.batches.store(batches, Relaxed);
        self.records.store(records, Relaxed);
        self.segments.store(segments, Relaxed);
        self.oldest_segment.store(oldest.0.into(), Relaxed);
        self.newest_segment.store(newest.0.into(), Relaxed);
    }
}

/// The writer's thread has ended; the request was not written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalClosed;

impl fmt::Display for WalClosed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the log's writer has ended; nothing was written")
    }
}

impl std::error::Error for WalClosed {}

/// A handle to the writer thread. After it is dropped, the thread writes the pending requests and exits.
#[derive(Debug)]
pub struct WalHandle<T> {
    requests: Outbox<WalRequest<T>>,
    metrics: Arc<WalMetrics>,
    #[cfg(feature = "node")]
    scrubbing: Scrubbing,
    thread: Thread<Result<(), WriteError>>,
}

impl<T: Send + 'static> WalHandle<T> {
    /// Starts the threads. `spare_disk` is the same directory as the writer's disk.
    ///
    /// # Errors
    /// If a thread cannot be spawned.
    pub fn start<D: Disk + Send + 'static>(
        mut writer: WalWriter<D>,
        spare_disk: D,
        hooks: WalHooks<T>,
    ) -> std::io::Result<Self> {
        let metrics = Arc::new(WalMetrics::default());
        metrics.publish(&writer);
        let (requests, queue) = thread::channel(THREAD);
        let (orders, spares) = start_spare_thread(spare_disk)?;
        let order = writer.request_spare();
        let mut worker = WriterThread {
            writer,
            hooks,
            metrics: Arc::clone(&metrics),
            orders,
            spares,
            spare_pending: order.is_some(),
            deferred: VecDeque::new(),
            is_busy: false,
            #[cfg(feature = "node")]
            scrubbing: Scrubbing::default(),
        };
        if let Some(order) = order {
            worker.send_order(order);
        }
        Ok(Self {
            requests,
            metrics,
            #[cfg(feature = "node")]
            scrubbing: worker.scrubbing.clone(),
            thread: thread::spawn(THREAD, worker.run(queue))?,
        })
    }

    /// Queues a request. An event reports its outcome, unless the thread was told to exit.
    ///
    /// # Errors
    /// If the thread has ended.
    pub fn submit(&self, request: WalRequest<T>) -> Result<(), WalClosed> {
        self.requests.send(request).map_err(|_| WalClosed)
    }

    /// Asks the writer to erase purged entries from all files, and returns whether it has finished. The first call with a given
    /// `request` calls `through` for each group's last index to erase. The writer makes progress before each write, even an empty
    /// one.
    #[cfg(feature = "node")]
    #[doc(hidden)]
    pub fn scrub(
        &self,
        request: u64,
        through: impl FnOnce() -> Vec<(super::GroupId, kotoba_consensus::raft::Index)>,
    ) -> bool {
        self.scrubbing.request(request, through)
    }

    /// The writer's metrics.
    #[must_use]
    pub const fn metrics(&self) -> &Arc<WalMetrics> {
        &self.metrics
    }

    /// Writes the pending requests and the final mark, and waits for the thread to exit.
    ///
    /// # Errors
    /// If a final write fails.
    pub async fn close(self) -> Result<(), WriteError> {
        let Self { requests, thread, .. } = self;
        drop(requests);
        // If a hook panicked, acknowledged writes are still durable.
        let panicked = Err(WriteError::Fault(kotoba_consensus::raft::WriteFault::WriteFailed));
        thread.join().await.unwrap_or(panicked)
    }
}

type SpareChannels = (Outbox<SpareRequest>, Inbox<Option<SpareReady>>);

fn start_spare_thread<D: Disk + Send + 'static>(mut disk: D) -> std::io::Result<SpareChannels> {
    let (orders, mut ordered) = thread::channel::<SpareRequest>(SPARE_THREAD);
    let (ready, spares) = thread::channel(THREAD);
    thread::spawn(SPARE_THREAD, async move {
        while let Some(order) = ordered.recv().await {
            // On failure the writer allocates the file itself, and reports any error.
            if ready.send(prepare_spare(&mut disk, order).ok()).is_err() {
                return;
            }
        }
    })?;
    Ok((orders, spares))
}

/// A batch with this many writes suggests that more are about to arrive.
const BUSY_WRITES: usize = 4;

/// The state of the writer thread.
struct WriterThread<D, T> {
    writer: WalWriter<D>,
    hooks: WalHooks<T>,
    metrics: Arc<WalMetrics>,
    orders: Outbox<SpareRequest>,
    spares: Inbox<Option<SpareReady>>,
    /// Whether a segment file is being preallocated.
    spare_pending: bool,
    /// Requests that go before the channel's: they did not fit the previous batch, or arrived while the disk was full.
    deferred: VecDeque<WalRequest<T>>,
    /// Whether the last batch had [`BUSY_WRITES`].
    is_busy: bool,
    #[cfg(feature = "node")]
    scrubbing: Scrubbing,
}

impl<D: Disk, T> WriterThread<D, T> {
    async fn run(mut self, mut queue: Inbox<WalRequest<T>>) -> Result<(), WriteError> {
        while let Some((writes, mut tags)) = self.next_batch(&mut queue).await {
            // Scrub before the write, whose receipt reports the entries that a rotation has moved.
            #[cfg(feature = "node")]
            if !tags.is_empty() {
                self.scrubbing.advance(&mut self.writer);
            }
            let result = self.write(&mut queue, &writes).await;
            if result == Err(WriteError::Full) {
                // The handle is gone, so nobody waits for space. Later requests may depend on this one, and fail too.
                tags.extend(self.deferred.drain(..).map(|request| request.tag));
                while let Some(request) = queue.try_recv() {
                    tags.push(request.tag);
                }
            }
            // Publish first, so that the metrics include a write by the time it is acknowledged.
            self.metrics.publish(&self.writer);
            if !tags.is_empty() {
                (self.hooks.on_event)(WalEvent::Completed(Completion { tags, result }));
            }
            self.replenish_spare();
        }
        self.writer.close().map(|_| ())
    }

    /// Waits for a request and batches the pending ones with it. Returns `None` once the channel is closed and drained.
    async fn next_batch(&mut self, queue: &mut Inbox<WalRequest<T>>) -> Option<(Vec<GroupWrite>, Vec<T>)> {
        let first = match self.deferred.pop_front() {
            Some(request) => request,
            None => queue.recv().await?,
        };
        if self.is_busy {
            // With an idle CPU this returns at once. Otherwise it lets more writes share the flush.
            thread::yield_now();
        }
        let mut writes = Vec::new();
        let mut tags = Vec::new();
        let mut staging = Staging::default();
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some(request) = next {
            bytes += bytes_of(&request.writes);
            if bytes > bound!(BATCH_BYTES_MAX, 2048) && !tags.is_empty() {
                self.deferred.push_front(request);
                break;
            }
            let before = writes.len();
            writes.extend(request.writes);
            match self.writer.admit(&mut staging, &writes[before..]) {
                Ok(()) => tags.push(request.tag),
                // An invalid request fails alone, without the rest of the batch.
                Err(error) => {
                    writes.truncate(before);
                    staging = Staging::default();
                    self.writer.admit(&mut staging, &writes).expect("these were admitted before");
                    let refused = Completion { tags: vec![request.tag], result: Err(error) };
                    (self.hooks.on_event)(WalEvent::Completed(refused));
                }
            }
            next = self.deferred.pop_front().or_else(|| queue.try_recv());
        }
        self.is_busy = writes.len() >= BUSY_WRITES;
        Some((writes, tags))
    }

    /// Writes a batch, retrying while the disk is full.
    async fn write(
        &mut self,
        queue: &mut Inbox<WalRequest<T>>,
        writes: &[GroupWrite],
    ) -> Result<WriteReceipt, WriteError> {
        let mut full = false;
        loop {
            let started = now();
            let result = self.writer.write_admitted(writes);
            (self.hooks.on_sync)(started.elapsed());
            let is_full = result == Err(WriteError::Full);
            if is_full != full {
                full = is_full;
                (self.hooks.on_event)(WalEvent::Full(full));
            }
            if !is_full || !self.wait_for_space(queue).await {
                return result;
            }
        }
    }

    /// Sleeps before a retry on a full disk. Returns false if the handle is gone.
    async fn wait_for_space(&mut self, queue: &mut Inbox<WalRequest<T>>) -> bool {
        match queue.recv_timeout(self.hooks.full_poll_interval).await {
            Ok(request) => {
                self.deferred.push_back(request);
                while let Some(request) = queue.try_recv() {
                    self.deferred.push_back(request);
                }
                thread::sleep(self.hooks.full_poll_interval).await;
                true
            }
            Err(RecvTimeoutError::Timeout) => true,
            Err(RecvTimeoutError::Disconnected) => false,
        }
    }

    fn replenish_spare(&mut self) {
        if self.spare_pending {
            let Some(ready) = self.spares.try_recv() else { return };
            self.spare_pending = false;
            if let Some(spare) = ready {
                self.writer.offer_spare(spare);
            }
        }
        if let Some(order) = self.writer.request_spare() {
            self.send_order(order);
        }
    }

    fn send_order(&mut self, order: SpareRequest) {
        self.spare_pending = self.orders.send(order).is_ok();
    }
}

#[expect(clippy::disallowed_methods, reason = "measures how long a flush takes, decides nothing")]
fn now() -> Instant {
    Instant::now()
}

fn bytes_of(writes: &[GroupWrite]) -> usize {
    let entries = writes.iter().flat_map(|write| &write.entries);
    entries.map(|entry| entry.payload.len() + RECORD_OVERHEAD_BYTES).sum::<usize>()
        + writes.len() * RECORD_OVERHEAD_BYTES
}
