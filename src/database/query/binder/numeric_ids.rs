//! `id()`, which only the graph can evaluate, and the conditions on it that become seeks.

use std::ops::Range;

use super::{Binder, Type, slots_read};
use crate::{
    EntityKind, Error,
    eval::Kind,
    parser::ast::{Comparison, Expression, ExpressionKind},
    plan::{Expr, Operator, Pattern, Slot},
};

/// `id(variable) = value`, `id(variable) IN list`, or a disjunction of those.
struct IdCondition<'e> {
    variable: &'e str,
    values: Vec<&'e Expression>,
    lists: Vec<&'e Expression>,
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
                for form in IdCondition::all_of(condition).iter().filter(|form| form.is_list() == is_list) {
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
        if *is_bound || condition.is_list() && is_joined && has_start {
            return Ok(false);
        }
        let (plan, ids) = self.capture(|binder| binder.sought_ids(condition))?;
        let is_known =
            |ids: &Expr| slots_read(&plan, ids, own.end).last() < Some(&own.start) && !ids.is_volatile();
        let is_stable = !plan.iter().any(Operator::has_volatile_operand);
        let Some(ids) = ids.filter(|ids| is_stable && is_known(ids)) else { return Ok(false) };
        *is_bound = true;
        self.plan.extend(plan.into_iter().chain([Operator::SeekNumericIds { kind, slot, ids }]));
        Ok(true)
    }

    /// One list of all ids that meet a condition. `None`: an operand of `IN` is no list.
    fn sought_ids(&mut self, condition: &IdCondition<'_>) -> Result<Option<Expr>, Error> {
        let values = condition.values.iter().map(|value| Ok(self.expression(value)?.0));
        let values = values.collect::<Result<Vec<_>, Error>>()?;
        let mut ids = (!values.is_empty()).then_some(Expr::List(values));
        for list in &condition.lists {
            let (list, list_type) = self.expression(list)?;
            if !list_type.kind.meets(Kind::LIST) {
                return Ok(None);
            }
            ids = Some(match ids {
                None => list,
                Some(ids) => {
                    self.expand("[] + coalesce(a, []) + coalesce(b, [])", vec![("a", ids), ("b", list)])?
                }
            });
        }
        Ok(ids)
    }
}

impl<'e> IdCondition<'e> {
    fn is_list(&self) -> bool {
        self.values.len() != 1 || !self.lists.is_empty()
    }

    /// `id(a) = id(b)` has two forms.
    fn all_of(condition: &'e Expression) -> Vec<Self> {
        let form = |call: &'e Expression, values, lists| match &call.kind {
            ExpressionKind::Function { name, is_distinct: false, arguments } if is_id(name) => {
                match &arguments[..] {
                    [Expression { kind: ExpressionKind::Variable(variable), .. }] => {
                        Some(Self { variable, values, lists })
                    }
                    _ => None,
                }
            }
            _ => None,
        };
        match &condition.kind {
            ExpressionKind::In(item, list) => Vec::from_iter(form(item, Vec::new(), vec![&**list])),
            ExpressionKind::Comparison(left, rest) => match &rest[..] {
                [(Comparison::Equal, right)] => form(left, vec![right], Vec::new())
                    .into_iter()
                    .chain(form(right, vec![&**left], Vec::new()))
                    .collect(),
                _ => Vec::new(),
            },
            ExpressionKind::Or(branches) => {
                branches.iter().map(Self::all_of).reduce(Self::either).unwrap_or_default()
            }
            _ => Vec::new(),
        }
    }

    /// The forms of a disjunction: one for each variable that both sides restrict.
    fn either(left: Vec<Self>, mut right: Vec<Self>) -> Vec<Self> {
        let join = |mut own: Self| {
            let other = right.swap_remove(right.iter().position(|other| other.variable == own.variable)?);
            own.values.extend(other.values);
            own.lists.extend(other.lists);
            Some(own)
        };
        left.into_iter().filter_map(join).collect()
    }
}
