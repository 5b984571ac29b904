//! The built-in roles.

use std::{fmt, str::FromStr};

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_query::Privilege;
use serde::{Deserialize, Serialize};

/// What a user may do. Each role includes those before it.
// A role is stored as its position in this list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Role {
    /// Reads the graph and the cluster's status.
    Reader,
    /// Also changes the graph, its indexes and its constraints.
    Editor,
    /// Also manages users, members, backups and the transactions of others.
    Admin,
}

impl Role {
    #[doc(hidden)]
    pub const ALL: [Self; 3] = [Self::Reader, Self::Editor, Self::Admin];

    /// `reader`, `editor` or `admin`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Reader => "reader",
            Self::Editor => "editor",
            Self::Admin => "admin",
        }
    }

    /// The lowest role with a privilege. `None`: every user has it.
    #[doc(hidden)]
    pub const fn with(privilege: Privilege) -> Option<Self> {
        match privilege {
            Privilege::OwnAccount => None,
            Privilege::Read => Some(Self::Reader),
            // Libraries create their indexes and constraints when they start.
            Privilege::Write | Privilege::Schema => Some(Self::Editor),
            Privilege::Administration => Some(Self::Admin),
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Role {
    type Err = ClusterError;

    fn from_str(name: &str) -> Result<Self, ClusterError> {
        Self::ALL.into_iter().find(|role| role.name() == name).ok_or_else(|| {
            let what = format!("there is no role {name:.100}, only reader, editor and admin");
            ClusterError::new(ErrorCode::UsersRefused, what)
        })
    }
}
