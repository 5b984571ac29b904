//! The host layer's reads of the log and its snapshot files, with the faults of [`StateMachine::HOST_FAULTS`].

use std::time::Duration;

use kotoba_db_cluster::{
    host::{
        Completion, LogTask, SnapshotTask, Task,
        engine::{LogJob, LogOutcome, Outcome, SnapshotFile, SnapshotJob, SnapshotOutcome},
        replicas::ChunkBatch,
    },
    raft::{GroupId, Index, Position},
    storage::wal::{MemDisk, ReadDisk as _, WriteReceipt},
};

use super::{
    World,
    adapter::Adapter,
    event::Event,
    host::Damage,
    lifecycle::{CLUSTER, GENESIS},
    network::nanos,
};
use crate::{
    check::Check,
    choice::{Chooser, Topic},
    machine::StateMachine,
    profile::Profile,
    situations::Situation,
    trace::Kind,
};

/// Snapshot files that a group needs at most: the checkpoint, one being sent, one being written, one being received.
const FILES_MAX: usize = 4;
/// Disk operations of a task that writes a small snapshot.
const TASK_OPERATIONS: u64 = 7;

/// How the host layer is set up in a run, and how its tasks fare. Chances are in permille.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hosting {
    pub(super) durability: Durability,
    pub(super) request_timeout: Duration,
    pub(super) compact_after_bytes: u64,
    /// Chance that a task or its completion is late, and by how much at most.
    slow: (u32, Duration),
    /// Chance that a task meets a crash, a failed flush or a flipped bit.
    failures: u32,
    /// Chance that a crash damages or loses the stored state.
    losses: u32,
}

/// How a state machine survives a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Durability {
    /// By the layer's checkpoints.
    InMemory,
    /// By its own storage, which is flushed now and then, and after a restore.
    OwnStorage,
    /// The same without the flush after a restore.
    LazyStorage,
}

impl Hosting {
    /// Tasks run in place. Nothing is drawn, so a seed's other choices do not depend on the layer.
    pub(super) const PLAIN: Self = Self {
        durability: Durability::OwnStorage,
        request_timeout: Duration::from_secs(600),
        compact_after_bytes: u64::MAX,
        slow: (0, Duration::ZERO),
        failures: 0,
        losses: 0,
    };

    pub(super) fn draw(choices: &mut Chooser, profile: &mut Profile) -> Self {
        use Durability::{InMemory, LazyStorage, OwnStorage};
        // Checkpoints are frequent, and a few blocks show as much as many.
        let padding = choices.one_of(Topic::Profile, 1, &[600, 600, 600, 600, 600, 600, 600, 140 << 10]);
        profile.snapshot_padding = profile.snapshot_padding.min(padding);
        // In half of the runs a follower that lags at all needs a snapshot.
        if choices.below(Topic::Profile, 1, 2) == 1 {
            (profile.retained_bytes, profile.cache_bytes) = (0, 0);
            (profile.administration.compactions, profile.administration.kept_entries) = (300, 0);
        }
        let request_timeout = Duration::from_millis(choices.one_of(Topic::Profile, 1, &[10_000, 1_000, 300]));
        // The longest delays outlast a partition and the snapshot that follows it.
        let delays = [(0, 0), (500, 5), (50, 300), (500, 300), (500, 2_000), (50, 10_000), (150, 10_000)];
        let (slow, longest) = choices.one_of(Topic::Profile, 1, &delays);
        Self {
            durability: choices.one_of(Topic::Profile, 1, &[InMemory, InMemory, OwnStorage, LazyStorage]),
            request_timeout,
            compact_after_bytes: choices.one_of(Topic::Profile, 1, &[u64::MAX, 20_000, 1_000]),
            slow: (slow, Duration::from_millis(longest)),
            failures: choices.one_of(Topic::Profile, 1, &[0, 10, 100]),
            losses: choices.one_of(Topic::Profile, 1, &[0, 0, 100]),
        }
    }
}

/// A task that can be cloned with the world.
#[derive(Clone, Debug)]
pub(crate) enum Job<M> {
    Log(LogJob),
    Snapshot(GroupId, Box<SnapshotJob<Adapter<M>, Adapter<M>>>),
}

impl<M: StateMachine> World<M> {
    pub(super) fn begin_task(&mut self, at: usize, task: Task<Adapter<M>>) {
        let job = match task {
            Task::Log(task) => Job::Log(task.job),
            Task::Snapshot(task) => Job::Snapshot(task.group, task.job),
        };
        self.process(at).tasks += 1;
        if M::HOST_FAULTS {
            self.delay(at, Event::Task { host: at, life: self.hosts[at].life, job });
        } else {
            self.run_task(at, job);
        }
    }

    /// Plans work that the host faults may make slow.
    pub(super) fn delay(&mut self, at: usize, event: Event<M>) {
        let (number, (chance, longest)) = (self.hosts[at].number, self.hosting.slow);
        if !self.calm && self.choices.chance(Topic::Tardy, number, chance) {
            let wait = self.choices.below(Topic::Scheduling, number, nanos(longest));
            self.agenda.plan(self.now + wait, event);
        } else {
            self.at_once.push_back(event);
        }
    }

    pub(super) fn run_task(&mut self, at: usize, job: Job<M>) {
        let origin = self.process(at).engine.origin();
        let completion = match job {
            Job::Log(job) => {
                self.situations.count(Situation::ReadFromDisk);
                self.process(at).storage.log.run(LogTask { origin, job })
            }
            Job::Snapshot(group, mut job) => {
                let crashes = self.disturb(at, &mut job);
                let restored =
                    if let SnapshotJob::Restore(file, _) = &*job { Some(file.position) } else { None };
                let is_full = M::HOST_FAULTS && self.hosts[at].full_until > self.now;
                let store = &mut self.process(at).storage.snapshots;
                store.disk.refuse_writes(is_full);
                let completion = store.run(SnapshotTask { origin, group, job });
                match (&*completion.outcome, restored) {
                    (Outcome::Snapshot(_, SnapshotOutcome::Restored(Ok(machine))), Some(position)) => {
                        self.process(at).groups.entry(group).and_modify(|hosted| hosted.flushing = None);
                        self.keep_restored(at, position, machine);
                    }
                    (Outcome::Snapshot(_, SnapshotOutcome::Removed(..)), _) => {
                        self.check_recoverable(at, group);
                    }
                    (Outcome::Snapshot(_, SnapshotOutcome::ChunkRead(file, _, Err(_))), _) => {
                        self.count_failed_read(at, file.path());
                    }
                    // The layer survives a state machine that panics, but its author must be told.
                    (Outcome::Snapshot(_, SnapshotOutcome::Saved(Err(error))), _)
                        if error.contains("panicked") =>
                    {
                        self.fail(Check::Assertion, format!("{group}: writing a snapshot: {error}"));
                    }
                    _ => {}
                }
                if crashes {
                    return self.crash(at);
                }
                completion
            }
        };
        if M::HOST_FAULTS {
            self.delay(
                at,
                Event::TaskDone { host: at, life: self.hosts[at].life, outcome: completion.outcome },
            );
        } else {
            self.finish_task(at, completion.outcome);
        }
    }

    pub(super) fn finish_task(&mut self, at: usize, outcome: Box<Outcome<Adapter<M>>>) {
        self.process(at).tasks -= 1;
        let (read, restored) = match &*outcome {
            Outcome::Log(LogOutcome::Read(group, _, entries)) => (Some((*group, entries.is_ok())), None),
            Outcome::Snapshot(group, SnapshotOutcome::Restored(_)) => (None, Some(*group)),
            _ => (None, None),
        };
        self.tell(at, |engine, now| engine.complete(now, Completion { origin: engine.origin(), outcome }));
        match read {
            Some((group, true)) => self.note_committed(at, group),
            Some((_, false)) => self.restart_spoilt(at),
            None => {}
        }
        if let Some(group) = restored {
            self.check_state(at, group);
        }
    }

    /// An unreadable file fails the reads that are under way, one for each peer, and is not offered again.
    fn count_failed_read(&mut self, at: usize, file: String) {
        let peers = self.peers.len();
        let failures = self.process(at).failed_reads.entry(file).or_default();
        *failures += 1;
        if *failures > peers {
            self.fail(
                Check::Liveness,
                format!("host {} keeps sending an unreadable snapshot", self.hosts[at].number),
            );
        }
    }

    /// Records a restored state that its machine has flushed.
    pub(super) fn keep_restored(&mut self, at: usize, position: Position, machine: &Adapter<M>) {
        if machine.flushes_restores {
            let stored = self.hosts[at].groups.get_mut(&machine.group).expect("hosts know their groups");
            stored.durable = machine.state.clone().map(|state| (position, state));
        }
    }

    /// Draws a fault for a snapshot task. Returns whether the process dies in it.
    fn disturb(&mut self, at: usize, job: &mut SnapshotJob<Adapter<M>, Adapter<M>>) -> bool {
        let number = self.hosts[at].number;
        if self.calm || !self.choices.chance(Topic::Chunk, number, self.hosting.failures) {
            return false;
        }
        let kind = self.choices.below(Topic::Chunk, number, 3);
        let place = self.choices.below(Topic::Chunk, number, TASK_OPERATIONS);
        let process = self.process(at);
        let disk = &mut process.storage.snapshots.disk;
        let what = match (kind, job) {
            (0, _) => {
                disk.cut_power_at(place);
                "dies in a snapshot task"
            }
            (_, SnapshotJob::ReadChunk(file, ..)) => {
                let flip = (file.path(), usize::try_from(place).expect("small"));
                disk.flip_bit(&flip.0, flip.1, 0);
                process.cached_flips.push(flip);
                "reads a flipped bit in a snapshot until it restarts"
            }
            (1, SnapshotJob::StoreChunks(_, ChunkBatch { chunks, .. })) => {
                let mut bytes = chunks[0].to_vec();
                bytes[chunks[0].len() * usize::try_from(place).expect("small") / 8] ^= 1;
                chunks[0] = bytes.into();
                "stores a chunk with a flipped bit"
            }
            _ => {
                disk.fail_sync_after(0);
                "fails to flush its next snapshot"
            }
        };
        self.say(Kind::Fault, Some(at), || what.to_owned());
        kind == 0
    }

    /// A flush of the previous process is reported to this one.
    pub(super) fn stale_task(&mut self, at: usize) {
        if let Some(origin) = self.hosts[at].earlier_origin.filter(|_| M::HOST_FAULTS) {
            let outcome = Box::new(Outcome::Log(LogOutcome::Written(WriteReceipt::default(), Vec::new())));
            self.tell(at, |engine, now| engine.complete(now, Completion { origin, outcome }));
        }
    }

    /// The snapshot files after a power failure, which may also take the stored state of a host that can be replaced.
    pub(super) fn crash_snapshots(&mut self, at: usize, disk: MemDisk) -> MemDisk {
        if !M::HOST_FAULTS {
            return disk.crash(|_| 0);
        }
        let number = self.hosts[at].number;
        let may_lose = !self.calm && self.hosts[at].damage == Damage::None && self.may_harm(at);
        let loses = may_lose && self.choices.chance(Topic::Crash, number, self.hosting.losses);
        let mut draw = |count: usize| {
            usize::try_from(self.choices.below(Topic::Crash, number, count as u64)).expect("few")
        };
        let mut disk = disk.crash(&mut draw);
        if !loses {
            return disk;
        }
        let names = disk.list().expect("it has power");
        if let Some(name) = names.get(draw(names.len() + 1)) {
            let length = disk.contents(name).map_or(0, <[u8]>::len);
            disk.flip_bit(name, draw(length), 0);
        } else {
            disk = MemDisk::new();
            self.hosts[at].groups.values_mut().for_each(|stored| stored.durable = None);
        }
        self.count_harm(at);
        self.hosts[at].damage = Damage::Hidden;
        self.say(Kind::Fault, Some(at), || "its stored state is damaged or lost".to_owned());
        disk
    }

    /// Whether a restart now would find a state that the durable log continues.
    pub(super) fn check_recoverable(&mut self, at: usize, group: GroupId) {
        let log = self.process(at).storage.log.writer.durable(group);
        if let Some(start) = log.map(|(_, start, _)| start.position.index) {
            self.check_durable_state(at, group, start);
        }
    }

    /// Whether the state at `needed`, or a later one within the durable log, survives both a kill and a power failure.
    pub(super) fn check_durable_state(&mut self, at: usize, group: GroupId, needed: Index) {
        let host = &self.hosts[at];
        let own = host.groups[&group].durable.as_ref().map_or(GENESIS, |(position, _)| *position);
        if !M::HOST_FAULTS || own.index >= needed || self.is_witness_host(at) || host.damage != Damage::None {
            return;
        }
        let process = host.process.as_ref().expect("it runs");
        let Some((_, _, log)) = process.storage.log.writer.durable(group) else { return };
        let covers = |disk: &MemDisk| {
            let files = SnapshotFile::all_intact(disk, group, CLUSTER);
            files.iter().any(|file| file.position.index >= needed && log.holds(file.position))
        };
        let disk =
            without_flips(process.storage.snapshots.disk.clone(), &process.cached_flips).process_died();
        if !covers(&disk) || !covers(&disk.crash(|_| 0)) {
            let what = format!("host {} {group}: a crash now would leave no state at {needed}", host.number);
            self.fail(Check::Recovery, what);
        }
    }

    /// Snapshot files must not pile up.
    pub(super) fn check_files(&mut self, at: usize) {
        let host = &self.hosts[at];
        let idle = host.process.as_ref().filter(|process| process.tasks == 0 && host.damage == Damage::None);
        let names = idle.and_then(|process| process.storage.snapshots.disk.list().ok()).unwrap_or_default();
        if names.len() > FILES_MAX * host.groups.len() {
            self.fail(Check::Bounds, format!("host {} keeps these snapshots: {names:?}", host.number));
        }
    }
}

/// A disk without the flipped bits that were only in the page cache.
pub(super) fn without_flips(mut disk: MemDisk, flips: &[(String, usize)]) -> MemDisk {
    flips.iter().for_each(|(name, offset)| disk.flip_bit(name, *offset, 0));
    disk
}
