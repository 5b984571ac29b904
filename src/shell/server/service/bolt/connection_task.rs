//! A Bolt connection's I/O and timeouts.
//!
//! The connection's task polls its own requests, so a short statement costs no task switch. When the scheduler detaches such a
//! poll, a second task takes the connection over until the poll returns: it sends keep-alives, and cancels on RESET or hang-up.

use std::{
    fmt::Write as _,
    future::{pending, poll_fn},
    io,
    mem::replace,
    pin::pin,
    sync::{Arc, Mutex, Weak},
    task::Poll,
    time::Duration,
};

use futures_util::future::BoxFuture;
use kotoba_base::limits::{BOLT_LOG_ON_MAX, BOLT_STALL_MAX};
use kotoba_bolt::{Connection, Limits, Request, Settings, Success};
use kotoba_coordinator::{statement::results::Batch, supervision::drain::stopping};
use kotoba_graph::Cid;
use kotoba_isolation::{
    errors::failure,
    memory::{LARGE_ENCODED_BYTES, Reservation},
};
use kotoba_node::users::Login;
use kotoba_query::Error;
use kotoba_rpc::net::Socket;
use kotoba_runtime::{scheduler::Runner, tasks::JoinSet};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    sync::{oneshot, watch::Receiver},
    time::{Instant, MissedTickBehavior, interval_at, timeout, timeout_at},
};
use tokio_rustls::TlsAcceptor;

use super::{
    listen::Guest,
    requests::{Done, Requests, Rest},
    routes::Routing,
    websocket,
};

/// Java's driver talks to nobody else.
const SERVER: &str = concat!("Neo4j/5.26.0 compatible (KotobaDB Cluster ", env!("CARGO_PKG_VERSION"), ")");
const INVALID: &str = "Neo.ClientError.Request.Invalid";
/// The first byte of TLS.
const TLS_HANDSHAKE: u8 = 0x16;
/// How often a client's time is looked at, and one that waits is told that the node is still there.
const TICK: Duration = Duration::from_millis(500);
/// After so much silence drivers give a node up, and the system asks whether a client's machine is still there.
const SILENCE: Duration = Duration::from_secs(20);
/// A driver that can turn to another node gives this one up sooner.
const ROUTED_SILENCE: Duration = Duration::from_secs(4);
/// How long a dismissed client may take to hang up.
const HANG_UP_MAX: Duration = Duration::from_secs(2);
/// The same when the node stops. Connections that idle in a pool never do.
const HANG_UP_AT_STOP_MAX: Duration = Duration::from_millis(100);
/// Bytes that are read at a time.
const INPUT_BYTES: usize = 16 << 10;
/// Rows are sent when they are so many bytes.
const OUTPUT_BYTES: usize = 64 << 10;

/// Serves a connection to its end. With that ends what it had asked for.
pub(super) async fn serve(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    guest: Arc<Guest>,
    closing: Receiver<bool>,
) -> io::Result<()> {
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
    let socket = timeout_at(log_on_by, Box::pin(websocket::accept_if_asked(socket, &guest))).await??;
    // A driver that watches the time pays for it at each read. That is for nothing where it has no other node to turn to.
    let is_alone = guest.services.serving().is_ok_and(|serving| serving.transactions.router.is_alone());
    let mut connection = connection(&guest, (!is_alone).then_some(SILENCE));
    if !is_alone {
        connection.set_routed_silence_max(ROUTED_SILENCE);
    }
    let custody = Arc::default();
    let connection_task = ConnectionTask {
        socket,
        connection,
        guest,
        login: Login::default(),
        idle: None,
        work: None,
        runner: None,
        custody: Arc::downgrade(&custody),
        input_memory: None,
        lacks_tls,
        log_on_by,
        heard: Instant::now(),
        commit_abandoned_at: None,
    };
    Box::new(connection_task).run(&custody, closing).await
}

fn connection(guest: &Guest, silence_max: Option<Duration>) -> Connection {
    Connection::new(Settings {
        server: SERVER.into(),
        connection_id: guest.connection_id().into(),
        silence_max,
        element_id: |digest, text| {
            // Writing to a text does not fail.
            let _ = write!(text, "{}", Cid::from_digest(*digest));
        },
        limits: Limits::default(),
    })
}

/// Who has the connection while its work is polled.
#[derive(Default)]
struct Custody(Mutex<Option<Holder>>);

enum Holder {
    Parked(Box<ConnectionTask>),
    /// A task that gives it back when the sender is dropped, unless the connection has ended.
    Task(oneshot::Sender<()>, JoinSet<io::Result<Box<ConnectionTask>>>),
}

impl Custody {
    fn replace(&self, holder: Option<Holder>) -> Option<Holder> {
        replace(&mut self.0.lock().expect("no holder of this lock panics"), holder)
    }

    fn hand_over(&self) {
        let holder = match self.replace(None) {
            Some(Holder::Parked(connection_task)) => {
                let ((recall, recalled), mut task) = (oneshot::channel(), JoinSet::new());
                task.spawn(connection_task.attend(recalled));
                Some(Holder::Task(recall, task))
            }
            other => other,
        };
        self.replace(holder);
    }
}

/// What came of a request, and what is open after it.
type Outcome = Result<(Box<Requests>, Done), Error>;

struct ConnectionTask {
    socket: Box<dyn Socket>,
    connection: Connection,
    guest: Arc<Guest>,
    /// Who has logged on.
    login: Login,
    /// What the client has open, while `work` does not have it. It is lost with a failure, as drivers expect.
    idle: Option<Box<Requests>>,
    work: Option<BoxFuture<'static, Outcome>>,
    /// Runs `work`. Dropped, it cancels that.
    runner: Option<Runner>,
    custody: Weak<Custody>,
    /// The memory of large messages that wait to be decoded.
    input_memory: Option<Reservation>,
    /// The client is only listened to until it can be told so.
    lacks_tls: bool,
    log_on_by: Instant,
    /// Since when the client could have sent more.
    heard: Instant,
    /// When a routed driver gives up on the COMMIT under way, unless it is sent something.
    commit_abandoned_at: Option<Instant>,
}

impl ConnectionTask {
    async fn run(mut self: Box<Self>, custody: &Custody, mut closing: Receiver<bool>) -> io::Result<()> {
        let mut closing = pin!(closing.changed());
        let mut buffer = vec![0; INPUT_BYTES];
        let mut ticks = interval_at(Instant::now() + TICK, TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The work is pending, and nothing since has consumed a wake-up of this task.
        let mut is_waiting = false;
        loop {
            self.take_requests().await?;
            // Answers that are there at once leave in one write.
            if self.work.is_some()
                && !is_waiting
                && (1..OUTPUT_BYTES).contains(&self.connection.output_bytes())
            {
                (self, is_waiting) = self.advance(custody).await?;
                continue;
            }
            let mut is_due = !replace(&mut is_waiting, false) || self.connection.output_bytes() > 0;
            self.send().await?;
            if self.connection.is_closed() {
                return self.close(HANG_UP_MAX).await;
            }
            let is_timed =
                self.work.is_some() || !self.connection.is_logged_on() || self.connection.is_within_message();
            let woken = poll_fn(|_| if replace(&mut is_due, true) { Poll::Ready(()) } else { Poll::Pending });
            tokio::select! {
                biased;
                // The client before its work, which may never have to wait.
                _ = ticks.tick(), if is_timed => self.tick(),
                read = self.socket.read(&mut buffer), if self.connection.has_room() => match read? {
                    0 => return Ok(()),
                    bytes => self.receive(&buffer[..bytes]),
                },
                () = woken, if self.work.is_some() => (self, is_waiting) = self.advance(custody).await?,
                _ = &mut closing, if self.work.is_none() => return self.close_at_stop().await,
                never = watch(&mut self.idle) => match never {},
            }
            if !is_timed {
                ticks.reset();
            }
        }
    }

    /// Polls the work once. Also returns whether to wait for a wake-up before the next poll.
    async fn advance(mut self: Box<Self>, custody: &Custody) -> io::Result<(Box<Self>, bool)> {
        // After a pause of this node the driver may have repeated the transaction elsewhere, so it must not begin or retry here.
        if self.commit_abandoned_at.is_some_and(|at| Instant::now() > at) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let mut work = self.work.take().expect("there is work");
        custody.replace(Some(Holder::Parked(self)));
        let polled = poll_fn(|context| Poll::Ready(work.as_mut().poll(context))).await;
        let (mut connection_task, is_waiting) = match custody.replace(None).expect("it was parked") {
            Holder::Parked(connection_task) => (connection_task, polled.is_pending()),
            Holder::Task(recall, mut task) => {
                drop(recall);
                (task.join_next().await.expect("it was spawned")??, false)
            }
        };
        match polled {
            // A RESET has answered the request meanwhile.
            _ if connection_task.runner.is_none() => {}
            Poll::Ready(outcome) => connection_task.tell(outcome).await?,
            Poll::Pending => connection_task.work = Some(work),
        }
        Ok((connection_task, is_waiting))
    }

    /// Serves the client while the connection's own task computes.
    async fn attend(mut self: Box<Self>, mut recalled: oneshot::Receiver<()>) -> io::Result<Box<Self>> {
        let mut buffer = vec![0; INPUT_BYTES];
        let mut ticks = interval_at(Instant::now() + TICK, TICK);
        loop {
            // While a request is open only RESET can come.
            if self.runner.is_some() && self.connection.poll_request().is_some() {
                self.reset();
            }
            self.send().await?;
            tokio::select! {
                biased;
                _ = &mut recalled => return Ok(self),
                _ = ticks.tick() => self.connection.keep_alive(),
                read = self.socket.read(&mut buffer), if self.connection.has_room() => match read? {
                    0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                    bytes => self.receive(&buffer[..bytes]),
                },
            }
        }
    }

    /// Decodes or encodes on another thread.
    async fn offload<T: Send + 'static>(
        &mut self,
        step: impl FnOnce(&mut Connection) -> T + Send + 'static,
    ) -> io::Result<T> {
        let scheduler = &self.guest.services.serving().map_err(io::Error::other)?.transactions.scheduler;
        let mut moved = Box::new(replace(&mut self.connection, connection(&self.guest, None)));
        let (output, moved) =
            with_keep_alives(&mut self.socket, scheduler.blocking(move || (step(&mut moved), moved)))
                .await?
                .map_err(io::Error::other)?;
        self.connection = *moved;
        Ok(output)
    }

    /// Charges what the connection has buffered, and skips a message for which there is no memory.
    fn charge_input(&mut self) {
        // The buffer grows by doubling.
        let bytes = 2 * self.connection.input_bytes();
        self.input_memory.take_if(|memory| memory.bytes() > bytes);
        if bytes > LARGE_ENCODED_BYTES
            && let Ok(serving) = self.guest.services.serving()
        {
            let memory = self.input_memory.get_or_insert_with(|| serving.transactions.request_memory());
            if let Err(failure) = memory.add(bytes - memory.bytes()) {
                self.connection.refuse_message(failure);
            }
        }
    }

    fn receive(&mut self, bytes: &[u8]) {
        self.heard = Instant::now();
        if let Err(error) = self.connection.receive(bytes) {
            tracing::debug!("a connection to the port for Bolt ends: {error}");
        }
        self.charge_input();
        if self.lacks_tls && self.connection.version().is_some() {
            self.dismiss(
                "Neo.ClientError.Security.Forbidden",
                "This node speaks TLS only: turn encryption on and trust the cluster's ca.pem (docs/guide/drivers.md). \
                 neo4j+s:// works only with a certificate that the system trusts.",
            );
        }
    }

    async fn take_requests(&mut self) -> io::Result<()> {
        if self.connection.is_logged_on() {
            // For one who logs off now.
            self.log_on_by = Instant::now() + BOLT_LOG_ON_MAX;
        }
        loop {
            let request = if self.work.is_none() && self.connection.waiting_bytes() > LARGE_ENCODED_BYTES {
                let _turn =
                    with_keep_alives(&mut self.socket, Arc::clone(&self.guest.decoding).lock_owned()).await?;
                self.offload(Connection::poll_request).await?
            } else {
                self.connection.poll_request()
            };
            let Some(request) = request else { break };
            self.begin(request);
        }
        self.charge_input();
        Ok(())
    }

    fn reset(&mut self) {
        (self.runner, self.idle, self.work) = (None, None, None);
        self.connection.success(Success::Done);
    }

    fn begin(&mut self, request: Request) {
        if matches!(request, Request::Reset) {
            return self.reset();
        }
        let serving = match self.guest.services.serving().map_err(failure) {
            Ok(serving) => serving,
            Err(failure) => return self.connection.failure(failure.code, &failure.message),
        };
        let (login, routing) = (self.login.clone(), Routing::of(self.connection.client()));
        let url = Arc::clone(self.connection.routing_context());
        let is_timed = matches!(request, Request::Commit)
            && routing == Routing::Full
            && !serving.transactions.router.is_alone();
        self.commit_abandoned_at = is_timed.then(|| Instant::now() + ROUTED_SILENCE);
        let mut requests = self
            .idle
            .take()
            .unwrap_or_else(|| Box::new(Requests::new(Arc::clone(&self.guest), serving, login.clone())));
        let runner = self.runner.get_or_insert_with(|| {
            let custody = self.custody.clone();
            let on_detach = move || custody.upgrade().iter().for_each(|custody| custody.hand_over());
            serving.transactions.scheduler.runner(Some(Box::new(on_detach)))
        });
        let work = Box::pin(async move {
            requests.answer(&login, routing, &url, request).await.map(|done| (requests, done))
        });
        self.work = Some(Box::pin(runner.handle().run(work)));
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
        (self.runner, self.idle, self.work) = (None, None, None);
        self.connection.dismiss(code, message);
    }

    /// Tells the client what came of its request.
    async fn tell(&mut self, outcome: Outcome) -> io::Result<()> {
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
            Done::LoggedOn(login) => {
                (self.login, self.idle) = (login, None);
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
            Done::Rows(Batch { mut rows, ids, is_large, memory: _memory }, rest) => {
                if is_large {
                    let (rows, ids) = (std::mem::take(&mut rows), ids.clone().unwrap_or_default());
                    self.offload(move |connection| {
                        rows.into_iter().for_each(|row| connection.record_with_ids(&row, &ids));
                    })
                    .await?;
                    self.send().await?;
                }
                for row in rows {
                    match &ids {
                        Some(ids) => self.connection.record_with_ids(&row, ids),
                        None => self.connection.record(&row),
                    }
                    if self.connection.output_bytes() >= OUTPUT_BYTES {
                        self.send().await?;
                    }
                }
                match rest {
                    Rest::Wanted(request) => self.begin(request),
                    Rest::Waits => self.connection.success(Success::More),
                    Rest::None { summary, took, database, bookmark, notifications } => {
                        let (summary, bookmark) = (&summary, bookmark.as_deref());
                        self.connection.success(Success::End {
                            summary,
                            took,
                            database: &database,
                            bookmark,
                            notifications: &notifications,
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
                tokio::select! {
                    biased;
                    written = self.socket.write_all(part) => written?,
                    never = watch(&mut self.idle) => match never {},
                }
                self.socket.flush().await
            };
            timeout(BOLT_STALL_MAX, writing).await.inspect_err(|_| {
                tracing::warn!(
                    "a driver has not read its answers for {BOLT_STALL_MAX:?}: its connection is closed"
                );
            })??;
            self.heard += began.elapsed();
            if let Some(at) = &mut self.commit_abandoned_at
                && began <= *at
            {
                // The process may have been paused since the write.
                *at = began + ROUTED_SILENCE;
            }
        }
        Ok(())
    }

    /// A client in a transaction may send COMMIT at any time. It then finds this failure, and knows that it may retry.
    async fn close_at_stop(mut self) -> io::Result<()> {
        if self.idle.as_ref().is_some_and(|requests| requests.session.is_in_transaction()) {
            let failure = failure(stopping());
            self.dismiss(failure.code, &failure.message);
            self.send().await?;
        }
        self.close(HANG_UP_AT_STOP_MAX).await
    }

    /// A socket that is closed with bytes unread is reset, and the client would not read why.
    async fn close(mut self, limit: Duration) -> io::Result<()> {
        let closing = async {
            self.socket.shutdown().await?;
            tokio::io::copy(&mut self.socket, &mut tokio::io::sink()).await.map(drop)
        };
        timeout(limit, closing).await?
    }
}

/// Sends empty chunks while waiting for something outside the connection's loop.
async fn with_keep_alives<T>(socket: &mut Box<dyn Socket>, work: impl Future<Output = T>) -> io::Result<T> {
    let mut work = pin!(work);
    loop {
        if let Ok(output) = timeout(TICK, &mut work).await {
            return Ok(output);
        }
        let sending = async {
            socket.write_all(&[0, 0]).await?;
            socket.flush().await
        };
        // Others may be queued behind `work`, so a client that does not read gets little time.
        timeout(SILENCE, sending).await??;
    }
}

/// Frees an idle transaction as soon as it is aborted.
async fn watch(idle: &mut Option<Box<Requests>>) -> std::convert::Infallible {
    match idle {
        Some(requests) => requests.session.watch().await,
        None => pending().await,
    }
}
