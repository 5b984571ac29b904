//! Sockets with or without TLS.

use std::{
    io,
    pin::Pin,
    sync::OnceLock,
    task::{Context, Poll, ready},
};

use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::Accept;

use crate::net::tls::{
    Tls,
    certificate::{self, Holder},
};

/// Connections that the system keeps until they are accepted, if it allows as many.
const BACKLOG: i32 = 4096;

/// A socket, with or without TLS.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// Lets thousands connect at the same moment. Whoever finds the queue full waits a second, other members too.
pub fn lengthen_queue(listener: &TcpListener) {
    // Where it fails the queue is as long as before.
    let _ = SockRef::from(listener).listen(BACKLOG);
}

/// A connection that was accepted. Its own task does the handshake, at the first use.
pub(super) enum Accepted {
    Handshake(Box<Accept<TcpStream>>),
    Open(Box<dyn Socket>),
    Ended,
}

impl Accepted {
    pub(super) fn new(stream: TcpStream, tls: Option<&Tls>) -> Self {
        // Where it fails the connection is as good as before, or broken.
        let _ = stream.set_nodelay(true);
        match tls {
            Some(tls) => Self::Handshake(Box::new(tls.acceptor().accept(stream))),
            None => Self::Open(Box::new(stream)),
        }
    }

    /// The socket, after the handshake. `holder` is told whom the client's certificate was made for.
    pub(super) fn poll_open(
        &mut self,
        context: &mut Context<'_>,
        holder: &OnceLock<Holder>,
    ) -> Poll<io::Result<Pin<&mut dyn Socket>>> {
        if let Self::Handshake(handshake) = self {
            let ended = ready!(Pin::new(handshake).poll(context));
            *self = Self::Ended;
            let stream = ended?;
            let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            if let Some(named) = shown.and_then(|shown| certificate::holder(shown)) {
                holder.get_or_init(|| named);
            }
            *self = Self::Open(Box::new(stream));
        }
        Poll::Ready(match self {
            Self::Open(socket) => Ok(Pin::new(&mut **socket)),
            Self::Handshake(_) | Self::Ended => Err(io::ErrorKind::ConnectionAborted.into()),
        })
    }
}
