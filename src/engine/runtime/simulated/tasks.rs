//! The task utilities that the simulator's tokio lacks.

use std::{
    future::{Future, poll_fn},
    pin::Pin,
    task::{Context, Poll},
};

use tokio::task::{JoinError, JoinHandle};

use super::host::host;

/// Runs blocking work without stalling other tasks.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    host().job("blocking").await;
    Ok(work())
}

/// The simulator picks ready tasks at random, so nothing has to yield.
#[derive(Debug, Default)]
pub struct Batching {}

impl Batching {
    pub fn poll(&mut self, _: &Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }
}

/// A set of tasks that are awaited together. Dropping it aborts them.
#[derive(Debug)]
pub struct JoinSet<T>(Vec<JoinHandle<T>>);

impl<T: Send + 'static> JoinSet<T> {
    /// An empty set.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Starts a task.
    pub fn spawn(&mut self, task: impl Future<Output = T> + Send + 'static) {
        self.0.push(tokio::spawn(task));
    }

    /// The next task that ends; `None` when all have.
    pub async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
        if self.0.is_empty() {
            return None;
        }
        poll_fn(|context| {
            for (at, task) in self.0.iter_mut().enumerate() {
                if let Poll::Ready(result) = Pin::new(task).poll(context) {
                    self.0.remove(at);
                    return Poll::Ready(Some(result));
                }
            }
            Poll::Pending
        })
        .await
    }

    /// The outputs of all tasks.
    pub async fn join_all(mut self) -> Vec<T> {
        let mut results = Vec::new();
        while let Some(result) = self.join_next().await {
            results.push(result.expect("these tasks are not aborted"));
        }
        results
    }
}

impl<T> Drop for JoinSet<T> {
    fn drop(&mut self) {
        for task in &self.0 {
            task.abort();
        }
    }
}
