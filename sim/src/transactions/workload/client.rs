//! A client: its session, its random choices, and its entries in the history.

use std::cell::Cell;

use kotoba_db_cluster::{
    graph::Cid,
    txn::{Decision, Timestamp},
};

use crate::{
    choice::Topic,
    situations::Situation,
    trace,
    transactions::{
        data::Origin,
        executor::Sim,
        history::{Kind, Operation, OperationId, Reply},
        node::session::Session,
        profile::Mix,
    },
};

pub(super) struct Client {
    pub(super) sim: Sim,
    pub(super) id: u32,
    pub(super) session: Session,
    /// The highest timestamp in a reply, which the next single write carries.
    pub(super) seen: Cell<Timestamp>,
    /// Whether this operation keeps to the remote partition, or to the others. `None`: it spans both.
    pub(super) prefers_remote: Cell<Option<bool>>,
}

impl Client {
    pub(super) fn new(sim: &Sim, id: u32) -> Self {
        Self {
            sim: sim.clone(),
            id,
            session: Session::new(sim, &format!("client {id}")),
            prefers_remote: Cell::default(),
            seen: Cell::default(),
        }
    }

    pub(super) fn next_turn(&self) {
        self.sim.with(|world| world.choices.next_turn_of_client(self.id));
        self.prefers_remote.set(self.one_of(&[None, None, Some(false), Some(false), Some(true)]));
    }

    pub(super) fn below(&self, bound: usize) -> usize {
        self.sim.with(|world| world.choices.below(Topic::Client, self.id, bound as u64)) as usize
    }

    pub(super) fn chance(&self, permille: u32) -> bool {
        self.sim.with(|world| world.choices.chance(Topic::Client, self.id, permille))
    }

    pub(super) fn one_of<T: Copy>(&self, options: &[T]) -> T {
        options[self.below(options.len())]
    }

    pub(super) fn mix(&self) -> Mix {
        self.sim.with(|world| world.profile.mix)
    }

    pub(super) fn partitions(&self) -> std::ops::Range<usize> {
        0..self.sim.with(|world| world.partitions.len())
    }

    pub(super) fn partition_of(&self, entity: Cid) -> usize {
        self.sim.with(|world| world.directory.partitions[&entity])
    }

    pub(super) fn origin(&self, entity: Cid) -> Origin {
        self.sim.with(|world| world.directory.origins[&entity].clone())
    }

    /// Runs `work`, and drops it once the horizon has passed one of its reads.
    pub(super) async fn unless_expired<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.sim.unless(|_| self.session.has_expired_read.take(), work).await
    }

    pub(super) fn begin(&self, kind: Kind) -> OperationId {
        self.sim.with(|world| world.history.begin(kind, self.id, world.time))
    }

    pub(super) fn record(&self, id: OperationId, change: impl FnOnce(&mut Operation)) {
        self.sim.with(|world| change(&mut world.history.operations[id]));
    }

    pub(super) fn reply(&self, id: OperationId, decision: Decision) {
        crate::probe::result(format_args!("{id} {}", decision.is_some()));
        self.seen.set(self.seen.get().max(decision.unwrap_or_default()));
        self.sim.with(|world| {
            let operation = &mut world.history.operations[id];
            operation.reply = Some(Reply { time: world.time, decision });
            world.situations.count(match operation.kind {
                Kind::Single => Situation::WriteAnswered,
                Kind::Query => Situation::ReadAnswered,
                Kind::Transaction if decision.is_some() => Situation::TransactionCommitted,
                Kind::Transaction => Situation::TransactionAborted,
            });
            world.log(trace::Kind::Client, None, |world| {
                let Operation { kind, snapshot, mutations, single, .. } = &world.history.operations[id];
                let detail = match single {
                    Some(single) => format!("{:?} on {}", single.action, single.subject),
                    None => {
                        let writes: Vec<_> =
                            mutations.iter().map(|write| (write.identity, &write.content)).collect();
                        format!("snapshot {snapshot:?}, writes {writes:?}")
                    }
                };
                format!("client {}: {kind:?} {id} ended at {decision:?}: {detail}", self.id)
            });
        });
    }
}
