//! `USE`: moves a transaction to another database before its first statement.

use std::sync::Arc;

use kotoba_isolation::errors::failure;
use kotoba_placement::database::{DEFAULT_NAME, SYSTEM_NAME};
use kotoba_query::{Error, Failure, Statement};
use kotoba_rpc::{
    net::database::DatabaseRef,
    types::{Bookmark, Freshness, ReadLevel},
};

use super::options::BeginOptions;
use crate::{
    manager::TransactionManager,
    past::point_in_time::PointInTime,
    supervision::activity::{Activity, Protocol},
};

impl TransactionManager {
    /// The database of a statement that was sent to this one. `system` is the default database, for reading and administration.
    pub(super) fn target<'a>(&'a self, statement: &'a Statement) -> Result<&'a str, Failure> {
        if let Some(name) = statement.database()
            && statement.chosen_database().is_none()
            && name != &*self.database().name
        {
            let message = format!(
                "A statement runs in one database, and only a part of this one names {name:.100}: begin the statement, and each part \
                 after UNION or NEXT, with that USE."
            );
            return Err(Failure { code: Error::SEMANTIC, message });
        }
        match statement.chosen_database() {
            Some(SYSTEM_NAME) if statement.is_read_only() || statement.is_administration() => {
                Ok(DEFAULT_NAME)
            }
            Some(SYSTEM_NAME) => Err(no_data_in_system()),
            Some(name) => Ok(name),
            // It may drop this database.
            None if statement.is_administration() => Ok(DEFAULT_NAME),
            None => Ok(&self.database().name),
        }
    }

    /// Moves an activity to another database, and replaces its statement by the one with that database's plans.
    pub(super) async fn switch(
        &self,
        activity: &Arc<Activity>,
        options: &mut BeginOptions,
        statement: &mut Arc<Statement>,
        text: &str,
    ) -> Result<Arc<Self>, Error> {
        if matches!(options.as_of, Some(PointInTime::Position(_))) {
            return Err(one_database("A timestamp or bookmark holds only in its own database").into());
        }
        let (databases, named) =
            (self.databases().map_err(failure)?, DatabaseRef::name(self.target(statement)?));
        let other = databases.open(&named, &activity.client.login).await.map_err(failure)?;
        activity.move_to(other.database());
        *statement = other.plans.parse(other.database().id, activity, text)?.0;
        // The client's bookmark says nothing about that database.
        options.after = None;
        if options.level == ReadLevel::Session {
            options.level = ReadLevel::Strong;
        }
        Ok(other)
    }

    /// What a client of this database is told. Only Bolt's bookmarks name their database, so other clients get none from another.
    pub(super) fn own_freshness(&self, activity: &Activity, mut freshness: Freshness) -> Freshness {
        if activity.client.protocol != Protocol::Bolt && activity.database().id != self.database().id {
            freshness.bookmark = Bookmark(self.router.known().0);
        }
        freshness
    }
}

pub(super) fn no_data_in_system() -> Failure {
    Failure {
        code: "Neo.ClientError.Statement.AccessMode",
        message: "The statement writes, and the database system takes no data: use another one.".into(),
    }
}

pub(super) fn one_database(problem: &str) -> Failure {
    Failure {
        code: Error::SEMANTIC,
        message: format!("{problem}: open a session or a client for the other database."),
    }
}

pub(super) fn second_database() -> Failure {
    one_database("A transaction uses one database, and this statement is for another")
}
