//! Mutual TLS: every connection, of nodes and of clients, shows a certificate that one authority
//! signed, or is refused before a byte of gRPC is read.
//!
//! A node's certificate must name the host part of the address that others reach it at (as a DNS
//! name or an IP address), because whoever connects checks that.

pub mod certificate;
mod checks;
#[cfg(not(madsim))]
pub mod drivers;
mod renewed;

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
pub(crate) use self::renewed::LOOK_INTERVAL;
use self::{certificate::Validity, checks::provider, renewed::Renewed};
pub use self::{checks::Trust, renewed::Pem};
use crate::{net::failure::is_closed, types::config::TlsConfig};

/// Why the three files cannot be used.
#[derive(Debug, Error)]
#[doc(hidden)]
pub enum TlsError {
    /// One cannot be read.
    #[error("cannot read the {what} {}: {error}", path.display())]
    Unreadable { what: &'static str, path: PathBuf, error: io::Error },
    /// One holds no PEM block of the right kind.
    #[error("{} holds no {what} in PEM form", path.display())]
    NoPem { what: &'static str, path: PathBuf },
    /// Others would not accept one.
    #[error("the {what} {} {problem}", path.display())]
    Wrong { what: &'static str, path: PathBuf, problem: String },
    /// Together they make no TLS side.
    #[error("the certificate {} and its key {} cannot be used: {problem}", cert.display(), key.display())]
    Unusable { cert: PathBuf, key: PathBuf, problem: String },
}

impl From<TlsError> for ClusterError {
    fn from(error: TlsError) -> Self {
        Self::new(ErrorCode::Tls, error.to_string())
    }
}

/// The certificates of this side, as their files have them. Clones are renewed together.
#[derive(Clone)]
pub struct Tls(Arc<Renewed<Sides, 3>>);

/// What is made of certificate, key and authority.
pub(super) struct Sides {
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
    /// Reads and tries the three files.
    ///
    /// # Errors
    /// Where one cannot be read or used.
    pub fn load(config: &TlsConfig) -> Result<Self, TlsError> {
        Ok(Self(Arc::new(Renewed::new(read(config)?, Box::new(Sides::of))?)))
    }

    /// The same for a node that is reached at `address` (`HOST:PORT`) and calls `peers`.
    ///
    /// # Errors
    /// Also where clients or those peers would refuse the certificate.
    pub fn load_for_node(config: &TlsConfig, address: &str, peers: &[String]) -> Result<Self, TlsError> {
        let is_anywhere = address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified());
        let host = address.rsplit_once(':').filter(|_| !is_anywhere).and_then(|(host, _)| server_name(host));
        let calls = !peers.is_empty();
        let make = move |files: &[Pem; 3]| {
            let (sides, [cert, _, authority]) = (Sides::of(files)?, files);
            let trust = Trust::of(authority)?;
            trust.check_server(cert, host.as_ref())?;
            if calls {
                trust.check_client(cert)?;
            }
            Ok(sides)
        };
        Ok(Self(Arc::new(Renewed::new(read(config)?, Box::new(make))?)))
    }

    pub(super) fn current(&self) -> Arc<Sides> {
        self.0.current()
    }

    /// Accepts only clients of the authority.
    pub(super) fn acceptor(&self) -> TlsAcceptor {
        self.current().server.clone()
    }

    /// When the certificate and its authority expire, in seconds since 1970.
    pub(super) fn expiries(&self) -> [(&'static str, u64); 2] {
        let sides = self.current();
        [("node", sides.own.until), ("authority", sides.authority.until)]
    }

    /// What is about to expire, and why renewed files are not used.
    pub(super) fn warnings(&self) -> Vec<String> {
        let sides = self.current();
        let own = sides.own.warning().map(|late| format!("the certificate {late}: renew it"));
        let authority = sides.authority.warning().map(|late| format!("the authority {late}: replace it"));
        [own, authority, self.0.refusal()].into_iter().flatten().collect()
    }
}

impl Sides {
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
        // A resumed session would not look at the certificates again.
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

/// What a certificate has to name for the host of an address.
pub fn server_name(host: &str) -> Option<ServerName<'static>> {
    host.trim_matches(['[', ']']).to_owned().try_into().ok()
}

/// An error and everything that caused it, in one line.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    with_causes(error.to_string(), error)
}

/// A gRPC status and its causes, in one line. The status's own `Display` is meant for machines.
pub fn status_chain(status: &Status) -> String {
    let said = match status.message() {
        "" => status.code().description(),
        message => message,
    };
    with_causes(said.to_owned(), status)
}

/// Why a call had no answer. With TLS 1.3 a side whose certificate is refused may see no more of it than a
/// closed connection, depending on what arrives first.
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
