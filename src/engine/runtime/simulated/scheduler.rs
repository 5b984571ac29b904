//! Jobs run inline: simulated computations take no time.

use std::{pin::Pin, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;

use super::{host::host, tasks};
use crate::{Interrupt, Step};

pub const INLINE_MAX: Duration = Duration::MAX;

#[derive(Debug)]
pub struct Scheduler;

#[derive(Clone)]
pub struct RunnerHandle;

/// A spawned job, cancelled when dropped.
pub struct JobGuard(JoinHandle<()>);

pub fn checkpoint(_step: Step, _tenant: u32, _gives_up: &dyn Fn() -> bool) -> Result<(), Interrupt> {
    host().checkpoint();
    Ok(())
}

pub fn fork_join(_threads: usize, worker: &(dyn Fn() + Sync)) {
    worker();
}

pub async fn attempt<T, E>(work: Pin<&mut impl Future<Output = Result<T, E>>>) -> Option<Result<T, E>> {
    Some(work.await)
}

impl Scheduler {
    pub fn new(_threads_max: usize, _spare_cpus: usize) -> Arc<Self> {
        Arc::new(Self)
    }

    pub fn parallelism(&self) -> usize {
        1
    }

    pub fn close(&self) {}

    pub async fn spawn<T>(&self, work: BoxFuture<'static, T>) -> Option<T> {
        Some(work.await)
    }

    pub fn spawn_client<F: Future<Output = ()> + Send + 'static>(
        &self,
        body: impl FnOnce(RunnerHandle) -> F,
    ) -> JobGuard {
        JobGuard(tokio::spawn(body(RunnerHandle)))
    }

    pub async fn blocking<T: Send + 'static>(
        &self,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, String> {
        tasks::blocking(step).await.map_err(|error| error.to_string())
    }

    pub fn discard(&self, value: impl Send + 'static) {
        drop(value);
    }
}

impl RunnerHandle {
    pub async fn run<T>(self, future: BoxFuture<'static, T>) -> T {
        future.await
    }
}

impl Drop for JobGuard {
    fn drop(&mut self) {
        self.0.abort();
    }
}
