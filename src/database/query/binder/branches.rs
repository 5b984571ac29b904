//! `CASE`, `AND`, `OR` and `coalesce()`, which evaluate an operand only if the earlier ones have not decided.
//!
//! Where such an operand has a subquery, its operators go into an [`Operator::Conditional`].

use crate::{
    binder::{Binder, Type},
    model::{error::Error, value::Value},
    parser::ast::{Comparison, Expression},
    plan::{Expr, Operator, Plan},
};

/// An expression, after the operators that it needs.
pub(super) type Operand = (Plan, Expr);

impl Binder<'_> {
    pub(super) fn operand(&mut self, expression: &Expression) -> Result<Operand, Error> {
        self.capture(|binder| Ok(binder.expression(expression)?.0))
    }

    /// `AND`, which false decides, or `OR`, which true does.
    pub(super) fn connective(&mut self, items: &[Expression], decisive: bool) -> Result<Expr, Error> {
        let operands = items
            .iter()
            .map(|item| self.capture(|binder| binder.condition(item)))
            .collect::<Result<_, _>>()?;
        let is_open = |so_far: Expr| {
            let is_null = Expr::IsNull(so_far.clone().into());
            Expr::Or(vec![is_null, if decisive { Expr::Not(so_far.into()) } else { so_far }])
        };
        Ok(self.short_circuit(operands, if decisive { Expr::Or } else { Expr::And }, is_open))
    }

    /// Combines operands from left to right, as long as the result so far `is_open`.
    pub(super) fn short_circuit(
        &mut self,
        operands: Vec<Operand>,
        combine: impl Fn(Vec<Expr>) -> Expr,
        is_open: impl Fn(Expr) -> Expr,
    ) -> Expr {
        let mut so_far = Vec::new();
        for (plan, operand) in operands {
            if so_far.is_empty() || plan.is_empty() {
                self.plan.extend(plan);
            } else {
                let result = self.store(combine(so_far));
                self.plan.push(Operator::Conditional { condition: is_open(result.clone()), plan });
                so_far = vec![result];
            }
            so_far.push(operand);
        }
        combine(so_far)
    }

    pub(super) fn case(
        &mut self,
        subject: Option<&Expression>,
        branches: &[(Expression, Expression)],
        other: Option<&Expression>,
    ) -> Result<(Expr, Type), Error> {
        let subject =
            subject.map(|subject| self.expression(subject)).transpose()?.map(|(subject, _)| subject);
        let mut bound = Vec::new();
        for (when, then) in branches {
            let when = match subject {
                Some(_) => self.operand(when)?,
                None => self.capture(|binder| binder.condition(when))?,
            };
            bound.push((when, self.operand(then)?));
        }
        let other = other.map(|other| self.operand(other)).transpose()?;
        if let Some(((always, _), _)) = bound.first_mut() {
            self.plan.append(always);
        }
        if bound.iter().flat_map(|(when, then)| [when, then]).chain(&other).any(|(plan, _)| !plan.is_empty())
        {
            return Ok((self.conditional_case(subject, bound, other), Type::ANY));
        }
        let branches = bound.into_iter().map(|((_, when), (_, then))| (when, then)).collect();
        Ok((
            Expr::Case {
                subject: subject.map(Box::new),
                branches,
                other: other.map(|(_, other)| other.into()),
            },
            Type::ANY,
        ))
    }

    fn conditional_case(
        &mut self,
        subject: Option<Expr>,
        branches: Vec<(Operand, Operand)>,
        other: Option<Operand>,
    ) -> Expr {
        let subject = subject.map(|subject| self.store(subject));
        let (result, is_open) = (self.scope.slot(), self.scope.slot());
        let outcome = |value: Expr, stays_open: bool| {
            Operator::Extend(vec![(result, value), (is_open, Expr::Constant(Value::Boolean(stays_open)))])
        };
        let choose = |condition: Expr, (mut plan, value): Operand| {
            plan.push(outcome(value, false));
            Operator::Conditional { condition, plan }
        };
        self.plan.push(outcome(Expr::NULL, true));
        for ((mut plan, when), then) in branches {
            let condition = match &subject {
                Some(subject) => Expr::Comparison(subject.clone().into(), vec![(Comparison::Equal, when)]),
                None => when,
            };
            plan.push(choose(condition, then));
            self.plan.push(Operator::Conditional { condition: Expr::Slot(is_open), plan });
        }
        self.plan.extend(other.map(|other| choose(Expr::Slot(is_open), other)));
        Expr::Slot(result)
    }
}
