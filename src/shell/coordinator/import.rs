//! Takes a batch of an import: checks its edges' targets once, and proposes one [`ImportEntry`] to each partition.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use kotoba_base::limits::LABEL_BYTES_MAX;
use kotoba_db_cluster_proto::v1;
use kotoba_graph::{
    Block, Cid, Generation, RequestId,
    commit::Preamble,
    import::{BATCH_BLOCKS_MAX, BATCH_BYTES_MAX, BLOCK_BYTES_MAX, ImportEntry},
    read::target::{TargetCheck, TargetState, UNDECIDED},
    single::check_marks,
};
use kotoba_node::writes::Session;
use kotoba_placement::{PartitionId, partition_of};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::{errors::malformed, marks::check_types},
};
use kotoba_txn::{Outcome, Timestamp, WriteScope};

use crate::manager::TransactionManager;

/// The blocks of one partition.
#[derive(Default)]
struct PartitionBatch {
    positions: Vec<u32>,
    targets: Vec<Target>,
}

#[derive(Clone, Copy)]
struct Target {
    partition: PartitionId,
    node: Cid,
    generation: Generation,
}

impl Target {
    const fn check(self, known: Timestamp) -> TargetCheck {
        TargetCheck { generation: self.generation, known }
    }
}

impl TransactionManager {
    pub fn import_batch<'a>(
        &'a self,
        request: v1::ImportBatchRequest,
        user: &'a str,
    ) -> BoxFuture<'a, Result<v1::ImportBatchResponse, ClusterError>> {
        Box::pin(async move {
            let v1::ImportBatchRequest { client_id, request_id, blocks } = request;
            let (session, _work) =
                (Session { client_id, request_id, acked_below: request_id }, self.drain.admit()?);
            session.check()?;
            self.database().check_quota(|| false)?;
            let partitions = self.layout().partitions;
            let (batches, blocks) = self
                .step(true, move || split(&blocks, partitions).map(|batches| (batches, blocks)))
                .await??;
            batches.keys().try_for_each(|partition| self.router.handle.check_room(*partition))?;

            let known = self.timestamps.allocate_timestamp(self.router.deadline()).await?;
            let targets =
                batches.values().flat_map(|batch| &batch.targets).map(|target| (*target, Timestamp::ZERO));
            let mut generations = self.generations(targets.collect()).await?.into_iter();
            let (until, mut proposals) = (self.router.deadline(), Vec::new());
            for (partition, batch) in &batches {
                let ended = batch
                    .targets
                    .iter()
                    .zip(&mut generations)
                    .filter(|(target, found)| target.generation != *found)
                    .count();
                let blocks = batch.positions.iter().map(|position| &blocks[*position as usize][..]).collect();
                let entry = ImportEntry { are_targets_live: ended == 0, blocks }
                    .encode(&session.client_id, RequestId(request_id));
                proposals.push(self.proposer.propose_answered(
                    *partition,
                    Preamble { user, known, is_batch: false }.before(entry),
                    WriteScope::All,
                    until,
                ));
            }

            let (mut response, mut unconfirmed) = (v1::ImportBatchResponse::default(), Vec::new());
            for (batch, answer) in batches.into_values().zip(try_join_all(proposals).await?) {
                match answer {
                    Ok(Outcome::Imported(created, timestamp)) => {
                        response.created += created;
                        self.database().learn_timestamp(timestamp);
                        let rechecked = batch.targets.into_iter().filter(|target| {
                            created > 0 && target.check(known).needs_recheck_of_import(timestamp)
                        });
                        unconfirmed.extend(rechecked.map(|target| (target, timestamp)));
                    }
                    Ok(Outcome::Unfinished) => {
                        return Err(ClusterError::Unavailable(
                            "the database is being repartitioned or dropped".into(),
                        ));
                    }
                    // After a repartitioning the session knows the request with other blocks.
                    Ok(_) | Err(_) => response.refused.extend(batch.positions),
                }
            }
            self.confirm_targets(unconfirmed, known).await.map(|()| response)
        })
    }

    /// Fails if a transaction has deleted a target without seeing its edge.
    async fn confirm_targets(
        &self,
        edges: Vec<(Target, Timestamp)>,
        known: Timestamp,
    ) -> Result<(), ClusterError> {
        let found = self.generations(edges.clone()).await?;
        edges.iter().zip(found).try_for_each(|((target, _), found)| {
            match target.check(known).recheck(found) {
                TargetState::Live => Ok(()),
                TargetState::Undecided => Err(ClusterError::new(
                    ErrorCode::UnknownOutcome,
                    format!("{} is locked by a transaction", target.node),
                )),
                TargetState::Deleted => Err(ClusterError::new(
                    ErrorCode::EndpointMissing,
                    format!("the edge's target {} is deleted", target.node),
                )),
            }
        })
    }

    /// The [generation](kotoba_graph::read::target::target_generation_at) of each target, with one request to each partition.
    async fn generations(&self, targets: Vec<(Target, Timestamp)>) -> Result<Vec<Generation>, ClusterError> {
        let mut by_partition = BTreeMap::<PartitionId, Vec<(Cid, u64)>>::new();
        targets.iter().for_each(|(target, at)| {
            by_partition.entry(target.partition).or_default().push((target.node, at.0));
        });
        let ask = |(partition, mut nodes): (PartitionId, Vec<(Cid, u64)>)| async move {
            nodes.sort_unstable();
            nodes.dedup();
            self.router.target_lives(partition, nodes.clone()).await.map(|found| (partition, (nodes, found)))
        };
        let answers =
            BTreeMap::from_iter(try_join_all(Vec::from_iter(by_partition.into_iter().map(ask))).await?);
        let generation = |(target, at): (Target, Timestamp)| {
            let (nodes, found) = &answers[&target.partition];
            Generation(found[nodes.partition_point(|node| *node < (target.node, at.0))])
        };
        Ok(targets.into_iter().map(generation).collect())
    }
}

/// Checks the blocks as their single operations would be checked, and groups them by partition.
fn split(blocks: &[Bytes], partitions: u32) -> Result<BTreeMap<PartitionId, PartitionBatch>, ClusterError> {
    let sizes = || blocks.iter().map(Bytes::len);
    if blocks.len() > BATCH_BLOCKS_MAX
        || sizes().sum::<usize>() > BATCH_BYTES_MAX
        || sizes().max() > Some(BLOCK_BYTES_MAX)
    {
        let what = format!(
            "a batch has at most {BATCH_BLOCKS_MAX} blocks, of {BLOCK_BYTES_MAX} bytes each and {BATCH_BYTES_MAX} together"
        );
        return Err(ClusterError::new(ErrorCode::TooLarge, what));
    }
    let (mut batches, partition_of) =
        (BTreeMap::<_, PartitionBatch>::new(), |node: Cid| partition_of(&node.to_bytes(), partitions));
    for (position, block) in (0..).zip(blocks) {
        let is_name = |key_or_label: Option<&String>| {
            key_or_label.is_none_or(|name| (1..=LABEL_BYTES_MAX).contains(&name.len()))
        };
        let (node, target, properties, marks) = match Block::decode_with_marks(block) {
            Ok((Block::Node(node), marks)) if is_name(node.key.as_ref()) => {
                (Cid::of(block), None, node.properties, marks)
            }
            Ok((Block::Edge(edge), marks))
                if is_name(Some(&edge.label)) && edge.target_generation != UNDECIDED =>
            {
                let target = Target {
                    partition: partition_of(edge.target),
                    node: edge.target,
                    generation: edge.target_generation,
                };
                (edge.source, Some(target), edge.properties, marks)
            }
            _ => {
                return Err(malformed(format!(
                    "block {position} of the batch is not the first block of a node or an edge"
                )));
            }
        };
        check_marks(&marks)?;
        check_types(&marks, &properties)?;
        let batch = batches.entry(partition_of(node)).or_default();
        batch.positions.push(position);
        batch.targets.extend(target);
    }
    Ok(batches)
}
