//! The checks of an edge's target, which may be in another partition, for single writes and imports.
//!
//! Before an edge is written, a check reads the target's generation. A second check follows the write if a transaction may have deleted the
//! target without seeing the edge. Such a transaction has a timestamp up to the edge's, and locked the target before it got that timestamp.
//! So if the edge's timestamp was known before the first check, that check has seen the lock, and no second one is needed.

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{ReadView, StoreError};
use kotoba_txn::Timestamp;

use crate::{
    Block, Cid, Generation,
    read::{live_generation_of, mvcc::reader::MvccReader},
    state::{
        rows::{self, INTENT, NODE},
        transaction::Intent,
    },
};

/// A transaction has locked the node to delete it: retry later.
pub const UNDECIDED: Generation = Generation(u64::MAX);

/// The first check of an edge's target.
#[derive(Clone, Copy, Debug)]
pub struct TargetCheck {
    /// The generation that the edge links to.
    pub generation: Generation,
    /// The highest issued timestamp before the check.
    pub known: Timestamp,
}

/// The result of a second check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetState {
    /// The target lived at the edge's timestamp.
    Live,
    /// It was deleted first.
    Deleted,
    /// A transaction may be deleting it: check again later.
    Undecided,
}

impl TargetCheck {
    /// Whether an edge that was created at `timestamp` needs a second check. A write without a generation is a retry, which gets its
    /// first outcome.
    #[must_use]
    pub fn needs_recheck(self, timestamp: Timestamp) -> bool {
        self.generation != Generation::NONE
            && timestamp > self.known.stride_end()
            && !mutant!(EdgeTargetNotRechecked)
    }

    /// The same for an imported edge. An earlier timestamp is that of a first attempt, which this check did not precede.
    #[must_use]
    pub fn needs_recheck_of_import(self, timestamp: Timestamp) -> bool {
        self.needs_recheck(timestamp) || timestamp < self.known.stride_start()
    }

    /// Judges the target by its [generation at the edge's timestamp](target_generation_at).
    #[must_use]
    pub fn recheck(self, found: Generation) -> TargetState {
        match found {
            UNDECIDED => TargetState::Undecided,
            _ if found > self.generation => TargetState::Deleted,
            _ => TargetState::Live,
        }
    }
}

/// The generation of an edge's target. For timestamp zero, before the edge is written, that is the live generation, if any. Otherwise it is
/// the first generation that had not ended at the edge's timestamp.
///
/// # Errors
/// If the store fails or holds a damaged row.
pub fn target_generation_at(
    view: &dyn ReadView,
    group: GroupId,
    node: Cid,
    timestamp: Timestamp,
) -> Result<Generation, StoreError> {
    if let Some(intent) = view.get(&rows::key(group, INTENT, &[&[NODE], node.digest()]))?
        && matches!(Block::decode(&Intent::parse(&intent)?.block), Ok(Block::Version(next)) if next.deleted)
    {
        return Ok(UNDECIDED);
    }
    let now = live_generation_of(&view, group, node)?.unwrap_or(Generation::NONE);
    if timestamp == Timestamp::ZERO || now == Generation::FIRST {
        return Ok(now);
    }
    let then = MvccReader::new(view, group, Timestamp(timestamp.0.saturating_add(1)))?.entity(node)?;
    Ok(then.map_or(
        Generation::FIRST,
        |then| if then.deleted { then.generation.next() } else { then.generation },
    ))
}
