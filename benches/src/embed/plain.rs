//! The baseline: a loop over `Replica` and `GroupLog`, with one proposal and one flush per batch. It compacts as often as
//! the layer, but has no snapshot files, request timeouts or leader changes.

use std::{collections::VecDeque, hint::black_box};

use kotoba_db_cluster::{
    host::{Config, Disks},
    raft::{Index, Input, Now, Output, Replica, ReplicaId, Restored, Settings},
    storage::wal::{Disk, GroupLog, LogId, WalOptions},
};

use super::{FINISH_STEPS, IDS, STEP};
use crate::core::{Group, Payloads, look};

/// See `Config::compact_after_bytes`.
const ENTRY_OVERHEAD_BYTES: u64 = 64;

struct Member<D: Disk> {
    replica: Replica,
    log: GroupLog<D>,
    sum: u64,
    /// Applied since the last compaction.
    applied_bytes: u64,
    /// The index and tag of each unanswered proposal.
    waiting: VecDeque<(Index, u32)>,
}

pub(super) struct Plain<D: Disk> {
    members: Vec<Member<D>>,
    network: VecDeque<(ReplicaId, Vec<u8>)>,
    now: Now,
    config: Config,
    answered: u32,
}

impl<D: Disk> Plain<D> {
    pub(super) fn new(disks: impl Fn(ReplicaId) -> anyhow::Result<Disks<D>>) -> anyhow::Result<Self> {
        let (config, now, mut members) = (Config::new("bench"), Now::default(), Vec::new());
        for id in IDS {
            let segment_bytes = config.segment_bytes;
            let options =
                WalOptions { log_id: LogId([1; 16]), segment_bytes, rewrite_bytes_max: segment_bytes / 4 };
            let (log, restored) = GroupLog::open(disks(id)?.log, options, Restored::founder(IDS)?)?;
            let replica = Replica::recover(Settings::new(id, log.boot(), id.0), restored, now)?;
            members.push(Member { replica, log, sum: 0, applied_bytes: 0, waiting: VecDeque::new() });
        }
        let mut group = Self { members, network: VecDeque::new(), now, config, answered: 0 };
        while group.members[0].replica.role().leader.is_none() {
            group.step();
        }
        Ok(group)
    }

    /// Advances the time, and delivers packets until there are none.
    fn step(&mut self) {
        self.now.monotonic = self.now.monotonic + STEP;
        for at in 0..IDS.len() {
            if self.members[at].replica.deadline().is_some_and(|due| due <= self.now.monotonic) {
                self.handle(at, Input::Tick);
            }
        }
        while let Some((to, packet)) = self.network.pop_front() {
            let at = to.0 as usize - 1;
            let input = self.members[at].log.receive(packet).expect("a valid packet");
            self.handle(at, input);
        }
    }

    fn handle(&mut self, at: usize, input: Input) {
        let Member { replica, log, sum, applied_bytes, waiting } = &mut self.members[at];
        let mut applied = None;
        replica.handle(self.now, input);
        while let Some(output) = replica.poll_output() {
            match output {
                Output::Write(plan) => replica.written(self.now, log.write(plan).expect("the disk works")),
                Output::Send(message) => {
                    self.network.push_back((message.to, log.pack(&message).expect("the disk works")))
                }
                Output::Proposed { first, last, .. } => {
                    waiting.extend((first.0..last.index.0 + 1).map(Index).zip(0..))
                }
                Output::Commit(index) => {
                    for entry in log.committed(index).expect("the disk works") {
                        *sum += look(&entry.payload);
                        *applied_bytes += entry.payload.len() as u64 + ENTRY_OVERHEAD_BYTES;
                        if let Some((_, tag)) = waiting.pop_front_if(|(index, _)| *index == entry.index) {
                            black_box((tag, *sum));
                            self.answered += 1;
                        }
                    }
                    applied = Some(index);
                }
                Output::Purge(meta) => log.purge(*meta).expect("the disk works"),
                _ => {}
            }
        }
        let Some(index) = applied else { return };
        self.handle(at, Input::Applied(index));
        if self.members[at].applied_bytes >= self.config.compact_after_bytes {
            self.members[at].applied_bytes = 0;
            let keep_bytes = self.config.retain_bytes;
            self.handle(at, Input::Compact { index, keep_bytes, most_bytes: u64::MAX });
        }
    }
}

impl<D: Disk> Group for Plain<D> {
    fn commit(&mut self, payloads: &Payloads) {
        let leader = self.members[0].replica.role().leader.expect("the leader stays").0 as usize - 1;
        let input = self.members[leader].log.propose(payloads.each());
        self.answered = 0;
        self.handle(leader, input);
        self.step();
        assert_eq!(self.answered, payloads.len());
    }

    fn finish(&mut self) -> Vec<u64> {
        (0..FINISH_STEPS).for_each(|_| self.step());
        self.members.iter().map(|member| member.sum).collect()
    }
}
