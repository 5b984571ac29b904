//! Writing clauses, for one row.

use super::{
    super::ast::{Assignment, Assignments, Direction, Element, Expr, Name, Part, Pattern},
    Entity, KEYS, Location, Model, Rejection, Result, Row, Table, Value,
};

const ENTITIES_MAX: usize = 60;

impl Model {
    pub(super) fn create(&mut self, part: &Part, row: &mut Row) -> Result<()> {
        let mut here = self.create_element(&part.start, None, row)?;
        for hop in &part.hops {
            let there = self.create_element(&hop.node, None, row)?;
            let ends = if hop.direction == Direction::In { there.zip(here) } else { here.zip(there) };
            if let Some(ends) = ends {
                self.create_element(&hop.relationship, Some(ends.into()), row)?;
            } else {
                // Evaluation goes on, to find out whether the error depends on the order of rows.
                self.has_null_end = true;
                row.insert(hop.relationship.var, Value::Null);
            }
            here = there;
        }
        Ok(())
    }

    /// Creates the entity unless its variable is bound. `None`: it is bound to null.
    fn create_element(
        &mut self,
        element: &Element,
        ends: Option<[usize; 2]>,
        row: &mut Row,
    ) -> Result<Option<usize>> {
        match row.get(&element.var) {
            Some(Value::Entity(id)) => return self.entity(*id).map(|_| Some(*id)),
            Some(_) => return Ok(None),
            None if self.entities.len() == ENTITIES_MAX => return Err(Rejection::TooLarge),
            None => {}
        }
        let id = self.entities.len();
        self.accesses.push((Location::Topology, Some(Value::Boolean(true))));
        self.entities.push(Entity {
            labels: element.labels.iter().copied().collect(),
            ends,
            ..Entity::default()
        });
        for (key, value) in &element.properties {
            let value = self.evaluate(value, row)?;
            self.write_property(&Value::Entity(id), key, value)?;
        }
        row.insert(element.var, Value::Entity(id));
        Ok(Some(id))
    }

    pub(super) fn merge(
        &mut self,
        part: &Part,
        [on_create, on_match]: [&Assignments; 2],
        mut row: Row,
    ) -> Result<Table> {
        let mut rows = self.matches(&Pattern { parts: vec![part.clone()], predicate: None }, &row)?;
        let action = if rows.is_empty() { on_create } else { on_match };
        if rows.is_empty() {
            self.create(part, &mut row)?;
            rows.push(row);
        }
        self.clause_start = self.accesses.len();
        self.flat_map(vec![rows], |model, row| model.set(action, &row).map(|()| vec![vec![row]]))
    }

    /// Assigns from left to right. Consecutive `x.key = value` items of one variable read all their right-hand sides first.
    pub(super) fn set(&mut self, assignments: &Assignments, row: &Row) -> Result<()> {
        for run in assignments.chunk_by(|a, b| {
            a.0 == b.0 && matches!((&a.1, &b.1), (Assignment::Property(..), Assignment::Property(..)))
        }) {
            let mut writes = Vec::new();
            for (var, assignment) in run {
                let target = &row[var];
                match assignment {
                    Assignment::Label(label) => self.write_label(target, label, true)?,
                    Assignment::Property(key, value) => {
                        writes.push((target, *key, self.operand(value, row)?));
                    }
                    Assignment::Update(map) | Assignment::Replace(map) => {
                        if matches!(assignment, Assignment::Replace(_)) {
                            writes.extend(KEYS.map(|key| (target, key, Value::Null)));
                        }
                        for (key, value) in map {
                            writes.push((target, *key, self.operand(value, row)?));
                        }
                    }
                }
            }
            writes
                .into_iter()
                .try_for_each(|(target, key, value)| self.write_property(target, key, value))?;
        }
        Ok(())
    }

    /// A subquery need not see the writes of its own clause, so a value that depends on that is rejected.
    pub(super) fn operand(&mut self, expression: &Expr, row: &Row) -> Result<Value> {
        let start = self.accesses.len();
        let value = self.evaluate(expression, row)?;
        let (earlier, reads) = (&self.accesses[self.clause_start..start], &self.accesses[start..]);
        let has_read = |location| reads.contains(&(location, None));
        if has_read(Location::Topology)
            && earlier.iter().any(|(location, written)| written.is_some() && has_read(*location))
        {
            return Err(Rejection::OrderDependent);
        }
        Ok(value)
    }

    pub(super) fn write_property(&mut self, target: &Value, key: Name, value: Value) -> Result<()> {
        let Value::Entity(id) = *target else { return Ok(()) };
        self.accesses.push((Location::Property(id, key), Some(value.clone())));
        let properties = &mut self.entity(id)?.properties;
        match value {
            Value::Null => properties.remove(key),
            value => properties.insert(key, value),
        };
        Ok(())
    }

    pub(super) fn write_label(&mut self, target: &Value, label: Name, is_present: bool) -> Result<()> {
        let Value::Entity(id) = *target else { return Ok(()) };
        self.accesses.push((Location::Label(id, label), Some(Value::Boolean(is_present))));
        let labels = &mut self.entity(id)?.labels;
        labels.remove(label);
        labels.extend(is_present.then_some(label));
        Ok(())
    }

    pub(super) fn delete(&mut self, target: usize, detaches: bool) {
        for (id, entity) in self.entities.iter_mut().enumerate() {
            if id == target || (detaches && entity.ends.is_some_and(|ends| ends.contains(&target))) {
                entity.is_deleted = true;
                let locations = [Location::Topology, Location::Existence(id)];
                self.accesses.extend(locations.map(|location| (location, Some(Value::Boolean(false)))));
            }
        }
    }
}
