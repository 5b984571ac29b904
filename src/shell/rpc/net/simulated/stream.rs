//! Adapts a simulated connection to the transport.

use std::{
    future::Future as _,
    io,
    pin::Pin,
    task::{Context, Poll, Waker, ready},
    time::{Duration, Instant},
};

use kotoba_runtime::Connection;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep_until},
};

/// A connection that skips empty flushes, and fails after an idle timeout.
///
/// On the dialling side, the transport's keep-alive uses the OS's timers. The other side pings on the simulated clock, so a healthy
/// connection is never idle for long.
pub(super) struct Watched {
    inner: Box<dyn Connection>,
    unflushed: bool,
    idle_timeout: Option<IdleTimeout>,
}

struct IdleTimeout {
    limit: Duration,
    last_read: Instant,
    timer: Pin<Box<Sleep>>,
    /// The waker that is registered with the timer, until it fires.
    waker: Option<Waker>,
}

impl Watched {
    pub(super) fn new(inner: Box<dyn Connection>, limit: Option<Duration>) -> Self {
        let now = tokio::time::Instant::now();
        let idle_timeout = limit.map(|limit| IdleTimeout {
            limit,
            last_read: now,
            timer: Box::pin(sleep_until(now + limit)),
            waker: None,
        });
        Self { inner, unflushed: false, idle_timeout }
    }
}

impl IdleTimeout {
    /// Ready once the idle timeout has expired.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            // Avoid polling a registered timer again: each poll creates another timer in the simulator.
            if self.waker.as_ref().is_some_and(|waker| waker.will_wake(context.waker()))
                && !self.timer.is_elapsed()
            {
                return Poll::Pending;
            }
            if self.timer.as_mut().poll(context).is_pending() {
                self.waker = Some(context.waker().clone());
                return Poll::Pending;
            }
            let until = self.last_read + self.limit;
            if tokio::time::Instant::now() >= until {
                return Poll::Ready(());
            }
            self.waker = None;
            self.timer = Box::pin(sleep_until(until));
        }
    }
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut *self.inner).poll_read(context, into);
        let Some(idle_timeout) = &mut self.idle_timeout else { return read };
        if read.is_ready() {
            idle_timeout.last_read = tokio::time::Instant::now();
            return read;
        }
        ready!(idle_timeout.poll(context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.unflushed = true;
        Pin::new(&mut *self.inner).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.unflushed {
            return Poll::Ready(Ok(()));
        }
        ready!(Pin::new(&mut *self.inner).poll_flush(context))?;
        self.unflushed = false;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(context))?;
        Pin::new(&mut *self.inner).poll_shutdown(context)
    }
}
