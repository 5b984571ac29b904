//! An HNSW graph over the slots of a column (Malkov and Yashunin, 2018), if the program is built with the feature `hnsw`.

#[cfg(all(feature = "hnsw", not(madsim)))]
mod usearch;

use std::{fmt::Debug, io};

use kotoba_query::{Error, search::Tick};

#[cfg(all(feature = "hnsw", not(madsim)))]
pub(super) use self::usearch::{create, version};
use super::column::Slot;

pub(super) trait Hnsw: Debug + Send + Sync {
    /// Adds a slot's vector, or replaces it.
    fn link(&self, slot: Slot, codes: &[i8], step: f64) -> io::Result<()>;

    /// Usable slots that probably include the `count` nearest. `None`: a scan of all `slots` is the better way.
    fn search(
        &self,
        query: &[f64],
        count: usize,
        slots: usize,
        is_usable: &dyn Fn(Slot) -> bool,
        tick: Tick<'_>,
    ) -> Result<Option<Vec<Slot>>, Error>;

    /// The memory of a linked vector.
    fn vector_bytes(&self) -> usize;

    fn encode(&self) -> io::Result<Vec<u8>>;

    /// Fills an empty graph.
    fn decode(&self, bytes: &[u8]) -> io::Result<()>;
}

#[cfg(not(all(feature = "hnsw", not(madsim))))]
pub(super) fn create(_: usize, _: kotoba_query::Similarity) -> io::Result<Option<std::sync::Arc<dyn Hnsw>>> {
    tracing::info!(
        "this program was built without the feature hnsw, so an approximate index is searched exactly"
    );
    Ok(None)
}

#[cfg(not(all(feature = "hnsw", not(madsim))))]
pub(super) fn version() -> Option<String> {
    None
}
