//! Hash aggregation.
//!
//! When the groups no longer fit in memory, rows with new keys are sorted instead, and aggregated a few groups at a time.

use super::{
    Halt, Output, Run, Stage, State,
    batch::{Batch, Column},
    distinct::key_starts,
    entities::Detail,
    groups::{Groups, NAME},
    keys::absent_rows,
    ordering::SortOrder,
    sorter::Sorter,
    vector::Evaluator,
};
use crate::{
    eval::{Aggregate, AggregateKind},
    model::error::Error,
    plan::Expr,
};

/// The keys and aggregates of an aggregation.
pub(super) struct Spec<'a> {
    pub(super) keep: usize,
    pub(super) keys: &'a [Expr],
    pub(super) aggregates: &'a [Aggregate],
    pub(super) is_input_ordered: bool,
}

/// Batches here have the keys, then a sequence number, then the arguments or the results of the aggregates.
#[derive(Debug)]
pub(super) struct Grouping {
    groups: Groups,
    overflow: Option<Sorter>,
    sequence: i64,
    results: Option<Sorter>,
}

impl Stage {
    /// `arguments` are the rows that the plan began with.
    pub(super) fn aggregate(
        &mut self,
        spec: &Spec<'_>,
        arguments: &Batch,
        run: &Run,
    ) -> Result<Output, Halt> {
        if let State::New = self.state {
            let groups = Groups::new(spec.keys.len(), spec.aggregates);
            self.state =
                State::Aggregate(Box::new(Grouping { groups, overflow: None, sequence: 0, results: None }));
        }
        let State::Aggregate(grouping) = &mut self.state else { return Ok(Output::Finished) };
        let mut exprs =
            spec.keys.iter().chain(spec.aggregates.iter().flat_map(|aggregate| &aggregate.arguments));
        let evaluate = |batch: &Batch| operands(spec, grouping.sequence, Evaluator { run, batch });
        if let Some((batch, columns)) = self.inbox.evaluate(|| exprs.all(Expr::is_light), run, evaluate)? {
            grouping.add(&Batch { columns, ..batch }, spec, run)?;
            return Ok(Output::NOTHING_YET);
        }
        if !self.inbox.is_complete {
            return Ok(Output::NeedsInput);
        }
        if grouping.results.is_none() {
            grouping.results = Some(grouping.finish(spec, arguments.len(), run)?);
        }
        let Some(mut batch) = grouping.results.as_mut().map_or(Ok(None), |results| results.next(run))? else {
            return Ok(Output::Finished);
        };
        batch.columns.remove(spec.keys.len());
        let live = &self.annotation.demand.live;
        let kept =
            |slot| if live.has(slot) { arguments.column(slot).select(&batch.origins) } else { Column::NULL };
        let kept: Vec<Column> = (0..spec.keep).map(kept).collect();
        batch.columns.splice(0..0, kept);
        Ok(Output::Batch(batch))
    }
}

fn operands(spec: &Spec<'_>, sequence: i64, evaluator: Evaluator<'_>) -> Result<Vec<Column>, Halt> {
    let mut columns = evaluator.columns(spec.keys)?;
    let rows = if spec.keys.is_empty() || !spec.is_input_ordered { 0 } else { evaluator.batch.len() as i64 };
    columns.push(if rows == 0 {
        Column::NULL
    } else {
        Column::Integers((sequence..sequence + rows).collect())
    });
    for aggregate in spec.aggregates {
        for argument in &aggregate.arguments {
            let column = match aggregate.kind {
                AggregateKind::Count => evaluator.column(argument)?,
                _ => evaluator.detailed(argument, Detail::Whole)?,
            };
            columns.push(column.into_owned());
        }
    }
    Ok(columns)
}

impl Grouping {
    fn add(&mut self, batch: &Batch, spec: &Spec<'_>, run: &Run) -> Result<(), Error> {
        self.sequence += batch.len() as i64;
        let numbers = self.groups.add(batch, spec.aggregates, run)?;
        if self.groups.is_frozen() {
            let overflow = self
                .overflow
                .get_or_insert_with(|| Sorter::new(SortOrder::ascending(0..spec.keys.len()), NAME));
            overflow.push(batch.select(&absent_rows(&numbers)), run)?;
        } else if !spec.keys.is_empty() && run.should_spill(self.groups.bytes()) {
            self.groups.freeze();
        }
        Ok(())
    }

    fn finish(&mut self, spec: &Spec<'_>, origins: usize, run: &Run) -> Result<Sorter, Error> {
        let (keys, aggregates) = (spec.keys.len(), spec.aggregates);
        // The order of the store differs from node to node; that of the keys does not.
        let mut results = Sorter::new(
            SortOrder::ascending(if spec.is_input_ordered { keys..keys + 1 } else { 0..keys }),
            NAME,
        );
        // Without keys there is a group even for no rows.
        if keys == 0 {
            self.groups.add_origins(origins, run)?;
        }
        self.groups.finish(aggregates, &mut results, run)?;
        let Some(mut overflow) = self.overflow.take() else { return Ok(results) };
        let mut previous = None;
        while let Some(mut batch) = overflow.next(run)? {
            let last_start = key_starts(&batch, &mut previous, &overflow.order, run)?.pop();
            let last_group = last_start.map(|start| batch.split_off(start as usize));
            self.groups.add(&batch, aggregates, run)?;
            if let Some(last_group) = last_group {
                self.groups.finish(aggregates, &mut results, run)?;
                self.groups.add(&last_group, aggregates, run)?;
            }
        }
        self.groups.finish(aggregates, &mut results, run).map(|()| results)
    }
}
