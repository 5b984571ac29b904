//! Binds and type-checks operators and property access.

use std::sync::Arc;

use crate::{
    binder::{Binder, Type},
    eval::Kind,
    model::{error::Error, notification::NameKind, value::Value},
    parser::ast::{Arithmetic, Expression, ExpressionKind},
    plan::Expr,
};

const BOOLEAN: Type = Type::of(Kind::BOOLEAN);

impl Binder<'_> {
    pub(super) fn operator(&mut self, expression: &Expression) -> Result<(Expr, Type), Error> {
        Ok(match &expression.kind {
            ExpressionKind::Or(items) => (self.connective(items, true)?, BOOLEAN),
            ExpressionKind::Xor(items) => (Expr::Xor(self.conditions(items)?), BOOLEAN),
            ExpressionKind::And(items) => (self.connective(items, false)?, BOOLEAN),
            ExpressionKind::Not(inner) => (Expr::Not(self.condition(inner)?.into()), BOOLEAN),
            ExpressionKind::IsNull(inner) => (Expr::IsNull(self.expression(inner)?.0.into()), BOOLEAN),
            ExpressionKind::IsNotNull(inner) => {
                (Expr::Not(Expr::IsNull(self.expression(inner)?.0.into()).into()), BOOLEAN)
            }
            ExpressionKind::Comparison(first, rest) => {
                let first = self.expression(first)?.0.into();
                let rest: Result<_, Error> = rest
                    .iter()
                    .map(|(operator, operand)| Ok((*operator, self.expression(operand)?.0)))
                    .collect();
                (Expr::Comparison(first, rest?), BOOLEAN)
            }
            ExpressionKind::Arithmetic(first, rest) => self.arithmetic(first, rest)?,
            ExpressionKind::Negate(inner) => self.sign(inner, true)?,
            ExpressionKind::Plus(inner) => self.sign(inner, false)?,
            ExpressionKind::Text(test, left, right) => (
                Expr::Text(*test, self.expression(left)?.0.into(), self.expression(right)?.0.into()),
                BOOLEAN,
            ),
            ExpressionKind::In(item, list) => {
                let item = self.expression(item)?.0;
                let (bound, kind) = self.expression(list)?;
                if !kind.kind.meets(Kind::LIST) {
                    let message = format!("IN looks into a list, not into {}", kind.name());
                    return Err(Error::syntax("InvalidArgumentType", list.at, message));
                }
                (Expr::In(item.into(), bound.into()), BOOLEAN)
            }
            ExpressionKind::Labels(inner, labels) => {
                let (bound, kind) = self.expression(inner)?;
                if !kind.kind.meets(Kind::NODE.or(Kind::RELATIONSHIP)) {
                    let message = format!("Nodes have labels, {} has none", kind.name());
                    return Err(Error::syntax("InvalidArgumentType", inner.at, message));
                }
                match kind.kind {
                    Kind::NODE => self.usage.add_labels(NameKind::Label, labels, inner.at),
                    Kind::RELATIONSHIP => self.usage.add_labels(NameKind::Type, labels, inner.at),
                    _ => {}
                }
                (self.label_test(&bound, labels)?, BOOLEAN)
            }
            ExpressionKind::IsType(inner, types) => {
                (Expr::IsType(self.expression(inner)?.0.into(), types.clone()), BOOLEAN)
            }
            ExpressionKind::Property(inner, name) => self.property(inner, name)?,
            ExpressionKind::Index(list, index) => self.index(list, index)?,
            ExpressionKind::Slice(list, from, to) => {
                let (list, kind) = self.expression(list)?;
                let mut bound = |bound: &Option<Box<Expression>>| {
                    bound
                        .as_ref()
                        .map(|bound| self.expression(bound).map(|(bound, _)| bound.into()))
                        .transpose()
                };
                (Expr::Slice(list.into(), bound(from)?, bound(to)?), kind)
            }
            _ => return Err(Error::syntax("UnexpectedSyntax", expression.at, "This is no expression")),
        })
    }

    fn conditions(&mut self, items: &[Expression]) -> Result<Vec<Expr>, Error> {
        items.iter().map(|item| self.condition(item)).collect()
    }

    fn arithmetic(
        &mut self,
        first: &Expression,
        rest: &[(Arithmetic, Expression)],
    ) -> Result<(Expr, Type), Error> {
        let (first_lowered, mut result) = self.expression(first)?;
        let mut bound = Vec::new();
        for (operator, operand) in rest {
            let (right, kind) = self.expression(operand)?;
            result = arithmetic_type(*operator, &result, &kind).ok_or_else(|| {
                let message = format!("This operator does not go with {} and {}", result.name(), kind.name());
                Error::syntax("InvalidArgumentType", operand.at, message)
            })?;
            bound.push((*operator, right));
        }
        Ok((Expr::Arithmetic(first_lowered.into(), bound), result))
    }

    fn sign(&mut self, inner: &Expression, negates: bool) -> Result<(Expr, Type), Error> {
        let (bound, kind) = self.expression(inner)?;
        if !kind.kind.meets(Kind::NUMBER.or(Kind::OTHER)) {
            let message = format!("Only numbers have a sign, not {}", kind.name());
            return Err(Error::syntax("InvalidArgumentType", inner.at, message));
        }
        let bound = match (bound, negates) {
            (Expr::Constant(Value::Float(number)), true) => Expr::Constant(Value::Float(-number)),
            (bound, true) => Expr::Negate(bound.into()),
            (bound, false) => Expr::Plus(bound.into()),
        };
        Ok((bound, kind))
    }

    fn property(&mut self, inner: &Expression, name: &Arc<str>) -> Result<(Expr, Type), Error> {
        let (bound, kind) = self.expression(inner)?;
        if matches!(kind.kind, Kind::NODE | Kind::RELATIONSHIP) {
            self.usage.add_name(NameKind::Property, name, inner.at);
        }
        if kind.kind.meets(Kind::NODE.or(Kind::RELATIONSHIP).or(Kind::MAP).or(Kind::OTHER)) {
            return Ok((Expr::Property(bound.into(), Arc::clone(name)), Type::ANY));
        }
        let message = format!("There is no .{name} in {}", kind.name());
        // Cypher reports a syntax error for a path, and a type error for any other type.
        let code = if kind.kind == Kind::PATH { Error::SYNTAX } else { Error::TYPE };
        Err(Error::compile(code, "InvalidArgumentType", inner.at, message))
    }

    fn index(&mut self, list: &Expression, index: &Expression) -> Result<(Expr, Type), Error> {
        let (bound, kind) = self.expression(list)?;
        let (place, _) = self.expression(index)?;
        if !kind.kind.meets(Kind::LIST.or(Kind::MAP).or(Kind::NODE).or(Kind::RELATIONSHIP)) {
            let message = format!("Lists and maps have items, {} has none", kind.name());
            return Err(Error::compile(Error::TYPE, "InvalidArgumentType", list.at, message));
        }
        let item = kind.item();
        Ok((Expr::Index(bound.into(), place.into()), item))
    }
}

/// An operator's result type. `None`: it does not accept these types.
fn arithmetic_type(operator: Arithmetic, left: &Type, right: &Type) -> Option<Type> {
    let (number, other) = (Kind::NUMBER, Kind::NUMBER.or(Kind::OTHER));
    let both = |kind: Kind| left.kind.meets(kind) && right.kind.meets(kind);
    let is_number = |kind: &Type| number.or(kind.kind) == number;
    match operator {
        Arithmetic::Add => {
            if left.kind == Kind::LIST || right.kind == Kind::LIST {
                return Some(Type::of(Kind::LIST));
            }
            let texts = Kind::STRING.or(number).or(Kind::BOOLEAN).or(Kind::OTHER);
            let joins = both(texts) && (left.kind.meets(Kind::STRING) || right.kind.meets(Kind::STRING));
            (joins
                || both(other)
                || both(Kind::ANY) && (left.kind.meets(Kind::LIST) || right.kind.meets(Kind::LIST)))
            .then(|| if is_number(left) && is_number(right) { Type::of(number) } else { Type::ANY })
        }
        Arithmetic::Modulo | Arithmetic::Power => both(number).then(|| Type::of(number)),
        _ => both(other)
            .then(|| if is_number(left) && is_number(right) { Type::of(number) } else { Type::ANY }),
    }
}
