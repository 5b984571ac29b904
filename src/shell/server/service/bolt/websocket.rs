//! Bolt in the binary messages of a WebSocket, as drivers in browsers speak it.
//!
//! Any page that a browser shows can open a WebSocket to loopback. Without users that would give it the database, so a page of another
//! origin is refused then.

use std::{
    io,
    net::IpAddr,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use kotoba_rpc::net::Socket;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio_tungstenite::{
    WebSocketStream, accept_hdr_async_with_config,
    tungstenite::{
        Message,
        handshake::server::{ErrorResponse, Request, Response},
        http::{StatusCode, Uri, header::ORIGIN},
        protocol::WebSocketConfig,
    },
};

use super::listen::ConnectionContext;

/// A message is buffered whole, also before its sender has logged on. Drivers send each chunk of Bolt as one.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// Returns the Bolt bytes of a connection, whether it begins with an HTTP request or not.
pub(super) async fn accept_if_upgrade(
    socket: Box<dyn Socket>,
    context: &ConnectionContext,
) -> io::Result<Box<dyn Socket>> {
    // Later reads are larger than this buffer, and bypass it.
    let mut socket = BufReader::with_capacity(1, socket);
    if socket.fill_buf().await? != b"G" {
        return Ok(Box::new(socket));
    }
    let has_users = context.services.serving().is_ok_and(|serving| serving.users.exist());
    let check_origin = |request: &Request, response: Response| {
        if has_users || request.headers().get_all(ORIGIN).iter().all(|origin| is_loopback(origin.as_bytes()))
        {
            return Ok(response);
        }
        let advice = "The cluster has no users, so only pages on localhost may connect: add one with `kotoba-cluster user add NAME`.\n";
        let mut refusal = ErrorResponse::new(Some(advice.to_owned()));
        *refusal.status_mut() = StatusCode::FORBIDDEN;
        Err(refusal)
    };
    let limit = Some(MESSAGE_BYTES_MAX);
    let config =
        WebSocketConfig::default().read_buffer_size(16 << 10).max_message_size(limit).max_frame_size(limit);
    let messages =
        accept_hdr_async_with_config(socket, check_origin, Some(config)).await.map_err(io::Error::other)?;
    Ok(Box::new(Payloads { messages, unread: Bytes::new() }))
}

/// A name that merely resolves to loopback does not count: its owner decides that.
fn is_loopback(origin: &[u8]) -> bool {
    let is_local = |host: &str| {
        host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    };
    Uri::try_from(origin).is_ok_and(|origin| origin.scheme().is_some() && origin.host().is_some_and(is_local))
}

/// The payloads of a WebSocket's messages, as one stream of bytes.
struct Payloads {
    messages: WebSocketStream<BufReader<Box<dyn Socket>>>,
    unread: Bytes,
}

impl AsyncRead for Payloads {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.unread.is_empty() {
            match ready!(self.messages.poll_next_unpin(context)).transpose().map_err(io::Error::other)? {
                Some(Message::Binary(payload)) => self.unread = payload,
                Some(Message::Text(_)) => return Poll::Ready(Err(io::ErrorKind::InvalidData.into())),
                None => break,
                // The next poll answers a close frame, and ends the stream.
                Some(_) => {}
            }
        }
        let count = buffer.remaining().min(self.unread.len());
        buffer.put_slice(&self.unread.split_to(count));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Payloads {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.messages.poll_ready_unpin(context)).map_err(io::Error::other)?;
        let message = Message::Binary(Bytes::copy_from_slice(bytes));
        Poll::Ready(self.messages.start_send_unpin(message).map(|()| bytes.len()).map_err(io::Error::other))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.messages.poll_flush_unpin(context).map_err(io::Error::other)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.messages.poll_close_unpin(context).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_literal_loopback_origins_are_local() {
        for origin in ["http://localhost:7474", "https://127.0.0.1", "http://[::1]:80"] {
            assert!(is_loopback(origin.as_bytes()), "{origin}");
        }
        for origin in [
            "null",
            "",
            "localhost",
            "https://example.org",
            "http://localhost.example.org",
            "http://127.0.0.1.example.org",
            "file://",
        ] {
            assert!(!is_loopback(origin.as_bytes()), "{origin}");
        }
    }
}
