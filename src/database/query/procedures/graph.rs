//! The procedures about history and settings, which the [`Graph`](crate::Graph) runs itself.

use crate::{Effect, Privilege};

/// A procedure that the graph runs. The registry has its arguments and columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GraphProcedure {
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
    /// `db.settings`
    Settings,
    /// `db.settings.set`
    SetSetting,
    /// `SHOW STATEMENTS`
    Statements,
}

impl GraphProcedure {
    pub(super) const fn effect(self) -> Effect {
        match self {
            Self::Timestamp
            | Self::Versions
            | Self::Changes
            | Self::Retention
            | Self::Settings
            | Self::Statements => Effect::Read,
            Self::Revert => Effect::Write,
            Self::Erase | Self::SetRetention | Self::Hold | Self::Release | Self::SetSetting => {
                Effect::Irreversible
            }
        }
    }

    pub(super) const fn privilege(self) -> Privilege {
        match self.effect() {
            _ if matches!(self, Self::Statements) => Privilege::Administration,
            Effect::Read => Privilege::Read,
            Effect::Write => Privilege::Write,
            Effect::Irreversible => Privilege::Administration,
        }
    }
}
