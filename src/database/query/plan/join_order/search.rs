//! The cheapest order for a pattern on a projection, by dynamic programming over the sets of its matched parts.
//!
//! The search is exhaustive for small patterns. For larger ones it keeps only the cheapest sets of each size, and so becomes greedy.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    model::schema::EntityKind,
    plan::{
        Expr, Pattern, PatternRelationship, Slot, SlotSet,
        predicate::{Predicate, Test},
        statistics::{Statistics, Subject, list_items},
    },
};

/// Sets of parts that are kept for each size: all of them up to about ten relationships.
const BEAM: usize = 128;
/// Parts beyond which the beam is narrow.
const WIDE_PARTS_MAX: usize = 24;
/// Costs in units of one row that an operator passes on.
const SCAN_COST: f64 = 0.3;
const SEEK_COST: f64 = 8.0;
const INTO_COST: f64 = 2.0;
const INTERSECT_COST: f64 = 0.3;
/// The factor by which sorting after each step slows a plan down.
const PARTIAL_SORT_COST: f64 = 2.0;

/// Nodes and relationships of a pattern: first a bit for each node, then one for each relationship.
type Parts = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Scans or seeks a node.
    Start(usize),
    /// Follows a relationship from a known node.
    Follow(usize),
    /// Scans or seeks a relationship, and takes its nodes.
    Scan(usize),
}

/// Steps that match all of a pattern but its shortest paths. `needed` are the slots that later clauses read. `None`: the pattern
/// is too large.
pub(super) fn cheapest_order(
    pattern: &Pattern,
    statistics: Statistics<'_>,
    needed: SlotSet,
) -> Option<Vec<Step>> {
    let model = CostModel::of(pattern, statistics, needed)?;
    Some(cheapest(&model)?.steps.into_iter().map(|(step, ..)| step).collect())
}

/// The cheapest steps, if finding and sorting all matches with them costs less than the first `rows` matches with the `canonical` steps.
pub(super) fn cheaper_than_canonical(
    pattern: &Pattern,
    statistics: Statistics<'_>,
    canonical: &[Step],
    rows: f64,
) -> Option<Vec<Step>> {
    let model = CostModel::of(pattern, statistics, SlotSet::ALL)?;
    let (best, first) = (cheapest(&model)?, model.first());
    let lazy =
        canonical[first.steps.len()..].iter().fold(first, |partial, step| model.extend(&partial, *step));
    let steps = Vec::from_iter(best.steps.iter().map(|(step, ..)| *step));
    let is_cheaper =
        best.cost + best.rows < (lazy.cost + lazy.rows) * PARTIAL_SORT_COST * (rows / lazy.rows).min(1.0);
    (is_cheaper && steps != canonical).then_some(steps)
}

fn cheapest(model: &CostModel<'_>) -> Option<Partial> {
    let count = model.pattern.nodes.len() + model.pattern.relationships.len();
    let first = model.first();
    let mut layers = vec![BTreeMap::<Parts, Partial>::new(); count + 1];
    layers[first.parts.count_ones() as usize].insert(first.parts, first);
    for size in 0..=count {
        let mut layer: Vec<Partial> = std::mem::take(&mut layers[size]).into_values().collect();
        layer.sort_by(|a, b| (a.cost + a.rows).total_cmp(&(b.cost + b.rows)));
        for partial in layer.into_iter().take(if count > WIDE_PARTS_MAX { 4 } else { BEAM }) {
            if partial.parts == model.all {
                return Some(partial);
            }
            for next in model.steps(partial.parts).map(|step| model.extend(&partial, step)) {
                let layer = &mut layers[next.parts.count_ones() as usize];
                if layer.get(&next.parts).is_none_or(|known| next.cost < known.cost) {
                    layer.insert(next.parts, next);
                }
            }
        }
    }
    None
}

/// A plan for some parts.
#[derive(Clone, Debug)]
struct Partial {
    parts: Parts,
    cost: f64,
    rows: f64,
    /// Each step, with the parts and the rows before it.
    steps: Vec<(Step, Parts, f64)>,
}

struct Condition {
    parts: Parts,
    selectivity: f64,
    /// The parts that an index or a hash table can find by it, once the others are known.
    seeks: Parts,
}

struct CostModel<'p> {
    pattern: &'p Pattern,
    all: Parts,
    needed: Parts,
    /// For each node, the nodes that it may be, and those that a scan for it reads.
    populations: Vec<(f64, f64)>,
    relationships: Vec<RelationshipModel>,
    conditions: Vec<Condition>,
}

struct RelationshipModel {
    own: Parts,
    ends: [Parts; 2],
    /// The pairs of nodes that match, and the hops that are read from all nodes at each end.
    pairs: f64,
    hops: [f64; 2],
    scanned: f64,
    /// The relationships that it must differ from.
    rivals: Parts,
}

impl<'p> CostModel<'p> {
    /// `None`: the pattern is too large.
    fn of(pattern: &'p Pattern, statistics: Statistics<'_>, needed: SlotSet) -> Option<Self> {
        let count = pattern.nodes.len() + pattern.relationships.len();
        (count < Parts::BITS as usize).then(|| Self::new(pattern, statistics, needed))
    }

    fn new(pattern: &'p Pattern, statistics: Statistics<'_>, needed: SlotSet) -> Self {
        let labels: Vec<_> =
            (0..pattern.nodes.len()).map(|node| likely_label(pattern, node, statistics)).collect();
        let count = |label: Option<&str>| statistics.count(EntityKind::Node, label).max(1.0);
        let populations: Vec<_> = (labels.iter().zip(&pattern.nodes))
            .map(|(label, node)| {
                (count(label.as_deref()), count(label.as_deref().filter(|_| !node.labels.is_empty())))
            })
            .collect();
        let bit = |place: usize| -> Parts { 1 << (pattern.nodes.len() + place) };
        let relationship = |(place, edge): (usize, &PatternRelationship)| {
            let [left, right] = [edge.left, edge.right].map(|node| labels[node].as_deref());
            let hops = |near, direction, far, node: usize| {
                populations[node].0
                    * statistics.matches(near, (&edge.kinds, direction), edge.length, far).max(1e-6)
            };
            let others = pattern.relationships.iter().enumerate().filter(|(other, _)| *other != place);
            RelationshipModel {
                own: bit(place),
                ends: [1 << edge.left, 1 << edge.right],
                pairs: hops(left, edge.direction, right, edge.left),
                hops: [
                    hops(left, edge.direction, None, edge.left),
                    hops(right, edge.direction.reversed(), None, edge.right),
                ],
                scanned: statistics.hops(None, &edge.kinds, edge.direction, None),
                rivals: others
                    .filter(|(_, other)| edge.must_differ_from(other))
                    .map(|(other, _)| bit(other))
                    .sum(),
            }
        };
        let relationships: Vec<_> = pattern.relationships.iter().enumerate().map(relationship).collect();
        let slots = pattern
            .nodes
            .iter()
            .map(|node| node.slot)
            .chain(pattern.relationships.iter().map(|edge| edge.slot));
        let slots: Vec<Slot> = slots.collect();
        let parts_of = |has: &dyn Fn(Slot) -> bool| -> Parts {
            (0..slots.len()).filter(|place| has(slots[*place])).map(|place| 1 << place).sum()
        };
        let subject = |slot| {
            let place = slots.iter().position(|own| *own == slot)?;
            Some(match place.checked_sub(labels.len()) {
                None => Subject { kind: EntityKind::Node, tag: labels[place].clone() },
                Some(edge) => Subject {
                    kind: EntityKind::Relationship,
                    tag: pattern.relationships[edge].kinds.first().cloned(),
                },
            })
        };
        let condition = |expr: &Expr| {
            let (read, predicates) = (expr.slots(), Predicate::all_of(expr));
            let by_id = expr.as_element_ids().filter(|(slot, _)| subject(*slot).is_some());
            let selectivity = match by_id {
                Some((slot, ids)) => {
                    list_items(&ids) / count(subject(slot).and_then(|subject| subject.tag).as_deref())
                }
                None => statistics.selectivity(expr, &subject),
            };
            let is_sought = |slot| {
                predicates.iter().any(|predicate| predicate.slot == slot && predicate.test != Test::IsNotNull)
                    || expr.as_join_key(slot).is_some()
                    || expr.as_element_ids().is_some_and(|(own, _)| own == slot)
            };
            Condition {
                parts: parts_of(&|slot| read.contains(&slot)),
                selectivity,
                seeks: parts_of(&is_sought),
            }
        };
        let equalities = (pattern.nodes.iter().map(|node| (node.slot, &node.equal)))
            .chain(
                pattern
                    .relationships
                    .iter()
                    .filter(|edge| edge.length.is_none())
                    .map(|edge| (edge.slot, &edge.properties)),
            )
            .flat_map(|(slot, equal)| {
                equal
                    .iter()
                    .map(move |(name, value)| Expr::property_equals(slot, Arc::clone(name), value.clone()))
            });
        let conditions =
            equalities.map(|expr| condition(&expr)).chain(pattern.conditions.iter().map(condition)).collect();
        let searched = pattern
            .relationships
            .iter()
            .zip(&relationships)
            .filter(|(edge, _)| edge.shortest.is_some() && !edge.is_bound);
        let (shortest, their_ends) = searched
            .fold((0, 0), |(own, ends), (_, edge)| (own | edge.own, ends | edge.ends[0] | edge.ends[1]));
        let in_subquery = |slot| pattern.subqueries.iter().any(|subquery| subquery.reads.contains(&slot));
        let needs_all = pattern.paths.iter().any(|path| needed.has(path.slot));
        Self {
            pattern,
            all: parts_of(&|_| true) & !shortest,
            needed: their_ends | parts_of(&|slot| needs_all || needed.has(slot) || in_subquery(slot)),
            populations,
            relationships,
            conditions,
        }
    }

    /// The plan that takes the nodes of all bound relationships.
    fn first(&self) -> Partial {
        let bound = self.pattern.nodes.iter().enumerate().filter(|(_, node)| node.is_bound);
        let mut first = Partial {
            parts: bound.map(|(place, _)| 1 << place).sum(),
            cost: 0.0,
            rows: 1.0,
            steps: Vec::new(),
        };
        for (place, edge) in self.relationships.iter().enumerate() {
            if self.pattern.relationships[place].is_bound {
                first.steps.push((Step::Follow(place), first.parts, 1.0));
                first.parts |= edge.own | edge.ends[0] | edge.ends[1];
            }
        }
        first
    }

    /// The steps that are worth trying. A cross product is only worth it with a seek, or where no hop is possible.
    fn steps(&self, parts: Parts) -> impl Iterator<Item = Step> {
        let open =
            self.relationships.iter().enumerate().filter(move |(_, edge)| self.all & !parts & edge.own != 0);
        let follows = open.clone().filter(move |(_, edge)| parts & (edge.ends[0] | edge.ends[1]) != 0);
        let is_stuck = follows.clone().next().is_none();
        let may_begin = move |part: Parts| is_stuck || self.seek_selectivity(parts, part).is_some();
        let starts =
            (0..self.populations.len()).filter(move |node| parts >> node & 1 == 0 && may_begin(1 << node));
        let scans = open.filter(move |(place, edge)| {
            let is_plain =
                self.pattern.relationships[*place].length.is_none() && edge.ends[0] != edge.ends[1];
            is_plain && parts & (edge.ends[0] | edge.ends[1]) == 0 && may_begin(edge.own)
        });
        (follows.map(|(place, _)| Step::Follow(place)))
            .chain(starts.map(Step::Start))
            .chain(scans.map(|(place, _)| Step::Scan(place)))
    }

    /// The share of a scan that a seek for a part reads, if there is one.
    fn seek_selectivity(&self, parts: Parts, part: Parts) -> Option<f64> {
        let usable = self
            .conditions
            .iter()
            .filter(|condition| condition.seeks & part != 0 && condition.parts & !parts == part);
        usable.map(|condition| condition.selectivity).reduce(|a, b| a * b)
    }

    fn extend(&self, partial: &Partial, step: Step) -> Partial {
        let before = partial.parts;
        let begin = |part, scanned: f64, scan_cost: f64| match self.seek_selectivity(before, part) {
            Some(selectivity) => SEEK_COST + scanned * selectivity,
            None => 1.0 + scanned * scan_cost,
        };
        let (added, matches, work) = match step {
            Step::Start(node) => {
                let (population, scanned) = self.populations[node];
                (1 << node, population, begin(1 << node, scanned, SCAN_COST))
            }
            Step::Scan(place) => {
                let (edge, pattern) = (&self.relationships[place], &self.pattern.relationships[place]);
                let labelled = [pattern.left, pattern.right]
                    .iter()
                    .any(|node| !self.pattern.nodes[*node].labels.is_empty());
                let added = edge.own | edge.ends[0] | edge.ends[1];
                let is_counted = !labelled && self.live(before | added, before) & added == 0;
                (
                    added,
                    edge.pairs,
                    if is_counted {
                        1.0
                    } else {
                        begin(edge.own, edge.scanned, if labelled { 2.0 } else { 1.0 })
                    },
                )
            }
            Step::Follow(place) => self.follow(partial, place),
        };
        let parts = before | added;
        let ready = self
            .conditions
            .iter()
            .filter(|condition| condition.parts & !parts == 0 && condition.parts & !before != 0);
        let rows = partial.rows * matches * ready.map(|condition| condition.selectivity).product::<f64>();
        let mut steps = partial.steps.clone();
        steps.push((step, before, partial.rows));
        // A step is taken to find something: later steps must not look free.
        Partial {
            parts,
            cost: partial.cost + self.physical_rows(partial).max(0.1) * work,
            rows: rows.min(1e100),
            steps,
        }
    }

    /// The parts that following a relationship adds, and its matches and its work for one row.
    fn follow(&self, partial: &Partial, place: usize) -> (Parts, f64, f64) {
        let (edge, pattern) = (&self.relationships[place], &self.pattern.relationships[place]);
        let [left, right] = [pattern.left, pattern.right].map(|node| self.populations[node].0);
        let added = (edge.own | edge.ends[0] | edge.ends[1]) & !partial.parts;
        if added == edge.own {
            let closes = matches!(partial.steps.last(), Some((Step::Follow(_), before, _)) if before & edge.ends[0] == 0 || before & edge.ends[1] == 0);
            let work = match pattern.length {
                Some(_) => 1.0 + edge.hops[0] / left,
                None if closes => INTERSECT_COST,
                None => INTO_COST,
            };
            return (added, edge.pairs / (left * right), work);
        }
        let (side, near) = if partial.parts & edge.ends[0] != 0 { (0, left) } else { (1, right) };
        let is_counted =
            pattern.length.is_none() && self.live(partial.parts | added, partial.parts) & added == 0;
        (added, edge.pairs / near, 1.0 + if is_counted { 0.0 } else { edge.hops[side] / near })
    }

    /// The matched parts that something still reads, where the conditions on `checked` are done.
    fn live(&self, parts: Parts, checked: Parts) -> Parts {
        let open = self.relationships.iter().filter(|edge| parts & edge.own == 0);
        let hops = open.fold(self.needed, |live, edge| live | edge.ends[0] | edge.ends[1] | edge.rivals);
        let conditions = self.conditions.iter().filter(|condition| condition.parts & !checked != 0);
        parts & conditions.fold(hops, |live, condition| live | condition.parts)
    }

    /// The rows that the executor holds. Adjacent rows that differ only in dead slots become one, with a weight.
    fn physical_rows(&self, partial: &Partial) -> f64 {
        let live = self.live(partial.parts, partial.parts);
        let earlier = partial.steps.iter().filter(|(_, parts, _)| live & !parts == 0);
        earlier.map(|(.., rows)| *rows).fold(partial.rows, f64::min)
    }
}

/// The rarest label that a node has, or that its relationships imply.
fn likely_label(pattern: &Pattern, node: usize, statistics: Statistics<'_>) -> Option<Arc<str>> {
    statistics.rarest_label(&pattern.nodes[node].labels).or_else(|| {
        let implied = pattern.relationships.iter().filter_map(|edge| match node {
            _ if node == edge.left => statistics.implied_label(&edge.kinds, edge.direction),
            _ if node == edge.right => statistics.implied_label(&edge.kinds, edge.direction.reversed()),
            _ => None,
        });
        statistics.rarest_label(&Vec::from_iter(implied))
    })
}
