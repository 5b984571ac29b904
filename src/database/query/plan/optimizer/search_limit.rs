//! Tells a full-text search how many rows `ORDER BY score DESC LIMIT n` needs: it yields the best first anyway.

use crate::plan::{Expr, Operator, SortKey};

/// The place of the score among a search's columns, and the count of its own arguments.
const SCORE: usize = 1;
const ARGUMENTS: usize = 3;

/// `plan` is followed by a sort that keeps `count` rows.
pub(crate) fn limit_search(plan: &mut [Operator], keys: &[SortKey], count: &Expr) {
    let [SortKey { value: Expr::Slot(slot), is_descending: true }] = keys else { return };
    let mut slot = *slot;
    for operator in plan.iter_mut().rev() {
        let origin = match operator {
            Operator::Extend(items) => items.iter().find(|(own, _)| *own == slot).map(|(_, item)| item),
            Operator::Project { keep, items, .. } => {
                slot.checked_sub(*keep).and_then(|place| items.get(place))
            }
            Operator::Procedure { procedure, arguments, columns, .. } => {
                let is_search = procedure.text_search().is_some() && arguments.len() == ARGUMENTS;
                return arguments
                    .extend((is_search && columns.contains(&(SCORE, slot))).then(|| count.clone()));
            }
            _ => return,
        };
        match origin {
            Some(Expr::Slot(earlier)) => slot = *earlier,
            Some(_) => return,
            None => {}
        }
    }
}
