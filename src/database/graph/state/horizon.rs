//! How far a partition's history reaches back. The row is replicated state, and absent until something is collected or erased.

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{ReadView, StoreError};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::state::rows::{self, HORIZON, KEY_PREFIX};

/// The row of table [`HORIZON`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Horizon {
    /// The lowest snapshot for which no version was collected.
    pub(crate) oldest: Timestamp,
    /// The lowest timestamp from which on no change row was erased.
    pub(crate) unerased: Timestamp,
    /// The key of the last collected change row, without its group and table. All rows up to it are gone.
    pub(crate) cursor: Vec<u8>,
    pub(crate) sweep: Sweep,
    /// The target of a new edge must have been checked at this timestamp or later: see `purge`. Unless it is zero, it follows the
    /// other fields.
    #[serde(skip)]
    pub(crate) fence: Timestamp,
}

/// The pass over versions that have no change rows: those from before feature level 9, or from before a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Sweep {
    #[default]
    Pending,
    /// Resumes at this key of the history table, without its group and table.
    At(Vec<u8>),
    Done,
}

impl Horizon {
    pub(crate) fn key(group: GroupId) -> Vec<u8> {
        rows::key(group, HORIZON, &[])
    }

    pub(crate) fn of(view: &dyn ReadView, group: GroupId) -> Result<Self, StoreError> {
        view.get(&Self::key(group))?.map_or_else(|| Ok(Self::default()), |row| Self::parse(&row))
    }

    pub(crate) fn parse(row: &[u8]) -> Result<Self, StoreError> {
        let (horizon, rest) =
            postcard::take_from_bytes(row).map_err(|_| StoreError::Damaged("a partition's horizon"))?;
        Ok(Self { fence: postcard::from_bytes(rest).unwrap_or_default(), ..horizon })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        match self.fence {
            Timestamp::ZERO => postcard::to_vec(self),
            fence => postcard::to_vec(&(self, fence)),
        }
        .expect("plain data always encodes")
    }

    /// Whether the change row with this key was collected.
    pub(crate) fn has_collected(&self, change: &[u8]) -> bool {
        change[KEY_PREFIX..] <= self.cursor[..]
    }

    /// The timestamp of the last collected change row. Others with that timestamp may be left.
    pub(crate) fn cursor_timestamp(&self) -> Option<Timestamp> {
        self.cursor.first_chunk().map(|timestamp| Timestamp(u64::from_be_bytes(*timestamp)))
    }

    /// No removed change row had a higher timestamp.
    pub(crate) fn last_removed(&self) -> Timestamp {
        Timestamp(self.oldest.max(self.unerased).0.saturating_sub(1))
    }

    /// Whether the change rows from a timestamp on were neither collected nor erased.
    pub(crate) fn keeps_changes_since(&self, since: Timestamp) -> bool {
        since >= self.oldest.max(self.unerased) || mutant!(ValidationIgnoresGcHorizon)
    }
}

/// Refuses a read of a snapshot that has lost versions. The snapshot at zero is empty forever.
pub(crate) fn check_snapshot(oldest: Timestamp, snapshot: Timestamp) -> Result<(), StoreError> {
    match snapshot < oldest && snapshot > Timestamp::ZERO && !mutant!(ReadIgnoresGcHorizon) {
        true => Err(StoreError::Expired { wanted: snapshot.0, oldest: oldest.0 }),
        false => Ok(()),
    }
}

/// The lowest timestamp at which a partition can be read.
///
/// # Errors
/// If the store fails or the row is damaged.
pub fn oldest_snapshot(view: &dyn ReadView, group: GroupId) -> Result<Timestamp, StoreError> {
    Ok(Horizon::of(view, group)?.oldest)
}
