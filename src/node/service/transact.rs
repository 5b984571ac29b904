//! Transactions: for clients, statement by statement, and what other nodes ask for theirs.

use std::sync::Arc;

use futures_util::{Stream, StreamExt as _};
use kotoba_db_cluster_proto::v1::{self, transact_request::What as Asked, transact_response::What as Answer};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{
    Answers, Services,
    fairness::taking_turns,
    timing::{StatementClock, Stopwatch},
};
use crate::{
    error::ClusterError,
    limits::ANSWER_BYTES_MAX,
    node::{
        handle::{
            Shared,
            calls::{Call, Ending},
        },
        txn::{Transactions, graph::failure, session::Session, terms::Terms},
    },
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
        let transactions = Arc::clone(&serving.transactions);
        let dialogue = Dialogue {
            shared: Arc::clone(&serving.coordinator.handle.shared),
            clock: StatementClock::new(serving, Call::TransactRun),
            transactions,
            session: Session::default(),
            answers: answers.clone(),
        };
        tokio::spawn(async move {
            tokio::select! {
                biased;
                // The client is gone: its statement ends wherever it is.
                () = answers.closed() => {}
                () = taking_turns(dialogue.run(Box::pin(requests))) => {}
            }
        });
        Ok(Box::pin(ReceiverStream::new(stream)))
    }
}

/// One client's statements, one after the other.
struct Dialogue {
    shared: Arc<Shared>,
    clock: StatementClock,
    transactions: Arc<Transactions>,
    session: Session,
    answers: mpsc::Sender<Result<v1::TransactResponse, Status>>,
}

impl Dialogue {
    async fn run(
        mut self,
        mut requests: impl Stream<Item = Result<v1::TransactRequest, Status>> + Unpin + Send,
    ) {
        while let Some(request) = requests.next().await {
            let answered = match request {
                Ok(request) => self.answer(request.what).await,
                Err(status) => {
                    let status = errors::of_transport(&status).unwrap_or(status);
                    let _ = self.answers.send(Err(status)).await;
                    return;
                }
            };
            self.clock.end(Ending::done_if(answered.is_ok()));
            let mut last = answered.unwrap_or_else(|error| {
                // A part of it may have been done.
                self.session.roll_back();
                Answer::Error(v1::StatementError { code: error.code.to_owned(), message: error.message })
            });
            if let Answer::Summary(summary) = &mut last {
                summary.number = self.transactions.known().0;
            }
            self.say(last).await;
        }
    }

    /// Does what is asked. Returns the last part of the answer.
    async fn answer(&mut self, what: Option<Asked>) -> Result<Answer, Error> {
        match what.ok_or_else(|| failure(errors::malformed("a request of a transaction is empty")))? {
            Asked::Begin(_) => self.session.begin(&self.transactions, Terms::default()).await?,
            Asked::Commit(_) => {
                Stopwatch::start(&self.shared, Call::TransactCommit)
                    .stop_with(self.session.commit().await)?;
            }
            Asked::RollBack(_) => self.session.roll_back(),
            Asked::Run(statement) => return self.statement(statement).await,
        }
        Ok(Answer::Summary(v1::Summary::default()))
    }

    async fn statement(&mut self, statement: v1::Statement) -> Result<Answer, Error> {
        /// There is one at a time.
        const RESULT: u64 = 0;
        let (text, parameters) = (&statement.text, values(statement.parameters).map_err(failure)?);
        self.clock.begin(text);
        let columns = if self.session.is_in_transaction() {
            self.session.run(RESULT, text, parameters).await?
        } else {
            self.session.run_alone(&self.transactions, Terms::default(), RESULT, text, parameters).await?
        };
        self.say(Answer::Columns(v1::Columns { names: columns.iter().map(ToString::to_string).collect() }))
            .await;
        loop {
            let (rows, end) = self.session.next(RESULT, ROWS_MAX).await?;
            self.clock.pause();
            self.rows(&rows).await;
            if let Some(end) = end {
                return Ok(Answer::Summary(summary(&end)));
            }
            self.clock.resume();
        }
    }

    /// Sends rows, as many at a time as one message holds.
    async fn rows(&mut self, rows: &[Vec<Value>]) {
        let (mut message, mut bytes) = (v1::Rows::default(), 0);
        for row in rows {
            let row = list(row);
            bytes += prost::Message::encoded_len(&row);
            message.rows.push(row);
            if bytes >= ANSWER_BYTES_MAX {
                self.say(Answer::Rows(std::mem::take(&mut message))).await;
                bytes = 0;
            }
        }
        if !message.rows.is_empty() {
            self.say(Answer::Rows(message)).await;
        }
    }

    async fn say(&mut self, what: Answer) {
        if self.answers.send(Ok(v1::TransactResponse { what: Some(what) })).await.is_err() {
            // The client is gone, so the dialogue is about to be dropped.
            std::future::pending::<()>().await;
        }
    }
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
