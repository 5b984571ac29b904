//! The bytes of one connection, and how long they may take.

use std::{fmt::Write as _, io, sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::BoxFuture};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::{Instant, MissedTickBehavior, interval_at, timeout, timeout_at},
};
use tokio_rustls::TlsAcceptor;

use super::{
    listen::Guest,
    requests::{Done, Requests, Rest},
};
use crate::{
    bolt::{Connection, Limits, Request, Settings, Success},
    graph::Cid,
    limits::{BOLT_LOG_ON_MAX, BOLT_STALL_MAX},
    net::Socket,
    node::service::users::Pass,
    query::Error,
};

/// Java's driver talks to nobody else.
const SERVER: &str = concat!("Neo4j/5.26.0 compatible (KotobaDB Cluster ", env!("CARGO_PKG_VERSION"), ")");
const INVALID: &str = "Neo.ClientError.Request.Invalid";
/// The first byte of TLS.
const TLS_HANDSHAKE: u8 = 0x16;
/// How often a client's time is looked at, and one that waits is told that the node is still there.
const TICK: Duration = Duration::from_secs(2);
/// After so much silence drivers give a node up, and the system asks whether a client's machine is still there.
const SILENCE: Duration = Duration::from_secs(20);
/// Rows are sent when they are so many bytes.
const OUTPUT_BYTES: usize = 64 << 10;

/// Serves a connection to its end. With that ends what it had asked for.
pub(super) async fn serve(stream: TcpStream, tls: Option<TlsAcceptor>, guest: Arc<Guest>) -> io::Result<()> {
    let log_on_by = Instant::now() + BOLT_LOG_ON_MAX;
    stream.set_nodelay(true)?;
    SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(SILENCE))?;
    let mut first = [0];
    timeout_at(log_on_by, stream.peek(&mut first)).await??;
    let lacks_tls = tls.is_some() && first != [TLS_HANDSHAKE];
    let socket: Box<dyn Socket> = match tls {
        Some(tls) if !lacks_tls => Box::new(timeout_at(log_on_by, tls.accept(stream)).await??),
        _ => Box::new(stream),
    };
    // A driver that watches the time pays for it at each read. That is for nothing where it has no other node to turn to.
    let is_alone = guest.services.serving().is_ok_and(|serving| serving.transactions.is_alone());
    let connection = Connection::new(Settings {
        server: SERVER.into(),
        connection_id: format!("bolt-{}", guest.number).into(),
        silence_max: (!is_alone).then_some(SILENCE),
        element_id: |digest, text| {
            // Writing to a text does not fail.
            let _ = write!(text, "{}", Cid::from_digest(*digest));
        },
        limits: Limits::default(),
    });
    let (pass, heard) = (Pass::Nobody, Instant::now());
    Talk { socket, connection, guest, pass, idle: None, work: None, lacks_tls, log_on_by, heard }.run().await
}

/// What came of a request, and what is open after it.
type Outcome = Result<(Box<Requests>, Done), Error>;

struct Talk {
    socket: Box<dyn Socket>,
    connection: Connection,
    guest: Arc<Guest>,
    /// Who has logged on.
    pass: Pass,
    /// What the client has open, while `work` does not have it. It is lost with a failure, as drivers expect.
    idle: Option<Box<Requests>>,
    work: Option<BoxFuture<'static, Outcome>>,
    /// The client is only listened to until it can be told so.
    lacks_tls: bool,
    log_on_by: Instant,
    /// Since when the client could have sent more.
    heard: Instant,
}

impl Talk {
    async fn run(mut self) -> io::Result<()> {
        let mut buffer = vec![0; 16 << 10];
        let mut ticks = interval_at(Instant::now() + TICK, TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            self.take_requests();
            // Answers that are there at once leave in one write.
            if (1..OUTPUT_BYTES).contains(&self.connection.output_bytes())
                && let Some(outcome) = self.work.as_mut().and_then(|work| work.now_or_never())
            {
                self.tell(outcome).await?;
                continue;
            }
            self.send().await?;
            if self.connection.is_closed() {
                return self.close().await;
            }
            let is_timed =
                self.work.is_some() || !self.connection.is_logged_on() || self.connection.is_within_message();
            tokio::select! {
                biased;
                // The client before its work, which may never have to wait.
                _ = ticks.tick(), if is_timed => self.tick(),
                read = self.socket.read(&mut buffer), if self.connection.has_room() => match read? {
                    0 => return Ok(()),
                    bytes => self.receive(&buffer[..bytes]),
                },
                outcome = async { self.work.as_mut().expect("it was looked at").await }, if self.work.is_some() => {
                    self.tell(outcome).await?;
                }
            }
            if !is_timed {
                ticks.reset();
            }
        }
    }

    fn receive(&mut self, bytes: &[u8]) {
        self.heard = Instant::now();
        if let Err(error) = self.connection.receive(bytes) {
            tracing::debug!("a connection to the port for Bolt ends: {error}");
        }
        if self.lacks_tls && self.connection.version().is_some() {
            self.dismiss(
                "Neo.ClientError.Security.Forbidden",
                "This node speaks TLS only: connect with neo4j+s://.",
            );
        }
    }

    fn take_requests(&mut self) {
        if self.connection.is_logged_on() {
            // For one who logs off now.
            self.log_on_by = Instant::now() + BOLT_LOG_ON_MAX;
        }
        while let Some(request) = self.connection.poll_request() {
            self.begin(request);
        }
    }

    fn begin(&mut self, request: Request) {
        if matches!(request, Request::Reset) {
            (self.idle, self.work) = (None, None);
            return self.connection.success(Success::Done);
        }
        let mut requests =
            self.idle.take().unwrap_or_else(|| Box::new(Requests::new(Arc::clone(&self.guest))));
        let pass = self.pass.clone();
        self.work =
            Some(Box::pin(async move { requests.answer(&pass, request).await.map(|done| (requests, done)) }));
    }

    fn tick(&mut self) {
        if !self.connection.has_room() {
            self.heard = Instant::now();
        }
        if !self.connection.is_logged_on() && Instant::now() >= self.log_on_by {
            let seconds = BOLT_LOG_ON_MAX.as_secs();
            self.dismiss(
                INVALID,
                &format!("The client has not logged on within {seconds} s: connect again."),
            );
        } else if self.connection.is_within_message() && self.heard.elapsed() >= BOLT_STALL_MAX {
            let seconds = BOLT_STALL_MAX.as_secs();
            self.dismiss(
                INVALID,
                &format!("The rest of a message has not come for {seconds} s: connect again."),
            );
        } else if self.work.is_some() {
            // This also finds out that a client is gone whose messages are not read now.
            self.connection.keep_alive();
        }
    }

    fn dismiss(&mut self, code: &'static str, message: &str) {
        (self.idle, self.work) = (None, None);
        self.connection.dismiss(code, message);
    }

    /// Tells the client what came of its request.
    async fn tell(&mut self, outcome: Outcome) -> io::Result<()> {
        self.work = None;
        let (idle, done) = match outcome {
            Ok(outcome) => outcome,
            Err(error) => {
                self.connection.failure(error.code, &error.message);
                return Ok(());
            }
        };
        self.idle = Some(idle);
        match done {
            Done::Nothing => self.connection.success(Success::Done),
            Done::LoggedOn(pass) => {
                self.pass = pass;
                self.connection.success(Success::Done);
            }
            Done::Route(table) => self.connection.success(Success::Route(&table)),
            Done::Open { columns, took, is_under_way } => {
                self.connection.success(Success::Open { columns: &columns, took });
                // Its driver reads this while the rows are found. Among others, the second write would cost them more.
                if self.guest.runs_alone() && is_under_way {
                    self.send().await?;
                }
            }
            Done::Committed { bookmark } => {
                self.connection.success(Success::Committed { bookmark: bookmark.as_deref() });
            }
            Done::Rows(rows, rest) => {
                for row in rows {
                    self.connection.record(&row);
                    if self.connection.output_bytes() >= OUTPUT_BYTES {
                        self.send().await?;
                    }
                }
                match rest {
                    Rest::Wanted(request) => self.begin(request),
                    Rest::Waits => self.connection.success(Success::More),
                    Rest::None { summary, took, database, bookmark } => {
                        let (summary, bookmark) = (&summary, bookmark.as_deref());
                        self.connection.success(Success::End {
                            summary,
                            took,
                            database,
                            bookmark,
                            notifications: &[],
                        });
                    }
                }
            }
        }
        Ok(())
    }

    /// Meanwhile nothing is done for the client: one that does not read makes the node hold no more.
    async fn send(&mut self) -> io::Result<()> {
        for part in self.connection.take_output().chunks(2 * OUTPUT_BYTES) {
            let began = Instant::now();
            let writing = async {
                self.socket.write_all(part).await?;
                self.socket.flush().await
            };
            timeout(BOLT_STALL_MAX, writing).await.inspect_err(|_| {
                tracing::warn!(
                    "a driver has not read its answers for {BOLT_STALL_MAX:?}: its connection is closed"
                );
            })??;
            self.heard += began.elapsed();
        }
        Ok(())
    }

    /// A socket that is closed with bytes unread is reset, and the client would not read why.
    async fn close(mut self) -> io::Result<()> {
        let closing = async {
            self.socket.shutdown().await?;
            tokio::io::copy(&mut self.socket, &mut tokio::io::sink()).await.map(drop)
        };
        timeout(TICK, closing).await?
    }
}
