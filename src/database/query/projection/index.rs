//! Sorted indexes over a projection's columns, in the order of `ORDER BY`.

use std::{cmp::Ordering, ops::Range, sync::Arc};

use crate::{
    model::{
        compare::{order, type_rank},
        meter::VALUE_BYTES,
        schema::EntityKind,
        value::Value,
    },
    projection::{
        DenseId, PageSize,
        cells::Cell,
        sequence::Sequence,
        table::{NO_NUMERIC_ID, Table, Tag},
    },
};

/// Names a sorted index of a [`Projection`](super::Projection).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IndexKey {
    /// Of nodes or of relationships.
    pub kind: EntityKind,
    /// Their label or type. `None`: all of them.
    pub tag: Option<Arc<str>>,
    /// The properties to sort by. The index has the entities that have the first one. Without any it sorts by numeric id.
    pub properties: Vec<Arc<str>>,
}

#[derive(Clone, Debug)]
pub struct SortedIndex {
    pub(crate) key: Arc<IndexKey>,
    /// Equal keys are sorted by dense id.
    pub(crate) entries: Sequence<Entry>,
    /// Whether it has every entity with the tag.
    pub(crate) is_complete: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    values: Values,
    pub(crate) id: DenseId,
}

/// The indexed values of an entity. The common cases take no allocation.
#[derive(Clone, Debug)]
enum Values {
    Integer(i64),
    Text(Arc<str>),
    Any(Arc<[Value]>),
}

/// Bounds on the property that follows those with known values. A seek may return more than they allow, never less.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bounds {
    pub(crate) lower: Option<Value>,
    pub(crate) upper: Option<Value>,
    pub(crate) prefix: Option<Value>,
}

impl Bounds {
    pub(crate) fn is_open(&self) -> bool {
        self.rank().is_none()
    }

    /// Whether a seek returns the entities with this value.
    pub(crate) fn contains(&self, value: &Value) -> bool {
        self.is_open() || !self.is_before_start(value) && self.is_before_end(value)
    }

    /// Only values of one type compare.
    fn rank(&self) -> Option<u8> {
        self.prefix.as_ref().or(self.lower.as_ref()).or(self.upper.as_ref()).map(type_rank)
    }

    fn is_before_start(&self, value: &Value) -> bool {
        match self.prefix.as_ref().or(sortable(self.lower.as_ref())) {
            Some(bound) => order(value, bound).is_lt(),
            None => Some(type_rank(value)) < self.rank(),
        }
    }

    fn is_before_end(&self, value: &Value) -> bool {
        match (&self.prefix, sortable(self.upper.as_ref())) {
            (Some(bound @ Value::String(prefix)), _) => {
                order(value, bound).is_lt()
                    || matches!(value, Value::String(text) if text.starts_with(&**prefix))
            }
            (Some(_), _) => false,
            (None, Some(bound)) => order(value, bound).is_le(),
            (None, None) => Some(type_rank(value)) <= self.rank(),
        }
    }
}

/// Lists compare in another order than they sort in.
fn sortable(bound: Option<&Value>) -> Option<&Value> {
    bound.filter(|bound| !matches!(bound, Value::List(_)))
}

impl Values {
    #[inline]
    fn with_part<T>(&self, place: usize, read: impl FnOnce(&Value) -> T) -> T {
        match self {
            Self::Integer(number) => read(&Value::Integer(*number)),
            Self::Text(text) => read(&Value::String(Arc::clone(text))),
            Self::Any(values) => read(&values[place]),
        }
    }

    #[inline]
    fn compare_part(&self, place: usize, other: &Value) -> Ordering {
        match (self, other) {
            (Self::Integer(own), Value::Integer(other)) => own.cmp(other),
            (Self::Text(own), Value::String(other)) => own.cmp(other),
            _ => self.with_part(place, |own| order(own, other)),
        }
    }

    #[inline]
    fn compare_prefix(&self, prefix: &[Value]) -> Ordering {
        let mut parts = prefix.iter().enumerate().map(|(place, value)| self.compare_part(place, value));
        parts.find(|found| found.is_ne()).unwrap_or(Ordering::Equal)
    }
}

impl Entry {
    /// The value of one of the index's properties.
    pub(crate) fn value(&self, place: usize) -> Value {
        self.values.with_part(place, Value::clone)
    }

    pub(super) fn compare(&self, other: &Self) -> Ordering {
        let by_values = match (&self.values, &other.values) {
            (Values::Integer(a), Values::Integer(b)) => a.cmp(b),
            (Values::Text(a), Values::Text(b)) => a.cmp(b),
            (own, Values::Any(values)) => own.compare_prefix(values),
            (own, single) => single.with_part(0, |value| own.compare_part(0, value)),
        };
        by_values.then(self.id.cmp(&other.id))
    }
}

impl IndexKey {
    #[doc(hidden)]
    pub fn of_numeric_ids(kind: EntityKind) -> Self {
        Self { kind, tag: None, properties: Vec::new() }
    }

    /// The entities that the index is over. `None`: no entity has ever had the tag.
    fn tag_in(&self, table: &Table) -> Option<Option<Tag>> {
        self.tag.as_ref().map_or(Some(None), |name| table.tags.number(name).map(Some))
    }

    pub(super) fn candidates(&self, table: &Table) -> u64 {
        self.tag_in(table).map_or(0, |tag| table.members(tag).count)
    }

    /// Whether the projection has all values that the index would sort.
    pub(crate) fn is_buildable(&self, table: &Table) -> bool {
        !self.properties.iter().any(|name| table.has_stored_values(name))
    }

    /// The entry of an entity, if the index has one for it.
    pub(super) fn entry(&self, table: &Table, id: DenseId) -> Option<Entry> {
        if self
            .tag
            .as_ref()
            .is_some_and(|tag| table.tags_of(id).iter().all(|own| table.tags.name(*own) != tag))
        {
            return None;
        }
        if self.properties.is_empty() {
            let numeric_id = table.numeric_id(id);
            return (numeric_id != NO_NUMERIC_ID)
                .then_some(Entry { values: Values::Integer(numeric_id), id });
        }
        let value = |name: &Arc<str>| match table.properties.number(name).map(|name| table.cell(id, name)) {
            Some(Cell::Value(value)) => value,
            Some(Cell::Stored) | None => Value::Null,
        };
        let values = match (value(&self.properties[0]), &self.properties[1..]) {
            (Value::Null, _) => return None,
            (Value::Integer(number), []) => Values::Integer(number),
            (Value::String(text), []) => Values::Text(text),
            (first, rest) => Values::Any(std::iter::once(first).chain(rest.iter().map(value)).collect()),
        };
        Some(Entry { values, id })
    }

    /// Those of some entities that the index has, in its order.
    pub(crate) fn sorted(&self, table: &Table, ids: impl Iterator<Item = DenseId>) -> Vec<DenseId> {
        let mut entries: Vec<_> = ids.filter_map(|id| self.entry(table, id)).collect();
        entries.sort_unstable_by(Entry::compare);
        entries.into_iter().map(|entry| entry.id).collect()
    }

    /// The bytes of an entry, about. Texts are shared with the columns.
    pub(super) fn entry_bytes(&self) -> usize {
        let tuple = if self.properties.len() > 1 { 16 + self.properties.len() * VALUE_BYTES } else { 8 };
        size_of::<Entry>() + tuple
    }
}

impl SortedIndex {
    pub(super) fn build(key: IndexKey, table: &Table, size: PageSize) -> Self {
        let (mut entries, mut ids) = (Vec::new(), Vec::new());
        if let Some(tag) = key.tag_in(table) {
            for page in table.members(tag).pages.iter_from(0) {
                table.scan_page(*page, tag.as_slice(), &mut ids);
                entries.extend(ids.drain(..).filter_map(|id| key.entry(table, id)));
            }
        }
        entries.sort_unstable_by(Entry::compare);
        let is_complete = entries.len() as u64 == key.candidates(table);
        Self { key: Arc::new(key), entries: Sequence::from_sorted(&entries, size), is_complete }
    }

    pub(super) fn bytes(&self) -> usize {
        self.entries.len() * self.key.entry_bytes()
    }

    /// Replaces the entry of an entity.
    pub(super) fn replace(&mut self, old: Option<&Entry>, new: Option<Entry>, size: PageSize) {
        if let Some(old) = old {
            self.entries.remove(self.entries.partition_point(|entry| entry.compare(old).is_lt()));
        }
        if let Some(new) = new {
            self.entries.insert(self.entries.partition_point(|entry| entry.compare(&new).is_lt()), new, size);
        }
    }

    /// For each of many values, the ranks of the entries that begin with it.
    pub(crate) fn seek_each(&self, keys: &[Value]) -> Vec<Range<usize>> {
        let compare = |entry: &Entry, key: &Value| match (&entry.values, key) {
            (Values::Integer(own), Value::Integer(key)) => own.cmp(key),
            (values, key) => values.compare_part(0, key),
        };
        let starts = self.entries.partition_points(keys, |entry, key| compare(entry, key).is_lt());
        let ends = self.entries.partition_points(keys, |entry, key| compare(entry, key).is_le());
        starts.into_iter().zip(ends).map(|(start, end)| start..end).collect()
    }

    /// The ranks of the entries that begin with some values, and whose next value may be within the bounds.
    pub(crate) fn seek(&self, known: &[Value], bounds: &Bounds) -> Range<usize> {
        let first_not = |is_before: &dyn Fn(&Values) -> bool| {
            self.entries.partition_point(|entry| match entry.values.compare_prefix(known) {
                Ordering::Equal => is_before(&entry.values),
                other => other.is_lt(),
            })
        };
        if bounds.is_open() {
            return first_not(&|_| false)..first_not(&|_| true);
        }
        let start = first_not(&|values| values.with_part(known.len(), |value| bounds.is_before_start(value)));
        let end = first_not(&|values| values.with_part(known.len(), |value| bounds.is_before_end(value)));
        start..end.max(start)
    }
}
