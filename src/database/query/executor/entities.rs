//! Converts between dense ids and values. What the projection lacks is fetched from the graph, between two steps of a stage.

use std::{borrow::Cow, cell::RefCell, sync::Arc};

use kotoba_base::hashed::HashMap;

use super::{DynContext, Halt, Run, batch::Column};
use crate::{
    model::{
        error::Error,
        meter::{BYTES_PER_UNIT, MemoryReservation},
        schema::EntityKind,
        text::kind_name,
        value::Value,
    },
    projection::{Cell, DenseId, NO_ID, Projection},
};

/// Units of work for building an entity from columns.
const ENTITY_WORK: usize = 32;

/// How much of an entity a value needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    /// Its identity and its type.
    Identity,
    Labels,
    Whole,
}

/// The whole entities of the current step.
#[derive(Debug, Default)]
pub(super) struct Entities {
    /// A writer reads whole entities from the graph, which notes the versions that its changes rest on.
    pub(super) are_read_from_graph: bool,
    loaded: RefCell<HashMap<(EntityKind, DenseId), Value>>,
    missing: RefCell<[Vec<DenseId>; 2]>,
    memory: MemoryReservation,
}

impl Run {
    pub(super) fn projection(&self) -> &Projection {
        self.projection.as_deref().expect("only a plan for a projection has dense ids")
    }

    pub(super) fn materialize<'c>(
        &self,
        column: &'c Column,
        detail: Detail,
    ) -> Result<Cow<'c, Column>, Halt> {
        let Column::Entities(kind, ids) = column else { return Ok(Cow::Borrowed(column)) };
        let mut values: Vec<Value> = Vec::with_capacity(ids.len());
        for (row, id) in ids.iter().enumerate() {
            let is_repeated = row > 0 && ids[row - 1] == *id;
            values.push(if is_repeated { values[row - 1].clone() } else { self.entity(*kind, *id, detail) });
        }
        self.meter.tick(ids.len() * ENTITY_WORK)?;
        self.unless_missing(Cow::Owned(Column::Values(values)))
    }

    /// Materializes several columns, with one fetch for all.
    pub(super) fn materialize_all(&self, columns: &mut [Column], detail: Detail) -> Result<(), Halt> {
        for column in columns.iter_mut().filter(|column| matches!(column, Column::Entities(..))) {
            match self.materialize(column, detail) {
                Ok(values) => *column = values.into_owned(),
                Err(Halt::Fetch) => {}
                Err(halt) => return Err(halt),
            }
        }
        self.unless_missing(())
    }

    /// An entity. Null if it has to be fetched: see [`Run::unless_missing`].
    pub(super) fn entity(&self, kind: EntityKind, id: DenseId, detail: Detail) -> Value {
        let (projection, node, relationship) = (
            self.projection(),
            |node| Value::Node(Arc::new(node)),
            |found| Value::Relationship(Arc::new(found)),
        );
        match (kind, detail) {
            _ if id == NO_ID => return Value::Null,
            (_, Detail::Whole) => {}
            (EntityKind::Node, Detail::Identity) => return node(projection.bare_node(id)),
            (EntityKind::Node, Detail::Labels) => return node(projection.labelled_node(id)),
            (EntityKind::Relationship, _) => return relationship(projection.bare_relationship(id)),
        }
        let mut loaded = self.entities.loaded.borrow_mut();
        if let Some(value) = loaded.get(&(kind, id)) {
            return value.clone();
        }
        let built = match kind {
            _ if self.entities.are_read_from_graph => None,
            EntityKind::Node => projection.node(id).map(node),
            EntityKind::Relationship => projection.relationship(id).map(relationship),
        };
        match built {
            Some(value) => loaded.entry((kind, id)).or_insert(value).clone(),
            None => {
                self.entities.missing.borrow_mut()[kind as usize].push(id);
                Value::Null
            }
        }
    }

    pub(super) fn unless_missing<T>(&self, result: T) -> Result<T, Halt> {
        if self.entities.missing.borrow().iter().all(Vec::is_empty) { Ok(result) } else { Err(Halt::Fetch) }
    }

    pub(super) fn property(&self, kind: EntityKind, ids: &[DenseId], name: &str) -> Result<Column, Halt> {
        let table = self.projection().table(kind);
        let Some(property) = table.properties.number(name) else { return Ok(Column::NULL) };
        let numbers = table.integers(ids, property);
        if numbers.len() == ids.len() {
            return Ok(Column::Integers(numbers));
        }
        let value = |id: &DenseId| match (*id != NO_ID).then(|| table.cell(*id, property)) {
            None => Value::Null,
            Some(Cell::Value(value)) => value,
            Some(Cell::Stored) => match &self.entity(kind, *id, Detail::Whole) {
                Value::Node(node) => node.properties.get(name).cloned().unwrap_or(Value::Null),
                Value::Relationship(found) => found.properties.get(name).cloned().unwrap_or(Value::Null),
                _ => Value::Null,
            },
        };
        self.unless_missing(Column::Values(ids.iter().map(value).collect()))
    }

    /// The dense ids in a column of so many rows. Null, and an entity that the snapshot lacks, match nothing.
    pub(super) fn dense_ids(
        &self,
        column: &Column,
        kind: EntityKind,
        rows: usize,
    ) -> Result<Vec<DenseId>, Error> {
        if let Column::Entities(own, ids) = column
            && *own == kind
        {
            return Ok(ids.clone());
        }
        let projection = self.projection();
        let value = |row: usize| match column {
            Column::Entities(other, ids) => Cow::Owned(self.entity(*other, ids[row], Detail::Identity)),
            _ => column.value(row),
        };
        let id = |row| match (kind, &*value(row)) {
            (_, Value::Null) => Ok(NO_ID),
            (EntityKind::Node, Value::Node(node)) => Ok(projection.find_node(node.id).unwrap_or(NO_ID)),
            (EntityKind::Relationship, Value::Relationship(found)) => {
                Ok(projection.find_relationship(found).unwrap_or(NO_ID))
            }
            (EntityKind::Node, other) => {
                Err(Error::type_mismatch(format!("A pattern begins at a node, not at {}", kind_name(other))))
            }
            (EntityKind::Relationship, other) => Err(super::scan::no_relationship(other)),
        };
        self.meter.tick(rows * ENTITY_WORK / 4)?;
        (0..rows).map(id).collect()
    }

    /// Ends a step.
    pub(super) fn forget_entities(&mut self) {
        let Entities { loaded, missing, memory, .. } = &mut self.entities;
        missing.get_mut().iter_mut().for_each(Vec::clear);
        if !loaded.get_mut().is_empty() {
            loaded.get_mut().clear();
            memory.release(&self.meter);
        }
    }
}

impl DynContext<'_> {
    /// Reads the entities that the last step has missed. Returns how many.
    pub(super) async fn fetch_missing(&mut self) -> Result<usize, Error> {
        let [mut nodes, mut relationships] = self.run.entities.missing.take();
        for ids in [&mut nodes, &mut relationships] {
            ids.sort_unstable();
            ids.dedup();
        }
        let mut fetched: Vec<Option<Value>> = Vec::new();
        if !nodes.is_empty() {
            let ids: Vec<_> = nodes.iter().map(|id| self.run.projection().node_id(*id)).collect();
            fetched.extend(self.graph.nodes(&ids).await?.into_iter().map(|node| node.map(Value::Node)));
        }
        if !relationships.is_empty() {
            let bare = relationships.iter().map(|id| self.run.projection().bare_relationship(*id));
            let ids: Vec<_> = bare.map(|relationship| (relationship.start, relationship.id)).collect();
            fetched.extend(
                self.graph
                    .relationships_from(&ids)
                    .await?
                    .into_iter()
                    .map(|found| found.map(Value::Relationship)),
            );
        }
        let keys = nodes
            .iter()
            .map(|id| (EntityKind::Node, *id))
            .chain(relationships.iter().map(|id| (EntityKind::Relationship, *id)));
        let (Run { entities, meter, .. }, count) = (&mut self.run, fetched.len());
        for (key, value) in keys.zip(fetched) {
            let lost = || {
                Error::run(
                    "Neo.TransientError.Transaction.Outdated",
                    "",
                    "An entity was erased during the transaction: run it again, and report this if nothing was erased",
                )
            };
            let (value, before) = (value.ok_or_else(lost)?, entities.memory.bytes());
            entities.memory.retain([&value], 0, "Reading from the graph", meter)?;
            meter.tick((entities.memory.bytes() - before) / BYTES_PER_UNIT)?;
            entities.loaded.get_mut().insert(key, value);
        }
        Ok(count)
    }
}
