//! The reference evaluator. It shares no code with the engine and plans nothing: each clause runs to its end, row by row, and
//! a pattern is matched by trying every node and relationship.
//!
//! Cypher leaves the order of a pattern's matches open. The evaluator tracks which rows have no defined order, and rejects a
//! statement whose outcome could depend on it. So every disagreement is a bug, in the engine or here.

mod clauses;
mod expressions;
mod patterns;
mod writes;

use std::collections::{BTreeMap, BTreeSet};

use super::ast::{Name, Var};

pub(crate) const KEYS: [Name; 4] = ["k", "w", "id", "mixed"];

const STEPS_MAX: usize = 20_000;

/// The variants are in the order of `ORDER BY`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    Entity(usize),
    /// Also a path: nodes and relationships in turn.
    List(Vec<Value>),
    String(Name),
    Boolean(bool),
    /// Also a whole float, since `DISTINCT` may keep either of 1 and 1.0.
    Number(i64),
    Null,
}

impl Value {
    fn items(&self) -> &[Self] {
        match self {
            Self::List(items) => items,
            Self::Null => &[],
            single => std::slice::from_ref(single),
        }
    }

    fn entities(&self) -> Vec<usize> {
        match self {
            Self::Entity(id) => vec![*id],
            Self::List(items) => items.iter().flat_map(Self::entities).collect(),
            _ => Vec::new(),
        }
    }
}

#[derive(Clone, Default)]
pub(crate) struct Entity {
    /// A node's labels, or a relationship's type.
    pub(crate) labels: BTreeSet<Name>,
    pub(crate) properties: BTreeMap<Name, Value>,
    /// A relationship's start and end.
    pub(crate) ends: Option<[usize; 2]>,
    pub(crate) is_deleted: bool,
}

pub(crate) type Row = BTreeMap<Var, Value>;

/// Blocks of rows. The blocks are in order; the rows of one block may come in any order.
pub(crate) type Table = Vec<Vec<Row>>;

/// Why a statement is no test case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rejection {
    OrderDependent,
    /// Whether that is an error depends on the plan.
    ReadsDeleted,
    TooLarge,
}

pub(crate) type Result<T> = std::result::Result<T, Rejection>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Location {
    /// The set of all entities, which every pattern and subquery reads.
    Topology,
    Existence(usize),
    Label(usize, Name),
    Property(usize, Name),
}

#[derive(Default)]
pub struct Model {
    pub(crate) entities: Vec<Entity>,
    /// The statement must fail: it has used null as the end of a new relationship.
    pub(crate) has_null_end: bool,
    /// Every read (`None`) and every write with its value.
    accesses: Vec<(Location, Option<Value>)>,
    /// Where the accesses of the current `SET` or `FOREACH` begin.
    clause_start: usize,
    steps: usize,
}

fn is_uniform<T: PartialEq>(items: &[T]) -> bool {
    items.iter().all(|item| *item == items[0])
}

fn bind(row: &Row, var: Var, value: Value) -> Row {
    let mut row = row.clone();
    row.insert(var, value);
    row
}

impl Model {
    /// The same graph, for the next statement.
    #[must_use]
    pub fn fork(&self) -> Self {
        Self { entities: self.entities.clone(), ..Self::default() }
    }

    pub(crate) fn has_dangling_relationship(&self) -> bool {
        let live = self.entities.iter().filter(|entity| !entity.is_deleted);
        live.filter_map(|entity| entity.ends).flatten().any(|end| self.entities[end].is_deleted)
    }

    fn step(&mut self) -> Result<()> {
        self.steps += 1;
        if self.steps > STEPS_MAX { Err(Rejection::TooLarge) } else { Ok(()) }
    }

    fn entity(&mut self, id: usize) -> Result<&mut Entity> {
        self.accesses.push((Location::Existence(id), None));
        Some(&mut self.entities[id]).filter(|entity| !entity.is_deleted).ok_or(Rejection::ReadsDeleted)
    }

    fn property(&mut self, id: usize, key: Name) -> Result<Value> {
        self.accesses.push((Location::Property(id, key), None));
        Ok(self.entity(id)?.properties.get(key).cloned().unwrap_or(Value::Null))
    }

    fn has_label(&mut self, id: usize, label: Name) -> Result<bool> {
        self.accesses.push((Location::Label(id, label), None));
        Ok(self.entity(id)?.labels.contains(label))
    }

    /// Replaces each row by a table. The rows of one block must commute.
    fn flat_map(
        &mut self,
        table: Table,
        mut apply: impl FnMut(&mut Self, Row) -> Result<Table>,
    ) -> Result<Table> {
        let mut output = Table::new();
        for block in table {
            let (is_ordered, are_equal) = (block.len() == 1, is_uniform(&block));
            let (mut blocks, mut bounds) = (Table::new(), vec![self.accesses.len()]);
            for row in block {
                self.step()?;
                blocks.extend(apply(self, row)?);
                bounds.push(self.accesses.len());
            }
            if is_ordered {
                output.extend(blocks);
            } else if !are_equal && self.has_conflict(&bounds) {
                return Err(Rejection::OrderDependent);
            } else {
                output.push(blocks.into_iter().flatten().collect());
            }
        }
        output.retain(|block| !block.is_empty());
        Ok(output)
    }

    /// Whether one row has written what another has read, or has written differently. `bounds` divides the accesses by row.
    fn has_conflict(&self, bounds: &[usize]) -> bool {
        if self.accesses[bounds[0]..].iter().all(|(_, written)| written.is_none()) {
            return false;
        }
        let mut locations = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
        for (row, range) in bounds.windows(2).enumerate() {
            for (location, written) in &self.accesses[range[0]..range[1]] {
                let (rows, values) = locations.entry(location).or_default();
                rows.push(row);
                values.push(written);
            }
        }
        locations.values().any(|(rows, values)| !is_uniform(rows) && !is_uniform(values))
    }
}
