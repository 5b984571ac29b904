//! A replicated counter: three members in one process, with disks, network and clock in memory.
#![allow(clippy::print_stdout, reason = "an example talks to its reader")]

use std::{error::Error, time::Duration};

use kotoba_db_cluster::host::{
    Action, Bytes, Config, Disks, Member, Position, ReplicaId, SnapshotError, SnapshotReader, Start,
    StateMachine,
};

struct Counter(u64);

impl StateMachine for Counter {
    type Query = ();
    type Reply = u64;
    type Snapshot = Vec<u8>;

    fn apply(&mut self, _: Position, command: &Bytes) -> u64 {
        self.0 += command.iter().map(|&amount| u64::from(amount)).sum::<u64>();
        self.0
    }

    fn query(&self, (): &()) -> u64 {
        self.0
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().into()
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        self.0 = u64::from_le_bytes(snapshot.array()?);
        Ok(())
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let (ids, mut now) = ([0, 1, 2].map(ReplicaId), Duration::ZERO);
    let mut members = Vec::new();
    for id in ids {
        let (config, start) = (Config::new("counter"), Start::Bootstrap(ids.into()));
        members.push(Member::open(config, id, start, Counter(0), Disks::in_memory(), now)?);
    }
    let mut amounts = vec![4, 3];
    while members.iter().any(|(member, _)| member.machine().is_none_or(|counter| counter.0 < 7)) {
        now += Duration::from_millis(1);
        for (at, id) in ids.into_iter().enumerate() {
            if members[at].0.leader() == Some(id)
                && let Some(amount) = amounts.pop()
            {
                members[at].0.propose(vec![amount], amount);
            }
            while let Some(action) = members[at].0.poll(now)? {
                let (member, storage) = &mut members[at];
                match action {
                    Action::Send { to, packet } => _ = members[to.0 as usize].0.receive(packet)?,
                    Action::Task(task) => member.complete(storage.run(task)),
                    Action::Reply { tag, result } => println!("added {tag}: the sum is {}", result?.value),
                    Action::Reconfigured { .. } | Action::Event(_) => {}
                }
            }
        }
    }
    println!("all three have counted to 7");
    Ok(())
}
