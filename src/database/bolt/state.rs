//! What a client may ask when, and what becomes of a connection then.

use std::collections::BTreeSet;

use kotoba_query::Failure;

use super::{
    answer::Success,
    handshake::Handshake,
    message::{Hello, Message, Rows},
    request::{Fetch, Request, ResultId, Run},
    unpack::invalid,
};

/// How far a connection is.
#[derive(Debug)]
pub(super) enum State {
    /// The version is being agreed on.
    Greeting(Handshake),
    /// The client has to introduce itself.
    New,
    /// The client has to log on.
    LoggedOff,
    /// Anything may begin.
    Ready,
    /// A statement that is a transaction by itself has rows to send.
    Streaming,
    /// A transaction is open.
    Transaction(Results),
    /// The client has to reset the connection. All else is ignored.
    Failed,
    /// It is over.
    Closed,
}

/// The results of a transaction.
#[derive(Debug, Default)]
pub(super) struct Results {
    /// The next one's number.
    next: u64,
    open: BTreeSet<ResultId>,
}

/// What the embedder was asked, as far as the answer depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Asked {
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

/// What is to be done about a message.
#[derive(Debug)]
pub(super) enum Step {
    /// Ask the embedder.
    Ask(Asked, Request),
    /// Learn who the client is.
    Meet(Hello),
    /// Answer that all is well.
    Agree,
    /// Close the connection.
    Close,
}

impl State {
    /// Takes a message in.
    pub(super) fn take(&mut self, message: Message, results_max: usize) -> Result<Step, Failure> {
        let name = message.name();
        let (asked, request) = match (&mut *self, message) {
            (_, Message::Goodbye) => {
                *self = Self::Closed;
                return Ok(Step::Close);
            }
            (Self::New, Message::Hello(hello)) => return Ok(Step::Meet(hello)),
            (Self::LoggedOff, Message::LogOn(credentials)) => (Asked::LogOn, Request::LogOn(credentials)),
            (Self::Ready, Message::LogOff) => {
                *self = Self::LoggedOff;
                return Ok(Step::Agree);
            }
            (Self::Ready, Message::Telemetry) => return Ok(Step::Agree),
            (Self::Ready, Message::Route(route)) => (Asked::Route, Request::Route(route)),
            (Self::Ready, Message::Begin(options)) => (Asked::Begin, Request::Begin(options)),
            (Self::Ready, Message::Run { statement, parameters, options }) => {
                let result = ResultId(0);
                let run = Run { result, statement, parameters, auto_commit: Some(options) };
                (Asked::Run(result), Request::Run(run))
            }
            (Self::Transaction(results), Message::Run { .. }) if results.open.len() >= results_max => {
                return Err(invalid("Too many results are open: read or discard some first."));
            }
            (Self::Transaction(results), Message::Run { statement, parameters, .. }) => {
                let result = ResultId(results.next);
                (Asked::Run(result), Request::Run(Run { result, statement, parameters, auto_commit: None }))
            }
            (Self::Streaming | Self::Transaction(_), Message::Pull(rows)) => {
                let fetch = self.fetch(rows)?;
                (Asked::Pull(fetch.result), Request::Pull(fetch))
            }
            (Self::Streaming | Self::Transaction(_), Message::Discard(rows)) => {
                let fetch = self.fetch(rows)?;
                (Asked::Discard(fetch.result), Request::Discard(fetch))
            }
            // JavaScript's driver asks for it behind a RESET, where an answer to PULL has crossed that.
            (Self::Ready, Message::Discard(_)) => return Ok(Step::Agree),
            (Self::Transaction(_), Message::Commit) => (Asked::Commit, Request::Commit),
            (Self::Transaction(_), Message::Rollback) => (Asked::Rollback, Request::Rollback),
            (Self::Ready | Self::Streaming | Self::Transaction(_) | Self::Failed, Message::Reset) => {
                (Asked::Reset, Request::Reset)
            }
            _ => return Err(invalid(format!("{name} cannot come now: {}.", self.expectation()))),
        };
        Ok(Step::Ask(asked, request))
    }

    /// Goes on after a request that worked.
    ///
    /// # Panics
    ///
    /// If the answer is one to another kind of request.
    pub(super) fn succeed(&mut self, asked: Asked, success: &Success<'_>) {
        match (asked, success) {
            (Asked::LogOn | Asked::Rollback | Asked::Reset, Success::Done)
            | (Asked::Commit, Success::Committed { .. }) => *self = Self::Ready,
            (Asked::Begin, Success::Done) => *self = Self::Transaction(Results::default()),
            (Asked::Run(result), Success::Open { .. }) => match self {
                Self::Transaction(results) => {
                    results.open.insert(result);
                    results.next += 1;
                }
                _ => *self = Self::Streaming,
            },
            (Asked::Pull(result) | Asked::Discard(result), Success::End { .. }) => match self {
                Self::Transaction(results) => drop(results.open.remove(&result)),
                _ => *self = Self::Ready,
            },
            (Asked::Route, Success::Route(_)) | (Asked::Pull(_) | Asked::Discard(_), Success::More) => {}
            _ => panic!("{success:?} is no answer to {asked:?}"),
        }
    }

    /// Goes on after a failure. Who has not logged on gets no second try on the same connection.
    pub(super) fn fail(&mut self) {
        *self = match self {
            Self::Greeting(_) | Self::New | Self::LoggedOff | Self::Closed => Self::Closed,
            Self::Ready | Self::Streaming | Self::Transaction(_) | Self::Failed => Self::Failed,
        };
    }

    /// Whether the client is logged on.
    pub(super) fn is_logged_on(&self) -> bool {
        match self {
            Self::Greeting(_) | Self::New | Self::LoggedOff | Self::Closed => false,
            Self::Ready | Self::Streaming | Self::Transaction(_) | Self::Failed => true,
        }
    }

    /// Which result rows are wanted of. Where clients do not say, it is that of the last statement.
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
            Self::Greeting(_) | Self::New => "HELLO must be first",
            Self::LoggedOff => "LOGON must be first",
            Self::Ready => "no result and no transaction is open",
            Self::Streaming => "the open result must end first",
            Self::Transaction(_) => "a transaction is open",
            Self::Failed => "RESET must be first",
            Self::Closed => "the connection is closed",
        }
    }
}
