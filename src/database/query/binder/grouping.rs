//! Binds expressions after an aggregation, where the input rows are out of scope.
//!
//! They can use the grouping keys and aggregates. `RETURN a.x, a.x + count(b)` works, since `a.x` is the same for all rows of a group.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    binder::{
        Binder, Type,
        budget::VARIABLE_UNITS,
        expressions::is_aggregate,
        patterns::{ambiguous, needs_operators, undefined},
        scope::{Scope, Variable},
        slots_read,
    },
    eval::{Aggregate, AggregateKind, Kind},
    model::error::Error,
    parser::ast::{Expression, ExpressionKind},
    plan::{Expr, Plan, Slot},
};

/// The scope after an aggregation or `DISTINCT`.
#[derive(Clone, Debug, Default)]
pub(super) struct Grouping {
    /// The scope and the plan before the aggregation.
    pub(super) before: Scope,
    pub(super) plan: Plan,
    /// The grouping keys, each with its output variable.
    pub(super) keys: Vec<(Expr, Variable)>,
    pub(super) aggregates: Vec<(Aggregate, Variable)>,
    /// Keys and aggregates with variables or subqueries of their own, as written: binding them twice gives different slots.
    pub(super) written: Vec<(Expression, Variable)>,
    /// The slot of the next aggregate. `None` in `ORDER BY` and `WHERE`, which cannot add aggregates.
    pub(super) next: Option<Slot>,
    /// Names of columns, which ORDER BY and WHERE can use.
    pub(super) aliases: BTreeMap<Arc<str>, Variable>,
    /// Whether a compound expression can match a key. It cannot beside an aggregate: Cypher rejects `a + b + count(*)`, even if the rows
    /// were grouped by `a + b`.
    pub(super) takes_long_keys: bool,
}

impl Grouping {
    /// The variables that a later subquery can see: the grouping variables and the columns.
    pub(super) fn names(&self) -> impl Iterator<Item = (&Arc<str>, &Variable)> {
        let keys = self.before.names.iter().filter_map(|(name, before)| {
            let is_key = |(key, _): &&(Expr, Variable)| *key == Expr::Slot(before.slot);
            self.keys.iter().find(is_key).map(|(_, behind)| (name, behind))
        });
        self.aliases.iter().chain(keys)
    }

    /// Adds a key, which `written` means unless `*` brought it.
    pub(super) fn add_key(&mut self, key: Expr, written: Option<&Expression>, variable: Variable) {
        self.written.extend(
            written
                .filter(|written| defines_slots(written))
                .map(|written| (written.clone(), variable.clone())),
        );
        self.keys.push((key, variable));
    }

    fn find_written(&self, expression: &Expression) -> Option<&Variable> {
        self.written.iter().find(|(written, _)| written == expression).map(|(_, variable)| variable)
    }
}

fn defines_slots(expression: &Expression) -> bool {
    needs_operators(expression)
        || expression.any(&|part| {
            matches!(
                part.kind,
                ExpressionKind::ListComprehension { .. }
                    | ExpressionKind::Quantifier { .. }
                    | ExpressionKind::Reduce { .. }
            )
        })
}

impl Binder<'_> {
    /// Binds an expression after an aggregation.
    pub(super) fn behind<T>(
        &mut self,
        grouping: &mut Grouping,
        rule: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let outer = self.grouping.replace(std::mem::take(grouping));
        let result = rule(self);
        *grouping = std::mem::replace(&mut self.grouping, outer).unwrap_or_default();
        result
    }

    /// Binds in the scope before the aggregation.
    fn before<T>(
        &mut self,
        grouping: &mut Grouping,
        in_aggregate: bool,
        rule: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut swap = |binder: &mut Self| {
            std::mem::swap(&mut binder.scope, &mut grouping.before);
            std::mem::swap(&mut binder.plan, &mut grouping.plan);
        };
        swap(self);
        self.in_aggregate = in_aggregate;
        let result = rule(self);
        self.in_aggregate = false;
        swap(self);
        result
    }

    /// Resolves an expression to a key, an alias or an aggregate. `None`: its operands have to be bound instead.
    pub(super) fn grouped(
        &mut self,
        grouping: &mut Grouping,
        expression: &Expression,
    ) -> Result<Option<(Expr, Type)>, Error> {
        self.budget.spend((grouping.keys.len() + grouping.aggregates.len()) * VARIABLE_UNITS);
        if is_aggregate(expression) {
            return self.aggregate(grouping, expression).map(Some);
        }
        // Names in scope here belong to an enclosing comprehension. A subquery's imports stay visible too.
        if let ExpressionKind::Variable(name) = &expression.kind {
            let known = [&self.scope.names, &grouping.aliases, &self.scope.outer];
            if let Some(variable) = known.iter().find_map(|names| names.get(name)) {
                return Ok(Some((Expr::Slot(variable.slot), variable.kind.clone())));
            }
        }
        let can_be_key = match &expression.kind {
            ExpressionKind::Variable(_) | ExpressionKind::Property(..) => true,
            ExpressionKind::Literal(_) | ExpressionKind::Parameter(_) => false,
            _ => grouping.takes_long_keys,
        };
        if can_be_key && let Some(variable) = self.key(grouping, expression) {
            return Ok(Some((Expr::Slot(variable.slot), variable.kind)));
        }
        let ExpressionKind::Variable(name) = &expression.kind else { return Ok(None) };
        let Some(variable) = grouping.before.names.get(name) else {
            return Err(undefined(name, expression.at));
        };
        let is_in_key = grouping.keys.iter().any(|(key, _)| key.slots().contains(&variable.slot));
        if grouping.next.is_none() && (grouping.takes_long_keys || !is_in_key) {
            return Err(undefined(name, expression.at));
        }
        Err(ambiguous(name, expression.at))
    }

    /// The key that an expression repeats, provided that its names still mean what they meant before the aggregation.
    fn key(&mut self, grouping: &mut Grouping, expression: &Expression) -> Option<Variable> {
        let width = grouping.before.width;
        let bound = self.before(grouping, false, |binder| binder.operand(expression));
        grouping.before.width = width;
        let (plan, bound) = bound.ok().filter(|(_, bound)| !bound.is_volatile())?;
        let by_value = grouping.keys.iter().find(|(key, _)| *key == bound).map(|(_, variable)| variable);
        let key = by_value.or_else(|| grouping.find_written(expression))?;
        let reads = slots_read(&plan, &bound, width);
        let read =
            |name: &Arc<str>| grouping.before.names.get(name).filter(|before| reads.contains(&before.slot));
        let is_shadowed = |(name, column): (&Arc<str>, &Variable)| {
            let Some(before) = read(name) else { return false };
            let is_same = grouping
                .keys
                .iter()
                .any(|(key, behind)| *key == Expr::Slot(before.slot) && behind.slot == column.slot);
            // In `n.name AS n ORDER BY n.name`, only the earlier `n` can have that property.
            let is_own_property = column.slot == key.slot
                && matches!(before.kind.kind, Kind::NODE | Kind::RELATIONSHIP)
                && matches!(&bound, Expr::Property(owner, _) if **owner == Expr::Slot(before.slot));
            !is_same && !is_own_property
        };
        let reads_local = self.scope.names.keys().any(|name| read(name).is_some());
        (!reads_local && !grouping.aliases.iter().any(is_shadowed)).then(|| key.clone())
    }

    fn aggregate(&mut self, grouping: &mut Grouping, expression: &Expression) -> Result<(Expr, Type), Error> {
        if !self.scope.names.is_empty() {
            let message = "An aggregation cannot be inside a comprehension: name it in a WITH before";
            return Err(Error::syntax("InvalidAggregation", expression.at, message));
        }
        if let Some(variable) = grouping.find_written(expression) {
            return Ok((Expr::Slot(variable.slot), variable.kind.clone()));
        }
        let place = grouping.plan.len();
        let (aggregate, kind) = self.before(grouping, true, |binder| binder.aggregate_call(expression))?;
        if let Some((_, variable)) = grouping.aggregates.iter().find(|(known, _)| *known == aggregate) {
            grouping.plan.truncate(place);
            return Ok((Expr::Slot(variable.slot), variable.kind.clone()));
        }
        let Some(slot) = grouping.next else {
            let message = "Only aggregations that are returned can be used here: give it a column";
            return Err(Error::syntax("UndefinedVariable", expression.at, message));
        };
        grouping.next = Some(slot + 1);
        let slot =
            if aggregate.kind == AggregateKind::Project { self.finalize_projection(slot) } else { slot };
        let variable = Variable { slot, kind: kind.clone() };
        grouping.written.extend(defines_slots(expression).then(|| (expression.clone(), variable.clone())));
        grouping.aggregates.push((aggregate, variable));
        Ok((Expr::Slot(slot), kind))
    }

    fn aggregate_call(&mut self, expression: &Expression) -> Result<(Aggregate, Type), Error> {
        let ExpressionKind::Function { name, is_distinct, arguments } = &expression.kind else {
            let aggregate =
                Aggregate { kind: AggregateKind::CountRows, is_distinct: false, arguments: Vec::new() };
            return Ok((aggregate, Type::of(Kind::INTEGER)));
        };
        let (kind, function) = AggregateKind::named(name).expect("the expression is an aggregate");
        function.check_count(arguments.len(), expression.at)?;
        let mut typed = Vec::new();
        for argument in arguments {
            let (argument, kind) = self.expression(argument)?;
            if argument.is_volatile() {
                let message = format!(
                    "What {name}() takes must not change from call to call: name it in a WITH before"
                );
                return Err(Error::syntax("NonConstantExpression", expression.at, message));
            }
            typed.push((argument, kind));
        }
        let item = typed[0].1.clone();
        let bound = match kind {
            AggregateKind::Project => vec![self.projected_row(function, typed)?],
            _ => typed.into_iter().map(|argument| argument.0).collect(),
        };
        let result = match kind {
            AggregateKind::CountRows | AggregateKind::Count => Type::of(Kind::INTEGER),
            AggregateKind::Collect => Type::list(item),
            AggregateKind::Min | AggregateKind::Max => item,
            _ => Type::ANY,
        };
        Ok((Aggregate { kind, is_distinct: *is_distinct, arguments: bound }, result))
    }
}
