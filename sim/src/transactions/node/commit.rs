//! Drives the production coordinator through one commit.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet, VecDeque},
    rc::Rc,
    sync::Arc,
};

use kotoba_db_cluster::{
    graph::{
        guard::CommitHeader,
        transaction::{Entry, Seen, Write, staging},
    },
    placement::PartitionId,
    raft::GroupId,
    txn::{
        AppendCounts, Attempt, Coordinator, Decision, LocalReads, Outcome, Output, Plan, PropertySet,
        SingleNodeCommit, Timestamp, WriteScope,
    },
};
use kotoba_isolation::read_set::Reads;

use super::{
    propose,
    reader::Snapshot,
    session::{Session, Ticket},
    timestamps,
};
use crate::{
    choice::Topic,
    situations::Situation,
    transactions::{
        cluster::{Fate, Proposal, Purpose, Response, partition_of},
        executor::Sim,
        faults,
        history::{Admission, OperationId},
        profile::Topology,
    },
};

/// A transaction that is ready to commit.
pub(crate) struct Commit {
    pub(crate) id: OperationId,
    pub(crate) session: Session,
    pub(crate) attempt: Attempt,
    pub(crate) start: Timestamp,
    /// The append counters from before the start timestamp.
    pub(crate) append_counts: AppendCounts,
    pub(crate) primary: GroupId,
    pub(crate) reads: Arc<Reads>,
    pub(crate) properties: PropertySet,
    pub(crate) writes: BTreeMap<GroupId, Vec<Write>>,
    pub(crate) terms: CommitHeader,
}

impl Commit {
    /// Returns the decision, or `None` if it is unknown. Cleanup continues in the background.
    pub(crate) async fn run(self, sim: &Sim) -> Option<Decision> {
        faults::stall(sim).await;
        let reads = self.reads.within(PartitionId(partition_of(self.primary) as u32), &self.properties);
        if reads.is_none()
            && self.writes.len() == 1
            && sim.with(|world| world.profile.topology != Topology::Distributed)
        {
            match self.on_single_node(sim).await {
                Some(Fate::Applied(Response::Transaction(Ok(Outcome::Committed(at))))) => {
                    return Some(Some(at));
                }
                Some(Fate::Lost) => return None,
                Some(Fate::Applied(_)) | None => {}
            }
        }
        let is_optimistic = || sim.with(|world| world.profile.tries_one_phase);
        let reads =
            reads.or_else(|| self.reads.partial(&self.writes, &self.properties).filter(|_| is_optimistic()));
        let decision = Rc::new(Cell::new(None));
        let answer = Rc::clone(&decision);
        sim.with(|world| world.in_flight += 1);
        let ended = sim.spawn(|sim| async move {
            sim.timeout(self.coordinate(&sim, reads, &answer)).await;
            sim.with(|world| world.in_flight -= 1);
        });
        sim.until(|_| decision.get().map(drop).or(ended.get())).await;
        decision.get()
    }

    async fn coordinate(&self, sim: &Sim, reads: Option<LocalReads<Seen>>, answer: &Cell<Option<Decision>>) {
        let plan = Plan {
            attempt: self.attempt,
            from: self.start,
            primary: self.primary,
            writes: self.writes.clone(),
            reads,
        };
        let (mut coordinator, mut tickets, mut window) =
            (Coordinator::with_staging(plan, &staging()), BTreeMap::new(), None);
        let (inbox, mut awaited) = (Rc::new(RefCell::new(VecDeque::new())), BTreeSet::new());
        let (mut renewed, renewal_interval) = (sim.now(), sim.with(|world| world.profile.lock_timeout / 3));
        let is_large = self.writes.values().flatten().map(Write::size).sum::<usize>() > staging().chunk_bytes;
        while !coordinator.has_ended() {
            if sim.with(|world| world.fault(Topic::AimAtWrite, world.profile.coordinator_crashes)) {
                return sim.with(|world| world.situations.count(Situation::CoordinatorDied));
            }
            if is_large && sim.now() > renewed + renewal_interval {
                renewed = sim.now();
                coordinator.renew();
            }
            match coordinator.poll_output() {
                Some(Output::Propose(request)) => {
                    awaited.insert(request.number);
                    let ticket = tickets.entry(request.number).or_insert_with(|| self.session.ticket());
                    let (proposal, inbox) =
                        (self.proposal(ticket, request.to, &request.entry), Rc::downgrade(&inbox));
                    sim.spawn(|sim| async move {
                        // Retries end with the coordinator.
                        let outcome = sim
                            .unless(|_| inbox.strong_count() == 0, propose::outcome(&sim, &proposal))
                            .await;
                        if let Some((inbox, outcome)) = inbox.upgrade().zip(outcome) {
                            inbox.borrow_mut().push_back((request.number, outcome));
                        }
                    });
                }
                Some(Output::AllocateTimestamp) => {
                    faults::stall(sim).await;
                    coordinator
                        .on_timestamp(window.insert(timestamps::allocate_for_commit(sim).await).through);
                    faults::aim(sim, partition_of(self.primary));
                }
                Some(Output::Validate(at)) => {
                    let window = window
                        .filter(|window| window.through == at)
                        .expect("validation uses the commit timestamp");
                    let mut snapshot = Snapshot::new(sim, &self.session, window, Some(self.attempt));
                    coordinator.on_validated(
                        self.reads
                            .validate(
                                self.start,
                                &self.properties,
                                coordinator.validated_by_entry(),
                                &mut snapshot,
                                || (),
                            )
                            .await
                            == Ok(true),
                    );
                    faults::aim(sim, partition_of(self.primary));
                }
                Some(Output::Answer(decision)) => {
                    answer.set(answer.get().or(Some(decision)));
                    faults::stall(sim).await;
                }
                None => {
                    let (number, outcome) = sim.until(|_| inbox.borrow_mut().pop_front()).await;
                    coordinator.on_outcome(number, outcome);
                    awaited.remove(&number);
                    tickets.retain(|number, _| awaited.contains(number) || coordinator.may_repeat(*number));
                }
            }
        }
    }

    /// Tries the single-node commit, whose entry is never retried. `None`: nothing was appended.
    async fn on_single_node(&self, sim: &Sim) -> Option<Fate> {
        sim.with(|world| faults::aim_at_single_node_commit(world, self.reads.partitions().map(partition_of)));
        faults::delay(sim).await;
        let (primary, writes) = (partition_of(self.primary), self.writes[&self.primary].clone());
        let rule = SingleNodeCommit {
            since: self.append_counts,
            reads: self.reads.reach(),
            deletes_node: writes.iter().any(Write::deletes_node),
        };
        let (ticket, entry) =
            (self.session.ticket(), Entry::Transact { from: self.start, reads: Vec::new(), writes });
        let slot = sim.with(|world| {
            let is_used = |remote| {
                remote == primary || self.reads.partitions().map(partition_of).any(|read| read == remote)
            };
            let read_tracker = &world.partitions[primary].leader.read_tracker;
            if world.remote.is_some_and(|remote| !mutant!(M212) || is_used(remote))
                || !read_tracker.takes_writes()
            {
                return None;
            }
            let timestamp = rule.timestamp(world.append_counts, world.oracle.highest, read_tracker)?;
            for partition in
                self.reads.partitions().map(partition_of).filter(|_| !mutant!(M210)).chain([primary])
            {
                world.partitions[partition].leader.read_tracker.admit(timestamp);
            }
            for partition in self.reads.partitions().map(partition_of) {
                let index = world.partitions[partition].leader.last;
                world.history.admissions.push(Admission { partition, timestamp, index });
            }
            world.append(&self.proposal(&ticket, self.primary, &entry))
        })?;
        faults::aim(sim, primary);
        Some(sim.until(|world| world.partitions[primary].fate(slot)).await)
    }

    fn proposal(&self, ticket: &Ticket, to: GroupId, entry: &Entry) -> Proposal {
        let version = CommitHeader { version: self.terms.version, operations: Vec::new() };
        let (terms, purpose) = match entry {
            _ if entry.is_commit() => (&self.terms, Purpose::Write(self.id)),
            Entry::Lock { .. } | Entry::Stage { .. } => (&version, Purpose::Write(self.id)),
            _ => (&version, Purpose::Other),
        };
        let is_of_edges = self.writes.values().flatten().all(|write| write.place.is_of_edge());
        let reach = if is_of_edges && !entry.ends_another(self.attempt) {
            WriteScope::Edges
        } else {
            WriteScope::All
        };
        Proposal { reach, purpose, ..propose::encode(ticket, partition_of(to), terms, entry) }
    }
}
