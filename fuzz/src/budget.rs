//! Cancels a statement after a fixed amount of work, whatever the machine's speed.

use std::{
    pin::pin,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    task::{Context, Poll, Waker},
};

use kotoba_db_cluster::query::{Error, Failure, Monitor};

pub(crate) const BUDGET_EXHAUSTED: &str = "Neo.ClientError.Transaction.Terminated";

/// The work done so far. Reads are free: a statement that neither yields nor calls its monitor is a hang.
#[derive(Debug, Default)]
pub(crate) struct Budget(AtomicUsize);

impl Budget {
    const TOTAL: usize = 2048;
    pub(crate) const ROW: usize = 1;
    /// The graph stays within one page of a scan.
    pub(crate) const WRITE: usize = 32;
    const INTERRUPTION: usize = 64;

    pub(crate) fn spend(&self, cost: usize) -> Result<(), Failure> {
        if self.0.fetch_add(cost, Relaxed) < Self::TOTAL {
            return Ok(());
        }
        Err(Failure { code: BUDGET_EXHAUSTED, message: "The work budget is exhausted".into() })
    }

    /// Polls a future until it ends, or drops it when the budget is exhausted.
    pub(crate) fn block_on<T>(&self, future: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let mut future = pin!(future);
        loop {
            match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(result) => return result,
                Poll::Pending => self.check()?,
            }
        }
    }
}

impl Monitor for Budget {
    fn check(&self) -> Result<(), Failure> {
        self.spend(Self::INTERRUPTION)
    }
}
