//! Schema commands. It drives [the online change of constraints](change), which the meta group's leader resumes if its coordinator dies.

use std::{
    sync::{Arc, Weak, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kotoba_consensus::raft::GroupId;
use kotoba_graph::mvcc::ReadOp;
use kotoba_isolation::{
    constraints::{
        catalogue::{Catalogue, Rule},
        change::{self, SchemaEnvironment},
        schema_history::SchemaHistory,
    },
    errors::failure,
};
use kotoba_node::{handle::database::DatabaseState, probe::Step};
use kotoba_placement::{PartitionId, Register};
use kotoba_query::{EntityKind, Failure, SchemaChange};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::{Outcome, WriteScope};
use tokio::time::{Instant, sleep};

use crate::manager::TransactionManager;

/// The meta group's leader resumes an unfinished change that has stalled for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// A scan that has found a violation is repeated after this multiple of its duration.
const RESCAN_FACTOR: u32 = 20;
/// Partitions that are told of a change at a time.
const AT_ONCE: usize = 64;
/// The pause while a partition has intents that are older than a change.
const INTENT_PAUSE: Duration = Duration::from_millis(50);

/// Resumes stalled schema changes, as long as the node runs.
pub(crate) async fn resume_stalled(transactions: Weak<TransactionManager>, database: Arc<DatabaseState>) {
    let (mut before, mut next_scan) = (None, Instant::now());
    loop {
        database.active().await;
        sleep(STALL_TIMEOUT).await;
        let Some(transactions) = transactions.upgrade().filter(|manager| !manager.layout().is_replaced())
        else {
            return;
        };
        let now = transactions.schema.catalogue().ok().filter(|catalogue| !catalogue.is_settled());
        let is_violated = &transactions.schema.is_violated;
        match &now {
            Some(catalogue) if now == before && transactions.router.routing.leads(GroupId::META) => {
                let began = Instant::now();
                if began >= next_scan && Box::pin(transactions.resume_change(catalogue)).await {
                    next_scan = Instant::now() + began.elapsed() * RESCAN_FACTOR;
                }
            }
            _ => {
                is_violated.store(false, Relaxed);
                next_scan = Instant::now();
            }
        }
        // Only a write ends a violation, and that wakes the database.
        if now.is_some() && !is_violated.load(Relaxed) {
            database.touch();
        }
        before = now;
    }
}

impl TransactionManager {
    /// Returns whether the data violates an inherited constraint.
    async fn resume_change(self: &Arc<Self>, catalogue: &Catalogue) -> bool {
        let Err(error) = change::resume(&SchemaDriver(self), catalogue).await else {
            self.schema.is_violated.store(false, Relaxed);
            return false;
        };
        let is_left = |rule: &Rule| rule.is_inherited() && !rule.is_ready;
        let is_violated = error.code() == ErrorCode::Constraint
            && self.schema.catalogue().is_ok_and(|now| now.rules.iter().any(is_left));
        let (name, what) = (&self.database().name, error.what());
        if !is_violated {
            tracing::warn!("a change of constraints in {name} was not completed: {what}");
        } else if !self.schema.is_violated.swap(true, Relaxed) {
            tracing::warn!(
                "the restored data of {name} violates a constraint, which new writes still obey: {what}"
            );
        }
        is_violated
    }

    /// Checks the constraints that a copy has inherited.
    pub(crate) async fn settle_schema(self: &Arc<Self>) -> Result<(), ClusterError> {
        self.registers.latest_registers().await?;
        let catalogue = self.schema.catalogue()?;
        if catalogue.is_settled() {
            Ok(())
        } else {
            Box::pin(change::resume(&SchemaDriver(self), &catalogue)).await
        }
    }

    /// Changes the schema, and returns when the change is in force. The result tells whether anything changed.
    pub(crate) async fn change_schema(
        self: &Arc<Self>,
        kind: EntityKind,
        change: SchemaChange,
    ) -> Result<bool, Failure> {
        let mut is_needed = Ok(false);
        let changing = self.record_and_change(|catalogue| {
            is_needed = change.is_needed(&catalogue.compared_for(kind));
            if is_needed == Ok(true) {
                catalogue.change(kind, &change);
            }
        });
        let catalogue = changing.await.map_err(failure)?;
        let is_changed = is_needed?;
        // Also finish a matching constraint that another client has begun: the caller relies on it afterwards.
        let is_meant = |rule: &&Rule| {
            matches!(change, SchemaChange::Create { .. })
                && change.is_needed(&[rule.compared_for(kind)]) != Ok(true)
        };
        let rule = catalogue.rules.iter().filter(is_meant).find(|rule| !rule.is_ready);
        let completing = self.across_layouts(|manager| async move {
            match rule {
                Some(rule) => change::validate(&SchemaDriver(&manager), rule).await,
                None => change::publish(&SchemaDriver(&manager)).await,
            }
        });
        let done = completing.await;
        done.map(|()| is_changed).map_err(|error| match error.code() {
            ErrorCode::Constraint => Failure {
                code: "Neo.DatabaseError.Schema.ConstraintCreationFailed",
                message: format!("cannot create {}", error.what()),
            },
            _ => {
                let what =
                    format!("the change has begun, and the cluster resumes it when it can: {}", error.what());
                failure(ClusterError::new(ErrorCode::UnknownOutcome, what))
            }
        })
    }

    /// Like [`Self::change_catalogue`], after the [`SchemaHistory`] has recorded what is about to change.
    pub(super) async fn record_and_change(
        &self,
        mut change: impl FnMut(&mut Catalogue) + Send,
    ) -> Result<Catalogue, ClusterError> {
        let recording = self.registers.change_register(Register::SchemaHistory, |bytes| {
            let (current, mut history) = (self.schema.catalogue()?, SchemaHistory::decode(bytes)?);
            let mut next = current.clone();
            change(&mut next);
            history.record(&current, &next, self.router.known(), self.retention()?.horizon());
            Ok((next != current).then(|| history.encode()))
        });
        // The schema is still unchanged, so the outcome is not in doubt.
        recording.await.map_err(|error| match error.code() {
            ErrorCode::UnknownOutcome => {
                ClusterError::new(ErrorCode::Unavailable, "the meta group does not respond")
            }
            _ => error,
        })?;
        self.change_catalogue(change).await
    }

    /// Changes the catalogue, and returns the new one.
    async fn change_catalogue(
        &self,
        mut change: impl FnMut(&mut Catalogue) + Send,
    ) -> Result<Catalogue, ClusterError> {
        let mut now = Catalogue::default();
        let changing = self.registers.change_register(Register::Catalogue, |bytes| {
            let before = Catalogue::decode(bytes)?;
            now = before.clone();
            change(&mut now);
            Ok((now != before).then(|| now.encode()))
        });
        Step::CatalogueChange.run(GroupId::META, changing).await?;
        Ok(now)
    }
}

pub(super) struct SchemaDriver<'a>(pub(super) &'a Arc<TransactionManager>);

impl SchemaEnvironment for SchemaDriver<'_> {
    fn catalogue(&self) -> Result<Catalogue, ClusterError> {
        self.0.schema.catalogue()
    }

    async fn change_catalogue(
        &self,
        change: impl FnMut(&mut Catalogue) + Send,
    ) -> Result<Catalogue, ClusterError> {
        self.0.change_catalogue(change).await
    }

    fn partitions(&self) -> Vec<PartitionId> {
        self.0.router.partitions().collect()
    }

    async fn define(&self, partitions: &[PartitionId], entry: &Bytes) -> Result<Vec<Outcome>, ClusterError> {
        let defining = stream::iter(partitions.to_vec()).map(|partition| {
            let until = self.0.router.deadline();
            let proposing = self.0.proposer.propose(partition, entry.clone(), WriteScope::All, until);
            Step::ConstraintDefinition.run(partition.group(), proposing)
        });
        defining.buffered(bound!(AT_ONCE)).try_collect().await
    }

    async fn pause(&self, retries: u32) -> Result<(), ClusterError> {
        if INTENT_PAUSE * retries >= self.0.router.deadline {
            let what = "a transaction that began before the change still holds locks";
            return Err(ClusterError::new(ErrorCode::Unavailable, what));
        }
        sleep(INTENT_PAUSE).await;
        Ok(())
    }

    async fn admit_everywhere(&self) -> Result<(), ClusterError> {
        let mut reader = Box::pin(self.0.begin()).await?.core;
        reader.fetch(reader.everywhere(ReadOp::Nodes(Vec::new()))).await.map(drop)
    }

    async fn first_violation(&self, rule: &Rule) -> Result<Option<ClusterError>, ClusterError> {
        let mut snapshot = self.0.begin().await?;
        snapshot.core.only_reads();
        snapshot.core.first_violation(rule.kind(), &rule.index()).await
    }
}
