//! The large values that a statement has met, by address.
//!
//! A weak reference tells when a value is gone, and keeps its address from being reused meanwhile. The recorded size makes
//! measuring a large value again a lookup, however many rows or lists share it.

use std::sync::{Arc, Weak};

use kotoba_base::hashed::HashMap;

use super::{
    super::value::{Map, Value},
    Size,
};

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    entries: HashMap<usize, (Handle, Record)>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Record {
    pub(crate) size: Size,
    /// Whether the ledger charges the value. Not so for one that came from the graph: a cache may keep it alive.
    pub(crate) is_charged: bool,
}

#[derive(Debug)]
enum Handle {
    String(Weak<str>),
    List(Weak<Vec<Value>>),
    Map(Weak<Map>),
}

/// What an entry adds to a value, with the spare room of the table.
const ENTRY_BYTES: usize = 2 * size_of::<(usize, Handle, Record)>();

impl Ledger {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn find<T: ?Sized>(&self, value: &Arc<T>) -> Option<Record> {
        if Arc::weak_count(value) == 0 {
            return None;
        }
        self.entries.get(&address(value)).map(|(_, record)| *record)
    }

    /// Enters a string, list or map. Returns the bytes that an earlier entry for it charged.
    pub(crate) fn insert(&mut self, value: &Value, record: Record) -> usize {
        let (address, handle) = match value {
            Value::String(text) => (address(text), Handle::String(Arc::downgrade(text))),
            Value::List(items) => (address(items), Handle::List(Arc::downgrade(items))),
            Value::Map(map) => (address(map), Handle::Map(Arc::downgrade(map))),
            _ => return record.charge(),
        };
        self.entries.insert(address, (handle, record)).map_or(0, |(_, earlier)| earlier.charge())
    }

    /// Returns the bytes that the value's entry charged.
    pub(crate) fn remove<T>(&mut self, value: &Arc<T>) -> usize {
        self.entries.remove(&address(value)).map_or(0, |(_, record)| record.charge())
    }

    /// The live lists and maps that it charges, and the sum of their charges.
    pub(crate) fn containers(&self) -> (Vec<Value>, usize) {
        let (mut containers, mut bytes) = (Vec::new(), 0);
        for (handle, record) in self.entries.values().filter(|(_, record)| record.is_charged) {
            let container = match handle {
                Handle::String(_) => None,
                Handle::List(items) => items.upgrade().map(Value::List),
                Handle::Map(map) => map.upgrade().map(Value::Map),
            };
            containers.extend(container.inspect(|_| bytes += record.charge()));
        }
        (containers, bytes)
    }

    /// Removes the values that are gone, and returns the bytes that they charged.
    pub(crate) fn sweep(&mut self) -> usize {
        let mut freed = 0;
        self.entries.retain(|_, (handle, record)| {
            let references = match handle {
                Handle::String(text) => text.strong_count(),
                Handle::List(items) => items.strong_count(),
                Handle::Map(map) => map.strong_count(),
            };
            freed += if references == 0 { record.charge() } else { 0 };
            references > 0
        });
        self.entries.shrink_to(2 * self.entries.len() + 64);
        freed
    }
}

impl Record {
    pub(crate) fn charge(&self) -> usize {
        if self.is_charged { self.size.bytes + ENTRY_BYTES } else { 0 }
    }
}

pub(crate) fn address<T: ?Sized>(value: &Arc<T>) -> usize {
    Arc::as_ptr(value).addr()
}
