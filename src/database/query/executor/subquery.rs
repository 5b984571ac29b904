//! Subqueries in expressions. These operators fill slots, and keep their rows and the order.

use std::{mem::take, sync::Arc};

use crate::{
    eval::{Items, evaluate, put, truth},
    executor::{DynContext, Output, Pipeline, Row, Stage, arguments},
    model::{error::Error, value::Value},
    plan::{Expr, Plan, Rollup, Slot},
};

impl Stage {
    pub(super) async fn rollup(
        &mut self,
        plan: &Plan,
        kind: &Rollup,
        slot: Slot,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let batch = self.batch.unwrap_or(session.run.batch);
        let Some(mut rows) = self.inbox.take_many(batch) else { return Ok(self.inbox.wait()) };
        match self.results(plan, kind, &rows, session).await {
            Ok(results) => {
                rows.iter_mut().zip(results).for_each(|(row, result)| put(&mut row.values, slot, result));
            }
            Err(error) => return self.retry_with_fewer(rows, error, &mut session.run),
        }
        Ok(Output::Rows(rows))
    }

    /// The value of a subquery for each row.
    async fn results(
        &mut self,
        plan: &Plan,
        kind: &Rollup,
        rows: &[Row],
        session: &mut DynContext<'_>,
    ) -> Result<Vec<Value>, Error> {
        const NAME: &str = "A subquery";
        let mut pipeline = Pipeline::new(plan, self.place + 1, arguments(rows));
        let mut counts = vec![0_i64; rows.len()];
        let mut lists = vec![Vec::new(); rows.len()];
        while let Some(found) = pipeline.next(plan, session).await? {
            let env = session.run.env();
            for mut row in found {
                counts[row.origin] += 1;
                if let Rollup::Collect(value) = kind {
                    self.held.push(
                        &mut lists[row.origin],
                        evaluate(value, &mut row.values, &env)?,
                        NAME,
                        env.meter,
                    )?;
                }
            }
        }
        self.held.release(&session.run.meter);
        let results = counts.into_iter().zip(lists).map(|(count, list)| match kind {
            Rollup::Exists => Ok(Value::Boolean(count > 0)),
            Rollup::Count => Ok(Value::Integer(count)),
            Rollup::Collect(_) => session.run.meter.adopt(Value::List(Arc::new(list)), NAME),
        });
        results.collect()
    }

    pub(super) async fn conditional(
        &mut self,
        condition: &Expr,
        plan: &Plan,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let Some(mut rows) = self.inbox.take_many(session.run.batch) else { return Ok(self.inbox.wait()) };
        let mut chosen = Vec::new();
        for (place, row) in rows.iter_mut().enumerate() {
            if truth(condition, &mut row.values, &session.run.env())? == Some(true) {
                chosen.push(place);
            }
        }
        self.fill(plan, &mut rows, &chosen, session).await?;
        Ok(Output::Rows(rows))
    }

    /// All rows of a batch take their next item together, and so share their requests to the graph.
    pub(super) async fn reduce(
        &mut self,
        list: &Expr,
        slot: Slot,
        plan: &Plan,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let Some(mut rows) = self.inbox.take_many(session.run.batch) else { return Ok(self.inbox.wait()) };
        let mut open = Vec::new();
        for (place, row) in rows.iter_mut().enumerate() {
            open.extend(
                Items::coerced(list, &mut row.values, &session.run.env())?.map(|items| (place, items)),
            );
        }
        while !open.is_empty() {
            open.retain_mut(|(place, items)| {
                items.next().map(|item| put(&mut rows[*place].values, slot, item)).is_some()
            });
            let chosen: Vec<usize> = open.iter().map(|(place, _)| *place).collect();
            self.fill(plan, &mut rows, &chosen, session).await?;
        }
        Ok(Output::Rows(rows))
    }

    /// Runs a plan that only fills slots, on the rows at some places.
    async fn fill(
        &self,
        plan: &Plan,
        rows: &mut [Row],
        chosen: &[usize],
        session: &mut DynContext<'_>,
    ) -> Result<(), Error> {
        if chosen.is_empty() {
            return Ok(());
        }
        let arguments = chosen.iter().map(|place| take(&mut rows[*place].values)).collect();
        let mut pipeline = Pipeline::new(plan, self.place + 1, arguments);
        while let Some(filled) = pipeline.next(plan, session).await? {
            filled.into_iter().for_each(|row| rows[chosen[row.origin]].values = row.values);
        }
        Ok(())
    }
}
