//! Binds the patterns of `MATCH` and of pattern predicates.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    binder::{
        Binder, Type,
        branches::Operand,
        budget::{RANK_UNITS, VARIABLE_UNITS},
        labels::seek_by_dynamic_label,
        numeric_ids::is_id,
        slots_read,
    },
    eval::Kind,
    model::{error::Error, notification::NameKind},
    parser::ast::{self, Comparison, Expression, ExpressionKind, Labels, Name, Quantifier},
    plan::{
        Expr, Operator, Pattern, PatternNode, PatternPath, PatternRelationship, Segment, Slot, StepSubquery,
        SubqueryCondition,
    },
};

/// Whether a pattern may introduce variables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NewNames {
    Allowed,
    /// A pattern predicate may use only bound variables.
    Refused,
}

/// A pattern under construction.
#[derive(Default)]
struct Builder<'p> {
    pattern: Pattern,
    /// The place of each node in the pattern.
    places: BTreeMap<Slot, usize>,
    /// Relationships that this clause has named.
    relationships: BTreeSet<&'p str>,
    /// Properties are bound after all names, since they may use any of them.
    nodes: Vec<(usize, &'p Expression)>,
    edges: Vec<(usize, &'p Expression)>,
    conditions: Vec<&'p Expression>,
    /// Label expressions that no operator filters by: for a slot, and whether that holds a list.
    labels: Vec<(Slot, bool, &'p Labels)>,
}

impl Binder<'_> {
    /// Finds patterns for which a condition holds.
    pub(super) fn find(
        &mut self,
        patterns: &[ast::Pattern],
        condition: Option<&Expression>,
        names: NewNames,
    ) -> Result<(), Error> {
        let mut conditions = Vec::new();
        condition.into_iter().for_each(|condition| conjuncts(condition, &mut conditions));
        self.check_guards(patterns, &mut conditions)?;
        match patterns.iter().find(|pattern| pattern.selector.is_some()) {
            Some(pattern) if patterns.len() > 1 => {
                let message = "A pattern with SHORTEST or ANY is the only one of its MATCH: put the others into another";
                Err(Error::syntax("UnexpectedSyntax", pattern.at, message))
            }
            Some(pattern) => self.find_selected(pattern, conditions),
            None if let [only] = patterns
                && names == NewNames::Allowed
                && self.needs_search(only, &conditions)
                && self.try_path_search(only, ast::Selector::ALL, &conditions) =>
            {
                Ok(())
            }
            None if patterns.iter().any(ast::Pattern::is_quantified) => {
                self.find_quantified(patterns, conditions)
            }
            None => self.find_plain(patterns, conditions, names),
        }
    }

    /// Finds patterns that the planner can order as it likes.
    pub(super) fn find_plain(
        &mut self,
        patterns: &[ast::Pattern],
        outer: Vec<&Expression>,
        names: NewNames,
    ) -> Result<(), Error> {
        let (first, mut builder) = (self.scope.width, Builder::default());
        for pattern in patterns {
            self.pattern(&mut builder, pattern, names)?;
        }
        let Builder { mut pattern, nodes, edges, mut conditions, labels, .. } = builder;
        let width = self.scope.width;
        for (slot, is_list, labels) in labels {
            let item = if is_list { self.scope.slot() } else { slot };
            let (plan, mut test) = self.capture(|binder| binder.label_test(&Expr::Slot(item), labels))?;
            if is_list {
                test = Expr::Quantifier {
                    kind: Quantifier::All,
                    slot: item,
                    list: Expr::Slot(slot).into(),
                    condition: test.into(),
                };
            }
            add_condition(&mut pattern, (plan, test), width, None);
        }
        // Such a value is not known before the search, so its equality is a condition on the match.
        let reads_pattern = |(plan, value): &Operand| slots_read(plan, value, width).last() >= Some(&first);
        for (node, map) in nodes {
            for (name, value) in entries(map)? {
                self.usage.add_name(NameKind::Property, name, map.at);
                let (name, operand) = (Arc::clone(name), self.operand(value)?);
                if !operand.0.is_empty() && reads_pattern(&operand) {
                    let condition = Expr::property_equals(pattern.nodes[node].slot, name, operand.1);
                    add_condition(&mut pattern, (operand.0, condition), width, None);
                } else {
                    self.plan.extend(operand.0);
                    pattern.nodes[node].equal.push((name, operand.1));
                }
            }
        }
        for (edge, map) in edges {
            for (name, value) in entries(map)? {
                self.usage.add_name(NameKind::Property, name, map.at);
                let (name, operand) = (Arc::clone(name), self.operand(value)?);
                if reads_pattern(&operand) || operand.1.is_volatile() {
                    let condition = self.each_has_property(&pattern.relationships[edge], name, operand.1);
                    add_condition(&mut pattern, (operand.0, condition), width, None);
                } else {
                    self.plan.extend(operand.0);
                    pattern.relationships[edge].properties.push((name, operand.1));
                }
            }
        }
        conditions.extend(outer);
        self.seek_by_numeric_ids(&mut pattern, &mut conditions, first..width)?;
        let has_shortest = patterns.iter().any(|pattern| pattern.shortest.is_some());
        for condition in conditions {
            let operand = self.capture(|binder| binder.condition(condition))?;
            let step = if has_shortest && !operand.0.is_empty() {
                self.step_subquery(condition, width)?
            } else {
                None
            };
            add_condition(&mut pattern, operand, width, step);
        }
        self.spend_on_pattern(&mut pattern, patterns.first().map_or(0, |pattern| pattern.at))?;
        if let [first, _, ..] = patterns {
            self.usage.add_pattern(&pattern, first.at);
        }
        self.plan.extend(seek_by_dynamic_label(&mut pattern, first));
        self.plan.push(Operator::Match(pattern));
        Ok(())
    }

    /// Charges the search for a join order: each step ranks the parts that are left, and looks at all conditions.
    pub(super) fn spend_on_pattern(&self, pattern: &mut Pattern, at: usize) -> Result<(), Error> {
        let parts = pattern.nodes.len() + pattern.relationships.len();
        let values = pattern.nodes.iter().flat_map(|node| &node.equal).map(|(_, value)| value);
        let labels: usize = pattern.nodes.iter().map(|node| node.labels.len()).sum();
        let size = labels
            + pattern.subqueries.len()
            + values.chain(&pattern.conditions).map(Expr::size).sum::<usize>();
        let rank = RANK_UNITS + pattern.relationships.len() + pattern.conditions.len();
        let search = |step: usize| parts.saturating_mul(step.saturating_add(4 * size * VARIABLE_UNITS));
        if !self.budget.affords_search(search(parts.saturating_mul(rank))) {
            pattern.has_narrow_search = true;
            self.budget.spend(search(Pattern::NARROW_CANDIDATES * rank + parts * VARIABLE_UNITS));
        }
        self.check_budget(at)
    }

    /// The condition that a relationship, or each step of a variable-length one, has a property.
    fn each_has_property(&mut self, edge: &PatternRelationship, name: Arc<str>, value: Expr) -> Expr {
        if edge.length.is_none() {
            return Expr::property_equals(edge.slot, name, value);
        }
        let slot = self.scope.slot();
        let condition = Expr::property_equals(slot, name, value).into();
        Expr::Quantifier { kind: Quantifier::All, slot, list: Expr::Slot(edge.slot).into(), condition }
    }

    /// What `all()` or `none()` demands of one item, so that a search can check it at each step.
    fn step_subquery(&mut self, condition: &Expression, width: usize) -> Result<Option<StepSubquery>, Error> {
        let ExpressionKind::Quantifier {
            kind: kind @ (Quantifier::All | Quantifier::None),
            variable,
            list,
            condition,
        } = &condition.kind
        else {
            return Ok(None);
        };
        if needs_operators(list) {
            return Ok(None);
        }
        let (list, items) = self.list_operand(list)?;
        let (slot, (mut plan, condition)) = self.with_local(variable, items.item(), |binder| {
            binder.capture(|binder| binder.condition(condition))
        })?;
        let (reads, is_volatile) = (slots_read(&plan, &condition, width), condition.is_volatile());
        plan.push(Operator::Filter(vec![if *kind == Quantifier::All {
            condition
        } else {
            Expr::Not(condition.into())
        }]));
        Ok((!is_volatile).then_some(StepSubquery { list, slot, plan, reads }))
    }

    /// Drops rows for which a condition does not hold.
    pub(super) fn filter(&mut self, condition: &Expression) -> Result<(), Error> {
        let condition = self.condition(condition)?;
        self.plan.push(Operator::Filter(vec![condition]));
        Ok(())
    }

    fn pattern<'p>(
        &mut self,
        builder: &mut Builder<'p>,
        pattern: &'p ast::Pattern,
        names: NewNames,
    ) -> Result<(), Error> {
        pattern.condition.iter().for_each(|condition| conjuncts(condition, &mut builder.conditions));
        let mut left = self.node(builder, &pattern.start, names)?;
        let start = builder.pattern.nodes[left].slot;
        let mut segments = Vec::new();
        for (relationship, node) in &pattern.steps {
            let edge = self.relationship(builder, relationship, names)?;
            let right = self.node(builder, node, names)?;
            let clause = if pattern.is_repeatable { builder.pattern.relationships.len() } else { 0 };
            let mut edge = PatternRelationship {
                left,
                right,
                shortest: pattern.shortest,
                allows_cycles: pattern.selector.is_some(),
                clause,
                ..edge
            };
            if edge.length.is_some() && pattern.variable.is_some() {
                edge.route = Some(self.scope.slot());
            }
            segments.push(match edge.route {
                Some(route) => Segment::Route(route),
                None => Segment::Step(edge.slot, builder.pattern.nodes[right].slot),
            });
            builder.pattern.relationships.push(edge);
            left = right;
        }
        let Some(name) = &pattern.variable else { return Ok(()) };
        if self.scope.names.contains_key(&name.text) {
            return Err(already_bound(name));
        }
        let slot = self.scope.define(&name.text, Type::of(Kind::PATH));
        builder.pattern.paths.push(PatternPath { slot, start, segments });
        Ok(())
    }

    fn node<'p>(
        &mut self,
        builder: &mut Builder<'p>,
        node: &'p ast::NodePattern,
        names: NewNames,
    ) -> Result<usize, Error> {
        let (slot, is_bound) = match &node.variable {
            None => (self.scope.slot(), false),
            Some(name) => match self.scope.names.get(&name.text) {
                Some(variable) if variable.kind.kind.meets(Kind::NODE) => (variable.slot, true),
                Some(variable) => return Err(type_conflict(name, &variable.kind, "a node")),
                None if names == NewNames::Refused => return Err(undefined(&name.text, name.at)),
                None if self.scope.hidden.contains(&name.text) => return Err(ambiguous(&name.text, name.at)),
                None => (self.scope.define(&name.text, Type::of(Kind::NODE)), false),
            },
        };
        let place = *builder.places.entry(slot).or_insert_with(|| {
            builder.pattern.nodes.push(PatternNode { slot, is_bound, labels: Vec::new(), equal: Vec::new() });
            builder.pattern.nodes.len() - 1
        });
        node.labels.iter().for_each(|labels| self.usage.add_labels(NameKind::Label, labels, node.at));
        for term in node.labels.iter().flat_map(Labels::conjuncts) {
            match term {
                Labels::Label(label) => builder.pattern.nodes[place].labels.push(Arc::clone(label)),
                term => builder.labels.push((slot, false, term)),
            }
        }
        builder.nodes.extend(node.properties.iter().map(|properties| (place, properties)));
        builder.conditions.extend(&node.condition);
        Ok(place)
    }

    fn relationship<'p>(
        &mut self,
        builder: &mut Builder<'p>,
        relationship: &'p ast::RelationshipPattern,
        names: NewNames,
    ) -> Result<PatternRelationship, Error> {
        let (wanted, what) = match relationship.length {
            None => (Type::of(Kind::RELATIONSHIP), "a relationship"),
            Some(_) => (Type::list(Type::of(Kind::RELATIONSHIP)), "a list of relationships"),
        };
        let (slot, is_bound) = match &relationship.variable {
            None => (self.scope.slot(), false),
            Some(name) => match self.scope.names.get(&name.text) {
                Some(variable) if !variable.kind.kind.meets(wanted.kind) => {
                    return Err(type_conflict(name, &variable.kind, what));
                }
                Some(_) if builder.relationships.contains(&*name.text) => {
                    let message = format!(
                        "{} is in this pattern twice, but no relationship can be: take two names",
                        name.text
                    );
                    return Err(Error::syntax("RelationshipUniquenessViolation", name.at, message));
                }
                Some(variable) => (variable.slot, true),
                None if names == NewNames::Refused => return Err(undefined(&name.text, name.at)),
                None if self.scope.hidden.contains(&name.text) => return Err(ambiguous(&name.text, name.at)),
                None => (self.scope.define(&name.text, wanted), false),
            },
        };
        builder.relationships.extend(relationship.variable.iter().map(|name| &*name.text));
        // A list that is known is compared with what is found.
        let (slot, is_bound) = if is_bound && relationship.length.is_some() {
            let found = self.scope.slot();
            let is_same = vec![(Comparison::Equal, Expr::Slot(slot))];
            builder.pattern.conditions.push(Expr::Comparison(Expr::Slot(found).into(), is_same));
            (found, false)
        } else {
            (slot, is_bound)
        };
        let edge = builder.pattern.relationships.len();
        builder.edges.extend(relationship.properties.iter().map(|properties| (edge, properties)));
        relationship
            .kinds
            .iter()
            .for_each(|kinds| self.usage.add_labels(NameKind::Type, kinds, relationship.at));
        let kinds = relationship.kinds.as_ref().and_then(Labels::alternatives);
        if let (Some(written), None) = (&relationship.kinds, &kinds) {
            if written.conjuncts().iter().all(|term| matches!(term, Labels::Label(_))) {
                let message = "A relationship has one type: write :A|B for either";
                return Err(Error::syntax("InvalidRelationshipPattern", relationship.at, message));
            }
            builder.labels.push((slot, relationship.length.is_some(), written));
        }
        builder.conditions.extend(&relationship.condition);
        Ok(PatternRelationship {
            slot,
            is_bound,
            left: 0,
            right: 0,
            direction: relationship.direction,
            kinds: kinds.unwrap_or_default(),
            properties: Vec::new(),
            length: relationship.length,
            route: None,
            shortest: None,
            allows_cycles: false,
            clause: 0,
        })
    }
}

/// The entries of a matched pattern's property map.
fn entries(map: &Expression) -> Result<&[(Arc<str>, Expression)], Error> {
    let ExpressionKind::Map(entries) = &map.kind else {
        let message = "A parameter cannot be all properties of a pattern: write {name: $name}";
        return Err(Error::syntax("InvalidParameterUse", map.at, message));
    };
    Ok(entries)
}

/// Adds a condition to a pattern whose slots end at `width`.
fn add_condition(
    pattern: &mut Pattern,
    (mut plan, condition): Operand,
    width: usize,
    step: Option<StepSubquery>,
) {
    if plan.is_empty() {
        return pattern.conditions.push(condition);
    }
    let reads = slots_read(&plan, &condition, width);
    plan.push(Operator::Filter(vec![condition]));
    pattern.subqueries.push(SubqueryCondition { plan, reads, step });
}

/// Splits a condition at its `AND`s.
pub(super) fn conjuncts<'p>(condition: &'p Expression, found: &mut Vec<&'p Expression>) {
    match &condition.kind {
        ExpressionKind::And(items) => items.iter().for_each(|item| conjuncts(item, found)),
        _ => found.push(condition),
    }
}

/// Whether an expression needs earlier operators that read the graph for it.
pub(super) fn needs_operators(expression: &Expression) -> bool {
    let calls_id =
        |part: &Expression| matches!(&part.kind, ExpressionKind::Function { name, .. } if is_id(name));
    reads_graph(expression) || expression.any(&calls_id)
}

/// Whether it reads other entities than those in its variables.
pub(super) fn reads_graph(expression: &Expression) -> bool {
    expression.any(&|part| match &part.kind {
        ExpressionKind::Pattern(_)
        | ExpressionKind::Subquery(..)
        | ExpressionKind::PatternComprehension { .. } => true,
        ExpressionKind::Function { name, .. } => is_endpoint(name) || super::built_ins::is_cypher(name),
        _ => false,
    })
}

/// `startNode()` and `endNode()` read the graph, since a relationship has only the ids of its nodes.
pub(super) fn is_endpoint(function: &str) -> bool {
    function.eq_ignore_ascii_case("startNode") || function.eq_ignore_ascii_case("endNode")
}

pub(super) fn undefined(name: &str, at: usize) -> Error {
    Error::syntax("UndefinedVariable", at, format!("Variable {name} is not defined here"))
}

/// The error for a variable that is used after an aggregation and is not a grouping key.
pub(super) fn ambiguous(name: &str, at: usize) -> Error {
    let message = format!("{name} may differ within a group: make it an item of its own, in a WITH before");
    Error::syntax("AmbiguousAggregationExpression", at, message)
}

pub(super) fn already_bound(name: &Name) -> Error {
    let message =
        format!("{} is defined already: take another name, or leave out what describes it", name.text);
    Error::syntax("VariableAlreadyBound", name.at, message)
}

pub(super) fn type_conflict(name: &Name, found: &Type, wanted: &str) -> Error {
    let message = format!("{} is {}, not {wanted}: take another name", name.text, found.name());
    Error::syntax("VariableTypeConflict", name.at, message)
}
