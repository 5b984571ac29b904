//! Users, databases and open transactions.

use std::sync::Arc;

use crate::{
    model::{
        databases::{DatabaseCommand, DatabaseInfo, RoleGrant},
        error::{Error, Failure},
        users::{UserCommand, UserInfo},
    },
    transactions::{Termination, TransactionInfo},
};

/// The administration commands of a [`Graph`](super::Graph). By default it is the only database, and has no users.
pub trait GraphAdministration: Send {
    /// The user who runs the statement.
    ///
    /// # Errors
    ///
    /// Where the users cannot be read.
    fn current_user(&self) -> Result<UserInfo, Failure> {
        Ok(UserInfo { name: String::new(), roles: vec!["admin".into()] })
    }

    /// The names of the roles that users can have.
    fn roles(&self) -> Vec<String> {
        Vec::new()
    }

    /// All users, for `SHOW USERS`.
    fn users(&mut self) -> impl Future<Output = Result<Vec<UserInfo>, Failure>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Changes users. Returns whether anything changed.
    fn change_users(&mut self, _command: UserCommand) -> impl Future<Output = Result<bool, Failure>> + Send {
        async { Err(Failure { code: Error::SEMANTIC, message: "This graph has no users".into() }) }
    }

    /// The roles of a user, or of the current one.
    #[doc(hidden)]
    fn role_grants(
        &mut self,
        _user: Option<&str>,
    ) -> impl Future<Output = Result<Vec<RoleGrant>, Failure>> + Send {
        async { Ok(Vec::new()) }
    }

    /// The databases that the user may see, dropped ones included. `None`: there is only this graph.
    #[doc(hidden)]
    fn databases(&mut self) -> impl Future<Output = Result<Option<Vec<DatabaseInfo>>, Failure>> + Send {
        async { Ok(None) }
    }

    /// Changes databases. Returns whether anything changed.
    #[doc(hidden)]
    fn change_databases(
        &mut self,
        _command: DatabaseCommand,
    ) -> impl Future<Output = Result<bool, Failure>> + Send {
        async {
            Err(Failure {
                code: Error::UNSUPPORTED_ADMINISTRATION,
                message: "This graph is the only database".into(),
            })
        }
    }

    /// The edition that `dbms.components()` reports.
    #[doc(hidden)]
    fn edition(&self) -> String {
        "community".into()
    }

    /// The open transactions, for `SHOW TRANSACTIONS`.
    fn transactions(&mut self) -> impl Future<Output = Result<Vec<TransactionInfo>, Failure>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Terminates transactions. Returns one outcome for each id, in the same order.
    fn terminate_transactions(
        &mut self,
        ids: &[Arc<str>],
    ) -> impl Future<Output = Result<Vec<Termination>, Failure>> + Send {
        async { Ok(vec![Termination::not_found(); ids.len()]) }
    }
}
