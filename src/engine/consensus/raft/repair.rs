//! Entries whose bytes this replica has lost, and others have (Alagappan et al., *Protocol-Aware Recovery for
//! Consensus-Based Storage*, FAST 2018).
//!
//! A disk may spoil what is in an entry, while the log still says which entry it was. Such a replica knows its term, its
//! vote and where its log ends, so it votes like any other. An entry that it lacks counts as one that is *not durable*
//! here: what it acknowledges, takes for committed, applies and forgets ends before the first of them. While it lacks any it
//! does not stand for election.
//!
//! It asks one member after the other for the last ones it lacks, leader or not. Index and term name one entry for ever
//! (Log Matching), so whoever has it may give it, whether it is committed or not, and in whatever term. So replicas that have
//! lost different entries help each other before anybody can lead.
//!
//! Whoever has forgotten the entry holds its effect, and sends the state instead: a leader as to any follower, anybody else
//! while neither of the two knows of a leader. What was applied was committed, so every log that is elected or counted holds
//! it: taking such a state shortens no log that may be ahead of the sender's.
//!
//! Nobody gives up an entry by itself. Only a leader overrides one, and it was elected by a majority of which nobody had
//! it.
//!
//! No message is new. Who asks [rejects](AppendOutcome::Rejected) what stands behind `prev` with a hint that lies behind
//! it, which no follower says to its leader; who answers sends an [`Append`] of no round and of any age, which no leader
//! does. A state comes in parts like those that a follower sends in its leader's place, and each is asked for by telling
//! how much there is. A replica that knows nothing of this leaves the questions be, and never gets an answer.

use alloc::{boxed::Box, vec::Vec};
use core::{num::NonZeroU64, time::Duration};

use super::{
    contract::{AppendPlan, BuiltSnapshot, EntrySource, Output, WritePlan},
    message::{
        Append, AppendOutcome, AppendReply, Body, Configurations, EntryRange, SnapshotChunk, SnapshotReply,
    },
    replica::{RecoverError, Replica, Restored, Settings},
    role::{Follower, Role},
    types::{Index, Instant, Now, PayloadId, Position, ReplicaId, Round},
};

/// The entries that a replica lacks; at least one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Lacking {
    /// In ascending order.
    entries: Vec<Index>,
    /// Writes that bring some of them back: the write, the first and the last entry.
    returning: Vec<(u64, Index, Index)>,
    /// Who was asked last, and for what.
    asked: Option<(ReplicaId, Wanted)>,
    /// How often somebody was asked.
    questions: usize,
    /// Who sends the state while nobody leads.
    giver: Option<ReplicaId>,
    /// When to ask again.
    next: Instant,
}

/// Neighbouring entries of one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Wanted {
    first: Index,
    last: Position,
}

impl Lacking {
    /// Everything before the first one is there.
    pub(super) fn whole_to(&self) -> Index {
        self.entries.first().map_or(Index(u64::MAX), |first| first.previous())
    }

    /// Entries from `from` on are void.
    pub(super) fn cut(&mut self, from: Index) {
        self.entries.retain(|entry| *entry < from || mutant!(TruncatedEntryStaysMissing) && *entry == from);
    }

    /// A write brings the entries from `first` to `last` back, or a state with their effect.
    pub(super) fn return_with(&mut self, write: u64, first: Index, last: Index) {
        self.returning.push((write, first, last));
    }

    /// Every write up to this one is durable.
    pub(super) fn settled(&mut self, write: u64) {
        let entries = &mut self.entries;
        let (asked, next) = (&mut self.asked, &mut self.next);
        self.returning.retain(|&(returns, first, last)| {
            if returns <= write {
                entries
                    .retain(|entry| *entry < first && !mutant!(RepairClearsEarlierLosses) || *entry > last);
                (*asked, *next) = (None, Instant::default());
            }
            returns > write
        });
    }

    pub(super) fn is_over(&self) -> bool {
        self.entries.is_empty()
    }

    /// The last one that is not behind `last`.
    fn last_up_to(&self, last: Index) -> Option<Index> {
        self.entries.iter().rfind(|entry| **entry <= last).copied()
    }
}

/// What is said of the age of entries that are given back: they were not created before 1970.
const ANY_AGE: Option<NonZeroU64> = Some(NonZeroU64::MIN);

impl Append {
    /// Whether it brings a replica what its disk has lost. Anybody may send that: it says nothing about who leads.
    #[must_use]
    pub fn gives_back(&self) -> bool {
        self.round == Round(0) && self.created == ANY_AGE && !self.entries.is_empty()
    }
}

impl AppendReply {
    /// The entries that the sender lacks, where it is no answer to a leader.
    fn wanted(&self) -> Option<Wanted> {
        match self.outcome {
            AppendOutcome::Rejected { prev, hint } if hint.index > prev => {
                Some(Wanted { first: prev.next(), last: hint })
            }
            AppendOutcome::Rejected { .. } | AppendOutcome::Accepted(_) => None,
        }
    }
}

impl Replica {
    /// [`recover`](Self::recover) for a replica whose disk has lost the bytes of some entries, and nothing else: the
    /// replica takes part as far as that is safe, and has them back from others. They come as an [`Output::Write`] that
    /// appends entries which are in the log already: those take the place of what is lost.
    ///
    /// No configuration may be among them, or the replica would not know its group.
    ///
    /// # Errors
    /// Where the parts contradict each other.
    pub fn recover_lacking(
        settings: Settings,
        restored: Restored,
        lacking: impl IntoIterator<Item = Index>,
        now: Now,
    ) -> Result<Self, RecoverError> {
        let marked =
            restored.runs.windows(2).filter(|pair| pair[0].0 == pair[1].0).map(|pair| pair[0].0.index);
        let mut entries: Vec<_> =
            marked.chain(lacking).filter(|entry| *entry > restored.start.position.index).collect();
        let mut replica = Self::of_restored(settings, restored, now)?;
        entries.sort_unstable();
        entries.dedup();
        if entries.last().is_some_and(|last| *last > replica.log.last().index) {
            return Err(RecoverError::Malformed);
        }
        // What the state machine holds the effect of is needed no more, here: the log begins behind it.
        let applied = replica.applied;
        if let Some(&needless) = entries.iter().rfind(|entry| **entry <= applied) {
            let _forgotten = replica.begin_behind(needless);
            replica.owes_purge = !mutant!(SkippedDamageNeverPurged);
            entries.retain(|entry| *entry > needless);
        }
        if !entries.is_empty() {
            let lacking = Lacking {
                entries,
                returning: Vec::new(),
                asked: None,
                questions: 0,
                giver: None,
                next: now.monotonic,
            };
            replica.durability.lack(lacking);
        }
        replica.check_invariants();
        Ok(replica)
    }

    /// Entries that are in the log and whose bytes are lost, in ascending order. While there are any, this replica does not
    /// lead.
    pub fn lacking(&self) -> impl Iterator<Item = Index> + '_ {
        self.durability.lacking().into_iter().flat_map(|lacking| lacking.entries.iter().copied())
    }

    /// When to ask for what is lacking.
    pub(super) fn fetch_due(&self) -> Option<Instant> {
        self.durability.lacking().map(|lacking| lacking.next)
    }

    /// Asks the next member for the last entries that are lacking.
    pub(super) fn fetch_lacking(&mut self, now: Now) {
        if self.fetch_due().is_none_or(|at| now.monotonic < at) {
            return;
        }
        let (wanted, others) = (self.last_lacking(), self.who_may_have());
        let pause = self.settings.timing.heartbeat;
        let Some(lacking) = self.durability.lacking_mut() else { return };
        if !mutant!(RepairTimerNotRestarted) || lacking.returning.is_empty() {
            lacking.next = now.monotonic + pause.max(Duration::from_millis(1));
        }
        // What is being written is not asked for again, and what stands before it is written after it.
        let Some(wanted) = wanted.filter(|_| lacking.returning.is_empty()) else { return };
        let next = lacking.questions % others.len().max(1);
        // Who was sending the state goes on where that stopped.
        let Some(to) = lacking.giver.take().or_else(|| others.get(next).copied()) else { return };
        lacking.questions = lacking.questions.wrapping_add(1);
        lacking.asked = Some((to, wanted));
        let outcome = AppendOutcome::Rejected { prev: wanted.first.previous(), hint: wanted.last };
        self.send_in_term(to, Body::AppendReply(AppendReply { outcome, round: Round(0) }));
    }

    /// The last of the entries that are lacking, with its neighbours before it that fit one message.
    fn last_lacking(&self) -> Option<Wanted> {
        let entries = &self.durability.lacking()?.entries;
        let last = *entries.last()?;
        let run = self.log.run_from(last, self.settings.limits.append_entries);
        let together = entries.iter().rev().zip((run.0..=last.0).rev());
        let first =
            together.take_while(|(entry, at)| entry.0 == *at).last().map_or(last, |(entry, _)| *entry);
        Some(Wanted { first, last: Position::new(last, self.log.term_at(last)?) })
    }

    /// The leader, and all other members that this replica has heard of.
    fn who_may_have(&self) -> Vec<ReplicaId> {
        let leader = match &self.role {
            Role::Follower(Follower { leader: Some(following), .. }) => Some(following.leader),
            Role::Follower(_)
            | Role::PreCandidate(_)
            | Role::Candidate(_)
            | Role::Leader(_)
            | Role::Faulted(_) => None,
        };
        let known = self
            .configurations
            .iter()
            .map(|entry| &entry.configuration)
            .filter(|_| !mutant!(RepairOnlyFromLeader));
        let full = known
            .flat_map(|members| members.members().into_iter().filter(|member| !members.is_witness(*member)));
        let mut others: Vec<_> = full.filter(|member| *member != self.settings.id).collect();
        others.sort_unstable();
        others.dedup();
        others.extend(leader.filter(|leader| !others.contains(leader)));
        others
    }

    /// Another replica lacks entries. Returns whether that was what it said.
    pub(super) fn on_question_for_entries(&mut self, now: Now, from: ReplicaId, reply: &AppendReply) -> bool {
        reply.wanted().map(|wanted| self.give_what_is_wanted(now, from, wanted)).is_some()
    }

    #[cold]
    fn give_what_is_wanted(&mut self, now: Now, from: ReplicaId, wanted: Wanted) {
        self.wake(now);
        if self.damaged || self.settings.witness {
            return;
        }
        if wanted.last.index > self.log.start().index
            || mutant!(RepairAtLogStartIgnored) && wanted.last.index == self.log.start().index
        {
            self.give_entries(from, wanted);
        } else if let Role::Leader(_) = self.role {
            self.send_state_for(now, from, wanted.first);
        } else if self.followed().is_none()
            && !mutant!(NoLeaderlessRepairSnapshot)
            && let Some(built) = self.own_snapshot(self.log.start().index)
        {
            self.give_part(from, built, 0);
        }
    }

    /// Gives the last of these entries, and those before it that are here as well.
    fn give_entries(&mut self, to: ReplicaId, Wanted { first, last }: Wanted) {
        if !self.log.holds(last)
            || mutant!(DamagedReplicaRefusesRepair) && self.durability.lacking().is_some()
        {
            return;
        }
        let most = self.settings.limits.append_entries;
        let lacked = self.durability.lacking().and_then(|lacking| lacking.last_up_to(last.index));
        let behind = lacked.unwrap_or_default().max(self.log.start().index);
        let first = first.max(behind.next()).max(Index((last.index.0 + 1).saturating_sub(most)));
        if first > last.index {
            return;
        }
        let entries = self.log.terms(first, last.index, most);
        let before = first.previous();
        let term = self.log.term_at(before).expect("between the log's start and its end");
        if entries.last() == Some(last) {
            let append = Append {
                prev: Position::new(before, term),
                entries,
                configurations: Configurations::default(),
                commit: Index::ZERO,
                round: Round(0),
                created: ANY_AGE,
                without_payloads: false,
            };
            self.send_in_term(to, Body::Append(append));
        }
    }

    /// Gives a part of the state to one who lacks entries that are forgotten here.
    fn give_part(&mut self, to: ReplicaId, built: BuiltSnapshot, offset: u64) {
        let Some(snapshot) = self.describe(built) else { return };
        let length = self.settings.limits.snapshot_chunk_bytes.min(snapshot.bytes.saturating_sub(offset));
        if length > 0 {
            let chunk = Box::new(SnapshotChunk { snapshot, offset, length, delegated: true });
            self.send_in_term(to, Body::SnapshotChunk(chunk));
        }
    }

    /// One who is given the state says how much it has.
    pub(super) fn give_next_part(&mut self, to: ReplicaId, reply: SnapshotReply) {
        let latest = self.snapshots.latest.filter(|latest| latest.index == reply.position.index);
        let leaderless = self.followed().is_none() && !matches!(self.role, Role::Leader(_));
        if let Some(built) = latest.filter(|_| leaderless) {
            self.give_part(to, built, reply.next_offset);
        }
    }

    /// Whether `from` was asked for what is lacking and nobody leads: then it may send the state.
    pub(super) fn is_given_state_by(&mut self, now: Now, from: ReplicaId) -> bool {
        let leaderless = matches!(self.role, Role::Follower(Follower { leader: None, .. }));
        let patience = self.settings.timing.election;
        let Some(lacking) = self.durability.lacking_mut().filter(|_| leaderless) else { return false };
        let expected = lacking.giver == Some(from) || lacking.asked.is_some_and(|(asked, _)| asked == from);
        if expected {
            (lacking.giver, lacking.next) = (Some(from), now.monotonic + patience);
        }
        expected
    }

    /// Who sends the state although nobody leads.
    pub(super) fn giver(&self) -> Option<ReplicaId> {
        let leaderless = matches!(self.role, Role::Follower(Follower { leader: None, .. }));
        self.durability.lacking().filter(|_| leaderless)?.giver
    }

    /// A follower lacks what the log does not hold any more. It may have acknowledged it, and counts for none of that.
    fn send_state_for(&mut self, now: Now, to: ReplicaId, first: Index) {
        let Some(leader) = self.leader_mut() else { return };
        let latest = leader.round;
        let Some(progress) = leader.progress_mut(to) else { return };
        if progress.is_sent_a_state() || progress.witness || mutant!(LeaderSkipsRepairSnapshot) {
            return;
        }
        let lost = progress.matched >= first;
        progress.has_lost(first.previous_or_zero(), latest.next());
        progress.probe_from(progress.matched.next());
        self.counters.acknowledged_lost += u64::from(lost);
        self.start_round(now);
        self.replicate_to(now, to);
    }

    /// Entries are given back: written down, where they are those that are wanted now.
    pub(super) fn take_given(
        &mut self,
        now: Now,
        from: ReplicaId,
        entries: &EntryRange,
        payload: Option<PayloadId>,
    ) {
        let wanted = self.last_lacking();
        let (Some(payload), Some(last)) = (payload, entries.last()) else {
            self.counters.hostile += 1;
            return;
        };
        let Some(lacking) = self.durability.lacking_mut() else { return };
        let given = Wanted { first: entries.first, last };
        // It may come twice, and a leader may have overridden them meanwhile. Not all may come: the last ones must.
        let fits = |wanted: Wanted| wanted.last == given.last && wanted.first <= given.first;
        let asked = lacking.asked.is_some_and(|(asked, wanted)| asked == from && fits(wanted));
        if !asked || !wanted.is_some_and(fits) || !lacking.returning.is_empty() {
            return;
        }
        lacking.asked = None;
        let token = self.durability.ask_for_return(now.monotonic, entries.first, last.index);
        let append = AppendPlan { range: *entries, source: EntrySource::Payload(payload) };
        let plan =
            WritePlan { token, hard_state: None, install: None, truncate_from: None, append: Some(append) };
        self.outputs.push_back(Output::Write(plan));
    }
}

/// What a replica lacks, where it lacks anything.
pub(super) type MaybeLacking = Option<Box<Lacking>>;
