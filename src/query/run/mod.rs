//! Runs a plan.
//!
//! Each operator is a *stage* with an inbox. The last one is asked for rows; a stage that has nothing to work on says so, and
//! the one before it is asked. So rows are only made when somebody wants them, and however many operators a statement has,
//! no call is deeper for it. Operators that write take all rows before they begin: none sees its own work.
//!
//! A subquery is a plan of its own. It runs for many rows at a time, and each of its rows knows by its *origin* for which.

mod aggregate;
mod apply;
mod batches;
mod create;
mod delete;
mod detours;
mod expand;
mod expand_many;
mod gather;
mod keys;
mod memory;
mod merge;
mod procedure;
mod rows;
mod scan;
mod seek;
mod session;
mod set;
mod shortest;
mod sort;
mod subquery;
mod update;

use std::{collections::VecDeque, future::Future, mem::take, pin::Pin, sync::Arc};

use self::{apply::Join, seek::Seek};
pub(crate) use self::{
    gather::run_over,
    memory::rows_bytes,
    session::{Run, Session},
};
use super::{
    error::Error,
    eval::Values,
    graph::Graph,
    meter::{Holding, Meter},
    plan::{Operator, Plan},
    value::NodeId,
};
use crate::hashed::HashSet;

/// Rows that stages pass on at a time, and nodes that the graph is asked about at a time.
const BATCH: usize = 1024;
/// Units of work for passing a row on, and for a step of a stage or a call of the graph.
const ROW_WORK: usize = 8;
const STEP_WORK: usize = 256;

#[derive(Clone, Debug, Default)]
pub(crate) struct Row {
    /// The row of the outer plan that it belongs to, by its place.
    pub(crate) origin: usize,
    pub(crate) values: Values,
}

/// What a stage has to say.
enum Output {
    Rows(Vec<Row>),
    /// It needs more rows first.
    Hungry,
    /// There is nothing more.
    Finished,
}

/// Rows that wait for a stage.
#[derive(Debug, Default)]
struct Inbox {
    rows: VecDeque<Row>,
    is_complete: bool,
    /// How many rows are worth the next question to the graph.
    worth: usize,
    /// The rows that were delivered and that the stage may still have, and their memory.
    delivered: usize,
    memory: Holding,
}

impl Inbox {
    /// Adds rows, when the stage is done with all that it has taken.
    fn deliver(&mut self, rows: Vec<Row>, meter: &Meter) -> Result<(), Error> {
        self.release_taken(meter);
        self.memory.add(memory::rows_bytes(&rows, meter), "A batch of rows", meter)?;
        self.delivered += rows.len();
        if self.rows.is_empty() {
            self.rows = rows.into();
        } else {
            self.rows.extend(rows);
        }
        if meter.is_under_pressure() {
            self.worth = 0;
        }
        Ok(())
    }

    fn release_taken(&mut self, meter: &Meter) {
        self.memory.release_part(self.delivered - self.rows.len(), self.delivered, meter);
        self.delivered = self.rows.len();
        if self.rows.is_empty() {
            self.rows = VecDeque::new();
        }
    }

    /// The next row, unless a time slice has passed since the work was `start`. Rows with large values so go in small batches.
    fn next_in_slice(&mut self, start: u64, meter: &Meter) -> Option<Row> {
        if meter.is_slice_over(start) { None } else { self.rows.pop_front() }
    }

    /// Returns rows that were just taken.
    fn put_back(&mut self, rows: Vec<Row>) {
        for row in rows.into_iter().rev() {
            self.rows.push_front(row);
            self.worth = 0;
        }
    }

    /// The next rows for a question to the graph. The first one comes soon, for who wants few rows; the next ones wait until
    /// they are worth their way.
    fn take_many(&mut self, max: usize) -> Option<Vec<Row>> {
        if self.rows.len() < self.worth && !self.is_complete {
            return None;
        }
        let rows = self.take(max)?;
        self.worth = max.min(rows.len() * 4);
        Some(rows)
    }

    /// The next rows, at most so many. `None`: there are none now.
    fn take(&mut self, max: usize) -> Option<Vec<Row>> {
        let count = self.rows.len().min(max);
        (count > 0).then(|| self.rows.drain(..count).collect())
    }

    /// What to say where no row is left.
    fn wait(&self) -> Output {
        if self.is_complete { Output::Finished } else { Output::Hungry }
    }
}

/// The origins for which a later LIMIT has all its rows. Stages need not go on with their rows.
#[derive(Clone, Debug, Default)]
struct Satisfied(Option<Arc<[bool]>>);

impl Satisfied {
    fn has(&self, row: &Row) -> bool {
        self.0.as_ref().is_some_and(|origins| origins[row.origin])
    }
}

/// What a stage remembers from one call to the next.
#[derive(Debug, Default)]
enum State {
    #[default]
    New,
    Scan(scan::Scan),
    Gather(gather::Gathering),
    Seek(seek::Joining),
    Expand(expand::Expanding),
    ExpandMany(expand_many::Walking),
    Unwind(rows::Unwinding),
    Sort(sort::Sorting),
    Aggregate(aggregate::Grouping),
    Distinct(rows::Seen),
    Count(rows::Counting),
    /// The input of an operator that takes all rows first.
    Buffering(Vec<Row>),
    Batches(Box<batches::Batching>),
    Inner(apply::Inner),
    /// Rows that are ready, and where they are all that comes.
    Ready(VecDeque<Row>),
}

#[derive(Debug, Default)]
struct Stage {
    /// Its place in the plan's description.
    place: usize,
    inbox: Inbox,
    state: State,
    /// Rows that the plan began with.
    origins: usize,
    held: Holding,
    satisfied: Satisfied,
    /// Rows for which an inner plan runs at a time, where that adapts to the size of their results.
    batch: Option<usize>,
    /// The bound on that, once the plan has run out of memory.
    batch_max: Option<usize>,
    /// Nodes that a hop need not lead to again.
    reached: HashSet<NodeId>,
}

#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    stages: Vec<Stage>,
    /// The rows for the first stage, until it has them.
    input: Vec<Row>,
    /// What the rows begin with. An aggregation has a row for each, even if nothing reaches it.
    arguments: Vec<Values>,
}

type Next<'a> = Pin<Box<dyn Future<Output = Result<Option<Vec<Row>>, Error>> + Send + 'a>>;

impl Pipeline {
    /// Begins a plan, whose description begins at a place, with these rows.
    pub(crate) fn new(plan: &Plan, mut place: usize, arguments: Vec<Values>) -> Self {
        let mut stages: Vec<Stage> = Vec::with_capacity(plan.len());
        for operator in plan {
            stages.push(Stage { place, origins: arguments.len(), ..Stage::default() });
            place += operator.size();
        }
        if let Some(first) = stages.first_mut() {
            first.inbox.is_complete = true;
        }
        let needs_arguments = plan.iter().any(|operator| matches!(operator, Operator::Aggregate { .. }));
        let kept = if needs_arguments { arguments.clone() } else { Vec::new() };
        let input =
            arguments.into_iter().enumerate().map(|(origin, values)| Row { origin, values }).collect();
        Self { stages, input, arguments: kept }
    }

    /// Some more rows. `None`: those were all, and it is closed.
    pub(crate) fn next<'a, G: Graph>(&'a mut self, plan: &'a Plan, session: &'a mut Session<G>) -> Next<'a> {
        Box::pin(async move {
            let input = Some(take(&mut self.input)).filter(|rows| !rows.is_empty());
            let Some(last) = self.stages.len().checked_sub(1) else { return Ok(input) };
            if let Some(rows) = input {
                self.stages[0].inbox.deliver(rows, &session.run.meter)?;
            }
            let mut at = last;
            loop {
                session.checkpoint(STEP_WORK).await?;
                let stage = &mut self.stages[at];
                let output = stage.advance(&plan[at], &self.arguments, session).await?;
                let run = &mut session.run;
                if !stage.has_input() {
                    stage.inbox.release_taken(&run.meter);
                }
                match output {
                    Output::Rows(rows) => {
                        let Some(first) = rows.first() else { continue };
                        run.count_rows(stage.place, rows.len());
                        run.meter.tick(rows.len() * (ROW_WORK + first.values.len()))?;
                        if let (Operator::Limit { exhausts: false, .. }, State::Count(counting), 2..) =
                            (&plan[at], &stage.state, stage.origins)
                        {
                            let satisfied = Satisfied(Some(counting.satisfied().collect()));
                            for earlier in &mut self.stages[..at] {
                                earlier.inbox.rows.retain(|row| !satisfied.has(row));
                                earlier.satisfied = satisfied.clone();
                            }
                        }
                        if at == last {
                            return Ok(Some(rows));
                        }
                        at += 1;
                        self.stages[at].inbox.deliver(rows, &run.meter)?;
                    }
                    Output::Hungry => at -= 1,
                    Output::Finished if at == last => {
                        self.close(&run.meter);
                        return Ok(None);
                    }
                    Output::Finished => {
                        stage.close(&run.meter);
                        at += 1;
                        self.stages[at].inbox.is_complete = true;
                    }
                }
            }
        })
    }

    /// Frees what it holds, where its rows are not wanted any more.
    pub(crate) fn close(&mut self, meter: &Meter) {
        take(self).stages.iter_mut().for_each(|stage| stage.close(meter));
    }
}

impl Stage {
    async fn advance<G: Graph>(
        &mut self,
        operator: &Operator,
        arguments: &[Values],
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        match operator {
            _ if matches!(self.state, State::Ready(_)) => Ok(self.drain(&session.run)),
            Operator::Match(_) => {
                Err(Error::run(Error::DATABASE, "", "A pattern was not planned: report this"))
            }
            Operator::ScanNodes { slot, labels, equal, .. } => {
                self.scan_nodes(*slot, labels, equal, session).await
            }
            Operator::SeekNodes { slot, labels, equal, one_of, access } => {
                let seek = Seek { slot: *slot, labels, equal, one_of: one_of.as_ref() };
                self.seek_nodes(&seek, access.is_direct(), session).await
            }
            Operator::Gather(gather) => self.gather_rows(gather, session).await,
            Operator::Batches(batches) => Box::pin(self.batches(batches, session)).await,
            Operator::FindNodes { slot, ids } => self.find_nodes(*slot, ids, session).await,
            Operator::ScanRelationships(expand) => self.scan_relationships(expand, session).await,
            Operator::Expand(expand) => self.expand(expand, session).await,
            Operator::ExpandMany { expand, length } => self.expand_many(expand, *length, session).await,
            Operator::ShortestPath(sought) => Box::pin(self.shortest_path(sought, session)).await,
            Operator::Endpoints(expand) => self.endpoints(expand, session).await,
            Operator::FindEndpoint { relationship, slot, is_start } => {
                self.find_endpoint(relationship, *slot, *is_start, session).await
            }
            Operator::Optional { plan, slots, order } => {
                self.apply(plan, Join::Outer(slots), *order, session).await
            }
            Operator::Ordered { plan, order } => self.apply(plan, Join::Inner, *order, session).await,
            Operator::Call { plan, columns, writes: false, order, .. } => {
                self.apply(plan, Join::Columns(columns), *order, session).await
            }
            Operator::Call { plan, columns, writes: true, .. } => {
                self.call_for_each(plan, columns, session).await
            }
            Operator::Perform { plan, list, .. } => self.perform(plan, list.as_ref(), session).await,
            Operator::Union(parts) => self.union(parts, session).await,
            Operator::Rollup { plan, kind, slot, .. } => self.rollup(plan, kind, *slot, session).await,
            Operator::Conditional { condition, plan } => self.conditional(condition, plan, session).await,
            Operator::Reduce { list, slot, plan } => self.reduce(list, *slot, plan, session).await,
            Operator::Procedure { procedure, arguments, columns, is_void } => {
                self.call(procedure, arguments, columns, *is_void, session).await
            }
            Operator::Create(patterns) => self.create(patterns, session).await,
            Operator::Merge(merge) => self.merge(merge, session).await,
            Operator::Set(items) => self.set(items, session).await,
            Operator::Delete { entities, detaches } => self.delete(entities, *detaches, session).await,
            Operator::ChangeSchema { change, is_constraint } => {
                self.change_schema(change, *is_constraint, session).await
            }
            _ => self.work(operator, arguments, &session.run),
        }
    }

    /// Advances an operator that needs no graph.
    fn work(&mut self, operator: &Operator, arguments: &[Values], run: &Run) -> Result<Output, Error> {
        match operator {
            _ if matches!(self.state, State::Ready(_)) => Ok(self.drain(run)),
            Operator::Sort { keys, limit } => self.sort(keys, limit.as_ref(), run),
            Operator::Aggregate { keep, keys, aggregates, is_input_ordered, .. } => {
                let spec =
                    aggregate::Spec { keep: *keep, keys, aggregates, is_input_ordered: *is_input_ordered };
                self.aggregate(&spec, arguments, run)
            }
            _ => self.pass(operator, run),
        }
    }

    /// Whether it still works on rows that it took from its inbox, which charges them.
    fn has_input(&self) -> bool {
        matches!(
            self.state,
            State::Scan(_)
                | State::Seek(_)
                | State::Expand(_)
                | State::ExpandMany(_)
                | State::Unwind(_)
                | State::Inner(_)
        )
    }

    /// Ends the work on some input rows.
    fn reset(&mut self, meter: &Meter) {
        if let State::Inner(mut inner) = take(&mut self.state) {
            inner.pipeline.close(meter);
        }
        self.held.release(meter);
    }

    fn close(&mut self, meter: &Meter) {
        self.reset(meter);
        self.inbox.rows.clear();
        self.inbox.release_taken(meter);
    }

    /// All input rows, for an operator that must not see its own writes. `None`: more may come.
    fn all_input(&mut self, operator: &str, meter: &Meter) -> Result<Option<Vec<Row>>, Error> {
        let mut rows = if let State::Buffering(rows) = take(&mut self.state) { rows } else { Vec::new() };
        for row in self.inbox.rows.drain(..) {
            row.retain(&mut self.held, operator, meter)?;
            rows.push(row);
        }
        if self.inbox.is_complete {
            return Ok(Some(rows));
        }
        self.state = State::Buffering(rows);
        Ok(None)
    }

    /// Begins to pass on the whole output of an operator.
    fn done(&mut self, rows: Vec<Row>, run: &Run) -> Output {
        self.state = State::Ready(rows.into());
        self.drain(run)
    }

    fn drain(&mut self, run: &Run) -> Output {
        match &mut self.state {
            State::Ready(ready) if !ready.is_empty() => {
                let count = ready.len().min(run.batch);
                self.held.release_part(count, ready.len(), &run.meter);
                let rows = ready.drain(..count).collect();
                if ready.len() < ready.capacity() / 4 {
                    ready.shrink_to_fit();
                }
                Output::Rows(rows)
            }
            _ => Output::Finished,
        }
    }
}

/// The values of some rows, for an inner plan to begin with.
fn arguments(rows: &[Row]) -> Vec<Values> {
    rows.iter().map(|row| row.values.clone()).collect()
}
