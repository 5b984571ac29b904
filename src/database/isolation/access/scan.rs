//! Scans all partitions, a page at a time.

use std::sync::Arc;

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::mvcc::{ReadOp, ReadResponse};
use kotoba_placement::PartitionId;
use kotoba_query::{Node, NodeFilter, Page, Relationship};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    Environment, Transaction,
    memory::Reservation,
    reader::{Blocks, PartitionRead},
    values,
};

/// Entities of a partition's first page, and of its later ones.
const FIRST_PAGE: u32 = 256;
const PAGE: u32 = 1024;
/// Entities that a scan requests in its first round, which may be enough, and in each later one.
const FIRST_ROUND: u32 = 4 * FIRST_PAGE;
const ROUND: u32 = 64 * FIRST_PAGE;

pub type NodePage = Page<Arc<Node>>;

/// The part of a partition that is left to scan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Part {
    pub partition: u32,
    pub after: Option<Vec<u8>>,
}

impl Part {
    pub fn whole(partition: PartitionId) -> Self {
        Self { partition: partition.0, after: None }
    }

    fn limit(&self) -> u32 {
        if self.after.is_none() { bound!(FIRST_PAGE) } else { bound!(PAGE) }
    }

    pub fn fetch(&self, read_op: &Arc<ReadOp>) -> PartitionRead {
        PartitionRead {
            after: self.after.clone(),
            limit: self.limit(),
            ..PartitionRead::new(PartitionId(self.partition), Arc::clone(read_op))
        }
    }
}

/// The resume point of a scan.
#[derive(Debug, Serialize, Deserialize)]
pub struct Rest {
    rounds: u32,
    parts: Vec<Part>,
}

/// A part, and the end of the page that was read from it.
pub type Read = (Part, Option<Vec<u8>>);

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

    pub fn into_resume(mut self, read: impl IntoIterator<Item = Read>) -> Option<Vec<u8>> {
        let left = read.into_iter().map(|(part, after)| Part { after, ..part });
        self.parts.extend(left.filter(|part| part.after.is_some()));
        (!self.parts.is_empty()).then(|| postcard::to_vec(&self).expect("plain data always encodes"))
    }
}

/// Decodes a resume point.
pub fn resumed<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ClusterError> {
    postcard::from_bytes(bytes)
        .map_err(|_| ClusterError::new(ErrorCode::Internal, "a page's end is malformed"))
}

pub async fn pages_of(
    environment: &dyn Environment,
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
            environment.yield_now().await;
        }
    }
    Ok(pages)
}

/// The nodes of some pages, and where each ends.
pub fn together(parts: Vec<Part>, pages: Vec<NodePage>) -> (Vec<Arc<Node>>, Vec<Read>) {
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
            || Ok(Rest { rounds: 0, parts: self.partitions().map(Part::whole).collect() }),
            resumed,
        )
    }

    /// The parts of a scan's next round, and what is left after them. A scan that may end early begins with a small round.
    pub fn scan_round(
        &self,
        after: Option<&[u8]>,
        may_end_early: bool,
    ) -> Result<(Vec<Part>, Rest), ClusterError> {
        let mut rest = self.rest(after)?;
        Ok((
            rest.take(if may_end_early { bound!(FIRST_ROUND, 2) } else { bound!(ROUND, 2) }, self.page_shift),
            rest,
        ))
    }

    pub(super) async fn scan_stored_nodes(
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
        let read_op = Arc::new(ReadOp::NodesLike(vec![asked]));
        parts.retain(|part| self.may_find(PartitionId(part.partition), &read_op));
        let answers = self.fetch(parts.iter().map(|part| part.fetch(&read_op)).collect()).await?;
        let (mut items, read) =
            together(parts, pages_of(&*self.environment, answers, None, &mut memory).await?);
        let is_miss = after.is_none() && items.is_empty();
        // The partitions have already filtered by label.
        items.retain(|node| {
            !self.write_set.nodes.contains_key(&node.id.0)
                && (filter.equal.is_empty() || values::passes(node, filter))
        });
        let resume = rest.into_resume(read);
        if is_miss && resume.is_none() && self.may_write() {
            self.cache.add_miss(values::filter(filter));
        }
        if resume.is_none() || mutant!(OwnWritesOnEveryPage) {
            items.extend(self.write_set.nodes_like(filter));
        }
        Ok(Page { items, resume })
    }

    pub(super) async fn scan_stored_edges(
        &mut self,
        kinds: &[Arc<str>],
        blocks: Blocks,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, ClusterError> {
        let (parts, rest) = self.scan_round(after, true)?;
        let read_op = Arc::new(ReadOp::EdgesLike(kinds.iter().map(ToString::to_string).collect()));
        let mut answers =
            self.fetch_with(parts.iter().map(|part| part.fetch(&read_op)).collect(), blocks).await?;
        let resume =
            rest.into_resume(parts.into_iter().zip(answers.iter_mut().map(|answer| answer.resume.take())));
        let (mut items, mut memory) = (Vec::new(), self.page_memory());
        memory.add_answers(&answers)?;
        for found in self.with_live_targets(answers).await? {
            items.extend(self.write_set.edge(memory.relationship(&found)?));
        }

        Ok(Page { items, resume })
    }
}
