//! A partition's feature level, which enables new formats from a log index on.
//!
//! When the cluster's level rises, each partition's leader proposes it. Until that entry is applied, replicas treat new kinds of entries as
//! malformed. The level is a row of the state, which the first level lacks.

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::{ReadView, StoreError};
use kotoba_txn::Timestamp;

use crate::{
    model::command::{KIND_LEVEL, VERSION},
    state::{changes::Activation, horizon::Horizon, rows},
};

/// The log entry that raises a partition to a level.
#[must_use]
pub fn level_entry(level: FeatureLevel) -> Bytes {
    [&[VERSION, KIND_LEVEL][..], &level.number().to_le_bytes()].concat().into()
}

/// The level of a level entry, or `None` for any other entry.
pub(crate) fn of_entry(entry: &[u8]) -> Option<FeatureLevel> {
    match entry {
        [VERSION, KIND_LEVEL, number @ ..] => parse_number(number),
        _ => None,
    }
}

/// The level of a partition's state.
///
/// # Errors
/// If the store fails, or this program does not support the level.
pub fn level_of(view: &impl ReadView, partition: GroupId) -> Result<FeatureLevel, StoreError> {
    Ok(stored(view, partition)?.0)
}

/// The entry from which a partition has change rows.
pub(crate) fn activation_of(
    view: &dyn ReadView,
    partition: GroupId,
) -> Result<Option<Activation>, StoreError> {
    Ok(stored(view, partition)?.1)
}

fn stored(view: &dyn ReadView, partition: GroupId) -> Result<(FeatureLevel, Option<Activation>), StoreError> {
    match view.get(&key(partition))? {
        Some(row) => parse_row(&row).ok_or(StoreError::Damaged("a partition's feature level")),
        None => Ok((FeatureLevel::FIRST, None)),
    }
}

pub(crate) fn key(partition: GroupId) -> Vec<u8> {
    rows::key(partition, rows::LEVEL, &[])
}

/// The row of a level without change rows.
#[cfg(any(feature = "node", test))]
pub(crate) fn row(level: FeatureLevel) -> Bytes {
    row_with(level, None)
}

pub(crate) fn row_with(level: FeatureLevel, activation: Option<Activation>) -> Bytes {
    let mut row = level.number().to_le_bytes().to_vec();
    if let Some(Activation { index, floor }) = activation {
        row.extend([index.0, floor.0].into_iter().flat_map(u64::to_le_bytes));
    }
    row.into()
}

pub(crate) fn parse(row: &[u8]) -> Option<FeatureLevel> {
    parse_row(row).map(|(level, _)| level)
}

pub(crate) fn parse_row(row: &[u8]) -> Option<(FeatureLevel, Option<Activation>)> {
    let (number, rest) = row.split_at_checked(4)?;
    let level = parse_number(number)?;
    match (rest.as_chunks(), level >= FeatureLevel::CHANGE_ROWS) {
        (([], []), false) => Some((level, None)),
        ((&[index, floor], []), true) => {
            let (index, floor) = (Index(u64::from_le_bytes(index)), Timestamp(u64::from_le_bytes(floor)));
            Some((level, Some(Activation { index, floor })))
        }
        _ => None,
    }
}

fn parse_number(number: &[u8]) -> Option<FeatureLevel> {
    u32::from_le_bytes(number.try_into().ok()?).try_into().ok()
}

/// Whether every version from a timestamp on has a change row.
pub(crate) fn has_changes_since(
    view: &dyn ReadView,
    group: GroupId,
    since: Timestamp,
) -> Result<bool, StoreError> {
    let floor = match activation_of(view, group)? {
        Some(activation) => activation.floor,
        None => super::transaction::clock_of(view, group)?,
    };
    Ok(since > floor && Horizon::of(view, group)?.keeps_changes_since(since))
}
