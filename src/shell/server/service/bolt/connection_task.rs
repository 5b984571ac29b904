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
use kotoba_runtime::{MutexExt as _, scheduler::Runner, tasks::JoinSet};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    sync::{oneshot, watch::Receiver},
    time::{Instant, MissedTickBehavior, interval_at, timeout, timeout_at},
};
use tokio_rustls::TlsAcceptor;

use super::{
    listen::ConnectionContext,
    requests::{Done, Requests, Rest},
    routes::Routing,
    websocket,
};

/// The Java driver requires a server agent that starts with `Neo4j/`.
const SERVER: &str = concat!("Neo4j/5.26.0 compatible (KotobaDB Cluster ", env!("CARGO_PKG_VERSION"), ")");
const INVALID: &str = "Neo.ClientError.Request.Invalid";
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;
/// The interval of timeout checks, and of keep-alives to a waiting client.
const TICK: Duration = Duration::from_millis(500);
/// The receive timeout that drivers are told, and the idle time before TCP keep-alive probes.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// The shorter timeout for a routing driver, which can fail over.
const ROUTED_RECEIVE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a dismissed client may take to hang up.
const HANG_UP_MAX: Duration = Duration::from_secs(2);
/// The same limit at shutdown. Idle pooled connections never hang up.
const HANG_UP_AT_STOP_MAX: Duration = Duration::from_millis(100);
/// The size of the read buffer.
const INPUT_BYTES: usize = 16 << 10;
/// Buffered rows are flushed at this size.
const OUTPUT_BYTES: usize = 64 << 10;

/// Serves a connection until it closes, which cancels its open work.
pub(super) async fn serve(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    context: Arc<ConnectionContext>,
    closing: Receiver<bool>,
) -> io::Result<()> {
    let log_on_by = Instant::now() + BOLT_LOG_ON_MAX;
    stream.set_nodelay(true)?;
    SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(RECEIVE_TIMEOUT))?;
    let mut first = [0];
    timeout_at(log_on_by, stream.peek(&mut first)).await??;
    let lacks_tls = tls.is_some() && first != [TLS_HANDSHAKE];
    let socket: Box<dyn Socket> = match tls {
        Some(tls) if !lacks_tls => Box::new(timeout_at(log_on_by, tls.accept(stream)).await??),
        _ => Box::new(stream),
    };
    let socket = timeout_at(log_on_by, Box::pin(websocket::accept_if_upgrade(socket, &context))).await??;
    // A receive timeout costs the driver time on each read, and is useless if there is no other node to fail over to.
    let is_alone = context.services.serving().is_ok_and(|serving| serving.transactions.router.is_alone());
    let mut connection = connection(&context, (!is_alone).then_some(RECEIVE_TIMEOUT));
    if !is_alone {
        connection.set_routed_silence_max(ROUTED_RECEIVE_TIMEOUT);
    }
    let handoff = Arc::default();
    let connection_task = ConnectionTask {
        socket,
        connection,
        context,
        login: Login::default(),
        idle: None,
        work: None,
        runner: None,
        handoff: Arc::downgrade(&handoff),
        input_memory: None,
        lacks_tls,
        log_on_by,
        input_idle_since: Instant::now(),
        commit_abandoned_at: None,
    };
    Box::new(connection_task).run(&handoff, closing).await
}

fn connection(context: &ConnectionContext, silence_max: Option<Duration>) -> Connection {
    Connection::new(Settings {
        server: SERVER.into(),
        connection_id: context.connection_id().into(),
        silence_max,
        element_id: |digest, text| {
            // Writing to a string cannot fail.
            let _ = write!(text, "{}", Cid::from_digest(*digest));
        },
        limits: Limits::default(),
    })
}

/// Holds the connection while its work is polled, so that a second task can take it over.
#[derive(Default)]
struct HandoffSlot(Mutex<Option<Owner>>);

enum Owner {
    Parked(Box<ConnectionTask>),
    /// A task that gives it back when the sender is dropped, unless the connection has ended.
    Task(oneshot::Sender<()>, JoinSet<io::Result<Box<ConnectionTask>>>),
}

impl HandoffSlot {
    fn replace(&self, owner: Option<Owner>) -> Option<Owner> {
        replace(&mut self.0.locked(), owner)
    }

    fn hand_over(&self) {
        let owner = match self.replace(None) {
            Some(Owner::Parked(connection_task)) => {
                let ((recall, recalled), mut task) = (oneshot::channel(), JoinSet::new());
                task.spawn(connection_task.serve_while_detached(recalled));
                Some(Owner::Task(recall, task))
            }
            other => other,
        };
        self.replace(owner);
    }
}

/// A request's result, and the session state after it.
type Outcome = Result<(Box<Requests>, Done), Error>;

struct ConnectionTask {
    socket: Box<dyn Socket>,
    connection: Connection,
    context: Arc<ConnectionContext>,
    /// The authenticated user.
    login: Login,
    /// The session state, while `work` does not own it. A failure discards it, as drivers expect.
    idle: Option<Box<Requests>>,
    work: Option<BoxFuture<'static, Outcome>>,
    /// Runs `work`. Dropping it cancels the work.
    runner: Option<Runner>,
    handoff: Weak<HandoffSlot>,
    /// The memory of large messages that wait to be decoded.
    input_memory: Option<Reservation>,
    /// The client did not use TLS. It is served only until it can be sent that error.
    lacks_tls: bool,
    log_on_by: Instant,
    /// The start of the time in which the client could have sent more.
    input_idle_since: Instant,
    /// When a routing driver will abandon the COMMIT in flight, unless it receives something.
    commit_abandoned_at: Option<Instant>,
}

impl ConnectionTask {
    async fn run(mut self: Box<Self>, handoff: &HandoffSlot, mut closing: Receiver<bool>) -> io::Result<()> {
        let mut closing = pin!(closing.changed());
        let mut buffer = vec![0; INPUT_BYTES];
        let mut ticks = interval_at(Instant::now() + TICK, TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The work is pending, and nothing since has consumed a wake-up of this task.
        let mut is_waiting = false;
        loop {
            self.take_requests().await?;
            // Coalesce responses that are ready at once into one write.
            if self.work.is_some()
                && !is_waiting
                && (1..OUTPUT_BYTES).contains(&self.connection.output_bytes())
            {
                (self, is_waiting) = self.advance(handoff).await?;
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
                // Poll the client before its work, which may never block.
                _ = ticks.tick(), if is_timed => self.tick(),
                read = self.socket.read(&mut buffer), if self.connection.has_room() => match read? {
                    0 => return Ok(()),
                    bytes => self.receive(&buffer[..bytes]),
                },
                () = woken, if self.work.is_some() => (self, is_waiting) = self.advance(handoff).await?,
                _ = &mut closing, if self.work.is_none() => return self.close_at_stop().await,
                never = watch(&mut self.idle) => match never {},
            }
            if !is_timed {
                ticks.reset();
            }
        }
    }

    /// Polls the work once. Also returns whether to wait for a wake-up before the next poll.
    async fn advance(mut self: Box<Self>, handoff: &HandoffSlot) -> io::Result<(Box<Self>, bool)> {
        // After a pause of this node the driver may have repeated the transaction elsewhere, so it must not begin or retry here.
        if self.commit_abandoned_at.is_some_and(|at| Instant::now() > at) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let mut work = self.work.take().expect("there is work");
        handoff.replace(Some(Owner::Parked(self)));
        let polled = poll_fn(|context| Poll::Ready(work.as_mut().poll(context))).await;
        let (mut connection_task, is_waiting) = match handoff.replace(None).expect("it was parked") {
            Owner::Parked(connection_task) => (connection_task, polled.is_pending()),
            Owner::Task(recall, mut task) => {
                drop(recall);
                (task.join_next().await.expect("it was spawned")??, false)
            }
        };
        match polled {
            // A RESET has answered the request meanwhile.
            _ if connection_task.runner.is_none() => {}
            Poll::Ready(outcome) => connection_task.respond(outcome).await?,
            Poll::Pending => connection_task.work = Some(work),
        }
        Ok((connection_task, is_waiting))
    }

    /// Serves the client while the connection's own task computes.
    async fn serve_while_detached(
        mut self: Box<Self>,
        mut recalled: oneshot::Receiver<()>,
    ) -> io::Result<Box<Self>> {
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
        let scheduler = &self.context.services.serving().map_err(io::Error::other)?.transactions.scheduler;
        let mut moved = Box::new(replace(&mut self.connection, connection(&self.context, None)));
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
            && let Ok(serving) = self.context.services.serving()
        {
            let memory = self.input_memory.get_or_insert_with(|| serving.transactions.request_memory());
            if let Err(failure) = memory.add(bytes - memory.bytes()) {
                self.connection.refuse_message(failure);
            }
        }
    }

    fn receive(&mut self, bytes: &[u8]) {
        self.input_idle_since = Instant::now();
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
            // Keep the deadline fresh, in case the client logs off now.
            self.log_on_by = Instant::now() + BOLT_LOG_ON_MAX;
        }
        loop {
            let request = if self.work.is_none() && self.connection.waiting_bytes() > LARGE_ENCODED_BYTES {
                let _guard =
                    with_keep_alives(&mut self.socket, Arc::clone(&self.context.decoding).lock_owned())
                        .await?;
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
        let serving = match self.context.services.serving().map_err(failure) {
            Ok(serving) => serving,
            Err(failure) => return self.connection.failure(failure.code, &failure.message),
        };
        let (login, routing) = (self.login.clone(), Routing::of(self.connection.client()));
        let url = Arc::clone(self.connection.routing_context());
        let is_timed = matches!(request, Request::Commit)
            && routing == Routing::Full
            && !serving.transactions.router.is_alone();
        self.commit_abandoned_at = is_timed.then(|| Instant::now() + ROUTED_RECEIVE_TIMEOUT);
        let mut requests = self
            .idle
            .take()
            .unwrap_or_else(|| Box::new(Requests::new(Arc::clone(&self.context), serving, login.clone())));
        let runner = self.runner.get_or_insert_with(|| {
            let handoff = self.handoff.clone();
            let on_detach = move || handoff.upgrade().iter().for_each(|handoff| handoff.hand_over());
            serving.transactions.scheduler.runner(Some(Box::new(on_detach)))
        });
        let work = Box::pin(async move {
            requests.handle(&login, routing, &url, request).await.map(|done| (requests, done))
        });
        self.work = Some(Box::pin(runner.handle().run(work)));
    }

    fn tick(&mut self) {
        if !self.connection.has_room() {
            self.input_idle_since = Instant::now();
        }
        if !self.connection.is_logged_on() && Instant::now() >= self.log_on_by {
            let seconds = BOLT_LOG_ON_MAX.as_secs();
            self.dismiss(
                INVALID,
                &format!("The client has not logged on within {seconds} s: connect again."),
            );
        } else if self.connection.is_within_message() && self.input_idle_since.elapsed() >= BOLT_STALL_MAX {
            let seconds = BOLT_STALL_MAX.as_secs();
            self.dismiss(
                INVALID,
                &format!("The rest of a message has not come for {seconds} s: connect again."),
            );
        } else if self.work.is_some() {
            // This also detects a dead client whose input is not being read.
            self.connection.keep_alive();
        }
    }

    fn dismiss(&mut self, code: &'static str, message: &str) {
        (self.runner, self.idle, self.work) = (None, None, None);
        self.connection.dismiss(code, message);
    }

    /// Sends the response to a request.
    async fn respond(&mut self, outcome: Outcome) -> io::Result<()> {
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
                // The driver can parse this while the rows are computed. With concurrent clients the extra write costs more than it saves.
                if self.context.is_sole_client() && is_under_way {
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
                    Rest::Requested(request) => self.begin(request),
                    Rest::Pending => self.connection.success(Success::More),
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

    /// Flushes the output. No work runs meanwhile, so a client that does not read causes no more buffering (backpressure).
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
            self.input_idle_since += began.elapsed();
            if let Some(at) = &mut self.commit_abandoned_at
                && began <= *at
            {
                // The process may have been paused since the write.
                *at = began + ROUTED_RECEIVE_TIMEOUT;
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

    /// Drains the input first: closing a socket with unread bytes resets it, and the client would miss the error.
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
        timeout(RECEIVE_TIMEOUT, sending).await??;
    }
}

/// Frees an idle transaction as soon as it is aborted.
async fn watch(idle: &mut Option<Box<Requests>>) -> std::convert::Infallible {
    match idle {
        Some(requests) => requests.session.watch().await,
        None => pending().await,
    }
}
