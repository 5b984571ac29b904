//! Statements that a procedure runs from a text, within the caller's transaction, memory and supervision.

use std::{future::poll_fn, mem::swap, sync::Arc};

use kotoba_base::limits::STATEMENT_BYTES_MAX;

use super::{DynContext, Pipeline, Run};
use crate::{
    Benefit, Effect, Error, Map, Pool, Privilege, Statement, Value,
    binder::BoundStatement,
    model::{
        excerpt::excerpt,
        meter::{MemoryReservation, Meter},
        stack,
    },
    plan::Operator,
    planned::{Latest, Planned, PlannerContext},
    procedures::{handler::Rows, values::failed},
};

const NAME: &str = "A statement inside a procedure";
const DEPTH_MAX: usize = 8;
/// The memory of tokens, syntax tree and plan, for each byte of a text.
const PLAN_BYTES_PER_BYTE: usize = 160;

/// A statement that was parsed and may run.
pub(crate) struct NestedStatement {
    pub(crate) bound: Arc<BoundStatement>,
    plans: Latest,
    _memory: MemoryReservation,
}

pub(crate) struct NestedCursor {
    bound: Arc<BoundStatement>,
    planned: Arc<Planned>,
    pipeline: Pipeline,
    /// Changes places with the caller's while the statement runs.
    run: Box<Run>,
}

impl NestedStatement {
    /// Only the calling procedure was authorized, so the statement may do no more than `effect`, which is not irreversible.
    pub(crate) fn parse(text: &str, effect: Effect, run: &Run) -> Result<Self, Error> {
        if run.depth >= DEPTH_MAX {
            return Err(failed(format!(
                "Procedures run statements at most {DEPTH_MAX} deep: use CALL {{ }}"
            )));
        }
        let mut memory = MemoryReservation::default();
        memory.add(text.len().min(STATEMENT_BYTES_MAX) * PLAN_BYTES_PER_BYTE, NAME, &run.meter)?;
        run.meter.tick(16 * text.len())?;
        let inside = |error: Error| {
            Error::run(error.code, error.detail, format!("In {:?}: {}", excerpt(text), error.message))
        };
        let statement = Statement::parse_for_any_database(text).map_err(inside)?;
        let privilege = if effect == Effect::Read { Privilege::Read } else { Privilege::Write };
        if statement.effect() > effect || statement.privilege() > privilege || statement.commits_in_batches()
        {
            let allowed = if effect == Effect::Read { "read" } else { "read and write" };
            return Err(inside(failed(format!(
                "this statement may only {allowed} the graph, in one transaction"
            ))));
        }
        if statement.has_prefix() || statement.database().is_some_and(|name| name != run.context.database) {
            return Err(inside(failed("USE, AS OF, EXPLAIN and PROFILE belong before the outer statement")));
        }
        Ok(Self { _memory: memory, ..Self::of(statement.into_bound()) })
    }

    pub(crate) fn of(bound: Arc<BoundStatement>) -> Self {
        Self { bound, plans: Latest::default(), _memory: MemoryReservation::default() }
    }

    pub(crate) fn open(&self, parameters: Map, session: &mut DynContext<'_>) -> Result<NestedCursor, Error> {
        let (bound, DynContext { run: outer, graph }) = (Arc::clone(&self.bound), &*session);
        if let Some(name) = bound.parameters.iter().find(|name| !parameters.contains_key(*name)) {
            return Err(Error::missing_parameter(name));
        }
        outer.meter.tick(bound.planning_work)?;
        bound
            .parameters
            .iter()
            .filter_map(|name| parameters.get(name))
            .try_for_each(|value| outer.meter.adopt_parameter(value))?;
        let projection = outer.current_projection().filter(|_| bound.benefit != Benefit::None);
        let planned = stack::with_levels(bound.levels, || {
            let (schema, projection) = (&outer.schema, projection.as_deref());
            let planner = PlannerContext {
                schema,
                projection,
                estimate: &|counted| graph.estimate(counted),
                is_spread: &|| false,
            };
            self.plans.plan(&bound, &planner)
        });
        graph.want_indexes(&planned.wanted);
        let mut run = Box::new(Run::new(
            outer.context.clone(),
            Map::new(),
            bound.width,
            Meter::new(Pool::new(0), 0, None),
        )?);
        (run.parameters, run.depth) = (parameters, outer.depth + 1);
        let pipeline = Pipeline::new(&planned.plan, 0, vec![Vec::new()]);
        let mut cursor = NestedCursor { bound, planned, pipeline, run };
        if let Some(projection) = projection {
            cursor.switch(session);
            session.use_projection(projection, Arc::clone(&cursor.planned.annotations), &cursor.bound.plan);
            cursor.switch(session);
        }
        Ok(cursor)
    }

    /// Runs it to its end, and returns its last row.
    pub(crate) async fn execute(
        &mut self,
        parameters: Map,
        session: &mut DynContext<'_>,
    ) -> Result<Vec<Value>, Error> {
        let (mut cursor, mut last) = (self.open(parameters, session)?, Vec::new());
        while let Some(mut rows) = cursor.next(session).await? {
            last = rows.pop().unwrap_or(last);
        }
        Ok(last)
    }

    pub(crate) fn plan(&self) -> &[Operator] {
        &self.bound.plan
    }
}

impl NestedCursor {
    pub(crate) fn columns(&self) -> &[Arc<str>] {
        &self.bound.columns
    }

    pub(crate) async fn next(&mut self, session: &mut DynContext<'_>) -> Result<Option<Rows>, Error> {
        self.switch(session);
        let (levels, mut next) = (self.bound.levels, self.pipeline.next(&self.planned.plan, session));
        let rows = poll_fn(move |context| stack::with_levels(levels, || next.as_mut().poll(context))).await;
        self.switch(session);
        let Some(mut rows) = rows? else { return Ok(None) };
        rows.iter_mut().for_each(|row| row.values.resize(self.bound.columns.len(), Value::Null));
        Ok(Some(rows.into_iter().map(|row| row.values).collect()))
    }

    /// Exchanges all that belongs to one plan.
    fn switch(&mut self, session: &mut DynContext<'_>) {
        let (own, other) = (&mut *self.run, &mut session.run);
        macro_rules! exchange {
            ($($field:ident),*) => { $(swap(&mut own.$field, &mut other.$field);)* };
        }
        exchange!(
            parameters,
            depth,
            width,
            batch,
            profile,
            projection,
            annotations,
            only_reads,
            entities,
            join_tables,
            reads
        );
    }
}
