//! Certificates for the machines of a run.
//!
//! The keys are fixed, because a certificate's length depends on its key and is part of the trace.

use std::{net::IpAddr, path::Path};

use kotoba_db_cluster::TlsConfig;
use madsim::{plugin::simulator, task::NodeId};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, SanType};

use super::disk::Disks;

/// The certificate that all machines share, its key, and the CA certificate, in PEM.
#[derive(PartialEq, Eq)]
pub(super) struct Certificates {
    cert: String,
    key: String,
    authority: String,
}

impl Certificates {
    /// Certificates for machines at these addresses.
    ///
    /// # Errors
    /// The certificate library's error.
    pub(super) fn make(addresses: impl IntoIterator<Item = IpAddr>) -> Result<Self, rcgen::Error> {
        let authority_key = fixed_key(1)?;
        let mut authority = CertificateParams::new(Vec::new())?;
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority_certificate = authority.self_signed(&authority_key)?;
        let issuer = Issuer::new(authority, authority_key);
        let key = fixed_key(2)?;
        let mut machine = CertificateParams::new(Vec::new())?;
        machine.subject_alt_names = addresses.into_iter().map(SanType::IpAddress).collect();
        let cert = machine.signed_by(&key, &issuer)?;
        Ok(Self { cert: cert.pem(), key: key.serialize_pem(), authority: authority_certificate.pem() })
    }

    /// Puts the files where [`tls_files`] says.
    pub(super) fn put_on(&self, machine: NodeId) {
        let TlsConfig { cert, key, ca } = tls_files();
        let files: [(&Path, &String); 3] = [(&cert, &self.cert), (&key, &self.key), (&ca, &self.authority)];
        for (path, pem) in files {
            simulator::<Disks>().put(machine, path, pem.as_bytes());
        }
    }
}

/// The Ed25519 key whose secret repeats `byte`.
fn fixed_key(byte: u8) -> Result<KeyPair, rcgen::Error> {
    /// What precedes the secret in PKCS #8 (RFC 8410, section 7).
    const HEADER: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    KeyPair::try_from([HEADER, &[byte; 32]].concat())
}

/// Where the files are, on every machine.
pub(super) fn tls_files() -> TlsConfig {
    TlsConfig { cert: "/tls/cert.pem".into(), key: "/tls/key.pem".into(), ca: "/tls/ca.pem".into() }
}
