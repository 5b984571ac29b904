//! Handlers of Bolt requests.

use std::{sync::Arc, time::Duration};

use kotoba_bolt::{
    Access, Credentials, Fetch, Notification, NotificationFilter, Request, RoutingTable, Run,
    TransactionOptions,
};
use kotoba_coordinator::{
    TransactionManager,
    statement::{options::BeginOptions, results::Batch, session::Session},
    supervision::activity::{Client, Protocol},
};
use kotoba_isolation::errors::failure;
use kotoba_node::{handle::calls::Call, users::Login};
use kotoba_placement::database::{DEFAULT_NAME, SYSTEM_NAME};
use kotoba_query::{Error, Failure, Map, Summary, Value};
use kotoba_rpc::{
    net::{credentials, database::DatabaseRef},
    types::{QueryOptions, ReadLevel},
};
use tokio::time::Instant;

use super::{
    consistency,
    listen::ConnectionContext,
    routes::{self, Routing},
};
use crate::service::{
    Serving,
    audit::{Entry, OK},
    recorder::StatementRecorder,
    timing::Stopwatch,
};

const UNAUTHORIZED: &str = "Neo.ClientError.Security.Unauthorized";
/// How long a routing table request waits to learn its database's leader.
const ORACLE_WAIT: Duration = Duration::from_millis(250);
/// Rows that are read at a time.
const BATCH_ROWS: usize = 1000;

/// The result of a request.
pub(super) enum Done {
    Nothing,
    LoggedOn(Login),
    Route(RoutingTable),
    /// The statement has started. With `is_under_way`, its rows are still being computed.
    Open {
        columns: Vec<Arc<str>>,
        took: Duration,
        is_under_way: bool,
    },
    Rows(Batch, Rest),
    Committed {
        bookmark: Option<String>,
    },
}

/// What follows a batch of rows.
pub(super) enum Rest {
    /// More rows were requested: this is the remainder of the request.
    Requested(Request),
    /// More rows are available on request.
    Pending,
    None {
        summary: Box<Summary>,
        took: Duration,
        database: Arc<str>,
        bookmark: Option<String>,
        notifications: Vec<Notification>,
    },
}

/// One client's session state, from one reset to the next.
pub(super) struct Requests {
    context: Arc<ConnectionContext>,
    pub(super) session: Session,
    /// The latest transaction was begun in `system`, which is the default database for reading and administration.
    is_in_system: bool,
    cluster_id: String,
    /// Of the latest transaction.
    notification_filter: NotificationFilter,
    /// When the latest result became available.
    opened: Instant,
    recorder: StatementRecorder,
}

impl Requests {
    pub(super) fn new(context: Arc<ConnectionContext>, serving: &Serving, login: Login) -> Self {
        let client = Client {
            connection_id: context.connection_id(),
            defers_uniqueness: context.defers_uniqueness,
            ..Client::new(Protocol::Bolt, login, context.address)
        };
        let session = Session::new(Arc::clone(&serving.transactions), client);
        Self {
            context,
            recorder: StatementRecorder::new(serving, Call::BoltRun, &session),
            session,
            is_in_system: false,
            cluster_id: serving.transactions.cluster_id(),
            notification_filter: NotificationFilter::default(),
            opened: Instant::now(),
        }
    }

    pub(super) async fn handle(
        &mut self,
        login: &Login,
        routing: Routing,
        url: &Map,
        request: Request,
    ) -> Result<Done, Error> {
        match &request {
            Request::Run(run) => self.recorder.begin(&run.statement, &run.parameters),
            Request::Pull(_) | Request::Discard(_) => self.recorder.resume(),
            Request::Begin(_) => self.recorder.begin_boundary("begin"),
            Request::Commit => self.recorder.begin_boundary("commit"),
            Request::Rollback => self.recorder.begin_boundary("rollback"),
            _ => self.recorder.end(&Ok(())),
        }
        let done = self.dispatch(login, routing, url, request).await;
        match done {
            Ok(Done::Open { .. } | Done::Rows(_, Rest::Requested(_) | Rest::Pending)) => {
                self.recorder.pause();
            }
            _ => self.recorder.end(&done),
        }
        done
    }

    async fn dispatch(
        &mut self,
        login: &Login,
        routing: Routing,
        url: &Map,
        request: Request,
    ) -> Result<Done, Error> {
        let context = Arc::clone(&self.context);
        let serving = context.services.serving().map_err(failure)?;
        let done = match request {
            Request::LogOn(credentials) => {
                let login = Box::pin(log_on(&context, serving, credentials)).await?;
                if let Some(audit) = &serving.logs.audit {
                    audit.push(&Entry {
                        user: login.name(),
                        ..Entry::of("logon", &self.session.client, "", OK)
                    });
                }
                Done::LoggedOn(login)
            }
            // Drivers authenticate again after this code.
            _ if !serving.users.allows(login, None) => {
                let message = "The users have changed since this connection logged on: log on again.";
                return Err(refusal("Neo.ClientError.Security.AuthorizationExpired", message));
            }
            Request::Route(route) => {
                refuse_impersonation(route.impersonated_user.as_deref())?;
                let manager = open(serving, route.database.as_deref(), login).await?;
                if !manager.database().id.is_default() {
                    Box::pin(manager.find_oracle(ORACLE_WAIT)).await;
                }
                Done::Route(routes::table(&context.services, serving, routing, &route, &manager.router)?)
            }
            Request::Begin(options) => {
                let begin_options = self.begin_options(serving, login, routing, url, &options).await?;
                self.session.begin(begin_options, options.metadata).await?;
                Done::Nothing
            }
            Request::Run(run) => self.run(serving, login, routing, url, run).await?,
            Request::Pull(fetch) => {
                let (rows, rest) = self.fetch(fetch, Request::Pull).await?;
                Done::Rows(rows, rest)
            }
            Request::Discard(Fetch { result, rows_max: None }) => {
                let summary = self.session.close(result.0).await?;
                Done::Rows(Batch::default(), self.end(summary))
            }
            Request::Discard(fetch) => {
                Done::Rows(Batch::default(), self.fetch(fetch, Request::Discard).await?.1)
            }
            Request::Commit => {
                let stopwatch = Stopwatch::start(&serving.router.handle.shared, Call::BoltCommit);
                stopwatch.stop_with(self.session.commit().await)?;
                Done::Committed { bookmark: self.bookmark() }
            }
            Request::Rollback | Request::Reset => {
                self.session.roll_back();
                Done::Nothing
            }
        };
        Ok(done)
    }

    async fn run(
        &mut self,
        serving: &Serving,
        login: &Login,
        routing: Routing,
        url: &Map,
        run: Run,
    ) -> Result<Done, Error> {
        let Run { result, statement, parameters, auto_commit } = run;
        let began = Instant::now();
        let columns = match auto_commit {
            None => self.session.run(result.0, &statement, parameters).await,
            Some(options) => {
                let begin_options = self.begin_options(serving, login, routing, url, &options).await?;
                self.session
                    .run_autocommit(begin_options, options.metadata, result.0, &statement, parameters)
                    .await
            }
        };
        self.recorder.follow(&self.session);
        let columns = columns?;
        self.opened = Instant::now();
        Ok(Done::Open {
            columns,
            took: self.opened - began,
            is_under_way: self.session.is_under_way(result.0),
        })
    }

    async fn fetch(
        &mut self,
        Fetch { result, rows_max }: Fetch,
        continuation: fn(Fetch) -> Request,
    ) -> Result<(Batch, Rest), Error> {
        let wanted =
            rows_max.map_or(BATCH_ROWS, |most| usize::try_from(most).unwrap_or(BATCH_ROWS).min(BATCH_ROWS));
        let (batch, summary) = self.session.next(result.0, wanted).await?;
        let rest = match (summary, rows_max.map(|most| most.saturating_sub(batch.rows.len() as u64))) {
            (Some(summary), _) => self.end(summary),
            (None, Some(0)) => Rest::Pending,
            (None, rows_max) => Rest::Requested(continuation(Fetch { result, rows_max })),
        };
        Ok((batch, rest))
    }

    fn end(&mut self, summary: Summary) -> Rest {
        let (took, bookmark) = (self.opened.elapsed(), self.bookmark());
        let mut notifications =
            Vec::from_iter(self.session.freshness.as_ref().and_then(consistency::notification));
        notifications.append(&mut self.session.notifications);
        notifications.retain(|notification| self.notification_filter.admits(notification));
        let database = &self.session.database;
        let database = if self.is_in_system && database.id.is_default() {
            SYSTEM_NAME.into()
        } else {
            Arc::clone(&database.name)
        };
        Rest::None { summary: Box::new(summary), took, database, bookmark, notifications }
    }

    /// Checks the options of a new transaction, and whether it is better run at another node.
    async fn begin_options(
        &mut self,
        serving: &Serving,
        login: &Login,
        routing: Routing,
        url: &Map,
        options: &TransactionOptions,
    ) -> Result<BeginOptions, Error> {
        self.recorder
            .select(options.database.as_deref().filter(|name| !name.is_empty()).unwrap_or(DEFAULT_NAME));
        refuse_impersonation(options.impersonated_user.as_deref())?;
        let manager = open(serving, options.database.as_deref(), login).await?;
        self.session.select(&manager);
        self.is_in_system =
            options.database.as_ref().is_some_and(|name| name.eq_ignore_ascii_case(SYSTEM_NAME));
        self.notification_filter.clone_from(&options.notifications);
        let chosen = consistency::choose(QueryOptions::default(), url, "")?;
        let mut chosen = consistency::choose(chosen, &options.metadata, "kotoba.")?;
        let is_ancestor = |cluster: &str| serving.transactions.settings().is_restored_from(cluster);
        consistency::add_bookmarks(
            &mut chosen,
            &options.bookmarks,
            (&self.cluster_id, manager.database().id),
            &is_ancestor,
        )?;
        if options.access == Access::Write {
            chosen.level = ReadLevel::Strong;
        }
        routes::admit(&self.context.services, serving, routing, chosen.level).map_err(failure)?;
        let as_of = ["kotoba.as_of", "asOf"].iter().find_map(|key| options.metadata.get(*key));
        let as_of = as_of.filter(|point| **point != Value::Null).map(|point| manager.point_in_time(point));
        Ok(BeginOptions {
            as_of: as_of.transpose().map_err(failure)?,
            timeout: options.timeout,
            only_reads: options.access == Access::Read || self.is_in_system,
            is_in_system: self.is_in_system,
            is_administrative: options.access == Access::Write,
            ..chosen.into()
        })
    }

    /// The bookmark of the last transaction, once that has ended.
    fn bookmark(&self) -> Option<String> {
        let freshness = self.session.freshness.filter(|_| !self.session.is_in_transaction())?;
        Some(consistency::bookmark_text((&self.cluster_id, self.session.database.id), freshness.bookmark))
    }
}

async fn log_on(
    context: &ConnectionContext,
    serving: &Serving,
    credentials: Credentials,
) -> Result<Login, Error> {
    let credentials = match credentials {
        Credentials::None => None,
        Credentials::Basic { user, password } => Some(credentials::Credentials::new(&*user, &*password)),
        Credentials::Other { scheme, .. } => {
            let message = format!("The authentication scheme '{scheme:.100}' is not known here: use basic.");
            return Err(refusal(UNAUTHORIZED, message));
        }
    };
    let login = serving.authenticate(credentials, context.address).await.map_err(failure)?;
    if login.is_anonymous() && !context.is_trusted {
        let message = "The cluster has no users, so Bolt is served on loopback only, and beside mutual TLS only with \
                       --bolt-address: add a user with `kotoba-cluster user add NAME`.";
        return Err(refusal(UNAUTHORIZED, message));
    }
    context.acquire_slot().map_err(failure)?;
    Ok(login)
}

/// The database that a driver names.
async fn open(
    serving: &Serving,
    named: Option<&str>,
    login: &Login,
) -> Result<Arc<TransactionManager>, Failure> {
    match named {
        None | Some("" | DEFAULT_NAME) => Ok(serving.transactions.current()),
        Some(name) => serving.databases.open(&DatabaseRef::name(name), login).await.map_err(failure),
    }
}

fn refuse_impersonation(user: Option<&str>) -> Result<(), Error> {
    let Some(user) = user.filter(|user| !user.is_empty()) else { return Ok(()) };
    let message = format!("Nobody can act as another user here: log on as '{user:.100}'.");
    Err(refusal("Neo.ClientError.Security.Forbidden", message))
}

fn refusal(code: &'static str, message: impl Into<String>) -> Error {
    Failure { code, message: message.into() }.into()
}
