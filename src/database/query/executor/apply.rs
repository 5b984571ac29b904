//! Correlated joins: OPTIONAL MATCH, a CALL { } that only reads, a MATCH that keeps its input's order, and UNION.

use crate::{
    eval::put,
    executor::{DynContext, Output, Pipeline, Row, Run, Stage, State, arguments, memory},
    model::{error::Error, value::Value},
    plan::{Names, Operator, Plan, RowOrder, Slot},
};

/// Bytes of results that are buffered to restore their order, and the part of the statement's limit that they may take.
const BUFFER_BYTES_MAX: usize = 32 << 20;
const BUFFER_SHARE: usize = 8;
/// The factor by which the number of input rows adapts to that.
const GROWTH: usize = 4;

/// A plan that runs for some rows.
#[derive(Debug)]
pub(super) struct Inner {
    rows: Vec<Row>,
    pub(super) pipeline: Pipeline,
    /// Of a union: which of its plans.
    part: usize,
    /// Where the description of that plan begins.
    place: usize,
    /// For each input row, whether the plan has found a match.
    is_met: Vec<bool>,
}

/// How an inner plan's rows become output.
#[derive(Clone, Copy)]
pub(super) enum Join<'a> {
    /// They extend their input rows already.
    Inner,
    /// The same, and an input row without a match stays, with null in these slots.
    Outer(&'a [Slot]),
    /// Their columns go into these slots of the input row.
    Columns(&'a [Slot]),
}

impl Inner {
    pub(super) fn new(plan: &Plan, place: usize, rows: Vec<Row>) -> Self {
        let pipeline = Pipeline::new(plan, place, arguments(&rows));
        Self { is_met: vec![false; rows.len()], rows, pipeline, part: 0, place }
    }

    /// The next output rows, whose origins are places in `self.rows`.
    pub(super) async fn next(
        &mut self,
        plan: &Plan,
        join: Join<'_>,
        session: &mut DynContext<'_>,
    ) -> Result<Option<Vec<Row>>, Error> {
        if let Some(mut found) = self.pipeline.next(plan, session).await? {
            for row in &mut found {
                self.is_met[row.origin] = true;
                if let Join::Columns(columns) = join {
                    row.values =
                        joined(&self.rows[row.origin], std::mem::take(&mut row.values), columns).values;
                }
            }
            return Ok(Some(found));
        }
        let Join::Outer(slots) = join else { return Ok(None) };
        let unmet = self.is_met.drain(..).enumerate().filter(|(_, is_met)| !is_met).map(|(origin, _)| {
            let mut values = self.rows[origin].values.clone();
            slots.iter().for_each(|slot| put(&mut values, *slot, Value::Null));
            Row { origin, values }
        });
        Ok(Some(Vec::from_iter(unmet)).filter(|rows| !rows.is_empty()))
    }

    /// Gives output rows the origins of their input rows.
    pub(super) fn restore_origins(&self, rows: &mut [Row]) {
        rows.iter_mut().for_each(|row| row.origin = self.rows[row.origin].origin);
    }

    fn output(&self, mut rows: Vec<Row>) -> Output {
        self.restore_origins(&mut rows);
        Output::Rows(rows)
    }
}

impl Stage {
    pub(super) async fn apply(
        &mut self,
        plan: &Plan,
        join: Join<'_>,
        order: RowOrder,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if let State::New = self.state {
            let first = if order == RowOrder::InputPrefix { 1 } else { session.run.batch };
            let batch = self.batch.unwrap_or(first);
            let Some(rows) = self.inbox.take_many(batch) else { return Ok(self.inbox.wait()) };
            let inner = Inner::new(plan, self.place + 1, rows);
            if order != RowOrder::Any && inner.rows.len() > 1 {
                return self.apply_in_order(inner, plan, join, session).await;
            }
            // The matches of a single row need no sorting, however many they are.
            if order != RowOrder::Any {
                self.batch = Some(self.batch_max(&session.run).min(batch * GROWTH));
            }
            self.state = State::Inner(inner);
        }
        let State::Inner(inner) = &mut self.state else { return Ok(Output::Finished) };
        match inner.next(plan, join, session).await {
            Ok(Some(found)) => return Ok(inner.output(found)),
            Ok(None) => {}
            Err(error) if inner.is_met.contains(&true) => return Err(error),
            Err(error) => {
                let rows = std::mem::take(&mut inner.rows);
                return self.retry_with_fewer(rows, error, &mut session.run);
            }
        }
        self.reset(&session.run.meter);
        Ok(Output::Rows(Vec::new()))
    }

    /// Buffers all matches of some rows and sorts them. If they do not fit, it starts again with fewer rows: the plan only reads.
    async fn apply_in_order(
        &mut self,
        mut inner: Inner,
        plan: &Plan,
        join: Join<'_>,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let bytes_max = BUFFER_BYTES_MAX.min(session.run.meter.bytes_max() / BUFFER_SHARE);
        let (mut buffer, before, count) = (Vec::new(), session.run.meter.held_bytes(), inner.rows.len());
        loop {
            let found = match inner.next(plan, join, session).await {
                Ok(Some(found)) => found,
                Ok(None) => break,
                Err(error) => {
                    drop((inner.pipeline, buffer));
                    return self.retry_with_fewer(inner.rows, error, &mut session.run);
                }
            };
            let meter = &session.run.meter;
            let bytes = memory::rows_bytes(&found, meter);
            // Large values in the rows are charged apart from them.
            let is_crowding = meter.is_under_pressure() && meter.held_bytes() > before + bytes_max;
            if self.held.bytes() + bytes > bytes_max || is_crowding {
                inner.pipeline.close(meter);
                self.held.release(meter);
                self.inbox.put_back(inner.rows);
                self.batch = Some(count.div_ceil(GROWTH));
                return Ok(Output::Rows(Vec::new()));
            }
            self.held.add(bytes, "Keeping the order of rows", meter)?;
            buffer.extend(found);
        }
        if self.held.bytes() < bytes_max / (2 * GROWTH) {
            self.batch = Some(self.batch_max(&session.run).min(count * GROWTH));
        }
        self.held.release(&session.run.meter);
        buffer.sort_by_key(|row| row.origin);
        Ok(inner.output(buffer))
    }

    /// An inner plan that only reads has failed for these rows, before any output. If it lacked memory, it gets fewer at a time.
    pub(super) fn retry_with_fewer(
        &mut self,
        rows: Vec<Row>,
        error: Error,
        run: &mut Run,
    ) -> Result<Output, Error> {
        run.is_out_of_memory |= rows.len() == 1;
        if error.code != Error::MEMORY || run.is_out_of_memory {
            return Err(error);
        }
        self.batch_max = Some(rows.len().div_ceil(GROWTH * GROWTH));
        self.batch = self.batch_max;
        self.inbox.put_back(rows);
        self.reset(&run.meter);
        run.meter.sweep();
        Ok(Output::Rows(Vec::new()))
    }

    fn batch_max(&self, run: &Run) -> usize {
        self.batch_max.unwrap_or(run.batch)
    }

    pub(super) async fn union(
        &mut self,
        parts: &[(Plan, Names)],
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if let (State::New, Some((first, _))) = (&self.state, parts.first()) {
            let Some(rows) = self.inbox.take_many(session.run.batch) else { return Ok(self.inbox.wait()) };
            self.state = State::Inner(Inner::new(first, self.place + 1, rows));
        }
        let State::Inner(inner) = &mut self.state else { return Ok(Output::Finished) };
        let (plan, _) = &parts[inner.part];
        if let Some(found) = inner.next(plan, Join::Inner, session).await? {
            return Ok(inner.output(found));
        }
        inner.place += plan.iter().map(Operator::size).sum::<usize>();
        inner.part += 1;
        match parts.get(inner.part) {
            Some((plan, _)) => inner.pipeline = Pipeline::new(plan, inner.place, arguments(&inner.rows)),
            None => self.reset(&session.run.meter),
        }
        Ok(Output::Rows(Vec::new()))
    }
}

/// An outer row with the columns of an inner one.
pub(super) fn joined(outer: &Row, inner: Vec<Value>, columns: &[Slot]) -> Row {
    let mut row = outer.clone();
    for (slot, value) in columns.iter().zip(inner.into_iter().chain(std::iter::repeat(Value::Null))) {
        put(&mut row.values, *slot, value);
    }
    row
}
