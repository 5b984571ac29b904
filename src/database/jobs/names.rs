//! Finds the database of a client's request. The directory may be stale: seals refuse a database that is wrongly found, and a missing
//! one is looked up again after a read barrier.

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_placement::database::{DatabaseId, Directory, SYSTEM_NAME};

use crate::Jobs;

/// Whether the client has a role in a database.
type HasRole<'a> = &'a (dyn Fn(DatabaseId) -> bool + Sync);

/// Whether a client may know that a database exists.
pub fn is_visible(id: DatabaseId, has_role: HasRole<'_>) -> bool {
    id.is_default() || mutant!(ForeignDatabasesVisible) || has_role(id)
}

impl Jobs<'_> {
    /// The database that has a lower-case name. One in which the client has no role does not exist.
    pub async fn open_named(
        self,
        name: &str,
        has_role: HasRole<'_>,
    ) -> Result<Option<DatabaseId>, ClusterError> {
        let find = || {
            let id =
                if name == SYSTEM_NAME { DatabaseId::DEFAULT } else { self.node.directory().named(name)? };
            self.usable(id, has_role)
        };
        if let Some(id) = find() {
            return Ok(Some(id));
        }
        self.look_again().await?;
        Box::pin(self.await_successor(name)).await?;
        Ok(find())
    }

    /// Like `open_named`, for a client that knows its database's id.
    pub async fn open(
        self,
        id: DatabaseId,
        has_role: HasRole<'_>,
    ) -> Result<Option<DatabaseId>, ClusterError> {
        if self.usable(id, has_role).is_none() {
            self.look_again().await?;
            return Ok(self.usable(id, has_role));
        }
        Ok(Some(id))
    }

    fn usable(self, id: DatabaseId, has_role: HasRole<'_>) -> Option<DatabaseId> {
        (self.node.is_open(id) && is_visible(id, has_role)).then_some(id)
    }

    /// The database or the role may be new.
    async fn look_again(self) -> Result<(), ClusterError> {
        if mutant!(UnknownNameSkipsCatchUp) { Ok(()) } else { self.node.catch_up().await }
    }

    /// Waits while a name passes from a dropped database to its successor, so that clients never find it missing.
    async fn await_successor(self, name: &str) -> Result<(), ClusterError> {
        let has_passed = |directory: &Directory| {
            let successor = directory.named(name).and_then(|id| directory.successor(id));
            successor.is_none_or(|(_, replacement)| !replacement.is_committed)
        };
        if self.wait_until(self.node.settings().request_timeout, &has_passed).await {
            return Ok(());
        }
        Err(ClusterError::new(ErrorCode::Unavailable, format!("database {name:.100} is being replaced")))
    }
}
