//! The logical contents of a graph, independent of its row layout: each entity's blocks, oldest first, and the sessions.
//!
//! From feature level 2, digests and snapshots cover the contents. `docs/internals/graph-format.md` has the encoding.

use std::{collections::BTreeMap, ops::ControlFlow};

use bytes::Bytes;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError, Visitor};
use kotoba_txn::Timestamp;

use crate::{
    Cid,
    state::{
        cursor::Cursor,
        digest::{counts, id_sum, row_sum, version_sum},
        horizon::Horizon,
        index,
        rows::{
            self, COUNTERS, HORIZON, Head, KEY_PREFIX, LEVEL, NODE, OUT, Origin, RETIRED, SESSION,
            VersionItem, When,
        },
        shared_values,
        stored::{Builder, Rows},
    },
};

/// Whether a row is an item of the contents verbatim.
pub(crate) fn is_plain(key: &[u8]) -> bool {
    rows::table_of(key).is_some_and(|table| matches!(table, COUNTERS | LEVEL | HORIZON) || table >= SESSION)
}

/// The entity's key and the log index in the key of a version.
pub(crate) fn split_key(key: &[u8]) -> Option<(&[u8], Index)> {
    let (entity, index) = key.split_last_chunk()?;
    matches!(rows::table_of(entity), Some(NODE | OUT)).then_some((entity, Index(u64::from_be_bytes(*index))))
}

/// An item's contribution to the digest.
pub(crate) fn sum(key: &[u8], value: &[u8]) -> u128 {
    match split_key(key) {
        Some((entity, index)) => {
            // The importer reports a malformed item.
            let item = VersionItem::parse(value).unwrap_or_default();
            version_sum(Cid::of(item.block), item.when(index)).wrapping_add(id_sum(entity, item.id))
        }
        None => row_sum(key, value),
    }
}

/// Visits all items after a key, in order.
pub(crate) fn scan(
    view: &dyn ReadView,
    group: GroupId,
    after: Option<&[u8]>,
    visit: Visitor<'_>,
) -> Result<(), StoreError> {
    for tables in [COUNTERS..=LEVEL, HORIZON..=HORIZON] {
        if plain(view, group, tables, after, visit)?.is_break() {
            return Ok(());
        }
    }
    for table in [NODE, OUT] {
        if versions(view, group, table, after, visit)?.is_break() {
            return Ok(());
        }
    }
    plain(view, group, SESSION..=u8::MAX, after, visit).map(|_| ())
}

/// Visits the rows of these tables after a key.
pub(crate) fn plain(
    view: &dyn ReadView,
    group: GroupId,
    tables: std::ops::RangeInclusive<u8>,
    after: Option<&[u8]>,
    visit: Visitor<'_>,
) -> Result<ControlFlow<()>, StoreError> {
    let start = rows::key(group, *tables.start(), &[]);
    let end = KeyRange::prefix(&rows::key(group, *tables.end(), &[])).end;
    let mut range = KeyRange { start, end };
    if let Some(after) = after {
        range = range.after(after);
    }
    let mut flow = ControlFlow::Continue(());
    if !range.is_empty() {
        view.scan(&range, Order::Ascending, &mut |key, row| {
            flow = visit(key, row);
            flow
        })?;
    }
    Ok(flow)
}

/// Visits all versions of a table's entities. Superseded versions are in the history table, in the same order.
fn versions(
    view: &dyn ReadView,
    group: GroupId,
    table: u8,
    after: Option<&[u8]>,
    visit: Visitor<'_>,
) -> Result<ControlFlow<()>, StoreError> {
    let mut range = KeyRange::prefix(&rows::key(group, table, &[]));
    if let Some(after) = after.filter(|after| **after >= range.start[..]) {
        // The last visited entity may have more versions.
        range.start = split_key(after).map_or(after, |(entity, _)| entity).to_vec();
        if range.is_empty() {
            return Ok(ControlFlow::Continue(()));
        }
    }
    let mut history =
        Cursor::new(view, KeyRange::prefix(&rows::history_prefix(&rows::key(group, table, &[]))));
    if let Some((entity, index)) = after.and_then(split_key) {
        // A long history spans many pages: each resumes within it.
        history.skip_to(&rows::history_key(entity, index));
    }
    let (mut flow, mut failure) = (ControlFlow::Continue(()), None);
    let (mut version_key, mut value) = (Vec::new(), Vec::new());
    let mut entity = |key: &[u8], row: &[u8]| -> Result<ControlFlow<()>, StoreError> {
        let (head, block) = Head::split(key, row)?;
        let (mut id, mut origin) = (head.id, Origin::of(&head));
        let mut on_row = |when: When, block: &[u8]| {
            version_key.clear();
            version_key.extend_from_slice(key);
            version_key.extend_from_slice(&when.index.0.to_be_bytes());
            // A page that resumes within an entity skips the last visited version first, so these are not repeated.
            let (id, origin) = (id.take(), origin.take());
            if after.is_some_and(|after| version_key.as_slice() <= after) {
                return ControlFlow::Continue(());
            }
            value.clear();
            rows::put_item(&mut value, when, id, origin.as_ref(), block);
            visit(&version_key, &value)
        };
        if head.version.is_some() {
            let prefix = rows::history_prefix(key);
            history.skip_to(&prefix);
            while let Some((place, row)) = history.next_with(&prefix)? {
                let index = rows::parse_history_key(&place)?;
                let (when, block) = shared_values::read(key, index, &row, &mut |key| view.get(key))?;
                if on_row(when, &block).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
        Ok(on_row(head.when(), &block))
    };
    view.scan(&range, Order::Ascending, &mut |key, row| {
        flow = entity(key, row).unwrap_or_else(|error| {
            failure = Some(error);
            ControlFlow::Break(())
        });
        flow
    })?;
    failure.map_or(Ok(flow), Err)
}

/// Recomputes the digest of the contents, and checks that the stored rows are those derived from them. Also returns the item count.
///
/// # Errors
/// If the store fails or a row is inconsistent.
pub(crate) fn audit(view: &dyn ReadView, group: GroupId) -> Result<(u128, u64), StoreError> {
    let (mut digest, mut items, mut failure) = (0_u128, 0, None);
    let mut builder = Builder::new(group);
    let mut expected =
        Expected { collecting: Horizon::of(view, group)?.cursor_timestamp(), ..Expected::default() };
    scan(view, group, None, &mut |key, value| {
        if !counts(key) {
            return ControlFlow::Continue(());
        }
        items += 1;
        digest = digest.wrapping_add(sum(key, value));
        let taken = match split_key(key) {
            None => builder.note(key, value),
            Some((entity, index)) => {
                if builder.last().is_none_or(|last| last.key != entity) {
                    expected.close();
                }
                builder.take_row(entity, index, &Bytes::copy_from_slice(value), &mut expected)
            }
        };
        taken.map_or_else(
            |error| {
                failure = Some(error);
                ControlFlow::Break(())
            },
            ControlFlow::Continue,
        )
    })?;
    if let Some(error) = failure {
        return Err(error);
    }
    expected.close();
    let mut found = 0_u128;
    for tables in [NODE..=rows::SHARED, OUT..=rows::NUMERIC_ID] {
        _ = plain(view, group, tables, None, &mut |key, row| {
            found = found.wrapping_add(expected.sum_of(key, row));
            ControlFlow::Continue(())
        })?;
    }
    if found == expected.sum {
        Ok((digest, items))
    } else {
        Err(StoreError::Damaged("what leads to an entity"))
    }
}

/// The checksum of the expected rows.
#[derive(Default)]
struct Expected {
    sum: u128,
    /// Rows that a later version of the entity may replace.
    open: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The timestamp that collection has reached.
    collecting: Option<Timestamp>,
}

impl Expected {
    /// Two versions with one timestamp can share a retired row, which collection removes with the first. No reader needs it then.
    fn sum_of(&self, key: &[u8], row: &[u8]) -> u128 {
        let is_optional = rows::table_of(key) == Some(RETIRED)
            && self.collecting.is_some_and(|at| index::is_retired_at(key, at));
        if is_optional { 0 } else { row_sum(key, row) }
    }

    fn close(&mut self) {
        for (key, row) in std::mem::take(&mut self.open) {
            self.sum = self.sum.wrapping_add(self.sum_of(&key, &row));
        }
    }
}

impl Rows for Expected {
    fn add(&mut self, key: &[u8], row: &[&[u8]]) {
        self.sum = self.sum.wrapping_add(row_sum(key, &row.concat()));
    }

    fn set(&mut self, key: &[u8], row: &[&[u8]], _: bool) {
        self.open.insert(key.to_vec(), row.concat());
    }

    fn unset(&mut self, key: &[u8]) {
        self.open.remove(key);
    }
}

/// Whether a snapshot key is valid for an item.
pub(crate) fn is_item(key: &[u8]) -> bool {
    is_plain(key) || (split_key(key).is_some() && key.len() > KEY_PREFIX + 32)
}
