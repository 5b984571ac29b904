//! Statements of Cypher, alone or several as one transaction.
use kotoba_db_cluster_proto::v1::{self, transact_request::What as Asked, transact_response::What as Answer};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::{connection::Client, failure::Purpose};
use crate::{
    error::{ClusterError, ErrorCode},
    limits::GRPC_MESSAGE_BYTES_MAX,
    query::{Map, Value},
    wire::statements::{datum, value},
};

/// What is told of a statement's result.
#[derive(Clone, Debug, PartialEq)]
pub enum Part {
    /// The names of the columns: first, and once.
    Columns(Vec<String>),
    /// Rows, in as many parts as they need.
    Rows(Vec<Vec<Value>>),
    /// What the statement did: last.
    Done(v1::Summary),
}

/// Statements that are run one after the other, by one node.
#[derive(Debug)]
pub struct Statements {
    requests: mpsc::Sender<v1::TransactRequest>,
    answers: Streaming<v1::TransactResponse>,
    client: Client,
}

impl Client {
    /// Begins to run statements at a node that answers.
    ///
    /// # Errors
    /// Where no node does.
    pub async fn statements(&self) -> Result<Statements, ClusterError> {
        let mut last = None;
        for address in self.addresses_to_try() {
            match self.statements_at(&address).await {
                Ok(statements) => return Ok(statements),
                Err(error) if error.code() == ErrorCode::Unauthenticated => return Err(error),
                Err(error) => last = Some(error),
            }
            self.avoid(&address);
        }
        Err(last.unwrap_or(ClusterError::NoLeader))
    }

    async fn statements_at(&self, address: &str) -> Result<Statements, ClusterError> {
        self.greet(address).await?;
        let (requests, stream) = mpsc::channel(1);
        let mut service = self.shared.channels.transactions(address)?;
        let call = service.transact(ReceiverStream::new(stream));
        match timeout(self.shared.options.attempt_timeout, call).await {
            Err(_) => Err(Purpose::Read.no_answer(address)),
            Ok(Err(status)) => Err(Purpose::Read.failure(&status, address)),
            Ok(Ok(answers)) => {
                Ok(Statements { requests, answers: answers.into_inner(), client: self.clone() })
            }
        }
    }
}

impl Statements {
    /// Begins a transaction: the statements behind it take effect together, or not at all.
    ///
    /// # Errors
    /// Where the cluster cannot begin one now.
    pub async fn begin(&mut self) -> Result<(), ClusterError> {
        self.change(Asked::Begin(v1::BeginTransaction {})).await
    }

    /// Makes the changes of the transaction, all of them or none.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] where another transaction was in the way: the whole one can be run again.
    pub async fn commit(&mut self) -> Result<(), ClusterError> {
        self.change(Asked::Commit(v1::CommitTransaction {})).await
    }

    /// Gives the transaction up.
    ///
    /// # Errors
    /// Where the node is gone; then it has given it up as well.
    pub async fn roll_back(&mut self) -> Result<(), ClusterError> {
        self.change(Asked::RollBack(v1::RollBackTransaction {})).await
    }

    async fn change(&mut self, what: Asked) -> Result<(), ClusterError> {
        self.ask(what).await?;
        self.next().await.map(drop)
    }

    /// Runs a statement. [`Statements::next`] tells its result.
    ///
    /// # Errors
    /// Where the node is gone.
    pub async fn run(&mut self, statement: &str, parameters: &Map) -> Result<(), ClusterError> {
        let parameters = parameters.iter().map(|(name, value)| (name.to_string(), datum(value))).collect();
        self.ask(Asked::Run(v1::Statement { text: statement.to_owned(), parameters })).await
    }

    /// The next part of the result. Nothing follows [`Part::Done`].
    ///
    /// # Errors
    /// Where the statement cannot be carried out, or the node is gone. A transaction that it was a part of has changed
    /// nothing.
    pub async fn next(&mut self) -> Result<Part, ClusterError> {
        let answer = self.answers.message().await.map_err(|status| gone(status.message()))?;
        match answer.and_then(|answer| answer.what) {
            None => Err(gone("it ended the connection")),
            Some(Answer::Columns(columns)) => Ok(Part::Columns(columns.names)),
            Some(Answer::Rows(rows)) => {
                let row = |row: v1::DatumList| row.items.into_iter().map(value).collect::<Result<_, _>>();
                Ok(Part::Rows(rows.rows.into_iter().map(row).collect::<Result<_, _>>()?))
            }
            Some(Answer::Summary(summary)) => {
                self.client.hear_of_number(summary.number);
                Ok(Part::Done(summary))
            }
            Some(Answer::Error(error)) => Err(crate::error::of_statement(&error.code, &error.message)),
        }
    }

    async fn ask(&mut self, what: Asked) -> Result<(), ClusterError> {
        let request = v1::TransactRequest { what: Some(what) };
        let bytes = prost::Message::encoded_len(&request);
        if bytes > GRPC_MESSAGE_BYTES_MAX {
            let what = format!(
                "a statement and its parameters have {bytes} bytes, {GRPC_MESSAGE_BYTES_MAX} are possible"
            );
            return Err(ClusterError::new(ErrorCode::TooLarge, what));
        }
        self.requests.send(request).await.map_err(|_| gone("it ended the connection"))
    }
}

fn gone(why: &str) -> ClusterError {
    let what = format!("the node that ran the statement is gone: {why}; a change may have been made");
    ClusterError::new(ErrorCode::UnknownOutcome, what)
}
