//! The change feed, undo and erasure. `docs/internals/history.md` has the rules.
//!
//! | module | role |
//! |---|---|
//! | `feed` | drives the change feed |
//! | `commits` | lists commits, by summing up the feed |
//! | `procedures` | the rows of the procedures |
//! | `net_changes` | what a commit or a range of time has done to each entity |
//! | `revert` | writes earlier contents as new versions |
//! | `erasure` | erases entities in all partitions |
//! | `derived` | repeats an erasure in branches and predecessors |
//! | `scrubbing` | waits until the nodes have rewritten their files |

pub mod commits;
mod derived;
pub(super) mod erasure;
pub mod feed;
mod live_edges;
mod net_changes;
mod procedures;
mod revert;
mod scrubbing;

use std::{collections::BTreeMap, sync::Arc};

use kotoba_graph::{
    Cid, RequestId,
    history::HistoryEntry,
    mvcc::{Found, HistoryQuery, Identity, ReadOp},
};
use kotoba_isolation::reader::{NAMED_MAX, PartitionRead};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::{Outcome, Timestamp, WriteScope};

use crate::{manager::TransactionManager, transaction::Transaction};

pub(super) fn refusal(what: impl Into<String>) -> ClusterError {
    ClusterError::new(ErrorCode::Statement, what)
}

/// The stored versions of one layout: their feed, their collection and their erasure.
#[derive(Clone, Copy)]
pub struct History<'a> {
    pub(crate) manager: &'a Arc<TransactionManager>,
}

impl<'a> History<'a> {
    pub fn of(manager: &'a Arc<TransactionManager>) -> Self {
        Self { manager }
    }

    pub(crate) async fn propose_history(
        self,
        partition: PartitionId,
        entry: &HistoryEntry,
    ) -> Result<Outcome, ClusterError> {
        let until = self.manager.proposer.large_step_deadline();
        let turn = self.manager.proposer.turn(until).await?;
        let session = turn.session();
        let (request, acked_below) = (RequestId(session.request_id), RequestId(session.acked_below));
        self.manager
            .proposer
            .propose(
                partition,
                entry.encode(&session.client_id, request, acked_below),
                WriteScope::All,
                until,
            )
            .await
    }
}

impl Transaction {
    /// The results of all pages of some reads.
    async fn read_to_end(&mut self, mut requests: Vec<PartitionRead>) -> Result<Vec<Found>, ClusterError> {
        let (mut found, mut memory) = (Vec::new(), self.core.page_memory());
        while !requests.is_empty() {
            let responses = self.core.fetch(requests.clone()).await?;
            memory.add_answers(&responses)?;
            for (request, response) in std::mem::take(&mut requests).into_iter().zip(responses) {
                found.extend(response.found);
                requests
                    .extend(response.resume.map(|resume| PartitionRead { after: Some(resume), ..request }));
            }
        }
        Ok(found)
    }

    /// Reads edges, each in the partition of its source. A result's `of` is the position of its edge.
    async fn read_edges(
        &mut self,
        edges: &[(Identity, Identity)],
        op: fn(Vec<Identity>) -> ReadOp,
    ) -> Result<Vec<Found>, ClusterError> {
        let mut by_partition = BTreeMap::<PartitionId, Vec<u32>>::new();
        for (position, (source, _)) in (0..).zip(edges) {
            by_partition
                .entry(self.manager.router.partition_of_node(&Cid::from_digest(*source)))
                .or_default()
                .push(position);
        }
        let chunks = Vec::from_iter(
            by_partition
                .iter()
                .flat_map(|(partition, all)| all.chunks(bound!(NAMED_MAX)).map(|chunk| (*partition, chunk))),
        );
        let read = |(partition, chunk): &(PartitionId, &[u32])| {
            PartitionRead::new(
                *partition,
                op(chunk.iter().map(|position| edges[*position as usize].1).collect()),
            )
        };
        let mut found = Vec::new();
        for ((_, chunk), response) in
            chunks.iter().zip(self.core.fetch(chunks.iter().map(read).collect()).await?)
        {
            found.extend(
                response
                    .found
                    .into_iter()
                    .filter_map(|edge| Some(Found { of: *chunk.get(edge.of as usize)?, ..edge })),
            );
        }
        Ok(found)
    }

    /// For each edge, all stored [incarnations](kotoba_graph::history::lineage) of its relationship.
    async fn incarnations(&mut self, edges: Vec<Found>) -> Result<Vec<Vec<Found>>, ClusterError> {
        let source = |edge: &Found| edge.edge.as_ref().map_or(edge.identity, |ends| ends.source);
        let (named, mut all) = (
            Vec::from_iter(edges.iter().map(|edge| (source(edge), edge.identity))),
            vec![Vec::new(); edges.len()],
        );
        for edge in
            self.read_edges(&named, |edges| ReadOp::History(HistoryQuery::Incarnations(edges))).await?
        {
            all[edge.of as usize].push(edge);
        }
        Ok(all)
    }

    /// Makes every later write a conflict.
    fn record_all_changes(&mut self) {
        self.core.record(self.manager.router.partitions(), &ReadOp::History(HistoryQuery::Earliest));
    }

    /// Tells the client if the snapshot at a timestamp may have lost entities.
    pub(crate) fn warn_of_erasure(&mut self, timestamp: Timestamp) -> Result<(), ClusterError> {
        if self.manager.retention()?.erased > timestamp {
            let description = "Entities whose history was erased since are left out, and so are their relationships of that time.";
            self.warn(
                "History.Erased",
                "There was an erasure after this point in time.",
                description.to_owned(),
            );
        }
        Ok(())
    }
}
