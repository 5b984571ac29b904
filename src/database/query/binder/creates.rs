//! Binds the patterns of `CREATE` and `MERGE`.

use std::collections::BTreeSet;

use crate::{
    binder::{
        Binder, Type,
        budget::VARIABLE_UNITS,
        patterns::{already_bound, type_conflict},
        slots_read,
    },
    eval::Kind,
    model::{error::Error, requests::Direction},
    parser::ast::{Expression, ExpressionKind, Labels, NodePattern, Pattern, RelationshipPattern},
    plan::{Creation, Expr, NewLabels, Operator, PatternPath, Plan, Segment, Slot, live_slots},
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
        // Consecutive `CREATE` clauses are merged, since scripts have thousands of them.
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
        if pattern.shortest.is_some() || pattern.selector.is_some() || pattern.condition.is_some() {
            let message = "A shortest path, or one with WHERE, can be found but not created";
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
            // The relationship is declared first, so that the next node cannot reuse its name.
            let slot = self.created_relationship(relationship, purpose)?;
            let right = self.created_node(create, node, purpose, Some(slot))?;
            let (start, end) =
                if relationship.direction == Direction::In { (right, left) } else { (left, right) };
            let properties =
                self.created_properties(create, relationship.properties.as_ref(), purpose, Some(slot))?;
            let kind = self.created_labels(
                create,
                relationship.kinds.as_ref(),
                relationship.at,
                purpose,
                Some(slot),
            )?;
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
        let labels = self.created_labels(create, node.labels.as_ref(), node.at, purpose, relationship)?;
        let slot = match &node.variable {
            Some(name) => self.scope.define(&name.text, Type::of(Kind::NODE)),
            None => self.scope.slot(),
        };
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
        if !matches!(relationship.kinds, Some(Labels::Label(_) | Labels::Dynamic(_))) {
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

    fn created_labels(
        &mut self,
        create: &mut Vec<Creation>,
        labels: Option<&Labels>,
        at: usize,
        purpose: Purpose,
        relationship: Option<Slot>,
    ) -> Result<NewLabels, Error> {
        let width = self.scope.width;
        let (plan, labels) = self.capture(|binder| binder.new_labels(labels, at))?;
        if !labels.dynamic.is_empty() {
            self.before_creation(
                create,
                (plan, &Expr::List(labels.dynamic.clone())),
                (width, at),
                purpose,
                relationship,
            )?;
        }
        Ok(labels)
    }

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
        self.before_creation(create, (plan, &bound), (width, map.at), purpose, relationship)?;
        Ok(Some(bound))
    }

    /// Adds the operators that a value of a new entity needs. `relationship` has its name already, but is created after the value is
    /// evaluated.
    fn before_creation(
        &mut self,
        create: &mut Vec<Creation>,
        (plan, bound): (Plan, &Expr),
        (width, at): (usize, usize),
        purpose: Purpose,
        relationship: Option<Slot>,
    ) -> Result<(), Error> {
        let reads = slots_read(&plan, bound, width);
        let reads_pending = |reads: &BTreeSet<Slot>| {
            self.budget.spend(create.len() * VARIABLE_UNITS);
            create.iter().any(|creation| reads.contains(&creation.slot()))
        };
        if relationship.is_some_and(|slot| reads.contains(&slot))
            || purpose == Purpose::Merge && reads_pending(&reads)
        {
            let message = "These properties read a part of their own pattern that does not exist yet: SET them afterwards";
            return Err(Error::syntax("UndefinedVariable", at, message));
        }
        if !plan.is_empty() && reads_pending(&live_slots(&plan, width, 0)) {
            self.push_create(std::mem::take(create));
        }
        self.plan.extend(plan);
        Ok(())
    }
}
