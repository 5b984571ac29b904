//! Scans whose first operators are pushed down to the nodes that hold the data.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::{join, join_all};
use kotoba_consensus::raft::{Index, PeerId};
use kotoba_graph::mvcc::{Filter, ReadOp, Until};
use kotoba_isolation::{
    Environment,
    access::scan::{NodePage, Part, Read, pages_of, together},
    errors::cluster_error,
    memory::{Cost, Reservation},
    reader::{Blocks, PartitionRead, View},
};
use kotoba_placement::PartitionId;
use kotoba_query::{Fragment, NodeFilter, Scanned};
use kotoba_rpc::error::ClusterError;
use serde::{Deserialize, Serialize};

use crate::{manager::TransactionManager, transaction::Transaction};

/// A round of a scan by labels.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Scan {
    labels: Vec<String>,
    /// Earlier versions cache the pages if this is set.
    is_kept: bool,
}

impl Scan {
    fn new(labels: &[Arc<str>]) -> Self {
        Self { labels: labels.iter().map(ToString::to_string).collect(), is_kept: false }
    }

    fn read_op(&self) -> Arc<ReadOp> {
        Arc::new(ReadOp::NodesLike(vec![Filter { labels: self.labels.clone(), equal: Vec::new() }]))
    }
}

impl Transaction {
    /// Pushes a fragment down to the other nodes. For local partitions, and where pushdown fails, returns the graph nodes instead.
    pub(crate) async fn nodes_through(
        &mut self,
        labels: &[Arc<str>],
        fragment: &Fragment,
        after: Option<&[u8]>,
    ) -> Result<Scanned, ClusterError> {
        if self.core.may_write() {
            let page = self
                .core
                .nodes_like(&NodeFilter { labels: labels.to_vec(), equal: Vec::new() }, after)
                .await?;
            return Ok(Scanned { rows: Vec::new(), nodes: page.items, resume: page.resume });
        }
        let (parts, rest) = self.core.scan_round(after, fragment.may_end_early())?;
        let (manager, timestamp) = (&*self.manager, self.core.timestamp());
        let (mut own, mut routes) = (Vec::new(), BTreeMap::<PeerId, Vec<(Part, Index)>>::new());
        for part in parts {
            let partition = PartitionId(part.partition);
            let admitted = self.core.view().admitted.get(&partition.group()).copied().unwrap_or(Index::ZERO);
            match manager
                .reads
                .server_of(partition, admitted, 0)
                .filter(|server| *server != manager.router.peer())
            {
                Some(server) => routes.entry(server).or_default().push((part, admitted)),
                None => own.push(part),
            }
        }
        let is_remote = !routes.is_empty();
        let (scan, mut memory) = (Scan::new(labels), self.core.page_memory());
        let remote = routes
            .iter()
            .map(|(peer, parts)| manager.apply_at(*peer, timestamp, &scan, parts.clone(), fragment));
        let view = self.core.view();
        let (outcomes, pages) =
            join(join_all(remote), manager.pages(&scan, &own, fragment, view, &mut memory)).await;
        let (mut pages, mut rows, mut applied) = (pages?, Vec::new(), Vec::new());
        for (parts, outcome) in routes.into_values().zip(outcomes) {
            let parts = parts.into_iter().map(|(part, _)| part);
            let Some(outcome) = outcome else {
                own.extend(parts);
                continue;
            };
            memory.add_values(outcome.rows.iter().flatten(), Cost::VALUES).map_err(cluster_error)?;
            rows.extend(outcome.rows);
            for (part, (admitted, resume)) in parts.zip(outcome.parts) {
                self.core.view().admitted.insert(PartitionId(part.partition).group(), admitted);
                applied.push((part, resume));
            }
        }
        let view = self.core.view();
        pages.extend(manager.pages(&scan, &own[pages.len()..], fragment, view, &mut memory).await?);
        let (nodes, mut read) = together(own, pages);
        read.extend(applied);
        let read_op = scan.read_op();
        let page = |(part, end): &Read| PartitionRead {
            until: Some(end.clone().map_or(Until::End, Until::Place)),
            ..part.fetch(&read_op)
        };
        self.core.record_pushed_down(read.iter().map(page), is_remote);
        Ok(Scanned { rows, nodes, resume: rest.into_resume(read) })
    }
}

impl TransactionManager {
    /// The next page of each part, with as much of the nodes as a fragment reads.
    pub(crate) async fn pages(
        &self,
        scan: &Scan,
        parts: &[Part],
        fragment: &Fragment,
        view: View<'_>,
        memory: &mut Reservation,
    ) -> Result<Vec<NodePage>, ClusterError> {
        let read_op = scan.read_op();
        let requests: Vec<_> = parts.iter().map(|part| part.fetch(&read_op)).collect();
        let blocks = Blocks::unless(fragment.properties().is_some_and(<[_]>::is_empty));
        pages_of(self, self.read(&requests, view, blocks).await?, fragment.properties(), memory).await
    }
}
