//! Three replicas count together, on `GroupLog`.
#![allow(clippy::print_stdout, reason = "an example talks to its reader")]

use std::collections::VecDeque;

use bytes::Bytes;
use kotoba_db_cluster::{
    raft::{Input, Now, Output, Replica, ReplicaId, Restored, RoleKind, Settings},
    storage::wal::{GroupLog, LogId, MemDisk, WalOptions},
};

struct Member {
    replica: Replica,
    log: GroupLog<MemDisk>, // OsDisk (feature `disk`) for real files
    sum: u64,               // the state machine
}

impl Member {
    fn handle(&mut self, now: Now, input: Input, network: &mut VecDeque<(ReplicaId, Vec<u8>)>) {
        self.replica.handle(now, input);
        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::Write(plan) => self.replica.written(now, self.log.write(plan).expect("a sound disk")),
                Output::Send(message) => {
                    network.extend(self.log.pack(&message).map(|packet| (message.to, packet)));
                }
                Output::Commit(upto) => {
                    let entries = self.log.committed(upto).expect("what is committed is there");
                    self.sum += entries.iter().map(|entry| u64::from(entry.payload[0])).sum::<u64>();
                }
                _ => {} // roles, members, reads, snapshots: see `embed_members.rs`
            }
        }
    }
}

pub(crate) fn main() {
    let ids = [1, 2, 3].map(ReplicaId);
    let (mut now, mut network, mut amounts) =
        (Now::default(), VecDeque::<(ReplicaId, Vec<u8>)>::new(), vec![3, 4]);
    let mut members = ids.map(|id| {
        let (options, first) =
            (WalOptions::new(LogId([7; 16])), Restored::founder(ids).expect("three voters"));
        let (log, restored) = GroupLog::open(MemDisk::new(), options, first).expect("an empty disk");
        let settings = Settings::new(id, log.boot(), id.0);
        Member { replica: Replica::recover(settings, restored, now).expect("a sound log"), log, sum: 0 }
    });
    while members.iter().any(|member| member.sum < 7) {
        let leader = members.iter().position(|member| member.replica.role().role == RoleKind::Leader);
        if let Some((to, packet)) = network.pop_front() {
            let member = &mut members[to.0 as usize - 1];
            let input = member.log.receive(packet).expect("what a replica packed");
            member.handle(now, input, &mut network);
        } else if let Some(leader) = leader
            && let Some(amount) = amounts.pop()
        {
            let input = members[leader].log.propose([Bytes::from(vec![amount])]);
            members[leader].handle(now, input, &mut network);
        } else {
            // Nothing is under way: time goes on to the next deadline.
            now.monotonic =
                members.iter().filter_map(|member| member.replica.deadline()).min().expect("somebody waits");
            members.iter_mut().for_each(|member| member.handle(now, Input::Tick, &mut network));
        }
    }
    println!("all three have counted to {}", members[0].sum);
}
