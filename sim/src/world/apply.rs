//! The state of a replica: checks when it changes, and when it is flushed, compacted and snapshotted.

use kotoba_db_cluster::{
    host::engine::{Effect, Retention, Step},
    multiraft::NodeOutput,
    raft::{BuiltSnapshot, GroupId, Index, Output, Position},
};

use super::{World, event::Event};
use crate::{choice::Topic, machine::StateMachine, situations::Situation, trace::Kind};

/// Chance that a chunk is lost on its way to the disk, where disks are damaged at all.
const LOST_CHUNKS: u32 = 20;

impl<M: StateMachine> World<M> {
    /// Applies some of what is committed.
    pub(super) fn apply(&mut self, at: usize, group: GroupId) {
        self.note_committed(at, group);
        let before = self.process(at).applied(group);
        self.call(at, |engine, now| engine.step(now, Step::Apply(group)));
        if self.process(at).applied(group) <= before {
            return;
        }
        self.check_state(at, group);
        if self.choices.chance(
            Topic::Compaction,
            self.hosts[at].number,
            self.profile.administration.compactions,
        ) {
            self.begin_flush(at, group);
        }
        self.check_group(at, group);
    }

    /// Compares a replica's state with the one that the log gives.
    pub(super) fn check_state(&mut self, at: usize, group: GroupId) {
        let host = &self.hosts[at];
        let Some((applied, state)) = host.process.as_ref().and_then(|process| process.state(group)) else {
            return;
        };
        let verdict = self.ledgers[&group].state(host.number, applied.index, state);
        self.judge(verdict);
        self.check_reads_served(at, group);
    }

    /// Begins to make the state durable, one flush at a time.
    fn begin_flush(&mut self, at: usize, group: GroupId) {
        let process = self.process(at);
        if process.groups.get(&group).is_some_and(|hosted| hosted.flushing.is_none()) {
            let copy = process.copy_of(group);
            process.groups.entry(group).and_modify(|hosted| hosted.flushing = copy);
            self.later(at, Event::Flushed { host: at, life: self.hosts[at].life, group });
        }
    }

    /// Handles a durable state: the log may now drop most of the entries that it includes.
    pub(super) fn flushed(&mut self, at: usize, group: GroupId) {
        // An installation may have taken its place.
        let hosted = self.process(at).groups.get_mut(&group);
        let Some(copy) = hosted.and_then(|hosted| hosted.flushing.take()) else { return };
        let administration = &self.profile.administration;
        let entries =
            self.choices.below(Topic::Compaction, self.hosts[at].number, administration.kept_entries + 1);
        let (keep_bytes, most_bytes) = (self.profile.retained_bytes, administration.most_bytes);
        self.compact(at, group, copy, Retention { entries, keep_bytes, most_bytes });
    }

    /// Compacts a log at once. A machine with its own storage has made `copy` durable; of any other the layer takes a
    /// checkpoint.
    pub(super) fn compact(&mut self, at: usize, group: GroupId, copy: (Position, M), retention: Retention) {
        let Some(machine) = self.process(at).engine.machine_mut(group) else { return };
        if let Some(durable) = &mut machine.durable {
            *durable = copy.0.index;
            self.hosts[at].groups.get_mut(&group).expect("hosts know their groups").durable = Some(copy);
        }
        let engine = &mut self.process(at).engine;
        engine.compact(group, retention);
        for effect in std::iter::from_fn(|| engine.next_effect()).collect::<Vec<_>>() {
            match effect {
                Effect::Step(step) => self.run_step(at, step),
                other => self.on_effect(at, other),
            }
        }
    }

    /// Has a snapshot built for a follower.
    pub(super) fn build(&mut self, at: usize, group: GroupId, at_least: Index) {
        let number = self.hosts[at].number;
        let fails = self.choices.chance(Topic::Build, number, self.profile.disk.failed_builds);
        let padding = self.choices.below(Topic::Padding, number, self.profile.snapshot_padding + 1);
        if let Some(machine) = self.process(at).engine.machine_mut(group) {
            (machine.fails, machine.padding) = (fails, padding);
            if fails {
                self.situations.count(Situation::BuildFailed);
            }
        }
        self.tell(at, |engine, now| {
            engine.process(now, NodeOutput::Group { group, output: Output::BuildSnapshot { at_least } });
            if let Some(machine) = engine.machine_mut(group) {
                machine.fails = false;
            }
        });
    }

    /// Tells the core of a snapshot that it may send.
    pub(super) fn note_built(&mut self, at: usize, group: Option<GroupId>, built: Option<BuiltSnapshot>) {
        let group = group.expect("snapshots belong to groups");
        if let Some(built) = built {
            self.process(at).built.insert(built.id);
            self.situations.count(Situation::SnapshotBuilt);
        }
        self.say(Kind::Snapshot, Some(at), || format!("{group} builds a snapshot: {built:?}"));
    }

    /// Whether a transfer breaks off at a chunk that was just stored.
    pub(super) fn loses_chunk(&mut self, at: usize) -> bool {
        self.profile.disk.damage > 0 && self.choices.chance(Topic::Chunk, self.hosts[at].number, LOST_CHUNKS)
    }

    /// A state was replaced by a snapshot.
    pub(super) fn installed(&mut self, at: usize, group: GroupId, index: Index) {
        self.note_start(at, group, index);
        self.situations.count(Situation::SnapshotInstalled);
        self.say(Kind::Snapshot, Some(at), || format!("{group} installs the snapshot at {index}"));
    }

    /// The log of a replica begins at `start` now.
    pub(super) fn note_start(&mut self, at: usize, group: GroupId, start: Index) {
        if let Some(hosted) = self.process(at).groups.get_mut(&group) {
            hosted.start = start;
        }
    }
}
