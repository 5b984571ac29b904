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
    certificate::{self, ClientIdentity},
};

/// The listen backlog, which the OS may cap.
const BACKLOG: i32 = 4096;

/// A socket, with or without TLS.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// Raises the backlog for bursts of connections. A full backlog delays every connection attempt by a second, those of members too.
pub fn raise_backlog(listener: &TcpListener) {
    // On failure the old backlog stays in effect.
    let _ = SockRef::from(listener).listen(BACKLOG);
}

/// An accepted connection. The TLS handshake runs on the connection's own task, at first use.
pub(super) enum Accepted {
    Handshake(Box<Accept<TcpStream>>),
    Open(Box<dyn Socket>),
    Ended,
}

impl Accepted {
    pub(super) fn new(stream: TcpStream, tls: Option<&Tls>) -> Self {
        // On failure the connection still works, or was broken anyway.
        let _ = stream.set_nodelay(true);
        match tls {
            Some(tls) => Self::Handshake(Box::new(tls.acceptor().accept(stream))),
            None => Self::Open(Box::new(stream)),
        }
    }

    /// Completes the handshake and returns the socket. Stores the client certificate's identity in `identity`.
    pub(super) fn poll_open(
        &mut self,
        context: &mut Context<'_>,
        identity: &OnceLock<ClientIdentity>,
    ) -> Poll<io::Result<Pin<&mut dyn Socket>>> {
        if let Self::Handshake(handshake) = self {
            let ended = ready!(Pin::new(handshake).poll(context));
            *self = Self::Ended;
            let stream = ended?;
            let presented = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            if let Some(named) = presented.and_then(|presented| certificate::client_identity(presented)) {
                identity.get_or_init(|| named);
            }
            *self = Self::Open(Box::new(stream));
        }
        Poll::Ready(match self {
            Self::Open(socket) => Ok(Pin::new(&mut **socket)),
            Self::Handshake(_) | Self::Ended => Err(io::ErrorKind::ConnectionAborted.into()),
        })
    }
}
