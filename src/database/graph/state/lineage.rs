//! Follows a relationship through reverts.
//!
//! An edge's block names the generations of its nodes, so a revert that revives a node creates new edges for it. Each is another
//! *incarnation* of its relationship: it has the same endpoints and type, and its key carries the same *lineage* as a numeric id.

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, ReadView, StoreError};

use crate::{
    Cid,
    model::block::Identity,
    state::{
        cursor::Cursor,
        numeric_id,
        rows::{self, EDGE, NUMERIC_ID},
        stored::Stored,
    },
};

/// The bits of an identity's first eight bytes that an allocated id has no room for.
const SPARE_BITS: u32 = 11;

/// The lineage of an edge: its allocated id, or else the first 53 bits of its identity.
#[must_use]
pub fn lineage(identity: &Identity, allocated: Option<i64>) -> i64 {
    allocated.unwrap_or_else(|| numeric_id::derived(identity) >> (SPARE_BITS - 1))
}

/// All stored incarnations of an edge, itself among them.
pub(crate) fn incarnations(
    view: &dyn ReadView,
    group: GroupId,
    edge: &Stored,
) -> Result<Vec<Stored>, StoreError> {
    let describe = |edge: &Stored| {
        let (source, label, _) = rows::parse_edge_key(&edge.key)?;
        let lineage = lineage(edge.identity.digest(), numeric_id::allocated(view, edge)?);
        Ok::<_, StoreError>((lineage, source, label.to_owned(), edge.head.target.map(|target| target.node)))
    };
    let (own, mut found) = (describe(edge)?, Vec::<Stored>::new());
    let id = own.0.cast_unsigned();
    let by_identity = |low: u64| rows::key(group, EDGE, &[&(id << SPARE_BITS | low).to_be_bytes()]);
    for range in [
        KeyRange { start: by_identity(0), ..KeyRange::prefix(&by_identity((1 << SPARE_BITS) - 1)) },
        KeyRange::prefix(&rows::key(group, NUMERIC_ID, &[&id.to_be_bytes()])),
    ] {
        let mut candidates = Cursor::new(view, range);
        while let Some((key, _)) = candidates.next()? {
            let identity = Cid::from_digest(*key.last_chunk().ok_or(StoreError::Damaged("an edge's key"))?);
            if let Some(other) = Stored::edge(group, identity, |key| view.get(key))?
                && describe(&other)? == own
            {
                found.push(other);
            }
        }
    }
    Ok(found)
}
