//! ORDER BY, with a top-k where a LIMIT follows.

use super::{
    Halt, Output, Run, Stage, State,
    batch::{Batch, Column},
    ordering::{SortColumn, SortOrder},
    rows::row_count,
    sorter::Sorter,
};
use crate::{
    Value,
    plan::{Expr, SortKey},
};

#[derive(Debug)]
pub(super) struct Sorting {
    /// Its batches have the keys before the slots.
    sorter: Sorter,
    /// No further row can be among the wanted ones.
    has_enough: bool,
    /// The rows that it lacks for its limit.
    missing: u64,
}

impl Stage {
    /// Whether it is a top-k of one input row's matches, and has k of them.
    pub(super) fn is_full_top(&self) -> bool {
        self.origins == 1 && matches!(&self.state, State::Sort(sorting) if sorting.missing == 0)
    }

    /// Drops the rows of the plan's first operator that cannot enter this top-k any more.
    pub(super) fn apply_cutoff(&self, batch: Batch, run: &Run) -> Batch {
        let (State::Sort(sorting), Some(slot)) = (&self.state, self.annotation.cutoff_slot) else {
            return batch;
        };
        let (Some((last, row)), Column::Entities(kind, ids)) = (sorting.sorter.cutoff(0), batch.column(slot))
        else {
            return batch;
        };
        let table = run.projection().table(*kind);
        let cutoff = match last.column(0) {
            Column::Entities(_, ids) => *table.identity(ids[row]),
            column if let Value::Node(node) = &*column.value(row) => node.id.0,
            _ => return batch,
        };
        let is_wanted = |identity: &[u8; 32]| identity[0] <= cutoff[0] && *identity <= cutoff;
        let wanted = Vec::from_iter(
            (0..).zip(ids).filter(|(_, id)| is_wanted(table.identity(**id))).map(|(row, _)| row),
        );
        batch.keep(&wanted)
    }

    pub(super) fn sort(&mut self, keys: &[SortKey], limit: Option<&Expr>, run: &Run) -> Result<Output, Halt> {
        let mut sorting = match std::mem::take(&mut self.state) {
            State::Sort(sorting) => sorting,
            _ => {
                let limit =
                    limit.map(|limit| row_count(limit, "LIMIT", run)).transpose()?.unwrap_or(u64::MAX);
                let order = keys
                    .iter()
                    .enumerate()
                    .map(|(column, key)| SortColumn { column, is_descending: key.is_descending });
                Box::new(Sorting {
                    sorter: Sorter::top(SortOrder(order.collect()), "ORDER BY", limit),
                    has_enough: false,
                    missing: limit,
                })
            }
        };
        let output = self.advance_sort(&mut sorting, keys, run);
        self.state = State::Sort(sorting);
        output
    }

    fn advance_sort(&mut self, sorting: &mut Sorting, keys: &[SortKey], run: &Run) -> Result<Output, Halt> {
        let Sorting { sorter, has_enough, missing } = sorting;
        if !*has_enough {
            if let Some((mut batch, columns)) = self.evaluate_next(keys.iter().map(|key| &key.value), run)? {
                batch.retain_slots(&self.annotation.demand.live);
                batch.columns.splice(0..0, columns);
                let last = (self.annotation.is_presorted && self.origins == 1)
                    .then(|| batch.slice(batch.len() - 1..batch.len()));
                *missing = missing.saturating_sub(batch.total_weight());
                sorter.push(batch, run)?;
                if let Some((last, cutoff)) = last.zip(sorter.cutoff(0)) {
                    *has_enough = sorter.order.0[0].compare((&last, 0), cutoff, run)?.is_gt();
                }
                return Ok(Output::NOTHING_YET);
            }
            if !self.inbox.is_complete {
                return Ok(Output::NeedsInput);
            }
        }
        Ok(sorter.next(run)?.map_or(Output::Finished, |mut batch| {
            batch.columns.drain(..keys.len());
            Output::Batch(batch)
        }))
    }
}
