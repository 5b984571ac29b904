//! Where drivers connect, and how many.
//!
//! A connection takes one of the node's places when it logs on. Until then it is unauthenticated, and the oldest of those makes
//! room for the next: those who say nothing keep nobody out.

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
        lengthen_queue,
        serve::ServeError,
        tls::{Tls, drivers::DriversTls},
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
use crate::service::{Services, fairness::taking_turns};

/// What drivers connect to unless told otherwise.
const PORT: u16 = 7687;
/// The pause after the system could not give a connection: it lacks files or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How long connections may take to close when the node stops.
const FLUSH_MAX: Duration = Duration::from_secs(1);

/// Addresses that are listened at; connections wait until [`BoltListener::serve`].
pub(crate) struct BoltListener {
    listeners: Vec<TcpListener>,
    /// Where to listen as well once there are users.
    later: Option<SocketAddr>,
    /// Where programs of this machine connect.
    pub(crate) local: SocketAddr,
    /// Where everybody does once there are users.
    pub(crate) advertised: String,
    /// Where it listens then.
    pub(crate) wide: SocketAddr,
    pub(crate) tls: Option<DriversTls>,
    trusts_machine: bool,
    defers_uniqueness: Setting<bool>,
}

/// One connection, as far as that does not change.
pub(super) struct Guest {
    pub(super) services: Services,
    pub(super) number: u64,
    pub(super) address: Option<SocketAddr>,
    /// Held while a large message is decoded, whose values are charged only afterwards.
    pub(super) decoding: Arc<tokio::sync::Mutex<()>>,
    /// The number of the one that began the node's latest statement.
    latest: Arc<AtomicU64>,
    /// It is served while there are no users.
    pub(super) is_trusted: bool,
    pub(super) defers_uniqueness: Setting<bool>,
    places: Arc<Semaphore>,
    place: OnceLock<OwnedSemaphorePermit>,
}

impl Guest {
    pub(super) fn connection_id(&self) -> String {
        format!("bolt-{}", self.number)
    }

    /// It begins a statement. Returns whether nobody else has since its last one.
    pub(super) fn runs_alone(&self) -> bool {
        self.latest.swap(self.number, Ordering::Relaxed) == self.number
    }

    /// Takes a place, unless it has one.
    pub(super) fn stay(&self) -> Result<(), ClusterError> {
        if self.place.get().is_none() {
            let Ok(place) = Arc::clone(&self.places).try_acquire_owned() else {
                self.services.serving()?.router.handle.shared.metrics.connections_refused.inc();
                let what =
                    format!("drivers have all connections that node {} serves", self.services.node_id());
                return Err(ClusterError::new(ErrorCode::Busy, what));
            };
            self.place.get_or_init(|| place);
        }
        Ok(())
    }
}

impl BoltListener {
    /// Begins to listen, beside a node that listens at `node` and is reached at `named`.
    ///
    /// # Errors
    /// Where the address or the certificate cannot be used.
    pub(crate) async fn bind(
        config: &BoltConfig,
        node: SocketAddr,
        named: &str,
        node_tls: Option<&Tls>,
    ) -> Result<Self, ClusterError> {
        let own = config.certificate.as_ref().map(|(cert, key)| DriversTls::load(cert, key)).transpose()?;
        let tls = own.or_else(|| node_tls.cloned().map(DriversTls::of_node));
        let ip = config.listen.unwrap_or(node).ip();
        let loopback = if ip.is_loopback() { ip } else { Ipv4Addr::LOCALHOST.into() };
        let (first, port) = match config.listen {
            Some(address) => bind(address).await?,
            None => bind_or_another((loopback, PORT).into()).await?,
        };
        let (mut listeners, mut local) = (vec![first], SocketAddr::new(loopback, port));
        if config.listen.is_some() && !ip.is_loopback() && !ip.is_unspecified() {
            let (second, port) = bind_or_another(local).await?;
            listeners.push(second);
            local.set_port(port);
        }
        let wide = SocketAddr::new(ip, port);
        let later = (config.listen.is_none() && !ip.is_loopback()).then_some(wide);
        let advertised = config.advertised.clone().unwrap_or_else(|| {
            // By its name, which is what its certificate says.
            if ip == node.ip() || ip.is_unspecified() {
                format!("{}:{port}", host(named))
            } else {
                wide.to_string()
            }
        });
        // Who demands certificates of all clients has not asked for a port that lets programs in without.
        let trusts_machine = node_tls.is_none() || config.listen.is_some();
        Ok(Self {
            listeners,
            later,
            local,
            advertised,
            wide,
            tls,
            trusts_machine,
            defers_uniqueness: config.defers_uniqueness,
        })
    }

    /// Serves every connection until `closing` is set, then lets them flush their replies.
    pub(crate) async fn serve(mut self, services: Services, open: Gauge, mut closing: watch::Receiver<bool>) {
        tracing::info!(tls = self.tls.is_some(), "Bolt is served at {}", self.local);
        let places_max = fs::open_files_max().map_or(usize::MAX, share_of).clamp(1, BOLT_CONNECTIONS_MAX);
        let places = Arc::new(Semaphore::new(places_max));
        let mut incoming = select_all(self.listeners.into_iter().map(TcpListenerStream::new));
        let (mut connections, mut number, latest) = (JoinSet::new(), 0, Arc::default());
        let decoding = Arc::default();
        let mut unauthenticated = VecDeque::<(Weak<Guest>, AbortHandle)>::new();
        loop {
            open.set(i64::try_from(connections.len()).unwrap_or(i64::MAX));
            let accepted = tokio::select! {
                biased;
                _ = closing.changed() => break,
                Some(_) = connections.join_next() => continue,
                () = async { services.opened().await.users.expiry(&Login::default(), None).await }, if self.later.is_some() => {
                    let wide = self.later.take().expect("it was looked at");
                    if wide.ip().is_unspecified() {
                        // That includes loopback, whose port has to be free for it.
                        incoming.clear();
                    }
                    incoming.extend(widen(wide, self.local).await.map(TcpListenerStream::new));
                    continue;
                }
                accepted = incoming.next() => accepted,
            };
            let Some(Ok(stream)) = accepted else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            unauthenticated
                .retain(|(guest, _)| guest.upgrade().is_some_and(|guest| guest.place.get().is_none()));
            if unauthenticated.len() >= places_max.min(BOLT_STRANGERS_MAX)
                && let Some((_, oldest)) = unauthenticated.pop_front()
            {
                oldest.abort();
                // Its file is closed before another one is opened.
                tokio::task::yield_now().await;
            }
            let address = stream.peer_addr().ok();
            let is_local = address.is_some_and(|peer| peer.ip().to_canonical().is_loopback());
            number += 1;
            let guest = Arc::new(Guest {
                services: services.clone(),
                number,
                address,
                decoding: Arc::clone(&decoding),
                latest: Arc::clone(&latest),
                is_trusted: is_local && self.trusts_machine,
                defers_uniqueness: self.defers_uniqueness,
                places: Arc::clone(&places),
                place: OnceLock::new(),
            });
            let talking = connection_task::serve(
                stream,
                self.tls.as_ref().map(DriversTls::acceptor),
                Arc::clone(&guest),
                closing.clone(),
            );
            unauthenticated.push_back((Arc::downgrade(&guest), connections.spawn(taking_turns(talking))));
        }
        drop(incoming);
        // Dropping the set cuts the connections that remain.
        let _ =
            tokio::time::timeout(FLUSH_MAX, async { while connections.join_next().await.is_some() {} }).await;
    }
}

/// Drivers' share of the files that the process may open. gRPC has half of them, and log and store need some hundreds.
fn share_of(files: usize) -> usize {
    if files < 8192 { files / 8 } else { files / 3 }
}

/// Listens for other machines. A node that cannot goes on as before.
async fn widen(wide: SocketAddr, local: SocketAddr) -> Option<TcpListener> {
    match bind(wide).await {
        Ok((listener, _)) => {
            tracing::info!("there are users: Bolt is served at {wide} too");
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
    lengthen_queue(&listener);
    let port = listener.local_addr().map_err(failed)?.port();
    Ok((listener, port))
}

async fn bind_or_another(address: SocketAddr) -> Result<(TcpListener, u16), ServeError> {
    match bind(address).await {
        Err(ServeError::Bind { error, .. }) if error.kind() == io::ErrorKind::AddrInUse => {
            bind((address.ip(), 0).into()).await
        }
        bound => bound,
    }
}
