//! Linearizable reads at a follower.
//!
//! The follower asks its leader for an index and serves the read itself once it has applied that: the leader is
//! spared the read, though not the question. One question is under way at a time; reads that come meanwhile
//! share the next one, because an answer says nothing of what was committed after its question was asked.
//!
//! A question has a name that no other one has, of this life or an earlier one, so that an answer that comes late
//! confirms no read that came after it.
//!
//! An index that the follower's log does not reach yet may come with a snapshot, which no [`Output::Commit`] follows. An
//! embedder that looks at its waiting reads at each commit would miss that, so such a read is held until the log has its index.

use alloc::vec::Vec;

use kotoba_base::limits::READS_WAITING_MAX;

use super::{
    contract::{BusyReason, Output, ReadMode, Refusal},
    message::{Body, ReadIndex, ReadIndexId, ReadIndexReply},
    replica::Replica,
    role::{Follower, Reader, Role},
    types::{Index, Instant, Now, ReadId, ReplicaId, Term},
};

/// After the time of so many heartbeats without an answer the question, or its answer, counts as lost.
const TIMEOUT_BEATS: u32 = 2;

/// Reads of this replica that wait for its leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct AskedReads {
    /// Questions of this life.
    questions: u64,
    /// The leader the reads wait for, and its term.
    leader: Option<(ReplicaId, Term)>,
    under_way: Option<UnderWay>,
    /// For the next question, and what all of them allow it to rest on.
    waiting: Vec<ReadId>,
    mode: ReadMode,
    /// Confirmed reads whose index the log does not reach.
    held: Vec<(ReadId, Index)>,
}

/// A question that was asked.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct UnderWay {
    ask: ReadIndex,
    asked: Instant,
    reads: Vec<ReadId>,
}

impl AskedReads {
    pub(super) fn count(&self) -> usize {
        self.waiting.len() + self.under_way.as_ref().map_or(0, |under_way| under_way.reads.len())
    }

    /// Whether nothing waits.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.under_way.is_none() && self.held.is_empty()
    }
}

impl Replica {
    /// A client wants to read here, where a leader is followed.
    pub(super) fn read_by_leader(&mut self, now: Now, read: ReadId, mode: ReadMode) {
        if self.asked.count() >= self.settings.limits.reads_waiting {
            let reason = Refusal::Busy(BusyReason::ReadsWaiting);
            self.outputs.push_back(Output::ReadRefused { read, reason });
            return;
        }
        let first = self.asked.waiting.is_empty();
        self.asked.mode = if first || mode == ReadMode::Index { mode } else { self.asked.mode };
        self.asked.leader = self.followed();
        self.asked.waiting.push(read);
        self.ask_for_index(now);
    }

    /// The leader that is followed, and its term.
    pub(super) fn followed(&self) -> Option<(ReplicaId, Term)> {
        match &self.role {
            Role::Follower(Follower { leader: Some(following), .. }) => Some((following.leader, self.term())),
            Role::Follower(_)
            | Role::PreCandidate(_)
            | Role::Candidate(_)
            | Role::Leader(_)
            | Role::Faulted(_) => None,
        }
    }

    fn ask_for_index(&mut self, now: Now) {
        let asked = &mut self.asked;
        let Some((leader, _)) = asked.leader else { return };
        if asked.waiting.is_empty() || asked.under_way.is_some() {
            return;
        }
        asked.questions += 1;
        let question = ReadIndexId { boot: self.settings.boot, number: asked.questions };
        let ask = ReadIndex { question, mode: asked.mode };
        let reads = core::mem::take(&mut asked.waiting);
        asked.under_way = Some(UnderWay { ask, asked: now.monotonic, reads });
        self.send_in_term(leader, Body::ReadIndex(ask));
    }

    /// When the question that is under way has to be asked again.
    pub(super) fn question_due(&self) -> Option<Instant> {
        let patience = self.settings.timing.heartbeat * TIMEOUT_BEATS;
        self.asked.under_way.as_ref().map(|under_way| under_way.asked + patience)
    }

    /// Asks again where the leader has not answered in time. The same question will do: all its reads were there
    /// when it was asked first.
    pub(super) fn repeat_question(&mut self, now: Now) {
        let due = self.question_due().is_some_and(|at| at <= now.monotonic);
        if let (Some((leader, _)), Some(under_way)) = (self.asked.leader, &mut self.asked.under_way)
            && due
        {
            under_way.asked = now.monotonic;
            let ask = under_way.ask;
            self.send_in_term(leader, Body::ReadIndex(ask));
            self.doubt_silence(now);
        }
    }

    /// The leader answered.
    pub(super) fn on_read_index_reply(&mut self, now: Now, from: ReplicaId, reply: ReadIndexReply) {
        let asked = self.asked.leader.is_some_and(|(leader, _)| leader == from);
        let answers = |under_way: &mut UnderWay| {
            asked && (under_way.ask.question == reply.question || mutant!(StaleReadIndexReplyAccepted))
        };
        let Some(under_way) = self.asked.under_way.take_if(answers) else { return };
        for read in under_way.reads {
            if mutant!(ReadIndexRefusalDropped) && reply.index.is_none() {
                continue;
            }
            self.outputs.push_back(match reply.index {
                Some(index) if index > self.reached() && self.asked.held.len() < READS_WAITING_MAX => {
                    self.asked.held.push((read, index));
                    continue;
                }
                Some(index) if index <= self.reached() => Output::ReadReady { read, index },
                Some(_) | None => {
                    Output::ReadRefused { read, reason: Refusal::Busy(BusyReason::ReadsWaiting) }
                }
            });
        }
        self.ask_for_index(now);
    }

    /// The last entry that needs no snapshot to be applied here.
    fn reached(&self) -> Index {
        if self.durability.is_installing() {
            return self.applied;
        }
        let is_receiving = self.snapshots.incoming.is_some();
        let matching =
            if is_receiving { Index::ZERO } else { self.verified().min(self.durability.whole_to()) };
        matching.max(self.announced)
    }

    /// Releases the held reads that the log has reached, and gives up those whose leader is followed no more.
    #[inline]
    pub(super) fn settle_asked_reads(&mut self) {
        if !self.asked.is_empty() {
            self.release_held_reads();
            self.give_up_asked_reads();
        }
    }

    fn release_held_reads(&mut self) {
        let reached = self.reached();
        for (read, index) in self.asked.held.extract_if(.., |(_, index)| *index <= reached) {
            self.outputs.push_back(Output::ReadReady { read, index });
        }
    }

    fn give_up_asked_reads(&mut self) {
        if self.asked.leader == self.followed() {
            return;
        }
        let held = core::mem::take(&mut self.asked.held).into_iter().map(|(read, _)| read);
        let under_way = self.asked.under_way.take().map(|under_way| under_way.reads);
        let mut waiting = core::mem::take(&mut self.asked.waiting);
        waiting.retain(|_| !mutant!(LeaderChangeDropsQueuedReads));
        for read in under_way.into_iter().flatten().chain(waiting).chain(held) {
            self.outputs.push_back(Output::ReadRefused { read, reason: Refusal::LeadershipLost });
        }
    }

    /// A follower wants to read.
    pub(super) fn on_read_index(&mut self, now: Now, from: ReplicaId, ask: ReadIndex) {
        let full = |reads: usize| reads >= self.settings.limits.reads_waiting;
        let takes = match &self.role {
            Role::Leader(leader) => {
                leader.progress(from).is_some()
                    && (!full(leader.reads.count) || mutant!(FollowerReadsBypassLimit))
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => false,
        };
        if takes {
            self.confirm(now, Reader::Follower(from, ask.question), ask.mode);
        } else {
            self.answer_read_index(from, ask.question, None);
        }
    }

    pub(super) fn answer_read_index(&mut self, to: ReplicaId, question: ReadIndexId, index: Option<Index>) {
        self.send_in_term(to, Body::ReadIndexReply(ReadIndexReply { question, index }));
    }
}
