//! The executor: a pull-based, batched pipeline.
//!
//! Each operator is a *stage* with an inbox. The loop pulls from the last stage, and from the previous one whenever a stage needs input. So
//! rows are produced only on demand, and the call depth does not grow with the number of operators. Operators that write are eager: they
//! take all rows first, so none sees its own writes.
//!
//! Rows travel in two forms. Sorting, grouping and the operators of a projection take column batches; those that call the graph
//! take rows. Filters and projections take either. The loop converts between the two, and only then builds whole entities.
//!
//! A subquery is a plan of its own. It runs for many outer rows at a time, and the *origin* of each of its rows identifies the outer row.

mod aggregate;
mod apply;
mod batch;
mod columns;
mod context;
mod create;
mod delete;
mod distinct;
mod entities;
mod expand;
mod gather;
mod groups;
mod in_transactions;
mod inbox;
mod keys;
mod load_csv;
mod memory;
mod merge;
mod nested;
mod numeric_ids;
mod ordering;
mod path_search;
mod pipeline;
mod procedure;
mod product_graph;
mod projected;
mod repeat;
mod rows;
mod scan;
mod schema;
mod seek;
mod set;
mod shortest;
mod shortest_fallback;
mod sort;
mod sort_each;
mod sorter;
mod spill;
mod subquery;
mod traversal;
mod update;
mod var_length_expand;
mod vector;

use std::{collections::VecDeque, mem::take, sync::Arc};

use kotoba_base::hashed::HashSet;

use self::{apply::Join, batch::Batch, inbox::Inbox, seek::Seek};
pub(crate) use self::{
    context::{DynContext, ExecutionContext, Run},
    gather::run_over,
    in_transactions::{BATCH_ATTEMPTS, is_caused_by_data},
    memory::rows_bytes,
    nested::{NestedCursor, NestedStatement},
    pipeline::Pipeline,
};
use crate::{
    eval::Values,
    model::{
        error::Error,
        meter::{MemoryReservation, Meter},
        value::NodeId,
    },
    plan::{Annotation, Operator},
    search::TextCursor,
};

/// Rows that stages pass on at a time, and nodes in one graph request.
const BATCH: usize = 1024;
/// Units of work for passing a row on, and for a step of a stage or a call of the graph.
const ROW_WORK: usize = 8;
const STEP_WORK: usize = 256;

#[derive(Clone, Debug, Default)]
pub(crate) struct Row {
    /// The index of the outer plan's row that it belongs to.
    pub(crate) origin: usize,
    pub(crate) values: Values,
}

/// The result of one step of a stage.
enum Output {
    Rows(Vec<Row>),
    Batch(Batch),
    /// The stage needs more input.
    NeedsInput,
    /// The stage has no more output.
    Finished,
}

impl Output {
    /// The stage has made progress without output, and must be polled again.
    const NOTHING_YET: Self = Self::Rows(Vec::new());
}

/// Why a step of a stage has not been taken. Except after an error, it can be tried again.
#[derive(Debug)]
enum Halt {
    Error(Error),
    /// Some entities have to be read from the graph first.
    Fetch,
    /// The stage has decided to take fewer rows.
    Retry,
}

impl From<Error> for Halt {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

/// The origins for which a later LIMIT has all its rows. Stages need not go on with their rows.
#[derive(Clone, Debug, Default)]
struct Satisfied(Option<Arc<[bool]>>);

impl Satisfied {
    fn has(&self, row: &Row) -> bool {
        self.has_origin(row.origin)
    }

    #[inline]
    fn has_origin(&self, origin: usize) -> bool {
        self.0.as_ref().is_some_and(|origins| origins[origin])
    }
}

/// A stage's state between steps.
#[derive(Debug, Default)]
enum State {
    #[default]
    New,
    Scan(scan::Scan),
    Gather(gather::Gathering),
    Seek(seek::Joining),
    Expand(expand::Expanding),
    ExpandMany(var_length_expand::Walking),
    Unwind(rows::Unwinding),
    LoadCsv(Box<load_csv::Loading>),
    /// A full-text search for an input row.
    Search(Box<(Row, TextCursor)>),
    GraphCall(Box<procedure::GraphCall>),
    /// The rows of a procedure for an input row. The mutex only makes a stage `Sync`.
    CallRows(Row, std::sync::Mutex<Box<dyn crate::procedures::handler::RowSource>>),
    Projected(Box<projected::Cursor>),
    OuterJoin(Box<projected::OuterJoin>),
    Sort(Box<sort::Sorting>),
    SortEach(Box<sort_each::Chunk>),
    Aggregate(Box<aggregate::Grouping>),
    Distinct(Box<distinct::Deduplicator>),
    Count(rows::Counting),
    /// The input of an operator that takes all rows first.
    Buffering(Vec<Row>),
    Batches(Box<in_transactions::Batching>),
    Inner(apply::Inner),
    Repeat(repeat::Repeater),
    PathSearch(Box<path_search::Searching>),
    /// The complete remaining output.
    Ready(VecDeque<Row>),
}

#[derive(Debug, Default)]
struct Stage {
    /// Its place in the plan's description.
    place: usize,
    annotation: Annotation,
    inbox: Inbox,
    state: State,
    /// Rows that the plan began with.
    origins: usize,
    held: MemoryReservation,
    satisfied: Satisfied,
    /// Rows for which an inner plan runs at a time, where that adapts to the size of their results.
    batch: Option<usize>,
    /// The bound on that, once the plan has run out of memory.
    batch_max: Option<usize>,
    /// Nodes that a hop need not lead to again.
    reached: HashSet<NodeId>,
    /// The result of its seek, if an earlier stage has asked for it.
    prefetched: Option<Box<seek::Prefetched>>,
}

/// The forms of input that an operator takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Rows,
    Columns,
    Either,
}

impl Stage {
    fn form(&self, operator: &Operator) -> Form {
        match operator {
            Operator::Projected(_)
            | Operator::Sort { .. }
            | Operator::SortEach { .. }
            | Operator::Aggregate { .. }
            | Operator::Distinct(_) => Form::Columns,
            _ if self.annotation.is_columnar => Form::Columns,
            _ if operator.is_relational() => Form::Either,
            _ => Form::Rows,
        }
    }

    /// Delivers the previous stage's output. The stage must have consumed all that it has taken.
    fn deliver(&mut self, operator: &Operator, output: Output, meter: &Meter) -> Result<(), Error> {
        match output {
            Output::Rows(rows) if self.form(operator) == Form::Columns => {
                self.inbox.deliver_batch(Batch::of_rows(rows), meter)
            }
            Output::Rows(rows) => self.inbox.deliver(rows, meter),
            Output::Batch(batch) => self.inbox.deliver_batch(batch, meter),
            Output::NeedsInput | Output::Finished => Ok(()),
        }
    }

    /// Takes one step. `arguments` are the rows that the plan began with.
    async fn advance(
        &mut self,
        operator: &Operator,
        arguments: &Batch,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Halt> {
        if operator.is_relational() || matches!(operator, Operator::Projected(_)) {
            return self.work(operator, arguments, &session.run);
        }
        let output = self.call_graph(operator, session).await?;
        if matches!(output, Output::NeedsInput) && !self.inbox.batches.is_empty() {
            let rows = self.inbox.materialize(&session.run)?;
            self.inbox.deliver(rows, &session.run.meter)?;
            return Ok(Output::NOTHING_YET);
        }
        Ok(output)
    }

    async fn call_graph(
        &mut self,
        operator: &Operator,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        match operator {
            _ if matches!(self.state, State::Ready(_)) => Ok(self.drain(&session.run)),
            Operator::Match(_) => {
                Err(Error::run(Error::DATABASE, "", "A pattern was not planned: report this"))
            }
            Operator::ScanNodes { slot, labels, equal, is_sorted, .. } => {
                let order = if *is_sorted { scan::ScanOrder::Identity } else { scan::ScanOrder::Any };
                self.scan_nodes(*slot, labels, equal, order, session).await
            }
            Operator::SeekNodes { slot, labels, equal, one_of, access } => {
                let seek = Seek { slot: *slot, labels, equal, one_of: one_of.as_ref() };
                self.seek_nodes(&seek, access.is_direct(), session).await
            }
            Operator::Gather(gather) => self.gather_rows(gather, session).await,
            Operator::Batches(batches) => Box::pin(self.batches(batches, session)).await,
            Operator::FindNodes { slot, ids } => self.find_nodes(*slot, ids, session).await,
            Operator::SeekNumericIds { kind, slot, ids } => {
                Box::pin(self.seek_numeric_ids(*kind, *slot, ids, session)).await
            }
            Operator::NumericId { entity, slot } => Box::pin(self.numeric_id(entity, *slot, session)).await,
            Operator::ScanRelationships(expand) => self.scan_relationships(expand, session).await,
            Operator::Expand(expand) => self.expand(expand, session).await,
            Operator::ExpandMany { expand, length } => self.expand_many(expand, *length, session).await,
            Operator::ShortestPath(sought) => Box::pin(self.shortest_path(sought, session)).await,
            Operator::PathSearch(search) => Box::pin(self.search_paths(search, session)).await,
            Operator::Endpoints(expand) => self.endpoints(expand, session).await,
            Operator::FindEndpoint { relationship, slot, is_start } => {
                self.find_endpoint(relationship, *slot, *is_start, session).await
            }
            Operator::Optional { plan, slots, .. } if self.annotation.is_columnar => {
                self.outer_join(plan, slots, session).await
            }
            Operator::Rollup { plan, kind, slot, .. } if self.annotation.is_columnar => {
                self.rollup_batch(plan, kind, *slot, session).await
            }
            Operator::Optional { plan, slots, order } => {
                self.apply(plan, Join::Outer(slots), *order, session).await
            }
            Operator::Ordered { plan, order } => self.apply(plan, Join::Inner, *order, session).await,
            Operator::SortEach { plan, order } => self.sort_each(plan, *order, session).await,
            Operator::Call { plan, columns, repetition: Some(repetition), order, .. } => {
                Box::pin(self.repeat(plan, columns, *repetition, *order, session)).await
            }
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
            Operator::LoadCsv(load) => Box::pin(self.load_csv(load, session)).await,
            Operator::Create(patterns) => self.create(patterns, session).await,
            Operator::Merge(merge) => self.merge(merge, session).await,
            Operator::Set(items) => self.set(items, session).await,
            Operator::Delete { entities, detaches } => self.delete(entities, *detaches, session).await,
            Operator::ChangeSchema(command) => Box::pin(self.change_schema(command, session)).await,
            _ => self.pass(operator, &session.run),
        }
    }

    /// Advances an operator that never calls the graph itself.
    fn work(&mut self, operator: &Operator, arguments: &Batch, run: &Run) -> Result<Output, Halt> {
        match operator {
            Operator::Projected(projected) => self.read_projection(projected, run),
            Operator::Sort { keys, limit, .. } => self.sort(keys, limit.as_ref(), run),
            Operator::Distinct(slots) => self.distinct(slots, run),
            Operator::Aggregate { keep, keys, aggregates, is_input_ordered, .. } => {
                let spec =
                    aggregate::Spec { keep: *keep, keys, aggregates, is_input_ordered: *is_input_ordered };
                self.aggregate(&spec, arguments, run)
            }
            Operator::Filter(_) | Operator::Extend(_) | Operator::Project { .. }
                if !self.inbox.batches.is_empty() =>
            {
                self.transform_batch(operator, run)
            }
            _ => Ok(self.pass(operator, run)?),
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
                | State::LoadCsv(_)
                | State::Search(_)
                | State::GraphCall(_)
                | State::CallRows(..)
                | State::PathSearch(_)
                | State::Inner(_)
        )
    }

    /// Ends the work on some input rows.
    fn reset(&mut self, meter: &Meter) {
        match take(&mut self.state) {
            State::Inner(mut inner) => inner.pipeline.close(meter),
            State::SortEach(mut chunk) => chunk.pipeline.close(meter),
            State::OuterJoin(mut join) => join.pipeline.close(meter),
            _ => {}
        }
        meter.release_abandoned();
        self.held.release(meter);
    }

    fn close(&mut self, meter: &Meter) {
        self.reset(meter);
        self.inbox.clear(meter);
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
