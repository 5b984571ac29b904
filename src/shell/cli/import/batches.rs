//! Sends new entities in batches, and hands on the writes that need single operations.

use std::mem::take;

use bytes::Bytes;
use kotoba_client::{Client, v1};
use kotoba_graph::import::{BATCH_BLOCKS_MAX, BATCH_BYTES_MAX, BLOCK_BYTES_MAX};
use kotoba_rpc::{error::ClusterError, wire::errors};

use super::{
    Tally,
    load::Files,
    steps::{Cluster, Step, Steps},
};
use crate::{files::at, progress::Progress};

/// A partition's share of a batch is one log entry, and holds up other writes while it is applied.
const BLOCKS_PER_PARTITION: usize = 512;

pub(super) struct Batcher<'s> {
    /// With a session of its own. `None`: the cluster takes no batches.
    client: Option<Client>,
    input: Steps<'s>,
    files: &'s Files,
    blocks_max: usize,
    request_id: u64,
    /// The next batch.
    steps: Vec<Step>,
    blocks: Vec<Bytes>,
    bytes: usize,
    refused: std::vec::IntoIter<Step>,
}

impl<'s> Batcher<'s> {
    pub(super) fn new(cluster: &Cluster, input: Steps<'s>, files: &'s Files) -> Result<Self, ClusterError> {
        let client = cluster.takes_batches.then(|| cluster.client.session(None)).transpose()?;
        let blocks_max = (BATCH_BLOCKS_MAX / 2).min(BLOCKS_PER_PARTITION * cluster.partitions as usize);
        let (request_id, steps, blocks, bytes, refused) = Default::default();
        Ok(Self { client, input, files, blocks_max, request_id, steps, blocks, bytes, refused })
    }

    /// Sends batches until a write is left over. `None`: all are done, or a single one has failed.
    pub(super) async fn next_single(
        &mut self,
        progress: &Progress,
        tally: &mut Tally,
        has_failed: impl Fn() -> bool,
    ) -> Result<Option<Step>, ClusterError> {
        loop {
            if let Some(step) = self.refused.next() {
                return Ok(Some(step));
            }
            while self.blocks.len() < self.blocks_max && self.bytes <= BATCH_BYTES_MAX / 2 {
                let Some(mut step) = self.input.next().transpose()? else { break };
                let block = if self.client.is_some() { step.take_first_block()? } else { None };
                let Some(block) = block else { return Ok(Some(step)) };
                if block.len() > BLOCK_BYTES_MAX {
                    return step.with_properties_of(&block).map(Some);
                }
                self.bytes += block.len();
                self.blocks.push(block);
                self.steps.push(step);
            }
            let (Some(client), Some(first)) = (&self.client, self.steps.first().filter(|_| !has_failed()))
            else {
                return Ok(None);
            };
            (self.request_id, self.bytes) = (self.request_id + 1, 0);
            let request = &v1::ImportBatchRequest {
                client_id: client.client_id().to_owned(),
                request_id: self.request_id,
                blocks: take(&mut self.blocks),
            };
            let response = client
                .call_load(|mut service| async move { service.import_batch(request.clone()).await })
                .await;
            let v1::ImportBatchResponse { created, mut refused } =
                response.map_err(at(format!("the batch with {}", self.files.name(first.place))))?;

            let unchanged = self.steps.len().checked_sub(refused.len() + created as usize);
            let unchanged = unchanged
                .ok_or_else(|| errors::malformed("the response to a batch counts too many entities"))?
                as u64;
            tally.add(&Tally { created: created.into(), unchanged, ..Tally::default() });
            (0..u64::from(created) + unchanged).for_each(|_| progress.increment());
            refused.sort_unstable();
            let singles = (0..)
                .zip(self.steps.drain(..).zip(&request.blocks))
                .filter(|(position, _)| refused.binary_search(position).is_ok());
            let singles = singles.map(|(_, (step, block))| step.with_properties_of(block));
            self.refused = singles.collect::<Result<Vec<_>, _>>()?.into_iter();
        }
    }
}
