//! The part of a commit that has no effect yet: it checks and encodes the write set, and hands the read set to the coordinator.

pub(crate) mod blocks;
mod plan;
mod unchanged;

use std::{collections::BTreeMap, sync::Arc};

use kotoba_error::{ClusterError, of_statement};
use kotoba_graph::{Cid, guard::CommitHeader, transaction::Write};
use kotoba_placement::PartitionId;
use kotoba_query::{BoxFuture, Error, Failure};

pub use self::plan::{CommitContext, CommitPlan, CommitRules};
use crate::{
    Transaction,
    errors::failure,
    memory::{Purpose, Reservation},
    read_set::Reads,
};

/// Why a transaction did not commit.
#[derive(Debug)]
pub enum CommitError {
    /// The transaction was refused before the commit began.
    Refused(Failure),
    Cluster(ClusterError),
}

impl From<Failure> for CommitError {
    fn from(failure: Failure) -> Self {
        Self::Refused(failure)
    }
}

impl From<ClusterError> for CommitError {
    fn from(error: ClusterError) -> Self {
        Self::Cluster(error)
    }
}

#[doc(hidden)]
impl From<CommitError> for Failure {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::Refused(failure) => failure,
            CommitError::Cluster(error) => failure(error),
        }
    }
}

#[doc(hidden)]
impl From<CommitError> for Error {
    fn from(error: CommitError) -> Self {
        Failure::from(error).into()
    }
}

#[doc(hidden)]
impl From<CommitError> for ClusterError {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::Refused(failure) => of_statement(failure.code, &failure.message),
            CommitError::Cluster(error) => error,
        }
    }
}

/// A write set that is checked and encoded.
pub struct PreparedWrites {
    pub writes: BTreeMap<PartitionId, Vec<Write>>,
    pub header: CommitHeader,
    pub memory: Reservation,
}

impl Transaction {
    /// Ends the statements. Returns whether there is anything to commit.
    pub async fn finish(&mut self, skips_unchanged_writes: bool) -> Result<bool, CommitError> {
        if let Some(node) = self.write_set.pending_deletes.first() {
            let message = format!(
                "Cannot delete node {}, because it still has relationships: delete them before the commit, or use DETACH DELETE",
                Cid::from_digest(node.0)
            );
            return Err(Failure { code: Error::CONSTRAINT, message }.into());
        }
        self.end_statement();
        self.snapshot().pin().inspect(|pin| pin.drop_fork());
        if skips_unchanged_writes {
            Box::pin(self.drop_unchanged_writes()).await?;
        }
        Ok(!self.write_set.is_empty())
    }

    pub fn prepare(&mut self) -> BoxFuture<'_, Result<PreparedWrites, CommitError>> {
        Box::pin(async move {
            let constraints = self.environment.constraints()?;
            self.check(&constraints).await?;
            let mut memory = self.reserve(Purpose::Commit);
            let writes = self.writes(&mut memory).await?;
            memory.before_use()?;
            Ok(PreparedWrites {
                writes,
                header: CommitHeader { version: constraints.version, operations: Vec::new() },
                memory,
            })
        })
    }

    /// Closes the read set, for some writes that were checked against the constraints of a header.
    pub async fn plan(
        &mut self,
        writes: BTreeMap<PartitionId, Vec<Write>>,
        header: CommitHeader,
    ) -> Result<CommitPlan, ClusterError> {
        self.widen_unique_reads(Some(header.version));
        // The primary needs one entry fewer, so choose the partition with the most writes.
        let (&primary, _) =
            writes.iter().max_by_key(|(_, writes)| writes.len()).expect("there is a partition with writes");
        let (properties, empty) = (self.supervisor.properties().get(), Reads::new(self.supervisor.pool(), 0));
        let context = CommitContext {
            attempt: self.attempt(),
            start: self.timestamp(),
            append_counts: self.snapshot().append_counts(),
            header,
            reads: Arc::new(std::mem::replace(&mut self.reads, empty)),
            properties,
        };
        let writes = writes.into_iter().map(|(partition, writes)| (partition.group(), writes));
        Ok(CommitPlan::new(context, primary, writes.collect()))
    }
}
