//! Patterns that are made, and those that are found or made.

use std::{collections::BTreeMap, mem::take, sync::Arc};

use super::{
    super::{
        error::Error,
        eval::Kind,
        graph::Direction,
        plan::{
            CreateNode, CreatePattern, CreateRelationship, Expr, Merge, Operator, PatternPath, Plan, Segment,
            SetItem, Slot,
        },
        syntax::ast::{
            self, Expression, ExpressionKind, LabelExpression, NodePattern, Pattern, RelationshipPattern,
        },
        value::Value,
    },
    Lowering, Type,
    patterns::{NewNames, already_bound, type_conflict},
};

impl Lowering<'_> {
    pub(super) fn create(&mut self, patterns: &[Pattern]) -> Result<(), Error> {
        let mut create = CreatePattern::default();
        for pattern in patterns {
            self.created(&mut create, pattern, false)?;
        }
        // Scripts have a thousand of them in a row.
        match self.plan.last_mut() {
            Some(Operator::Create(before)) => before.push(create),
            _ => self.plan.push(Operator::Create(vec![create])),
        }
        Ok(())
    }

    /// Adds what a pattern creates.
    fn created(
        &mut self,
        create: &mut CreatePattern,
        pattern: &Pattern,
        is_merge: bool,
    ) -> Result<(), Error> {
        if pattern.shortest.is_some() {
            let message = "A shortest path can be found, but not created";
            return Err(Error::syntax("UnexpectedSyntax", pattern.at, message));
        }
        if let (Some(name), []) = (&pattern.start.variable, &pattern.steps[..])
            && self.scope.names.contains_key(&name.text)
        {
            return Err(already_bound(name));
        }
        let mut left = self.created_node(create, &pattern.start)?;
        let start = left;
        let mut segments = Vec::new();
        for (relationship, node) in &pattern.steps {
            // Its name comes first: the node behind it cannot have the same.
            let slot = self.created_relationship(relationship, is_merge)?;
            let right = self.created_node(create, node)?;
            let (start, end) =
                if relationship.direction == Direction::In { (right, left) } else { (left, right) };
            let properties = self.created_properties(relationship.properties.as_ref(), is_merge)?;
            let kind = Arc::clone(&relationship.kinds[0]);
            create.relationships.push(CreateRelationship { slot, kind, start, end, properties });
            segments.push(Segment::Step(slot, right));
            left = right;
        }
        let Some(name) = &pattern.variable else { return Ok(()) };
        if self.scope.names.contains_key(&name.text) {
            return Err(already_bound(name));
        }
        let slot = self.scope.define(&name.text, Type::of(Kind::PATH));
        create.paths.push(PatternPath { slot, start, segments });
        Ok(())
    }

    fn created_node(&mut self, create: &mut CreatePattern, node: &NodePattern) -> Result<Slot, Error> {
        if let Some(name) = &node.variable
            && let Some(variable) = self.scope.names.get(&name.text)
        {
            if !variable.kind.kind.meets(Kind::NODE) {
                return Err(type_conflict(name, &variable.kind, "a node"));
            }
            let slot = variable.slot;
            if node.labels.is_some() || node.properties.is_some() {
                return Err(already_bound(name));
            }
            return Ok(slot);
        }
        if let Some(condition) = &node.condition {
            return Err(Error::syntax("UnexpectedSyntax", condition.at, "What is created has no WHERE"));
        }
        let properties = self.created_properties(node.properties.as_ref(), false)?;
        let slot = match &node.variable {
            Some(name) => self.scope.define(&name.text, Type::of(Kind::NODE)),
            None => self.scope.slot(),
        };
        let labels = node.labels.as_ref().map_or(Ok(Vec::new()), |labels| created_labels(labels, node.at))?;
        create.nodes.push(CreateNode { slot, labels, properties });
        Ok(slot)
    }

    fn created_relationship(
        &mut self,
        relationship: &RelationshipPattern,
        is_merge: bool,
    ) -> Result<Slot, Error> {
        let wrong = |detail, message| Err(Error::syntax(detail, relationship.at, message));
        if let Some(name) = &relationship.variable
            && self.scope.names.contains_key(&name.text)
        {
            return Err(already_bound(name));
        }
        if relationship.length.is_some() {
            return wrong("CreatingVarLength", "A relationship is created one at a time: leave out the *");
        }
        if relationship.kinds.len() != 1 {
            return wrong(
                "NoSingleRelationshipType",
                "A new relationship needs exactly one type: write -[:TYPE]->",
            );
        }
        if relationship.direction == Direction::Both && !is_merge {
            return wrong(
                "RequiresDirectedRelationship",
                "A new relationship needs a direction: write -[:TYPE]->",
            );
        }
        if relationship.condition.is_some() {
            return wrong("UnexpectedSyntax", "What is created has no WHERE");
        }
        Ok(match &relationship.variable {
            Some(name) => self.scope.define(&name.text, Type::of(Kind::RELATIONSHIP)),
            None => self.scope.slot(),
        })
    }

    fn created_properties(
        &mut self,
        map: Option<&Expression>,
        is_merge: bool,
    ) -> Result<Option<Expr>, Error> {
        let Some(map) = map else { return Ok(None) };
        if is_merge && !matches!(map.kind, ExpressionKind::Map(_)) {
            let message = "A parameter cannot be all properties of MERGE: write {name: $name}";
            return Err(Error::syntax("InvalidParameterUse", map.at, message));
        }
        self.expression(map).map(|(lowered, _)| Some(lowered))
    }

    pub(super) fn merge(
        &mut self,
        pattern: &Pattern,
        on_create: &[ast::SetItem],
        on_match: &[ast::SetItem],
    ) -> Result<(), Error> {
        // Looking for it and making it are lowered apart, each with names of its own, which then get the same slots.
        let mut making = self.inner(self.scope.clone());
        let mut create = CreatePattern::default();
        making.created(&mut create, pattern, true)?;
        let mut finding = self.inner(self.scope.clone());
        finding.scope.width = making.scope.width;
        finding.find(std::slice::from_ref(pattern), None, NewNames::Allowed)?;
        let places: BTreeMap<Slot, Slot> = making
            .scope
            .names
            .iter()
            .filter_map(|(name, made)| Some((finding.scope.names.get(name)?.slot, made.slot)))
            .filter(|(found, made)| found != made)
            .collect();
        let moved = places.iter().map(|(found, made)| (*made, Expr::Slot(*found))).collect();
        finding.plan.push(Operator::Extend(moved));
        let identity = identity(pattern, &create, self.scope.width, on_create, on_match);
        let known = self.scope.width;
        self.plan.extend(making.plan);
        self.scope = making.scope;
        self.scope.width = finding.scope.width;
        let (before_create, on_create) = self.action(on_create)?;
        let (before_match, on_match) = self.action(on_match)?;
        let merge = Merge { plan: finding.plan, create, on_create, on_match, identity };
        if before_create.is_empty() && before_match.is_empty() {
            self.plan.push(Operator::Merge(Box::new(merge)));
        } else {
            self.merge_and_ask(merge, before_create, before_match, known);
        }
        Ok(())
    }

    /// ON CREATE or ON MATCH: the operators that ask the graph for it, and what it sets.
    fn action(&mut self, items: &[ast::SetItem]) -> Result<(Plan, Vec<SetItem>), Error> {
        let mut inner = self.inner(self.scope.clone());
        let items = inner.set_items(items)?;
        self.scope.width = inner.scope.width;
        Ok((inner.plan, items))
    }

    /// A MERGE whose actions ask the graph, which they can only do once the pattern is there. It goes row by row, so that each
    /// sees what was set for those before.
    fn merge_and_ask(&mut self, mut merge: Merge, before_create: Plan, before_match: Plan, known: Slot) {
        let was_found = self.scope.slot();
        let mark = |truth| Operator::Extend(vec![(was_found, Expr::Constant(Value::Boolean(truth)))]);
        let act = |condition, before: Plan, items| {
            let plan = [vec![Operator::Filter(vec![condition])], before, vec![Operator::Set(items)]].concat();
            Operator::Perform { plan, list: None }
        };
        let found = Expr::Slot(was_found);
        let on_create = act(Expr::Not(found.clone().into()), before_create, take(&mut merge.on_create));
        let on_match = act(found, before_match, take(&mut merge.on_match));
        merge.plan.push(mark(true));
        let slots = self.scope.names.values().map(|variable| variable.slot);
        let columns: Vec<Slot> = slots.filter(|slot| *slot >= known).collect();
        let result = Operator::Project { keep: 0, items: columns.iter().copied().map(Expr::Slot).collect() };
        let plan = vec![mark(false), Operator::Merge(Box::new(merge)), on_create, on_match, result];
        self.plan.push(Operator::Call { plan, columns, writes: true });
    }
}

fn created_labels(labels: &LabelExpression, at: usize) -> Result<Vec<Arc<str>>, Error> {
    match labels {
        LabelExpression::Label(label) => Ok(vec![Arc::clone(label)]),
        LabelExpression::And(items) => {
            let mut labels = Vec::new();
            for item in items {
                labels.extend(created_labels(item, at)?);
            }
            Ok(labels)
        }
        _ => {
            let message = "A new node has all of its labels: write (:A:B)";
            Err(Error::syntax("InvalidLabelExpression", at, message))
        }
    }
}

/// What decides which rows of a MERGE mean the same, so that none has to look for what was made for another.
///
/// That works for one node, and for one relationship whose direction is given or whose ends are known: what is made for
/// one row differs from what another one wants in a property or an end. It does not if the clause itself changes a property
/// that it looks for.
fn identity(
    pattern: &Pattern,
    create: &CreatePattern,
    known: Slot,
    on_create: &[ast::SetItem],
    on_match: &[ast::SetItem],
) -> Option<Vec<Expr>> {
    let ends: Vec<Slot> = create.relationships.iter().flat_map(|made| [made.start, made.end]).collect();
    let has_direction =
        pattern.steps.iter().all(|(relationship, _)| relationship.direction != Direction::Both);
    if pattern.steps.len() > 1 || !(has_direction || ends.iter().all(|end| *end < known)) {
        return None;
    }
    let properties = create.nodes.iter().map(|node| &node.properties);
    let properties = properties.chain(create.relationships.iter().map(|made| &made.properties)).flatten();
    let mut parts = Vec::new();
    let mut names = Vec::new();
    for map in properties {
        let Expr::Map(entries) = map else { return None };
        names.extend(entries.iter().map(|(name, _)| name));
        parts.extend(entries.iter().map(|(_, value)| value.clone()));
    }
    let is_harmless = |item: &ast::SetItem| match item {
        ast::SetItem::Property { name, .. } => !names.contains(&name),
        ast::SetItem::Labels { .. } => true,
        _ => false,
    };
    if !on_create.iter().chain(on_match).all(is_harmless) {
        return None;
    }
    // Two known ends of a relationship without direction are the same either way around.
    let mut ends: Vec<Expr> = ends.into_iter().filter(|end| *end < known).map(Expr::Slot).collect();
    if !has_direction && let [a, b] = &ends[..] {
        let (a, b) = (a.clone(), b.clone());
        ends = vec![Expr::List(vec![a, b])];
    }
    parts.extend(ends);
    if parts.is_empty() { Some(vec![Expr::Constant(Value::Null)]) } else { Some(parts) }
}
