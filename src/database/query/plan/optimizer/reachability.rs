//! Finds the variable-length and quantified patterns of which only the distinct ends matter. Those visit no node twice.

use std::collections::BTreeSet;

use crate::{
    eval::Aggregate,
    plan::{Expr, Operator, Rollup, Slot, StepCondition},
};

pub(crate) fn find_reachability(plan: &mut [Operator]) {
    mark(plan, &[], false);
}

/// `outer` are the operators that take the plan's rows. With `is_test`, only the existence of a row matters after those.
fn mark(plan: &mut [Operator], outer: &[&[Operator]], is_test: bool) {
    let mut rest = plan;
    while let [operator, later @ ..] = rest {
        let consumers = || later.iter().chain(outer.iter().copied().flatten());
        match operator {
            Operator::ExpandMany { expand, length } => {
                let paths = expand.route.into_iter().chain([expand.relationship]).collect();
                expand.is_reachability =
                    length.min <= 1 && ignores_paths(consumers(), paths, &expand.each, is_test);
            }
            Operator::Call { repetition: Some(repetition), columns, plan, .. } => {
                repetition.is_reachability = repetition.hop.is_some()
                    && repetition.length.min <= 1
                    && ignores_paths(consumers(), columns[1..].iter().copied().collect(), &[], is_test);
                mark(plan, &[], false);
            }
            Operator::Ordered { plan, .. }
            | Operator::SortEach { plan, .. }
            | Operator::Optional { plan, .. } => {
                mark(plan, &[&[&*later], outer].concat(), is_test);
            }
            // Its last operator is a `LIMIT 1`.
            Operator::Rollup { plan, kind: Rollup::Exists, .. } => {
                plan.split_last_mut().into_iter().for_each(|(_, plan)| mark(plan, &[], true));
            }
            operator => operator.plans_mut().into_iter().for_each(|plan| mark(plan, &[], false)),
        }
        rest = later;
    }
}

/// Whether some operators drop the slots `paths` unread, and then the duplicates among their rows. They may check `steps` again.
fn ignores_paths<'a>(
    operators: impl Iterator<Item = &'a Operator>,
    mut paths: BTreeSet<Slot>,
    steps: &[StepCondition],
    is_test: bool,
) -> bool {
    let (is_step, mut is_renumbered) = (|slot: &Slot| steps.iter().any(|step| step.slot == *slot), false);
    for operator in operators {
        let is_checked = |expr: &Expr| {
            let written = if let Expr::Recheck(inner) = expr { inner } else { expr.without_speculation() };
            !is_renumbered && matches!(written, Expr::Quantifier { slot, .. } if is_step(slot))
        };
        let reads_paths = operator.slots_read().iter().any(|slot| paths.contains(slot));
        if operator
            .expressions()
            .iter()
            .any(|expr| expr.is_volatile() || !expr.slots().is_disjoint(&paths) && !is_checked(expr))
        {
            return false;
        }
        match operator {
            Operator::BindPath(path) => paths.extend(reads_paths.then_some(path.slot)),
            _ if reads_paths => return false,
            Operator::Filter(_)
            | Operator::Extend(_)
            | Operator::Sort { limit: None, .. }
            | Operator::NumericId { .. }
            | Operator::Expand(_)
            | Operator::ExpandMany { .. }
            | Operator::Projected(_) => {}
            Operator::Project { keep, .. } => (_, is_renumbered) = (paths.split_off(keep), true),
            Operator::Distinct(_) => return paths.is_empty(),
            Operator::Aggregate { keep, aggregates, .. } => {
                return paths.iter().all(|slot| slot >= keep)
                    && aggregates.iter().all(Aggregate::ignores_duplicates);
            }
            _ => return false,
        }
    }
    is_test
}
