//! Reads and changes the [retention policy](Retention).

use kotoba_graph::history::Retention;
use kotoba_placement::Register;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::Timestamp;

use crate::manager::TransactionManager;

/// How many times the horizon rises in one retention period.
pub(crate) const ADVANCES_PER_PERIOD: u64 = 10;

impl TransactionManager {
    /// The policy as of the last timestamp that this node has allocated, or a later one.
    pub fn retention(&self) -> Result<Retention, ClusterError> {
        decode(self.router.handle.database.registers().get(Register::Retention))
    }

    /// `change` also gets an issued timestamp, and is called again after a concurrent change.
    pub(crate) async fn change_retention(
        &self,
        mut change: impl FnMut(&mut Retention, Timestamp) -> Result<(), ClusterError> + Send,
    ) -> Result<(), ClusterError> {
        let changing = self.registers.change_register(Register::Retention, |bytes| {
            let before = decode(bytes)?;
            let mut after = before.clone();
            change(&mut after, self.router.known())?;
            Ok((after != before).then(|| after.encode()))
        });
        changing.await.map(drop)
    }
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Retention, ClusterError> {
    Retention::decode(bytes)
        .ok_or_else(|| ClusterError::new(ErrorCode::Internal, "the retention policy cannot be read"))
}
