//! The Bolt listener and its admission control.
//!
//! A connection takes a slot when it logs on. Until then it is unauthenticated, and a new connection evicts the oldest such one, so idle
//! connections cannot lock clients out.

use std::{
    collections::VecDeque,
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::{StreamExt as _, stream::select_all};
use kotoba_base::limits::{BOLT_CONNECTIONS_MAX, BOLT_STRANGERS_MAX};
use kotoba_node::users::Login;
use kotoba_rpc::types::settings::Setting;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::{
        raise_backlog,
        serve::ServeError,
        tls::{Tls, drivers::BoltTls},
    },
};
use kotoba_runtime::fs;
use prometheus_client::metrics::gauge::Gauge;
use tokio::{
    net::TcpListener,
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    task::{AbortHandle, JoinSet},
};
use tokio_stream::wrappers::TcpListenerStream;

use super::{BoltConfig, connection_task, host};
use crate::service::{Services, fairness::with_yielding};

/// The default Bolt port.
const PORT: u16 = 7687;
/// The pause after `accept` fails for lack of descriptors or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How long connections may take to close when the node stops.
const FLUSH_MAX: Duration = Duration::from_secs(1);

/// Bound sockets. Connections wait until [`BoltListener::serve`].
pub(crate) struct BoltListener {
    listeners: Vec<TcpListener>,
    /// The address that is also bound once there are users.
    deferred: Option<SocketAddr>,
    /// The address for clients on this machine.
    pub(crate) local: SocketAddr,
    /// The address that clients are told once there are users.
    pub(crate) advertised: String,
    /// The listen address once there are users.
    pub(crate) public: SocketAddr,
    pub(crate) tls: Option<BoltTls>,
    trusts_loopback: bool,
    defers_uniqueness: Setting<bool>,
}

/// The immutable context of one connection.
pub(super) struct ConnectionContext {
    pub(super) services: Services,
    pub(super) number: u64,
    pub(super) address: Option<SocketAddr>,
    /// Held while a large message is decoded, whose values are charged only afterwards.
    pub(super) decoding: Arc<tokio::sync::Mutex<()>>,
    /// The number of the connection that began the node's latest statement.
    latest: Arc<AtomicU64>,
    /// Whether it is served while there are no users.
    pub(super) is_trusted: bool,
    pub(super) defers_uniqueness: Setting<bool>,
    slots: Arc<Semaphore>,
    slot: OnceLock<OwnedSemaphorePermit>,
}

impl ConnectionContext {
    pub(super) fn connection_id(&self) -> String {
        format!("bolt-{}", self.number)
    }

    /// Records a new statement. Returns whether no other connection has begun one since this one's last.
    pub(super) fn is_sole_client(&self) -> bool {
        self.latest.swap(self.number, Ordering::Relaxed) == self.number
    }

    /// Takes a slot, unless the connection has one.
    pub(super) fn acquire_slot(&self) -> Result<(), ClusterError> {
        if self.slot.get().is_none() {
            let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() else {
                self.services.serving()?.router.handle.shared.metrics.connections_refused.inc();
                let what =
                    format!("drivers have all connections that node {} serves", self.services.node_id());
                return Err(ClusterError::new(ErrorCode::Busy, what));
            };
            self.slot.get_or_init(|| slot);
        }
        Ok(())
    }
}

impl BoltListener {
    /// Binds the Bolt sockets of a node that listens at `node` and advertises `named`.
    ///
    /// # Errors
    /// If the address or the certificate cannot be used.
    pub(crate) async fn bind(
        config: &BoltConfig,
        node: SocketAddr,
        named: &str,
        node_tls: Option<&Tls>,
    ) -> Result<Self, ClusterError> {
        let own = config.certificate.as_ref().map(|(cert, key)| BoltTls::load(cert, key)).transpose()?;
        let tls = own.or_else(|| node_tls.cloned().map(BoltTls::of_node));
        let ip = config.listen.unwrap_or(node).ip();
        let loopback = if ip.is_loopback() { ip } else { Ipv4Addr::LOCALHOST.into() };
        let (first, port) = match config.listen {
            Some(address) => bind(address).await?,
            None => bind_or_any_port((loopback, PORT).into()).await?,
        };
        let (mut listeners, mut local) = (vec![first], SocketAddr::new(loopback, port));
        if config.listen.is_some() && !ip.is_loopback() && !ip.is_unspecified() {
            let (second, port) = bind_or_any_port(local).await?;
            listeners.push(second);
            local.set_port(port);
        }
        let public = SocketAddr::new(ip, port);
        let deferred = (config.listen.is_none() && !ip.is_loopback()).then_some(public);
        let advertised = config.advertised.clone().unwrap_or_else(|| {
            // Advertise the host name, which is what the certificate has.
            if ip == node.ip() || ip.is_unspecified() {
                format!("{}:{port}", host(named))
            } else {
                public.to_string()
            }
        });
        // An operator who requires client certificates would not expect a default port that needs none.
        let trusts_loopback = node_tls.is_none() || config.listen.is_some();
        Ok(Self {
            listeners,
            deferred,
            local,
            advertised,
            public,
            tls,
            trusts_loopback,
            defers_uniqueness: config.defers_uniqueness,
        })
    }

    /// Serves every connection until `closing` is set, then lets them flush their replies.
    pub(crate) async fn serve(mut self, services: Services, open: Gauge, mut closing: watch::Receiver<bool>) {
        tracing::info!(tls = self.tls.is_some(), "Bolt is served at {}", self.local);
        let slots_max = fs::open_files_max().map_or(usize::MAX, bolt_slots).clamp(1, BOLT_CONNECTIONS_MAX);
        let slots = Arc::new(Semaphore::new(slots_max));
        let mut incoming = select_all(self.listeners.into_iter().map(TcpListenerStream::new));
        let (mut connections, mut number, latest) = (JoinSet::new(), 0, Arc::default());
        let decoding = Arc::default();
        let mut unauthenticated = VecDeque::<(Weak<ConnectionContext>, AbortHandle)>::new();
        loop {
            open.set(i64::try_from(connections.len()).unwrap_or(i64::MAX));
            let accepted = tokio::select! {
                biased;
                _ = closing.changed() => break,
                Some(_) = connections.join_next() => continue,
                () = async { services.opened().await.users.expiry(&Login::default(), None).await }, if self.deferred.is_some() => {
                    let public = self.deferred.take().expect("it was looked at");
                    if public.ip().is_unspecified() {
                        // That includes loopback, whose port has to be free for it.
                        incoming.clear();
                    }
                    incoming.extend(bind_public(public, self.local).await.map(TcpListenerStream::new));
                    continue;
                }
                accepted = incoming.next() => accepted,
            };
            let Some(Ok(stream)) = accepted else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            unauthenticated
                .retain(|(context, _)| context.upgrade().is_some_and(|context| context.slot.get().is_none()));
            if unauthenticated.len() >= slots_max.min(BOLT_STRANGERS_MAX)
                && let Some((_, oldest)) = unauthenticated.pop_front()
            {
                oldest.abort();
                // Let it close its descriptor before another is opened.
                tokio::task::yield_now().await;
            }
            let address = stream.peer_addr().ok();
            let is_local = address.is_some_and(|peer| peer.ip().to_canonical().is_loopback());
            number += 1;
            let context = Arc::new(ConnectionContext {
                services: services.clone(),
                number,
                address,
                decoding: Arc::clone(&decoding),
                latest: Arc::clone(&latest),
                is_trusted: is_local && self.trusts_loopback,
                defers_uniqueness: self.defers_uniqueness,
                slots: Arc::clone(&slots),
                slot: OnceLock::new(),
            });
            let serving = connection_task::serve(
                stream,
                self.tls.as_ref().map(BoltTls::acceptor),
                Arc::clone(&context),
                closing.clone(),
            );
            unauthenticated.push_back((Arc::downgrade(&context), connections.spawn(with_yielding(serving))));
        }
        drop(incoming);
        // Dropping the set cuts the connections that remain.
        let _ =
            tokio::time::timeout(FLUSH_MAX, async { while connections.join_next().await.is_some() {} }).await;
    }
}

/// Bolt's share of the process's file descriptors. gRPC has half of them, and the log and the store need a few hundred.
fn bolt_slots(files: usize) -> usize {
    if files < 8192 { files / 8 } else { files / 3 }
}

/// Listens for other machines. On failure the node stays on loopback.
async fn bind_public(public: SocketAddr, local: SocketAddr) -> Option<TcpListener> {
    match bind(public).await {
        Ok((listener, _)) => {
            tracing::info!("there are users: Bolt is served at {public} too");
            Some(listener)
        }
        Err(error) => {
            tracing::warn!(
                "Bolt is not served to other machines: {error}; next: restart with --bolt-address"
            );
            TcpListener::bind(local).await.ok()
        }
    }
}

async fn bind(address: SocketAddr) -> Result<(TcpListener, u16), ServeError> {
    let failed = |error| ServeError::Bind { address, error };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    raise_backlog(&listener);
    let port = listener.local_addr().map_err(failed)?.port();
    Ok((listener, port))
}

async fn bind_or_any_port(address: SocketAddr) -> Result<(TcpListener, u16), ServeError> {
    match bind(address).await {
        Err(ServeError::Bind { error, .. }) if error.kind() == io::ErrorKind::AddrInUse => {
            bind((address.ip(), 0).into()).await
        }
        bound => bound,
    }
}
