//! Well-formed transaction entries in any order, whether the protocol allows it or not, and a few corrupted ones.

use kotoba_db_cluster::{
    graph::{
        Cid, Generation, Marks, Properties, VersionBlock,
        guard::{CommitHeader, ConstraintSet},
        mvcc::{Found, ReadOp, ReadRequest},
        transaction::{Entry, Seen, Write},
    },
    raft::{GroupId, Index},
    txn::{Holder, Timestamp},
};

use super::{
    partition::{GROUP, Partition, latest},
    samples::{self, ENTITIES},
};
use crate::{Situations, choices::Choices};

const ENTRIES_MAX: usize = 24;

pub(super) fn run(choices: &mut Choices<'_>, situations: &mut Situations) {
    let mut partition = if choices.once_in(2) { Partition::new() } else { Partition::sample() };
    let mut previous = Vec::new();
    for _ in 0..ENTRIES_MAX {
        if choices.are_over() {
            break;
        }
        let mut bytes = partition.encode(&entry(&partition, choices));
        match choices.below(16) {
            1 => bytes = previous,
            2 => {
                let at = choices.place(bytes.len());
                bytes[at] ^= 1 << choices.below(8);
            }
            3 => {
                bytes = ConstraintSet { version: choices.below(3), watched: vec![("A".into(), "x".into())] }
                    .entry()
                    .into()
            }
            4 => {
                bytes = CommitHeader { version: choices.below(3), operations: Vec::new() }
                    .before(bytes.into())
                    .into()
            }
            5..8 => {
                let mut read_ops = samples::read_ops();
                let read_op = read_ops.swap_remove(choices.place(read_ops.len()));
                let validation = latest(samples::validation(&read_op, Timestamp(previous.len() as u64 % 8)));
                partition.check_read(&ReadRequest { limit: 1, ..validation }, situations);
                let request = latest(read_op);
                let request = ReadRequest {
                    timestamp: timestamp(choices),
                    admitted: Index(choices.below(32)),
                    limit: 1,
                    ..request
                };
                partition.check_read(&request, situations);
            }
            _ => {}
        }
        partition.apply(&bytes, situations);
        previous = bytes;
    }
    partition.check_replicas();
}

fn timestamp(choices: &mut Choices<'_>) -> Timestamp {
    Timestamp(choices.below(32).wrapping_sub(2))
}

fn entry(partition: &Partition, choices: &mut Choices<'_>) -> Entry {
    let (attempt, at) = (samples::attempt(choices.below(3)), timestamp(choices));
    let writes =
        |choices: &mut Choices<'_>| (0..choices.below(4)).map(|_| write(partition, choices)).collect();
    match choices.below(8) {
        0 => Entry::Advance(at),
        1 => Entry::Write { write: write(partition, choices), after: at },
        2 if at.0 % 3 == 1 => {
            let read_ops = samples::read_ops();
            let reads = samples::read_keys(&read_ops[choices.place(read_ops.len())]);
            match at.0 % 2 {
                0 => Entry::OnePhase { from: at, reads, writes: writes(choices) },
                _ => Entry::OnePhaseAt {
                    from: at,
                    at: Timestamp(at.0.saturating_add(1)),
                    reads,
                    writes: writes(choices),
                },
            }
        }
        2 => {
            let read =
                choices.once_in(2).then(|| &ENTITIES[choices.place(ENTITIES.len())]).map(|first| Seen {
                    place: first.place.clone(),
                    version: current(partition, first).map(|found| found.version),
                });
            Entry::Transact { from: at, reads: read.into_iter().collect(), writes: writes(choices) }
        }
        3 => {
            let primary = if choices.once_in(3) { GroupId(4) } else { GROUP };
            let (holder, writes) = (Holder { attempt, primary }, writes(choices));
            if at.0 % 3 == 2 { Entry::Stage { holder, writes } } else { Entry::Lock { holder, writes } }
        }
        4 => Entry::Commit { attempt, at, others: vec![GroupId(4); choices.place(2)] },
        5 => Entry::Abort(attempt),
        6 => Entry::Finish { attempt, decision: choices.once_in(2).then_some(at) },
        _ if at.0 % 3 > 0 => Entry::Renew { attempt, is_staging: at.0 % 3 == 1 },
        _ => Entry::Forget(attempt),
    }
}

fn current(partition: &Partition, first: &Write) -> Option<Found> {
    let read_op = if first.place.is_of_edge() { ReadOp::Edges } else { ReadOp::Nodes };
    partition.read(&latest(read_op(vec![*Cid::of(&first.block).digest()]))).found.pop()
}

/// Mostly a valid next version of one of the entities.
fn write(partition: &Partition, choices: &mut Choices<'_>) -> Write {
    let first = ENTITIES[choices.place(ENTITIES.len())].clone();
    let (identity, deleted, variant) = (Cid::of(&first.block), choices.once_in(4), choices.below(4));
    let version = |previous, generation| {
        let properties = if deleted { Properties::new() } else { samples::properties(variant % 2) };
        let marks = if variant < 2 { Marks::default() } else { samples::label() };
        let block =
            VersionBlock { identity, previous, generation: Generation(generation), deleted, properties };
        block.encode_with(&marks).expect("the block is valid").to_vec()
    };
    match current(partition, &first).filter(|_| !choices.once_in(8)) {
        None => Write { then: choices.once_in(3).then(|| version(identity, Generation::FIRST.0)), ..first },
        Some(found) => Write {
            block: version(Cid::from_digest(found.version), found.generation + u64::from(found.deleted)),
            ..first
        },
    }
}
