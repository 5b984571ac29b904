//! Turns `count(n)` into `count(*)` where `n` cannot be null, so that nothing needs to read it.

use crate::{
    eval::AggregateKind,
    plan::{Expr, Operator, SlotSet},
};

pub(crate) fn count_rows(plan: &mut [Operator]) {
    let mut matched = SlotSet::default();
    for operator in plan {
        operator.plans_mut().into_iter().for_each(|plan| count_rows(plan));
        match operator {
            Operator::Match(pattern) => {
                matched.extend(pattern.nodes.iter().map(|node| node.slot));
                matched.extend(pattern.relationships.iter().map(|edge| edge.slot));
                matched.extend(pattern.paths.iter().map(|path| path.slot));
            }
            Operator::Aggregate { aggregates, .. } => {
                for aggregate in aggregates.iter_mut().filter(|aggregate| !aggregate.is_distinct) {
                    if let (AggregateKind::Count, [Expr::Slot(slot)]) =
                        (aggregate.kind, &aggregate.arguments[..])
                        && matched.has(*slot)
                    {
                        (aggregate.kind, aggregate.arguments) = (AggregateKind::CountRows, Vec::new());
                    }
                }
                matched = SlotSet::default();
            }
            Operator::Project { .. } | Operator::Union(_) => matched = SlotSet::default(),
            _ => {}
        }
    }
}
