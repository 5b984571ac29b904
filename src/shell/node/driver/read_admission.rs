//! Admits transactions' readers to the partitions that this node leads, and keeps later writes above their timestamps. [`ReadTracker`]
//! has the rules, and `docs/internals/transactions.md` the reasons.

use std::sync::Arc;

use bytes::Bytes;
use kotoba_consensus::raft::{GroupId, Index, ReadMode, Refusal, Replica, Term};
use kotoba_placement::GroupIdExt as _;
use kotoba_txn::{LeaderWindow, ReadTracker, SingleNodeCommit, Timestamp, WriteScope};
use tokio::sync::oneshot;

use super::Driver;
use crate::{
    handle::{Admission, ProposalResult, ReadUntil, RequestError, Responder},
    probe::{self, Event},
};

/// The reply channel of a reader that awaits admission.
pub(super) type ReaderReply = oneshot::Sender<Result<Index, RequestError>>;

/// The state that this node keeps for a partition while it leads.
#[derive(Debug)]
pub(super) struct LeaderState {
    term: Term,
    pub(super) read_tracker: ReadTracker,
    /// The leader's timestamp has been requested.
    is_timestamp_requested: bool,
    /// Readers that are admitted as soon as the leader's own timestamp is in the log.
    waiting: Vec<(Timestamp, ReaderReply)>,
}

impl LeaderState {
    fn new(term: Term, inherited: Index) -> Self {
        Self {
            term,
            read_tracker: ReadTracker::new(inherited),
            is_timestamp_requested: false,
            waiting: Vec::new(),
        }
    }

    /// Fails the waiting readers after the loss of leadership.
    pub(super) fn end(self) {
        for (_, reader) in self.waiting {
            // The reader may have stopped waiting.
            let _ = reader.send(Err(RequestError::Refused(Refusal::NotLeader(None))));
        }
    }
}

fn is_only_voter(replica: &Replica) -> bool {
    let members = replica.configuration();
    members.voters == [replica.id()] && members.outgoing.is_empty()
}

impl<V: Send + 'static> Driver<V> {
    /// Sets up a partition's leader state. Does nothing if it exists for this term.
    pub(super) fn on_became_leader(&mut self, group: GroupId, term: Term) {
        if group.is_control() {
            return;
        }
        let Some(inherited) = self.replicas.node().replica(group).map(|replica| replica.last().index) else {
            return;
        };
        let Some(state) = self.groups.get_mut(&group) else { return };
        if state.leader_state.as_ref().is_some_and(|leader_state| leader_state.term == term) {
            return;
        }
        state.layout.database.append_counts().on_elected();
        if let Some(before) = state.leader_state.replace(LeaderState::new(term, inherited)) {
            before.end();
        }
        self.poll_read_tracker(group);
    }

    /// Drives a partition's read tracker, after entries were applied or a reader began to wait.
    pub(super) fn poll_read_tracker(&mut self, group: GroupId) {
        let Some(state) = self.groups.get_mut(&group) else { return };
        let (applied, clock, has_clock) = (state.applied, state.clock, state.has_clock());
        let Some(leader_state) = &mut state.leader_state else { return };
        leader_state.read_tracker.on_applied(applied, clock);
        let opens = has_clock
            && !leader_state.waiting.is_empty()
            && leader_state.read_tracker.admits_readers(applied);
        if leader_state.read_tracker.needs_timestamp() && !leader_state.is_timestamp_requested {
            leader_state.is_timestamp_requested = true;
            // A stopping node needs no timestamp.
            let _ = state.layout.timestamps_wanted.send((group.local(), leader_state.term));
        }
        if opens {
            for (timestamp, reader) in std::mem::take(&mut leader_state.waiting) {
                self.admit_confirmed(group, timestamp, reader);
            }
        }
    }

    /// Handles the timestamp of a partition's leader. `None`: the allocation failed.
    pub(super) fn on_timestamp(&mut self, group: GroupId, term: Term, timestamp: Option<Timestamp>) {
        let Some(leader_state) = self
            .leader_state(group)
            .filter(|leader_state| leader_state.term == term || mutant!(OldTermTimestampAccepted))
        else {
            return;
        };
        match timestamp {
            Some(timestamp) => {
                probe::trace(Event::LeaderTimestamp { group, timestamp });
                leader_state.read_tracker.on_timestamp(timestamp);
                self.propose_advance(group);
            }
            None => {
                if !mutant!(LeaderTimestampNotRetried) {
                    leader_state.is_timestamp_requested = false;
                }
                self.poll_read_tracker(group);
            }
        }
    }

    /// Admits a reader to partitions. Their leaderships are confirmed in one turn, and thus with one frame per node.
    pub(super) fn admit_all(
        &mut self,
        groups: &[GroupId],
        timestamp: Timestamp,
        window: Option<LeaderWindow>,
    ) -> Vec<Admission> {
        let admit = |&group| {
            self.admit_unconfirmed(group, timestamp, window).unwrap_or_else(|| {
                let (reader, admitted) = oneshot::channel();
                self.admit(group, timestamp, reader);
                Admission::Later(admitted)
            })
        };
        groups.iter().map(admit).collect()
    }

    /// Admits without a heartbeat round, if this node is the only voter or the stable-leader window vouches for it.
    fn admit_unconfirmed(
        &mut self,
        group: GroupId,
        timestamp: Timestamp,
        window: Option<LeaderWindow>,
    ) -> Option<Admission> {
        let replica = self.replicas.node().replica(group)?;
        let state = self.groups.get_mut(&group);
        let state = state.filter(|state| state.fault().is_none() && state.has_clock())?;
        let (read_tracker, last) = (&mut state.leader_state.as_mut()?.read_tracker, replica.last().index);
        let is_applied = state.applied >= last;
        let is_sure = window.is_some_and(|window| read_tracker.is_covered_by_window(timestamp, window))
            || (is_applied && is_only_voter(replica));
        if !is_sure || !read_tracker.admits_readers(state.applied) {
            return None;
        }
        read_tracker.admit(timestamp);
        if is_applied || mutant!(ReaderAdmittedBeforeApply) {
            return Some(Admission::Now(state.applied));
        }
        let (reader, admitted) = oneshot::channel();
        self.await_applied(group, last, reader);
        Some(Admission::Later(admitted))
    }

    /// Admits a reader. Replies with the admission index once it is applied here: later intents commit above the reader's timestamp.
    fn admit(&mut self, group: GroupId, timestamp: Timestamp, reader: ReaderReply) {
        let refuse = |reader: ReaderReply, why| drop(reader.send(Err(why)));
        let Some(state) = self.groups.get_mut(&group) else { return refuse(reader, RequestError::NotHere) };
        if let Some(fault) = state.fault() {
            let fault = RequestError::Faulted(fault.clone());
            return refuse(reader, fault);
        }
        let Some(leader_state) = &mut state.leader_state else {
            return refuse(reader, RequestError::Refused(Refusal::NotLeader(None)));
        };
        state.layout.database.touch();
        leader_state.waiting.push((timestamp, reader));
        self.poll_read_tracker(group);
    }

    fn admit_confirmed(&mut self, group: GroupId, timestamp: Timestamp, reader: ReaderReply) {
        let Some(last) = self.replicas.node().replica(group).map(|replica| replica.last().index) else {
            return;
        };
        let admits = self.leader_state(group).map(|leader_state| {
            leader_state.read_tracker.admit(timestamp);
            (leader_state.term, timestamp)
        });
        self.begin_read(group, ReadMode::Index, ReadUntil::Includes(last), admits, reader);
    }

    /// Appends the entry of a single-node commit in this very step, or refuses it.
    pub(super) fn propose_single_node(
        &mut self,
        primary: GroupId,
        entry: Bytes,
        changes: WriteScope,
        single_node: SingleNodeCommit,
        read: &[GroupId],
        reply: oneshot::Sender<ProposalResult>,
    ) {
        // Batched proposals would precede the commit in the log.
        self.propose_for(primary);
        let Some(layout) = self.groups.get(&primary).map(|state| Arc::clone(&state.layout)) else {
            return drop(reply.send(Err(RequestError::NotHere)));
        };
        // Check the unread partitions too: one may be the primary of an intent that the transaction met.
        let (database, mut partitions) = (&layout.database, layout.id.groups(layout.partitions));
        let leads_all = partitions.all(|group| {
            self.replicas.node().replica(group).is_some_and(is_only_voter)
                && self
                    .groups
                    .get(&group)
                    .is_some_and(|state| state.leader_state.is_some() && state.has_clock())
        });
        let level = self.shared.level();
        let is_upgrading = (layout.id.groups(layout.partitions))
            .any(|group| self.groups.get(&group).is_some_and(|state| state.level < level));
        let read_tracker =
            self.read_tracker(primary).filter(|read_tracker| leads_all && read_tracker.accepts_writes());
        let timestamp = read_tracker.and_then(|read_tracker| {
            single_node.timestamp(*database.append_counts(), database.known(), read_tracker, is_upgrading)
        });
        let Some(timestamp) = timestamp else {
            return drop(reply.send(Err(RequestError::Refused(Refusal::NotLeader(None)))));
        };
        for group in read.iter().chain([&primary]) {
            self.leader_state(*group).expect("this node leads all partitions").read_tracker.admit(timestamp);
        }
        self.enqueue_proposal(primary, entry, changes, Responder::One(reply));
        self.propose_for(primary);
    }

    /// A majority has acknowledged the heartbeat round of a reader's admission.
    pub(super) fn on_confirmed(&mut self, group: GroupId, term: Term, timestamp: Timestamp) {
        if let Some(leader_state) = self.leader_state(group).filter(|leader_state| leader_state.term == term)
        {
            leader_state.read_tracker.on_confirmed(timestamp);
        }
    }

    pub(super) fn leader_state(&mut self, group: GroupId) -> Option<&mut LeaderState> {
        self.groups.get_mut(&group)?.leader_state.as_mut()
    }

    /// Schedules the read tracker's `Advance` for the log, although there is no write.
    fn propose_advance(&mut self, group: GroupId) {
        self.proposals.batches.entry(group).or_default();
    }

    /// Retries each refused `Advance` that readers wait for.
    pub(super) fn retry_read_trackers(&mut self, groups: &[GroupId]) {
        let is_stuck = |leader_state: &LeaderState| {
            leader_state.read_tracker.before_write().is_some() && !leader_state.waiting.is_empty()
        };
        for &group in groups {
            if self.leader_state(group).is_some_and(|leader_state| is_stuck(leader_state)) {
                self.propose_advance(group);
            }
        }
    }
}
