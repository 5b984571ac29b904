//! Replaces the operators that read the graph by those that read a projection.
//!
//! Variable-length patterns wait for [`demand`](super::demand), which knows whether their paths are read.

use std::{collections::VecDeque, sync::Arc};

use super::access_path::{AccessPaths, WantedOrder};
use crate::{
    model::schema::EntityKind,
    parser::ast::Shortest,
    plan::{
        Expand, Expr, IndexOrder, Operator, Plan, Projected, Properties, RowOrder, Scan, ShortestPath, Slot,
        Traversal, row_order::reorders,
    },
};

/// Operators that are still to be replaced, each with the order that it has to keep.
type Pending = VecDeque<(Operator, RowOrder)>;

pub(super) fn choose_operators(plan: &mut Plan, paths: &mut AccessPaths<'_>) {
    let mut pending = Pending::new();
    for operator in std::mem::take(plan) {
        match operator {
            Operator::Ordered { plan, order } => pending.extend(plan.into_iter().map(|inner| (inner, order))),
            operator => pending.push_back((operator, RowOrder::Any)),
        }
    }
    while let Some((mut operator, order)) = pending.pop_front() {
        operator.plans_mut().into_iter().for_each(|inner| choose_operators(inner, paths));
        let nodes = &paths.projection.nodes;
        // Only the store can seek values that the projection lacks.
        let is_held = |equal: &Properties| {
            equal.is_empty() || equal.iter().any(|(name, _)| !nodes.has_stored_values(name))
        };
        match operator {
            Operator::ScanNodes { slot, labels, equal, .. } if is_held(&equal) => {
                scan_nodes(plan, (slot, labels), equalities(slot, equal), &mut pending, paths);
            }
            Operator::SeekNodes { slot, labels, equal, one_of, .. }
                if is_held(&[&equal[..], one_of.as_slice()].concat()) =>
            {
                let one_of =
                    one_of.map(|(name, list)| Expr::In(Expr::property(slot, name).into(), list.into()));
                let conditions = equalities(slot, equal).into_iter().chain(one_of).collect();
                scan_nodes(plan, (slot, labels), conditions, &mut pending, paths);
            }
            Operator::ScanRelationships(mut expand) => {
                let mut conditions = with_next_filter(take_equalities(&mut expand), &mut pending);
                let (slot, tags) = (expand.relationship, std::mem::take(&mut expand.kinds));
                let scan =
                    Scan { kind: EntityKind::Relationship, slot, tags, only_counts: false, is_sorted: false };
                let order = wanted_order(plan, slot, &pending);
                plan.push(Operator::Projected(paths.choose(
                    scan,
                    &mut conditions,
                    &[expand.from, expand.to],
                    &order,
                )));
                plan.push(Operator::Projected(Projected::Endpoints(expand)));
                filter(plan, conditions);
            }
            Operator::Endpoints(mut expand) => {
                let conditions = with_next_filter(take_equalities(&mut expand), &mut pending);
                plan.push(Operator::Projected(Projected::Endpoints(expand)));
                filter(plan, conditions);
            }
            Operator::Expand(mut expand) => {
                let conditions = with_next_filter(take_equalities(&mut expand), &mut pending);
                let mut traversal =
                    Traversal { expand, closing: None, are_distinct: false, only_counts: false };
                let conditions = with_next_filter(
                    [conditions, close(&mut traversal, &mut pending)].concat(),
                    &mut pending,
                );
                plan.push(Operator::Projected(Projected::Expand(traversal)));
                filter(plan, conditions);
            }
            Operator::ShortestPath(search) if is_plain(&search) => {
                plan.push(Operator::Projected(Projected::Shortest(search.expand, search.length)));
            }
            mut operator => {
                let conditions = match &mut operator {
                    Operator::ExpandMany { expand, .. } => {
                        equalities(expand.to, std::mem::take(&mut expand.equal))
                    }
                    _ => Vec::new(),
                };
                let keeps_order = order == RowOrder::Any || !reorders(&operator);
                plan.push(if keeps_order {
                    operator
                } else {
                    Operator::Ordered { plan: vec![operator], order }
                });
                filter(plan, conditions);
            }
        }
    }
}

fn scan_nodes(
    plan: &mut Plan,
    (slot, tags): (Slot, Vec<Arc<str>>),
    conditions: Vec<Expr>,
    pending: &mut Pending,
    paths: &mut AccessPaths<'_>,
) {
    let mut conditions = with_next_filter(conditions, pending);
    let (scan, order) = (
        Scan { kind: EntityKind::Node, slot, tags, only_counts: false, is_sorted: false },
        wanted_order(plan, slot, pending),
    );
    plan.push(Operator::Projected(paths.choose(scan, &mut conditions, &[], &order)));
    filter(plan, conditions);
}

fn equalities(slot: Slot, equal: Properties) -> Vec<Expr> {
    equal.into_iter().map(|(name, value)| Expr::property_equals(slot, name, value)).collect()
}

fn take_equalities(expand: &mut Expand) -> Vec<Expr> {
    let of_node = equalities(expand.to, std::mem::take(&mut expand.equal));
    [of_node, equalities(expand.relationship, std::mem::take(&mut expand.properties))].concat()
}

/// Adds the conditions of a filter that comes next. One that is not deterministic stays, and so does what follows it.
fn with_next_filter(mut conditions: Vec<Expr>, pending: &mut Pending) -> Vec<Expr> {
    while let Some((Operator::Filter(next), _)) = pending.front_mut()
        && !next.iter().any(Expr::is_volatile)
    {
        for condition in next.drain(..) {
            match condition {
                Expr::And(items) if items.iter().all(Expr::is_boolean) => conditions.extend(items),
                condition => conditions.push(condition),
            }
        }
        pending.pop_front();
    }
    conditions
}

fn filter(plan: &mut Plan, conditions: Vec<Expr>) {
    plan.extend((!conditions.is_empty()).then_some(Operator::Filter(conditions)));
}

/// Joins the next hop to a traversal, if it closes a cycle at the traversal's new node. Returns its conditions.
fn close(traversal: &mut Traversal, pending: &mut Pending) -> Vec<Expr> {
    let first = &traversal.expand;
    let closes = |next: &Expand| next.into && (next.from == first.to) != (next.to == first.to);
    let next = pending
        .pop_front_if(|(next, _)| !first.into && matches!(next, Operator::Expand(next) if closes(next)));
    let Some((Operator::Expand(mut closing), _)) = next else { return Vec::new() };
    let conditions = take_equalities(&mut closing);
    if closing.from == first.to {
        (closing.from, closing.to, closing.direction) =
            (closing.to, closing.from, closing.direction.reversed());
    }
    traversal.are_distinct = closing.others.contains(&first.relationship);
    closing.others.retain(|other| *other != first.relationship);
    traversal.closing = Some(Box::new(closing));
    conditions
}

fn is_plain(search: &ShortestPath) -> bool {
    let Expand { properties, others, each, into, .. } = &search.expand;
    (search.kind == Shortest::One && !search.allows_cycles && search.length.min <= 1 && *into)
        && (search.path_filter.is_empty() && search.step_filter.is_empty())
        && (properties.is_empty() && others.is_empty() && each.is_empty())
}

/// The property by which a `Top` sorts the entities of a plan's first scan, if all operators between them keep their order.
fn wanted_order(before: &Plan, slot: Slot, pending: &Pending) -> WantedOrder {
    let mut aliases: Vec<&(Slot, Expr)> = Vec::new();
    for (operator, _) in pending.iter().filter(|_| before.is_empty()) {
        match operator {
            Operator::Extend(values) => aliases.extend(values),
            Operator::Filter(_) | Operator::Expand(_) | Operator::Rollup { .. } => {}
            Operator::Sort { keys, limit: Some(_), .. } => {
                let key = &keys[0];
                let alias = aliases.iter().find(|(alias, _)| key.value == Expr::Slot(*alias));
                let (owner, property) = alias.map_or(&key.value, |(_, value)| value).as_property()?;
                let order = if key.is_descending { IndexOrder::Descending } else { IndexOrder::Ascending };
                return (owner == slot).then(|| (Arc::clone(property), order));
            }
            _ => break,
        }
    }
    None
}
