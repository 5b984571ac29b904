//! A transaction's snapshot. All of it belongs to one timestamp, so a transaction that moves replaces it whole.

use std::sync::Arc;

use kotoba_consensus::raft::{GroupMap, Index};
use kotoba_error::ClusterError;
use kotoba_txn::{AppendCounts, Timestamp};

use crate::{
    Environment, Supervisor,
    constraints::Constraints,
    projection::{ProjectionPin, ProjectionSnapshot},
    reader::View,
};

/// What a transaction can read from this node alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locality {
    /// Nothing is known to be local: the transaction reads from the partitions' leaders.
    Distributed,
    /// This node is the only voter, and has admitted a snapshot that read-only transactions share to all partitions.
    SharedSnapshot,
    /// The snapshot is closed, so any replica that has come that far serves it.
    Closed,
}

/// A start timestamp, and what is known at it.
#[derive(Debug)]
pub struct ReadSnapshot {
    timestamp: Timestamp,
    append_counts: Option<AppendCounts>,
    /// Each partition's admission index: a replica that has applied it can serve the reads.
    admitted: GroupMap<Index>,
    locality: Locality,
    is_historical: bool,
    /// Constraints whose unique keys hold in the snapshot.
    constraints: Option<Arc<Constraints>>,
    projection: Option<Arc<ProjectionPin>>,
}

impl ReadSnapshot {
    /// The snapshot at a timestamp that was issued, or is below one.
    pub fn at(timestamp: Timestamp) -> Self {
        Self::admitted(timestamp, GroupMap::default(), Locality::Distributed)
    }

    /// The same, where partitions have admitted the timestamp.
    pub fn admitted(timestamp: Timestamp, admitted: GroupMap<Index>, locality: Locality) -> Self {
        Self {
            timestamp,
            append_counts: None,
            admitted,
            locality,
            is_historical: false,
            constraints: None,
            projection: None,
        }
    }

    /// The snapshot at a new timestamp. `append_counts` are the node's, from before this call.
    ///
    /// A unique key holds in it if it was validated before the timestamp was requested, and its drop had not begun afterwards.
    pub async fn fresh(
        environment: &dyn Environment,
        append_counts: AppendCounts,
        allocation: impl Future<Output = Result<Timestamp, ClusterError>>,
    ) -> Result<Self, ClusterError> {
        let before = environment.constraints()?;
        let timestamp = allocation.await?;
        let constraints = (environment.constraints()?.version == before.version).then_some(before);
        Ok(Self { append_counts: Some(append_counts), constraints, ..Self::at(timestamp) })
    }

    /// Marks it as the past, which the projection and the search indexes do not follow.
    pub fn historical(self) -> Self {
        Self { is_historical: true, ..self }
    }

    /// Reads see the versions below it.
    pub fn timestamp(&self) -> Timestamp {
        self.timestamp
    }

    /// The lowest timestamp whose snapshot is known to equal this one.
    pub fn lowest_equal_timestamp(&self) -> Timestamp {
        self.projection().map_or(self.timestamp, |projection| projection.from)
    }

    /// The node's append counts from before the timestamp was allocated.
    pub fn append_counts(&self) -> Option<AppendCounts> {
        self.append_counts
    }

    pub fn locality(&self) -> Locality {
        self.locality
    }

    pub fn is_historical(&self) -> bool {
        self.is_historical
    }

    /// Constraints whose unique keys hold in it.
    pub fn constraints(&self) -> Option<&Arc<Constraints>> {
        self.constraints.as_ref()
    }

    /// Whether a partition may have served the transaction.
    pub(crate) fn may_have_been_read(&self) -> bool {
        self.admitted.iter().next().is_some() && self.locality != Locality::SharedSnapshot
    }

    /// The snapshot at a later timestamp that the node has allocated since.
    pub(crate) fn later(&self, timestamp: Timestamp) -> Self {
        Self { append_counts: self.append_counts, ..Self::at(timestamp) }
    }

    pub(crate) fn view<'a>(&'a mut self, supervisor: &'a dyn Supervisor) -> View<'a> {
        View { supervisor, timestamp: self.timestamp, committing: None, admitted: &mut self.admitted }
    }

    pub(crate) fn pin(&self) -> Option<&Arc<ProjectionPin>> {
        self.projection.as_ref()
    }

    pub(crate) fn ensure_pin(&mut self, supervisor: &dyn Supervisor) -> &Arc<ProjectionPin> {
        self.projection.get_or_insert_with(|| {
            let pin = Arc::new(ProjectionPin::new(self.timestamp));
            supervisor.on_pin(&pin);
            pin
        })
    }

    /// The projection that equals it.
    pub(crate) fn projection(&self) -> Option<Arc<ProjectionSnapshot>> {
        self.projection.as_ref()?.snapshot()
    }

    /// Takes a projection with the admissions of its round, if it equals this snapshot.
    pub(crate) fn adopt(&mut self, projection: &Arc<ProjectionSnapshot>, supervisor: &dyn Supervisor) {
        if self.ensure_pin(supervisor).offer(projection) && self.admitted.len() < projection.admitted.len() {
            let own = std::mem::replace(&mut self.admitted, projection.admitted.clone());
            own.iter().for_each(|(group, index)| self.admitted.insert(*group, *index));
        }
    }
}
