//! The schema catalogue as far as this node knows it.

use std::sync::{Arc, Mutex, MutexGuard, atomic::AtomicBool};

use kotoba_isolation::constraints::{Constraints, catalogue::Catalogue};
use kotoba_node::handle::database::DatabaseState;
use kotoba_placement::Register;
use kotoba_query::{EntityKind, Index};
use kotoba_rpc::error::ClusterError;
use kotoba_runtime::MutexExt as _;

#[derive(Debug)]
pub(crate) struct SchemaCache {
    database: Arc<DatabaseState>,
    latest: Mutex<Option<Arc<DecodedSchema>>>,
    /// This node's last check has found that the data violates an inherited constraint.
    pub(super) is_violated: AtomicBool,
}

/// What every transaction needs of the catalogue.
#[derive(Debug)]
pub(crate) struct DecodedSchema {
    /// A version of the registers that it is no older than.
    version: u64,
    /// The indexes and constraints on nodes.
    pub(crate) indexes: Vec<Index>,
    pub(crate) constraints: Arc<Constraints>,
}

impl SchemaCache {
    pub(crate) fn new(database: Arc<DatabaseState>) -> Self {
        Self { database, latest: Mutex::default(), is_violated: false.into() }
    }

    /// The catalogue as of the last timestamp that this node has allocated, or a later one.
    pub(crate) fn catalogue(&self) -> Result<Catalogue, ClusterError> {
        Catalogue::decode(self.database.registers().get(Register::Catalogue))
    }

    /// Like `catalogue`, but decoded only once for each version.
    pub(crate) fn current(&self) -> Result<Arc<DecodedSchema>, ClusterError> {
        let version = self.database.registers().version();
        if let Some(schema) = self.latest().as_ref().filter(|schema| schema.version == version) {
            return Ok(Arc::clone(schema));
        }
        let catalogue = self.catalogue()?;
        let constraints = Arc::new(catalogue.in_force());
        let schema = DecodedSchema { version, indexes: catalogue.indexes(EntityKind::Node), constraints };
        Ok(Arc::clone(self.latest().insert(Arc::new(schema))))
    }

    fn latest(&self) -> MutexGuard<'_, Option<Arc<DecodedSchema>>> {
        self.latest.locked()
    }
}
