//! Binds procedure calls.

use std::sync::Arc;

use super::{Binder, Type, scope::Scope};
use crate::{
    Error, Procedure,
    parser::ast::{Name, ProcedureCall, Query, Yields},
    plan::{Expr, Operator, Slot},
};

impl Binder<'_> {
    /// Binds a standalone call, whose columns are the result.
    pub(super) fn standalone_call(
        &mut self,
        call: &ProcedureCall,
        at: usize,
    ) -> Result<Vec<Arc<str>>, Error> {
        let procedure = self.named(call, at)?;
        let arguments = match &call.arguments {
            Some(_) => self.arguments(call, &procedure, at)?,
            None => {
                let required = &procedure.arguments[..procedure.required()];
                procedure.with_defaults(
                    required.iter().map(|(name, _)| Expr::Parameter(Arc::clone(name))).collect(),
                )
            }
        };
        if matches!(call.yields, Yields::These(_)) || self.scope.width > 0 {
            let columns = self.yielded(call, &procedure, arguments)?;
            self.keep_columns(&columns);
            return Ok(columns);
        }
        let names: Vec<_> = procedure.columns.iter().map(|(name, _)| Arc::clone(name)).collect();
        let mut columns = Vec::new();
        for (place, (name, kind)) in procedure.columns.iter().enumerate() {
            columns.push((place, self.scope.define(name, Type::of(*kind))));
        }
        self.invoke(call, &procedure, arguments, columns)?;
        Ok(names)
    }

    /// A call among other clauses.
    pub(super) fn procedure(&mut self, call: &ProcedureCall, at: usize) -> Result<(), Error> {
        let procedure = self.named(call, at)?;
        if call.arguments.is_none() && procedure.required() > 0 {
            let message = format!("Among other clauses {}() needs its arguments in parentheses", call.name);
            return Err(Error::syntax("InvalidArgumentPassingMode", at, message));
        }
        let arguments = self.arguments(call, &procedure, at)?;
        self.yielded(call, &procedure, arguments).map(|_| ())
    }

    fn named(&self, call: &ProcedureCall, at: usize) -> Result<Arc<Procedure>, Error> {
        let Some(procedure) =
            self.procedures.named(&call.name).filter(|found| self.is_built_in || !found.is_internal())
        else {
            let message = format!("There is no procedure {}: SHOW PROCEDURES lists them", call.name);
            return Err(Error::compile(Error::PROCEDURE, "ProcedureNotFound", at, message));
        };
        if procedure.writes() && self.only_reads {
            let message = format!("A subquery in an expression only reads, and {} writes", call.name);
            return Err(Error::syntax("InvalidClauseComposition", at, message));
        }
        Ok(Arc::clone(procedure))
    }

    fn arguments(
        &mut self,
        call: &ProcedureCall,
        procedure: &Procedure,
        at: usize,
    ) -> Result<Vec<Expr>, Error> {
        let given = call.arguments.as_deref().unwrap_or_default();
        if !(procedure.required()..=procedure.arguments.len()).contains(&given.len()) {
            let message = format!(
                "{} does not take {} arguments: it is {}",
                call.name,
                given.len(),
                procedure.signature
            );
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
        Ok(procedure.with_defaults(bound))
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
            columns.push((place, self.define_new(alias, Type::of(procedure.columns[place].1))?));
        }
        self.invoke(call, procedure, arguments, columns)?;
        Ok(wanted.iter().map(|(_, alias)| Arc::clone(&alias.text)).collect())
    }

    /// Calls a procedure, and puts the columns at the given positions into slots.
    fn invoke(
        &mut self,
        call: &ProcedureCall,
        procedure: &Arc<Procedure>,
        arguments: Vec<Expr>,
        columns: Vec<(usize, Slot)>,
    ) -> Result<(), Error> {
        if let Some(query) = procedure.query() {
            let was_muted = self.usage.is_muted.replace(true);
            self.inline(procedure, query, arguments, columns)?;
            self.usage.is_muted.set(was_muted || procedure.writes());
        } else {
            let is_void = procedure.columns.is_empty();
            self.plan.push(Operator::Procedure {
                procedure: Arc::clone(procedure),
                arguments,
                columns,
                is_void,
            });
        }
        call.condition.as_ref().map_or(Ok(()), |condition| self.filter(condition))
    }

    /// A procedure that is written in Cypher is a subquery, which imports the arguments.
    fn inline(
        &mut self,
        procedure: &Procedure,
        query: &Query,
        arguments: Vec<Expr>,
        columns: Vec<(usize, Slot)>,
    ) -> Result<(), Error> {
        let mut inner = self.inner(Scope { width: self.scope.width, ..Scope::default() });
        inner.is_built_in = true;
        let values = procedure.arguments.iter().zip(arguments);
        let values =
            Vec::from_iter(values.map(|((name, _), value)| (inner.scope.define(name, Type::ANY), value)));
        inner.plan.extend((!values.is_empty()).then_some(Operator::Extend(values)));
        // An aggregation over no rows keeps the values that its plan began with, so the body is a plan of its own.
        let mut body = inner.inner(inner.scope.inner());
        let returned = body.query(query)?;
        let own = Vec::from_iter(returned.iter().map(|_| inner.scope.slot()));
        inner.plan.push(body.into_call(own.clone()));
        if procedure.columns.is_empty() {
            self.plan.push(inner.into_call(Vec::new()));
            return Ok(());
        }
        let slot_of = |place: usize| {
            returned.iter().position(|name| *name == procedure.columns[place].0).map(|place| own[place])
        };
        let mut items =
            Vec::from_iter(columns.iter().map(|(place, _)| slot_of(*place).map_or(Expr::NULL, Expr::Slot)));
        let mut slots = Vec::from_iter(columns.into_iter().map(|(_, slot)| slot));
        if slots.is_empty() {
            items.push(Expr::NULL);
            slots.push(self.scope.slot());
        }
        inner.check_budget(0)?;
        inner.project(0, items, &[]);
        self.plan.push(inner.into_call(slots));
        Ok(())
    }
}
