//! Three `Member`s with the default settings. Tasks run in place.

use std::{collections::VecDeque, hint::black_box, time::Duration};

use kotoba_db_cluster::{
    host::{
        Action, Bytes, Config, Disks, Member, Position, ReplicaId, SnapshotError, SnapshotReader, Start,
        StateMachine, Storage,
    },
    storage::disk::AppendDisk,
};

use super::{FINISH_STEPS, IDS, STEP};
use crate::core::{Group, Payloads, look};

struct Sum(u64);

impl StateMachine for Sum {
    type Query = ();
    type Reply = u64;
    type Snapshot = Vec<u8>;

    fn apply(&mut self, _: Position, command: &Bytes) -> u64 {
        self.0 += look(command);
        self.0
    }

    fn query(&self, (): &()) -> u64 {
        self.0
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().to_vec()
    }

    fn restore(&mut self, _: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        unreachable!("no replica lags or restarts")
    }
}

pub(super) struct Layer<D> {
    members: Vec<(Member<Sum, u32>, Storage<D>)>,
    network: VecDeque<(ReplicaId, Vec<u8>)>,
    now: Duration,
    answered: u32,
}

impl<D: AppendDisk> Layer<D> {
    pub(super) fn new(disks: impl Fn(ReplicaId) -> anyhow::Result<Disks<D>>) -> anyhow::Result<Self> {
        let mut group =
            Self { members: Vec::new(), network: VecDeque::new(), now: Duration::ZERO, answered: 0 };
        for id in IDS {
            let (config, start) = (Config::new("bench"), Start::Bootstrap(IDS.to_vec()));
            group.members.push(Member::open(config, id, start, Sum(0), disks(id)?, group.now)?);
        }
        while group.members[0].0.leader().is_none() {
            group.step();
        }
        Ok(group)
    }

    /// Advances the time, and delivers packets until there are none.
    fn step(&mut self) {
        self.now += STEP;
        (0..IDS.len()).for_each(|at| self.poll(at));
        while let Some((to, packet)) = self.network.pop_front() {
            let at = to.0 as usize - 1;
            self.members[at].0.receive(packet).expect("a valid packet");
            self.poll(at);
        }
    }

    fn poll(&mut self, at: usize) {
        let (member, storage) = &mut self.members[at];
        while let Some(action) = member.poll(self.now).expect("the disk works") {
            match action {
                Action::Send { to, packet } => self.network.push_back((to, packet)),
                Action::Task(task) => member.complete(storage.run(task)),
                Action::Reply { tag, result } => {
                    black_box((tag, result.expect("the leader stays").value));
                    self.answered += 1;
                }
                Action::Reconfigured { .. } | Action::Event(_) => {}
            }
        }
    }
}

impl<D: AppendDisk> Group for Layer<D> {
    fn commit(&mut self, payloads: &Payloads) {
        let leader = self.members[0].0.leader().expect("the leader stays");
        let (leader, _) = &mut self.members[leader.0 as usize - 1];
        payloads.each().zip(0..).for_each(|(command, tag)| leader.propose(command, tag));
        self.answered = 0;
        self.step();
        assert_eq!(self.answered, payloads.len());
    }

    fn finish(&mut self) -> Vec<u64> {
        (0..FINISH_STEPS).for_each(|_| self.step());
        self.members.iter().filter_map(|(member, _)| Some(member.machine()?.0)).collect()
    }
}
