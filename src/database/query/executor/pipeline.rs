//! The loop that moves rows through the stages of one plan.

use std::{
    future::Future,
    mem::take,
    pin::{Pin, pin},
};

use super::{
    DynContext, Halt, Output, ROW_WORK, Row, STEP_WORK, Satisfied, Stage, State, batch::Batch, inbox::Inbox,
    seek,
};
use crate::{
    eval::Values,
    model::{error::Error, meter::Meter, stack},
    plan::{Operator, Plan},
};

#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    stages: Vec<Stage>,
    /// The rows for the first stage, until it has them.
    input: Option<Input>,
    /// What the rows begin with, if an aggregation needs it: that has a row for each, even if nothing reaches it.
    arguments: Batch,
    /// The last stage's batch, while it is turned into rows.
    output: Inbox,
}

#[derive(Debug)]
enum Input {
    Rows(Vec<Row>),
    Batch(Batch),
}

type Next<'a, T> = Pin<Box<dyn Future<Output = Result<Option<T>, Error>> + Send + 'a>>;

impl Pipeline {
    /// Begins a plan, whose description begins at a place, with these rows.
    pub(crate) fn new(plan: &Plan, place: usize, arguments: Vec<Values>) -> Self {
        let rows: Vec<Row> =
            arguments.into_iter().enumerate().map(|(origin, values)| Row { origin, values }).collect();
        let arguments = if has_aggregation(plan) { Batch::of_rows(rows.clone()) } else { Batch::default() };
        Self {
            stages: stages(plan, place, rows.len()),
            input: Some(Input::Rows(rows)),
            arguments,
            output: Inbox::default(),
        }
    }

    /// The same, with each row of a batch once.
    pub(super) fn of_batch(plan: &Plan, place: usize, outer: &Batch) -> Self {
        let batch = Batch {
            origins: (0..outer.len() as u32).collect(),
            weights: Vec::new(),
            columns: outer.columns.clone(),
        };
        let arguments = if has_aggregation(plan) { batch.clone() } else { Batch::default() };
        Self {
            stages: stages(plan, place, batch.len()),
            input: Some(Input::Batch(batch)),
            arguments,
            output: Inbox::default(),
        }
    }

    /// Some more rows. `None`: those were all, and it is closed.
    pub(crate) fn next<'a>(
        &'a mut self,
        plan: &'a Plan,
        session: &'a mut DynContext<'_>,
    ) -> Next<'a, Vec<Row>> {
        Box::pin(async move {
            loop {
                if self.output.batches.is_empty() {
                    let output = stack::with_room(pin!(self.run(plan, session))).await?;
                    match output {
                        Output::Rows(rows) => return Ok(Some(rows)),
                        Output::Batch(batch) => self.output.deliver_batch(batch, &session.run.meter)?,
                        Output::NeedsInput | Output::Finished => return Ok(None),
                    }
                }
                match self.output.materialize(&session.run) {
                    Ok(rows) => {
                        session.run.forget_entities();
                        session.checkpoint(rows.len() * ROW_WORK).await?;
                        return Ok(Some(rows));
                    }
                    Err(halt) => session.resolve(halt, &mut self.output).await?,
                }
            }
        })
    }

    /// The same, as a batch.
    pub(super) fn next_batch<'a>(
        &'a mut self,
        plan: &'a Plan,
        session: &'a mut DynContext<'_>,
    ) -> Next<'a, Batch> {
        Box::pin(async move {
            Ok(match stack::with_room(pin!(self.run(plan, session))).await? {
                Output::Rows(rows) => Some(Batch::of_rows(rows)),
                Output::Batch(batch) => Some(batch),
                Output::NeedsInput | Output::Finished => None,
            })
        })
    }

    /// The next output of the last stage, which is never empty.
    async fn run(&mut self, plan: &Plan, session: &mut DynContext<'_>) -> Result<Output, Error> {
        let input = match self.input.take() {
            Some(Input::Rows(rows)) if !rows.is_empty() => Output::Rows(rows),
            Some(Input::Batch(batch)) if !batch.is_empty() => Output::Batch(batch),
            _ => Output::Finished,
        };
        let Some(last) = self.stages.len().checked_sub(1) else { return Ok(input) };
        if !matches!(input, Output::Finished) {
            for stage in &mut self.stages {
                stage.annotation = session.run.annotations.get(stage.place).copied().unwrap_or_default();
            }
            // A batch becomes rows only when the stage needs input.
            self.stages[0].inbox.is_complete = matches!(input, Output::Rows(_));
            self.stages[0].deliver(&plan[0], input, &session.run.meter)?;
        }
        let mut at = last;
        // A top-k that has enough rows and asks for better ones.
        let mut top: Option<usize> = None;
        loop {
            session.checkpoint(STEP_WORK).await?;
            if let [Operator::SeekNodes { .. }, Operator::SeekNodes { .. }, ..] = plan[at..] {
                Box::pin(seek::prefetch(&plan[at..], &mut self.stages[at..], session)).await?;
            }
            let stage = &mut self.stages[at];
            let output = stage.advance(&plan[at], &self.arguments, session).await;
            session.report_reads();
            let output = match output {
                Ok(output) => output,
                Err(halt) => {
                    session.resolve(halt, &mut stage.inbox).await?;
                    continue;
                }
            };
            session.run.forget_entities();
            let run = &session.run;
            if !stage.has_input() {
                stage.inbox.release_taken(&run.meter);
            }
            let (output, rows) = match output {
                Output::Rows(rows) => {
                    let Some(first) = rows.first() else { continue };
                    run.meter.tick(rows.len() * (ROW_WORK + first.values.len()))?;
                    let count = rows.len() as u64;
                    (Output::Rows(rows), count)
                }
                Output::Batch(batch) if batch.is_empty() => continue,
                Output::Batch(batch) => {
                    run.meter.tick(batch.len())?;
                    let mut batch = stage.trim(batch);
                    if let (0, Some(place)) = (at, top) {
                        batch = self.stages[place].apply_cutoff(batch, run);
                        if batch.is_empty() {
                            continue;
                        }
                    }
                    let count = if run.profile.is_empty() { 0 } else { batch.total_weight() };
                    (Output::Batch(batch), count)
                }
                Output::NeedsInput if at == 0 => {
                    stage.inbox.is_complete = true;
                    continue;
                }
                Output::NeedsInput => {
                    if top.is_none() && stage.is_full_top() {
                        top = Some(at);
                    }
                    at -= 1;
                    continue;
                }
                Output::Finished if at == last => {
                    self.close(&run.meter);
                    return Ok(Output::Finished);
                }
                Output::Finished => {
                    stage.close(&run.meter);
                    at += 1;
                    self.stages[at].inbox.is_complete = true;
                    continue;
                }
            };
            run.count_rows(self.stages[at].place, rows);
            self.spread_limit(&plan[at], at);
            if at == last {
                return Ok(output);
            }
            at += 1;
            self.stages[at].deliver(&plan[at], output, &run.meter)?;
        }
    }

    /// Tells the stages before a `LIMIT` which origins have enough.
    fn spread_limit(&mut self, operator: &Operator, at: usize) {
        let stage = &self.stages[at];
        if let (Operator::Limit { exhausts: false, .. }, State::Count(counting), 2..) =
            (operator, &stage.state, stage.origins)
        {
            let satisfied = Satisfied(Some(counting.satisfied().collect()));
            for earlier in &mut self.stages[..at] {
                earlier.inbox.rows.retain(|row| !satisfied.has(row));
                earlier.satisfied = satisfied.clone();
            }
        }
    }

    /// Frees the pipeline's memory once its rows are no longer needed.
    pub(crate) fn close(&mut self, meter: &Meter) {
        let Self { mut stages, mut output, .. } = take(self);
        stages.iter_mut().for_each(|stage| stage.close(meter));
        output.clear(meter);
    }
}

fn has_aggregation(plan: &Plan) -> bool {
    plan.iter().any(|operator| matches!(operator, Operator::Aggregate { .. }))
}

fn stages(plan: &Plan, mut place: usize, origins: usize) -> Vec<Stage> {
    let stage = |operator: &Operator| {
        let own = place;
        place += operator.size();
        Stage { place: own, origins, ..Stage::default() }
    };
    plan.iter().map(stage).collect()
}

impl Stage {
    /// Drops the slots of its output that nothing reads, and merges the rows that have become equal.
    fn trim(&self, mut batch: Batch) -> Batch {
        let demand = &self.annotation.demand;
        let may_have_equal_rows = batch.retain_slots(&demand.live) || !batch.weights.is_empty();
        if may_have_equal_rows && demand.ignores_order { batch.merge_equal_rows() } else { batch }
    }
}

impl DynContext<'_> {
    /// Does what a halted step waits for.
    async fn resolve(&mut self, halt: Halt, inbox: &mut Inbox) -> Result<(), Error> {
        match halt {
            Halt::Error(error) => return Err(error),
            Halt::Fetch => match Box::pin(self.fetch_missing()).await {
                Ok(_) => return Ok(()),
                Err(error) if inbox.shrink(&error, inbox.chunk_rows()) => {}
                Err(error) => return Err(error),
            },
            Halt::Retry => {}
        }
        self.run.forget_entities();
        self.run.meter.sweep();
        Ok(())
    }
}
