//! Finds out what the last hop before a projection need not pass on. It makes more rows than all before it.

use std::collections::BTreeSet;

use crate::{
    eval::{Aggregate, AggregateKind},
    plan::{Expr, Operator, Plan, Slot},
};

/// What later operators want of a hop's rows.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    /// The slots that they read.
    pub(crate) slots: Vec<Slot>,
    /// Only which nodes are reached, not how often or from where.
    pub(crate) is_once: bool,
}

pub(crate) fn narrow(plan: &mut Plan) {
    let mut rest = &mut plan[..];
    while let [operator, behind @ ..] = rest {
        if let Operator::Expand(expand) = operator {
            expand.wanted = wanted(expand.to, behind);
        }
        rest = behind;
    }
}

fn wanted(to: Slot, plan: &[Operator]) -> Option<Wanted> {
    let mut read: Vec<&Expr> = Vec::new();
    let mut operators = plan.iter();
    let ignores_repeats = loop {
        match operators.next()? {
            Operator::Filter(conditions) => read.extend(conditions),
            Operator::Extend(values) => read.extend(values.iter().map(|(_, value)| value)),
            Operator::Project { keep: 0, items, .. } => {
                read.extend(items);
                break matches!(operators.next(), Some(Operator::Distinct(_)));
            }
            Operator::Aggregate { keep: 0, keys, aggregates, .. } => {
                read.extend(keys.iter().chain(aggregates.iter().flat_map(|aggregate| &aggregate.arguments)));
                let ignores = |of: &Aggregate| {
                    of.is_distinct || matches!(of.kind, AggregateKind::Min | AggregateKind::Max)
                };
                break aggregates.iter().all(ignores);
            }
            _ => return None,
        }
    };
    let slots: BTreeSet<Slot> = read.iter().flat_map(|expr| expr.slots()).collect();
    let is_once = ignores_repeats
        && slots.iter().all(|slot| *slot == to)
        && !read.iter().any(|expr| expr.is_volatile());
    Some(Wanted { slots: slots.into_iter().collect(), is_once })
}
