//! Checks the serial order against real time.

use kotoba_db_cluster::graph::Generation;

use super::graph::{Graph, Version};
use crate::{
    check::Verdict,
    transactions::history::{History, Observation, Operation, Position, Rank},
};

pub(super) fn check(history: &History, graph: &Graph) -> Verdict {
    operations(history, graph)?;
    single_reads(history, graph)
}

/// An operation follows all that succeeded before it began. A single write need only follow its own client's operations and
/// the writes to its entity.
fn operations(history: &History, graph: &Graph) -> Verdict {
    let snapshot = |operation: &Operation| operation.snapshot.map(|at| Position(at, Rank::Snapshot));
    for (id, operation) in history.operations.iter().enumerate() {
        let Some(start) = snapshot(operation).into_iter().chain(operation.position).min() else { continue };
        for (earlier_id, earlier) in history.operations[..id].iter().enumerate() {
            let is_ordered = operation.single.as_ref().is_none_or(|single| {
                earlier.client == operation.client
                    || graph.versions(single.subject).iter().any(|version| version.writer == earlier_id)
            });
            let end = earlier.position.or(snapshot(earlier));
            ensure!(
                !(is_ordered && earlier.succeeded_by(operation.begun) && end > Some(start)),
                RealTime,
                "operation {id} began after {earlier_id} ended, but is serialized before it: {start:?} and {end:?}"
            );
        }
    }
    Ok(())
}

/// A single read returns a committed version, no older than any acknowledged write or finished read.
fn single_reads(history: &History, graph: &Graph) -> Verdict {
    // For each read so far, the least number of versions that its entity had.
    let mut counts = Vec::new();
    for read in &history.single_reads {
        let versions = graph.versions(read.entity);
        let acknowledged =
            versions.iter().rposition(|version| history.operations[version.writer].succeeded_by(read.begun));
        let earlier = history
            .single_reads
            .iter()
            .zip(&counts)
            .filter(|(earlier, _)| earlier.entity == read.entity && earlier.ended <= read.begun);
        let least = earlier.map(|(_, count)| *count).chain(acknowledged.map(|at| at + 1)).max().unwrap_or(0);
        let is_absent = matches!(read.observation, Observation::Version(None));
        let count = (least..=versions.len()).find(|&count| {
            let version = versions[..count].last();
            explains(version, read.observation) || is_absent && graph.is_collectable(read.entity, version)
        });
        ensure!(
            count.is_some(),
            Linearizability,
            "{read:?} is stale or uncommitted: the entity had {least} versions or more"
        );
        counts.extend(count);
    }
    Ok(())
}

fn explains(version: Option<&Version>, observation: Observation) -> bool {
    match observation {
        Observation::Version(cid) => cid == version.map(|version| version.cid),
        Observation::Generation(generation) => {
            let living = version.filter(|version| version.content.is_some());
            generation == living.map_or(Generation::NONE, |version| version.generation)
        }
    }
}
