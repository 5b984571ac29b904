use std::{fs, net::SocketAddr, path::Path};

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use tempfile::TempDir;
use tonic::{
    service::Routes,
    transport::{Certificate, ClientTlsConfig, Endpoint},
};
use tonic_health::{
    pb::{HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient},
    server::health_reporter,
};

use super::*;
use crate::{
    net::serve::{Listener, endpoint},
    types::config::NetworkTuning,
};

struct Authority {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

fn authority() -> Authority {
    let mut params = CertificateParams::new(Vec::<String>::new()).expect("no names");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().expect("a key");
    let pem = params.self_signed(&key).expect("signs itself").pem();
    Authority { pem, issuer: Issuer::new(params, key) }
}

/// Writes a certificate signed by `by`, its key, and the certificate of `trusts`.
fn files(dir: &Path, by: &Authority, trusts: &Authority) -> TlsConfig {
    let key = KeyPair::generate().expect("a key");
    let params = CertificateParams::new(vec!["127.0.0.1".to_owned(), "localhost".to_owned()]).expect("names");
    let cert = params.signed_by(&key, &by.issuer).expect("signs").pem();
    let config = TlsConfig { cert: dir.join("cert"), key: dir.join("key"), ca: dir.join("ca") };
    fs::create_dir_all(dir).expect("creates");
    fs::write(&config.cert, cert).expect("writes");
    fs::write(&config.key, key.serialize_pem()).expect("writes");
    fs::write(&config.ca, &trusts.pem).expect("writes");
    config
}

/// A gRPC service behind TLS.
async fn server(tls: Tls) -> SocketAddr {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let listener = Listener::bind(any).await.expect("binds");
    let address = listener.address();
    let routes = Routes::new(health_reporter().1);
    tokio::spawn(async move {
        let network = NetworkTuning::default();
        listener.serve(routes, Some(&tls), &network, std::future::pending()).await
    });
    address
}

async fn greet(address: SocketAddr, tls: Option<&Tls>) -> Result<ServingStatus, String> {
    let endpoint = endpoint(&address.to_string(), tls, &NetworkTuning::default()).expect("an endpoint");
    let channel = endpoint.connect().await.map_err(|error| error_chain(&error))?;
    let answer = HealthClient::new(channel).check(HealthCheckRequest::default()).await;
    answer.map(|answer| answer.into_inner().status()).map_err(|status| status.to_string())
}

#[tokio::test]
async fn only_clients_with_a_trusted_certificate_are_served() {
    let dir = TempDir::new().expect("a temporary directory");
    let (ours, others) = (authority(), authority());
    let load = |config: &TlsConfig| Tls::load(config).expect("loads");
    let node = load(&files(&dir.path().join("node"), &ours, &ours));
    let member = load(&files(&dir.path().join("member"), &ours, &ours));
    let stranger = load(&files(&dir.path().join("stranger"), &others, &ours));
    let suspicious = load(&files(&dir.path().join("suspicious"), &ours, &others));
    let address = server(node).await;

    assert_eq!(greet(address, Some(&member)).await, Ok(ServingStatus::Serving));
    assert!(greet(address, Some(&stranger)).await.is_err(), "its certificate is of another authority");
    assert!(greet(address, Some(&suspicious)).await.is_err(), "the node's is of another authority");
    assert!(greet(address, None).await.is_err(), "it does not encrypt");
    let bare = Endpoint::from_shared(format!("https://{address}")).expect("an endpoint");
    let bare = bare
        .tls_config(ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&ours.pem)))
        .expect("a client without a certificate");
    let refused = match bare.connect().await {
        Ok(channel) => HealthClient::new(channel).check(HealthCheckRequest::default()).await.is_err(),
        Err(_) => true,
    };
    assert!(refused, "it shows no certificate");
}

fn problem(config: &TlsConfig) -> String {
    let error = Tls::load(config).expect_err("cannot be used");
    let text = error.to_string();
    assert_eq!(ClusterError::from(error).code(), ErrorCode::Tls);
    text
}

#[test]
fn files_that_cannot_be_used_are_named() {
    let dir = TempDir::new().expect("a temporary directory");
    let authority = authority();
    let good = files(&dir.path().join("good"), &authority, &authority);
    let other = files(&dir.path().join("other"), &authority, &authority);

    let missing = TlsConfig { key: dir.path().join("nothing"), ..good.clone() };
    assert!(problem(&missing).starts_with("cannot read the private key"), "{}", problem(&missing));
    let swapped = TlsConfig { cert: good.key.clone(), ..good.clone() };
    assert!(problem(&swapped).ends_with("holds no certificate in PEM form"), "{}", problem(&swapped));
    let mismatched = TlsConfig { key: other.key, ..good };
    assert!(problem(&mismatched).contains("cannot be used"), "{}", problem(&mismatched));
}
