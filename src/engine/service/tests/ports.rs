//! The ports, directories and certificates of a cluster of real servers.

use std::{fs, net::TcpListener, path::PathBuf, sync::Arc, time::Duration};

use kotoba_db_cluster_service::*;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tempfile::TempDir;

use crate::machines::Sum;

pub(crate) struct TestCluster {
    pub(crate) directory: TempDir,
    pub(crate) addresses: Vec<String>,
    founders: u64,
}

impl TestCluster {
    /// Each test has its own ports from `base` on, below the ephemeral range.
    pub(crate) fn new(base: u16, founders: u64) -> Self {
        let free =
            (base..).map(|port| format!("127.0.0.1:{port}")).filter(|it| TcpListener::bind(it).is_ok());
        Self { directory: TempDir::new().unwrap(), addresses: free.take(12).collect(), founders }
    }

    pub(crate) fn config(&self, id: u64) -> ServerConfig {
        let members =
            (1..=self.founders).chain([id]).map(|id| (ReplicaId(id), self.addresses[id as usize].clone()));
        let mut settings = Settings::new("test", ReplicaId(id), members);
        (settings.host.segment_bytes, settings.host.request_timeout) = (1 << 20, Duration::from_secs(60));
        let mut config = ServerConfig::new(settings, self.directory.path().join(id.to_string()));
        config.on_event = Arc::new(|_| {});
        config
    }

    pub(crate) async fn start_founders(&self, security: &Security) -> Vec<Server<Sum>> {
        let mut servers = Vec::new();
        for mut config in (1..=self.founders).map(|id| self.config(id)) {
            config.security = security.clone();
            servers.push(Server::start(config.clone(), config.settings.bootstrap(), Sum(0)).await.unwrap());
        }
        servers
    }

    /// Writes a CA, a certificate and its key, with a byte order mark and CRLF as on Windows.
    pub(crate) fn certificates(&self, name: &str, edit: fn(&mut CertificateParams)) -> [PathBuf; 3] {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let (ca, key) = (
            CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap(),
            KeyPair::generate().unwrap(),
        );
        let mut params = CertificateParams::new(["127.0.0.1".into()]).unwrap();
        edit(&mut params);
        let certificate = params.signed_by(&key, &ca).unwrap();
        [("ca", ca.pem()), ("crt", certificate.pem()), ("key", key.serialize_pem())].map(
            |(extension, text)| {
                let path = self.directory.path().join(name).with_extension(extension);
                fs::write(&path, format!("\u{feff}{}", text.replace('\n', " \r\n"))).unwrap();
                path
            },
        )
    }
}
