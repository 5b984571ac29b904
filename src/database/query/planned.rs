//! Caches a statement's latest plan. It is reused while the schema and the estimates that the planner read are unchanged.

use std::{
    cell::RefCell,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use crate::{
    binder::BoundStatement,
    graph::Schema,
    model::requests::Counted,
    plan::{
        Annotation, Operator, Plan, Planner, ProjectionPlan, SlotSet, count_rows, find_reachability,
        find_unread, narrow, plan_for_projection, push_down, use_sorted_scans,
    },
    projection::{IndexKey, Projection},
};

#[derive(Clone, Debug, Default)]
pub(super) struct Latest(Arc<Mutex<Plans>>);

/// The plan for the store, and the one for a projection.
type Plans = [Option<Arc<Planned>>; 2];

/// What a planner can ask of a [`Graph`](super::Graph).
pub(super) struct PlannerContext<'a> {
    pub(super) schema: &'a Schema,
    pub(super) estimate: &'a dyn Fn(Counted<'_>) -> Option<u64>,
    pub(super) is_spread: &'a dyn Fn() -> bool,
    pub(super) projection: Option<&'a Projection>,
}

/// An executable plan, and the planner's inputs.
#[derive(Debug)]
pub(super) struct Planned {
    pub(super) plan: Plan,
    pub(super) annotations: Arc<[Annotation]>,
    /// Indexes that the projection lacks.
    pub(super) wanted: Vec<IndexKey>,
    /// The epoch of the projection that it is for.
    epoch: Option<Arc<()>>,
    schema: Schema,
    estimates: Vec<Estimate>,
    is_spread: Option<bool>,
}

#[derive(Debug, PartialEq, Eq)]
struct Estimate {
    name: String,
    is_of_nodes: bool,
    count: Option<u64>,
}

impl Latest {
    /// The plan for a statement's operators in a graph.
    pub(super) fn plan(&self, bound: &BoundStatement, graph: &PlannerContext<'_>) -> Arc<Planned> {
        let source = usize::from(graph.projection.is_some());
        let latest = self.lock()[source].clone();
        latest.filter(|latest| latest.fits(graph)).unwrap_or_else(|| {
            let planned = Arc::new(match graph.projection {
                Some(projection) => Planned::for_projection(bound, graph.schema, projection),
                None => Planned::for_store(bound.plan.clone(), graph),
            });
            self.lock()[source] = Some(Arc::clone(&planned));
            planned
        })
    }

    fn lock(&self) -> MutexGuard<'_, Plans> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Planned {
    fn for_projection(bound: &BoundStatement, schema: &Schema, projection: &Projection) -> Self {
        let ProjectionPlan { plan, annotations, wanted } =
            plan_for_projection(bound.plan.clone(), bound.columns.len(), schema, projection);
        let epoch = Some(Arc::clone(projection.epoch()));
        Self {
            plan,
            annotations: annotations.into(),
            wanted,
            epoch,
            schema: schema.clone(),
            estimates: Vec::new(),
            is_spread: None,
        }
    }

    fn for_store(mut plan: Plan, graph: &PlannerContext<'_>) -> Self {
        let (estimates, mut is_spread) = (RefCell::new(Vec::new()), None);
        let estimate = &|counted: Counted<'_>| {
            let (Counted::Nodes(name) | Counted::Relationships(name)) = counted;
            let count = (graph.estimate)(counted);
            let estimate =
                Estimate { name: name.to_owned(), is_of_nodes: matches!(counted, Counted::Nodes(_)), count };
            // The planner asks for the same one many times in a row.
            if estimates.borrow().iter().rev().take(8).all(|known| *known != estimate) {
                estimates.borrow_mut().push(estimate);
            }
            count
        };
        let only_reads = !plan.iter().any(Operator::writes);
        if only_reads {
            count_rows(&mut plan);
        }
        Planner { schema: graph.schema, estimate, projection: None }.solve(&mut plan, SlotSet::ALL);
        use_sorted_scans(&mut plan);
        if only_reads {
            push_down(&mut plan, || *is_spread.insert((graph.is_spread)()));
            find_unread(&mut plan);
        }
        find_reachability(&mut plan);
        narrow(&mut plan);
        let (annotations, wanted, epoch) = Default::default();
        Self {
            plan,
            annotations,
            wanted,
            epoch,
            schema: graph.schema.clone(),
            estimates: estimates.into_inner(),
            is_spread,
        }
    }

    fn fits(&self, graph: &PlannerContext<'_>) -> bool {
        let holds = |Estimate { name, is_of_nodes, count }: &Estimate| {
            (graph.estimate)(if *is_of_nodes { Counted::Nodes(name) } else { Counted::Relationships(name) })
                == *count
        };
        self.schema == *graph.schema
            && self.epoch.as_ref().map(Arc::as_ptr)
                == graph.projection.map(|projection| Arc::as_ptr(projection.epoch()))
            && self.estimates.iter().all(holds)
            && self.is_spread.is_none_or(|is_spread| is_spread == (graph.is_spread)())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Procedures, binder::bind, parser};

    #[test]
    fn a_cached_plan_is_invalidated_when_its_inputs_change() {
        let tree = parser::parse("MATCH (a:A)-[:R]->(b:B) RETURN a, b", |_| Vec::new()).unwrap();
        let (bound, latest) = (bind(&tree, &Procedures::default()).unwrap(), Latest::default());
        let plan = |finds_any_value, count, is_spread| {
            let schema = Schema { finds_any_value, ..Schema::default() };
            let estimate =
                |counted: Counted<'_>| Some(if counted == Counted::Nodes("B") { count } else { 100 });
            latest.plan(
                &bound,
                &PlannerContext {
                    schema: &schema,
                    estimate: &estimate,
                    is_spread: &|| is_spread,
                    projection: None,
                },
            )
        };
        let mut before = plan(false, 10, false);
        for (finds_any_value, count, is_spread) in
            [(true, 10, false), (true, 1000, false), (true, 1000, true)]
        {
            let [first, second] = [(); 2].map(|()| plan(finds_any_value, count, is_spread));
            assert!(!Arc::ptr_eq(&before, &first) && Arc::ptr_eq(&first, &second));
            before = first;
        }
    }
}
