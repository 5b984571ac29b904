//! Finds out what later operators need of each operator's rows, from the last operator to the first, and drops all other work.
//!
//! A slot that nothing reads is *dead*. A scan or hop whose results are all dead only multiplies the row's weight. A variable-length
//! pattern whose paths are dead builds none, and becomes a breadth-first search if duplicates do not matter either.

use crate::{
    eval::{Aggregate, AggregateKind},
    model::requests::Direction,
    plan::{
        Expand, Expr, Operator, Plan, Projected, Rollup, Slot, SlotSet, SortKey, Traversal,
        paging::first_computed,
    },
};

/// Steps up to which a depth-first search may come before a `LIMIT`. A deeper one could wander far from the nearest matches.
const LIMITED_DEPTH_MAX: u64 = 4;

/// What the operators behind some point need of the rows there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    pub(crate) live: SlotSet,
    /// It does not matter how often a row comes.
    pub(crate) ignores_duplicates: bool,
    /// The order does not matter, so equal rows that follow each other may be merged into one with a weight.
    pub(crate) ignores_order: bool,
    /// A `LIMIT` may want only the first rows.
    is_limited: bool,
}

/// What the executor is told about an operator.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Annotation {
    /// On its output.
    pub(crate) demand: Demand,
    /// An `Optional` or a `Subquery` takes columns.
    pub(crate) is_columnar: bool,
    /// A `Top` gets its rows in the order of its first key.
    pub(crate) is_presorted: bool,
    /// A `Top` sorts first by the entities that the plan's first operator puts into this slot. Those beyond its cutoff are dropped there.
    pub(crate) cutoff_slot: Option<Slot>,
}

impl Default for Demand {
    /// All of every row, in order.
    fn default() -> Self {
        Self::rows_of(SlotSet::ALL)
    }
}

impl Demand {
    pub(super) fn rows_of(live: SlotSet) -> Self {
        Self { live, ignores_duplicates: false, ignores_order: false, is_limited: false }
    }
}

/// Returns an annotation for each operator, in the order of the plan's description.
pub(super) fn apply_demand(plan: &mut Plan, demand: Demand) -> Vec<Annotation> {
    Analysis { needs_all: is_volatile(plan) }.plan(plan, demand).1
}

/// A row with a weight would get one random value for all its copies.
fn is_volatile(plan: &[Operator]) -> bool {
    plan.iter().any(|operator| {
        operator.expressions().iter().any(|expr| expr.is_volatile())
            || operator.plans().into_iter().any(|inner| is_volatile(inner))
    })
}

#[derive(Clone, Copy)]
struct Analysis {
    needs_all: bool,
}

impl Analysis {
    /// Returns the demand on the plan's input, and its annotations.
    fn plan(self, plan: &mut Plan, mut demand: Demand) -> (Demand, Vec<Annotation>) {
        let mut backwards = Vec::new();
        for operator in std::mem::take(plan).into_iter().rev() {
            let output = if self.needs_all { Demand::default() } else { demand };
            let Some(mut operator) = simplify(operator, output) else { continue };
            let inner;
            (demand, inner) = self.input(&mut operator, output);
            let is_columnar = match &operator {
                Operator::Optional { plan, .. } => plan.iter().all(keeps_order),
                operator => matches!(operator, Operator::Rollup { .. }),
            };
            backwards.push((
                operator,
                Annotation { demand: output, is_columnar, ..Annotation::default() },
                inner,
            ));
        }
        let is_ordered = |operator: &Operator| matches!(operator, Operator::Projected(Projected::Seek(seek)) if seek.index.as_ref().is_some_and(|index| index.order.is_some()));
        let mut is_sorted = backwards.last().is_some_and(|(first, ..)| is_ordered(first));
        let mut annotations = Vec::new();
        for (operator, annotation, inner) in backwards.into_iter().rev() {
            let is_presorted = matches!(operator, Operator::Sort { .. }) && std::mem::take(&mut is_sorted);
            annotations.push(Annotation {
                is_presorted,
                cutoff_slot: cutoff_slot(plan, &operator),
                ..annotation
            });
            annotations.extend(inner);
            plan.push(operator);
        }
        (demand, annotations)
    }

    /// The demand on an operator's input, and the annotations of the plans inside it.
    fn input(self, operator: &mut Operator, output: Demand) -> (Demand, Vec<Annotation>) {
        let inner_demand = match &*operator {
            // On columns it takes only the new slots from its inner plan.
            Operator::Optional { plan, slots, .. } if plan.iter().all(keeps_order) => Demand {
                live: slots.iter().copied().filter(|slot| output.live.has(*slot)).collect(),
                ..output
            },
            Operator::Optional { .. }
            | Operator::Ordered { .. }
            | Operator::SortEach { .. }
            | Operator::Conditional { .. }
            | Operator::Union(_) => output,
            Operator::Rollup { kind: Rollup::Exists, .. } => Demand {
                live: SlotSet::default(),
                ignores_duplicates: true,
                ignores_order: true,
                is_limited: true,
            },
            Operator::Rollup { kind: Rollup::Count, .. } => {
                Demand { ignores_order: true, ..Demand::rows_of(SlotSet::default()) }
            }
            Operator::Rollup { kind: Rollup::Collect(value), .. } => {
                Demand::rows_of(value.slots().into_iter().collect())
            }
            Operator::Call { columns, .. } => Demand::rows_of((0..columns.len()).collect()),
            _ => Demand::default(),
        };
        let (mut input, mut annotations, mut inner_live) = (output, Vec::new(), SlotSet::default());
        for plan in operator.plans_mut() {
            let (demand, inner) = self.plan(plan, inner_demand);
            inner_live = inner_live.union(demand.live);
            annotations.extend(inner);
        }
        match &*operator {
            Operator::Project { keep, items, .. } => {
                // A dead item that is only a slot needs nothing.
                let needed = (*keep..)
                    .zip(items)
                    .filter(|(slot, item)| output.live.has(*slot) || !matches!(item, Expr::Slot(_)));
                input.live = output.live.below(*keep);
                needed.for_each(|(_, item)| input.live.add_reads(item));
                return (input, annotations);
            }
            Operator::Aggregate { keep, aggregates, .. } => {
                input = Demand::rows_of(output.live.below(*keep));
                input.ignores_duplicates = aggregates.iter().all(Aggregate::ignores_duplicates);
                input.ignores_order =
                    aggregates.iter().all(|aggregate| aggregate.kind != AggregateKind::Collect);
            }
            Operator::Distinct(_) => (input.ignores_duplicates, input.ignores_order) = (true, true),
            Operator::Sort { limit, .. } => {
                input.ignores_duplicates &= limit.is_none();
                input.is_limited = false;
            }
            Operator::Limit { count, .. }
                if output.ignores_duplicates && output.live == SlotSet::default() && *count == Expr::ONE =>
            {
                input.is_limited = true;
            }
            Operator::Limit { .. } => input = Demand { is_limited: true, ..Demand::rows_of(output.live) },
            Operator::Skip(_) => {
                input = Demand { is_limited: output.is_limited, ..Demand::rows_of(output.live) }
            }
            Operator::Projected(projected) => {
                projected.outputs().into_iter().for_each(|slot| input.live.set(slot, false));
            }
            Operator::Union(_) => input = Demand::rows_of(SlotSet::default()),
            Operator::Procedure { .. } | Operator::Call { .. } | Operator::Reduce { .. } => {
                input = Demand::rows_of(output.live);
            }
            _ => {}
        }
        input.live = input.live.union(inner_live);
        input.live.extend(operator.slots_read());
        let own =
            if let Operator::Projected(projected) = &*operator { projected.outputs() } else { Vec::new() };
        let reads = operator.expressions().into_iter().flat_map(Expr::slots);
        input.live.extend(reads.filter(|slot| !own.contains(slot)));
        (input, annotations)
    }
}

fn cutoff_slot(before: &[Operator], operator: &Operator) -> Option<Slot> {
    let Operator::Sort { keys, limit: Some(_), .. } = operator else { return None };
    let [Operator::Projected(first), between @ ..] = before else { return None };
    source_slot(keys.first()?, between).filter(|slot| first.outputs().contains(slot))
}

/// The slot that holds an ascending sort key before some operators. `None`: there is none, or they do not treat each value of it apart.
fn source_slot(key: &SortKey, operators: &[Operator]) -> Option<Slot> {
    let slot_of = |expr: &Expr| if let Expr::Slot(slot) = expr { Some(*slot) } else { None };
    let last = slot_of(&key.value).filter(|_| !key.is_descending)?;
    operators.iter().rev().try_fold(last, |slot, operator| match operator {
        Operator::Project { keep, items, .. } if slot >= *keep => slot_of(items.get(slot - keep)?),
        Operator::Extend(values) => {
            values.iter().find(|value| value.0 == slot).map_or(Some(slot), |value| slot_of(&value.1))
        }
        Operator::Distinct(slots) => slots.contains(&slot).then_some(slot),
        Operator::Projected(projected) => (!projected.outputs().contains(&slot)).then_some(slot),
        Operator::Optional { slots, .. } => (!slots.contains(&slot)).then_some(slot),
        Operator::Project { .. } | Operator::Filter(_) => Some(slot),
        _ => (first_computed(operator)? != slot).then_some(slot),
    })
}

/// The cheapest operator that meets a demand. `None`: none is needed.
fn simplify(operator: Operator, demand: Demand) -> Option<Operator> {
    let is_dead = |slots: &[usize]| !slots.iter().any(|slot| demand.live.has(*slot));
    Some(match operator {
        Operator::BindPath(path) if is_dead(&[path.slot]) => return None,
        Operator::Projected(mut projected) => {
            let is_unread = is_dead(&projected.outputs());
            match &mut projected {
                Projected::Scan(scan) => scan.only_counts = is_unread,
                Projected::Expand(Traversal { only_counts, .. }) => *only_counts = is_unread,
                Projected::Endpoints(expand) if is_unread && expand.keeps_every_row() => return None,
                _ => {}
            }
            Operator::Projected(projected)
        }
        Operator::Ordered { mut plan, order } if plan.len() == 1 => {
            match plan.pop().and_then(|inner| simplify(inner, demand))? {
                projected @ Operator::Projected(_) => projected,
                inner => Operator::Ordered { plan: vec![inner], order },
            }
        }
        Operator::ExpandMany { expand, length }
            if !expand.is_sorted
                && expand.properties.is_empty()
                && expand.each.is_empty()
                && is_dead(&[expand.relationship])
                && is_dead(expand.route.as_slice()) =>
        {
            if demand.ignores_duplicates && length.min <= 1 && expand.others.is_empty() {
                Operator::Projected(Projected::Reach(expand, length))
            } else if !demand.is_limited || length.max.is_some_and(|max| max <= LIMITED_DEPTH_MAX) {
                Operator::Projected(Projected::Walk(expand, length))
            } else {
                Operator::ExpandMany { expand, length }
            }
        }
        Operator::Rollup { mut plan, kind: Rollup::Collect(value), names, slot }
            if value != Expr::Slot(0) =>
        {
            plan.push(Operator::Project { keep: 0, items: vec![value], names: Some(Default::default()) });
            Operator::Rollup { plan, kind: Rollup::Collect(Expr::Slot(0)), names, slot }
        }
        operator => operator,
    })
}

impl Expand {
    /// Whether taking the nodes of a scanned relationship gives exactly one row.
    fn keeps_every_row(&self) -> bool {
        self.is_scanned && self.direction != Direction::Both && self.others.is_empty()
    }
}

/// Whether it finds matches in their canonical order. Each copy of an input row is followed by all of those, which a weight cannot express.
fn is_sorted(operator: &Operator) -> bool {
    match operator {
        Operator::Projected(Projected::Scan(scan)) => scan.is_sorted,
        Operator::ScanNodes { is_sorted, .. } => *is_sorted,
        Operator::ExpandMany { expand, .. } => expand.is_sorted,
        Operator::Ordered { plan, .. } => plan.iter().any(is_sorted),
        _ => false,
    }
}

/// Whether all results of one input row come before those of the next, also if it runs once for a row with a weight.
fn keeps_order(operator: &Operator) -> bool {
    !is_sorted(operator)
        && matches!(
            operator,
            Operator::Projected(_)
                | Operator::Filter(_)
                | Operator::Extend(_)
                | Operator::BindPath(_)
                | Operator::FindNodes { .. }
                | Operator::SeekNodes { .. }
                | Operator::FindEndpoint { .. }
                | Operator::NumericId { .. }
                | Operator::SeekNumericIds { .. }
                | Operator::Rollup { .. }
                | Operator::Conditional { .. }
                | Operator::Reduce { .. }
                | Operator::Ordered { .. }
        )
}
