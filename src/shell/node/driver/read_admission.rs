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
pub(super) type Entry = oneshot::Sender<Result<Index, RequestError>>;

/// The state that this node keeps for a partition while it leads.
#[derive(Debug)]
pub(super) struct Led {
    term: Term,
    pub(super) read_tracker: ReadTracker,
    /// The leader's timestamp has been requested.
    is_asked: bool,
    /// Readers that are admitted as soon as the leader's own timestamp is in the log.
    waiting: Vec<(Timestamp, Entry)>,
}

impl Led {
    fn new(term: Term, inherited: Index) -> Self {
        Self { term, read_tracker: ReadTracker::new(inherited), is_asked: false, waiting: Vec::new() }
    }

    /// Tells waiting readers that this node no longer leads.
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
    /// This node has become the leader of a partition, or still is.
    pub(super) fn begin_to_lead(&mut self, group: GroupId, term: Term) {
        if group.is_control() {
            return;
        }
        let Some(inherited) = self.replicas.node().replica(group).map(|replica| replica.last().index) else {
            return;
        };
        let Some(state) = self.groups.get_mut(&group) else { return };
        if state.led.as_ref().is_some_and(|led| led.term == term) {
            return;
        }
        state.layout.database.append_counts().on_elected();
        if let Some(before) = state.led.replace(Led::new(term, inherited)) {
            before.end();
        }
        self.poll_read_tracker(group);
    }

    /// Drives a partition's read tracker, after entries were applied or a reader began to wait.
    pub(super) fn poll_read_tracker(&mut self, group: GroupId) {
        let Some(state) = self.groups.get_mut(&group) else { return };
        let (applied, clock, has_clock) = (state.applied, state.clock, state.has_clock());
        let Some(led) = &mut state.led else { return };
        led.read_tracker.on_applied(applied, clock);
        let opens = has_clock && !led.waiting.is_empty() && led.read_tracker.takes_readers(applied);
        if led.read_tracker.needs_timestamp() && !led.is_asked {
            led.is_asked = true;
            // A stopping node needs no timestamp.
            let _ = state.layout.timestamps_wanted.send((group.local(), led.term));
        }
        if opens {
            for (timestamp, reader) in std::mem::take(&mut led.waiting) {
                self.admit_confirmed(group, timestamp, reader);
            }
        }
    }

    /// Handles the timestamp of a partition's leader. `None`: the allocation failed.
    pub(super) fn on_timestamp(&mut self, group: GroupId, term: Term, timestamp: Option<Timestamp>) {
        let Some(led) = self.led(group).filter(|led| led.term == term || mutant!(OldTermTimestampAccepted))
        else {
            return;
        };
        match timestamp {
            Some(timestamp) => {
                probe::trace(Event::LeaderTimestamp { group, timestamp });
                led.read_tracker.on_timestamp(timestamp);
                self.propose_nothing(group);
            }
            None => {
                if !mutant!(LeaderTimestampNotRetried) {
                    led.is_asked = false;
                }
                self.poll_read_tracker(group);
            }
        }
    }

    /// Admits a reader to partitions. Their leaderships are confirmed in one turn, so by one frame for each node.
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
        let (read_tracker, last) = (&mut state.led.as_mut()?.read_tracker, replica.last().index);
        let is_applied = state.applied >= last;
        let is_sure = window.is_some_and(|window| read_tracker.is_vouched_for(timestamp, window))
            || (is_applied && is_only_voter(replica));
        if !is_sure || !read_tracker.takes_readers(state.applied) {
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
    fn admit(&mut self, group: GroupId, timestamp: Timestamp, reader: Entry) {
        let refuse = |reader: Entry, why| drop(reader.send(Err(why)));
        let Some(state) = self.groups.get_mut(&group) else { return refuse(reader, RequestError::NotHere) };
        if let Some(fault) = state.fault() {
            let fault = RequestError::Faulted(fault.clone());
            return refuse(reader, fault);
        }
        let Some(led) = &mut state.led else {
            return refuse(reader, RequestError::Refused(Refusal::NotLeader(None)));
        };
        state.layout.database.touch();
        led.waiting.push((timestamp, reader));
        self.poll_read_tracker(group);
    }

    fn admit_confirmed(&mut self, group: GroupId, timestamp: Timestamp, reader: Entry) {
        let Some(last) = self.replicas.node().replica(group).map(|replica| replica.last().index) else {
            return;
        };
        let admits = self.led(group).map(|led| {
            led.read_tracker.admit(timestamp);
            (led.term, timestamp)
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
        // Gathered proposals would precede the commit in the log.
        self.propose_for(primary);
        let Some(layout) = self.groups.get(&primary).map(|state| Arc::clone(&state.layout)) else {
            return drop(reply.send(Err(RequestError::NotHere)));
        };
        // Also the partitions that were not read: one may be the primary of an intent that was met.
        let (database, mut partitions) = (&layout.database, layout.id.groups(layout.partitions));
        let leads_all = partitions.all(|group| {
            self.replicas.node().replica(group).is_some_and(is_only_voter)
                && self.groups.get(&group).is_some_and(|state| state.led.is_some() && state.has_clock())
        });
        let level = self.shared.level();
        let is_upgrading = (layout.id.groups(layout.partitions))
            .any(|group| self.groups.get(&group).is_some_and(|state| state.level < level));
        let read_tracker =
            self.read_tracker(primary).filter(|read_tracker| leads_all && read_tracker.takes_writes());
        let timestamp = read_tracker.and_then(|read_tracker| {
            single_node.timestamp(*database.append_counts(), database.known(), read_tracker, is_upgrading)
        });
        let Some(timestamp) = timestamp else {
            return drop(reply.send(Err(RequestError::Refused(Refusal::NotLeader(None)))));
        };
        for group in read.iter().chain([&primary]) {
            self.led(*group).expect("this node leads all partitions").read_tracker.admit(timestamp);
        }
        self.gather_proposal(primary, entry, changes, Responder::One(reply));
        self.propose_for(primary);
    }

    /// A majority has acknowledged the heartbeat round of a reader's admission.
    pub(super) fn on_confirmed(&mut self, group: GroupId, term: Term, timestamp: Timestamp) {
        if let Some(led) = self.led(group).filter(|led| led.term == term) {
            led.read_tracker.on_confirmed(timestamp);
        }
    }

    pub(super) fn led(&mut self, group: GroupId) -> Option<&mut Led> {
        self.groups.get_mut(&group)?.led.as_mut()
    }

    /// Schedules the read tracker's `Advance` for the log, although there is no write.
    fn propose_nothing(&mut self, group: GroupId) {
        self.proposals.gathered.entry(group).or_default();
    }

    /// Retries each refused `Advance` that readers wait for.
    pub(super) fn retry_read_trackers(&mut self, groups: &[GroupId]) {
        let is_stuck = |led: &Led| led.read_tracker.before_write().is_some() && !led.waiting.is_empty();
        for &group in groups {
            if self.led(group).is_some_and(|led| is_stuck(led)) {
                self.propose_nothing(group);
            }
        }
    }
}
