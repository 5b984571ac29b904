//! The index of nodes by key. A key is part of the first block, so its row is written once.
//!
//! | table | key suffix |
//! |---|---|
//! | `2c` keyed | XXH3 of the key (u64), identity |

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{Batch, GraphStore, KeyRange, Known, StoreError};

use crate::{
    Cid, NodeBlock,
    state::{
        cursor::Cursor,
        layout,
        rows::{self, Head, KEY_PREFIX, KEYED, NODE},
    },
};

/// Nodes that get their rows in one batch.
const BACKFILL_ROWS: usize = 4096;

/// The prefix of the nodes with this key, or with another of the same hash.
pub(crate) fn prefix(group: GroupId, key: &str) -> Vec<u8> {
    rows::key(group, KEYED, &[&hash(key)])
}

pub(crate) fn row_key(group: GroupId, key: &str, node: Cid) -> [u8; KEY_PREFIX + 40] {
    rows::fixed_key(group, KEYED, &[&hash(key), node.digest()])
}

fn hash(key: &str) -> [u8; 8] {
    xxhash_rust::xxh3::xxh3_64(key.as_bytes()).to_be_bytes()
}

/// Backfills the index of a graph that was stored without it. After a crash it restarts.
pub(crate) fn fill<S: GraphStore>(store: &S, group: GroupId) -> Result<(), StoreError> {
    let Some(layout) = layout::with_keys(store, group)? else { return Ok(()) };
    let mut nodes = Cursor::new(store, KeyRange::prefix(&rows::key(group, NODE, &[])));
    loop {
        let mut batch = Batch::new();
        for _ in 0..BACKFILL_ROWS {
            let Some((place, row)) = nodes.next()? else {
                batch.put(layout::key(group), layout);
                return store.commit(batch);
            };
            let (head, block) = Head::split(&place, &row)?;
            let key = match head.version {
                Some(_) => head.key.as_deref(),
                None => NodeBlock::key_of(&block).map_err(|_| StoreError::Damaged("a node's first block"))?,
            };
            if let Some(key) = key {
                batch.write(&row_key(group, key, rows::parse_node_key(&place)?), &[], Known::Nothing);
            }
        }
        store.commit(batch)?;
    }
}
