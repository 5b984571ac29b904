//! A group's row layout, which determines what its digest and snapshots cover.
//!
//! A graph has the tables of [`rows`](super::rows), and a layout row. A group without that row is not a graph, or has yet to be
//! [migrated](crate::migrate): its state is its rows verbatim.

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError, Visitor};

use crate::state::{
    content,
    rows::{self, LAYOUT},
};

const TABLES: u8 = 3;
/// Like `TABLES`, without the index of [`keys`](super::keys).
const WITHOUT_KEYS: u8 = 2;
/// The layout row of a graph.
pub(crate) const ROW: Bytes = Bytes::from_static(&[TABLES]);

/// What a group's digest and snapshots cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// Its rows.
    Rows,
    /// Its contents.
    Content,
}

pub(crate) fn key(group: GroupId) -> Vec<u8> {
    rows::key(group, LAYOUT, &[])
}

/// If a graph lacks the key index: the layout row to write after the backfill.
pub(crate) fn with_keys(view: &dyn ReadView, group: GroupId) -> Result<Option<Bytes>, StoreError> {
    let row = view.get(&key(group))?.unwrap_or_default();
    Ok(row.strip_prefix(&[WITHOUT_KEYS]).map(|rest| [&[TABLES], rest].concat().into()))
}

impl State {
    /// Reads a group's layout.
    ///
    /// # Errors
    /// If the store fails or the row is damaged.
    pub(crate) fn of(view: &dyn ReadView, group: GroupId) -> Result<Self, StoreError> {
        let Some(row) = view.get(&key(group))? else { return Ok(Self::Rows) };
        match row.split_first() {
            // At feature level 1, earlier releases appended the content digest.
            Some((&(TABLES | WITHOUT_KEYS), digest)) if matches!(digest.len(), 0 | 16) => Ok(Self::Content),
            _ => Err(StoreError::Damaged("a group's layout")),
        }
    }

    /// Visits the state's items after a key, in order.
    ///
    /// # Errors
    /// If the store fails or a row is damaged.
    pub(crate) fn scan(
        self,
        view: &dyn ReadView,
        group: GroupId,
        after: Option<&[u8]>,
        visit: Visitor<'_>,
    ) -> Result<(), StoreError> {
        match self {
            Self::Rows => {
                let range = KeyRange::prefix(&rows::group_prefix(group));
                let range = after.map_or(range.clone(), |after| range.after(after));
                view.scan(&range, Order::Ascending, visit)
            }
            Self::Content => content::scan(view, group, after, visit),
        }
    }

    /// An item's contribution to the digest.
    pub(crate) fn sum(self, key: &[u8], value: &[u8]) -> u128 {
        match self {
            Self::Rows => super::digest::row_sum(key, value),
            Self::Content => content::sum(key, value),
        }
    }
}
