//! Type-erased wrappers around tokio's tasks.

use std::{
    any::Any,
    marker::PhantomData,
    task::{Context, Poll},
};

use futures_util::{FutureExt as _, future::BoxFuture};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    task::{JoinError, JoinHandle, spawn_blocking},
};

/// Runs blocking work without stalling other tasks.
///
/// # Errors
/// If the work panicked.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    spawn_erased(Box::new(|| Box::new(work()))).await.map(downcast)
}

/// A task's output. With its type erased, tokio's task harness is compiled once, and not for each task.
pub(super) type AnyOutput = Box<dyn Any + Send>;
pub(super) type AnyWork = Box<dyn FnOnce() -> AnyOutput + Send>;

pub(super) fn spawn_erased(work: AnyWork) -> JoinHandle<AnyOutput> {
    spawn_blocking(work)
}

pub(super) fn erase<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> BoxFuture<'static, AnyOutput> {
    Box::pin(task.map(|output| Box::new(output) as AnyOutput))
}

pub(super) fn downcast<T: 'static>(output: AnyOutput) -> T {
    *output.downcast().expect("the type that was erased")
}

/// A set of tasks that are awaited together. Dropping it aborts them.
#[derive(Debug)]
pub struct JoinSet<T>(tokio::task::JoinSet<AnyOutput>, PhantomData<fn() -> T>);

impl<T: Send + 'static> JoinSet<T> {
    #[expect(clippy::new_without_default, reason = "it mirrors the simulated side")]
    pub fn new() -> Self {
        Self(tokio::task::JoinSet::new(), PhantomData)
    }

    /// Starts a task.
    pub fn spawn(&mut self, task: impl Future<Output = T> + Send + 'static) {
        self.0.spawn(erase(task));
    }

    /// The next task that ends; `None` when all have.
    pub async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
        Some(self.0.join_next().await?.map(downcast))
    }

    /// The outputs of all tasks, in the order in which they end.
    pub async fn join_all(self) -> Vec<T> {
        self.0.join_all().await.into_iter().map(downcast).collect()
    }
}

/// Lets the other ready tasks run first, so that what they send joins this task's batch.
///
/// tokio's multi-thread scheduler runs a woken task next. With one worker, a socket would then write each message by itself, and
/// the driver take a turn for each request. With more workers, yielding would only wake another one.
#[derive(Debug, Default)]
pub struct Batching {
    has_yielded: bool,
}

impl Batching {
    /// Returns `Pending` on every other call, if yielding helps.
    pub fn poll(&mut self, context: &Context<'_>) -> Poll<()> {
        let has_one_worker = |runtime: Handle| {
            runtime.runtime_flavor() == RuntimeFlavor::MultiThread && runtime.metrics().num_workers() == 1
        };
        self.has_yielded = !self.has_yielded && Handle::try_current().is_ok_and(has_one_worker);
        if self.has_yielded {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(())
    }
}
