//! Column batches.

use std::{borrow::Cow, ops::Range};

use serde::{Deserialize, Serialize};

use super::{Row, memory::estimate};
use crate::{
    model::{
        error::Error,
        meter::{MemoryReservation, Meter, VALUE_BYTES},
        schema::EntityKind,
        value::Value,
    },
    plan::{Slot, SlotSet},
    projection::{DenseId, NO_ID},
};

/// Some rows, by slot. An operator gives a slot either always as [`Column::Entities`] or never, except where it is all null.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Batch {
    /// For each row, the row of the outer plan that it belongs to.
    pub(super) origins: Vec<u32>,
    /// How many equal rows each stands for. Empty: one.
    pub(super) weights: Vec<u64>,
    /// Further slots are null.
    pub(super) columns: Vec<Column>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Column {
    /// The same in all rows.
    Constant(Value),
    /// Entities of the statement's projection, or null.
    Entities(EntityKind, Vec<DenseId>),
    Integers(Vec<i64>),
    Values(Vec<Value>),
}

fn pick<T: Clone>(items: &[T], rows: &[u32]) -> Vec<T> {
    rows.iter().map(|row| items[*row as usize].clone()).collect()
}

impl Column {
    pub(super) const NULL: Self = Self::Constant(Value::Null);

    /// The value in a row. Entities have to be materialized first.
    #[inline]
    pub(super) fn value(&self, row: usize) -> Cow<'_, Value> {
        match self {
            Self::Constant(value) => Cow::Borrowed(value),
            Self::Integers(numbers) => Cow::Owned(Value::Integer(numbers[row])),
            Self::Values(values) => Cow::Borrowed(&values[row]),
            Self::Entities(_, ids) => {
                assert_eq!(ids[row], NO_ID, "a dense id is no value");
                Cow::Owned(Value::Null)
            }
        }
    }

    #[inline]
    pub(super) fn is_null(&self, row: usize) -> bool {
        match self {
            Self::Constant(value) => matches!(value, Value::Null),
            Self::Entities(_, ids) => ids[row] == NO_ID,
            Self::Integers(_) => false,
            Self::Values(values) => matches!(values[row], Value::Null),
        }
    }

    pub(super) fn select(&self, rows: &[u32]) -> Self {
        match self {
            Self::Constant(_) => self.clone(),
            Self::Entities(kind, ids) => Self::Entities(*kind, pick(ids, rows)),
            Self::Integers(numbers) => Self::Integers(pick(numbers, rows)),
            Self::Values(values) => Self::Values(pick(values, rows)),
        }
    }

    /// Appends a value to a column of `length` rows.
    #[inline]
    pub(super) fn push(&mut self, length: usize, value: Value) {
        match (&mut *self, value) {
            (Self::Values(values), value) => values.push(value),
            (Self::Integers(numbers), Value::Integer(number)) => numbers.push(number),
            (Self::Entities(_, ids), Value::Null) => ids.push(NO_ID),
            (Self::Constant(Value::Null), Value::Null) => {}
            (Self::Constant(_), Value::Integer(number)) if length == 0 => {
                *self = Self::Integers(vec![number]);
            }
            (_, value) => {
                *self = Self::Values(
                    (0..length).map(|row| self.value(row).into_owned()).chain([value]).collect(),
                );
            }
        }
    }

    /// Appends a row of another column.
    #[inline]
    pub(super) fn push_from(&mut self, length: usize, source: &Self, row: usize) {
        match (&mut *self, source) {
            (Self::Entities(_, own), Self::Entities(_, ids)) => own.push(ids[row]),
            (Self::Integers(own), Self::Integers(numbers)) => own.push(numbers[row]),
            (Self::Constant(Value::Null), Self::Entities(kind, ids)) => {
                *self = Self::Entities(*kind, std::iter::repeat_n(NO_ID, length).chain([ids[row]]).collect());
            }
            _ => self.push(length, source.value(row).into_owned()),
        }
    }

    fn split_off(&mut self, at: usize) -> Self {
        match self {
            Self::Constant(_) => self.clone(),
            Self::Entities(kind, ids) => Self::Entities(*kind, ids.split_off(at)),
            Self::Integers(numbers) => Self::Integers(numbers.split_off(at)),
            Self::Values(values) => Self::Values(values.split_off(at)),
        }
    }

    fn into_values(self, length: usize) -> Vec<Value> {
        match self {
            Self::Values(values) => values,
            other => (0..length).map(|row| other.value(row).into_owned()).collect(),
        }
    }
}

impl FromIterator<Value> for Column {
    fn from_iter<I: IntoIterator<Item = Value>>(values: I) -> Self {
        let mut column = Self::NULL;
        values.into_iter().enumerate().for_each(|(length, value)| column.push(length, value));
        column
    }
}

impl Batch {
    /// Rows of the only origin, without any values yet.
    pub(super) fn of_length(length: usize) -> Self {
        Self { origins: vec![0; length], ..Self::default() }
    }

    pub(super) fn of_rows(rows: Vec<Row>) -> Self {
        let width = rows.iter().map(|row| row.values.len()).max().unwrap_or(0);
        let mut batch = Self { columns: vec![Column::NULL; width], ..Self::default() };
        for Row { origin, values } in rows {
            let values = values.into_iter().chain(std::iter::repeat(Value::Null));
            batch
                .columns
                .iter_mut()
                .zip(values)
                .for_each(|(column, value)| column.push(batch.origins.len(), value));
            batch.origins.push(origin as u32);
        }
        batch
    }

    /// Its rows. It must have neither weights nor dense ids.
    pub(super) fn into_rows(self) -> Vec<Row> {
        let row =
            |origin: &u32| Row { origin: *origin as usize, values: Vec::with_capacity(self.columns.len()) };
        let mut rows: Vec<Row> = self.origins.iter().map(row).collect();
        for column in self.columns {
            let values = column.into_values(rows.len());
            rows.iter_mut().zip(values).for_each(|(row, value)| row.values.push(value));
        }
        rows
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.origins.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.origins.is_empty()
    }

    /// Whether a slot has one value other than null for all rows, which appending a row would copy for each.
    pub(super) fn has_constants(&self) -> bool {
        self.columns.iter().any(|column| matches!(column, Column::Constant(value) if *value != Value::Null))
    }

    #[inline]
    pub(super) fn weight(&self, row: usize) -> u64 {
        self.weights.get(row).copied().unwrap_or(1)
    }

    /// The rows that it stands for.
    pub(super) fn total_weight(&self) -> u64 {
        self.weights.iter().copied().reduce(u64::saturating_add).unwrap_or(self.len() as u64)
    }

    #[inline]
    pub(super) fn column(&self, slot: Slot) -> &Column {
        static NULL: Column = Column::NULL;
        self.columns.get(slot).unwrap_or(&NULL)
    }

    pub(super) fn set(&mut self, slot: Slot, column: Column) {
        if self.columns.len() <= slot {
            self.columns.resize(slot + 1, Column::NULL);
        }
        self.columns[slot] = column;
    }

    /// Some rows, in any order and any number of times.
    pub(super) fn select(&self, rows: &[u32]) -> Self {
        self.select_slots(rows, &SlotSet::ALL)
    }

    /// The same, with null in all other slots.
    pub(super) fn select_slots(&self, rows: &[u32], slots: &SlotSet) -> Self {
        let column = |(slot, column): (Slot, &Column)| {
            if slots.has(slot) { column.select(rows) } else { Column::NULL }
        };
        Self {
            origins: pick(&self.origins, rows),
            weights: if self.weights.is_empty() { Vec::new() } else { pick(&self.weights, rows) },
            columns: self.columns.iter().enumerate().map(column).collect(),
        }
    }

    /// The rows of a sorted list.
    pub(super) fn keep(self, rows: &[u32]) -> Self {
        if rows.len() == self.len() { self } else { self.select(rows) }
    }

    pub(super) fn slice(&self, rows: Range<usize>) -> Self {
        self.select(&Vec::from_iter(rows.start as u32..rows.end as u32))
    }

    pub(super) fn split_off(&mut self, at: usize) -> Self {
        Self {
            origins: self.origins.split_off(at),
            weights: self.weights.split_off(at.min(self.weights.len())),
            columns: self.columns.iter_mut().map(|column| column.split_off(at)).collect(),
        }
    }

    /// The first `count` rows, where each comes as often as its weight says.
    pub(super) fn first_copies(&self, count: usize) -> Vec<u32> {
        let copies =
            |row| std::iter::repeat_n(row as u32, usize::try_from(self.weight(row)).unwrap_or(usize::MAX));
        (0..self.len()).flat_map(copies).take(count).collect()
    }

    /// Removes what [`Self::first_copies`] has returned.
    pub(super) fn drop_copies(&mut self, rows: &[u32]) {
        let last = rows.last().map_or(0, |last| *last as usize);
        let left =
            self.weight(last) - rows.iter().rev().take_while(|row| **row as usize == last).count() as u64;
        *self = self.split_off(last + usize::from(left == 0));
        if left > 0 {
            self.weights[0] = left;
        }
    }

    /// Appends a row of another batch.
    #[inline]
    pub(super) fn push_from(&mut self, source: &Self, row: usize) {
        let length = self.len();
        if self.columns.len() < source.columns.len() {
            self.columns.resize(source.columns.len(), Column::NULL);
        }
        for (slot, column) in self.columns.iter_mut().enumerate() {
            column.push_from(length, source.column(slot), row);
        }
        if source.weight(row) != 1 || !self.weights.is_empty() {
            self.weights.resize(length, 1);
            self.weights.push(source.weight(row));
        }
        self.origins.push(source.origins[row]);
    }

    /// Each row as often as a count says.
    pub(super) fn multiplied(&self, counts: &[(u32, u64)], slots: &SlotSet) -> Self {
        let rows: Vec<u32> = counts.iter().map(|(row, _)| *row).collect();
        let weights = counts.iter().map(|(row, count)| self.weight(*row as usize).saturating_mul(*count));
        Self { weights: weights.collect(), ..self.select_slots(&rows, slots) }
    }

    /// Sets all other slots to null. Returns whether one was not.
    pub(super) fn retain_slots(&mut self, slots: &SlotSet) -> bool {
        let dead = self.columns.iter_mut().enumerate().filter(|(slot, _)| !slots.has(*slot));
        dead.map(|(_, column)| std::mem::replace(column, Column::NULL))
            .filter(|old| !matches!(old, Column::Constant(_)))
            .count()
            > 0
    }

    /// Merges equal rows that follow each other. After a count, this undoes the fan-out of earlier hops.
    pub(super) fn merge_equal_rows(self) -> Self {
        let mut ids = Vec::new();
        for column in &self.columns {
            match column {
                Column::Constant(_) => {}
                Column::Entities(_, own) => ids.push(&own[..]),
                Column::Integers(_) | Column::Values(_) => return self,
            }
        }
        ids.push(&self.origins);
        let (mut firsts, mut weights) = (Vec::new(), Vec::<u64>::new());
        for row in 0..self.len() {
            match weights.last_mut() {
                Some(weight) if ids.iter().all(|ids| ids[row] == ids[row - 1]) => {
                    *weight = weight.saturating_add(self.weight(row));
                }
                _ => {
                    firsts.push(row as u32);
                    weights.push(self.weight(row));
                }
            }
        }
        if firsts.len() == self.len() { self } else { Self { weights, ..self.select(&firsts) } }
    }

    /// The bytes of a batch that is held only briefly.
    pub(super) fn estimated_bytes(&self, meter: &Meter) -> usize {
        let bytes = |value: &Value| VALUE_BYTES + meter.size(value).bytes;
        self.fixed_bytes(0..self.len())
            + self.value_columns().map(|values| estimate(values, bytes)).sum::<usize>()
    }

    /// Charges rows that an operator retains, with so many further bytes for each.
    pub(super) fn retain(
        &self,
        rows: Range<usize>,
        overhead: usize,
        holding: &mut MemoryReservation,
        operator: &str,
        meter: &Meter,
    ) -> Result<(), Error> {
        // Vectors that grow by doubling are a quarter empty on average.
        let slack = self.value_columns().count() * VALUE_BYTES / 2;
        holding.add(
            self.fixed_bytes(rows.clone()) * 3 / 2 + rows.len() * (overhead + slack),
            operator,
            meter,
        )?;
        self.columns.iter().try_for_each(|column| match column {
            Column::Constant(value) if *value != Value::Null => holding.retain([value], 0, operator, meter),
            Column::Values(values) => holding.retain(&values[rows.clone()], 0, operator, meter),
            _ => Ok(()),
        })
    }

    /// The work of encoding a row, in which nothing is shared.
    pub(super) fn cost(&self, row: usize, meter: &Meter) -> usize {
        let bytes = |value: &Value| {
            meter.cost(value)
                + if let Value::Node(_) | Value::Relationship(_) = value {
                    meter.size(value).bytes / VALUE_BYTES
                } else {
                    0
                }
        };
        1 + self.value_columns().map(|values| bytes(&values[row])).sum::<usize>()
    }

    fn fixed_bytes(&self, rows: Range<usize>) -> usize {
        let width = |column: &Column| match column {
            Column::Constant(_) | Column::Values(_) => 0,
            Column::Entities(..) => size_of::<DenseId>(),
            Column::Integers(_) => size_of::<i64>(),
        };
        let row_bytes = size_of::<u32>() + size_of::<u64>() + self.columns.iter().map(width).sum::<usize>();
        rows.len() * row_bytes + if rows.start == 0 { size_of_val(&self.columns[..]) } else { 0 }
    }

    fn value_columns(&self) -> impl Iterator<Item = &[Value]> {
        self.columns
            .iter()
            .filter_map(|column| if let Column::Values(values) = column { Some(&values[..]) } else { None })
    }
}
