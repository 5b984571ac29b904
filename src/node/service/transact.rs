//! Transactions: for clients, statement by statement, and what other nodes ask for theirs.

use std::sync::Arc;

use futures_util::{Stream, StreamExt as _};
use kotoba_db_cluster_proto::v1::{self, transact_request::What as Asked, transact_response::What as Answer};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{Answers, Services};
use crate::{
    error::ClusterError,
    limits::ANSWER_BYTES_MAX,
    node::txn::{Transaction, Transactions, graph::failure},
    query::{Description, Error, Summary, Value},
    wire::{
        errors,
        statements::{list, values},
    },
};

/// Answers that wait for the network, of one stream. When it does not take them no more rows are read.
const ANSWERS_WAITING_MAX: usize = 4;
/// Rows of one answer, at most.
const ROWS_MAX: usize = 1000;

impl Services {
    pub(super) fn do_transact(
        &self,
        requests: Streaming<v1::TransactRequest>,
    ) -> Result<Answers<v1::TransactResponse>, ClusterError> {
        let serving = self.serving()?;
        // A client that keeps its stream open does not keep the node from stopping.
        let commands = serving.coordinator.handle.commands.clone();
        let requests = requests.take_until(async move { commands.closed().await });
        let (answers, stream) = mpsc::channel(ANSWERS_WAITING_MAX);
        let dialogue = Dialogue { transactions: Arc::clone(&serving.transactions), open: None, answers };
        tokio::spawn(dialogue.run(Box::pin(requests)));
        Ok(Box::pin(ReceiverStream::new(stream)))
    }

    pub(super) async fn do_look(&self, request: v1::LookRequest) -> Result<v1::LookResponse, ClusterError> {
        self.serving()?.transactions.answer(request).await
    }
}

/// One client's statements, one after the other.
struct Dialogue {
    transactions: Arc<Transactions>,
    /// The transaction that its statements are parts of.
    open: Option<Transaction>,
    answers: mpsc::Sender<Result<v1::TransactResponse, Status>>,
}

/// The client is gone.
struct Gone;

impl Dialogue {
    async fn run(
        mut self,
        mut requests: impl Stream<Item = Result<v1::TransactRequest, Status>> + Unpin + Send,
    ) {
        while let Some(request) = requests.next().await {
            let answered = match request.map(|request| request.what) {
                Ok(Some(what)) => self.answer(what).await,
                Ok(None) => self.fail(&errors::malformed("a request of a transaction is empty")).await,
                Err(status) => {
                    let status = errors::of_transport(&status).unwrap_or(status);
                    let _ = self.answers.send(Err(status)).await;
                    return;
                }
            };
            if answered.is_err() {
                return;
            }
        }
    }

    async fn answer(&mut self, what: Asked) -> Result<(), Gone> {
        match what {
            Asked::Begin(_) if self.open.is_some() => {
                self.fail(&errors::malformed("a transaction is open already")).await
            }
            Asked::Begin(_) => match self.transactions.begin().await {
                Ok(transaction) => {
                    self.open = Some(transaction);
                    self.say(Answer::Summary(v1::Summary::default())).await
                }
                Err(error) => self.fail(&error).await,
            },
            Asked::Commit(_) => match self.open.take() {
                None => self.fail(&errors::malformed("no transaction is open")).await,
                Some(transaction) => match transaction.commit().await {
                    Ok(()) => self.say(Answer::Summary(v1::Summary::default())).await,
                    Err(error) => self.fail(&error).await,
                },
            },
            Asked::RollBack(_) => {
                self.open = None;
                self.say(Answer::Summary(v1::Summary::default())).await
            }
            Asked::Run(statement) => match self.statement(statement).await {
                Ok(answered) => answered,
                Err(error) => {
                    // A part of it may have been done.
                    self.open = None;
                    let error = v1::StatementError { code: error.code.to_owned(), message: error.message };
                    self.say(Answer::Error(error)).await
                }
            },
        }
    }

    async fn statement(&mut self, statement: v1::Statement) -> Result<Result<(), Gone>, Error> {
        let parameters = values(statement.parameters).map_err(failure)?;
        let Some(transaction) = &mut self.open else {
            let mut running = self.transactions.run(&statement.text, parameters).await?;
            let columns = running.columns().iter().map(ToString::to_string).collect();
            if self.say(Answer::Columns(v1::Columns { names: columns })).await.is_err() {
                return Ok(Err(Gone));
            }
            loop {
                let rows = running.next(ROWS_MAX).await?;
                let is_last = rows.len() < ROWS_MAX;
                if self.rows(&rows).await.is_err() {
                    return Ok(Err(Gone));
                }
                if is_last {
                    return Ok(self.say(summary(&running.summary())).await);
                }
            }
        };
        let table = transaction.run(&statement.text, parameters).await?;
        let columns = table.columns.iter().map(ToString::to_string).collect();
        let answered = async {
            self.say(Answer::Columns(v1::Columns { names: columns })).await?;
            self.rows(&table.rows).await?;
            self.say(summary(&table.summary)).await
        };
        Ok(answered.await)
    }

    /// Sends rows, as many at a time as one message holds.
    async fn rows(&self, rows: &[Vec<Value>]) -> Result<(), Gone> {
        let (mut message, mut bytes) = (v1::Rows::default(), 0);
        for row in rows {
            let row = list(row);
            bytes += prost::Message::encoded_len(&row);
            message.rows.push(row);
            if bytes >= ANSWER_BYTES_MAX || message.rows.len() >= ROWS_MAX {
                self.say(Answer::Rows(std::mem::take(&mut message))).await?;
                bytes = 0;
            }
        }
        if message.rows.is_empty() { Ok(()) } else { self.say(Answer::Rows(message)).await }
    }

    async fn say(&self, what: Answer) -> Result<(), Gone> {
        self.answers.send(Ok(v1::TransactResponse { what: Some(what) })).await.map_err(|_| Gone)
    }

    async fn fail(&self, error: &ClusterError) -> Result<(), Gone> {
        let error = failure(error.clone());
        let error = v1::StatementError { code: error.code.to_owned(), message: error.message };
        self.say(Answer::Error(error)).await
    }
}

fn summary(summary: &Summary) -> Answer {
    let counters = summary.counters.named().into_iter().filter(|(_, count)| *count > 0);
    let line = |step: &Description| {
        let counts = step.rows.zip(step.hits).map(|(rows, hits)| format!("  rows: {rows}, hits: {hits}"));
        let indent = "  ".repeat(step.depth);
        format!("{indent}{} {}{}\n", step.operator, step.details, counts.unwrap_or_default())
    };
    let plan = summary.plan.iter().flatten().map(line).collect();
    Answer::Summary(v1::Summary {
        r#type: summary.kind.code().to_owned(),
        counters: counters
            .map(|(name, count)| (name.to_owned(), i64::try_from(count).unwrap_or(i64::MAX)))
            .collect(),
        plan,
    })
}
