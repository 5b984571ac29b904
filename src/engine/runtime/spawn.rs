//! Spawning tasks without a copy of tokio's task harness for each.

use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;

/// Like `tokio::spawn`, but compiled once for each type of output, and not for each future.
#[track_caller]
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let task: BoxFuture<'static, T> = Box::pin(task);
    tokio::spawn(task)
}
