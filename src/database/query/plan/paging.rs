//! Makes the order of rows repeatable wherever it decides a result: before `SKIP`, `LIMIT` and `collect()`.
//!
//! Only patterns return rows in an order that depends on the plan or the source. The need for a repeatable order travels from the last
//! operator to the first, until a sort or a grouping meets it. Each pattern on the way orders the matches of each input row: lazily in
//! their [canonical order](super::join_order) for a page, and else by the slots that later operators read, since rows that are equal in
//! those are interchangeable.

use std::collections::{BTreeSet, btree_set};

use super::{
    Expr, Names, Operator, Page, Pattern, Plan, Rollup, RowOrder, Slot, SortKey, live_slots,
    liveness::live_contents,
    optimizer::merge_patterns::{can_merge, merge},
    row_order::sorts_all_groups,
    statistics::float,
};
use crate::{
    Value,
    eval::{Aggregate, AggregateKind},
    parser::ast::{Arithmetic, Comparison, Shortest},
};

/// What a `SKIP` or `LIMIT` that is no constant is taken to be.
const GUESSED_ROWS: f64 = 50.0;

/// `width` bounds the plan's slots. Returns the new bound.
pub(crate) fn order_pages(plan: &mut Plan, width: usize, columns: usize) -> usize {
    let mut pager = Pager { width };
    pager.rewrite(plan, &(0..columns).collect(), Need::Nothing);
    pager.width
}

/// Which rows must come in a repeatable order.
#[derive(Clone)]
enum Need {
    Nothing,
    /// All, and all are read.
    All,
    /// All, but only the first ones may be read.
    First(Page),
}

impl Need {
    fn is_nothing(&self) -> bool {
        matches!(self, Self::Nothing)
    }

    /// The need before an operator that reads all its input.
    fn of_all(self) -> Self {
        if self.is_nothing() { self } else { Self::All }
    }

    /// The need before an operator that may drop rows.
    fn unbounded(self) -> Self {
        if let Self::First(page) = self { Self::First(Page { bound: None, ..page }) } else { self }
    }
}

/// The order of an operator's input, as the statement has it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    /// There is one row, or the rows are groups in the order of their keys.
    Repeatable,
    /// Any, as patterns have found the rows.
    Arbitrary,
    /// That of `ORDER BY`, `UNWIND` or the like, which the user may rely on. The matches of one such row have none.
    Promised,
}

impl Order {
    fn after(self, operator: &Operator) -> Self {
        match operator {
            Operator::Aggregate { keys, .. } if keys.is_empty() || self != Self::Promised => Self::Repeatable,
            Operator::Sort { .. }
            | Operator::Unwind { .. }
            | Operator::LoadCsv(_)
            | Operator::Union(_)
            | Operator::Procedure { .. } => Self::Promised,
            _ if self == Self::Promised => self,
            Operator::Match(_) | Operator::PathSearch(_) | Operator::SeekNumericIds { .. } => Self::Arbitrary,
            Operator::Optional { .. } | Operator::Call { .. } | Operator::Merge(_) | Operator::Batches(_) => {
                match operator.children().fold(Self::Repeatable, Self::after) {
                    Self::Promised => Self::Promised,
                    Self::Repeatable | Self::Arbitrary => Self::Arbitrary,
                }
            }
            _ => self,
        }
    }
}

struct Pager {
    width: usize,
}

impl Pager {
    /// `output` are the slots that are read after the plan.
    fn rewrite(&mut self, plan: &mut Plan, output: &BTreeSet<Slot>, mut need: Need) {
        let mut order = Order::Repeatable;
        let orders = Vec::from_iter(plan.iter().map(|operator| {
            let next = order.after(operator);
            std::mem::replace(&mut order, next)
        }));
        let mut place = plan.len();
        while place > 0 {
            place -= 1;
            if !need.is_nothing() {
                place = merge_matches(plan, place);
            }
            self.mark_shortest_path(&mut plan[place..], output);
            self.rewrite_inner(plan, place, output, &need);
            need = self.operator(plan, place, orders[place], output, need);
        }
    }

    /// Notes whether the choice among equally short paths shows in the result of a plan that begins with a pattern.
    fn mark_shortest_path(&self, plan: &mut [Operator], output: &BTreeSet<Slot>) {
        let is_search = has_shortest_path(&plan[0]);
        let ([Operator::Match(pattern), rest @ ..], true) = (plan, is_search) else { return };
        let mut read = live_contents(rest, self.width);
        read.extend(passed_on(rest, output));
        let searches = Vec::from_iter(pattern.relationships.iter().filter(|edge| edge.shortest.is_some()));
        // A second path has to avoid the relationships of the first.
        pattern.reads_shortest_path = searches.len() > 1
            || read.contains(&searches[0].slot)
            || pattern.paths.iter().any(|path| read.contains(&path.slot));
    }

    fn rewrite_inner(&mut self, plan: &mut Plan, place: usize, output: &BTreeSet<Slot>, need: &Need) {
        let (inner_output, inner_need) = match &plan[place] {
            Operator::Union(_) => (self.live(&plan[place + 1..], output), need.clone()),
            Operator::Optional { plan: inner, .. }
                if !need.is_nothing() || inner.iter().any(has_shortest_path) =>
            {
                (self.live(&plan[place + 1..], output), need.clone())
            }
            Operator::Merge(_) | Operator::Batches(_) if !need.is_nothing() => {
                (self.live(&plan[place..], output), Need::All)
            }
            Operator::Call { columns, writes, repetition, .. } => {
                let need = match (need, repetition) {
                    (Need::First(_), Some(_)) => Need::All,
                    (_, Some(_)) => Need::Nothing,
                    (_, None) if *writes => need.clone().of_all(),
                    (_, None) => need.clone(),
                };
                ((0..columns.len()).collect(), need)
            }
            Operator::Rollup { kind: Rollup::Collect(value), .. } => (value.slots(), Need::All),
            _ => (BTreeSet::new(), Need::Nothing),
        };
        if let Operator::PathSearch(search) = &mut plan[place] {
            // The search is a function of what its parts find, so this also fixes its choice among equally short paths.
            for part in &mut search.parts {
                self.rewrite(&mut part.plan, &(0..=part.variables.len()).collect(), Need::All);
            }
            return self.rewrite(&mut search.filter, &inner_output, inner_need);
        }
        for inner in plan[place].plans_mut() {
            self.rewrite(inner, &inner_output, inner_need.clone());
        }
    }

    /// Meets the need for an operator's output, and returns that for its input. New operators go to `place` or behind it.
    fn operator(
        &mut self,
        plan: &mut Plan,
        place: usize,
        input: Order,
        output: &BTreeSet<Slot>,
        need: Need,
    ) -> Need {
        match &plan[place] {
            // Only the number of rows matters, as in `EXISTS`.
            Operator::Skip(_) | Operator::Limit { .. } if self.live(&plan[place..], output).is_empty() => {
                Need::Nothing
            }
            Operator::Skip(_) | Operator::Limit { .. } => Need::First(page(&plan[place..])),
            Operator::Aggregate { .. } => self.aggregate(plan, place, input, &need),
            _ if need.is_nothing() => need,
            Operator::Sort { .. } => self.break_ties(plan, place, input, output),
            // Duplicates let a search skip most paths, but only if it may take any.
            Operator::Distinct(slots) if plan[..place].iter().any(enumerates_paths) => {
                if input != Order::Arbitrary {
                    return Need::All;
                }
                let limit = if let Need::First(page) = need { page.bound } else { None };
                plan.insert(place + 1, Operator::Sort { keys: ascending(slots.clone()), limit });
                Need::Nothing
            }
            Operator::Match(_) | Operator::Call { repetition: Some(_), .. } => {
                self.order_matches(plan, place, output, &need);
                need.unbounded()
            }
            operator if operator.writes() => Need::All,
            Operator::Project { .. } | Operator::BindPath(_) | Operator::Optional { .. } => need,
            operator if first_computed(operator).is_some() => need,
            _ => need.unbounded(),
        }
    }

    fn order_matches(&self, plan: &mut Plan, place: usize, output: &BTreeSet<Slot>, need: &Need) {
        let found = match (&mut plan[place], need) {
            (Operator::Match(pattern), Need::First(page)) => return pattern.page = Some(page.clone()),
            (Operator::Call { repetition: Some(repetition), .. }, Need::First(_)) => {
                return repetition.is_sorted = true;
            }
            (Operator::Match(pattern), _) => {
                pattern.order = RowOrder::Any;
                // A path becomes a sort key even if only its length is read.
                pattern.reads_shortest_path = true;
                new_slots(pattern)
            }
            (Operator::Call { columns, order, .. }, _) => {
                *order = RowOrder::Any;
                columns.clone()
            }
            _ => return,
        };
        if !found.is_empty() {
            let live = self.live(&plan[place + 1..], output);
            let keys = ascending(found.into_iter().filter(|slot| live.contains(slot)));
            let inner = vec![plan[place].clone(), Operator::Sort { keys, limit: None }];
            plan[place] = Operator::SortEach { plan: inner, order: RowOrder::Input };
        }
    }

    /// A sort is stable, so the ties among promised rows must keep their order. Others are sorted by the slots that are read.
    fn break_ties(&self, plan: &mut Plan, place: usize, input: Order, output: &BTreeSet<Slot>) -> Need {
        if place > 0 && sorts_all_groups(&plan[place - 1..]) {
            return Need::Nothing;
        }
        // What was just computed from other slots is left out, and may then be computed for one page only.
        let computed = Vec::from_iter(plan[..place].iter().rev().map_while(first_computed));
        let mut inputs = self.live(&plan[place - computed.len()..], output);
        inputs.retain(|slot| computed.iter().all(|first| slot < first));
        let read_later = self.live(&plan[place + 1..], output);
        let Operator::Sort { keys, .. } = &mut plan[place] else { return Need::All };
        let is_key = |slot: &Slot| keys.iter().any(|key| key.value == Expr::Slot(*slot));
        if read_later.iter().all(is_key) {
            return Need::Nothing;
        }
        if input != Order::Arbitrary {
            return Need::All;
        }
        inputs.retain(|slot| !is_key(slot));
        keys.extend(ascending(inputs));
        Need::Nothing
    }

    fn aggregate(&mut self, plan: &mut Plan, place: usize, input: Order, need: &Need) -> Need {
        let Operator::Aggregate { keep, keys, aggregates, is_input_ordered, .. } = &mut plan[place] else {
            return Need::All;
        };
        let is_collect = |aggregate: &Aggregate| aggregate.kind == AggregateKind::Collect;
        let (collects, orders_groups) =
            (aggregates.iter().any(is_collect), !need.is_nothing() && !keys.is_empty());
        if input != Order::Arbitrary {
            return if collects || orders_groups && *is_input_ordered { Need::All } else { Need::Nothing };
        }
        *is_input_ordered &= !orders_groups;
        if !collects {
            return Need::Nothing;
        }
        // The sort holds only the operands, and by sorting whole rows it keeps the items of several lists aligned.
        let (keep, mut items) = (*keep, Vec::new());
        for operand in
            keys.iter_mut().chain(aggregates.iter_mut().flat_map(|aggregate| &mut aggregate.arguments))
        {
            items.push(std::mem::replace(operand, Expr::Slot(keep + items.len())));
        }
        let slots = keep..keep + items.len();
        self.width = self.width.max(slots.end);
        let collected = aggregates.iter().filter(|aggregate| is_collect(aggregate));
        let sort_keys =
            ascending(collected.flat_map(|aggregate| aggregate.arguments.iter().flat_map(Expr::slots)));
        let mut before = vec![Operator::Project { keep, items, names: Some(Names::of(slots.clone())) }];
        before.extend(
            aggregates.iter().all(Aggregate::ignores_duplicates).then(|| Operator::Distinct(slots.collect())),
        );
        before.push(Operator::Sort { keys: sort_keys, limit: None });
        plan.splice(place..place, before);
        Need::Nothing
    }

    /// The slots that the rest of a plan reads, or passes on to where `output` are read.
    fn live(&self, rest: &[Operator], output: &BTreeSet<Slot>) -> BTreeSet<Slot> {
        let mut live = live_slots(rest, self.width, 0);
        live.extend(passed_on(rest, output));
        live
    }
}

/// The slots of `output` that the rest of a plan leaves as they are.
fn passed_on<'a>(rest: &[Operator], output: &'a BTreeSet<Slot>) -> btree_set::Range<'a, Slot> {
    let kept = rest.iter().filter_map(|operator| match operator {
        Operator::Project { keep, .. } | Operator::Aggregate { keep, .. } => Some(*keep),
        Operator::Union(_) => Some(0),
        _ => None,
    });
    output.range(..kept.min().unwrap_or(usize::MAX))
}

/// Merges the pattern at a place with those before it, so that their order can begin at the most selective node of all. Returns its
/// new place.
fn merge_matches(plan: &mut Plan, mut place: usize) -> usize {
    while let [.., Operator::Match(first), Operator::Match(second)] = &mut plan[..=place]
        && can_merge(first, second)
    {
        merge(first, std::mem::take(second));
        plan.remove(place);
        place -= 1;
    }
    place
}

/// What a plan that begins with `SKIP` or `LIMIT` needs of its input.
fn page(plan: &[Operator]) -> Page {
    let rows = |count: &Expr| match count {
        Expr::Constant(Value::Integer(count)) => float(count.unsigned_abs()),
        _ => GUESSED_ROWS,
    };
    let (bound, rows) = match plan {
        [Operator::Skip(skip), Operator::Limit { count, .. }, ..] => {
            (Some(saturating_sum(skip, count)), rows(skip) + rows(count))
        }
        [Operator::Limit { count, .. }, ..] => (Some(count.clone()), rows(count)),
        _ => (None, f64::INFINITY),
    };
    Page { bound: bound.filter(|bound| !bound.is_volatile()), rows }
}

/// The first slot of an operator that only adds values to each row.
pub(super) fn first_computed(operator: &Operator) -> Option<Slot> {
    match operator {
        Operator::Extend(values) => values.iter().map(|value| value.0).min(),
        Operator::Rollup { slot, .. }
        | Operator::NumericId { slot, .. }
        | Operator::FindEndpoint { slot, .. } => Some(*slot),
        _ => None,
    }
}

fn has_shortest_path(operator: &Operator) -> bool {
    matches!(operator, Operator::Match(pattern) if pattern.relationships.iter().any(|edge| edge.shortest == Some(Shortest::One)))
}

/// Whether it has a variable-length or a quantified pattern.
fn enumerates_paths(operator: &Operator) -> bool {
    match operator {
        Operator::Match(pattern) => {
            pattern.relationships.iter().any(|edge| edge.shortest.is_none() && edge.length.is_some())
        }
        Operator::Call { repetition: Some(_), .. } => true,
        Operator::Optional { .. } | Operator::Call { .. } | Operator::Union(_) => {
            operator.children().any(enumerates_paths)
        }
        _ => false,
    }
}

fn new_slots(pattern: &Pattern) -> Vec<Slot> {
    let nodes = pattern.nodes.iter().filter(|node| !node.is_bound).map(|node| node.slot);
    let relationships = pattern.relationships.iter().filter(|edge| !edge.is_bound).map(|edge| edge.slot);
    nodes.chain(relationships).chain(pattern.paths.iter().map(|path| path.slot)).collect()
}

fn ascending(slots: impl IntoIterator<Item = Slot>) -> Vec<SortKey> {
    slots.into_iter().map(|slot| SortKey { value: Expr::Slot(slot), is_descending: false }).collect()
}

/// SKIP and LIMIT together. Programs give the largest integer for no limit.
pub(crate) fn saturating_sum(skip: &Expr, limit: &Expr) -> Expr {
    let half = Expr::Constant(Value::Integer(i64::MAX / 2));
    let is_huge =
        |count: &Expr| Expr::Comparison(count.clone().into(), vec![(Comparison::Greater, half.clone())]);
    let branches =
        vec![(Expr::Or(vec![is_huge(skip), is_huge(limit)]), Expr::Constant(Value::Integer(i64::MAX)))];
    let sum = Expr::Arithmetic(skip.clone().into(), vec![(Arithmetic::Add, limit.clone())]);
    Expr::Case { subject: None, branches, other: Some(sum.into()) }
}
