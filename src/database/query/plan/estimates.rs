//! The estimated rows of each operator, for `EXPLAIN` and `PROFILE`.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    Expand, Expr, Operator, Plan, Projected, Properties, Scan, Slot,
    statistics::{PREFIX_SELECTIVITY, RANGE_SELECTIVITY, Statistics, Subject, float, list_items},
};

/// Rows that a file is taken to have.
const CSV_ROWS: f64 = 1000.0;
use crate::{
    model::{requests::Direction, schema::EntityKind, value::Value},
    parser::ast::Length,
};

/// The rows that each operator passes on, in the order of the plan's description.
pub(crate) fn estimate_rows(plan: &Plan, statistics: Statistics<'_>) -> Vec<f64> {
    let mut estimates = Vec::new();
    Estimator { statistics, subjects: BTreeMap::new() }.plan(plan, 1.0, &mut estimates);
    estimates
}

#[derive(Clone)]
struct Estimator<'a> {
    statistics: Statistics<'a>,
    subjects: BTreeMap<Slot, Subject>,
}

impl Estimator<'_> {
    fn plan(&mut self, plan: &Plan, origins: f64, estimates: &mut Vec<f64>) -> f64 {
        let mut rows = origins;
        for operator in plan {
            let place = estimates.len();
            estimates.push(0.0);
            let inner =
                operator.plans().into_iter().map(|plan| self.clone().plan(plan, rows, estimates)).sum();
            rows = self.operator(operator, rows, inner, origins).min(1e18);
            // The filter behind a range seek repeats its bounds, and counts them for the later operators.
            estimates[place] = rows * range_share(operator);
        }
        rows
    }

    /// `inner` are the rows of the operator's own plans, and `origins` those that its plan began with.
    fn operator(&mut self, operator: &Operator, rows: f64, inner: f64, origins: f64) -> f64 {
        let constant = |count: &Expr| match count {
            Expr::Constant(Value::Integer(count)) => Some(float(count.unsigned_abs())),
            _ => None,
        };
        match operator {
            Operator::ScanNodes { slot, labels, equal, .. } => {
                rows * self.nodes(*slot, labels) * self.equal(*slot, equal)
            }
            Operator::SeekNodes { slot, labels, equal, one_of, .. } => {
                let items = one_of.as_ref().map_or(1.0, |(_, list)| list_items(list));
                let keys = Vec::from_iter(equal.iter().chain(one_of).cloned());
                rows * self.nodes(*slot, labels) * self.equal(*slot, &keys) * items
            }
            Operator::LoadCsv(_) => rows * CSV_ROWS,
            Operator::Gather(gather) => self.nodes(0, &gather.labels),
            Operator::FindNodes { ids: list, .. }
            | Operator::SeekNumericIds { ids: list, .. }
            | Operator::Unwind { list, .. } => rows * list_items(list),
            Operator::ScanRelationships(expand) => {
                rows * self.statistics.hops(None, &expand.kinds, expand.direction, None)
            }
            Operator::Expand(expand) => rows * self.hop(expand, None),
            Operator::ExpandMany { expand, length } => rows * self.hop(expand, Some(*length)),
            Operator::Projected(projected) => rows * self.projected(projected),
            Operator::Filter(conditions) => rows * self.selectivity(conditions),
            Operator::Project { keep, items, .. } => {
                self.project(*keep, items);
                rows
            }
            Operator::Aggregate { keep, keys, .. } => {
                self.project(*keep, keys);
                let groups = self.distinct(*keep..keep + keys.len(), rows / origins.max(1.0));
                if keys.is_empty() { origins } else { rows.min(origins * groups) }
            }
            Operator::Distinct(slots) => rows.min(origins * self.distinct(slots.iter().copied(), rows)),
            Operator::Sort { limit: Some(count), .. } | Operator::Limit { count, .. } => {
                rows.min(origins * constant(count).unwrap_or(list_items(count)))
            }
            Operator::Skip(count) => (rows - origins * constant(count).unwrap_or(0.0)).max(0.0),
            Operator::Optional { .. } | Operator::Merge(_) => inner.max(rows),
            Operator::Ordered { .. }
            | Operator::SortEach { .. }
            | Operator::Call { .. }
            | Operator::Union(_)
            | Operator::Batches(_) => inner,
            _ => rows,
        }
    }

    fn projected(&mut self, operator: &Projected) -> f64 {
        match operator {
            Projected::Scan(scan) => self.scan(scan),
            Projected::Seek(seek) => {
                let items = seek.values.last().filter(|_| seek.is_one_of).map_or(1.0, list_items);
                let equal = |key: &Expr| Expr::equals(key.clone(), Expr::NULL);
                self.scan(&seek.scan) * self.selectivity(&Vec::from_iter(seek.keys.iter().map(equal))) * items
            }
            Projected::Endpoints(expand) if expand.direction == Direction::Both => 2.0,
            Projected::Endpoints(_) | Projected::Shortest(..) => 1.0,
            Projected::Expand(traversal) => {
                let closing =
                    traversal.closing.iter().map(|closing| Expand { into: true, ..Expand::clone(closing) });
                let first = self.hop(&traversal.expand, None);
                closing.fold(first, |rows, closing| rows * self.hop(&closing, None))
            }
            Projected::Walk(expand, length) => self.hop(expand, Some(*length)),
            Projected::Reach(expand, length) => {
                self.hop(expand, Some(*length)).min(self.population(expand.to))
            }
        }
    }

    fn scan(&mut self, scan: &Scan) -> f64 {
        if scan.kind == EntityKind::Node {
            return self.nodes(scan.slot, &scan.tags);
        }
        self.subjects.insert(scan.slot, Subject { kind: scan.kind, tag: scan.tags.first().cloned() });
        self.statistics.relationships(&scan.tags)
    }

    fn nodes(&mut self, slot: Slot, labels: &[Arc<str>]) -> f64 {
        self.subjects
            .insert(slot, Subject { kind: EntityKind::Node, tag: self.statistics.rarest_label(labels) });
        self.population(slot)
    }

    fn label(&self, slot: Slot) -> Option<Arc<str>> {
        self.subjects.get(&slot)?.tag.clone()
    }

    fn population(&self, slot: Slot) -> f64 {
        self.statistics.count(EntityKind::Node, self.label(slot).as_deref())
    }

    /// The matches of a hop from one node.
    fn hop(&mut self, expand: &Expand, length: Option<Length>) -> f64 {
        let (statistics, types) = (self.statistics, &expand.kinds);
        let near = self.label(expand.from).or_else(|| statistics.implied_label(types, expand.direction));
        let far = if expand.into { self.label(expand.to) } else { statistics.rarest_label(&expand.labels) };
        let matches = statistics.matches(near.as_deref(), (types, expand.direction), length, far.as_deref());
        let tag = far.or_else(|| statistics.implied_label(types, expand.direction.reversed()));
        self.subjects.insert(expand.to, Subject { kind: EntityKind::Node, tag });
        let subject = Subject { kind: EntityKind::Relationship, tag: types.first().cloned() };
        self.subjects.insert(expand.relationship, subject);
        let matches = matches
            * self.equal(expand.to, &expand.equal)
            * self.equal(expand.relationship, &expand.properties);
        if expand.into { matches / self.population(expand.to).max(1.0) } else { matches }
    }

    fn equal(&self, slot: Slot, properties: &Properties) -> f64 {
        properties.iter().map(|(name, _)| self.statistics.equality(&self.subjects[&slot], name)).product()
    }

    fn selectivity(&self, conditions: &[Expr]) -> f64 {
        let subject = |slot| self.subjects.get(&slot).cloned();
        conditions.iter().map(|condition| self.statistics.selectivity(condition, &subject)).product()
    }

    fn project(&mut self, keep: usize, items: &[Expr]) {
        let subject =
            |item: &Expr| if let Expr::Slot(slot) = item { self.subjects.get(slot).cloned() } else { None };
        let moved: Vec<_> =
            (keep..).zip(items).filter_map(|(slot, item)| Some((slot, subject(item)?))).collect();
        self.subjects.split_off(&keep);
        self.subjects.extend(moved);
    }

    /// The distinct combinations in some slots of so many rows.
    fn distinct(&self, slots: impl Iterator<Item = Slot>, rows: f64) -> f64 {
        let values = |slot| match self.subjects.get(&slot) {
            Some(subject) => self.statistics.count(subject.kind, subject.tag.as_deref()),
            None => rows.sqrt(),
        };
        slots.map(values).product()
    }
}

/// The share of its index that a seek with bounds reads.
fn range_share(operator: &Operator) -> f64 {
    let Operator::Projected(Projected::Seek(seek)) = operator else { return 1.0 };
    let Some(index) = &seek.index else { return 1.0 };
    let shares = [
        (&index.lower, RANGE_SELECTIVITY),
        (&index.upper, RANGE_SELECTIVITY),
        (&index.prefix, PREFIX_SELECTIVITY),
    ];
    shares.into_iter().filter(|(bound, _)| bound.is_some()).map(|(_, share)| share).product()
}
