//! Threads of the operating system.
//!
//! A thread's body is a future so that a simulator can run it as a task. Here it is never pending: every wait blocks the thread.

use std::{
    future::Future,
    io,
    pin::pin,
    sync::mpsc::{self, Receiver, RecvTimeoutError},
    task::{Context, Poll, Waker},
    time::Duration,
};

use tokio::sync::oneshot;

/// Yields the CPU to other runnable threads.
pub use std::thread::yield_now;

/// Sends to an [`Inbox`].
pub use std::sync::mpsc::Sender as Outbox;

/// A running thread.
#[derive(Debug)]
pub struct Thread<T>(oneshot::Receiver<T>);

impl<T> Thread<T> {
    /// Waits until the thread's body has ended. `None`: it panicked.
    pub async fn join(self) -> Option<T> {
        self.0.await.ok()
    }
}

/// Starts a thread.
///
/// # Errors
/// If the operating system cannot create a thread.
pub fn spawn<T: Send + 'static>(
    name: &'static str,
    body: impl Future<Output = T> + Send + 'static,
) -> io::Result<Thread<T>> {
    let (sender, receiver) = oneshot::channel();
    let run = move || {
        // The handle may have been dropped.
        let _ = sender.send(run_to_completion(body));
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(run)?;
    Ok(Thread(receiver))
}

fn run_to_completion<T>(body: impl Future<Output = T>) -> T {
    match pin!(body).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("a thread's body blocks and is never pending"),
    }
}

/// The receiving end of a thread's FIFO channel.
#[derive(Debug)]
pub struct Inbox<T>(Receiver<T>);

/// Creates a channel to the thread named `thread`.
pub fn channel<T>(_thread: &'static str) -> (Outbox<T>, Inbox<T>) {
    let (outbox, receiver) = mpsc::channel();
    (outbox, Inbox(receiver))
}

impl<T> Inbox<T> {
    /// Receives the next message, or `None` once the channel is closed.
    #[expect(clippy::unused_async, reason = "waits without blocking where a thread is a task")]
    pub async fn recv(&mut self) -> Option<T> {
        self.0.recv().ok()
    }

    /// Receives a message if one is queued.
    pub fn try_recv(&mut self) -> Option<T> {
        self.0.try_recv().ok()
    }

    /// Receives the next message, with a timeout.
    #[expect(clippy::unused_async, reason = "waits without blocking where a thread is a task")]
    pub async fn recv_timeout(&mut self, timeout: Duration) -> Result<T, RecvTimeoutError> {
        self.0.recv_timeout(timeout)
    }
}

/// Sleeps for `duration`.
#[expect(clippy::unused_async, reason = "waits without blocking where a thread is a task")]
#[expect(clippy::disallowed_methods, reason = "threads of the shell may wait")]
pub async fn sleep(duration: Duration) {
    std::thread::sleep(duration);
}
