//! Keeps relationships that no snapshot has out of the published feed.
//!
//! A single write checks an edge's target before it gets its timestamp, and a node's deletion writes no versions of its edges. So an
//! edge's version can follow the deletion of an endpoint in the feed's order, and a mirror that applied it would keep it for ever.

use std::collections::BTreeMap;

use kotoba_base::level::FeatureLevel;
use kotoba_graph::{
    Cid,
    history::ChangeEvent,
    mvcc::{HistoryQuery, Identity, ReadOp},
};
use kotoba_isolation::reader::{NAMED_MAX, PartitionRead};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Timestamp;

use crate::transaction::Transaction;

/// A node at a timestamp.
type Endpoint = (Identity, Timestamp);

/// The endpoints of an event that leaves an edge live, each with the generation that the edge belongs to.
fn endpoints(ChangeEvent { entity, change, .. }: &ChangeEvent) -> Option<[(Endpoint, u64); 2]> {
    let (edge, at) = (entity.edge.as_ref().filter(|_| !entity.deleted)?, change.timestamp?);
    Some([((edge.source, at), change.source_generation), ((edge.target, at), edge.target_generation)])
}

impl Transaction {
    /// Removes the versions of edges whose endpoint was deleted up to their timestamp.
    pub(crate) async fn retain_live_edges(
        &mut self,
        events: Vec<ChangeEvent>,
    ) -> Result<Vec<ChangeEvent>, ClusterError> {
        if self.manager.router.handle.shared.level() < FeatureLevel::ASSIGNED_IDS {
            return Ok(events);
        }
        let ended =
            self.ended_generations(events.iter().filter_map(endpoints).flatten().map(|(end, _)| end)).await?;
        let mut kept = Vec::<ChangeEvent>::with_capacity(events.len());
        for event in events {
            let has_ended = |(end, generation): (Endpoint, u64)| ended.get(&end) >= Some(&generation);
            if !endpoints(&event).into_iter().flatten().any(has_ended) {
                kept.push(event);
            } else if let Some(last) =
                kept.last_mut().filter(|last| last.change.timestamp == event.change.timestamp)
            {
                // The position may be the one that marks the end of the timestamp.
                last.position = event.position;
            }
        }
        Ok(kept)
    }

    /// The last generation that had ended at each endpoint, for the nodes that were ever deleted.
    async fn ended_generations(
        &mut self,
        endpoints: impl Iterator<Item = Endpoint> + Send,
    ) -> Result<BTreeMap<Endpoint, u64>, ClusterError> {
        let mut by_partition = BTreeMap::<PartitionId, Vec<Endpoint>>::new();
        for end in endpoints {
            by_partition
                .entry(self.manager.router.partition_of_node(&Cid::from_digest(end.0)))
                .or_default()
                .push(end);
        }
        let mut chunks = Vec::new();
        for (partition, ends) in &mut by_partition {
            ends.sort_unstable();
            ends.dedup();
            chunks.extend(ends.chunks(bound!(NAMED_MAX)).map(|chunk| (*partition, chunk.to_vec())));
        }
        if chunks.is_empty() {
            return Ok(BTreeMap::new());
        }
        let read = |(partition, ends): &(PartitionId, Vec<Endpoint>)| {
            PartitionRead::new(*partition, ReadOp::History(HistoryQuery::Generations(ends.clone())))
        };
        let (responses, mut ended) =
            (self.core.fetch(chunks.iter().map(read).collect()).await?, BTreeMap::new());
        for ((_, ends), response) in chunks.iter().zip(responses) {
            for node in response.found {
                ended.extend(
                    ends.get(node.of as usize).map(|end| (*end, node.generation - u64::from(!node.deleted))),
                );
            }
        }
        Ok(ended)
    }
}
