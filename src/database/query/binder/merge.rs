//! Binds `MERGE`.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    sync::Arc,
};

use crate::{
    binder::{Binder, creates::Purpose, labels::seek_by_dynamic_label},
    model::{error::Error, requests::Direction, value::Value},
    parser::ast,
    plan::{
        Creation, Expr, Merge, Names, Operator, Pattern, PatternNode, PatternRelationship, Plan, Properties,
        RowOrder, Slot,
    },
};

impl Binder<'_> {
    pub(super) fn merge(
        &mut self,
        pattern: &ast::Pattern,
        on_create: &[Vec<ast::SetItem>],
        on_match: &[Vec<ast::SetItem>],
    ) -> Result<(), Error> {
        let (first, mut create) = (self.scope.width, Vec::new());
        let (subqueries, ()) = self.capture(|binder| binder.created(&mut create, pattern, Purpose::Merge))?;
        let (stores, ()) = self.capture(|binder| {
            binder.store_volatile_values(&mut create);
            Ok(())
        })?;
        let mut sought = sought(pattern, &create);
        self.spend_on_pattern(&mut sought, pattern.at)?;
        let (mut creating, mut matching) = (self.actions(on_create)?, self.actions(on_match)?);
        let mut merge = Merge {
            plan: Plan::new(),
            create,
            on_create: Vec::new(),
            on_match: Vec::new(),
            identity: identity(&sought),
            sought_names: Arc::new(sought_names(&sought)),
        };
        let only_sets = creating.iter().chain(&matching).all(|operator| matches!(operator, Operator::Set(_)));
        if only_sets {
            let items = |plan: &mut Plan| {
                take(plan)
                    .into_iter()
                    .flat_map(|operator| if let Operator::Set(items) = operator { items } else { Vec::new() })
                    .collect()
            };
            (merge.on_create, merge.on_match) = (items(&mut creating), items(&mut matching));
        }
        merge.plan.extend(seek_by_dynamic_label(&mut sought, first));
        merge.plan.push(Operator::Match(sought));
        let is_batched = only_sets && subqueries.iter().all(Operator::is_immutable_lookup);
        let before = subqueries.into_iter().chain(stores);
        if is_batched {
            self.plan.extend(before.chain([Operator::Merge(Box::new(merge))]));
        } else {
            self.merge_row_by_row(before.collect(), merge, [creating, matching]);
        }
        Ok(())
    }

    /// The created pattern must have the values that were matched, so `rand()` is called once for each row.
    fn store_volatile_values(&mut self, create: &mut [Creation]) {
        for creation in create {
            if let Creation::Node { properties, .. } | Creation::Relationship { properties, .. } = creation
                && let Some(Expr::Map(entries)) = properties
            {
                for (_, value) in entries.iter_mut().filter(|(_, value)| value.is_volatile()) {
                    *value = self.store(std::mem::replace(value, Expr::NULL));
                }
            }
        }
    }

    fn actions(&mut self, clauses: &[Vec<ast::SetItem>]) -> Result<Plan, Error> {
        Ok(self.capture(|binder| clauses.iter().try_for_each(|items| binder.set(items)))?.0)
    }

    /// A MERGE with subqueries, which must see what was written for the rows before.
    fn merge_row_by_row(&mut self, mut plan: Plan, mut merge: Merge, [creating, matching]: [Plan; 2]) {
        let was_found = self.scope.slot();
        let mark = |truth| Operator::Extend(vec![(was_found, Expr::Constant(Value::Boolean(truth)))]);
        let act = |condition, actions: Plan| {
            let plan = std::iter::once(Operator::Filter(vec![condition])).chain(actions).collect();
            Operator::Perform { plan, list: None, names: Names::default() }
        };
        merge.plan.push(mark(true));
        let columns: Vec<Slot> = merge.create.iter().map(Creation::slot).collect();
        let found = Expr::Slot(was_found);
        let names = Names::of(0..columns.len());
        plan.extend([
            mark(false),
            Operator::Merge(Box::new(merge)),
            act(Expr::Not(found.clone().into()), creating),
            act(found, matching),
            Operator::Project {
                keep: 0,
                items: columns.iter().copied().map(Expr::Slot).collect(),
                names: Some(names),
            },
        ]);
        self.plan.push(Operator::Call {
            plan,
            columns,
            writes: true,
            repetition: None,
            order: RowOrder::Any,
            names: Names::default(),
        });
    }
}

/// The pattern that finds what would be created, into the same slots.
fn sought(written: &ast::Pattern, create: &[Creation]) -> Pattern {
    let (mut pattern, mut places) = (Pattern::default(), BTreeMap::new());
    let mut directions = written.steps.iter().map(|(relationship, _)| relationship.direction);
    for creation in create {
        let equal: Properties =
            if let Some(Expr::Map(entries)) = creation.properties() { entries.clone() } else { Vec::new() };
        pattern.conditions.extend(creation.dynamic_labels().iter().map(|names| Expr::DynamicLabels {
            entity: Expr::Slot(creation.slot()).into(),
            names: names.clone().into(),
            is_any: false,
        }));
        let mut place = |node: PatternNode| {
            *places.entry(node.slot).or_insert_with(|| {
                pattern.nodes.push(node);
                pattern.nodes.len() - 1
            })
        };
        match creation {
            Creation::Node { slot, labels, .. } => {
                place(PatternNode { slot: *slot, is_bound: false, labels: labels.names.clone(), equal });
            }
            Creation::Relationship { slot, kind, start, end, .. } => {
                let direction = directions.next().unwrap_or(Direction::Out);
                let ends = if direction == Direction::In { [*end, *start] } else { [*start, *end] };
                let [left, right] = ends.map(|slot| {
                    place(PatternNode { slot, is_bound: true, labels: Vec::new(), equal: Vec::new() })
                });
                pattern.relationships.push(PatternRelationship {
                    slot: *slot,
                    is_bound: false,
                    left,
                    right,
                    direction,
                    kinds: kind.names.clone(),
                    properties: equal,
                    length: None,
                    route: None,
                    shortest: None,
                    allows_cycles: false,
                    clause: 0,
                });
            }
            Creation::Path(path) => pattern.paths.push(path.clone()),
        }
    }
    pattern
}

/// The key under which rows mean the same pattern, so that none has to look for what was created for another.
///
/// There is one for a node, and for a relationship whose direction is given or whose ends are bound, unless a label is dynamic.
fn identity(sought: &Pattern) -> Option<Vec<Expr>> {
    if !sought.conditions.is_empty() {
        return None;
    }
    let ends: Vec<Expr> =
        sought.nodes.iter().filter(|node| node.is_bound).map(|node| Expr::Slot(node.slot)).collect();
    let ends = match &sought.relationships[..] {
        [] => ends,
        [only] if only.direction != Direction::Both => ends,
        // The executor sorts the two ends.
        [_] if ends.len() == sought.nodes.len() => vec![Expr::List(ends)],
        _ => return None,
    };
    Some(properties(sought).map(|(_, value)| value.clone()).chain(ends).collect())
}

fn sought_names(sought: &Pattern) -> BTreeSet<Arc<str>> {
    properties(sought)
        .map(|(name, _)| name)
        .chain(sought.nodes.iter().flat_map(|node| &node.labels))
        .cloned()
        .collect()
}

fn properties(sought: &Pattern) -> impl Iterator<Item = &(Arc<str>, Expr)> {
    sought
        .nodes
        .iter()
        .flat_map(|node| &node.equal)
        .chain(sought.relationships.iter().flat_map(|edge| &edge.properties))
}
