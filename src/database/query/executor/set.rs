//! SET and REMOVE.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    eval::{Values, evaluate, label_names},
    executor::{DynContext, Output, ROW_WORK, Run, Stage, context::EntityIds},
    model::{
        error::Error,
        excerpt::excerpt,
        meter::{BYTES_PER_UNIT, Meter, VALUE_BYTES, node_bytes, relationship_bytes},
        text::kind_name,
        value::{Map, Node, Value},
    },
    plan::{Assignment, NewLabels, SetItem},
};

const NAME: &str = "SET";

/// Names of properties and labels, and whether SET has changed one of them on any entity.
#[derive(Debug, Default)]
pub(super) struct Watch {
    pub(super) names: Arc<BTreeSet<Arc<str>>>,
    pub(super) is_changed: bool,
}

impl Stage {
    pub(super) async fn set(
        &mut self,
        items: &[SetItem],
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let Some(mut rows) = self.all_input(NAME, &session.run.meter)? else { return Ok(Output::NeedsInput) };
        let mut changed = EntityIds::default();
        for row in &mut rows {
            session.checkpoint(ROW_WORK).await?;
            session.run.set(items, &mut row.values, &mut changed)?;
        }
        session.flush(changed).await?;
        Ok(self.done(rows, &session.run))
    }
}

impl Run {
    /// Changes the overlay for one row. The `changed` entities are yet to be flushed to the graph.
    pub(super) fn set(
        &mut self,
        items: &[SetItem],
        row: &mut Values,
        changed: &mut EntityIds,
    ) -> Result<(), Error> {
        for item in items {
            match item {
                SetItem::Assignments(assignments) => {
                    let evaluated = assignments.iter().map(|assignment| self.evaluate(assignment, row));
                    for (entity, name, value) in evaluated.collect::<Result<Vec<_>, _>>()? {
                        if self.begin_change(&entity, changed)? {
                            self.put_property(&entity, &name, value)?;
                        }
                    }
                }
                SetItem::Properties { entity, value, replaces } => {
                    let value = evaluate(value, row, &self.env())?;
                    let entity = row.get(*entity).unwrap_or(&Value::Null);
                    if self.begin_change(entity, changed)? {
                        let mut new = self.given(&value)?;
                        for name in self.properties_mut(entity).keys().filter(|_| *replaces) {
                            new.entry(Arc::clone(name)).or_insert(Value::Null);
                        }
                        new.into_iter()
                            .try_for_each(|(name, value)| self.put_property(entity, &name, value))?;
                    }
                }
                SetItem::Labels { entity, labels, removes } => match &row.get(*entity).cloned() {
                    Some(entity @ Value::Node(node)) => {
                        let labels = self.new_labels(labels, row)?;
                        self.begin_change(entity, changed)?;
                        self.set_labels(node, &labels, *removes)?;
                    }
                    Some(Value::Null) | None => {}
                    Some(other) => {
                        return Err(Error::type_mismatch(format!(
                            "Nodes have labels, not {}",
                            kind_name(other)
                        )));
                    }
                },
            }
        }
        Ok(())
    }

    pub(super) fn new_labels(&self, labels: &NewLabels, row: &mut Values) -> Result<Vec<Arc<str>>, Error> {
        let mut names = labels.names.clone();
        for dynamic in &labels.dynamic {
            names.extend(label_names(&evaluate(dynamic, row, &self.env())?)?);
        }
        Ok(names)
    }

    fn evaluate(&self, assignment: &Assignment, row: &mut Values) -> Result<(Value, Arc<str>, Value), Error> {
        let env = self.env();
        let (entity, value) =
            (evaluate(&assignment.entity, row, &env)?, evaluate(&assignment.value, row, &env)?);
        match evaluate(&assignment.name, row, &env)? {
            Value::String(name) => Ok((entity, name, value)),
            other => Err(Error::type_mismatch(format!(
                "The name of a property is a string, not {}",
                kind_name(&other)
            ))),
        }
    }

    /// Enters an entity into the overlay. Returns false for null, which is left as it is.
    fn begin_change(&mut self, entity: &Value, changed: &mut EntityIds) -> Result<bool, Error> {
        self.env().check(entity)?;
        let mut bytes = 0;
        match entity {
            Value::Null => return Ok(false),
            Value::Node(node) => {
                self.overlay.nodes.entry(node.id).or_insert_with(|| {
                    bytes = EntityIds::ID_BYTES + node_bytes(node);
                    Arc::clone(node)
                });
            }
            Value::Relationship(relationship) => {
                self.overlay.relationships.entry(relationship.id).or_insert_with(|| {
                    bytes = EntityIds::ID_BYTES + relationship_bytes(relationship);
                    Arc::clone(relationship)
                });
            }
            other => {
                return Err(Error::type_mismatch(format!(
                    "Only nodes and relationships keep properties, not {}",
                    kind_name(other)
                )));
            }
        }
        self.meter.tick(ROW_WORK + bytes / BYTES_PER_UNIT)?;
        self.overlay_memory.add(bytes, NAME, &self.meter)?;
        Ok(changed.add(entity))
    }

    /// The properties of an entity whose change has begun.
    fn properties_mut(&mut self, entity: &Value) -> &mut Map {
        let properties = match entity {
            Value::Node(node) => {
                self.overlay.nodes.get_mut(&node.id).map(|node| &mut Arc::make_mut(node).properties)
            }
            Value::Relationship(read) => {
                self.overlay.relationships.get_mut(&read.id).map(|found| &mut Arc::make_mut(found).properties)
            }
            _ => None,
        };
        properties.expect("the entity is in the overlay")
    }

    /// All properties that SET gives at once.
    fn given(&self, value: &Value) -> Result<Map, Error> {
        match value {
            Value::Map(_) | Value::Node(_) | Value::Relationship(_) => self.env().properties(value).cloned(),
            other => Err(Error::type_mismatch(format!(
                "Expected a map, a node or a relationship, got {}",
                kind_name(other)
            ))),
        }
    }

    fn put_property(&mut self, entity: &Value, name: &Arc<str>, value: Value) -> Result<(), Error> {
        let new = Some(value).filter(|value| *value != Value::Null);
        new.iter().try_for_each(|value| check_storable(name, value, &self.meter))?;
        let old = match &new {
            Some(value) => self.properties_mut(entity).insert(Arc::clone(name), value.clone()),
            None => self.properties_mut(entity).remove(name),
        };
        self.counters.properties_set += u64::from(new.is_some() || old.is_some());
        self.watch.is_changed |= self.watch.names.contains(name) && old != new;
        let [old, new] = [old, new].map(|value| {
            value.map_or(0, |value| 2 * VALUE_BYTES + name.len() + self.meter.size(&value).bytes)
        });
        self.overlay_memory.release_bytes(old.min(self.overlay_memory.bytes()), &self.meter);
        self.overlay_memory.add(new, NAME, &self.meter)?;
        self.meter.tick(ROW_WORK)
    }

    fn set_labels(&mut self, node: &Node, labels: &[Arc<str>], removes: bool) -> Result<(), Error> {
        let node = Arc::make_mut(self.overlay.nodes.get_mut(&node.id).expect("the node is in the overlay"));
        for label in labels {
            if removes {
                self.counters.labels_removed += u64::from(node.labels.remove(label));
            } else if node.labels.insert(Arc::clone(label)) {
                self.counters.labels_added += 1;
                self.watch.is_changed |= self.watch.names.contains(label);
                self.overlay_memory.add(2 * size_of_val(label), NAME, &self.meter)?;
            }
        }
        self.meter.tick(labels.len() * ROW_WORK)
    }
}

/// Refuses what cannot be a property.
pub(super) fn check_storable(name: &str, value: &Value, meter: &Meter) -> Result<(), Error> {
    // The graph will encode it, too.
    meter.tick(ROW_WORK + 4 * meter.cost(value))?;
    let is_simple = |value: &Value| {
        !matches!(
            value,
            Value::Null
                | Value::List(_)
                | Value::Map(_)
                | Value::Node(_)
                | Value::Relationship(_)
                | Value::Path(_)
        )
    };
    let culprit = match value {
        Value::List(items) => items.iter().find(|item| !is_simple(item)),
        value => Some(value).filter(|value| !is_simple(value)),
    };
    let Some(culprit) = culprit else { return Ok(()) };
    let place = if matches!(value, Value::List(_)) { " in a list" } else { "" };
    let message = format!(
        "Property {} cannot keep {}{place}: keep simple values, or lists of them",
        excerpt(name),
        kind_name(culprit)
    );
    Err(Error::run(Error::TYPE, "InvalidPropertyType", message))
}
