//! Mutual TLS. Every node and client presents a certificate from one authority, or is refused before any gRPC data is read.
//!
//! A node's certificate must name the host of its advertised address (as a DNS name or an IP address), because clients verify it.

pub mod certificate;
mod checks;
#[cfg(not(madsim))]
pub mod drivers;
mod reload;

use std::{io, net::SocketAddr, path::PathBuf, sync::Arc};

use kotoba_error::{ClusterError, ErrorCode};
use thiserror::Error;
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ClientConfig, ServerConfig, client::Resumption, pki_types::ServerName, server::NoServerSessionStorage,
    },
};
use tonic::Status;

#[cfg(not(madsim))]
pub(crate) use self::reload::RELOAD_INTERVAL;
use self::{certificate::Validity, reload::Reloadable};
pub use self::{
    checks::{Trust, provider},
    reload::Pem,
};
use crate::{net::failure::is_closed, types::config::TlsConfig};

/// Why the three files cannot be used.
#[derive(Debug, Error)]
#[doc(hidden)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read the {what} {}: {error}", path.display())]
    Unreadable { what: &'static str, path: PathBuf, error: io::Error },
    /// A file has no PEM block of the right kind.
    #[error("{} holds no {what} in PEM form", path.display())]
    NoPem { what: &'static str, path: PathBuf },
    /// Peers would reject a certificate.
    #[error("the {what} {} {problem}", path.display())]
    Wrong { what: &'static str, path: PathBuf, problem: String },
    /// The certificate and the key make no valid TLS configuration.
    #[error("the certificate {} and its key {} cannot be used: {problem}", cert.display(), key.display())]
    Unusable { cert: PathBuf, key: PathBuf, problem: String },
}

impl From<TlsError> for ClusterError {
    fn from(error: TlsError) -> Self {
        Self::new(ErrorCode::Tls, error.to_string())
    }
}

/// This side's certificates, reloaded when their files change. Clones share reloads.
#[derive(Clone)]
pub struct Tls(Arc<Reloadable<TlsConfigs, 3>>);

/// The rustls configurations that are built from certificate, key and authority.
pub(super) struct TlsConfigs {
    server: TlsAcceptor,
    #[cfg_attr(madsim, expect(dead_code, reason = "simulated connections are tonic's, made of the files"))]
    pub(super) client: Arc<ClientConfig>,
    #[cfg(madsim)]
    pub(super) files: [Pem; 3],
    #[cfg(not(madsim))]
    drivers: TlsAcceptor,
    own: Validity,
    authority: Validity,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tls")
    }
}

impl Tls {
    /// Loads and validates the three files.
    ///
    /// # Errors
    /// If one cannot be read or used.
    pub fn load(config: &TlsConfig) -> Result<Self, TlsError> {
        Ok(Self(Arc::new(Reloadable::new(read(config)?, Box::new(TlsConfigs::of))?)))
    }

    /// Like `load`, for a node that advertises `address` (`HOST:PORT`) and calls `peers`.
    ///
    /// # Errors
    /// Also if clients or those peers would reject the certificate.
    pub fn load_for_node(config: &TlsConfig, address: &str, peers: &[String]) -> Result<Self, TlsError> {
        let is_wildcard = address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified());
        let host = address.rsplit_once(':').filter(|_| !is_wildcard).and_then(|(host, _)| server_name(host));
        let has_peers = !peers.is_empty();
        let make = move |files: &[Pem; 3]| {
            let (configs, [cert, _, authority]) = (TlsConfigs::of(files)?, files);
            let trust = Trust::of(authority)?;
            trust.check_server(cert, host.as_ref())?;
            if has_peers {
                trust.check_client(cert)?;
            }
            Ok(configs)
        };
        Ok(Self(Arc::new(Reloadable::new(read(config)?, Box::new(make))?)))
    }

    pub(super) fn current(&self) -> Arc<TlsConfigs> {
        self.0.current()
    }

    /// Accepts only client certificates that the authority signed.
    pub(super) fn acceptor(&self) -> TlsAcceptor {
        self.current().server.clone()
    }

    /// When the certificate and its authority expire, in seconds since 1970.
    pub(super) fn expiries(&self) -> [(&'static str, u64); 2] {
        let configs = self.current();
        [("node", configs.own.until), ("authority", configs.authority.until)]
    }

    /// What is about to expire, and why renewed files are not used.
    pub(super) fn warnings(&self) -> Vec<String> {
        let configs = self.current();
        let own = configs.own.warning().map(|late| format!("the certificate {late}: renew it"));
        let authority = configs.authority.warning().map(|late| format!("the authority {late}: replace it"));
        [own, authority, self.0.refusal()].into_iter().flatten().collect()
    }
}

impl TlsConfigs {
    fn of(files: &[Pem; 3]) -> Result<Self, TlsError> {
        let [cert, key, authority] = files;
        let (own, trust) = (cert.validity()?, Trust::of(authority)?);
        let unusable = |error| cert.unusable_with(key, &error);
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(unusable)?
            .with_client_cert_verifier(trust.clients)
            .with_single_cert(cert.certificates()?, key.key()?)
            .map_err(unusable)?;
        server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let mut client = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(unusable)?
            .with_webpki_verifier(trust.servers)
            .with_client_auth_cert(cert.certificates()?, key.key()?)
            .map_err(unusable)?;
        client.alpn_protocols = vec![b"h2".to_vec()];
        // A resumed session would skip certificate verification.
        client.resumption = Resumption::disabled();
        server.session_storage = Arc::new(NoServerSessionStorage {});
        Ok(Self {
            server: Arc::new(server).into(),
            client: Arc::new(client),
            #[cfg(madsim)]
            files: files.clone(),
            #[cfg(not(madsim))]
            drivers: drivers::acceptor(cert, key)?,
            own,
            authority: trust.validity,
        })
    }
}

fn read(config: &TlsConfig) -> Result<[Pem; 3], TlsError> {
    let TlsConfig { cert, key, ca } = config.clone();
    Ok([
        Pem::read("certificate", cert)?,
        Pem::read("private key", key)?,
        Pem::read("authority's certificate", ca)?,
    ])
}

/// The name that a certificate must have for `host`.
pub fn server_name(host: &str) -> Option<ServerName<'static>> {
    host.trim_matches(['[', ']']).to_owned().try_into().ok()
}

/// An error and everything that caused it, in one line.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    with_causes(error.to_string(), error)
}

/// A gRPC status and its causes, in one line. The status's own `Display` is meant for machines.
pub fn status_chain(status: &Status) -> String {
    let message = match status.message() {
        "" => status.code().description(),
        message => message,
    };
    with_causes(message.to_owned(), status)
}

/// Describes a transport failure. With TLS 1.3, a side whose certificate is rejected may see only a closed connection, depending on what
/// arrives first.
pub fn transport_error_chain(status: &Status, secure: bool) -> String {
    let chain = status_chain(status);
    if secure && is_closed(status) {
        return format!("{chain}; over TLS that may mean that it does not accept this node's certificate");
    }
    chain
}

fn with_causes(mut chain: String, error: &dyn std::error::Error) -> String {
    let mut source = error.source();
    while let Some(cause) = source {
        let text = cause.to_string();
        if !chain.contains(&text) {
            chain.push_str(": ");
            chain.push_str(&text);
        }
        source = cause.source();
    }
    chain
}

#[cfg(test)]
mod tests;
