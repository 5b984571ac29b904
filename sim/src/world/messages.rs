//! Message delivery: messages are checked when sent, get their payloads attached, may be lost or delayed, and are handled.

use kotoba_db_cluster::{
    host::engine::{Content, Envelope},
    multiraft::{GroupMessage, NodeOutput},
    raft::{Body, GroupId, Index, Message, PeerId, Position, ReplicaId},
    storage::wal::{Entry, GatherError},
};

use super::{
    World,
    event::Event,
    host::Damage,
    lifecycle::CLUSTER,
    network::{Fate, nanos},
    packet::Packet,
};
use crate::{
    check::{
        Check,
        hearing::Hearing,
        log_matching,
        lost_acknowledgements::{self, counted},
        pre_vote, promise, transfer,
    },
    choice::Topic,
    history::TrueTime,
    machine::StateMachine,
    situations::Situation,
    trace::Kind,
};

/// Chance that a `TimeoutNow` is delayed for long.
const OVERDUE_WISHES: u32 = 300;
/// A message that travels longer than this is late.
const LATE_NANOS: u64 = 1_000_000;

impl<M: StateMachine> World<M> {
    pub(super) fn check_promise(&mut self, at: usize, group: GroupId, message: &Message) {
        self.release_held(at, group, message);
        self.checks.said.note(group, message);
        let host = &self.hosts[at];
        let process = host.process.as_ref().expect("it has just been stepped");
        let encouraged = process.node().replica(group).map_or(Ok(()), |replica| {
            let since = |asked| host.clock.now(self.now).monotonic.since(asked);
            let waits = || process.oldest_write(group).map(since);
            pre_vote::encouraged(group, replica, message, waits)?;
            pre_vote::asked(group, replica, message, waits)
        });
        let verdict = match process.storage.log.writer.durable(group) {
            Some(durable) => promise::sent(group, message, durable),
            None => Ok(()),
        };
        let start = process.node().replica(group).map(|replica| replica.status().start.index);
        let acknowledged = match (start, process.storage.log.writer.durable(group)) {
            (Some(start), Some((_, _, entries))) if host.damage != Damage::None => {
                promise::acknowledged(group, message, start, entries)
            }
            _ => Ok(()),
        };
        let replica = process.node().replica(group);
        let offered = replica.map_or(Ok(()), |replica| transfer::offered(group, replica, message));
        let relied_on = if host.is_damaged(group) { promise::damaged(group, message) } else { Ok(()) };
        let has_room = if host.disk_full { pre_vote::asked_without_room(group, message) } else { Ok(()) };
        let resent = self.checks.resending.sent(self.now, group, message, nanos(self.profile.heartbeat));
        self.judge(offered);
        self.judge(relied_on);
        self.judge(has_room);
        self.judge(encouraged);
        self.judge(verdict);
        self.judge(acknowledged);
        self.judge(resent);
    }

    pub(super) fn send(&mut self, at: usize, peer: PeerId, message: GroupMessage) {
        self.check_promise(at, message.group, &message.message);
        // Entries on disk are read concurrently, and may be gone by then.
        let late = matches!(&message.message.body, Body::Append(append) if !append.entries.is_empty())
            && self.choices.chance(Topic::Tardy, self.hosts[at].number, self.profile.late_reads.0);
        if late {
            let longest = nanos(self.profile.late_reads.1);
            let wait = self.choices.below(Topic::Scheduling, self.hosts[at].number, longest);
            let life = self.hosts[at].life;
            self.agenda
                .plan(self.now + wait, Event::Gather { host: at, life, peer, message: Box::new(message) });
        } else {
            self.gather(at, peer, message);
        }
    }

    /// Has the layer attach a message's entries or chunk, and send it.
    pub(super) fn gather(&mut self, at: usize, peer: PeerId, message: GroupMessage) {
        let (group, process) = (message.group, self.process(at));
        match &message.message.body {
            Body::Append(append) if !append.entries.is_empty() => {
                let positions: Option<Vec<Position>> =
                    match process.engine.log().gather(group, append.entries.first, &append.entries.runs) {
                        Ok(entries) => Some(entries.iter().map(Entry::position).collect()),
                        Err(GatherError::OnDisk(plan)) => {
                            let on_disk = plan.reads.iter().map(|read| read.position);
                            Some(on_disk.chain(plan.tail.iter().map(Entry::position)).collect())
                        }
                        Err(GatherError::Gone | GatherError::Damaged) => None,
                    };
                match positions {
                    Some(positions) => {
                        self.judge(log_matching::gathered(group, &append.entries.runs, &positions));
                    }
                    None => self.restart_spoilt(at),
                }
            }
            Body::SnapshotChunk(chunk) if !process.built.contains(&chunk.snapshot.id) => {
                return self.fail(Check::Assertion, "a chunk is sent of a snapshot nobody built");
            }
            Body::SnapshotChunk(chunk) if chunk.delegated => {
                self.situations.count(Situation::SnapshotDelegated);
            }
            _ => {}
        }
        self.pass_on(at, NodeOutput::Send { peer, message });
    }

    /// Sends a packet through the codec. Without host faults only entries are encoded, which finds the configurations among them. They keep
    /// their sender's size estimate, as with an embedder that has no codec.
    pub(super) fn send_envelope(&mut self, at: usize, mut envelope: Envelope) {
        let estimate = appended_bytes(&mut envelope).copied();
        if M::HOST_FAULTS || estimate.is_some() {
            envelope = match Envelope::decode(envelope.encode(CLUSTER).into(), CLUSTER, envelope.to) {
                Ok(decoded) => decoded,
                Err(error) => return self.fail(Check::Assertion, format!("{error}: {envelope:?}")),
            };
        }
        if let Some((bytes, estimate)) =
            appended_bytes(&mut envelope).zip(estimate).filter(|_| !M::HOST_FAULTS)
        {
            *bytes = estimate;
        }
        self.transmit(at, envelope.to, Packet { from: envelope.from, content: envelope.content });
    }

    fn transmit(&mut self, from: usize, peer: PeerId, packet: Packet) {
        let Some(&to) = self.peers.get(&peer) else { return };
        if packet.replicates() && self.replication_fails(from, to) {
            self.situations.count(Situation::MessageLost);
            return self.show_packet(Kind::Lost, (from, to), self.now, &packet);
        }
        if self.maybe_hold((from, to), &packet) {
            return;
        }
        let fate = self.network.send(self.now, &mut self.choices, &self.profile.network, (from, to));
        match fate {
            Fate::Lost => {
                self.situations.count(Situation::MessageLost);
                self.show_packet(Kind::Lost, (from, to), self.now, &packet);
            }
            Fate::Held => self.network.hold((from, to), packet),
            Fate::Arrives(first, again) => {
                let first = first + self.overdue(&packet);
                if let Some(again) = again {
                    self.situations.count(Situation::MessageRepeated);
                    let packet = packet.clone();
                    self.agenda
                        .plan(self.now + again, Event::Deliver { from, to, peer, sent: self.now, packet });
                }
                if first > LATE_NANOS {
                    self.situations.count(Situation::MessageOvertaken);
                }
                self.agenda.plan(self.now + first, Event::Deliver { from, to, peer, sent: self.now, packet });
            }
        }
    }

    /// May delay a `TimeoutNow` until after the leader has abandoned the transfer.
    fn overdue(&mut self, packet: &Packet) -> u64 {
        let wish = packet.is_wish() && self.profile.administration.transfers > 0;
        if !wish || !self.choices.chance(Topic::Transfer, 0, OVERDUE_WISHES) {
            return 0;
        }
        self.choices.below(Topic::Transfer, 0, 3 * nanos(self.profile.election))
    }

    fn replication_fails(&mut self, from: usize, to: usize) -> bool {
        let failed = u64::from(self.profile.network.failed_replication);
        let number = self.network.number(from, to);
        failed > 0 && (1..=failed).contains(&self.choices.below(Topic::Message, number, 1_000_000))
    }

    /// A message arrives.
    pub(super) fn deliver(&mut self, from: usize, to: usize, sent: u64, packet: Packet) {
        self.show_packet(Kind::Message, (from, to), sent, &packet);
        self.checks.said.forget();
        self.network.hear(self.now, from, to);
        let envelope = Envelope { from: packet.from, to: self.hosts[to].peer, content: packet.content };
        match &envelope.content {
            Content::Heartbeats(pulse) => {
                let mut heard = std::mem::take(&mut self.heard);
                for GroupMessage { group, message } in &pulse.messages {
                    heard.push((*group, self.begin_hearing(to, *group, message)));
                }
                self.call(to, |engine, _| engine.receive(envelope));
                for (group, hearing) in heard.drain(..) {
                    self.check_heard(to, group, hearing);
                    self.check_group(to, group);
                }
                self.heard = heard;
            }
            Content::Message(message, _) => {
                let (group, message) = (message.group, &message.message);
                let aimed = matters(&message.body);
                let hearing = self.begin_hearing(to, group, message);
                let said = message.from;
                let answers = matches!(message.body, Body::AppendReply(_));
                let counted = answers.then(|| self.counted(to, group, said)).flatten();
                self.call(to, |engine, _| engine.receive(envelope));
                self.check_heard(to, group, hearing);
                if let Some(counted) = counted {
                    self.check_losses(to, group, (said, counted), sent);
                }
                self.check_group(to, group);
                if aimed {
                    self.maybe_aim(from, to);
                }
            }
        }
    }

    /// Captures a replica's state before it handles a message.
    fn begin_hearing(&mut self, at: usize, group: GroupId, message: &Message) -> Option<Hearing> {
        let host = &mut self.hosts[at];
        let process = host.process.as_mut()?;
        let answers = matches!(message.body, Body::RequestVoteReply(_));
        let pre_vote = answers.then(|| self.checks.pre_votes.entry((at, group)).or_default());
        let hearing = Hearing::begin(process.node(), group, message, pre_vote)?;
        let (replica, hosted) = (process.engine.node().replica(group)?, process.groups.get_mut(&group)?);
        if comes_from_leader(&message.body) || replica.is_at_rest() {
            hosted.led_at = self.now;
        }
        let answers =
            matches!(message.body, Body::AppendReply(_) | Body::HeartbeatReply(_) | Body::SnapshotReply(_));
        // A replica that lacks entries also asks earlier members, whose host may have another replica by now.
        if answers && message.to == replica.id() && message.term == replica.role().term {
            hosted.answered.insert(message.from, self.now);
        }
        let is_free = host.damage == Damage::None
            && !host.disk_full
            && self.now - hosted.led_at > 3 * nanos(self.profile.election);
        Some(hearing.needing(is_free && pre_vote::calls_upon(replica, message)))
    }

    /// Checks a replica after it handled a message.
    fn check_heard(&mut self, at: usize, group: GroupId, hearing: Option<Hearing>) {
        let replica = self.hosts[at].process.as_ref().and_then(|process| process.node().replica(group));
        if let (Some(hearing), Some(replica)) = (hearing, replica) {
            let verdict =
                hearing.end(group, replica, self.checks.pre_votes.get(&(at, group)), &self.checks.said);
            self.judge(verdict);
        }
    }

    /// The match index that a host's leader has for a follower.
    pub(super) fn counted(&self, at: usize, group: GroupId, follower: ReplicaId) -> Option<Index> {
        counted(self.hosts[at].process.as_ref()?.node().replica(group)?, follower)
    }

    /// Checks a leader that handled a reply sent at `sent`. `counted` is the previous match index.
    fn check_losses(
        &mut self,
        at: usize,
        group: GroupId,
        (from, counted): (ReplicaId, Index),
        sent: TrueTime,
    ) {
        if self.counted(at, group, from) == Some(counted) {
            return;
        }
        self.audit_match(at, group, from);
        let replica = self.hosts[at].process.as_ref().and_then(|process| process.node().replica(group));
        let Some(leader) = replica else { return };
        let forgot = self.forgetful.contains(&(group, from));
        let mut repeated = Ok(());
        if self.counted(at, group, from) < Some(counted) {
            self.situations.count(Situation::LossNoticed);
            let now = self.hosts[at].clock.now(self.now);
            repeated = lost_acknowledgements::repeated(group, leader.clone(), (from, counted), now);
        }
        let verdict = self.checks.losses.heard(group, (leader, from), counted, (sent, self.now), forgot);
        self.judge(verdict.and(repeated));
    }

    /// May crash or isolate a host around a critical message.
    fn maybe_aim(&mut self, from: usize, to: usize) {
        let chance = self.profile.process.aimed_crashes;
        let link = self.network.number(from, to);
        if !self.choices.chance(Topic::Aim, link, chance) {
            return;
        }
        match self.choices.below(Topic::Aim, link, 3) {
            0 => self.crash(from),
            1 => self.crash(to),
            // The receiver's next messages are lost.
            _ => self.silence(to, link),
        }
    }
}

/// Whether a crash around this message is of interest.
fn matters(body: &Body) -> bool {
    match body {
        Body::RequestVoteReply(_) | Body::AppendReply(_) | Body::SnapshotReply(_) | Body::TimeoutNow(_) => {
            true
        }
        Body::RequestVote(_)
        | Body::Append(_)
        | Body::Heartbeat(_)
        | Body::HeartbeatReply(_)
        | Body::SnapshotChunk(_)
        | Body::LogStart(_)
        | Body::Delegate(_)
        | Body::ReadIndex(_)
        | Body::ReadIndexReply(_) => false,
    }
}

/// Whether the message shows its receiver that there is a leader.
fn comes_from_leader(body: &Body) -> bool {
    match body {
        Body::SnapshotChunk(chunk) => !chunk.delegated,
        Body::Append(append) => !append.is_repair_response(),
        Body::Heartbeat(_) | Body::LogStart(_) | Body::ReadIndexReply(_) | Body::TimeoutNow(_) => true,
        Body::RequestVote(_)
        | Body::RequestVoteReply(_)
        | Body::AppendReply(_)
        | Body::HeartbeatReply(_)
        | Body::SnapshotReply(_)
        | Body::Delegate(_)
        | Body::ReadIndex(_) => false,
    }
}

/// The size that a packet states for its entries, if it has any.
fn appended_bytes(envelope: &mut Envelope) -> Option<&mut u64> {
    let Content::Message(message, _) = &mut envelope.content else { return None };
    match &mut message.message.body {
        Body::Append(append) if !append.entries.is_empty() => Some(&mut append.entries.bytes),
        _ => None,
    }
}
