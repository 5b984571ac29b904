//! Rules that rewrite a plan, one to a file.

mod access_path;
mod column_pruning;
mod count_rows;
mod demand;
pub(super) mod fragment_text;
mod late_fetch;
pub(super) mod merge_patterns;
mod narrow;
mod physical;
mod pushdown;
mod reachability;
mod search_limit;
mod sorted_scan;
mod unread;

use self::{access_path::AccessPaths, demand::Demand};
pub(crate) use self::{
    column_pruning::properties_read,
    count_rows::count_rows,
    demand::Annotation,
    narrow::{Wanted, narrow},
    pushdown::push_down,
    reachability::find_reachability,
    search_limit::limit_search,
    sorted_scan::use_sorted_scans,
    unread::find_unread,
};
use super::{Operator, Plan, SlotSet, join_order::Planner, live_slots};
use crate::{
    graph::Schema,
    model::{requests::Counted, schema::EntityKind},
    projection::{IndexKey, Projection},
};

/// A plan for a projection.
pub(crate) struct ProjectionPlan {
    pub(crate) plan: Plan,
    /// For the operators before the first write, in the order of the plan's description.
    pub(crate) annotations: Vec<Annotation>,
    /// Indexes that would make it faster.
    pub(crate) wanted: Vec<IndexKey>,
}

/// Plans a statement with so many result columns. All from its first write on reads the graph, which alone has those writes.
pub(crate) fn plan_for_projection(
    mut plan: Plan,
    columns: usize,
    schema: &Schema,
    projection: &Projection,
) -> ProjectionPlan {
    let mut writes = plan.split_off(plan.iter().position(Operator::writes).unwrap_or(plan.len()));
    let needed = live_slots(&writes, SlotSet::WIDTH, columns).into_iter().collect();
    let estimate = |counted: Counted<'_>| {
        let (table, name) = match counted {
            Counted::Nodes(name) => (projection.table(EntityKind::Node), name),
            Counted::Relationships(name) => (projection.table(EntityKind::Relationship), name),
        };
        Some(table.tags.number(name).map_or(0, |tag| table.members(Some(tag)).count))
    };
    count_rows(&mut plan);
    merge_patterns::merge_patterns(&mut plan);
    Planner { schema, estimate: &estimate, projection: Some(projection) }.solve(&mut plan, needed);
    Planner { schema, estimate: &estimate, projection: None }.solve(&mut writes, SlotSet::ALL);
    let mut paths = AccessPaths { projection, schema, wanted: Vec::new() };
    physical::choose_operators(&mut plan, &mut paths);
    use_sorted_scans(&mut plan);
    use_sorted_scans(&mut writes);
    late_fetch::fetch_late(&mut plan);
    let annotations = demand::apply_demand(&mut plan, Demand::rows_of(needed));
    plan.append(&mut writes);
    find_reachability(&mut plan);
    ProjectionPlan { plan, annotations, wanted: paths.wanted }
}
