//! The leader's side of InstallSnapshot (Raft paper, section 7): a windowed, resumable transfer to a follower whose next entry is purged.

use alloc::boxed::Box;

use super::{
    configuration::Configuration,
    contract::{BuiltSnapshot, Output},
    limits::Limits,
    message::{Body, Delegate, SnapshotChunk, SnapshotReply},
    progress::{SnapshotTransfer, Stage},
    replica::{Replica, Timing},
    role::{Follower, Leader, Role},
    snapshot::{SnapshotDescriptor, SnapshotMeta},
    types::{Index, Now, Position, ReplicaId},
};

/// Unacknowledged chunks are resent after an election timeout, which doubles up to this many times while there is no progress.
const DOUBLINGS_MAX: u32 = 3;

impl Replica {
    /// Starts a snapshot transfer, because the follower's next entry is purged.
    pub(super) fn begin_snapshot(&mut self, now: Now, to: ReplicaId) {
        let Some(progress) = self.leader_mut().and_then(|leader| leader.progress_mut(to)) else { return };
        progress.stage = Stage::Snapshot(Box::new(SnapshotTransfer::pending(now.monotonic)));
        self.send_chunks(now, to);
    }

    /// Sends the chunks that the window allows, directly or through a delegate. First finds a snapshot that the log continues from.
    pub(super) fn send_chunks(&mut self, now: Now, to: ReplicaId) {
        let Limits { snapshot_chunk_bytes, snapshot_chunks_in_flight, .. } = self.settings.limits;
        let start = self.log.start().index;
        let Some(sending) = self.leader_mut().and_then(|leader| sending_to(leader, to)) else { return };
        // If the follower was unresponsive for long, the entries after its snapshot may have been purged.
        if sending.snapshot.as_ref().is_none_or(|snapshot| snapshot.meta.position.index < start) {
            let Some((snapshot, delegate)) = self.find_snapshot(now, to) else { return };
            if let Some(sending) = self.leader_mut().and_then(|leader| sending_to(leader, to)) {
                *sending = SnapshotTransfer {
                    abandoned: sending.abandoned,
                    ..SnapshotTransfer::new(Some(snapshot), delegate, now.monotonic)
                };
            }
        }
        let Some(sending) = self.leader_mut().and_then(|leader| sending_to(leader, to)) else { return };
        let delegate = sending.delegate;
        let snapshot = sending.snapshot.clone().expect("set just above");
        let ahead = snapshot_chunk_bytes.saturating_mul(snapshot_chunks_in_flight);
        let window = sending.acknowledged.saturating_add(ahead);
        // The acknowledged offset may lie inside a chunk, if it stems from another snapshot at the same position.
        let end_of = |offset: u64| {
            let end = offset.saturating_add(snapshot_chunk_bytes).min(snapshot.bytes);
            let fits_window = end <= window || mutant!(ChunkExceedsWindow) && offset < window;
            (offset < end && fits_window).then_some(end)
        };
        let from = sending.sent;
        let mut sent = from;
        while let Some(end) = end_of(sent) {
            sent = end;
        }
        sending.sent = sent;
        let mut offset = from;
        while let Some(end) = end_of(offset) {
            let (snapshot, length) = (snapshot.clone(), end - offset);
            let chunk = Box::new(SnapshotChunk { snapshot, offset, length, delegated: delegate.is_some() });
            match delegate {
                Some(delegate) => self.send(delegate, Body::Delegate(Box::new(Delegate::Send { to, chunk }))),
                None => self.send(to, Body::SnapshotChunk(chunk)),
            }
            offset = end;
        }
    }

    /// The local snapshot, if its index is `at_least` or higher. Otherwise asks the embedder to build one.
    pub(super) fn own_snapshot(&mut self, at_least: Index) -> Option<BuiltSnapshot> {
        let usable = self.snapshots.latest.filter(|latest| latest.index >= at_least);
        if usable.is_none() && !core::mem::replace(&mut self.snapshots.building, true) {
            self.outputs.push_back(Output::BuildSnapshot { at_least });
        }
        usable
    }

    /// The embedder built a snapshot, or could not.
    pub(super) fn snapshot_built(&mut self, now: Now, built: Option<BuiltSnapshot>) {
        let usable = built.filter(|built| built.index <= self.commit && built.bytes > 0);
        self.snapshots.building = false;
        if mutant!(SnapshotBuildNotRetried) {
            self.snapshots.building = usable.is_none();
        }
        self.snapshots.latest = usable.or(self.snapshots.latest);
        match &self.role {
            // After a failure, the next heartbeat reply triggers another build.
            Role::Leader(_) if usable.is_some() => self.replicate_to_all(now),
            Role::Follower(Follower { leader: Some(_), .. }) => self.offer_snapshot(usable),
            Role::Leader(_)
            | Role::Follower(_)
            | Role::PreCandidate(_)
            | Role::Candidate(_)
            | Role::Faulted(_) => {}
        }
    }

    /// The descriptor of a snapshot, if the log still has the term at its index.
    pub(super) fn describe(&self, built: BuiltSnapshot) -> Option<SnapshotDescriptor> {
        let term = self.log.term_at(built.index)?;
        let members_at =
            if mutant!(SnapshotCarriesOldestConfig) { self.log.start().index } else { built.index };
        let meta = SnapshotMeta {
            position: Position::new(built.index, term),
            configuration: self.configuration_at(members_at).clone(),
        };
        Some(SnapshotDescriptor { id: built.id, meta, bytes: built.bytes })
    }

    /// The configuration in force at `index`, which must not precede the log's start.
    pub(super) fn configuration_at(&self, index: Index) -> &Configuration {
        let after = self.configurations.partition_point(|entry| entry.index <= index);
        let at = after.checked_sub(1).expect("the base configuration is at the log's start");
        &self.configurations[at].configuration
    }

    /// Advances or rewinds a transfer to the offset that the follower reports.
    pub(super) fn on_snapshot_reply(&mut self, now: Now, from: ReplicaId, reply: SnapshotReply) {
        let received_at = now.monotonic;
        let Timing { heartbeat, election, .. } = self.settings.timing;
        let Some(leader) = self.leader_mut() else { return self.send_next_repair_chunk(from, reply) };
        if let Some(progress) = leader.progress_mut(from) {
            progress.last_heard = now.monotonic;
        }
        let Some(sending) = sending_to(leader, from) else { return };
        let Some(snapshot) = &sending.snapshot else { return };
        if snapshot.meta.position != reply.position || reply.next_offset > snapshot.bytes {
            return;
        }
        if reply.next_offset == snapshot.bytes {
            // The follower is verifying or installing the snapshot, and retransmissions reach it.
            (sending.doublings, sending.last_progress) = (0, received_at);
            return;
        }
        if reply.next_offset > sending.acknowledged {
            (sending.acknowledged, sending.abandoned) = (reply.next_offset, None);
            if reply.next_offset > sending.sent {
                // The follower got these bytes from an earlier leader.
                (sending.sent, sending.sent_twice) = (reply.next_offset, reply.next_offset);
            }
            if received_at.since(sending.last_progress) < election / 2 {
                sending.doublings = 0;
            }
            sending.last_progress = received_at;
        } else {
            // The follower lost its partial snapshot, or misses a chunk and says so for each later one, or this reply was
            // reordered. Rewind to its offset, but rate-limited, because each reply would trigger several chunks. Duplicate chunks
            // are answered too, and on a slow link resending for those would never end.
            let forgot = reply.next_offset < sending.acknowledged;
            let last = if forgot { sending.last_rewind } else { sending.last_progress };
            let lost = forgot || sending.sent_twice == 0 || sending.acknowledged > sending.sent_twice;
            let rewinds = lost && received_at.since(last) >= heartbeat;
            if rewinds || mutant!(StaleReplyRewindsSnapshot) && forgot {
                sending.acknowledged = reply.next_offset;
                sending.send_again_from(reply.next_offset);
                (sending.last_progress, sending.last_rewind) = (received_at, received_at);
            }
        }
        self.send_chunks(now, from);
    }

    /// Resends the unacknowledged chunks of a transfer that has stalled, with exponential backoff.
    pub(super) fn resume_snapshot(&mut self, now: Now, to: ReplicaId) {
        let timeout = self.settings.timing.election;
        let chunk = self.settings.limits.snapshot_chunk_bytes;
        let Some(sending) = self.leader_mut().and_then(|leader| sending_to(leader, to)) else { return };
        let (delegate, stalled_before) = (sending.delegate, sending.doublings > 0);
        if now.monotonic.since(sending.last_progress) >= timeout * (1 << sending.doublings)
            && !mutant!(LostChunkNotResent)
        {
            sending.doublings = (sending.doublings + 1).min(DOUBLINGS_MAX);
            // A fully sent snapshot may still be installing, so resending its last chunk is enough.
            let last = sending.snapshot.as_ref().map_or(0, |snapshot| snapshot.bytes - 1);
            sending.send_again_from(sending.acknowledged.min(last - last % chunk));
            sending.last_progress = now.monotonic;
            if let Some(delegate) = delegate {
                self.on_delegate_stalled(now, delegate, stalled_before);
            }
        }
    }
}

fn sending_to(leader: &mut Leader, to: ReplicaId) -> Option<&mut SnapshotTransfer> {
    match &mut leader.progress_mut(to)?.stage {
        Stage::Snapshot(sending) => Some(sending),
        Stage::Probe { .. } | Stage::Replicate { .. } => None,
    }
}
