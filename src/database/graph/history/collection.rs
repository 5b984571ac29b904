//! Garbage collection. It walks the oldest change rows and removes each with its predecessor, so its work follows the number of
//! changes and not the graph's size. It runs in the log, because a compaction filter would make the replicas' digests differ.

use std::ops::ControlFlow;

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};
use kotoba_txn::Timestamp;

use crate::state::{
    changes::{self},
    horizon::{Horizon, Sweep},
    level,
    rows::{self, CHANGE, HISTORY},
};

/// Whether a `Collect` entry with this horizon would have work.
///
/// # Errors
/// If the store fails or a row is damaged.
pub fn is_collectable(view: &dyn ReadView, group: GroupId, horizon: Timestamp) -> Result<bool, StoreError> {
    if level::activation_of(view, group)?.is_none_or(|activation| horizon <= activation.floor) {
        return Ok(false);
    }
    let (stored, mut has_work) = (Horizon::of(view, group)?, false);
    let sweep = sweep_range(group, &stored.sweep);
    for range in
        sweep.into_iter().chain([due_changes(group, &stored, horizon)]).filter(|range| !range.is_empty())
    {
        view.scan(&range, Order::Ascending, &mut |_, _| {
            has_work = true;
            ControlFlow::Break(())
        })?;
    }
    Ok(has_work)
}

/// The change rows below a horizon. The range begins after the tombstones of collected ones.
pub(crate) fn due_changes(group: GroupId, stored: &Horizon, horizon: Timestamp) -> KeyRange {
    changes::range(group, Timestamp::ZERO, horizon).after(&rows::key(group, CHANGE, &[&stored.cursor]))
}

/// The rows of the history table that the sweep has not passed.
pub(crate) fn sweep_range(group: GroupId, sweep: &Sweep) -> Option<KeyRange> {
    let all = KeyRange::prefix(&rows::key(group, HISTORY, &[]));
    match sweep {
        Sweep::Pending => Some(all),
        Sweep::At(key) => Some(KeyRange { start: rows::key(group, HISTORY, &[key]), ..all }),
        Sweep::Done => None,
    }
}
