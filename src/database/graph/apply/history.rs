//! Applies the entries that collect, fence and purge history.

use kotoba_consensus::raft::Index;
use kotoba_store::graph_store::{KeyRange, StoreError};
use kotoba_txn::{self as txn, Outcome, Timestamp};

use crate::{
    Cid, Kind, NodeBlock,
    apply::Applying,
    history::{
        collection::{due_changes, sweep_range},
        entry::HistoryEntry,
    },
    state::{
        changes::{Activation, ChangeRow},
        horizon::{Horizon, Sweep},
        rows::{self, HELD, KEY_PREFIX},
        stored::{Rows as _, Stored},
        transaction::{RowKey, parse_clock, split_held_key},
    },
};

/// Changes that one entry collects, and the bytes of blocks that count as one more. Part of the log format.
const CHANGES_MAX: usize = 256;
const CHANGE_BYTES: usize = 4096;

impl Applying<'_> {
    pub(crate) fn change_history(&mut self, entry: HistoryEntry) -> Result<Outcome, StoreError> {
        let (HistoryEntry::Collect(timestamp)
        | HistoryEntry::Fence(timestamp)
        | HistoryEntry::Erase { after: timestamp, .. }
        | HistoryEntry::Purge { after: timestamp, .. }) = entry;
        self.raise_clock(timestamp)?;
        let before = self.horizon.clone();
        let outcome = match entry {
            HistoryEntry::Collect(_) if self.is_pinned()? => Outcome::Done,
            HistoryEntry::Purge { .. } if self.is_pinned()? => Outcome::Refused,
            HistoryEntry::Collect(horizon) => self.collect(horizon)?,
            HistoryEntry::Erase { places, keeps_current, .. } => self.erase(&places, keeps_current)?,
            HistoryEntry::Fence(_) | HistoryEntry::Purge { .. } if !self.has_commit_ids() => Outcome::Refused,
            HistoryEntry::Fence(fence) => {
                self.horizon.fence = self.horizon.fence.max(fence);
                Outcome::Done
            }
            HistoryEntry::Purge { horizon, below, places, .. } => self.purge(&places, horizon, below)?,
        };
        if *self.horizon != before {
            self.save_horizon()?;
        }
        Ok(outcome)
    }

    pub(crate) fn save_horizon(&mut self) -> Result<(), StoreError> {
        self.overlay.replace(&Horizon::key(self.group), &self.horizon.encode())
    }

    pub(crate) fn collect(&mut self, horizon: Timestamp) -> Result<Outcome, StoreError> {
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

    /// Removes entities with one version below a timestamp. The outcome is `Refused` if one of them has to stay for now.
    pub(crate) fn purge(
        &mut self,
        places: &[RowKey],
        horizon: Timestamp,
        below: Timestamp,
    ) -> Result<Outcome, StoreError> {
        let mut outcome = Outcome::Done;
        for place in places {
            let Some(mut entity) = self.current(place)? else { continue };
            let (identity, kind, when) = (entity.identity, entity.head.kind(), entity.head.when());
            if when.timestamp >= Some(below)
                || kind == Kind::Node && !entity.head.deleted
                || self.stored_change_key(ChangeRow { identity, kind, when, predecessor: None }).is_some()
                || self.holder_of(&entity.key)?.is_some()
                || !self.superseded(&entity, Index(u64::MAX))?.is_empty()
            {
                outcome = Outcome::Refused;
                continue;
            }
            if entity.head.version.is_none() {
                let key =
                    NodeBlock::key_of(&entity.block).map_err(|_| StoreError::Damaged("a first block"))?;
                entity.head.key = key.map(str::to_owned);
            }
            self.remove_entity(&entity)?;
            self.horizon.oldest = self.horizon.oldest.max(horizon);
        }
        Ok(outcome)
    }
}
