//! Prepared statements and their result cursors.

use std::{cell::Cell, collections::VecDeque, future::poll_fn, sync::Arc};

use kotoba_base::limits::STATEMENT_BYTES_MAX;

use crate::{
    binder::{BoundStatement, bind, checks::Checks},
    effect::{Effect, operators},
    eval::evaluate,
    executor::{ExecutionContext, Pipeline, Row, Run, rows_bytes},
    graph::Graph,
    model::{
        context::Context,
        error::Error,
        meter::{MemoryReservation, Meter},
        notification::Notification,
        requests::Counted,
        stack,
        users::Privilege,
        value::{Map, Value},
    },
    parser::{self, ast::Mode, show::TERMINATE},
    plan::{Benefit, Operator, Statistics, describe, estimate_rows},
    planned::{Latest, Planned, PlannerContext},
    procedures::Procedures,
    summary::{Kind, Summary},
};

/// Encoded bytes of the rows after which [`Cursor::next_batch`] returns.
const BATCH_BYTES: usize = 4 << 20;

/// A prepared statement. It can run any number of times, with different parameters.
#[derive(Clone, Debug)]
pub struct Statement {
    bound: Arc<BoundStatement>,
    mode: Mode,
    database: Option<Arc<str>>,
    has_part_without_use: bool,
    latest: Latest,
    checks: Option<Arc<Checks>>,
    /// Its text, if that defines a named graph.
    text: Option<Arc<str>>,
}

impl Statement {
    /// Parses and binds a statement.
    ///
    /// # Errors
    ///
    /// If it is invalid Cypher, or cannot work on any graph.
    pub fn parse(text: &str) -> Result<Self, Error> {
        Self::parse_with(text, Procedures::built_in())
    }

    /// Parses a statement that can call these procedures.
    ///
    /// # Errors
    ///
    /// Like [`Statement::parse`].
    pub fn parse_with(text: &str, procedures: &Procedures) -> Result<Self, Error> {
        Self::parse_for(text, procedures, |database| ["neo4j", "system"].contains(&database))
    }

    /// Like [`Self::parse`], for a caller that runs the statement in its [database](Self::database).
    #[doc(hidden)]
    pub fn parse_for_any_database(text: &str) -> Result<Self, Error> {
        Self::parse_for(text, Procedures::built_in(), |_| true)
    }

    /// What `USE` names, in lower case.
    #[doc(hidden)]
    #[must_use]
    pub fn database(&self) -> Option<&str> {
        self.database.as_deref()
    }

    /// What `USE` names for all of the statement. `None`: at least a part of it belongs to the session's database.
    #[doc(hidden)]
    #[must_use]
    pub fn chosen_database(&self) -> Option<&str> {
        self.database().filter(|_| !self.has_part_without_use)
    }

    fn parse_for(text: &str, procedures: &Procedures, has_database: fn(&str) -> bool) -> Result<Self, Error> {
        if text.len() > STATEMENT_BYTES_MAX {
            let message = format!(
                "The statement is longer than {STATEMENT_BYTES_MAX} bytes: send its data as parameters"
            );
            return Err(Error::syntax("", 0, message).locate(text));
        }
        let parse = || {
            let tree = parser::parse(text, crate::Procedures::built_in_columns)?;
            stack::with_levels(tree.levels, move || {
                if let Some(name) = tree.database.as_ref().filter(|name| !has_database(&name.text)) {
                    let message = format!("There is no database {}: the only one is neo4j", name.text);
                    return Err(Error::compile(
                        "Neo.ClientError.Database.DatabaseNotFound",
                        "",
                        name.at,
                        message,
                    ));
                }
                let mut bound = bind(&tree, procedures)?;
                let projects = operators(&bound.plan).any(crate::gds::is_finalizer);
                Ok(Self {
                    checks: Checks::new(text, std::mem::take(&mut bound.findings)).map(Arc::new),
                    text: projects.then(|| text.into()),
                    bound: Arc::new(bound),
                    mode: tree.mode,
                    database: tree.database.as_ref().map(|name| Arc::clone(&name.text)),
                    has_part_without_use: tree.has_part_without_use,
                    latest: Latest::default(),
                })
            })
        };
        parse().map_err(|error: Error| error.locate(text))
    }

    /// Whether it begins with `EXPLAIN`, `PROFILE` or `AS OF`.
    pub(crate) fn has_prefix(&self) -> bool {
        self.mode != Mode::Run || self.bound.as_of.is_some()
    }

    pub(crate) fn into_bound(self) -> Arc<BoundStatement> {
        self.bound
    }

    /// The names of its columns. A statement that only writes has none.
    #[must_use]
    pub fn fields(&self) -> &[Arc<str>] {
        &self.bound.columns
    }

    /// Whether it leaves the graph as it is.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.mode == Mode::Explain || !self.bound.writes
    }

    /// The privilege that its user needs. The caller must check it; the engine does not.
    #[must_use]
    pub fn privilege(&self) -> Privilege {
        if self.mode == Mode::Explain { Privilege::Read } else { self.bound.privilege }
    }

    /// Whether it runs a [`UserCommand`](super::UserCommand), or a command about databases.
    #[doc(hidden)]
    pub fn is_administration(&self) -> bool {
        self.mode != Mode::Explain && self.bound.is_command()
    }

    /// The most that it can do.
    #[doc(hidden)]
    pub fn effect(&self) -> Effect {
        if self.mode == Mode::Explain { Effect::Read } else { self.bound.effect }
    }

    /// Whether it calls `db.erase`. It then writes nothing.
    #[doc(hidden)]
    pub fn erases(&self) -> bool {
        self.mode != Mode::Explain && self.bound.erases
    }

    /// What it would gain from a projection.
    #[doc(hidden)]
    pub fn benefit(&self) -> Benefit {
        self.bound.benefit
    }

    /// The label, if it reads nothing of the graph but one scan of the nodes with that label.
    #[doc(hidden)]
    pub fn only_scanned_label(&self) -> Option<&str> {
        crate::plan::only_scanned_label(&self.bound.plan)
    }

    /// Whether it has `IN TRANSACTIONS`.
    #[doc(hidden)]
    pub fn commits_in_batches(&self) -> bool {
        self.bound.plan.iter().any(|operator| matches!(operator, Operator::Batches { .. }))
    }

    /// Whether it commits by itself, with `IN TRANSACTIONS` or a procedure, and so cannot be part of an explicit transaction.
    #[doc(hidden)]
    pub fn needs_autocommit(&self) -> bool {
        let commits = |operator: &Operator| matches!(operator, Operator::Procedure { procedure, .. } if procedure.commits_batches());
        self.commits_in_batches() || self.erases() || self.bound.plan.iter().any(commits)
    }

    /// Whether its result depends on nothing but the graph, its parameters and its context: not on a file, a timestamp or history.
    #[doc(hidden)]
    pub fn is_replayable(&self) -> bool {
        let is_external = |operator: &Operator| match operator {
            Operator::Procedure { procedure, .. } => {
                procedure.of_graph().is_some() || procedure.handler().is_some() && !procedure.is_repeatable()
            }
            operator => matches!(operator, Operator::LoadCsv(_)),
        };
        self.mode == Mode::Run
            && self.bound.effect != Effect::Irreversible
            && self.bound.as_of.is_none()
            && !operators(&self.bound.plan).any(is_external)
    }

    /// Whether it begins with a procedure whose name has this prefix, and reads the graph nowhere.
    #[doc(hidden)]
    pub fn only_calls(&self, prefix: &str) -> bool {
        let is_call = |operator: &Operator| matches!(operator, Operator::Procedure { procedure, .. } if procedure.name.starts_with(prefix));
        let plan = &self.bound.plan;
        plan.first().is_some_and(is_call)
            && plan.iter().all(|operator| is_call(operator) || operator.is_relational())
    }

    /// Plans the statement for a graph. It runs lazily, as rows are taken from the cursor.
    ///
    /// The graph can be borrowed or given away: the cursor gives it back.
    ///
    /// # Errors
    ///
    /// If a parameter is missing, or the graph fails.
    pub async fn run<G: Graph>(
        &self,
        mut graph: G,
        parameters: Map,
        context: Context,
    ) -> Result<Cursor<G>, Error> {
        let missing = self.bound.parameters.iter().find(|name| !parameters.contains_key(*name));
        if let Some(name) = missing.filter(|_| self.mode != Mode::Explain) {
            return Err(Error::missing_parameter(name));
        }
        let schema = graph.schema().await?;
        let BoundStatement { plan, levels, width, .. } = &*self.bound;
        let meter = Meter::new(graph.pool(), context.memory_bytes_max, graph.monitor());
        meter.monitor().inspect(|monitor| monitor.reads_properties(&self.bound.properties));
        meter.hold(stack::bytes(*levels), "A deeply nested statement")?;
        meter.tick(self.bound.planning_work)?;
        // A fragment would count the nodes whose deletion is pending.
        let may_push_down = graph.pending_deletes().is_none_or(|pending| pending.is_empty());
        let projection = (self.bound.benefit != Benefit::None).then(|| graph.projection()).flatten();
        let (planned, estimates) = stack::with_levels(*levels, || {
            let (is_spread, estimate) =
                (&|| may_push_down && graph.is_spread(), &|counted: Counted<'_>| graph.estimate(counted));
            let planned = self.latest.plan(
                &self.bound,
                &PlannerContext { schema: &schema, estimate, is_spread, projection: projection.as_deref() },
            );
            let statistics = match projection.as_deref() {
                _ if self.mode == Mode::Run => None,
                Some(projection) => Some(Statistics::Projection(projection)),
                None => estimate(Counted::Nodes("")).map(|_| Statistics::Store(estimate)),
            };
            let estimates = statistics.map(|statistics| estimate_rows(&planned.plan, statistics));
            (planned, estimates.unwrap_or_default())
        });
        if !planned.wanted.is_empty() {
            graph.want_indexes(&planned.wanted);
        }
        if !self.is_read_only() {
            graph.expect_changes();
        }
        let mut session = ExecutionContext { run: Run::new(context, parameters, *width, meter)?, graph };
        let point_in_time = self.bound.as_of.as_ref().filter(|_| self.mode != Mode::Explain);
        let point_in_time = point_in_time
            .map(|point_in_time| {
                stack::with_levels(*levels, || evaluate(point_in_time, &mut Vec::new(), &session.run.env()))
            })
            .transpose()?;
        if let Some(command) = self.bound.user_command.as_ref().filter(|_| self.is_administration()) {
            let command = command.resolve(&session.run.parameters)?;
            session.run.counters.system_updates = session.graph.change_users(command).await?.into();
        } else if let Some(command) =
            self.bound.database_command.as_ref().filter(|_| self.is_administration())
        {
            let command = command.resolve(&session.run.parameters, point_in_time)?;
            session.run.counters.system_updates = session.graph.change_databases(command).await?.into();
        } else if let Some(point_in_time) = point_in_time {
            Box::pin(session.graph.read_as_of(&point_in_time)).await?;
        } else if let Some(checks) = self.checks.as_ref().filter(|checks| !checks.is_settled()) {
            session.run.notifications = Box::pin(checks.run(&mut session.graph, &schema)).await;
        }
        (session.run.schema, session.run.temporary_files) = (schema, session.graph.temporary_files());
        session.run.named_graphs.text.clone_from(&self.text);
        if let Some(projection) = projection {
            session.as_dyn().use_projection(projection, Arc::clone(&planned.annotations), plan);
        }
        if self.mode == Mode::Profile {
            session.run.profile = vec![Cell::default(); planned.plan.iter().map(Operator::size).sum()];
        }
        session.as_dyn().resume_deletes(plan);
        Ok(Cursor {
            pipeline: Pipeline::new(&planned.plan, 0, vec![Vec::new()]),
            session,
            bound: Arc::clone(&self.bound),
            ready_bytes: 0,
            ready_memory: MemoryReservation::default(),
            ready: VecDeque::new(),
            is_complete: self.mode == Mode::Explain,
            mode: self.mode,
            kind: self.kind(),
            planned,
            estimates,
        })
    }

    /// Whether it has `TERMINATE TRANSACTIONS`, which leaves the graph as it is and yet is no read.
    #[doc(hidden)]
    pub fn terminates(&self) -> bool {
        let is_termination = |operator: &Operator| matches!(operator, Operator::Procedure { procedure, .. } if *procedure.name == *TERMINATE);
        self.bound.effect == Effect::Irreversible && operators(&self.bound.plan).any(is_termination)
    }

    /// Under EXPLAIN too it is that of the statement itself: tools tell reads from writes by it.
    fn kind(&self) -> Kind {
        match (&self.bound.plan[..], !self.bound.writes, self.bound.columns.is_empty()) {
            ([Operator::ChangeSchema { .. }], ..) => Kind::Schema,
            _ if self.bound.is_command() => Kind::Schema,
            (_, true, _) if self.terminates() => Kind::Schema,
            (_, true, _) => Kind::Read,
            (_, false, true) => Kind::Write,
            (_, false, false) => Kind::ReadWrite,
        }
    }
}

/// A statement's result, which is computed on demand.
#[derive(Debug)]
pub struct Cursor<G> {
    planned: Arc<Planned>,
    /// The estimated rows of each operator, for EXPLAIN and PROFILE.
    estimates: Vec<f64>,
    pipeline: Pipeline,
    session: ExecutionContext<G>,
    bound: Arc<BoundStatement>,
    /// Rows that wait, each with its encoded bytes, and the sum of those.
    ready: VecDeque<(Vec<Value>, usize)>,
    ready_bytes: usize,
    ready_memory: MemoryReservation,
    is_complete: bool,
    mode: Mode,
    kind: Kind,
}

impl<G: Graph> Cursor<G> {
    /// The names of the columns.
    pub fn fields(&self) -> &[Arc<str>] {
        &self.bound.columns
    }

    /// The next rows, up to a maximum. Fewer are returned only at the end.
    ///
    /// # Errors
    ///
    /// If the statement fails. There are no rows after an error.
    pub async fn next(&mut self, max: usize) -> Result<Vec<Vec<Value>>, Error> {
        self.take(max, usize::MAX).await
    }

    /// Like [`Cursor::next`], but fewer rows where they are large. [`Cursor::is_complete`] tells whether there are more.
    ///
    /// # Errors
    ///
    /// Like [`Cursor::next`].
    pub async fn next_batch(&mut self, max: usize) -> Result<Vec<Vec<Value>>, Error> {
        self.take(max, BATCH_BYTES).await
    }

    async fn take(&mut self, rows_max: usize, bytes_max: usize) -> Result<Vec<Vec<Value>>, Error> {
        // One row of lookahead shows whether there are more.
        while !self.is_complete && self.ready.len() <= rows_max && self.ready_bytes < bytes_max {
            self.read().await?;
        }
        let (mut rows, mut taken) = (Vec::with_capacity(rows_max.min(self.ready.len())), 0);
        while rows.len() < rows_max
            && taken < bytes_max
            && let Some((row, bytes)) = self.ready.pop_front()
        {
            taken += bytes;
            rows.push(row);
        }
        self.ready_bytes -= taken;
        self.ready_memory.release_part(rows.len(), rows.len() + self.ready.len(), &self.session.run.meter);
        Ok(rows)
    }

    /// Adds to the caller's own error how many rows of `IN TRANSACTIONS` are committed.
    #[doc(hidden)]
    pub fn after_batches(&self, error: Error) -> Error {
        self.session.run.after_batches(error)
    }

    #[doc(hidden)]
    pub fn graph_mut(&mut self) -> &mut G {
        &mut self.session.graph
    }

    /// Whether all rows were taken.
    pub fn is_complete(&self) -> bool {
        self.is_complete && self.ready.is_empty()
    }

    async fn read(&mut self) -> Result<(), Error> {
        let mut next = self.pipeline.next(&self.planned.plan, self.session.as_dyn());
        let levels = self.bound.levels;
        let outcome =
            match poll_fn(move |context| stack::with_levels(levels, || next.as_mut().poll(context))).await {
                Ok(Some(rows)) => self.enqueue(rows),
                Ok(None) => {
                    self.is_complete = true;
                    self.end().await
                }
                Err(error) => Err(error),
            };
        if outcome.is_err() {
            self.is_complete = true;
            self.ready.clear();
            self.pipeline.close(&self.session.run.meter);
        }
        outcome.map_err(|error| self.session.run.after_batches(error))
    }

    async fn end(&mut self) -> Result<(), Error> {
        self.session.as_dyn().settle_deletes().await?;
        if self.bound.writes {
            self.session.graph.end_changes().await?;
        }
        self.session.run.notifications.extend(self.session.graph.take_notifications());
        Ok(())
    }

    fn enqueue(&mut self, mut rows: Vec<Row>) -> Result<(), Error> {
        let (Run { overlay, meter, .. }, columns) = (&self.session.run, self.bound.columns.len());
        if columns == 0 {
            return Ok(());
        }
        rows.iter_mut().for_each(|row| row.values.resize(columns, Value::Null));
        overlay.apply(rows.iter_mut().flat_map(|row| &mut row.values), meter)?;
        self.ready_memory.add(rows_bytes(&rows, meter), "The result", meter)?;
        for row in rows {
            let bytes = meter.encoded_bytes(&row.values)?;
            self.ready_bytes += bytes;
            self.ready.push_back((row.values, bytes));
        }
        Ok(())
    }

    /// Ends the statement. All its writes are made, even if its rows were not taken.
    ///
    /// # Errors
    ///
    /// If the statement fails.
    pub async fn finish(mut self) -> Result<(Summary, G), Error> {
        self.discard_rows().await?;
        Ok((self.summary(), self.session.graph))
    }

    /// Runs a statement that writes to its end.
    #[doc(hidden)]
    pub async fn discard_rows(&mut self) -> Result<(), Error> {
        while !self.is_complete && self.bound.effect != Effect::Read {
            self.next_batch(usize::MAX).await?;
        }
        Ok(())
    }

    /// What its author should know about the statement, so far.
    pub fn notifications(&self) -> &[Notification] {
        &self.session.run.notifications
    }

    /// What the statement did so far.
    pub fn summary(&self) -> Summary {
        let profile = (self.mode == Mode::Profile)
            .then(|| Vec::from_iter(self.session.run.profile.iter().map(Cell::get)));
        let described =
            || describe(&self.planned.plan, &self.bound.names, &self.estimates, profile.as_deref());
        let mut plan = (self.mode != Mode::Run).then(|| stack::with_levels(self.bound.levels, described));
        if let Some(first) = plan.iter_mut().flatten().next().filter(|_| self.bound.benefit != Benefit::None)
            && let Some(reason) = self.session.graph.why_no_projection()
        {
            first.add_note(&format!("on the store: {reason}"));
        }
        Summary { kind: self.kind, counters: self.session.run.counters, plan }
    }
}
