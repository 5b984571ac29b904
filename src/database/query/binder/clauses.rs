//! Binds a query clause by clause.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    binder::{
        Binder, Type,
        patterns::{NewNames, already_bound, type_conflict},
        scope::Variable,
    },
    eval::Kind,
    model::{error::Error, value::Value},
    parser::ast::{self, Clause, ClauseKind, Expression, ExpressionKind, Name, Projection, RemoveItem},
    plan::{Assignment, Expr, Names, Operator, RowOrder, SetItem, Slot},
};

impl Binder<'_> {
    /// Binds the clauses of one query, and returns its columns.
    pub(super) fn clauses(&mut self, clauses: &[Clause]) -> Result<Vec<Arc<str>>, Error> {
        let Some((last, rest)) = clauses.split_last() else { return Ok(Vec::new()) };
        if self.imports_by_with && !matches!(clauses[0].kind, ClauseKind::With(_)) {
            self.scope.names.clear();
        }
        for clause in rest {
            if let ClauseKind::Return(_) | ClauseKind::Finish = clause.kind {
                let message = "RETURN and FINISH end a query: use WITH to go on, or UNION for another query";
                return Err(Error::syntax("InvalidClauseComposition", clause.at, message));
            }
            self.clause(clause)?;
        }
        match &last.kind {
            ClauseKind::Return(projection) => {
                if projection.has_star && self.scope.names.is_empty() {
                    let message = "There are no variables for *: name something in the clauses before";
                    return Err(Error::syntax("NoVariablesInScope", last.at, message));
                }
                self.projection(projection, last.at, 0)
            }
            ClauseKind::Call(call) if rest.iter().all(|clause| matches!(clause.kind, ClauseKind::Use)) => {
                self.standalone_call(call, last.at)
            }
            ClauseKind::Nested { query, follows_next } => {
                let columns = self.nested(query, *follows_next)?;
                self.keep_columns(&columns);
                Ok(columns)
            }
            ClauseKind::Match { .. }
            | ClauseKind::Unwind { .. }
            | ClauseKind::LoadCsv(_)
            | ClauseKind::With(_)
            | ClauseKind::Let(_)
            | ClauseKind::Filter(_)
                if !self.only_reads =>
            {
                let message = "A query cannot end here: add RETURN, or a clause that writes";
                Err(Error::syntax("InvalidClauseComposition", last.at, message))
            }
            _ => self.clause(last).and_then(|()| self.check_budget(last.at)).map(|()| Vec::new()),
        }
    }

    pub(super) fn clause(&mut self, clause: &Clause) -> Result<(), Error> {
        self.check_budget(clause.at)?;
        if is_write(clause) && self.only_reads {
            let message = "A subquery in an expression only reads: write in CALL { }, or behind it";
            return Err(Error::syntax("InvalidClauseComposition", clause.at, message));
        }
        self.usage.is_muted.update(|is_muted| is_muted || is_write(clause));
        match &clause.kind {
            ClauseKind::Match { is_optional: false, patterns, condition } => {
                self.find(patterns, condition.as_ref(), NewNames::Allowed)
            }
            ClauseKind::Match { is_optional: true, patterns, condition } => {
                let first = self.scope.width;
                let (plan, ()) =
                    self.capture(|binder| binder.find(patterns, condition.as_ref(), NewNames::Allowed))?;
                self.plan.push(Operator::Optional {
                    plan,
                    slots: (first..self.scope.width).collect(),
                    order: RowOrder::Any,
                });
                Ok(())
            }
            ClauseKind::Unwind { list, variable } => self.unwind(list, variable),
            ClauseKind::LoadCsv(load) => self.load_csv(load),
            ClauseKind::With(projection) => self.with(projection, clause.at),
            ClauseKind::Return(projection) => self.projection(projection, clause.at, 0).map(|_| ()),
            ClauseKind::Create(patterns) => self.create(patterns),
            ClauseKind::Merge { pattern, on_create, on_match } => self.merge(pattern, on_create, on_match),
            ClauseKind::Set(items) => self.set(items),
            ClauseKind::Remove(items) => self.remove(items),
            ClauseKind::Delete { detaches, entities } => self.delete(entities, *detaches),
            ClauseKind::Foreach { variable, list, body } => self.foreach(variable, list, body),
            ClauseKind::Call(call) => self.procedure(call, clause.at),
            ClauseKind::Subquery { .. } | ClauseKind::Optional(_) => self.call_clause(clause),
            ClauseKind::Nested { query, follows_next } => self.nested(query, *follows_next).map(drop),
            ClauseKind::Let(values) => self.define_values(values),
            ClauseKind::Filter(condition) => self.filter(condition),
            ClauseKind::Finish | ClauseKind::Use => Ok(()),
        }
    }

    fn with(&mut self, projection: &Projection, at: usize) -> Result<(), Error> {
        let is_named = |item: &ast::ProjectionItem| {
            item.has_alias
                || matches!(
                    item.expression.kind,
                    ExpressionKind::Variable(_) | ExpressionKind::MapProjection { .. }
                )
        };
        if let Some(item) = projection.items.iter().find(|item| !is_named(item)) {
            let message = "What WITH passes on needs a name: add AS";
            return Err(Error::syntax("NoExpressionAlias", item.expression.at, message));
        }
        self.projection(&self.with_csv_position(projection), at, self.scope.keep).map(|_| ())
    }

    /// `LET`. Its values do not see one another.
    fn define_values(&mut self, values: &[(Name, Expression)]) -> Result<(), Error> {
        let bound = values.iter().map(|(_, value)| self.expression(value)).collect::<Result<Vec<_>, _>>()?;
        let slots = values
            .iter()
            .zip(bound)
            .map(|((name, _), (value, kind))| Ok((self.define_new(name, kind)?, value)));
        let slots = slots.collect::<Result<_, Error>>()?;
        self.plan.push(Operator::Extend(slots));
        Ok(())
    }

    pub(super) fn define_new(&mut self, name: &Name, kind: Type) -> Result<Slot, Error> {
        if self.scope.names.contains_key(&name.text) {
            return Err(already_bound(name));
        }
        Ok(self.scope.define(&name.text, kind))
    }

    fn unwind(&mut self, list: &Expression, variable: &Name) -> Result<(), Error> {
        let (list, kind) = self.expression(list)?;
        let item = if kind.kind == Kind::LIST { kind.item() } else { Type::ANY };
        let slot = self.define_new(variable, item)?;
        self.plan.push(Operator::Unwind { list, slot });
        Ok(())
    }

    /// A variable that is, or may be, a node or relationship.
    fn entity(&self, name: &Name, accepts: Kind) -> Result<&Variable, Error> {
        let variable = self.variable(&name.text, name.at)?;
        if variable.kind.kind.meets(accepts) {
            return Ok(variable);
        }
        let wanted = if accepts == Kind::NODE { "a node" } else { "a node or a relationship" };
        Err(type_conflict(name, &variable.kind, wanted))
    }

    fn owner(&mut self, entity: &Expression) -> Result<Expr, Error> {
        let (bound, kind) = self.expression(entity)?;
        if kind.kind.meets(Kind::NODE.or(Kind::RELATIONSHIP)) {
            return Ok(bound);
        }
        let message = format!("Only nodes and relationships keep properties, not {}", kind.name());
        Err(Error::syntax("InvalidArgumentType", entity.at, message))
    }

    /// The operators of subqueries run for all rows before any is written. Where they take along a part of an expression that
    /// reads what the clause writes, as in `SET a.n = coalesce(a.n, COUNT { .. }) + 1`, the clause runs row by row instead.
    pub(super) fn set(&mut self, items: &[ast::SetItem]) -> Result<(), Error> {
        self.usage.add_assignments(items);
        let (mut plan, ()) = self.capture(|binder| binder.set_at_once(items))?;
        let is_more_than_subquery = |operator: &Operator| match operator {
            Operator::Rollup { plan, .. } => matches!(plan.first(), Some(Operator::Unwind { .. })),
            _ => !operator.is_immutable_lookup() && !matches!(operator, Operator::Set(_)),
        };
        if plan.iter().any(is_more_than_subquery) && reads_own_writes(items) {
            let mut groups = items.chunk_by(are_simultaneous);
            let (each, ()) = self.capture(|binder| groups.try_for_each(|group| binder.set_at_once(group)))?;
            plan = vec![Operator::Perform { plan: each, list: None, names: Names::default() }];
        }
        self.plan.extend(plan);
        Ok(())
    }

    fn set_at_once(&mut self, items: &[ast::SetItem]) -> Result<(), Error> {
        let mut bound = Vec::new();
        for (place, item) in items.iter().enumerate() {
            if place > 0 && is_assignment(item) && !are_simultaneous(&items[place - 1], item) {
                bound.push(SetItem::Assignments(Vec::new()));
            }
            match item {
                ast::SetItem::Property { entity, name, value } => {
                    assign(
                        &mut bound,
                        Assignment {
                            entity: self.owner(entity)?,
                            name: text(name),
                            value: self.expression(value)?.0,
                        },
                    );
                }
                ast::SetItem::Dynamic { entity, name, value } => {
                    let (entity, name) = (self.owner(entity)?, self.expression(name)?.0);
                    assign(&mut bound, Assignment { entity, name, value: self.expression(value)?.0 });
                }
                ast::SetItem::Replace { entity, value } | ast::SetItem::Merge { entity, value } => bound
                    .push(SetItem::Properties {
                        entity: self.entity(entity, Kind::NODE.or(Kind::RELATIONSHIP))?.slot,
                        value: self.expression(value)?.0,
                        replaces: matches!(item, ast::SetItem::Replace { .. }),
                    }),
                ast::SetItem::Labels { entity, labels } => {
                    let (entity, labels) =
                        (self.entity(entity, Kind::NODE)?.slot, self.new_labels(Some(labels), entity.at)?);
                    bound.push(SetItem::Labels { entity, labels, removes: false });
                }
            }
        }
        self.plan.push(Operator::Set(bound));
        Ok(())
    }

    /// REMOVE sets properties to null.
    fn remove(&mut self, items: &[RemoveItem]) -> Result<(), Error> {
        let mut bound = Vec::new();
        for item in items {
            let (entity, name) = match item {
                RemoveItem::Property { entity, name } => (self.owner(entity)?, text(name)),
                RemoveItem::Dynamic { entity, name } => (self.owner(entity)?, self.expression(name)?.0),
                RemoveItem::Labels { entity, labels } => {
                    let (entity, labels) =
                        (self.entity(entity, Kind::NODE)?.slot, self.new_labels(Some(labels), entity.at)?);
                    bound.push(SetItem::Labels { entity, labels, removes: true });
                    continue;
                }
            };
            assign(&mut bound, Assignment { entity, name, value: Expr::NULL });
        }
        self.plan.push(Operator::Set(bound));
        Ok(())
    }

    fn delete(&mut self, entities: &[Expression], detaches: bool) -> Result<(), Error> {
        let mut bound = Vec::new();
        for entity in entities {
            if let ExpressionKind::Labels(..) = entity.kind {
                let message = "DELETE deletes nodes and relationships: use REMOVE for labels";
                return Err(Error::syntax("InvalidDelete", entity.at, message));
            }
            let (expr, kind) = self.expression(entity)?;
            if !kind.kind.meets(Kind::NODE.or(Kind::RELATIONSHIP).or(Kind::PATH)) {
                let message = format!("DELETE deletes nodes, relationships and paths, not {}", kind.name());
                return Err(Error::syntax("InvalidArgumentType", entity.at, message));
            }
            bound.push(expr);
        }
        // In `DELETE n DELETE r` the node has no relationship left.
        match self.plan.last_mut() {
            Some(Operator::Delete { entities, detaches: before }) if *before == detaches => {
                entities.extend(bound);
            }
            _ => self.plan.push(Operator::Delete { entities: bound, detaches }),
        }
        Ok(())
    }

    fn foreach(&mut self, variable: &Name, list: &Expression, body: &[Clause]) -> Result<(), Error> {
        let (list_lowered, kind) = self.expression(list)?;
        let mut scope = self.scope.fork();
        let slot = scope.define(&variable.text, kind.item());
        let mut inner = self.inner(scope);
        for clause in body {
            if !is_write(clause) {
                let message = "FOREACH only writes: use UNWIND to read for each item";
                return Err(Error::syntax("InvalidClauseComposition", clause.at, message));
            }
            inner.clause(clause)?;
        }
        self.plan.push(Operator::Perform {
            plan: inner.plan,
            list: Some((list_lowered, slot)),
            names: inner.first_names,
        });
        Ok(())
    }
}

fn is_write(clause: &Clause) -> bool {
    matches!(
        clause.kind,
        ClauseKind::Create(_)
            | ClauseKind::Merge { .. }
            | ClauseKind::Set(_)
            | ClauseKind::Remove(_)
            | ClauseKind::Delete { .. }
            | ClauseKind::Foreach { .. }
    )
}

/// Whether the values of a SET may read, outside of subqueries, something that it writes.
fn reads_own_writes(items: &[ast::SetItem]) -> bool {
    let (mut written, mut values) = (BTreeSet::new(), Vec::new());
    for item in items {
        let ast::SetItem::Property { name, value, .. } = item else { return true };
        written.insert(name);
        values.push(value);
    }
    let is_read = |part: &Expression| match &part.kind {
        ExpressionKind::Property(_, name) => written.contains(name),
        ExpressionKind::Function { name, .. } => {
            ["keys", "properties"].iter().any(|all| name.eq_ignore_ascii_case(all))
        }
        kind => matches!(kind, ExpressionKind::Index(..) | ExpressionKind::MapProjection { .. }),
    };
    values.iter().any(|value| value.any(&is_read))
}

fn is_assignment(item: &ast::SetItem) -> bool {
    matches!(item, ast::SetItem::Property { .. } | ast::SetItem::Dynamic { .. })
}

/// Whether two adjacent items of a `SET` both read before either writes. As in Neo4j, they must spell the same entity and name their
/// properties: two variables or two computed names may mean one property, and the first assignment would be lost.
pub(super) fn are_simultaneous(first: &ast::SetItem, second: &ast::SetItem) -> bool {
    matches!((named_target(first), named_target(second)), (Some((first, ..)), Some((second, ..))) if first == second)
}

/// The entity, the property and the value of an assignment whose property is known before it runs.
pub(super) fn named_target(item: &ast::SetItem) -> Option<(&Expression, &Arc<str>, &Expression)> {
    match item {
        ast::SetItem::Property { entity, name, value }
        | ast::SetItem::Dynamic {
            entity,
            name: Expression { kind: ExpressionKind::Literal(Value::String(name)), .. },
            value,
        } => Some((entity, name, value)),
        _ => None,
    }
}

fn assign(items: &mut Vec<SetItem>, assignment: Assignment) {
    match items.last_mut() {
        Some(SetItem::Assignments(before)) => before.push(assignment),
        _ => items.push(SetItem::Assignments(vec![assignment])),
    }
}

fn text(name: &Arc<str>) -> Expr {
    Expr::Constant(Value::String(Arc::clone(name)))
}
