//! The core of KotobaDB Cluster: it decides about ranges of entries; their payloads stay in the buffers they came in.

use std::{collections::VecDeque, hint::cold_path, mem, time::Duration};

use kotoba_db_cluster::{
    limits::APPEND_BYTES_MAX,
    raft::{
        Append, AppendPlan, Body, BootEpoch, Configuration, EntrySource, HardState, Index, Input, Limits,
        Message, Now, Output, PayloadId, Position, Proposal, Replica, ReplicaId, Restored, RoleKind,
        Settings, SnapshotMeta, Term, TimeoutNow, Timing, WritePlan,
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
    Pieces(Box<[Piece]>),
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
    cluster: Cluster,
    /// What was under way when everything last arrived.
    arriving: Vec<Arriving>,
    leader: usize,
}

/// The replicas and the network between them.
struct Cluster {
    members: Vec<(Replica, Member)>,
    /// What is under way.
    leaving: Vec<Arriving>,
    now: Now,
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
        let cluster = Cluster {
            members: (1..=nodes).map(member).collect(),
            leaving: Vec::new(),
            now: Now::default(),
            nothing: Payloads::new(0, 1),
        };
        let mut group = Self { cluster, arriving: Vec::new(), leader: 0 };
        group.elect();
        group
    }

    fn elect(&mut self) {
        let leads = |(replica, _): &(Replica, Member)| replica.role().role == RoleKind::Leader;
        while !self.cluster.members.iter().any(leads) {
            self.pass(Duration::from_millis(50));
        }
        self.leader = self.cluster.members.iter().position(leads).expect("one was just elected");
    }

    fn pass(&mut self, time: Duration) {
        self.cluster.now.monotonic = self.cluster.now.monotonic + time;
        for at in 0..self.cluster.members.len() {
            self.cluster.handle(at, &Input::Tick, &mut Cargo::default());
        }
        self.settle();
    }

    /// Everything that is under way arrives.
    fn settle(&mut self) {
        let Self { cluster, arriving, .. } = self;
        while !cluster.leaving.is_empty() {
            mem::swap(&mut cluster.leaving, arriving);
            for Arriving { to, input, cargo } in &mut *arriving {
                cluster.handle(*to, input, cargo);
            }
            arriving.clear();
        }
    }
}

impl Cluster {
    /// Hands an input to a replica and does what follows.
    #[inline(always)]
    fn handle(&mut self, at: usize, input: &Input, cargo: &mut Cargo) {
        let Self { members, leaving, now, nothing } = self;
        let (replica, member) = &mut members[at];
        replica.step(*now, input);
        while let Some(output) = replica.poll_output_mut() {
            match *output {
                Output::Write(WritePlan { token, truncate_from, ref append, .. }) => {
                    if let Some(from) = truncate_from {
                        member.truncate(from);
                    }
                    if let Some(append) = append {
                        member.store(append, cargo, nothing);
                    }
                    replica.written(*now, token);
                }
                Output::Send(ref mut message) => {
                    let to = usize::try_from(message.to.0 - 1).expect("a handful of replicas");
                    let entries = match &message.body {
                        Body::Append(Append { entries, .. }) => {
                            entries.last().map(|last| (entries.first, last.index))
                        }
                        _ => None,
                    };
                    // If `push_mut` cannot grow the queue, the message goes there without a copy on the stack.
                    while leaving.len() == leaving.capacity() {
                        cold_path();
                        leaving.reserve(1);
                    }
                    let placeholder = Body::TimeoutNow(TimeoutNow { last: Position::ZERO });
                    let message = Message { body: mem::replace(&mut message.body, placeholder), ..*message };
                    let input = Input::Message { message, payload: entries.map(|_| PayloadId(0)) };
                    let arriving = leaving.push_mut(Arriving { to, input, cargo: Cargo::Nothing });
                    if let Some((first, last)) = entries {
                        arriving.cargo = member.gather(first.0, last.0 + 1);
                    }
                }
                Output::Commit(upto) => {
                    member.apply(upto);
                    if upto.0 - member.compacted.0 > KEPT_MAX {
                        cold_path();
                        member.compacted = upto;
                        let input = Input::Compact { index: upto, keep_bytes: 0, most_bytes: u64::MAX };
                        leaving.push(Arriving { to: at, input, cargo: Cargo::default() });
                    }
                }
                Output::Proposed { .. } => {}
                ref other => member.handle_rare(other),
            }
        }
    }
}

impl Member {
    #[cold]
    fn handle_rare(&mut self, output: &Output) {
        match output {
            Output::Purge(meta) => {
                while self.log.front().is_some_and(|piece| piece.end() <= meta.position.index.0 + 1) {
                    self.log.pop_front();
                }
            }
            Output::RoleChanged(_) | Output::Members(_) => {}
            other => unreachable!("nobody asked for {other:?}"),
        }
    }

    #[cold]
    fn truncate(&mut self, from: Index) {
        while let Some(piece) = self.log.pop_back_if(|piece| piece.end() > from.0) {
            if piece.first < from.0 {
                let kept = u32::try_from(from.0 - piece.first).expect("part of a piece");
                self.log.push_back(Piece { payloads: piece.payloads.part(0, kept), ..piece });
            }
        }
    }

    #[inline(always)]
    fn store(&mut self, append: &AppendPlan, cargo: &mut Cargo, nothing: &Payloads) {
        let first = append.range.first.0;
        match append.source {
            EntrySource::Payload(_) => match mem::take(cargo) {
                Cargo::Nothing => unreachable!("a payload came with the input"),
                Cargo::Piece(piece) => self.store_from(first, piece),
                Cargo::Pieces(pieces) => self.store_all(first, pieces),
            },
            EntrySource::Empty | EntrySource::Configuration(_) => {
                self.log.push_back(Piece { first, payloads: nothing.clone() });
            }
        }
    }

    #[inline(never)]
    fn store_all(&mut self, first: u64, pieces: Box<[Piece]>) {
        pieces.into_iter().for_each(|piece| self.store_from(first, piece));
    }

    /// Stores the part of a piece from `first` on: messages may begin with what is here already.
    #[inline(always)]
    fn store_from(&mut self, first: u64, piece: Piece) {
        // Proposals do not know yet where they will stand.
        let at = if piece.first == 0 { first } else { piece.first };
        if at >= first {
            self.log.push_back(Piece { first: at, ..piece });
        } else if piece.end() > first {
            cold_path();
            let known = u32::try_from(first - at).expect("part of a piece");
            self.log.push_back(Piece { first, payloads: piece.payloads.part(known, piece.payloads.len()) });
        }
    }

    /// The pieces that hold a range of entries, without copying any.
    #[inline(always)]
    fn gather(&self, first: u64, end: u64) -> Cargo {
        match self.log.back().filter(|piece| piece.first == first && piece.end() == end) {
            Some(newest) => Cargo::Piece(newest.clone()),
            None => Cargo::Pieces(self.gather_parts(first, end)),
        }
    }

    #[inline(never)]
    fn gather_parts(&self, first: u64, end: u64) -> Box<[Piece]> {
        let pieces = self.log.range(self.piece_of(first)..).take_while(|piece| piece.first < end);
        let part = |piece: &Piece| {
            let (from, to) = (first.max(piece.first), end.min(piece.end()));
            let place = |index: u64| u32::try_from(index - piece.first).expect("part of a piece");
            Piece { first: from, payloads: piece.payloads.part(place(from), place(to)) }
        };
        pieces.map(part).collect()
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
        let whole = |behind: usize| {
            let piece = self.log.get(self.log.len().wrapping_sub(behind))?;
            (piece.first == next && piece.end() == upto.0 + 1).then_some(piece)
        };
        match whole(1).or_else(|| whole(2)) {
            Some(piece) => self.sum += piece.payloads.sum(),
            None => self.apply_parts(next, upto),
        }
    }

    #[inline(never)]
    fn apply_parts(&mut self, next: u64, upto: Index) {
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
            self.cluster.handle(self.leader, &Input::Propose(proposal), &mut cargo);
        }
        self.settle();
    }

    fn finish(&mut self) -> Vec<u64> {
        self.pass(Timing::default().heartbeat);
        self.cluster.members.iter().map(|(_, member)| member.sum).collect()
    }
}
