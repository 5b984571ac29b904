//! The graph store's place in the data directory, and its share of the cache.

#[cfg(not(madsim))]
mod open;

use std::{fs, io, path::Path};

use kotoba_graph::SharedLiveNodes;
use kotoba_rpc::types::config::StoreTuning;

#[cfg(not(madsim))]
pub(crate) use self::open::open;

pub(crate) const TABLES: &str = "tables";
const OLD: &str = "graph";
/// The fraction of the cache that tracks live nodes, which is all that edge writes need to know of their sources.
const LIVING_SHARE: u64 = 2;

/// The state machines' cache of live nodes.
pub(crate) fn living_nodes(tuning: &StoreTuning) -> SharedLiveNodes {
    SharedLiveNodes::new(usize::try_from(tuning.cache_bytes / LIVING_SHARE).unwrap_or(usize::MAX))
}

/// Removes the damaged stores that were set aside, which may hold erased data.
pub fn remove_damaged(data_dir: &Path) -> io::Result<()> {
    for store in [TABLES, OLD] {
        match fs::remove_dir_all(data_dir.join(store).with_extension("damaged")) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
