//! Certificate files, and a listener that follows their changes.

use std::{
    convert::Infallible,
    io, iter,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    time::sleep,
};
use tokio_rustls::rustls::crypto::ring;
use tokio_stream::StreamExt as _;
use tonic::{
    body::Body,
    codegen::http,
    transport::{Certificate, ClientTlsConfig, Identity, Server, ServerTlsConfig},
};
use tower::Service;

use super::{Security, ServerEvent, grpc::root_cause, transport::check_certificates};

pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The authority, the certificate and the key.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Certificates {
    pub(super) paths: [PathBuf; 3],
    pem: [String; 3],
}

async fn read_pem(path: &Path) -> Result<String, String> {
    let bytes =
        tokio::fs::read(path).await.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    let text = String::from_utf8_lossy(&bytes);
    let begin = text
        .find("-----BEGIN")
        .ok_or_else(|| format!("{} is not a PEM file in ASCII or UTF-8", path.display()))?;
    // A bundle of concatenated files may have a byte order mark before each.
    Ok(text[begin..].lines().flat_map(|line| [line.trim_start_matches('\u{feff}').trim(), "\n"]).collect())
}

impl Certificates {
    /// `None` without TLS.
    pub(super) async fn read(security: &Security) -> Result<Option<Self>, String> {
        let Security::Tls { ca, certificate, key } = security else { return Ok(None) };
        // Tonic's server uses the process's default provider. Without one, rustls installs the only one that is compiled in, and
        // panics if there are two. An error means that the application has installed its own, which works too.
        #[expect(deprecated, reason = "`docs/internals/decisions.md` says why `ring` stays")]
        let _ = ring::default_provider().install_default();
        let pem = [read_pem(ca).await?, read_pem(certificate).await?, read_pem(key).await?];
        Ok(Some(Self { paths: [ca, certificate, key].map(PathBuf::clone), pem }))
    }

    fn identity(&self) -> (Certificate, Identity) {
        (Certificate::from_pem(&self.pem[0]), Identity::from_pem(&self.pem[1], &self.pem[2]))
    }

    pub(super) fn for_client(&self, host: String) -> ClientTlsConfig {
        let (authority, identity) = self.identity();
        ClientTlsConfig::new().identity(identity).ca_certificate(authority).domain_name(host)
    }

    pub(super) fn protect(&self, server: Server) -> Result<Server, String> {
        let ((authority, identity), [ca, certificate, key]) = (self.identity(), &self.paths);
        let config =
            ServerTlsConfig::new().identity(identity).client_ca_root(authority).timeout(HANDSHAKE_TIMEOUT);
        let describe = |error| {
            format!("{ca:?}, {certificate:?} and {key:?} do not work together: {}", root_cause(&error))
        };
        server.tls_config(config).map_err(describe)
    }

    pub(super) fn shares_authority_with(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|it| it.pem[0].replace('\n', ""));
        let mut bodies =
            own.split("-----BEGIN CERTIFICATE-----").filter_map(|block| block.split_once("-----END"));
        bodies.any(|(body, _)| others.contains(body))
    }
}

/// What a port's certificates must satisfy.
pub(super) enum Purpose {
    /// Other members must accept them from this host, in both directions.
    Members(String),
    /// Their authority must differ from the members', or a client could pass as a member.
    Clients(watch::Receiver<Option<Certificates>>),
}

/// A gRPC port.
pub(super) struct Listener {
    socket: TcpListener,
    server: Server,
    security: Security,
    purpose: Purpose,
    certificates: watch::Sender<Option<Certificates>>,
}

impl Listener {
    pub(super) async fn bind(
        address: &str,
        server: Server,
        security: Security,
        purpose: Purpose,
    ) -> Result<Self, String> {
        let certificates = Certificates::read(&security).await?;
        let failed = |error| format!("cannot listen on {address}: {error}");
        let socket = TcpListener::bind(address).await.map_err(failed)?;
        if security == Security::Loopback && !socket.local_addr().map_err(failed)?.ip().is_loopback() {
            return Err(format!(
                "{address} is not a loopback address; next: set `security` to `Tls`, or to `DangerPlaintext` in a trusted network"
            ));
        }
        let listener = Self { socket, server, security, purpose, certificates: watch::Sender::new(None) };
        listener.adopt(certificates).await?;
        Ok(listener)
    }

    /// The certificates in use.
    pub(super) fn certificates(&self) -> watch::Receiver<Option<Certificates>> {
        self.certificates.subscribe()
    }

    async fn adopt(&self, certificates: Option<Certificates>) -> Result<(), String> {
        if let Some(own) = &certificates {
            let server = own.protect(Server::builder())?;
            match &self.purpose {
                Purpose::Members(host) => {
                    let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
                    check_certificates(
                        socket.map_err(|error| format!("cannot check the certificate: {error}"))?,
                        server,
                        own,
                        host,
                    )
                    .await?;
                }
                Purpose::Clients(members)
                    if members.borrow().as_ref().is_some_and(|it| it.shares_authority_with(own)) =>
                {
                    return Err(format!(
                        "{:?} is also the members' authority, so a client could pass as a member; next: use another for clients",
                        own.paths[0]
                    ));
                }
                Purpose::Clients(_) => {}
            }
        }
        self.certificates.send_replace(certificates);
        Ok(())
    }

    /// Serves until it is dropped. New connections use renewed certificates, and open ones go on.
    pub(super) async fn run<S>(self, service: S, on_event: Arc<dyn Fn(&ServerEvent) + Send + Sync>)
    where
        S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible, Future: Send>
            + Clone
            + Send
            + 'static,
    {
        loop {
            let server = self
                .certificates
                .borrow()
                .as_ref()
                .map_or_else(|| Ok(self.server.clone()), |it| it.protect(self.server.clone()));
            tokio::select! {
                biased;
                () = serve(&self.socket, server.expect("these certificates were checked"), service.clone()) => return,
                () = self.until_renewed(&*on_event) => on_event(&ServerEvent::CertificatesRenewed(Ok(()))),
            }
        }
    }

    /// Contents are compared, so it does not matter whether a file is rewritten, renamed or linked anew.
    async fn until_renewed(&self, on_event: &(dyn Fn(&ServerEvent) + Send + Sync)) {
        let mut seen = Ok(self.certificates.borrow().clone());
        loop {
            sleep(RELOAD_INTERVAL).await;
            let found = Certificates::read(&self.security).await;
            if found == seen {
                continue;
            }
            seen.clone_from(&found);
            match async { self.adopt(found?).await }.await {
                Ok(()) => return,
                Err(reason) => on_event(&ServerEvent::CertificatesRenewed(Err(reason))),
            }
        }
    }
}

/// Tonic skips failed connections, so this ends only when it is dropped.
pub(super) async fn serve<S>(socket: &TcpListener, server: Server, service: S)
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + 'static,
{
    _ = server
        .serve_with_incoming(service, tokio_stream::iter(iter::repeat(())).then(|()| accept(socket)))
        .await;
}

async fn accept(socket: &TcpListener) -> io::Result<TcpStream> {
    let accepted = socket.accept().await.and_then(|(stream, _)| stream.set_nodelay(true).map(|()| stream));
    // Without free file descriptors, tonic would try to accept in a busy loop.
    if accepted.is_err() {
        sleep(ACCEPT_PAUSE).await;
    }
    accepted
}
