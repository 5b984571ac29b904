//! ORDER BY, with a top-k where a LIMIT follows.

use super::{
    Halt, Output, Run, Stage, State,
    ordering::{SortColumn, SortOrder},
    rows::row_count,
    sorter::Sorter,
};
use crate::plan::{Expr, SortKey};

#[derive(Debug)]
pub(super) struct Sorting {
    /// Its batches have the keys before the slots.
    sorter: Sorter,
    /// No further row can be among the wanted ones.
    has_enough: bool,
}

impl Stage {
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
                })
            }
        };
        let output = self.advance_sort(&mut sorting, keys, run);
        self.state = State::Sort(sorting);
        output
    }

    fn advance_sort(&mut self, sorting: &mut Sorting, keys: &[SortKey], run: &Run) -> Result<Output, Halt> {
        let Sorting { sorter, has_enough } = sorting;
        if !*has_enough {
            if let Some((mut batch, columns)) = self.evaluate_next(keys.iter().map(|key| &key.value), run)? {
                batch.retain_slots(&self.annotation.demand.live);
                batch.columns.splice(0..0, columns);
                let last = (self.annotation.is_presorted && self.origins == 1)
                    .then(|| batch.slice(batch.len() - 1..batch.len()));
                sorter.push(batch, run)?;
                if let Some((last, cutoff)) = last.zip(sorter.cutoff(0)) {
                    *has_enough = sorter.order.0[0].compare((&last, 0), cutoff, run)?.is_gt();
                }
                return Ok(Output::NOTHING_YET);
            }
            if !self.inbox.is_complete {
                return Ok(Output::Hungry);
            }
        }
        Ok(sorter.next(run)?.map_or(Output::Finished, |mut batch| {
            batch.columns.drain(..keys.len());
            Output::Batch(batch)
        }))
    }
}
