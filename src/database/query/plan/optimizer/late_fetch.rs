//! Moves the reading of properties behind a `LIMIT`, so that it is done only for the rows that remain.

use crate::plan::{Expr, Operator, Plan, Projected, Slot, SlotSet};

pub(super) fn fetch_late(plan: &mut Plan) {
    let (mut entities, mut place) = (SlotSet::default(), 0);
    while let Some((operator, rest)) = plan[place..].split_first_mut() {
        operator.plans_mut().into_iter().for_each(fetch_late);
        let is_entity = |item: &Expr| matches!(item, Expr::Slot(slot) if entities.has(*slot));
        match operator {
            Operator::Projected(_) | Operator::ExpandMany { .. } | Operator::SortEach { .. } => {
                entities.extend(found_entities(operator));
            }
            Operator::Project { keep, items, .. } | Operator::Aggregate { keep, keys: items, .. } => {
                let moved =
                    (*keep..).zip(items.iter()).filter(|(_, item)| is_entity(item)).map(|(slot, _)| slot);
                entities = entities.below(*keep).union(moved.collect());
            }
            Operator::Union(_) => entities = SlotSet::default(),
            Operator::Extend(values) => {
                if let Some((length, sorted_by)) = up_to_limit(rest) {
                    let can_wait = |(slot, value): &mut (usize, Expr)| {
                        !sorted_by.has(*slot) && value.cannot_fail(&|slot| entities.has(slot))
                    };
                    let late: Vec<_> = values.extract_if(.., can_wait).collect();
                    let is_emptied = values.is_empty();
                    if !late.is_empty() {
                        plan.insert(place + 1 + length, Operator::Extend(late));
                    }
                    if is_emptied {
                        plan.remove(place);
                        continue;
                    }
                }
            }
            _ => {}
        }
        place += 1;
    }
}

/// The slots that an operator fills with single entities.
fn found_entities(operator: &Operator) -> Vec<Slot> {
    match operator {
        Operator::Projected(Projected::Shortest(..)) => Vec::new(),
        Operator::Projected(projected) => projected.outputs(),
        Operator::ExpandMany { expand, .. } => vec![expand.to],
        Operator::SortEach { plan, .. } => plan.iter().flat_map(found_entities).collect(),
        _ => Vec::new(),
    }
}

/// How many operators a plan begins with that only sort and cut its rows, and the slots that they read.
fn up_to_limit(plan: &[Operator]) -> Option<(usize, SlotSet)> {
    let mut read = SlotSet::default();
    for (place, operator) in plan.iter().enumerate() {
        match operator {
            Operator::Sort { keys, .. } => keys.iter().for_each(|key| read.add_reads(&key.value)),
            Operator::Skip(_) => {}
            Operator::Limit { .. } => return Some((place + 1, read)),
            _ => break,
        }
    }
    None
}
