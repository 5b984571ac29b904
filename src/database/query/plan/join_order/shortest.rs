//! Moves the conditions on a shortest path into its search: the result is the shortest path that meets them.

use std::collections::BTreeSet;

use super::{
    super::{
        super::parser::ast::{Comparison, Length, Shortest},
        Expand, Expr, Operator, Plan, Segment, ShortestPath, Slot,
    },
    Solver,
};

impl Solver<'_> {
    pub(super) fn shortest_path(
        &mut self,
        expand: Expand,
        length: Option<Length>,
        kind: Shortest,
        allows_cycles: bool,
    ) -> ShortestPath {
        let own = expand.route.unwrap_or(expand.relationship);
        let path = self.pattern.paths.iter().find(|path| matches!(path.segments[..], [Segment::Route(slot) | Segment::Step(slot, _)] if slot == own)).cloned();
        let outputs: BTreeSet<Slot> =
            path.iter().map(|path| path.slot).chain([expand.relationship]).collect();
        let (conditions, subqueries) =
            (std::mem::take(&mut self.pattern.conditions), std::mem::take(&mut self.pattern.subqueries));
        let waits_for_path = |reads: &BTreeSet<Slot>| {
            let missing = reads & &self.missing;
            !missing.is_empty() && missing.is_subset(&outputs)
        };
        let (demands, later): (Vec<_>, Vec<_>) = conditions.into_iter().partition(|condition| {
            waits_for_path(&condition.slots()) && !self.is_enough_to_filter(condition, &expand)
        });
        let mut search = ShortestPath {
            expand: Expand { is_sorted: self.pattern.reads_shortest_path, ..expand },
            length: length.unwrap_or(Length { min: 1, max: Some(1) }),
            kind,
            allows_cycles,
            path_filter: if demands.is_empty() { Plan::new() } else { vec![Operator::Filter(demands)] },
            step_filter: Plan::new(),
            step_nodes: Vec::new(),
            step_relationships: Vec::new(),
        };
        let mut later_subqueries = Vec::new();
        for subquery in subqueries {
            if let Some(step) = subquery.step.as_ref().filter(|step| step.reads.is_disjoint(&self.missing))
                && let Some(is_of_nodes) =
                    self.lists_nodes(&step.list, search.expand.relationship, search.expand.route)
            {
                search.step_filter.extend_from_slice(&step.plan);
                if is_of_nodes { &mut search.step_nodes } else { &mut search.step_relationships }
                    .push(step.slot);
                // No step enters the path's first node.
                later_subqueries.push(subquery);
            } else if waits_for_path(&subquery.reads) {
                search.path_filter.extend(subquery.plan);
            } else {
                later_subqueries.push(subquery);
            }
        }
        (self.pattern.conditions, self.pattern.subqueries) = (later, later_subqueries);
        if !search.path_filter.is_empty() {
            search.path_filter.splice(0..0, path.map(Operator::BindPath));
        }
        search
    }

    /// Whether no longer path meets a condition that the path found does not meet.
    fn is_enough_to_filter(&self, condition: &Expr, expand: &Expand) -> bool {
        let is_length = |expr: &Expr| {
            matches!(expr, Expr::Call(function, arguments)
                if matches!(function.name, "length" | "size") && matches!(arguments[..], [Expr::Slot(_)]))
        };
        match condition {
            Expr::Comparison(left, rest) => match &rest[..] {
                [(Comparison::Less | Comparison::LessOrEqual, most)] => {
                    is_length(left) && self.is_ready(most)
                }
                [(Comparison::Greater | Comparison::GreaterOrEqual, right)] => {
                    is_length(right) && self.is_ready(left)
                }
                _ => false,
            },
            Expr::Quantifier { slot, .. } => expand.each.iter().any(|step| step.slot == *slot),
            _ => false,
        }
    }
}
