//! The sizes of values.

use std::sync::Arc;

use kotoba_base::{
    hashed::HashSet,
    limits::{VALUE_ITEMS_MAX, VALUE_NESTING_MAX},
};

use super::{
    super::{
        error::Error,
        value::{Map, Node, Path, Relationship, Value},
    },
    BYTES_PER_UNIT, Meter,
    ledger::{Record, address},
};

/// Bytes of a value inside a row, list or map.
pub(crate) const VALUE_BYTES: usize = size_of::<Value>();
/// Reference counts and the allocator's rounding.
const HEADER_BYTES: usize = 32;
/// A value beyond either of these gets an entry in the ledger.
const LARGE_BYTES: usize = 2048;
const LARGE_ITEMS: usize = 128;
/// Up to this length a text is charged to each reference: finding out who shares it would cost more.
const SHORT_TEXT_BYTES: usize = 64;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    /// Heap bytes, without what the ledger charges for the parts.
    pub(crate) bytes: usize,
    /// The work of comparing or hashing the value: a shared part counts each time it occurs.
    pub(crate) items: usize,
    /// Levels of lists and maps.
    depth: usize,
}

impl Size {
    /// An empty list or map that takes these bytes.
    pub(crate) fn container(bytes: usize) -> Self {
        Self { bytes: bytes + HEADER_BYTES + size_of::<Vec<Value>>(), items: 1, depth: 1 }
    }

    fn leaf(bytes: usize, items: usize) -> Self {
        Self { bytes, items, depth: 0 }
    }

    /// Adds a part of a container.
    pub(crate) fn include(&mut self, part: Self) {
        self.bytes = self.bytes.saturating_add(part.bytes);
        self.items = self.items.saturating_add(part.items);
        self.depth = self.depth.max(part.depth + 1);
    }

    fn is_large(self) -> bool {
        self.bytes > LARGE_BYTES || self.items > LARGE_ITEMS
    }
}

/// How an allocation with several references is charged, unless the ledger does.
pub(crate) enum Sharing<'a> {
    /// In full, the first time that its address is met.
    Once(&'a mut HashSet<usize>),
    /// In equal parts.
    Divided,
}

impl Sharing<'_> {
    fn charge<T: ?Sized>(&mut self, shared: &Arc<T>, bytes: impl FnOnce() -> usize) -> usize {
        match (self, Arc::strong_count(shared)) {
            (_, 1) => bytes(),
            (Self::Once(charged), _) => match charged.insert(address(shared)) {
                true => bytes() + 2 * size_of::<usize>(),
                false => 0,
            },
            // Two references may be about to go without having paid: the value's source and a row.
            (Self::Divided, references) => bytes() / (references - 2).max(1),
        }
    }
}

impl Meter {
    /// The size that a value adds to a list, map or row.
    #[inline]
    pub(crate) fn size(&self, value: &Value) -> Size {
        self.measure(value, &mut Sharing::Divided)
    }

    /// The work of comparing or hashing a value.
    #[inline]
    pub(crate) fn cost(&self, value: &Value) -> usize {
        match value {
            Value::String(text) => 1 + text.len() / BYTES_PER_UNIT,
            Value::Path(path) => path.nodes.len(),
            Value::List(_) | Value::Map(_) | Value::Bytes(_) => self.size(value).items,
            _ => 1,
        }
    }

    /// Counts the work of comparing two values.
    #[inline]
    pub(crate) fn tick_comparison(&self, left: &Value, right: &Value) -> Result<(), Error> {
        let cost = self.cost(left);
        self.tick(if cost > LARGE_ITEMS { cost.min(self.cost(right)) } else { cost })
    }

    pub(crate) fn measure(&self, value: &Value, sharing: &mut Sharing<'_>) -> Size {
        let counted = |bytes: usize| {
            self.count(8 + bytes / LARGE_BYTES);
            bytes
        };
        match value {
            Value::String(text) if text.len() <= SHORT_TEXT_BYTES => text_size(text.len()),
            Value::String(text) => self.measure_shared(value, text, sharing),
            Value::Bytes(bytes) => self.measure_shared(value, bytes, sharing),
            Value::List(items) => self.measure_shared(value, items, sharing),
            Value::Map(map) => self.measure_shared(value, map, sharing),
            Value::Path(path) => self.measure_shared(value, path, sharing),
            Value::Node(node) => Size::leaf(sharing.charge(node, || counted(node_bytes(node))), 1),
            Value::Relationship(relationship) => {
                Size::leaf(sharing.charge(relationship, || counted(relationship_bytes(relationship))), 1)
            }
            _ => Size::leaf(0, 1),
        }
    }

    fn measure_shared<T: ?Sized>(&self, value: &Value, shared: &Arc<T>, sharing: &mut Sharing<'_>) -> Size {
        let record = self.ledger.borrow().find(shared);
        let size = match record {
            Some(Record { size, is_charged: true }) => return Size { bytes: 0, ..size },
            Some(Record { size, .. }) => size,
            None => self.measure_parts(value, sharing),
        };
        if record.is_none() && size.depth > 0 && size.items > LARGE_ITEMS {
            self.ledger.borrow_mut().insert(value, Record { size, is_charged: false });
        }
        Size { bytes: sharing.charge(shared, || size.bytes), ..size }
    }

    fn measure_parts(&self, value: &Value, sharing: &mut Sharing<'_>) -> Size {
        let mut size = Size::container(shallow_bytes(value));
        match value {
            Value::String(text) => return text_size(text.len()),
            Value::Bytes(bytes) => return text_size(bytes.len()),
            Value::List(items) => items.iter().for_each(|item| size.include(self.measure(item, sharing))),
            Value::Map(map) => {
                for (name, item) in map.iter() {
                    size.bytes += sharing.charge(name, || HEADER_BYTES + name.len());
                    size.items = size.items.saturating_add(name.len() / BYTES_PER_UNIT);
                    size.include(self.measure(item, sharing));
                }
            }
            Value::Path(path) => {
                let nodes: usize =
                    path.nodes.iter().map(|node| sharing.charge(node, || node_bytes(node))).sum();
                let steps =
                    path.relationships.iter().map(|step| sharing.charge(step, || relationship_bytes(step)));
                size = Size::leaf(size.bytes + nodes + steps.sum::<usize>(), path.nodes.len());
            }
            _ => {}
        }
        self.count(shallow_bytes(value) / VALUE_BYTES);
        size
    }

    /// Takes charge of a value that may just have been built, and refuses one beyond the limits.
    #[inline]
    pub(crate) fn adopt(&self, value: Value, maker: &str) -> Result<Value, Error> {
        fn is_new<T: ?Sized>(value: &Arc<T>) -> bool {
            Arc::strong_count(value) == 1 && Arc::weak_count(value) == 0
        }
        let is_new = match &value {
            Value::String(text) => text.len() > LARGE_BYTES && is_new(text),
            Value::List(items) => is_new(items),
            Value::Map(map) => is_new(map),
            _ => false,
        };
        if !is_new {
            return Ok(value);
        }
        let size = self.measure_parts(&value, &mut Sharing::Divided);
        self.adopt_measured(value, size, maker)
    }

    /// Like [`Meter::adopt`], for a new value whose size is known.
    pub(crate) fn adopt_measured(&self, value: Value, size: Size, maker: &str) -> Result<Value, Error> {
        if size.depth > VALUE_NESTING_MAX {
            let message = format!(
                "More than {VALUE_NESTING_MAX} lists and maps are nested: keep nodes or rows instead"
            );
            return Err(Error::run(Error::ARGUMENT, "InvalidArgumentValue", message));
        }
        // Sharing lets a value of a few bytes have billions of items, and comparing it cannot be interrupted.
        let items_max = VALUE_ITEMS_MAX.min(self.bytes_max);
        if size.items > items_max {
            let message =
                format!("{maker} would make a value of more than {items_max} items: keep its parts in rows");
            return Err(Error::run(Error::MEMORY, "", message));
        }
        self.enter(&value, size, maker).map(|()| value)
    }

    /// Takes charge of a parameter, whoever else refers to it.
    pub(crate) fn adopt_parameter(&self, value: &Value) -> Result<(), Error> {
        self.tick(shallow_bytes(value) / BYTES_PER_UNIT)?;
        self.enter(value, self.measure_parts(value, &mut Sharing::Divided), "A parameter")
    }

    fn enter(&self, value: &Value, size: Size, maker: &str) -> Result<(), Error> {
        if size.is_large() {
            let record = Record { size, is_charged: true };
            self.hold(record.charge(), maker)?;
            self.release(self.ledger.borrow_mut().insert(value, record));
            self.entered.update(|entered| entered.saturating_add(size.bytes));
            if self.entered.get() > self.bytes_max / 8 && self.work() >= self.next_recount.get() {
                self.recount(maker)?;
            }
        }
        Ok(())
    }

    /// Measures the ledger's containers again: their share of a part grows as its other references go.
    #[cold]
    fn recount(&self, maker: &str) -> Result<(), Error> {
        let (containers, before) = self.ledger.borrow().containers();
        let items: usize = containers.iter().map(|container| shallow_bytes(container) / VALUE_BYTES).sum();
        self.tick(items)?;
        let records: Vec<Record> = (containers.iter())
            .map(|container| Record {
                size: self.measure_parts(container, &mut Sharing::Divided),
                is_charged: true,
            })
            .collect();
        let after: usize = records.iter().map(Record::charge).sum();
        self.hold(after.saturating_sub(before), maker)?;
        self.release(before.saturating_sub(after));
        for (container, record) in containers.iter().zip(records) {
            self.ledger.borrow_mut().insert(container, record);
        }
        self.entered.set(0);
        self.next_recount.set(self.work() + 8 * items as u64);
        Ok(())
    }

    /// Takes a charged list out of the ledger to extend it in place. `None`: it is shared, or not charged.
    pub(crate) fn withdraw(&self, list: &Arc<Vec<Value>>) -> Option<Size> {
        let mut ledger = self.ledger.borrow_mut();
        let record = ledger.find(list).filter(|record| record.is_charged && Arc::strong_count(list) == 1)?;
        self.release(ledger.remove(list));
        Some(record.size)
    }

    /// Bytes of a result row once it is encoded, where nothing is shared. Refuses a row beyond the statement's limit.
    pub(crate) fn encoded_bytes(&self, row: &[Value]) -> Result<usize, Error> {
        let mut bytes = 0;
        row.iter().try_for_each(|value| self.add_encoded_bytes(value, &mut bytes))?;
        Ok(bytes)
    }

    fn add_encoded_bytes(&self, value: &Value, bytes: &mut usize) -> Result<(), Error> {
        let entries = |map: &Map, bytes: &mut usize| {
            map.iter().try_for_each(|(name, value)| {
                *bytes += name.len();
                self.add_encoded_bytes(value, bytes)
            })
        };
        let entity = |properties: &Map, bytes: &mut usize| {
            self.read_all_properties();
            *bytes += 4 * VALUE_BYTES;
            entries(properties, bytes)
        };
        *bytes += VALUE_BYTES;
        match value {
            Value::String(text) => *bytes += text.len(),
            Value::Bytes(data) => *bytes += data.len(),
            Value::List(items) => items.iter().try_for_each(|item| self.add_encoded_bytes(item, bytes))?,
            Value::Map(map) => entries(map, bytes)?,
            Value::Node(node) => entity(&node.properties, bytes)?,
            Value::Relationship(relationship) => entity(&relationship.properties, bytes)?,
            Value::Path(path) => {
                path.nodes.iter().try_for_each(|node| entity(&node.properties, bytes))?;
                path.relationships.iter().try_for_each(|step| entity(&step.properties, bytes))?;
            }
            _ => {}
        }
        if *bytes > self.bytes_max {
            let max = self.bytes_max >> 20;
            let message = format!(
                "A row of the result is larger than the {max} MiB that a statement may take: return more, smaller rows"
            );
            return Err(Error::run(Error::MEMORY, "", message));
        }
        self.tick(1)
    }
}

/// The address of a list or map. Two values with the same are the same.
pub(crate) fn container_address(value: &Value) -> Option<usize> {
    match value {
        Value::List(items) => Some(address(items)),
        Value::Map(map) => Some(address(map)),
        _ => None,
    }
}

fn text_size(length: usize) -> Size {
    Size::leaf(HEADER_BYTES + length, 1 + length / BYTES_PER_UNIT)
}

/// Heap bytes of a value without those of its parts: what a copy allocates.
pub(crate) fn shallow_bytes(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::List(items) => items.capacity() * VALUE_BYTES,
        Value::Map(map) => tree_bytes::<(Arc<str>, Value)>(map.len()),
        Value::Path(path) => {
            size_of::<Path>() + (path.nodes.capacity() + path.relationships.capacity()) * size_of::<usize>()
        }
        _ => 0,
    }
}

/// A node of the standard B-tree has room for eleven entries. Filled in order, it holds six.
fn tree_bytes<T>(entries: usize) -> usize {
    let nodes = if entries <= 11 { entries.min(1) } else { entries / 6 + 1 };
    nodes * (11 * size_of::<T>() + HEADER_BYTES)
}

pub(crate) fn node_bytes(node: &Node) -> usize {
    let labels = tree_bytes::<Arc<str>>(node.labels.len()) + node.labels.len() * HEADER_BYTES;
    HEADER_BYTES + size_of::<Node>() + labels + map_bytes(&node.properties)
}

pub(crate) fn relationship_bytes(relationship: &Relationship) -> usize {
    2 * HEADER_BYTES + size_of::<Relationship>() + map_bytes(&relationship.properties)
}

/// Bytes that properties keep alive, whoever shares their values.
pub fn map_bytes(map: &Map) -> usize {
    let entries = map.iter().map(|(name, value)| HEADER_BYTES + name.len() + value_bytes(value));
    tree_bytes::<(Arc<str>, Value)>(map.len()) + entries.sum::<usize>()
}

/// Heap bytes of a property's value.
pub(crate) fn value_bytes(value: &Value) -> usize {
    match value {
        // The items of a stored list have one type.
        Value::List(items) if !matches!(items.first(), Some(Value::Integer(_) | Value::Float(_))) => {
            shallow_bytes(value) + items.iter().map(value_bytes).sum::<usize>()
        }
        Value::String(_) | Value::Bytes(_) | Value::List(_) => HEADER_BYTES + shallow_bytes(value),
        Value::Map(map) => map_bytes(map),
        _ => 0,
    }
}
