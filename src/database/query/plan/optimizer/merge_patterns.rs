//! Merges consecutive `MATCH` clauses, so that their join order is chosen together.

use std::collections::BTreeSet;

use crate::plan::{Operator, Pattern, PatternRelationship, Plan, RowOrder, Slot};

/// Nodes and relationships beyond which patterns are left apart.
const PARTS_MAX: usize = 24;

pub(super) fn merge_patterns(plan: &mut Plan) {
    for mut operator in std::mem::take(plan) {
        operator.plans_mut().into_iter().for_each(merge_patterns);
        match (plan.last_mut(), operator) {
            (Some(Operator::Match(first)), Operator::Match(second)) if can_merge(first, &second) => {
                merge(first, second);
            }
            (_, operator) => plan.push(operator),
        }
    }
}

/// The second clause's conditions may then see rows that the first would have dropped, so none of them may be able to fail.
pub(in crate::plan) fn can_merge(first: &Pattern, second: &Pattern) -> bool {
    let entities = |pattern: &Pattern| {
        let single = pattern.relationships.iter().filter(|edge| edge.length.is_none()).map(|edge| edge.slot);
        pattern.nodes.iter().map(|node| node.slot).chain(single).collect::<BTreeSet<Slot>>()
    };
    let (known, own) = (entities(first), entities(second));
    let is_entity = |slot| known.contains(&slot) || own.contains(&slot);
    let mut checked = second.nodes.iter().flat_map(|node| &node.equal).map(|(_, value)| value);
    let is_free = |edge: &PatternRelationship| {
        !edge.is_bound && edge.properties.iter().all(|(_, value)| value.slots().is_empty())
    };
    let both = [first, second];
    second.order == RowOrder::Any
        // The canonical order of a pattern is the same on every source, and patterns are not merged on the store.
        && both.iter().all(|pattern| pattern.page.is_none())
        && both.iter().map(|pattern| pattern.nodes.len() + pattern.relationships.len()).sum::<usize>() <= PARTS_MAX
        && both.iter().flat_map(|pattern| &pattern.relationships).all(|edge| edge.shortest.is_none())
        && first.subqueries.is_empty()
        && first.conditions.iter().chain(first.nodes.iter().flat_map(|node| &node.equal).map(|(_, value)| value)).all(|expr| !expr.is_volatile())
        && second.relationships.iter().all(is_free)
        // A variable from further back may hold anything.
        && second.nodes.iter().all(|node| !node.is_bound || first.nodes.iter().any(|own| own.slot == node.slot))
        && checked.all(|value| value.cannot_fail(&is_entity))
        && second.conditions.iter().all(|condition| condition.is_boolean() && condition.cannot_fail(&is_entity))
}

pub(in crate::plan) fn merge(first: &mut Pattern, second: Pattern) {
    let mut places = Vec::new();
    for node in second.nodes {
        let place = first.nodes.iter().position(|own| own.slot == node.slot);
        places.push(place.unwrap_or(first.nodes.len()));
        match place {
            Some(place) => {
                first.nodes[place].labels.extend(node.labels);
                first.nodes[place].equal.extend(node.equal);
            }
            None => first.nodes.push(node),
        }
    }
    let clause = first.relationships.iter().map(|edge| edge.clause + 1).max().unwrap_or(0);
    let moved = |edge: PatternRelationship| PatternRelationship {
        left: places[edge.left],
        right: places[edge.right],
        clause: clause + edge.clause,
        ..edge
    };
    first.relationships.extend(second.relationships.into_iter().map(moved));
    first.paths.extend(second.paths);
    first.conditions.extend(second.conditions);
    first.subqueries = second.subqueries;
}
