//! A transaction's requests to partitions.

use std::sync::Arc;

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::mvcc::{ReadOp, ReadResponse};
use kotoba_placement::PartitionId;
use kotoba_query::Failure;

use crate::{
    Locality, Transaction,
    errors::read_failure,
    reader::{Blocks, PartitionRead},
};

impl Transaction {
    /// Reads partitions in parallel, and records the reads in the read set.
    pub async fn fetch(&mut self, requests: Vec<PartitionRead>) -> Result<Vec<ReadResponse>, ClusterError> {
        self.fetch_with(requests, Blocks::Wanted).await
    }

    /// Like [`Self::fetch`]. A transaction that may write always gets the blocks.
    pub(crate) async fn fetch_with(
        &mut self,
        requests: Vec<PartitionRead>,
        blocks: Blocks,
    ) -> Result<Vec<ReadResponse>, ClusterError> {
        let responses = self.fetch_unrecorded(&requests, blocks).await?;
        if !self.is_read_only() {
            let recorded = |(_, response): &(PartitionRead, &ReadResponse)| {
                !mutant!(EmptyReadNotRecorded) || !response.found.is_empty()
            };
            self.reads.add(requests.into_iter().zip(&responses).filter(recorded).collect());
        }
        Ok(responses)
    }

    /// Reads without recording, for an access path that records a narrower predicate.
    pub(super) async fn fetch_unrecorded(
        &mut self,
        requests: &[PartitionRead],
        blocks: Blocks,
    ) -> Result<Vec<ReadResponse>, ClusterError> {
        if requests.is_empty() {
            return Ok(Vec::new());
        }
        let blocks = if self.is_read_only() { blocks } else { Blocks::Wanted };
        let responses = Arc::clone(&self.environment).read(requests, self.view(), blocks).await?;
        self.note_ids(&responses);
        if !self.is_read_only() {
            responses
                .iter()
                .flat_map(|response| &response.found)
                .for_each(|found| self.write_set.read(found));
        }
        if self.may_write()
            && requests
                .iter()
                .all(|request| matches!(*request.read_op, ReadOp::Nodes(_) | ReadOp::NodesLike(_)))
        {
            self.cache.add_nodes(&responses);
        }
        Ok(responses)
    }

    pub fn everywhere(&self, read_op: ReadOp) -> Vec<PartitionRead> {
        let read_op = Arc::new(read_op);
        let partitions = self.partitions().filter(|partition| self.may_find(*partition, &read_op));
        partitions.map(|partition| PartitionRead::new(partition, Arc::clone(&read_op))).collect()
    }

    /// Whether a partition has to be read.
    pub(super) fn may_find(&self, partition: PartitionId, read_op: &ReadOp) -> bool {
        self.snapshot().locality() != Locality::SharedSnapshot
            || !self.environment.finds_nothing(partition, read_op, self.timestamp())
    }

    /// Makes pages smaller if one did not fit in memory, so that the read can be repeated. Passes other errors on.
    pub fn shrink_pages(&mut self, error: ClusterError) -> Result<(), Failure> {
        if error.code() != ErrorCode::TooLarge || self.page_shift >= 12 {
            return Err(read_failure(error));
        }
        self.page_shift += 3;
        Ok(())
    }
}
