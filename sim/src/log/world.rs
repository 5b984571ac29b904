//! The steps of a run: writes are submitted, flushed, applied and read, between restarts.

use std::{collections::BTreeMap, fmt};

use kotoba_db_cluster::{
    raft::{BootEpoch, GroupId, Index},
    storage::wal::{
        GroupWrite, LogId, LogIndex, MemDisk, ReadDisk as _, SegmentNumber, WalOptions, WalWriter,
        WriteError,
        codec::{ALIGNMENT, RECORD_HEADER_BYTES, SEGMENT_BYTES_MIN},
        prepare_spare,
        recovery::segment_of,
    },
};

use super::{model::Model, restart::Exit};
use crate::{
    check::{Check, Verdict, Violation},
    choice::{Chooser, Topic},
    history::TrueTime,
    situations::{Situation, Situations},
    trace::{Kind, Trace},
};

const STEPS: u32 = 200;
const STEP_NANOS: TrueTime = 10_000_000;
/// Spares and the flush mark.
const OTHER_FILES_MAX: usize = 9;

/// What a run has drawn.
pub(super) struct Profile {
    pub(super) options: WalOptions,
    pub(super) cache_bytes: u64,
    pub(super) groups: u64,
    pub(super) payload_bytes_max: u64,
    /// Chances of a restart in a step, of a fault in a flush, and of damage in a restart.
    restart_permille: u32,
    fault_permille: u32,
    pub(super) damage_permille: u32,
}

pub(super) struct World<'r> {
    pub(super) choices: Chooser,
    trace: &'r mut Trace,
    pub(super) situations: &'r mut Situations,
    now: &'r mut TrueTime,
    pub(super) profile: Profile,
    pub(super) writer: WalWriter<MemDisk>,
    pub(super) index: LogIndex,
    pub(super) boot: BootEpoch,
    /// The acknowledged writes, those that wait for a flush, and both together.
    pub(super) durable: Model,
    pub(super) pending: Vec<GroupWrite>,
    pub(super) submitted: Model,
    pub(super) applied: BTreeMap<GroupId, Index>,
    /// Where the writer was before each group's last batch.
    pub(super) written_after: BTreeMap<GroupId, (SegmentNumber, u64)>,
    /// Where a batch began whose write failed. A recovery may keep it without its mirrors.
    pub(super) failed_batches: BTreeMap<SegmentNumber, u64>,
    /// Numbers terms and payloads, so that no two are equal.
    pub(super) serial: u64,
    /// The serial at the last restart. Later payloads were cached.
    pub(super) serial_at_start: u64,
    /// The disk has suffered the one random damage of a run.
    pub(super) has_lost_records: bool,
}

pub(super) fn violation(check: Check, what: impl fmt::Display) -> Violation {
    Violation::new(check, what.to_string())
}

impl<'r> World<'r> {
    pub(super) fn open(
        mut choices: Chooser,
        trace: &'r mut Trace,
        situations: &'r mut Situations,
        now: &'r mut TrueTime,
    ) -> Result<Self, Violation> {
        let mut pick = |list: &[u64]| choices.one_of(Topic::Profile, 0, list);
        let profile = Profile {
            options: WalOptions {
                log_id: LogId([7; 16]),
                segment_bytes: SEGMENT_BYTES_MIN,
                rewrite_bytes_max: pick(&[1 << 20, 0, 2_000]),
            },
            cache_bytes: pick(&[u64::MAX, 0, 1_500]),
            groups: pick(&[1, 2, 4]),
            payload_bytes_max: pick(&[40, 700, 3_000]),
            restart_permille: pick(&[0, 15, 15, 80]) as u32,
            fault_permille: pick(&[0, 30, 150]) as u32,
            damage_permille: pick(&[0, 300, 900]) as u32,
        };
        let (writer, recovery) = WalWriter::open(MemDisk::new(), profile.options)
            .map_err(|error| violation(Check::Recovery, error))?;
        Ok(Self {
            index: LogIndex::of_recovery(&recovery, profile.cache_bytes),
            boot: recovery.boot,
            choices,
            trace,
            situations,
            now,
            profile,
            writer,
            durable: Model::default(),
            pending: Vec::new(),
            submitted: Model::default(),
            applied: BTreeMap::new(),
            written_after: BTreeMap::new(),
            failed_batches: BTreeMap::new(),
            serial: 0,
            serial_at_start: 0,
            has_lost_records: false,
        })
    }

    pub(super) fn below(&mut self, topic: Topic, bound: u64) -> u64 {
        self.choices.below(topic, 0, bound)
    }

    pub(super) fn note(&mut self, kind: Kind, text: fmt::Arguments<'_>) {
        self.trace.event(*self.now, 0, &(self.writer.tail(), self.index.cached_bytes()));
        self.trace.note(*self.now, 0, kind, text);
    }

    pub(super) fn run(mut self) -> Verdict {
        for _ in 0..STEPS {
            *self.now += STEP_NANOS;
            self.choices.now(*self.now);
            self.choices.next_turn_of_client(0);
            self.choices.next_turn_of_faults();
            self.step()?;
            self.check_cache()?;
        }
        self.restart(Exit::Closed, &[])?;
        self.restart(Exit::PowerLost, &[])
    }

    fn step(&mut self) -> Verdict {
        if self.choices.chance(Topic::Fault, 0, self.profile.restart_permille) {
            let exit = self.choices.one_of(Topic::Process, 0, &[Exit::Closed, Exit::Killed, Exit::PowerLost]);
            return self.restart(exit, &[]);
        }
        let group = GroupId(1 + self.below(Topic::Asked, self.profile.groups) as u32);
        match self.below(Topic::Asks, 20) {
            0 => {}
            1..8 => {
                let write = self.draw_write(group);
                self.submit(write);
            }
            8..12 => {
                let held_back = self.below(Topic::Burst, 2) as usize;
                self.flush(self.pending.len().saturating_sub(held_back))?;
            }
            12..14 => self.apply(group),
            14..17 => self.read(group)?,
            17 => self.repair(group)?,
            18 => self.check_refusal(group)?,
            _ => self.prepare_spare(),
        }
        Ok(())
    }

    pub(super) fn submit(&mut self, write: GroupWrite) {
        let GroupWrite { group, remove, hard_state, truncate_from, .. } = write;
        let [install, purge] = [&write.install, &write.purge].map(|meta| meta.as_ref().map(|it| it.position));
        let last = write.entries.last().map(|entry| entry.position());
        self.note(
            Kind::Client,
            format_args!(
                "{group}: remove {remove}, {hard_state:?}, install {install:?}, truncate {truncate_from:?}, \
                 entries up to {last:?}, purge {purge:?}"
            ),
        );
        if remove {
            self.applied.remove(&group);
        }
        self.index.submitted(&write);
        self.submitted.apply(&write);
        self.pending.push(write);
    }

    /// Writes the first pending writes as one batch.
    pub(super) fn flush(&mut self, count: usize) -> Verdict {
        let batch = Vec::from_iter(self.pending.drain(..count));
        let has_fault = count > 0 && self.choices.chance(Topic::Disk, 0, self.profile.fault_permille);
        let (fault, operation) = (has_fault.then(|| self.below(Topic::Disk, 4)), self.below(Topic::Disk, 6));
        self.note(Kind::Disk, format_args!("{count} writes are flushed, with fault {fault:?}"));
        let (tail, disk) = (self.writer.tail(), self.writer.disk_mut());
        match fault {
            Some(0) => disk.cut_power_at(operation * operation / 2),
            Some(1) => disk.fail_sync_after(operation / 3),
            Some(2) => disk.set_capacity(Some(0)),
            Some(_) => disk.refuse_writes(true),
            None => {}
        }
        let needed = self.oldest_needed_segment();
        let mut result = self.writer.write(&batch);
        self.writer.disk_mut().set_capacity(None);
        self.writer.disk_mut().refuse_writes(false);
        if fault >= Some(2) && result == Err(WriteError::Full) {
            self.situations.count(Situation::DiskFull);
            result = self.writer.write(&batch);
        }
        // The fault may be due after the batch, so the process ends in any case.
        let exit = match fault {
            Some(0) => Some((Exit::PowerLost, Situation::CrashedWriting)),
            Some(1) => Some((Exit::Failed, Situation::FlushFailed)),
            _ => None,
        };
        let in_doubt = match result {
            Ok(receipt) => {
                if fault.is_none() && self.writer.tail().0 != tail.0 {
                    self.check_disk_use(needed)?;
                }
                self.index.written(&receipt);
                self.situations.count(Situation::WriteAnswered);
                for write in &batch {
                    self.durable.apply(write);
                    self.written_after.insert(write.group, tail);
                }
                &[][..]
            }
            Err(WriteError::Fault(_)) if exit.is_some() => {
                let (segment, _) = self.writer.tail();
                self.failed_batches.insert(segment, if segment == tail.0 { tail.1 } else { 0 });
                &batch
            }
            Err(error) => return Err(violation(Check::Recovery, format!("a valid batch fails: {error}"))),
        };
        let Some((exit, situation)) = exit else { return Ok(()) };
        self.situations.count(situation);
        self.restart(exit, in_doubt)
    }

    /// The oldest segment that the next rotation may keep. A rewrite of a few live entries frees all but the last.
    fn oldest_needed_segment(&self) -> SegmentNumber {
        let logs =
            || self.durable.0.keys().filter_map(|group| self.writer.durable(*group)).map(|(_, _, log)| log);
        let live: u64 =
            logs().map(|log| log.bytes() + (log.len() * (RECORD_HEADER_BYTES + ALIGNMENT)) as u64).sum();
        let is_rewritten = live <= self.profile.options.rewrite_bytes_max.min(SEGMENT_BYTES_MIN / 4);
        let oldest = logs().filter_map(|log| log.oldest_segment()).min().filter(|_| !is_rewritten);
        oldest.unwrap_or(self.writer.tail().0)
    }

    /// A rotation keeps no segment before `needed`, unless the log is damaged.
    fn check_disk_use(&self, needed: SegmentNumber) -> Verdict {
        let names = self.writer.disk().list().expect("the disk has power");
        let segments = Vec::from_iter(names.iter().filter_map(|name| segment_of(name)));
        let is_small = segments.iter().all(|segment| *segment >= needed)
            && names.len() <= segments.len() + OTHER_FILES_MAX;
        verdict!(
            is_small || self.profile.damage_permille > 0,
            Bounds,
            "the log needs segments from {needed} on, and keeps {names:?}"
        )
    }

    /// The state machine applies entries, which may not be durable here yet.
    fn apply(&mut self, group: GroupId) {
        let Some(last) = self.submitted.0.get(&group).map(|log| log.last().index) else { return };
        let index = Index(last.0.saturating_sub(self.below(Topic::Client, 4))).max(self.applied(group));
        self.index.applied(group, index);
        self.applied.insert(group, index);
    }

    /// A snapshot counts as applied.
    pub(super) fn applied(&self, group: GroupId) -> Index {
        let start = self.submitted.0.get(&group).map(|log| log.start.position.index);
        start.max(self.applied.get(&group).copied()).unwrap_or_default()
    }

    fn prepare_spare(&mut self) {
        if let Some(order) = self.writer.request_spare()
            && let Ok(spare) = prepare_spare(self.writer.disk_mut(), order)
        {
            self.writer.offer_spare(spare);
        }
    }
}
