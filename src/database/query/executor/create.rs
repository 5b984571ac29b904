//! CREATE.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    eval::{Values, evaluate, put},
    executor::{DynContext, Output, STEP_WORK, Stage, rows::bind_path, set::check_storable},
    model::{
        error::Error,
        meter::VALUE_BYTES,
        text::kind_name,
        value::{Map, Node, Value},
    },
    plan::{Creation, Expr},
};

impl Stage {
    pub(super) async fn create(
        &mut self,
        creations: &[Creation],
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let Some(mut rows) = self.all_input("CREATE", &session.run.meter)? else {
            return Ok(Output::NeedsInput);
        };
        for row in &mut rows {
            let before = row.values.capacity();
            session.create(creations, &mut row.values).await?;
            // The new entities belong to the transaction, which charges them.
            self.held.add((row.values.capacity() - before) * VALUE_BYTES, "CREATE", &session.run.meter)?;
        }
        Ok(self.done(rows, &session.run))
    }
}

impl DynContext<'_> {
    /// Creates a pattern, and puts its parts into a row.
    pub(super) async fn create(&mut self, creations: &[Creation], row: &mut Values) -> Result<(), Error> {
        for creation in creations {
            self.checkpoint(STEP_WORK).await?;
            let properties = self.new_properties(creation.properties(), row)?;
            self.run.counters.properties_set += properties.len() as u64;
            match creation {
                Creation::Node { slot, labels, .. } => {
                    let labels = BTreeSet::from_iter(self.run.new_labels(labels, row)?);
                    self.run.counters.nodes_created += 1;
                    self.run.counters.labels_added += labels.len() as u64;
                    put(row, *slot, Value::Node(self.graph.create_node(labels, properties).await?));
                }
                Creation::Relationship { slot, kind, start, end, .. } => {
                    let (start, end) = (self.end(row.get(*start))?.id, self.end(row.get(*end))?.id);
                    let Ok([kind]) = <[_; 1]>::try_from(self.run.new_labels(kind, row)?) else {
                        return Err(Error::run(
                            Error::SEMANTIC,
                            "NoSingleRelationshipType",
                            "A new relationship needs exactly one type",
                        ));
                    };
                    self.run.counters.relationships_created += 1;
                    let created = self.graph.create_relationship(kind, start, end, properties).await?;
                    put(row, *slot, Value::Relationship(created));
                }
                Creation::Path(path) => bind_path(path, row),
            }
        }
        Ok(())
    }

    fn new_properties(&self, properties: Option<&Expr>, row: &mut Values) -> Result<Map, Error> {
        let Some(properties) = properties else { return Ok(Map::new()) };
        let env = self.run.env();
        let value = evaluate(properties, row, &env)?;
        let given = match &value {
            Value::Null => return Ok(Map::new()),
            Value::Map(_) | Value::Node(_) | Value::Relationship(_) => env.properties(&value)?,
            other => {
                let message = format!("Properties come as a map, not as {}", kind_name(other));
                return Err(Error::type_mismatch(message));
            }
        };
        let mut map = Map::new();
        for (name, value) in given.iter().filter(|(_, value)| **value != Value::Null) {
            check_storable(name, value, env.meter)?;
            map.insert(Arc::clone(name), value.clone());
        }
        Ok(map)
    }

    /// A node that a new relationship connects.
    fn end(&self, value: Option<&Value>) -> Result<Arc<Node>, Error> {
        match value {
            Some(Value::Node(node)) => {
                self.run.env().check(&Value::Node(Arc::clone(node)))?;
                Ok(Arc::clone(node))
            }
            Some(Value::Null) | None => {
                let message =
                    "A new relationship connects two nodes, and one of them is null: filter such rows before";
                Err(Error::run(Error::ENTITY, "MissingNode", message))
            }
            Some(other) => {
                let message = format!("A new relationship connects nodes, not {}", kind_name(other));
                Err(Error::type_mismatch(message))
            }
        }
    }
}
