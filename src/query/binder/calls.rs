//! CALL: procedures and subqueries.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    super::{
        error::Error,
        parser::ast::{Batches, ClauseKind, Imports, Name, ProcedureCall, Query, Yields},
        plan::{self, Expr, Operator, RowOrder, live_slots},
        procedures::Procedure,
        value::Value,
    },
    Binder, Type,
    patterns::already_bound,
    scope::Scope,
};

impl Binder<'_> {
    /// A call that is all there is: its columns are the result.
    pub(super) fn standalone_call(
        &mut self,
        call: &ProcedureCall,
        at: usize,
    ) -> Result<Vec<Arc<str>>, Error> {
        let procedure = self.named(call, at)?;
        let arguments = match &call.arguments {
            Some(_) => self.arguments(call, &procedure, at)?,
            None => procedure.arguments.iter().map(|(name, _)| Expr::Parameter(Arc::clone(name))).collect(),
        };
        if matches!(call.yields, Yields::These(_)) || self.scope.width > 0 {
            let columns = self.yielded(call, &procedure, arguments)?;
            let items = columns.iter().map(|name| Expr::Slot(self.scope.names[name].slot)).collect();
            self.project(0, items, &columns);
            return Ok(columns);
        }
        let names: Vec<_> = procedure.columns.iter().map(|(name, _)| Arc::clone(name)).collect();
        let mut columns = Vec::new();
        for (place, (name, kind)) in procedure.columns.iter().enumerate() {
            columns.push((place, self.scope.define(name, Type::of(*kind))));
        }
        let is_void = procedure.columns.is_empty();
        self.plan.push(Operator::Procedure { procedure, arguments, columns, is_void });
        if let Some(condition) = &call.condition {
            self.filter(condition)?;
        }
        Ok(names)
    }

    /// A call among other clauses.
    pub(super) fn procedure(&mut self, call: &ProcedureCall, at: usize) -> Result<(), Error> {
        let procedure = self.named(call, at)?;
        if call.arguments.is_none() {
            let message = format!("Among other clauses {}() needs its arguments in parentheses", call.name);
            return Err(Error::syntax("InvalidArgumentPassingMode", at, message));
        }
        let arguments = self.arguments(call, &procedure, at)?;
        self.yielded(call, &procedure, arguments).map(|_| ())
    }

    fn named(&self, call: &ProcedureCall, at: usize) -> Result<Arc<Procedure>, Error> {
        self.procedures.named(&call.name).cloned().ok_or_else(|| {
            let message = format!("There is no procedure {}", call.name);
            Error::compile(Error::PROCEDURE, "ProcedureNotFound", at, message)
        })
    }

    fn arguments(
        &mut self,
        call: &ProcedureCall,
        procedure: &Procedure,
        at: usize,
    ) -> Result<Vec<Expr>, Error> {
        let given = call.arguments.as_deref().unwrap_or_default();
        if given.len() != procedure.arguments.len() {
            let message =
                format!("{} takes {} arguments, not {}", call.name, procedure.arguments.len(), given.len());
            return Err(Error::syntax("InvalidNumberOfArguments", at, message));
        }
        let mut bound = Vec::new();
        for (argument, (name, accepts)) in given.iter().zip(&procedure.arguments) {
            let (expr, kind) = self.expression(argument)?;
            if !kind.kind.meets(*accepts) {
                let message = format!("{} does not take {} for {name}", call.name, kind.name());
                return Err(Error::syntax("InvalidArgumentType", argument.at, message));
            }
            bound.push(expr);
        }
        Ok(bound)
    }

    fn yielded(
        &mut self,
        call: &ProcedureCall,
        procedure: &Arc<Procedure>,
        arguments: Vec<Expr>,
    ) -> Result<Vec<Arc<str>>, Error> {
        let all: Vec<_>;
        let wanted = match &call.yields {
            Yields::These(columns) => columns,
            Yields::Nothing => &Vec::new(),
            Yields::All => {
                let name = |name: &Arc<str>| Name { text: Arc::clone(name), at: 0 };
                all = procedure.columns.iter().map(|(column, _)| (name(column), name(column))).collect();
                &all
            }
        };
        let mut columns = Vec::new();
        for (column, alias) in wanted {
            let Some(place) = procedure.columns.iter().position(|(name, _)| *name == column.text) else {
                let message = format!("{} has no column {}", call.name, column.text);
                return Err(Error::syntax("UndefinedVariable", column.at, message));
            };
            if self.scope.names.contains_key(&alias.text) {
                return Err(already_bound(alias));
            }
            columns.push((place, self.scope.define(&alias.text, Type::of(procedure.columns[place].1))));
        }
        let is_void = procedure.columns.is_empty();
        self.plan.push(Operator::Procedure { procedure: Arc::clone(procedure), arguments, columns, is_void });
        if let Some(condition) = &call.condition {
            self.filter(condition)?;
        }
        Ok(wanted.iter().map(|(_, alias)| Arc::clone(&alias.text)).collect())
    }

    /// `CALL { .. }`
    pub(super) fn call_subquery(&mut self, query: &Query, imports: Option<&Imports>) -> Result<(), Error> {
        let returns = query
            .parts
            .iter()
            .all(|part| part.last().is_some_and(|clause| matches!(clause.kind, ClauseKind::Return(_))));
        let mut inner = self.inner(self.imported(imports)?);
        inner.imports_by_with = imports.is_none();
        let names = inner.first_names.clone();
        let columns = inner.query(query)?;
        if !returns {
            self.plan.push(Operator::Perform { plan: inner.plan, list: None, names });
            return Ok(());
        }
        let mut slots = Vec::new();
        for column in &columns {
            if self.scope.names.contains_key(column) {
                let message =
                    format!("{column} is defined outside of this subquery: return it AS something else");
                return Err(Error::syntax("VariableAlreadyBound", query.at, message));
            }
            let kind = inner.scope.names.get(column).map_or(Type::ANY, |variable| variable.kind.clone());
            slots.push(self.scope.define(column, kind));
        }
        let writes = inner.plan.iter().any(Operator::writes);
        self.plan.push(Operator::Call {
            plan: inner.plan,
            columns: slots,
            writes,
            order: RowOrder::Any,
            names,
        });
        Ok(())
    }

    /// The subquery that was just bound runs `IN TRANSACTIONS`, on rows of this width.
    pub(super) fn in_batches(&mut self, batches: &Batches, width: usize) -> Result<(), Error> {
        let plan = Vec::from_iter(self.plan.pop());
        let imports = live_slots(&plan, width, 0).into_iter().collect();
        let rows = self.count(batches.rows.as_deref(), "OF .. ROWS")?;
        let rows = rows.unwrap_or(Expr::Constant(Value::Integer(1000)));
        self.plan.push(Operator::Batches(plan::Batches {
            plan,
            rows,
            imports,
            exports: Vec::new(),
            consumer: plan::Consumer::Graph,
        }));
        Ok(())
    }

    /// The names that a subquery sees.
    fn imported(&self, imports: Option<&Imports>) -> Result<Scope, Error> {
        let names = match imports {
            Some(Imports::All) => self.scope.names.clone(),
            Some(Imports::These(names)) => {
                let mut imported = BTreeMap::new();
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
