//! Writes a graph as release 0.1 stored it, so that tests and fuzz targets have input for the conversion.

use std::{collections::BTreeMap, ops::ControlFlow};

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{ReadView, StoreError};

use super::rows::{FIRST, FLAG_DELETED, FLAG_EDGE, HEAD, IN, OUT, VERSION};
use crate::{
    Block, Cid,
    state::{
        content,
        digest::counts,
        rows::{self, FarEnd, VersionItem, key, label_part},
        stored::Stored,
    },
};

/// The rows that release 0.1 would have for a partition at feature level 1.
///
/// # Errors
/// If the store fails.
///
/// # Panics
/// If the partition is damaged.
pub fn old_rows(view: &dyn ReadView, group: GroupId) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, StoreError> {
    let mut items = Vec::new();
    content::scan(view, group, None, &mut |key, value| {
        items.extend(counts(key).then(|| (key.to_vec(), value.to_vec())));
        ControlFlow::Continue(())
    })?;
    let mut old = BTreeMap::new();
    for (item, value) in items {
        let Some((entity, index)) = content::split_key(&item) else {
            old.insert(item, value);
            continue;
        };
        let identity = Cid::from_digest(*entity.last_chunk().expect("the key ends with the identity"));
        let Stored { head, .. } = Stored::any(view, group, identity)?.expect("the entity of a version");
        let (kind, block) =
            (if head.target.is_some() { FLAG_EDGE } else { 0 }, VersionItem::parse(&value)?.block);
        let table = if matches!(Block::decode(block), Ok(Block::Version(_))) { VERSION } else { FIRST };
        let row = [&[kind][..], &index.0.to_le_bytes(), block].concat();
        old.insert(key(group, table, &[Cid::of(block).digest()]), row);
        if let Some(version) = head.version {
            let flags = kind | if head.deleted { FLAG_DELETED } else { 0 };
            let row = [&[flags][..], &head.generation.0.to_le_bytes(), version.digest()].concat();
            old.insert(key(group, HEAD, &[identity.digest()]), row);
        }
        if let Some(target) = head.target.filter(|_| !head.deleted) {
            let (node, label, _) = rows::parse_edge_key(entity)?;
            for (table, near, far) in [(OUT, node, target), (IN, target.node, FarEnd { node, ..target })] {
                far.put(
                    old.entry(key(group, table, &[near.digest(), &label_part(label), identity.digest()]))
                        .insert_entry(Vec::new())
                        .into_mut(),
                );
            }
        }
    }
    Ok(old)
}
