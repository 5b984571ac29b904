//! A group's row layout, which determines what its digest and snapshots cover.
//!
//! A graph has the tables of [`rows`](super::rows), and a layout row. A group without that row is not a graph, or was written by release
//! 0.1: its state is its rows verbatim.

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError, Visitor};

use crate::{
    content, released,
    rows::{self, LAYOUT},
    stored::Sums,
};

const TABLES: u8 = 3;
/// Like `TABLES`, without the index of [`keys`](super::keys).
const WITHOUT_KEYS: u8 = 2;

/// What a group's digest and snapshots cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// Its rows.
    Rows,
    /// The rows that release 0.1 would have for it.
    Released {
        /// The content digest, which takes over at the next level.
        content: u128,
    },
    /// Its contents.
    Content,
}

pub(super) fn key(group: GroupId) -> Vec<u8> {
    rows::key(group, LAYOUT, &[])
}

/// A graph's layout row at a level, and the digest of that level.
pub(super) fn row(level: FeatureLevel, sums: Sums) -> (Bytes, u128) {
    match sums.released {
        Some(released) if level == FeatureLevel::FIRST => {
            ([&[TABLES][..], &sums.content.to_le_bytes()].concat().into(), released)
        }
        _ => (Bytes::from_static(&[TABLES]), sums.content),
    }
}

/// If a graph lacks the key index: the layout row to write after the backfill.
pub(super) fn with_keys(view: &dyn ReadView, group: GroupId) -> Result<Option<Bytes>, StoreError> {
    let row = view.get(&key(group))?.unwrap_or_default();
    Ok(row.strip_prefix(&[WITHOUT_KEYS]).map(|rest| [&[TABLES], rest].concat().into()))
}

/// Whether a group's graph is in the layout of release 0.1. It can be read once [`super::GraphMachine::open`] has converted it.
///
/// # Errors
/// If the store fails or a row is damaged.
#[cfg(feature = "node")]
pub fn has_legacy_layout(view: &dyn ReadView, group: GroupId) -> Result<bool, StoreError> {
    let is_graph = !kotoba_placement::GroupIdExt::is_control(group) && rows::applied(&view, group)?.is_some();
    Ok(is_graph && State::of(view, group)? == State::Rows)
}

impl State {
    /// Reads a group's layout.
    ///
    /// # Errors
    /// If the store fails or the row is damaged.
    pub(super) fn of(view: &dyn ReadView, group: GroupId) -> Result<Self, StoreError> {
        let Some(row) = view.get(&key(group))? else { return Ok(Self::Rows) };
        let state = match row.split_first() {
            Some((&(TABLES | WITHOUT_KEYS), [])) => Some(Self::Content),
            Some((&(TABLES | WITHOUT_KEYS), content)) => content
                .try_into()
                .ok()
                .map(|content| Self::Released { content: u128::from_le_bytes(content) }),
            _ => None,
        };
        state.ok_or(StoreError::Damaged("a group's layout"))
    }

    /// Visits the state's items after a key, in order.
    ///
    /// # Errors
    /// If the store fails or a row is damaged.
    pub(super) fn scan(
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
            Self::Released { .. } => released::scan(view, group, after, visit),
            Self::Content => content::scan(view, group, after, visit),
        }
    }

    /// An item's contribution to the digest.
    pub(super) fn sum(self, key: &[u8], value: &[u8]) -> u128 {
        match self {
            Self::Rows | Self::Released { .. } => super::digest::row_sum(key, value),
            Self::Content => content::sum(key, value),
        }
    }
}
