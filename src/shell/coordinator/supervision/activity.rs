//! The supervision of one client transaction, across its retries and batches: its client, deadline, memory and termination.

use std::{
    future::poll_fn,
    net::SocketAddr,
    pin::{Pin, pin},
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed},
    },
    task::Poll,
    time::Duration,
};

use kotoba_base::limits::LISTED_BYTES_MAX;
use kotoba_isolation::{PropertyReads, Supervisor, memory::fits, projection::ProjectionPin};
use kotoba_node::{
    handle::database::DatabaseState,
    users::{Login, Users},
};
use kotoba_query::{Error, Failure, Map, Monitor, Pool};
use kotoba_rpc::{
    error::{UNAVAILABLE, UNKNOWN_OUTCOME},
    types::{Role, settings::Setting},
};
use kotoba_runtime::{Interrupt, MutexExt as _, Step, scheduler::checkpoint, sleep_until};
use kotoba_txn::Timestamp;
use tokio::{sync::Notify, time::Instant};

use super::registry::Registration;
use crate::{contention::Contention, manager::TransactionManager};

const TERMINATED: &str = "Neo.ClientError.Transaction.Terminated";

/// How a client reaches the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Bolt,
    Grpc,
    Http,
    Embedded,
}

/// Who runs a transaction.
#[derive(Debug)]
pub struct Client {
    pub protocol: Protocol,
    pub login: Login,
    pub connection_id: String,
    pub address: Option<SocketAddr>,
    /// Creating a duplicate fails only the commit, and not the statement as Neo4j's clients expect.
    pub defers_uniqueness: Setting<bool>,
}

impl Client {
    pub fn new(protocol: Protocol, login: Login, address: Option<SocketAddr>) -> Self {
        Self {
            protocol,
            login,
            connection_id: String::new(),
            address,
            defers_uniqueness: Setting::Node(true),
        }
    }
}

/// Why a transaction is aborted from outside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Abort {
    Timeout,
    Terminated,
    Unauthorized,
    Stopping,
    SnapshotTooOld,
    Erased,
    Dropped,
    Interrupt(Interrupt),
}

impl Abort {
    /// The status code, the cause, and what to do next.
    pub(crate) fn parts(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Timeout => (
                "Neo.ClientError.Transaction.TransactionTimedOut",
                "took longer than its time-out",
                "allow it more time, or do less in it",
            ),
            Self::Terminated => {
                (TERMINATED, "was ended by TERMINATE TRANSACTIONS", "run it again if it is still needed")
            }
            Self::Unauthorized => (
                "Neo.ClientError.Security.AuthorizationExpired",
                "was ended by a change of users",
                "log on again",
            ),
            Self::Stopping => {
                (UNAVAILABLE, "was ended because its node is stopping", "run it again at another node")
            }
            Self::SnapshotTooOld => (
                "Neo.TransientError.General.MemoryPoolOutOfMemoryError",
                "kept an old snapshot while much of the graph changed",
                "run it again and end it sooner, or raise --query-memory",
            ),
            // Transient, because this node may lag behind an undrop. The retry finds out.
            Self::Dropped => {
                (UNAVAILABLE, "was ended because its database was dropped", "see SHOW DATABASES")
            }
            Self::Erased => (UNAVAILABLE, "kept a snapshot from before an erasure", "run it again"),
            Self::Interrupt(Interrupt::Cancelled) => {
                (UNAVAILABLE, "was cancelled by its caller or a stop of the node", "run it again")
            }
            Self::Interrupt(Interrupt::NoThread | Interrupt::Overrun) => (
                "Neo.TransientError.Request.NoThreadsAvailable",
                "found all threads for long statements taken",
                "try again later, or end some that SHOW TRANSACTIONS lists",
            ),
        }
    }

    /// The failure of a statement that commits in batches. Drivers must not retry it.
    fn batch_failure(self) -> Failure {
        let (code, cause, advice) = self.parts();
        let message = format!(
            "The statement {cause}. Batches that were committed stay, and the last one may follow: leave out what is done, \
             and {advice}."
        );
        Failure { code: if self == Self::Timeout { code } else { TERMINATED }, message }
    }
}

/// Work that can be listed, timed out and terminated.
#[derive(Debug)]
pub(crate) struct Activity {
    /// `None`: the node's own work, which is not listed.
    pub(crate) registration: Option<Registration>,
    pub(crate) client: Arc<Client>,
    /// `USE` may change it before the first statement runs.
    database: Mutex<Arc<DatabaseState>>,
    /// Its id, for checkpoints.
    tenant: AtomicU32,
    pub(crate) metadata: Map,
    pub(crate) began: Instant,
    /// The activity's part of the node's query memory.
    pub(crate) pool: Pool,
    pub(crate) statement_bytes_max: usize,
    /// Conflicts since its last commit.
    pub(crate) conflicts: AtomicU32,
    pub(crate) contention: Contention,
    /// Where its transactions keep projections alive.
    pins: Mutex<Vec<Weak<ProjectionPin>>>,
    /// It waits for its own erasure, which must not abort it.
    pub(crate) is_erasing: AtomicBool,
    /// It has had an effect outside its transaction, so the server does not run it again.
    has_effect: AtomicBool,
    /// A procedure commits batches beside its transaction, so no failure may invite a retry.
    pub(crate) has_side_batches: AtomicBool,
    /// Where a range of history without an end has ended in its first attempt.
    pub(crate) present: OnceLock<Timestamp>,
    /// The timestamp of its latest commit. 0: none.
    pub(crate) committed: AtomicU64,
    /// The properties that its statements have read, in any of its attempts.
    properties: PropertyReads,
    deadline: Option<Instant>,
    pub(crate) abort: OnceLock<Abort>,
    aborted: Notify,
    /// The final commit has begun and cannot be stopped.
    is_committing: AtomicBool,
    /// The activity has begun a change of the schema or the users, which an abort does not undo.
    is_changing_schema: AtomicBool,
    statement: Mutex<CurrentStatement>,
}

#[derive(Debug, Default)]
pub(crate) struct CurrentStatement {
    /// Statements begun so far.
    pub(crate) count: u64,
    /// The start of the running statement's text, and when it began.
    pub(crate) running: Option<(String, Instant)>,
    /// The role that the statements so far need until the transaction ends.
    pub(crate) needed: Option<Role>,
    /// The algorithm that the statement runs.
    pub(crate) job: Weak<crate::procedure_host::JobProgress>,
}

impl TransactionManager {
    /// The timeout of transactions whose clients set none.
    pub fn default_timeout(&self) -> Option<Duration> {
        self.budget.timeout
    }

    /// Lists a client's transaction. Without a timeout it gets the default; zero means none.
    pub(crate) fn activity(
        &self,
        client: &Arc<Client>,
        timeout: Option<Duration>,
        metadata: Map,
    ) -> Arc<Activity> {
        let timeout = timeout.or(self.budget.timeout).filter(|timeout| !timeout.is_zero());
        let mut activity = Activity { properties: PropertyReads::default(), ..self.unlisted(client) };
        activity.deadline = timeout.and_then(|timeout| activity.began.checked_add(timeout));
        if fits(&metadata, LISTED_BYTES_MAX) {
            activity.metadata = metadata;
        }
        let activity = self.registry.register(activity);
        // The users may have changed before the activity was listed.
        activity.reauthorize(&self.users);
        activity.check_database(self.database());
        if self.drain.is_refusing() {
            activity.abort(Abort::Stopping);
        }
        activity
    }

    /// An activity for the node's own work, or for a part of another node's.
    pub(crate) fn internal_activity(&self) -> Arc<Activity> {
        Arc::new(self.unlisted(&self.application))
    }

    /// An activity for a consumer of the change feed.
    pub(crate) fn feed_activity(&self) -> Arc<Activity> {
        Arc::new(Activity { pool: self.feed_pool.clone(), ..self.unlisted(&self.application) })
    }

    fn unlisted(&self, client: &Arc<Client>) -> Activity {
        Activity {
            registration: None,
            client: Arc::clone(client),
            database: Mutex::new(Arc::clone(self.database())),
            tenant: self.database().id.0.into(),
            metadata: Map::new(),
            began: Instant::now(),
            pool: self.pool.child(),
            statement_bytes_max: self.budget.statement_bytes,
            deadline: None,
            abort: OnceLock::new(),
            aborted: Notify::new(),
            conflicts: AtomicU32::new(0),
            contention: Contention::default(),
            pins: Mutex::default(),
            is_erasing: AtomicBool::new(false),
            has_effect: AtomicBool::new(false),
            has_side_batches: AtomicBool::new(false),
            present: OnceLock::new(),
            committed: AtomicU64::new(0),
            properties: PropertyReads::all(),
            is_committing: AtomicBool::new(false),
            is_changing_schema: AtomicBool::new(false),
            statement: Mutex::default(),
        }
    }
}

impl Activity {
    pub(crate) fn database(&self) -> Arc<DatabaseState> {
        Arc::clone(&self.database.locked())
    }

    pub(crate) fn move_to(&self, database: &Arc<DatabaseState>) {
        *self.database.locked() = Arc::clone(database);
        self.tenant.store(database.id.0, Relaxed);
        self.check_database(database);
    }

    /// It may have been dropped before the activity was listed in it.
    fn check_database(&self, database: &DatabaseState) {
        database.touch();
        if !database.is_open() {
            self.abort(Abort::Dropped);
        }
    }

    pub(crate) fn statement(&self) -> MutexGuard<'_, CurrentStatement> {
        self.statement.locked()
    }

    /// The pins that hold a projection, each with the version of that.
    pub(crate) fn projections(&self) -> Vec<(Arc<ProjectionPin>, u64)> {
        self.pins()
            .iter()
            .filter_map(Weak::upgrade)
            .filter_map(|pin| pin.snapshot().map(|snapshot| (pin, snapshot.version)))
            .collect()
    }

    /// Takes a version of the projection from a writer. Returns false if only an abort can free it.
    pub(crate) fn revoke_projection(&self, version: u64) -> bool {
        self.projections().iter().all(|(pin, own)| *own != version || pin.revoke())
    }

    fn pins(&self) -> MutexGuard<'_, Vec<Weak<ProjectionPin>>> {
        self.pins.locked()
    }

    pub(crate) fn begin_statement(&self, text: &str) {
        let mut statement = self.statement();
        statement.count += 1;
        statement.running =
            Some((text[..text.floor_char_boundary(LISTED_BYTES_MAX)].to_owned(), Instant::now()));
    }

    pub(crate) fn end_statement(&self) {
        self.statement().running = None;
    }

    /// Aborts the transaction. Returns the reason that came first.
    pub(crate) fn abort(&self, reason: Abort) -> Abort {
        let reason = *self.abort.get_or_init(|| reason);
        self.aborted.notify_waiters();
        reason
    }

    /// Aborts the transaction unless its commit has begun, and prevents retries in any case. Returns whether it will not commit.
    pub(crate) fn terminate(&self, reason: Abort) -> bool {
        let _excludes_commit = self.statement();
        self.abort(reason);
        !self.is_committing()
    }

    /// Aborts the transaction if its client's login has expired, or has lost a role that the transaction has used.
    pub(crate) fn reauthorize(&self, users: &Users) {
        let needed = self.statement().needed;
        if !users.allows_in(self.database().id, &self.client.login, needed) {
            self.abort(Abort::Unauthorized);
        }
    }

    /// Passes the point from which the transaction cannot be aborted.
    pub(crate) fn begin_commit(&self) -> Result<(), Failure> {
        let _excludes_termination = self.statement();
        self.status()?;
        self.is_committing.store(true, Relaxed);
        Ok(())
    }

    /// The commit met a conflict, so the transaction may run again.
    pub(crate) fn reopen(&self) {
        self.is_committing.store(false, Relaxed);
    }

    pub(crate) fn is_committing(&self) -> bool {
        self.is_committing.load(Relaxed)
    }

    /// Fails if the transaction is aborted or its time is up.
    pub(crate) fn status(&self) -> Result<(), Failure> {
        if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            self.abort(Abort::Timeout);
        }
        self.abort.get().map_or(Ok(()), |reason| Err(self.failure(*reason)))
    }

    /// Waits until the transaction is aborted or its time is up.
    pub(crate) async fn aborted(&self) -> Failure {
        loop {
            let notified = self.aborted.notified();
            if let Err(failure) = self.status() {
                return failure;
            }
            tokio::select! {
                biased;
                () = notified => {}
                () = sleep_until(self.deadline) => return self.failure(self.abort(Abort::Timeout)),
            }
        }
    }

    /// Runs work that can be dropped at any point, until the transaction is aborted. Taken by value the future would be copied.
    pub(crate) async fn within<T, E: From<Failure>>(
        &self,
        mut work: Pin<&mut impl Future<Output = Result<T, E>>>,
    ) -> Result<T, E> {
        let (mut aborted, _work) = (pin!(self.aborted()), self.contention.work());
        poll_fn(|context| {
            self.check()?;
            match (work.as_mut().poll(context), self.abort.get()) {
                // The reason may have lost its status code on the way up.
                (Poll::Ready(Err(_)), Some(reason)) => Poll::Ready(Err(self.failure(*reason).into())),
                (Poll::Ready(result), _) => Poll::Ready(result),
                (Poll::Pending, _) => aborted.as_mut().poll(context).map(|failure| Err(failure.into())),
            }
        })
        .await
    }

    /// Rewords the error of a statement that may have committed batches, if it was aborted.
    pub(crate) fn after_batches(&self, error: Error) -> Error {
        self.abort.get().map_or(error, |reason| reason.batch_failure().into())
    }

    /// Keeps drivers from repeating the batches that a procedure has committed.
    pub(crate) fn after_side_batches(&self, error: Error) -> Error {
        if !self.has_side_batches.load(Relaxed) || !error.code.starts_with("Neo.TransientError") {
            return error;
        }
        let message =
            format!("The batches that were committed stay, and the rest has failed: {}", error.message);
        Failure { code: Error::DATABASE, message }.into()
    }

    /// Precedes an effect that no rollback undoes.
    pub(crate) fn begin_effect(&self) -> Result<(), Failure> {
        self.checkpoint(Step::Irreversible).map(|()| self.has_effect.store(true, Relaxed))
    }

    pub(crate) fn may_repeat(&self) -> bool {
        !self.has_effect.load(Relaxed)
    }

    pub(crate) fn set_changing_schema(&self, is_changing: bool) {
        self.is_changing_schema.store(is_changing, Relaxed);
    }

    pub(crate) fn failure(&self, reason: Abort) -> Failure {
        if self.has_side_batches.load(Relaxed) {
            return reason.batch_failure();
        }
        let (code, cause, advice) = reason.parts();
        if self.is_changing_schema.load(Relaxed) {
            let message = format!(
                "The statement {cause}. Its change of the schema or the users may still be made: see SHOW CONSTRAINTS, USERS or DATABASES."
            );
            return Failure { code: UNKNOWN_OUTCOME, message };
        }
        // Clients other than Bolt drivers know only one retryable code.
        let is_unavailable = matches!(reason, Abort::Interrupt(_) | Abort::SnapshotTooOld)
            && self.client.protocol != Protocol::Bolt;
        let code = if is_unavailable { UNAVAILABLE } else { code };
        Failure { code, message: format!("The transaction {cause}, and is rolled back: {advice}.") }
    }

    pub(crate) fn checkpoint(&self, step: Step) -> Result<(), Failure> {
        if self.is_committing() {
            return Ok(());
        }
        match checkpoint(step, self.tenant.load(Relaxed), &|| self.status().is_err()) {
            Ok(()) => self.status(),
            // Only the statement runs again; the transaction lives on.
            Err(Interrupt::Overrun) => Err(self.failure(Abort::Interrupt(Interrupt::Overrun))),
            Err(interrupt) => Err(self.failure(self.abort(Abort::Interrupt(interrupt)))),
        }
    }
}

impl Monitor for Activity {
    fn check(&self) -> Result<(), Failure> {
        self.checkpoint(Step::Short)
    }

    fn check_before_long_step(&self) -> Result<(), Failure> {
        self.checkpoint(Step::Long)
    }

    fn reads_properties(&self, names: &[Arc<str>]) {
        self.properties.add(names);
    }

    fn reads_all_properties(&self) {
        self.properties.add_all();
    }
}

impl Supervisor for Activity {
    fn reads_dropped(&self) -> bool {
        self.is_erasing.load(Relaxed)
    }

    fn pool(&self) -> &Pool {
        &self.pool
    }

    fn statement_bytes_max(&self) -> usize {
        self.statement_bytes_max
    }

    fn properties(&self) -> &PropertyReads {
        &self.properties
    }

    fn on_pin(&self, pin: &Arc<ProjectionPin>) {
        let mut pins = self.pins();
        pins.retain(|pin| pin.strong_count() > 0);
        pins.push(Arc::downgrade(pin));
    }
}
