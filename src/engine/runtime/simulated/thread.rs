//! Threads simulated as tasks. Each runs its jobs in order, and each job takes simulated time.

use std::{future::Future, io, sync::mpsc::RecvTimeoutError, time::Duration};

use tokio::{
    sync::mpsc::{self, UnboundedReceiver},
    task::JoinHandle,
    time::timeout,
};

use super::host::host;

/// Sends to an [`Inbox`].
pub use tokio::sync::mpsc::UnboundedSender as Outbox;

/// A running thread.
#[derive(Debug)]
pub struct Thread<T>(JoinHandle<T>);

impl<T> Thread<T> {
    /// Waits until the thread's body has ended.
    pub async fn join(self) -> Option<T> {
        self.0.await.ok()
    }
}

/// Starts a thread.
pub fn spawn<T: Send + 'static>(
    _name: &'static str,
    body: impl Future<Output = T> + Send + 'static,
) -> io::Result<Thread<T>> {
    Ok(Thread(tokio::spawn(body)))
}

/// The receiving end of a thread's FIFO channel.
#[derive(Debug)]
pub struct Inbox<T> {
    thread: &'static str,
    receiver: UnboundedReceiver<T>,
}

/// Creates a channel to the thread named `thread`.
pub fn channel<T>(thread: &'static str) -> (Outbox<T>, Inbox<T>) {
    let (outbox, receiver) = mpsc::unbounded_channel();
    (outbox, Inbox { thread, receiver })
}

impl<T> Inbox<T> {
    /// Receives the next message, or `None` once the channel is closed. The job's simulated duration passes before the message is
    /// returned, so other messages can arrive and nodes can crash meanwhile.
    pub async fn recv(&mut self) -> Option<T> {
        let received = self.receiver.recv().await?;
        host().job(self.thread).await;
        Some(received)
    }

    /// Receives a message if one is queued.
    pub fn try_recv(&mut self) -> Option<T> {
        self.receiver.try_recv().ok()
    }

    /// Receives the next message, with a timeout.
    pub async fn recv_timeout(&mut self, duration: Duration) -> Result<T, RecvTimeoutError> {
        match timeout(duration, self.receiver.recv()).await {
            Ok(Some(received)) => Ok(received),
            Ok(None) => Err(RecvTimeoutError::Disconnected),
            Err(_) => Err(RecvTimeoutError::Timeout),
        }
    }
}

/// Sleeps for `duration`.
pub async fn sleep(duration: Duration) {
    tokio::time::sleep(duration).await;
}

/// Does nothing, because the simulator chooses the schedule.
pub fn yield_now() {}
