//! The follower's side of log replication (Raft paper, section 5.3, and the AppendEntries receiver in figure 2).
//!
//! A follower rejects an append unless its log contains the preceding entry. Otherwise it deletes any conflicting suffix, appends
//! the new entries and advances its commit index. It acknowledges entries only once they are durable.

use super::{
    configuration::ConfigurationEntry,
    contract::{AppendPlan, EntrySource, Output},
    durability::Change,
    log::TermRuns,
    message::{Append, AppendOutcome, AppendReply, Body, EntryRange, Heartbeat, HeartbeatReply},
    replica::Replica,
    role::{Follower, Following, Role},
    types::{Index, Now, PayloadId, Position, ReplicaId, Round},
};

impl Replica {
    /// This follower's state about its leader, which it must have.
    pub(super) fn following_mut(&mut self) -> &mut Following {
        match &mut self.role {
            Role::Follower(Follower { leader: Some(following), .. }) => following,
            Role::Follower(_)
            | Role::PreCandidate(_)
            | Role::Candidate(_)
            | Role::Leader(_)
            | Role::Faulted(_) => {
                unreachable!("called only after the sender was accepted as leader")
            }
        }
    }

    /// Handles AppendEntries from the current leader.
    #[inline(always)]
    pub(super) fn on_append(&mut self, now: Now, append: &Append, payload: Option<PayloadId>) {
        let round = self.confirmable(append.round);
        let following = self.following_mut();
        following.round = following.round.max(round);
        if self.durability.is_installing() {
            // The snapshot at the log's start is not installed yet. The leader resends what is dropped here.
            core::hint::cold_path();
            return;
        }
        if append.without_payloads != self.settings.witness {
            // A full replica needs the payloads, and a witness takes none.
            self.count_hostile();
            return;
        }
        // Nearly every append continues the log at its end, where nothing can conflict.
        let is_at_end = append.prev == self.log.last();
        let matching = if is_at_end { Some(append.prev.index) } else { self.matching_prefix(append) };
        let Some(matching) = matching else {
            self.reject(append.prev);
            return;
        };
        if !append.entries.is_empty() && payload.is_none() {
            self.count_hostile();
            return;
        }
        let last = append.entries.last().unwrap_or(append.prev).index;
        if matching < last {
            if matching < self.commit.max(self.verified()) {
                // State Machine Safety: no message may overwrite a committed entry. Nor does a leader ever contradict entries that
                // it has sent in its term.
                self.count_hostile();
                return;
            }
            let payload = payload.expect("checked above");
            if is_at_end {
                // The terms of a well-formed append continue from `prev`.
                self.append_as_follower(now, append, None, &append.entries, payload);
            } else if self.terms_continue(append, matching) {
                self.extend(now, append, matching, payload);
            } else {
                self.count_hostile();
                return;
            }
        }
        // A delayed append may end before entries that are already verified, and must leave them alone.
        let mut verified = last.max(self.verified());
        if mutant!(StaleAppendTruncatesLog) {
            verified = last;
            if last >= self.commit && last < self.log.last().index {
                self.truncate(last.next());
                self.write(now, Change { truncate_from: Some(last.next()), ..Change::default() });
            }
        }
        self.following_mut().verified = Some(verified);
        // Cap at the verified prefix and not at the last index: later entries may differ from the leader's.
        let mut commit = append.commit.min(verified);
        if mutant!(FollowerCommitsUnverified) {
            commit = append.commit.min(self.log.last().index);
        }
        self.learn_commit(commit);
        self.reply_to_append(last);
    }

    /// The consistency check. Returns the last index up to which the log matches the append, or `None` if the log lacks `prev`
    /// and `prev` is not below the commit index.
    #[cold]
    fn matching_prefix(&self, append: &Append) -> Option<Index> {
        let mut holds_prev = self.log.holds(append.prev);
        if mutant!(AppendSkipsPrevTermCheck) {
            holds_prev |= append.prev.index <= self.log.last().index;
        }
        let mut matching = if holds_prev {
            append.prev.index
        } else if append.prev.index < self.commit {
            // Committed entries match every leader's log, even if they are purged here.
            self.commit
        } else {
            return None;
        };
        let Some(last) = append.entries.last() else { return Some(matching.max(append.prev.index)) };
        for &run in append.entries.runs.as_slice() {
            // Log Matching: if the run's last entry matches, so do all before it.
            if self.log.holds(run) {
                matching = matching.max(run.index);
                continue;
            }
            let equal = |term| term == run.term || mutant!(ConflictingEntryKept);
            while matching < run.index && self.log.term_at(matching.next()).is_some_and(equal) {
                matching = matching.next();
            }
            if matching < run.index {
                break;
            }
        }
        Some(matching.min(last.index))
    }

    /// Whether the entries after `matching` may follow it: terms never decrease along a log.
    #[cold]
    fn terms_continue(&self, append: &Append, matching: Index) -> bool {
        self.log.term_at(matching) <= append.entries.runs.term_at(matching.next())
    }

    /// Deletes any conflicting entries after `matching`, and appends the new ones.
    #[cold]
    fn extend(&mut self, now: Now, append: &Append, matching: Index, payload: PayloadId) {
        let first = matching.next();
        let truncate_from = (self.log.last().index >= first).then_some(first);
        if truncate_from.is_some() {
            self.truncate(first);
        }
        let range =
            if first == append.entries.first { append.entries } else { suffix(&append.entries, first) };
        self.append_as_follower(now, append, truncate_from, &range, payload);
    }

    /// Appends `range`, a suffix of the append's entries, at the end of the log.
    #[inline(always)]
    fn append_as_follower(
        &mut self,
        now: Now,
        append: &Append,
        truncate_from: Option<Index>,
        range: &EntryRange,
        payload: PayloadId,
    ) {
        self.log.append(range);
        let last = self.log.last().index;
        self.record_age(now, last, append.created);
        if !append.configurations.is_empty() {
            self.enter_configurations(append, range.first);
        }
        self.write_entries(now, truncate_from, last, || AppendPlan {
            range: *range,
            source: EntrySource::Payload(payload),
        });
    }

    #[cold]
    fn enter_configurations(&mut self, append: &Append, first: Index) {
        let appended = append
            .configurations
            .iter()
            .filter(|entry| entry.index >= first || mutant!(DuplicateConfigReapplied));
        for entry in appended {
            self.enter_configuration(entry.clone());
        }
    }

    /// Deletes the entries from `from` on, which must be uncommitted.
    pub(super) fn truncate(&mut self, from: Index) {
        assert!(matches!(self.role, Role::Follower(_)), "Leader Append-Only: only a follower truncates");
        assert!(from > self.commit, "State Machine Safety: committed entries are never truncated");
        self.log.truncate_from(from);
        self.forget_ages(from);
        if !mutant!(TruncationKeepsDurableIndex) {
            self.durability.truncate(from);
        }
        if self.configuration_index() >= from && !mutant!(TruncatedConfigKept) {
            // Truncating a configuration entry reverts to the previous configuration (thesis, section 4.1).
            self.configurations.retain(|entry| entry.index < from);
            self.outputs.push_back(Output::Members(self.configuration().clone()));
        }
    }

    /// A configuration takes effect as soon as its entry is in the log.
    pub(super) fn enter_configuration(&mut self, entry: ConfigurationEntry) {
        assert!(entry.index > self.configuration_index(), "configurations enter in order");
        self.outputs.push_back(Output::Members(entry.configuration.clone()));
        self.configurations.push(entry);
    }

    /// The last index known to match the current leader's log, or zero.
    pub(super) fn verified(&self) -> Index {
        match &self.role {
            Role::Follower(Follower { leader: Some(following), .. }) => {
                following.verified.unwrap_or(Index::ZERO)
            }
            Role::Follower(_)
            | Role::PreCandidate(_)
            | Role::Candidate(_)
            | Role::Leader(_)
            | Role::Faulted(_) => Index::ZERO,
        }
    }

    /// Raises a follower's commit index to `index`.
    #[inline(always)]
    pub(super) fn learn_commit(&mut self, index: Index) {
        assert!(index <= self.log.last().index, "the commit index is within the log");
        // Stop before the first lost entry. It may have to be repaired by a snapshot, and one at or below the commit index is ignored.
        let index = index.min(self.durability.intact_to());
        if index > self.commit {
            self.commit = index;
            self.announce_commit();
        }
    }

    /// Restores a stored commit index before the first input, as far as the log is readable. There is no [`Output::Commit`]
    /// for it: the caller applies the entries up to [`Replica::commit`].
    #[doc(hidden)]
    pub fn restore_commit(&mut self, index: Index) {
        if !self.settings.witness && !self.damaged {
            self.commit = self.commit.max(index.min(self.durability.durable()));
            self.announced = self.commit;
            self.check_invariants();
        }
    }

    /// Lets the embedder apply the entries that are committed and locally durable. A quorum of others may commit an entry before
    /// the local write completes. If it were applied then, a crash could leave the state machine ahead of the log.
    #[inline(always)]
    pub(super) fn announce_commit(&mut self) {
        let mut ready = self.commit.min(self.durability.durable());
        if mutant!(ApplyBeforeLocallyDurable) {
            ready = self.commit;
        }
        // Entries after a snapshot can be applied only once the snapshot is installed.
        let installing = self.durability.is_installing() && !mutant!(ApplyDuringSnapshotInstall);
        if ready > self.announced && !installing {
            self.announced = ready;
            if self.settings.witness {
                self.compact_as_witness();
            } else {
                self.outputs.make(|| Output::Commit(ready));
            }
        }
    }

    /// Acknowledges an append that ends at `last` if all of it is durable. Otherwise `acknowledge` does so when the write completes.
    #[inline(always)]
    fn reply_to_append(&mut self, last: Index) {
        let mut replies_now = self.acknowledgeable() >= last;
        if mutant!(DuplicateAppendNotAcked) {
            replies_now &= self.acknowledgeable() > self.following_mut().acknowledged;
        }
        if replies_now {
            self.send_acknowledgement();
        }
    }

    /// Acknowledges what has become durable since the last time, in one message for all appends.
    pub(super) fn acknowledge(&mut self) {
        let reached = self.acknowledgeable();
        if let Role::Follower(Follower { leader: Some(following), .. }) = &self.role
            && reached > following.acknowledged
        {
            self.send_acknowledgement();
        }
    }

    /// The highest index to acknowledge. Leader Completeness: only entries that match the leader's log and are durable may count
    /// towards a quorum.
    fn acknowledgeable(&self) -> Index {
        let (mut verified, mut durable) = (self.verified(), self.durability.durable());
        if mutant!(AckIncludesUnverifiedSuffix) {
            verified = self.log.last().index;
        }
        if mutant!(AckBeforeDurable) {
            durable = self.log.last().index;
        }
        verified.min(durable)
    }

    #[inline(always)]
    fn send_acknowledgement(&mut self) {
        let reached = self.acknowledgeable();
        let following = self.following_mut();
        following.acknowledged = following.acknowledged.max(reached);
        let (leader, round) = (following.leader, following.round);
        self.send_when_term_durable_with(leader, move || {
            Body::AppendReply(AppendReply { outcome: AppendOutcome::Accepted(reached), round })
        });
    }

    #[cold]
    fn reject(&mut self, prev: Position) {
        let hint = self.log.last_that_may_match(prev);
        let following = self.following_mut();
        let (leader, round) = (following.leader, following.round);
        let outcome = AppendOutcome::Rejected { prev: prev.index, hint };
        self.send_when_term_durable(leader, Body::AppendReply(AppendReply { outcome, round }));
    }

    /// Handles a heartbeat: gives the requested lease promise, advances the commit index, and confirms the round.
    pub(super) fn on_heartbeat(&mut self, now: Now, heartbeat: Heartbeat) {
        let round = self.confirmable(heartbeat.round);
        let promise = heartbeat.promise.filter(|_| round == heartbeat.round);
        if let Some(promise) = promise {
            self.give_promise(now, promise);
        }
        let following = self.following_mut();
        following.round = following.round.max(round);
        let (leader, verified) = (following.leader, following.verified);
        let mut committable = verified;
        if mutant!(FollowerCommitsUnverified) {
            committable = verified.max(Some(self.log.last().index));
        }
        if let Some(committable) = committable {
            self.learn_commit(heartbeat.commit.min(committable));
        }
        if !heartbeat.silence.is_zero() && verified == Some(self.log.last().index) {
            self.hibernate_as_follower(heartbeat.silence);
        }
        let reply = HeartbeatReply { round, verified, promised: promise.is_some() };
        self.send_when_term_durable(leader, Body::HeartbeatReply(reply));
    }

    /// The round that a reply may confirm. A damaged replica may have forgotten a vote, so it cannot vouch for a leader and confirms none.
    fn confirmable(&self, round: Round) -> Round {
        if self.damaged && !mutant!(DamagedReplicaConfirmsLeader) { Round(0) } else { round }
    }

    /// Tells the leader of an earlier term the current term, so that it steps down.
    pub(super) fn notify_stale_leader(&mut self, from: ReplicaId) {
        self.send_when_term_durable(
            from,
            Body::HeartbeatReply(HeartbeatReply { round: Round(0), verified: None, promised: false }),
        );
    }

    /// Sends a message once the hard state is durable: the recipient must be able to rely on its term even if this replica crashes.
    pub(super) fn send_when_term_durable(&mut self, to: ReplicaId, body: Body) {
        self.send_when_term_durable_with(to, || body);
    }

    #[inline(always)]
    fn send_when_term_durable_with(&mut self, to: ReplicaId, body: impl FnOnce() -> Body) {
        if self.term_is_durable() || mutant!(ReplyBeforeTermDurable) {
            self.send_with(to, body);
        } else {
            self.send_when_durable(self.message(to, body()));
        }
    }
}

/// The entries of a range from `first` on.
fn suffix(entries: &EntryRange, first: Index) -> EntryRange {
    let mut runs = TermRuns::default();
    for &run in entries.runs.as_slice().iter().filter(|run| run.index >= first) {
        let pushed = runs.push(run);
        assert!(pushed, "a suffix has no more runs than its range");
    }
    let share = entries.bytes / entries.count() + 1;
    let range = EntryRange { first, bytes: 0, runs };
    EntryRange { bytes: entries.bytes.min(share * range.count()), ..range }
}
