//! Pattern matching: enumerate all assignments, then check maps and `WHERE`, then select shortest paths.

use std::collections::BTreeMap;

use super::{
    super::ast::{Direction, Element, Hop, Part, Pattern},
    Location, Model, Rejection, Result, Row, Value,
    expressions::equal,
};

/// A partial match.
#[derive(Clone)]
struct Walk {
    row: Row,
    /// The current part's nodes and relationships.
    path: Vec<usize>,
    /// The relationships of all parts. None may occur twice.
    used: Vec<usize>,
}

impl Walk {
    /// Binds a variable, unless it has another value already. Null equals no entity.
    fn unify(&mut self, element: &Element, value: &Value) -> bool {
        self.row.entry(element.var).or_insert_with(|| value.clone()) == value
    }
}

fn list(ids: &[usize]) -> Value {
    Value::List(ids.iter().copied().map(Value::Entity).collect())
}

impl Model {
    pub(super) fn matches(&mut self, pattern: &Pattern, row: &Row) -> Result<Vec<Row>> {
        self.accesses.push((Location::Topology, None));
        let holds_deleted = row.values().flat_map(Value::entities).any(|id| self.entities[id].is_deleted);
        if holds_deleted || self.has_dangling_relationship() {
            return Err(Rejection::ReadsDeleted);
        }
        let mut walks = vec![Walk { row: row.clone(), path: Vec::new(), used: Vec::new() }];
        for part in &pattern.parts {
            walks = self.extend(&walks, part)?;
        }
        let elements: Vec<_> = pattern.parts.iter().flat_map(Part::elements).collect();
        let mut rows = Vec::new();
        for Walk { row, .. } in walks {
            if self.has_properties(&elements, &row)? && self.holds(pattern.predicate.as_ref(), &row)? {
                rows.push(row);
            }
        }
        if let Some(part) = pattern.parts.iter().find(|part| part.selector.is_some()) {
            rows = shortest(part, rows);
        }
        for row in &mut rows {
            row.retain(|var, _| elements.iter().all(|element| element.is_named || element.var != *var));
        }
        Ok(rows)
    }

    fn extend(&mut self, before: &[Walk], part: &Part) -> Result<Vec<Walk>> {
        let mut walks = Vec::new();
        for id in 0..self.entities.len() {
            if self.entities[id].ends.is_none() && self.is_candidate(id, &part.start)? {
                for walk in before {
                    self.step()?;
                    let mut walk = Walk { path: vec![id], ..walk.clone() };
                    walks.extend(walk.unify(&part.start, &Value::Entity(id)).then_some(walk));
                }
            }
        }
        for hop in &part.hops {
            for walk in std::mem::take(&mut walks) {
                self.follow(hop, walk, 0, &mut walks)?;
            }
        }
        for walk in &mut walks {
            walk.row.extend(part.path.map(|var| (var, list(&walk.path))));
        }
        Ok(walks)
    }

    /// Adds every way to finish a hop of which `length` relationships have been taken.
    fn follow(&mut self, hop: &Hop, mut walk: Walk, length: usize, found: &mut Vec<Walk>) -> Result<()> {
        self.step()?;
        let (min, max) = hop.length.unwrap_or((1, Some(1)));
        let here = *walk.path.last().unwrap();
        for id in (0..self.entities.len()).filter(|id| Some(length) != max && !walk.used.contains(id)) {
            let there = match self.entities[id].ends {
                Some([start, end]) if start == here && hop.direction != Direction::In => end,
                Some([start, end]) if end == here && hop.direction != Direction::Out => start,
                _ => continue,
            };
            if self.is_candidate(id, &hop.relationship)? {
                let mut longer = walk.clone();
                longer.path.extend([id, there]);
                longer.used.push(id);
                self.follow(hop, longer, length + 1, found)?;
            }
        }
        if length >= min && self.is_candidate(here, &hop.node)? {
            let taken = &walk.used[walk.used.len() - length..];
            let taken = if hop.length.is_some() { list(taken) } else { Value::Entity(taken[0]) };
            if walk.unify(&hop.relationship, &taken) && walk.unify(&hop.node, &Value::Entity(here)) {
                found.push(walk);
            }
        }
        Ok(())
    }

    fn is_candidate(&mut self, id: usize, element: &Element) -> Result<bool> {
        if self.entities[id].is_deleted {
            return Ok(false);
        }
        element
            .labels
            .iter()
            .try_fold(element.labels.is_empty(), |found, label| Ok(found || self.has_label(id, label)?))
    }

    fn has_properties(&mut self, elements: &[&Element], row: &Row) -> Result<bool> {
        for element in elements {
            for (key, wanted) in &element.properties {
                let wanted = self.evaluate(wanted, row)?;
                for id in row[&element.var].entities() {
                    if equal(&self.property(id, key)?, &wanted) != Value::Boolean(true) {
                        return Ok(false);
                    }
                }
            }
        }
        Ok(true)
    }
}

/// The shortest among the rows that differ only in the path. Of a `shortestPath` the generator keeps only the length.
fn shortest(part: &Part, rows: Vec<Row>) -> Vec<Row> {
    let relationships = part.hops[0].relationship.var;
    let mut groups = BTreeMap::<Row, BTreeMap<usize, Vec<Row>>>::new();
    for row in rows {
        let mut key = row.clone();
        key.retain(|var, _| *var != relationships && Some(*var) != part.path);
        groups.entry(key).or_default().entry(row[&relationships].items().len()).or_default().push(row);
    }
    let count = if part.selector == Some("shortestPath") { 1 } else { usize::MAX };
    groups.into_values().flat_map(|by_length| by_length.into_values().take(1).flatten().take(count)).collect()
}
