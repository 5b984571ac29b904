//! Injects disk corruption.
//!
//! A disk is damaged only if every group can recover (`harm`): peers hold the lost data, and the host must report the damage. Terms and
//! votes are written twice, so one copy may be damaged on any host at any time.

use kotoba_db_cluster::{
    host::engine::log_id,
    storage::wal::{
        MemDisk, ReadDisk,
        codec::{ALIGNMENT, Mark, Seal},
        recovery::{segment_name, segment_of},
    },
};

use super::{
    World,
    event::Event,
    host::{Damage, LastBatch},
    lifecycle::CLUSTER,
};
use crate::{choice::Topic, machine::StateMachine, situations::Situation, trace::Kind};

impl<M: StateMachine> World<M> {
    /// Damages a disk where it can be told from a torn tail: anywhere but in the last batch.
    pub(super) fn damage(&mut self, at: usize) {
        let number = self.hosts[at].number;
        // A second fault could destroy the evidence of the first (`docs/internals/wal-format.md`).
        if self.hosts[at].damage != Damage::None {
            return;
        }
        let Some(place) = self.draw_place(at) else { return };
        let what = self.choices.below(Topic::Disk, number, 8 + 2);
        let elsewhere = if what == 9 { self.draw_place(at) } else { None };
        let Place { name, offset, .. } = &place;
        let disk = self.disk_mut(at);
        let how = match (what, &elsewhere) {
            (0..8, _) => {
                disk.flip_bit(name, *offset, u32::try_from(what).expect("below 8"));
                "a bit flips"
            }
            (8, _) if place.has_own_sector => {
                disk.lose_sector(name, *offset);
                "a sector is lost"
            }
            (9, Some(to)) if place.has_own_sector && to.has_own_sector => {
                disk.misdirect((name, *offset), (&to.name, to.offset));
                self.situations.count(Situation::Misdirected);
                "a write went elsewhere"
            }
            _ => return,
        };
        self.count_harm(at);
        self.hosts[at].damage = Damage::Hidden;
        self.situations.count(Situation::Damaged);
        self.say(Kind::Fault, Some(at), || format!("its disk is damaged, {how}: {name} at {offset}"));
        // Usually only a restart finds it, and later writes may supersede the damaged data.
        let longest = match self.choices.below(Topic::Disk, number, 3) {
            0 => return,
            1 => DAMAGED_LIFE,
            _ => DAMAGED_LIFE_SHORT,
        };
        let wait = self.choices.below(Topic::Disk, number, longest);
        let life = self.hosts[at].life;
        self.agenda.plan(self.now + wait, Event::Kill { host: at, life });
    }

    fn disk_mut(&mut self, at: usize) -> &mut MemDisk {
        let host = &mut self.hosts[at];
        match &mut host.process {
            Some(process) => process.storage.log.writer.disk_mut(),
            None => &mut host.disks.log,
        }
    }

    /// A place in the log, before its last batch.
    fn draw_place(&mut self, at: usize) -> Option<Place> {
        let number = self.hosts[at].number;
        let disk = self.disk_mut(at);
        let mut names: Vec<_> = disk.list().expect("a disk lists its files");
        names.retain(|name| name.ends_with(".wal"));
        names.sort_unstable();
        let chosen = self.choices.below(Topic::Disk, number, (names.len() as u64).max(1));
        let name = names.get(usize::try_from(chosen).ok()?)?.clone();
        let length = self.disk_mut(at).length(&name).expect("it was just listed");
        let LastBatch { segment: last, begin, .. } = self.hosts[at].last_batch;
        let end = if segment_of(&name) == last { begin } else { length };
        let offset = self.choices.below(Topic::Disk, number, end.max(1));
        let (name, offset, end) = match self.recent_place(at) {
            Some((name, offset)) => (name, offset, begin),
            None => (name, offset, end),
        };
        let has_own_sector = (offset / SECTOR_BYTES + 1) * SECTOR_BYTES <= end;
        Some(Place { name, offset: usize::try_from(offset).expect("files are small"), has_own_sector })
    }

    /// An offset in a recent batch. Only the newest records have not been rewritten by later ones.
    fn recent_place(&mut self, at: usize) -> Option<(String, u64)> {
        let number = self.hosts[at].number;
        let chosen = self.choices.below(Topic::Disk, number, 1 + 2 * BATCHES as u64);
        let chosen = usize::try_from(chosen.checked_sub(1)?).expect("few");
        let host = &self.hosts[at];
        let mut before = host.batches_before.iter().rev();
        let purge = before.clone().find(|batch| batch.purges_only);
        let (from, LastBatch { segment, begin, end, .. }) = match purge {
            // The header of its first record.
            Some(batch) if chosen >= BATCHES => (BATCH_HEADER_BYTES, *batch),
            Some(_) | None => (0, *before.nth(chosen % BATCHES)?),
        };
        if begin == 0 || segment != host.last_batch.segment {
            return None;
        }
        let length = if from > 0 { RECORD_HEADER_BYTES } else { end - begin };
        Some((segment_name(segment?), begin + from + self.choices.below(Topic::Disk, number, length)))
    }

    /// A crash during a batch may leave the previous batch's mark, which proves that it was complete. That batch may then be damaged too.
    pub(super) fn damage_in_crash(&mut self, at: usize, disk: &mut MemDisk) {
        let number = self.hosts[at].number;
        let LastBatch { segment, begin, end, .. } = self.hosts[at].last_batch;
        let chance = if self.profile.disk.damage > 0 { DAMAGE_IN_CRASH } else { 0 };
        let Some(segment) = segment else { return };
        let name = segment_name(segment);
        let seal = Seal::new(log_id(CLUSTER, self.hosts[at].peer), segment);
        // Where the next batch's own header is there too, that tells more than the mark.
        let marked = begin > 0
            && disk.contents(&name).is_some_and(|file| {
                let torn = usize::try_from(end).ok().and_then(|end| file.get(end..)).unwrap_or_default();
                !torn.starts_with(b"KDBb") && is_marked(torn, &seal, end)
            });
        if !marked || !self.choices.chance(Topic::Crash, number, chance) {
            return;
        }
        if self.hosts[at].damage != Damage::None || !self.may_harm(at) {
            return;
        }
        self.count_harm(at);
        let offset = begin + self.choices.below(Topic::Crash, number, end - begin);
        let bit = self.choices.below(Topic::Crash, number, 8);
        disk.flip_bit(
            &name,
            usize::try_from(offset).expect("files are small"),
            u32::try_from(bit).expect("below 8"),
        );
        self.hosts[at].damage = Damage::Hidden;
        self.situations.count(Situation::Damaged);
        self.say(Kind::Fault, Some(at), || format!("its last batch is damaged: {name} at {offset}"));
    }

    /// Flips a bit of a term or vote right after its write, and kills the process. The second copy must mask this, so it does not count as
    /// damage.
    pub(super) fn damage_promise(&mut self, at: usize) {
        let LastBatch { segment, begin, end, promises_only, .. } = self.hosts[at].last_batch;
        let number = self.hosts[at].number;
        let chance = if self.profile.disk.damage > 0 { DAMAGED_PROMISES } else { 0 };
        if !promises_only || begin == 0 || !self.choices.chance(Topic::AimAtWrite, number, chance) {
            return;
        }
        let Some(name) = segment.map(segment_name) else { return };
        let offset = begin + self.choices.below(Topic::AimAtWrite, number, end - begin);
        let bit = self.choices.below(Topic::AimAtWrite, number, 8);
        let host = &mut self.hosts[at];
        let life = host.life;
        if let Some(process) = &mut host.process {
            process.storage.log.writer.disk_mut().flip_bit(
                &name,
                usize::try_from(offset).expect("files are small"),
                u32::try_from(bit).expect("below 8"),
            );
        }
        self.situations.count(Situation::PromiseDamaged);
        self.say(Kind::Fault, Some(at), || format!("one copy of a promise is damaged: {name} at {offset}"));
        self.agenda.plan(self.now + SHORT_LIFE, Event::Kill { host: at, life });
    }
}

/// Whether a mark in `behind`, which begins at `end`, says that the batch which ends there was complete.
fn is_marked(behind: &[u8], seal: &Seal, end: u64) -> bool {
    (0..behind.len()).step_by(ALIGNMENT).any(|at| {
        let (bytes, offset) = (&behind[at..], end + at as u64);
        // A damaged mark proves nothing.
        bytes.starts_with(b"KDBm") && Mark::decode(bytes, offset, seal).is_some_and(|mark| mark.end >= end)
    })
}

/// Where a disk is damaged.
#[derive(Clone, Debug)]
struct Place {
    name: String,
    offset: usize,
    /// Whether nothing of the last batch is in its sector.
    has_own_sector: bool,
}

/// The disk's unit of atomic reads and writes.
const SECTOR_BYTES: u64 = 512;
/// How many batches ago something is damaged, at most.
const BATCHES: usize = 4;
/// Lengths of headers.
const BATCH_HEADER_BYTES: u64 = 56;
const RECORD_HEADER_BYTES: u64 = 48;
/// Chance that a bit of the last batch flips in a crash.
const DAMAGE_IN_CRASH: u32 = 700;
/// Chance that a bit of a term or vote flips.
const DAMAGED_PROMISES: u32 = 100;
/// A process whose disk was damaged lives on this long at most.
const DAMAGED_LIFE: u64 = 1_000_000_000;
const DAMAGED_LIFE_SHORT: u64 = 3_000_000;
/// A delay short enough to kill a process before its next write completes.
const SHORT_LIFE: u64 = 90_000;
