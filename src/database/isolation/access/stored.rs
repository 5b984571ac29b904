//! Reads stored entities, deleted ones too, for undo and erasure.

use std::collections::BTreeMap;

use kotoba_error::ClusterError;
use kotoba_graph::mvcc::{Found, HistoryQuery, Identity, ReadOp, ReadResponse};
use kotoba_placement::PartitionId;

use crate::{
    Transaction,
    reader::{NAMED_MAX, PartitionRead},
};

impl Transaction {
    /// The results of all pages of some reads.
    pub async fn read_to_end(
        &mut self,
        mut requests: Vec<PartitionRead>,
    ) -> Result<Vec<Found>, ClusterError> {
        let (mut found, mut memory) = (Vec::new(), self.page_memory());
        while !requests.is_empty() {
            let responses = self.fetch(requests.clone()).await?;
            memory.add_answers(&responses)?;
            found.extend(advance(&mut requests, responses));
        }
        Ok(found)
    }

    /// The results of one page of each read. The reads that have further pages stay in `requests`.
    pub async fn next_pages(
        &mut self,
        requests: &mut Vec<PartitionRead>,
    ) -> Result<Vec<Found>, ClusterError> {
        let responses = self.fetch(requests.clone()).await?;
        Ok(advance(requests, responses))
    }

    /// Reads edges, each in the partition of its source. A result's `of` is the position of its edge.
    pub async fn read_edges(
        &mut self,
        edges: &[(Identity, Identity)],
        op: fn(Vec<Identity>) -> ReadOp,
    ) -> Result<Vec<Found>, ClusterError> {
        let mut by_partition = BTreeMap::<PartitionId, Vec<u32>>::new();
        for (position, (source, _)) in (0..).zip(edges) {
            by_partition.entry(self.environment.partition_of(source)).or_default().push(position);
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
        for ((_, chunk), response) in chunks.iter().zip(self.fetch(chunks.iter().map(read).collect()).await?)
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
    pub async fn incarnations(&mut self, edges: Vec<Found>) -> Result<Vec<Vec<Found>>, ClusterError> {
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
}

fn advance(requests: &mut Vec<PartitionRead>, responses: Vec<ReadResponse>) -> Vec<Found> {
    let mut found = Vec::new();
    for (request, response) in std::mem::take(requests).into_iter().zip(responses) {
        found.extend(response.found);
        requests.extend(response.resume.map(|resume| PartitionRead { after: Some(resume), ..request }));
    }
    found
}
