//! Streams the body of an HTTP response from an allowed host. Each redirect is checked like the first URL.

use std::{
    error::Error,
    io::{self, Read},
    iter,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::{Buf as _, Bytes};
use kotoba_files::wrong;
use kotoba_rpc::{net::tls, types::AllowedHost};
use kotoba_runtime::tasks::{self, JoinSet};
use reqwest::{Client, StatusCode, Url, header::LOCATION, redirect::Policy};
use tokio::sync::mpsc;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::Source;

const REDIRECTS_MAX: usize = 5;
/// How long a server may take to answer, or to send more.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// A chunk has up to about 400 KiB, the size of the connection's buffer.
const CHUNKS_AHEAD: usize = 1;

/// A part of a body. `None`: its end.
type Chunk = Result<Option<Bytes>, String>;

#[derive(Debug)]
pub(super) struct Downloader {
    hosts: Vec<AllowedHost>,
    client: OnceLock<Client>,
}

impl Downloader {
    pub(super) fn new(hosts: Vec<AllowedHost>) -> Self {
        Self { hosts, client: OnceLock::new() }
    }

    /// Begins a download in `tasks`, if its host is allowed.
    pub(super) fn start(self: &Arc<Self>, url: &str, tasks: &mut JoinSet<()>) -> Result<Source, String> {
        let url = Url::parse(url).map_err(|error| format!("it is no URL: {error}"))?;
        self.check(&url)?;
        let (this, (sender, chunks)) = (Arc::clone(self), mpsc::channel(CHUNKS_AHEAD));
        tasks.spawn(async move {
            let end = this.download(url, &sender).await.map(|()| None);
            // The receiver is gone if the statement has ended.
            let _ = sender.send(end).await;
        });
        Ok(Box::new(Body { chunks, current: Some(Bytes::new()) }))
    }

    /// Checks the parsed URL, whose host is the one that the client connects to, however the text spelled it.
    fn check(&self, url: &Url) -> Result<(), String> {
        let default_port = match url.scheme() {
            "https" => 443,
            "http" => 80,
            _ => return Err("only https:// and http:// are followed".to_owned()),
        };
        if !url.username().is_empty() || url.password().is_some() {
            return Err("a user and password in the URL are not supported: use a signed URL".to_owned());
        }
        let is_allowed = |allowed: &AllowedHost| {
            url::Host::parse(&allowed.host).is_ok_and(|host| url.host().is_some_and(|own| own == host))
                && allowed.port.unwrap_or(default_port) == url.port().unwrap_or(default_port)
        };
        if !self.hosts.iter().any(is_allowed) {
            return Err(format!(
                "this node may not connect to {}: add that to --load-csv-hosts",
                url.authority()
            ));
        }
        Ok(())
    }

    async fn download(self: &Arc<Self>, mut url: Url, sender: &mpsc::Sender<Chunk>) -> Result<(), String> {
        for _ in 0..=REDIRECTS_MAX {
            let (this, is_secure) = (Arc::clone(self), url.scheme() == "https");
            let client = tasks::blocking(move || this.client(is_secure))
                .await
                .map_err(|panic| panic.to_string())??;
            let sent = client.get(url.clone()).send().await;
            let mut response =
                sent.map_err(|error| format!("{} fails: {}", url.authority(), cause(error)))?;
            let (status, location) = (response.status(), response.headers().get(LOCATION));
            if let Some(location) = location.filter(|_| status.is_redirection()) {
                let next = url.join(&String::from_utf8_lossy(location.as_bytes()));
                url = next.map_err(|error| format!("it redirects to no URL: {error}"))?;
                self.check(&url).map_err(|why| format!("it redirects, and {why}"))?;
                if is_secure && url.scheme() != "https" {
                    return Err("it redirects from https to http: name that URL if you trust it".to_owned());
                }
                continue;
            }
            if status != StatusCode::OK {
                return Err(format!("the server answers {status}"));
            }
            let broke_off = |error| format!("the download broke off: {}", cause(error));
            while let Some(chunk) = response.chunk().await.map_err(broke_off)? {
                sender.send(Ok(Some(chunk))).await.map_err(|closed| closed.to_string())?;
            }
            return Ok(());
        }
        Err(format!("it redirects more than {REDIRECTS_MAX} times"))
    }

    /// A client that trusts the system's certificate authorities. They are read until there are some.
    fn client(&self, is_secure: bool) -> Result<Client, String> {
        if let Some(client) = self.client.get() {
            return Ok(client.clone());
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let has_roots = !roots.is_empty();
        if is_secure && !has_roots {
            return Err(
                "this node knows no certificate authority: install ca-certificates, or set SSL_CERT_FILE"
                    .to_owned(),
            );
        }
        let tls = ClientConfig::builder_with_provider(tls::provider()).with_safe_default_protocol_versions();
        let tls = tls.map_err(|error| error.to_string())?.with_root_certificates(roots).with_no_client_auth();
        let client = Client::builder()
            .tls_backend_preconfigured(tls)
            // A proxy or an automatic redirect would reach hosts that `check` has not seen.
            .no_proxy()
            .redirect(Policy::none())
            .pool_max_idle_per_host(0)
            .read_timeout(READ_TIMEOUT)
            .user_agent(concat!("kotoba-cluster/", env!("CARGO_PKG_VERSION")))
            .build()
            .map_err(cause)?;
        Ok(if has_roots { self.client.get_or_init(|| client).clone() } else { client })
    }
}

/// The innermost cause of an error. It leaves out the URL, whose query may be a secret.
fn cause(error: reqwest::Error) -> String {
    if error.is_timeout() {
        return format!("the server was silent for {} s", READ_TIMEOUT.as_secs());
    }
    let error: &dyn Error = &error.without_url();
    iter::successors(Some(error), |&error| error.source()).last().unwrap_or(error).to_string()
}

/// The receiving end of a download, for a thread that may block.
struct Body {
    chunks: mpsc::Receiver<Chunk>,
    /// `None` after the last chunk.
    current: Option<Bytes>,
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.as_ref().is_some_and(Bytes::is_empty) {
            let chunk =
                self.chunks.blocking_recv().unwrap_or_else(|| Err("the download was stopped".to_owned()));
            self.current = chunk.map_err(|why| io::Error::other(wrong(why)))?;
        }
        self.current.as_mut().map_or(Ok(0), |current| current.reader().read(buffer))
    }
}
