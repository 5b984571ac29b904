//! Validates certificates when they are loaded, to report with a reason what a peer would reject in the handshake.

use std::sync::Arc;

use kotoba_runtime::clock;
use tokio_rustls::rustls::{
    CertificateError, Error, RootCertStore,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier as _},
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject as _},
    server::{WebPkiClientVerifier, danger::ClientCertVerifier},
};

use super::{Pem, TlsError, certificate::Validity};

/// The application's crypto provider if it has installed one, or else `ring`.
#[expect(deprecated, reason = "`docs/internals/decisions.md` says why `ring` stays")]
pub fn provider() -> Arc<CryptoProvider> {
    CryptoProvider::get_default().cloned().unwrap_or_else(|| Arc::new(ring::default_provider()))
}

impl Pem {
    /// Fails unless the file has at least one certificate.
    pub(super) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&self.bytes).collect();
        all.ok().filter(|all| !all.is_empty()).ok_or_else(|| self.no_pem())
    }

    pub(super) fn key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        PrivateKeyDer::from_pem_slice(&self.bytes).map_err(|_| self.no_pem())
    }

    /// The validity period of the first certificate, which must be valid now.
    pub(super) fn validity(&self) -> Result<Validity, TlsError> {
        self.valid_now(Validity::of(&self.certificates()?[0]))
    }

    fn valid_now(&self, validity: Option<Validity>) -> Result<Validity, TlsError> {
        let validity = validity.ok_or_else(|| self.no_pem())?;
        validity.problem().map_or(Ok(validity), |problem| Err(self.wrong(problem)))
    }

    pub(super) fn unusable_with(&self, key: &Self, error: &Error) -> TlsError {
        let problem = match error {
            Error::InconsistentKeys(_) => "the key is that of another certificate".to_owned(),
            other => other.to_string(),
        };
        TlsError::Unusable { cert: self.path.clone(), key: key.path.clone(), problem }
    }

    fn no_pem(&self) -> TlsError {
        TlsError::NoPem { what: self.what, path: self.path.clone() }
    }

    pub(super) fn wrong(&self, problem: String) -> TlsError {
        TlsError::Wrong { what: self.what, path: self.path.clone(), problem }
    }
}

/// The certificate authorities of one file.
pub struct Trust<'a> {
    file: &'a Pem,
    /// The validity period of the authority that expires last.
    pub validity: Validity,
    pub(super) servers: Arc<WebPkiServerVerifier>,
    pub(super) clients: Arc<dyn ClientCertVerifier>,
}

impl<'a> Trust<'a> {
    pub fn of(file: &'a Pem) -> Result<Self, TlsError> {
        let certificates = file.certificates()?;
        let validities = certificates.iter().filter_map(|certificate| Validity::of(certificate));
        let validity = file.valid_now(validities.max_by_key(|its| (its.problem().is_none(), its.until)))?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates);
        let roots = Arc::new(roots);
        let servers = WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), provider()).build();
        let clients = WebPkiClientVerifier::builder_with_provider(roots, provider()).build();
        let (servers, clients) = servers.ok().zip(clients.ok()).ok_or_else(|| file.no_pem())?;
        Ok(Self { file, validity, servers, clients })
    }

    /// Checks that clients would accept `cert` from a server at `host`. `None` accepts any name.
    pub(super) fn check_server(&self, cert: &Pem, host: Option<&ServerName<'_>>) -> Result<(), TlsError> {
        let chain = cert.certificates()?;
        let nowhere = ServerName::from(std::net::Ipv4Addr::UNSPECIFIED);
        match self.servers.verify_server_cert(&chain[0], &chain[1..], host.unwrap_or(&nowhere), &[], now()) {
            Ok(_) => Ok(()),
            // rustls checks the name last, so all other checks have passed.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => host.map_or(Ok(()), |host| {
                Err(cert.wrong(format!("does not name {}, where others reach this node", host.to_str())))
            }),
            Err(error) => Err(cert.wrong(self.reason(&error))),
        }
    }

    /// Checks that servers would accept `cert` from a client.
    pub fn check_client(&self, cert: &Pem) -> Result<(), TlsError> {
        let chain = cert.certificates()?;
        let verified = self.clients.verify_client_cert(&chain[0], &chain[1..], now());
        verified.map(drop).map_err(|error| cert.wrong(self.reason(&error)))
    }

    fn reason(&self, error: &Error) -> String {
        match error {
            Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
                format!("is not signed by an authority in {}", self.file.path.display())
            }
            Error::InvalidCertificate(
                CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. },
            ) => "is not one for a node, which is both server and client (serverAuth, clientAuth)".to_owned(),
            other => format!("would be refused: {other}"),
        }
    }
}

fn now() -> UnixTime {
    UnixTime::since_unix_epoch(clock::time_of_day())
}
