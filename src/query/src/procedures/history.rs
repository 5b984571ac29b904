//! The procedures about history. The [`Graph`](crate::Graph) runs them, since only it has versions.

use crate::Privilege;

/// A procedure about history. The registry has its arguments and columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryProcedure {
    /// `db.timestamp`
    Timestamp,
    /// `db.history`
    Versions,
    /// `db.changes`
    Changes,
    /// `db.revert`
    Revert,
    /// `db.erase`
    Erase,
    /// `db.retention`
    Retention,
    /// `db.retention.set`
    SetRetention,
    /// `db.retention.hold`
    Hold,
    /// `db.retention.release`
    Release,
}

impl HistoryProcedure {
    pub(super) const fn privilege(self) -> Privilege {
        match self {
            Self::Timestamp | Self::Versions | Self::Changes | Self::Retention => Privilege::Read,
            Self::Revert => Privilege::Write,
            Self::Erase | Self::SetRetention | Self::Hold | Self::Release => Privilege::Administration,
        }
    }
}
