//! The life of a group on the bare core: `cargo run --example bare_core --no-default-features`.
//!
//! `embed.rs` has the loop. This example adds the rest of what an embedder owes the core: replicas restart from their disks, compact
//! their logs, send a snapshot to a new member, promote it and remove an old one. The state machine is a sum, and the log is a `GroupLog`
//! in memory. To keep a log of your own, replace the calls to it.
#![allow(clippy::print_stdout, reason = "an example talks to its reader")]

use std::collections::{BTreeMap, VecDeque};

use bytes::{Buf as _, Bytes};
use kotoba_db_cluster::{
    raft::{
        Body, BuiltSnapshot, Configuration, ConfigurationChange, Index, Input, Message, Now, Output,
        PayloadId, Replica, ReplicaId, Restored, RoleKind, Settings, SnapshotId,
    },
    storage::wal::{GroupLog, LogId, MemDisk, Packet, Payload, Unreadable, WalOptions},
};

type Network = VecDeque<(ReplicaId, Vec<u8>)>;

/// The state machine, or a snapshot of it.
#[derive(Clone, Copy, Default)]
struct State {
    applied: Index,
    sum: u64,
}

/// The snapshots that survive a restart. On a real disk, each is a file that is flushed before it is used.
#[derive(Clone, Copy, Default)]
struct Snapshots {
    /// The state onto which a restart replays the log.
    checkpoint: State,
    /// A snapshot from the leader. It must not replace the checkpoint before the log records its installation.
    received: State,
}

struct Member {
    replica: Replica,
    log: GroupLog<MemDisk>,
    snapshots: Snapshots,
    state: State,
    /// The snapshot that the core sends to other members, kept until the next one is built.
    built: State,
}

impl Member {
    /// Starts from durable state alone. `first` is used only if the disk is empty.
    fn start(id: ReplicaId, disk: MemDisk, mut snapshots: Snapshots, first: Restored, now: Now) -> Self {
        let options = WalOptions { segment_bytes: 64 << 10, ..WalOptions::new(LogId([id.0 as u8; 16])) };
        let (mut log, mut restored) =
            GroupLog::open_at(disk, options, first, snapshots.checkpoint.applied).expect("an intact log");
        if restored.applied < restored.start.position.index {
            // A crash came between an installation's log write and its restore, so the restore is repeated.
            (snapshots.checkpoint, restored.applied) = (snapshots.received, snapshots.received.applied);
            log.resume(restored.applied);
        }
        // The entries after the checkpoint are applied again once a leader reports them as committed.
        let state = State { applied: restored.applied, ..snapshots.checkpoint };
        let replica = Replica::recover(Settings::new(id, log.boot(), id.0), restored, now);
        Self {
            replica: replica.expect("the log fits the state"),
            log,
            snapshots,
            state,
            built: State::default(),
        }
    }

    fn handle(&mut self, now: Now, input: Input, network: &mut Network) {
        // The core takes no input until its outputs are drained, so the responses to them wait here.
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            self.replica.handle(now, input);
            while let Some(output) = self.replica.poll_output() {
                inputs.extend(self.carry_out(now, output, network));
            }
        }
    }

    fn carry_out(&mut self, now: Now, output: Output, network: &mut Network) -> Option<Input> {
        match output {
            Output::Write(plan) => {
                let installs = plan.install.is_some();
                let token = self.log.write(plan).expect("this disk never fails");
                if installs {
                    (self.snapshots.checkpoint, self.state) =
                        (self.snapshots.received, self.snapshots.received);
                    println!("  {} installs a snapshot at {}", self.replica.id(), self.state.applied);
                }
                self.replica.written(now, token);
            }
            Output::Send(message) => match self.pack(&message) {
                Ok(packet) => network.push_back((message.to, packet)),
                Err(unreadable) => return Some(unreadable.into()),
            },
            Output::Commit(commit) => {
                for mut entry in self.log.committed(commit).expect("this disk never fails") {
                    self.state.sum += entry.payload.get_u64();
                }
                self.state.applied = commit;
                return Some(Input::Applied(commit));
            }
            Output::Purge(meta) => self.log.purge(*meta).expect("this disk never fails"),
            Output::BuildSnapshot { at_least } => {
                assert!(self.state.applied >= at_least, "entries are applied as soon as they are committed");
                self.built = self.state;
                let (index, bytes) = (self.built.applied, encode(self.built.sum).len() as u64);
                return Some(Input::SnapshotBuilt(Some(BuiltSnapshot {
                    id: SnapshotId(index.0),
                    index,
                    bytes,
                })));
            }
            // A snapshot this small is a single chunk. A larger one is stored at `chunk.offset`.
            Output::StoreChunk { chunk, .. } => {
                let position = chunk.snapshot.meta.position;
                self.snapshots.received = State { applied: position.index, sum: self.log.chunk().get_u64() };
                return Some(Input::ChunkStored { position, next_offset: chunk.end() });
            }
            Output::ProposalRefused { reason, .. } => panic!("a real client would retry: {reason:?}"),
            _ => {}
        }
        None
    }

    /// Attaches the bytes that a message names, because the core never sees them. The log has entries, but no snapshots.
    fn pack(&self, message: &Message) -> Result<Vec<u8>, Unreadable> {
        match &message.body {
            Body::SnapshotChunk(chunk) if chunk.snapshot.id == SnapshotId(self.built.applied.0) => {
                Ok(Packet { message: message.clone(), payload: Payload::Chunk(encode(self.built.sum)) }
                    .encode())
            }
            _ => self.log.pack(message),
        }
    }
}

fn encode(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

#[derive(Default)]
struct Cluster {
    members: BTreeMap<ReplicaId, Member>,
    network: Network,
    now: Now,
}

impl Cluster {
    fn create(&mut self, id: ReplicaId, first: Restored) {
        self.members.insert(id, Member::start(id, MemDisk::new(), Snapshots::default(), first, self.now));
    }

    fn restart_all(&mut self) {
        self.network.clear();
        for (id, Member { log, snapshots, .. }) in std::mem::take(&mut self.members) {
            let disk = log.close().expect("this disk never fails");
            self.members.insert(id, Member::start(id, disk, snapshots, Restored::default(), self.now));
        }
    }

    /// Gives a member an input, unless it is gone.
    fn feed(&mut self, id: ReplicaId, input: impl FnOnce(&mut Member) -> Input) {
        if let Some(member) = self.members.get_mut(&id) {
            let input = input(member);
            member.handle(self.now, input, &mut self.network);
        }
    }

    fn run_until(&mut self, done: impl Fn(&Self) -> bool) {
        while !done(self) {
            if let Some((to, packet)) = self.network.pop_front() {
                self.feed(to, |member| member.log.receive(packet).expect("an intact packet"));
            } else {
                self.now.monotonic.0 += 10_000_000;
                assert!(self.now.monotonic.0 < 60_000_000_000, "a minute of simulated time is enough");
                self.members.values_mut().for_each(|it| it.handle(self.now, Input::Tick, &mut self.network));
            }
        }
    }

    /// Waits for a leader that has committed an entry of its term, since only such a leader may change the members.
    fn leader(&mut self) -> ReplicaId {
        let leads = |it: &Replica| it.role().role == RoleKind::Leader && it.has_committed_in_term();
        let find = |cluster: &Self| {
            cluster.members.values().map(|it| &it.replica).find(|it| leads(it)).map(Replica::id)
        };
        self.run_until(|cluster| find(cluster).is_some());
        find(self).expect("it was just found")
    }

    /// Adds to the sum, and returns the new sum once all members have it.
    fn add(&mut self, amount: u64) -> u64 {
        let leader = self.leader();
        let sum = self.members[&leader].state.sum + amount;
        self.feed(leader, |member| member.log.propose([encode(amount)]));
        self.run_until(|cluster| cluster.members.values().all(|member| member.state.sum == sum));
        sum
    }

    /// Changes the members, and waits until the change is committed.
    fn reconfigure(&mut self, change: ConfigurationChange) {
        let leader = self.leader();
        self.feed(leader, |_| Input::Reconfigure { change, payload: PayloadId(0) });
        self.run_until(|cluster| cluster.members[&leader].replica.status().configuration_committed);
    }
}

fn main() {
    let (mut cluster, founders, new) = (Cluster::default(), [1, 2, 3].map(ReplicaId), ReplicaId(4));
    println!("three founders count, restart and replay their logs");
    for id in founders {
        cluster.create(id, Restored::founder(founders).expect("distinct voters"));
    }
    assert_eq!(cluster.add(3), 3);
    cluster.restart_all();
    assert_eq!(cluster.add(4), 7);

    println!("they compact their logs, and restart from their checkpoints");
    for id in founders {
        cluster.feed(id, |member| {
            // The checkpoint must be durable first, because it replaces the entries.
            member.snapshots.checkpoint = member.state;
            Input::Compact { index: member.state.applied, keep_bytes: 0, most_bytes: 0 }
        });
    }
    cluster.restart_all();
    assert!(cluster.members.values().all(|member| member.replica.log_bytes() == 0 && member.state.sum == 7));
    assert_eq!(cluster.add(5), 12);

    println!("{new} joins as a learner, catches up and becomes a voter");
    cluster.create(new, Restored::default());
    cluster.reconfigure(ConfigurationChange::AddLearner(new));
    let leader = cluster.leader();
    cluster.run_until(|cluster| cluster.members[&leader].replica.has_caught_up(new));
    assert_eq!(cluster.members[&new].snapshots.checkpoint.sum, 12, "only a snapshot could bring it the sum");
    cluster.reconfigure(ConfigurationChange::Promote(new));

    println!("the leader {leader} removes itself, and the others carry on after another restart");
    cluster.reconfigure(ConfigurationChange::Remove(leader));
    // A removed member may be needed until its removal is committed. Only now may its disk be deleted.
    cluster.members.remove(&leader);
    // The new member restarts as if a crash had interrupted its installation.
    cluster.members.entry(new).and_modify(|member| member.snapshots.checkpoint = State::default());
    cluster.restart_all();
    assert_eq!(cluster.add(6), 18);
    let voters = Configuration::of_voters(cluster.members.keys().copied()).expect("distinct voters");
    assert!(cluster.members.values().all(|member| *member.replica.configuration() == voters));
    println!("the voters are {:?}, and the sum is 18", voters.members());
}

#[test]
fn a_group_restarts_compacts_and_changes_its_members() {
    main();
}
