//! Binds the projections of `WITH` and `RETURN`.
//!
//! `ORDER BY` and `WHERE` may read both the old and the new names. So the new values are appended to the input row, which is narrowed last.
//! After an aggregation or `DISTINCT` the input row is gone; [`Grouping`] has what can still be read.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    binder::{
        Binder, Type,
        budget::{EXPRESSION_UNITS, VARIABLE_UNITS},
        expressions::is_aggregate,
        grouping::Grouping,
        patterns::needs_operators,
        scope::{Scope, Variable},
    },
    eval::Kind,
    model::{error::Error, value::Value},
    parser::ast::{Expression, ExpressionKind, MapItem, Name, Projection, SortItem},
    plan::{Expr, Names, Operator, SortKey, limit_search, saturating_sum},
};

/// A column's name and expression. A variable that `*` passes on has no expression.
struct Item<'p> {
    name: Arc<str>,
    expression: Option<&'p Expression>,
    /// Whether `ORDER BY` means the column by its name. In `RETURN n {.name} ORDER BY n.age` it means the node.
    shadows: bool,
}

impl Binder<'_> {
    /// Binds a projection, whose rows have these columns and nothing else, except for what a subquery keeps.
    pub(super) fn projection(
        &mut self,
        projection: &Projection,
        at: usize,
        keep: usize,
    ) -> Result<Vec<Arc<str>>, Error> {
        let items = self.items(projection, at)?;
        self.budget.spend(items.len() * EXPRESSION_UNITS + self.scope.outer.len() * VARIABLE_UNITS);
        let has_aggregates = items.iter().filter_map(|item| item.expression).any(contains_aggregate);
        let columns: Vec<_> = items.iter().map(|item| Arc::clone(&item.name)).collect();
        let values = match (has_aggregates, projection.is_distinct) {
            (false, false) => self.plain(projection, &items)?,
            (false, true) => self.distinct(projection, &items)?,
            (true, _) => self.aggregated(projection, &items)?,
        };
        let is_in_place = values.iter().enumerate().all(|(place, value)| value.slot == keep + place);
        self.check_budget(at)?;
        let named =
            columns.iter().zip(&values).filter(|(name, value)| self.scope.slot_names.name(value.slot, name));
        if named.count() < values.len() || !is_in_place || self.scope.width > keep + values.len() {
            let items = values.iter().map(|value| Expr::Slot(value.slot)).collect();
            self.project(keep, items, &columns);
        }
        let mut names = if keep > 0 { self.scope.outer.clone() } else { BTreeMap::new() };
        for (place, (name, value)) in columns.iter().zip(&values).enumerate() {
            names.insert(Arc::clone(name), Variable { slot: keep + place, kind: value.kind.clone() });
        }
        (self.scope.names, self.scope.width) = (names, keep + columns.len());
        Ok(columns)
    }

    /// Makes rows of these columns, after the first `keep` slots.
    pub(super) fn project(&mut self, keep: usize, items: Vec<Expr>, columns: &[Arc<str>]) {
        self.scope.slot_names = Names::of(keep..keep + items.len());
        for (slot, name) in (keep..).zip(columns) {
            self.scope.slot_names.name(slot, name);
        }
        self.plan.push(Operator::Project { keep, items, names: Some(self.scope.slot_names.clone()) });
    }

    fn items<'p>(&self, projection: &'p Projection, at: usize) -> Result<Vec<Item<'p>>, Error> {
        let mut items = Vec::new();
        if projection.has_star {
            // A named item replaces the variable of its name.
            let named = BTreeSet::from_iter(projection.items.iter().map(|item| &item.name));
            let names = self.scope.names.keys().filter(|name| {
                !self.scope.outer.contains_key(*name)
                    && !name.starts_with(Name::GENERATED)
                    && !named.contains(name)
            });
            items.extend(names.map(|name| Item { name: Arc::clone(name), expression: None, shadows: true }));
        }
        items.extend(projection.items.iter().map(|item| Item {
            name: Arc::clone(&item.name),
            expression: Some(&item.expression),
            shadows: true,
        }));
        // A map projection is named after its variable, unless another column is.
        let mut names = BTreeSet::from_iter(items.iter().map(|item| Arc::clone(&item.name)));
        let first = items.len() - projection.items.len();
        for (item, written) in items[first..].iter_mut().zip(&projection.items) {
            if let (ExpressionKind::MapProjection { variable, items }, false) =
                (&written.expression.kind, written.has_alias)
                && names.insert(Arc::clone(&variable.text))
            {
                item.name = Arc::clone(&variable.text);
                item.shadows =
                    projection.condition.is_some() || sorts_by_new_entry(projection, variable, items);
            }
        }
        let mut taken = BTreeSet::new();
        for item in &items {
            if !taken.insert(&item.name) {
                let message =
                    format!("Two columns have the name {}: give one of them another, with AS", item.name);
                let at = item.expression.map_or(at, |expression| expression.at);
                return Err(Error::syntax("ColumnNameConflict", at, message));
            }
        }
        Ok(items)
    }

    fn item(&mut self, item: &Item<'_>) -> Result<(Expr, Type), Error> {
        match item.expression {
            Some(expression) => self.expression(expression),
            None => {
                let variable = self.variable(&item.name, 0)?;
                Ok((Expr::Slot(variable.slot), variable.kind.clone()))
            }
        }
    }

    /// Binds a projection without aggregation or `DISTINCT`.
    fn plain(&mut self, projection: &Projection, items: &[Item<'_>]) -> Result<Vec<Variable>, Error> {
        let bound = items.iter().map(|item| self.item(item)).collect::<Result<Vec<_>, _>>()?;
        let mut values = Vec::new();
        let mut added = Vec::new();
        for (expr, kind) in bound {
            // A variable already has a slot.
            let slot = if let Expr::Slot(slot) = expr { slot } else { self.scope.slot() };
            if !matches!(expr, Expr::Slot(_)) {
                added.push((slot, expr));
            }
            values.push(Variable { slot, kind });
        }
        if !added.is_empty() {
            self.plan.push(Operator::Extend(added));
        }
        for (item, value) in items.iter().zip(&values).filter(|(item, _)| item.shadows) {
            self.scope.names.insert(Arc::clone(&item.name), value.clone());
        }
        self.tail(projection, None)?;
        Ok(values)
    }

    /// Binds a projection with `DISTINCT`.
    fn distinct(&mut self, projection: &Projection, items: &[Item<'_>]) -> Result<Vec<Variable>, Error> {
        let keep = self.scope.keep;
        let mut grouping = Grouping::default();
        let mut bound = Vec::new();
        for (place, item) in items.iter().enumerate() {
            let (expr, kind) = self.item(item)?;
            let variable = Variable { slot: keep + place, kind };
            grouping.add_key(expr.clone(), item.expression, variable.clone());
            grouping.aliases.insert(Arc::clone(&item.name), variable);
            bound.push(expr);
        }
        let slots = (keep..keep + items.len()).collect();
        self.leave(&mut grouping, keep + items.len());
        self.project(keep, bound, &[]);
        self.plan.push(Operator::Distinct(slots));
        let values = grouping.keys.iter().map(|(_, variable)| variable.clone()).collect();
        self.tail(projection, Some(&mut grouping))?;
        Ok(values)
    }

    /// Binds a projection with aggregates.
    fn aggregated(&mut self, projection: &Projection, items: &[Item<'_>]) -> Result<Vec<Variable>, Error> {
        let keep = self.scope.keep;
        let mut grouping = Grouping::default();
        let mut keys = Vec::new();
        for item in items.iter().filter(|item| !item.expression.is_some_and(contains_aggregate)) {
            let (expr, kind) = self.item(item)?;
            let variable = Variable { slot: keep + keys.len(), kind };
            grouping.add_key(expr.clone(), item.expression, variable);
            keys.push(expr);
        }
        let first = keep + keys.len();
        grouping.next = Some(first);
        let aggregates: usize = items.iter().filter_map(|item| item.expression).map(count_aggregates).sum();
        self.leave(&mut grouping, first + aggregates);
        // The arguments of aggregates are computed before the aggregation, and expressions over their results after it.
        grouping.plan = std::mem::take(&mut self.plan);
        let mut groups =
            grouping.keys.iter().map(|(_, variable)| variable.clone()).collect::<Vec<_>>().into_iter();
        let (mut values, mut added) = (Vec::new(), Vec::new());
        for item in items {
            let variable = match item.expression.filter(|expression| contains_aggregate(expression)) {
                None => groups.next().unwrap_or(Variable { slot: 0, kind: Type::ANY }),
                Some(expression) => {
                    match self.behind(&mut grouping, |binder| binder.expression(expression))? {
                        (Expr::Slot(slot), kind) => Variable { slot, kind },
                        (expr, kind) => {
                            let slot = self.scope.slot();
                            added.push((slot, expr));
                            Variable { slot, kind }
                        }
                    }
                }
            };
            values.push(variable);
        }
        let aggregates = grouping.aggregates.iter().map(|(aggregate, _)| aggregate.clone()).collect();
        let behind = std::mem::replace(&mut self.plan, std::mem::take(&mut grouping.plan));
        self.plan.push(Operator::Aggregate {
            keep,
            keys,
            aggregates,
            is_input_ordered: false,
            names: self.scope.slot_names.clone(),
        });
        self.plan.extend(behind);
        if !added.is_empty() {
            self.plan.push(Operator::Extend(added));
        }
        if projection.is_distinct {
            self.plan.push(Operator::Distinct(values.iter().map(|value| value.slot).collect()));
        }
        grouping.aliases =
            items.iter().map(|item| Arc::clone(&item.name)).zip(values.iter().cloned()).collect();
        self.tail(projection, Some(&mut grouping))?;
        Ok(values)
    }

    /// Begins the scope after a grouping: it has no names, and the slots below `width` are taken.
    fn leave(&mut self, grouping: &mut Grouping, width: usize) {
        let behind = Scope {
            names: BTreeMap::new(),
            width,
            slot_names: Names::of(self.scope.keep..width),
            ..self.scope.clone()
        };
        grouping.before = std::mem::replace(&mut self.scope, behind);
    }

    /// ORDER BY, SKIP, LIMIT and WHERE.
    fn tail(&mut self, projection: &Projection, mut grouping: Option<&mut Grouping>) -> Result<(), Error> {
        if let Some(grouping) = grouping.as_deref_mut() {
            grouping.next = None;
        }
        let skip = self.count(projection.skip.as_ref(), "SKIP")?;
        let limit = self.count(projection.limit.as_ref(), "LIMIT")?;
        if !projection.order.is_empty() {
            let keys = projection.order.iter().map(|item| self.sort_key(item, grouping.as_deref_mut()));
            let keys = keys.collect::<Result<Vec<_>, _>>()?;
            let enough = match (&skip, &limit) {
                (None, Some(limit)) => Some(limit.clone()),
                (Some(skip), Some(limit)) => Some(saturating_sum(skip, limit)),
                _ => None,
            };
            let limit = enough.filter(|enough| !enough.is_volatile());
            limit.iter().for_each(|count| limit_search(&mut self.plan, &keys, count));
            self.plan.push(Operator::Sort { keys, limit });
        }
        self.plan.extend(skip.map(Operator::Skip));
        if let Some(count) = limit {
            self.budget.spend(self.plan.iter().map(Operator::size).sum::<usize>() * VARIABLE_UNITS);
            let exhausts = self.plan.iter().any(Operator::writes);
            self.plan.push(Operator::Limit { count, exhausts });
        }
        let Some(condition) = &projection.condition else { return Ok(()) };
        let Some(grouping) = grouping else { return self.filter(condition) };
        grouping.takes_long_keys = true;
        let bound = self.behind(grouping, |binder| binder.condition(condition))?;
        self.plan.push(Operator::Filter(vec![bound]));
        Ok(())
    }

    fn sort_key(&mut self, item: &SortItem, grouping: Option<&mut Grouping>) -> Result<SortKey, Error> {
        let value = match grouping {
            None => self.expression(&item.expression)?.0,
            Some(grouping) => {
                grouping.takes_long_keys = !contains_aggregate(&item.expression);
                self.behind(grouping, |binder| binder.expression(&item.expression))?.0
            }
        };
        Ok(SortKey { value, is_descending: item.is_descending })
    }

    /// Binds the count of `SKIP` or `LIMIT`, which must not depend on the row.
    pub(super) fn count(&mut self, count: Option<&Expression>, clause: &str) -> Result<Option<Expr>, Error> {
        let Some(count) = count else { return Ok(None) };
        let is_constant =
            !needs_operators(count) && !count.any(&|part| matches!(part.kind, ExpressionKind::Variable(_)));
        if !is_constant {
            let message =
                format!("{clause} takes a number or a parameter, nothing that differs from row to row");
            return Err(Error::syntax("NonConstantExpression", count.at, message));
        }
        let scope = std::mem::take(&mut self.scope);
        let bound = self.expression(count);
        self.scope = scope;
        let (bound, kind) = bound?;
        match &bound {
            Expr::Constant(Value::Integer(number)) if *number < 0 => {
                let message = format!("{clause} takes no negative number");
                Err(Error::syntax("NegativeIntegerArgument", count.at, message))
            }
            _ if !kind.kind.meets(Kind::INTEGER) => {
                let message = format!("{clause} takes a whole number, not {}", kind.name());
                Err(Error::syntax("InvalidArgumentType", count.at, message))
            }
            _ => Ok(Some(bound)),
        }
    }
}

/// Whether a sort key reads an entry that a map projection adds to its variable.
fn sorts_by_new_entry(projection: &Projection, variable: &Name, items: &[MapItem]) -> bool {
    let is_new = |key: &Arc<str>| {
        items.iter().any(|item| matches!(item, MapItem::Entry(own, _) | MapItem::Variable(Name { text: own, .. }) if own == key))
    };
    let reads_new = |part: &Expression| matches!(&part.kind, ExpressionKind::Property(owner, key) if **owner == variable.variable() && is_new(key));
    projection.order.iter().any(|key| key.expression.any(&reads_new))
}

fn contains_aggregate(expression: &Expression) -> bool {
    expression.any(&is_aggregate)
}

fn count_aggregates(expression: &Expression) -> usize {
    let mut count = usize::from(is_aggregate(expression));
    expression.kind.each_child(&mut |child| count += count_aggregates(child));
    count
}
