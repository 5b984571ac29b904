//! Worker threads that run jobs in order, outside the driver loop.

use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::thread::{self, Inbox, Outbox, Thread};

/// The handle of a worker thread.
#[derive(Debug)]
pub(crate) struct Worker<J> {
    jobs: Outbox<J>,
    thread: Thread<()>,
}

impl<J: Send + 'static> Worker<J> {
    /// Starts a thread that passes each job to `work`, until that returns false or all senders are gone. `on_panic` is called after a
    /// panic, since the thread's waiters would otherwise hang.
    ///
    /// # Errors
    /// If the thread cannot be spawned.
    pub(crate) fn start(
        name: &'static str,
        work: impl FnMut(J) -> bool + Send + 'static,
        on_panic: impl FnOnce(&'static str) + Send + 'static,
    ) -> std::io::Result<Self> {
        Self::start_loop(name, |arriving| run(arriving, work), on_panic)
    }

    /// Like [`Self::start`], but the thread receives its jobs itself, and so can wait within one.
    ///
    /// # Errors
    /// If the thread cannot be spawned.
    pub(crate) fn start_loop<F: Future<Output = ()> + Send>(
        name: &'static str,
        serve: impl FnOnce(Inbox<J>) -> F + Send + 'static,
        on_panic: impl FnOnce(&'static str) + Send + 'static,
    ) -> std::io::Result<Self> {
        let (jobs, arriving) = thread::channel(name);
        let thread = thread::spawn(name, async move {
            let _guard = PanicGuard { name, on_panic: Some(on_panic) };
            serve(arriving).await;
        })?;
        Ok(Self { jobs, thread })
    }

    /// Queues a job. It is dropped if the thread has exited because the node stopped.
    pub(crate) fn send(&self, job: J) {
        let _ = self.jobs.send(job);
    }

    /// Another way to send jobs, for closures.
    pub(crate) fn sender(&self) -> Outbox<J> {
        self.jobs.clone()
    }

    /// Waits for the thread to exit. A panic was reported when it happened.
    pub(crate) async fn join(self) {
        let Self { jobs, thread } = self;
        drop(jobs);
        let _ = thread.join().await;
    }
}

/// Reports a panic of its thread when dropped.
struct PanicGuard<F: FnOnce(&'static str)> {
    name: &'static str,
    on_panic: Option<F>,
}

impl<F: FnOnce(&'static str)> Drop for PanicGuard<F> {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Some(on_panic) = self.on_panic.take()
        {
            on_panic(self.name);
        }
    }
}

async fn run<J>(mut arriving: Inbox<J>, mut work: impl FnMut(J) -> bool) {
    while let Some(job) = arriving.recv().await {
        if !work(job) {
            return;
        }
    }
}

/// The error for a thread that cannot be spawned.
#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(crate) fn no_thread(error: std::io::Error) -> ClusterError {
    ClusterError::new(ErrorCode::Internal, format!("cannot start a thread: {error}"))
}
