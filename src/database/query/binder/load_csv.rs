//! `LOAD CSV`, with `file()` and `linenumber()`.
//!
//! Both functions read a hidden variable, which follows its row into subqueries and through each `WITH` that does not merge rows.

use std::borrow::Cow;

use super::{Binder, Type, expressions::is_aggregate};
use crate::{
    Error, Value,
    eval::Kind,
    parser::ast::{Expression, LoadCsv, Name, Projection, ProjectionItem},
    plan::{self, Expr, Operator},
};

/// Holds the values of [`LoadCsv::FUNCTIONS`] as a list.
pub(super) fn position_variable() -> Name {
    Name::generated("position", 0)
}

impl Binder<'_> {
    pub(super) fn load_csv(&mut self, load: &LoadCsv) -> Result<(), Error> {
        let (url, kind) = self.expression(&load.url)?;
        if !kind.kind.meets(Kind::STRING) {
            let message = format!("LOAD CSV reads from a URL, not from {}", kind.name());
            return Err(Error::syntax("InvalidArgumentType", load.url.at, message));
        }
        let row =
            if load.format.has_headers { Type::of(Kind::MAP) } else { Type::list(Type::of(Kind::STRING)) };
        let slot = self.define_new(&load.variable, row)?;
        let position = load.needs_position.then(|| {
            let (name, slot) = (position_variable().text, self.scope.slot());
            self.scope.outer.remove(&name);
            self.scope.names.insert(name, super::scope::Variable { slot, kind: Type::of(Kind::LIST) });
            slot
        });
        self.plan.push(Operator::LoadCsv(plan::LoadCsv { url, format: load.format, slot, position }));
        Ok(())
    }

    /// Binds a call of `file()` or `linenumber()`, which is null where no row of a file is current. `None`: it is another function.
    pub(super) fn csv_function(
        &mut self,
        name: &str,
        arguments: &[Expression],
        at: usize,
    ) -> Result<Option<(Expr, Type)>, Error> {
        let Some((_, place)) =
            LoadCsv::FUNCTIONS.iter().zip(0..).find(|(own, _)| own.eq_ignore_ascii_case(name))
        else {
            return Ok(None);
        };
        if !arguments.is_empty() {
            return Err(Error::syntax(
                "InvalidNumberOfArguments",
                at,
                format!("{name}() takes no arguments"),
            ));
        }
        let value = self.scope.names.get(&position_variable().text).map_or(Expr::NULL, |position| {
            Expr::Index(Expr::Slot(position.slot).into(), Expr::Constant(Value::Integer(place)).into())
        });
        Ok(Some((value, Type::ANY)))
    }

    /// The projection of a `WITH`, with the hidden variable if that stays.
    pub(super) fn with_csv_position<'p>(&self, projection: &'p Projection) -> Cow<'p, Projection> {
        let name = position_variable();
        let is_own = self.scope.names.contains_key(&name.text) && !self.scope.outer.contains_key(&name.text);
        if !is_own
            || projection.is_distinct
            || projection.items.iter().any(|item| item.expression.any(&is_aggregate))
        {
            return Cow::Borrowed(projection);
        }
        let mut projection = projection.clone();
        projection.items.push(ProjectionItem {
            expression: name.variable(),
            name: name.text,
            has_alias: false,
        });
        Cow::Owned(projection)
    }
}
