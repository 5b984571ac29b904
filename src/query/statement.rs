//! A statement, and the rows that it gives.

use std::{collections::VecDeque, sync::Arc};

use super::{
    context::Context,
    error::Error,
    graph::Graph,
    lower::{Lowered, lower},
    plan::{Operator, describe},
    planned::{Known, Latest, Planned},
    procedures::Procedures,
    run::{Pipeline, Run, Session},
    summary::{Kind, Summary},
    syntax::{self, ast::Mode},
    value::{Map, Value},
};
use crate::limits::STATEMENT_BYTES_MAX;

/// A statement that makes sense. It can run as often as wanted, with other parameters.
#[derive(Clone, Debug)]
pub struct Statement {
    lowered: Lowered,
    mode: Mode,
    latest: Latest,
}

impl Statement {
    /// Reads a statement.
    ///
    /// # Errors
    ///
    /// Where it is no Cypher, or cannot work whatever the graph holds.
    pub fn parse(text: &str) -> Result<Self, Error> {
        Self::parse_with(text, &Procedures::default())
    }

    /// Reads a statement that can call these procedures.
    ///
    /// # Errors
    ///
    /// Like [`Statement::parse`].
    pub fn parse_with(text: &str, procedures: &Procedures) -> Result<Self, Error> {
        if text.len() > STATEMENT_BYTES_MAX {
            let message = format!(
                "The statement is longer than {STATEMENT_BYTES_MAX} bytes: send its data as parameters"
            );
            return Err(Error::syntax("", 0, message).locate(text));
        }
        let parse = || {
            let tree = syntax::parse(text)?;
            Ok(Self { lowered: lower(&tree, procedures)?, mode: tree.mode, latest: Latest::default() })
        };
        parse().map_err(|error: Error| error.locate(text))
    }

    /// The names of its columns. A statement that only writes has none.
    #[must_use]
    pub fn fields(&self) -> &[Arc<str>] {
        &self.lowered.columns
    }

    /// Whether it leaves the graph as it is.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.mode == Mode::Explain || !self.lowered.plan.iter().any(Operator::writes)
    }

    /// Whether it has `IN TRANSACTIONS`.
    #[cfg(feature = "node")]
    pub(crate) fn commits_in_batches(&self) -> bool {
        self.lowered.plan.iter().any(|operator| matches!(operator, Operator::Batches { .. }))
    }

    /// Whether it begins with a procedure whose name has this prefix, and reads the graph nowhere.
    #[cfg(feature = "node")]
    pub(crate) fn only_calls(&self, prefix: &str) -> bool {
        let is_call = |operator: &Operator| matches!(operator, Operator::Procedure { procedure, .. } if procedure.name.starts_with(prefix));
        let plan = &self.lowered.plan;
        plan.first().is_some_and(is_call)
            && plan.iter().all(|operator| is_call(operator) || operator.is_relational())
    }

    /// Plans the statement for what there is in a graph. It runs while rows are taken from the cursor.
    ///
    /// The graph can be borrowed or given away: the cursor gives it back.
    ///
    /// # Errors
    ///
    /// Where a parameter is missing, or the graph does not answer.
    pub async fn run<G: Graph>(
        &self,
        mut graph: G,
        parameters: Map,
        context: Context,
    ) -> Result<Cursor<G>, Error> {
        let missing = self.lowered.parameters.iter().find(|name| !parameters.contains_key(*name));
        if let Some(name) = missing.filter(|_| self.mode != Mode::Explain) {
            return Err(Error::missing_parameter(name));
        }
        let schema = graph.schema().await?;
        let planned = self.latest.plan(
            &self.lowered.plan,
            &Known {
                schema: &schema,
                estimate: &|counted| graph.estimate(counted),
                is_spread: &|| graph.is_spread(),
            },
        );
        if !self.is_read_only() {
            graph.expect_changes();
        }
        let operators = planned.plan.iter().map(Operator::size).sum();
        let pipeline = Pipeline::new(&planned.plan, 0, vec![Vec::new()]);
        let session = Session { run: Run::new(context, parameters, schema, operators, graph.pool()), graph };
        Ok(Cursor {
            pipeline,
            session,
            columns: self.lowered.columns.clone(),
            ready: VecDeque::new(),
            is_complete: self.mode == Mode::Explain,
            mode: self.mode,
            kind: self.kind(),
            planned,
        })
    }

    fn kind(&self) -> Kind {
        match (&self.lowered.plan[..], self.is_read_only(), self.lowered.columns.is_empty()) {
            ([Operator::ChangeSchema { .. }], ..) => Kind::Schema,
            (_, true, _) => Kind::Read,
            (_, false, true) => Kind::Write,
            (_, false, false) => Kind::ReadWrite,
        }
    }
}

/// The result of a statement, as far as somebody wants it.
#[derive(Debug)]
pub struct Cursor<G> {
    planned: Arc<Planned>,
    pipeline: Pipeline,
    session: Session<G>,
    columns: Vec<Arc<str>>,
    ready: VecDeque<Vec<Value>>,
    is_complete: bool,
    mode: Mode,
    kind: Kind,
}

impl<G: Graph> Cursor<G> {
    /// The names of the columns.
    pub fn fields(&self) -> &[Arc<str>] {
        &self.columns
    }

    /// The next rows, at most so many. Fewer only where there are no more.
    ///
    /// # Errors
    ///
    /// Where the statement cannot go on. There are no rows after an error.
    pub async fn next(&mut self, max: usize) -> Result<Vec<Vec<Value>>, Error> {
        // One more than wanted: then it is known whether there are more.
        while !self.is_complete && self.ready.len() <= max {
            self.read().await?;
        }
        Ok(self.ready.drain(..max.min(self.ready.len())).collect())
    }

    /// Whether all rows were taken.
    pub fn is_complete(&self) -> bool {
        self.is_complete && self.ready.is_empty()
    }

    async fn read(&mut self) -> Result<(), Error> {
        let rows = match self.pipeline.next(&self.planned.plan, &mut self.session).await {
            Ok(rows) => rows,
            Err(error) => {
                self.is_complete = true;
                return Err(error);
            }
        };
        let Some(rows) = rows else {
            self.is_complete = true;
            return Ok(());
        };
        if !self.columns.is_empty() {
            self.ready.extend(rows.into_iter().map(|mut row| {
                row.values.resize(self.columns.len(), Value::Null);
                row.values
            }));
        }
        Ok(())
    }

    /// Ends the statement: what it writes is written, even where its rows are not wanted.
    ///
    /// # Errors
    ///
    /// Where that does not work.
    pub async fn finish(mut self) -> Result<(Summary, G), Error> {
        while !self.is_complete && self.kind != Kind::Read {
            self.read().await?;
            self.ready.clear();
        }
        Ok((self.summary(), self.session.graph))
    }

    /// What the statement did so far.
    pub fn summary(&self) -> Summary {
        let plan = match self.mode {
            Mode::Run => None,
            Mode::Explain => Some(describe(&self.planned.plan, None)),
            Mode::Profile => Some(describe(&self.planned.plan, Some(&self.session.run.profile))),
        };
        Summary { kind: self.kind, counters: self.session.run.counters, plan }
    }
}
