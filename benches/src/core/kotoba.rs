//! The core of KotobaDB Cluster: it decides about ranges of entries; their payloads stay in the buffers they came in.

use std::{collections::VecDeque, iter::once_with, time::Duration};

use kotoba_db_cluster::{
    limits::APPEND_BYTES_MAX,
    raft::{
        AppendPlan, Body, BootEpoch, Configuration, EntryRange, EntrySource, HardState, Index, Input, Limits,
        Now, Output, PayloadId, Position, Proposal, Replica, ReplicaId, Restored, RoleKind, Settings,
        SnapshotMeta, Term, Timing, WritePlan,
    },
};

use super::{Group, KEPT_MAX, payloads::Payloads};

/// The first entry of a new group stands behind this one.
const START: Index = Index(1);

/// Payloads that stand one behind the other in the log.
#[derive(Clone)]
struct Piece {
    first: u64,
    payloads: Payloads,
}

impl Piece {
    fn end(&self) -> u64 {
        self.first + u64::from(self.payloads.len())
    }
}

/// What an input brings. Most bring one piece, which costs no allocation.
#[derive(Default)]
enum Cargo {
    #[default]
    Nothing,
    Piece(Piece),
    Pieces(Vec<Piece>),
}

/// Something that is to be handed to a replica.
struct Arriving {
    to: usize,
    input: Input,
    cargo: Cargo,
}

/// The log and the state beside a replica.
struct Member {
    log: VecDeque<Piece>,
    applied: Index,
    compacted: Index,
    sum: u64,
}

pub(crate) struct Kotoba {
    members: Vec<(Replica, Member)>,
    /// What is under way.
    leaving: Vec<Arriving>,
    /// What was under way when everything last arrived.
    arriving: Vec<Arriving>,
    now: Now,
    leader: usize,
    nothing: Payloads,
}

impl Kotoba {
    pub(crate) fn new(nodes: u64) -> Self {
        let configuration = Configuration::of_voters((1..=nodes).map(ReplicaId)).expect("distinct replicas");
        let member = |id| {
            let start = SnapshotMeta {
                position: Position::new(START, Term(1)),
                configuration: configuration.clone(),
            };
            let hard_state = HardState { term: Term(1), ..HardState::default() };
            let restored = Restored { hard_state, start, applied: START, ..Restored::default() };
            let settings = Settings {
                id: ReplicaId(id),
                boot: BootEpoch(1),
                seed: 42,
                timing: Timing::default(),
                limits: Limits::default(),
                witness: false,
            };
            let replica = Replica::recover(settings, restored, Now::default()).expect("a sound beginning");
            (replica, Member { log: VecDeque::new(), applied: START, compacted: START, sum: 0 })
        };
        let mut group = Self {
            members: (1..=nodes).map(member).collect(),
            leaving: Vec::new(),
            arriving: Vec::new(),
            now: Now::default(),
            leader: 0,
            nothing: Payloads::new(0, 1),
        };
        group.elect();
        group
    }

    fn elect(&mut self) {
        let leads = |(replica, _): &(Replica, Member)| replica.role().role == RoleKind::Leader;
        while !self.members.iter().any(leads) {
            self.pass(Duration::from_millis(50));
        }
        self.leader = self.members.iter().position(leads).expect("one was just elected");
    }

    fn pass(&mut self, time: Duration) {
        self.now.monotonic = self.now.monotonic + time;
        for at in 0..self.members.len() {
            self.handle(at, &Input::Tick, &mut Cargo::default());
        }
        self.settle();
    }

    /// Hands an input to a replica and does what follows.
    fn handle(&mut self, at: usize, input: &Input, cargo: &mut Cargo) {
        let Self { members, leaving, now, nothing, .. } = self;
        let (replica, member) = &mut members[at];
        replica.step(*now, input);
        loop {
            let mut written = None;
            for output in replica.drain_outputs() {
                match output {
                    Output::Write(WritePlan { token, truncate_from, append, .. }) => {
                        if let Some(from) = truncate_from {
                            member.truncate(from);
                        }
                        if let Some(append) = &append {
                            member.store(append, std::mem::take(cargo), nothing);
                        }
                        if let Some(token) = written.replace(token) {
                            let input = Input::Persisted { token, result: Ok(()) };
                            leaving.push(Arriving { to: at, input, cargo: Cargo::default() });
                        }
                    }
                    Output::Send(message) => {
                        let cargo = match &message.body {
                            Body::Append(append) => member.gather(&append.entries),
                            _ => Cargo::default(),
                        };
                        let to = usize::try_from(message.to.0 - 1).expect("a handful of replicas");
                        let payload = (!matches!(cargo, Cargo::Nothing)).then_some(PayloadId(0));
                        // Made where it lies: `push` would copy it there.
                        leaving.extend(once_with(|| Arriving {
                            to,
                            input: Input::Message { message, payload },
                            cargo,
                        }));
                    }
                    Output::Commit(upto) => {
                        member.apply(upto);
                        if upto.0 - member.compacted.0 > KEPT_MAX {
                            member.compacted = upto;
                            let input = Input::Compact { index: upto, keep_bytes: 0, most_bytes: u64::MAX };
                            leaving.push(Arriving { to: at, input, cargo: Cargo::default() });
                        }
                    }
                    Output::Purge(meta) => {
                        while member.log.front().is_some_and(|piece| piece.end() <= meta.position.index.0 + 1)
                        {
                            member.log.pop_front();
                        }
                    }
                    Output::Proposed { .. } | Output::RoleChanged(_) | Output::Members(_) => {}
                    other => unreachable!("nobody asked for {other:?}"),
                }
            }
            let Some(token) = written else { return };
            replica.written(*now, token);
        }
    }

    /// Everything that is under way arrives.
    fn settle(&mut self) {
        let mut arriving = std::mem::take(&mut self.arriving);
        while !self.leaving.is_empty() {
            std::mem::swap(&mut self.leaving, &mut arriving);
            for Arriving { to, input, cargo } in &mut arriving {
                self.handle(*to, input, cargo);
            }
            arriving.clear();
        }
        self.arriving = arriving;
    }
}

impl Member {
    fn truncate(&mut self, from: Index) {
        while let Some(piece) = self.log.pop_back_if(|piece| piece.end() > from.0) {
            if piece.first < from.0 {
                let kept = u32::try_from(from.0 - piece.first).expect("part of a piece");
                self.log.push_back(Piece { payloads: piece.payloads.part(0, kept), ..piece });
            }
        }
    }

    fn store(&mut self, append: &AppendPlan, cargo: Cargo, nothing: &Payloads) {
        let first = append.range.first.0;
        match append.source {
            EntrySource::Payload(_) => match cargo {
                Cargo::Nothing => unreachable!("a payload came with the input"),
                Cargo::Piece(piece) => self.store_from(first, piece),
                Cargo::Pieces(pieces) => pieces.into_iter().for_each(|piece| self.store_from(first, piece)),
            },
            EntrySource::Empty | EntrySource::Configuration(_) => {
                self.log.push_back(Piece { first, payloads: nothing.clone() });
            }
        }
    }

    /// Stores the part of a piece from `first` on: messages may begin with what is here already.
    #[inline(always)]
    fn store_from(&mut self, first: u64, piece: Piece) {
        // Proposals do not know yet where they will stand.
        let at = if piece.first == 0 { first } else { piece.first };
        if at >= first {
            self.log.push_back(Piece { first: at, ..piece });
        } else if piece.end() > first {
            let known = u32::try_from(first - at).expect("part of a piece");
            self.log.push_back(Piece { first, payloads: piece.payloads.part(known, piece.payloads.len()) });
        }
    }

    /// The pieces that hold a range of entries, without copying any.
    fn gather(&self, range: &EntryRange) -> Cargo {
        let Some(last) = range.last() else { return Cargo::default() };
        let (first, end) = (range.first.0, last.index.0 + 1);
        if let Some(newest) = self.log.back().filter(|piece| (piece.first, piece.end()) == (first, end)) {
            return Cargo::Piece(newest.clone());
        }
        let begins = self.piece_of(first);
        let mut pieces = self.log.range(begins..).take_while(|piece| piece.first < end).map(|piece| {
            let (from, to) = (first.max(piece.first), end.min(piece.end()));
            if (from, to) == (piece.first, piece.end()) {
                return piece.clone();
            }
            let place = |index: u64| u32::try_from(index - piece.first).expect("part of a piece");
            Piece { first: from, payloads: piece.payloads.part(place(from), place(to)) }
        });
        match (pieces.next(), pieces.next()) {
            (Some(piece), None) => Cargo::Piece(piece),
            (one, other) => Cargo::Pieces(one.into_iter().chain(other).chain(pieces).collect()),
        }
    }

    /// The piece that holds an entry: nearly always one of the newest.
    fn piece_of(&self, index: u64) -> usize {
        let newest = self.log.iter().rev().take(8).take_while(|piece| piece.first > index).count();
        match newest {
            8 => self.log.partition_point(|piece| piece.end() <= index),
            behind => (self.log.len() - behind).saturating_sub(1),
        }
    }

    fn apply(&mut self, upto: Index) {
        let next = self.applied.0 + 1;
        self.applied = upto;
        // A follower hears of it with the next piece.
        let mut newest = self.log.iter().rev().take(2);
        if let Some(piece) = newest.find(|piece| (piece.first, piece.end()) == (next, upto.0 + 1)) {
            self.sum += piece.payloads.sum();
            return;
        }
        let begins = self.piece_of(next);
        for piece in self.log.range(begins..).take_while(|piece| piece.first <= upto.0) {
            let (from, to) = (next.max(piece.first), (upto.0 + 1).min(piece.end()));
            let place = |index: u64| u32::try_from(index - piece.first).expect("part of a piece");
            self.sum += if (from, to) == (piece.first, piece.end()) {
                piece.payloads.sum()
            } else {
                piece.payloads.part(place(from), place(to)).sum()
            };
        }
    }
}

impl Group for Kotoba {
    fn commit(&mut self, payloads: &Payloads) {
        // A proposal has a limit, like a message.
        let parts =
            u32::try_from(payloads.bytes().div_ceil(APPEND_BYTES_MAX).max(1)).expect("a modest depth");
        let most = if parts == 1 { payloads.len() } else { payloads.len().div_ceil(parts) };
        for part in 0..parts {
            let payloads = payloads.part(part * most, payloads.len().min((part + 1) * most));
            let proposal = Proposal { count: payloads.len(), bytes: payloads.bytes(), payload: PayloadId(0) };
            let mut cargo = Cargo::Piece(Piece { first: 0, payloads });
            self.handle(self.leader, &Input::Propose(proposal), &mut cargo);
        }
        self.settle();
    }

    fn finish(&mut self) -> Vec<u64> {
        self.pass(Timing::default().heartbeat);
        self.members.iter().map(|(_, member)| member.sum).collect()
    }
}
