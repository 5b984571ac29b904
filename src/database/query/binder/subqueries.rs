//! Binds expressions that read the graph. Earlier operators compute their values, for a whole batch at once.

use std::sync::Arc;

use crate::{
    binder::{
        Binder, Type,
        branches::Operand,
        grouping::Grouping,
        patterns::{NewNames, undefined},
        scope::Variable,
    },
    eval::Kind,
    model::{error::Error, value::Value},
    parser::ast::{Expression, Name, Pattern, Query, Shortest, SubqueryKind},
    plan::{Expr, Names, Operator, Rollup, Slot},
};

impl Binder<'_> {
    /// A binder for a subquery expression.
    fn reader(&self) -> Self {
        let mut scope = self.scope.clone();
        if let Some(grouping) = &self.grouping {
            self.budget.spend(grouping.before.names.len() * (1 + grouping.keys.len()));
        }
        let kept = self.scope.outer.iter().filter(|_| self.grouping.is_some());
        for (name, variable) in self.grouping.iter().flat_map(Grouping::names).chain(kept) {
            scope.names.entry(Arc::clone(name)).or_insert_with(|| variable.clone());
        }
        // In ORDER BY and WHERE the earlier names are out of scope, and free to be used anew.
        if let Some(grouping) = self.grouping.as_ref().filter(|grouping| grouping.next.is_some()) {
            let before = grouping.before.names.keys();
            scope.hidden.extend(before.filter(|name| !scope.names.contains_key(*name)).cloned());
        }
        let mut inner = self.inner(scope.inner());
        inner.only_reads = true;
        inner
    }

    fn rollup(&mut self, inner: Self, kind: Rollup) -> Expr {
        let slot = self.scope.slot();
        self.plan.push(Operator::Rollup { plan: inner.plan, kind, slot, names: inner.first_names });
        Expr::Slot(slot)
    }

    /// A pattern as a condition, or the shortest paths of one.
    pub(super) fn pattern_expression(&mut self, pattern: &Pattern) -> Result<(Expr, Type), Error> {
        let mut inner = self.reader();
        if pattern.shortest.is_none() {
            inner.find(std::slice::from_ref(pattern), None, NewNames::Refused)?;
            inner.plan.push(Operator::Limit { count: Expr::ONE, exhausts: false });
            return Ok((self.rollup(inner, Rollup::Exists), Type::of(Kind::BOOLEAN)));
        }
        let mut named = pattern.clone();
        let name = named.variable.insert(Name::generated("path", pattern.at)).text.clone();
        inner.find(&[named], None, NewNames::Allowed)?;
        let path = inner.scope.names.get(&name).map_or(0, |variable| variable.slot);
        let paths = self.rollup(inner, Rollup::Collect(Expr::Slot(path)));
        if pattern.shortest == Some(Shortest::All) {
            return Ok((paths, Type::list(Type::of(Kind::PATH))));
        }
        let first = Expr::Index(paths.into(), Expr::Constant(Value::Integer(0)).into());
        Ok((first, Type::of(Kind::PATH)))
    }

    pub(super) fn pattern_comprehension(
        &mut self,
        pattern: &Pattern,
        condition: Option<&Expression>,
        map: &Expression,
    ) -> Result<(Expr, Type), Error> {
        let mut inner = self.reader();
        inner.find(std::slice::from_ref(pattern), condition, NewNames::Allowed)?;
        let (map, kind) = inner.expression(map)?;
        Ok((self.rollup(inner, Rollup::Collect(map)), Type::list(kind)))
    }

    pub(super) fn subquery(&mut self, kind: SubqueryKind, query: &Query) -> Result<(Expr, Type), Error> {
        let mut inner = self.reader();
        let columns = inner.query(query)?;
        match kind {
            SubqueryKind::Exists => {
                inner.plan.push(Operator::Limit { count: Expr::ONE, exhausts: false });
                Ok((self.rollup(inner, Rollup::Exists), Type::of(Kind::BOOLEAN)))
            }
            SubqueryKind::Count => Ok((self.rollup(inner, Rollup::Count), Type::of(Kind::INTEGER))),
            SubqueryKind::Collect if columns.len() == 1 => {
                Ok((self.rollup(inner, Rollup::Collect(Expr::Slot(0))), Type::of(Kind::LIST)))
            }
            SubqueryKind::Collect => {
                Err(Error::syntax("InvalidArgumentType", query.at, "COLLECT { } returns exactly one column"))
            }
        }
    }

    /// `startNode(r)` or `endNode(r)`.
    pub(super) fn endpoint(
        &mut self,
        is_start: bool,
        relationship: &Expression,
    ) -> Result<(Expr, Type), Error> {
        let (bound, kind) = self.expression(relationship)?;
        if !kind.kind.meets(Kind::RELATIONSHIP) {
            let message = format!("Relationships have a start and an end, {} has none", kind.name());
            return Err(Error::syntax("InvalidArgumentType", relationship.at, message));
        }
        let slot = self.scope.slot();
        self.plan.push(Operator::FindEndpoint { relationship: bound, slot, is_start });
        Ok((Expr::Slot(slot), Type::of(Kind::NODE)))
    }

    /// The list of a value for each item of a list, where the value needs operators. They find the item in `item`.
    pub(super) fn each_item(&mut self, item: Slot, list: Expr, (mut plan, value): Operand) -> Expr {
        let list = self.store(list);
        plan.insert(0, Operator::Unwind { list: list.clone(), slot: item });
        let slot = self.scope.slot();
        self.plan.push(Operator::Rollup {
            plan,
            kind: Rollup::Collect(value),
            slot,
            names: Names::default(),
        });
        unless_null(list, Expr::Slot(slot))
    }

    /// Resolves a variable.
    pub(super) fn variable(&self, name: &str, at: usize) -> Result<&Variable, Error> {
        self.scope.names.get(name).ok_or_else(|| undefined(name, at))
    }
}

pub(super) fn unless_null(list: Expr, result: Expr) -> Expr {
    let branches = vec![(Expr::IsNull(list.into()), Expr::NULL)];
    Expr::Case { subject: None, branches, other: Some(result.into()) }
}
