//! Binds a pattern as a [`PathSearch`], where its parts do not depend on each other.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    Binder, Type,
    paths::{all_variables, variables},
    patterns::{conjuncts, needs_operators},
};
use crate::{
    Error,
    eval::Kind,
    parser::ast::{
        Comparison, Expression, ExpressionKind, Length, Name, NodePattern, Pattern, Quantifier,
        RelationshipPattern, Selector,
    },
    plan::{Expr, Operator, PathPart, PathSearch, Slot},
};

impl Binder<'_> {
    /// Whether a node is known, or restricted by more than labels.
    pub(super) fn is_anchored(&self, node: &NodePattern, conditions: &[&Expression]) -> bool {
        let is_restricted = |name: &Name| {
            self.scope.names.contains_key(&name.text)
                || conditions.iter().any(|condition| condition.any(&|part| *part == name.variable()))
        };
        node.properties.is_some() || node.condition.is_some() || node.variable.iter().any(is_restricted)
    }

    /// Whether an unbounded pattern has a condition on each step that only a search can check on the way.
    pub(super) fn needs_search(&self, pattern: &Pattern, conditions: &[&Expression]) -> bool {
        let is_unbounded =
            pattern.steps.iter().any(|(step, _)| step.length.is_some_and(|length| length.max.is_none()));
        let prunes = |condition: &&Expression| {
            (pattern.is_quantified() || needs_operators(condition)) && for_part(condition, pattern).is_some()
        };
        is_unbounded
            && pattern.shortest.is_none()
            && conditions.iter().any(prunes)
            && self.is_anchored(&pattern.start, conditions)
    }

    /// The conditions hold before the selection. Returns false, and binds nothing, if the pattern is no such search or is invalid.
    pub(super) fn try_path_search(
        &mut self,
        pattern: &Pattern,
        selector: Selector,
        conditions: &[&Expression],
    ) -> bool {
        let (scope, length) = (self.scope.clone(), self.plan.len());
        let is_bound = self.path_search(pattern.clone(), selector, conditions).is_ok();
        if !is_bound {
            self.scope = scope;
            self.plan.truncate(length);
        }
        is_bound
    }

    fn path_search(
        &mut self,
        mut pattern: Pattern,
        selector: Selector,
        outer: &[&Expression],
    ) -> Result<(), Error> {
        let (own, mut conditions) = (pattern.condition.take(), outer.to_vec());
        own.iter().for_each(|condition| conjuncts(condition, &mut conditions));
        // A search for each pair of ends stops at its paths, and pays where the ends are few.
        let end = pattern.end();
        let has_one_end = end.variable.iter().any(|name| self.scope.names.contains_key(&name.text))
            || selector != Selector::ALL && has_key(end, &conditions);
        let [first, last, path] = self.name_ends(&mut pattern, "whole");
        let hidden = self.scope.hidden.clone();
        let unknown = all_variables(&pattern)
            .into_iter()
            .map(|name| name.text)
            .filter(|name| !self.scope.names.contains_key(name));
        self.scope.hidden.extend(unknown.collect::<BTreeSet<_>>());

        let start = self.find_end(&mut pattern.start, &first, &mut conditions)?;
        if let Some((_, end)) = pattern.steps.last_mut().filter(|_| has_one_end) {
            self.find_end(end, &last, &mut conditions)?;
        }
        let steps = Vec::from_iter(
            conditions
                .iter()
                .filter_map(|condition| for_part(condition, &pattern))
                .filter(|step| self.can_check(step)),
        );
        let (current, mut parts, mut defined) = (self.scope.slot(), Vec::new(), Vec::new());
        for (piece, quantifier) in
            split(&pattern).ok_or_else(|| Error::syntax("", pattern.at, "The pattern has no fixed parts"))?
        {
            let (part, own) = self.path_part(piece, quantifier, current, &steps, &mut conditions)?;
            parts.push(part);
            defined.push(own);
        }
        // A variable of two parts is defined twice.
        for (part, own) in parts.iter_mut().zip(defined) {
            part.variables =
                own.into_iter().map(|(name, kind)| self.define_new(&name, kind)).collect::<Result<_, _>>()?;
        }
        self.scope.hidden = hidden;
        let path = self.define_new(&path, Type::of(Kind::PATH))?;
        let (filter, ()) =
            self.capture(|binder| conditions.iter().try_for_each(|condition| binder.filter(condition)))?;
        let is_repeatable = pattern.is_repeatable;
        self.plan.push(Operator::PathSearch(Box::new(PathSearch {
            start,
            current,
            has_one_end,
            parts,
            path,
            filter,
            selector,
            is_repeatable,
        })));
        Ok(())
    }

    /// Finds a node before its pattern, and leaves only its name there.
    pub(super) fn find_end(
        &mut self,
        node: &mut NodePattern,
        name: &Name,
        conditions: &mut Vec<&Expression>,
    ) -> Result<Slot, Error> {
        self.scope.hidden.remove(&name.text);
        let alone = Pattern::new(std::mem::replace(node, bare_node(Some(name.clone()), name.at)), Vec::new());
        Ok(self.find_piece(alone, None, conditions)?[0])
    }

    /// Whether a condition reads nothing of the pattern but a part's path and the known ends.
    fn can_check(&self, step: &Expression) -> bool {
        let mut trial = self.inner(self.scope.inner());
        trial.scope.define(&part_path().text, Type::of(Kind::PATH));
        trial.condition(step).is_ok_and(|bound| !bound.is_volatile())
    }

    /// Also returns the variables that the part defines.
    fn path_part(
        &self,
        piece: Pattern,
        quantifier: Option<Length>,
        current: Slot,
        steps: &[Expression],
        conditions: &mut Vec<&Expression>,
    ) -> Result<(PathPart, Vec<(Name, Type)>), Error> {
        let (mut inner, mut own, at) = (self.inner(self.scope.inner()), variables(&piece), piece.at);
        own.retain(|name| quantifier.is_some() || !self.scope.names.contains_key(&name.text));
        own.iter().for_each(|name| _ = inner.scope.hidden.remove(&name.text));
        let piece = Pattern { variable: Some(part_path()), ..piece };
        // Outside a quantified part its variables are lists.
        let conditions = if quantifier.is_some() { &mut Vec::new() } else { conditions };
        let [.., path] = inner.find_piece(piece, Some(current), conditions)?;
        for step in steps {
            // The filter of whole paths raises its errors.
            let step = Expr::Speculative(inner.condition(step)?.into(), Some(true));
            inner.plan.push(Operator::Filter(vec![step]));
        }
        inner.check_budget(at)?;
        let variables = Vec::from_iter(own.iter().map(|name| inner.scope.names[&name.text].clone()));
        inner.project(
            0,
            [path]
                .into_iter()
                .chain(variables.iter().map(|variable| variable.slot))
                .map(Expr::Slot)
                .collect(),
            &[],
        );
        let kinds = variables
            .into_iter()
            .map(|variable| if quantifier.is_some() { Type::list(variable.kind) } else { variable.kind });
        Ok((
            PathPart { plan: inner.plan, quantifier, variables: Vec::new(), names: inner.first_names },
            own.into_iter().zip(kinds).collect(),
        ))
    }
}

/// Whether an equality selects a node.
fn has_key(node: &NodePattern, conditions: &[&Expression]) -> bool {
    let selects = |condition: &Expression| {
        let is_equality = match &condition.kind {
            ExpressionKind::Comparison(_, rest) => matches!(rest[..], [(Comparison::Equal, _)]),
            other => matches!(other, ExpressionKind::In(..)),
        };
        is_equality && node.variable.iter().any(|name| condition.any(&|part| *part == name.variable()))
    };
    let mut all = conditions.to_vec();
    node.condition.iter().for_each(|condition| conjuncts(condition, &mut all));
    node.properties.is_some() || all.into_iter().any(selects)
}

fn part_path() -> Name {
    Name::generated("part", 0)
}

fn bare_node(variable: Option<Name>, at: usize) -> NodePattern {
    NodePattern { at, variable, labels: None, properties: None, condition: None }
}

/// What `all()` or `none()` over the nodes or relationships of a pattern's path says of each part.
fn for_part(condition: &Expression, pattern: &Pattern) -> Option<Expression> {
    let ExpressionKind::Quantifier {
        kind: kind @ (Quantifier::All | Quantifier::None),
        variable,
        list,
        condition: test,
    } = &condition.kind
    else {
        return None;
    };
    let is = |name: &Option<Name>, expression: &Expression| {
        name.as_ref().is_some_and(|name| name.variable() == *expression)
    };
    let name: Arc<str> = match (&list.kind, &pattern.steps[..]) {
        (ExpressionKind::Function { name, arguments, .. }, _) if matches!(&arguments[..], [path] if is(&pattern.variable, path)) => {
            name.to_lowercase().into()
        }
        (_, [(only, _)]) if only.length.is_some() && is(&only.variable, list) => "relationships".into(),
        _ => return None,
    };
    let name = matches!(&*name, "nodes" | "relationships").then_some((*name).into())?;
    let list = Expression {
        kind: ExpressionKind::Function { name, is_distinct: false, arguments: vec![part_path().variable()] },
        ..**list
    };
    Some(Expression {
        kind: ExpressionKind::Quantifier {
            kind: *kind,
            variable: variable.clone(),
            list: list.into(),
            condition: test.clone(),
        },
        ..*condition
    })
}

/// Pieces of a fixed length, of which every other one is quantified.
fn split(pattern: &Pattern) -> Option<Vec<(Pattern, Option<Length>)>> {
    let piece = |start: &NodePattern, steps| Pattern {
        is_repeatable: pattern.is_repeatable,
        ..Pattern::new(start.clone(), steps)
    };
    let (mut parts, any) = (vec![(piece(&pattern.start, Vec::new()), None)], bare_node(None, pattern.at));
    for (step, node) in &pattern.steps {
        let body = match (&step.repeated, step.length) {
            (_, None) => {
                parts.last_mut()?.0.steps.push((step.clone(), node.clone()));
                continue;
            }
            (Some(body), _) => Pattern { is_repeatable: pattern.is_repeatable, ..Pattern::clone(body) },
            (None, _) if step.condition.is_some() => return None,
            (None, _) => {
                piece(&any, vec![(RelationshipPattern { length: None, ..step.clone() }, any.clone())])
            }
        };
        if body.variable.is_some()
            || body.steps.is_empty()
            || body.steps.iter().any(|(step, _)| step.length.is_some())
        {
            return None;
        }
        parts.extend([(body, step.length), (piece(node, Vec::new()), None)]);
    }
    Some(parts)
}
