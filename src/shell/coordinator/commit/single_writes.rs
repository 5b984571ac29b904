//! Runs the transaction hooks of single operations, and commits the single writes that a constraint covers.
//!
//! The writes of one user that wait for one partition form one transaction with that primary, whose commit records their outcomes.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Weak},
};

use kotoba_graph::{
    Cid,
    guard::{CommitHeader, Deferred, DeferredEdge},
    transaction::{RowKey, Write, staging},
};
use kotoba_isolation::{
    constraints::catalogue::Catalogue,
    constraints::violation::{Subject, unique},
    errors::conflict,
    values,
};
use kotoba_node::routing::hooks::{Reply, TransactionHook};
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::errors,
};
use tokio::sync::mpsc;

use crate::{manager::TransactionManager, transaction::Transaction};

/// The maximum number of operations in one transaction.
const OPERATIONS_MAX: usize = 256;
/// The maximum number of concurrent transactions. Each examines the intents of the others.
const AT_ONCE: usize = 4;

/// A deferred write and its reply channel.
struct PendingWrite {
    deferred: Deferred,
    edge: Option<DeferredEdge>,
    reply: Reply,
}

/// Runs hooks as long as the node runs. Hooks that arrive meanwhile are batched.
pub(crate) async fn run(
    transactions: Weak<TransactionManager>,
    mut hooks: mpsc::UnboundedReceiver<(TransactionHook, Reply)>,
) {
    let (ended, mut endings) = mpsc::unbounded_channel();
    let (mut arrived, mut running) = (Vec::new(), 0);
    let mut waiting: VecDeque<((PartitionId, String), Vec<PendingWrite>)> = VecDeque::new();
    loop {
        tokio::select! {
            biased;
            _ = endings.recv() => running -= 1,
            count = hooks.recv_many(&mut arrived, 4096) => if count == 0 { return; },
        }
        let Some(transactions) = transactions.upgrade() else { return };
        let router = Arc::clone(&transactions.router);
        let (mut allocating, mut refreshing) = (Vec::new(), Vec::new());
        for (hook, reply) in arrived.drain(..) {
            let (group, bytes) = match hook {
                TransactionHook::Commit(partition, user, bytes) => ((partition, user), bytes),
                TransactionHook::LearnTimestamp => {
                    allocating.push(reply);
                    continue;
                }
                TransactionHook::RefreshTimestamp => {
                    refreshing.push(reply);
                    continue;
                }
                TransactionHook::Finish(partition, holders) => {
                    let transactions = Arc::clone(&transactions);
                    router.handle.spawn_until_stopped(Box::pin(async move {
                        reply_all([reply], &transactions.intents.finish_committed(partition, holders).await);
                    }));
                    continue;
                }
            };
            let Some((deferred, edge)) = Deferred::decode(&bytes) else {
                reply_all([reply], &Err(errors::malformed("what a partition handed back cannot be read")));
                continue;
            };
            let has_room = |batch: &[PendingWrite]| {
                batch.len() < bound!(OPERATIONS_MAX, 2)
                    && is_one_chunk(
                        batch.iter().map(|other| &other.deferred.block[..]).chain([&deferred.block[..]]),
                    )
            };
            match waiting.iter_mut().find(|(of, batch)| *of == group && has_room(batch)) {
                Some((_, batch)) => batch.push(PendingWrite { deferred, edge, reply }),
                None => waiting.push_back((group, vec![PendingWrite { deferred, edge, reply }])),
            }
        }
        while running < bound!(AT_ONCE)
            && let Some(((partition, user), batch)) = waiting.pop_front()
        {
            running += 1;
            let (transactions, ended) = (Arc::clone(&transactions), ended.clone());
            router.handle.spawn_until_stopped(Box::pin(async move {
                transactions.run_batch(partition, &user, batch).await;
                let _ = ended.send(());
            }));
        }
        if !refreshing.is_empty() {
            let transactions = Arc::clone(&transactions);
            router.handle.spawn_until_stopped(Box::pin(async move {
                transactions.timestamps.refresh_timestamp().await;
                reply_all(refreshing, &Ok(()));
            }));
        }
        if !allocating.is_empty() {
            router.handle.spawn_until_stopped(Box::pin(async move {
                reply_all(
                    allocating,
                    &transactions
                        .timestamps
                        .allocate_timestamp(transactions.router.deadline())
                        .await
                        .map(drop),
                );
            }));
        }
    }
}

/// A batch must not be staged: its receipts name the entry that commits it, and session reads expect the versions there.
fn is_one_chunk<'a>(blocks: impl Iterator<Item = &'a [u8]>) -> bool {
    blocks.map(|block| block.len() + Write::OVERHEAD_BYTES).sum::<usize>() <= staging().chunk_bytes
}

fn reply_all(replies: impl IntoIterator<Item = Reply>, done: &Result<(), ClusterError>) {
    // The requester may have stopped waiting.
    replies.into_iter().for_each(|reply| _ = reply.send(done.clone()));
}

impl TransactionManager {
    /// A memory error rejects a queued write for good, so a write gets one only if it fails alone, on a node with memory to spare.
    async fn run_batch(self: &Arc<Self>, partition: PartitionId, user: &str, batch: Vec<PendingWrite>) {
        let mut batches = vec![batch];
        while let Some(mut batch) = batches.pop() {
            let mut done = self.commit_batch(partition, user, &mut batch).await;
            if let Err(error) = &done
                && error.code() == ErrorCode::TooLarge
            {
                if self.pool.held_bytes() > self.budget.query_bytes / 4 {
                    done = Err(ClusterError::new(ErrorCode::Busy, error.what()));
                } else if batch.len() > 1 {
                    batches.extend([batch.split_off(batch.len() / 2), batch]);
                    continue;
                }
            }
            reply_all(batch.into_iter().map(|waiting| waiting.reply), &done);
        }
    }

    /// Rejects the writes that cannot join the transaction, and commits the rest.
    async fn commit_batch(
        self: &Arc<Self>,
        partition: PartitionId,
        user: &str,
        batch: &mut Vec<PendingWrite>,
    ) -> Result<(), ClusterError> {
        batch.retain(|waiting| !waiting.reply.is_closed());
        let mut transaction = self.begin().await?;
        transaction.core.expect_writes();
        let catalogue = self.schema.catalogue()?;
        let refusals = transaction.refusals(&catalogue, batch).await?;
        let (mut writes, mut operations) = (Vec::new(), Vec::new());
        for (waiting, refusal) in std::mem::take(batch).into_iter().zip(refusals) {
            if let Some(refusal) = refusal {
                reply_all([waiting.reply], &Err(refusal));
                continue;
            }
            let Deferred { operation, block } = waiting.deferred.clone();
            let identity = Cid::from_digest(operation.identity);
            let place = match &waiting.edge {
                Some(edge) => RowKey::edge(Cid::from_digest(edge.source), &edge.label, identity),
                None => RowKey::node(identity),
            };
            writes.push(Write { place, block, then: None });
            operations.push(operation);
            batch.push(waiting);
        }
        if writes.is_empty() {
            return Ok(());
        }
        let header = CommitHeader { version: catalogue.version, operations };
        transaction.commit_writes(BTreeMap::from([(partition, writes)]), header, user.to_owned()).await
    }
}

impl Transaction {
    /// For each write, why it cannot be committed with the others.
    async fn refusals(
        &mut self,
        catalogue: &Catalogue,
        batch: &[PendingWrite],
    ) -> Result<Vec<Option<ClusterError>>, ClusterError> {
        let (mut nodes, mut edges, mut refusals) = (Vec::new(), Vec::new(), Vec::new());
        let (mut identities, mut requests) = (BTreeSet::new(), BTreeSet::new());
        for PendingWrite { deferred: Deferred { operation, block }, edge, .. } in batch {
            match edge {
                Some(DeferredEdge { label, source, target }) => {
                    edges.push(values::relationship_of(
                        operation.identity,
                        label,
                        [*source, *target],
                        block,
                    )?);
                }
                None => nodes.push(values::node_of(operation.identity, block)?),
            }
            // Of two writes with the same entity or request id, the second is retried.
            let is_first = identities.insert(operation.identity) && requests.insert(operation.name());
            refusals.push((!is_first).then(conflict));
        }
        let (of_edges, of_nodes): (Vec<_>, Vec<_>) =
            (0..batch.len()).partition(|place| batch[*place].edge.is_some());
        if !edges.is_empty() {
            // The retry of an edge that has lost an endpoint reports that.
            let ends = self
                .core
                .nodes_named(&Vec::from_iter(edges.iter().flat_map(|edge| [edge.start, edge.end])))
                .await?;
            for (place, _) in of_edges.iter().zip(ends.chunks(2)).filter(|(_, ends)| ends.contains(&None)) {
                refusals[*place] = Some(conflict());
            }
        }
        for rule in catalogue.constraints() {
            let (constraint, mut taken) = (rule.index(), BTreeSet::new());
            let (places, breaches, subjects): (_, _, Vec<_>) = if rule.is_of_relationships {
                let breaches = Box::pin(self.core.edge_violations(&constraint, &edges)).await?;
                (&of_edges, breaches, edges.iter().map(|edge| Subject::Edge(edge)).collect())
            } else {
                let breaches = self.core.breaches(&constraint, &nodes).await?;
                (&of_nodes, breaches, nodes.iter().map(|node| Subject::Node(node)).collect())
            };
            for ((place, breach), subject) in places.iter().zip(breaches).zip(subjects) {
                let second = || {
                    unique(&constraint, subject)
                        .is_some_and(|values| !taken.insert(values) && !mutant!(UniqueCheckSkipsOwnBatch))
                        .then(conflict)
                };
                refusals[*place] = refusals[*place].take().or(breach).or_else(second);
            }
        }
        Ok(refusals)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_measured_as_the_coordinator_measures_its_chunks() {
        let write = |bytes| Write {
            place: RowKey::node(Cid::from_digest([0; 32])),
            block: vec![0; bytes],
            then: None,
        };
        let fitting = staging().chunk_bytes - write(7).size() - write(0).size();
        for (bytes, expected) in [(fitting, true), (fitting + 1, false)] {
            let writes = [write(7), write(bytes)];
            assert_eq!(is_one_chunk(writes.iter().map(|write| &write.block[..])), expected);
        }
    }
}
