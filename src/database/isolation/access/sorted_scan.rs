//! Scans nodes in the order of their identities, by merging a short page of every partition.
//!
//! A partition scans in that order, and its resume point is a key that ends in an identity and means the same in every partition. So all
//! nodes up to the least resume point are known, and the next round asks all partitions from there.

use std::sync::Arc;

use kotoba_error::ClusterError;
use kotoba_graph::mvcc::{Identity, ReadOp};
use kotoba_query::{NodeFilter, Page};

use super::scan::{NodePage, pages_of};
use crate::{Transaction, reader::PartitionRead, values};

/// Nodes that a round asks for at most, in all partitions together.
const ROUND_MAX: usize = 4096;
/// Nodes that a partition is asked for beyond its share, since the one with the most ends the page.
const SURPLUS: usize = 4;

impl Transaction {
    pub(crate) async fn sorted_nodes_like(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<NodePage, ClusterError> {
        let is_seek = after.is_none() && !filter.labels.is_empty() && !filter.equal.is_empty();
        let sought =
            if is_seek { self.seek_locally(std::slice::from_ref(filter)).await?.remove(0) } else { None };
        let mut page = match sought {
            Some(items) => Page { items, resume: None },
            None => self.merged_page(filter, after, count).await?,
        };
        page.items.retain(|node| !self.write_set.nodes.contains_key(&node.id.0));
        let (start, end) = (identity_at(after), identity_at(page.resume.as_deref()));
        let own = self.write_set.nodes_like(filter).into_iter();
        page.items
            .extend(own.filter(|node| Some(node.id.0) > start && end.is_none_or(|end| node.id.0 <= end)));
        page.items.sort_unstable_by_key(|node| node.id);
        Ok(page)
    }

    /// The stored nodes from one resume point to the next, in any order.
    async fn merged_page(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<NodePage, ClusterError> {
        let read_op = Arc::new(ReadOp::NodesLike(vec![values::filter(filter)]));
        let mut partitions = Vec::from_iter(self.partitions());
        partitions.retain(|partition| self.may_find(*partition, &read_op));
        let share = count.min(ROUND_MAX) / partitions.len().max(1) + bound!(SURPLUS);
        let request = |partition| PartitionRead {
            after: after.map(<[u8]>::to_vec),
            limit: (share >> self.page_shift).max(1) as u32,
            ..PartitionRead::new(partition, Arc::clone(&read_op))
        };
        let (requests, mut memory) = (partitions.into_iter().map(request).collect(), self.page_memory());
        let mut answers = self.fetch(requests).await?;
        let resume = answers.iter_mut().filter_map(|answer| answer.resume.take()).min();
        if let Some(end) = identity_at(resume.as_deref()) {
            answers.iter_mut().for_each(|answer| answer.found.retain(|found| found.identity <= end));
        }
        let pages = pages_of(&*self.environment, answers, None, &mut memory).await?;
        // The partitions have already filtered by label.
        let nodes = pages.into_iter().flat_map(|page| page.items);
        Ok(Page {
            items: nodes.filter(|node| filter.equal.is_empty() || values::passes(node, filter)).collect(),
            resume,
        })
    }
}

fn identity_at(resume: Option<&[u8]>) -> Option<Identity> {
    resume?.last_chunk().copied()
}
