//! From a tree to a plan: finds out what names mean, and refuses what cannot work.
//!
//! Expressions become [`Expr`], which never waits. Where one asks the graph (a pattern as a condition, a subquery), an
//! operator that fills a slot goes before, for a whole batch of rows at a time, and the expression reads the slot.

mod calls;
mod clauses;
mod creates;
mod expressions;
mod grouping;
mod operators;
mod patterns;
mod projection;
mod scope;
mod subqueries;

use std::{collections::BTreeSet, sync::Arc};

use self::{
    grouping::Grouping,
    scope::{Scope, Type},
};
use super::{
    error::Error,
    graph::{Index, SchemaChange},
    plan::{Expr, Operator, Plan},
    procedures::Procedures,
    syntax::ast::{Body, ClauseKind, Query, SchemaCommand, Statement},
};

/// What a statement means.
#[derive(Clone, Debug)]
pub(crate) struct Lowered {
    /// What it does, before the graph's indexes are known.
    pub(crate) plan: Plan,
    pub(crate) columns: Vec<Arc<str>>,
    /// The parameters that it cannot do without.
    pub(crate) parameters: BTreeSet<Arc<str>>,
}

pub(crate) fn lower(statement: &Statement, procedures: &Procedures) -> Result<Lowered, Error> {
    let mut parameters = statement.parameters.clone();
    match &statement.body {
        Body::Query(query) => {
            let mut lowering = Lowering::new(procedures, Scope::default());
            let columns = lowering.query(query)?;
            check_batches(&lowering.plan, query.at)?;
            // A call without parentheses takes its arguments from parameters that the statement does not name.
            if let Some(Operator::Procedure { arguments, .. }) = lowering.plan.first() {
                parameters.extend(arguments.iter().filter_map(|argument| match argument {
                    Expr::Parameter(name) => Some(Arc::clone(name)),
                    _ => None,
                }));
            }
            Ok(Lowered { plan: lowering.plan, columns, parameters })
        }
        Body::Schema(command) => {
            let is_constraint = matches!(
                command,
                SchemaCommand::CreateConstraint { .. } | SchemaCommand::Drop { is_constraint: true, .. }
            );
            let change = schema_change(command);
            let plan = vec![Operator::ChangeSchema { change, is_constraint }];
            Ok(Lowered { plan, columns: Vec::new(), parameters })
        }
    }
}

/// Other writes would be committed with a batch, or repeated with the statement after batches were.
fn check_batches(plan: &Plan, at: usize) -> Result<(), Error> {
    fn is_batches(operator: &Operator) -> bool {
        matches!(operator, Operator::Batches { .. })
    }
    fn holds_batches(operator: &Operator) -> bool {
        operator.plans().iter().flatten().any(|inner| is_batches(inner) || holds_batches(inner))
    }
    let is_not_alone =
        plan.iter().any(is_batches) && plan.iter().filter(|operator| operator.writes()).count() > 1;
    if is_not_alone || plan.iter().any(holds_batches) {
        let message = "CALL { } IN TRANSACTIONS is the only clause of its statement that writes, and in no subquery or UNION";
        return Err(Error::syntax("InvalidClauseComposition", at, message));
    }
    Ok(())
}

struct Lowering<'a> {
    procedures: &'a Procedures,
    scope: Scope,
    plan: Plan,
    /// Set behind an aggregation, where only what it left can be read.
    grouping: Option<Grouping>,
    /// Whether this is a subquery in an expression, which only reads.
    only_reads: bool,
    /// Whether this is the argument of a function over many rows.
    in_aggregate: bool,
}

impl<'a> Lowering<'a> {
    fn new(procedures: &'a Procedures, scope: Scope) -> Self {
        Self { procedures, scope, plan: Plan::new(), grouping: None, only_reads: false, in_aggregate: false }
    }

    /// One for a subquery.
    fn inner(&self, scope: Scope) -> Self {
        Self { only_reads: self.only_reads, ..Self::new(self.procedures, scope) }
    }

    /// Lowers a query, whose rows are its columns. Without RETURN there are none.
    fn query(&mut self, query: &Query) -> Result<Vec<Arc<str>>, Error> {
        let [part] = &query.parts[..] else { return self.union(query) };
        self.clauses(part)
    }

    fn union(&mut self, query: &Query) -> Result<Vec<Arc<str>>, Error> {
        let mut plans = Vec::new();
        let mut first: Option<Vec<Arc<str>>> = None;
        for part in &query.parts {
            let mut lowering = self.inner(self.scope.clone());
            let columns = lowering.clauses(part)?;
            let at = part.last().map_or(query.at, |clause| clause.at);
            if !matches!(part.last().map(|clause| &clause.kind), Some(ClauseKind::Return(_))) {
                return Err(Error::syntax(
                    "InvalidClauseComposition",
                    at,
                    "Each part of a UNION ends with RETURN",
                ));
            }
            let wanted = first.get_or_insert_with(|| columns.clone());
            let places = wanted.iter().map(|name| columns.iter().position(|column| column == name));
            let Some(places) = places.collect::<Option<Vec<_>>>().filter(|_| columns.len() == wanted.len())
            else {
                let message =
                    format!("All parts of a UNION return the same columns, here {}", wanted.join(", "));
                return Err(Error::syntax("DifferentColumnsInUnion", at, message));
            };
            if !places.iter().copied().eq(0..places.len()) {
                let items = places.into_iter().map(Expr::Slot).collect();
                lowering.plan.push(Operator::Project { keep: 0, items });
            }
            plans.push(lowering.plan);
        }
        let columns = first.unwrap_or_default();
        self.plan.push(Operator::Union(plans));
        if !query.keeps_duplicates {
            self.plan.push(Operator::Distinct((0..columns.len()).collect()));
        }
        Ok(columns)
    }
}

fn schema_change(command: &SchemaCommand) -> SchemaChange {
    let create = |name: &Option<Arc<str>>,
                  label: &Arc<str>,
                  properties: &[Arc<str>],
                  (is_unique, is_required),
                  if_missing| {
        let kind = match (is_unique, is_required) {
            (false, false) => "index",
            (true, false) => "constraint",
            (false, true) => "required",
            (true, true) => "key",
        };
        let name = name.clone().unwrap_or_else(|| format!("{kind}_{label}_{}", properties.join("_")).into());
        let index = Index {
            name,
            label: Arc::clone(label),
            properties: properties.to_vec(),
            is_unique,
            is_required,
            progress: 0.0,
        };
        SchemaChange::Create { index, if_missing }
    };
    match command {
        SchemaCommand::CreateIndex { name, label, properties, if_missing } => {
            create(name, label, properties, (false, false), *if_missing)
        }
        SchemaCommand::CreateConstraint { name, label, properties, is_unique, is_required, if_missing } => {
            create(name, label, properties, (*is_unique, *is_required), *if_missing)
        }
        SchemaCommand::Drop { name, if_there, .. } => {
            SchemaChange::Drop { name: Arc::clone(name), if_there: *if_there }
        }
    }
}
