//! No replica panics on any message, or on any late or duplicate completion from the embedder.

use std::time::Duration;

use kotoba_db_cluster::raft::{
    Append, AppendOutcome, AppendReply, Body, BootEpoch, BuiltSnapshot, CampaignReason, Configuration,
    Configurations, Delegate, EntryRange, Heartbeat, HeartbeatReply, Index, Input, Instant, Message, Now,
    Output, Position, Promise, ReadId, ReadIndex, ReadIndexId, ReadIndexReply, ReadMode, ReplicaId,
    RequestVote, RequestVoteReply, RoleKind, Round, SnapshotChunk, SnapshotDescriptor, SnapshotId,
    SnapshotMeta, SnapshotReply, Term, TermRuns, TimeoutNow, VoteKind, WriteToken,
};
use proptest::prelude::*;

use crate::shell::{self, Cargo, Entry, Payload, Shell, Wire};

const OWN: ReplicaId = ReplicaId(1);

/// Small numbers collide with the replica's own, and large ones test for overflow.
fn number() -> impl Strategy<Value = u64> {
    prop_oneof![20 => 0..12u64, 1 => Just(1 << 62), 1 => Just(u64::MAX), 1 => any::<u64>()]
}

fn position() -> impl Strategy<Value = Position> {
    (number(), number()).prop_map(|(index, term)| Position::new(Index(index), Term(term)))
}

fn configuration() -> impl Strategy<Value = Configuration> {
    let ids = || prop::collection::vec((1..7u64).prop_map(ReplicaId), 0..4);
    (ids(), ids(), ids(), ids(), any::<(bool, bool, bool)>()).prop_map(
        |(voters, outgoing, learners, witnesses, (auto_leave, tidy, lone_copy))| {
            let mut configuration =
                Configuration { voters, outgoing, learners, auto_leave, witnesses, lone_copy };
            if tidy {
                configuration.outgoing.clear();
                configuration.learners.clear();
                configuration.voters.push(ReplicaId(2));
                configuration.voters.sort_unstable();
                configuration.voters.dedup();
                configuration.witnesses.truncate(1);
                let voters = configuration.voters.clone();
                configuration.witnesses.retain(|witness| voters.contains(witness));
            }
            configuration
        },
    )
}

fn append() -> impl Strategy<Value = (Body, Vec<Payload>)> {
    let runs = prop::collection::vec((0..4u64, 0..3u64), 0..4);
    let numbers = (number(), number(), number(), number());
    (position(), runs, configuration(), prop::option::of(0..4usize), numbers).prop_map(
        |(prev, steps, configuration, at, (commit, round, first, bytes))| {
            let (mut runs, mut last) = (TermRuns::default(), prev);
            for (count, rise) in steps {
                last.index = Index(last.index.0.saturating_add(count));
                last.term = Term(last.term.0.saturating_add(rise));
                let _room = runs.push(last);
            }
            // Usually the entries follow `prev`.
            let first = if first < 11 { Index(prev.index.0.saturating_add(1)) } else { Index(first) };
            let entries = EntryRange { first, bytes, runs };
            let count = last.index.0.saturating_sub(prev.index.0).min(64);
            let mut payloads = vec![Payload::Empty; usize::try_from(count).expect("few")];
            if let Some(slot) = at.and_then(|at| payloads.get_mut(at))
                && configuration.check().is_ok()
            {
                *slot = Payload::Members(configuration);
            }
            let configurations = Configurations::default();
            let round = Round(round);
            let (commit, created, without_payloads) = (Index(commit), None, bytes == 7);
            let append = Append { prev, entries, configurations, commit, round, created, without_payloads };
            (Body::Append(append), payloads)
        },
    )
}

fn chunk() -> impl Strategy<Value = Body> {
    (position(), configuration(), number(), number(), 0..3u64, 0..5u8).prop_map(
        |(position, configuration, offset, length, bytes, way)| {
            let meta = SnapshotMeta { position, configuration };
            if bytes == 0 {
                return Body::LogStart(Box::new(meta));
            }
            let snapshot = SnapshotDescriptor { id: SnapshotId(1), meta, bytes: bytes * 8 };
            let delegated = way > 1;
            let (offset, length) = (offset & !7, length & !7);
            let chunk = Box::new(SnapshotChunk { snapshot, offset, length, delegated });
            match way {
                0..=2 => Body::SnapshotChunk(chunk),
                3 => Body::Delegate(Box::new(Delegate::Send { to: ReplicaId(offset % 5), chunk })),
                _ => {
                    let index = position.index;
                    let built = (length > 2).then_some(BuiltSnapshot { id: SnapshotId(1), index, bytes });
                    Body::Delegate(Box::new(match bytes {
                        1 => Delegate::Prepare { at_least: index },
                        _ => Delegate::Ready(built),
                    }))
                }
            }
        },
    )
}

fn read_index_id(boot: u64, number: u64) -> ReadIndexId {
    ReadIndexId { boot: BootEpoch(boot), number }
}

fn body() -> impl Strategy<Value = (Body, Vec<Payload>)> {
    let ballot = prop_oneof![Just(VoteKind::PreVote), Just(VoteKind::Vote)];
    let small = (ballot, number(), position(), any::<bool>(), number(), number(), 0..10u8).prop_map(
        |(ballot, term, position, granted, a, b, kind)| {
            let (campaign_term, index) = (Term(term), Index(a));
            let verified = granted.then_some(Index(b));
            match kind {
                0 => Body::RequestVote(RequestVote {
                    ballot,
                    campaign_term,
                    last: position,
                    reason: if granted { CampaignReason::LeaderLost } else { CampaignReason::Transfer },
                }),
                1 => Body::RequestVoteReply(RequestVoteReply { ballot, campaign_term, granted }),
                2 => Body::AppendReply(AppendReply {
                    outcome: AppendOutcome::Accepted(index),
                    round: Round(b),
                }),
                3 => Body::AppendReply(AppendReply {
                    outcome: AppendOutcome::Rejected { prev: index, hint: position },
                    round: Round(b),
                }),
                4 => Body::Heartbeat(Heartbeat {
                    commit: index,
                    round: Round(b),
                    sent: Index(term),
                    silence: Duration::from_nanos(b),
                    promise: Promise::from_millis(b as u32),
                }),
                5 => Body::HeartbeatReply(HeartbeatReply { round: Round(a), verified, promised: granted }),
                6 => Body::ReadIndex(ReadIndex { id: read_index_id(a, b), mode: ReadMode::Lease }),
                7 => Body::ReadIndexReply(ReadIndexReply { id: read_index_id(a, b), index: verified }),
                8 => Body::TimeoutNow(TimeoutNow { last: position }),
                _ => Body::SnapshotReply(SnapshotReply { position, next_offset: a }),
            }
        },
    );
    prop_oneof![
        3 => small.prop_map(|body| (body, Vec::new())),
        2 => append(),
        1 => chunk().prop_map(|body| (body, Vec::new())),
    ]
}

#[derive(Clone, Debug)]
enum Step {
    Hear { from: u64, term: u64, body: Body, payloads: Vec<Payload> },
    Persisted(u64),
    WriteAll,
    Wait(u64),
    Propose,
    Local(Input),
    Stored(u64),
}

fn step() -> impl Strategy<Value = Step> {
    let hear = (1..6u64, number(), body()).prop_map(|(from, term, (mut body, payloads))| {
        // Makes well-formed messages more likely.
        if let (Body::RequestVote(ask), true) = (&mut body, term < 12) {
            ask.campaign_term = if ask.ballot == VoteKind::PreVote { Term(term + 1) } else { Term(term) };
        }
        Step::Hear { from, term, body, payloads }
    });
    let local = (number(), position(), 1..6u64, 0..7u8).prop_map(|(number, position, id, kind)| {
        Step::Local(match kind {
            5 if number < 6 => Input::Read { read: ReadId(number), mode: ReadMode::Lease },
            0 => Input::Compact { index: Index(number), keep_bytes: 0, most_bytes: number },
            1 => Input::SnapshotDamaged(position),
            2 => Input::GatherFailed { to: ReplicaId(id), index: Index(number) },
            3 => Input::Unreachable(ReplicaId(id)),
            4 => Input::Campaign,
            5 => Input::TransferLeadership((number > 3).then_some(ReplicaId(id))),
            _ => Input::DiskFull(number > 6),
        })
    });
    prop_oneof![
        12 => hear,
        2 => number().prop_map(Step::Persisted),
        4 => Just(Step::WriteAll),
        3 => (0..2000u64).prop_map(Step::Wait),
        1 => Just(Step::Propose),
        2 => local,
        2 => number().prop_map(Step::Stored),
    ]
}

struct Victim {
    shell: Shell,
    now: u64,
    arrived: Vec<Position>,
    roles: Vec<RoleKind>,
}

impl Victim {
    fn clock(&self) -> Now {
        Now { monotonic: Instant(self.now * 1_000_000), wall: None }
    }

    fn take(&mut self, outputs: Vec<Output>) {
        for output in outputs {
            match output {
                Output::StoreChunk { chunk, .. } => self.arrived.push(chunk.snapshot.meta.position),
                Output::RoleChanged(report) => self.roles.push(report.role),
                _ => {}
            }
        }
    }

    fn input(&mut self, input: Input) {
        let now = self.clock();
        let outputs = self.shell.handle(now, input);
        self.take(outputs);
    }

    fn write_all(&mut self) {
        while self.shell.writes_pending() > 0 {
            if let Some(token) = self.shell.write_one() {
                self.input(Input::Persisted { token, result: Ok(()) });
            }
        }
        let _applied = self.shell.apply();
        self.shell.sync_state();
        self.input(Input::Applied(self.shell.state.applied));
    }

    fn step(&mut self, step: Step) {
        let now = self.clock();
        match step {
            Step::Hear { from, term, mut body, payloads } => {
                if let Body::Append(append) = &mut body {
                    // Usually the message suits the replica's kind, witness or not.
                    append.without_payloads ^= self.shell.witness;
                }
                let message = Message { from: ReplicaId(from), to: OWN, term: Term(term), body };
                let cargo = match &message.body {
                    Body::SnapshotChunk(chunk) => {
                        let applied = chunk.snapshot.meta.position.index;
                        let state = shell::State { applied, ..shell::State::default() };
                        Cargo::Chunk(state.into())
                    }
                    Body::Append(append) if !append.entries.is_empty() => {
                        let entries = payloads.into_iter().map(|payload| Entry { term: Term(0), payload });
                        Cargo::Entries(entries.collect())
                    }
                    _ => Cargo::None,
                };
                let outputs = self.shell.receive(now, Wire { message, cargo });
                self.take(outputs);
            }
            Step::Persisted(sequence) => {
                // A token from an earlier incarnation, or one that was never issued.
                let token = WriteToken { boot: BootEpoch(7), sequence };
                self.input(Input::Persisted { token, result: Ok(()) });
            }
            Step::WriteAll => self.write_all(),
            Step::Wait(millis) => {
                self.now += millis;
                self.input(Input::Tick);
            }
            Step::Propose => {
                let outputs = self.shell.propose(now, &[1, 2]);
                self.take(outputs);
            }
            // An embedder compacts only what is durable.
            Step::Local(Input::Compact { .. }) => {
                let index = self.shell.disk.state.applied;
                self.input(Input::Compact { index, keep_bytes: 0, most_bytes: u64::MAX });
            }
            Step::Local(input) => self.input(input),
            Step::Stored(next_offset) => {
                if let Some(position) = self.arrived.last().copied() {
                    self.input(Input::ChunkStored { position, next_offset: next_offset & !7 });
                }
            }
        }
    }
}

fn role() -> impl Strategy<Value = RoleKind> {
    prop_oneof![Just(RoleKind::Follower), Just(RoleKind::Candidate), Just(RoleKind::Leader)]
}

/// One of three replicas, brought into a role by valid messages.
fn victim(role: RoleKind) -> Victim {
    victim_of(role, &[])
}

/// The same where some of the three are witnesses.
fn victim_of(role: RoleKind, witnesses: &[ReplicaId]) -> Victim {
    let mut voters = Configuration::of_voters((1..=3).map(ReplicaId)).expect("voters make a group");
    voters.witnesses = witnesses.to_vec();
    voters.lone_copy = !witnesses.is_empty();
    let mut shell = Shell::genesis(OWN, 5, voters);
    shell.witness = witnesses.contains(&OWN);
    shell.start(Now::default()).expect("a new group's member starts");
    let mut victim = Victim { shell, now: 2_000, arrived: Vec::new(), roles: Vec::new() };
    if role != RoleKind::Follower {
        victim.input(Input::Campaign);
        for ballot in [VoteKind::PreVote, VoteKind::Vote] {
            victim.write_all();
            if ballot == VoteKind::Vote && role != RoleKind::Leader {
                break;
            }
            let term = victim.shell.replica().status().role.term;
            let campaign_term = Term(2);
            let reply = RequestVoteReply { ballot, campaign_term, granted: true };
            let (from, body) = (ReplicaId(2), Body::RequestVoteReply(reply));
            victim.step(Step::Hear { from: from.0, term: term.0, body, payloads: Vec::new() });
        }
    }
    assert_eq!(victim.shell.replica().status().role.role, role);
    victim
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1500, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_message_and_no_completion_panics(start in role(), steps in prop::collection::vec(step(), 1..60)) {
        let mut victim = victim(start);
        for step in steps {
            victim.step(step);
        }
        let status = victim.shell.replica().status();
        prop_assert!(status.commit <= status.last.index && status.role.role != RoleKind::Faulted);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn nothing_panics_a_witness_or_its_leader(witness in 1..4u64, steps in prop::collection::vec(step(), 1..60)) {
        let witness = ReplicaId(witness);
        let start = if witness == OWN { RoleKind::Follower } else { RoleKind::Leader };
        let mut victim = victim_of(start, &[witness]);
        for step in steps {
            victim.step(step);
        }
        let status = victim.shell.replica().status();
        prop_assert!(status.commit <= status.last.index && status.role.role != RoleKind::Faulted);
        let led = victim.roles.iter().any(|role| *role != RoleKind::Follower);
        prop_assert!(!led || witness != OWN, "a witness stood for election");
    }
}

/// No reply goes to the leader of a later term before that term is durable.
#[test]
fn an_answer_to_a_chunk_waits_for_its_term() {
    let mut victim = victim(RoleKind::Follower);
    let position = Position::new(Index(1), Term(1));
    let configuration = Configuration::of_voters((1..=3).map(ReplicaId)).expect("voters make a group");
    let meta = SnapshotMeta { position, configuration };
    let snapshot = SnapshotDescriptor { id: SnapshotId(1), meta, bytes: 8 };
    let body =
        Body::SnapshotChunk(Box::new(SnapshotChunk { snapshot, offset: 0, length: 8, delegated: false }));
    let message = Message { from: ReplicaId(2), to: OWN, term: Term(7), body };
    let state = shell::State { applied: Index(1), ..shell::State::default() };
    let wire = Wire { message, cargo: Cargo::Chunk(state.into()) };
    let at_once = victim.shell.receive(victim.clock(), wire);
    assert!(!at_once.iter().any(|output| matches!(output, Output::Send(_))), "{at_once:?}");
    let token = victim.shell.write_one().expect("the term is written");
    let later = victim.shell.complete(victim.clock(), token);
    let answered = later.iter().any(|output| {
        matches!(output, Output::Send(Message { body: Body::AppendReply(_), term: Term(7), .. }))
    });
    assert!(answered, "{later:?}");
}

/// Votes do not count while the candidacy is not durable, since they cannot have been requested.
#[test]
fn votes_do_not_count_before_the_candidacy_is_durable() {
    let mut victim = victim(RoleKind::Follower);
    victim.input(Input::Campaign);
    let vote = |victim: &mut Victim, from: u64, ballot| {
        let term = victim.shell.replica().status().role.term.0;
        let body = Body::RequestVoteReply(RequestVoteReply { ballot, campaign_term: Term(2), granted: true });
        victim.step(Step::Hear { from, term, body, payloads: Vec::new() });
        victim.shell.replica().status().role.role
    };
    assert_eq!(vote(&mut victim, 2, VoteKind::PreVote), RoleKind::Candidate);
    assert_eq!(vote(&mut victim, 2, VoteKind::Vote), RoleKind::Candidate);
    assert_eq!(vote(&mut victim, 3, VoteKind::Vote), RoleKind::Candidate);
    victim.write_all();
    assert_eq!(victim.shell.replica().status().role.role, RoleKind::Candidate);
    assert_eq!(vote(&mut victim, 3, VoteKind::Vote), RoleKind::Leader);
}

/// A single message with a term near the maximum would leave no terms for elections.
#[test]
fn a_huge_term_is_approached_in_bounded_steps() {
    let mut victim = victim(RoleKind::Leader);
    let far = 1 << 61;
    for steps in 1..4_u64 {
        let body =
            Body::AppendReply(AppendReply { outcome: AppendOutcome::Accepted(Index(1)), round: Round(0) });
        victim.step(Step::Hear { from: 2, term: far, body, payloads: Vec::new() });
        victim.write_all();
        let role = victim.shell.replica().status().role;
        assert_eq!((role.role, role.term), (RoleKind::Follower, Term(2 + (steps << 32))));
    }
    victim.input(Input::Campaign);
    for ballot in [VoteKind::PreVote, VoteKind::Vote] {
        let term = victim.shell.replica().status().role.term.0;
        let campaign_term = Term(2 + (3 << 32) + 1);
        let body = Body::RequestVoteReply(RequestVoteReply { ballot, campaign_term, granted: true });
        victim.step(Step::Hear { from: 3, term, body, payloads: Vec::new() });
        victim.write_all();
    }
    assert_eq!(victim.shell.replica().status().role.role, RoleKind::Leader);
}

/// Adding such a size to that of the log would overflow.
#[test]
fn a_message_whose_size_would_overflow_is_dropped() {
    let mut victim = victim(RoleKind::Follower);
    let mut runs = TermRuns::one(Position::new(Index(2), Term(1)));
    assert!(runs.push(Position::new(Index(3), Term(2))));
    let entries = EntryRange { first: Index(2), bytes: u64::MAX, runs };
    let prev = Position::new(Index(1), Term(1));
    let (commit, round) = (Index(1), Round(1));
    let (configurations, created, without_payloads) = (Configurations::default(), None, false);
    let append = Append { prev, entries, configurations, commit, round, created, without_payloads };
    let payloads = vec![Payload::Empty; 2];
    victim.step(Step::Hear { from: 2, term: 2, body: Body::Append(append), payloads });
    let status = victim.shell.replica().status();
    assert_eq!((status.last.index, status.counters.hostile), (Index(1), 1));
}

/// The log of an idle group holds little but configuration changes.
#[test]
fn an_append_may_hold_many_configuration_changes() {
    let mut victim = victim(RoleKind::Follower);
    let members = |last: u64| Configuration::of_voters((1..=last).map(ReplicaId)).expect("voters");
    let payloads: Vec<_> = (0..200).map(|at| Payload::Members(members(2 + at % 2))).collect();
    let runs = TermRuns::one(Position::new(Index(201), Term(2)));
    let entries = EntryRange { first: Index(2), bytes: 0, runs };
    let prev = Position::new(Index(1), Term(1));
    let (commit, round) = (Index(1), Round(1));
    let (configurations, created, without_payloads) = (Configurations::default(), None, false);
    let append = Append { prev, entries, configurations, commit, round, created, without_payloads };
    victim.step(Step::Hear { from: 2, term: 2, body: Body::Append(append), payloads });
    let status = victim.shell.replica().status();
    assert_eq!((status.last.index, status.counters.hostile), (Index(201), 0));
}

/// A reply about another snapshot of the same position may acknowledge a part of a chunk.
#[test]
fn no_chunk_is_sent_that_ends_beyond_the_window() {
    let mut victim = victim(RoleKind::Leader);
    let (position, follower) = (Position::new(Index(2), Term(2)), ReplicaId(3));
    let reply = |victim: &mut Victim, from, outcome| {
        let body = Body::AppendReply(AppendReply { outcome, round: Round(0) });
        victim.step(Step::Hear { from, term: 2, body, payloads: Vec::new() });
    };
    victim.write_all();
    reply(&mut victim, 2, AppendOutcome::Accepted(position.index));
    victim.shell.apply();
    victim.shell.sync_state();
    victim.input(Input::Applied(position.index));
    victim.input(Input::Compact { index: position.index, keep_bytes: 0, most_bytes: 0 });
    victim.write_all();
    let built = victim.shell.build_snapshot(SnapshotId(1), 1 << 30);
    victim.input(Input::SnapshotBuilt(Some(built)));
    reply(&mut victim, follower.0, AppendOutcome::Rejected { prev: Index(1), hint: Position::ZERO });
    // The other follower declines to send the snapshot in the leader's place.
    let body = Body::Delegate(Box::new(Delegate::Ready(None)));
    victim.step(Step::Hear { from: 2, term: 2, body, payloads: Vec::new() });
    let chunk_bytes = victim.shell.limits.snapshot_chunk_bytes;
    for (next_offset, chunks) in [(chunk_bytes / 2, 0), (chunk_bytes, 1)] {
        let body = Body::SnapshotReply(SnapshotReply { position, next_offset });
        let message = Message { from: follower, to: OWN, term: Term(2), body };
        let outputs = victim.shell.receive(victim.clock(), Wire { message, cargo: Cargo::None });
        let is_chunk =
            |output: &&Output| matches!(output, Output::Send(Message { body: Body::SnapshotChunk(_), .. }));
        assert_eq!(outputs.iter().filter(is_chunk).count(), chunks, "{outputs:?}");
    }
}
