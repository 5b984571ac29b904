//! Atomic write batches. Keys and small values share one buffer, so a row needs no allocation of its own.

use std::{fmt, ops::Range};

use bytes::Bytes;

/// A larger value gets its own allocation, which a store can keep without copying.
pub(super) const INLINE_BYTES_MAX: usize = 512;
/// The typical size of a key and its value.
const ROW_BYTES: usize = 160;

/// An atomic write batch. A later change of the same key replaces an earlier one.
#[derive(Clone, Default)]
pub struct Batch {
    bytes: Vec<u8>,
    changes: Vec<StoredChange>,
}

#[derive(Clone, Debug)]
struct StoredChange {
    key: Range<usize>,
    value: Option<StoredValue>,
    before: Known,
}

#[derive(Clone, Debug)]
enum StoredValue {
    Inline(Range<usize>),
    Shared(Bytes),
}

/// One change of a batch.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct Change<'b> {
    pub key: &'b [u8],
    /// `None` removes the row.
    pub value: Option<&'b [u8]>,
    /// The value, if it has its own allocation.
    pub(super) shared: Option<&'b Bytes>,
    pub before: Known,
}

impl Change<'_> {
    /// The value as owned bytes.
    pub fn to_value(self) -> Option<Bytes> {
        self.shared.cloned().or_else(|| self.value.map(Bytes::copy_from_slice))
    }
}

impl PartialEq for Change<'_> {
    fn eq(&self, other: &Self) -> bool {
        (self.key, self.value, self.before) == (other.key, other.value, other.before)
    }
}

/// What the writer knows about a row's presence in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Known {
    /// The store may hold the row.
    Nothing,
    /// The store does not hold it.
    Absent,
}

impl Batch {
    /// An empty batch.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty batch with capacity for `changes` changes.
    #[must_use]
    pub fn with_capacity(changes: usize) -> Self {
        Self { bytes: Vec::with_capacity(changes * ROW_BYTES), changes: Vec::with_capacity(changes) }
    }

    /// Reserves capacity for `changes` more changes.
    #[doc(hidden)]
    pub fn reserve(&mut self, changes: usize) {
        self.bytes.reserve(changes * ROW_BYTES);
        self.changes.reserve(changes);
    }

    /// Sets a key.
    #[expect(clippy::needless_pass_by_value, reason = "the released interface")]
    pub fn put(&mut self, key: Vec<u8>, value: impl Into<Bytes>) {
        let at = self.push(&key, Known::Nothing);
        self.changes[at].value = Some(StoredValue::Shared(value.into()));
    }

    /// Sets a key that the store does not hold. If it does hold the key, the result of a later removal is undefined.
    #[expect(clippy::needless_pass_by_value, reason = "the released interface")]
    pub fn insert(&mut self, key: Vec<u8>, value: impl Into<Bytes>) {
        let at = self.push(&key, Known::Absent);
        self.changes[at].value = Some(StoredValue::Shared(value.into()));
    }

    /// Removes a key if it exists.
    #[expect(clippy::needless_pass_by_value, reason = "the released interface")]
    pub fn remove(&mut self, key: Vec<u8>) {
        self.push(&key, Known::Nothing);
    }

    /// The number of changes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.changes.len()
    }

    /// Whether it changes nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Sets a key to the concatenation of `parts`.
    #[doc(hidden)]
    pub fn write(&mut self, key: &[u8], parts: &[&[u8]], before: Known) {
        let at = self.push(key, before);
        self.rewrite(at, Some(parts));
    }

    /// Adds the removal of a key, and returns its index in the batch.
    #[inline]
    #[doc(hidden)]
    pub fn push(&mut self, key: &[u8], before: Known) -> usize {
        let key = self.append(&[key]);
        self.changes.push(StoredChange { key, value: None, before });
        self.changes.len() - 1
    }

    /// Gives a change another value, or makes it a removal.
    #[inline]
    #[doc(hidden)]
    pub fn rewrite(&mut self, at: usize, parts: Option<&[&[u8]]>) {
        self.changes[at].value = parts.map(|parts| match parts.iter().map(|part| part.len()).sum() {
            0..=INLINE_BYTES_MAX => StoredValue::Inline(self.append(parts)),
            _ => StoredValue::Shared(parts.concat().into()),
        });
    }

    /// Visits the changes in order, and drops those for which `keep` returns false.
    #[doc(hidden)]
    pub fn retain(&mut self, mut keep: impl FnMut(Change<'_>) -> bool) {
        self.changes.retain(|held| keep(held.read(&self.bytes)));
    }

    #[inline]
    #[doc(hidden)]
    pub fn change(&self, at: usize) -> Change<'_> {
        self.changes[at].read(&self.bytes)
    }

    #[doc(hidden)]
    pub fn changes(&self) -> impl Iterator<Item = Change<'_>> + Clone {
        self.changes.iter().map(|held| held.read(&self.bytes))
    }

    #[inline]
    fn append(&mut self, parts: &[&[u8]]) -> Range<usize> {
        let start = self.bytes.len();
        parts.iter().for_each(|part| self.bytes.extend_from_slice(part));
        start..self.bytes.len()
    }
}

impl StoredChange {
    #[inline]
    fn read<'b>(&'b self, bytes: &'b [u8]) -> Change<'b> {
        let (value, shared) = match &self.value {
            None => (None, None),
            Some(StoredValue::Inline(place)) => (Some(&bytes[place.clone()]), None),
            Some(StoredValue::Shared(value)) => (Some(&value[..]), Some(value)),
        };
        Change { key: &bytes[self.key.clone()], value, shared, before: self.before }
    }
}

impl PartialEq for Batch {
    fn eq(&self, other: &Self) -> bool {
        self.changes().eq(other.changes())
    }
}

impl Eq for Batch {}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.changes()).finish()
    }
}

impl IntoIterator for Batch {
    /// A key and its new value; `None` removes it.
    type Item = (Vec<u8>, Option<Bytes>);
    type IntoIter = BatchIntoIter;

    fn into_iter(self) -> Self::IntoIter {
        BatchIntoIter { bytes: self.bytes, changes: self.changes.into_iter() }
    }
}

/// The changes of a [`Batch`], in order.
#[derive(Debug)]
pub struct BatchIntoIter {
    bytes: Vec<u8>,
    changes: std::vec::IntoIter<StoredChange>,
}

impl Iterator for BatchIntoIter {
    type Item = (Vec<u8>, Option<Bytes>);

    fn next(&mut self) -> Option<Self::Item> {
        let StoredChange { key, value, .. } = self.changes.next()?;
        let value = value.map(|value| match value {
            StoredValue::Inline(place) => Bytes::copy_from_slice(&self.bytes[place]),
            StoredValue::Shared(value) => value,
        });
        Some((self.bytes[key].to_vec(), value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.changes.size_hint()
    }
}
