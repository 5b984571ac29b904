//! Packets over gRPC: one client stream of raw messages to each member.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    error::Error,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::{Buf as _, BufMut as _, Bytes};
use kotoba_host::{PACKET_BYTES_MAX, ReplicaId};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    task::{AbortHandle, JoinSet},
    time::Instant,
};
use tokio_rustls::rustls::crypto::ring;
use tokio_stream::{StreamExt as _, wrappers::UnboundedReceiverStream};
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::http::{
        self,
        uri::{Authority, PathAndQuery},
    },
    transport::{
        Certificate, ClientTlsConfig, Endpoint, Identity, Server, ServerTlsConfig, server::TcpIncoming,
    },
};
use tower::service_fn;

use super::{Security, ServerConfig, ServerError, ServerEvent};

const PATH: &str = "/kotoba.service.v1.Member/Send";
const UNREACHABLE_ADVICE: &str =
    "if it runs, check that both use TLS or neither, and that they trust the same authority";
/// The most bytes queued for one member. Further packets are dropped.
const QUEUE_BYTES_MAX: usize = 2 * PACKET_BYTES_MAX;
const WINDOW_BYTES: u32 = 8 << 20;
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
/// A connection is closed after this many election timeouts without a response.
const TIMEOUT_ELECTIONS: u32 = 3;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
pub(super) const REPORT_PAUSE: Duration = Duration::from_secs(10);

/// A stream's id, and its next packet or its end.
pub(super) type Inbound = (u64, Option<Bytes>);
type Queued = (Bytes, OwnedSemaphorePermit);

/// The listener and the outgoing streams. Dropping the transport closes them.
pub(super) struct Transport {
    tls: Option<ClientTlsConfig>,
    election: Duration,
    on_event: Arc<dyn Fn(&ServerEvent) + Send + Sync>,
    links: BTreeMap<ReplicaId, Link>,
    tasks: JoinSet<()>,
}

struct Link {
    address: String,
    queue: mpsc::UnboundedSender<Queued>,
    space: Arc<Semaphore>,
    task: AbortHandle,
    began: Instant,
    /// The start of the last connection attempt whose failure is reported.
    reported: Instant,
}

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
fn root_cause(error: &(dyn Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

async fn read_pem(path: &Path) -> Result<Vec<u8>, String> {
    let bytes =
        tokio::fs::read(path).await.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    let text = String::from_utf8_lossy(&bytes);
    let begin = text
        .find("-----BEGIN")
        .ok_or_else(|| format!("{} is not a PEM file in ASCII or UTF-8", path.display()))?;
    // A bundle of concatenated files may have a byte order mark before each.
    Ok(text[begin..]
        .lines()
        .flat_map(|line| [line.trim_start_matches('\u{feff}').trim(), "\n"])
        .collect::<String>()
        .into())
}

impl Transport {
    pub(super) async fn bind(
        config: &ServerConfig,
        inbound: mpsc::Sender<Inbound>,
    ) -> Result<Self, ServerError> {
        Self::listen(config, inbound).await.map_err(ServerError::Network)
    }

    async fn listen(config: &ServerConfig, inbound: mpsc::Sender<Inbound>) -> Result<Self, String> {
        let (settings, election) = (&config.settings, config.settings.host.timing.election);
        settings.addresses.values().try_for_each(|address| parse_address(address).map(drop))?;
        let mut server = Server::builder()
            .http2_keepalive_interval(Some(election))
            .http2_keepalive_timeout(Some(TIMEOUT_ELECTIONS * election))
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES);
        let mut tls = None;
        if let Security::Tls { ca, certificate, key } = &config.security {
            // Tonic's server uses the process's default provider. Without one, rustls installs the only one that is compiled in, and
            // panics if there are two. An error means that the application has installed its own, which works too.
            #[expect(deprecated, reason = "`docs/internals/decisions.md` says why `ring` stays")]
            let _ = ring::default_provider().install_default();
            let authority = Certificate::from_pem(read_pem(ca).await?);
            let identity = Identity::from_pem(read_pem(certificate).await?, read_pem(key).await?);
            let own = ServerTlsConfig::new()
                .identity(identity.clone())
                .client_ca_root(authority.clone())
                .timeout(HANDSHAKE_TIMEOUT);
            server = server.tls_config(own).map_err(|error| {
                format!("{ca:?}, {certificate:?} and {key:?} do not work together: {}", root_cause(&error))
            })?;
            tls = Some(ClientTlsConfig::new().identity(identity).ca_certificate(authority));
        }
        let address = config.listen.as_ref().unwrap_or(&settings.addresses[&settings.id]);
        let listener = TcpListener::bind(address)
            .await
            .map_err(|error| format!("cannot listen on {address}: {error}"))?;
        let local = listener.local_addr().map_err(|error| format!("cannot listen on {address}: {error}"))?;
        if config.security == Security::Loopback && !local.ip().is_loopback() {
            return Err(format!(
                "{address} is not a loopback address; next: set `security` to `Tls`, or to `DangerPlaintext` in a trusted network"
            ));
        }
        let streams = Arc::new(AtomicU64::new(0));
        let service = service_fn(move |request| {
            accept(streams.fetch_add(1, Ordering::Relaxed), request, inbound.clone())
        });
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true)).then(pause_after_error);
        let mut tasks = JoinSet::new();
        // Tonic skips failed connections, so this ends only when it is aborted.
        tasks.spawn(async move {
            _ = server.serve_with_incoming(service, incoming).await;
        });
        let host = parse_address(&settings.addresses[&settings.id])?;
        if let (Security::Tls { ca, certificate, .. }, Some(tls)) = (&config.security, tls.clone())
            && let Err(error) = connect_to_self(local, tls.domain_name(&host)).await
        {
            tasks.shutdown().await;
            return Err(format!(
                "other members would refuse {certificate:?}: {}; next: have {ca:?} sign one for {host}, with serverAuth and clientAuth",
                root_cause(&*error)
            ));
        }
        Ok(Self { tls, election, on_event: Arc::clone(&config.on_event), links: BTreeMap::new(), tasks })
    }

    /// Queues a packet, or drops it.
    pub(super) fn send(&mut self, to: ReplicaId, address: &str, packet: Vec<u8>) {
        let is_usable = |link: &Link| {
            link.address == address && (!link.task.is_finished() || link.began.elapsed() < RECONNECT_PAUSE)
        };
        if !self.links.get(&to).is_some_and(is_usable) {
            self.connect(to, address);
        }
        let link = &self.links[&to];
        if let Ok(permit) = Arc::clone(&link.space).try_acquire_many_owned(packet.capacity() as u32) {
            _ = link.queue.send((packet.into(), permit));
        }
    }

    fn connect(&mut self, to: ReplicaId, address: &str) {
        while self.tasks.try_join_next().is_some() {}
        let old = self.links.remove(&to).inspect(|old| old.task.abort());
        let reported = old.map(|old| old.reported).filter(|at| at.elapsed() < REPORT_PAUSE);
        let ((queue, packets), began) = (mpsc::unbounded_channel(), Instant::now());
        // A malformed address gives no name, which TLS refuses.
        let tls = self.tls.clone().map(|tls| tls.domain_name(parse_address(address).unwrap_or_default()));
        let (target, election, on_event) = (address.to_owned(), self.election, Arc::clone(&self.on_event));
        let task = self.tasks.spawn(async move {
            if let (Err(error), None) = (stream(&target, tls, election, packets).await, reported) {
                on_event(&ServerEvent::Unreachable(
                    to,
                    format!("{target}: {}; {UNREACHABLE_ADVICE}", root_cause(&*error)),
                ));
            }
        });
        let space = Arc::new(Semaphore::new(QUEUE_BYTES_MAX));
        self.links.insert(
            to,
            Link { address: address.into(), queue, space, task, began, reported: reported.unwrap_or(began) },
        );
    }

    /// Returns when the port is free.
    pub(super) async fn close(mut self) {
        self.tasks.shutdown().await;
    }
}

/// Checks this member's certificate in both the server and the client role, by opening an empty stream to itself.
async fn connect_to_self(
    mut local: SocketAddr,
    tls: ClientTlsConfig,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    if local.ip().is_unspecified() {
        local.set_ip(if local.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    let (_, packets) = mpsc::unbounded_channel();
    stream(&local.to_string(), Some(tls), HANDSHAKE_TIMEOUT / TIMEOUT_ELECTIONS, packets).await
}

async fn stream(
    address: &str,
    tls: Option<ClientTlsConfig>,
    election: Duration,
    packets: mpsc::UnboundedReceiver<Queued>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let endpoint = match tls {
        Some(tls) => Endpoint::from_shared(format!("https://{address}"))?.tls_config(tls)?,
        None => Endpoint::from_shared(format!("http://{address}"))?,
    };
    let endpoint = endpoint
        .http2_keep_alive_interval(election)
        .keep_alive_timeout(TIMEOUT_ELECTIONS * election)
        .keep_alive_while_idle(true);
    let mut client = tonic::client::Grpc::new(
        tokio::time::timeout(TIMEOUT_ELECTIONS * election, endpoint.connect()).await??,
    );
    client.ready().await?;
    let packets = UnboundedReceiverStream::new(packets).map(without_permit);
    client.client_streaming(Request::new(packets), PathAndQuery::from_static(PATH), RawCodec).await?;
    Ok(())
}

/// Without free file descriptors, tonic would try to accept in a busy loop.
async fn pause_after_error(accepted: io::Result<TcpStream>) -> io::Result<TcpStream> {
    if accepted.is_err() {
        tokio::time::sleep(RECONNECT_PAUSE).await;
    }
    accepted
}

fn without_permit((packet, _): Queued) -> Bytes {
    packet
}

async fn accept(
    id: u64,
    request: http::Request<Body>,
    inbound: mpsc::Sender<Inbound>,
) -> Result<http::Response<Body>, Infallible> {
    if request.uri().path() != PATH {
        return Ok(Status::unimplemented("this port is for the members of a service").into_http());
    }
    // A separate task reports the end of the stream even if a broken connection cancels this call.
    let receive = service_fn(move |request: Request<Streaming<Bytes>>| {
        let task = tokio::spawn(receive(id, request.into_inner(), inbound.clone()));
        async move {
            task.await
                .map(|()| Response::new(Bytes::new()))
                .map_err(|error| Status::aborted(error.to_string()))
        }
    });
    Ok(tonic::server::Grpc::new(RawCodec)
        .max_decoding_message_size(PACKET_BYTES_MAX)
        .client_streaming(receive, request)
        .await)
}

async fn receive(id: u64, mut packets: Streaming<Bytes>, inbound: mpsc::Sender<Inbound>) {
    let forward = async {
        let mut was_used = false;
        while let Ok(Some(packet)) = packets.message().await {
            was_used = true;
            _ = inbound.send((id, Some(packet))).await;
        }
        // `connect_to_self` must not wait for the queue, which is not read yet.
        if was_used {
            _ = inbound.send((id, None)).await;
        }
    };
    tokio::select! {
        biased;
        () = inbound.closed() => {}
        () = forward => {}
    }
}

#[derive(Clone, Copy)]
struct RawCodec;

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
