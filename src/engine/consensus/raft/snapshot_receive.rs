//! Receiving the state instead of the log.
//!
//! Chunks are stored in order by the embedder; when all are, one write installs the snapshot, and
//! only after it is durable the leader is told. Only a follower installs one: what a snapshot
//! replaces must not be a leader's log. What has arrived is kept while nobody leads, so that a broken
//! connection does not make a long transfer begin again; a restart does.

use alloc::boxed::Box;

use super::{
    configuration::ConfigurationEntry,
    contract::Output,
    durability::Change,
    log::LogMeta,
    message::{AppendOutcome, AppendReply, Body, SnapshotChunk, SnapshotReply},
    replica::Replica,
    snapshot::{Incoming, SnapshotDescriptor, SnapshotMeta},
    types::{Index, Now, PayloadId, Position, ReplicaId},
};

impl Replica {
    /// A chunk of a snapshot arrived from the leader.
    pub(super) fn on_snapshot_chunk(
        &mut self,
        now: Now,
        chunk: Box<SnapshotChunk>,
        payload: Option<PayloadId>,
    ) {
        let SnapshotDescriptor { meta: SnapshotMeta { position, .. }, bytes, .. } = chunk.snapshot;
        let Some(payload) = payload.filter(|_| !self.settings.witness) else {
            self.counters.hostile += 1;
            return;
        };
        if self.durability.is_installing() {
            // It is acknowledged when it is there. Meanwhile the leader must not take a long restore for a failure of the
            // follower that sent it, and begin again with another snapshot.
            let is_slow = self
                .durability
                .oldest()
                .is_some_and(|asked| now.monotonic.since(asked) >= self.settings.timing.heartbeat);
            if is_slow && chunk.delegated && chunk.end() == bytes && position == self.log.start() {
                self.tell_progress(position, bytes);
            }
            return;
        }
        if position.index <= self.commit {
            self.already_past();
            return;
        }
        let same = |incoming: &&mut Box<Incoming>| {
            incoming.snapshot.meta.position == position
                && (incoming.snapshot.bytes == bytes || mutant!(ChunksOfTwoSnapshotsMixed))
        };
        let incoming = match self.snapshots.incoming.as_mut().filter(same) {
            Some(incoming) => incoming,
            None if chunk.offset == 0 => {
                let snapshot = chunk.snapshot.clone();
                self.snapshots.incoming.insert(Box::new(Incoming { snapshot, next_offset: 0, stored: 0 }))
            }
            None => return self.tell_progress(position, 0),
        };
        let (next_offset, stored) = (incoming.next_offset, incoming.stored);
        if chunk.offset == next_offset || mutant!(DuplicateChunkStoredTwice) && chunk.offset < next_offset {
            incoming.next_offset = chunk.end();
            self.outputs.push_back(Output::StoreChunk { chunk, payload });
        } else if stored == bytes {
            // The last part was stored while nobody led.
            self.install_incoming(now);
        } else if self.followed().is_some()
            || chunk.offset > next_offset
            || chunk.offset == 0 && stored > 0
            || mutant!(DuplicateChunksMultiply)
        {
            self.tell_progress(position, stored);
        }
        // Who gives the state while nobody leads answers each answer with a part: were a repeated part answered as well, there
        // would be ever more of both. It begins again when it is asked again.
    }

    /// Committed entries equal the leader's: acknowledge them instead of a state we are past.
    pub(super) fn already_past(&mut self) {
        self.snapshots.incoming = None;
        if self.followed().is_some() {
            self.acknowledge_committed(self.commit.min(self.durability.durable()));
        }
    }

    fn acknowledge_committed(&mut self, reached: Index) {
        let following = self.following_mut();
        let (leader, round) = (following.leader, following.round);
        self.send_in_term(
            leader,
            Body::AppendReply(AppendReply { outcome: AppendOutcome::Accepted(reached), round }),
        );
    }

    /// Who hears how much there is: the leader, or one who gives the state while nobody leads.
    fn sender_of_state(&self) -> Option<ReplicaId> {
        self.followed().map(|(leader, _)| leader).or_else(|| self.giver())
    }

    fn tell_progress(&mut self, position: Position, next_offset: u64) {
        if let Some(sender) = self.sender_of_state() {
            self.send_in_term(sender, Body::SnapshotReply(SnapshotReply { position, next_offset }));
        }
    }

    /// The embedder stored a chunk.
    pub(super) fn chunk_stored(&mut self, now: Now, position: Position, next_offset: u64) {
        let known = |incoming: &&mut Box<Incoming>| {
            incoming.snapshot.meta.position == position && next_offset <= incoming.next_offset
        };
        let Some(incoming) = self.snapshots.incoming.as_mut().filter(known) else { return };
        // Reports may overtake each other.
        incoming.stored =
            if mutant!(LateReportRewindsChunks) { next_offset } else { incoming.stored.max(next_offset) };
        let stored = incoming.stored;
        if stored < incoming.snapshot.bytes {
            self.tell_progress(position, stored);
        } else if self.sender_of_state().is_some() {
            self.install_incoming(now);
        }
    }

    fn install_incoming(&mut self, now: Now) {
        if let Some(incoming) = self.snapshots.incoming.take() {
            self.install(now, incoming.snapshot.meta);
        }
    }

    /// Has a snapshot take the place of the log up to its position.
    pub(super) fn install(&mut self, now: Now, meta: SnapshotMeta) {
        let position = meta.position;
        if position.index <= self.commit {
            self.already_past();
            return;
        }
        if position.index <= self.verified() && !self.log.holds(position) {
            // No leader takes back what it sent in its own term.
            self.counters.hostile += 1;
            return;
        }
        let truncate_from = if self.log.holds(position) && !mutant!(SnapshotDiscardsMatchingLog) {
            self.log.purge_to(position);
            None
        } else {
            let replaces = self.log.last().index > position.index;
            self.log = LogMeta::starting_at(position);
            self.durability.cut(Index(1));
            self.configurations.clear();
            replaces.then_some(position.index.next())
        };
        self.configurations.retain(|entry| entry.index > position.index);
        // With both halves, where the group is leaving one: it is elected and committed by both.
        let mut configuration = meta.configuration.clone();
        if mutant!(SnapshotDropsOutgoingVoters) {
            configuration.outgoing.clear();
        }
        let base = ConfigurationEntry { index: position.index, configuration };
        self.configurations.insert(0, base);
        self.commit = position.index;
        self.forget_ages(Index::ZERO);
        self.note_age(now, position.index, None);
        // The snapshot's state is installed with the write itself: there is nothing to apply.
        self.announced = position.index;
        self.outputs.push_back(Output::Members(self.configuration().clone()));
        if self.followed().is_some() {
            let following = self.following_mut();
            following.verified = following.verified.max(Some(position.index));
        }
        self.write(now, Change { install: Some(meta), truncate_from, ..Change::default() });
        if mutant!(SnapshotAckedBeforeDurable) {
            self.acknowledge_committed(position.index);
        }
    }

    /// What was received cannot be used: it is fetched again from the beginning.
    pub(super) fn snapshot_damaged(&mut self, position: Position) {
        let damaged = |incoming: &mut Box<Incoming>| incoming.snapshot.meta.position == position;
        if self.snapshots.incoming.take_if(damaged).is_some() {
            self.tell_progress(position, 0);
        }
    }
}
