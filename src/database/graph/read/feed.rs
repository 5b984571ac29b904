//! Keeps a copy of the graph equal to the snapshot at some timestamp: a scan builds it, and change rows advance it. No I/O.
//!
//! The copy has the live nodes, and the edges whose endpoints are both live in the generations that the edge belongs to. Every
//! step is idempotent, so a round may be abandoned for one at the same or a later timestamp.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use kotoba_consensus::raft::GroupId;
use kotoba_txn::Timestamp;

use crate::{
    Generation,
    model::block::Identity,
    read::mvcc::{ChangeQuery, Entities, Filter, Found, ReadOp, ReadResponse},
};

/// Change rows in the first page of a partition, which has nodes and edges together.
const FIRST_PAGE_ROWS: u32 = 64;
/// Entities in any other page.
const PAGE_ROWS: u32 = 2048;
/// Entities that the requests of one batch may return.
const BATCH_ROWS: u32 = 8 * PAGE_ROWS;
/// The memory of a parked edge without its block, and of a node's generation.
const PARKED_BYTES: usize = 400;
const GENERATION_BYTES: usize = 64;

/// The copy that a [`ProjectionRefresher`] maintains.
pub trait Sink {
    /// Whether it has the node.
    fn has_node(&self, node: &Identity) -> bool;
    /// Adds or replaces a node.
    fn put_node(&mut self, node: &Found);
    /// Removes a node with all its edges, if it is there.
    fn remove_node(&mut self, node: &Identity);
    /// Adds or replaces an edge. Both endpoints are there.
    fn put_edge(&mut self, edge: &Found);
    /// Removes an edge, if it is there.
    fn remove_edge(&mut self, edge: &Found);
}

/// A read that the caller serves at the round's timestamp, resolving any locks.
#[derive(Clone, Debug)]
pub struct Request {
    /// The partition to read.
    pub partition: GroupId,
    /// The read operation.
    pub read_op: Arc<ReadOp>,
    /// Where the previous page ended.
    pub after: Option<Vec<u8>>,
    /// The size of the page.
    pub limit: u32,
}

/// A partition's change rows do not reach back to the copy. A new [`ProjectionRefresher`] has to build another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expired;

/// Brings a [`Sink`] from one timestamp to the next, in rounds.
#[derive(Debug)]
pub struct ProjectionRefresher<S> {
    /// The copy. It equals a snapshot only between rounds.
    pub sink: S,
    /// The timestamp of the last complete round.
    through: Option<Timestamp>,
    /// The timestamp of the latest round.
    target: Timestamp,
    /// The generations of the live nodes that were deleted and created again.
    generations: Arc<BTreeMap<Identity, u64>>,
    /// Edges that are visible before their target is, by target and identity, with their source's generation. Single writes take
    /// their timestamps from the clocks of different partitions.
    parked: BTreeMap<(Identity, Identity), (Found, u64)>,
    parked_bytes: usize,
    /// Targets of parked edges that may be deleted, which only a lookup tells.
    unknown_targets: BTreeSet<Identity>,
    requests: VecDeque<Request>,
    /// Requests for edges, which wait until all nodes are there.
    edge_requests: VecDeque<Request>,
    /// The last batch came from those.
    reads_edges: bool,
}

impl<S: Sink> ProjectionRefresher<S> {
    /// A feed whose first round fills an empty sink.
    pub fn new(sink: S) -> Self {
        Self {
            sink,
            through: None,
            target: Timestamp::ZERO,
            generations: Arc::default(),
            parked: BTreeMap::new(),
            parked_bytes: 0,
            unknown_targets: BTreeSet::new(),
            requests: VecDeque::new(),
            edge_requests: VecDeque::new(),
            reads_edges: false,
        }
    }

    /// The timestamp of the last complete round.
    pub fn through(&self) -> Option<Timestamp> {
        self.through
    }

    /// The timestamp of the latest round. No later round may have a lower one.
    pub fn target(&self) -> Timestamp {
        self.target
    }

    /// The memory that the feed needs beside its sink.
    pub fn bytes(&self) -> usize {
        self.parked_bytes + self.generations.len() * GENERATION_BYTES
    }

    /// The nodes that parked edges wait for. A reader of edges depends on their absence.
    pub fn awaited_targets(&self) -> BTreeSet<Identity> {
        self.parked.keys().map(|(target, _)| *target).collect()
    }

    /// The generations of the live nodes that are past their first.
    pub fn generations(&self) -> &Arc<BTreeMap<Identity, u64>> {
        &self.generations
    }

    /// Begins a round. `changed` are the partitions that may have a version or an intent from [`Self::through`] on: at first, all.
    ///
    /// # Panics
    /// If the timestamp is below the [target](Self::target), or the first round is abandoned for a later one: a scan reports no
    /// deletions.
    pub fn begin(&mut self, timestamp: Timestamp, changed: impl IntoIterator<Item = GroupId>) {
        assert!(timestamp >= self.target, "a feed does not go back");
        assert!(
            self.through.is_some() || [Timestamp::ZERO, timestamp].contains(&self.target),
            "a build has one timestamp"
        );
        self.target = timestamp;
        (self.requests, self.edge_requests) = Default::default();
        let Some(since) = self.through else {
            let nodes = Arc::new(ReadOp::NodesLike(vec![Filter::default()]));
            let edges = Arc::new(ReadOp::EdgesLike(Vec::new()));
            return changed.into_iter().for_each(|partition| self.read_apart(partition, &nodes, &edges));
        };
        let read_op = Arc::new(ReadOp::Changes(ChangeQuery { since, entities: Entities::All }));
        let request = |partition| Request::new(partition, &read_op, bound!(FIRST_PAGE_ROWS, 3));
        self.requests.extend(changed.into_iter().map(request));
    }

    fn read_apart(&mut self, partition: GroupId, nodes: &Arc<ReadOp>, edges: &Arc<ReadOp>) {
        self.requests.push_back(Request::new(partition, nodes, bound!(PAGE_ROWS, 2)));
        self.edge_requests.push_back(Request::new(partition, edges, bound!(PAGE_ROWS, 2)));
    }

    /// The next batch of requests, once all earlier ones are answered. Empty: the round is complete.
    pub fn next_requests(&mut self, partition_of: impl Fn(&Identity) -> GroupId) -> Vec<Request> {
        if self.requests.is_empty() && !self.unknown_targets.is_empty() {
            let mut targets = BTreeMap::<GroupId, Vec<Identity>>::new();
            for target in self.unknown_targets.iter().take(bound!(PAGE_ROWS, 2) as usize) {
                targets.entry(partition_of(target)).or_default().push(*target);
            }
            let lookup =
                |(partition, nodes)| Request::new(partition, &Arc::new(ReadOp::Nodes(nodes)), u32::MAX);
            return targets.into_iter().map(lookup).collect();
        }
        self.reads_edges = self.requests.is_empty();
        let requests = self.requests_ahead();
        if requests.is_empty() {
            self.through = Some(self.target);
        }
        requests
    }

    /// Further requests that do not depend on the unanswered ones, to be read while those are applied.
    pub fn requests_ahead(&mut self) -> Vec<Request> {
        if self.reads_edges && !self.unknown_targets.is_empty() {
            return Vec::new();
        }
        let queue = if self.reads_edges { &mut self.edge_requests } else { &mut self.requests };
        let mut rows = 0;
        let fits = |request: &&Request| {
            rows += request.limit;
            rows <= bound!(BATCH_ROWS, 4).max(request.limit)
        };
        queue.drain(..queue.iter().take_while(fits).count()).collect()
    }

    /// Applies a response.
    ///
    /// # Errors
    /// If the copy cannot be advanced.
    pub fn on_response(&mut self, request: Request, response: ReadResponse) -> Result<(), Expired> {
        let ReadResponse { found, resume, .. } = response;
        match &*request.read_op {
            ReadOp::Changes(_) if resume.as_deref() == Some(ChangeQuery::EXPIRED) => return Err(Expired),
            // An edge may come before its source's version, in another page.
            ReadOp::Changes(query @ ChangeQuery { entities: Entities::All, .. })
                if resume.is_some() && !mutant!(EdgesAppliedBeforeSources) =>
            {
                let [nodes, edges] = [Entities::Nodes, Entities::Edges]
                    .map(|entities| Arc::new(ReadOp::Changes(ChangeQuery { entities, ..*query })));
                self.read_apart(request.partition, &nodes, &edges);
                return Ok(());
            }
            ReadOp::Nodes(targets) => {
                targets.iter().for_each(|target| _ = self.unknown_targets.remove(target));
            }
            _ => {}
        }
        found.iter().filter(|found| found.edge.is_none()).for_each(|node| self.on_node(node));
        found.into_iter().for_each(|edge| self.on_edge(edge));
        if resume.is_some() {
            let has_edges = matches!(
                *request.read_op,
                ReadOp::EdgesLike(_) | ReadOp::Changes(ChangeQuery { entities: Entities::Edges, .. })
            );
            let queue = if has_edges { &mut self.edge_requests } else { &mut self.requests };
            queue.push_back(Request { after: resume, ..request });
        }
        Ok(())
    }

    fn on_node(&mut self, node: &Found) {
        let id = node.identity;
        let is_next_generation = node.generation != self.generation(&id) && !mutant!(ProjectionKeepsOldEdges);
        if node.deleted || is_next_generation {
            self.sink.remove_node(&id);
            if self.generations.contains_key(&id) {
                Arc::make_mut(&mut self.generations).remove(&id);
            }
        }
        if !node.deleted {
            self.sink.put_node(node);
            if node.generation != self.generation(&id) {
                Arc::make_mut(&mut self.generations).insert(id, node.generation);
            }
        }
        let is_due = |_: &_, (edge, _): &mut (Found, u64)| target_generation(edge) <= node.generation;
        let due: Vec<_> = self.parked.extract_if((id, [0; 32])..=(id, [u8::MAX; 32]), is_due).collect();
        for (_, (edge, source_generation)) in due {
            self.parked_bytes -= PARKED_BYTES + edge.block.len();
            let has_source = edge.edge.as_ref().is_some_and(|ends| {
                self.live_generation(&ends.source)
                    .is_some_and(|live| live == source_generation || mutant!(ParkedEdgeIgnoresGeneration))
            });
            if has_source && !node.deleted && target_generation(&edge) == node.generation {
                self.sink.put_edge(&edge);
            }
        }
    }

    fn on_edge(&mut self, edge: Found) {
        let Some(ends) = &edge.edge else { return };
        let key = (ends.target, edge.identity);
        if let Some((earlier, _)) = self.parked.remove(&key) {
            self.parked_bytes -= PARKED_BYTES + earlier.block.len();
        }
        if edge.deleted {
            return self.sink.remove_edge(&edge);
        }
        let Some(source_generation) = self.live_generation(&ends.source) else { return };
        match self.live_generation(&ends.target) {
            Some(live) if live == ends.target_generation => self.sink.put_edge(&edge),
            Some(live) if live > ends.target_generation => {}
            _ if mutant!(EdgeWithUnknownTargetDropped) => {}
            _ => {
                self.unknown_targets.insert(ends.target);
                self.parked_bytes += PARKED_BYTES + edge.block.len();
                self.parked.insert(key, (edge, source_generation));
            }
        }
    }

    fn generation(&self, node: &Identity) -> u64 {
        self.generations.get(node).copied().unwrap_or(Generation::FIRST.0)
    }

    fn live_generation(&self, node: &Identity) -> Option<u64> {
        self.sink.has_node(node).then(|| self.generation(node))
    }
}

impl Request {
    fn new(partition: GroupId, read_op: &Arc<ReadOp>, limit: u32) -> Self {
        Self { partition, read_op: Arc::clone(read_op), after: None, limit }
    }
}

fn target_generation(edge: &Found) -> u64 {
    edge.edge.as_ref().map_or(0, |ends| ends.target_generation)
}
