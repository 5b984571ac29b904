//! Chooses how a scan with conditions is read from a projection: whole, through a sorted index, or by a hash join.
//!
//! Any property can have a sorted index. A plan asks for the one that it would like, and does without until that is built.

use std::sync::Arc;

use crate::{
    graph::Schema,
    model::schema::EntityKind,
    plan::{
        Access, Expr, IndexOrder, IndexScan, Projected, Scan, Seek,
        predicate::{Predicate, Test},
        statistics::{Statistics, Subject},
    },
    projection::{IndexKey, Projection},
};

/// Entities below which no index is asked for.
const INDEXED_MIN: f64 = 64.0;
/// Matches above which an index takes a further property.
const MATCHES_MAX: f64 = 8.0;

/// The property that a `Top` behind the scan sorts by first.
pub(super) type WantedOrder = Option<(Arc<str>, IndexOrder)>;

pub(super) struct AccessPaths<'a> {
    pub(super) projection: &'a Projection,
    pub(super) schema: &'a Schema,
    /// Indexes that the projection lacks.
    pub(super) wanted: Vec<IndexKey>,
}

/// A predicate on the scanned entity, with its condition's place and its selectivity.
type Usable<'e> = (usize, Predicate<'e>, f64);

/// What one index can do for a scan.
struct Candidate<'e> {
    key: IndexKey,
    access: Access,
    equalities: Vec<Usable<'e>>,
    bounds: Vec<Usable<'e>>,
    order: Option<IndexOrder>,
    /// The entries that are read.
    cost: f64,
}

impl Candidate<'_> {
    fn index_scan(&self) -> IndexScan {
        let bound = |test| {
            self.bounds.iter().find(|(_, own, _)| own.test == test).map(|(_, own, _)| own.value.clone())
        };
        IndexScan {
            key: self.key.clone(),
            access: self.access.clone(),
            lower: bound(Test::Above),
            upper: bound(Test::Below),
            prefix: bound(Test::StartsWith),
            order: self.order,
        }
    }
}

impl AccessPaths<'_> {
    /// Removes the conditions that the operator checks. `later` are slots that are not filled when it runs.
    pub(super) fn choose(
        &mut self,
        scan: Scan,
        conditions: &mut Vec<Expr>,
        later: &[usize],
        order: &WantedOrder,
    ) -> Projected {
        let statistics = Statistics::Projection(self.projection);
        let tag = match (scan.kind, &scan.tags[..]) {
            (EntityKind::Node, labels) => statistics.rarest_label(labels),
            (EntityKind::Relationship, [kind]) => Some(Arc::clone(kind)),
            (EntityKind::Relationship, _) => None,
        };
        let (subject, table) = (Subject { kind: scan.kind, tag }, self.projection.table(scan.kind));
        let is_ready = |value: &Expr| later.iter().all(|slot| !value.slots().contains(slot));
        let predicates = conditions.iter().enumerate().flat_map(|(place, condition)| {
            Predicate::all_of(condition).into_iter().map(move |predicate| (place, predicate))
        });
        let mut usable: Vec<Usable<'_>> = predicates
            .filter(|(_, predicate)| predicate.slot == scan.slot && is_ready(predicate.value))
            .filter(|(_, predicate)| !table.has_stored_values(predicate.property))
            .map(|(place, predicate)| (place, predicate, statistics.of_predicate(&predicate, &subject)))
            .collect();
        usable.sort_by(|a, b| a.2.total_cmp(&b.2));
        let count = statistics.count(subject.kind, subject.tag.as_deref());
        let mut candidates: Vec<_> = (self.keys(&scan, &subject, &usable, count, order).into_iter())
            .filter_map(|(key, access)| self.candidate(key, access, &usable, order))
            .collect();
        candidates.sort_by(|a, b| a.cost.total_cmp(&b.cost));
        let is_built = |candidate: &&Candidate<'_>| self.projection.index(&candidate.key).is_some();
        let best = candidates.first();
        let built = candidates
            .iter()
            .find(is_built)
            .filter(|built| best.is_some_and(|best| built.cost <= 4.0 * best.cost));
        if let (None, Some(best), true) = (built, best, count >= bound!(INDEXED_MIN as u64) as f64) {
            self.wanted.push(best.key.clone());
        }
        let hashed = || candidates.iter().find(|candidate| !candidate.equalities.is_empty());
        let Some(chosen) = built.or_else(hashed) else { return hash_join(scan, conditions, &is_ready) };
        // How much a range leaves is a guess, and an ordered scan may pass the whole label in search of its few entities.
        let is_range = |other: &&Candidate<'_>| {
            (chosen.order.is_some() && chosen.equalities.is_empty() && other.key.tag == chosen.key.tag)
                && (other.order.is_none() && other.equalities.is_empty())
                && other.bounds.iter().all(|(_, bound, _)| bound.value.slots().is_empty())
        };
        let range = candidates.iter().find(is_range);
        self.wanted.extend(range.filter(|range| !is_built(range)).map(|range| range.key.clone()));
        let equalities = chosen.equalities.iter().map(|(_, predicate, _)| predicate);
        let seek = Seek {
            keys: equalities
                .clone()
                .map(|predicate| Expr::property(scan.slot, Arc::clone(predicate.property)))
                .collect(),
            values: chosen
                .equalities
                .iter()
                .map(|(place, own, _)| speculative(own.value, conditions, *place))
                .collect(),
            is_one_of: equalities.clone().any(|predicate| predicate.test == Test::OneOf),
            index: built.map(Candidate::index_scan),
            range: range.filter(is_built).map(Candidate::index_scan),
            scan,
        };
        let done: Vec<usize> =
            chosen.equalities.iter().filter(|(_, own, _)| own.is_whole).map(|(place, ..)| *place).collect();
        remove_checked(conditions, done, &seek);
        Projected::Seek(Box::new(seek))
    }

    /// The indexes worth a look: the declared ones, and those made for the most selective predicates and for the order.
    fn keys(
        &self,
        scan: &Scan,
        subject: &Subject,
        usable: &[Usable<'_>],
        count: f64,
        order: &WantedOrder,
    ) -> Vec<(IndexKey, Access)> {
        let key = |tag, properties| IndexKey { kind: scan.kind, tag, properties };
        let declared = self
            .schema
            .indexes
            .iter()
            .filter(|index| scan.kind == EntityKind::Node && scan.tags.contains(&index.label));
        let mut keys: Vec<_> = declared
            .map(|index| (key(Some(Arc::clone(&index.label)), index.properties.clone()), Access::by(index)))
            .collect();
        keys.sort_by_key(|(_, access)| !matches!(access, Access::Unique(_)));
        let (mut equal, mut matches) = (Vec::new(), count);
        for (_, predicate, selectivity) in
            usable.iter().filter(|(_, predicate, _)| predicate.test == Test::Equal)
        {
            if (equal.is_empty() || matches > MATCHES_MAX) && !equal.contains(predicate.property) {
                equal.push(Arc::clone(predicate.property));
                matches *= selectivity;
            }
        }
        let others = usable.iter().filter(|(_, predicate, _)| predicate.test != Test::Equal);
        let next = others
            .map(|(_, predicate, _)| predicate.property)
            .chain(order.iter().map(|(property, _)| property));
        let next =
            next.filter(|property| !equal.contains(property) && (equal.is_empty() || matches > INDEXED_MIN));
        let lists =
            std::iter::once(equal.clone()).chain(next.map(|last| [&equal[..], &[Arc::clone(last)]].concat()));
        keys.extend(lists.map(|properties| (key(subject.tag.clone(), properties), Access::Value)));
        keys.retain(|(key, _)| {
            !key.properties.is_empty() && key.is_buildable(self.projection.table(scan.kind))
        });
        keys
    }

    fn candidate<'e>(
        &self,
        key: IndexKey,
        access: Access,
        usable: &[Usable<'e>],
        order: &WantedOrder,
    ) -> Option<Candidate<'e>> {
        let on = |property: &Arc<str>, tests: &[Test]| {
            let found =
                usable.iter().filter(|(_, own, _)| own.property == property && tests.contains(&own.test));
            found.copied().collect::<Vec<_>>()
        };
        let mut equalities: Vec<Usable<'e>> = key
            .properties
            .iter()
            .map_while(|property| on(property, &[Test::Equal]).first().copied())
            .collect();
        let mut next = key.properties.get(equalities.len());
        if let Some(one_of) = next.and_then(|property| on(property, &[Test::OneOf]).first().copied()) {
            equalities.push(one_of);
            next = None;
        }
        let bounds = next.map_or(Vec::new(), |next| {
            on(next, &[Test::Above, Test::Below, Test::StartsWith, Test::IsNotNull])
        });
        let order = order.as_ref().filter(|(property, _)| Some(property) == next).map(|(_, order)| *order);
        // Entities without the first property are not in the index, and only a predicate can rule them out.
        let is_restricted = !equalities.is_empty() || !bounds.is_empty();
        if !is_restricted
            && (order.is_none() || self.projection.index(&key).is_some_and(|index| !index.is_complete))
        {
            return None;
        }
        let selectivity =
            |predicates: &[Usable<'_>]| predicates.iter().map(|(.., share)| share).product::<f64>();
        let used = selectivity(&equalities) * selectivity(&bounds);
        if order.is_none() && equalities.is_empty() && used > 0.5 {
            return None;
        }
        let read = Statistics::Projection(self.projection).count(key.kind, key.tag.as_deref()) * used;
        let cost = if order.is_some() {
            read.min(f64::from(IndexScan::TOP_ROWS) * used / selectivity(usable))
        } else {
            read
        };
        Some(Candidate { key, access, equalities, bounds, order, cost: cost.max(1.0) })
    }
}

/// A hash join on an equality of any expressions, or else the plain scan.
fn hash_join(scan: Scan, conditions: &mut Vec<Expr>, is_ready: &dyn Fn(&Expr) -> bool) -> Projected {
    // The key is evaluated for all entities, so no earlier condition on them alone may be its guard.
    let guards_nothing = |condition: &Expr| !condition.slots().iter().all(|slot| *slot == scan.slot);
    for place in 0..conditions.len() {
        if let Some((key, value)) = conditions[place].as_join_key(scan.slot)
            && is_ready(value)
            && (conditions[..place].iter().all(guards_nothing) || key.cannot_fail(&|slot| slot == scan.slot))
        {
            let [key, value] = [key, value].map(|side| speculative(side, conditions, place));
            let seek = Seek {
                scan,
                keys: vec![key],
                values: vec![value],
                is_one_of: false,
                index: None,
                range: None,
            };
            remove_checked(conditions, vec![place], &seek);
            return Projected::Seek(Box::new(seek));
        }
    }
    Projected::Scan(scan)
}

/// A side of the equality at a place, for a seek. That evaluates it before what may guard it, so its errors are deferred.
fn speculative(side: &Expr, conditions: &[Expr], place: usize) -> Expr {
    let is_early = place > 0 || matches!(conditions[place], Expr::Speculative(..));
    if is_early && side.may_fail_on(&side.slots()) {
        Expr::Speculative(side.clone().into(), None)
    } else {
        side.clone()
    }
}

/// Removes the conditions that a seek checks. One whose speculation has failed returns too much, and leaves them to its filter.
fn remove_checked(conditions: &mut Vec<Expr>, mut places: Vec<usize>, seek: &Seek) {
    places.sort_unstable();
    for place in places.into_iter().rev() {
        let condition = conditions.remove(place);
        if seek.is_speculative() {
            conditions.insert(place, Expr::Recheck(condition.into()));
        }
    }
}
