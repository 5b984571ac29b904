//! Finds the matches of a pattern in their *canonical order*, from which pages are cut.
//!
//! That is the order of nested loops over the pattern's parts, each in the order of identities, and paths by length first. The nesting
//! follows from the text alone, so it is the same on every source. Two plans produce it. One takes the canonical steps and sorts what
//! each finds for a row, so it can stop at the end of the page. The other takes the cheapest steps and sorts all matches.

use super::{
    Solver,
    search::{Step, cheaper_than_canonical},
};
use crate::{
    eval::function,
    model::requests::Counted,
    parser::ast::Shortest,
    plan::{
        Expr, Operator, Page, RowOrder, SortKey,
        predicate::{Predicate, Test},
        statistics::{Statistics, float},
    },
};

/// On the store, a type is scanned whole if it fills less than so many pages: a page would need the hops of too large a share of all nodes.
const RARE_TYPE_PAGES: f64 = 32.0;

/// How few nodes the text of a pattern suggests, from the fewest on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Selectivity {
    Identity,
    LabelAndKey,
    Key,
    LabelAndRange,
    Label,
    Any,
}

/// A step, and the keys that order what it finds for a row.
type SortedStep = (Step, Vec<Expr>);

impl Solver<'_> {
    /// `statistics` are those of a projection.
    pub(super) fn run_sorted(&mut self, page: Page, statistics: Option<Statistics<'_>>) {
        let canonical = self.canonical_steps();
        let Some(steps) = self.cheaper_steps(&canonical, page.rows, statistics) else {
            return self.run_lazily(canonical, page.bound.as_ref());
        };
        let searches = self.searches().into_iter().flat_map(|(_, keys)| keys);
        let keys = canonical.into_iter().flat_map(|(_, keys)| keys).chain(searches).collect();
        let first = self.plan.len();
        self.run(&steps);
        self.sort_each(first, keys, page.bound);
    }

    fn run_lazily(&mut self, mut steps: Vec<SortedStep>, bound: Option<&Expr>) {
        let (searches_from, last) = (steps.len(), steps.len() + self.searches().len());
        steps.extend(self.searches());
        self.check_bound_nodes();
        for (place, (step, keys)) in steps.into_iter().enumerate() {
            if place >= searches_from {
                self.bind_paths();
            }
            let first = self.plan.len();
            self.take(step);
            if let Operator::ExpandMany { expand, .. } = &mut self.plan[first] {
                expand.is_sorted = true;
                let plan = self.plan.split_off(first);
                self.plan.push(Operator::Ordered { plan, order: RowOrder::InputPrefix });
            } else if !keys.is_empty() {
                let drops_rows = !(self.pattern.conditions.is_empty()
                    && self.pattern.subqueries.is_empty()
                    && self.rechecks.is_empty());
                self.sort_each(first, keys, bound.filter(|_| place + 1 == last && !drops_rows).cloned());
            }
        }
        self.bind_paths();
        self.check_whole_match();
    }

    /// Sorts what the operators from `first` on find for each row.
    fn sort_each(&mut self, first: usize, keys: Vec<Expr>, limit: Option<Expr>) {
        let mut plan = self.plan.split_off(first);
        let keys = keys.into_iter().map(|value| SortKey { value, is_descending: false }).collect();
        plan.push(Operator::Sort { keys, limit });
        self.plan.push(Operator::SortEach { plan, order: RowOrder::InputPrefix });
    }

    /// The steps for all but the shortest paths. They must not depend on the schema or on statistics.
    fn canonical_steps(&self) -> Vec<SortedStep> {
        let (nodes, edges) = (&self.pattern.nodes, &self.pattern.relationships);
        let selectivities = Vec::from_iter((0..nodes.len()).map(|node| self.selectivity(node)));
        let mut is_known = Vec::from_iter(nodes.iter().map(|node| node.is_bound));
        let mut open = Vec::from_iter(
            (0..edges.len()).filter(|edge| edges[*edge].is_bound || edges[*edge].shortest.is_none()),
        );
        let mut steps = Vec::new();
        loop {
            let ranked = open.iter().enumerate().filter_map(|(rank, place)| {
                let edge = &edges[*place];
                let far = match (edge.is_bound, is_known[edge.left], is_known[edge.right]) {
                    (true, ..) | (_, true, true) => None,
                    (_, true, false) => Some(selectivities[edge.right]),
                    (_, false, true) => Some(selectivities[edge.left]),
                    (_, false, false) => return None,
                };
                Some((!edge.is_bound, edge.length.is_some(), far, rank))
            });
            if let Some((.., rank)) = ranked.min() {
                let place = open.remove(rank);
                let (edge, found) = (&edges[place], Expr::Slot(edges[place].slot));
                let keys = match edge.length {
                    _ if edge.is_bound => vec![Expr::Slot(nodes[edge.left].slot)],
                    None => vec![found],
                    Some(_) if is_known[edge.left] => vec![call("size", found.clone()), found],
                    Some(_) => vec![call("size", found.clone()), call("reverse", found)],
                };
                (is_known[edge.left], is_known[edge.right]) = (true, true);
                steps.push((Step::Follow(place), keys));
            } else if let Some(node) =
                (0..nodes.len()).filter(|node| !is_known[*node]).min_by_key(|node| selectivities[*node])
            {
                is_known[node] = true;
                steps.push((Step::Start(node), vec![Expr::Slot(nodes[node].slot)]));
            } else {
                return steps;
            }
        }
    }

    /// The steps for the shortest paths, which come last.
    fn searches(&self) -> Vec<SortedStep> {
        let edges = self.pattern.relationships.iter().enumerate().filter(|(_, edge)| !edge.is_bound);
        let searches = edges.filter_map(|(place, edge)| {
            let key = (edge.shortest? == Shortest::All).then_some(Expr::Slot(edge.slot));
            Some((Step::Follow(place), Vec::from_iter(key)))
        });
        searches.collect()
    }

    fn selectivity(&self, place: usize) -> Selectivity {
        let node = &self.pattern.nodes[place];
        let predicates = self.pattern.conditions.iter().flat_map(Predicate::all_of);
        let tests = Vec::from_iter(
            predicates.filter(|own| own.slot == node.slot && self.is_ready(own.value)).map(|own| own.test),
        );
        let has_key = node.equal.iter().any(|(_, value)| self.is_ready(value))
            || tests.iter().any(|test| matches!(test, Test::Equal | Test::OneOf));
        match (node.labels.is_empty(), has_key) {
            _ if self.ids(place).is_some() => Selectivity::Identity,
            (false, true) => Selectivity::LabelAndKey,
            (true, true) => Selectivity::Key,
            (false, false) if tests.iter().any(|test| *test != Test::IsNotNull) => Selectivity::LabelAndRange,
            (false, false) => Selectivity::Label,
            (true, false) => Selectivity::Any,
        }
    }

    /// The steps to begin with, if all matches cost less than the first `rows` in canonical order.
    fn cheaper_steps(
        &self,
        canonical: &[SortedStep],
        rows: f64,
        statistics: Option<Statistics<'_>>,
    ) -> Option<Vec<Step>> {
        let canonical = Vec::from_iter(canonical.iter().map(|(step, _)| *step));
        let is_unbounded =
            self.pattern.relationships.iter().any(|edge| {
                edge.shortest.is_none() && edge.length.is_some_and(|length| length.max.is_none())
            });
        if is_unbounded || canonical.len() < 2 {
            return None;
        }
        if let Some(statistics) = statistics {
            return cheaper_than_canonical(&self.pattern, statistics, &canonical, rows);
        }
        let (Step::Start(first), best) = (canonical[0], self.next_node()?) else { return None };
        let [many, few] = [first, best].map(|node| {
            let counts =
                self.pattern.nodes[node].labels.iter().map(|label| self.count(Counted::Nodes(label)));
            float(counts.min().unwrap_or(u64::MAX))
        });
        // If each of the few nodes has a match, one in `many / few` of the others has.
        let is_rarer = few < many && few * few < rows * many;
        let has_better_index = self.rank(best) < self.rank(first).min(Self::INDEX_RANK + 1);
        let has_rare_type = (self.relationship_to_scan(best))
            .is_some_and(|edge| float(self.relationships_like(edge)) < RARE_TYPE_PAGES * rows);
        (has_better_index || is_rarer || has_rare_type).then(Vec::new)
    }
}

fn call(name: &str, argument: Expr) -> Expr {
    Expr::Call(function(name).expect("a built-in function"), vec![argument])
}
