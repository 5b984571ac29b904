//! Snapshots of the [projection](Projection), and the timestamps at which each equals the store.

pub mod fence;
mod fork;
mod pin;
mod sink;

use std::{collections::BTreeMap, sync::Arc};

pub use self::{fence::RoundAdmission, pin::ProjectionPin, sink::ProjectionSink};
use kotoba_consensus::raft::{GroupMap, Index};
use kotoba_graph::{Generation, feed::ProjectionRefresher, mvcc::Identity};
use kotoba_query::Projection;
use kotoba_txn::Timestamp;

/// A projection that equals the store at all timestamps from `from` to `through`.
#[derive(Clone, Debug)]
pub struct ProjectionSnapshot {
    pub projection: Arc<Projection>,
    /// Counts the projections that its node has published.
    pub version: u64,
    pub bytes: usize,
    pub from: Timestamp,
    pub through: Timestamp,
    /// Each partition's admission index for `through`.
    pub admitted: GroupMap<Index>,
    /// The sink's count of changes.
    pub changes: u64,
    /// The nodes that are missing for edges which are visible otherwise.
    pub(crate) awaited_targets: Vec<Identity>,
    generations: Arc<BTreeMap<Identity, u64>>,
}

impl ProjectionSnapshot {
    /// The state after a complete round. It gets `next_version` unless it shares the projection of the `previous` round.
    pub fn after_round(
        refresher: &mut ProjectionRefresher<ProjectionSink>,
        previous: Option<&Self>,
        admitted: GroupMap<Index>,
        has_new_index: bool,
        next_version: u64,
    ) -> Self {
        let (through, changes) = (refresher.target(), refresher.sink.changes);
        let same = previous.filter(|previous| previous.changes == changes);
        let (projection, version) = match same.filter(|_| !has_new_index) {
            Some(same) => (Arc::clone(&same.projection), same.version),
            None => (Arc::new(refresher.sink.editor.snapshot()), next_version),
        };
        Self {
            projection,
            version,
            bytes: refresher.sink.editor.bytes().total(),
            from: same.map_or(through, |same| same.from),
            through,
            admitted,
            changes,
            awaited_targets: refresher.awaited_targets().into_iter().collect(),
            generations: Arc::clone(refresher.generations()),
        }
    }

    /// The generation of a node that the projection has.
    pub(crate) fn generation(&self, node: &Identity) -> u64 {
        self.generations
            .get(node)
            .copied()
            .filter(|_| !mutant!(NewEdgeUsesFirstGeneration))
            .unwrap_or(Generation::FIRST.0)
    }
}
