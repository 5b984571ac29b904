//! Subqueries that write: CALL { } and FOREACH. Each row sees what was written for the rows before it.

use crate::{
    eval::{Items, Values, put},
    executor::{DynContext, Output, Pipeline, Stage, apply::joined, arguments},
    model::{error::Error, text::kind_name, value::Value},
    plan::{Expr, Operator, Plan, Slot},
};

impl Stage {
    /// `CALL { .. RETURN .. }`
    pub(super) async fn call_for_each(
        &mut self,
        plan: &Plan,
        columns: &[Slot],
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let Some(rows) = self.all_input("CALL", &session.run.meter)? else { return Ok(Output::NeedsInput) };
        let (mut results, mut input) = (Vec::new(), std::mem::take(&mut self.held));
        for (left, row) in (1..=rows.len()).rev().zip(rows) {
            input.release_part(1, left, &session.run.meter);
            let mut pipeline = Pipeline::new(plan, self.place + 1, vec![row.values.clone()]);
            while let Some(found) = pipeline.next(plan, session).await? {
                for found in found {
                    let result = joined(&row, found.values, columns);
                    result.retain(&mut self.held, "CALL", &session.run.meter)?;
                    results.push(result);
                }
            }
        }
        Ok(self.done(results, &session.run))
    }

    /// `CALL { .. }` without RETURN, and FOREACH.
    pub(super) async fn perform(
        &mut self,
        plan: &Plan,
        list: Option<&(Expr, Slot)>,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let name = if list.is_some() { "FOREACH" } else { "CALL" };
        let Some(mut rows) = self.all_input(name, &session.run.meter)? else { return Ok(Output::NeedsInput) };
        let batch = if is_batchable(plan) { session.run.batch } else { 1 };
        let Some((list, slot)) = list else {
            for rows in rows.chunks(batch) {
                self.run_out(plan, arguments(rows), session).await?;
            }
            return Ok(self.done(rows, &session.run));
        };
        for row in &mut rows {
            let mut items = match Items::try_of(list, &mut row.values, &session.run.env())? {
                Ok(items) => items,
                Err(Value::Null) => continue,
                Err(other) => {
                    let message = format!("FOREACH goes through a list, not through {}", kind_name(&other));
                    return Err(Error::type_mismatch(message));
                }
            };
            while items.left() > 0 {
                let with_item = |item: Value| {
                    let mut values = row.values.clone();
                    put(&mut values, *slot, item);
                    values
                };
                let arguments = items.by_ref().take(batch).map(with_item).collect();
                self.run_out(plan, arguments, session).await?;
            }
        }
        Ok(self.done(rows, &session.run))
    }

    /// Runs a plan for its writes.
    async fn run_out(
        &self,
        plan: &Plan,
        rows: Vec<Values>,
        session: &mut DynContext<'_>,
    ) -> Result<(), Error> {
        let mut pipeline = Pipeline::new(plan, self.place + 1, rows);
        while pipeline.next(plan, session).await?.is_some() {}
        Ok(())
    }
}

/// Whether a plan does for many rows at once what it does for one after the other: then they share its requests to the graph.
fn is_batchable(plan: &Plan) -> bool {
    let only_imports = |operator: &Operator| matches!(operator, Operator::Project { items, .. } if items.iter().all(|item| matches!(item, Expr::Slot(_))));
    matches!(&plan[..], [before @ .., Operator::Merge(_) | Operator::Delete { .. } | Operator::Set(_) | Operator::Create(_)] if before.iter().all(only_imports))
}
