//! The `Transact` stream, which runs a client's statements in sequence.

mod route;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use kotoba_base::limits::ANSWER_BYTES_MAX;
use kotoba_coordinator::{
    TransactionManager,
    statement::{options::BeginOptions, results::Batch, session::Session},
    supervision::{
        activity::{Client, Protocol},
        drain::stopping,
    },
};
use kotoba_db_cluster_proto::v1::{self, transact_request::What as Asked, transact_response::What as Answer};
use kotoba_isolation::{errors::failure, memory::LARGE_ENCODED_BYTES};
use kotoba_node::handle::{Shared, calls::Call};
use kotoba_placement::database::LayoutId;
use kotoba_query::{Description, Error, Failure, Map, Share, Summary, Value};
use kotoba_rpc::{
    error::ClusterError,
    net,
    types::{QueryOptions, ReadLevel},
    wire::{
        errors, notifications, read_level,
        statements::{list, values},
    },
};
use kotoba_runtime::scheduler::RunnerHandle;
use prost::Message as _;
use tokio::sync::mpsc;
use tonic::{Request, Status, Streaming};

pub(super) use self::route::TransactionRoutes;
use super::{
    ResponseStream, Services, access::Permit, fairness::with_yielding, recorder::StatementRecorder,
    timing::Stopwatch,
};

/// The responses that one stream may buffer. While the buffer is full, no more rows are read.
const RESPONSE_QUEUE_CAPACITY: usize = 4;
/// The maximum number of rows in one response.
const ROWS_MAX: usize = 1000;

/// An encoded `TransactResponse`.
struct Encoded {
    bytes: Vec<u8>,
    _memory: Option<Arc<Share>>,
}

/// A decoded `TransactRequest`.
enum Command {
    Begin,
    Run(String, Map),
    Commit,
    RollBack,
}

impl Services {
    fn do_transact(
        &self,
        request: Request<Streaming<Bytes>>,
    ) -> Result<ResponseStream<Encoded>, ClusterError> {
        let (serving, permit) = (self.serving()?, Permit::of(&request));
        serving.transactions.drain.admit()?;
        let options = read_level::read_options(request.metadata())?;
        let wants_notifications = notifications::are_wanted(request.metadata());
        let client =
            Client::new(Protocol::Grpc, permit.login.clone(), net::client_address(request.extensions()));
        // A client that keeps its stream open does not keep the node from stopping.
        let commands = serving.router.handle.commands.clone();
        let requests = Box::pin(request.into_inner().take_until(async move { commands.closed().await }));
        let (responses, mut waiting) = mpsc::channel(RESPONSE_QUEUE_CAPACITY);
        let session = Session::new(Arc::clone(&serving.transactions), client);
        let handler = Box::new(TransactStream {
            shared: Arc::clone(&serving.router.handle.shared),
            recorder: StatementRecorder::new(serving, Call::TransactRun, &session),
            transactions: Arc::clone(&serving.transactions),
            session,
            options,
            wants_notifications,
            responses,
        });
        let job = serving
            .transactions
            .scheduler
            .spawn_client(|runner| with_yielding(handler.run(runner, requests)));
        let responses = stream::poll_fn(move |context| {
            // If the client disconnects, the job is dropped, which cancels its statement.
            let _job = &job;
            waiting.poll_recv(context)
        });
        // Dropping the database ends only the transaction, not the stream: this statement may be the one that drops it.
        Ok(self.of_layout(LayoutId::GENESIS)?.while_permitted(permit, Box::pin(responses)))
    }
}

/// The handler of one client's stream.
struct TransactStream {
    shared: Arc<Shared>,
    recorder: StatementRecorder,
    transactions: Arc<TransactionManager>,
    session: Session,
    /// Its bookmark includes the statements so far.
    options: QueryOptions,
    wants_notifications: bool,
    responses: mpsc::Sender<Result<Encoded, Status>>,
}

impl TransactStream {
    async fn run(
        mut self: Box<Self>,
        runner: RunnerHandle,
        mut requests: impl Stream<Item = Result<Bytes, Status>> + Unpin + Send,
    ) {
        let status = loop {
            let request = tokio::select! {
                biased;
                request = requests.next() => request,
                never = self.session.watch() => match never {},
            };
            let Some(request) = request else {
                if self.transactions.has_stopped() {
                    // Fail any request in transit, whose outcome would otherwise be unknown to the client.
                    let Failure { code, message } = failure(stopping());
                    let refusal =
                        encode(Answer::Error(v1::StatementError { code: code.to_owned(), message }));
                    self.session.roll_back();
                    let _ = self.responses.send(Ok(Encoded { bytes: refusal, _memory: None })).await;
                }
                return;
            };
            let served;
            (served, self) =
                runner.clone().run(Box::pin(async move { (self.serve(request).await, self) })).await;
            if let Err(status) = served {
                break status;
            }
        };
        self.session.roll_back();
        let _ = self.responses.send(Err(errors::of_transport(&status).unwrap_or(status))).await;
    }

    /// Answers a request. An error ends the stream.
    async fn serve(&mut self, request: Result<Bytes, Status>) -> Result<(), Status> {
        let (request, mut memory) = (request?, self.transactions.request_memory());
        let is_large = request.len() > LARGE_ENCODED_BYTES;
        let decoding =
            self.transactions.step(is_large, move || match memory.add(route::decoded_bytes(&request)) {
                Ok(()) => {
                    v1::TransactRequest::decode(request).map(|request| command(request).map_err(failure))
                }
                Err(failure) => Ok(Err(failure)),
            });
        let decoded = decoding.await.map_err(|error| errors::status(&error))?;
        let result = match decoded.map_err(|error| Status::internal(error.to_string()))? {
            Ok(command) => self.execute(command).await,
            Err(failure) => Err(failure.into()),
        };
        self.recorder.follow(&self.session);
        self.recorder.end(&result);
        let last = match result {
            Ok(summary) => Answer::Summary(self.with_freshness(summary)),
            Err(error) => {
                // The statement may have been partly executed.
                self.session.roll_back();
                Answer::Error(v1::StatementError { code: error.code.to_owned(), message: error.message })
            }
        };
        self.send(encode(last), None).await;
        Ok(())
    }

    fn with_freshness(&mut self, mut summary: v1::Summary) -> v1::Summary {
        summary.number = self.transactions.router.known().0;
        if let Some(freshness) = self.session.freshness.filter(|_| self.options.level != ReadLevel::Strong) {
            self.options.after = self.options.after.max(freshness.bookmark);
            if freshness.level != ReadLevel::Strong {
                read_level::write_freshness(&freshness, &mut summary);
            }
        }
        summary
    }

    async fn execute(&mut self, command: Command) -> Result<v1::Summary, Error> {
        match command {
            Command::Begin => {
                self.recorder.begin_boundary("begin");
                let only_reads = self.options.level != ReadLevel::Strong;
                self.session.begin(BeginOptions { only_reads, ..self.options.into() }, Map::new()).await?;
            }
            Command::Commit => {
                self.recorder.begin_boundary("commit");
                Stopwatch::start(&self.shared, Call::TransactCommit)
                    .stop_with(self.session.commit().await)?;
            }
            Command::RollBack => {
                self.recorder.begin_boundary("rollback");
                self.session.roll_back();
            }
            Command::Run(text, parameters) => return self.statement(&text, parameters).await,
        }
        Ok(v1::Summary::default())
    }

    async fn statement(&mut self, text: &str, parameters: Map) -> Result<v1::Summary, Error> {
        /// Only one result is open at a time.
        const RESULT: u64 = 0;
        self.recorder.begin(text, &parameters);
        let columns = if self.session.is_in_transaction() {
            self.session.run(RESULT, text, parameters).await?
        } else {
            self.session.run_autocommit(self.options.into(), Map::new(), RESULT, text, parameters).await?
        };
        self.recorder.follow(&self.session);
        let names = columns.iter().map(ToString::to_string).collect();
        self.send(encode(Answer::Columns(v1::Columns { names })), None).await;
        loop {
            let (Batch { rows, is_large, memory, .. }, end) = self.session.next(RESULT, ROWS_MAX).await?;
            self.recorder.pause();
            for message in
                self.transactions.step(is_large, move || encode_rows(&rows)).await.map_err(failure)?
            {
                self.send(message, memory.clone()).await;
            }
            if let Some(end) = end {
                let mut summary = summary(&end);
                if self.wants_notifications {
                    notifications::write(&self.session.notifications, &mut summary);
                }
                return Ok(summary);
            }
            self.recorder.resume();
        }
    }

    async fn send(&mut self, bytes: Vec<u8>, memory: Option<Arc<Share>>) {
        tokio::select! {
            biased;
            // A send error means that the client is gone, so this handler is about to be dropped.
            Ok(()) = self.responses.send(Ok(Encoded { bytes, _memory: memory })) => {}
            never = self.session.watch() => match never {},
        }
    }
}

fn command(request: v1::TransactRequest) -> Result<Command, ClusterError> {
    Ok(match request.what.ok_or_else(|| errors::malformed("a request of a transaction is empty"))? {
        Asked::Begin(_) => Command::Begin,
        Asked::Run(statement) => Command::Run(statement.text, values(statement.parameters)?),
        Asked::Commit(_) => Command::Commit,
        Asked::RollBack(_) => Command::RollBack,
    })
}

fn encode(what: Answer) -> Vec<u8> {
    v1::TransactResponse { what: Some(what) }.encode_to_vec()
}

/// Encodes rows, as many at a time as one message holds.
fn encode_rows(rows: &[Vec<Value>]) -> Vec<Vec<u8>> {
    let (mut messages, mut message, mut bytes) = (Vec::new(), v1::Rows::default(), 0);
    for (count, row) in (1..).zip(rows) {
        let row = list(row);
        bytes += row.encoded_len();
        message.rows.push(row);
        if bytes >= ANSWER_BYTES_MAX || count == rows.len() {
            messages.push(encode(Answer::Rows(std::mem::take(&mut message))));
            bytes = 0;
        }
    }
    messages
}

pub(super) fn summary(summary: &Summary) -> v1::Summary {
    let counters = summary.counters.named().into_iter().filter(|(_, count)| *count > 0);
    let line = |step: &Description| {
        let counts = step.rows.zip(step.hits).map(|(rows, hits)| format!("  rows: {rows}, hits: {hits}"));
        let indent = "  ".repeat(step.depth);
        format!("{indent}{} {}{}\n", step.operator, step.details, counts.unwrap_or_default())
    };
    let plan = summary.plan.iter().flatten().map(line).collect();
    v1::Summary {
        number: 0,
        r#type: summary.kind.code().to_owned(),
        counters: counters
            .map(|(name, count)| (name.to_owned(), i64::try_from(count).unwrap_or(i64::MAX)))
            .collect(),
        plan,
    }
}
