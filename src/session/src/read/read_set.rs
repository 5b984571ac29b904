//! Records a transaction's reads in its [`ReadSet`], within its memory limit, and drives their validation.

use std::sync::Arc;

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::{placement::PartitionId, raft::GroupMap};
use kotoba_graph::{
    Cid,
    mvcc::{Ends, Filter, Identity, ReadOp, ReadResponse},
    read_set::ReadSet,
    transaction::Seen,
};
use kotoba_query::{Direction, Expansion, Pool, Read, Share};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::{Attempt, LocalReads, PropertySet, Timestamp};

use super::{
    repeated::{self, RepeatedReads},
    requests::{PartitionRead, View},
};
use crate::{Transaction, TransactionManager, locks::resolver::partition_of, statement::values};

/// Predicates of a read set that a savepoint copies.
const SAVED_PREDICATES_MAX: usize = 4096;
/// Change rows in the first page of a validation request, which is served without a change of thread.
pub(crate) const FIRST_PAGE_CHANGES: u32 = 64;

/// All that a transaction has read.
#[derive(Debug)]
pub(crate) struct Reads {
    pub(crate) keys: ReadSet,
    memory: Share,
    charged: usize,
    /// Present below feature level 9, where partitions cannot validate keys.
    pub(crate) repeated: Option<RepeatedReads>,
}

/// The reads before a statement.
#[derive(Debug)]
pub(crate) struct ReadSavepoint(ReadSet, Option<repeated::Savepoint>);

impl Reads {
    pub(crate) fn new(pool: &Pool, bytes_max: usize, level: FeatureLevel) -> Self {
        Self {
            keys: ReadSet::default(),
            memory: Share::new(pool.clone(), "a transaction", bytes_max),
            charged: 0,
            repeated: (level < FeatureLevel::CHANGE_ROWS)
                .then(|| RepeatedReads::new(pool.clone(), bytes_max)),
        }
    }

    /// Records completed read requests.
    pub(crate) fn add(&mut self, answered: Vec<(PartitionRead, &ReadResponse)>) {
        self.add_questions(&Vec::from_iter(answered.iter().map(|(ask, _)| ask)));
        for (ask, answer) in answered {
            self.keys.add_results(ask.partition.group(), answer);
            if let Some(repeated) = &mut self.repeated {
                repeated.add(ask, answer);
            }
        }
        self.charge();
    }

    /// Records the pages that a fragment has read on other nodes.
    pub(crate) fn add_pushed_down(&mut self, requests: Vec<PartitionRead>) {
        self.add_questions(&Vec::from_iter(&requests));
        self.charge();
        if let Some(repeated) = &mut self.repeated {
            repeated.defer(requests);
        }
    }

    fn add_questions(&mut self, requests: &[&PartitionRead]) {
        // Many partitions get the same read operation, which is hashed once.
        for same in requests.chunk_by(|one, next| Arc::ptr_eq(&one.question, &next.question)) {
            self.keys.add(same.iter().map(|ask| ask.partition.group()), &same[0].question);
        }
    }

    /// A read set that outgrows its memory becomes coarse, which costs conflicts and never fails the transaction.
    fn charge(&mut self) {
        let bytes = self.keys.len() * ReadSet::PREDICATE_BYTES;
        if bytes <= self.charged {
            return;
        }
        if self.memory.try_hold(bytes - self.charged).is_ok() {
            self.charged = bytes;
        } else {
            self.keys.coarsen();
            self.memory.release(std::mem::take(&mut self.charged));
        }
    }

    /// What a one-phase commit carries, if no other partition was read.
    pub(crate) fn within(
        &self,
        partition: PartitionId,
        properties: &PropertySet,
    ) -> Option<LocalReads<Seen>> {
        match &self.repeated {
            Some(repeated) => repeated.versions_within(partition).map(LocalReads::Versions),
            None => self.keys.within(partition.group(), properties).map(LocalReads::Keys),
        }
    }

    /// About how many entities or predicates validation handles.
    pub(crate) fn size(&self) -> usize {
        self.repeated.as_ref().map_or(self.keys.len(), RepeatedReads::entities)
    }

    /// `None` if the reads are too many to copy.
    pub(crate) fn savepoint(&self) -> Option<ReadSavepoint> {
        let repeated = match &self.repeated {
            Some(repeated) => Some(repeated.savepoint()?),
            None => None,
        };
        (self.keys.len() <= bound!(SAVED_PREDICATES_MAX, 8))
            .then(|| ReadSavepoint(self.keys.clone(), repeated))
    }

    pub(crate) fn roll_back_to(&mut self, ReadSavepoint(keys, savepoint): ReadSavepoint) {
        self.keys = keys;
        if let Some((repeated, savepoint)) = self.repeated.as_mut().zip(savepoint) {
            repeated.roll_back_to(savepoint);
        }
    }
}

impl Transaction {
    /// Records a statement's read from the projection.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(crate) fn record_projected(&mut self, read: Read) {
        if matches!(read, Read::Hops(_) | Read::Relationships(_)) {
            self.record_nodes(&self.awaited_targets());
        }
        let everywhere = self.manager.partitions().map(PartitionId::group);
        match read {
            Read::Nodes(filter) => {
                self.reads.keys.add(everywhere, &ReadOp::NodesLike(vec![values::filter(&filter)]));
            }
            Read::NodesById(nodes) => self.record_nodes(&Vec::from_iter(nodes.iter().map(|node| node.0))),
            Read::Hops(expansion) => self.record_hops(&expansion),
            Read::Relationships(kinds) => {
                self.reads
                    .keys
                    .add(everywhere, &ReadOp::EdgesLike(kinds.iter().map(ToString::to_string).collect()));
            }
            _ => kotoba_base::unknown_variant(),
        }
        self.reads.charge();
    }

    fn record_nodes(&mut self, nodes: &[Identity]) {
        for node in nodes {
            let partition = self.manager.partition_of_node(&Cid::from_digest(*node));
            self.reads.keys.add([partition.group()], &ReadOp::Nodes(vec![*node]));
        }
    }

    fn record_hops(&mut self, Expansion { from, direction, kinds, .. }: &Expansion) {
        let nodes: Vec<_> = from.iter().map(|node| node.0).collect();
        let labels: Vec<_> = kinds.iter().map(ToString::to_string).collect();
        // An edge vanishes with either endpoint. The caller records the far ones.
        self.record_nodes(&nodes);
        for node in nodes.iter().filter(|_| *direction != Direction::In) {
            let partition = self.manager.partition_of_node(&Cid::from_digest(*node));
            let ends = Ends { nodes: vec![*node], labels: labels.clone() };
            self.reads.keys.add([partition.group()], &ReadOp::Out(ends));
        }
        if *direction != Direction::Out {
            let everywhere = self.manager.partitions().map(PartitionId::group);
            self.reads.keys.add(everywhere, &ReadOp::In(Ends { nodes, labels }));
        }
    }

    /// Records a search for the edges of a type that have some values.
    pub(crate) fn record_edge_seek(&mut self, filter: &Filter) {
        self.reads.keys.add_edge_seek(self.manager.partitions().map(PartitionId::group), filter);
        self.reads.charge();
    }
}

/// A read set that is complete, with what its validation needs.
#[derive(Debug)]
pub(crate) struct ReadValidation<'a> {
    pub(crate) reads: &'a Reads,
    pub(crate) start_ts: Timestamp,
    pub(crate) properties: &'a PropertySet,
    /// The transaction, if it holds row locks: it then gives way to older transactions, and waits for none.
    pub(crate) committing: Option<Attempt>,
}

impl ReadValidation<'_> {
    /// Whether all reads would have the same results at a later timestamp. `on_round` reports progress.
    pub(crate) async fn holds_at(
        self,
        manager: &TransactionManager,
        timestamp: Timestamp,
        on_round: impl Fn(),
    ) -> Result<bool, ClusterError> {
        let Self { reads, start_ts, properties, committing } = self;
        if let Some(repeated) = &reads.repeated {
            return Box::pin(repeated.is_unchanged(manager, committing, timestamp)).await;
        }
        let mut validation = reads.keys.validation(start_ts, properties);
        let (activity, mut admitted) = (manager.internal_activity(), GroupMap::default());
        loop {
            let checks = validation.next_round();
            if checks.is_empty() {
                return Ok(true);
            }
            let mut requests = Vec::with_capacity(checks.len());
            for check in &checks {
                let ask = PartitionRead::new(partition_of(check.partition)?, Arc::clone(&check.question));
                let limit = if check.after.is_none() { FIRST_PAGE_CHANGES } else { u32::MAX };
                requests.push(PartitionRead { after: check.after.clone(), limit, ..ask });
            }
            let view = View { activity: &activity, timestamp, committing, admitted: &mut admitted };
            let responses = match manager.ask(&requests, view).await {
                Err(error) if error.code() == ErrorCode::Conflict => return Ok(false),
                responses => responses?,
            };
            if !checks
                .into_iter()
                .zip(responses)
                .all(|(check, response)| validation.on_response(check, response))
            {
                return Ok(false);
            }
            on_round();
        }
    }
}
