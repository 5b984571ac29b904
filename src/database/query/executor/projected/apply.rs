//! Correlated subqueries on column batches: outer, semi and anti joins, counts and lists.

use std::sync::Arc;

use super::super::{
    DynContext, Output, Pipeline, Stage, State,
    batch::{Batch, Column},
};
use crate::{
    model::{error::Error, value::Value},
    plan::{Plan, Rollup, Slot},
};

const NAME: &str = "A subquery";

/// An `OPTIONAL MATCH` for one batch. Its plan keeps the order of the rows, so one that it passes over has no match.
#[derive(Debug)]
pub(crate) struct OuterJoin {
    input: Batch,
    pub(crate) pipeline: Pipeline,
    /// The rows before this one have been passed on.
    next: u32,
}

impl Stage {
    pub(crate) async fn outer_join(
        &mut self,
        plan: &Plan,
        slots: &[Slot],
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if let State::New = self.state {
            let Some(input) = self.inbox.batches.pop_front() else { return Ok(self.inbox.wait()) };
            let pipeline = Pipeline::of_batch(plan, self.place + 1, &input);
            self.state = State::OuterJoin(Box::new(OuterJoin { input, pipeline, next: 0 }));
        }
        let State::OuterJoin(join) = &mut self.state else { return Ok(Output::Finished) };
        let found = join.pipeline.next_batch(plan, session).await?;
        let (is_last, mut found) = (found.is_none(), found.unwrap_or_default());
        // A last row of nulls stands for no match.
        let (mut rows, mut matches, nothing) = (Vec::new(), Vec::new(), found.len() as u32);
        for (place, origin) in
            (0..).zip(found.origins.iter().copied().chain(is_last.then_some(join.input.len() as u32)))
        {
            rows.extend(join.next..origin);
            matches.resize(rows.len(), nothing);
            if place < nothing {
                rows.push(origin);
                matches.push(place);
            }
            join.next = origin + 1;
        }
        let live = &self.annotation.demand.live;
        found.retain_slots(&slots.iter().copied().filter(|slot| live.has(*slot)).collect());
        found.push_from(&Batch::of_length(1), 0);
        let counts: Vec<_> =
            rows.iter().zip(&matches).map(|(row, place)| (*row, found.weight(*place as usize))).collect();
        let has_weights = !found.weights.is_empty();
        let mut batch = if has_weights {
            join.input.multiplied(&counts, live)
        } else {
            join.input.select_slots(&rows, live)
        };
        slots.iter().for_each(|slot| batch.set(*slot, found.column(*slot).select(&matches)));
        if is_last {
            self.reset(&session.run.meter);
        }
        Ok(Output::Batch(batch))
    }

    pub(crate) async fn rollup_batch(
        &mut self,
        plan: &Plan,
        kind: &Rollup,
        slot: Slot,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let Some(mut batch) = self.inbox.take_chunk(|| true, &session.run) else {
            return Ok(self.inbox.wait());
        };
        match self.rollup_column(plan, kind, &batch, session).await {
            Ok(column) => batch.set(slot, column),
            Err(error) => {
                session.run.is_out_of_memory |= batch.len() == 1;
                if session.run.is_out_of_memory || !self.inbox.shrink(&error, batch.len()) {
                    return Err(error);
                }
                self.inbox.batches.push_front(std::mem::take(&mut batch));
                self.held.release(&session.run.meter);
                session.run.meter.sweep();
            }
        }
        Ok(Output::Batch(batch))
    }

    async fn rollup_column(
        &mut self,
        plan: &Plan,
        kind: &Rollup,
        input: &Batch,
        session: &mut DynContext<'_>,
    ) -> Result<Column, Error> {
        let mut pipeline = Pipeline::of_batch(plan, self.place + 1, input);
        if let Rollup::Collect(_) = kind {
            let mut lists = vec![Vec::new(); input.len()];
            while let Some(found) = pipeline.next(plan, session).await? {
                for row in found {
                    let item = row.values.into_iter().next().unwrap_or(Value::Null);
                    self.held.push(&mut lists[row.origin], item, NAME, &session.run.meter)?;
                }
            }
            self.held.release(&session.run.meter);
            return lists
                .into_iter()
                .map(|list| session.run.meter.adopt(Value::List(Arc::new(list)), NAME))
                .collect();
        }
        let mut counts = vec![0_u64; input.len()];
        while let Some(found) = pipeline.next_batch(plan, session).await? {
            for (row, origin) in found.origins.iter().enumerate() {
                counts[*origin as usize] = counts[*origin as usize].saturating_add(found.weight(row));
            }
        }
        Ok(match kind {
            Rollup::Exists => {
                Column::Values(counts.into_iter().map(|count| Value::Boolean(count > 0)).collect())
            }
            _ => Column::Integers(
                counts.into_iter().map(|count| i64::try_from(count).unwrap_or(i64::MAX)).collect(),
            ),
        })
    }
}
