//! Fragments: the first operators of a statement, pushed down to the partitions.

use std::sync::Arc;

use crate::{
    binder::{BoundStatement, bind},
    executor::{Run, run_over},
    model::{
        context::Context,
        error::Error,
        meter::Meter,
        monitor::Monitor,
        pool::Pool,
        stack,
        value::{Map, Node, Value},
    },
    parser,
    plan::{Operator, Plan, properties_read},
    procedures::Procedures,
};

/// Operators over nodes that do not read the graph: filters, projections, a limit, partial aggregates. A fragment may be applied to any
/// subsets of a scan's nodes; the statement combines all their rows.
///
/// It is sent as Cypher text, so that different releases interpret it alike.
#[derive(Clone, Debug)]
pub struct Fragment {
    text: Arc<str>,
    plan: Arc<Plan>,
    columns: usize,
    properties: Option<Arc<[Arc<str>]>>,
    width: usize,
    levels: usize,
    pub(crate) parameters: Map,
}

/// A page of a scan through a [`Fragment`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Scanned {
    /// The fragment's output for some nodes.
    pub rows: Vec<Vec<Value>>,
    /// The nodes to which it was not applied.
    pub nodes: Vec<Arc<Node>>,
    /// Where the next page begins. `None`: this is the last one.
    pub resume: Option<Vec<u8>>,
}

impl Fragment {
    /// Parses clauses over nodes `n`.
    ///
    /// # Errors
    ///
    /// If they are invalid Cypher, read the graph, or could return more rows than they get.
    pub fn parse(text: &str, parameters: Map) -> Result<Self, Error> {
        let tree = parser::parse(&format!("UNWIND $nodes AS n {text}"), crate::Procedures::built_in_columns)?;
        stack::with_levels(tree.levels, move || {
            Self::new(text, &bind(&tree, Procedures::built_in())?, parameters)
        })
    }

    fn new(text: &str, bound: &BoundStatement, parameters: Map) -> Result<Self, Error> {
        match &bound.plan[..] {
            [Operator::Unwind { slot: 0, .. }, plan @ ..] if plan.iter().all(Operator::is_relational) => {
                Ok(Self {
                    text: text.into(),
                    plan: Arc::new(plan.to_vec()),
                    columns: bound.columns.len(),
                    properties: properties_read(plan, bound.columns.len()).map(Arc::from),
                    width: bound.width,
                    levels: bound.levels,
                    parameters,
                })
            }
            _ => Err(Error::run(
                Error::SEMANTIC,
                "",
                "A fragment only filters, projects, sorts and aggregates",
            )),
        }
    }

    /// Its clauses.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The values of their parameters.
    #[must_use]
    pub fn parameters(&self) -> &Map {
        &self.parameters
    }

    /// The properties that it reads, if it reads nothing else of a node. The nodes may then lack their labels and other properties.
    #[must_use]
    pub fn properties(&self) -> Option<&[Arc<str>]> {
        self.properties.as_deref()
    }

    /// Whether the first nodes may be enough for the statement.
    #[must_use]
    pub fn may_end_early(&self) -> bool {
        self.plan.iter().any(|operator| matches!(operator, Operator::Limit { .. }))
            && !self.plan.iter().any(|operator| matches!(operator, Operator::Sort { .. }))
    }

    /// Its rows for some nodes.
    ///
    /// # Errors
    ///
    /// Where an expression fails, or the rows take too much memory.
    pub fn apply(
        &self,
        nodes: Vec<Arc<Node>>,
        context: Context,
        pool: Pool,
    ) -> Result<Vec<Vec<Value>>, Error> {
        self.apply_monitored(nodes, context, pool, None)
    }

    /// Like [`Fragment::apply`], under a monitor that can cancel it.
    ///
    /// # Errors
    ///
    /// Also where it is cancelled.
    pub fn apply_monitored(
        &self,
        nodes: Vec<Arc<Node>>,
        context: Context,
        pool: Pool,
        monitor: Option<Arc<dyn Monitor>>,
    ) -> Result<Vec<Vec<Value>>, Error> {
        let meter = Meter::new(pool, context.memory_bytes_max, monitor);
        self.apply_in(nodes, &Run::new(context, self.parameters.clone(), self.width, meter)?)
    }

    /// Its rows, in a run that has its parameters.
    pub(super) fn apply_in(&self, nodes: Vec<Arc<Node>>, run: &Run) -> Result<Vec<Vec<Value>>, Error> {
        let mut rows = stack::with_levels(self.levels, || run_over(&self.plan, nodes, run))?;
        rows.iter_mut().for_each(|row| row.resize(self.columns, Value::Null));
        Ok(rows)
    }
}
