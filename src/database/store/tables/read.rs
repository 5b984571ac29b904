//! Point reads and scans that merge the memtables with the tables. The newest version of a row wins.

use std::{cmp::Ordering, collections::BTreeMap, iter::Peekable, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use kotoba_base::InsertAll as _;

use super::{
    Error,
    buffer::Group,
    cursor::{MergingCursor, ScanRange},
    key::{GroupKey, family_of},
    row::{Row, Value},
    version::Version,
};

/// Receives a row and decides whether to continue.
type Visit<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// A snapshot of the rows. Tables that it can see are kept on disk until it is dropped.
#[derive(Clone, Debug)]
pub(crate) struct TablesView {
    groups: BTreeMap<GroupKey, Group>,
    version: Arc<Version>,
}

impl TablesView {
    pub(super) fn new(groups: impl Iterator<Item = (GroupKey, Group)>, version: &Arc<Version>) -> Self {
        Self { groups: groups.insert_all(), version: Arc::clone(version) }
    }

    /// The value of a key.
    ///
    /// # Errors
    /// If the disk fails or a table is damaged.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let name = GroupKey::of(key);
        let Some(group) = self.groups.get(&name) else { return Ok(None) };
        group.incarnation.check()?;
        match (group.value(name.strip(key)), self.version.runs_of(name, &group.incarnation)) {
            (None, Some(runs)) => self.version.get(runs, name.strip(key)),
            (value, _) => Ok(value.flatten()),
        }
    }

    /// Visits the rows in order, until `visit` breaks.
    ///
    /// # Errors
    /// If the disk fails or a table is damaged. The rows visited until then were correct.
    pub(crate) fn scan(&self, range: &ScanRange<'_>, visit: Visit<'_>) -> Result<(), Error> {
        if range.end.is_some_and(|end| end <= range.start) {
            return Ok(());
        }
        let first = GroupKey::of(range.start);
        let mut groups = match range.end.map(|end| (GroupKey::of(end), end)) {
            // The range has no key of that group, so it does not matter whether the group is damaged.
            Some((bound, end)) if bound.strip(end).is_empty() => self.groups.range(first..bound),
            Some((last, _)) => self.groups.range(first..=last),
            None => self.groups.range(first..),
        };
        while let Some((&name, group)) = if range.descending { groups.next_back() } else { groups.next() } {
            group.incarnation.check()?;
            let flow = self.scan_group(name, group, range, visit);
            if flow.inspect_err(|error| group.incarnation.note(error))?.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn scan_group(
        &self,
        name: GroupKey,
        group: &Group,
        range: &ScanRange<'_>,
        visit: Visit<'_>,
    ) -> Result<ControlFlow<()>, Error> {
        let within = |key| (GroupKey::of(key) == name).then(|| name.strip(key));
        let (start, end) = (within(range.start).unwrap_or_default(), range.end.and_then(within));
        let range = ScanRange { start, end, ..*range };
        let families = self.version.runs_of(name, &group.incarnation).into_iter().flat_map(|runs| {
            let families = runs.families.range(family_of(start)..=end.map_or(Some(u8::MAX), family_of));
            families.filter(|(family, _)| end.is_none_or(|end| family.as_slice() < end))
        });
        let on_disk =
            families.map(|(&family, runs)| MergingCursor::new(&self.version.files, family, runs, range));
        let (changed, flushing) = (group.changed.range(start, end), group.flushing.range(start, end));
        let (mut key, prefix) = (name.as_slice().to_vec(), name.as_slice().len());
        let visit = &mut |rest: &[u8], value: Option<&[u8]>| {
            let Some(value) = value else { return ControlFlow::Continue(()) };
            key.truncate(prefix);
            key.extend_from_slice(rest);
            visit(&key, value)
        };
        if range.descending {
            let buffered = newest_of(changed.rev().peekable(), flushing.rev().peekable(), Ordering::Greater);
            merge(buffered, on_disk.rev(), Ordering::Greater, visit)
        } else {
            let buffered = newest_of(changed.peekable(), flushing.peekable(), Ordering::Less);
            merge(buffered, on_disk, Ordering::Less, visit)
        }
    }
}

/// Merges two memtables. `first` is how a key compares to the later ones.
fn newest_of<'r>(
    mut newer: Peekable<impl Iterator<Item = Row<'r>>>,
    mut older: Peekable<impl Iterator<Item = Row<'r>>>,
    first: Ordering,
) -> impl Iterator<Item = Row<'r>> {
    std::iter::from_fn(move || {
        let Some(key) = newer.peek().map(|row| row.key) else { return older.next() };
        older.next_if(|row| row.key.cmp(key) == first).or_else(|| {
            older.next_if(|row| row.key == key);
            newer.next()
        })
    })
}

/// Merges the buffered rows with those of one family after another, and visits tombstones too.
fn merge<'r>(
    buffered: impl Iterator<Item = Row<'r>>,
    families: impl Iterator<Item = Result<MergingCursor<'r>, Error>>,
    first: Ordering,
    visit: &mut impl FnMut(&[u8], Option<&[u8]>) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, Error> {
    let mut buffered = buffered.peekable();
    for cursor in families {
        let mut cursor = cursor?;
        while let Some((key, value)) = cursor.row() {
            let newer = buffered.next_if(|row| key.cmp(row.key) != first);
            let (own_key, value) =
                newer.map_or((key, value), |row| (row.key, row.value.map(Value::as_slice)));
            if visit(own_key, value).is_break() {
                return Ok(ControlFlow::Break(()));
            }
            if newer.is_none_or(|row| row.key == key) {
                cursor.advance()?;
            }
        }
    }
    Ok(buffered.try_for_each(|row| visit(row.key, row.value.map(Value::as_slice))))
}
