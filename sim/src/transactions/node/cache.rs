//! The read cache that all clients share, as those of one node do.

use kotoba_db_cluster::{
    graph::{
        mvcc::{ReadOp, ReadRequest, ReadResponse},
        watch::{Invalidations, Topic},
    },
    txn::Timestamp,
};

use crate::transactions::cluster::group_of;

pub(crate) struct ReadCache {
    pub(super) invalidations: Invalidations,
    /// Complete results, latest last.
    entries: Vec<Entry>,
}

struct Entry {
    partition: usize,
    question: ReadOp,
    read_at: Timestamp,
    result: ReadResponse,
}

impl Default for ReadCache {
    fn default() -> Self {
        Self { invalidations: Invalidations::new(1 << 10), entries: Vec::new() }
    }
}

impl ReadCache {
    /// The reads whose results are kept.
    pub(crate) fn questions(&self) -> impl DoubleEndedIterator<Item = (usize, &ReadOp)> {
        self.entries.iter().map(|entry| (entry.partition, &entry.question))
    }

    pub(super) fn get(
        &self,
        partition: usize,
        request: &ReadRequest,
        reader: Timestamp,
    ) -> Option<ReadResponse> {
        let is_same = |entry: &&Entry| entry.partition == partition && entry.question == request.question;
        let entry = self.entries.iter().rfind(is_same).filter(|_| request.after.is_none())?;
        self.invalidations.holds(entry.read_at, reader, entry.topics()?).then(|| entry.result.clone())
    }

    pub(super) fn insert(&mut self, partition: usize, request: &ReadRequest, result: &ReadResponse) {
        let (question, read_at) = (request.question.clone(), request.timestamp);
        let entry = Entry { partition, question, read_at, result: result.clone() };
        if request.after.is_none() && result.resume.is_none() && entry.topics().is_some() {
            self.entries.push(entry);
        }
    }
}

impl Entry {
    /// `None` for a read that nodes do not cache.
    fn topics(&self) -> Option<Vec<Topic>> {
        let sources = || self.result.found.iter().filter_map(|found| Some(&found.edge.as_ref()?.source));
        Some(match &self.question {
            ReadOp::Nodes(nodes) => nodes.iter().map(Topic::node).collect(),
            ReadOp::NodesLike(_) => vec![Topic::nodes(group_of(self.partition))],
            ReadOp::Out(ends) => ends.nodes.iter().flat_map(Topic::of_outgoing).collect(),
            ReadOp::In(ends) => {
                ends.nodes.iter().flat_map(|node| Topic::of_incoming(node, sources())).collect()
            }
            _ => return None,
        })
    }
}
