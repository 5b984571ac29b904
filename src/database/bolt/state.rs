//! The protocol state machine: which messages each state accepts, and its transitions.

use std::collections::BTreeSet;

use kotoba_query::Failure;

use super::{
    answer::Success,
    handshake::Handshake,
    message::{Hello, Message, Rows},
    request::{Fetch, Request, ResultId, Run},
    unpack::invalid,
};

#[derive(Debug)]
pub(super) enum State {
    /// The version is being negotiated.
    Handshake(Handshake),
    /// HELLO is expected.
    New,
    /// LOGON is expected.
    LoggedOff,
    /// No transaction or result is open.
    Ready,
    /// The result of an auto-commit statement is open.
    Streaming,
    /// A transaction is open.
    Transaction(Results),
    /// Everything is ignored until a RESET.
    Failed,
    Closed,
}

/// The results of a transaction.
#[derive(Debug, Default)]
pub(super) struct Results {
    /// The id of the next result.
    next: u64,
    open: BTreeSet<ResultId>,
}

/// The request that the embedder is handling, as far as its response depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pending {
    LogOn,
    Route,
    Begin,
    Run(ResultId),
    Pull(ResultId),
    Discard(ResultId),
    Commit,
    Rollback,
    Reset,
}

/// The action that a message requires.
#[derive(Debug)]
pub(super) enum Step {
    /// Pass a request to the embedder.
    Dispatch(Pending, Request),
    /// Handle the client's HELLO.
    Hello(Hello),
    /// Answer with an empty SUCCESS.
    Acknowledge,
    /// Close the connection.
    Close,
}

impl State {
    pub(super) fn take(&mut self, message: Message, results_max: usize) -> Result<Step, Failure> {
        let name = message.name();
        let (pending, request) = match (&mut *self, message) {
            (_, Message::Goodbye) => {
                *self = Self::Closed;
                return Ok(Step::Close);
            }
            (Self::New, Message::Hello(hello)) => return Ok(Step::Hello(hello)),
            (Self::LoggedOff, Message::LogOn(credentials)) => (Pending::LogOn, Request::LogOn(credentials)),
            (Self::Ready, Message::LogOff) => {
                *self = Self::LoggedOff;
                return Ok(Step::Acknowledge);
            }
            (Self::Ready, Message::Telemetry) => return Ok(Step::Acknowledge),
            (Self::Ready, Message::Route(route)) => (Pending::Route, Request::Route(route)),
            (Self::Ready, Message::Begin(options)) => (Pending::Begin, Request::Begin(options)),
            (Self::Ready, Message::Run { statement, parameters, options }) => {
                let result = ResultId(0);
                let run = Run { result, statement, parameters, auto_commit: Some(options) };
                (Pending::Run(result), Request::Run(run))
            }
            (Self::Transaction(results), Message::Run { .. }) if results.open.len() >= results_max => {
                return Err(invalid("Too many results are open: read or discard some first."));
            }
            (Self::Transaction(results), Message::Run { statement, parameters, .. }) => {
                let result = ResultId(results.next);
                (Pending::Run(result), Request::Run(Run { result, statement, parameters, auto_commit: None }))
            }
            (Self::Streaming | Self::Transaction(_), Message::Pull(rows)) => {
                let fetch = self.fetch(rows)?;
                (Pending::Pull(fetch.result), Request::Pull(fetch))
            }
            (Self::Streaming | Self::Transaction(_), Message::Discard(rows)) => {
                let fetch = self.fetch(rows)?;
                (Pending::Discard(fetch.result), Request::Discard(fetch))
            }
            // The JavaScript driver sends this after a RESET that has crossed the response to a PULL.
            (Self::Ready, Message::Discard(_)) => return Ok(Step::Acknowledge),
            (Self::Transaction(_), Message::Commit) => (Pending::Commit, Request::Commit),
            (Self::Transaction(_), Message::Rollback) => (Pending::Rollback, Request::Rollback),
            (Self::Ready | Self::Streaming | Self::Transaction(_) | Self::Failed, Message::Reset) => {
                (Pending::Reset, Request::Reset)
            }
            _ => return Err(invalid(format!("{name} cannot come now: {}.", self.expectation()))),
        };
        Ok(Step::Dispatch(pending, request))
    }

    /// The transition after a successful request.
    ///
    /// # Panics
    ///
    /// If the response does not match the request.
    pub(super) fn succeed(&mut self, pending: Pending, success: &Success<'_>) {
        match (pending, success) {
            (Pending::LogOn | Pending::Rollback | Pending::Reset, Success::Done)
            | (Pending::Commit, Success::Committed { .. }) => *self = Self::Ready,
            (Pending::Begin, Success::Done) => *self = Self::Transaction(Results::default()),
            (Pending::Run(result), Success::Open { .. }) => match self {
                Self::Transaction(results) => {
                    results.open.insert(result);
                    results.next += 1;
                }
                _ => *self = Self::Streaming,
            },
            (Pending::Pull(result) | Pending::Discard(result), Success::End { .. }) => match self {
                Self::Transaction(results) => drop(results.open.remove(&result)),
                _ => *self = Self::Ready,
            },
            (Pending::Route, Success::Route(_)) | (Pending::Pull(_) | Pending::Discard(_), Success::More) => {
            }
            _ => panic!("{success:?} is no answer to {pending:?}"),
        }
    }

    /// The transition after a failure. An unauthenticated client gets no second try on the same connection.
    pub(super) fn fail(&mut self) {
        *self = match self {
            Self::Handshake(_) | Self::New | Self::LoggedOff | Self::Closed => Self::Closed,
            Self::Ready | Self::Streaming | Self::Transaction(_) | Self::Failed => Self::Failed,
        };
    }

    /// Whether the client is logged on.
    pub(super) fn is_logged_on(&self) -> bool {
        match self {
            Self::Handshake(_) | Self::New | Self::LoggedOff | Self::Closed => false,
            Self::Ready | Self::Streaming | Self::Transaction(_) | Self::Failed => true,
        }
    }

    /// Resolves the result that rows are fetched from. The default is that of the last statement.
    fn fetch(&self, rows: Rows) -> Result<Fetch, Failure> {
        let result = ResultId(match (self, rows.result) {
            (_, Some(result)) => result,
            (Self::Transaction(results), None) => results.next.saturating_sub(1),
            (_, None) => 0,
        });
        let is_open = match self {
            Self::Transaction(results) => results.open.contains(&result),
            _ => result == ResultId(0),
        };
        if !is_open {
            return Err(invalid(format!("The result {} is not open.", result.0)));
        }
        Ok(Fetch { result, rows_max: rows.rows_max })
    }

    fn expectation(&self) -> &'static str {
        match self {
            Self::Handshake(_) | Self::New => "HELLO must be first",
            Self::LoggedOff => "LOGON must be first",
            Self::Ready => "no result and no transaction is open",
            Self::Streaming => "the open result must end first",
            Self::Transaction(_) => "a transaction is open",
            Self::Failed => "RESET must be first",
            Self::Closed => "the connection is closed",
        }
    }
}
