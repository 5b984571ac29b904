//! Migrates the partitions that earlier releases have stored, when they are opened or imported.
//!
//! Release 0.1 had another row layout, which [`rows`] converts. Later releases kept that release's digest beside the content digest for as
//! long as a partition was at feature level 1.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fixture;
mod rows;

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{Batch, GraphStore, ReadView, StoreError, clear_prefix};

pub(crate) use self::rows::{convert, is_item, staging_group, version_index};
use crate::{
    Applied, applied,
    state::{
        keys,
        layout::{self, State},
        rows::{CHANGE, ENDED, NODE, OUT, key},
    },
};

/// Whether a group's graph is in the layout of release 0.1. It can be read once [`crate::GraphMachine::open`] has converted it.
///
/// # Errors
/// If the store fails or a row is damaged.
#[cfg(feature = "node")]
pub fn has_legacy_layout(view: &dyn ReadView, group: GroupId) -> Result<bool, StoreError> {
    let is_graph = !kotoba_placement::GroupIdExt::is_control(group) && applied(&view, group)?.is_some();
    Ok(is_graph && State::of(view, group)? == State::Rows)
}

/// Brings a partition's rows into the current layout. After a crash it can run again.
pub(crate) fn run<S: GraphStore>(store: &S, group: GroupId) -> Result<(), StoreError> {
    if let Some(Applied { position, .. }) = applied(store, group)? {
        let digest = match State::of(store, group)? {
            State::Rows => Some(convert_in_place(store, group)?),
            State::Content => {
                keys::fill(store, group)?;
                content_digest(store, group)?
            }
        };
        if let Some(digest) = digest {
            let mut batch = Batch::new();
            batch.put(layout::key(group), layout::ROW);
            batch.put(Applied::key(group), Applied { position, digest }.encode());
            store.commit(batch)?;
        }
    }
    // An interrupted conversion or import leaves old rows behind.
    rows::clear(store, group)?;
    store.drop_group(staging_group(group))
}

/// The content digest of a level-1 partition whose applied position still has the digest of release 0.1.
pub(crate) fn content_digest(view: &dyn ReadView, group: GroupId) -> Result<Option<u128>, StoreError> {
    let row = view.get(&layout::key(group))?.unwrap_or_default();
    Ok(row.get(1..).and_then(|digest| digest.try_into().ok()).map(u128::from_le_bytes))
}

/// Returns the content digest. The old rows stay authoritative until the layout row is written.
fn convert_in_place<S: GraphStore>(store: &S, group: GroupId) -> Result<u128, StoreError> {
    // An interrupted attempt leaves new rows behind.
    for table in (NODE..=ENDED).chain(OUT..=CHANGE) {
        clear_prefix(store, &key(group, table, &[]))?;
    }
    Ok(convert(store, group, group, &mut |batch| store.commit(batch))?.digest)
}
