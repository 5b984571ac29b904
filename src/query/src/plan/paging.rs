//! Gives the rows that a statement pages through an order that depends on neither the plan nor the node.
//!
//! Rows that a pattern has found are sorted by the slots that later operators read: rows that are equal in those are interchangeable.

use super::{Expr, Names, Operator, Pattern, Plan, RowOrder, Slot, SortKey, live_slots};
use crate::{
    Value,
    eval::AggregateKind,
    parser::ast::{Arithmetic, Comparison, Selector},
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    OneRow,
    /// Any, as a pattern has found the rows.
    Arbitrary,
    /// Likewise, and there may be too many to sort unless the statement says so.
    Unbounded,
    /// The same in every run, though later patterns need not keep it.
    Repeatable,
    /// The same in every run, and promised to the user.
    Promised,
}

/// `width` bounds the plan's slots.
pub(crate) fn order_pages(plan: &mut Plan, width: usize, columns: usize) {
    Pager { width, columns, is_output_paged: false }.rewrite(plan);
}

/// Sorts a first page, which often has a `LIMIT` alone, like the later pages. Such a statement must still be quick, so this is for a
/// projection only, and the sort may give up unless it is that of one pass over some nodes.
pub(crate) fn order_first_page(plan: &mut Plan, width: usize, columns: usize) {
    let is_match = |operator: &Operator| {
        matches!(
            operator,
            Operator::Match(_) | Operator::Optional { .. } | Operator::Call { repetition: Some(_), .. }
        ) && !is_unbounded(operator)
    };
    let streams = |operator: &&Operator| {
        is_match(operator)
            || first_computed(operator).is_some()
            || matches!(
                operator,
                Operator::Project { .. }
                    | Operator::Filter(_)
                    | Operator::Distinct(_)
                    | Operator::BindPath(_)
                    | Operator::SeekNumericIds { .. }
                    | Operator::Conditional { .. }
            )
    };
    let place = plan.iter().take_while(streams).count();
    let Some(Operator::Limit { count, exhausts: false }) = plan.get(place) else { return };
    let is_page = !matches!(count, Expr::Constant(Value::Integer(..1))) && !count.is_volatile();
    if !is_page || !plan[..place].iter().any(is_match) || plan.iter().any(Operator::writes) {
        return;
    }
    let keys = Pager { width, columns, is_output_paged: false }.tie_breakers(plan, place);
    let Some(first_key) = keys.first() else { return };
    let found = place - plan[..place].iter().rev().map_while(first_computed).count();
    let is_one_pass = matches!(&plan[0], Operator::Match(pattern) if pattern.nodes.len() == 1 && pattern.relationships.is_empty()
        && source_slot(first_key, &plan[1..found]) == Some(pattern.nodes[0].slot))
        && !plan[1..found].iter().any(is_match);
    let limit = Some(count.clone());
    plan.insert(found, Operator::Sort { keys, limit, is_best_effort: !is_one_pass });
}

/// The slot that holds an ascending sort key before some operators. `None`: there is none, or they do not treat each value of it apart.
pub(super) fn source_slot(key: &SortKey, operators: &[Operator]) -> Option<Slot> {
    let slot_of = |expr: &Expr| if let Expr::Slot(slot) = expr { Some(*slot) } else { None };
    let last = slot_of(&key.value).filter(|_| !key.is_descending)?;
    operators.iter().rev().try_fold(last, |slot, operator| match operator {
        Operator::Project { keep, items, .. } if slot >= *keep => slot_of(items.get(slot - keep)?),
        Operator::Extend(values) => {
            values.iter().find(|value| value.0 == slot).map_or(Some(slot), |value| slot_of(&value.1))
        }
        Operator::Distinct(slots) => slots.contains(&slot).then_some(slot),
        Operator::Projected(projected) => (!projected.outputs().contains(&slot)).then_some(slot),
        Operator::Optional { slots, .. } => (!slots.contains(&slot)).then_some(slot),
        Operator::Project { .. } | Operator::Filter(_) => Some(slot),
        _ => (first_computed(operator)? != slot).then_some(slot),
    })
}

#[derive(Clone, Copy)]
struct Pager {
    width: usize,
    columns: usize,
    /// A `SKIP` of an outer plan follows.
    is_output_paged: bool,
}

impl Pager {
    fn rewrite(self, plan: &mut Plan) {
        let mut skips = plan.iter().filter(|operator| matches!(operator, Operator::Skip(_))).count();
        let (mut order, mut place) = (Order::OneRow, 0);
        while place < plan.len() {
            let is_paged = skips > 0 || self.is_output_paged;
            if order == Order::Arbitrary && is_paged && fixes_order(&plan[place..]) {
                let limit = rows_needed(&plan[place..]).filter(|limit| !limit.is_volatile());
                let keys = self.tie_breakers(plan, place);
                if !keys.is_empty() {
                    plan.insert(place, Operator::Sort { keys, limit, is_best_effort: false });
                    place += 1;
                }
                order = Order::Promised;
            }
            if matches!(order, Order::Arbitrary | Order::Unbounded)
                && matches!(&plan[place], Operator::Sort { limit, .. } if is_paged || limit.is_some())
            {
                let mut ties = self.tie_breakers(plan, place);
                if let Operator::Sort { keys, .. } = &mut plan[place] {
                    ties.retain(|tie| keys.iter().all(|key| key.value != tie.value));
                    keys.append(&mut ties);
                }
            }
            skips -= usize::from(matches!(plan[place], Operator::Skip(_)));
            // A stable sort of promised rows has no tie-breakers on its first page, so the later ones have none either.
            let is_sorted_later = is_paged
                && order == Order::Promised
                && (plan[place..].iter().take_while(|later| !matches!(later, Operator::Skip(_))))
                    .any(|later| matches!(later, Operator::Sort { .. }));
            order = self.operator(&mut plan[place], order, is_paged && !is_sorted_later);
            place += 1;
        }
        if self.is_output_paged && order == Order::Arbitrary {
            plan.extend(sort_by(0..self.columns));
        }
    }

    /// Returns the order of the operator's output.
    fn operator(self, operator: &mut Operator, input: Order, is_paged: bool) -> Order {
        let inner = match operator {
            Operator::Call { columns, repetition: None, .. } => {
                Self { columns: columns.len(), is_output_paged: is_paged, ..self }
            }
            Operator::Union(_) => Self { is_output_paged: is_paged, ..self },
            Operator::Rollup { .. } => Self { columns: 1, is_output_paged: false, ..self },
            _ => Self { columns: 0, is_output_paged: false, ..self },
        };
        operator.plans_mut().into_iter().for_each(|plan| inner.rewrite(plan));
        let found = match operator {
            Operator::Match(pattern) => new_slots(pattern),
            Operator::Optional { slots, .. } | Operator::Call { columns: slots, repetition: Some(_), .. } => {
                slots.clone()
            }
            Operator::PathSearch(search) => search.outputs().collect(),
            Operator::Aggregate { keys, .. } if keys.is_empty() => return Order::OneRow,
            Operator::Aggregate { .. } if matches!(input, Order::Arbitrary | Order::Unbounded) => {
                return Order::Repeatable;
            }
            Operator::Sort { .. }
            | Operator::Unwind { .. }
            | Operator::LoadCsv(_)
            | Operator::Union(_)
            | Operator::Procedure { .. }
            | Operator::Call { .. } => {
                return Order::Promised;
            }
            _ => return input,
        };
        if input != Order::Promised {
            return if input == Order::Unbounded || is_unbounded(operator) {
                Order::Unbounded
            } else {
                Order::Arbitrary
            };
        }
        // The matches of each input row are sorted apart.
        if is_paged
            && !is_unbounded(operator)
            && let Some(sort) = sort_by(found.iter().copied())
        {
            let result = Operator::Project {
                keep: 0,
                items: found.iter().copied().map(Expr::Slot).collect(),
                names: Some(Names::default()),
            };
            let plan = vec![operator.clone(), sort, result];
            *operator = Operator::Call {
                plan,
                columns: found,
                writes: false,
                repetition: None,
                order: RowOrder::Any,
                names: Names::default(),
            };
        }
        input
    }

    /// The keys for a sort at a place. What was just computed from other slots is left out, and may then be computed for one page only.
    fn tie_breakers(self, plan: &[Operator], place: usize) -> Vec<SortKey> {
        let computed = Vec::from_iter(plan[..place].iter().rev().map_while(first_computed));
        let width = computed.iter().copied().fold(self.width, usize::min);
        ascending(live_slots(&plan[place - computed.len()..], width, self.columns))
    }
}

/// The first slot of an operator that only adds values to each row.
fn first_computed(operator: &Operator) -> Option<Slot> {
    match operator {
        Operator::Extend(values) => values.iter().map(|value| value.0).min(),
        Operator::Rollup { slot, .. }
        | Operator::NumericId { slot, .. }
        | Operator::FindEndpoint { slot, .. } => Some(*slot),
        _ => None,
    }
}

/// Whether it enumerates paths of any length.
fn is_unbounded(operator: &Operator) -> bool {
    match operator {
        Operator::Match(pattern) => (pattern.relationships.iter())
            .any(|edge| edge.shortest.is_none() && edge.length.is_some_and(|length| length.max.is_none())),
        Operator::Call { repetition: Some(repetition), .. } => repetition.length.max.is_none(),
        Operator::PathSearch(search) => search.selector == Selector::ALL,
        Operator::Optional { plan, .. } => plan.iter().any(is_unbounded),
        _ => false,
    }
}

/// Whether a plan's first operator, which is no sort, turns the order of its input into a result.
fn fixes_order(plan: &[Operator]) -> bool {
    match &plan[0] {
        Operator::Aggregate { aggregates, .. } => {
            aggregates.iter().any(|aggregate| aggregate.kind == AggregateKind::Collect)
                && plan.iter().any(|later| matches!(later, Operator::Unwind { .. }))
        }
        first => matches!(
            first,
            Operator::Skip(_)
                | Operator::Limit { .. }
                | Operator::Unwind { .. }
                | Operator::Procedure { .. }
                | Operator::Call { repetition: None, .. }
        ),
    }
}

fn rows_needed(plan: &[Operator]) -> Option<Expr> {
    match plan {
        [Operator::Skip(skip), Operator::Limit { count, .. }, ..] => Some(saturating_sum(skip, count)),
        [Operator::Limit { count, .. }, ..] => Some(count.clone()),
        _ => None,
    }
}

fn new_slots(pattern: &Pattern) -> Vec<Slot> {
    let nodes = pattern.nodes.iter().filter(|node| !node.is_bound).map(|node| node.slot);
    let relationships = pattern.relationships.iter().filter(|edge| !edge.is_bound).map(|edge| edge.slot);
    nodes.chain(relationships).chain(pattern.paths.iter().map(|path| path.slot)).collect()
}

fn ascending(slots: impl IntoIterator<Item = Slot>) -> Vec<SortKey> {
    slots.into_iter().map(|slot| SortKey { value: Expr::Slot(slot), is_descending: false }).collect()
}

fn sort_by(slots: impl IntoIterator<Item = Slot>) -> Option<Operator> {
    Some(ascending(slots)).filter(|keys| !keys.is_empty()).map(|keys| Operator::Sort {
        keys,
        limit: None,
        is_best_effort: false,
    })
}

/// SKIP and LIMIT together. Programs give the largest integer for no limit.
pub(crate) fn saturating_sum(skip: &Expr, limit: &Expr) -> Expr {
    let half = Expr::Constant(Value::Integer(i64::MAX / 2));
    let is_huge =
        |count: &Expr| Expr::Comparison(count.clone().into(), vec![(Comparison::Greater, half.clone())]);
    let branches =
        vec![(Expr::Or(vec![is_huge(skip), is_huge(limit)]), Expr::Constant(Value::Integer(i64::MAX)))];
    let sum = Expr::Arithmetic(skip.clone().into(), vec![(Arithmetic::Add, limit.clone())]);
    Expr::Case { subject: None, branches, other: Some(sum.into()) }
}
