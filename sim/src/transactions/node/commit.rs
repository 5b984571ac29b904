//! Drives the production coordinator through one commit.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet, VecDeque},
    rc::Rc,
};

use kotoba_db_cluster::{
    graph::transaction::{Entry, Write, staging},
    raft::GroupId,
    txn::{Coordinator, Decision, Outcome, Output, Plan},
};
use kotoba_isolation::commit::{CommitPlan, CommitRules};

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

/// The commit of a client's operation.
pub(crate) struct Commit {
    pub(crate) id: OperationId,
    pub(crate) session: Session,
}

impl Commit {
    /// Returns the decision, or `None` if it is unknown. Cleanup continues in the background.
    pub(crate) async fn run(self, sim: &Sim, plan: CommitPlan) -> Option<Decision> {
        faults::stall(sim).await;
        faults::overtake_commit(sim, partition_of(plan.primary())).await;
        if sim.with(|world| world.profile.topology != Topology::Distributed) {
            match self.on_single_node(sim, &plan).await {
                Some(Fate::Applied(Response::Transaction(Ok(Outcome::Committed(at))))) => {
                    return Some(Some(at));
                }
                Some(Fate::Lost) => return None,
                Some(Fate::Applied(_)) | None => {}
            }
        }
        let (mut plan, rules) = plan.coordinate(|| sim.with(|world| world.profile.tries_one_phase));
        // The data of a cluster that migrates is loaded with the entries that its level has.
        plan.reads
            .take_if(|_| sim.with(|world| world.level < kotoba_db_cluster::FeatureLevel::OLDEST_SERVED));
        let decision = Rc::new(Cell::new(None));
        let answer = Rc::clone(&decision);
        sim.with(|world| world.in_flight += 1);
        let ended = sim.spawn(|sim| async move {
            sim.timeout(self.coordinate(&sim, plan, &rules, &answer)).await;
            sim.with(|world| world.in_flight -= 1);
        });
        sim.until(|_| decision.get().map(drop).or(ended.get())).await;
        decision.get()
    }

    async fn coordinate(
        &self,
        sim: &Sim,
        plan: Plan<Write>,
        rules: &CommitRules,
        answer: &Cell<Option<Decision>>,
    ) {
        let primary = partition_of(plan.primary);
        let is_large = plan.writes.values().flatten().map(Write::size).sum::<usize>() > staging().chunk_bytes;
        let (mut coordinator, mut tickets, mut window) =
            (Coordinator::with_staging(plan, &staging()), BTreeMap::new(), None);
        let (inbox, mut awaited) = (Rc::new(RefCell::new(VecDeque::new())), BTreeSet::new());
        let (mut renewed, renewal_interval) = (sim.now(), sim.with(|world| world.profile.lock_timeout / 3));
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
                        (self.proposal(rules, ticket, request.to, &request.entry), Rc::downgrade(&inbox));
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
                    let at = window.insert(timestamps::allocate_for_commit(sim).await).through;
                    sim.with(|world| world.history.operations[self.id].allocated = Some(at));
                    coordinator.on_timestamp(at);
                    faults::aim(sim, primary);
                }
                Some(Output::Validate(at)) => {
                    let window = window
                        .filter(|window| window.through == at)
                        .expect("validation uses the commit timestamp");
                    let mut snapshot = Snapshot::new(sim, &self.session, window, Some(rules.attempt()));
                    let is_valid =
                        rules.validate(coordinator.validated_by_entry(), &mut snapshot, || ()).await;
                    coordinator.on_validated(is_valid == Ok(true));
                    faults::aim(sim, primary);
                }
                Some(Output::Answer(decision)) => {
                    answer.set(answer.get().or(Some(decision)));
                    faults::stall(sim).await;
                    faults::hold_until_commit(sim, sim.with(|world| world.profile.overtaken_commits)).await;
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
    async fn on_single_node(&self, sim: &Sim, plan: &CommitPlan) -> Option<Fate> {
        let ((rule, entry), reads) =
            (plan.single_node().map(|(rule, entry)| (rule, entry()))?, plan.rules().reads());
        sim.with(|world| faults::aim_at_single_node_commit(world, reads.partitions().map(partition_of)));
        faults::delay(sim).await;
        let (primary, ticket) = (partition_of(plan.primary()), self.session.ticket());
        let slot = sim.with(|world| {
            let is_used =
                |remote| remote == primary || reads.partitions().map(partition_of).any(|read| read == remote);
            let read_tracker = &world.partitions[primary].leader.read_tracker;
            if world.remote.is_some_and(|remote| !mutant!(SingleNodeIgnoresRemoteLeader) || is_used(remote))
                || !read_tracker.accepts_writes()
            {
                return None;
            }
            let is_upgrading = world.partitions.iter().any(|it| it.level() < world.level);
            let timestamp =
                rule.timestamp(world.append_counts, world.oracle.highest, read_tracker, is_upgrading)?;
            for partition in reads
                .partitions()
                .map(partition_of)
                .filter(|_| !mutant!(SingleNodeAdmitsPrimaryOnly))
                .chain([primary])
            {
                world.partitions[partition].leader.read_tracker.admit(timestamp);
            }
            for partition in reads.partitions().map(partition_of) {
                let index = world.partitions[partition].leader.last;
                world.history.admissions.push(Admission { partition, timestamp, index });
            }
            world.append(&self.proposal(plan.rules(), &ticket, plan.primary(), &entry))
        })?;
        faults::aim(sim, primary);
        Some(sim.until(|world| world.partitions[primary].fate(slot)).await)
    }

    fn proposal(&self, rules: &CommitRules, ticket: &Ticket, to: GroupId, entry: &Entry) -> Proposal {
        let writes = entry.is_commit() || matches!(entry, Entry::Lock { .. } | Entry::Stage { .. });
        Proposal {
            reach: rules.scope_of(entry),
            purpose: if writes { Purpose::Write(self.id) } else { Purpose::Other },
            ..propose::encode(ticket, partition_of(to), &rules.header_of(entry), entry)
        }
    }
}
