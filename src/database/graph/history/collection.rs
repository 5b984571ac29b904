//! Garbage collection. It walks the oldest change rows and removes each with its predecessor, so its work follows the number of
//! changes and not the graph's size. It runs in the log, because a compaction filter would make the replicas' digests differ.

use std::ops::ControlFlow;

use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};
use kotoba_txn::{self as txn, Outcome, Timestamp};

use super::{Horizon, Sweep};
use crate::{
    Cid,
    changes::{self, Activation, ChangeRow},
    level,
    machine::Applying,
    rows::{self, CHANGE, HELD, HISTORY, KEY_PREFIX},
    stored::{Rows as _, Stored},
    transaction::{parse_clock, split_held_key},
};

/// Changes that one entry collects, and the bytes of blocks that count as one more. Part of the log format.
const CHANGES_MAX: usize = 256;
const CHANGE_BYTES: usize = 4096;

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
fn due_changes(group: GroupId, stored: &Horizon, horizon: Timestamp) -> KeyRange {
    changes::range(group, Timestamp::ZERO, horizon).after(&rows::key(group, CHANGE, &[&stored.cursor]))
}

/// The rows of the history table that the sweep has not passed.
fn sweep_range(group: GroupId, sweep: &Sweep) -> Option<KeyRange> {
    let all = KeyRange::prefix(&rows::key(group, HISTORY, &[]));
    match sweep {
        Sweep::Pending => Some(all),
        Sweep::At(key) => Some(KeyRange { start: rows::key(group, HISTORY, &[key]), ..all }),
        Sweep::Done => None,
    }
}

impl Applying<'_> {
    pub(super) fn collect(&mut self, horizon: Timestamp) -> Result<Outcome, StoreError> {
        // An unresolved intent may still add a change row below the horizon, which the cursor must not pass.
        let horizon =
            if mutant!(GcPassesUnresolvedIntent) { horizon } else { horizon.min(self.closed_timestamp()?) };
        let Some(activation) = self.activation.filter(|activation| horizon > activation.floor) else {
            return Ok(Outcome::Done);
        };
        let mut budget = bound!(CHANGES_MAX, 2);
        self.sweep(activation, &mut budget)?;
        let range = due_changes(self.group, self.horizon, horizon);
        if budget > 0 && !range.is_empty() {
            for (key, row) in self.overlay.scan(&range, budget)? {
                budget = budget.saturating_sub(1 + self.collect_change(&key, &row)? / CHANGE_BYTES);
                if budget == 0 {
                    break;
                }
            }
        }
        Ok(if budget == 0 { Outcome::Unfinished } else { Outcome::Done })
    }

    /// Removes a change row, and the version that it has superseded. Returns the size of the entity.
    fn collect_change(&mut self, key: &[u8], row: &[u8]) -> Result<usize, StoreError> {
        let change = ChangeRow::parse(key, row)?;
        let mut entity = change.entity(self.group, &mut |key| self.overlay.peek(key))?;
        self.overlay.unset(key);
        self.horizon.cursor = key[KEY_PREFIX..].to_vec();
        self.horizon.oldest = self.horizon.oldest.max(change.when.timestamp.unwrap_or_default().including());
        if let Some(predecessor) = change.predecessor {
            self.truncate(&mut entity, &[predecessor], change.when.index)?;
        }
        if entity.head.index == change.when.index {
            self.remove_if_deleted_edge(&entity)?;
        }
        Ok(entity.block.len())
    }

    /// Removes the versions that were superseded before the activation, an entity at a time.
    fn sweep(&mut self, activation: Activation, budget: &mut usize) -> Result<(), StoreError> {
        while let Some(range) = sweep_range(self.group, &self.horizon.sweep).filter(|_| *budget > 0) {
            let Some((first, _)) = self.overlay.scan_graph(&range, 1)?.pop() else {
                self.horizon.sweep = Sweep::Done;
                break;
            };
            let damaged = || StoreError::Damaged("the entity of a version");
            let (prefix, index) = first.split_last_chunk().ok_or_else(damaged)?;
            let next = KeyRange::prefix(prefix).end.ok_or_else(damaged)?;
            (self.horizon.sweep, *budget) = (Sweep::At(next[KEY_PREFIX..].to_vec()), *budget - 1);
            if Index(u64::from_be_bytes(*index)) >= activation.index {
                continue;
            }
            let key = [&rows::group_prefix(self.group)[..], &prefix[KEY_PREFIX..]].concat();
            let identity = Cid::from_digest(*key.last_chunk().ok_or_else(damaged)?);
            let mut entity =
                Stored::edge_at(identity, key, |key| self.overlay.peek(key))?.ok_or_else(damaged)?;
            let mut old = self.superseded(&entity, activation.index)?;
            old.extend(Some(entity.head.index).filter(|index| *index < activation.index));
            let Some((&kept, dropped)) = old.split_last().filter(|(_, dropped)| !dropped.is_empty()) else {
                continue;
            };
            self.truncate(&mut entity, dropped, kept)?;
            if entity.head.index == kept {
                self.remove_if_deleted_edge(&entity)?;
            }
            self.horizon.oldest = self.horizon.oldest.max(activation.floor.including());
            *budget = budget.saturating_sub(dropped.len());
        }
        Ok(())
    }

    /// The partition's [closed timestamp](txn::closed_timestamp). Costs one seek for each transaction with intents.
    ///
    /// Unlike readers, this uses each transaction's first intent: the result decides what an entry removes, so it is part of the format.
    pub(crate) fn closed_timestamp(&mut self) -> Result<Timestamp, StoreError> {
        let (mut range, mut locks) = (KeyRange::prefix(&rows::key(self.group, HELD, &[])), Vec::new());
        while let Some((key, row)) = self.held(&range, 1)?.pop() {
            let damaged = || StoreError::Damaged("a lock");
            let (prefix, attempt, _) = split_held_key(self.group, &key).ok_or_else(damaged)?;
            locks.push(if row.is_empty() { attempt.age } else { parse_clock(&row)?.max(attempt.age) });
            range.start = KeyRange::prefix(prefix).end.ok_or_else(damaged)?;
        }
        Ok(txn::closed_timestamp(self.clock, locks))
    }
}
