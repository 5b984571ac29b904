//! tokio's tasks.

use std::{
    any::Any,
    task::{Context, Poll},
};

use tokio::{
    runtime::{Handle, RuntimeFlavor},
    task::{JoinError, JoinHandle, spawn_blocking},
};

pub use tokio::task::JoinSet;

/// Runs what takes long where it does not hold up tasks.
///
/// # Errors
/// Where it panicked.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    let output = spawn_erased(Box::new(|| Box::new(work()))).await?;
    Ok(*output.downcast().expect("the output of `work`"))
}

type AnyOutput = Box<dyn Any + Send>;

/// Not generic, so that tokio's task harness is compiled once.
fn spawn_erased(work: Box<dyn FnOnce() -> AnyOutput + Send>) -> JoinHandle<AnyOutput> {
    spawn_blocking(work)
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
    /// Pending at every other call, where that helps.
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
