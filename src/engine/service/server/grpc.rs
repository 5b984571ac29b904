//! What the ports for members and for clients share: addresses, connections, and a codec for raw bytes.

use std::{error::Error, net::IpAddr, time::Duration};

use bytes::{Buf as _, BufMut as _, Bytes};
use tonic::{
    Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::http::uri::Authority,
    transport::{Channel, Endpoint, Server},
};

use super::tls::Certificates;

const WINDOW_BYTES: u32 = 8 << 20;
/// A connection is closed after this many keep-alive intervals without a response.
const TIMEOUT_INTERVALS: u32 = 3;

pub(super) type BoxError = Box<dyn Error + Send + Sync>;

/// Validates a `host:port` address, and returns the host.
pub(super) fn parse_address(address: &str) -> Result<String, String> {
    let authority = address
        .parse::<Authority>()
        .ok()
        .filter(|it| it.port_u16() > Some(0) && !it.host().is_empty() && !address.contains('@'));
    let host = authority.map(|it| it.host().trim_matches(['[', ']']).to_owned());
    if host.as_ref().is_some_and(|host| host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())) {
        return Err(format!("other members cannot connect to {address}; a wildcard belongs in `listen`"));
    }
    host.ok_or_else(|| format!("{address:?} is not an address; write it as host:port"))
}

/// The innermost cause. The layers above it say only "transport error".
pub(super) fn root_cause(error: &(dyn Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

pub(super) fn server_builder(keep_alive: Duration) -> Server {
    Server::builder()
        .http2_keepalive_interval(Some(keep_alive))
        .http2_keepalive_timeout(Some(TIMEOUT_INTERVALS * keep_alive))
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
}

pub(super) async fn connect(
    address: &str,
    tls: Option<&Certificates>,
    keep_alive: Duration,
) -> Result<Channel, BoxError> {
    connect_as(address, &parse_address(address)?, tls, keep_alive).await
}

/// Connects to a server whose certificate must name `host`.
pub(super) async fn connect_as(
    address: &str,
    host: &str,
    tls: Option<&Certificates>,
    keep_alive: Duration,
) -> Result<Channel, BoxError> {
    let endpoint = match tls {
        Some(tls) => {
            Endpoint::from_shared(format!("https://{address}"))?.tls_config(tls.for_client(host.into()))?
        }
        None => Endpoint::from_shared(format!("http://{address}"))?,
    };
    let limit = TIMEOUT_INTERVALS * keep_alive;
    let endpoint =
        endpoint.http2_keep_alive_interval(keep_alive).keep_alive_timeout(limit).keep_alive_while_idle(true);
    Ok(tokio::time::timeout(limit, endpoint.connect()).await??)
}

#[derive(Clone, Copy)]
pub(super) struct RawCodec;

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, packet: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(packet);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    /// Copies the packet, because one small cached entry would otherwise pin the stream's whole buffer.
    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        let mut packet = Vec::with_capacity(message.remaining());
        packet.put(message);
        Ok(Some(packet.into()))
    }
}
