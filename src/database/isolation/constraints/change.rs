//! Creates and drops constraints while the cluster takes writes. Each step is idempotent, so any node can resume a change.
//!
//! A constraint enters the catalogue, and from then on coordinators check it. Then every partition logs it, and rejects unchecked
//! writes. When all earlier intents are resolved, one snapshot scan shows whether it holds.
//!
//! A unique key is dropped in two steps, because seeks rely on it. It first retires: every partition logs that and so refuses the
//! transactions that have relied on it, and then admits a fresh timestamp. Only then may duplicates be written, above all those snapshots.

use bytes::Bytes;
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_placement::PartitionId;
use kotoba_txn::Outcome;

use super::catalogue::{Catalogue, Rule};

/// Carries out the steps of a schema change.
pub trait SchemaEnvironment {
    /// The catalogue as of this node's last change of it, or a later one.
    fn catalogue(&self) -> Result<Catalogue, ClusterError>;

    /// Changes the catalogue atomically, and returns the new one.
    fn change_catalogue(
        &self,
        change: impl FnMut(&mut Catalogue) + Send,
    ) -> impl Future<Output = Result<Catalogue, ClusterError>>;

    fn partitions(&self) -> Vec<PartitionId>;

    /// Commits an entry in each of some partitions. Returns the outcomes in their order.
    fn define(
        &self,
        partitions: &[PartitionId],
        entry: &Bytes,
    ) -> impl Future<Output = Result<Vec<Outcome>, ClusterError>>;

    /// The pause before a retry. It fails if there were too many.
    fn pause(&self, retries: u32) -> impl Future<Output = Result<(), ClusterError>>;

    /// Admits a fresh timestamp to every partition.
    fn admit_everywhere(&self) -> impl Future<Output = Result<(), ClusterError>>;

    /// Scans a fresh snapshot for a violation of a constraint.
    fn first_violation(
        &self,
        rule: &Rule,
    ) -> impl Future<Output = Result<Option<ClusterError>, ClusterError>>;
}

/// Takes the next steps of a change that has stalled. A violated constraint does not hold up the others.
pub async fn resume(cluster: &impl SchemaEnvironment, catalogue: &Catalogue) -> Result<(), ClusterError> {
    if catalogue.rules.iter().all(|rule| rule.is_ready) {
        return publish(cluster).await;
    }
    let mut outcome = Ok(());
    for rule in catalogue.rules.iter().filter(|rule| !rule.is_ready) {
        match validate(cluster, rule).await {
            Err(violation) if violation.code() == ErrorCode::Constraint => outcome = Err(violation),
            validated => validated?,
        }
    }
    outcome
}

/// Makes a constraint of the catalogue ready, or removes it. An inherited one stays enforced although it is violated.
pub async fn validate(cluster: &impl SchemaEnvironment, rule: &Rule) -> Result<(), ClusterError> {
    if !mutant!(ConstraintScanBeforePublish) {
        publish(cluster).await?;
    }
    let violation = cluster.first_violation(rule).await?;
    if mutant!(ConstraintScanBeforePublish) {
        publish(cluster).await?;
    }
    if let Some(violation) = violation.as_ref().filter(|_| rule.is_inherited()) {
        return Err(violation.clone());
    }
    let deciding = cluster.change_catalogue(|catalogue| match violation {
        Some(_) => catalogue.remove(|known| known == rule),
        None => {
            catalogue.rules.iter_mut().filter(|known| *known == rule).for_each(|known| known.is_ready = true);
        }
    });
    // Another node may have decided first, on another snapshot.
    if deciding.await?.rules.iter().any(|known| (known.since, &known.name) == (rule.since, &rule.name)) {
        return Ok(());
    }
    publish(cluster).await?;
    Err(violation.unwrap_or_else(|| {
        ClusterError::new(
            ErrorCode::Constraint,
            format!("constraint {}: it was removed meanwhile", rule.name),
        )
    }))
}

/// Puts the catalogue into force, and completes the drops of unique keys.
pub async fn publish(cluster: &impl SchemaEnvironment) -> Result<(), ClusterError> {
    let catalogue = cluster.catalogue()?;
    if catalogue.retiring.is_empty() {
        return define_everywhere(cluster, &catalogue).await;
    }
    if !mutant!(UniqueRetiredBeforeLogged) {
        define_everywhere(cluster, &catalogue).await?;
    }
    if !mutant!(UniqueRetiredBeforeAdmission) {
        cluster.admit_everywhere().await?;
    }
    define_everywhere(cluster, &cluster.change_catalogue(|now| now.retire(&catalogue.retiring)).await?).await
}

/// Defines the constraints in all partitions, and waits for the transactions that were not checked against them.
async fn define_everywhere(
    cluster: &impl SchemaEnvironment,
    catalogue: &Catalogue,
) -> Result<(), ClusterError> {
    if catalogue.published == catalogue.version {
        return Ok(());
    }
    let (entry, mut partitions) = (catalogue.guard().entry(), cluster.partitions());
    for retries in 0.. {
        let mut outcomes = cluster.define(&partitions, &entry).await?.into_iter();
        partitions.retain(|_| matches!(outcomes.next(), Some(Outcome::Met(_))));
        if partitions.is_empty() || mutant!(ConstraintIgnoresOldIntents) {
            break;
        }
        cluster.pause(retries).await?;
    }
    cluster.change_catalogue(|now| now.published = now.published.max(catalogue.version)).await.map(drop)
}
