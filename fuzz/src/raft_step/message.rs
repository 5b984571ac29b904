//! Well-formed but hostile messages: mostly plausible ones for the replica's current state, with some fields that no correct peer would
//! send.

use std::{rc::Rc, time::Duration};

use kotoba_db_cluster::{
    limits::APPEND_ENTRIES_MAX,
    raft::{
        Append, AppendOutcome, AppendReply, Body, BootEpoch, BuiltSnapshot, CampaignReason, Configuration,
        Configurations, Delegate, EntryRange, Heartbeat, HeartbeatReply, Index, Message, Position, Promise,
        ReadIndex, ReadIndexId, ReadIndexReply, ReadMode, ReplicaId, RequestVote, RequestVoteReply, RoleKind,
        Round, SnapshotChunk, SnapshotDescriptor, SnapshotId, SnapshotMeta, SnapshotReply, Status, Term,
        TermRuns, TimeoutNow, VoteKind,
    },
};

use super::{
    OWN,
    shell::{Cargo, Entry, Payload, Shell, State, Wire},
};
use crate::choices::Choices;

/// Draws a message to the replica in `shell`.
pub(super) fn draw(
    choices: &mut Choices<'_>,
    shell: &Shell,
    arrived: &[(SnapshotDescriptor, u64)],
    built: &[Position],
) -> Wire {
    let status = shell.replica().status();
    let mut liar = Liar { choices, shell, status, arrived, built };
    let from = liar.sender();
    let term = liar.term();
    let (body, cargo) = liar.body(term);
    let to = if liar.choices.once_in(64) { ReplicaId(2) } else { OWN };
    Wire { message: Message { from, to, term, body }, cargo }
}

/// The vote that the replica waits for, from this voter.
pub(super) fn grant(shell: &Shell, from: ReplicaId) -> Wire {
    let role = shell.replica().status().role;
    let (ballot, campaign_term) = match role.role {
        RoleKind::PreCandidate => (VoteKind::PreVote, role.term.next()),
        RoleKind::Follower | RoleKind::Candidate | RoleKind::Leader | RoleKind::Faulted => {
            (VoteKind::Vote, role.term)
        }
    };
    let body = Body::RequestVoteReply(RequestVoteReply { ballot, campaign_term, granted: true });
    Wire { message: Message { from, to: OWN, term: role.term, body }, cargo: Cargo::None }
}

struct Liar<'c, 'b, 's> {
    choices: &'c mut Choices<'b>,
    shell: &'s Shell,
    status: Status,
    arrived: &'s [(SnapshotDescriptor, u64)],
    built: &'s [Position],
}

/// Values at the limits of arithmetic.
const EXTREMES: [u64; 5] = [1 << 62, (1 << 62) + 1, (1 << 63) - 1, u64::MAX - 1, u64::MAX];

impl Liar<'_, '_, '_> {
    fn extreme(&mut self) -> u64 {
        match self.choices.below(6) {
            5 => self.choices.number(),
            at => EXTREMES[usize::try_from(at).expect("small")],
        }
    }

    fn sender(&mut self) -> ReplicaId {
        let leader = self.status.role.leader.filter(|&leader| leader != OWN);
        match (leader, self.choices.below(4)) {
            (Some(leader), 0..=2) => leader,
            (None, 0..=2) => ReplicaId(2),
            (_, _) => ReplicaId(self.choices.below(8)),
        }
    }

    fn term(&mut self) -> Term {
        let now = self.status.role.term.0;
        Term(match self.choices.below(16) {
            0..=10 => now,
            11 => now + 1,
            12 => now + self.choices.below(3),
            13 => self.choices.below(now + 1),
            14 => now.saturating_sub(1),
            _ if self.choices.once_in(8) => self.extreme(),
            _ => now,
        })
    }

    fn index(&mut self) -> Index {
        let Status { start, last, commit, durable, .. } = self.status;
        Index(match self.choices.below(16) {
            0..=5 => last.index.0,
            6 => commit.0,
            7 => start.index.0,
            8 => durable.0,
            9 => last.index.0 + 1,
            10 => commit.0 + 1,
            11 | 12 => self.choices.below(last.index.0 + 3),
            13 => last.index.0 + self.choices.below(5_000),
            14 => 0,
            _ => self.extreme(),
        })
    }

    fn term_at(&self, index: Index) -> Option<Term> {
        let start = self.status.start;
        let held = self.shell.log.get(&index).map(|entry| entry.term);
        held.or_else(|| (start.index == index).then_some(start.term))
    }

    fn position(&mut self) -> Position {
        let index = self.index();
        let held = self.term_at(index);
        let term = match (held, self.choices.below(8)) {
            (Some(term), 0..=5) => term,
            (_, _) => self.term(),
        };
        Position::new(index, term)
    }

    fn round(&mut self) -> Round {
        Round(if self.choices.once_in(16) { self.extreme() } else { self.choices.below(12) })
    }

    fn configuration(&mut self) -> Configuration {
        let mut list = |most: usize| -> Vec<ReplicaId> {
            let count = self.choices.place(most + 1);
            (0..count).map(|_| ReplicaId(1 + self.choices.below(6))).collect()
        };
        let (mut voters, outgoing, learners) = (list(4), list(2), list(2));
        voters.push(ReplicaId(2));
        let mut configuration = Configuration { voters, outgoing, learners, ..Configuration::default() };
        if self.choices.once_in(6) {
            configuration.witnesses = vec![ReplicaId(1 + self.choices.below(6))];
            configuration.lone_copy = true;
        }
        if !self.choices.once_in(6) {
            // Usually normalize it as a correct replica would.
            configuration.outgoing.clear();
            configuration.voters.sort_unstable();
            configuration.voters.dedup();
            let voters = configuration.voters.clone();
            configuration.learners.retain(|learner| !voters.contains(learner));
            configuration.learners.sort_unstable();
            configuration.learners.dedup();
        }
        configuration
    }

    fn body(&mut self, term: Term) -> (Body, Cargo) {
        let leads = self.status.role.role == RoleKind::Leader;
        match self.choices.below(if leads { 25 } else { 16 }) {
            0..=6 => self.append(term),
            7 if self.choices.once_in(3) => (self.read_index_reply(), Cargo::None),
            7 => (self.heartbeat(), Cargo::None),
            8..=10 => self.chunk(term),
            11 | 12 => (self.request_vote(term), Cargo::None),
            13 => (self.request_vote_reply(), Cargo::None),
            14 | 16..=18 => (self.append_reply(), Cargo::None),
            15 if !leads => (Body::TimeoutNow(TimeoutNow { last: self.position() }), Cargo::None),
            15 | 19 | 20 => (self.heartbeat_reply(), Cargo::None),
            21 => (self.read_index(), Cargo::None),
            _ => (self.snapshot_reply(), Cargo::None),
        }
    }

    fn append(&mut self, term: Term) -> (Body, Cargo) {
        let prev = self.position();
        let (mut runs, mut last) = (TermRuns::default(), prev);
        for _ in 0..self.choices.below(5) {
            let count = match self.choices.below(24) {
                0 => self.extreme(),
                1 => APPEND_ENTRIES_MAX - 1 + self.choices.below(3),
                few => few % 4,
            };
            let rise = if self.choices.once_in(12) { self.extreme() } else { self.choices.below(3) };
            let risen = last.term.0.saturating_add(rise);
            let tame = !self.choices.once_in(8);
            last = Position::new(
                Index(last.index.0.saturating_add(count)),
                Term(if tame { risen.min(term.0) } else { risen }),
            );
            let _room = runs.push(last);
        }
        let first =
            if self.choices.once_in(16) { self.index() } else { Index(prev.index.0.saturating_add(1)) };
        let bytes = if self.choices.once_in(16) { self.extreme() } else { self.choices.below(70_000) };
        let entries = EntryRange { first, bytes, runs };
        let count = last.index.0.saturating_sub(prev.index.0).min(APPEND_ENTRIES_MAX);
        let mut payloads = vec![Payload::Empty; usize::try_from(count).expect("few")];
        for _ in 0..self.choices.below(3) {
            if !payloads.is_empty() {
                let at = self.choices.place(payloads.len());
                payloads[at] = Payload::Members(self.configuration());
            }
        }
        let carried = !payloads.is_empty() && !self.choices.once_in(16);
        let append = Append {
            prev,
            entries,
            configurations: Configurations::default(),
            commit: self.index(),
            round: self.round(),
            created: None,
            without_payloads: self.shell.witness != self.choices.once_in(16),
        };
        let entry = |payload| Entry { term: Term(0), payload };
        let cargo =
            if carried { Cargo::Entries(payloads.into_iter().map(entry).collect()) } else { Cargo::None };
        (Body::Append(append), cargo)
    }

    fn chunk(&mut self, term: Term) -> (Body, Cargo) {
        let (snapshot, from) = match self.arrived.last() {
            Some((snapshot, stored)) if !self.choices.once_in(3) => (snapshot.clone(), *stored),
            Some(_) | None => {
                let mut position = self.position();
                if !self.choices.once_in(4) {
                    let ahead = self.status.last.index.0 + self.choices.below(4);
                    position = Position::new(Index(ahead), position.term.min(term));
                }
                let meta = SnapshotMeta { position, configuration: self.configuration() };
                let bytes = if self.choices.once_in(12) { self.extreme() } else { 8 * self.choices.below(4) };
                (SnapshotDescriptor { id: SnapshotId(1), meta, bytes }, 0)
            }
        };
        if self.choices.once_in(if self.shell.witness { 2 } else { 16 }) {
            return (Body::LogStart(Box::new(snapshot.meta)), Cargo::None);
        }
        let offset = if self.choices.once_in(8) { self.extreme() } else { from };
        let length = if self.choices.once_in(8) { self.extreme() } else { 8 };
        let state = State { applied: snapshot.meta.position.index, ..State::default() };
        let cargo = if self.choices.once_in(16) { Cargo::None } else { Cargo::Chunk(Rc::new(state)) };
        let delegated = self.choices.once_in(4);
        let chunk = Box::new(SnapshotChunk { snapshot, offset, length, delegated });
        if !self.choices.once_in(4) {
            return (Body::SnapshotChunk(chunk), cargo);
        }
        let index = self.index();
        let built = BuiltSnapshot { id: SnapshotId(1), index, bytes: self.choices.below(40) };
        let delegate = match self.choices.below(4) {
            0 => Delegate::Prepare { at_least: index },
            1 => Delegate::Ready((built.bytes > 0).then_some(built)),
            _ => Delegate::Send { to: ReplicaId(self.choices.below(5)), chunk },
        };
        (Body::Delegate(Box::new(delegate)), Cargo::None)
    }

    fn ballot(&mut self) -> VoteKind {
        if self.choices.once_in(2) { VoteKind::PreVote } else { VoteKind::Vote }
    }

    fn request_vote(&mut self, term: Term) -> Body {
        let ballot = self.ballot();
        let campaign_term = match ballot {
            _ if self.choices.once_in(8) => self.term(),
            VoteKind::PreVote => Term(term.0.saturating_add(1)),
            VoteKind::Vote => term,
        };
        let reason =
            if self.choices.once_in(3) { CampaignReason::Transfer } else { CampaignReason::LeaderLost };
        Body::RequestVote(RequestVote { ballot, campaign_term, last: self.position(), reason })
    }

    fn request_vote_reply(&mut self) -> Body {
        let ballot = self.ballot();
        let next = Term(self.status.role.term.0 + u64::from(ballot == VoteKind::PreVote));
        let campaign_term = if self.choices.once_in(8) { self.term() } else { next };
        Body::RequestVoteReply(RequestVoteReply { ballot, campaign_term, granted: !self.choices.once_in(4) })
    }

    fn heartbeat(&mut self) -> Body {
        let silence = Duration::from_millis(if self.choices.once_in(4) { self.index().0 } else { 0 });
        let promise = self.choices.once_in(2).then(|| self.choices.below(1_000));
        let promise = promise.and_then(|millis| Promise::from_millis(u32::try_from(millis).expect("small")));
        Body::Heartbeat(Heartbeat {
            commit: self.index(),
            round: self.round(),
            sent: self.index(),
            silence,
            promise,
        })
    }

    fn heartbeat_reply(&mut self) -> Body {
        let verified = (!self.choices.once_in(4)).then(|| self.index());
        Body::HeartbeatReply(HeartbeatReply {
            round: self.round(),
            verified,
            promised: !self.choices.once_in(4),
        })
    }

    fn read_index_id(&mut self) -> ReadIndexId {
        // Ids from the replica's first incarnations and first read index requests.
        ReadIndexId { boot: BootEpoch(1 + self.choices.below(2)), number: 1 + self.choices.below(3) }
    }

    fn mode(&mut self) -> ReadMode {
        if self.choices.once_in(2) { ReadMode::Lease } else { ReadMode::Index }
    }

    fn read_index(&mut self) -> Body {
        Body::ReadIndex(ReadIndex { id: self.read_index_id(), mode: self.mode() })
    }

    fn read_index_reply(&mut self) -> Body {
        let index = (!self.choices.once_in(4)).then(|| self.index());
        Body::ReadIndexReply(ReadIndexReply { id: self.read_index_id(), index })
    }

    fn append_reply(&mut self) -> Body {
        let outcome = if self.choices.once_in(3) {
            AppendOutcome::Rejected { prev: self.index(), hint: self.position() }
        } else {
            AppendOutcome::Accepted(self.index())
        };
        Body::AppendReply(AppendReply { outcome, round: self.round() })
    }

    fn snapshot_reply(&mut self) -> Body {
        let position = match self.choices.pick(self.built) {
            Some(position) if !self.choices.once_in(6) => position,
            Some(_) | None => self.position(),
        };
        let next_offset = match self.choices.below(4) {
            0 => self.extreme(),
            1 => self.choices.below(4 << 20),
            _ => self.choices.below(13) * (256 << 10),
        };
        Body::SnapshotReply(SnapshotReply { position, next_offset })
    }
}
