//! Follows a relationship through reverts.
//!
//! An edge's block names the generations of its nodes, so a revert that revives a node creates new edges for it. Each is another
//! *incarnation* of its relationship: it has the same endpoints and type, and its key carries the same *lineage* as a numeric id.

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{ReadView, StoreError};

use crate::{
    Kind,
    model::block::Identity,
    state::{numeric_id, rows, stored::Stored},
};

/// An allocated id has room for this many bits of an identity.
const LINEAGE_BITS: u32 = 53;

/// The lineage of an edge: its allocated id, or else the first 53 bits of its identity.
#[must_use]
pub fn lineage(identity: &Identity, allocated: Option<i64>) -> i64 {
    allocated.unwrap_or_else(|| numeric_id::derived(identity) >> (numeric_id::DERIVED_BITS - LINEAGE_BITS))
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
    for identity in numeric_id::candidates(view, group, Kind::Edge, own.0, LINEAGE_BITS)? {
        if let Some(other) = Stored::edge(group, identity, |key| view.get(key))?
            && describe(&other)? == own
        {
            found.push(other);
        }
    }
    Ok(found)
}
