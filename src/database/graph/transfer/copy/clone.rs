//! Makes the first state of a branch's partition from the local replica of its source, from feature level 11.
//!
//! The store clones the source's rows, the versions from the branch point on are undone, and all but the graph is removed. Each founder
//! does that at a log index of its own. They agree, because a pinned source only appends, and adds nothing below its closed timestamp.

use std::{collections::BTreeMap, mem::take, num::Wrapping, ops::ControlFlow};

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index, Position};
use kotoba_placement::{
    GroupIdExt as _,
    database::{CopySource, Directory, LayoutId},
};
use kotoba_store::graph_store::{Batch, GraphStore, KeyRange, Known, ReadView, StoreError};
use kotoba_txn::Timestamp;

use super::{
    load,
    pin::{Mark, parse_mark, pin_of},
};
use crate::{
    read::closed::closed_timestamp,
    state::{
        changes::{self, Activation, ChangeRow, ChangeScan},
        content,
        cursor::Cursor,
        digest::row_sum,
        horizon::{Horizon, check_snapshot},
        level,
        rows::{self, CLOCK, COUNTERS, NODE, RETIRED, SESSION, VersionItem},
        stored::{Builder, Rows},
    },
    transfer::cut::outlives_cut,
};

/// Rows after which a batch is committed.
const BATCH_ROWS: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CloneRequest {
    pub source: GroupId,
    pub target: GroupId,
    pub below: Timestamp,
    /// The position of the first state.
    pub position: Position,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cloned {
    /// The first state has this digest. It may not be durable yet.
    Founded(u128),
    /// The source is absent, not pinned, or not closed. Nothing was written.
    NotYet,
    /// The replica needs a snapshot instead, and its rows must be dropped.
    Refused,
}

/// Clones each request's source at its branch point, and returns the outcomes in the order of the requests.
///
/// # Errors
/// If the store fails. The rows of all targets must be dropped then.
pub fn clone_partitions<S: GraphStore>(
    store: &S,
    requests: &[CloneRequest],
) -> Result<Vec<Cloned>, StoreError> {
    let (mut ready, mut results) = (Vec::new(), vec![Cloned::NotYet; requests.len()]);
    for (request, result) in requests.iter().zip(&mut results) {
        ready.extend(request.has_source(store)?.then_some((request, result)));
    }
    let pairs = Vec::from_iter(ready.iter().map(|(request, _)| (request.source, request.target)));
    if !pairs.is_empty() {
        store.clone_groups(&pairs, &mut || {
            for (request, result) in &mut ready {
                **result = request.rewind(&store.group_view(request.target), &|batch| store.commit(batch))?;
            }
            Ok(())
        })?;
    }
    Ok(results)
}

impl CloneRequest {
    /// `None`: the group is not the partition of a running clone.
    pub fn of(directory: &Directory, target: GroupId, position: Position) -> Option<Self> {
        let copy = directory.copy_to(LayoutId::of(target)).filter(|_| !target.is_control())?;
        let CopySource::Clone { layout, below } = copy.source else { return None };
        Some(Self { source: layout.group(target.local()), target, below: Timestamp(below), position })
    }

    /// Whether the store's replica of the source can be cloned now.
    ///
    /// # Errors
    /// If the store fails.
    pub fn has_source<S: GraphStore>(&self, store: &S) -> Result<bool, StoreError> {
        self.is_ready(&store.group_view(self.source), self.source)
    }

    /// Whether a group has a state of the source in which the history below the branch point is final.
    fn is_ready(&self, view: &dyn ReadView, group: GroupId) -> Result<bool, StoreError> {
        let restored = parse_mark(view.get(&Mark::KeyRestored.key(group))?)?;
        Ok(rows::applied(&view, group)?.is_some()
            && level::level_of(&view, group)? >= FeatureLevel::CLONES
            && pin_of(view, group, LayoutId::of(self.target))?.is_some_and(|pin| pin.index > restored)
            && (closed_timestamp(view, group, None, None)? >= self.below || mutant!(CloneIgnoresIntents))
            && check_snapshot(Horizon::of(view, group)?.oldest, self.below).is_ok())
    }

    /// Turns the cloned rows into the first state.
    fn rewind(
        &self,
        view: &dyn ReadView,
        commit: &dyn Fn(Batch) -> Result<(), StoreError>,
    ) -> Result<Cloned, StoreError> {
        let group = self.target;
        // The source may have applied more entries since it was checked. Change rows are complete only above the floor.
        let activation = level::activation_of(view, group)?.filter(|since| since.floor < self.below);
        let (Some(applied), Some(activation), true) =
            (rows::applied(&view, group)?, activation, self.is_ready(view, group)?)
        else {
            return Ok(Cloned::Refused);
        };
        let (horizon, mut digest, mut batch) =
            (Horizon::of(view, group)?, Wrapping(applied.digest), Batch::new());
        let commit_if_full = |batch: &mut Batch| match batch.len() >= bound!(BATCH_ROWS, 4) {
            true => commit(take(batch)),
            false => Ok(()),
        };
        let later = changes::range(group, self.below, Timestamp(u64::MAX));
        let mut later = ChangeScan::new(view, later, None, None);
        while let Some((key, row)) = later.next()?.filter(|_| !mutant!(CloneKeepsLaterVersions)) {
            let change = ChangeRow::parse(&key, &row)?;
            let entity = change.entity(group, &mut |key| view.get(key))?;
            if entity.head.index == change.when.index {
                digest -= self.undo(view, &entity.key, activation, &horizon, &mut batch)?;
                commit_if_full(&mut batch)?;
            }
        }
        // The versions from before the activation have their timestamps from these rows.
        let clock_at = |index: Index| rows::key(group, CLOCK, &[&index.0.to_be_bytes()]);
        let old_clocks = clock_at(Index::ZERO)..clock_at(activation.index);
        let table = |table| rows::key(group, table, &[]);
        for (start, end) in [(COUNTERS, NODE), (SESSION, u8::MAX)] {
            let mut rows = Cursor::new(view, KeyRange { start: table(start), end: Some(table(end)) });
            while let Some((key, row)) = rows.next()? {
                if content::is_plain(&key) && !old_clocks.contains(&key) {
                    digest -= row_sum(&key, &row);
                    batch.remove(key);
                    commit_if_full(&mut batch)?;
                }
            }
        }
        commit(batch)?;
        // A pin does not stop the fence, and the branch checks every edge above it anyway.
        let horizon = Horizon { fence: Timestamp::ZERO, ..horizon };
        let (batch, digest) = load::first_rows(group, self.position, activation, &horizon, digest.0);
        commit(batch).map(|()| Cloned::Founded(digest))
    }

    /// Removes an entity's versions from the branch point on, and returns their part of the digest.
    ///
    /// It replays the whole history, because a shared value or an index row may come from any earlier version.
    fn undo(
        &self,
        view: &dyn ReadView,
        entity: &[u8],
        activation: Activation,
        horizon: &Horizon,
        batch: &mut Batch,
    ) -> Result<u128, StoreError> {
        let mut builder = Builder::new(self.target);
        (builder.activation, builder.horizon) = (Some(activation), horizon.clone());
        let mut undo = Undo { kept: BTreeMap::new(), is_undoing: false, batch };
        let (mut kept_digest, mut result) = (builder.digest, Ok(()));
        let mut replay = |index: Index, value: &[u8]| {
            let item = VersionItem::parse(value)?;
            undo.is_undoing |= item.timestamp >= Some(self.below)
                && !outlives_cut(self.below, rows::table_of(entity), &item);
            builder.take_row(entity, index, &Bytes::copy_from_slice(value), &mut undo)?;
            if !undo.is_undoing {
                kept_digest = builder.digest;
            }
            Ok(())
        };
        content::scan(view, self.target, Some(entity), &mut |key, value| {
            let Some((_, index)) = content::split_key(key).filter(|(own, _)| *own == entity) else {
                return ControlFlow::Break(());
            };
            result = replay(index, value);
            if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        result.map(|()| (builder.digest - kept_digest).0)
    }
}

/// Learns the rows of an entity's kept versions, and then reverts each row that a later version writes.
struct Undo<'b> {
    /// Only the rows that a later version can replace.
    kept: BTreeMap<Vec<u8>, Vec<u8>>,
    is_undoing: bool,
    batch: &'b mut Batch,
}

impl Undo<'_> {
    fn revert(&mut self, key: &[u8]) {
        match self.kept.get(key) {
            Some(row) => self.batch.write(key, &[row], Known::Nothing),
            None => self.batch.remove(key.to_vec()),
        }
    }
}

impl Rows for Undo<'_> {
    fn add(&mut self, key: &[u8], _: &[&[u8]]) {
        if self.is_undoing {
            self.revert(key);
        }
    }

    fn set(&mut self, key: &[u8], row: &[&[u8]], _: bool) {
        if self.is_undoing {
            self.revert(key);
        } else if rows::table_of(key) != Some(RETIRED) {
            self.kept.insert(key.to_vec(), row.concat());
        }
    }

    fn unset(&mut self, key: &[u8]) {
        if self.is_undoing {
            self.revert(key);
        } else {
            self.kept.remove(key);
        }
    }
}
