//! Decides where the order of input rows must be kept.
//!
//! Scans and hops work on a batch of rows, and return matches in the order of the store. Programs rely on `MATCH`,
//! `OPTIONAL MATCH` and `CALL` returning all matches of one input row before those of the next. That costs a buffer, so it is
//! done only where the input has an order and a later operator can observe it.

use super::{super::eval::AggregateKind, Expr, Operator, Rollup};

/// What an operator promises about the order of its output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum RowOrder {
    #[default]
    Any,
    /// The order of its input.
    Input,
    /// The same, where a `LIMIT` may want only the first rows.
    InputPrefix,
}

/// What is known about the rows that one outer row has become.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rows {
    AtMostOne,
    Unordered,
    Ordered,
}

/// Marks the operators that must keep their input's order, before patterns are solved.
pub(crate) fn keep_row_order(plan: &mut [Operator]) {
    mark(plan, RowOrder::Input);
}

fn mark(plan: &mut [Operator], mut wanted: RowOrder) -> Rows {
    let backwards: Vec<RowOrder> = (plan.iter().rev())
        .map(|operator| {
            let of_input = wanted_of_input(operator, wanted);
            std::mem::replace(&mut wanted, of_input)
        })
        .collect();
    let mut rows = Rows::AtMostOne;
    for (place, wanted) in backwards.into_iter().rev().enumerate() {
        let wanted = if sorts_all_groups(&plan[place..]) { RowOrder::Any } else { wanted };
        rows = mark_operator(&mut plan[place], rows, wanted);
    }
    rows
}

/// Whether a plan begins with an aggregation, and then sorts by all of its keys. No two groups tie there, so their order is lost.
pub(super) fn sorts_all_groups(plan: &[Operator]) -> bool {
    let [Operator::Aggregate { keep, keys, .. }, Operator::Sort { keys: order, .. }, ..] = plan else {
        return false;
    };
    (*keep..keep + keys.len()).all(|slot| order.iter().any(|key| key.value == Expr::Slot(slot)))
}

fn wanted_of_input(operator: &Operator, wanted: RowOrder) -> RowOrder {
    match operator {
        Operator::Aggregate { aggregates, .. }
            if aggregates.iter().any(|aggregate| aggregate.kind == AggregateKind::Collect) =>
        {
            RowOrder::Input
        }
        Operator::Aggregate { keys, .. } if keys.is_empty() => RowOrder::Any,
        Operator::Aggregate { .. } | Operator::Sort { .. } if wanted != RowOrder::Any => RowOrder::Input,
        Operator::Limit { .. } => RowOrder::InputPrefix,
        Operator::Skip(_) if wanted == RowOrder::Any => RowOrder::Input,
        _ if operator.writes() => RowOrder::Input,
        _ => wanted,
    }
}

fn mark_operator(operator: &mut Operator, input: Rows, wanted: RowOrder) -> Rows {
    let inner = match operator {
        // Its last operator is a LIMIT 1 that takes any row.
        Operator::Rollup { plan, kind: Rollup::Exists, .. } => {
            plan.split_last_mut().map(|(_, plan)| mark(plan, RowOrder::Any))
        }
        Operator::Rollup { plan, kind: Rollup::Count, .. } | Operator::Perform { plan, .. } => {
            Some(mark(plan, RowOrder::Any))
        }
        Operator::Rollup { plan, .. } => Some(mark(plan, RowOrder::Input)),
        _ => operator.plans_mut().into_iter().map(|plan| mark(plan, wanted)).max(),
    };
    let joined = input.max(inner.unwrap_or(input));
    match operator {
        Operator::Match(pattern) => {
            pattern.order = if input == Rows::Ordered { wanted } else { RowOrder::Any };
            input.max(Rows::Unordered)
        }
        Operator::Call { order, repetition: Some(_), .. } => {
            *order = if input == Rows::Ordered { wanted } else { RowOrder::Any };
            input.max(Rows::Unordered)
        }
        Operator::Optional { order, .. } | Operator::Call { order, .. } => {
            *order = if input == Rows::AtMostOne { RowOrder::Any } else { wanted };
            joined
        }
        Operator::Aggregate { keys, .. } if keys.is_empty() => Rows::AtMostOne,
        Operator::Aggregate { is_input_ordered, .. } => {
            // Sorting the groups by their keys only serves to hide the order of the store.
            *is_input_ordered = input == Rows::Ordered || wanted == RowOrder::Any;
            input
        }
        Operator::Sort { .. }
        | Operator::Unwind { .. }
        | Operator::LoadCsv(_)
        | Operator::Union(_)
        | Operator::Procedure { .. } => Rows::Ordered,
        Operator::SeekNumericIds { .. } | Operator::PathSearch(_) => input.max(Rows::Unordered),
        Operator::Merge(_) | Operator::Batches(_) => joined,
        _ => input,
    }
}

/// Whether an operator of a solved pattern may return matches out of its input's order.
pub(super) fn reorders(operator: &Operator) -> bool {
    matches!(
        operator,
        Operator::ScanNodes { .. }
            | Operator::ScanRelationships(_)
            | Operator::Expand(_)
            | Operator::ExpandMany { .. }
    )
}
