//! A process's log disk, with group commit: it writes one batch at a time, and all waiting writes form the next.

use std::time::Duration;

use kotoba_db_cluster::{
    host::{
        LogTask,
        engine::{LogJob, LogOutcome, Outcome, Step},
    },
    raft::{GroupId, WriteToken},
    storage::wal::{GroupWrite, WriteError},
};

use super::{
    World,
    aimed::mirrored_bytes,
    event::Event,
    host::{LastBatch, Submission},
    network::nanos,
};
use crate::{
    check::{Check, transfer},
    choice::Topic,
    machine::StateMachine,
    trace::Kind,
};

/// How long a write and its flush take at least.
const WRITE_NANOS: u64 = 100_000;
/// How often a full disk is tried again.
const FULL_POLL: Duration = Duration::from_millis(250);
/// How long a process whose disk failed lives on at most.
const FAULTED_LIFE: Duration = Duration::from_secs(2);

impl<M: StateMachine> World<M> {
    /// Begins to write what waits, if the disk is free.
    pub(super) fn begin_batch(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let Some(process) = &mut host.process else { return };
        let Some(LogTask { job: LogJob::Write(writes), .. }) = process.engine.take_batch() else { return };
        let earlier =
            process.writing.replace(Submission { writes, tokens: std::mem::take(&mut process.queued) });
        assert!(earlier.is_none(), "one batch is written at a time");
        process.batch += 1;
        let batch = process.batch;
        let slow = nanos(self.profile.disk.latency);
        let took = WRITE_NANOS + self.choices.below(Topic::DiskTime, host.number, slow);
        let done = (self.now + took).max(host.stalled_until);
        self.agenda.plan(done, Event::DiskDone { host: at, life: host.life, batch });
        let stale = if self.profile.process.stale_completions > 0 { STALE_COMPLETIONS } else { 0 };
        self.maybe_tear(at, took);
        let host = &self.hosts[at];
        if self.choices.chance(Topic::Stale, host.number, stale) {
            let wait = self.choices.below(Topic::Stale, host.number, took);
            self.agenda.plan(self.now + wait, Event::Stale { host: at, life: host.life });
        }
    }

    /// A disk that stalled works again.
    pub(super) fn resume_disk(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let stalled = std::mem::replace(&mut host.stalled_until, self.now);
        if let Some(process) = host.process.as_ref().filter(|process| process.writing.is_some())
            && stalled > self.now
        {
            let (life, batch) = (host.life, process.batch);
            self.agenda.plan(self.now, Event::DiskDone { host: at, life, batch });
        }
    }

    /// Completes a batch, successfully or not.
    pub(super) fn disk_done(&mut self, at: usize, number: u64) {
        let host = &mut self.hosts[at];
        if host.stalled_until > self.now {
            let (until, life) = (host.stalled_until, host.life);
            return self.agenda.plan(until, Event::DiskDone { host: at, life, batch: number });
        }
        let process = host.process.as_mut().expect("only running processes have disks that are done");
        if process.batch != number {
            return;
        }
        // Done already, by a disk that was healed.
        let Some(Submission { writes, tokens }) = process.writing.take() else { return };
        let (segment, offset) = process.storage.log.writer.tail();
        let (last, mirrored) = (contents_of(&writes), mirrored_bytes(&writes));
        let installed: Vec<_> =
            writes.iter().filter(|write| write.install.is_some()).map(|write| write.group).collect();
        let completion =
            process.storage.log.run(LogTask { origin: process.engine.origin(), job: LogJob::Write(writes) });
        let mut error = None;
        if let Outcome::Log(LogOutcome::NotWritten(writes, refusal)) = &*completion.outcome {
            match error.insert(refusal.clone()) {
                WriteError::Full => process.writing = Some(Submission { writes: Vec::new(), tokens }),
                WriteError::Fault(_) if host.in_doubt.is_empty() => host.in_doubt.clone_from(writes),
                _ => {}
            }
        } else {
            let (current, end) = process.storage.log.writer.tail();
            // A new segment begins with a copy of everything.
            let (begin, before) = if current == segment { (offset, host.mirrored) } else { (0, 0) };
            host.mirrored = before + mirrored;
            let last = LastBatch { segment: Some(current), begin, end, ..last };
            host.batches_before.push_back(std::mem::replace(&mut host.last_batch, last));
            if host.batches_before.len() > BATCHES_BEFORE_MAX {
                host.batches_before.pop_front();
            }
            installed.into_iter().for_each(|group| self.check_recoverable(at, group));
        }
        if let Some(WriteError::Fault(fault)) = error {
            self.say(Kind::Disk, Some(at), || format!("the disk fails: {fault:?}"));
        }
        self.tell(at, |engine, now| engine.complete(now, completion));
        self.after_batch(at, error);
    }

    fn after_batch(&mut self, at: usize, error: Option<WriteError>) {
        let (number, life) = (self.hosts[at].number, self.hosts[at].life);
        match error {
            None => {
                self.check_repaired(at);
                self.damage_promise(at);
                self.begin_batch(at);
            }
            Some(WriteError::Full) => {}
            Some(WriteError::Fault(_)) => {
                let wait = self.choices.below(Topic::Down, number, nanos(FAULTED_LIFE));
                self.agenda.plan(self.now + wait, Event::Kill { host: at, life });
            }
            // A repair rewrites the entries after the repaired one, and some of those were corrupted since the process started.
            Some(WriteError::Damaged(_)) if !self.hosts[at].spoilt.is_empty() => {
                self.agenda.plan(self.now, Event::Kill { host: at, life });
            }
            Some(error) => self.fail(Check::Assertion, format!("host {number}: {error}")),
        }
    }

    /// The layer retries a batch that found the disk full. The pause is spent at the disk, where a crash may meet the batch.
    pub(super) fn retry_batch(&mut self, at: usize) {
        self.call(at, |engine, now| engine.step(now, Step::RetryWrite));
        let process = self.process(at);
        let (Some(LogTask { job: LogJob::Write(writes), .. }), Some(writing)) =
            (process.engine.take_batch(), &mut process.writing)
        else {
            return self.fail(Check::Assertion, "a batch that found the disk full is not retried");
        };
        writing.writes = writes;
        let (batch, life) = (process.batch, self.hosts[at].life);
        self.agenda.plan(self.now + nanos(FULL_POLL), Event::DiskDone { host: at, life, batch });
    }

    /// A process was told whether its disk is full.
    pub(super) fn check_room(&mut self, at: usize) {
        let Some(process) = self.hosts[at].process.as_ref().filter(|_| self.hosts[at].disk_full) else {
            return;
        };
        let verdict =
            process.node().groups().try_for_each(|(group, replica)| transfer::has_no_room(group, replica));
        self.judge(verdict);
    }

    /// Keeps a completed write's token, for duplicate completions.
    pub(super) fn remember(&mut self, at: usize, group: GroupId, token: WriteToken) {
        let old = &mut self.hosts[at].old_tokens;
        old.push_back((group, token));
        if old.len() > OLD_TOKENS_MAX {
            old.pop_front();
        }
    }
}

/// Tokens kept to be reported once more.
pub(super) const OLD_TOKENS_MAX: usize = 8;

/// Batches before the last one that are remembered.
const BATCHES_BEFORE_MAX: usize = 4;
/// Chance that a completion from an earlier incarnation arrives during a write.
const STALE_COMPLETIONS: u32 = 100;

/// What kind of batch these writes make.
fn contents_of(writes: &[GroupWrite]) -> LastBatch {
    let promises_only = writes.iter().all(|write| {
        let promise = GroupWrite { hard_state: write.hard_state, ..GroupWrite::of(write.group) };
        *write == promise
    });
    let purges_only = writes.iter().all(|write| {
        let purge = GroupWrite { purge: write.purge.clone(), ..GroupWrite::of(write.group) };
        *write == purge
    });
    LastBatch { promises_only, purges_only, ..LastBatch::default() }
}
