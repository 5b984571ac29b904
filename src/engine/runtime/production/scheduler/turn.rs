//! One poll of a job, and the checkpoints inside it.

use std::{
    cell::RefCell,
    future::poll_fn,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
    thread::{self, Thread},
    time::Duration,
};

use tokio::{
    sync::Notify,
    task::{block_in_place, yield_now},
    time::Instant,
};

use super::{INLINE_MAX, Job, slots::Slot, threads::ThreadPermit};
use crate::{Interrupt, Step, clock};

/// How long a job keeps a CPU slot before it queues again.
const SLICE: Duration = Duration::from_millis(5);
/// CPU time that one poll may take on a worker beyond [`INLINE_MAX`] when no thread is free.
const GRACE: Duration = Duration::from_millis(3);

thread_local! {
    /// The state of the job that this thread is polling.
    static CURRENT: RefCell<Option<Turn>> = const { RefCell::new(None) };
}

/// The scheduling state of a job.
pub(super) struct Turn {
    /// `None` in an [`attempt`].
    job: Option<Arc<Job>>,
    /// Time spent computing before `resumed`.
    pub(super) used: Duration,
    resumed: Instant,
    /// As of the last checkpoint.
    pub(super) tenant: u32,
    /// Held while the job has its thread to itself.
    pub(super) thread: Option<ThreadPermit>,
    pub(super) slot: Option<Slot>,
    /// The thread's CPU time when this poll first found no thread free.
    refused_at: Option<Duration>,
    has_overrun: bool,
}

/// Lets the scheduler move, pause or stop the job on this thread. Outside a job it does nothing. It may block until `gives_up`
/// returns true, so the caller must hold no lock.
pub fn checkpoint(step: Step, tenant: u32, gives_up: &dyn Fn() -> bool) -> Result<(), Interrupt> {
    CURRENT.with_borrow_mut(|turn| turn.as_mut().map_or(Ok(()), |turn| turn.check(step, tenant, gives_up)))
}

/// Runs `worker` on the calling job's thread and on spare ones, `threads` at most. Each takes a CPU slot in its checkpoints.
pub fn fork_join(threads: usize, worker: &(dyn Fn() + Sync)) {
    let helpers = CURRENT.with_borrow(|turn| {
        let Some(Turn { job: Some(job), thread: Some(_), used, tenant, .. }) = turn else {
            return Vec::new();
        };
        let helper = |permit| Turn {
            thread: Some(permit),
            used: INLINE_MAX.max(*used),
            ..Turn::new(Some(Arc::clone(job)))
        };
        (1..threads).map_while(|_| job.scheduler.spare_thread(*tenant)).map(helper).collect()
    });
    thread::scope(|scope| {
        for turn in helpers {
            // Without this thread, the others do its share.
            let _ = thread::Builder::new().name("algorithm".into()).spawn_scoped(scope, move || {
                CURRENT.set(Some(turn));
                worker();
                CURRENT.take();
            });
        }
        worker();
        // A helper may need the slot to finish.
        CURRENT.with_borrow_mut(|turn| turn.iter_mut().for_each(|turn| turn.slot = None));
    });
}

/// Whether the caller is a job that has its thread to itself.
pub(super) fn has_own_thread() -> bool {
    CURRENT.with_borrow(|turn| turn.as_ref().is_some_and(|turn| turn.thread.is_some()))
}

/// Runs `work` in the caller's task, on any runtime, as long as it is short. Returns `None` if it overran and failed at a checkpoint.
pub async fn attempt<T, E>(mut work: Pin<&mut impl Future<Output = Result<T, E>>>) -> Option<Result<T, E>> {
    let mut turn = Turn::new(None);
    let result = poll_fn(|context| turn.poll(work.as_mut(), context)).await;
    (result.is_ok() || !turn.has_overrun).then_some(result)
}

impl Turn {
    pub(super) fn new(job: Option<Arc<Job>>) -> Self {
        Self::at(job, Instant::now())
    }

    fn at(job: Option<Arc<Job>>, resumed: Instant) -> Self {
        Self {
            job,
            used: Duration::ZERO,
            resumed,
            tenant: 0,
            thread: None,
            slot: None,
            refused_at: None,
            has_overrun: false,
        }
    }

    /// Polls `work` with this state installed for its checkpoints.
    pub(super) fn poll<F: Future + ?Sized>(
        &mut self,
        work: Pin<&mut F>,
        context: &mut Context<'_>,
    ) -> Poll<F::Output> {
        /// Takes the state back, also after a panic.
        struct Installation<'a>(&'a mut Turn, Option<Turn>);
        impl Drop for Installation<'_> {
            fn drop(&mut self) {
                *self.0 = CURRENT.replace(self.1.take()).expect("it was installed");
            }
        }
        (self.resumed, self.refused_at) = (Instant::now(), None);
        let outer = CURRENT.replace(Some(std::mem::replace(self, Self::at(None, self.resumed))));
        let installation = Installation(self, outer);
        let polled = work.poll(context);
        drop(installation);
        if polled.is_pending() {
            self.used += self.resumed.elapsed();
        }
        polled
    }

    fn check(&mut self, step: Step, tenant: u32, gives_up: &dyn Fn() -> bool) -> Result<(), Interrupt> {
        let now = Instant::now();
        let running = now - self.resumed;
        let is_short = step != Step::Long && self.used + running < INLINE_MAX;
        let Some(job) = &self.job else {
            self.has_overrun |= !is_short || step == Step::Irreversible;
            return if self.has_overrun { Err(Interrupt::Overrun) } else { Ok(()) };
        };
        if job.is_cancelled() {
            return Err(Interrupt::Cancelled);
        }
        self.tenant = tenant;
        if self.thread.is_none() {
            if step != Step::Long && running < INLINE_MAX {
                return Ok(());
            }
            let permit = job.scheduler.threads.try_acquire(tenant);
            self.thread = permit.filter(|_| job.scheduler.can_detach && detach());
            if self.thread.is_none() {
                // CPU time: a short statement must not fail because the system preempted its thread.
                let cpu = clock::thread_cpu_time();
                let has_grace = step != Step::Long && cpu - *self.refused_at.get_or_insert(cpu) < GRACE;
                return if has_grace { Ok(()) } else { Err(Interrupt::NoThread) };
            }
            job.on_detach.iter().for_each(|hook| hook());
        }
        if !is_short && self.slot.as_ref().is_none_or(|slot| now - slot.since >= SLICE) {
            (self.used, self.slot) = (self.used + running, None);
            self.slot = job.scheduler.slots.acquire(tenant, self.used, &|| job.is_cancelled() || gives_up());
            self.resumed = Instant::now();
        }
        Ok(())
    }
}

/// Hands this worker's run queue to another thread for the rest of the current poll. Returns whether that worked.
///
/// `block_in_place` takes the queue back on return unless the other thread has started by then.
#[expect(clippy::disallowed_methods, reason = "the thread is no worker while it sleeps")]
fn detach() -> bool {
    (0..8).any(|round| {
        block_in_place(|| thread::sleep(Duration::from_micros(30 << (2 * round))));
        !is_worker()
    })
}

/// Whether this thread owns a run queue: only then does tokio defer the wake-up of a task that yields.
fn is_worker() -> bool {
    let signal = Signal::new();
    let _ = pin!(yield_now()).poll(&mut Context::from_waker(&Waker::from(Arc::clone(&signal))));
    !signal.take()
}

/// A waker that either its thread or a task can wait for.
pub(super) struct Signal {
    is_set: AtomicBool,
    thread: Thread,
    notify: Notify,
}

impl Signal {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { is_set: AtomicBool::new(false), thread: thread::current(), notify: Notify::new() })
    }

    /// Consumes a wake-up, if there was one.
    pub(super) fn take(&self) -> bool {
        self.is_set.swap(false, SeqCst)
    }

    /// Blocks until a wake-up. Returns whether one came in time.
    pub(super) fn block(&self, timeout: Duration) -> bool {
        let began = Instant::now();
        while !self.take() {
            let Some(left) = timeout.checked_sub(began.elapsed()) else { return false };
            thread::park_timeout(left);
        }
        true
    }

    pub(super) async fn wait(&self) {
        while !self.take() {
            self.notify.notified().await;
        }
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, SeqCst);
        self.thread.unpark();
        self.notify.notify_one();
    }
}
