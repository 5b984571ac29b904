//! A host: a disk that outlives its processes, and the process that runs on it, if one does.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kotoba_db_cluster::{
    host::{
        Disks, Storage,
        engine::{self, Origin},
    },
    multiraft::Node,
    raft::{
        BootEpoch, GroupId, Index, Instant, Now, PeerId, Position, Replica, ReplicaId, SnapshotId, WriteToken,
    },
    storage::wal::{GroupWrite, MemDisk, SegmentNumber},
};

use super::{
    adapter::Adapter,
    clock::HostClock,
    outcomes::{TicketId, Tickets},
};
use crate::{
    check::{answers::Answers, monotonicity::Marks, recovery::Kept},
    history::TrueTime,
    machine::StateMachine,
};

/// The host layer as the simulator runs it.
pub(crate) type Engine<M> = engine::Engine<Adapter<M>, TicketId>;

/// A host.
#[derive(Clone, Debug)]
pub(crate) struct Host<M: StateMachine> {
    pub(crate) number: u32,
    /// Its data directory's identity; another one after a wipe.
    pub(crate) peer: PeerId,
    pub(crate) clock: HostClock,
    /// How often its directory's log was opened.
    pub(crate) boot: BootEpoch,
    /// The incarnation, which grows with every start and crash. Events for earlier incarnations are dropped.
    pub(crate) life: u64,
    pub(crate) process: Option<Process<M>>,
    /// The disks, while no process has them.
    pub(crate) disks: Disks<MemDisk>,
    /// The identity of the previous process's tasks.
    pub(crate) earlier_origin: Option<Origin>,
    pub(crate) groups: BTreeMap<GroupId, Stored<M>>,
    pub(crate) paused_until: TrueTime,
    /// The earliest time at which its timers fire. After a pause, a process may handle queued inputs before its timers.
    pub(crate) timers_from: TrueTime,
    /// The process knows that the disk is full.
    pub(crate) disk_full: bool,
    /// The disk is full until then.
    pub(crate) full_until: TrueTime,
    pub(crate) stalled_until: TrueTime,
    /// What the log acknowledged before the last crash, and with the batch that was being written.
    pub(crate) kept: Option<(Kept, Kept)>,
    pub(crate) damage: Damage,
    /// Entries with corrupted payloads.
    pub(crate) spoilt: Vec<(GroupId, Position)>,
    /// Writes of a batch whose flush failed: they may be on disk or not.
    pub(crate) in_doubt: Vec<GroupWrite>,
    /// Tokens that were reported or belong to earlier incarnations.
    pub(crate) old_tokens: VecDeque<(GroupId, WriteToken)>,
    /// The last write that each earlier incarnation requested.
    pub(crate) earlier: VecDeque<(GroupId, WriteToken)>,
    /// The last write that this incarnation requested.
    pub(crate) asked: BTreeMap<GroupId, WriteToken>,
    /// The last acknowledged batch: one disk alone cannot tell it from a torn tail.
    pub(crate) last_batch: LastBatch,
    /// The ones before it.
    pub(crate) batches_before: VecDeque<LastBatch>,
    /// Bytes of the segment being written that second copies of terms and votes take up.
    pub(crate) mirrored: u64,
    /// The process is to be killed during the current write, at any of its disk operations.
    pub(crate) torn: bool,
}

/// The location of a batch.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LastBatch {
    /// Its segment; none where there was no batch.
    pub(crate) segment: Option<SegmentNumber>,
    /// Where it begins; zero for one that begins a segment.
    pub(crate) begin: u64,
    pub(crate) end: u64,
    /// It holds terms and votes only: there are second copies of those.
    pub(crate) promises_only: bool,
    /// It holds only purges, so later batches do not reveal its loss.
    pub(crate) purges_only: bool,
}

/// What is wrong with a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    None,
    /// Some payloads that peers also hold are corrupted, as yet undetected.
    Spoilt,
    /// A restart detected that, and is refetching them from peers.
    Repairing,
    /// The disk has undetected damage.
    Hidden,
    /// A restart found it: the directory has to be wiped.
    Known,
}

/// What a host keeps of a group besides the log.
#[derive(Clone, Debug)]
pub(crate) struct Stored<M: StateMachine> {
    /// The replica it runs.
    pub(crate) replica: ReplicaId,
    /// The state in the machine's own storage, if it has any.
    pub(crate) durable: Option<(Position, M)>,
    /// Whether the log knows of the group yet.
    pub(crate) begun: bool,
}

/// A running process.
#[derive(Clone, Debug)]
pub(crate) struct Process<M: StateMachine> {
    pub(crate) engine: Engine<M>,
    pub(crate) storage: Storage<MemDisk>,
    pub(crate) groups: BTreeMap<GroupId, Hosted<M>>,
    /// Writes that wait for the disk.
    pub(crate) queued: Vec<Submitted>,
    /// What the disk is writing.
    pub(crate) writing: Option<Submission>,
    /// The next flush of the log fails.
    pub(crate) flush_fails: bool,
    /// The number of batches submitted to the disk.
    pub(crate) batch: u64,
    /// Other tasks that have not completed.
    pub(crate) tasks: usize,
    pub(crate) tickets: Tickets,
    /// The snapshots that the core was told of.
    pub(crate) built: BTreeSet<SnapshotId>,
    /// How often each snapshot file could not be read.
    pub(crate) failed_reads: BTreeMap<String, usize>,
    /// Bytes of snapshot files that this process reads wrong.
    pub(crate) cached_flips: Vec<(String, usize)>,
}

impl<M: StateMachine> Process<M> {
    pub(crate) fn node(&self) -> &Node {
        self.engine.node()
    }

    /// The applied index of a group; zero if it does not run.
    pub(crate) fn applied(&self, group: GroupId) -> Index {
        self.engine.group(group).map_or(Index::ZERO, |group| group.applied().index)
    }

    /// The state of a group, and its position.
    pub(crate) fn state(&self, group: GroupId) -> Option<(Position, &M)> {
        let group = self.engine.group(group).filter(|group| group.applied().index > Index::ZERO)?;
        Some((group.applied(), group.machine()?.state.as_ref()?))
    }

    pub(crate) fn copy_of(&self, group: GroupId) -> Option<(Position, M)> {
        self.state(group).map(|(position, state)| (position, state.clone()))
    }

    /// When a group's oldest pending write was requested.
    pub(crate) fn oldest_write(&self, group: GroupId) -> Option<Instant> {
        let mut writes = self.writing.iter().flat_map(|batch| &batch.tokens).chain(&self.queued);
        writes.find(|write| write.group == group).map(|write| write.asked)
    }
}

/// A client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Asker {
    pub(crate) client: u32,
    pub(crate) serial: u64,
}

/// Writes that are one request of the log's writer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Submission {
    pub(crate) writes: Vec<GroupWrite>,
    pub(crate) tokens: Vec<Submitted>,
}

/// A plan of the core that is part of a submission.
#[derive(Clone, Debug)]
pub(crate) struct Submitted {
    pub(crate) group: GroupId,
    pub(crate) token: WriteToken,
    /// When it was asked for, by the host's clock.
    pub(crate) asked: Instant,
}

/// What the checks and faults remember of a running replica.
#[derive(Clone, Debug)]
pub(crate) struct Hosted<M: StateMachine> {
    /// The state that is being made durable.
    pub(crate) flushing: Option<(Position, M)>,
    /// Committed entries up to here were compared with the ledger.
    pub(crate) checked: Index,
    pub(crate) marks: Marks,
    /// The start of the log.
    pub(crate) start: Index,
    /// When it last heard from a leader, or might have.
    pub(crate) led_at: TrueTime,
    /// When its followers last answered it, while it leads.
    pub(crate) answered: BTreeMap<ReplicaId, TrueTime>,
    /// The requests that it has yet to answer.
    pub(crate) answers: Answers,
}

impl<M: StateMachine> Host<M> {
    /// Whether its process can handle an input now.
    pub(crate) fn is_running(&self, now: TrueTime) -> bool {
        self.process.is_some() && self.paused_until <= now
    }

    /// Its replica of a group, if that runs and takes part in decisions, and its clock reading.
    pub(crate) fn replica(&self, group: GroupId, now: TrueTime) -> Option<(&Replica, Now)> {
        let process = self.process.as_ref().filter(|_| !self.is_damaged(group))?;
        let replica = process.node().replica(group)?;
        Some((replica, self.clock.now(now)))
    }

    /// Whether its replica of a group runs with a log that is damaged.
    pub(crate) fn is_damaged(&self, group: GroupId) -> bool {
        self.process.as_ref().is_some_and(|process| process.engine.replicas().is_damaged(group))
    }

    /// Whether its replica of a group holds a position durably, in its log or as part of its state.
    pub(crate) fn holds(&self, group: GroupId, position: Position) -> bool {
        // Assume that it held the position before its disk was damaged.
        if matches!(self.damage, Damage::Hidden | Damage::Known) {
            return true;
        }
        let Some(process) = &self.process else {
            return self.kept.as_ref().is_some_and(|(kept, _)| kept.holds(group, position));
        };
        process.storage.log.writer.durable(group).is_some_and(|(_, start, entries)| {
            start.position.index >= position.index || entries.holds(position)
        })
    }
}
