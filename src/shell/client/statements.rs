//! Cypher statements, in auto-commit mode or in explicit transactions.

use futures_util::future::BoxFuture;
use kotoba_base::limits::GRPC_MESSAGE_BYTES_MAX;
use kotoba_db_cluster_proto::v1::{self, transact_request::What as Asked, transact_response::What as Answer};
use kotoba_query::{Map, Statement, Value};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{Freshness, QueryOptions, ReadLevel},
    wire::{
        notifications, read_level,
        statements::{datum, value},
    },
};
use kotoba_runtime::Backoff;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Streaming};

use super::{connection::Client, failure::CallKind, health::Health};

/// One part of a statement's streamed result.
#[derive(Clone, Debug, PartialEq)]
pub enum Part {
    /// The names of the columns: first, and once.
    Columns(Vec<String>),
    /// Rows, in as many parts as they need.
    Rows(Vec<Vec<Value>>),
    /// What the statement did: last.
    Done(v1::Summary),
}

/// The whole result of a statement.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Records {
    /// The names of the columns. A statement that only writes has none.
    pub columns: Vec<String>,
    /// The rows, each with a value for every column.
    pub rows: Vec<Vec<Value>>,
    /// What the statement did.
    pub summary: v1::Summary,
    /// Which snapshot it has read.
    pub freshness: Freshness,
}

/// A session on one node, which runs statements in sequence.
#[derive(Debug)]
pub struct Statements {
    requests: mpsc::Sender<v1::TransactRequest>,
    responses: Streaming<v1::TransactResponse>,
    client: Client,
    address: String,
    level: ReadLevel,
    /// The freshness of the last statement.
    freshness: Freshness,
    notifications: Vec<String>,
    /// Whether the last result has unread parts.
    has_unread_result: bool,
    /// Whether the connection to the node was lost.
    is_lost: bool,
    /// Whether `Client::transaction` begins and ends the transaction.
    is_managed: bool,
    /// The error that aborted that transaction. Without it, the node would auto-commit later statements.
    failure: Option<ClusterError>,
}

impl Client {
    /// Runs a statement in its own transaction, which the node retries after a conflict. Until the deadline another node is tried if that
    /// is safe: the first was unavailable, or was lost during a read.
    ///
    /// # Errors
    /// If the statement fails. After [`ErrorCode::UnknownOutcome`] it may have committed.
    pub async fn cypher(&self, statement: &str, parameters: &Map) -> Result<Records, ClusterError> {
        self.cypher_with(statement, parameters, QueryOptions::default()).await
    }

    /// Like [`Client::cypher`]. A statement that only reads gets the snapshot that the options ask for. A session read includes all
    /// that this client has written and read, beside their bookmark.
    ///
    /// # Errors
    /// Also [`ErrorCode::Unavailable`] where no node has such a snapshot.
    pub async fn cypher_with(
        &self,
        statement: &str,
        parameters: &Map,
        options: QueryOptions,
    ) -> Result<Records, ClusterError> {
        self.cypher_with_notifications(statement, parameters, options).await.map(|(records, _)| records)
    }

    #[doc(hidden)]
    pub async fn cypher_with_notifications(
        &self,
        statement: &str,
        parameters: &Map,
        options: QueryOptions,
    ) -> Result<(Records, Vec<String>), ClusterError> {
        let (began, mut backoff) = (Instant::now(), Backoff::default());
        loop {
            let mut node = self.statements_with(options).await?;
            match node.query(statement, parameters).await {
                Ok(records) => return Ok((records, node.notifications().to_vec())),
                Err(error) => node.await_retry(statement, error, began, &mut backoff).await?,
            }
        }
    }

    /// Like [`Client::cypher_with`], but returns with the first part of the result.
    #[cfg(not(madsim))]
    #[doc(hidden)]
    pub async fn start(
        &self,
        statement: &str,
        parameters: &Map,
        options: QueryOptions,
    ) -> Result<(Statements, Part), ClusterError> {
        let (began, mut backoff) = (Instant::now(), Backoff::default());
        loop {
            let mut node = self.statements_with(options).await?;
            match node.start(statement, parameters).await {
                Ok(part) => return Ok((node, part)),
                Err(error) => node.await_retry(statement, error, began, &mut backoff).await?,
            }
        }
    }

    /// Runs `body` in a transaction and commits it. Until the client's deadline the transaction is retried if that is safe: after a
    /// conflict, a partition without a leader, or the loss of the node before the commit. Any other error aborts it, even one that `body`
    /// ignores. `body` must not begin, commit or roll back.
    ///
    /// ```
    /// # use {kotoba_db_cluster_client::Client, kotoba_query::Map as Parameters, kotoba_rpc::error::ClusterError};
    /// # async fn example(client: &Client) -> Result<(), ClusterError> {
    /// let moved = client
    ///     .transaction(|transaction| {
    ///         Box::pin(async move {
    ///             let taken = "MATCH (a:Account {name: 'ann'}) WHERE a.money >= 5 SET a.money = a.money - 5 RETURN a";
    ///             if transaction.query(taken, &Parameters::new()).await?.rows.is_empty() {
    ///                 return Ok(false);
    ///             }
    ///             let given = "MATCH (b:Account {name: 'bob'}) SET b.money = b.money + 5";
    ///             transaction.query(given, &Parameters::new()).await?;
    ///             Ok(true)
    ///         })
    ///     })
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of `body`, and if the cluster cannot begin or commit. After [`ErrorCode::UnknownOutcome`] it may have committed.
    pub async fn transaction<T>(
        &self,
        mut body: impl for<'t> FnMut(&'t mut Statements) -> BoxFuture<'t, Result<T, ClusterError>> + Send,
    ) -> Result<T, ClusterError> {
        let (began, mut backoff) = (Instant::now(), Backoff::default());
        loop {
            let error = match self.attempt_transaction(&mut body).await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let pause = backoff.next_pause();
            let is_retryable = matches!(error, ClusterError::NoLeader)
                || matches!(error.code(), ErrorCode::Conflict | ErrorCode::Unavailable | ErrorCode::Network);
            if !is_retryable || began.elapsed() + pause >= self.shared.options.deadline {
                return Err(error);
            }
            sleep(pause).await;
        }
    }

    async fn attempt_transaction<T>(
        &self,
        body: &mut (impl for<'t> FnMut(&'t mut Statements) -> BoxFuture<'t, Result<T, ClusterError>> + Send),
    ) -> Result<T, ClusterError> {
        let mut statements = self.statements().await?;
        let running = async {
            statements.begin().await?;
            statements.is_managed = true;
            let value = body(&mut statements).await?;
            statements.drain_result().await.map(|()| value)
        };
        match running.await {
            Ok(value) => {
                statements.is_managed = false;
                statements.commit().await.map(|()| value)
            }
            Err(_) if statements.is_lost => Err(ClusterError::new(
                ErrorCode::Unavailable,
                "the node of a transaction was lost before its commit",
            )),
            Err(error) => Err(error),
        }
    }

    /// Opens a session on a node that responds.
    ///
    /// # Errors
    /// If no node does.
    pub async fn statements(&self) -> Result<Statements, ClusterError> {
        self.statements_with(QueryOptions::default()).await
    }

    /// Like [`Client::statements`], with the options of [`Client::cypher_with`]. Below [`ReadLevel::Strong`], a transaction that
    /// [begins](Statements::begin) only reads.
    ///
    /// # Errors
    /// If no node answers.
    pub async fn statements_with(&self, mut options: QueryOptions) -> Result<Statements, ClusterError> {
        options.after = options.after.max(read_level::bookmark(self.after()));
        let (mut last, mut fallback) = (None, None);
        // A partitioned node still serves weak reads.
        let has_alternative = options.level == ReadLevel::Strong && self.routes().has_fit_alternative();
        for address in self.addresses_to_try() {
            match self.statements_at(&address, options).await {
                // The node has just said that it is sick, and a better one is known.
                Ok((statements, Health::Unfit)) if fallback.is_none() && has_alternative => {
                    fallback = Some(statements);
                    continue;
                }
                Ok((statements, _)) => return Ok(statements),
                Err(error) if error.code() == ErrorCode::Unauthenticated => return Err(error),
                Err(error) => last = Some(error),
            }
            self.avoid(&address);
        }
        fallback.ok_or_else(|| last.unwrap_or(ClusterError::NoLeader))
    }

    async fn statements_at(
        &self,
        address: &str,
        options: QueryOptions,
    ) -> Result<(Statements, Health), ClusterError> {
        self.confirm_handshake(address).await?;
        let (requests, stream) = mpsc::channel(1);
        let mut service = self.shared.channels.transactions(address)?;
        let mut request = Request::new(ReceiverStream::new(stream));
        read_level::write_options(&options, request.metadata_mut());
        notifications::request(request.metadata_mut());
        let call = service.transact(request);
        match timeout(self.shared.options.attempt_timeout, call).await {
            Err(_) => Err(CallKind::Read.timeout_error(address)),
            Ok(Err(status)) => Err(CallKind::Read.failure(&status, address)),
            Ok(Ok(responses)) => {
                let health = Health::of(&responses);
                self.routes().update_health(address, health);
                let statements = Statements {
                    address: address.to_owned(),
                    requests,
                    responses: responses.into_inner(),
                    client: self.clone(),
                    level: options.level,
                    freshness: Freshness::default(),
                    notifications: Vec::new(),
                    has_unread_result: false,
                    is_lost: false,
                    is_managed: false,
                    failure: None,
                };
                Ok((statements, health))
            }
        }
    }
}

impl Statements {
    /// Begins a transaction: the following statements take effect atomically.
    ///
    /// # Errors
    /// If the cluster cannot begin one now.
    pub async fn begin(&mut self) -> Result<(), ClusterError> {
        self.change(Asked::Begin(v1::BeginTransaction {})).await
    }

    /// Commits the transaction.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] after a conflict with another transaction. The whole transaction can be retried.
    pub async fn commit(&mut self) -> Result<(), ClusterError> {
        self.change(Asked::Commit(v1::CommitTransaction {})).await
    }

    /// Rolls the transaction back.
    ///
    /// # Errors
    /// If the node is lost, which also aborts the transaction.
    pub async fn roll_back(&mut self) -> Result<(), ClusterError> {
        // A failed transaction is rolled back all the same.
        let _ = self.drain_result().await;
        self.change(Asked::RollBack(v1::RollBackTransaction {})).await
    }

    async fn change(&mut self, what: Asked) -> Result<(), ClusterError> {
        if self.is_managed {
            let what = "Client::transaction begins and commits by itself: return an error to roll back";
            return Err(ClusterError::new(ErrorCode::Usage, what));
        }
        self.send(what).await?;
        self.next().await.map(drop)
    }

    /// Runs a statement and reads all of its result.
    ///
    /// # Errors
    /// As for [`Statements::next`].
    pub async fn query(&mut self, statement: &str, parameters: &Map) -> Result<Records, ClusterError> {
        self.run(statement, parameters).await?;
        let mut records = Records::default();
        loop {
            match self.next().await? {
                Part::Columns(columns) => records.columns = columns,
                Part::Rows(rows) => records.rows.extend(rows),
                Part::Done(summary) => return Ok(Records { summary, freshness: self.freshness, ..records }),
            }
        }
    }

    /// Runs a statement. [`Statements::next`] returns its result, and the next call discards any unread part.
    ///
    /// # Errors
    /// If the node is lost, or the unread result of the previous statement is an error.
    pub async fn run(&mut self, statement: &str, parameters: &Map) -> Result<(), ClusterError> {
        let parameters = parameters.iter().map(|(name, value)| (name.to_string(), datum(value))).collect();
        self.send(Asked::Run(v1::Statement { text: statement.to_owned(), parameters })).await
    }

    /// The next part of the result. Nothing follows [`Part::Done`].
    ///
    /// # Errors
    /// If the statement fails or the node is lost. An enclosing transaction has then changed nothing.
    pub async fn next(&mut self) -> Result<Part, ClusterError> {
        let answer =
            self.responses.message().await.map_err(|status| self.connection_lost(status.message()))?;
        let answer = answer.and_then(|answer| answer.what);
        self.has_unread_result = matches!(answer, Some(Answer::Columns(_) | Answer::Rows(_)));
        match answer {
            None => Err(self.connection_lost("it ended the connection")),
            Some(Answer::Columns(columns)) => Ok(Part::Columns(columns.names)),
            Some(Answer::Rows(rows)) => {
                let row = |row: v1::DatumList| row.items.into_iter().map(value).collect::<Result<_, _>>();
                Ok(Part::Rows(rows.rows.into_iter().map(row).collect::<Result<_, _>>()?))
            }
            Some(Answer::Summary(mut summary)) => {
                self.freshness = read_level::take_freshness(&mut summary, self.level);
                self.notifications = notifications::take(&mut summary);
                self.client.observe_timestamp(summary.number);
                Ok(Part::Done(summary))
            }
            Some(Answer::Error(error)) => {
                let error = kotoba_rpc::error::of_statement(&error.code, &error.message);
                if error.code() == ErrorCode::Unavailable {
                    self.client.avoid(&self.address);
                }
                self.failure = self.is_managed.then(|| error.clone());
                Err(error)
            }
        }
    }

    /// Which snapshot the last statement has read, once it is [done](Part::Done).
    #[must_use]
    pub const fn freshness(&self) -> Freshness {
        self.freshness
    }

    /// The last statement's warnings and notes, such as for a misspelt label, once it is [done](Part::Done). Each is a readable line.
    #[must_use]
    pub fn notifications(&self) -> &[String] {
        &self.notifications
    }

    /// Discards the unread result, which would otherwise be mistaken for the next one.
    async fn drain_result(&mut self) -> Result<(), ClusterError> {
        while self.has_unread_result {
            self.next().await?;
        }
        self.failure.clone().map_or(Ok(()), Err)
    }

    async fn send(&mut self, what: Asked) -> Result<(), ClusterError> {
        self.drain_result().await?;
        let request = v1::TransactRequest { what: Some(what) };
        let bytes = prost::Message::encoded_len(&request);
        if bytes > GRPC_MESSAGE_BYTES_MAX {
            let what = format!(
                "a statement and its parameters have {bytes} bytes, {GRPC_MESSAGE_BYTES_MAX} are possible"
            );
            return Err(ClusterError::new(ErrorCode::TooLarge, what));
        }
        if self.requests.send(request).await.is_err() {
            self.mark_lost();
            let what = format!("node {} ended the connection before the request was sent", self.address);
            return Err(ClusterError::new(ErrorCode::Unavailable, what));
        }
        self.has_unread_result = true;
        Ok(())
    }

    /// Runs a statement and waits for the first part of its result.
    #[cfg(not(madsim))]
    #[doc(hidden)]
    pub async fn start(&mut self, statement: &str, parameters: &Map) -> Result<Part, ClusterError> {
        self.run(statement, parameters).await?;
        self.next().await
    }

    /// Backs off before an auto-commit statement runs again. Returns its error if that is unsafe or too late.
    async fn await_retry(
        self,
        text: &str,
        error: ClusterError,
        began: Instant,
        backoff: &mut Backoff,
    ) -> Result<(), ClusterError> {
        let is_safe = match error.code() {
            ErrorCode::Unavailable => {
                Statement::parse_for_any_database(text).is_ok_and(|parsed| !parsed.commits_in_batches())
            }
            _ => {
                self.is_lost
                    && Statement::parse_for_any_database(text).is_ok_and(|parsed| {
                        parsed.is_read_only() && parsed.effect() == kotoba_query::Effect::Read
                    })
            }
        };
        let pause = backoff.next_pause();
        if !is_safe || began.elapsed() + pause >= self.client.shared.options.deadline {
            return Err(error);
        }
        sleep(pause).await;
        Ok(())
    }

    fn mark_lost(&mut self) {
        (self.has_unread_result, self.is_lost) = (false, true);
        self.client.avoid(&self.address);
    }

    fn connection_lost(&mut self, why: &str) -> ClusterError {
        self.mark_lost();
        let what = format!("the node that ran the statement is gone: {why}; a change may have been made");
        ClusterError::new(ErrorCode::UnknownOutcome, what)
    }
}
