//! TLS for Neo4j's drivers. Only the node shows a certificate: clients have passwords.

use std::{path::Path, sync::Arc};

use tokio_rustls::{TlsAcceptor, rustls::ServerConfig};

use super::{Pem, Tls, TlsError, certificate::Validity, checks::provider, renewed::Renewed};

/// The certificate that drivers are shown. Clones are renewed together.
#[derive(Clone)]
pub struct DriversTls(Source);

#[derive(Clone)]
enum Source {
    Node(Tls),
    Own(Arc<Renewed<(TlsAcceptor, Validity), 2>>),
}

impl DriversTls {
    /// Reads and tries the two files.
    ///
    /// # Errors
    /// Where one cannot be read or used.
    pub fn load(cert: &Path, key: &Path) -> Result<Self, TlsError> {
        let files = [Pem::read("certificate", cert.into())?, Pem::read("private key", key.into())?];
        let make = |[cert, key]: &[Pem; 2]| Ok((acceptor(cert, key)?, cert.validity()?));
        Ok(Self(Source::Own(Arc::new(Renewed::new(files, Box::new(make))?))))
    }

    /// Whichever the node shows over gRPC.
    pub fn of_node(tls: Tls) -> Self {
        Self(Source::Node(tls))
    }

    /// For a new connection.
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

    /// What [`Tls::warnings`] does not say already.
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
