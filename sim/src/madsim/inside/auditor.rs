//! Observes every node's driver loop, and checks the Raft invariants online.
//!
//! It uses the fast engine's checks, fed by the real driver: the core's inputs and outputs, and the log thread's completions. A check that
//! needs a disk's contents gets what was reported as durable, which `audit` compares with the disk.

mod audit;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use audit::Audit;
pub(super) use audit::{Loss, stored_commits};
use kotoba_db_cluster::{
    multiraft::{GroupMessage, Node, NodeInput, NodeOutput},
    placement::database::{INDEX_GAP, LayoutId},
    raft::{
        Body, Configuration, ConfigurationEntry, GroupId, Index, Input, Message, Now, Output, Position,
        ReplicaId, RoleKind, RoleReport, Status, Term, TransferOutcome, WriteToken,
    },
    storage::wal::{GroupWrite, LogIndex, Recovery, WriteError},
    watcher::DriverEvent,
};
use madsim::task::NodeId;

use crate::{
    atlas::InForce,
    check::{
        Check, Verdict, Violation, commit_durability,
        hearing::{Hearing, SentMessages},
        log_matching::LogMatching,
        monotonicity::Marks,
        pre_vote::PreVote,
        promise,
        recovery::Kept,
        replay::Tape,
    },
    madsim::outcome::Failure,
    refinement::Refinement,
};

/// Watches all nodes of a run.
#[derive(Clone, Default)]
pub(super) struct Auditor(Arc<Mutex<AuditState>>);

#[derive(Default)]
struct AuditState {
    machines: BTreeMap<NodeId, Watched>,
    ignored: Option<NodeId>,
    /// On which machine each replica is.
    places: BTreeMap<(GroupId, ReplicaId), NodeId>,
    /// The contents of wiped directories.
    lost: BTreeMap<(GroupId, ReplicaId), Kept>,
    /// The configurations of each group that may be in effect.
    in_force: BTreeMap<GroupId, InForce>,
    /// Each group's most recently elected leader, if it still leads.
    leaders: BTreeMap<GroupId, (Term, NodeId)>,
    refinement: Refinement,
    log_matching: LogMatching,
    /// The term of the first entry that any replica committed at each index.
    committed: BTreeMap<GroupId, BTreeMap<Index, Term>>,
    /// The highest index that leaders have committed.
    decided: BTreeMap<GroupId, Index>,
    /// The state's digest at each index, from the first replica that reached it.
    digests: BTreeMap<(GroupId, Index), (u128, NodeId)>,
    counts: BTreeMap<&'static str, u64>,
    violation: Option<Violation>,
    /// The last term in which each replica has replied to an append.
    promised: BTreeMap<(GroupId, ReplicaId), Term>,
    audits_logs: bool,
}

/// One machine's node, across all its incarnations.
#[derive(Default)]
struct Watched {
    /// The acknowledged contents of its log. `None` before its first start.
    kept: Option<Kept>,
    /// Writes of the present turn.
    waiting: Vec<GroupWrite>,
    /// Writes that were handed to the log, in order: they may be durable or not.
    in_doubt: BTreeMap<u64, Vec<GroupWrite>>,
    groups: BTreeMap<GroupId, Overlooked>,
    /// Messages that its core is handling.
    hearing: Vec<(GroupId, Hearing)>,
    /// The messages sent meanwhile.
    said: SentMessages,
    tape: Tape,
    tapes: Vec<Tape>,
    /// Its disk was damaged on purpose: it may have lost what it had.
    damaged: bool,
    /// The node found that some of its log is lost, or that it cannot go on with a group.
    harmed: bool,
    audit: Audit,
}

/// The observed state of one group in one incarnation.
#[derive(Default)]
struct Overlooked {
    marks: Marks,
    applied: Index,
    start: Index,
    committed: Index,
    configuration: Option<ConfigurationEntry>,
    /// The replica's status, for error messages.
    status: Option<Status>,
    /// The replies to its current pre-vote.
    pre_vote: PreVote,
    /// The write that installs a snapshot, and the snapshot's index.
    installing: Option<(WriteToken, Index)>,
}

impl Auditor {
    fn lock(&self) -> MutexGuard<'_, AuditState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Handles an event from a node's driver loop.
    pub(super) fn watch(&self, machine: NodeId, event: &DriverEvent<'_>) {
        let mut state = self.lock();
        if state.ignored == Some(machine) {
            return state.refinement.skip();
        }
        let watched = state.of(machine);
        let is_damaged = watched.damaged || watched.audit.loss == Some(Loss::Records);
        let verdict = state.refinement.check(is_damaged);
        state.judge(verdict);
        state.watch(machine, event);
    }

    /// A machine runs a node of another cluster.
    pub(super) fn ignore(&self, machine: NodeId) {
        self.lock().ignored = Some(machine);
    }

    /// A machine's data directory is lost.
    pub(super) fn wiped(&self, machine: NodeId) {
        let mut state = self.lock();
        let AuditState { machines, places, lost, .. } = &mut *state;
        let watched = machines.entry(machine).or_default();
        let kept = watched.kept.take().unwrap_or_default();
        places.retain(|&replica, &mut at| {
            if at == machine {
                lost.insert(replica, kept.clone());
            }
            at != machine
        });
        watched.forget_process();
        (watched.damaged, watched.harmed) = (false, false);
        watched.audit = Audit::default();
    }

    /// Records that a machine's disk is damaged, so that it may lose data and report that.
    pub(super) fn damaged(&self, machine: NodeId) {
        self.lock().machines.entry(machine).or_default().damaged = true;
    }

    /// Whether a machine's disk was damaged and has not been replaced.
    pub(super) fn is_damaged(&self, machine: NodeId) -> bool {
        self.lock().of(machine).damaged
    }

    /// Whether a machine's disk was damaged, and its node cannot go on by itself.
    pub(super) fn is_harmed(&self, machine: NodeId) -> bool {
        let mut state = self.lock();
        let watched = state.of(machine);
        watched.damaged && watched.harmed
    }

    /// Each group, and the machine that leads it.
    pub(super) fn leaders(&self) -> Vec<(GroupId, Option<NodeId>)> {
        let state = self.lock();
        let leader = |group| state.leaders.get(group).map(|(_, machine)| *machine);
        state.in_force.keys().map(|group| (*group, leader(group))).collect()
    }

    /// Whether these machines hold a quorum of every group, in every configuration that may be in effect.
    pub(super) fn have_quorum(&self, core: &[NodeId]) -> bool {
        let state = self.lock();
        state.unpurged().all(|(&group, members)| {
            members.have_quorum(|voter| {
                state.places.get(&(group, voter)).is_some_and(|machine| core.contains(machine))
            })
        })
    }

    /// Whether every group can recover from the loss of a machine's disk.
    pub(super) fn gets_by_without(&self, machine: NodeId) -> bool {
        let state = self.lock();
        state.unpurged().all(|(&group, members)| {
            let own = (group, ReplicaId(0))..=(group, ReplicaId(u64::MAX));
            // Replicas with wiped directories leave, and all others stay.
            let wanted: Vec<_> = state.places.range(own).map(|((_, replica), _)| *replica).collect();
            members.get_by(&wanted, |replica| {
                let place = state.places.get(&(group, replica));
                place.is_some_and(|place| *place != machine && !state.machines[place].damaged)
            })
        })
    }

    /// Whether any disk loss is still unrepaired.
    pub(super) fn misses_something(&self) -> bool {
        let state = self.lock();
        state.machines.values().any(|watched| watched.damaged)
            || state.unpurged().any(|(&group, members)| {
                members.any_voter(|voter| !state.places.contains_key(&(group, *voter)))
            })
    }

    /// Describes each replica of a group in a line, as of its last step.
    pub(super) fn describe(&self, group: GroupId) -> String {
        let state = self.lock();
        let known = state.machines.iter().filter_map(|(&machine, watched)| {
            let status = watched.groups.get(&group)?.status.as_ref()?;
            Some(format!("\n  n{} {}", host(machine), status))
        });
        known.collect()
    }

    /// The first violation.
    pub(super) fn failure(&self) -> Option<Failure> {
        self.lock().violation.clone().map(Failure::from)
    }

    /// The counts of situations.
    pub(super) fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.lock().counts.clone()
    }

    /// Replays each core's inputs without the shell. Returns the number of inputs.
    ///
    /// # Errors
    /// If a core behaves differently.
    pub(super) fn replay(&self) -> Result<u64, Failure> {
        let mut inputs = 0;
        kotoba_base::journal::set_recording(false);
        for (&machine, watched) in &mut self.lock().machines {
            let last = std::mem::take(&mut watched.tape);
            for tape in watched.tapes.drain(..).chain([last]) {
                inputs += tape.inputs() as u64;
                tape.replay(host(machine))?;
            }
        }
        Ok(inputs)
    }
}

impl Watched {
    fn hears(&mut self, group: GroupId, message: &Message, node: &Node) {
        let pre_vote = &mut self.groups.entry(group).or_default().pre_vote;
        let hearing = Hearing::begin(node, group, message, Some(pre_vote));
        self.hearing.extend(hearing.map(|hearing| (group, hearing)));
    }

    fn forget_process(&mut self) {
        self.waiting.clear();
        self.in_doubt.clear();
        self.groups.clear();
        self.hearing.clear();
        let tape = std::mem::take(&mut self.tape);
        if tape.inputs() > 0 {
            self.tapes.push(tape);
        }
    }

    fn holds(&self, group: GroupId, position: Position) -> bool {
        // Assume that it held the position before its disk was damaged.
        self.damaged || self.kept.as_ref().is_some_and(|kept| kept.holds(group, position))
    }
}

impl AuditState {
    fn watch(&mut self, machine: NodeId, event: &DriverEvent<'_>) {
        match *event {
            DriverEvent::Recovered(recovery) => self.recovered(machine, recovery),
            DriverEvent::RemovingLogs { tag, writes } => {
                self.of(machine).in_doubt.insert(tag, writes.to_vec());
            }
            DriverEvent::StateChanged(node) => self.on_state_changed(machine, node),
            DriverEvent::Input { now, input, node } => self.on_input(machine, (now, input), node),
            DriverEvent::Output { output, node, log } => {
                self.of(machine).tape.wants(output);
                self.on_output(machine, output, node, log);
            }
            DriverEvent::InputHandled(node) => self.on_input_handled(machine, node),
            DriverEvent::WriteQueued { write, log } => self.on_write_queued(machine, write, log),
            DriverEvent::Submitted(tag) => {
                let watched = self.of(machine);
                let writes = std::mem::take(&mut watched.waiting);
                watched.in_doubt.insert(tag, writes);
            }
            DriverEvent::Completed { tags, result } => {
                let watched = self.of(machine);
                for tag in tags {
                    match result {
                        Ok(_) => {
                            let writes = watched.in_doubt.remove(tag).unwrap_or_default();
                            watched.kept.get_or_insert_default().carry_out(&writes);
                            watched.audit.unusable.retain(|group| {
                                !writes.iter().any(|write| write.remove && write.group == *group)
                            });
                        }
                        Err(WriteError::Full | WriteError::Damaged(_) | WriteError::OutOfOrder { .. }) => {
                            watched.in_doubt.remove(tag);
                        }
                        // They may be on disk, and be found there.
                        Err(WriteError::Fault(_)) => {}
                    }
                }
                self.audit_flush(machine);
            }
            DriverEvent::Applied { group, index, digest } => self.applied(machine, group, index, digest),
        }
    }

    /// The groups, without those of layouts that no node holds any more.
    fn unpurged(&self) -> impl Iterator<Item = (&GroupId, &InForce)> {
        let is_held = |group: GroupId| self.places.keys().any(|(held, _)| *held == group);
        let has_one_layout = self.in_force.keys().all(|group| LayoutId::of(*group).is_genesis());
        self.in_force.iter().filter(move |(group, _)| has_one_layout || is_held(**group))
    }

    fn of(&mut self, machine: NodeId) -> &mut Watched {
        self.machines.entry(machine).or_default()
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn judge(&mut self, verdict: Verdict) {
        if let Err(violation) = verdict {
            tracing::info!(target: "kotoba_sim", "violation: {violation}");
            self.violation.get_or_insert(violation);
        }
    }

    fn recovered(&mut self, machine: NodeId, recovery: &Recovery) {
        let host = host(machine);
        let watched = self.of(machine);
        let mut found = recovery.clone();
        super::log_image::ignore_damaged_payloads(&mut found);
        let verdict = watched.explains(host, &found);
        watched.audit.log_id = recovery.log_id.0;
        watched.audit.is_restarting = true;
        watched.audit.unusable =
            found.groups.iter().filter_map(|(group, found)| found.damage.map(|_| *group)).collect();
        watched.kept.get_or_insert_default().read_back(&found);
        watched.forget_process();
        let damaged = watched.damaged || watched.audit.loss.is_some();
        self.count("logs-read-back");
        if recovery.torn.is_some() {
            self.count("torn-tails-cut");
        }
        let harmed = recovery.groups.iter().find_map(|(group, found)| Some((*group, found.damage?)));
        if let Some((group, damage)) = harmed {
            self.count("damages-found");
            self.of(machine).harmed = true;
            if !damaged {
                let what = format!("host {host}: {group}: {damage}, yet nothing was damaged");
                self.judge(Err(Violation::new(Check::Recovery, what)));
            }
        }
        self.judge(verdict);
    }

    fn on_state_changed(&mut self, machine: NodeId, node: &Node) {
        self.audit_restart(machine);
        self.audit_starts(machine, node);
        for (group, replica) in node.groups() {
            self.places.insert((group, replica.id()), machine);
            let status = replica.status();
            let (index, configuration) = (status.configuration_index, status.configuration);
            let members = ConfigurationEntry { index, configuration };
            self.in_force.entry(group).or_insert_with(|| InForce::new(members.clone()));
            self.of(machine).groups.entry(group).or_default().configuration.get_or_insert(members);
        }
        let watched = self.of(machine);
        watched.harmed |= watched.groups.keys().any(|group| node.replica(*group).is_none());
        watched.tape.set(node);
    }

    /// A machine's replica of a group ends: another one may take its place there.
    fn ends(&mut self, machine: NodeId, group: GroupId) {
        let AuditState { machines, places, lost, .. } = self;
        let watched = machines.entry(machine).or_default();
        watched.groups.remove(&group);
        let kept = watched.kept.clone().unwrap_or_default();
        places.retain(|&(of, replica), at| {
            let ends = of == group && *at == machine;
            if ends {
                lost.insert((of, replica), kept.clone());
            }
            !ends
        });
    }

    fn on_input(&mut self, machine: NodeId, (now, input): (Now, &NodeInput), node: &Node) {
        if let NodeInput::Group { group, input: Input::Compact { index, .. } } = input
            && node.replica(*group).is_some()
        {
            self.audit_compaction(machine, *group, *index);
        }
        if let NodeInput::Group { group, input: Input::Persisted { token, result: Ok(()) } } = input {
            self.audit_installation(machine, *group, *token);
        }
        let watched = self.machines.entry(machine).or_default();
        watched.tape.given(now, input);
        watched.said.forget();
        match input {
            NodeInput::Group { group, input: Input::Message { message, .. } } => {
                watched.hears(*group, message, node);
            }
            NodeInput::Pulse { pulse, .. } => {
                for GroupMessage { group, message } in &pulse.messages {
                    watched.hears(*group, message, node);
                }
            }
            NodeInput::Group { .. } | NodeInput::Tick | NodeInput::PeerClosed(_) | NodeInput::DiskFull(_) => {
            }
        }
    }

    fn on_input_handled(&mut self, machine: NodeId, node: &Node) {
        let watched = self.machines.entry(machine).or_default();
        watched.tape.done(node);
        let mut verdict = Ok(());
        for (group, hearing) in std::mem::take(&mut watched.hearing) {
            if let (Some(replica), Some(known)) = (node.replica(group), watched.groups.get(&group)) {
                verdict = verdict.and(hearing.end(group, replica, Some(&known.pre_vote), &watched.said));
            }
        }
        for (group, replica) in node.groups() {
            let known = watched.groups.entry(group).or_default();
            verdict = verdict.and(known.marks.observe(group, replica, known.applied, known.start));
            known.status = Some(replica.status());
        }
        self.judge(verdict);
    }

    fn on_output(&mut self, machine: NodeId, output: &NodeOutput, node: &Node, log: &LogIndex) {
        match output {
            NodeOutput::Group { group, output } => self.wants_for(machine, *group, output, node, log),
            NodeOutput::Send { message: GroupMessage { group, message }, .. } => {
                if matches!(message.body, Body::AppendReply(_)) {
                    self.promised.insert((*group, message.from), message.term);
                    self.audit_replica(machine, *group, node, log);
                }
                self.sends(machine, *group, message);
            }
            NodeOutput::Pulse { pulse, .. } => {
                for GroupMessage { group, message } in &pulse.messages {
                    self.sends(machine, *group, message);
                }
            }
        }
    }

    fn wants_for(&mut self, machine: NodeId, group: GroupId, output: &Output, node: &Node, log: &LogIndex) {
        match output {
            Output::Commit(index) => self.commits(machine, group, *index, node, log),
            Output::RoleChanged(report) => self.changes_role(machine, group, *report),
            Output::Members(members) => self.changes_members(machine, group, members, node),
            Output::BuildSnapshot { .. } => self.count("snapshots-built"),
            Output::ReadReady { .. } => self.count("reads-confirmed"),
            // Nodes do not use log-based leases, and retry such reads.
            Output::ReadRefused { .. } | Output::ReadInherited { .. } => self.count("reads-refused"),
            Output::ProposalRefused { .. } => self.count("proposals-refused"),
            Output::TransferEnded(TransferOutcome::SteppedDown) => self.count("leaderships-handed-over"),
            Output::TransferEnded(TransferOutcome::TimedOut) | Output::TransferRefused(_) => {
                self.count("leaderships-kept");
            }
            Output::Faulted(_) => self.count("replicas-faulted"),
            Output::Write(plan) => {
                if let Some(meta) = &plan.install {
                    self.of(machine).groups.entry(group).or_default().installing =
                        Some((plan.token, meta.position.index));
                }
            }
            Output::Send(_) | Output::Proposed { .. } | Output::Purge(_) | Output::StoreChunk { .. } => {}
        }
    }

    /// Checks that no promise is sent before it is durable.
    fn sends(&mut self, machine: NodeId, group: GroupId, message: &Message) {
        self.of(machine).said.note(group, message);
        let kept = self.machines.get(&machine).and_then(|watched| watched.kept.as_ref());
        let verdict = kept.and_then(|kept| kept.durable(group));
        let verdict = verdict.map_or(Ok(()), |durable| promise::sent(group, message, durable));
        self.judge(verdict);
    }

    fn commits(&mut self, machine: NodeId, group: GroupId, index: Index, node: &Node, log: &LogIndex) {
        let overlooked = self.of(machine).groups.entry(group).or_default();
        let first = overlooked.committed.next().max(Index(index.0 - index.0 % INDEX_GAP));
        overlooked.committed = index;
        let mut fresh = 0;
        let mut differs = None;
        let ledger = self.committed.entry(group).or_default();
        for at in (first.0..=index.0).map(Index) {
            // Entries before the log's start are in the state, and states are compared.
            let Some(term) = log.term_at(group, at) else { continue };
            let known = *ledger.entry(at).or_insert_with(|| {
                fresh += 1;
                term
            });
            if let Some(members) = self.in_force.get_mut(&group) {
                members.committed(Position::new(at, known));
            }
            if known != term {
                differs.get_or_insert((at, known, term));
            }
        }
        *self.counts.entry("entries-committed").or_default() += fresh;
        if let Some((at, known, term)) = differs {
            let message = format!(
                "{group}: host {} commits {at} of {term}, where that of {known} is committed",
                host(machine)
            );
            self.judge(Err(Violation::new(Check::StateMachineSafety, message)));
        }
        self.check_durability(group, index, node, log);
    }

    /// Checks that a leader's commit is durable on a quorum.
    fn check_durability(&mut self, group: GroupId, index: Index, node: &Node, log: &LogIndex) {
        let decided = self.decided.entry(group).or_default();
        let Some(replica) = node.replica(group) else { return };
        let Some(term) = log.term_at(group, index) else { return };
        if replica.role().role != RoleKind::Leader || index <= *decided {
            return;
        }
        *decided = index;
        let position = Position::new(index, term);
        let holds = |voter| match self.places.get(&(group, voter)) {
            Some(machine) => self.machines[machine].holds(group, position),
            // A wiped replica counts if it held the entry at the time.
            None => self.lost.get(&(group, voter)).is_some_and(|kept| kept.holds(group, position)),
        };
        let members = replica.configuration();
        let verdict = commit_durability::committed(group, replica.id(), members, position, holds);
        self.judge(verdict);
    }

    fn changes_role(&mut self, machine: NodeId, group: GroupId, report: RoleReport) {
        let known = self.leaders.get(&group).copied();
        if report.role != RoleKind::Leader {
            if known.is_some_and(|(_, leader)| leader == machine) {
                self.leaders.remove(&group);
            }
            return;
        }
        if known.is_none_or(|(term, _)| term < report.term) {
            self.leaders.insert(group, (report.term, machine));
        }
        self.count("elections");
    }

    fn changes_members(&mut self, machine: NodeId, group: GroupId, members: &Configuration, node: &Node) {
        let Some(replica) = node.replica(group) else { return };
        let index = replica.status().configuration_index;
        let leads = replica.role().role == RoleKind::Leader;
        let new = ConfigurationEntry { index, configuration: members.clone() };
        let overlooked = self.of(machine).groups.entry(group).or_default();
        let Some(before) = overlooked.configuration.replace(new) else { return };
        if leads && before.configuration != *members {
            self.count("member-changes");
        }
    }

    fn on_write_queued(&mut self, machine: NodeId, write: &GroupWrite, log: &LogIndex) {
        self.audit_write(machine, write);
        if let Some(members) = self.in_force.get_mut(&write.group) {
            members.wrote(&write.entries);
        }
        if write.remove {
            self.ends(machine, write.group);
        }
        let watched = self.of(machine);
        watched.waiting.push(write.clone());
        if let Some(meta) = &write.purge {
            watched.groups.entry(write.group).or_default().start = meta.position.index;
            self.count("purges");
        }
        if write.truncate_from.is_some() {
            self.count("truncations");
        }
        if write.install.is_some() {
            self.count("snapshots-installed");
        }
        if let Some(first) = write.entries.first() {
            let verdict = match log.term_at(write.group, first.index.previous()) {
                Some(before) => self.log_matching.appended(write.group, before, &write.entries, true),
                None => {
                    let message = format!("{}: a gap before {}", write.group, first.index);
                    Err(Violation::new(Check::LogMatching, message))
                }
            };
            self.judge(verdict);
        }
    }

    fn applied(&mut self, machine: NodeId, group: GroupId, index: Index, digest: u128) {
        self.audit_applied(machine, group, index);
        // A late report from a removed replica does not concern its successor.
        if let Some(known) = self.of(machine).groups.get_mut(&group) {
            known.applied = index;
        }
        let (known, other) = *self.digests.entry((group, index)).or_insert((digest, machine));
        if known != digest {
            let message = format!(
                "{group}: the state of host {} at {index} has digest {digest:032x}, that of host {} {known:032x}",
                host(machine),
                host(other)
            );
            self.judge(Err(Violation::new(Check::StateMachineSafety, message)));
        }
    }
}

/// A machine's number, for messages.
fn host(machine: NodeId) -> u32 {
    machine.to_string().parse().unwrap_or_default()
}
