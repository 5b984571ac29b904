//! Checks the outputs of a process's core before they reach the host layer.

use std::time::Duration;

use kotoba_db_cluster::{
    multiraft::{GroupMessage, NodeInput, NodeOutput},
    raft::{
        Body, Configuration, ConfigurationEntry, GroupId, Index, Message, Output, PeerId, Replica, RoleKind,
        RoleReport, TransferOutcome, WritePlan,
    },
    storage::wal::Entry,
};

use super::{
    World,
    event::Event,
    host::{Process, Submitted},
    lifecycle::GENESIS,
    network::nanos,
};
use crate::{
    check::{
        Check, Verdict, Violation, answers::Answers, commit_durability, hibernation, member_changes,
        pre_vote, recovery,
    },
    choice::Topic,
    machine::StateMachine,
    situations::Situation,
    trace::Kind,
};

impl<M: StateMachine> World<M> {
    /// Checks one group's replica after a step that may have changed it.
    pub(super) fn check_group(&mut self, at: usize, group: GroupId) {
        let host = &mut self.hosts[at];
        let Some(process) = &mut host.process else { return };
        let applied = process.applied(group);
        let (Some(replica), Some(hosted)) =
            (process.engine.node().replica(group), process.groups.get_mut(&group))
        else {
            return;
        };
        let leads = replica.role().role == RoleKind::Leader;
        let verdict = hosted.marks.observe(group, replica, applied, hosted.start);
        let answered = hosted.answers.observe(group, replica, host.clock.now(self.now).monotonic);
        // The role is ignored, because a leader that commits its own removal steps down in the same step.
        let decided = self.decided.entry(group).or_default();
        let before = std::mem::replace(decided, replica.commit().max(*decided));
        let committed = (leads && replica.commit() > before).then(|| {
            let term = process.engine.log().term_at(group, replica.commit());
            (replica.id(), replica.configuration().clone(), replica.commit(), term)
        });
        self.judge(verdict);
        self.judge(answered);
        self.check_orphans(at, group);
        if let Some((leader, configuration, index, Some(term))) = committed {
            let position = kotoba_db_cluster::raft::Position::new(index, term);
            let holds = |voter| {
                match self.host_of(group, voter) {
                    Some(host) => self.hosts[host].holds(group, position),
                    // A wiped replica counts if it held the entry at the time.
                    None => self
                        .lost
                        .get(&(group, voter))
                        .is_some_and(|kept| kept.as_ref().is_none_or(|kept| kept.holds(group, position))),
                }
            };
            let verdict = commit_durability::committed(group, leader, &configuration, position, holds);
            self.judge(verdict);
        }
    }

    /// Checks after a tick that no leadership transfer is overdue.
    pub(super) fn check_transfers(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let now = host.clock.now(self.now).monotonic;
        let Some(process) = &mut host.process else { return };
        let verdict = process.groups.iter_mut().try_for_each(|(&group, hosted)| {
            let replica = process.engine.node().replica(group);
            replica.map_or(Ok(()), |replica| hosted.answers.ticked(group, replica, now))
        });
        self.judge(verdict);
    }

    /// Whether a replica hibernates under a leader that is gone.
    fn check_orphans(&mut self, at: usize, group: GroupId) {
        let host = &self.hosts[at];
        let Some(replica) = host.process.as_ref().and_then(|process| process.node().replica(group)) else {
            return;
        };
        let report = replica.role();
        if !hibernation::relies(replica) || self.is_led_as(group, report) {
            self.orphans.remove(&(at, group));
            return;
        }
        // Count from the end of a pause, or from the dead leader's last late message.
        let awake = host.paused_until.max(host.timers_from);
        let leader = report.leader.and_then(|leader| self.host_of(group, leader));
        let heard = leader.map_or(0, |leader| self.network.heard(leader, at));
        let since = self.orphans.get(&(at, group)).copied().unwrap_or(self.now).max(awake).max(heard);
        let verdict = hibernation::orphaned(group, replica, self.now.saturating_sub(since));
        self.orphans.insert((at, group), since);
        self.judge(verdict);
    }

    /// Whether the leader that a replica reports leads that term.
    fn is_led_as(&self, group: GroupId, report: RoleReport) -> bool {
        let leader = report.leader.and_then(|leader| self.host_of(group, leader));
        let process = leader.and_then(|leader| self.hosts[leader].process.as_ref());
        let leads =
            |replica: &Replica| replica.role().role == RoleKind::Leader && replica.role().term == report.term;
        process.and_then(|process| process.node().replica(group)).is_some_and(leads)
    }

    pub(super) fn on_output(&mut self, at: usize, output: NodeOutput) {
        match output {
            NodeOutput::Group { group, output } => self.on_group_output(at, group, output),
            NodeOutput::Send { peer, message } => self.send(at, peer, message),
            NodeOutput::Pulse { peer, pulse } => {
                for GroupMessage { group, message } in &pulse.messages {
                    if matches!(&message.body, Body::Heartbeat(heartbeat) if !heartbeat.silence.is_zero()) {
                        self.situations.count(Situation::Rested);
                        self.check_hibernation(at, *group, message);
                        self.maybe_end_silently(at);
                    }
                    self.check_promise(at, *group, message);
                }
                self.pass_on(at, NodeOutput::Pulse { peer, pulse });
            }
        }
    }

    /// Lets the host layer act on an output.
    pub(super) fn pass_on(&mut self, at: usize, output: NodeOutput) {
        let now = self.hosts[at].clock.now(self.now);
        self.process(at).engine.process(now, output);
        while let Some(effect) = self.process(at).engine.next_effect() {
            self.on_effect(at, effect);
        }
    }

    /// Checks a leader's announcement of hibernation.
    fn check_hibernation(&mut self, at: usize, group: GroupId, message: &Message) {
        let Some(process) = &self.hosts[at].process else { return };
        let (Some(replica), Some(hosted)) = (process.node().replica(group), process.groups.get(&group))
        else {
            return;
        };
        // A clock that jumps or runs fast can make a live follower look dead.
        let answered = hosted.answered.get(&message.to).copied().unwrap_or_default();
        let is_gone =
            || self.now - answered >= nanos(self.profile.election) / 2 || self.profile.clock.jumps > 0;
        let verdict = hibernation::begun(group, replica, message, is_gone);
        self.judge(verdict);
    }

    /// Records a request, or its progress.
    pub(super) fn owe(&mut self, at: usize, group: GroupId, note: impl FnOnce(&mut Answers)) {
        let process = self.hosts[at].process.as_mut();
        if let Some(hosted) = process.and_then(|process| process.groups.get_mut(&group)) {
            note(&mut hosted.answers);
        }
    }

    /// Records an answer.
    pub(super) fn note(&mut self, at: usize, group: GroupId, note: impl FnOnce(&mut Answers) -> Verdict) {
        let hosted = self.hosts[at].process.as_mut().and_then(|process| process.groups.get_mut(&group));
        let verdict = hosted.map_or(Ok(()), |hosted| note(&mut hosted.answers));
        self.judge(verdict);
    }

    fn on_group_output(&mut self, at: usize, group: GroupId, output: Output) {
        match output {
            Output::Write(plan) => return self.on_write(at, group, plan),
            Output::Commit(index) => return self.on_commit(at, group, index),
            Output::Proposed { payload, first, last } => {
                self.note(at, group, |answers| answers.proposed(group, payload));
                self.on_proposed(at, group, first, last);
            }
            Output::ProposalRefused { payload, reason } => {
                self.note(at, group, |answers| answers.proposed(group, payload));
                self.on_proposal_refused(at, group, reason);
            }
            Output::ReadReady { read, index } => self.on_read_index(at, group, read, Some((index, None))),
            Output::ReadInherited { read, index, limbo } => {
                self.on_read_index(at, group, read, Some((index, Some(limbo))));
            }
            Output::ReadRefused { read, .. } => self.on_read_index(at, group, read, None),
            Output::TransferRefused(_) => {
                self.owe(at, group, |answers| answers.transfer_refused());
                self.situations.count(Situation::KeptLeadership);
            }
            Output::TransferEnded(outcome) => {
                self.owe(at, group, |answers| answers.transfer_ended());
                self.situations.count(match outcome {
                    TransferOutcome::TimedOut => Situation::KeptLeadership,
                    TransferOutcome::SteppedDown => Situation::HandedOver,
                });
            }
            Output::RoleChanged(report) => self.on_role(at, group, report),
            Output::Members(ref members) => self.on_members(at, group, members),
            Output::Purge(ref meta) => self.on_purge(at, group, meta.position.index),
            Output::BuildSnapshot { at_least } => {
                let life = self.hosts[at].life;
                return self.later(at, Event::Build { host: at, life, group, at_least });
            }
            Output::Send(_) | Output::StoreChunk { .. } | Output::Faulted(_) => {}
        }
        self.pass_on(at, NodeOutput::Group { group, output });
    }

    fn on_write(&mut self, at: usize, group: GroupId, plan: WritePlan) {
        let engine = &self.process(at).engine;
        let (token, queued) = (plan.token, engine.queued_writes().len());
        let held = plan.install.as_ref().and_then(|meta| engine.log().term_at(group, meta.position.index));
        self.pass_on(at, NodeOutput::Group { group, output: Output::Write(plan) });
        let witness = self.is_witness_host(at);
        let host = &mut self.hosts[at];
        let process = host.process.as_mut().expect("it has just been stepped");
        // A damaged log accepts no writes.
        let Some(write) = process.engine.queued_writes().get(queued) else { return };
        self.in_force.get_mut(&group).expect("every group has members").wrote(&write.entries);
        host.asked.insert(group, token);
        if write.truncate_from.is_some() {
            self.situations.count(Situation::Truncated);
        }
        let installed = recovery::installed(group, write, held);
        let whole = !witness;
        let verdict = match write.entries.first() {
            Some(first) => match process.engine.log().term_at(group, first.index.previous()) {
                Some(before) => self.checks.log_matching.appended(group, before, &write.entries, whole),
                None => {
                    Err(Violation::new(Check::LogMatching, format!("{group}: a gap before {}", first.index)))
                }
            },
            None => Ok(()),
        };
        let installs = write.install.is_some();
        process.queued.push(Submitted { group, token, asked: host.clock.now(self.now).monotonic });
        let aimed = 20 * self.profile.process.aimed_crashes;
        if installs && self.choices.chance(Topic::AimAtWrite, self.hosts[at].number, aimed) {
            // Kill it after the log has recorded a snapshot, but before the state is installed.
            let life = self.hosts[at].life;
            self.agenda.plan(self.now + AIMED_NANOS, Event::Kill { host: at, life });
        }
        self.judge(installed);
        self.judge(verdict);
    }

    fn on_purge(&mut self, at: usize, group: GroupId, index: Index) {
        let host = &self.hosts[at];
        if host.is_damaged(group) {
            return;
        }
        // With host faults the state may be in a snapshot file, and a witness has none.
        if M::HOST_FAULTS {
            self.check_durable_state(at, group, index);
        } else if !self.is_witness_host(at) {
            let state = host.groups.get(&group).and_then(|stored| stored.durable.as_ref());
            let state = state.map_or(Index::ZERO, |(position, _)| position.index);
            self.judge(recovery::purged(group, host.number, index, state));
        }
        self.note_start(at, group, index);
        self.situations.count(Situation::Purged);
    }

    fn on_commit(&mut self, at: usize, group: GroupId, index: Index) {
        if self.process(at).engine.replicas().is_installing(group) {
            let what = format!("{group}: {index} is to be applied before the snapshot below it is restored");
            return self.fail(Check::StateMachineSafety, what);
        }
        self.pass_on(at, NodeOutput::Group { group, output: Output::Commit(index) });
        self.note_committed(at, group);
        self.say(Kind::Commit, Some(at), || format!("{group} commits up to {index}"));
    }

    /// Compares the committed entries that the layer has loaded with the ledger.
    pub(super) fn note_committed(&mut self, at: usize, group: GroupId) {
        let process = self.process(at);
        let (Some(unapplied), Some(hosted)) =
            (process.engine.replicas().unapplied(group), process.groups.get_mut(&group))
        else {
            return;
        };
        let known = unapplied.partition_point(|entry| entry.index <= hosted.checked);
        let entries: Vec<_> = unapplied.range(known..).cloned().collect();
        hosted.checked = entries.last().map_or(hosted.checked, |last| last.index);
        entries.iter().for_each(|entry| self.committed(at, group, entry));
    }

    fn committed(&mut self, at: usize, group: GroupId, entry: &Entry) {
        let number = self.hosts[at].number;
        self.in_force.get_mut(&group).expect("every group has members").committed(entry.position());
        let ledger = self.ledgers.get_mut(&group).expect("every group has a ledger");
        match ledger.committed(number, entry) {
            Err(violation) => self.judge(Err(violation)),
            Ok(None) => {}
            Ok(Some(answer)) => {
                self.situations.count(Situation::Committed);
                let request = M::request_of(&entry.payload);
                if self.clients.reused.contains(&entry.payload) {
                    self.situations.count(Situation::IdReused);
                    let refused = M::refuses_reuse(answer.as_ref()).unwrap_or(true);
                    let verdict = self.checks.exactly_once.reused(
                        group,
                        request,
                        entry.index,
                        answer.as_ref(),
                        refused,
                    );
                    return self.judge(verdict);
                }
                if self.checks.exactly_once.effect(group, (request.client, request.serial)).is_some() {
                    self.situations.count(Situation::Repeated);
                }
                if answer.is_none() {
                    self.situations.count(Situation::RefusedAsOver);
                }
                let verdict = self.checks.exactly_once.executed(group, request, entry.index, answer.as_ref());
                self.judge(verdict);
            }
        }
    }

    fn on_role(&mut self, at: usize, group: GroupId, report: RoleReport) {
        let Some(process) = &self.hosts[at].process else { return };
        let Some(replica) = process.node().replica(group).map(kotoba_db_cluster::raft::Replica::id) else {
            return;
        };
        let detail = self.role_detail(at, group);
        self.show(Kind::Role, at, detail, || match report.leader {
            Some(leader) if leader != replica => {
                format!("{group} {replica} {:?} in {} of {leader}", report.role, report.term)
            }
            _ => format!("{group} {replica} {:?} in {}", report.role, report.term),
        });
        if report.role != RoleKind::Leader {
            if self.leaders.get(&group) == Some(&(at, report.term)) {
                self.situations.count(Situation::SteppedDown);
            }
            return;
        }
        self.situations.count(Situation::Elected);
        self.leaders.insert(group, (at, report.term));
        self.after_election(at, group);
    }

    fn on_members(&mut self, at: usize, group: GroupId, members: &Configuration) {
        let process = self.hosts[at].process.as_ref().expect("it has just been stepped");
        let Some(replica) = process.node().replica(group) else { return };
        let leads = replica.role().role == RoleKind::Leader;
        let new = ConfigurationEntry {
            index: replica.status().configuration_index,
            configuration: members.clone(),
        };
        let index = new.index;
        let before = self.configurations.insert((at, group), new);
        let Some(before) = before else { return };
        if index < before.index {
            self.situations.count(Situation::MembersRolledBack);
        }
        let before = before.configuration;
        if before == *members {
            return;
        }
        if leads {
            self.situations.count(Situation::MembersChanged);
            self.maybe_end(at, Topic::Operator);
            let holds =
                |voter| self.host_of(group, voter).is_none_or(|at| self.hosts[at].holds(group, GENESIS));
            let verdict = member_changes::promoted(group, &before, members, holds);
            self.judge(verdict);
            let verdict = member_changes::within_reach(group, &before, members, |voter| {
                // It is unknown when the leader noticed the loss of a wiped voter.
                self.host_of(group, voter).is_none_or(|other| other == at || self.was_heard(other, at))
            });
            self.judge(verdict);
            if members.is_joint() {
                self.situations.count(Situation::JointChange);
            }
        }
        let role = self.role_detail(at, group);
        self.show(Kind::Members, at, role, || format!("{group} has members {members:?}"));
    }

    /// Whether a leader may still consider a host reachable, with a generous margin.
    fn was_heard(&self, from: usize, by: usize) -> bool {
        let (election, hibernation) = (self.profile.election, self.profile.hibernation);
        let patience = 2 * election + hibernation.unwrap_or_default() + Duration::from_secs(1);
        self.now <= self.network.heard(from, by) + nanos(patience)
    }

    /// Notifies a host that another one's connections closed.
    pub(super) fn close(&mut self, at: usize, peer: PeerId) {
        let follows = |process: &Process<M>, group| {
            let leader = process.node().replica(group)?.role().leader?;
            (process.node().peer_of(group, leader) == Some(peer)).then_some(group)
        };
        let process = self.hosts[at].process.as_ref();
        let bereaved: Vec<GroupId> = process
            .into_iter()
            .flat_map(|process| process.groups.keys().filter_map(|&group| follows(process, group)))
            .collect();
        self.input(at, NodeInput::PeerClosed(peer));
        for group in bereaved {
            let Some((replica, now)) = self.hosts[at].replica(group, self.now) else { continue };
            let verdict = pre_vote::told_of_end(group, replica, now.monotonic);
            self.judge(verdict);
        }
    }

    /// May kill a process right after a step that others must learn of.
    fn maybe_end(&mut self, at: usize, topic: Topic) {
        let (number, life) = (self.hosts[at].number, self.hosts[at].life);
        if self.choices.chance(topic, number, self.profile.process.aimed_crashes) {
            let wait = self.choices.below(topic, number, MOMENTS_NANOS);
            self.agenda.plan(self.now + wait, Event::Kill { host: at, life });
        }
    }

    /// May inject a fault right after an election: the new leader dies, or gets a membership change.
    fn after_election(&mut self, at: usize, group: GroupId) {
        self.maybe_end(at, Topic::Elected);
        let (number, life) = (self.hosts[at].number, self.hosts[at].life);
        if self.choices.chance(Topic::Operator, number, self.profile.administration.impatience) {
            let wait = self.choices.below(Topic::Operator, number, MOMENTS_NANOS);
            self.agenda.plan(self.now + wait, Event::Hasty { host: at, life, group });
        }
    }
}

/// The delay of a crash that is aimed at a write in flight.
const AIMED_NANOS: u64 = 90_000;
/// The maximum delay of a fault that follows an election.
const MOMENTS_NANOS: u64 = 3_000_000;
