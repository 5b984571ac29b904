//! A plain loop over `Replica` and `GroupLog`, as programs written against release 0.2 have it.

use std::collections::VecDeque;

use bytes::Bytes;
use kotoba_db_cluster::{raft::*, storage::wal::*};

use super::cluster::damage;

const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];
const OPTIONS: WalOptions = WalOptions { segment_bytes: 64 << 10, ..WalOptions::new(LogId([7; 16])) };

struct Counter {
    replica: Replica,
    log: GroupLog<MemDisk>,
    sum: u8,
    applied: Index,
    /// The snapshot that was built or received last.
    snapshot: u8,
    reads: Vec<Index>,
    answers: Vec<Option<u8>>,
    proposed: Position,
}

#[derive(Default)]
struct Group {
    counters: Vec<Counter>,
    network: VecDeque<(ReplicaId, Vec<u8>)>,
    now: Now,
    isolated: Option<usize>,
    loses_chunks: bool,
}

impl Group {
    fn start(disks: Vec<MemDisk>) -> Self {
        let start = |(id, disk): (ReplicaId, MemDisk)| {
            let (log, restored) = GroupLog::open(disk, OPTIONS, Restored::founder(IDS).unwrap()).unwrap();
            let applied = restored.applied;
            let replica =
                Replica::recover(Settings::new(id, log.boot(), id.0), restored, Now::default()).unwrap();
            Counter {
                replica,
                log,
                sum: 0,
                applied,
                snapshot: 0,
                reads: vec![],
                answers: vec![],
                proposed: Position::ZERO,
            }
        };
        Self { counters: IDS.into_iter().zip(disks).map(start).collect(), ..Self::default() }
    }

    fn close(self) -> Vec<MemDisk> {
        self.counters.into_iter().map(|counter| counter.log.close().unwrap()).collect()
    }

    fn handle(&mut self, at: usize, input: Input) {
        let (it, mut next) = (&mut self.counters[at], None);
        it.replica.handle(self.now, input);
        while let Some(output) = it.replica.poll_output() {
            // Waiting reads are looked at for these two outputs only, not when a snapshot is installed.
            let serves = matches!(output, Output::Commit(_) | Output::ReadReady { .. });
            match output {
                Output::Write(plan) => {
                    if let Some(meta) = &plan.install {
                        (it.sum, it.applied) = (it.snapshot, meta.position.index);
                    }
                    it.replica.written(self.now, it.log.write(plan).unwrap());
                }
                Output::Send(message) if [Some(at), Some(message.to.0 as usize)].contains(&self.isolated) => {
                }
                Output::Send(Message { body: Body::SnapshotChunk(_), .. }) if self.loses_chunks => {}
                Output::Send(message @ Message { to, body: Body::SnapshotChunk(_), .. }) => {
                    self.network.push_back((
                        to,
                        Packet { message, payload: Payload::Chunk(vec![it.snapshot].into()) }.encode(),
                    ));
                }
                Output::Send(message) => {
                    self.network.extend(it.log.pack(&message).map(|packet| (message.to, packet)));
                }
                Output::Commit(upto) => {
                    assert!(upto > it.applied);
                    it.sum +=
                        it.log.committed(upto).unwrap().iter().map(|entry| entry.payload[0]).sum::<u8>();
                    it.applied = upto;
                }
                Output::Purge(meta) => it.log.purge(*meta).unwrap(),
                Output::BuildSnapshot { .. } => {
                    it.snapshot = it.sum;
                    next = Some(Input::SnapshotBuilt(Some(BuiltSnapshot {
                        id: SnapshotId(it.applied.0),
                        index: it.applied,
                        bytes: 1,
                    })));
                }
                Output::StoreChunk { chunk, .. } => {
                    it.snapshot = it.log.chunk()[0];
                    next =
                        Some(Input::ChunkStored { position: chunk.snapshot.meta.position, next_offset: 1 });
                }
                Output::ReadReady { index, .. } => it.reads.push(index),
                Output::ReadRefused { .. } => it.answers.push(None),
                Output::Proposed { last, .. } => it.proposed = last,
                _ => {}
            }
            it.answers.extend(
                it.reads.extract_if(.., |index| serves && *index <= it.applied).map(|_| Some(it.sum)),
            );
        }
        next.into_iter().for_each(|input| self.handle(at, input));
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / 10 {
            while let Some((to, packet)) = self.network.pop_front() {
                let input = self.counters[to.0 as usize].log.receive(packet).unwrap();
                self.handle(to.0 as usize, input);
            }
            self.now.monotonic.0 += 10_000_000;
            (0..3).for_each(|at| self.handle(at, Input::Tick));
        }
    }

    fn leader(&self) -> usize {
        self.counters.iter().position(|counter| counter.replica.role().role == RoleKind::Leader).unwrap()
    }

    fn add(&mut self, amount: u8) {
        let leader = self.leader();
        let input = self.counters[leader].log.propose([Bytes::from(vec![amount; 64])]);
        self.handle(leader, input);
        self.run(120);
    }

    fn compact(&mut self) {
        for at in 0..3 {
            self.handle(
                at,
                Input::Compact { index: self.counters[at].applied, keep_bytes: 0, most_bytes: 0 },
            );
        }
    }
}

fn elected() -> Group {
    let mut group = Group::start(vec![MemDisk::new(); 3]);
    group.run(3000);
    group
}

#[test]
fn recover_repairs_damaged_entries() {
    for damaged in [&[3][..], &[5], &[3, 4], &[3, 5]] {
        let mut group = elected();
        [3, 4, 5].into_iter().for_each(|amount| group.add(amount));
        let mut disks = group.close();
        damaged.iter().for_each(|amount| damage(&mut disks[0], &[*amount; 64]));
        let mut group = Group::start(disks);
        group.run(5000);
        assert!(group.counters.iter().all(|counter| counter.sum == 12));
    }
}

/// A follower that is behind the compacted log, with a pending read.
fn reading_behind() -> (Group, usize) {
    let mut group = elected();
    let follower = (group.leader() + 1) % 3;
    group.isolated = Some(follower);
    [3, 4].into_iter().for_each(|amount| group.add(amount));
    group.compact();
    group.isolated = None;
    group.handle(follower, Input::Read { read: ReadId(1), mode: ReadMode::Index });
    (group, follower)
}

#[test]
fn a_read_is_answered_after_a_snapshot_without_another_write() {
    let (mut group, follower) = reading_behind();
    group.run(5000);
    assert_eq!(group.counters[follower].answers, [Some(7)]);
}

#[test]
fn a_read_ends_when_the_snapshot_comes_from_the_next_leader() {
    let (mut group, follower) = reading_behind();
    group.loses_chunks = true;
    group.run(100);
    group.handle(group.leader(), Input::TransferLeadership(None));
    group.run(1000);
    group.add(0);
    group.compact();
    group.loses_chunks = false;
    group.run(20_000);
    assert_eq!((group.counters[follower].sum, group.counters[follower].answers.len()), (7, 1));
}

#[test]
fn open_at_refuses_a_state_behind_the_log() {
    let recover = |disk: &MemDisk, applied| {
        let (log, restored) =
            GroupLog::open_at(disk.clone(), OPTIONS, Restored::founder(IDS).unwrap(), applied).unwrap();
        Replica::recover(Settings::new(IDS[0], log.boot(), 0), restored, Now::default()).map(|_| log)
    };
    recover(&MemDisk::new(), Index::ZERO).unwrap();
    let mut group = elected();
    group.add(3);
    group.compact();
    let start = group.counters[0].applied;
    [4, 5].into_iter().for_each(|amount| group.add(amount));
    let disks = group.close();
    assert_eq!(
        recover(&disks[0], Index::ZERO).unwrap_err(),
        RecoverError::StateBehindLog { start, applied: Index::ZERO }
    );
    let unapplied = recover(&disks[0], start.next()).unwrap().committed(start.next().next()).unwrap();
    assert_eq!(unapplied.iter().map(|entry| entry.payload[0]).collect::<Vec<_>>(), [5]);
    // `open` still serves programs that restore their own snapshot.
    assert_eq!(Group::start(disks).counters[0].applied, start);
}

#[test]
fn term_at_tells_that_an_empty_entry_replaced_a_proposal() {
    let mut group = elected();
    let old = group.leader();
    group.isolated = Some(old);
    group.add(3);
    group.run(3000);
    group.isolated = None;
    group.run(1000);
    let Counter { log, proposed, applied, sum, .. } = &group.counters[old];
    assert_eq!((*applied, *sum), (proposed.index, 0));
    assert!(log.term_at(proposed.index) > Some(proposed.term));
}

#[test]
fn a_late_failure_to_read_entries_leaves_a_snapshot_transfer_alone() {
    let (mut group, follower) = reading_behind();
    group.loses_chunks = true;
    group.run(500);
    let leader = group.leader();
    let sending = group.counters[leader].replica.clone();
    group.handle(leader, Input::GatherFailed { to: IDS[follower], index: Index(3) });
    assert!(group.counters[leader].replica == sending);
}
