//! The values of one property for all nodes of a named graph.

use std::hash::{Hash, Hasher};

use crate::{
    Value,
    procedures::values::{as_float, list},
};

/// What GDS has for a missing integer. A missing float is NaN.
pub(super) const NO_INTEGER: i64 = i64::MIN;

type Lists<T> = Vec<Option<Box<[T]>>>;

#[derive(Clone, Debug)]
pub(super) enum Column {
    Integers(Vec<i64>),
    Floats(Vec<f64>),
    IntegerLists(Lists<i64>),
    FloatLists(Lists<f64>),
}

impl Column {
    /// An empty column that can take a value.
    pub(super) fn for_value(value: &Value) -> Self {
        if let Value::List(_) = value { Self::IntegerLists(Vec::new()) } else { Self::Integers(Vec::new()) }
    }

    /// One float turns a column of integers into one of floats. `None`: the value does not fit the column.
    pub(super) fn set(&mut self, node: usize, value: &Value) -> Option<()> {
        fn put<T: Clone>(items: &mut Vec<T>, node: usize, item: T, missing: T) {
            items.resize(items.len().max(node + 1), missing);
            items[node] = item;
        }
        let integer = |value: &Value| if let Value::Integer(number) = value { Some(*number) } else { None };
        let float = |number: &i64| if *number == NO_INTEGER { f64::NAN } else { *number as f64 };
        match (&mut *self, value) {
            (Self::Integers(all), Value::Float(_)) => {
                *self = Self::Floats(all.iter().map(float).collect());
                return self.set(node, value);
            }
            (Self::IntegerLists(all), Value::List(items))
                if items.iter().any(|item| matches!(item, Value::Float(_))) =>
            {
                *self = Self::FloatLists(
                    all.iter().map(|own| Some(own.as_ref()?.iter().map(float).collect())).collect(),
                );
                return self.set(node, value);
            }
            (Self::Integers(all), _) => put(all, node, integer(value)?, NO_INTEGER),
            (Self::Floats(all), _) => put(all, node, as_float(value)?, f64::NAN),
            (Self::IntegerLists(all), Value::List(items)) => {
                put(all, node, Some(items.iter().map(integer).collect::<Option<_>>()?), None);
            }
            (Self::FloatLists(all), Value::List(items)) => {
                put(all, node, Some(items.iter().map(as_float).collect::<Option<_>>()?), None);
            }
            _ => return None,
        }
        Some(())
    }

    pub(super) fn get(&self, node: usize) -> Value {
        match self {
            Self::Integers(all) => Value::Integer(all[node]),
            Self::Floats(all) => Value::Float(all[node]),
            Self::IntegerLists(all) => {
                all[node].as_ref().map_or(Value::Null, |own| list(own.iter().copied().map(Value::Integer)))
            }
            Self::FloatLists(all) => {
                all[node].as_ref().map_or(Value::Null, |own| list(own.iter().copied().map(Value::Float)))
            }
        }
    }

    /// `None` for a missing value.
    pub(super) fn present(&self, node: usize) -> Option<Value> {
        match self.get(node) {
            Value::Null | Value::Integer(NO_INTEGER) => None,
            Value::Float(number) if number.is_nan() => None,
            value => Some(value),
        }
    }

    /// The values of some nodes. Those beyond the column are missing.
    pub(super) fn select(&self, nodes: &[u32]) -> Self {
        fn pick<T: Clone>(all: &[T], nodes: &[u32], missing: &T) -> Vec<T> {
            nodes.iter().map(|node| all.get(*node as usize).unwrap_or(missing).clone()).collect()
        }
        match self {
            Self::Integers(all) => Self::Integers(pick(all, nodes, &NO_INTEGER)),
            Self::Floats(all) => Self::Floats(pick(all, nodes, &f64::NAN)),
            Self::IntegerLists(all) => Self::IntegerLists(pick(all, nodes, &None)),
            Self::FloatLists(all) => Self::FloatLists(pick(all, nodes, &None)),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        fn of_lists<T>(all: &Lists<T>) -> usize {
            size_of_val(&all[..]) + all.iter().flatten().map(|own| size_of_val(&**own)).sum::<usize>()
        }
        match self {
            Self::Integers(all) => size_of_val(&all[..]),
            Self::Floats(all) => size_of_val(&all[..]),
            Self::IntegerLists(all) => of_lists(all),
            Self::FloatLists(all) => of_lists(all),
        }
    }

    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::Integers(_) => "Integer",
            Self::Floats(_) => "Float",
            Self::IntegerLists(_) => "List of Integer",
            Self::FloatLists(_) => "List of Float",
        }
    }
}

impl Hash for Column {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        match self {
            Self::Integers(all) => all.hash(hasher),
            Self::Floats(all) => hash_floats(all, hasher),
            Self::IntegerLists(all) => all.hash(hasher),
            Self::FloatLists(all) => {
                all.iter().for_each(|own| hash_floats(own.as_deref().unwrap_or_default(), hasher));
            }
        }
    }
}

/// Only the first five digits or so count: a statement's sum depends on the order of its rows in the last ones.
pub(super) fn hash_floats(numbers: &[f64], hasher: &mut impl Hasher) {
    let rounded =
        |number: &f64| if number.is_nan() { u32::MAX } else { ((number.to_bits() + (1 << 35)) >> 36) as u32 };
    numbers.chunks(1024).for_each(|chunk| Vec::from_iter(chunk.iter().map(rounded)).hash(hasher));
}
