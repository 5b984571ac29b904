//! One client that runs statements, and what it may conclude from their errors.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kotoba_db_cluster::{
    client::{Client, Part, Statements},
    error::{ClusterError, Effect, ErrorCode},
    query::{Map, Value},
};
use madsim::time::timeout;

use super::{
    super::{clients::now, dice::Dice},
    Book, lock,
};
use crate::{
    check::{Check, Violation},
    choice::Topic,
    history::TrueTime,
};

/// Longer than a node's own deadline, so that its errors are heard.
const PATIENCE: Duration = Duration::from_secs(12);

/// What a statement returns.
pub(super) type Rows = Vec<Vec<Value>>;

#[derive(Clone)]
pub(super) struct Teller {
    pub(super) number: u8,
    pub(super) client: Client,
    pub(super) dice: Dice,
    pub(super) book: Arc<Mutex<Book>>,
}

impl Teller {
    pub(super) fn book(&self) -> MutexGuard<'_, Book> {
        lock(&self.book)
    }

    pub(super) fn below(&self, below: u64) -> u64 {
        self.dice.below(Topic::Client, self.number.into(), below)
    }

    /// Runs a statement as a transaction of its own.
    pub(super) async fn run(&self, statement: &str) -> Result<Rows, ClusterError> {
        patiently(async { rows(&mut self.client.statements().await?, statement).await }).await
    }

    /// The same where nothing is broken: it must work.
    pub(super) async fn demand(&self, statement: &str) -> Result<Rows, Violation> {
        let failed = |error| Violation::new(Check::Liveness, format!("without faults, {statement}: {error}"));
        self.run(statement).await.map_err(failed)
    }

    /// Begins a transaction of several statements.
    pub(super) async fn begin(&self) -> Result<Statements, ClusterError> {
        let mut statements = self.client.statements().await?;
        statements.begin().await?;
        Ok(statements)
    }

    /// Whether a transaction that writes has happened; nothing where that is not known. One that has is counted under a name.
    pub(super) fn fate<T>(
        &self,
        name: &'static str,
        begun: TrueTime,
        outcome: &Result<T, ClusterError>,
    ) -> Option<bool> {
        if let Err(error) = outcome {
            return self.fate_of_failed(error);
        }
        let mut book = self.book();
        book.count(name);
        book.commits += u64::from(book.insisting.is_some_and(|since| since <= begun));
        Some(true)
    }

    /// The same of one that has failed.
    pub(super) fn fate_of_failed(&self, error: &ClusterError) -> Option<bool> {
        self.failed(error);
        (error.code().effect() != Effect::Unknown).then_some(false)
    }

    /// Takes note of an error. Faults and other transactions are no reason for one that blames the statement or the program.
    pub(super) fn failed(&self, error: &ClusterError) {
        tracing::debug!(target: "kotoba_sim", "{:?} teller {}: {error}", Duration::from_nanos(now()), self.number);
        let mut book = self.book();
        match error.code() {
            ErrorCode::Conflict => book.count("transactions-in-conflict"),
            ErrorCode::UnknownOutcome => book.count("transactions-of-unknown-outcome"),
            ErrorCode::Statement | ErrorCode::Internal => {
                book.judge(Err(Violation::new(
                    Check::Assertion,
                    format!("a sound statement failed: {error}"),
                )));
            }
            _ => book.count("transactions-not-served"),
        }
        book.last_error = Some(error.clone());
    }
}

/// Gives up on a node that has fallen silent.
pub(super) async fn patiently<T>(
    work: impl Future<Output = Result<T, ClusterError>>,
) -> Result<T, ClusterError> {
    let silent = |_| ClusterError::new(ErrorCode::UnknownOutcome, format!("no answer within {PATIENCE:?}"));
    timeout(PATIENCE, work).await.map_err(silent)?
}

/// Runs a statement to its end.
pub(super) async fn rows(statements: &mut Statements, statement: &str) -> Result<Rows, ClusterError> {
    statements.run(statement, &Map::new()).await?;
    let mut rows = Rows::new();
    loop {
        match statements.next().await? {
            Part::Columns(_) => {}
            Part::Rows(more) => rows.extend(more),
            Part::Done(_) => return Ok(rows),
        }
    }
}

/// A number that a teller wrote. Anything else fails the run.
pub(super) fn number<T: TryFrom<i64>>(value: &Value) -> T {
    let number = if let Value::Integer(number) = value { T::try_from(*number).ok() } else { None };
    number.unwrap_or_else(|| panic!("nobody wrote {value:?}"))
}

/// The same for a text.
pub(super) fn text(value: &Value) -> String {
    let Value::String(text) = value else { panic!("{value:?} is no text") };
    text.to_string()
}
