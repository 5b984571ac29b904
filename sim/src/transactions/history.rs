//! What clients asked and saw, and where the logs committed it.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use kotoba_db_cluster::{
    graph::{
        self, Change, Cid, Generation, GraphError,
        mvcc::{Found, Names, ReadOp},
    },
    txn::{Decision, Outcome, Timestamp},
};
use serde::Serialize;

use super::{
    cluster::{Purpose, Response},
    data::{Constraint, Content, Name, Origin},
};
use crate::check::Verdict;

/// An index into [`History::operations`].
pub(crate) type OperationId = usize;

#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) operations: Vec<Operation>,
    /// Reads of past and final snapshots after the run.
    pub(crate) audits: Vec<(Timestamp, Read)>,
    pub(crate) single_reads: Vec<SingleRead>,
    pub(crate) admissions: Vec<Admission>,
    /// Garbage collection has begun, so a deleted edge may be absent.
    pub(crate) collects: bool,
    /// The checker has run, and erasure may have changed the past since.
    pub(crate) is_checked: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Single,
    Query,
    Transaction,
}

/// A transaction, a query or a single write.
#[derive(Debug)]
pub(crate) struct Operation {
    pub(crate) kind: Kind,
    pub(crate) client: u32,
    pub(crate) begun: u64,
    pub(crate) reply: Option<Reply>,
    pub(crate) snapshot: Option<Timestamp>,
    pub(crate) reads: Vec<Read>,
    /// The only properties that it has looked at in what it read. `None`: all.
    pub(crate) properties: Option<Vec<Name>>,
    pub(crate) mutations: Vec<Mutation>,
    pub(crate) single: Option<Single>,
    /// The single writes that this transaction commits.
    pub(crate) carries: Vec<OperationId>,
    /// The constraints that its writes were checked against.
    pub(crate) checked: BTreeSet<Constraint>,
    /// The constraint that this query validated, which holds from its snapshot on.
    pub(crate) establishes: Option<Constraint>,
    /// The last commit timestamp that its coordinator got from the oracle.
    pub(crate) allocated: Option<Timestamp>,
    /// Where it committed according to the logs, whatever its client was told.
    pub(crate) position: Option<Position>,
    /// By partition, the log index at which its intents or versions first appeared.
    pub(crate) first_entries: BTreeMap<usize, usize>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Reply {
    pub(crate) time: u64,
    pub(crate) decision: Decision,
}

/// A place in the serial order that the protocol claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position(pub(super) Timestamp, pub(super) Rank);

/// The order within one timestamp. The numbers count proposals to all partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    Snapshot,
    /// A commit at a timestamp from the oracle, in one phase or two. Validation ignores what has already committed at that
    /// timestamp, so the later commit is serialized first.
    Allocated(Reverse<u64>),
    /// A write at its partition's clock.
    Clock(u64),
}

/// The concatenated pages of one read.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    pub(crate) partition: usize,
    pub(crate) read_op: ReadOp,
    pub(crate) found: Vec<Found>,
    pub(crate) names: Names,
    /// Otherwise the reader stopped early, and has a prefix of the result.
    pub(crate) is_complete: bool,
}

/// A transaction's write to one entity.
#[derive(Clone, Debug)]
pub(crate) struct Mutation {
    pub(crate) partition: usize,
    pub(crate) identity: Cid,
    pub(crate) origin: Origin,
    /// `None` deletes the entity.
    pub(crate) content: Option<Content>,
    pub(crate) version: Cid,
    /// The transaction took the entity for absent.
    pub(crate) is_first: bool,
}

/// A write outside a transaction.
#[derive(Clone, Debug)]
pub(crate) struct Single {
    pub(crate) partition: usize,
    /// The entity that it changes, or the source of a new edge.
    pub(crate) subject: Cid,
    pub(crate) action: Action,
    /// For an edge: its target, and the generation that the client read.
    pub(crate) target: Option<(Cid, Generation)>,
    /// The first final outcome in the log.
    pub(crate) outcome: Option<(graph::Outcome, Option<Change>)>,
    /// The edge was written, and its target then found deleted.
    pub(crate) is_refused: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Action {
    /// The partition fills in the source generation of an edge.
    Create(Origin),
    Update {
        set: Content,
        unset: Option<Name>,
        if_different: bool,
    },
    Delete,
}

/// A linearizable read of one entity, without a timestamp.
#[derive(Debug)]
pub(crate) struct SingleRead {
    pub(crate) entity: Cid,
    pub(crate) begun: u64,
    pub(crate) ended: u64,
    pub(crate) observation: Observation,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Observation {
    Version(Option<Cid>),
    /// [`Generation::NONE`] unless the node lives.
    Generation(Generation),
}

/// A leader's guarantee that every write below `timestamp` has an intent or a version at `index`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Admission {
    pub(crate) partition: usize,
    pub(crate) timestamp: Timestamp,
    pub(crate) index: usize,
}

impl Read {
    pub(crate) fn new(partition: usize, read_op: ReadOp) -> Self {
        Self { partition, read_op, found: Vec::new(), names: Names::default(), is_complete: false }
    }

    pub(crate) fn push(&mut self, page: graph::mvcc::ReadResponse) {
        // Any edge with a name may stand for it, so those are not compared.
        if !matches!(self.read_op, ReadOp::Names { .. }) {
            self.found.extend(page.found);
        }
        self.names.labels.extend(page.names.labels);
        self.names.properties.extend(page.names.properties);
        self.is_complete = page.resume.is_none();
    }
}

impl Operation {
    /// Whether its client was told of success by this step.
    pub(crate) fn succeeded_by(&self, time: u64) -> bool {
        self.reply.is_some_and(|reply| reply.decision.is_some() && reply.time <= time)
    }
}

impl History {
    /// How many transactions have committed.
    pub(crate) fn commits(&self) -> usize {
        let has_committed =
            |operation: &&Operation| operation.kind == Kind::Transaction && operation.position.is_some();
        self.operations.iter().filter(has_committed).count()
    }

    pub(crate) fn begin(&mut self, kind: Kind, client: u32, begun: u64) -> OperationId {
        self.operations.push(Operation {
            kind,
            client,
            begun,
            reply: None,
            snapshot: None,
            reads: Vec::new(),
            properties: None,
            mutations: Vec::new(),
            single: None,
            carries: Vec::new(),
            checked: BTreeSet::new(),
            establishes: None,
            allocated: None,
            position: None,
            first_entries: BTreeMap::new(),
        });
        self.operations.len() - 1
    }

    pub(crate) fn single(&mut self, id: OperationId) -> &mut Single {
        self.operations[id].single.as_mut().expect("the operation is a single write")
    }

    /// Records a committed log entry, which was proposal number `sequence`.
    pub(crate) fn on_entry(
        &mut self,
        (partition, index): (usize, usize),
        sequence: u64,
        purpose: Purpose,
        response: &Response,
    ) -> Verdict {
        let (id, position) = match (purpose, response) {
            (Purpose::Write(id), Response::Transaction(Ok(Outcome::Locked))) => (id, None),
            (Purpose::Write(id), Response::Transaction(Ok(Outcome::Committed(at)))) => {
                let is_allocated = self.operations[id].allocated == Some(*at);
                let rank =
                    if is_allocated { Rank::Allocated(Reverse(sequence)) } else { Rank::Clock(sequence) };
                (id, Some(Position(*at, rank)))
            }
            (Purpose::Write(id), Response::Transaction(Ok(Outcome::Decided(Some(at))))) => {
                (id, Some(Position(*at, Rank::Allocated(Reverse(sequence)))))
            }
            (
                _,
                Response::Single(
                    Err(
                        GraphError::Locked { .. }
                        | GraphError::Guarded { .. }
                        | GraphError::SessionExpired
                        | GraphError::Malformed,
                    ),
                    _,
                ),
            )
            | (_, Response::Transaction(_) | Response::None)
            | (Purpose::Other, _) => return Ok(()),
            (Purpose::Write(id), Response::Single(outcome, report)) => {
                let now = (*outcome, report.change);
                let first = *self.single(id).outcome.get_or_insert(now);
                ensure!(
                    first == now,
                    ExactlyOnce,
                    "operation {id} had the outcome {first:?}, and then {now:?}"
                );
                (id, Some(Position(report.number, Rank::Clock(sequence))))
            }
        };
        let operation = &mut self.operations[id];
        if let Some(Position(first, _)) = operation.position {
            let again = position.map_or(first, |position| position.0);
            ensure!(first == again, ExactlyOnce, "operation {id} committed at {first}, and again at {again}");
            return Ok(());
        }
        operation.first_entries.entry(partition).or_insert(index);
        let Some(position) = position else { return Ok(()) };
        operation.position = Some(position);
        for single in operation.carries.clone() {
            let earlier = self.operations[single].position.replace(position);
            ensure!(
                earlier.is_none(),
                ExactlyOnce,
                "transaction {id} executed operation {single} a second time"
            );
        }
        Ok(())
    }
}
