//! Cardinality and selectivity estimates. A projection has exact counts and can be sampled; a store has rough counts.

use std::sync::Arc;

use super::{
    Expr, Slot,
    predicate::{Predicate, Test},
};
use crate::{
    model::{
        compare::order,
        requests::{Counted, Direction},
        schema::EntityKind,
        value::Value,
    },
    parser::ast::{Comparison, Length},
    projection::{Cell, End, Projection, Tag, lookup::near_ends},
};

/// Values from which the selectivity of an equality is estimated.
const SAMPLE_VALUES: usize = 64;
/// Guesses for what is not measured.
pub(super) const RANGE_SELECTIVITY: f64 = 0.2;
pub(super) const PREFIX_SELECTIVITY: f64 = 0.02;
const EQUALITY_SELECTIVITY: f64 = 0.01;
const OTHER_SELECTIVITY: f64 = 0.5;
const LIST_ITEMS: f64 = 10.0;
const UNKNOWN_COUNT: u64 = 1000;
/// Steps that a variable-length pattern without an upper bound is taken to have.
const UNBOUNDED_STEPS: u64 = 6;

#[derive(Clone, Copy)]
pub(crate) enum Statistics<'a> {
    Projection(&'a Projection),
    Store(&'a dyn Fn(Counted<'_>) -> Option<u64>),
}

/// What a slot is known to hold: nodes with a label, or relationships of a type.
#[derive(Clone, Debug)]
pub(super) struct Subject {
    pub(super) kind: EntityKind,
    pub(super) tag: Option<Arc<str>>,
}

#[expect(clippy::cast_precision_loss, reason = "an estimate")]
pub(super) fn float(count: u64) -> f64 {
    count as f64
}

impl Statistics<'_> {
    pub(super) fn count(self, kind: EntityKind, tag: Option<&str>) -> f64 {
        float(match (self, tag) {
            (Self::Projection(projection), None) => projection.count(kind),
            (Self::Projection(projection), Some(name)) => {
                let table = projection.table(kind);
                table.tags.number(name).map_or(0, |tag| table.members(Some(tag)).count)
            }
            (Self::Store(estimate), Some(name)) if kind == EntityKind::Node => {
                estimate(Counted::Nodes(name)).unwrap_or(UNKNOWN_COUNT)
            }
            (Self::Store(estimate), Some(name)) => {
                estimate(Counted::Relationships(name)).unwrap_or(UNKNOWN_COUNT)
            }
            (Self::Store(_), None) => UNKNOWN_COUNT,
        })
    }

    pub(super) fn relationships(self, types: &[Arc<str>]) -> f64 {
        match types {
            [] => self.count(EntityKind::Relationship, None),
            _ => types.iter().map(|name| self.count(EntityKind::Relationship, Some(name))).sum(),
        }
    }

    pub(super) fn rarest_label(self, labels: &[Arc<str>]) -> Option<Arc<str>> {
        let count = |label: &str| self.count(EntityKind::Node, Some(label));
        labels.iter().min_by(|a, b| count(a).total_cmp(&count(b))).cloned()
    }

    /// The rarest label that nearly all nodes have at which such hops begin.
    pub(super) fn implied_label(self, types: &[Arc<str>], direction: Direction) -> Option<Arc<str>> {
        let Self::Projection(projection) = self else { return None };
        let first = projection.relationship_type(*projection.probed_types(types).first()?);
        let all = self.hops(None, types, direction, None);
        let labels =
            first.labels_at(near_ends(direction)[0]).iter().map(|(tag, _)| projection.nodes.tags.name(*tag));
        let common =
            labels.take(16).filter(|label| self.hops(Some(label), types, direction, None) >= 0.9 * all);
        self.rarest_label(&Vec::from_iter(common.cloned()))
    }

    /// The hops from all nodes with one label to nodes with another.
    pub(super) fn hops(
        self,
        near: Option<&str>,
        types: &[Arc<str>],
        direction: Direction,
        far: Option<&str>,
    ) -> f64 {
        let Self::Projection(projection) = self else {
            return self.relationships(types) * float(near_ends(direction).len() as u64);
        };
        let hops_among = |count: u64, with_label: &dyn Fn(End, Tag) -> u64| {
            let all = float(count);
            let share = |label: Option<&str>, end| {
                let Some(label) = label else { return 1.0 };
                projection.nodes.tags.number(label).map_or(0.0, |label| float(with_label(end, label)) / all)
            };
            near_ends(direction)
                .iter()
                .map(|end| all * share(near, *end) * share(far, end.opposite()))
                .sum::<f64>()
        };
        let (mut hops, mut others) = (0.0, projection.count(EntityKind::Relationship));
        for tag in projection.probed_types(types) {
            let count = projection.relationships.members(Some(tag)).count;
            hops += hops_among(count, &|end, label| {
                projection.relationship_type(tag).count_with_label(end, label)
            });
            others -= count;
        }
        // The indexed types count as one, so that planning does not depend on their number.
        if types.is_empty() && others > 0 {
            hops += hops_among(others, &|end, label| projection.type_index.count_with_label(end, label));
        }
        hops
    }

    /// The matches of a relationship pattern from one node with a label, that end at a node with another.
    pub(super) fn matches(
        self,
        near: Option<&str>,
        (types, direction): (&[Arc<str>], Direction),
        length: Option<Length>,
        far: Option<&str>,
    ) -> f64 {
        let degree =
            |near, far| self.hops(near, types, direction, far) / self.count(EntityKind::Node, near).max(1.0);
        let Some(Length { min, max }) = length else { return degree(near, far) };
        // Only the first step leaves a node with the label, which may have many more relationships than others.
        let (first, onward) =
            (degree(near, None), degree(self.implied_label(types, direction).as_deref(), None));
        let ending =
            self.hops(None, types, direction, far) / self.hops(None, types, direction, None).max(1.0);
        let min = min.min(UNBOUNDED_STEPS);
        let lengths = min..=max.unwrap_or(UNBOUNDED_STEPS).clamp(min, UNBOUNDED_STEPS);
        let paths = |length: u64| {
            length.checked_sub(1).map_or(1.0, |later| first * onward.powf(float(later)) * ending)
        };
        lengths.map(paths).sum()
    }

    /// The share of rows that meet a condition.
    pub(super) fn selectivity(self, condition: &Expr, subject: &dyn Fn(Slot) -> Option<Subject>) -> f64 {
        let of_predicate =
            |predicate: &Predicate<'_>| Some(self.of_predicate(predicate, &subject(predicate.slot)?));
        let known = Predicate::all_of(condition).iter().filter_map(of_predicate).reduce(f64::min);
        match condition {
            Expr::And(items) => items.iter().map(|item| self.selectivity(item, subject)).product(),
            Expr::Or(items) => items.iter().map(|item| self.selectivity(item, subject)).sum::<f64>().min(1.0),
            Expr::IsNode(_) | Expr::Labels(..) => 1.0,
            Expr::Comparison(_, rest) if rest.len() > 1 => RANGE_SELECTIVITY * RANGE_SELECTIVITY,
            Expr::Comparison(_, rest) => known.unwrap_or(match rest[0].0 {
                Comparison::Equal => EQUALITY_SELECTIVITY,
                Comparison::NotEqual => 1.0 - EQUALITY_SELECTIVITY,
                _ => OTHER_SELECTIVITY,
            }),
            _ => known.unwrap_or(OTHER_SELECTIVITY),
        }
    }

    pub(super) fn of_predicate(self, predicate: &Predicate<'_>, subject: &Subject) -> f64 {
        match predicate.test {
            Test::Equal => self.equality(subject, predicate.property),
            Test::OneOf => {
                (list_items(predicate.value) * self.equality(subject, predicate.property)).min(1.0)
            }
            Test::Above | Test::Below => RANGE_SELECTIVITY,
            Test::StartsWith => PREFIX_SELECTIVITY,
            Test::IsNotNull => {
                self.sample(subject, predicate.property).map_or(OTHER_SELECTIVITY, |(share, _)| share)
            }
        }
    }

    /// The share of entities that have a typical value of a property: the chance that two sampled values are equal.
    pub(super) fn equality(self, subject: &Subject, property: &str) -> f64 {
        let Some((share, mut values)) = self.sample(subject, property) else { return EQUALITY_SELECTIVITY };
        values.sort_by(order);
        let pairs = |count: usize| float((count * count.saturating_sub(1)) as u64);
        let equal: f64 = values.chunk_by(|a, b| order(a, b).is_eq()).map(|same| pairs(same.len())).sum();
        (share * equal / pairs(values.len()).max(1.0))
            .max(1.0 / self.count(subject.kind, subject.tag.as_deref()).max(1.0))
    }

    /// The share of entities that have a property, and some of its values.
    fn sample(self, subject: &Subject, property: &str) -> Option<(f64, Vec<Value>)> {
        let Self::Projection(projection) = self else { return None };
        let table = projection.table(subject.kind);
        let tag = subject.tag.as_deref().map_or(Some(None), |name| table.tags.number(name).map(Some));
        let (Some(tag), Some(property)) = (tag, table.properties.number(property)) else {
            return Some((0.0, Vec::new()));
        };
        let ids = table.sample(tag, SAMPLE_VALUES);
        let cells =
            ids.iter().map(|id| table.cell(*id, property)).filter(|cell| *cell != Cell::Value(Value::Null));
        let cells = Vec::from_iter(cells);
        let share = float(cells.len() as u64 + 1) / float(ids.len() as u64 + 1);
        let values = cells
            .into_iter()
            .filter_map(|cell| if let Cell::Value(value) = cell { Some(value) } else { None });
        Some((share, values.collect()))
    }
}

/// About how many items a list has.
pub(super) fn list_items(list: &Expr) -> f64 {
    match list {
        Expr::List(items) => float(items.len() as u64),
        Expr::Constant(Value::List(items)) => float(items.len() as u64),
        _ => LIST_ITEMS,
    }
}
