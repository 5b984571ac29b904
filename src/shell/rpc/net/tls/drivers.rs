//! TLS for Neo4j's drivers. Only the node presents a certificate: clients use passwords.

use std::{path::Path, sync::Arc};

use tokio_rustls::{TlsAcceptor, rustls::ServerConfig};

use super::{Pem, Tls, TlsError, certificate::Validity, checks::provider, reload::Reloadable};

/// The certificate that is presented to drivers. Clones share reloads.
#[derive(Clone)]
pub struct BoltTls(Source);

#[derive(Clone)]
enum Source {
    Node(Tls),
    Own(Arc<Reloadable<(TlsAcceptor, Validity), 2>>),
}

impl BoltTls {
    /// Loads and validates the two files.
    ///
    /// # Errors
    /// If one cannot be read or used.
    pub fn load(cert: &Path, key: &Path) -> Result<Self, TlsError> {
        let files = [Pem::read("certificate", cert.into())?, Pem::read("private key", key.into())?];
        let make = |[cert, key]: &[Pem; 2]| Ok((acceptor(cert, key)?, cert.validity()?));
        Ok(Self(Source::Own(Arc::new(Reloadable::new(files, Box::new(make))?))))
    }

    /// Uses the node's gRPC certificate.
    pub fn of_node(tls: Tls) -> Self {
        Self(Source::Node(tls))
    }

    /// The acceptor for a new connection.
    pub fn acceptor(&self) -> TlsAcceptor {
        match &self.0 {
            Source::Node(tls) => tls.current().drivers.clone(),
            Source::Own(own) => own.current().0.clone(),
        }
    }

    /// When the certificate expires, unless it is the node's.
    pub(crate) fn expiry(&self) -> Option<u64> {
        let Source::Own(own) = &self.0 else { return None };
        Some(own.current().1.until)
    }

    /// Warnings in addition to [`Tls::warnings`].
    pub(crate) fn warnings(&self) -> Vec<String> {
        let Source::Own(own) = &self.0 else { return Vec::new() };
        let late = own.current().1.warning().map(|late| format!("the certificate for Bolt {late}: renew it"));
        late.into_iter().chain(own.refusal()).collect()
    }
}

pub(super) fn acceptor(cert: &Pem, key: &Pem) -> Result<TlsAcceptor, TlsError> {
    let unusable = |error| cert.unusable_with(key, &error);
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(unusable)?
        .with_no_client_auth()
        .with_single_cert(cert.certificates()?, key.key()?);
    Ok(Arc::new(config.map_err(unusable)?).into())
}
