//! Reads the [retention policy](Retention).

use kotoba_graph::history::Retention;
use kotoba_jobs::retention::decode;
use kotoba_placement::Register;
use kotoba_rpc::error::ClusterError;

use crate::manager::TransactionManager;

/// How many times the horizon rises in one retention period.
pub(crate) const ADVANCES_PER_PERIOD: u64 = 10;

impl TransactionManager {
    /// The policy as of the last timestamp that this node has allocated, or a later one.
    pub fn retention(&self) -> Result<Retention, ClusterError> {
        decode(self.router.handle.database.registers().get(Register::Retention))
    }
}
