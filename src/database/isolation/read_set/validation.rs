//! The coordinator's side of validation: conflict keys at the partitions, and residual predicates here. So no replica's verdict depends
//! on time zones, analyzers or vector arithmetic.

use std::{collections::BTreeSet, sync::Arc};

use kotoba_consensus::raft::{GroupId, GroupMap, Index};
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{
    mvcc::{Found, ReadOp, ReadResponse},
    read_set::{ReadSet, Validation},
    validation::ConflictQuery,
};
use kotoba_placement::PartitionId;
use kotoba_query::EntityKind;
use kotoba_txn::{Attempt, PropertySet, Timestamp};

use super::{Reads, ResidualReads};
use crate::{
    Environment, Supervisor,
    reader::{Blocks, PartitionRead, View, partition_of},
    values,
};

/// Change rows in the first page of a validation request, which is served without a change of thread.
pub const FIRST_PAGE_CHANGES: u32 = 64;

/// Bytes of candidates, once for each selection, beyond which the keys alone decide. Nothing can interrupt that work.
const EVALUATED_BYTES_MAX: usize = 2 << 20;

/// Reads partitions at the timestamp of a validation. An older transaction's intent in its way is a conflict.
pub trait ValidationReader {
    fn read(
        &mut self,
        requests: &[PartitionRead],
    ) -> impl Future<Output = Result<Vec<ReadResponse>, ClusterError>>;
}

/// Such a reader in an environment.
pub struct Validator<'a> {
    environment: &'a dyn Environment,
    supervisor: &'a dyn Supervisor,
    timestamp: Timestamp,
    committing: Option<Attempt>,
    admitted: GroupMap<Index>,
}

impl<'a> Validator<'a> {
    /// `committing` is the transaction if it holds row locks: it then gives way to older transactions, and waits for none.
    pub fn new(
        environment: &'a dyn Environment,
        supervisor: &'a dyn Supervisor,
        timestamp: Timestamp,
        committing: Option<Attempt>,
    ) -> Self {
        Self { environment, supervisor, timestamp, committing, admitted: GroupMap::default() }
    }
}

impl ValidationReader for Validator<'_> {
    async fn read(&mut self, requests: &[PartitionRead]) -> Result<Vec<ReadResponse>, ClusterError> {
        let Self { environment, supervisor, timestamp, committing, ref mut admitted } = *self;
        environment
            .read(
                requests,
                View { supervisor, timestamp, committing, admitted },
                Blocks::unless(committing.is_some()),
            )
            .await
    }
}

impl Reads {
    /// Whether all reads at `start` would have the same results for a later reader. Those in the `skipped` partition are
    /// not checked. `on_round` reports progress.
    pub async fn validate(
        &self,
        start: Timestamp,
        properties: &PropertySet,
        skipped: Option<GroupId>,
        reader: &mut impl ValidationReader,
        on_round: impl Fn(),
    ) -> Result<bool, ClusterError> {
        let mut exact = self.keys.validation(start, properties).without(skipped);
        if let Some(residual) = self.residual() {
            // A few other keys join the filter. Mostly nothing passes it, and one round is enough.
            let mut filter = residual.keys.clone();
            if self.keys.can_broadcast() {
                filter.extend(&self.keys);
            }
            let Matches { by_keys, by_predicates } =
                Box::pin(residual.matches(&filter, start, properties, skipped, reader)).await?;
            if self.keys.can_broadcast() {
                exact.restrict_to(&by_keys);
            }
            // The keys decide where a candidate matches: they resolve locks, so that the older of two transactions wins.
            let mut validation = residual.keys.validation(start, properties);
            validation.restrict_to(&by_predicates);
            if !check_keys(validation, reader, &on_round).await? {
                return Ok(false);
            }
        }
        check_keys(exact, reader, &on_round).await
    }
}

async fn check_keys(
    mut validation: Validation<'_>,
    reader: &mut impl ValidationReader,
    on_round: &impl Fn(),
) -> Result<bool, ClusterError> {
    loop {
        let checks = validation.next_round();
        if checks.is_empty() {
            return Ok(true);
        }
        let mut requests = Vec::with_capacity(checks.len());
        for check in &checks {
            let request = PartitionRead::new(partition_of(check.partition)?, Arc::clone(&check.read_op));
            let limit = if check.after.is_none() { FIRST_PAGE_CHANGES } else { u32::MAX };
            requests.push(PartitionRead { after: check.after.clone(), limit, ..request });
        }
        let responses = match reader.read(&requests).await {
            Err(error) if error.code() == ErrorCode::Conflict => return Ok(false),
            responses => responses?,
        };
        if !checks.into_iter().zip(responses).all(|(check, response)| validation.on_response(check, response))
        {
            return Ok(false);
        }
        on_round();
    }
}

/// The partitions in which a write or an intent may pass a filter, and those in which it may also satisfy a residual predicate.
#[derive(Default)]
struct Matches {
    by_keys: Vec<GroupId>,
    by_predicates: Vec<GroupId>,
}

impl ResidualReads {
    async fn matches(
        &self,
        filter: &ReadSet,
        since: Timestamp,
        properties: &PropertySet,
        skipped: Option<GroupId>,
        reader: &mut impl ValidationReader,
    ) -> Result<Matches, ClusterError> {
        let read_op = Arc::new(ReadOp::Candidates(ConflictQuery {
            since,
            reads: filter.keys(properties),
            is_probe: false,
        }));
        let mut open = BTreeSet::from_iter(filter.partitions())
            .into_iter()
            .filter(|group| Some(*group) != skipped)
            .map(partition_of)
            .collect::<Result<Vec<_>, _>>()?;
        let (mut matches, mut work) = (Matches::default(), 0);
        for limit in [bound!(FIRST_PAGE_CHANGES), u32::MAX] {
            let requests = Vec::from_iter(open.iter().map(|partition| PartitionRead {
                limit,
                ..PartitionRead::new(*partition, Arc::clone(&read_op))
            }));
            let responses = match reader.read(&requests).await {
                Err(error) if error.code() == ErrorCode::TooLarge => break,
                responses => responses?,
            };
            for (partition, ReadResponse { found, resume, .. }) in
                std::mem::take(&mut open).into_iter().zip(responses)
            {
                let mut is_suspect = |candidate: &Found| {
                    work += candidate.block.len() * self.selections.len();
                    work > EVALUATED_BYTES_MAX || self.accepts(candidate)
                };
                open.extend(resume.map(|_| partition));
                matches.by_keys.extend(found.first().map(|_| partition.group()));
                matches.by_predicates.extend(found.iter().any(&mut is_suspect).then(|| partition.group()));
            }
        }
        for group in open.into_iter().map(PartitionId::group) {
            matches.by_keys.push(group);
            matches.by_predicates.push(group);
        }
        Ok(matches)
    }

    /// The version of an edge does not name its type, so it is tried on the selections of all types.
    fn accepts(&self, candidate: &Found) -> bool {
        let Ok(entity) = values::node(candidate) else { return true };
        self.selections.iter().any(|selection| {
            let is_covered = match selection.kind {
                EntityKind::Node => {
                    candidate.of == 0
                        && selection.filter.labels.iter().all(|label| entity.labels.contains(label))
                }
                EntityKind::Relationship => candidate.of == 1,
            };
            is_covered && selection.accepts(&entity.properties)
        })
    }
}
