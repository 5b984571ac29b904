//! Distinguishes equal edges by their ordinal, which is the same when the files are imported again.

use kotoba_rpc::error::ClusterError;

use super::spill_map::{KeyHash, SpillMap, key_hash};

/// The count of each edge so far.
#[derive(Default)]
pub(super) struct ParallelEdges(SpillMap<u64>);

impl ParallelEdges {
    /// The key for the next edge that has this content, and this key in its file.
    pub(super) fn distinguish(
        &mut self,
        content: KeyHash,
        mut key: Option<String>,
    ) -> Result<Option<String>, ClusterError> {
        // A key made here is counted too, since an exported edge in the same files may have it.
        loop {
            let edge = key.as_ref().map_or(content, |key| key_hash(&[&content, key.as_bytes()].concat()));
            let count = self.0.get(edge)?.unwrap_or(0) + 1;
            self.0.set(edge, count)?;
            if count == 1 {
                return Ok(key);
            }
            key = Some(format!("{}#{count}", key.unwrap_or_default()));
        }
    }
}
