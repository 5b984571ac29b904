//! Applying committed entries, inline or as a task, and answering their requests.

use alloc::{string::ToString as _, vec::Vec};
use core::mem;

use kotoba_consensus::raft::{GroupId, Index, Input, Instant, Now, Position};
use kotoba_storage::wal::{Entry, EntryKind};

use super::{Engine, Retention, Step, expect_group};
use crate::{ApplyCompletion, ApplyMode, ApplyTask, ReplicaError, StateMachine};

/// A batch that an [`ApplyTask`] is applying. The task owns the state machine meanwhile.
#[derive(Clone, Debug)]
pub(super) struct Applying {
    entries: Vec<Entry>,
    bytes: u64,
    began: Instant,
    /// The state machine has no storage of its own.
    pub(super) in_memory: bool,
    /// A compaction that is deferred until the task ends.
    pub(super) compaction: Option<Retention>,
    /// The minimum index of a snapshot that a follower needs, also deferred.
    pub(super) snapshot: Option<Index>,
}

fn is_command(entry: &Entry) -> bool {
    entry.kind == EntryKind::Normal
}

impl<M: StateMachine, T> Engine<M, T> {
    /// Applies up to `limit` entries, and returns the core's input and the number of commands. In background mode, issues a task instead.
    pub(crate) fn apply(&mut self, now: Now, id: GroupId, limit: usize) -> Option<(Input, usize)> {
        let group = self.groups.get_mut(&id)?;
        let limit = match self.config.apply_mode {
            _ if group.machine.is_none() => 0,
            ApplyMode::Inline => limit,
            ApplyMode::Background { .. } => group.batch_size.limit(now.monotonic, &self.config.timing),
        };
        let (mut entries, bytes) = self.replicas.take_entries(id, limit.min(self.config.apply_batch))?;
        let mut commands = Vec::with_capacity(entries.len());
        let take = |entry: &mut Entry| (entry.position(), mem::take(&mut entry.payload));
        commands.extend(entries.iter_mut().filter(|entry| is_command(entry)).map(take));
        if commands.is_empty() {
            return Some((self.finish_batch(now, id, (&entries, bytes), Vec::new()), 0));
        }
        if let Some(machine) = group.machine.take_if(|_| self.config.apply_mode != ApplyMode::Inline) {
            let (began, in_memory) = (now.monotonic, machine.durable_index().is_none());
            group.applying =
                Some(Applying { entries, bytes, began, in_memory, compaction: None, snapshot: None });
            self.effects.count_task(id);
            self.effects.apply_tasks.push_back(ApplyTask {
                origin: self.effects.origin,
                group: id,
                machine,
                commands,
            });
            return None;
        }
        let mut replies = Vec::with_capacity(commands.len());
        if let Err(error) = group.machine.as_mut()?.apply_batch(&commands, &mut replies) {
            self.stop(id, ReplicaError::Apply(error.to_string()));
            return None;
        }
        assert_eq!(replies.len(), commands.len(), "apply_batch must push one reply for each command");
        Some((self.finish_batch(now, id, (&entries, bytes), replies), commands.len()))
    }

    pub(crate) fn next_apply_task(&mut self) -> Option<ApplyTask<M>> {
        self.effects.apply_tasks.pop_front()
    }

    pub(crate) fn complete_apply(&mut self, now: Now, completion: ApplyCompletion<M>) {
        let ApplyCompletion { origin, group: id, result } = completion;
        if origin != self.effects.origin {
            return;
        }
        self.task_ended(id);
        let Some(group) = self.groups.get_mut(&id).filter(|group| !group.stopped) else { return };
        let batch = group.applying.take().expect("a task was issued");
        let (machine, replies) = match result {
            Ok(done) => done,
            Err(reason) => return self.stop(id, ReplicaError::Apply(reason)),
        };
        group.machine = Some(machine);
        group.batch_size.record(replies.len(), batch.began..now.monotonic, &self.config.timing);
        let input = self.finish_batch(now, id, (&batch.entries, batch.bytes), replies);
        self.effects.input(id, input);
        if let Some(retention) = batch.compaction {
            self.compact(id, retention);
        }
        if let Some(at_least) = batch.snapshot {
            self.build_snapshot(now, id, at_least);
        }
    }

    fn finish_batch(
        &mut self,
        now: Now,
        id: GroupId,
        (entries, bytes): (&[Entry], u64),
        replies: Vec<M::Reply>,
    ) -> Input {
        let not_leader = self.not_leader(id);
        let group = expect_group(&mut self.groups, id);
        let last: Position = entries.last().expect("a batch is not empty").position();
        entries.iter().for_each(|entry| group.changes.applied(entry, not_leader, &mut self.effects));
        self.effects.changed.insert(id);
        let before = mem::replace(&mut group.applied, last);
        let results = entries.iter().filter(|entry| is_command(entry)).map(Entry::position).zip(replies);
        group.answer_proposals(results, not_leader, &mut self.effects);
        group.serve_reads(&mut self.effects);
        if last.term > before.term && group.has_requests() {
            self.effects.step(Step::Expire(id));
        }
        let input = self.replicas.applied(id, last.index);
        self.run_directives(now);
        self.count_applied(id, bytes);
        input
    }
}
