//! Databases as statements see them: the commands that change them, and the rows that list them.

use crate::{
    Error, IfExists,
    model::{
        users::Operand,
        value::{DateTime, Map},
    },
};

/// A command about databases. Names are as the user wrote them.
#[derive(Clone, Debug, PartialEq)]
pub enum DatabaseCommand<T = String> {
    Create {
        name: T,
        if_exists: IfExists,
        /// The database that it is a branch of.
        source: Option<T>,
        as_of: Option<crate::Value>,
        options: Options,
        wait: Wait,
    },
    Alter {
        name: T,
        if_exists: bool,
        options: Options,
        wait: Wait,
    },
    /// With `destroys` the drop cannot be undone.
    Drop {
        name: T,
        if_exists: bool,
        destroys: bool,
        wait: Wait,
    },
    /// `id` chooses among the dropped databases of the name.
    Undrop {
        name: T,
        id: Option<u64>,
    },
    Purge {
        name: T,
        id: Option<u64>,
        if_exists: bool,
    },
    /// `GRANT ROLE` or `REVOKE ROLE` with `ON DATABASE`.
    Roles {
        is_granted: bool,
        roles: Vec<T>,
        databases: Vec<T>,
        users: Vec<T>,
    },
}

/// What `TOPOLOGY` and `OPTIONS` set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    pub partitions: Option<u64>,
    pub primaries: Option<u64>,
    pub secondaries: Option<u64>,
    pub quota_mib: Option<u64>,
    pub removes_quota: bool,
    /// Makes the partition count automatic.
    pub removes_partitions: bool,
    /// A branch replaces its ancestor even if that has writes which the branch lacks.
    pub discards_later_writes: bool,
}

/// How long a command waits for its database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    Default,
    Seconds(u64),
    No,
}

/// A row of `SHOW DATABASES`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DatabaseInfo {
    pub name: String,
    pub id: Option<u32>,
    pub status: &'static str,
    pub message: String,
    pub quota_mib: Option<u64>,
    pub branch_of: Option<String>,
    pub is_default: bool,
    pub partitions: Option<u32>,
    pub has_automatic_partitions: Option<bool>,
    /// The nodes with replicas.
    pub nodes: Vec<String>,
    /// Only a dropped database has it.
    pub kept_until: Option<DateTime>,
}

/// A user's role in a database, or with `*` in all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleGrant {
    pub user: String,
    pub role: String,
    pub database: String,
}

impl DatabaseCommand<Operand> {
    pub(crate) fn resolve(
        &self,
        parameters: &Map,
        as_of: Option<crate::Value>,
    ) -> Result<DatabaseCommand, Error> {
        let all = |operands: &[Operand]| {
            operands.iter().map(|operand| operand.value(parameters)).collect::<Result<_, _>>()
        };
        Ok(match *self {
            Self::Create { ref name, if_exists, ref source, options, wait, .. } => DatabaseCommand::Create {
                name: name.value(parameters)?,
                if_exists,
                source: source.as_ref().map(|source| source.value(parameters)).transpose()?,
                as_of,
                options,
                wait,
            },
            Self::Alter { ref name, if_exists, options, wait } => {
                DatabaseCommand::Alter { name: name.value(parameters)?, if_exists, options, wait }
            }
            Self::Drop { ref name, if_exists, destroys, wait } => {
                DatabaseCommand::Drop { name: name.value(parameters)?, if_exists, destroys, wait }
            }
            Self::Undrop { ref name, id } => DatabaseCommand::Undrop { name: name.value(parameters)?, id },
            Self::Purge { ref name, id, if_exists } => {
                DatabaseCommand::Purge { name: name.value(parameters)?, id, if_exists }
            }
            Self::Roles { is_granted, ref roles, ref databases, ref users } => DatabaseCommand::Roles {
                is_granted,
                roles: all(roles)?,
                databases: all(databases)?,
                users: all(users)?,
            },
        })
    }
}
