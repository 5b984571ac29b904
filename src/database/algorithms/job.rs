//! Threads, cancellation and progress, which the caller provides.

use std::sync::{
    Arc, Mutex, PoisonError,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use fastrand::Rng;

/// Steps between two checkpoints. A step is about the visit of one edge.
const CHECKPOINT_STEPS: usize = 1 << 15;

/// Nodes that a thread takes at a time, where each is little work.
pub(crate) const CHUNK_NODES: usize = if cfg!(test) { 16 } else { 4096 };

/// The executor has stopped the job, and knows why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cancelled;

pub trait Executor: Send + Sync {
    /// Runs `worker` on at least one thread and at most `threads`, and waits for all.
    fn run(&self, threads: usize, worker: &(dyn Fn() + Sync));

    /// Called by each thread at short intervals of work. It may block.
    fn checkpoint(&self) -> Result<(), Cancelled>;

    /// The part of the job that is done, from 0 to 1.
    fn report_progress(&self, _fraction: f64) {}
}

/// One run of an algorithm.
#[derive(Clone)]
pub struct Job {
    executor: Arc<dyn Executor>,
    threads: usize,
}

/// Counts one thread's steps up to its next checkpoint.
pub struct WorkCounter<'a> {
    executor: &'a dyn Executor,
    steps: usize,
}

impl WorkCounter<'_> {
    #[inline]
    pub fn add(&mut self, steps: usize) -> Result<(), Cancelled> {
        self.steps += steps + 1;
        if self.steps < CHECKPOINT_STEPS {
            return Ok(());
        }
        self.steps = 0;
        self.executor.checkpoint()
    }
}

impl Job {
    pub fn new(executor: Arc<dyn Executor>, threads: usize) -> Self {
        Self { executor, threads: threads.max(1) }
    }

    pub fn threads(&self) -> usize {
        self.threads
    }

    /// Its first step is a checkpoint, so that many short phases can be cancelled too.
    pub fn counter(&self) -> WorkCounter<'_> {
        WorkCounter { executor: &*self.executor, steps: CHECKPOINT_STEPS }
    }

    pub fn report(&self, done: usize, total: usize) {
        self.executor.report_progress(done as f64 / total.max(1) as f64);
    }

    /// Shares tasks among threads, each of which has a state. Returns the states, in any order.
    pub(crate) fn for_each<T, S: Send>(
        &self,
        tasks: impl ExactSizeIterator<Item = T> + Send,
        new_state: impl Fn() -> S + Sync,
        run: impl Fn(&mut S, T, &mut WorkCounter<'_>) -> Result<(), Cancelled> + Sync,
    ) -> Result<Vec<S>, Cancelled> {
        let threads = self.threads.min(tasks.len()).max(1);
        let (tasks, states, is_cancelled) =
            (Mutex::new(tasks), Mutex::new(Vec::new()), AtomicBool::new(false));
        let next = || tasks.lock().unwrap_or_else(PoisonError::into_inner).next();
        self.executor.run(threads, &|| {
            let (mut state, mut work) = (new_state(), self.counter());
            while let Some(task) = next().filter(|_| !is_cancelled.load(Relaxed)) {
                if run(&mut state, task, &mut work).is_err() {
                    is_cancelled.store(true, Relaxed);
                }
            }
            states.lock().unwrap_or_else(PoisonError::into_inner).push(state);
        });
        match is_cancelled.into_inner() {
            true => Err(Cancelled),
            false => Ok(states.into_inner().unwrap_or_else(PoisonError::into_inner)),
        }
    }

    /// Like [`Self::for_each`], with one item for each node, and `chunk` nodes in a task.
    pub(crate) fn for_each_node<T: Send, S: Send>(
        &self,
        items: &mut [T],
        chunk: usize,
        new_state: impl Fn() -> S + Sync,
        run: impl Fn(&mut S, usize, &mut T, &mut WorkCounter<'_>) -> Result<(), Cancelled> + Sync,
    ) -> Result<Vec<S>, Cancelled> {
        self.for_each(items.chunks_mut(chunk).enumerate(), new_state, |state, (task, items), work| {
            (task * chunk..).zip(items).try_for_each(|(node, item)| run(state, node, item, work))
        })
    }
}

/// One of many independent generators of a seed, so that no draw depends on the order of tasks.
pub(crate) fn generator(seed: u64, stream: u64) -> Rng {
    Rng::with_seed(Rng::with_seed(Rng::with_seed(seed).u64(..) ^ stream).u64(..))
}
