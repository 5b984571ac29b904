//! Keeps long computations off the threads that serve Raft and sockets, without a thread hop for short ones.
//!
//! A *job* is a future that calls [`checkpoint`] at short intervals of work. It starts inline, on a worker of the runtime.
//!
//! - When one poll exceeds [`INLINE_MAX`], the checkpoint *detaches* the thread: the worker's other tasks move to another one.
//! - When its polls add up to `LONG`, the job moves to a thread of its own.
//! - Jobs on their own threads take turns on a few CPU `slots`, inside their checkpoints.
//! - `threads` are bounded, and shared among tenants. Long jobs without one share one poll per round of the event loop, and fail if such a poll overruns.
//!
//! A current-thread runtime cannot detach, so its jobs start on their own threads; [`attempt`] spares repeatable work that hop.

mod slots;
#[cfg(test)]
mod tests;
mod threads;
mod turn;

use std::{
    future::poll_fn,
    num::NonZero,
    panic::resume_unwind,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, Waker},
    time::Duration,
};

use futures_util::future::BoxFuture;
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::{Mutex, OwnedSemaphorePermit, Semaphore},
    task::{AbortHandle, JoinHandle, block_in_place, coop::unconstrained, yield_now},
};

pub use self::turn::{attempt, checkpoint, fork_join};
use self::{
    slots::Slots,
    threads::{ThreadPermit, Threads},
    turn::{Signal, Turn},
};
use super::tasks::{AnyOutput, AnyWork, JoinSet, downcast, erase, spawn_erased};

/// How long one poll may occupy a worker.
pub const INLINE_MAX: Duration = Duration::from_millis(2);
/// Total time after which a job leaves the workers.
const LONG: Duration = Duration::from_millis(5);
/// How long a job that waits for I/O keeps its thread.
const IDLE_MAX: Duration = Duration::from_millis(50);

/// The threads and CPU slots of one node.
#[derive(Debug)]
pub struct Scheduler {
    runtime: Handle,
    can_detach: bool,
    is_closed: AtomicBool,
    threads: Arc<Threads>,
    /// Threads kept for jobs that are in the middle of a poll, and so cannot do without one.
    threads_reserved: usize,
    slots: Arc<Slots>,
    /// Held by the long job whose turn it is on a worker.
    turnstile: Mutex<()>,
    /// Bounds the threads of [`Scheduler::blocking`].
    steps: Arc<Semaphore>,
}

/// Runs the futures of one client, one at a time. Dropping it cancels them at their next checkpoint.
pub struct Runner(Arc<Job>);

struct Job {
    scheduler: Arc<Scheduler>,
    is_cancelled: AtomicBool,
    on_detach: Option<Box<dyn Fn() + Send + Sync>>,
}

/// A spawned job, cancelled when dropped.
pub struct JobGuard {
    _runner: Runner,
    task: AbortHandle,
}

impl Scheduler {
    /// A scheduler on the current runtime that leaves `spare_cpus` to other work.
    pub fn new(threads_max: usize, spare_cpus: usize) -> Arc<Self> {
        let (runtime, cpus) =
            (Handle::current(), std::thread::available_parallelism().map_or(1, NonZero::get));
        Arc::new(Self {
            can_detach: runtime.runtime_flavor() == RuntimeFlavor::MultiThread,
            runtime,
            is_closed: AtomicBool::new(false),
            threads: Threads::new(threads_max),
            threads_reserved: threads_max.saturating_sub(4 * cpus).max(threads_max / 2),
            slots: Slots::new(cpus.saturating_sub(spare_cpus).max(1)),
            turnstile: Mutex::new(()),
            steps: Arc::new(Semaphore::new((2 * cpus).clamp(4, 64))),
        })
    }

    /// How many long computations run at once.
    pub fn parallelism(&self) -> usize {
        self.slots.count
    }

    /// Cancels all jobs, now and from now on.
    pub fn close(&self) {
        self.is_closed.store(true, Relaxed);
    }

    /// A runner for a task of this runtime. A detached job blocks that task: `on_detach` is the chance to hand its other
    /// duties to a new one.
    pub fn runner(self: &Arc<Self>, on_detach: Option<Box<dyn Fn() + Send + Sync>>) -> Runner {
        Runner(Arc::new(Job { scheduler: Arc::clone(self), is_cancelled: AtomicBool::new(false), on_detach }))
    }

    /// Runs a job as a task of its own, and cancels it when this future is dropped. `None`: the runtime shuts down.
    pub async fn spawn<T: Send + 'static>(self: &Arc<Self>, work: BoxFuture<'static, T>) -> Option<T> {
        let runner = self.runner(None);
        let task = self.runtime.spawn(erase(runner.handle().run(work)));
        let _guard = JobGuard { _runner: runner, task: task.abort_handle() };
        join(task).await.map(downcast)
    }

    /// Spawns a task that runs several jobs.
    pub fn spawn_client<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        body: impl FnOnce(RunnerHandle) -> F,
    ) -> JobGuard {
        let runner = self.runner(None);
        JobGuard { task: self.runtime.spawn(erase(body(runner.handle()))).abort_handle(), _runner: runner }
    }

    /// Runs a bounded step without checkpoints, such as encoding or reading a page, on one of a few threads.
    pub async fn blocking<T: Send + 'static>(
        &self,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, String> {
        self.run_step(Box::new(|| Box::new(step()))).await.map(downcast)
    }

    async fn run_step(&self, step: AnyWork) -> Result<AnyOutput, String> {
        let permit = Arc::clone(&self.steps).try_acquire_owned();
        let start = |permit: Option<OwnedSemaphorePermit>| {
            spawn_erased(Box::new(move || {
                let _permit = permit;
                step()
            }))
        };
        let done = if let Ok(permit) = permit {
            start(Some(permit)).await
        } else {
            // A task waits instead of the caller, which may be paused and would then hold the permit idle.
            let (steps, mut waiting) = (Arc::clone(&self.steps), JoinSet::new());
            waiting.spawn(async move { start(steps.acquire_owned().await.ok()).await });
            waiting.join_next().await.expect("it was spawned").flatten()
        };
        done.map_err(|error| error.to_string())
    }

    /// Frees a large value without delaying a worker.
    pub fn discard(&self, value: impl Send + 'static) {
        if !turn::has_own_thread() {
            self.spawn_blocking(Box::new(move || {
                drop(value);
                Box::new(())
            }));
        }
    }

    fn spawn_blocking(&self, work: AnyWork) -> JoinHandle<AnyOutput> {
        self.runtime.spawn_blocking(work)
    }

    fn spare_thread(&self, tenant: u32) -> Option<ThreadPermit> {
        let kept = if self.can_detach { self.threads_reserved } else { 0 };
        (!self.is_closed.load(Relaxed)).then(|| self.threads.try_acquire_spare(tenant, kept))?
    }
}

impl Runner {
    pub fn handle(&self) -> RunnerHandle {
        RunnerHandle(Arc::clone(&self.0))
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.0.is_cancelled.store(true, Relaxed);
    }
}

impl Drop for JobGuard {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Job {
    fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Relaxed) || self.scheduler.is_closed.load(Relaxed)
    }
}

/// Starts the jobs of a [`Runner`].
#[derive(Clone)]
pub struct RunnerHandle(Arc<Job>);

/// A future between its polls.
struct Work<T: 'static> {
    /// `None` once it has completed.
    future: Option<BoxFuture<'static, T>>,
    turn: Turn,
    job: Arc<Job>,
}

impl RunnerHandle {
    /// Runs a job in the caller's task.
    pub async fn run<T: Send + 'static>(self, future: BoxFuture<'static, T>) -> T {
        let scheduler = &self.0.scheduler;
        let mut work = Work {
            future: Some(future),
            turn: Turn::new(Some(Arc::clone(&self.0))),
            job: Arc::clone(&self.0),
        };
        if scheduler.can_detach {
            let inline = poll_fn(|context| match work.poll(context) {
                Poll::Pending if work.turn.thread.is_some() || work.turn.used >= LONG => Poll::Ready(None),
                polled => polled.map(Some),
            });
            if let Some(output) = inline.await {
                return output;
            }
        }
        Box::pin(work.run_long(scheduler)).await
    }
}

impl<T: Send + 'static> Work<T> {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<T> {
        let polled = self.turn.poll(self.future.as_mut().expect("it has not completed").as_mut(), context);
        self.future.take_if(|_| polled.is_ready());
        polled
    }

    async fn run_long(mut self, scheduler: &Scheduler) -> T {
        loop {
            let progress;
            if self.turn.thread.is_some() {
                // Staying on the detached thread lets the allocator reuse what the job frees.
                progress = block_in_place(|| self.drive());
            } else if let Some(permit) = scheduler.spare_thread(self.turn.tenant) {
                self.turn.thread = Some(permit);
                let driving = scheduler.spawn_blocking(Box::new(move || Box::new((self.drive(), self))));
                // A runtime that shuts down drops this task next.
                let Some(driven) = join(driving).await else { return std::future::pending().await };
                (progress, self) = downcast::<(Result<T, Arc<Signal>>, Self)>(driven);
            } else {
                // In a task, so that a job whose client stalls cannot hold up the others.
                let shared = Arc::clone(&self.job.scheduler);
                join(scheduler.runtime.spawn(erase(async move {
                    let _turn = shared.turnstile.lock().await;
                    yield_now().await;
                })))
                .await;
                let signal = Signal::new();
                let waker = Waker::from(Arc::clone(&signal));
                let poll = async { self.poll(&mut Context::from_waker(&waker)) };
                progress = match unconstrained(poll).await {
                    Poll::Ready(output) => Ok(output),
                    Poll::Pending if self.turn.thread.is_some() => continue,
                    Poll::Pending => Err(signal),
                };
            }
            match progress {
                Ok(output) => return output,
                Err(signal) => signal.wait().await,
            }
        }
    }

    /// Polls on this thread until the job completes, or idles: then the signal tells when to go on.
    fn drive(&mut self) -> Result<T, Arc<Signal>> {
        let signal = Signal::new();
        let waker = Waker::from(Arc::clone(&signal));
        let progress = loop {
            if let Poll::Ready(output) = self.poll(&mut Context::from_waker(&waker)) {
                break Ok(output);
            }
            if !signal.take() {
                self.turn.slot = None;
                if !signal.block(IDLE_MAX) {
                    break Err(signal);
                }
            }
        };
        (self.turn.slot, self.turn.thread) = (None, None);
        progress
    }
}

impl<T: 'static> Drop for Work<T> {
    fn drop(&mut self) {
        if let Some(future) = self.future.take_if(|_| self.turn.used >= LONG) {
            self.job.scheduler.discard(future);
        }
    }
}

/// Waits for a task and passes its panic on. `None`: it was cancelled.
async fn join<T>(task: JoinHandle<T>) -> Option<T> {
    task.await.map_err(|error| error.try_into_panic().map(resume_unwind)).ok()
}
