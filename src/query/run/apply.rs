//! Plans inside of plans: OPTIONAL MATCH, CALL { }, UNION, and subqueries in expressions.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    super::{
        error::Error,
        eval::{Values, evaluate, kind_name, nest, put},
        graph::Graph,
        plan::{Expr, Operator, Plan, Rollup, Slot},
        value::Value,
    },
    BATCH, Output, Pipeline, Row, Run, Session, Stage, State, memory,
    rows::weight,
};

/// A plan that runs for some rows.
#[derive(Debug)]
pub(super) struct Inner {
    rows: Vec<Row>,
    pipeline: Pipeline,
    /// Of a union: which of its plans.
    part: usize,
    /// Where the description of that plan begins.
    place: usize,
    /// Rows that the plan found something for.
    is_met: Vec<bool>,
}

impl Inner {
    pub(super) fn close(&mut self, run: &mut Run) {
        self.pipeline.close(run);
    }
}

fn arguments(rows: &[Row]) -> Vec<Values> {
    rows.iter().map(|row| row.values.clone()).collect()
}

impl Stage {
    pub(super) async fn apply<G: Graph>(
        &mut self,
        operator: &Operator,
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        match operator {
            Operator::Optional { plan, slots } => self.optional(plan, slots, session).await,
            Operator::Rollup { plan, kind, slot } => self.rollup(plan, kind, *slot, session).await,
            Operator::Call { plan, columns, writes } => self.join(plan, columns, *writes, session).await,
            Operator::Perform { plan, list } => self.perform(plan, list.as_ref(), session).await,
            Operator::Union(plans) => self.union(plans, session).await,
            _ => Ok(Output::Finished),
        }
    }

    /// Begins a plan for the next rows, unless one is running. `None`: there are no rows.
    fn enter(&mut self, plan: &Plan, max: usize) -> Option<&mut Inner> {
        if !matches!(self.state, State::Inner(_)) {
            let rows = self.inbox.take_many(max)?;
            let pipeline = Pipeline::new(plan, self.place + 1, arguments(&rows));
            let is_met = vec![false; rows.len()];
            self.state = State::Inner(Inner { rows, pipeline, part: 0, place: self.place + 1, is_met });
        }
        if let State::Inner(inner) = &mut self.state { Some(inner) } else { None }
    }

    async fn optional<G: Graph>(
        &mut self,
        plan: &Plan,
        slots: &[Slot],
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        let Some(inner) = self.enter(plan, BATCH) else { return Ok(self.inbox.wait()) };
        if let Some(mut found) = inner.pipeline.next(plan, session).await? {
            for row in &mut found {
                inner.is_met[row.origin] = true;
                row.origin = inner.rows[row.origin].origin;
            }
            return Ok(Output::Rows(found));
        }
        inner.close(&mut session.run);
        let rows = std::mem::take(&mut inner.rows).into_iter().zip(&inner.is_met);
        let unmet = rows.filter(|(_, is_met)| !**is_met).map(|(mut row, _)| {
            slots.iter().for_each(|slot| put(&mut row.values, *slot, Value::Null));
            row
        });
        let unmet = unmet.collect();
        self.state = State::New;
        Ok(Output::Rows(unmet))
    }

    async fn rollup<G: Graph>(
        &mut self,
        plan: &Plan,
        kind: &Rollup,
        slot: Slot,
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        let Some(mut rows) = self.inbox.take_many(BATCH) else { return Ok(self.inbox.wait()) };
        let mut pipeline = Pipeline::new(plan, self.place + 1, arguments(&rows));
        let mut counts = vec![0_i64; rows.len()];
        let mut lists = vec![Vec::new(); rows.len()];
        while let Some(found) = pipeline.next(plan, session).await? {
            let mut held = 0;
            for mut row in found {
                counts[row.origin] += 1;
                if let Rollup::Collect(value) = kind {
                    let value = evaluate(value, &mut row.values, &session.run.env())?;
                    held += memory::weight(&value);
                    lists[row.origin].push(value);
                }
            }
            self.hold(held, "A subquery", &mut session.run)?;
        }
        pipeline.close(&mut session.run);
        for ((row, count), list) in rows.iter_mut().zip(counts).zip(lists) {
            let value = match kind {
                Rollup::Exists => Value::Boolean(count > 0),
                Rollup::Count => Value::Integer(count),
                Rollup::Collect(_) => nest(list)?,
            };
            put(&mut row.values, slot, value);
        }
        self.release(&mut session.run);
        Ok(Output::Rows(rows))
    }

    /// `CALL { .. RETURN .. }`
    async fn join<G: Graph>(
        &mut self,
        plan: &Plan,
        columns: &[Slot],
        writes: bool,
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        if writes {
            return self.join_in_order(plan, columns, session).await;
        }
        let Some(inner) = self.enter(plan, BATCH) else { return Ok(self.inbox.wait()) };
        let Some(found) = inner.pipeline.next(plan, session).await? else {
            inner.close(&mut session.run);
            self.state = State::New;
            return Ok(Output::Rows(Vec::new()));
        };
        Ok(Output::Rows(
            found.into_iter().map(|found| joined(&inner.rows[found.origin], found, columns)).collect(),
        ))
    }

    /// Where the subquery writes, each row sees what was written for those before, and no row is read meanwhile.
    async fn join_in_order<G: Graph>(
        &mut self,
        plan: &Plan,
        columns: &[Slot],
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        let Some(rows) = self.gather("CALL", &mut session.run)? else { return Ok(self.inbox.wait()) };
        let mut results = Vec::new();
        for mut row in rows {
            session.run.changes.refresh(&mut row.values);
            let mut pipeline = Pipeline::new(plan, self.place + 1, vec![row.values.clone()]);
            while let Some(found) = pipeline.next(plan, session).await? {
                self.hold(weight(&found), "CALL", &mut session.run)?;
                results.extend(found.into_iter().map(|found| joined(&row, found, columns)));
            }
            pipeline.close(&mut session.run);
        }
        results.iter_mut().for_each(|row| session.run.changes.refresh(&mut row.values));
        self.done(results)
    }

    /// `CALL { .. }` without RETURN, and FOREACH.
    async fn perform<G: Graph>(
        &mut self,
        plan: &Plan,
        list: Option<&(Expr, Slot)>,
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        let Some(mut rows) = self.gather("CALL", &mut session.run)? else { return Ok(self.inbox.wait()) };
        let is_at_once = list.is_none() && keeps_order(plan);
        if is_at_once {
            rows.iter_mut().for_each(|row| session.run.changes.refresh(&mut row.values));
            for rows in rows.chunks(BATCH) {
                self.run_out(plan, arguments(rows), session).await?;
            }
        }
        for row in rows.iter_mut().filter(|_| !is_at_once) {
            session.run.changes.refresh(&mut row.values);
            let Some((list, slot)) = list else {
                self.run_out(plan, vec![row.values.clone()], session).await?;
                continue;
            };
            let items = match evaluate(list, &mut row.values, &session.run.env())? {
                Value::List(items) => items,
                Value::Null => Arc::default(),
                other => {
                    let message = format!("FOREACH goes through a list, not through {}", kind_name(&other));
                    return Err(Error::type_mismatch(message));
                }
            };
            for item in items.iter() {
                let mut values = row.values.clone();
                put(&mut values, *slot, item.clone());
                session.run.changes.refresh(&mut values);
                self.run_out(plan, vec![values], session).await?;
            }
        }
        rows.iter_mut().for_each(|row| session.run.changes.refresh(&mut row.values));
        self.done(rows)
    }

    /// Runs a plan for what it does.
    async fn run_out<G: Graph>(
        &self,
        plan: &Plan,
        rows: Vec<Values>,
        session: &mut Session<G>,
    ) -> Result<(), Error> {
        let mut pipeline = Pipeline::new(plan, self.place + 1, rows);
        while pipeline.next(plan, session).await?.is_some() {}
        pipeline.close(&mut session.run);
        Ok(())
    }

    async fn union<G: Graph>(&mut self, plans: &[Plan], session: &mut Session<G>) -> Result<Output, Error> {
        let Some(first) = plans.first() else { return Ok(Output::Finished) };
        let Some(inner) = self.enter(first, BATCH) else { return Ok(self.inbox.wait()) };
        if let Some(mut found) = inner.pipeline.next(&plans[inner.part], session).await? {
            found.iter_mut().for_each(|row| row.origin = inner.rows[row.origin].origin);
            return Ok(Output::Rows(found));
        }
        inner.close(&mut session.run);
        inner.place += plans[inner.part].iter().map(Operator::size).sum::<usize>();
        inner.part += 1;
        let Some(plan) = plans.get(inner.part) else {
            self.state = State::New;
            return Ok(Output::Rows(Vec::new()));
        };
        inner.pipeline = Pipeline::new(plan, inner.place, arguments(&inner.rows));
        Ok(Output::Rows(Vec::new()))
    }

    /// Passes on the rows of an operator that took them all.
    pub(super) fn done(&mut self, rows: Vec<Row>) -> Result<Output, Error> {
        // What remains in the inbox is nothing, and it is complete: the next call says so.
        self.state = State::Count(BTreeMap::new());
        Ok(Output::Rows(rows))
    }
}

/// Whether a plan does for many rows at once what it does for one after the other: then they share its questions to the graph.
fn keeps_order(plan: &Plan) -> bool {
    let only_imports = |operator: &Operator| matches!(operator, Operator::Project { items, .. } if items.iter().all(|item| matches!(item, Expr::Slot(_))));
    matches!(&plan[..], [before @ .., Operator::Merge(_) | Operator::Delete { detaches: true, .. }] if before.iter().all(only_imports))
}

/// An outer row with the columns of an inner one.
fn joined(outer: &Row, mut inner: Row, columns: &[Slot]) -> Row {
    let mut row = outer.clone();
    for (place, slot) in columns.iter().enumerate() {
        put(
            &mut row.values,
            *slot,
            inner.values.get_mut(place).map_or(Value::Null, |value| std::mem::replace(value, Value::Null)),
        );
    }
    row
}
