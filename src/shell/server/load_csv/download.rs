//! Streams the body of an HTTP response from an allowed host. Each redirect is checked like the first URL.

use std::{
    future::poll_fn,
    io::{self, Read},
    pin::Pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::{Buf as _, Bytes};
use hyper::{
    Request, Response, StatusCode, Uri,
    body::{Body as _, Incoming},
    client::conn::http1,
    header::{HOST, LOCATION, USER_AGENT},
};
use hyper_util::rt::TokioIo;
use kotoba_files::wrong;
use kotoba_rpc::{
    net::{Socket, tls},
    types::AllowedHost,
};
use kotoba_runtime::tasks::{self, JoinSet};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::{net::TcpStream, sync::mpsc, time::timeout};
use tokio_rustls::{
    TlsConnector,
    rustls::{ClientConfig, RootCertStore, pki_types::ServerName},
};

use super::Source;

const REDIRECTS_MAX: usize = 5;
/// How long a server may take to answer, or to send more.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The connection's buffer, and so the largest chunk.
const CHUNK_BYTES_MAX: usize = 64 << 10;
const CHUNKS_AHEAD: usize = 4;
/// Characters that users leave unescaped in URLs.
const UNSAFE: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');

/// A part of a body. `None`: its end.
type Chunk = Result<Option<Bytes>, String>;

#[derive(Debug)]
pub(super) struct Downloader {
    hosts: Vec<AllowedHost>,
    tls: OnceLock<Arc<ClientConfig>>,
}

/// A URL on an allowed host.
#[derive(Debug)]
struct Target {
    uri: Uri,
    is_secure: bool,
    host: String,
    port: u16,
}

impl Downloader {
    pub(super) fn new(hosts: Vec<AllowedHost>) -> Self {
        Self { hosts, tls: OnceLock::new() }
    }

    /// Begins a download in `tasks`, if its host is allowed.
    pub(super) fn start(self: &Arc<Self>, url: &str, tasks: &mut JoinSet<()>) -> Result<Source, String> {
        let (target, this, (sender, chunks)) =
            (self.check(url)?, Arc::clone(self), mpsc::channel(CHUNKS_AHEAD));
        tasks.spawn(async move {
            let end = this.download(target, &sender).await.map(|()| None);
            // The receiver is gone if the statement has ended.
            let _ = sender.send(end).await;
        });
        Ok(Box::new(Body { chunks, current: Some(Bytes::new()) }))
    }

    fn check(&self, url: &str) -> Result<Target, String> {
        let uri = Uri::try_from(utf8_percent_encode(url, UNSAFE).to_string())
            .map_err(|error| format!("it is no URL: {error}"))?;
        let (is_secure, default_port) = match uri.scheme_str() {
            Some("https") => (true, 443),
            Some("http") => (false, 80),
            _ => return Err("only https:// and http:// are followed".to_owned()),
        };
        let authority = uri.authority().ok_or("it names no host")?;
        if authority.as_str().contains('@') {
            return Err("a user and password in the URL are not supported: use a signed URL".to_owned());
        }
        let AllowedHost { host, port } = authority.as_str().parse()?;
        let port = port.unwrap_or(default_port);
        if !self
            .hosts
            .iter()
            .any(|allowed| allowed.host == host && allowed.port.unwrap_or(default_port) == port)
        {
            return Err(format!("this node may not connect to {authority}: add that to --load-csv-hosts"));
        }
        Ok(Target { uri, is_secure, host, port })
    }

    async fn download(
        self: &Arc<Self>,
        mut target: Target,
        sender: &mpsc::Sender<Chunk>,
    ) -> Result<(), String> {
        let timed_out = |_| format!("the server was silent for {} s", READ_TIMEOUT.as_secs());
        for _ in 0..=REDIRECTS_MAX {
            let (response, _connection) =
                timeout(READ_TIMEOUT, self.get(&target)).await.map_err(timed_out)??;
            let (status, location) = (response.status(), response.headers().get(LOCATION));
            if let Some(location) = location.filter(|_| status.is_redirection()) {
                let location = target.resolve(&String::from_utf8_lossy(location.as_bytes()));
                let next = self.check(&location).map_err(|why| format!("it redirects, and {why}"))?;
                if target.is_secure && !next.is_secure {
                    return Err("it redirects from https to http: name that URL if you trust it".to_owned());
                }
                target = next;
                continue;
            }
            if status != StatusCode::OK {
                return Err(format!("the server answers {status}"));
            }
            let mut body = response.into_body();
            while let Some(frame) =
                timeout(READ_TIMEOUT, poll_fn(|context| Pin::new(&mut body).poll_frame(context)))
                    .await
                    .map_err(timed_out)?
            {
                if let Ok(data) =
                    frame.map_err(|error| format!("the download broke off: {error}"))?.into_data()
                {
                    sender.send(Ok(Some(data))).await.map_err(|closed| closed.to_string())?;
                }
            }
            return Ok(());
        }
        Err(format!("it redirects more than {REDIRECTS_MAX} times"))
    }

    /// Sends a request on a connection of its own, which lasts as long as the returned task.
    async fn get(self: &Arc<Self>, target: &Target) -> Result<(Response<Incoming>, JoinSet<()>), String> {
        let failed =
            |error: &dyn std::fmt::Display| format!("{}:{} fails: {error}", target.host, target.port);
        let host = target.host.trim_matches(['[', ']']);
        let stream = TcpStream::connect((host, target.port)).await.map_err(|error| failed(&error))?;
        let socket: Box<dyn Socket> = if target.is_secure {
            let name = ServerName::try_from(host.to_owned()).map_err(|error| failed(&error))?;
            let this = Arc::clone(self);
            let config =
                tasks::blocking(move || this.tls_config()).await.map_err(|panic| failed(&panic))??;
            Box::new(TlsConnector::from(config).connect(name, stream).await.map_err(|error| failed(&error))?)
        } else {
            Box::new(stream)
        };
        let handshake = http1::Builder::new().max_buf_size(CHUNK_BYTES_MAX).handshake(TokioIo::new(socket));
        let (mut sender, connection) = handshake.await.map_err(|error| failed(&error))?;
        let mut task = JoinSet::new();
        // Its errors reach the response and its body too.
        task.spawn(async move { _ = connection.await });
        let request = Request::get(target.origin_form())
            .header(HOST, target.authority())
            .header(USER_AGENT, concat!("kotoba-cluster/", env!("CARGO_PKG_VERSION")))
            .body(String::new())
            .map_err(|error| failed(&error))?;
        Ok((sender.send_request(request).await.map_err(|error| failed(&error))?, task))
    }

    /// Trusts the system's certificate authorities, which are read at the first use.
    fn tls_config(&self) -> Result<Arc<ClientConfig>, String> {
        if let Some(config) = self.tls.get() {
            return Ok(Arc::clone(config));
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() {
            return Err(
                "this node knows no certificate authority: install ca-certificates, or set SSL_CERT_FILE"
                    .to_owned(),
            );
        }
        let builder = ClientConfig::builder_with_provider(tls::provider());
        let builder = builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
        Ok(Arc::clone(
            self.tls.get_or_init(|| Arc::new(builder.with_root_certificates(roots).with_no_client_auth())),
        ))
    }
}

impl Target {
    fn authority(&self) -> &str {
        self.uri.authority().map_or("", |authority| authority.as_str())
    }

    /// The target of a request: an absolute path without dot segments (RFC 3986, 5.2.4), and the query.
    fn origin_form(&self) -> String {
        let (path, mut segments) = (self.uri.path(), Vec::new());
        for segment in path.split('/').skip(1).filter(|segment| *segment != ".") {
            if segment == ".." {
                segments.pop();
            } else {
                segments.push(segment);
            }
        }
        segments.extend((path.ends_with("/.") || path.ends_with("/..")).then_some(""));
        format!(
            "/{}{}",
            segments.join("/"),
            self.uri.query().map(|query| format!("?{query}")).unwrap_or_default()
        )
    }

    /// Resolves a `Location` header against this URL.
    fn resolve(&self, location: &str) -> String {
        let (scheme, authority, path) =
            (self.uri.scheme_str().unwrap_or_default(), self.authority(), self.uri.path());
        let has_scheme = location.split(['/', '?', '#']).next().is_some_and(|first| first.contains(':'));
        match location.as_bytes() {
            _ if has_scheme => location.to_owned(),
            [b'/', b'/', ..] => format!("{scheme}:{location}"),
            [b'/', ..] => format!("{scheme}://{authority}{location}"),
            [b'?', ..] => format!("{scheme}://{authority}{path}{location}"),
            _ => format!(
                "{scheme}://{authority}{}/{location}",
                path.rsplit_once('/').map_or("", |(parent, _)| parent)
            ),
        }
    }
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
