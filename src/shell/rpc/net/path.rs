//! A connection's network path: direct or tunnelled. TLS and HTTP/2 run end to end over either.

use std::{
    fmt,
    future::pending,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures_util::future::BoxFuture;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::watch,
};

use super::Socket;

/// Opens a byte stream to one node through another.
pub trait Tunnel: fmt::Debug + Send + Sync {
    fn open(&self) -> BoxFuture<'_, io::Result<Box<dyn Socket>>>;
}

/// The path of a channel's connections; by default direct.
#[derive(Clone, Debug, Default)]
pub struct Path {
    pub tunnel: Option<Arc<dyn Tunnel>>,
    /// Becomes true when the path is given up: its connections then fail without waiting for a timeout.
    pub abandoned: Option<watch::Receiver<bool>>,
}

impl Path {
    /// Opens the tunnel, or awaits `direct` where there is none.
    pub(super) async fn connect(
        self,
        direct: impl Future<Output = io::Result<Box<dyn Socket>>>,
    ) -> io::Result<Box<dyn Socket>> {
        let connecting = async {
            match &self.tunnel {
                Some(tunnel) => tunnel.open().await,
                None => direct.await,
            }
        };
        let Some(mut abandoned) = self.abandoned else { return connecting.await };
        let mut abort = Box::pin(async move {
            if abandoned.wait_for(|abandoned| *abandoned).await.is_err() {
                pending::<()>().await;
            }
        });
        let socket = tokio::select! {
            biased;
            () = &mut abort => return Err(aborted()),
            socket = connecting => socket?,
        };
        Ok(Box::new(AbortableSocket { socket, abort: Some(abort) }))
    }
}

fn aborted() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the path to the node has changed")
}

/// A socket whose reads fail once `abort` has completed. HTTP/2 always has a read pending.
struct AbortableSocket {
    socket: Box<dyn Socket>,
    abort: Option<BoxFuture<'static, ()>>,
}

impl AsyncRead for AbortableSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { socket, abort } = &mut *self;
        if let Some(signal) = abort {
            if let Poll::Ready(read) = Pin::new(socket).poll_read(context, into) {
                return Poll::Ready(read);
            }
            ready!(signal.as_mut().poll(context));
            *abort = None;
        }
        Poll::Ready(Err(aborted()))
    }
}

impl AsyncWrite for AbortableSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
