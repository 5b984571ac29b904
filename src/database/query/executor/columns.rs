//! Filters and projections of column batches.

use super::{
    Halt, Output, Run, Stage,
    batch::{Batch, Column},
    vector::Evaluator,
};
use crate::plan::{Expr, Operator};

impl Stage {
    pub(super) fn transform_batch(&mut self, operator: &Operator, run: &Run) -> Result<Output, Halt> {
        let batch = match operator {
            Operator::Filter(conditions) => {
                let is_light = || conditions.iter().all(Expr::is_light);
                let passed =
                    self.inbox.evaluate(is_light, run, |batch| passing_rows(conditions, batch, run))?;
                passed.map(|(batch, rows)| match rows.len() == batch.len() {
                    true => batch,
                    false => batch.select_slots(&rows, &self.annotation.demand.live),
                })
            }
            Operator::Extend(values) => {
                let exprs = values.iter().map(|(_, value)| value);
                self.evaluate_next(exprs, run)?.map(|(mut batch, columns)| {
                    values.iter().zip(columns).for_each(|((slot, _), column)| batch.set(*slot, column));
                    batch
                })
            }
            Operator::Project { keep, items, .. } => {
                self.evaluate_next(items.iter(), run)?.map(|(mut batch, columns)| {
                    batch.columns.resize(*keep, Column::NULL);
                    batch.columns.extend(columns);
                    batch
                })
            }
            _ => unreachable!("no other operator only transforms its batches"),
        };
        Ok(batch.map_or_else(|| self.inbox.wait(), Output::Batch))
    }

    /// The next chunk of the input, with the values of some expressions.
    pub(super) fn evaluate_next<'e>(
        &mut self,
        exprs: impl Iterator<Item = &'e Expr> + Clone,
        run: &Run,
    ) -> Result<Option<(Batch, Vec<Column>)>, Halt> {
        let mut all = exprs.clone();
        self.inbox.evaluate(|| all.all(Expr::is_light), run, |batch| Evaluator { run, batch }.columns(exprs))
    }
}

/// The rows that meet all conditions. Each condition sees only the rows that have met those before it.
fn passing_rows(conditions: &[Expr], batch: &Batch, run: &Run) -> Result<Vec<u32>, Halt> {
    let mut rows = Vec::from_iter(0..batch.len() as u32);
    for condition in conditions {
        let truths = match rows.len() {
            0 => break,
            all if all == batch.len() => Evaluator { run, batch }.truths(condition)?,
            _ => {
                Evaluator { run, batch: &batch.select_slots(&rows, &condition.slots().into_iter().collect()) }
                    .truths(condition)?
            }
        };
        let mut kept = 0;
        for (place, truth) in truths.into_iter().enumerate() {
            rows[kept] = rows[place];
            kept += usize::from(truth == Some(true));
        }
        rows.truncate(kept);
    }
    Ok(rows)
}
