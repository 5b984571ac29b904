//! The `IN` operator. A long list that is searched again and again gets a hash index.

use std::{
    cell::RefCell,
    sync::{Arc, Weak},
};

use kotoba_base::hashed::HashSet;

use crate::{
    eval::{Environment, truth_value},
    model::{
        compare::{Same, equal},
        error::Error,
        meter::Meter,
        value::Value,
    },
};

/// Shorter lists are scanned.
const INDEXED_ITEMS_MIN: usize = 32;
/// Scans of a list that cost as much as indexing it.
const SCANS_MAX: usize = 8;
/// Lists that are tracked at a time.
const LISTS_MAX: usize = 8;
/// An item in an index, with the spare room of the table.
const ITEM_BYTES: usize = 2 * size_of::<Same>();

/// The long lists that were searched last, the latest at the end.
#[derive(Debug, Default)]
pub(crate) struct ListIndexes(RefCell<Vec<ListIndex>>);

#[derive(Debug)]
struct ListIndex {
    list: Weak<Vec<Value>>,
    scans: usize,
    items: Option<HashSet<Same>>,
    bytes: usize,
}

pub(crate) fn contains(item: &Value, list: &Value, env: &Environment<'_>) -> Result<Value, Error> {
    let items = match list {
        Value::Null => return Ok(Value::Null),
        Value::List(items) => items,
        // As for `UNWIND`, a single value is a list of one.
        single => return env.meter.tick(env.meter.cost(item)).map(|()| truth_value(equal(item, single))),
    };
    let cost = env.meter.cost(item);
    // For these types, `=` is unknown only against null and otherwise agrees with the index.
    let is_indexable =
        matches!(item, Value::Integer(_) | Value::String(_) | Value::Node(_) | Value::Relationship(_));
    if is_indexable
        && items.len() >= INDEXED_ITEMS_MIN
        && let Some(answer) = env.memo.lists.search(item, items, env.meter)?
    {
        return env.meter.tick(cost).map(|()| answer);
    }
    let mut is_known = true;
    for candidate in items.iter() {
        env.meter.tick(cost)?;
        match equal(item, candidate) {
            Some(true) => return Ok(Value::Boolean(true)),
            Some(false) => {}
            None => is_known = false,
        }
    }
    Ok(truth_value(is_known.then_some(false)))
}

impl ListIndexes {
    /// `None`: the list has no index.
    fn search(&self, item: &Value, list: &Arc<Vec<Value>>, meter: &Meter) -> Result<Option<Value>, Error> {
        let mut indexes = self.0.borrow_mut();
        let mut index = match indexes.iter().rposition(|index| index.list.as_ptr() == Arc::as_ptr(list)) {
            Some(place) => indexes.remove(place),
            None => ListIndex { list: Arc::downgrade(list), scans: 0, items: None, bytes: 0 },
        };
        indexes
            .extract_if(.., |index| index.list.strong_count() == 0)
            .for_each(|index| meter.release(index.bytes));
        if indexes.len() == LISTS_MAX {
            meter.release(indexes.remove(0).bytes);
        }
        index.scans += 1;
        if index.scans == SCANS_MAX {
            index.build(list, meter)?;
        }
        let answer = index.items.as_ref().map(|items| match items.contains(&Same(item.clone())) {
            false if items.contains(&Same(Value::Null)) => Value::Null,
            is_found => Value::Boolean(is_found),
        });
        indexes.push(index);
        Ok(answer)
    }
}

impl ListIndex {
    /// The index only saves time, so it is left out where memory is short.
    fn build(&mut self, list: &[Value], meter: &Meter) -> Result<(), Error> {
        let bytes = list.len() * ITEM_BYTES;
        if meter.held_bytes() + bytes > meter.bytes_max() / 2 || meter.hold(bytes, "IN").is_err() {
            return Ok(());
        }
        self.bytes = bytes;
        let items = self.items.insert(HashSet::default());
        items.reserve(list.len());
        for item in
            list.iter().filter(|item| !matches!(item, Value::List(_) | Value::Map(_) | Value::Path(_)))
        {
            meter.tick(4 + meter.cost(item))?;
            items.insert(Same(item.clone()));
        }
        Ok(())
    }
}
