//! Targeted faults at critical points: during a write that holds a term and its entries or starts a segment, within a lease promise, and
//! when a group hibernates.

use kotoba_db_cluster::{
    raft::{GroupId, LeaseKind},
    storage::wal::{
        GroupWrite, MemDisk, WalWriter,
        codec::{BATCH_HEADER_BYTES, MIRROR_BYTES, RECORD_HEADER_BYTES, aligned},
    },
};

use super::{World, event::Event, network::nanos};
use crate::{choice::Topic, faults, history::TrueTime, machine::StateMachine, situations::Situation};

/// How long clients stay idle after the leader of a hibernating group is lost.
const QUIET_NANOS: TrueTime = 5_000_000_000;
/// Voters that are restarted together are back within this time of each other.
const BACK_WITHIN: TrueTime = 10_000_000;

impl<M: StateMachine> World<M> {
    /// May kill the process during a write that has just begun and lasts `took`.
    pub(super) fn maybe_tear(&mut self, at: usize, took: TrueTime) {
        let (chance, host) = (self.profile.process.torn_writes, &self.hosts[at]);
        let Some(process) = host.process.as_ref().filter(|_| chance > 0) else { return };
        let Some(batch) = &process.writing else { return };
        let (_, tail) = process.storage.log.writer.tail();
        let end = tail + host.mirrored + bytes_of(&batch.writes);
        let matters = end > self.profile.segment_bytes || is_term_with_entries(&batch.writes);
        if !matters || !self.choices.chance(Topic::Tear, host.number, chance) {
            return;
        }
        let wait = self.choices.below(Topic::Tear, host.number, took);
        let life = host.life;
        self.hosts[at].torn = true;
        self.agenda.plan(self.now + wait, Event::Kill { host: at, life });
    }

    /// Restarts a deposed leader's voters within their lease promises, and makes them campaign.
    pub(super) fn break_promises(&mut self, group: GroupId, leader: usize) {
        let by_promises = self.profile.clock.lease.is_some_and(|terms| terms.kind == LeaseKind::Promises);
        let chance = if by_promises { self.profile.process.broken_promises } else { 0 };
        if !self.choices.chance(Topic::Promised, group.0, chance) {
            return;
        }
        self.situations.count(Situation::PromisesBroken);
        for at in (0..self.hosts.len()).filter(|&at| at != leader) {
            self.crash(at);
            let number = self.hosts[at].number;
            let back = self.now + faults::DOWN_MIN + self.choices.below(Topic::Promised, number, BACK_WITHIN);
            self.agenda.plan(back, Event::Start { host: at });
            let life = self.hosts[at].life + 1;
            self.agenda.plan(back + 1, Event::Campaign { host: at, life, group });
        }
    }

    /// May take down a leader that has announced hibernation, with clients idle so that no request reveals it.
    pub(super) fn maybe_end_silently(&mut self, at: usize) {
        let host = &self.hosts[at];
        let chance = if self.now < self.quiet_until { 0 } else { self.profile.process.silent_ends };
        if !self.choices.chance(Topic::Silent, host.number, chance) {
            return;
        }
        self.quiet_until = self.now + QUIET_NANOS;
        let wait = self.choices.below(Topic::Silent, host.number, nanos(self.profile.election));
        self.agenda.plan(self.now + wait, Event::End { host: at, life: host.life });
    }

    /// Takes a node down, usually with its disk.
    pub(super) fn end(&mut self, at: usize) {
        // The fault was scheduled before the fault phase ended.
        if self.calm {
            return;
        }
        self.situations.count(Situation::EndedSilently);
        let stays = self.choices.below(Topic::Silent, self.hosts[at].number, 3) == 0;
        if stays || !self.may_harm(at) {
            return self.crash(at);
        }
        self.count_harm(at);
        self.wipe(at);
    }
}

/// The number of disk operations for these writes, and the situation to count if the process is killed during them.
pub(super) fn changes_in(writer: &WalWriter<MemDisk>, writes: &[GroupWrite]) -> (u64, Option<Situation>) {
    let mut whole = writer.clone();
    // A disk that is full or has failed performs few operations.
    let _refused = whole.write(writes);
    let situation = if whole.tail().0 == writer.tail().0 {
        is_term_with_entries(writes).then_some(Situation::TornTerm)
    } else {
        Some(Situation::TornSegment)
    };
    (whole.disk().operations() - writer.disk().operations(), situation)
}

/// Bytes that second copies of terms and votes take up.
pub(super) fn mirrored_bytes(writes: &[GroupWrite]) -> u64 {
    (writes.iter().filter(|write| write.hard_state.is_some()).count() * MIRROR_BYTES) as u64
}

/// About as many bytes as these writes take up in a segment.
fn bytes_of(writes: &[GroupWrite]) -> u64 {
    let entries = writes.iter().flat_map(|write| &write.entries);
    let records: usize = entries.map(|entry| aligned(RECORD_HEADER_BYTES + entry.payload.len())).sum();
    (BATCH_HEADER_BYTES + records + 2 * writes.len() * RECORD_HEADER_BYTES) as u64 + mirrored_bytes(writes)
}

/// Whether a group's term and entries are written together.
fn is_term_with_entries(writes: &[GroupWrite]) -> bool {
    let has_entries = |group| writes.iter().any(|write| write.group == group && !write.entries.is_empty());
    writes.iter().any(|write| write.hard_state.is_some() && has_entries(write.group))
}
