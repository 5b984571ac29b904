//! The HNSW graph of the library usearch.

use std::{
    fmt, io,
    sync::{Arc, PoisonError, RwLock},
};

use kotoba_query::{Error, Similarity, search::Tick};
use usearch::{Index, IndexOptions, MetricKind, ScalarKind};

use super::Hnsw;
use crate::vector::{column::Slot, quantization};

/// Links of a vector in an upper layer. The lowest has twice as many.
const CONNECTIVITY: usize = 16;
/// The beam widths of an insertion, and of a search at least.
const INSERTION_BEAM: usize = 128;
const SEARCH_BEAM: usize = 40;
/// The vectors that a search compares for each one in its beam, about.
const COMPARISONS_PER_RESULT: usize = 16;
/// Searches at a time. Further ones scan.
const SEARCHES_MAX: usize = 32;

struct Graph {
    /// Growing it excludes searches.
    index: RwLock<Index>,
    dimensions: usize,
    similarity: Similarity,
}

impl fmt::Debug for Graph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Graph").field("dimensions", &self.dimensions).finish_non_exhaustive()
    }
}

pub(in crate::vector) fn create(
    dimensions: usize,
    similarity: Similarity,
) -> io::Result<Option<Arc<dyn Hnsw>>> {
    // The cosine ignores each vector's step, so it can take the codes as they are.
    let (metric, quantization) = match similarity {
        Similarity::Cosine => (MetricKind::Cos, ScalarKind::I8),
        Similarity::Euclidean => (MetricKind::L2sq, ScalarKind::BF16),
    };
    let options = IndexOptions {
        dimensions,
        metric,
        quantization,
        connectivity: CONNECTIVITY,
        expansion_add: INSERTION_BEAM,
        expansion_search: SEARCH_BEAM,
        multi: false,
    };
    let index = RwLock::new(Index::new(&options).map_err(io::Error::other)?);
    Ok(Some(Arc::new(Graph { index, dimensions, similarity })))
}

pub(in crate::vector) fn version() -> Option<String> {
    Some(usearch::version().to_owned())
}

impl Hnsw for Graph {
    fn link(&self, slot: Slot, codes: &[i8], step: f64) -> io::Result<()> {
        let (index, key) = (self.index.write().unwrap_or_else(PoisonError::into_inner), slot as u64);
        if index.size() == index.capacity() {
            let capacity = index.capacity() + index.capacity() / 2 + 1024;
            index.reserve_capacity_and_threads(capacity, SEARCHES_MAX).map_err(io::Error::other)?;
        }
        index.remove(key).map_err(io::Error::other)?;
        let added = match self.similarity {
            Similarity::Cosine => index.add(key, codes),
            Similarity::Euclidean => {
                index.add(key, &Vec::from_iter(codes.iter().map(|code| narrow(f64::from(*code) * step))))
            }
        };
        added.map_err(io::Error::other)
    }

    fn search(
        &self,
        query: &[f64],
        count: usize,
        slots: usize,
        is_usable: &dyn Fn(Slot) -> bool,
        tick: Tick<'_>,
    ) -> Result<Option<Vec<Slot>>, Error> {
        let beam = count.saturating_mul(2).max(SEARCH_BEAM);
        let comparisons = beam.saturating_mul(COMPARISONS_PER_RESULT);
        if comparisons >= slots {
            return Ok(None);
        }
        tick(comparisons * self.dimensions.div_ceil(64))?;
        let (index, filter) =
            (self.index.read().unwrap_or_else(PoisonError::into_inner), |key| is_usable(key as Slot));
        let matches = match self.similarity {
            Similarity::Cosine => index.filtered_search(&quantization::encode(query).0, beam, filter),
            Similarity::Euclidean => {
                index.filtered_search(&Vec::from_iter(query.iter().copied().map(narrow)), beam, filter)
            }
        };
        let keys = matches.ok().map(|matches| matches.keys).filter(|keys| keys.len() >= count);
        Ok(keys.map(|keys| keys.into_iter().take(count + count / 2 + 16).map(|key| key as Slot).collect()))
    }

    fn vector_bytes(&self) -> usize {
        let coordinate_bytes = if self.similarity == Similarity::Cosine { 1 } else { 2 };
        self.dimensions * coordinate_bytes + 16 * CONNECTIVITY
    }

    fn encode(&self) -> io::Result<Vec<u8>> {
        let index = self.index.read().unwrap_or_else(PoisonError::into_inner);
        let mut bytes = vec![0; index.serialized_length()];
        index.save_to_buffer(&mut bytes).map(|()| bytes).map_err(io::Error::other)
    }

    fn decode(&self, bytes: &[u8]) -> io::Result<()> {
        let index = self.index.write().unwrap_or_else(PoisonError::into_inner);
        index.load_from_buffer(bytes).map_err(io::Error::other)?;
        index.reserve_capacity_and_threads(index.capacity() + 1024, SEARCHES_MAX).map_err(io::Error::other)
    }
}

/// A coordinate whose square a sum of `f32` can take.
fn narrow(coordinate: f64) -> f32 {
    coordinate.clamp(-1e15, 1e15) as f32
}
