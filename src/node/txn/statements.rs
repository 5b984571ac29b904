//! Statements of Cypher, each as a transaction or as a part of one.

use std::{pin::pin, sync::Arc, time::Duration};

use tokio::time::Instant;

use super::{Transaction, Transactions, conflict, graph::failure, random_bytes, terms::Terms};
use crate::{
    error::{CONFLICT, ClusterError, of_statement},
    graph::Cid,
    limits::STATEMENT_ROWS_BYTES_MAX,
    query::{Context, Cursor, DateTime, Error, Failure, Map, Statement, Summary, Value, Zone, weight},
    runtime::clock,
    txn::Timestamp,
    types::Table,
};

/// Rows that are taken at a time where all are wanted.
const ROWS: usize = 1024;
/// How long a statement is repeated once it has its turn: as long as drivers repeat a transaction.
const REPEATING: Duration = Duration::from_secs(30);

/// A statement whose rows are taken.
#[derive(Debug)]
pub(crate) enum Running {
    /// Rows come as they are found.
    Reading(Box<Cursor<Transaction>>),
    /// It has run to its end.
    Done { rows: std::vec::IntoIter<Vec<Value>>, columns: Vec<Arc<str>>, summary: Summary },
}

impl Running {
    /// The names of the columns.
    pub(crate) fn columns(&self) -> &[Arc<str>] {
        match self {
            Self::Reading(cursor) => cursor.fields(),
            Self::Done { columns, .. } => columns,
        }
    }

    /// The next rows, at most so many. Fewer only where there are no more.
    pub(crate) async fn next(&mut self, most: usize) -> Result<Vec<Vec<Value>>, Error> {
        match self {
            Self::Reading(cursor) => cursor.next(most).await,
            Self::Done { rows, .. } => Ok(rows.take(most).collect()),
        }
    }

    /// Whether all rows were taken.
    pub(crate) fn is_complete(&self) -> bool {
        match self {
            Self::Reading(cursor) => cursor.is_complete(),
            Self::Done { rows, .. } => rows.len() == 0,
        }
    }

    /// What it has done.
    pub(crate) fn summary(&self) -> Summary {
        match self {
            Self::Reading(cursor) => cursor.summary(),
            Self::Done { summary, .. } => summary.clone(),
        }
    }

    /// All rows that are left.
    pub(crate) async fn into_table(mut self) -> Result<Table, Error> {
        let columns = self.columns().to_vec();
        let mut rows = Vec::new();
        loop {
            let next = self.next(ROWS).await?;
            let is_last = next.len() < ROWS;
            rows.extend(next);
            if is_last {
                return Ok(Table::new(columns, rows, self.summary()));
            }
        }
    }
}

impl Transactions {
    /// Runs a statement as a transaction of its own. Where another one is in its way it runs again: nobody has seen anything
    /// of it by then.
    pub(crate) async fn run(self: &Arc<Self>, text: &str, parameters: Map) -> Result<Running, Error> {
        Ok(self.run_on(Terms::default(), text, parameters).await?.0)
    }

    /// The same on a client's terms. Also tells the transaction's number.
    pub(super) async fn run_on(
        self: &Arc<Self>,
        terms: Terms,
        text: &str,
        parameters: Map,
    ) -> Result<(Running, Timestamp), Error> {
        let statement = self.parse(text)?;
        terms.allow(&statement)?;
        if statement.is_read_only() {
            let transaction = self.begin_on(Terms { only_reads: true, ..terms }, None).await?;
            let number = transaction.number;
            let cursor = terms.within(pin!(statement.run(transaction, parameters, context()?))).await?;
            return Ok((Running::Reading(Box::new(cursor)), number));
        }
        Box::pin(self.run_writing(terms, &statement, text, parameters)).await
    }

    async fn run_writing(
        self: &Arc<Self>,
        terms: Terms,
        statement: &Statement,
        text: &str,
        parameters: Map,
    ) -> Result<(Running, Timestamp), Error> {
        let queue = self.contended.queue(text);
        let (mut age, mut turn) = (None, None);
        loop {
            if turn.is_none() && (age.is_some() || queue.is_crowded(text, &parameters)) {
                turn = Some((terms.within(pin!(async { Ok(queue.turn().await) })).await?, Instant::now()));
            }
            let mut transaction = self.begin_on(terms, age).await?;
            transaction.is_of_one_statement = true;
            let number = transaction.number;
            age = Some(transaction.age());
            let running = pin!(async {
                hold(statement.run(transaction, parameters.clone(), context()?).await?, &mut 0).await
            });
            let ran = match statement.commits_in_batches() {
                true => terms.within_batches(running).await,
                false => terms.within(running).await,
            };
            let done = match ran {
                Ok((done, _)) if terms.told.is_some_and(|told| told != done.summary().counters) => {
                    return Err(failure(conflict()).into());
                }
                Ok((done, transaction)) => {
                    Box::pin(transaction.commit()).await.map_err(|error| failure(error).into()).map(|()| done)
                }
                Err(error) => Err(error),
            };
            let has_time = turn.as_ref().is_none_or(|(_, since)| since.elapsed() < REPEATING);
            match done {
                Err(error) if error.code == CONFLICT && has_time => queue.note(text, &parameters),
                done => return Ok((done?, number)),
            }
        }
    }

    /// Begins a transaction on a client's terms.
    pub(super) async fn begin_on(
        self: &Arc<Self>,
        terms: Terms,
        age: Option<Timestamp>,
    ) -> Result<Transaction, Error> {
        let beginning = async {
            let begun = match terms.only_reads {
                true => self.begin_reading(terms.after).await,
                false => Box::pin(self.begin_again(age)).await,
            };
            Ok(begun.map_err(failure)?)
        };
        let transaction = terms.within(pin!(beginning)).await?;
        terms.check_order(&transaction)?;
        Ok(transaction)
    }

    /// Until when something that is begun now may be tried again.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.coordinator.deadline
    }
}

impl Transaction {
    /// Runs a statement as a part of the transaction.
    pub(crate) async fn run(&mut self, text: &str, parameters: Map) -> Result<Table, Error> {
        let statement = self.shell.parse(text)?;
        let mut cursor = statement.run(&mut *self, parameters, context()?).await?;
        let mut rows = Vec::new();
        loop {
            let next = cursor.next(ROWS).await?;
            let is_last = next.len() < ROWS;
            rows.extend(next);
            if is_last {
                break;
            }
        }
        let columns = cursor.fields().to_vec();
        let (summary, _) = cursor.finish().await?;
        Ok(Table::new(columns, rows, summary))
    }
}

/// Runs a statement to its end and keeps its rows. `bytes` counts all that wait for the same client.
pub(super) async fn hold(
    mut cursor: Cursor<Transaction>,
    bytes: &mut usize,
) -> Result<(Running, Transaction), Error> {
    let mut rows = Vec::new();
    while !cursor.is_complete() {
        let next = cursor.next(ROWS).await?;
        *bytes += size_of_val(&next[..]) + next.iter().flatten().map(weight).sum::<usize>();
        if *bytes > STATEMENT_ROWS_BYTES_MAX {
            let message = format!(
                "More than {} MiB of rows would have to wait: return less from a statement that writes, and read a large \
                 result before the next statement of its transaction.",
                STATEMENT_ROWS_BYTES_MAX >> 20
            );
            return Err(Failure { code: Error::MEMORY, message }.into());
        }
        rows.extend(next);
    }
    let columns = cursor.fields().to_vec();
    let (summary, transaction) = cursor.finish().await?;
    Ok((Running::Done { rows: rows.into_iter(), columns, summary }, transaction))
}

/// Where and when a statement runs.
pub(super) fn context() -> Result<Context, Error> {
    let now = clock::time_of_day();
    let seconds = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    Ok(Context {
        now: DateTime { seconds, nanoseconds: now.subsec_nanos(), zone: Zone::Offset(0) },
        seed: u64::from_le_bytes(random_bytes().map_err(failure)?),
        element_id: |digest| Cid::from_digest(*digest).to_string(),
        parse_element_id: |text| text.parse::<Cid>().ok().map(|cid| *cid.digest()),
        ..Context::default()
    })
}

/// What a statement's error is to those who know codes of this database.
#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(crate) fn to_cluster_error(error: Error) -> ClusterError {
    of_statement(error.code, &error.message)
}
