//! Simplifies the partial sorts of a solved plan. A scan of nodes can return them sorted, and so stop after its first rows.

use crate::{
    model::schema::EntityKind,
    plan::{Access, Expr, Operator, Plan, Projected, SortKey},
};

pub(crate) fn use_sorted_scans(plan: &mut Plan) {
    // A plan begins with one row of each origin, and every sort keeps origins apart.
    let mut is_one_row = true;
    for mut operator in std::mem::take(plan) {
        operator.plans_mut().into_iter().for_each(use_sorted_scans);
        let keeps_one_row =
            matches!(operator, Operator::Filter(_) | Operator::Extend(_) | Operator::Project { .. });
        match operator {
            Operator::SortEach { plan: mut inner, order } => {
                sort_in_scan(&mut inner);
                match inner.first() {
                    _ if is_one_row => {
                        inner.pop_if(|last| matches!(last, Operator::Sort { keys, .. } if keys.is_empty()));
                        plan.append(&mut inner);
                    }
                    // The store serves all rows of a batch with each page of its scan.
                    Some(Operator::ScanNodes { is_sorted: true, .. }) => {
                        plan.push(Operator::Ordered { plan: inner, order });
                    }
                    _ => plan.push(Operator::SortEach { plan: inner, order }),
                }
            }
            operator => plan.push(operator),
        }
        is_one_row &= keeps_one_row;
    }
}

/// Drops the sort of a plan that scans nodes, filters them and sorts by them.
fn sort_in_scan(plan: &mut Plan) {
    let [scan, filters @ .., Operator::Sort { keys, .. }] = &mut plan[..] else { return };
    let (slot, is_sorted) = match scan {
        Operator::ScanNodes { access: Access::Unique(_), .. } => return,
        Operator::ScanNodes { slot, is_sorted, .. } => (*slot, is_sorted),
        Operator::Projected(Projected::Scan(scan)) if scan.kind == EntityKind::Node => {
            (scan.slot, &mut scan.is_sorted)
        }
        _ => return,
    };
    if filters.iter().all(|filter| matches!(filter, Operator::Filter(_)))
        && matches!(keys[..], [SortKey { value: Expr::Slot(key), is_descending: false }] if key == slot)
    {
        *is_sorted = true;
        plan.pop();
    }
}
