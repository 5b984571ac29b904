//! Packets over gRPC: one client stream of raw messages to each member.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use kotoba_host::{PACKET_BYTES_MAX, ReplicaId};
use tokio::{
    net::TcpListener,
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch},
    task::{AbortHandle, JoinSet},
    time::Instant,
};
use tokio_stream::{StreamExt as _, wrappers::UnboundedReceiverStream};
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    codegen::http::{self, uri::PathAndQuery},
    transport::{Channel, Server},
};
use tower::service_fn;

use super::{
    ServerConfig, ServerEvent,
    grpc::{BoxError, RawCodec, connect, connect_as, parse_address, root_cause, server_builder},
    tls::{self, Certificates, HANDSHAKE_TIMEOUT, Listener, Purpose},
};

const PATH: &str = "/kotoba.service.v1.Member/Send";
const UNREACHABLE_ADVICE: &str =
    "if it runs, check that both use TLS or neither, and that they trust the same authority";
/// The most bytes queued for one member. Further packets are dropped.
const QUEUE_BYTES_MAX: usize = 2 * PACKET_BYTES_MAX;
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
pub(super) const REPORT_PAUSE: Duration = Duration::from_secs(10);

/// A stream's id, and its next packet or its end.
pub(super) type Inbound = (u64, Option<Bytes>);
type Queued = (Bytes, OwnedSemaphorePermit);

/// The listener and the outgoing streams. Dropping the transport closes them.
pub(super) struct Transport {
    pub(super) certificates: watch::Receiver<Option<Certificates>>,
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

impl Transport {
    pub(super) async fn bind(config: &ServerConfig, inbound: mpsc::Sender<Inbound>) -> Result<Self, String> {
        let (settings, election) = (&config.settings, config.settings.host.timing.election);
        settings.addresses.values().try_for_each(|address| parse_address(address).map(drop))?;
        let own = &settings.addresses[&settings.id];
        let (address, purpose) =
            (config.listen.as_ref().unwrap_or(own), Purpose::Members(parse_address(own)?));
        let listener =
            Listener::bind(address, server_builder(election), config.security.clone(), purpose).await?;
        let streams = Arc::new(AtomicU64::new(0));
        let service = service_fn(move |request| {
            accept(streams.fetch_add(1, Ordering::Relaxed), request, inbound.clone())
        });
        let (certificates, on_event, mut tasks) =
            (listener.certificates(), Arc::clone(&config.on_event), JoinSet::new());
        tasks.spawn(listener.run(service, Arc::clone(&on_event)));
        Ok(Self { certificates, election, on_event, links: BTreeMap::new(), tasks })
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
        let tls = self.certificates.borrow().clone();
        let (target, election, on_event) = (address.to_owned(), self.election, Arc::clone(&self.on_event));
        let task = self.tasks.spawn(async move {
            let result =
                async { stream(connect(&target, tls.as_ref(), election).await?, packets).await }.await;
            if let (Err(error), None) = (result, reported) {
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

/// Checks a member's certificate in both the server and the client role, by opening an empty stream to a socket of its own.
pub(super) async fn check_certificates(
    socket: TcpListener,
    server: Server,
    own: &Certificates,
    host: &str,
) -> Result<(), String> {
    let (inbound, _queue) = mpsc::channel(1);
    let service = service_fn(move |request| accept(0, request, inbound.clone()));
    let call = async {
        let channel =
            connect_as(&socket.local_addr()?.to_string(), host, Some(own), HANDSHAKE_TIMEOUT).await?;
        let (_, closed) = mpsc::unbounded_channel();
        stream(channel, closed).await
    };
    let result = tokio::select! {
        biased;
        result = call => result,
        () = tls::serve(&socket, server, service) => Ok(()),
    };
    result.map_err(|error: BoxError| {
        let ([ca, certificate, _], cause) = (&own.paths, root_cause(&*error));
        format!("other members would refuse {certificate:?}: {cause}; next: have {ca:?} sign one for {host}, with serverAuth and clientAuth")
    })
}

async fn stream(channel: Channel, packets: mpsc::UnboundedReceiver<Queued>) -> Result<(), BoxError> {
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await?;
    let packets = UnboundedReceiverStream::new(packets).map(without_permit);
    client.client_streaming(Request::new(packets), PathAndQuery::from_static(PATH), RawCodec).await?;
    Ok(())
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
        while let Ok(Some(packet)) = packets.message().await {
            _ = inbound.send((id, Some(packet))).await;
        }
        _ = inbound.send((id, None)).await;
    };
    tokio::select! {
        biased;
        () = inbound.closed() => {}
        () = forward => {}
    }
}
