//! `id()`, which only the graph can evaluate, and the conditions on it that become seeks.

use std::ops::Range;

use super::{Binder, Type, slots_read};
use crate::{
    EntityKind, Error,
    eval::Kind,
    parser::ast::{Comparison, Expression, ExpressionKind},
    plan::{Expr, Operator, Pattern, Slot},
};

/// `id(variable) = value` or `id(variable) IN value`.
struct IdCondition<'e> {
    variable: &'e str,
    value: &'e Expression,
    is_list: bool,
}

pub(super) fn is_id(function: &str) -> bool {
    function.eq_ignore_ascii_case("id")
}

impl Binder<'_> {
    pub(super) fn numeric_id(&mut self, arguments: &[Expression], at: usize) -> Result<(Expr, Type), Error> {
        let [argument] = arguments else {
            let message = format!("id() takes 1 argument, not {}", arguments.len());
            return Err(Error::syntax("InvalidNumberOfArguments", at, message));
        };
        let (entity, kind) = self.expression(argument)?;
        if !kind.kind.meets(Kind::NODE.or(Kind::RELATIONSHIP)) {
            let message = format!("id() does not take {}", kind.name());
            return Err(Error::syntax("InvalidArgumentType", argument.at, message));
        }
        let slot = self.scope.slot();
        self.plan.push(Operator::NumericId { entity, slot });
        Ok((Expr::Slot(slot), Type::of(Kind::INTEGER)))
    }

    /// Replaces conditions by seeks before a pattern, which fills the `own` slots. Equalities come first.
    pub(super) fn seek_by_numeric_ids(
        &mut self,
        pattern: &mut Pattern,
        conditions: &mut Vec<&Expression>,
        own: Range<Slot>,
    ) -> Result<(), Error> {
        for is_list in [false, true] {
            for condition in std::mem::take(conditions) {
                let mut is_sought = false;
                for form in IdCondition::all_of(condition).iter().filter(|form| form.is_list == is_list) {
                    is_sought = is_sought || self.seek(pattern, form, &own)?;
                }
                conditions.extend((!is_sought).then_some(condition));
            }
        }
        Ok(())
    }

    /// Returns whether the condition has become a seek.
    fn seek(
        &mut self,
        pattern: &mut Pattern,
        condition: &IdCondition<'_>,
        own: &Range<Slot>,
    ) -> Result<bool, Error> {
        let Some(slot) = self.scope.names.get(condition.variable).map(|variable| variable.slot) else {
            return Ok(false);
        };
        let Pattern { nodes, relationships, .. } = pattern;
        // A hop from a known entity is cheaper than the cross product with a list.
        let has_start = relationships
            .iter()
            .any(|edge| edge.is_bound || nodes[edge.left].is_bound || nodes[edge.right].is_bound);
        let (kind, is_bound, is_joined) = match nodes.iter().position(|node| node.slot == slot) {
            Some(node) => {
                let is_joined = relationships.iter().any(|edge| edge.left == node || edge.right == node);
                (EntityKind::Node, &mut nodes[node].is_bound, is_joined)
            }
            None => match relationships.iter_mut().find(|edge| edge.slot == slot) {
                Some(edge) if edge.length.is_none() && edge.shortest.is_none() => {
                    (EntityKind::Relationship, &mut edge.is_bound, true)
                }
                _ => return Ok(false),
            },
        };
        if *is_bound || condition.is_list && is_joined && has_start {
            return Ok(false);
        }
        let (plan, (value, value_type)) = self.capture(|binder| binder.expression(condition.value))?;
        let is_known = slots_read(&plan, &value, own.end).last() < Some(&own.start) && !value.is_volatile();
        if !is_known || condition.is_list && !value_type.kind.meets(Kind::LIST) {
            return Ok(false);
        }
        *is_bound = true;
        let ids = if condition.is_list { value } else { Expr::List(vec![value]) };
        self.plan.extend(plan.into_iter().chain([Operator::SeekNumericIds { kind, slot, ids }]));
        Ok(true)
    }
}

impl<'e> IdCondition<'e> {
    /// `id(a) = id(b)` has two forms.
    fn all_of(condition: &'e Expression) -> Vec<Self> {
        let form = |call: &'e Expression, value, is_list| match &call.kind {
            ExpressionKind::Function { name, is_distinct: false, arguments } if is_id(name) => {
                match &arguments[..] {
                    [Expression { kind: ExpressionKind::Variable(variable), .. }] => {
                        Some(Self { variable, value, is_list })
                    }
                    _ => None,
                }
            }
            _ => None,
        };
        match &condition.kind {
            ExpressionKind::In(item, list) => Vec::from_iter(form(item, list, true)),
            ExpressionKind::Comparison(left, rest) => match &rest[..] {
                [(Comparison::Equal, right)] => {
                    form(left, right, false).into_iter().chain(form(right, left, false)).collect()
                }
                _ => Vec::new(),
            },
            _ => Vec::new(),
        }
    }
}
