//! Scans all partitions, a page at a time.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::{join, join_all};
use kotoba_consensus::{
    placement::PartitionId,
    raft::{Index, PeerId},
};
use kotoba_graph::mvcc::{Filter, ReadOp, ReadResponse, Until};
use kotoba_query::{Fragment, Monitor as _, Node, NodeFilter, Page, Relationship, Scanned};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::requests::{Blocks, PartitionRead, View};
use crate::{
    Transaction, TransactionManager,
    statement::values,
    supervision::reservation::{Cost, Reservation, cluster_error},
};

/// Entities of a partition's first page, and of its later ones.
const FIRST_PAGE: u32 = 256;
const PAGE: u32 = 1024;
/// Entities that a scan requests in its first round, which may be enough, and in each later one.
const FIRST_ROUND: u32 = 4 * FIRST_PAGE;
const ROUND: u32 = 64 * FIRST_PAGE;

type NodePage = Page<Arc<Node>>;

/// The part of a partition that is left to scan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) partition: u32,
    pub(crate) after: Option<Vec<u8>>,
}

impl Part {
    pub(crate) fn whole(partition: PartitionId) -> Self {
        Self { partition: partition.0, after: None }
    }

    fn limit(&self) -> u32 {
        if self.after.is_none() { bound!(FIRST_PAGE) } else { bound!(PAGE) }
    }

    pub(crate) fn ask(&self, question: &Arc<ReadOp>) -> PartitionRead {
        PartitionRead {
            after: self.after.clone(),
            limit: self.limit(),
            ..PartitionRead::new(PartitionId(self.partition), Arc::clone(question))
        }
    }
}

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

    fn question(&self) -> Arc<ReadOp> {
        Arc::new(ReadOp::NodesLike(vec![Filter { labels: self.labels.clone(), equal: Vec::new() }]))
    }
}

/// The resume point of a scan.
#[derive(Debug, Serialize, Deserialize)]
struct Rest {
    rounds: u32,
    parts: Vec<Part>,
}

/// A part, and the end of the page that was read from it.
type Read = (Part, Option<Vec<u8>>);

impl Rest {
    /// The parts of the next round.
    fn take(&mut self, first_round: u32, page_shift: u32) -> Vec<Part> {
        let (most, mut asked) = (if self.rounds == 0 { first_round } else { bound!(ROUND, 2) }, 0);
        let fits = |part: &&Part| {
            asked += part.limit();
            asked <= most >> page_shift
        };
        let count = self.parts.iter().take_while(fits).count().max(1).min(self.parts.len());
        self.rounds = self.rounds.saturating_add(1);
        self.parts.drain(..count).collect()
    }

    fn into_resume(mut self, read: impl IntoIterator<Item = Read>) -> Option<Vec<u8>> {
        let left = read.into_iter().map(|(part, after)| Part { after, ..part });
        self.parts.extend(left.filter(|part| part.after.is_some()));
        (!self.parts.is_empty()).then(|| postcard::to_allocvec(&self).expect("plain data always encodes"))
    }
}

/// Decodes a resume point.
pub(crate) fn resumed<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ClusterError> {
    postcard::from_bytes(bytes)
        .map_err(|_| ClusterError::new(ErrorCode::Internal, "a page's end is malformed"))
}

async fn pages_of(
    answers: Vec<ReadResponse>,
    properties: Option<&[Arc<str>]>,
    memory: &mut Reservation,
) -> Result<Vec<NodePage>, ClusterError> {
    memory.add_answers(&answers)?;
    let mut pages = Vec::with_capacity(answers.len());
    for ReadResponse { found, resume, .. } in answers {
        pages.push(Page {
            items: found
                .iter()
                .map(|found| memory.pruned_node(found, properties))
                .collect::<Result<_, _>>()?,
            resume,
        });
        if found.len() >= bound!(FIRST_PAGE) as usize {
            // The driver may need this thread.
            tokio::task::yield_now().await;
        }
    }
    Ok(pages)
}

/// The nodes of some pages, and where each ends.
fn together(parts: Vec<Part>, pages: Vec<NodePage>) -> (Vec<Arc<Node>>, Vec<Read>) {
    let (mut nodes, mut read) = (Vec::new(), Vec::with_capacity(parts.len()));
    for (part, page) in parts.into_iter().zip(pages) {
        nodes.extend(page.items);
        read.push((part, page.resume));
    }
    (nodes, read)
}

impl Transaction {
    fn rest(&self, after: Option<&[u8]>) -> Result<Rest, ClusterError> {
        after.map_or_else(
            || Ok(Rest { rounds: 0, parts: self.manager.partitions().map(Part::whole).collect() }),
            resumed,
        )
    }

    pub(crate) async fn nodes_like(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> Result<NodePage, ClusterError> {
        let (mut rest, asked) = (self.rest(after)?, values::filter(filter));
        // An index seek is quick, so all partitions are read in one round.
        let is_indexed = !asked.labels.is_empty() && !asked.equal.is_empty();
        let mut parts = rest.take(
            if is_indexed && self.page_shift == 0 { u32::MAX } else { bound!(FIRST_ROUND, 2) },
            self.page_shift,
        );
        let mut memory = self.page_memory();
        let question = Arc::new(ReadOp::NodesLike(vec![asked]));
        parts.retain(|part| self.may_find(PartitionId(part.partition), &question));
        let answers = self.ask(parts.iter().map(|part| part.ask(&question)).collect()).await?;
        let (mut items, read) = together(parts, pages_of(answers, None, &mut memory).await?);
        // The partitions have already filtered by label.
        items.retain(|node| {
            !self.write_set.nodes.contains_key(&node.id.0)
                && (filter.equal.is_empty() || values::passes(node, filter))
        });
        let resume = rest.into_resume(read);
        if resume.is_none() || mutant!(M251) {
            items.extend(self.write_set.nodes_like(filter));
        }
        Ok(Page { items, resume })
    }

    /// Pushes a fragment down to the other nodes. For local partitions, and where pushdown fails, returns the graph nodes instead.
    pub(crate) async fn nodes_through(
        &mut self,
        labels: &[Arc<str>],
        fragment: &Fragment,
        after: Option<&[u8]>,
    ) -> Result<Scanned, ClusterError> {
        if self.may_write() {
            let page =
                self.nodes_like(&NodeFilter { labels: labels.to_vec(), equal: Vec::new() }, after).await?;
            return Ok(Scanned { rows: Vec::new(), nodes: page.items, resume: page.resume });
        }
        let mut rest = self.rest(after)?;
        let (manager, timestamp) = (&*self.manager, self.timestamp);
        let (mut own, mut routes) = (Vec::new(), BTreeMap::<PeerId, Vec<(Part, Index)>>::new());
        for part in rest.take(
            if fragment.may_end_early() { bound!(FIRST_ROUND, 2) } else { bound!(ROUND, 2) },
            self.page_shift,
        ) {
            let partition = PartitionId(part.partition);
            let admitted = self.admitted.get(&partition.group()).copied().unwrap_or(Index::ZERO);
            match manager.server_of(partition, admitted, 0).filter(|server| *server != manager.peer()) {
                Some(server) => routes.entry(server).or_default().push((part, admitted)),
                None => own.push(part),
            }
        }
        if !routes.is_empty() {
            // Other nodes do not report which properties the fragment has read.
            self.activity.reads_all_properties();
        }
        let (scan, mut memory) = (Scan::new(labels), self.page_memory());
        let there = routes
            .iter()
            .map(|(peer, parts)| manager.apply_at(*peer, timestamp, &scan, parts.clone(), fragment));
        let view =
            View { activity: &self.activity, timestamp, committing: None, admitted: &mut self.admitted };
        let (outcomes, pages) =
            join(join_all(there), manager.pages(&scan, &own, fragment, view, &mut memory)).await;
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
                self.admitted.insert(PartitionId(part.partition).group(), admitted);
                applied.push((part, resume));
            }
        }
        let view =
            View { activity: &self.activity, timestamp, committing: None, admitted: &mut self.admitted };
        pages.extend(manager.pages(&scan, &own[pages.len()..], fragment, view, &mut memory).await?);
        let (nodes, mut read) = together(own, pages);
        read.extend(applied);
        self.record_pages(&scan, &read);
        Ok(Scanned { rows, nodes, resume: rest.into_resume(read) })
    }

    fn record_pages(&mut self, scan: &Scan, read: &[Read]) {
        if self.is_read_only() {
            return;
        }
        let question = scan.question();
        let ask = |(part, end): &Read| PartitionRead {
            until: Some(end.clone().map_or(Until::End, Until::Place)),
            ..part.ask(&question)
        };
        self.reads.add_pushed_down(read.iter().map(ask).collect());
    }

    pub(crate) async fn find_edges(
        &mut self,
        kinds: &[Arc<str>],
        blocks: Blocks,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, ClusterError> {
        let mut rest = self.rest(after)?;
        let parts = rest.take(bound!(FIRST_ROUND, 2), self.page_shift);
        let question = Arc::new(ReadOp::EdgesLike(kinds.iter().map(ToString::to_string).collect()));
        let mut answers =
            self.ask_for(parts.iter().map(|part| part.ask(&question)).collect(), blocks).await?;
        let resume =
            rest.into_resume(parts.into_iter().zip(answers.iter_mut().map(|answer| answer.resume.take())));
        let (mut items, mut memory) = (Vec::new(), self.page_memory());
        memory.add_answers(&answers)?;
        for found in self.with_living_targets(answers).await? {
            items.extend(self.write_set.edge(memory.relationship(&found)?));
        }
        if resume.is_none() {
            let is_wanted = |edge: &&Arc<Relationship>| kinds.is_empty() || kinds.contains(&edge.kind);
            items.extend(self.write_set.new_edges().filter(is_wanted).cloned());
        }
        Ok(Page { items, resume })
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
        let question = scan.question();
        let requests: Vec<_> = parts.iter().map(|part| part.ask(&question)).collect();
        let blocks = Blocks::unless(fragment.properties().is_some_and(<[_]>::is_empty));
        pages_of(self.ask_for(&requests, view, blocks).await?, fragment.properties(), memory).await
    }
}
