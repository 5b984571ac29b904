//! `CALL { }`, and nested queries.

use std::{collections::BTreeMap, sync::Arc};

use super::{Binder, Type, scope::Scope};
use crate::{
    Error, Value,
    eval::Kind,
    parser::ast::{Batches, Clause, ClauseKind, Imports, Query},
    plan::{self, Expr, Names, Operator, RowOrder, Slot, live_slots},
};

impl Binder<'_> {
    /// `[OPTIONAL] CALL`
    pub(super) fn call_clause(&mut self, clause: &Clause) -> Result<(), Error> {
        let (width, (call, is_optional)) = (
            self.scope.width,
            match &clause.kind {
                ClauseKind::Optional(call) => (&**call, true),
                _ => (clause, false),
            },
        );
        let (plan, batches) = self.capture(|binder| match &call.kind {
            ClauseKind::Subquery { query, imports, batches } => {
                binder.call_subquery(query, imports.as_ref()).map(|()| batches.as_ref())
            }
            _ => binder.clause(call).map(|()| None),
        })?;
        let slots = Vec::from_iter(width..self.scope.width);
        self.plan.extend(if is_optional && !slots.is_empty() { vec![optional(plan, slots)] } else { plan });
        batches.map_or(Ok(()), |batches| self.in_batches(batches, width))
    }

    fn call_subquery(&mut self, query: &Query, imports: Option<&Imports>) -> Result<(), Error> {
        let mut inner = self.inner(self.imported(imports)?);
        inner.imports_by_with = imports.is_none();
        let mut columns = inner.query(query)?;
        columns.retain(|_| query.returns());
        if let Some(column) = columns.iter().find(|column| self.scope.names.contains_key(*column)) {
            let message =
                format!("{column} is defined outside of this subquery: return it AS something else");
            return Err(Error::syntax("VariableAlreadyBound", query.at, message));
        }
        let slots = columns.iter().map(|column| self.scope.define(column, inner.type_of(column))).collect();
        self.plan.push(inner.into_call(slots));
        Ok(())
    }

    /// A query in braces or beside `NEXT`. Its columns replace the variables.
    pub(super) fn nested(&mut self, query: &Query, follows_next: bool) -> Result<Vec<Arc<str>>, Error> {
        let mut inner = self.inner(self.scope.fork());
        let columns = inner.query(query)?;
        if follows_next && needs_all_rows(&inner.plan) {
            let message = "After NEXT, a query in braces or with UNION runs for each row, so it cannot aggregate, sort or limit: \
                           put that after another NEXT, or into CALL { }";
            return Err(Error::syntax("InvalidClauseComposition", query.at, message));
        }
        self.scope.names = self.scope.outer.clone();
        let slots = columns.iter().map(|column| self.scope.define(column, inner.type_of(column))).collect();
        self.plan.push(inner.into_call(slots));
        Ok(columns)
    }

    /// Makes some variables the result.
    pub(super) fn keep_columns(&mut self, columns: &[Arc<str>]) {
        let items = columns.iter().map(|name| Expr::Slot(self.scope.names[name].slot)).collect();
        self.project(0, items, columns);
    }

    fn type_of(&self, column: &str) -> Type {
        // The scope of a union is the one before it.
        let is_union = self.plan.iter().any(|operator| matches!(operator, Operator::Union(_)));
        self.scope.names.get(column).filter(|_| !is_union).map_or(Type::ANY, |variable| variable.kind.clone())
    }

    /// The operator that runs this binder's plan for each row, and puts its columns into some slots.
    pub(super) fn into_call(self, columns: Vec<Slot>) -> Operator {
        let Self { plan, first_names: names, .. } = self;
        if columns.is_empty() {
            return Operator::Perform { plan, list: None, names };
        }
        let writes = plan.iter().any(Operator::writes);
        Operator::Call { plan, columns, writes, repetition: None, order: RowOrder::Any, names }
    }

    /// The subquery that was just bound runs `IN TRANSACTIONS`, on rows of this width.
    fn in_batches(&mut self, batches: &Batches, width: usize) -> Result<(), Error> {
        let plan = Vec::from_iter(self.plan.pop());
        let imports = live_slots(&plan, width, 0).into_iter().collect();
        let rows = self.count(batches.rows.as_deref(), "OF .. ROWS")?;
        let rows = rows.unwrap_or(Expr::Constant(Value::Integer(1000)));
        let status =
            batches.status.as_ref().map(|name| self.define_new(name, Type::of(Kind::MAP))).transpose()?;
        self.plan.push(Operator::Batches(plan::Batches {
            plan,
            rows,
            imports,
            exports: Vec::new(),
            consumer: plan::Consumer::Graph,
            follows_batches: false,
            on_error: batches.on_error,
            status,
        }));
        Ok(())
    }

    /// The names that a subquery sees.
    fn imported(&self, imports: Option<&Imports>) -> Result<Scope, Error> {
        let names = match imports {
            Some(Imports::All) => self.scope.names.clone(),
            Some(Imports::These(names)) => {
                let position = self.scope.names.get_key_value(&super::load_csv::position_variable().text);
                let mut imported = BTreeMap::from_iter(
                    position.map(|(name, variable)| (Arc::clone(name), variable.clone())),
                );
                for name in names {
                    imported.insert(Arc::clone(&name.text), self.variable(&name.text, name.at)?.clone());
                }
                imported
            }
            // An old form: a WITH at the beginning takes names along, and nothing else can.
            None => {
                let names = self.scope.names.clone();
                return Ok(Scope { names, width: self.scope.width, ..Scope::default() });
            }
        };
        let Scope { width, .. } = self.scope;
        Ok(Scope { outer: names.clone(), names, width, keep: width, ..Scope::default() })
    }
}

/// Keeps the rows for which a call finds nothing. One that writes must take all its input first, and never run twice for a row.
fn optional(plan: Vec<Operator>, slots: Vec<Slot>) -> Operator {
    let writes = plan.iter().any(Operator::writes);
    let optional = Operator::Optional { plan, slots: slots.clone(), order: RowOrder::Any };
    if !writes {
        return optional;
    }
    let (items, names) = (slots.iter().copied().map(Expr::Slot).collect(), Some(Names::of(0..slots.len())));
    let plan = vec![optional, Operator::Project { keep: 0, items, names }];
    Operator::Call {
        plan,
        columns: slots,
        writes,
        repetition: None,
        order: RowOrder::Any,
        names: Names::default(),
    }
}

/// Whether running a plan for each row differs from running it once for all.
fn needs_all_rows(plan: &[Operator]) -> bool {
    plan.iter().any(|operator| match operator {
        Operator::Union(parts) => parts.iter().any(|(plan, _)| needs_all_rows(plan)),
        _ => matches!(
            operator,
            Operator::Aggregate { .. }
                | Operator::Sort { .. }
                | Operator::Distinct(_)
                | Operator::Skip(_)
                | Operator::Limit { .. }
        ),
    })
}
