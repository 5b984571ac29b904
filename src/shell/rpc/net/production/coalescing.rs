//! Write coalescing: small messages share a system call.
//!
//! If a socket supports vectored writes, `h2` writes each message of 256 bytes or more separately; otherwise it coalesces those below 1
//! KiB. It chooses the threshold once, before the first read and write, so this wrapper denies support until then. `h2` asks again for each
//! write, so large messages are still sent without a copy.
//!
//! A write also yields to ready tasks, which may add messages: see [`Batching`].

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use kotoba_runtime::tasks::Batching;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

use super::Socket;

pub(super) struct CoalescingWriter<S> {
    socket: S,
    was_read: bool,
    was_written: bool,
    batching: Batching,
}

impl<S> CoalescingWriter<S> {
    pub(super) fn new(socket: S) -> Self {
        Self { socket, was_read: false, was_written: false, batching: Batching::default() }
    }
}

impl<S: Connected> Connected for CoalescingWriter<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> S::ConnectInfo {
        self.socket.connect_info()
    }
}

impl<S: Socket> AsyncRead for CoalescingWriter<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.was_read = true;
        Pin::new(&mut self.socket).poll_read(context, into)
    }
}

impl<S: Socket> AsyncWrite for CoalescingWriter<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.was_written = true;
        ready!(self.batching.poll(context));
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.batching.poll(context));
        Pin::new(&mut self.socket).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.was_read && self.was_written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
