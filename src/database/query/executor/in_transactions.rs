//! `CALL { } IN TRANSACTIONS`.
//!
//! The input is read from the statement's first snapshot, a batch at a time, so no batch can feed it.

use std::{collections::VecDeque, mem::take, sync::Arc};

use kotoba_base::hashed::HashSet;

use crate::{
    eval::{Overlay, put},
    executor::{
        BATCH, DynContext, Output, Pipeline, Row, Run, STEP_WORK, Stage, State, arguments,
        context::EntityIds, rows::row_count,
    },
    model::{
        error::Error,
        meter::{MemoryReservation, Meter, node_bytes, relationship_bytes},
        value::Value,
    },
    parser::ast::OnError,
    plan::{Batches, Consumer, Slot},
};

const NAME: &str = "CALL { } IN TRANSACTIONS";
/// Attempts of a batch that conflicts with other transactions.
pub(crate) const BATCH_ATTEMPTS: usize = 32;

/// What the stage keeps between batches.
#[derive(Debug, Default)]
pub(super) struct Batching {
    input: VecDeque<Row>,
    input_memory: MemoryReservation,
    /// Rows that later clauses get after the last batch.
    withheld: Vec<Row>,
    has_begun: bool,
    /// A batch has failed under `ON ERROR BREAK`.
    is_broken: bool,
}

impl Stage {
    pub(super) async fn batches(
        &mut self,
        batches: &Batches,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let size =
            usize::try_from(row_count(&batches.rows, "OF .. ROWS", &session.run)?).unwrap_or(usize::MAX);
        if size == 0 {
            return Err(Error::run(
                Error::ARGUMENT,
                "NumberOutOfRange",
                "A transaction takes at least 1 row",
            ));
        }
        let mut state =
            if let State::Batches(state) = take(&mut self.state) { state } else { Box::default() };
        for row in self.inbox.rows.drain(..) {
            row.retain(&mut state.input_memory, NAME, &session.run.meter)?;
            state.input.push_back(row);
        }
        let is_last = self.inbox.is_complete;
        if !is_last
            && (state.input.len() < size || batches.follows_batches || !session.graph.keeps_input_snapshot())
        {
            self.state = State::Batches(state);
            return Ok(Output::NeedsInput);
        }
        if std::mem::replace(&mut state.has_begun, true) {
            session.graph.swap_input_snapshot();
        } else {
            // Nothing is written yet. This commit keeps the reads of the input out of the first batch's read set.
            session.graph.commit_batch().await?;
        }
        let (mut results, held) = (Vec::new(), self.held.bytes());
        while state.input.len() >= size || is_last && !state.input.is_empty() {
            let waiting = state.input.len();
            let batch: Vec<_> = state.input.drain(..size.min(waiting)).collect();
            results.extend(self.batch_with_status(batches, &batch, &mut state.is_broken, session).await?);
            state.input_memory.release_part(batch.len(), waiting, &session.run.meter);
        }
        if is_last {
            state.withheld.append(&mut results);
            session.read_again(&state.withheld, &batches.exports).await?;
            return Ok(self.done(state.withheld, &session.run));
        }
        // The clauses before must not see what the batches have changed.
        session.read_again(&[], &[]).await?;
        session.graph.swap_input_snapshot();
        if state.withheld.is_empty() && can_pass_on(&results, batches, &session.run.meter)? {
            self.held.release_bytes(self.held.bytes() - held, &session.run.meter);
        } else {
            state.withheld.append(&mut results);
        }
        self.state = State::Batches(state);
        Ok(Output::Rows(results))
    }

    /// The rows of a batch that fails or is skipped stay, with null in the subquery's columns.
    async fn batch_with_status(
        &mut self,
        batches: &Batches,
        rows: &[Row],
        is_broken: &mut bool,
        session: &mut DynContext<'_>,
    ) -> Result<Vec<Row>, Error> {
        let (counters, held, is_started) = (session.run.counters, self.held.bytes(), !*is_broken);
        let outcome = if is_started { Some(self.batch(batches, rows, session).await) } else { None };
        let (mut results, message) = match outcome {
            Some(Ok(results)) => {
                session.run.committed_rows += rows.len();
                (Some(results), Value::Null)
            }
            Some(Err(error)) if batches.on_error == OnError::Fail || !is_caused_by_data(&error) => {
                return Err(error);
            }
            Some(Err(error)) => {
                session.graph.roll_back_batch().await?;
                session.forget_deletes();
                (session.run.counters, *is_broken) = (counters, batches.on_error == OnError::Break);
                self.held.release_bytes(self.held.bytes() - held, &session.run.meter);
                (None, Value::String(error.message.into()))
            }
            None => (None, Value::Null),
        };
        let status = [
            ("started", Value::Boolean(is_started)),
            ("committed", Value::Boolean(results.is_some())),
            ("transactionId", Value::Null),
            ("errorMessage", message),
        ];
        if results.is_none() {
            let kept = rows.iter().map(|row| self.exported(row, &batches.exports, &session.run.meter));
            results = Some(kept.collect::<Result<_, _>>()?);
        }
        let mut results = results.unwrap_or_default();
        if let Some(slot) = batches.status {
            let status = Value::Map(Arc::new(status.map(|(name, value)| (name.into(), value)).into()));
            results.iter_mut().for_each(|row| put(&mut row.values, slot, status.clone()));
        }
        Ok(results)
    }

    fn exported(&mut self, row: &Row, exports: &[Slot], meter: &Meter) -> Result<Row, Error> {
        let mut result = Row::default();
        for slot in exports.iter().filter(|slot| **slot < row.values.len()) {
            put(&mut result.values, *slot, row.values[*slot].clone());
        }
        result.retain(&mut self.held, NAME, meter).map(|()| result)
    }

    async fn batch(
        &mut self,
        batches: &Batches,
        rows: &[Row],
        session: &mut DynContext<'_>,
    ) -> Result<Vec<Row>, Error> {
        let Batches { plan, imports, exports, .. } = batches;
        let (counters, held) = (session.run.counters, self.held.bytes());
        for _ in 0..BATCH_ATTEMPTS {
            session.read_again(rows, imports).await?;
            let (mut pipeline, mut results) =
                (Pipeline::new(plan, self.place + 1, arguments(rows)), Vec::new());
            while let Some(found) = pipeline.next(plan, session).await? {
                for row in found {
                    results.push(self.exported(&row, exports, &session.run.meter)?);
                }
            }
            session.settle_deletes().await?;
            if session.graph.commit_batch().await? {
                return Ok(results);
            }
            session.run.counters = counters;
            self.held.release_bytes(self.held.bytes() - held, &session.run.meter);
        }
        Err(Error::run(
            Error::DATABASE,
            "",
            format!("A batch met other transactions {BATCH_ATTEMPTS} times: take fewer rows"),
        ))
    }
}

/// Whether `ON ERROR` applies. It does not to a statement that is stopped, or to a commit whose outcome is unknown.
pub(crate) fn is_caused_by_data(error: &Error) -> bool {
    ["Statement", "Schema", "Procedure"]
        .iter()
        .any(|class| error.code.strip_prefix("Neo.ClientError.").is_some_and(|rest| rest.starts_with(class)))
}

/// Whether later clauses give the same result for these rows now as after the last batch.
fn can_pass_on(rows: &[Row], batches: &Batches, meter: &Meter) -> Result<bool, Error> {
    Ok(match batches.consumer {
        Consumer::Graph => false,
        Consumer::Rows => entities_in(rows, &batches.exports, meter)?.len() == 0,
        Consumer::Count => true,
    })
}

impl Run {
    /// Once some rows are committed, the error must not be retryable.
    pub(crate) fn after_batches(&self, mut error: Error) -> Error {
        if self.committed_rows > 0 {
            error.message =
                format!("The first {} rows are committed. {}", self.committed_rows, error.message);
            if error.code.starts_with("Neo.TransientError") {
                error.code = Error::DATABASE;
            }
        }
        error
    }
}

impl DynContext<'_> {
    /// Reads the entities in the rows again. They come from an earlier transaction, so writing them would undo later updates.
    pub(crate) async fn read_again(&mut self, rows: &[Row], slots: &[Slot]) -> Result<(), Error> {
        let ids = entities_in(rows, slots, &self.run.meter)?;
        self.run.overlay = Overlay::default();
        self.run.overlay_memory.release(&self.run.meter);
        self.run.overlay_memory.add(ids.len() * EntityIds::ID_BYTES, NAME, &self.run.meter)?;
        for ids in Vec::from_iter(ids.nodes).chunks(BATCH) {
            self.checkpoint(STEP_WORK + ids.len()).await?;
            for (id, now) in ids.iter().zip(self.graph.nodes(ids).await?) {
                self.run.overlay_memory.add(now.as_deref().map_or(0, node_bytes), NAME, &self.run.meter)?;
                match now {
                    Some(node) => _ = self.run.overlay.nodes.insert(*id, node),
                    None => _ = self.run.overlay.deleted_nodes.insert(*id),
                }
            }
        }
        for ids in Vec::from_iter(ids.relationships).chunks(BATCH) {
            self.checkpoint(STEP_WORK + ids.len()).await?;
            for (id, now) in ids.iter().zip(self.graph.relationships(ids).await?) {
                self.run.overlay_memory.add(
                    now.as_deref().map_or(0, relationship_bytes),
                    NAME,
                    &self.run.meter,
                )?;
                match now {
                    Some(relationship) => _ = self.run.overlay.relationships.insert(*id, relationship),
                    None => _ = self.run.overlay.deleted_relationships.insert(*id),
                }
            }
        }
        Ok(())
    }
}

fn entities_in(rows: &[Row], slots: &[Slot], meter: &Meter) -> Result<EntityIds, Error> {
    let (mut ids, mut visited) = (EntityIds::default(), HashSet::default());
    for value in rows.iter().flat_map(|row| slots.iter().filter_map(|slot| row.values.get(*slot))) {
        find_entities(value, &mut ids, &mut visited, meter)?;
    }
    Ok(ids)
}

/// `visited` has the addresses of shared lists and maps, which are searched once.
fn find_entities(
    value: &Value,
    ids: &mut EntityIds,
    visited: &mut HashSet<usize>,
    meter: &Meter,
) -> Result<(), Error> {
    fn is_new<T>(shared: &Arc<T>, visited: &mut HashSet<usize>) -> bool {
        Arc::strong_count(shared) == 1 || visited.insert(Arc::as_ptr(shared).addr())
    }
    match value {
        Value::List(items) if is_new(items, visited) => {
            items.iter().try_for_each(|item| find_entities(item, ids, visited, meter))
        }
        Value::Map(map) if is_new(map, visited) => {
            map.values().try_for_each(|item| find_entities(item, ids, visited, meter))
        }
        _ => meter.tick(if ids.add(value) { 8 * meter.cost(value) } else { 1 }),
    }
}
