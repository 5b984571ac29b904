//! Quantified path patterns, and the selectors `SHORTEST` and `ANY`.
//!
//! A pattern is cut at each quantified part, and the pieces are found from left to right. Each has a path variable, from which the whole
//! path is built, and by which no relationship is taken twice.

use std::sync::Arc;

use super::{
    Binder, Type,
    patterns::{NewNames, already_bound, conjuncts, reads_graph},
    scope::Variable,
};
use crate::{
    Error, Value,
    eval::{Aggregate, AggregateKind, Kind, function},
    parser::ast::{
        Arithmetic, Expression, ExpressionKind, Length, Name, NodePattern, Pattern, Quantifier, Selector,
        Shortest,
    },
    plan::{Expr, Names, Operator, PatternPath, Repetition, RowOrder, Segment, Slot, SortKey},
};

impl Binder<'_> {
    pub(super) fn find_quantified<'p>(
        &mut self,
        patterns: &'p [Pattern],
        mut conditions: Vec<&'p Expression>,
    ) -> Result<(), Error> {
        patterns
            .iter()
            .flat_map(|pattern| &pattern.condition)
            .for_each(|condition| conjuncts(condition, &mut conditions));
        let (mut distinct, mut shortest) = (Vec::new(), Vec::new());
        let all = Vec::from_iter(patterns.iter().flat_map(all_variables));
        for pattern in patterns {
            if pattern.shortest.is_some() {
                let mut pattern = Pattern { condition: None, ..pattern.clone() };
                let [first, last, path] = self.name_ends(&mut pattern, "shortest");
                self.find_end(&mut pattern.start, &first, &mut conditions)?;
                pattern
                    .steps
                    .last_mut()
                    .map(|(_, end)| self.find_end(end, &last, &mut conditions))
                    .transpose()?;
                shortest.push((pattern, path));
                continue;
            }
            let (mut start, mut end, mut routes) = (None, None, Vec::new());
            let (mut first, mut rest) = (&pattern.start, &pattern.steps[..]);
            loop {
                let (steps, later) =
                    rest.split_at(rest.iter().take_while(|(step, _)| step.repeated.is_none()).count());
                let mut piece = Pattern {
                    is_repeatable: pattern.is_repeatable,
                    ..Pattern::new(first.clone(), steps.to_vec())
                };
                let inline = first.condition.iter().chain(
                    steps.iter().flat_map(|(step, node)| step.condition.iter().chain(&node.condition)),
                );
                if inline.clone().next().is_some() && self.reads_later(&piece, &all) {
                    inline.for_each(|condition| conjuncts(condition, &mut conditions));
                    piece.start.condition = None;
                    piece
                        .steps
                        .iter_mut()
                        .for_each(|(step, node)| (step.condition, node.condition) = (None, None));
                }
                let [left, right, route] = self.find_piece(piece, end, &mut conditions)?;
                start.get_or_insert(left);
                routes.extend((!steps.is_empty()).then_some(route));
                let Some(((step, next), later)) = later.split_first() else { break };
                let (Some(body), Some(length)) = (&step.repeated, step.length) else { break };
                let [reached, route] = self.repeat(right, body, length, pattern.is_repeatable)?;
                routes.push(route);
                (end, first, rest) = (Some(reached), next, later);
            }
            for route in routes.iter().copied().filter(|_| !pattern.is_repeatable) {
                let tests = Vec::from_iter(distinct.iter().map(|other| self.disjoint(route, *other)));
                self.budget.spend(tests.len() * super::budget::EXPRESSION_UNITS);
                self.plan.extend((!tests.is_empty()).then_some(Operator::Filter(tests)));
                distinct.push(route);
            }
            if let (Some(name), Some(start)) = (&pattern.variable, start) {
                let slot = self.define_new(name, Type::of(Kind::PATH))?;
                self.plan.push(Operator::BindPath(PatternPath {
                    slot,
                    start,
                    segments: routes.into_iter().map(Segment::Route).collect(),
                }));
            }
        }
        if shortest.is_empty() {
            return conditions.into_iter().try_for_each(|condition| self.filter(condition));
        }
        self.find_shortest_last(shortest, conditions, &distinct)
    }

    /// A shortest path meets the remaining conditions, and shares no relationship with the `others`.
    fn find_shortest_last(
        &mut self,
        shortest: Vec<(Pattern, Name)>,
        conditions: Vec<&Expression>,
        others: &[Slot],
    ) -> Result<(), Error> {
        let (patterns, paths): (Vec<_>, Vec<_>) = shortest.into_iter().unzip();
        self.find_plain(&patterns, conditions, NewNames::Allowed)?;
        self.budget.spend(paths.len() * others.len() * super::budget::EXPRESSION_UNITS);
        for path in paths {
            self.check_budget(path.at)?;
            let tests = Vec::from_iter(
                others.iter().map(|other| self.disjoint(self.scope.names[&path.text].slot, *other)),
            );
            if let Some(Operator::Match(pattern)) = self.plan.last_mut() {
                pattern.conditions.extend(tests);
            }
        }
        Ok(())
    }

    /// Whether a piece's conditions may read one of its clause's variables that is not bound yet, also in a subquery.
    fn reads_later(&self, piece: &Pattern, all: &[Name]) -> bool {
        let (mut trial, own) = (self.inner(self.scope.inner()), variables(piece));
        self.budget.spend(all.len() * super::budget::VARIABLE_UNITS);
        trial
            .scope
            .hidden
            .extend(all.iter().filter(|name| !own.contains(name)).map(|name| Arc::clone(&name.text)));
        trial.find_plain(std::slice::from_ref(piece), Vec::new(), NewNames::Allowed).is_err()
    }

    /// Finds a piece without quantified parts, with the conditions that can be checked by then. It begins at the node in a slot, if one
    /// is given. Returns the slots of its first node, its last node and its path.
    pub(super) fn find_piece(
        &mut self,
        mut piece: Pattern,
        start: Option<Slot>,
        conditions: &mut Vec<&Expression>,
    ) -> Result<[Slot; 3], Error> {
        let [first, last, path] = self.name_ends(&mut piece, "piece");
        match (start, self.scope.names.get(&first.text)) {
            (Some(start), Some(known)) => self
                .plan
                .push(Operator::Filter(vec![Expr::equals(Expr::Slot(start), Expr::Slot(known.slot))])),
            (Some(slot), None) => {
                self.scope.slot_names.name(slot, &first.text);
                self.scope
                    .names
                    .insert(Arc::clone(&first.text), Variable { slot, kind: Type::of(Kind::NODE) });
            }
            (None, _) => {}
        }
        let own = variables(&piece);
        let is_known =
            |name: &str| self.scope.names.contains_key(name) || own.iter().any(|own| *own.text == *name);
        let ready = conditions.extract_if(.., |condition| reads_only(condition, &is_known)).collect();
        self.find_plain(std::slice::from_ref(&piece), ready, NewNames::Allowed)?;
        Ok([first, last, path].map(|name| self.scope.names[&name.text].slot))
    }

    /// Gives a pattern's first node, its last node and its path a name, where they lack one.
    pub(super) fn name_ends(&self, pattern: &mut Pattern, part: &str) -> [Name; 3] {
        let (width, at) = (self.scope.width, pattern.at);
        let generated = |role: &str| Name::generated(&format!("{part}_{role}{width}_"), at);
        let name =
            |node: &mut NodePattern, role| node.variable.get_or_insert_with(|| generated(role)).clone();
        let first = name(&mut pattern.start, "first");
        let last = pattern.steps.last_mut().map_or_else(|| first.clone(), |(_, node)| name(node, "last"));
        [first, last, pattern.variable.get_or_insert_with(|| generated("path")).clone()]
    }

    /// Repeats a pattern from the node in a slot. Its variables become lists. Returns the slots of the node that it reaches, and of the
    /// path there.
    fn repeat(
        &mut self,
        from: Slot,
        body: &Pattern,
        length: Length,
        is_repeatable: bool,
    ) -> Result<[Slot; 2], Error> {
        let (end, route, names) = (self.scope.slot(), self.scope.slot(), variables(body));
        let lists = Vec::from_iter(names.iter().map(|_| self.scope.slot()));
        if let Some(name) = names.iter().find(|name| self.scope.names.contains_key(&name.text)) {
            return Err(already_bound(name));
        }
        let empty = lists.iter().map(|slot| (*slot, Expr::Constant(Value::List(Arc::default()))));
        self.plan.push(Operator::Extend(empty.chain([(end, Expr::Slot(from))]).collect()));
        self.plan.push(Operator::BindPath(PatternPath { slot: route, start: from, segments: Vec::new() }));

        let mut inner = self.inner(self.scope.inner());
        let [_, last, step] =
            inner.find_piece(Pattern { is_repeatable, ..body.clone() }, Some(end), &mut Vec::new())?;
        if !is_repeatable {
            let is_new = inner.disjoint(step, route);
            inner.plan.push(Operator::Filter(vec![is_new]));
        }
        let longer = inner.scope.slot();
        inner.plan.push(Operator::BindPath(PatternPath {
            slot: longer,
            start: from,
            segments: vec![Segment::Route(route), Segment::Route(step)],
        }));
        let mut items = vec![Expr::Slot(last), Expr::Slot(longer)];
        for (name, list) in names.iter().zip(&lists) {
            let Variable { slot, kind } = inner.scope.names[&name.text].clone();
            items.push(Expr::Arithmetic(
                Expr::Slot(*list).into(),
                vec![(Arithmetic::Add, Expr::List(vec![Expr::Slot(slot)]))],
            ));
            self.scope.slot_names.name(*list, &name.text);
            self.scope.names.insert(Arc::clone(&name.text), Variable { slot: *list, kind: Type::list(kind) });
        }
        inner.check_budget(body.at)?;
        inner.project(0, items, &[]);
        let hop = if let [(only, _)] = &body.steps[..] {
            only.length.is_none().then_some(only.direction)
        } else {
            None
        };
        let (columns, names) = ([vec![end, route], lists].concat(), inner.first_names);
        self.plan.push(Operator::Call {
            plan: inner.plan,
            columns,
            writes: false,
            repetition: Some(Repetition { length, hop, is_reachability: false, is_sorted: false }),
            order: RowOrder::Any,
            names,
        });
        Ok([end, route])
    }

    /// The condition that two paths share no relationship.
    fn disjoint(&mut self, path: Slot, other: Slot) -> Expr {
        let (slot, [list, others]) =
            (self.scope.slot(), [path, other].map(|path| call("relationships", path)));
        Expr::Quantifier {
            kind: Quantifier::None,
            slot,
            list: list.into(),
            condition: Expr::In(Expr::Slot(slot).into(), others.into()).into(),
        }
    }

    /// The `WHERE` of the clause filters the selected paths. Its conditions on their ends can go first, since each two ends have a
    /// selection of their own.
    pub(super) fn find_selected(
        &mut self,
        written: &Pattern,
        mut conditions: Vec<&Expression>,
    ) -> Result<(), Error> {
        let (Some(selector), None) = (written.selector, written.shortest) else {
            return Err(Error::syntax(
                "UnexpectedSyntax",
                written.at,
                "shortestPath() selects already: leave it or the selector out",
            ));
        };
        let is_end = |name: &str| {
            [&written.start, written.end()]
                .iter()
                .flat_map(|node| &node.variable)
                .any(|end| *end.text == *name)
        };
        let is_known = |name: &str| self.scope.names.contains_key(name) || is_end(name);
        let early: Vec<_> = conditions.extract_if(.., |condition| reads_only(condition, &is_known)).collect();
        let mut pattern = written.clone();
        let is_one_hop =
            matches!(&pattern.steps[..], [(step, _)] if step.repeated.is_none() && step.length.is_some());
        if is_one_hop && selector.count == 1 {
            pattern.shortest = Some(if selector.is_grouped { Shortest::All } else { Shortest::One });
            self.find_plain(&[pattern], early, NewNames::Allowed)?;
        } else if !self.try_path_search(&pattern, selector, &early) {
            self.select_from_all(pattern, selector, early)?;
        }
        conditions.into_iter().try_for_each(|condition| self.filter(condition))
    }

    /// Finds all paths, and keeps the shortest ones between each two nodes. For patterns whose parts depend on each other.
    fn select_from_all(
        &mut self,
        mut pattern: Pattern,
        selector: Selector,
        conditions: Vec<&Expression>,
    ) -> Result<(), Error> {
        let mut inner = self.inner(self.scope.inner());
        let [first, last, path] = inner.name_ends(&mut pattern, "whole").map(|name| name.text);
        inner.find_quantified(std::slice::from_ref(&pattern), conditions)?;
        let is_new =
            |name: &Arc<str>| !self.scope.names.contains_key(name) && !name.starts_with(Name::GENERATED);
        let new = Vec::from_iter(inner.scope.names.clone().into_iter().filter(|(name, _)| is_new(name)));
        let [first, last, path] = [first, last, path].map(|name| inner.scope.names[&name].slot);
        let item = |list: Slot, place: usize| {
            Expr::Index(
                Expr::Slot(list).into(),
                Expr::Constant(Value::Integer(i64::try_from(place).unwrap_or(i64::MAX))).into(),
            )
        };
        let collect = |is_distinct, value| Aggregate {
            kind: AggregateKind::Collect,
            is_distinct,
            arguments: vec![value],
        };
        let row = Expr::List(
            [call("length", path)]
                .into_iter()
                .chain(new.iter().map(|(_, variable)| Expr::Slot(variable.slot)))
                .collect(),
        );
        let [rows, lengths, each] = [2, 3, 4];
        let prefix = |list| {
            Expr::Slice(
                Expr::Slot(list).into(),
                None,
                Some(Expr::Constant(Value::Integer(selector.count)).into()),
            )
        };
        let selected = if selector.is_grouped {
            let condition = Some(Expr::In(item(each, 0).into(), prefix(lengths).into()).into());
            Expr::Comprehension { slot: each, list: Expr::Slot(rows).into(), condition, map: None }
        } else {
            prefix(rows)
        };
        inner.check_budget(pattern.at)?;
        inner.plan.extend([
            Operator::Sort {
                keys: vec![SortKey { value: call("length", path), is_descending: false }],
                limit: None,
            },
            Operator::Aggregate {
                keep: 0,
                keys: vec![Expr::Slot(first), Expr::Slot(last)],
                aggregates: vec![collect(false, row), collect(true, call("length", path))],
                is_input_ordered: true,
                names: Names::of(0..each),
            },
            Operator::Unwind { list: selected, slot: each + 1 },
        ]);
        inner.project(0, (1..=new.len()).map(|place| item(each + 1, place)).collect(), &[]);
        let columns =
            new.into_iter().map(|(name, variable)| self.scope.define(&name, variable.kind)).collect();
        let names = inner.first_names;
        self.plan.push(Operator::Call {
            plan: inner.plan,
            columns,
            writes: false,
            repetition: None,
            order: RowOrder::Any,
            names,
        });
        Ok(())
    }
}

fn call(name: &str, argument: Slot) -> Expr {
    Expr::Call(function(name).expect("a built-in function"), vec![Expr::Slot(argument)])
}

/// The variables of a pattern's nodes and relationships, each once.
pub(super) fn variables(pattern: &Pattern) -> Vec<Name> {
    let steps = pattern.steps.iter().flat_map(|(step, node)| step.variable.iter().chain(&node.variable));
    let mut names = Vec::from_iter(pattern.start.variable.iter().chain(steps).cloned());
    names.sort_by(|a, b| a.text.cmp(&b.text));
    names.dedup();
    names
}

/// The same with those of its quantified parts, and its path.
pub(super) fn all_variables(pattern: &Pattern) -> Vec<Name> {
    let bodies = pattern.steps.iter().filter_map(|(step, _)| step.repeated.as_deref());
    bodies.chain([pattern]).flat_map(variables).chain(pattern.variable.clone()).collect()
}

/// Whether a condition is sure to read no other variables than some.
fn reads_only(condition: &Expression, is_known: &dyn Fn(&str) -> bool) -> bool {
    !reads_graph(condition)
        && !condition.any(&|part| match &part.kind {
            ExpressionKind::Variable(name) => !is_known(name),
            ExpressionKind::Function { name, .. } => {
                function(name).is_some_and(|function| function.is_volatile)
            }
            kind => matches!(kind, ExpressionKind::MapProjection { .. }),
        })
}
