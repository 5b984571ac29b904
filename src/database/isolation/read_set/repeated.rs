//! Validation below feature level 9: a commit repeats its reads at the commit timestamp, and compares the results.

use std::{collections::BTreeMap, sync::Arc};

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{
    Cid,
    mvcc::{Filter, Identity, ReadOp, ReadResponse, Until},
    transaction::{RowKey, Seen},
};
use kotoba_placement::PartitionId;
use kotoba_query::{Pool, Share};

use crate::{
    Transaction,
    read_set::validation::ValidationReader,
    reader::{NAMED_MAX, PartitionRead},
};

/// Nodes that a one-phase commit may have read.
const SEEN_MAX: usize = 1000;
/// Read requests that are repeated at a time.
const REPEATED_MAX: usize = 256;
/// The approximate count of entities that the reads of one validation round have returned. The round has one deadline.
const REPEATED_ENTITIES_MAX: usize = 32_768;
/// Nodes of a read set that a savepoint copies.
const SAVED_NODES_MAX: usize = 4096;
/// The bytes needed to record the read of one node or value.
const NOTE_BYTES: usize = 112;

/// A read that validation repeats.
#[derive(Clone, Debug)]
struct Repeat {
    request: PartitionRead,
    /// The digest of its result. Nodes that were read by identity have their versions instead.
    digest: Option<[u8; 16]>,
    entities: usize,
}

/// The requests that a transaction has made, with their results.
#[derive(Debug)]
pub(crate) struct RepeatedReads {
    /// The versions of nodes that were read by identity. `None`: there was none.
    nodes: BTreeMap<PartitionId, BTreeMap<Identity, Option<Identity>>>,
    /// The other read requests, with the digests of their results.
    others: Vec<Repeat>,
    /// The pages that fragments have read.
    deferred: Vec<Vec<PartitionRead>>,
    memory: Share,
    /// Why the read set was dropped. The transaction can go on reading, but cannot write.
    lost: Option<String>,
}

/// The read set before a statement. A statement only appends to the lists.
#[derive(Debug)]
pub(crate) struct Savepoint {
    nodes: BTreeMap<PartitionId, BTreeMap<Identity, Option<Identity>>>,
    lengths: [usize; 2],
}

impl RepeatedReads {
    pub(crate) fn new(pool: Pool, bytes_max: usize) -> Self {
        let memory = Share::new(pool, "a transaction", bytes_max);
        Self { nodes: BTreeMap::new(), others: Vec::new(), deferred: Vec::new(), memory, lost: None }
    }

    pub(crate) fn add(&mut self, mut request: PartitionRead, answer: &ReadResponse) {
        if self.lost.is_some() {
            return;
        }
        if let ReadOp::Nodes(named) = &*request.question {
            let nodes = self.nodes.entry(request.partition).or_default();
            let before = nodes.len();
            nodes.extend(named.iter().map(|node| (*node, None)));
            nodes.extend(answer.found.iter().map(|found| (found.identity, Some(found.version))));
            let added = nodes.len() - before;
            return self.hold(added * NOTE_BYTES);
        }
        request.until.get_or_insert_with(|| answer.resume.clone().map_or(Until::End, Until::Place));
        let last = self.others.last().map(|last| &last.request);
        if last == Some(&request) {
            return;
        }
        let question_bytes = match &*request.question {
            _ if last.is_some_and(|last| Arc::ptr_eq(&last.question, &request.question)) => 0,
            ReadOp::NodesLike(filters) => filters.len() * (size_of::<Filter>() + NOTE_BYTES),
            ReadOp::Out(ends) | ReadOp::In(ends) => size_of_val(&ends.nodes[..]),
            ReadOp::Edges(named) => size_of_val(&named[..]),
            _ => 0,
        };
        self.others.push(Repeat { request, digest: Some(answer.digest()), entities: answer.found.len() });
        self.hold(NOTE_BYTES + question_bytes);
    }

    fn hold(&mut self, bytes: usize) {
        if let Err(more) = self.memory.hold(bytes) {
            (self.nodes, self.others, self.deferred) = Default::default();
            self.memory.release(usize::MAX);
            self.lost = Some(more);
        }
    }

    fn check(&self) -> Result<(), ClusterError> {
        let Some(more) = &self.lost else { return Ok(()) };
        let what =
            format!("a commit repeats what the transaction has read, and to remember that needs {more}");
        Err(ClusterError::new(ErrorCode::TooLarge, what))
    }

    /// The versions that were read, if they are few and all in one partition: a one-phase commit then suffices.
    pub(crate) fn versions_within(&self, primary: PartitionId) -> Option<Vec<Seen>> {
        if self.lost.is_some()
            || !self.others.is_empty()
            || self.nodes.keys().any(|partition| *partition != primary)
        {
            return None;
        }
        let nodes = self.nodes.get(&primary).into_iter().flatten();
        let seen = |(node, version): (&Identity, &Option<Identity>)| Seen {
            place: RowKey::node(Cid::from_digest(*node)),
            version: *version,
        };
        let seen: Vec<Seen> = nodes.map(seen).collect();
        (seen.len() <= bound!(SEEN_MAX)).then_some(seen)
    }

    /// `None` if the read set is too large to copy.
    pub(crate) fn savepoint(&self) -> Option<Savepoint> {
        let lengths = [self.others.len(), self.deferred.len()];
        let is_small = self.nodes.values().map(BTreeMap::len).sum::<usize>() <= bound!(SAVED_NODES_MAX, 2);
        (is_small && self.lost.is_none()).then(|| Savepoint { nodes: self.nodes.clone(), lengths })
    }

    pub(crate) fn roll_back_to(&mut self, Savepoint { nodes, lengths: [others, deferred] }: Savepoint) {
        self.nodes = nodes;
        self.others.truncate(others);
        self.deferred.truncate(deferred);
    }

    /// How many entities were read.
    pub(crate) fn entities(&self) -> usize {
        self.others.iter().map(|read| read.entities).chain(self.nodes.values().map(BTreeMap::len)).sum()
    }

    /// The reads to repeat, in as few requests as possible.
    fn again(&self) -> Vec<Repeat> {
        let mut reads = self.others.clone();
        for (&partition, nodes) in &self.nodes {
            let nodes: Vec<Identity> = nodes.keys().copied().collect();
            reads.extend(nodes.chunks(bound!(NAMED_MAX)).map(|named| Repeat {
                request: PartitionRead::new(partition, ReadOp::Nodes(named.to_vec())),
                digest: None,
                entities: named.len(),
            }));
        }
        reads
    }

    /// Whether a repeated read has the same result as before.
    fn is_same(&self, Repeat { request, digest, .. }: &Repeat, answer: &ReadResponse) -> bool {
        let ReadOp::Nodes(named) = &*request.question else { return *digest == Some(answer.digest()) };
        let now: BTreeMap<Identity, Identity> =
            answer.found.iter().map(|found| (found.identity, found.version)).collect();
        let before = self.nodes.get(&request.partition);
        named.iter().all(|node| before.and_then(|before| before.get(node)) == Some(&now.get(node).copied()))
    }

    /// Notes a read that has to be made against the partitions if the transaction goes on to write.
    pub(crate) fn defer(&mut self, requests: Vec<PartitionRead>) {
        if self.lost.is_some() {
            return;
        }
        let bytes = size_of_val(&requests) + size_of_val(&requests[..]);
        self.deferred.push(requests);
        self.hold(bytes);
    }

    /// Whether every read has the same result for a later reader, and no older transaction is about to change it.
    pub(crate) async fn is_unchanged(
        &self,
        reader: &mut impl ValidationReader,
    ) -> Result<bool, ClusterError> {
        self.check()?;
        assert!(self.deferred.is_empty(), "a transaction that writes has asked for all that it has read");
        let reads = self.again();
        let (mut rest, mut count) = (&reads[..], bound!(REPEATED_MAX));
        while !rest.is_empty() {
            let mut entities = 0;
            let fits = |read: &&Repeat| {
                entities += read.entities;
                entities - read.entities < bound!(REPEATED_ENTITIES_MAX, 2)
            };
            let requests: Vec<PartitionRead> =
                rest.iter().take(count).take_while(fits).map(|read| read.request.clone()).collect();
            let answers = match reader.read(&requests).await {
                Err(error) if error.code() == ErrorCode::Conflict => return Ok(false),
                Err(error) if error.code() == ErrorCode::TooLarge && requests.len() > 1 => {
                    count = requests.len().div_ceil(4);
                    continue;
                }
                answers => answers?,
            };
            if !rest.iter().zip(&answers).all(|(read, answer)| self.is_same(read, answer)) {
                return Ok(false);
            }
            rest = &rest[requests.len()..];
        }
        Ok(true)
    }
}

impl Transaction {
    /// Makes the deferred reads at the start timestamp, so that validation has results to compare.
    pub(crate) async fn make_deferred_reads(&mut self) -> Result<(), ClusterError> {
        self.expect_writes();
        // A read leaves the list only when it has completed: this future may be dropped while the transaction lives on.
        while let Some(requests) =
            self.reads.repeated.as_ref().and_then(|repeated| repeated.deferred.last().cloned())
        {
            self.ask(requests).await?;
            self.reads.repeated.as_mut().and_then(|repeated| repeated.deferred.pop());
        }
        self.reads.repeated.as_ref().map_or(Ok(()), RepeatedReads::check)
    }
}
