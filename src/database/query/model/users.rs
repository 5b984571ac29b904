//! Users as statements see them: the commands that change them, and the privilege that a statement needs.

use std::fmt;

use super::{
    error::Error,
    value::{Map, Value},
};

/// What a statement needs in order to run. Each includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Privilege {
    /// It concerns only the account of the user who runs it.
    OwnAccount,
    /// It reads the graph.
    Read,
    /// It changes the graph.
    Write,
    /// It changes indexes or constraints.
    Schema,
    /// It lists or changes users. Also the privilege of whatever has no other.
    #[default]
    Administration,
}

/// A user, as [`GraphAdministration::users`](crate::GraphAdministration::users) reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserInfo {
    /// Empty for a client that has not logged on as a user.
    pub name: String,
    /// The names of its roles.
    pub roles: Vec<String>,
}

/// What `CREATE USER` does if the name is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfExists {
    /// It fails.
    Fail,
    /// `IF NOT EXISTS`: nothing.
    Keep,
    /// `OR REPLACE`: the user is dropped first.
    Replace,
}

/// A command that changes users. Its `Debug` form shows no operands, as they include passwords.
#[derive(Clone, PartialEq, Eq)]
pub enum UserCommand<T = String> {
    /// `CREATE USER`.
    Create {
        /// The new user.
        name: T,
        /// In plain text.
        password: T,
        /// What happens if the name is taken.
        if_exists: IfExists,
    },
    /// `ALTER USER`.
    Alter {
        /// The user.
        name: T,
        /// In plain text. `None`: it stays.
        password: Option<T>,
        /// A missing user is no error.
        if_exists: bool,
    },
    /// `ALTER CURRENT USER SET PASSWORD`.
    AlterCurrent {
        /// The password so far.
        from: T,
        /// The new one.
        to: T,
    },
    /// `DROP USER`.
    Drop {
        /// The user.
        name: T,
        /// A missing user is no error.
        if_exists: bool,
    },
    /// `GRANT ROLE`.
    Grant {
        /// The roles' names.
        roles: Vec<T>,
        /// The users who get them.
        users: Vec<T>,
    },
    /// `REVOKE ROLE`.
    Revoke {
        /// The roles' names.
        roles: Vec<T>,
        /// The users who lose them.
        users: Vec<T>,
    },
}

impl<T> fmt::Debug for UserCommand<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Create { .. } => "CREATE USER",
            Self::Alter { .. } => "ALTER USER",
            Self::AlterCurrent { .. } => "ALTER CURRENT USER",
            Self::Drop { .. } => "DROP USER",
            Self::Grant { .. } => "GRANT ROLE",
            Self::Revoke { .. } => "REVOKE ROLE",
        })
    }
}

/// A name or a password, as it was written.
#[derive(Clone)]
pub(crate) enum Operand {
    Literal(String),
    Parameter(String),
}

/// It may be a password.
impl fmt::Debug for Operand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Operand")
    }
}

impl Operand {
    pub(crate) fn value(&self, parameters: &Map) -> Result<String, Error> {
        match self {
            Self::Literal(text) => Ok(text.clone()),
            Self::Parameter(name) => match parameters.get(name.as_str()) {
                Some(Value::String(text)) => Ok(text.to_string()),
                _ => Err(Error::type_mismatch(format!(
                    "${name} stands for a name or a password: send it as a string"
                ))),
            },
        }
    }
}

impl UserCommand<Operand> {
    pub(crate) fn privilege(&self) -> Privilege {
        if matches!(self, Self::AlterCurrent { .. }) { Privilege::OwnAccount } else { Privilege::default() }
    }

    /// The command with the values of its parameters.
    pub(crate) fn resolve(&self, parameters: &Map) -> Result<UserCommand, Error> {
        let one = |operand: &Operand| operand.value(parameters);
        let all = |operands: &[Operand]| operands.iter().map(one).collect::<Result<Vec<_>, _>>();
        Ok(match self {
            Self::Create { name, password, if_exists } => {
                UserCommand::Create { name: one(name)?, password: one(password)?, if_exists: *if_exists }
            }
            Self::Alter { name, password, if_exists } => UserCommand::Alter {
                name: one(name)?,
                password: password.as_ref().map(one).transpose()?,
                if_exists: *if_exists,
            },
            Self::AlterCurrent { from, to } => UserCommand::AlterCurrent { from: one(from)?, to: one(to)? },
            Self::Drop { name, if_exists } => UserCommand::Drop { name: one(name)?, if_exists: *if_exists },
            Self::Grant { roles, users } => UserCommand::Grant { roles: all(roles)?, users: all(users)? },
            Self::Revoke { roles, users } => UserCommand::Revoke { roles: all(roles)?, users: all(users)? },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Statement;

    #[test]
    fn each_kind_of_statement_needs_its_privilege() {
        for (text, privilege) in [
            ("SHOW CURRENT USER", Privilege::OwnAccount),
            ("CALL dbms.showCurrentUser() YIELD username RETURN username", Privilege::OwnAccount),
            ("ALTER CURRENT USER SET PASSWORD FROM $old TO $new", Privilege::OwnAccount),
            ("CALL dbms.showCurrentUser() YIELD username MATCH (n) RETURN n", Privilege::Read),
            ("CALL dbms.showCurrentUser() YIELD username RETURN COUNT { MATCH (n) }", Privilege::Read),
            ("CALL dbms.showCurrentUser() YIELD username RETURN [(a)-->(b) | b]", Privilege::Read),
            ("RETURN 1", Privilege::Read),
            ("SHOW INDEXES", Privilege::Read),
            ("CALL apoc.meta.data()", Privilege::Read),
            ("TERMINATE TRANSACTIONS 'a'", Privilege::Read),
            ("EXPLAIN CREATE ()", Privilege::Read),
            ("PROFILE CREATE ()", Privilege::Write),
            ("CREATE user = ()", Privilege::Write),
            ("FOREACH (x IN [1] | CREATE ())", Privilege::Write),
            ("RETURN 1 AS x UNION CALL { CREATE () } RETURN 1 AS x", Privilege::Write),
            ("CALL apoc.create.node([], {})", Privilege::Write),
            ("UNWIND [1] AS x CALL { CREATE () } IN TRANSACTIONS", Privilege::Write),
            ("CREATE INDEX FOR (n:A) ON n.a", Privilege::Schema),
            ("DROP CONSTRAINT c", Privilege::Schema),
            ("SHOW USERS", Privilege::Administration),
            ("SHOW ROLES WITH USERS", Privilege::Administration),
            ("RETURN EXISTS { CALL dbms.users() YIELD user RETURN user }", Privilege::Administration),
            ("ALTER USER ann SET PASSWORD 'x'", Privilege::Administration),
            ("GRANT ROLE admin TO ann", Privilege::Administration),
        ] {
            let statement = Statement::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
            assert_eq!(statement.privilege(), privilege, "{text}");
        }
    }
}
