//! Join ordering: chooses the order in which the parts of a pattern are matched.
//!
//! On a projection, [`search`] finds the cheapest order. On a store, which has only rough counts, the choice is greedy: the most
//! selective node first, then from node to node. Either way a condition is checked as soon as it can be.
//!
//! Three things keep the result independent of that order. A non-deterministic condition waits for the whole match. One that
//! fails on a partial match lets it pass, and is checked again on the whole. Shortest paths come last, when all that
//! their conditions read is bound.

mod search;
mod shortest;
mod sorted;

use std::{collections::BTreeSet, sync::Arc};

use self::search::{Step, cheapest_order};
use crate::{
    graph::Schema,
    model::requests::{Counted, Unread},
    parser::ast::{LabelExpression, Quantifier},
    plan::{
        Access, Expand, Expr, Operator, Pattern, PatternNode, PatternPath, PatternRelationship, Plan,
        Properties, RowOrder, Segment, Slot, SlotSet, StepCondition, live_slots,
        predicate::{Predicate, Test},
        row_order::reorders,
        statistics::Statistics,
    },
    projection::Projection,
};

/// A cardinality estimator.
type Estimate<'a> = &'a dyn Fn(Counted<'_>) -> Option<u64>;

/// What is known of the graph that patterns are solved for.
#[derive(Clone, Copy)]
pub(crate) struct Planner<'a> {
    pub(crate) schema: &'a Schema,
    pub(crate) estimate: Estimate<'a>,
    pub(crate) projection: Option<&'a Projection>,
}

impl Planner<'_> {
    /// Replaces each pattern by operators that find it. `needed` are the slots that are read after the plan.
    pub(crate) fn solve(self, plan: &mut Plan, needed: SlotSet) {
        let mut rest = std::mem::take(plan).into_iter();
        while let Some(mut operator) = rest.next() {
            let needed = match self.projection {
                Some(_) => needed_after(rest.as_slice(), needed),
                None => needed,
            };
            operator.plans_mut().into_iter().for_each(|plan| self.solve(plan, needed));
            let Operator::Match(pattern) = operator else {
                plan.push(operator);
                continue;
            };
            let (order, page, first) = (pattern.order, pattern.page.clone(), plan.len());
            let mut solver = Solver::new(pattern, self.schema, self.estimate, plan);
            solver.sort_conditions();
            if let Some(page) = page {
                solver.run_sorted(page, self.projection.map(Statistics::Projection));
                continue;
            }
            let steps = self.projection.and_then(|projection| {
                cheapest_order(&solver.pattern, Statistics::Projection(projection), needed)
            });
            solver.run(&steps.unwrap_or_default());
            if let Some(unordered) =
                plan[first..].iter().position(reorders).filter(|_| order != RowOrder::Any)
            {
                let inner = plan.split_off(first + unordered);
                plan.push(Operator::Ordered { plan: inner, order });
            }
        }
    }
}

/// The slots that the rest of a plan reads, or passes on to where `needed` are read.
fn needed_after(rest: &[Operator], needed: SlotSet) -> SlotSet {
    let kept = rest.iter().filter_map(|operator| match operator {
        Operator::Project { keep, .. } | Operator::Aggregate { keep, .. } => Some(*keep),
        _ => None,
    });
    let passed = needed.below(kept.min().unwrap_or(SlotSet::WIDTH));
    passed.union(live_slots(rest, SlotSet::WIDTH, 0).into_iter().collect())
}

struct Solver<'a> {
    schema: &'a Schema,
    estimate: Estimate<'a>,
    plan: &'a mut Plan,
    pattern: Pattern,
    /// Slots that the pattern fills, and has not filled yet.
    missing: BTreeSet<Slot>,
    /// Relationships that are found, by their place in the pattern.
    found: BTreeSet<usize>,
    /// The slots of its nodes and relationships.
    entities: BTreeSet<Slot>,
    /// The conditions that were checked speculatively.
    rechecks: Vec<Expr>,
}

impl<'a> Solver<'a> {
    /// The highest [rank](Self::rank) of a node that an index finds.
    const INDEX_RANK: usize = 2;

    fn new(pattern: Pattern, schema: &'a Schema, estimate: Estimate<'a>, plan: &'a mut Plan) -> Self {
        let nodes = pattern.nodes.iter().filter(|node| !node.is_bound).map(|node| node.slot);
        // Conditions on a bound relationship wait until its type is checked.
        let edges = pattern.relationships.iter().map(|edge| edge.slot);
        let routes = pattern.relationships.iter().filter_map(|edge| edge.route);
        let paths = pattern.paths.iter().map(|path| path.slot);
        let missing = nodes.chain(edges).chain(routes).chain(paths).collect();
        let entities = pattern
            .nodes
            .iter()
            .map(|node| node.slot)
            .chain(pattern.relationships.iter().map(|edge| edge.slot))
            .collect();
        Self {
            schema,
            estimate,
            plan,
            pattern,
            missing,
            found: BTreeSet::new(),
            entities,
            rechecks: Vec::new(),
        }
    }

    /// Takes some steps, and chooses the others greedily.
    fn run(&mut self, steps: &[Step]) {
        self.check_bound_nodes();
        steps.iter().for_each(|step| self.take(*step));
        loop {
            if let Some(edge) = self.next_relationship() {
                self.follow(edge);
            } else if let Some(node) = self.next_node() {
                match self.relationship_to_scan(node) {
                    Some(edge) => self.scan_relationship(edge),
                    None => self.start(node),
                }
            } else {
                break;
            }
            self.check();
        }
        self.bind_paths();
        for edge in 0..self.pattern.relationships.len() {
            if !self.found.contains(&edge) {
                self.follow(edge);
                self.bind_paths();
            }
        }
        self.check_whole_match();
    }

    fn check_bound_nodes(&mut self) {
        for node in 0..self.pattern.nodes.len() {
            if self.pattern.nodes[node].is_bound {
                self.check_bound_node(node);
            }
        }
        self.check();
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Start(node) => self.start(node),
            Step::Follow(edge) => self.follow(edge),
            Step::Scan(edge) => self.scan_relationship(edge),
        }
        self.check();
    }

    fn check_whole_match(&mut self) {
        let filter = |conditions: &mut Vec<Expr>| {
            (!conditions.is_empty()).then(|| Operator::Filter(std::mem::take(conditions)))
        };
        self.plan.extend(filter(&mut self.pattern.conditions));
        self.plan.extend(self.pattern.subqueries.drain(..).flat_map(|subquery| subquery.plan));
        self.plan.extend(filter(&mut self.rechecks));
    }

    /// Binds the paths whose parts are found, and checks the conditions on them.
    fn bind_paths(&mut self) {
        for path in std::mem::take(&mut self.pattern.paths) {
            if path
                .segments
                .iter()
                .any(|(Segment::Step(slot, _) | Segment::Route(slot))| self.missing.contains(slot))
            {
                self.pattern.paths.push(path);
            } else {
                self.missing.remove(&path.slot);
                self.plan.push(Operator::BindPath(path));
            }
        }
        self.check();
    }

    /// Gives each node the conditions that the graph can evaluate itself.
    fn sort_conditions(&mut self) {
        for condition in std::mem::take(&mut self.pattern.conditions) {
            if let Expr::Labels(subject, LabelExpression::Label(label)) = &condition
                && let Expr::Slot(slot) = **subject
                && let Some(node) = self.missing_node(slot)
            {
                self.pattern.nodes[node].labels.push(Arc::clone(label));
            } else {
                self.pattern.conditions.push(condition);
            }
        }
        self.sort_equalities();
    }

    /// Gives a missing node the equalities whose values are known. One between two missing nodes goes to the later.
    fn sort_equalities(&mut self) {
        for condition in std::mem::take(&mut self.pattern.conditions) {
            // The value of a seek has no row to defer its error with, so it waits for the hops that may rule its row out.
            let usable = |own: &Predicate<'_>| {
                own.test == Test::Equal
                    && own.is_whole
                    && self.is_ready(own.value)
                    && !(own.value.may_fail_on(&self.entities) && self.has_open_hops())
            };
            let mut predicates = Predicate::all_of(&condition).into_iter().filter(usable);
            match predicates.find_map(|own| Some((self.missing_node(own.slot)?, own))) {
                Some((node, own)) => {
                    self.pattern.nodes[node].equal.push((Arc::clone(own.property), own.value.clone()));
                }
                None => self.pattern.conditions.push(condition),
            }
        }
    }

    fn has_open_hops(&self) -> bool {
        self.pattern.relationships.iter().any(|edge| {
            edge.shortest.is_none()
                && self.missing.contains(&edge.slot)
                && (self.is_known(edge.left) || self.is_known(edge.right))
        })
    }

    fn missing_node(&self, slot: Slot) -> Option<usize> {
        self.missing
            .contains(&slot)
            .then(|| self.pattern.nodes.iter().position(|node| node.slot == slot))
            .flatten()
    }

    fn is_ready(&self, expr: &Expr) -> bool {
        expr.slots().is_disjoint(&self.missing) && !expr.is_volatile()
    }

    /// Checks what can be checked by now.
    fn check(&mut self) {
        let conditions = std::mem::take(&mut self.pattern.conditions);
        let (ready, later): (Vec<_>, Vec<_>) =
            conditions.into_iter().partition(|condition| self.is_ready(condition));
        self.pattern.conditions = later;
        self.sort_equalities();
        let ready = Vec::from_iter(ready.into_iter().map(|condition| self.speculate(condition)));
        if !ready.is_empty() {
            self.plan.push(Operator::Filter(ready));
        }
    }

    /// Defers the errors of a condition while something else may still rule its row out.
    fn speculate(&mut self, condition: Expr) -> Expr {
        // A later condition may rely on a guard that has been deferred.
        let is_final =
            self.missing.is_empty() && self.pattern.subqueries.is_empty() && self.rechecks.is_empty();
        if is_final
            || condition.is_boolean() && !condition.may_fail_on(&self.entities)
            || condition.slots().is_disjoint(&self.entities)
        {
            return condition;
        }
        self.rechecks.push(Expr::Recheck(condition.clone().into()));
        Expr::Speculative(condition.into(), Some(true))
    }

    /// Turns a node's labels and properties into conditions, because it is already bound or was found without them.
    fn check_node(&mut self, node: usize) {
        let PatternNode { slot, labels, equal, .. } = &mut self.pattern.nodes[node];
        let slot = *slot;
        let labels = std::mem::take(labels).into_iter().map(LabelExpression::Label).collect::<Vec<_>>();
        let equal = std::mem::take(equal);
        if !labels.is_empty() {
            self.pattern
                .conditions
                .insert(0, Expr::Labels(Expr::Slot(slot).into(), LabelExpression::And(labels)));
        }
        self.check_properties(slot, equal);
    }

    /// A bound variable may be null, and then matches nothing.
    fn check_bound_node(&mut self, node: usize) {
        let conditions = self.pattern.conditions.len();
        self.check_node(node);
        let mut edges = self
            .pattern
            .relationships
            .iter()
            .filter(|edge| edge.left == node || edge.right == node)
            .peekable();
        // A plain hop drops such a row by itself.
        let is_left_by_hops =
            edges.peek().is_some() && edges.all(|edge| !edge.is_bound && edge.length.is_none());
        if !is_left_by_hops || self.pattern.conditions.len() > conditions {
            self.pattern.conditions.insert(0, Expr::IsNode(self.pattern.nodes[node].slot));
        }
    }

    /// Equalities become conditions. Those with plain values come right after the labels, and so guard the other conditions.
    fn check_properties(&mut self, slot: Slot, equal: Properties) {
        let is_plain = |value: &Expr| match value {
            Expr::Property(owner, _) => matches!(**owner, Expr::Slot(_) | Expr::Parameter(_)),
            _ => matches!(value, Expr::Constant(_) | Expr::Parameter(_) | Expr::Slot(_)),
        };
        let (plain, others): (Vec<_>, Vec<_>) = equal.into_iter().partition(|(_, value)| is_plain(value));
        let condition = |(name, value)| Expr::property_equals(slot, name, value);
        let conditions = &mut self.pattern.conditions;
        let guards =
            conditions.iter().take_while(|guard| matches!(guard, Expr::IsNode(_) | Expr::Labels(..))).count();
        conditions.splice(guards..guards, plain.into_iter().map(condition));
        conditions.extend(others.into_iter().map(condition));
    }

    /// The relationship to follow next: one that starts at a node that is known.
    fn next_relationship(&self) -> Option<usize> {
        let edges =
            self.pattern.relationships.iter().enumerate().filter(|(place, _)| !self.found.contains(place));
        let ranked = edges.filter_map(|(place, edge)| {
            let [left, right] = [edge.left, edge.right].map(|end| self.is_known(end));
            let many = usize::from(edge.length.is_some()) * 16;
            match (edge.is_bound, left, right) {
                (true, ..) => Some((0, place)),
                _ if edge.shortest.is_some() => None,
                (_, true, true) => Some((1 + many, place)),
                (_, true, false) => Some((2 + many + self.rank(edge.right), place)),
                (_, false, true) => Some((2 + many + self.rank(edge.left), place)),
                (_, false, false) => None,
            }
        });
        best(ranked.take(self.candidates_max()), |place| self.relationships_like(place))
    }

    fn candidates_max(&self) -> usize {
        if self.pattern.has_narrow_search { Pattern::NARROW_CANDIDATES } else { usize::MAX }
    }

    fn is_known(&self, node: usize) -> bool {
        !self.missing.contains(&self.pattern.nodes[node].slot)
    }

    /// The node to begin with.
    fn next_node(&self) -> Option<usize> {
        let nodes = (0..self.pattern.nodes.len()).filter(|node| !self.is_known(*node));
        best(nodes.take(self.candidates_max()).map(|node| (self.rank(node), node)), |node| {
            let labels =
                self.pattern.nodes[node].labels.iter().map(|label| self.count(Counted::Nodes(label)));
            let edges = self.pattern.relationships.iter().enumerate();
            let edges = edges.filter(|(_, edge)| edge.left == node || edge.right == node);
            labels
                .min()
                .or_else(|| edges.map(|(place, _)| self.relationships_like(place)).min())
                .unwrap_or(u64::MAX)
        })
    }

    fn count(&self, counted: Counted<'_>) -> u64 {
        (self.estimate)(counted).unwrap_or(u64::MAX)
    }

    /// How many relationships have the types of one of the pattern.
    fn relationships_like(&self, place: usize) -> u64 {
        let kinds = self.pattern.relationships[place].kinds.iter();
        kinds
            .map(|kind| self.count(Counted::Relationships(kind)))
            .reduce(u64::saturating_add)
            .unwrap_or(u64::MAX)
    }

    /// A node's selectivity class. A smaller rank means fewer nodes.
    fn rank(&self, node: usize) -> usize {
        if self.ids(node).is_some() {
            return 0;
        }
        let node = &self.pattern.nodes[node];
        let has_value = node.equal.iter().any(|(_, value)| self.is_ready(value));
        let index = self.index(node).or_else(|| self.one_of(node).map(|found| found.index));
        match index {
            Some(Access::Unique(_)) => 1,
            Some(_) => Self::INDEX_RANK,
            None if has_value && !node.labels.is_empty() => 3,
            None if !node.labels.is_empty() => 4,
            None if has_value => 5,
            None => 6,
        }
    }

    /// The best index for a node.
    fn index(&self, node: &PatternNode) -> Option<Access> {
        let fits =
            |name: &Arc<str>| node.equal.iter().any(|(other, value)| other == name && self.is_ready(value));
        let indexes = self.schema.indexes.iter().filter(|index| {
            index.progress >= 1.0 && node.labels.contains(&index.label) && index.properties.iter().all(fits)
        });
        let best = indexes.max_by_key(|index| (index.is_unique, index.properties.len())).map(Access::by);
        let has_value = node.equal.iter().any(|(name, _)| fits(name));
        best.or_else(|| (self.finds_values(node) && has_value).then_some(Access::Value))
    }

    fn finds_values(&self, node: &PatternNode) -> bool {
        self.schema.finds_any_value && !node.labels.is_empty()
    }

    /// The condition that a property is in a list, where an index can look up its items.
    fn one_of(&self, node: &PatternNode) -> Option<OneOf> {
        self.pattern.conditions.iter().enumerate().find_map(|(place, condition)| {
            let Expr::In(item, list) = condition else { return None };
            let Expr::Property(owner, name) = &**item else { return None };
            if **owner != Expr::Slot(node.slot) || !self.is_ready(list) {
                return None;
            }
            let mut indexes = self.schema.indexes.iter().filter(|index| {
                index.progress >= 1.0
                    && node.labels.contains(&index.label)
                    && index.properties[..] == [Arc::clone(name)]
            });
            let index = indexes.next().map(Access::by);
            let index = index.or_else(|| self.finds_values(node).then_some(Access::Value))?;
            Some(OneOf { place, name: Arc::clone(name), list: Expr::clone(list), index })
        })
    }

    /// The condition that names a node's element id, by its place.
    fn ids(&self, node: usize) -> Option<(usize, Expr)> {
        let slot = self.pattern.nodes[node].slot;
        self.pattern.conditions.iter().enumerate().find_map(|(place, condition)| {
            let (_, ids) =
                condition.as_element_ids().filter(|(own, ids)| *own == slot && self.is_ready(ids))?;
            Some((place, ids))
        })
    }

    /// Finds a node without another one.
    fn start(&mut self, node: usize) {
        let slot = self.pattern.nodes[node].slot;
        if let Some((place, ids)) = self.ids(node) {
            self.pattern.conditions.remove(place);
            self.plan.push(Operator::FindNodes { slot, ids });
            self.missing.remove(&slot);
            self.check_node(node);
            return;
        }
        let mut access = self.index(&self.pattern.nodes[node]);
        let mut one_of = None;
        if access.is_none()
            && let Some(found) = self.one_of(&self.pattern.nodes[node])
        {
            self.pattern.conditions.remove(found.place);
            (one_of, access) = (Some((found.name, found.list)), Some(found.index));
        }
        let has_label = !self.pattern.nodes[node].labels.is_empty();
        let access = access.unwrap_or(if has_label { Access::Label } else { Access::All });
        let (mut labels, equal) = self.take_filter(node, false);
        // The graph scans the first label.
        labels.sort_by_key(|label| self.count(Counted::Nodes(label)));
        let is_constant = one_of.is_none() && equal.iter().all(|(_, value)| value.slots().is_empty());
        self.plan.push(if is_constant {
            Operator::ScanNodes { slot, labels, equal, access, is_sorted: false }
        } else {
            Operator::SeekNodes { slot, labels, equal, one_of, access }
        });
        self.missing.remove(&slot);
    }

    /// If no node is restricted, a scan of relationships finds only those that have any.
    fn relationship_to_scan(&self, node: usize) -> Option<usize> {
        if self.rank(node) != 6 {
            return None;
        }
        let edges = self.pattern.relationships.iter().enumerate().filter(|&(place, edge)| {
            let is_plain =
                edge.length.is_none() && edge.shortest.is_none() && !edge.is_bound && edge.left != edge.right;
            let other = if edge.left == node { edge.right } else { edge.left };
            !self.found.contains(&place)
                && is_plain
                && (edge.left == node || edge.right == node)
                && !self.is_known(other)
                && self.rank(other) == 6
        });
        best(edges.map(|(place, _)| (0, place)), |place| self.relationships_like(place))
    }

    fn scan_relationship(&mut self, place: usize) {
        let PatternRelationship { left, right, .. } = self.pattern.relationships[place];
        self.check_node(left);
        self.check_node(right);
        let expand = Expand { is_scanned: true, ..self.expand(place, left, false) };
        self.plan.push(Operator::ScanRelationships(expand));
        self.arrive(place);
    }

    fn follow(&mut self, place: usize) {
        let edge = &self.pattern.relationships[place];
        let (left, right) = (edge.left, edge.right);
        if edge.is_bound {
            let expand = self.expand(place, left, true);
            self.plan.push(Operator::Endpoints(expand));
            // Ends that were known are compared, new ones are checked.
            for node in [left, right] {
                self.check_node(node);
            }
            return self.arrive(place);
        }
        let from = if self.is_known(left) { left } else { right };
        let (length, shortest, allows_cycles) = (edge.length, edge.shortest, edge.allows_cycles);
        let expand = self.expand(place, from, false);
        let operator = match (length, shortest) {
            (None, None) => Operator::Expand(expand),
            (Some(length), None) => Operator::ExpandMany { expand, length },
            (length, Some(kind)) => {
                Operator::ShortestPath(Box::new(self.shortest_path(expand, length, kind, allows_cycles)))
            }
        };
        self.plan.push(operator);
        self.arrive(place);
    }

    /// A relationship as seen from one of its ends.
    fn expand(&mut self, place: usize, from: usize, is_bound: bool) -> Expand {
        let edge = self.pattern.relationships[place].clone();
        let found = self.found.iter().map(|other| &self.pattern.relationships[*other]);
        let others = found.filter(|other| edge.must_differ_from(other)).map(|other| other.slot).collect();
        let PatternRelationship {
            slot: relationship,
            left,
            right,
            direction,
            kinds,
            properties,
            route,
            length,
            ..
        } = edge;
        let is_reversed = from != left;
        let to = if is_reversed { left } else { right };
        let (is_from_bound, into) = (self.is_known(from), self.is_known(to));
        let (labels, equal) =
            if into || is_bound { (Vec::new(), Vec::new()) } else { self.take_filter(to, true) };
        let direction = if is_reversed { direction.reversed() } else { direction };
        let [from, to] = [from, to].map(|node| self.pattern.nodes[node].slot);
        let each = if length.is_some() { self.step_conditions(relationship, route) } else { Vec::new() };
        Expand {
            from,
            relationship,
            to,
            is_from_bound,
            into,
            direction,
            kinds,
            properties,
            labels,
            equal,
            others,
            each,
            route,
            is_list: length.is_some(),
            is_reversed,
            is_scanned: false,
            is_reachability: false,
            is_sorted: false,
            wanted: None,
            unread: Unread::default(),
        }
    }

    /// The per-step conditions that follow from conditions on a path. They are checked again for the whole path.
    fn step_conditions(&self, relationships: Slot, route: Option<Slot>) -> Vec<StepCondition> {
        let conditions = self.pattern.conditions.iter().filter_map(|condition| {
            let Expr::Quantifier { kind, slot, list, condition } = condition else { return None };
            let truth = match kind {
                Quantifier::All => true,
                Quantifier::None => false,
                Quantifier::Any | Quantifier::Single => return None,
            };
            let is_of_nodes = self.lists_nodes(list, relationships, route)?;
            self.is_ready(condition).then(|| StepCondition {
                slot: *slot,
                condition: Expr::Speculative(condition.clone(), Some(truth)),
                truth,
                is_of_nodes,
            })
        });
        conditions.collect()
    }

    /// Whether a list has all nodes of a variable-length relationship, or else all its steps. `None`: neither.
    fn lists_nodes(&self, list: &Expr, relationships: Slot, route: Option<Slot>) -> Option<bool> {
        let Expr::Call(function, arguments) = list else {
            return (*list == Expr::Slot(relationships)).then_some(false);
        };
        let route = Segment::Route(route?);
        let is_argument =
            |path: &PatternPath| arguments[..] == [Expr::Slot(path.slot)] && path.segments.contains(&route);
        (matches!(function.name, "nodes" | "relationships") && self.pattern.paths.iter().any(is_argument))
            .then_some(function.name == "nodes")
    }

    /// A node's filter, from the values that are bound so far; the rest become conditions. `shared`: it must be the same for all rows.
    fn take_filter(&mut self, node: usize, shared: bool) -> (Vec<Arc<str>>, Properties) {
        let PatternNode { slot, labels, equal, .. } = &mut self.pattern.nodes[node];
        let slot = *slot;
        let (labels, equal) = (std::mem::take(labels), std::mem::take(equal));
        let can_help = |value: &Expr| {
            !value.is_volatile() && if shared { value.slots().is_empty() } else { self.is_ready(value) }
        };
        let (now, later): (Vec<_>, Vec<_>) = equal.into_iter().partition(|(_, value)| can_help(value));
        self.check_properties(slot, later);
        (labels, now)
    }

    /// Marks a relationship and its ends as matched.
    fn arrive(&mut self, place: usize) {
        let edge = &self.pattern.relationships[place];
        self.found.insert(place);
        self.missing.remove(&edge.slot);
        for node in [edge.left, edge.right] {
            self.missing.remove(&self.pattern.nodes[node].slot);
        }
        if let Some(route) = edge.route {
            self.missing.remove(&route);
        }
    }
}

/// The position with the lowest rank. Cardinalities are requested only to break ties.
fn best(ranked: impl Iterator<Item = (usize, usize)>, count: impl Fn(usize) -> u64) -> Option<usize> {
    ranked.min_by(|a, b| a.0.cmp(&b.0).then_with(|| count(a.1).cmp(&count(b.1)))).map(|(_, place)| place)
}

/// A property that is in a list.
struct OneOf {
    /// The index of the condition in the pattern.
    place: usize,
    name: Arc<str>,
    list: Expr,
    index: Access,
}
