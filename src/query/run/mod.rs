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
pub(super) mod memory;
mod merge;
mod procedure;
mod rows;
mod scan;
mod seek;
mod session;
mod set;
mod shortest;
mod sort;

use std::{
    collections::VecDeque,
    future::{Future, poll_fn},
    mem::replace,
    pin::Pin,
    task::Poll,
};

#[cfg(feature = "node")]
pub(crate) use self::memory::map_bytes;
pub(crate) use self::{
    gather::run_over,
    session::{Run, Session},
};
use self::{seek::Seek, shortest::Sought};
use super::{
    error::Error,
    eval::Values,
    graph::Graph,
    plan::{Operator, Plan},
    value::NodeId,
};
use crate::hashed::HashSet;

/// Rows that stages pass on at a time, and nodes that the graph is asked about at a time.
const BATCH: usize = 1024;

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
}

impl Inbox {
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
    /// Rows that passed, by origin.
    Count(std::collections::BTreeMap<usize, u64>),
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
    /// Bytes that it counts as its own.
    held: usize,
    /// Nodes that a hop need not lead to again.
    reached: HashSet<NodeId>,
}

#[derive(Debug)]
pub(crate) struct Pipeline {
    stages: Vec<Stage>,
    /// What the rows begin with. An aggregation has a row for each, even if nothing reaches it.
    arguments: Vec<Values>,
}

/// Rows after which others may use the thread: a statement can work for minutes without waiting for anybody.
const TURN: usize = 4 * BATCH;
/// What a stage's step counts beside the rows that wait for it.
const STEP: usize = 64;

/// Waits until whoever runs this comes back to it.
async fn give_way() {
    let mut has_waited = false;
    poll_fn(|context| {
        if replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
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
        let rows =
            arguments.iter().enumerate().map(|(origin, values)| Row { origin, values: values.clone() });
        if let Some(first) = stages.first_mut() {
            first.inbox = Inbox { rows: rows.collect(), is_complete: true, worth: 0 };
        }
        let needs_arguments = plan.iter().any(|operator| matches!(operator, Operator::Aggregate { .. }));
        Self { stages, arguments: if needs_arguments { arguments } else { Vec::new() } }
    }

    /// Some more rows. `None`: those were all.
    pub(crate) fn next<'a, G: Graph>(&'a mut self, plan: &'a Plan, session: &'a mut Session<G>) -> Next<'a> {
        Box::pin(async move {
            let Some(last) = self.stages.len().checked_sub(1) else { return Ok(None) };
            let mut at = last;
            loop {
                session.run.work += STEP + self.stages[at].inbox.rows.len().min(BATCH);
                if session.run.work >= TURN {
                    session.run.work = 0;
                    give_way().await;
                }
                let stage = &mut self.stages[at];
                let output = stage.advance(&plan[at], &self.arguments, session).await?;
                match output {
                    Output::Rows(rows) => {
                        session.run.count_rows(stage.place, rows.len());
                        if at == last && !rows.is_empty() {
                            return Ok(Some(rows));
                        }
                        if at < last && !rows.is_empty() {
                            at += 1;
                            self.stages[at].inbox.rows.extend(rows);
                        }
                    }
                    Output::Hungry => at -= 1,
                    Output::Finished => {
                        stage.release(&mut session.run);
                        if at == last {
                            return Ok(None);
                        }
                        at += 1;
                        self.stages[at].inbox.is_complete = true;
                    }
                }
            }
        })
    }

    /// Gives back what it holds, where its rows are not wanted any more.
    pub(crate) fn close(&mut self, run: &mut Run) {
        for stage in &mut self.stages {
            if let State::Inner(inner) = &mut stage.state {
                inner.close(run);
            }
            stage.release(run);
        }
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
            Operator::Batches { plan, rows } => self.batches(plan, rows, session).await,
            Operator::FindNodes { slot, ids } => self.find_nodes(*slot, ids, session).await,
            Operator::ScanRelationships(expand) => self.scan_relationships(expand, session).await,
            Operator::Expand(expand) => self.expand(expand, session).await,
            Operator::ExpandMany { expand, length } => self.expand_many(expand, *length, session).await,
            Operator::ShortestPath { expand, length, kind, demands } => {
                self.shortest_path(&Sought { expand, length: *length, kind: *kind, demands }, session).await
            }
            Operator::Endpoints(expand) => self.endpoints(expand, session).await,
            Operator::FindEndpoint { relationship, slot, is_start } => {
                self.find_endpoint(relationship, *slot, *is_start, session).await
            }
            Operator::Optional { .. }
            | Operator::Rollup { .. }
            | Operator::Call { .. }
            | Operator::Perform { .. }
            | Operator::Union(_) => self.apply(operator, session).await,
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
            _ => self.work(operator, arguments, &mut session.run),
        }
    }

    /// Advances an operator that needs no graph.
    fn work(&mut self, operator: &Operator, arguments: &[Values], run: &mut Run) -> Result<Output, Error> {
        match operator {
            Operator::Sort { keys, limit } => self.sort(keys, limit.as_ref(), run),
            Operator::Aggregate { keep, keys, aggregates } => {
                self.aggregate(*keep, keys, aggregates, arguments, run)
            }
            _ => self.pass(operator, run),
        }
    }

    /// Counts bytes that it keeps. Beyond the statement's limit that is an error, which names the operator.
    fn hold(&mut self, bytes: usize, operator: &str, run: &mut Run) -> Result<(), Error> {
        self.held += bytes;
        run.hold(bytes, operator)
    }

    fn release(&mut self, run: &mut Run) {
        run.release(std::mem::take(&mut self.held));
    }

    /// All rows, for an operator that must not see its own work. `None`: not all are there.
    fn gather(&mut self, operator: &str, run: &mut Run) -> Result<Option<Vec<Row>>, Error> {
        if let State::New = self.state {
            self.state = State::Ready(VecDeque::new());
        }
        let State::Ready(ready) = &mut self.state else { return Ok(None) };
        let new: usize = self.inbox.rows.iter().map(memory::row_weight).sum();
        ready.extend(self.inbox.rows.drain(..));
        let rows = self.inbox.is_complete.then(|| std::mem::take(ready));
        self.hold(new, operator, run)?;
        Ok(rows.map(Vec::from))
    }
}
