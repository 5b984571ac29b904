//! Finds the variable-length patterns on a store of which only the distinct ends matter. They become breadth-first searches.

use crate::{
    eval::Aggregate,
    plan::{Expand, Operator, Slot},
};

pub(crate) fn find_reachability(plan: &mut [Operator]) {
    mark(plan, &[]);
}

/// `outer` are the operators that take the plan's rows.
fn mark(plan: &mut [Operator], outer: &[Operator]) {
    let mut rest = plan;
    while let [operator, later @ ..] = rest {
        match operator {
            Operator::ExpandMany { expand, length } => {
                expand.is_reachability = length.min <= 1
                    && is_free(expand)
                    && ignores_duplicates(later.iter().chain(outer), expand.relationship);
            }
            Operator::Ordered { plan, .. } => mark(plan, later),
            operator => operator.plans_mut().into_iter().for_each(|plan| mark(plan, &[])),
        }
        rest = later;
    }
}

/// Whether any path to a node is as good as another.
fn is_free(expand: &Expand) -> bool {
    expand.others.is_empty() && expand.each.is_empty() && expand.route.is_none()
}

/// Whether some operators drop the slot `paths` unread, and then the duplicates among their rows.
fn ignores_duplicates<'a>(operators: impl Iterator<Item = &'a Operator>, paths: Slot) -> bool {
    let mut is_dropped = false;
    for operator in operators {
        let expressions = operator.expressions();
        if expressions.iter().any(|expr| expr.is_volatile() || !is_dropped && expr.slots().contains(&paths)) {
            return false;
        }
        match operator {
            Operator::Filter(_) | Operator::Extend(_) => {}
            Operator::Project { keep, .. } => is_dropped |= *keep <= paths,
            Operator::Distinct(_) => return is_dropped,
            Operator::Aggregate { keep, aggregates, .. } => {
                return (is_dropped || *keep <= paths)
                    && aggregates.iter().all(Aggregate::ignores_duplicates);
            }
            _ => return false,
        }
    }
    false
}
