//! Semantic analysis: resolves names, checks types, and turns a syntax tree into a logical plan.
//!
//! Expressions become [`Expr`], whose evaluation is synchronous. If one reads the graph (a pattern predicate, a subquery), an earlier
//! operator computes that value into a slot, for a whole batch of rows at a time, and the expression reads the slot.

mod branches;
mod budget;
mod built_ins;
mod call_subqueries;
mod calls;
pub(crate) mod checks;
mod clauses;
mod creates;
mod expressions;
mod grouping;
mod guards;
mod labels;
mod load_csv;
mod merge;
mod numeric_ids;
mod operators;
mod path_search;
mod paths;
mod patterns;
mod privilege;
mod projection;
mod scope;
mod subqueries;
mod usage;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kotoba_base::limits::SUBQUERY_NESTING_MAX;

use self::{
    budget::{Budget, VARIABLE_UNITS},
    grouping::Grouping,
    scope::{Scope, Type},
    usage::Usage,
};
use crate::{
    effect::{Effect, operators},
    model::{
        databases::DatabaseCommand,
        error::Error,
        notification::Findings,
        schema_command::SchemaCommand,
        users::{Operand, Privilege, UserCommand},
    },
    parser::ast::{Body, Expression, Query, Statement},
    plan::{Benefit, Expr, Names, Operator, Plan, Slot, keep_row_order, live_slots, order_pages},
    procedures::Procedures,
};

/// A nested plan uses as much stack as this many levels of an expression.
const SUBQUERY_LEVELS: usize = 4;

/// A statement after semantic analysis.
#[derive(Debug, Default)]
pub(crate) struct BoundStatement {
    /// The logical plan, which does not depend on the graph's indexes.
    pub(crate) plan: Plan,
    pub(crate) columns: Vec<Arc<str>>,
    /// The required parameters.
    pub(crate) parameters: BTreeSet<Arc<str>>,
    /// The properties that it names.
    pub(crate) properties: Vec<Arc<str>>,
    /// The names of the slots before the first projection.
    pub(crate) names: Names,
    pub(crate) findings: Findings,
    /// It needs a transaction for writing.
    pub(crate) writes: bool,
    pub(crate) effect: Effect,
    pub(crate) erases: bool,
    pub(crate) privilege: Privilege,
    /// A user command, which runs instead of a plan.
    pub(crate) user_command: Option<UserCommand<Operand>>,
    pub(crate) database_command: Option<DatabaseCommand<Operand>>,
    /// The point in time of `AS OF`.
    pub(crate) as_of: Option<Expr>,
    pub(crate) benefit: Benefit,
    /// Slots of its widest row.
    pub(crate) width: usize,
    /// The approximate cost of planning, in the units of a meter.
    pub(crate) planning_work: usize,
    /// How deep planning and running it recurse.
    pub(crate) levels: usize,
}

pub(crate) fn bind(statement: &Statement, procedures: &Procedures) -> Result<BoundStatement, Error> {
    let bound = bind_body(statement, procedures)?;
    let Some(point_in_time) = &statement.as_of else { return Ok(bound) };
    let refuse = |message: &str| Err(Error::syntax("InvalidClauseComposition", point_in_time.at, message));
    let is_branch = matches!(bound.database_command, Some(DatabaseCommand::Create { source: Some(_), .. }));
    if (bound.writes || bound.user_command.is_some() || bound.database_command.is_some()) && !is_branch {
        return refuse("A statement with AS OF only reads: db.revert() brings earlier contents back");
    }
    let (budget, usage) = (Budget::default(), Usage::default());
    let mut binder = Binder::new(procedures, &budget, &usage, Scope::default());
    let (as_of, _) = binder.expression(point_in_time)?;
    if !binder.plan.is_empty() {
        return refuse("The moment of AS OF cannot read the graph: pass it as a parameter");
    }
    let width = bound.width.max(budget.width_max.get());
    // The projection has only the present.
    Ok(BoundStatement { as_of: Some(as_of), benefit: Benefit::None, width, ..bound })
}

impl BoundStatement {
    /// Whether it changes users or databases.
    pub(crate) fn is_command(&self) -> bool {
        self.user_command.is_some() || self.database_command.is_some()
    }
}

fn bind_body(statement: &Statement, procedures: &Procedures) -> Result<BoundStatement, Error> {
    let (mut parameters, usage) = (statement.parameters.clone(), Usage::default());
    match &statement.body {
        Body::Query(query) => {
            let budget = Budget::default();
            let mut binder = Binder::new(procedures, &budget, &usage, Scope::default());

            let columns = binder.query(query)?;
            binder.check_budget(query.at)?;
            let depth = binder.plan.iter().map(Operator::depth).max().unwrap_or(0);
            if depth > SUBQUERY_NESTING_MAX {
                return Err(too_deep(query.at));
            }
            let (width, levels) = (budget.width_max.get(), statement.levels + depth * SUBQUERY_LEVELS);
            check_batches(&binder.plan, query.at)?;
            for place in 0..binder.plan.len() {
                let (before, [Operator::Batches(batches), rest @ ..]) = binder.plan.split_at_mut(place)
                else {
                    continue;
                };
                batches.follows_batches =
                    before.iter().any(|operator| matches!(operator, Operator::Batches(_)));
                batches.exports.extend(live_slots(rest, width, columns.len()));
                batches.consumer = super::plan::Consumer::of(rest);
            }
            keep_row_order(&mut binder.plan);
            let width = order_pages(&mut binder.plan, width, columns.len());
            // A call without parentheses takes its arguments from parameters that the statement does not name.
            if let Some(Operator::Procedure { arguments, .. }) = binder.plan.first() {
                parameters.extend(arguments.iter().filter_map(|argument| match argument {
                    Expr::Parameter(name) => Some(Arc::clone(name)),
                    _ => None,
                }));
            }
            let writes = binder.plan.iter().any(Operator::writes);
            let erases = operators(&binder.plan).any(Operator::erases);
            let has_writes = || operators(&binder.plan).any(|operator| operator.effect() == Effect::Write);
            let erases = erases && !(mutant!(WritingStatementMayErase) && has_writes());
            // The statement of an erasure runs twice.
            let has_effect = |operator: &Operator| matches!(operator, Operator::Procedure { procedure, .. } if procedure.is_eager());
            if erases && (has_writes() || operators(&binder.plan).any(has_effect)) {
                let message = "db.erase cannot be rolled back, so its statement may not write: commit the writes first, then erase";
                return Err(Error::syntax("InvalidClauseComposition", query.at, message));
            }
            Ok(BoundStatement {
                effect: operators(&binder.plan).map(Operator::effect).max().unwrap_or_default(),
                erases,
                benefit: Benefit::of(&binder.plan, width),
                privilege: privilege::of_query(&binder.plan),
                user_command: None,
                database_command: None,
                as_of: None,
                plan: binder.plan,
                writes,
                columns,
                parameters,
                properties: statement.properties.clone(),
                names: binder.first_names,
                findings: usage.findings.take(),
                width,
                planning_work: budget.work(),
                levels,
            })
        }
        Body::Schema(command) => {
            let budget = Budget::default();
            let plan =
                vec![Binder::new(procedures, &budget, &usage, Scope::default()).schema_command(command)?];
            Ok(BoundStatement {
                plan,
                parameters,
                writes: true,
                effect: Effect::Irreversible,
                privilege: Privilege::Schema,
                levels: statement.levels,
                ..BoundStatement::default()
            })
        }
        Body::Databases(command) => Ok(BoundStatement {
            parameters,
            writes: true,
            effect: Effect::Irreversible,
            database_command: Some((**command).clone()),
            ..BoundStatement::default()
        }),
        Body::Users(command) => Ok(BoundStatement {
            parameters,
            writes: true,
            effect: Effect::Irreversible,
            privilege: command.privilege(),
            user_command: Some((**command).clone()),
            ..BoundStatement::default()
        }),
    }
}

fn too_deep(at: usize) -> Error {
    let message = format!(
        "More than {SUBQUERY_NESTING_MAX} subqueries are nested: name some of their results in a WITH"
    );
    Error::syntax("UnexpectedSyntax", at, message)
}

/// Other writes would be committed with a batch, or repeated with the statement after batches were.
fn check_batches(plan: &Plan, at: usize) -> Result<(), Error> {
    fn is_batches(operator: &Operator) -> bool {
        matches!(operator, Operator::Batches { .. })
    }
    fn holds_batches(operator: &Operator) -> bool {
        operator.children().any(|inner| is_batches(inner) || holds_batches(inner))
    }
    let iterates = |operator: &Operator| matches!(operator, Operator::Procedure { procedure, .. } if procedure.commits_batches());
    if operators(plan).flat_map(Operator::children).any(iterates) {
        return Err(Error::syntax(
            "InvalidClauseComposition",
            at,
            "apoc.periodic.iterate commits, so it cannot be in a subquery or UNION",
        ));
    }
    let is_not_alone =
        plan.iter().any(is_batches) && plan.iter().any(|operator| operator.writes() && !is_batches(operator));
    if is_not_alone || plan.iter().any(holds_batches) {
        let message = "CALL { } IN TRANSACTIONS is the only kind of clause in its statement that writes, and in no subquery or UNION";
        return Err(Error::syntax("InvalidClauseComposition", at, message));
    }
    Ok(())
}

struct Binder<'a> {
    procedures: &'a Procedures,
    budget: &'a Budget,
    usage: &'a Usage,
    /// Subqueries around this one.
    depth: usize,
    /// The names of the slots before the first projection.
    first_names: Names,
    scope: Scope,
    plan: Plan,
    /// Set after an aggregation, where only keys and aggregates can be read.
    grouping: Option<Grouping>,
    /// Whether this is a subquery in an expression, which only reads.
    only_reads: bool,
    /// Whether this is the argument of an aggregate.
    in_aggregate: bool,
    /// Whether this is a `CALL { }` without a list of variables, which sees only those that a leading WITH imports.
    imports_by_with: bool,
    /// Whether this is the body of a built-in procedure or function, which may call internal ones.
    is_built_in: bool,
}

impl<'a> Binder<'a> {
    fn new(procedures: &'a Procedures, budget: &'a Budget, usage: &'a Usage, scope: Scope) -> Self {
        Self {
            procedures,
            budget,
            usage,
            depth: 0,
            imports_by_with: false,
            is_built_in: false,
            first_names: scope.slot_names.clone(),
            scope,
            plan: Plan::new(),
            grouping: None,
            only_reads: false,
            in_aggregate: false,
        }
    }

    /// A binder for a subquery.
    fn inner(&self, scope: Scope) -> Self {
        // Copies of scopes inside one another are alive at the same time.
        self.budget.spend(
            (scope.names.len() + scope.outer.len() + scope.hidden.len())
                * VARIABLE_UNITS
                * (1 + self.depth).pow(2).min(64),
        );
        Self {
            only_reads: self.only_reads,
            is_built_in: self.is_built_in,
            depth: self.depth + 1,
            ..Self::new(self.procedures, self.budget, self.usage, scope)
        }
    }

    fn check_budget(&self, at: usize) -> Result<(), Error> {
        self.budget.width_max.update(|width| width.max(self.scope.width));
        if self.depth > SUBQUERY_NESTING_MAX { Err(too_deep(at)) } else { self.budget.check(at) }
    }

    /// Binds something, and returns the operators that it needs instead of adding them to the plan.
    fn capture<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<(Plan, T), Error> {
        let outer = std::mem::take(&mut self.plan);
        let result = rule(self);
        let plan = std::mem::replace(&mut self.plan, outer);
        Ok((plan, result?))
    }

    /// Evaluates an expression once for each row, into a slot.
    fn store(&mut self, value: Expr) -> Expr {
        Expr::Slot(self.slot_for(value))
    }

    fn slot_for(&mut self, value: Expr) -> Slot {
        if let Expr::Slot(slot) = value {
            return slot;
        }
        let slot = self.scope.slot();
        self.plan.push(Operator::Extend(vec![(slot, value)]));
        slot
    }

    fn schema_command(&mut self, command: &SchemaCommand<Expression>) -> Result<Operator, Error> {
        let mut bind = |written: &Option<Expression>| {
            let bound = written.as_ref().map(|written| match self.operand(written)? {
                (plan, value) if plan.is_empty() => Ok(value),
                _ => Err(Error::syntax(
                    "UnexpectedSyntax",
                    written.at,
                    "Options cannot read the graph: pass them as a parameter",
                )),
            });
            bound.transpose()
        };
        let (name, options) = (bind(&command.name)?, bind(&command.options)?);
        let command = SchemaCommand {
            action: command.action.clone(),
            name,
            options,
            is_conditional: command.is_conditional,
        };
        Ok(Operator::ChangeSchema(command.into()))
    }

    /// Binds a query, whose rows are its columns. Without RETURN there are none.
    fn query(&mut self, query: &Query) -> Result<Vec<Arc<str>>, Error> {
        let [part] = &query.parts[..] else { return self.union(query) };
        self.clauses(part)
    }

    fn union(&mut self, query: &Query) -> Result<Vec<Arc<str>>, Error> {
        let mut plans = Vec::new();
        let mut first: Option<Vec<Arc<str>>> = None;
        for part in &query.parts {
            let mut binder = self.inner(self.scope.fork());
            binder.imports_by_with = self.imports_by_with;

            let columns = binder.clauses(part)?;
            let at = part.last().map_or(query.at, |clause| clause.at);
            let wanted = first.get_or_insert_with(|| columns.clone());
            let by_name: BTreeMap<_, Slot> = columns.iter().zip(0..).collect();
            let places = wanted.iter().map(|name| by_name.get(name).copied());
            let Some(places) = places.collect::<Option<Vec<_>>>().filter(|_| columns.len() == wanted.len())
            else {
                let wanted = if wanted.is_empty() { "none".to_owned() } else { wanted.join(", ") };
                let message = format!("All parts of a UNION return the same columns, here {wanted}");
                return Err(Error::syntax("DifferentColumnsInUnion", at, message));
            };
            if !places.iter().copied().eq(0..places.len()) {
                let items = places.into_iter().map(Expr::Slot).collect();
                binder.project(0, items, wanted);
            }
            plans.push((binder.plan, binder.first_names));
        }
        let columns = first.unwrap_or_default();
        self.plan.push(Operator::Union(plans));
        if !query.keeps_duplicates && !columns.is_empty() {
            self.plan.push(Operator::Distinct((0..columns.len()).collect()));
        }
        Ok(columns)
    }
}

/// The slots below `width` that an expression and its operators read.
fn slots_read(plan: &Plan, value: &Expr, width: usize) -> BTreeSet<Slot> {
    let mut slots = live_slots(plan, width, 0);
    slots.extend(value.slots().range(..width));
    slots
}
