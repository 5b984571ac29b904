//! Creates and drops indexes and constraints while the cluster takes writes.
//!
//! A constraint enters the catalogue, and from then on coordinators check it. Then every partition logs it, and rejects unchecked
//! writes. When all earlier intents are resolved, one snapshot scan shows whether it holds. Each step is idempotent, so the meta
//! group's leader resumes where a coordinator has died.
//!
//! A unique key is dropped in two steps, because seeks rely on it. It first retires: every partition logs that and so refuses the
//! transactions that have relied on it, and then admits a fresh timestamp. Only then may duplicates be written, above all those snapshots.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::{
    placement::{PartitionId, Register},
    raft::GroupId,
};
use kotoba_graph::mvcc::ReadOp;
use kotoba_isolation::errors::failure;
use kotoba_node::probe::Step;
use kotoba_query::{EntityKind, Error, Failure, SchemaChange, SearchIndex};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{
        catalogue::{Catalogue, Rule},
        schema_history::SchemaHistory,
    },
};
use kotoba_txn::{Outcome, WriteScope};
use tokio::time::sleep;

use crate::{PAUSE, TransactionManager};

/// The meta group's leader resumes an unfinished change that has stalled for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Partitions that are told of a change at a time.
const AT_ONCE: usize = 64;

/// Resumes stalled schema changes, as long as the node runs.
pub(crate) async fn keep(transactions: Weak<TransactionManager>) {
    let mut before = None;
    loop {
        sleep(STALL_TIMEOUT).await;
        let Some(transactions) = transactions.upgrade() else { return };
        let now = transactions.catalogue().ok().filter(|catalogue| !catalogue.is_settled());
        // Below feature level 10 the leader may be a release that does not know of retiring keys.
        let is_responsible = |catalogue: &Catalogue| {
            transactions.router.routing.leads(GroupId::META)
                || !catalogue.retiring.is_empty() && !transactions.router.has_commit_ids()
        };
        if let Some(catalogue) = &now
            && now == before
            && is_responsible(catalogue)
        {
            let done = match catalogue.rules.iter().find(|rule| !rule.is_ready) {
                Some(rule) => transactions.establish(rule).await,
                None => transactions.spread().await,
            };
            if let Err(error) = done {
                kotoba_runtime::warn!("a change of constraints was not completed: {}", error.what());
            }
        }
        before = now;
    }
}

impl TransactionManager {
    /// The catalogue as of the last timestamp that this node has allocated, or a later one.
    pub(crate) fn catalogue(&self) -> Result<Catalogue, ClusterError> {
        Catalogue::decode(self.router.handle.shared.registers().get(Register::Catalogue))
    }

    /// Changes the schema, and returns when the change is in force. The result tells whether anything changed.
    pub(crate) async fn change_schema(
        self: &Arc<Self>,
        kind: EntityKind,
        change: SchemaChange,
    ) -> Result<bool, Failure> {
        if kind == EntityKind::Relationship {
            self.require_change_rows("Indexes and constraints on relationships")?;
        }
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
        let done = match catalogue.rules.iter().filter(is_meant).find(|rule| !rule.is_ready) {
            Some(rule) => self.establish(rule).await,
            None => self.spread().await,
        };
        done.map(|()| is_changed).map_err(|error| match error.code() {
            ErrorCode::Constraint => Failure {
                code: "Neo.DatabaseError.Schema.ConstraintCreationFailed",
                message: format!("cannot create {}", error.what()),
            },
            _ => {
                let what = format!(
                    "the change is begun, and the cluster goes on with it when it can: {}",
                    error.what()
                );
                failure(ClusterError::new(ErrorCode::UnknownOutcome, what))
            }
        })
    }

    /// A search index changes no result, so it is in force at once.
    pub(crate) async fn create_search_index(
        &self,
        index: SearchIndex,
        if_missing: bool,
    ) -> Result<bool, Failure> {
        self.require_change_rows(&format!("{} indexes", index.kind.name()))?;
        let mut is_needed = Ok(false);
        let changing = self.record_and_change(|catalogue| {
            is_needed = index.is_needed(
                if_missing,
                &catalogue.search_indexes,
                &Vec::from_iter(catalogue.rules.iter().map(Rule::index)),
            );
            catalogue.search_indexes.extend((is_needed == Ok(true)).then(|| index.clone()));
        });
        changing.await.map_err(failure)?;
        is_needed
    }

    fn require_change_rows(&self, subject: &str) -> Result<(), Failure> {
        if self.router.handle.shared.level() >= FeatureLevel::CHANGE_ROWS {
            return Ok(());
        }
        Err(Failure {
            code: Error::SEMANTIC,
            message: format!("{subject} need feature level 9: upgrade all members"),
        })
    }

    /// Like [`Self::change_catalogue`], after the [`SchemaHistory`] has recorded what is about to change.
    async fn record_and_change(
        &self,
        mut change: impl FnMut(&mut Catalogue) + Send,
    ) -> Result<Catalogue, ClusterError> {
        if self.router.has_commit_ids() {
            let recording = self.registers.change_register(Register::SchemaHistory, |bytes| {
                let (current, mut history) = (self.catalogue()?, SchemaHistory::decode(bytes)?);
                let mut next = current.clone();
                change(&mut next);
                history.record(&current, &next, self.router.known(), self.retention()?.horizon());
                Ok((next != current).then(|| history.encode()))
            });
            // The schema is as it was.
            recording.await.map_err(|error| match error.code() {
                ErrorCode::UnknownOutcome => {
                    ClusterError::new(ErrorCode::Unavailable, "the meta group does not respond")
                }
                _ => error,
            })?;
        }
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

    /// Makes a constraint of the catalogue ready, or removes it.
    async fn establish(self: &Arc<Self>, rule: &Rule) -> Result<(), ClusterError> {
        self.spread().await?;
        let mut snapshot = self.begin().await?;
        snapshot.core.only_reads();
        let broken = snapshot.core.first_breach(rule.kind(), &rule.index()).await?;
        let deciding = self.change_catalogue(|catalogue| match broken {
            Some(_) => catalogue.remove(|known| known == rule),
            None => catalogue
                .rules
                .iter_mut()
                .filter(|known| *known == rule)
                .for_each(|known| known.is_ready = true),
        });
        // Another node may have decided first, on another snapshot.
        if deciding.await?.rules.iter().any(|known| known.since == rule.since) {
            return Ok(());
        }
        self.spread().await?;
        let dropped = || {
            ClusterError::new(
                ErrorCode::Constraint,
                format!("constraint {}: it was removed meanwhile", rule.name),
            )
        };
        Err(broken.unwrap_or_else(dropped))
    }

    /// Puts the catalogue into force, and completes the drops of unique keys.
    async fn spread(self: &Arc<Self>) -> Result<(), ClusterError> {
        let catalogue = self.catalogue()?;
        self.define_everywhere(&catalogue).await?;
        if catalogue.retiring.is_empty() {
            return Ok(());
        }
        let mut reader = Box::pin(self.begin()).await?.core;
        reader.ask(reader.everywhere(ReadOp::Nodes(Vec::new()))).await?;
        self.define_everywhere(&self.change_catalogue(|now| now.retire(&catalogue.retiring)).await?).await
    }

    /// Tells all partitions of the constraints, and waits for transactions that knew nothing of them.
    async fn define_everywhere(&self, catalogue: &Catalogue) -> Result<(), ClusterError> {
        if catalogue.spread == catalogue.version {
            return Ok(());
        }
        let entry = catalogue.guard().entry();
        let partitions: Vec<PartitionId> = self.router.partitions().collect();
        let telling = stream::iter(partitions).map(|partition| {
            Step::ConstraintDefinition.run(partition.group(), self.define(partition, entry.clone()))
        });
        telling.buffer_unordered(bound!(AT_ONCE)).try_collect::<()>().await?;
        self.change_catalogue(|now| now.spread = now.spread.max(catalogue.version)).await.map(drop)
    }

    async fn define(&self, partition: PartitionId, entry: bytes::Bytes) -> Result<(), ClusterError> {
        let until = self.router.deadline();
        while let Outcome::Met(_) =
            self.proposer.propose(partition, entry.clone(), WriteScope::All, until).await?
            && !mutant!(M269)
        {
            sleep(PAUSE * 10).await;
        }
        Ok(())
    }
}
