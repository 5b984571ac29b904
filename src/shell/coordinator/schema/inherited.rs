//! The constraints that a database takes over from a backup or from its source.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use kotoba_placement::database::DatabaseId;

use crate::Databases;

impl Databases {
    /// The databases in which this node has found data that violates an inherited constraint.
    pub fn with_violated_constraints(self: &Arc<Self>) -> Vec<DatabaseId> {
        let directory = self.default.router.handle.shared.directory();
        let open = directory.all().filter(|(_, database)| database.is_open());
        let is_violated = |id: &DatabaseId| {
            self.get(id.home()).map(|home| home.current()).is_some_and(|manager| {
                manager.schema.is_violated.load(Relaxed)
                    && manager.schema.catalogue().is_ok_and(|catalogue| !catalogue.is_settled())
            })
        };
        open.map(|(id, _)| id).filter(is_violated).collect()
    }

    /// What `status` says of them. It names neither data nor a database, because any user may read it.
    pub fn constraint_warning(self: &Arc<Self>) -> Option<String> {
        let ids = Vec::from_iter(self.with_violated_constraints().iter().map(ToString::to_string));
        (!ids.is_empty()).then(|| {
            format!(
                "restored data violates a constraint in the database with id {}; next: this node's log names the violation: \
                 correct the data, or drop the constraint",
                ids.join(", ")
            )
        })
    }
}
