//! Estimates the number of nodes with a label, or edges with a type, by sampling a few rows for the planner.
//!
//! Rows are sorted by hash, so the first ones are a uniform sample, and the hash at which it ends gives the sampled fraction.

use std::ops::ControlFlow;

use kotoba_base::limits::LABEL_BYTES_MAX;
use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};

use crate::{
    Kind,
    state::{
        index,
        rows::{self, IN},
    },
};

/// Rows of a sample.
const ROWS: usize = 512;

/// How many entities of a partition have a label. Deleted edges count too, and nodes that lost it below feature level 9.
pub fn estimate(view: &dyn ReadView, group: GroupId, kind: Kind, label: &str) -> Result<u64, StoreError> {
    let prefix = match kind {
        _ if label.len() > LABEL_BYTES_MAX => return Ok(0),
        Kind::Node => index::labelled(group, label),
        Kind::Edge => rows::key(group, IN, &[]),
    };
    let (mut read, mut found, mut reached) = (0, 0_u64, u32::MAX);
    view.scan(&KeyRange::prefix(&prefix), Order::Ascending, &mut |key, _| {
        read += 1;
        found +=
            u64::from(kind == Kind::Node || rows::parse_edge_key(key).is_ok_and(|(_, own, _)| own == label));
        if read < ROWS {
            return ControlFlow::Continue(());
        }
        reached = key[prefix.len()..].first_chunk().map_or(u32::MAX, |hash| u32::from_be_bytes(*hash));
        ControlFlow::Break(())
    })?;
    Ok((found << 32) / (u64::from(reached) + 1))
}
