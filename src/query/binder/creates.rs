//! Patterns that are created.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    super::{
        error::Error,
        eval::Kind,
        graph::Direction,
        parser::ast::{
            Expression, ExpressionKind, LabelExpression, NodePattern, Pattern, RelationshipPattern,
        },
        plan::{Creation, Expr, Operator, PatternPath, Segment, Slot, live_slots},
    },
    Binder, Type,
    budget::VARIABLE_UNITS,
    patterns::{already_bound, type_conflict},
    slots_read,
};

/// The clause that creates a pattern.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Create,
    Merge,
}

impl Binder<'_> {
    pub(super) fn create(&mut self, patterns: &[Pattern]) -> Result<(), Error> {
        let mut create = Vec::new();
        for pattern in patterns {
            self.created(&mut create, pattern, Purpose::Create)?;
        }
        self.push_create(create);
        Ok(())
    }

    fn push_create(&mut self, create: Vec<Creation>) {
        // Scripts have a thousand of them in a row.
        match self.plan.last_mut() {
            Some(Operator::Create(before)) => before.extend(create),
            _ => self.plan.push(Operator::Create(create)),
        }
    }

    /// Adds what a pattern creates, from left to right. A relationship comes after its second node.
    pub(super) fn created(
        &mut self,
        create: &mut Vec<Creation>,
        pattern: &Pattern,
        purpose: Purpose,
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
        let mut left = self.created_node(create, &pattern.start, purpose, None)?;
        let start = left;
        let mut segments = Vec::new();
        for (relationship, node) in &pattern.steps {
            // Its name comes first: the node behind it cannot have the same.
            let slot = self.created_relationship(relationship, purpose)?;
            let right = self.created_node(create, node, purpose, Some(slot))?;
            let (start, end) =
                if relationship.direction == Direction::In { (right, left) } else { (left, right) };
            let properties =
                self.created_properties(create, relationship.properties.as_ref(), purpose, Some(slot))?;
            let kind = Arc::clone(&relationship.kinds[0]);
            create.push(Creation::Relationship { slot, kind, start, end, properties });
            segments.push(Segment::Step(slot, right));
            left = right;
        }
        let Some(name) = &pattern.variable else { return Ok(()) };
        if self.scope.names.contains_key(&name.text) {
            return Err(already_bound(name));
        }
        let slot = self.scope.define(&name.text, Type::of(Kind::PATH));
        create.push(Creation::Path(PatternPath { slot, start, segments }));
        Ok(())
    }

    fn created_node(
        &mut self,
        create: &mut Vec<Creation>,
        node: &NodePattern,
        purpose: Purpose,
        relationship: Option<Slot>,
    ) -> Result<Slot, Error> {
        if let Some(condition) = &node.condition {
            return Err(Error::syntax("UnexpectedSyntax", condition.at, "What is created has no WHERE"));
        }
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
        let properties = self.created_properties(create, node.properties.as_ref(), purpose, relationship)?;
        let slot = match &node.variable {
            Some(name) => self.scope.define(&name.text, Type::of(Kind::NODE)),
            None => self.scope.slot(),
        };
        let labels = node.labels.as_ref().map_or(Ok(Vec::new()), |labels| created_labels(labels, node.at))?;
        create.push(Creation::Node { slot, labels, properties });
        Ok(slot)
    }

    fn created_relationship(
        &mut self,
        relationship: &RelationshipPattern,
        purpose: Purpose,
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
        if relationship.direction == Direction::Both && purpose == Purpose::Create {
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

    /// `relationship` has its name already, but is created after these properties are evaluated.
    fn created_properties(
        &mut self,
        create: &mut Vec<Creation>,
        map: Option<&Expression>,
        purpose: Purpose,
        relationship: Option<Slot>,
    ) -> Result<Option<Expr>, Error> {
        let Some(map) = map else { return Ok(None) };
        if purpose == Purpose::Merge && !matches!(map.kind, ExpressionKind::Map(_)) {
            let message = "A parameter cannot be all properties of MERGE: write {name: $name}";
            return Err(Error::syntax("InvalidParameterUse", map.at, message));
        }
        let width = self.scope.width;
        let (plan, bound) = self.operand(map)?;
        let reads = slots_read(&plan, &bound, width);
        let reads_pending = |reads: &BTreeSet<Slot>| {
            self.budget.spend(create.len() * VARIABLE_UNITS);
            create.iter().any(|creation| reads.contains(&creation.slot()))
        };
        if relationship.is_some_and(|slot| reads.contains(&slot))
            || purpose == Purpose::Merge && reads_pending(&reads)
        {
            let message = "These properties read a part of their own pattern that does not exist yet: SET them afterwards";
            return Err(Error::syntax("UndefinedVariable", map.at, message));
        }
        if !plan.is_empty() && reads_pending(&live_slots(&plan, width, 0)) {
            self.push_create(std::mem::take(create));
        }
        self.plan.extend(plan);
        Ok(Some(bound))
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
