//! A replica and its log, as an embedder drives them.

use alloc::boxed::Box;

use bytes::Bytes;
use kotoba_consensus::raft::{
    Append, Body, ConfigurationEntry, EntryRange, Input, Message, MessageError, Now, Output, Replica,
    Restored, Round, Settings, SnapshotChunk, SnapshotDescriptor, SnapshotId, TermRuns,
};
use proptest::{collection::vec, prelude::*};

use super::*;
use crate::{
    disk::MemDisk,
    wal::{GroupLog, Packet, Payload},
};

const ALONE: ReplicaId = ReplicaId(1);

fn open(disk: MemDisk) -> (GroupLog<MemDisk>, Replica) {
    let founder = Restored::founder([ALONE]).expect("one voter");
    let options = WalOptions { segment_bytes: 64 << 10, ..WalOptions::new(LogId([1; 16])) };
    let (log, restored) = GroupLog::open(disk, options, founder).expect("a sound log");
    let settings = Settings::new(ALONE, log.boot(), 1);
    let replica = Replica::recover(settings, restored, Now::default()).expect("a sound log");
    (log, replica)
}

/// Handles an input; returns the commands that were committed.
fn drive(log: &mut GroupLog<MemDisk>, replica: &mut Replica, input: Input) -> Vec<Bytes> {
    let now = Now { monotonic: replica.deadline().unwrap_or_default(), wall: None };
    let mut commands = Vec::new();
    replica.handle(now, input);
    while let Some(output) = replica.poll_output() {
        match output {
            Output::Write(plan) => replica.written(now, log.write(plan).expect("there is room")),
            Output::Commit(upto) => {
                commands
                    .extend(log.committed(upto).expect("it exists").into_iter().map(|entry| entry.payload));
            }
            Output::Purge(meta) => log.purge(*meta).expect("there is room"),
            _ => {}
        }
    }
    commands
}

#[test]
fn a_restart_replays_the_log_and_continues() {
    let (mut log, mut replica) = open(MemDisk::new());
    assert!(drive(&mut log, &mut replica, Input::Tick).is_empty());
    // More than the cache holds.
    let commands: Vec<_> = (0..200_u8).map(|number| Bytes::from(vec![number; 40_000])).collect();
    for commands in commands.chunks(10) {
        let input = log.propose(commands.iter().cloned());
        assert_eq!(drive(&mut log, &mut replica, input), commands);
    }
    let (mut log, mut replica) = open(log.close().expect("memory does not fail"));
    let again = drive(&mut log, &mut replica, Input::Tick);
    assert_eq!(again, commands);

    let applied = replica.status().commit;
    drive(&mut log, &mut replica, Input::Applied(applied));
    drive(&mut log, &mut replica, Input::Compact { index: applied, keep_bytes: 0, most_bytes: u64::MAX });
    let (mut log, mut replica) = open(log.close().expect("memory does not fail"));
    assert!(drive(&mut log, &mut replica, Input::Tick).is_empty(), "it was forgotten");
    let input = log.propose([Bytes::from_static(b"more")]);
    assert_eq!(drive(&mut log, &mut replica, input), [Bytes::from_static(b"more")]);
}

fn packet(without_payloads: bool) -> Packet {
    let members = Configuration::of_voters([ALONE]).expect("one voter");
    let entries = vec![
        (EntryKind::Normal, Bytes::from_static(b"one")),
        (EntryKind::Empty, Bytes::new()),
        (EntryKind::Configuration, members.encode().into()),
    ];
    let bytes = entries.iter().map(|(_, payload)| payload.len() as u64).sum();
    let append = Append {
        prev: Position::new(Index(4), Term(2)),
        entries: EntryRange { first: Index(5), bytes, runs: TermRuns::one(Position::new(Index(7), Term(2))) },
        configurations: vec![ConfigurationEntry { index: Index(7), configuration: members }].into(),
        commit: Index(4),
        round: Round(1),
        created: None,
        without_payloads,
    };
    let message = Message { from: ALONE, to: ReplicaId(2), term: Term(2), body: Body::Append(append) };
    Packet { message, payload: Payload::Entries(entries) }
}

#[test]
fn packets_round_trip_with_their_configurations() {
    let sent = packet(false);
    assert_eq!(Packet::decode(sent.encode().into()), Ok(sent.clone()));
    // The receiver derives the configurations from the entries, not from the sender's list.
    let mut silent = sent.clone();
    let Body::Append(append) = &mut silent.message.body else { unreachable!("the packet is an append") };
    append.configurations = Vec::new().into();
    assert_eq!(Packet::decode(silent.encode().into()), Ok(sent));
}

#[test]
fn a_witness_is_sent_only_configurations() {
    let arrived = Packet::decode(packet(true).encode().into()).expect("it is well formed");
    let Payload::Entries(entries) = arrived.payload else { panic!("the entries are named") };
    assert!(entries[0].1.is_empty() && !entries[2].1.is_empty());
}

#[test]
fn a_snapshot_chunk_must_have_its_declared_length() {
    let meta = SnapshotMeta {
        position: Position::new(Index(4), Term(2)),
        configuration: Configuration::of_voters([ALONE]).expect("one voter"),
    };
    let snapshot = SnapshotDescriptor { id: SnapshotId(1), meta, bytes: 5 };
    let chunk = SnapshotChunk { snapshot, offset: 0, length: 5, delegated: false };
    let body = Body::SnapshotChunk(Box::new(chunk));
    let message = Message { from: ALONE, to: ReplicaId(2), term: Term(2), body };
    let of =
        |bytes: &'static [u8]| Packet { message: message.clone(), payload: Payload::Chunk(bytes.into()) };
    assert_eq!(Packet::decode(of(b"state").encode().into()), Ok(of(b"state")));
    assert_eq!(Packet::decode(of(b"stat").encode().into()), Err(MessageError::Chunk));
}

proptest! {
    #[test]
    fn malformed_packets_never_panic(changes in vec((any::<usize>(), any::<u8>()), 0..4), length in 0..200_usize) {
        let mut bytes = packet(false).encode();
        for (at, byte) in changes {
            let at = 4 + at % (bytes.len() - 4);
            bytes[at] = byte;
        }
        bytes.truncate(length.max(4));
        let sum = crc32fast::hash(&bytes[4..]);
        bytes[..4].copy_from_slice(&sum.to_le_bytes());
        if let Ok(Packet { message: Message { body: Body::Append(append), .. }, payload }) = Packet::decode(bytes.into()) {
            let count = if let Payload::Entries(entries) = payload { entries.len() } else { 0 };
            prop_assert_eq!(append.entries.count(), count as u64);
        }
    }
}
