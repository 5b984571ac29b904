//! The values of one property for the entities of one page, in a typed vector.

use std::sync::Arc;

use super::table::Slots;
use crate::model::{meter::value_bytes, value::Value};

/// A larger value stays in the store.
const VALUE_BYTES_MAX: usize = 4096;
const CELLS_BYTES: usize = size_of::<Cells>() + 64;

#[derive(Clone, Debug, Default)]
pub(super) struct Cells {
    present: Slots,
    /// The present values that only the store has.
    stored: Slots,
    data: Data,
    /// The bytes of texts, lists and maps.
    heap_bytes: usize,
}

#[derive(Clone, Debug, Default)]
enum Data {
    #[default]
    Empty,
    Integers(Vec<i64>),
    Floats(Vec<f64>),
    Texts(Vec<Option<Arc<str>>>),
    Values(Vec<Value>),
}

/// What a projection knows of one property of one entity.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Cell {
    /// Null if the entity lacks the property.
    Value(Value),
    /// The entity has the property, and its value has to be read from the store.
    Stored,
}

impl Cell {
    pub(super) fn of(value: &Value) -> Self {
        if value_bytes(value) > bound!(VALUE_BYTES_MAX, 40) {
            Self::Stored
        } else {
            Self::Value(value.clone())
        }
    }

    /// Whether both are the same to the last bit, which `0.0` and `-0.0` are not.
    pub(super) fn is_identical(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Value(Value::Float(a)), Self::Value(Value::Float(b))) => a.to_bits() == b.to_bits(),
            (Self::Value(Value::List(_) | Value::Map(_) | Value::Point(_)), _) => false,
            _ => self == other,
        }
    }
}

impl Cells {
    #[inline]
    pub(super) fn has(&self, slot: usize) -> bool {
        self.present.has(slot)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.present.is_empty()
    }

    pub(super) fn stored_count(&self) -> usize {
        self.stored.len()
    }

    #[inline]
    pub(super) fn integer(&self, slot: usize) -> Option<i64> {
        match &self.data {
            Data::Integers(numbers) if self.present.has(slot) && !self.stored.has(slot) => {
                Some(numbers[slot])
            }
            _ => None,
        }
    }

    #[inline]
    pub(super) fn get(&self, slot: usize) -> Cell {
        Cell::Value(match &self.data {
            _ if !self.present.has(slot) => Value::Null,
            _ if self.stored.has(slot) => return Cell::Stored,
            Data::Empty => Value::Null,
            Data::Integers(numbers) => Value::Integer(numbers[slot]),
            Data::Floats(numbers) => Value::Float(numbers[slot]),
            Data::Texts(texts) => texts[slot].clone().map_or(Value::Null, Value::String),
            Data::Values(values) => values[slot].clone(),
        })
    }

    pub(super) fn set(&mut self, slot: usize, cell: Cell) {
        if let Cell::Value(old) = self.get(slot) {
            self.heap_bytes -= value_bytes(&old);
        }
        match &mut self.data {
            Data::Texts(texts) if slot < texts.len() => texts[slot] = None,
            Data::Values(values) if slot < values.len() => values[slot] = Value::Null,
            _ => {}
        }
        self.present.set(slot, false);
        self.stored.set(slot, matches!(cell, Cell::Stored));
        match cell {
            Cell::Value(Value::Null) => return,
            Cell::Value(value) => self.put(slot, value),
            Cell::Stored => {}
        }
        self.present.set(slot, true);
    }

    fn put(&mut self, slot: usize, value: Value) {
        fn put<T: Clone>(items: &mut Vec<T>, slot: usize, item: T, filler: T) {
            if items.len() <= slot {
                items.reserve_exact((slot + 1).next_power_of_two() - items.len());
                items.resize(slot + 1, filler);
            }
            items[slot] = item;
        }
        self.heap_bytes += value_bytes(&value);
        if let Data::Empty = self.data {
            self.data = match value {
                Value::Integer(_) => Data::Integers(Vec::new()),
                Value::Float(_) => Data::Floats(Vec::new()),
                Value::String(_) => Data::Texts(Vec::new()),
                _ => Data::Values(Vec::new()),
            };
        }
        match (&mut self.data, value) {
            (Data::Integers(numbers), Value::Integer(number)) => put(numbers, slot, number, 0),
            (Data::Floats(numbers), Value::Float(number)) => put(numbers, slot, number, 0.0),
            (Data::Texts(texts), Value::String(text)) => put(texts, slot, Some(text), None),
            (Data::Values(values), value) => put(values, slot, value, Value::Null),
            (_, value) => {
                let mut values = Vec::new();
                for other in self.present.iter() {
                    if let Cell::Value(held) = self.get(other) {
                        put(&mut values, other, held, Value::Null);
                    }
                }
                put(&mut values, slot, value, Value::Null);
                self.data = Data::Values(values);
            }
        }
    }

    /// The same entities, with all their values left to the store.
    pub(super) fn evicted(&self) -> Self {
        Self { present: self.present, stored: self.present, ..Self::default() }
    }

    /// The bytes of the values, which an eviction frees.
    pub(super) fn value_bytes(&self) -> usize {
        self.heap_bytes + self.vector_bytes()
    }

    /// The bytes that a copy takes. It shares texts, lists and maps.
    pub(super) fn vector_bytes(&self) -> usize {
        fn bytes<T>(items: &[T]) -> usize {
            items.len().next_power_of_two() * size_of::<T>()
        }
        match &self.data {
            Data::Empty => 0,
            Data::Integers(numbers) => bytes(numbers),
            Data::Floats(numbers) => bytes(numbers),
            Data::Texts(texts) => bytes(texts),
            Data::Values(values) => bytes(values),
        }
    }

    pub(super) const fn overhead_bytes() -> usize {
        CELLS_BYTES
    }
}
