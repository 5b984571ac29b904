//! Both ends of the client protocol on gRPC, and its shortcut within a member's process.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use kotoba_host::{GroupId, Index, PACKET_BYTES_MAX};
use serde::de::DeserializeOwned;
use tokio::{
    runtime::Handle,
    sync::{OnceCell, mpsc, oneshot},
    time::{Instant, sleep, timeout},
};
use tonic::{
    Request, Response, Status,
    body::Body,
    codegen::http::{self, uri::PathAndQuery},
    server::NamedService,
    transport::Channel,
};
use tower::service_fn;

use super::{
    Security, Server, ServerError,
    driver::{Call, Responder},
    grpc::{RawCodec, connect, parse_address, root_cause, server_builder},
    random,
    tls::{Certificates, Listener, Purpose},
};
use crate::{
    BoxFuture, CallError, Client, Network, Subscription, application::Application, serialized::decode,
};

const PATH: &str = "/kotoba.service.v1.Client/Call";
/// The interval of keep-alive pings on clients' connections, and a third of the time that a connection attempt may take.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// A member's gRPC service for [`Client`]s, to be added to a tonic server of your own. It authenticates nobody.
pub struct ClientService<M: Application> {
    /// Weak, because the member stops when its last handle is dropped.
    calls: mpsc::WeakSender<Call<M>>,
    decode_query: fn(&[u8]) -> Result<M::Query, String>,
    epoch: Instant,
}

impl<M: Application<Query: Send, Reply: Send, Snapshot: Send> + Send + 'static> Server<M> {
    /// Serves clients at this `host:port`, and advertises it through all members. If [`ServerConfig::listen`](super::ServerConfig::listen)
    /// is set, its host is bound instead.
    ///
    /// # Errors
    /// If the port or a TLS file is unusable, or the authority is the members' own.
    pub async fn serve_clients(&self, address: &str, security: Security) -> Result<(), ServerError>
    where
        M::Query: DeserializeOwned,
    {
        parse_address(address).map_err(ServerError::Network)?;
        let parts = self
            .shared
            .listen
            .as_ref()
            .and_then(|listen| listen.rsplit_once(':'))
            .zip(address.rsplit_once(':'));
        let local =
            parts.map_or_else(|| address.to_owned(), |((host, _), (_, port))| format!("{host}:{port}"));
        let purpose = Purpose::Clients(self.shared.certificates.clone());
        let listener = Listener::bind(&local, server_builder(KEEP_ALIVE), security, purpose).await;
        let task = listener
            .map_err(ServerError::Network)?
            .run(self.client_service(address).await, Arc::clone(&self.shared.on_event));
        let mut listeners = lock(&self.shared.listeners);
        listeners
            .as_mut()
            .ok_or_else(|| ServerError::Replica("the member has shut down".into()))?
            .spawn(task);
        Ok(())
    }

    /// The service that [`serve_clients`](Self::serve_clients) runs, for a server of your own at this `host:port`.
    pub async fn client_service(&self, address: &str) -> ClientService<M>
    where
        M::Query: DeserializeOwned,
    {
        let address = address.to_owned();
        _ = self.calls.send(Box::new(|service| service.advertise(address))).await;
        ClientService { calls: self.calls.downgrade(), decode_query: decode, epoch: Instant::now() }
    }

    /// The events of all entries after `index`, as this member applies them.
    #[must_use]
    pub fn subscribe(&self, index: Index) -> Subscription<M> {
        let decode_query = |_: &[u8]| Err("a subscription has no queries".into());
        let local = ClientService::<M> { calls: self.calls.downgrade(), decode_query, epoch: Instant::now() };
        Client::over(Arc::new(local), ["this member"], self.group).subscribe(index)
    }
}

impl<M: Application<Query: Send, Reply: Send, Snapshot: Send> + Send + 'static> ClientService<M> {
    /// `None` if the member has stopped.
    async fn serve(&self, request: Bytes) -> Option<Bytes> {
        let ((to, response), decode_query) = (oneshot::channel(), self.decode_query);
        let call: Call<M> =
            Box::new(move |service| service.serve_with(&request, decode_query, Responder::Served(to)));
        self.calls.upgrade()?.send(call).await.ok()?;
        response.await.ok().map(Bytes::from)
    }
}

impl<M: Application> NamedService for ClientService<M> {
    const NAME: &'static str = "kotoba.service.v1.Client";
}

impl<M: Application<Query: Send, Reply: Send, Snapshot: Send> + Send + 'static>
    tower::Service<http::Request<Body>> for ClientService<M>
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let member = self.clone();
        let serve = service_fn(move |request: Request<Bytes>| {
            let member = member.clone();
            async move {
                let response = member.serve(request.into_inner()).await;
                response.map(Response::new).ok_or_else(|| Status::unavailable("the member has stopped"))
            }
        });
        Box::pin(async move {
            if request.uri().path() != PATH {
                return Ok(Status::unimplemented("this port is for the clients of a service").into_http());
            }
            Ok(tonic::server::Grpc::new(RawCodec)
                .max_decoding_message_size(PACKET_BYTES_MAX)
                .unary(serve, request)
                .await)
        })
    }
}

/// Every address is this member.
impl<M: Application<Query: Send, Reply: Send, Snapshot: Send> + Send + 'static> Network for ClientService<M> {
    fn call<'a>(
        &'a self,
        _: &'a str,
        request: Bytes,
        _: Duration,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(async { self.serve(request).await.ok_or_else(|| CallError::Lost("it has stopped".into())) })
    }

    fn send(&self, _: &str, _: Bytes) {}

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(sleep(duration))
    }

    fn now(&self) -> Duration {
        self.epoch.elapsed()
    }

    fn unique(&self) -> u128 {
        random()
    }
}

impl<M: Application> Clone for ClientService<M> {
    fn clone(&self) -> Self {
        Self { calls: self.calls.clone(), decode_query: self.decode_query, epoch: self.epoch }
    }
}

impl<M: Application> fmt::Debug for ClientService<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientService")
    }
}

impl<M: Application> Client<M> {
    /// A client of `GroupId(1)`, given the addresses at which some members [serve clients](Server::serve_clients). It connects when it
    /// needs to, and reads its certificates anew for each connection.
    ///
    /// # Errors
    /// If an address is malformed, or a TLS file is unreadable.
    pub async fn connect(
        seeds: impl IntoIterator<Item = impl Into<String>>,
        security: Security,
    ) -> Result<Self, ServerError> {
        let seeds = Vec::from_iter(seeds.into_iter().map(Into::into));
        seeds
            .iter()
            .try_for_each(|seed: &String| parse_address(seed).map(drop))
            .map_err(ServerError::Network)?;
        Certificates::read(&security).await.map_err(ServerError::Network)?;
        let network = GrpcNetwork {
            security,
            channels: Mutex::default(),
            runtime: Handle::current(),
            epoch: Instant::now(),
        };
        Ok(Self::over(Arc::new(network), seeds, GroupId(1)))
    }
}

struct GrpcNetwork {
    security: Security,
    /// A connection is dropped after any failure.
    channels: Mutex<BTreeMap<String, Arc<OnceCell<Channel>>>>,
    runtime: Handle,
    epoch: Instant,
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn unary(channel: Channel, request: Bytes) -> Result<Bytes, String> {
    let mut client = tonic::client::Grpc::new(channel).max_decoding_message_size(PACKET_BYTES_MAX);
    client.ready().await.map_err(|error| root_cause(&error))?;
    let response = client.unary(Request::new(request), PathAndQuery::from_static(PATH), RawCodec).await;
    response.map(Response::into_inner).map_err(|status| root_cause(&status))
}

impl GrpcNetwork {
    async fn attempt(
        &self,
        cell: &OnceCell<Channel>,
        address: &str,
        request: Bytes,
        limit: Duration,
    ) -> Result<Bytes, CallError> {
        let (began, late) = (Instant::now(), || "it does not respond".to_owned());
        let dial = async || {
            let certificates = Certificates::read(&self.security).await?;
            connect(address, certificates.as_ref(), KEEP_ALIVE).await.map_err(|error| root_cause(&*error))
        };
        let channel = timeout(limit, cell.get_or_try_init(dial)).await.unwrap_or_else(|_| Err(late()));
        let call = unary(channel.map_err(CallError::NotSent)?.clone(), request);
        timeout(limit.saturating_sub(began.elapsed()), call)
            .await
            .unwrap_or_else(|_| Err("it does not respond, or waits for a leader and a majority".into()))
            .map_err(CallError::Lost)
    }
}

impl Network for GrpcNetwork {
    fn call<'a>(
        &'a self,
        address: &'a str,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        let cell = Arc::clone(lock(&self.channels).entry(address.into()).or_default());
        Box::pin(async move {
            let response = self.attempt(&cell, address, request, timeout).await;
            if response.is_err() {
                lock(&self.channels).retain(|_, other| !Arc::ptr_eq(other, &cell));
            }
            response
        })
    }

    fn send(&self, address: &str, request: Bytes) {
        if let Some(channel) = lock(&self.channels).get(address).and_then(|cell| cell.get().cloned()) {
            self.runtime.spawn(unary(channel, request));
        }
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(sleep(duration))
    }

    fn now(&self) -> Duration {
        self.epoch.elapsed()
    }

    fn unique(&self) -> u128 {
        random()
    }
}
