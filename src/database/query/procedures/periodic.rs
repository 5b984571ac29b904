//! `apoc.periodic.iterate`: reads rows in the caller's transaction, and runs a statement on each batch in a transaction of its own.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    dynamic::{Maps, import},
    handler::{Call, CallResult, Fields, RowSource as _},
    options::Options,
    values::{count, list, map},
};
use crate::{
    Counters, Effect, Error, Map, SideKind, Value,
    executor::{BATCH_ATTEMPTS, DynContext, NestedStatement, Row, is_caused_by_data},
    model::meter::MemoryReservation,
};

const NAME: &str = "apoc.periodic.iterate";

#[derive(Clone, Copy, PartialEq, Eq)]
enum BatchMode {
    /// The statement runs once for a batch, behind an `UNWIND`.
    Unwound,
    /// It runs once, and gets the batch as `$_batch`.
    Whole,
    /// It runs for each row, which it gets as parameters.
    Single,
}

struct Iteration {
    action: NestedStatement,
    mode: BatchMode,
    parameters: Map,
    retries_max: usize,
    /// Rows of a failed batch that are reported.
    reported_rows: Option<usize>,
    report: Report,
}

#[derive(Default)]
struct Report {
    /// Committed and failed ones.
    batches: [usize; 2],
    rows: [usize; 2],
    retries: usize,
    errors: BTreeMap<String, usize>,
    failed_rows: Map,
    counters: Counters,
    memory: MemoryReservation,
}

pub(super) async fn iterate(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let (began, mut options) = (session.host()?.now(), Options::of_apoc(NAME, &call.arguments[2])?);
    let (size, parameters) = (options.count("batchSize", 10_000, 1..)?, options.map("params")?);
    let (retries_max, reported_rows) =
        (options.count("retries", 0, 0..)?, options.integer("failedParams", -1)?.try_into().ok());
    let default = if options.boolean("iterateList", true)? {
        ("BATCH", BatchMode::Unwound)
    } else {
        ("SINGLE", BatchMode::Single)
    };
    let mode = options.choice(
        "batchMode",
        &[
            default,
            ("BATCH", BatchMode::Unwound),
            ("SINGLE", BatchMode::Single),
            ("BATCH_SINGLE", BatchMode::Whole),
        ],
    )?;
    // These allow batches to overlap, which they need not.
    options.boolean("parallel", false).and(options.count("concurrency", 1, 1..))?;
    options.choice("planner", &[("DEFAULT", ()), ("COST", ())]).and(options.finish())?;

    if !session.host()?.is_autocommit() {
        // Libraries look for the same words as after `IN TRANSACTIONS`, and then send the statement by itself.
        let message = format!(
            "{NAME} commits by itself, but you tried to execute in an explicit transaction, whose retry would repeat the batches: \
             run it outside of a transaction, as a driver's session.run does"
        );
        return Err(Error::run(Error::SEMANTIC, "", message));
    }
    session.host()?.snapshot_timestamp()?;
    let input = NestedStatement::parse(call.text(0)?, Effect::Read, &session.run)?;
    let (text, mode) = prepare(call.text(1)?, mode, &input.bound.columns);
    let (mut rows, action) = (
        Maps(input.open(parameters.clone(), session)?),
        NestedStatement::parse(&text, Effect::Write, &session.run)?,
    );
    let mut iteration =
        Iteration { action, mode, parameters, retries_max, reported_rows, report: Report::default() };
    let (mut batch, mut memory) = (Vec::new(), MemoryReservation::default());
    while let Some(page) = rows.next(session).await? {
        for row in page.into_iter().flatten() {
            memory.push(&mut batch, row, NAME, &session.run.meter)?;
            if batch.len() == size {
                iteration.run(std::mem::take(&mut batch).into(), session).await?;
                memory.release(&session.run.meter);
            }
        }
    }
    if !batch.is_empty() {
        iteration.run(batch.into(), session).await?;
    }
    session.host()?.renew().await?;
    let mut fields = iteration.report.fields();
    fields.push((
        "timeTaken",
        Value::Integer(session.host()?.now().saturating_sub(began).as_secs().cast_signed()),
    ));
    call.one_row(&fields)
}

/// The statement for a batch. One that imports its parameters itself stays as it is.
fn prepare(action: &str, mode: BatchMode, columns: &[Arc<str>]) -> (String, BatchMode) {
    let words = Vec::from_iter(action.split_whitespace()).join(" ").to_lowercase();
    let names = &mut columns.iter().map(|name| &**name);
    match mode {
        _ if columns.iter().any(|name| words.contains(&format!("${} as ", name.to_lowercase()))) => {
            (action.to_owned(), BatchMode::Single)
        }
        BatchMode::Single => (import(names, "$") + action, mode),
        BatchMode::Unwound if !words.contains("unwind $_batch as ") => {
            (format!("UNWIND $_batch AS _batch {}{action}", import(names, "_batch.")), mode)
        }
        BatchMode::Unwound | BatchMode::Whole => (action.to_owned(), mode),
    }
}

impl Iteration {
    async fn run(&mut self, batch: Arc<Vec<Value>>, session: &mut DynContext<'_>) -> Result<(), Error> {
        let (mut conflicts, mut retries) = (0, 0);
        let message = loop {
            match self.attempt(&batch, SideKind::Writer { is_retry: conflicts > 0 }, session).await {
                Ok(true) => break None,
                Ok(false) if conflicts < BATCH_ATTEMPTS => conflicts += 1,
                Ok(false) => {
                    break Some(format!(
                        "A batch met other transactions {BATCH_ATTEMPTS} times: lower batchSize"
                    ));
                }
                Err(error) if !is_caused_by_data(&error) => return Err(error),
                Err(_) if retries < self.retries_max => retries += 1,
                Err(error) => break Some(error.message),
            }
        };
        let (report, has_failed) = (&mut self.report, usize::from(message.is_some()));
        if let Some(message) = message {
            let rows =
                self.reported_rows.map(|most| list(batch.iter().take(most.saturating_add(1)).cloned()));
            report.memory.retain(&rows, message.len(), NAME, &session.run.meter)?;
            report
                .failed_rows
                .extend(rows.map(|rows| (report.batches.iter().sum::<usize>().to_string().into(), rows)));
            *report.errors.entry(message).or_default() += 1;
        } else {
            session.run.committed_rows += batch.len();
        }
        report.batches[has_failed] += 1;
        report.rows[has_failed] += batch.len();
        report.retries += retries;
        Ok(())
    }

    /// Returns false after a conflict.
    async fn attempt(
        &mut self,
        batch: &Arc<Vec<Value>>,
        kind: SideKind,
        session: &mut DynContext<'_>,
    ) -> Result<bool, Error> {
        let (mut side, whole) = (session.begin_side(kind).await?, Value::List(Arc::clone(batch)));
        side.run.counters = self.report.counters;
        let mut parameters = self.parameters.clone();
        parameters.insert("_batch".into(), whole);
        side.read_again(&[Row { origin: 0, values: vec![Value::Map(parameters.clone().into())] }], &[0])
            .await?;
        let runs = if self.mode == BatchMode::Single { &batch[..] } else { &[Value::Null] };
        for (done, row) in (self.report.rows.iter().sum()..).zip(runs) {
            parameters.insert("_count".into(), count(done));
            if let Value::Map(row) = row {
                parameters.extend(Map::clone(row));
            }
            self.action.execute(parameters.clone(), &mut side).await?;
        }
        side.settle_deletes().await?;
        let is_committed = side.host()?.commit_side().await?;
        if is_committed {
            self.report.counters = side.run.counters;
        }
        Ok(is_committed)
    }
}

impl Report {
    fn fields(self) -> Fields {
        let errors = map(self.errors.into_iter().map(|(message, times)| (message, count(times))));
        let tally = |[committed, failed]: [usize; 2]| {
            map([
                ("total", count(committed + failed)),
                ("committed", count(committed)),
                ("failed", count(failed)),
                ("errors", errors.clone()),
            ])
        };
        let names = [
            "nodesCreated",
            "nodesDeleted",
            "relationshipsCreated",
            "relationshipsDeleted",
            "propertiesSet",
            "labelsAdded",
            "labelsRemoved",
        ];
        let updates = self.counters.named().map(|(_, number)| Value::Integer(number.cast_signed()));
        vec![
            ("batches", count(self.batches.iter().sum())),
            ("total", count(self.rows.iter().sum())),
            ("committedOperations", count(self.rows[0])),
            ("failedOperations", count(self.rows[1])),
            ("failedBatches", count(self.batches[1])),
            ("retries", count(self.retries)),
            ("batch", tally(self.batches)),
            ("operations", tally(self.rows)),
            ("errorMessages", errors),
            ("wasTerminated", Value::Boolean(false)),
            ("failedParams", Value::Map(self.failed_rows.into())),
            ("updateStatistics", map(names.into_iter().zip(updates))),
        ]
    }
}
