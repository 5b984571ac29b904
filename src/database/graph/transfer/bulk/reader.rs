//! Reads a snapshot in one pass, without a store: as its items, or as the rows that a store would hold.

use std::{collections::BTreeSet, io::Read, ops::ControlFlow};

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{ReadView, StoreError};

use crate::{
    Applied,
    state::{
        content, layout, rows,
        stored::{Builder, Rows},
    },
    transfer::{
        cut::Cut,
        snapshot::{self, ImportError, OF_CONTENT, SnapshotHeader},
    },
};

/// Whether snapshots of this level can be read here. Others need [`snapshot::import`].
pub fn is_readable(level: FeatureLevel) -> bool {
    level >= FeatureLevel::CONTENTS && level == level.partition_format()
}

/// Visits the items that a cut keeps. The caller must discard them if an error follows.
///
/// # Errors
/// If the snapshot is damaged or of another group, or `visit` fails.
pub fn read_items(
    group: GroupId,
    reader: &mut impl Read,
    cut: &Cut,
    mut visit: impl FnMut(&[u8], &Bytes) -> Result<(), ImportError>,
) -> Result<SnapshotHeader, ImportError> {
    let (header, version) = SnapshotHeader::read_with_version(reader)?;
    if header.group != group {
        return Err(ImportError::OtherGroup(header.group.0));
    }
    if version != OF_CONTENT {
        return Err(ImportError::Damaged("its feature level does not have such snapshots"));
    }
    let digest = snapshot::read_items(reader, group, version, |items| {
        for (key, value) in items {
            snapshot::check_item(&header, version, &key, &value)?;
            if let Some(value) = cut.keep(&key, value)? {
                visit(&key, &value)?;
            }
        }
        Ok(())
    })?;
    if digest != header.digest {
        return Err(ImportError::Damaged("the digest of the rows is not the header's"));
    }
    Ok(header)
}

/// Visits the rows that [`snapshot::import_cut`] would store, unordered. A later row replaces an earlier one with the same key.
///
/// # Errors
/// Like [`read_items`].
pub fn read_rows(
    group: GroupId,
    reader: &mut impl Read,
    cut: &Cut,
    visit: RowVisitor<'_>,
) -> Result<(), ImportError> {
    let mut builder = Builder::new(group);
    let mut rows = FallibleRows { visit, index_rows: BTreeSet::new(), result: Ok(()) };
    let header = read_items(group, reader, cut, |key, value| {
        snapshot::take(&mut builder, key, value, &mut rows)?;
        Ok(rows.result.clone()?)
    })?;
    rows.flush();
    let digest = builder.digest.0;
    rows.add(&layout::key(group), &[&layout::ROW]);
    rows.add(&Applied::key(group), &[&Applied { position: header.position, digest }.encode()]);
    Ok(rows.result?)
}

/// Visits the items of a stored partition.
///
/// # Errors
/// If the store or `visit` fails.
pub fn scan_items(view: &dyn ReadView, group: GroupId, visit: ItemVisitor<'_>) -> Result<(), StoreError> {
    let mut result = Ok(());
    content::scan(view, group, None, &mut |key, value| {
        result = visit(key, value);
        if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    result
}

/// Takes a key and a value.
pub type ItemVisitor<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> Result<(), StoreError>;
/// Takes a key and the parts of a value.
type RowVisitor<'v> = &'v mut dyn FnMut(&[u8], &[&[u8]]) -> Result<(), StoreError>;

/// Forwards rows until the first failure.
struct FallibleRows<'v> {
    visit: RowVisitor<'v>,
    /// The index rows of the last node, which its later versions may remove.
    index_rows: BTreeSet<Vec<u8>>,
    result: Result<(), StoreError>,
}

impl FallibleRows<'_> {
    fn flush(&mut self) {
        for key in std::mem::take(&mut self.index_rows) {
            self.add(&key, &[]);
        }
    }
}

impl Rows for FallibleRows<'_> {
    fn add(&mut self, key: &[u8], row: &[&[u8]]) {
        if self.result.is_ok() {
            self.result = (self.visit)(key, row);
        }
    }

    fn set(&mut self, key: &[u8], row: &[&[u8]], _: bool) {
        if !rows::is_of_index(key) {
            return self.add(key, row);
        }
        if self.index_rows.first().is_some_and(|other| other.last_chunk::<32>() != key.last_chunk()) {
            self.flush();
        }
        self.index_rows.insert(key.to_vec());
    }

    fn unset(&mut self, key: &[u8]) {
        self.index_rows.remove(key);
    }
}
