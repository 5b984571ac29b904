//! Begins a backup as a read-only transaction, so that the partitions' snapshots are consistent below its timestamp.

use std::sync::{Arc, atomic::Ordering};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kotoba_db_cluster_proto::v1;
use kotoba_graph::mvcc::{Filter, ReadOp};
use kotoba_isolation::reader::PartitionRead;
use kotoba_placement::Register;
use kotoba_rpc::error::ClusterError;
use tokio::time::timeout;

use crate::{commit::proposal::RESPONSE_TIMEOUT, manager::TransactionManager};

impl TransactionManager {
    /// Returns once every write below a fresh timestamp is applied and no more can follow.
    pub fn begin_backup(self: &Arc<Self>) -> BoxFuture<'_, Result<v1::BeginBackupResponse, ClusterError>> {
        Box::pin(async move {
            let (shared, database) = (&self.router.handle.shared, self.database());
            let is_latest = matches!(timeout(RESPONSE_TIMEOUT, self.read_control()).await, Ok(true));
            // A cluster's first reader makes every partition write, which a full disk would refuse. It refuses other writes too.
            let is_unused = database.id.is_default()
                && shared.disk_full.load(Ordering::Relaxed)
                && database.reserved.load(Ordering::Acquire) == 0
                && [Register::Catalogue, Register::Users]
                    .iter()
                    .all(|register| database.registers().get(*register).is_empty());
            let registers = || {
                let mut registers = Arc::unwrap_or_clone(database.registers());
                registers.remove_transient();
                Arc::unwrap_or_clone(self.users.accounts()?).save_for(database.id, &mut registers);
                self.save_settings(&mut registers);
                Ok::<Bytes, ClusterError>(registers.encode().into())
            };
            if is_latest && is_unused {
                return Ok(v1::BeginBackupResponse { number: 0, registers: registers()? });
            }
            // Read the registers before the backup's timestamp is allocated: a constraint that is ready by now holds below it.
            self.timestamps.allocate_timestamp(self.router.deadline()).await?;
            let registers = registers()?;
            let mut reader = self.begin().await?;
            reader.core.only_reads();
            // Every intent blocks one of these two reads.
            for op in [ReadOp::NodesLike(vec![Filter::default()]), ReadOp::EdgesLike(Vec::new())] {
                let read =
                    |partition| PartitionRead { limit: 1, ..PartitionRead::new(partition, op.clone()) };
                reader.core.fetch(self.router.partitions().map(read).collect()).await?;
            }
            Ok(v1::BeginBackupResponse { number: reader.core.timestamp().0, registers })
        })
    }
}
