//! The generation of an edge's target, as a single write must see it.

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
