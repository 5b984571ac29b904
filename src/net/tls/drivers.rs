//! TLS for Neo4j's drivers. Only the node shows a certificate: clients have passwords.

use std::{error::Error, path::PathBuf, sync::Arc};

use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig,
        crypto::ring,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    },
};

use super::{TlsError, read_pem};

/// Reads and tries the two files.
///
/// # Errors
/// Where one cannot be read or used.
pub(crate) fn acceptor(cert: &PathBuf, key: &PathBuf) -> Result<TlsAcceptor, TlsError> {
    let chain = read_pem("certificate", cert, "CERTIFICATE-----")?;
    let secret = read_pem("private key", key, "PRIVATE KEY-----")?;
    let config = || -> Result<_, Box<dyn Error>> {
        let chain = CertificateDer::pem_slice_iter(&chain).collect::<Result<_, _>>()?;
        Ok(ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_slice(&secret)?)?)
    };
    match config() {
        Ok(config) => Ok(Arc::new(config).into()),
        Err(error) => {
            Err(TlsError::Unusable { cert: cert.clone(), key: key.clone(), problem: error.to_string() })
        }
    }
}
