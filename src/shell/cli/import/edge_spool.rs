//! The edges of an online import, sorted by their targets.
//!
//! A batch then has few targets to check, and equal edges follow each other. The sort is stable, so those are numbered in the order
//! of the files.

use kotoba_rpc::error::ClusterError;
use kotoba_store::sort::{SortLimits, Sorted, Sorter};

use super::{
    load::{Ends, Record},
    parallel::ParallelEdges,
    spill_map::{KeyHash, key_hash},
};
use crate::files::no_room;

/// Written first, then read as often as wanted.
pub(super) struct EdgeSpool {
    sorter: Option<Sorter>,
    sorted: Option<Sorted>,
    count: u64,
}

pub(super) fn sorter() -> Sorter {
    Sorter::new(&std::env::temp_dir(), if cfg!(test) { SortLimits::TINY } else { SortLimits::DEFAULT })
}

impl EdgeSpool {
    pub(super) fn new() -> Self {
        Self { sorter: Some(sorter()), sorted: None, count: 0 }
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn push(&mut self, target: KeyHash, edge: &Record<Ends>) -> Result<(), ClusterError> {
        let mut bytes =
            postcard::serialize_with_flavor(&(&edge.name, &edge.marks.types), Vec::with_capacity(256))
                .map_err(no_room)?;
        bytes.extend_from_slice(&edge.block);
        let key: [&[u8]; 2] = [&target[..8], &key_hash(&bytes)];
        bytes.clear();
        self.count += 1;
        let sorter = self.sorter.as_mut().expect("all edges are written before any is read");
        sorter.push(&key, &[&postcard::serialize_with_flavor(edge, bytes).map_err(no_room)?]).map_err(no_room)
    }

    /// Equal edges come with the keys that tell them apart.
    pub(super) fn read(
        &mut self,
    ) -> Result<impl Iterator<Item = Result<Record<Ends>, ClusterError>>, ClusterError> {
        if let Some(sorter) = self.sorter.take() {
            self.sorted = Some(sorter.finish().map_err(no_room)?);
        }
        let sorted = self.sorted.as_mut().ok_or_else(|| no_room("the edges could not be sorted"))?;
        sorted.rewind().map_err(no_room)?;
        let (mut parallel, mut last) = (ParallelEdges::default(), None);
        Ok(std::iter::from_fn(move || {
            let (key, record) = sorted.peek()?;
            let (content, edge): (KeyHash, _) =
                (*key.last_chunk()?, postcard::from_bytes::<Record<Ends>>(record));
            if last.replace(content) != Some(content) {
                parallel = ParallelEdges::default();
            }
            Some(sorted.advance().map_err(no_room).and(edge.map_err(no_room)).and_then(|mut edge| {
                edge.marks.edge_key = parallel.distinguish(content, edge.marks.edge_key.take())?;
                Ok(edge)
            }))
        }))
    }

    #[cfg(any(test, feature = "fuzzing"))]
    pub(super) fn in_file_order(&mut self) -> Result<Vec<Record<Ends>>, ClusterError> {
        let mut edges = self.read()?.collect::<Result<Vec<_>, _>>()?;
        edges.sort_by_key(|edge| (edge.place, edge.name.to.clone()));
        Ok(edges)
    }
}
