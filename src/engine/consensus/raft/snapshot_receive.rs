//! The receiver's side of InstallSnapshot (Raft paper, section 7 and figure 13).
//!
//! The embedder stores the chunks in order. After the last one, a single write installs the snapshot, and the follower acknowledges
//! it once that is durable. Only a follower installs a snapshot, because a leader's log is append-only. A partial snapshot is kept
//! while there is no leader, so a long transfer survives a broken connection, but not a restart.

use alloc::boxed::Box;

use super::{
    configuration::ConfigurationEntry,
    contract::Output,
    durability::Change,
    log::LogMeta,
    message::{AppendOutcome, AppendReply, Body, SnapshotChunk, SnapshotReply},
    replica::Replica,
    role::Role,
    snapshot::{Incoming, SnapshotDescriptor, SnapshotMeta},
    types::{Index, Now, PayloadId, Position, ReplicaId},
};

impl Replica {
    /// Handles a chunk from the leader, its delegate, or a repair source.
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
            // The snapshot is acknowledged once it is installed. Meanwhile the leader must not mistake a slow restore for a failed
            // delegate, and start over with another snapshot.
            let is_slow = self
                .durability
                .oldest()
                .is_some_and(|issued_at| now.monotonic.since(issued_at) >= self.settings.timing.heartbeat);
            if is_slow && chunk.delegated && chunk.end() == bytes && position == self.log.start() {
                self.send_snapshot_reply(position, bytes);
            }
            return;
        }
        if position.index <= self.commit {
            self.skip_stale_snapshot();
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
            None => return self.send_snapshot_reply(position, 0),
        };
        let (next_offset, stored) = (incoming.next_offset, incoming.stored);
        if chunk.offset == next_offset || mutant!(DuplicateChunkStoredTwice) && chunk.offset < next_offset {
            incoming.next_offset = chunk.end();
            self.outputs.push_back(Output::StoreChunk { chunk, payload });
        } else if stored == bytes {
            // The last chunk was stored while there was no leader.
            self.install_incoming(now);
        } else if next_offset == bytes && chunk.end() == bytes && chunk.delegated {
            // The embedder is still verifying the snapshot, which is no more the delegate's failure than a slow restore is.
            self.send_snapshot_reply(position, bytes);
        } else if self.followed().is_some()
            || chunk.offset > next_offset
            || chunk.offset == 0 && stored > 0
            || mutant!(DuplicateChunksMultiply)
        {
            self.send_snapshot_reply(position, stored);
        }
        // A repair source answers each reply with a chunk, so replying to its duplicates would multiply both. It resumes on the
        // next repair request.
    }

    /// Ignores a snapshot at or below the commit index. Committed entries match the leader's, so they are acknowledged instead.
    pub(super) fn skip_stale_snapshot(&mut self) {
        self.snapshots.incoming = None;
        if self.followed().is_some() {
            self.acknowledge_committed(self.commit.min(self.durability.durable()));
        }
    }

    fn acknowledge_committed(&mut self, reached: Index) {
        let following = self.following_mut();
        let (leader, round) = (following.leader, following.round);
        self.send_when_term_durable(
            leader,
            Body::AppendReply(AppendReply { outcome: AppendOutcome::Accepted(reached), round }),
        );
    }

    /// The recipient of snapshot replies: the leader, or the repair source if there is no leader.
    fn snapshot_sender(&self) -> Option<ReplicaId> {
        self.followed().map(|(leader, _)| leader).or_else(|| self.snapshot_source())
    }

    fn send_snapshot_reply(&mut self, position: Position, next_offset: u64) {
        if let Some(sender) = self.snapshot_sender() {
            self.send_when_term_durable(sender, Body::SnapshotReply(SnapshotReply { position, next_offset }));
        }
    }

    /// Reports a stored chunk to the sender, or installs the snapshot if it was the last.
    pub(super) fn chunk_stored(&mut self, now: Now, position: Position, next_offset: u64) {
        let known = |incoming: &&mut Box<Incoming>| {
            incoming.snapshot.meta.position == position && next_offset <= incoming.next_offset
        };
        let Some(incoming) = self.snapshots.incoming.as_mut().filter(known) else { return };
        // Completions may be reordered.
        incoming.stored =
            if mutant!(LateReportRewindsChunks) { next_offset } else { incoming.stored.max(next_offset) };
        let stored = incoming.stored;
        if stored < incoming.snapshot.bytes {
            self.send_snapshot_reply(position, stored);
        } else if self.snapshot_sender().is_some() {
            self.install_incoming(now);
        }
    }

    fn install_incoming(&mut self, now: Now) {
        if let Some(incoming) = self.snapshots.incoming.take() {
            self.install(now, incoming.snapshot.meta);
        }
    }

    /// Installs a snapshot. If the log contains its last entry, later entries are retained. Otherwise the whole log is discarded.
    pub(super) fn install(&mut self, now: Now, meta: SnapshotMeta) {
        assert!(
            matches!(self.role, Role::Follower(_)),
            "Leader Append-Only: only a follower installs a snapshot"
        );
        let position = meta.position;
        if position.index <= self.commit {
            self.skip_stale_snapshot();
            return;
        }
        if position.index <= self.verified() && !self.log.holds(position) {
            // A leader never contradicts entries that it has sent in its term.
            self.counters.hostile += 1;
            return;
        }
        let truncate_from = if self.log.holds(position) && !mutant!(SnapshotDiscardsMatchingLog) {
            self.log.purge_to(position);
            None
        } else {
            let replaces = self.log.last().index > position.index;
            self.log = LogMeta::starting_at(position);
            self.durability.truncate(Index(1));
            self.configurations.clear();
            replaces.then_some(position.index.next())
        };
        self.configurations.retain(|entry| entry.index > position.index);
        // A joint configuration keeps both halves, because elections and commits need both.
        let mut configuration = meta.configuration.clone();
        if mutant!(SnapshotDropsOutgoingVoters) {
            configuration.outgoing.clear();
        }
        let base = ConfigurationEntry { index: position.index, configuration };
        self.configurations.insert(0, base);
        self.commit = position.index;
        self.forget_ages(Index::ZERO);
        self.record_age(now, position.index, None);
        // The write itself restores the state machine, so there is nothing to apply.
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

    /// Discards a damaged incoming snapshot, and has the transfer restart from offset zero.
    pub(super) fn snapshot_damaged(&mut self, position: Position) {
        let damaged = |incoming: &mut Box<Incoming>| incoming.snapshot.meta.position == position;
        if self.snapshots.incoming.take_if(damaged).is_some() {
            self.send_snapshot_reply(position, 0);
        }
    }
}
