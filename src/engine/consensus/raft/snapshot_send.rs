//! Sending the state to a follower that is behind the purged log.

use alloc::boxed::Box;

use super::{
    configuration::Configuration,
    contract::{BuiltSnapshot, Output},
    limits::Limits,
    message::{Body, Delegate, SnapshotChunk, SnapshotReply},
    progress::{Sending, Stage},
    replica::{Replica, Timing},
    role::{Follower, Leader, Role},
    snapshot::{SnapshotDescriptor, SnapshotMeta},
    types::{Index, Now, Position, ReplicaId},
};

/// Parts that are not acknowledged are sent again after an election time-out; that doubles so often while nothing moves.
const DOUBLINGS_MAX: u32 = 3;

impl Replica {
    /// The log no longer holds what a follower needs.
    pub(super) fn begin_snapshot(&mut self, now: Now, to: ReplicaId) {
        let Some(progress) = self.leader_mut().and_then(|leader| leader.progress_mut(to)) else { return };
        progress.stage = Stage::Snapshot(Box::new(Sending::nothing(now.monotonic)));
        self.send_chunks(now, to);
    }

    /// Sends what the chunk window allows, or has it sent; first looks for a snapshot that the log continues.
    pub(super) fn send_chunks(&mut self, now: Now, to: ReplicaId) {
        let Limits { snapshot_chunk_bytes, snapshot_chunks_in_flight, .. } = self.settings.limits;
        let start = self.log.start().index;
        let Some(sending) = self.leader_mut().and_then(|leader| sending_to(leader, to)) else { return };
        // Of one that was not heard of for long, the log may have forgotten what follows the snapshot.
        if sending.snapshot.as_ref().is_none_or(|snapshot| snapshot.meta.position.index < start) {
            let Some((snapshot, by)) = self.find_snapshot(now, to) else { return };
            if let Some(sending) = self.leader_mut().and_then(|leader| sending_to(leader, to)) {
                *sending = Sending {
                    abandoned: sending.abandoned,
                    ..Sending::of(Some(snapshot), by, now.monotonic)
                };
            }
        }
        let Some(sending) = self.leader_mut().and_then(|leader| sending_to(leader, to)) else { return };
        let by = sending.by;
        let snapshot = sending.snapshot.clone().expect("set just above");
        let ahead = snapshot_chunk_bytes.saturating_mul(snapshot_chunks_in_flight);
        let window = sending.acknowledged.saturating_add(ahead);
        // What is acknowledged may end inside a chunk: it may have been another snapshot of the same position.
        let end_of = |offset: u64| {
            let end = offset.saturating_add(snapshot_chunk_bytes).min(snapshot.bytes);
            (offset < end && (end <= window || mutant!(ChunkExceedsWindow) && offset < window)).then_some(end)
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
            let chunk = Box::new(SnapshotChunk { snapshot, offset, length, delegated: by.is_some() });
            match by {
                Some(by) => self.send(by, Body::Delegate(Box::new(Delegate::Send { to, chunk }))),
                None => self.send(to, Body::SnapshotChunk(chunk)),
            }
            offset = end;
        }
    }

    /// A snapshot of its own at any index from `at_least` on; has the embedder build one where there is none.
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
        self.snapshots.building = mutant!(SnapshotBuildNotRetried) && usable.is_none();
        self.snapshots.latest = usable.or(self.snapshots.latest);
        match &self.role {
            // Where it failed, the next heartbeat's answer asks again.
            Role::Leader(_) if usable.is_some() => self.replicate_to_all(now),
            Role::Follower(Follower { leader: Some(_), .. }) => self.offer_snapshot(usable),
            Role::Leader(_)
            | Role::Follower(_)
            | Role::PreCandidate(_)
            | Role::Candidate(_)
            | Role::Faulted(_) => {}
        }
    }

    /// What a snapshot stands for, where the log still knows.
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

    /// The members in force at `index`, which the log still knows.
    pub(super) fn configuration_at(&self, index: Index) -> &Configuration {
        let behind = self.configurations.partition_point(|entry| entry.index <= index);
        let at = behind.checked_sub(1).expect("the base configuration stands at the log's start");
        &self.configurations[at].configuration
    }

    /// A follower says how much it has.
    pub(super) fn on_snapshot_reply(&mut self, now: Now, from: ReplicaId, reply: SnapshotReply) {
        let again = now.monotonic;
        let Timing { heartbeat, election, .. } = self.settings.timing;
        let Some(leader) = self.leader_mut() else { return self.give_next_part(from, reply) };
        if let Some(progress) = leader.progress_mut(from) {
            progress.heard = now.monotonic;
        }
        let Some(sending) = sending_to(leader, from) else { return };
        let Some(snapshot) = &sending.snapshot else { return };
        if snapshot.meta.position != reply.position || reply.next_offset > snapshot.bytes {
            return;
        }
        if reply.next_offset == snapshot.bytes {
            // It is installing, and reminders reach it.
            (sending.doublings, sending.moved) = (0, again);
            return;
        }
        if reply.next_offset > sending.acknowledged {
            (sending.acknowledged, sending.abandoned) = (reply.next_offset, None);
            if reply.next_offset > sending.sent {
                // It had them from an earlier leader.
                (sending.sent, sending.sent_twice) = (reply.next_offset, reply.next_offset);
            }
            if again.since(sending.moved) < election / 2 {
                sending.doublings = 0;
            }
            sending.moved = again;
        } else {
            // It forgot what it had, or misses a chunk, and says so for each that arrives; or an earlier answer was
            // overtaken. Begin again where it stands, but at a pace: each answer would call for several chunks. One that
            // arrives twice is answered as well: on a slow way, sending again for that would never end.
            let forgot = reply.next_offset < sending.acknowledged;
            let last = if forgot { sending.begun } else { sending.moved };
            let lost = forgot || sending.sent_twice == 0 || sending.acknowledged > sending.sent_twice;
            if lost && again.since(last) >= heartbeat || mutant!(StaleReplyRewindsSnapshot) && forgot {
                sending.acknowledged = reply.next_offset;
                sending.send_again_from(reply.next_offset);
                (sending.moved, sending.begun) = (again, again);
            }
        }
        self.send_chunks(now, from);
    }

    /// Nothing moved for a while: send again what was not acknowledged.
    pub(super) fn resume_snapshot(&mut self, now: Now, to: ReplicaId) {
        let patience = self.settings.timing.election;
        let chunk = self.settings.limits.snapshot_chunk_bytes;
        let Some(sending) = self.leader_mut().and_then(|leader| sending_to(leader, to)) else { return };
        let (by, again) = (sending.by, sending.doublings > 0);
        if now.monotonic.since(sending.moved) >= patience * (1 << sending.doublings)
            && !mutant!(LostChunkNotResent)
        {
            sending.doublings = (sending.doublings + 1).min(DOUBLINGS_MAX);
            // A whole snapshot that was sent may still be installing; its last chunk is enough of a reminder.
            let last = sending.snapshot.as_ref().map_or(0, |snapshot| snapshot.bytes - 1);
            sending.send_again_from(sending.acknowledged.min(last - last % chunk));
            sending.moved = now.monotonic;
            if let Some(by) = by {
                self.doubt_delegate(now, by, again);
            }
        }
    }
}

fn sending_to(leader: &mut Leader, to: ReplicaId) -> Option<&mut Sending> {
    match &mut leader.progress_mut(to)?.stage {
        Stage::Snapshot(sending) => Some(sending),
        Stage::Probe { .. } | Stage::Replicate { .. } => None,
    }
}
