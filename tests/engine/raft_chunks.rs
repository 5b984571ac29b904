//! How a follower answers repeated snapshot chunks and reordered reports of stored ones.

use kotoba_db_cluster::raft::{
    Body, Configuration, Index, Input, Instant, Message, Now, Output, Position, ReplicaId, SnapshotChunk,
    SnapshotDescriptor, SnapshotId, SnapshotMeta, Term,
};

use crate::shell::{Cargo, Entry, Payload, Shell, State, Wire};

const OWN: ReplicaId = ReplicaId(1);
const NOW: Now = Now { monotonic: Instant(2_000_000_000), wall: None };
const POSITION: Position = Position::new(Index(9), Term(1));

fn voters() -> Configuration {
    Configuration::of_voters((1..=3).map(ReplicaId)).expect("voters make a group")
}

/// Eight bytes of a snapshot of 24.
fn chunk(from: ReplicaId, offset: u64, delegated: bool) -> Wire {
    let meta = SnapshotMeta { position: POSITION, configuration: voters() };
    let snapshot = SnapshotDescriptor { id: SnapshotId(1), meta, bytes: 24 };
    let body = Body::SnapshotChunk(Box::new(SnapshotChunk { snapshot, offset, length: 8, delegated }));
    let state = State { applied: POSITION.index, ..State::default() };
    Wire { message: Message { from, to: OWN, term: Term(1), body }, cargo: Cargo::Chunk(state.into()) }
}

fn acknowledged_offsets(outputs: &[Output]) -> Vec<u64> {
    let offset = |output: &Output| match output {
        Output::Send(Message { body: Body::SnapshotReply(reply), .. }) => Some(reply.next_offset),
        _ => None,
    };
    outputs.iter().filter_map(offset).collect()
}

fn report_stored(shell: &mut Shell, next_offset: u64) -> Vec<u64> {
    acknowledged_offsets(&shell.handle(NOW, Input::ChunkStored { position: POSITION, next_offset }))
}

#[test]
fn a_late_report_of_a_stored_chunk_does_not_regress_progress() {
    let mut shell = Shell::genesis(OWN, 5, voters());
    shell.start(Now::default()).expect("a new group's member starts");
    for offset in [0, 8] {
        shell.receive(NOW, chunk(ReplicaId(2), offset, false));
    }
    assert_eq!(report_stored(&mut shell, 16), [16]);
    assert_eq!(report_stored(&mut shell, 8), [16]);
}

/// Without a leader the sender answers each reply with a chunk, so answered duplicates would multiply.
#[test]
fn a_duplicate_chunk_is_not_answered_without_a_leader() {
    let mut shell = Shell::genesis(OWN, 5, voters());
    shell.disk.entries.insert(Index(2), Entry { term: Term(1), payload: Payload::Empty });
    shell.disk.spoilt.insert(Index(2));
    shell.start(Now::default()).expect("a member with a damaged entry starts");
    let asked = shell.handle(NOW, Input::Tick).into_iter().rev().find_map(|output| match output {
        Output::Send(Message { to, body: Body::AppendReply(_), .. }) => Some(to),
        _ => None,
    });
    let sender = asked.expect("it asks a peer for the entry");
    for offset in [0, 8] {
        shell.receive(NOW, chunk(sender, offset, true));
    }
    assert_eq!(report_stored(&mut shell, 16), [16]);
    assert_eq!(acknowledged_offsets(&shell.receive(NOW, chunk(sender, 8, true))), [0u64; 0]);
}
