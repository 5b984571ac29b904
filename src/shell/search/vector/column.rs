//! Quantized vectors of one length, in chunks that are copied on write.

use std::{collections::BinaryHeap, sync::Arc};

use kotoba_query::{
    Error,
    search::{EntityKey, Tick},
};
use serde::{Deserialize, Serialize};

use super::quantization::{Query, Scale};

const CHUNK_SLOTS: usize = 128;
/// Coordinates that are compared in one unit of work.
const COORDINATES_PER_UNIT: usize = 128;

/// The place of a vector in its column.
pub(super) type Slot = usize;

#[derive(Clone, Debug)]
pub(super) struct Column {
    dimensions: usize,
    pub(super) chunks: Vec<Arc<Chunk>>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Chunk {
    entries: Vec<Option<Entry>>,
    codes: Vec<i8>,
    /// Entries that are not in the HNSW graph.
    unlinked: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) scale: Scale,
    pub(super) is_linked: bool,
    pub(super) key: EntityKey,
    /// A hash of the exact vector.
    pub(super) fingerprint: u64,
}

/// Collects the vectors that can be among the nearest.
struct Selection<'a> {
    query: Query,
    count: usize,
    excluded: &'a [EntityKey],
    /// The `count` least upper bounds so far, as bits: they are not negative, so those have the same order.
    upper_bounds: BinaryHeap<u64>,
    /// No vector at a greater distance can be among the nearest.
    cutoff: f64,
    found: Vec<(EntityKey, f64)>,
}

impl Column {
    pub(super) fn new(dimensions: usize) -> Self {
        Self { dimensions, chunks: Vec::new() }
    }

    /// Whether chunks from a file have the sizes and counts that the other methods rely on.
    pub(super) fn is_well_formed(&self) -> bool {
        let fits = |(number, chunk): (usize, &Arc<Chunk>)| {
            let least = if number == self.chunks.len() { 1 } else { CHUNK_SLOTS };
            (least..=CHUNK_SLOTS).contains(&chunk.entries.len())
                && chunk.entries.len().checked_mul(self.dimensions) == Some(chunk.codes.len())
                && chunk.unlinked == chunk.entries.iter().flatten().filter(|entry| !entry.is_linked).count()
        };
        self.dimensions > 0 && !self.chunks.is_empty() && (1..).zip(&self.chunks).all(fits)
    }

    /// Its slots, in use or free.
    pub(super) fn slots(&self) -> usize {
        self.chunks.last().map_or(0, |last| (self.chunks.len() - 1) * CHUNK_SLOTS + last.entries.len())
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Option<&Entry>> {
        self.chunks.iter().flat_map(|chunk| &chunk.entries).map(Option::as_ref)
    }

    pub(super) fn get(&self, slot: Slot) -> Option<(&Entry, &[i8])> {
        let (chunk, place) = (self.chunks.get(slot / CHUNK_SLOTS)?, slot % CHUNK_SLOTS);
        Some((
            chunk.entries.get(place)?.as_ref()?,
            &chunk.codes[place * self.dimensions..][..self.dimensions],
        ))
    }

    /// Puts an unlinked vector into a free slot, or else a new one.
    pub(super) fn set(&mut self, free: Option<Slot>, entry: Entry, codes: &[i8]) -> Slot {
        let (slot, dimensions) = (free.unwrap_or_else(|| self.slots()), self.dimensions);
        if slot == self.chunks.len() * CHUNK_SLOTS {
            self.chunks.push(Arc::default());
        }
        let (chunk, place) = self.chunk_mut(slot);
        if place == chunk.entries.len() {
            chunk.entries.push(None);
            chunk.codes.resize((place + 1) * dimensions, 0);
            if place + 1 == CHUNK_SLOTS {
                chunk.entries.shrink_to_fit();
                chunk.codes.shrink_to_fit();
            }
        }
        chunk.codes[place * dimensions..][..dimensions].copy_from_slice(codes);
        (chunk.entries[place], chunk.unlinked) = (Some(entry), chunk.unlinked + 1);
        slot
    }

    pub(super) fn clear(&mut self, slot: Slot) {
        let dimensions = self.dimensions;
        let (chunk, place) = self.chunk_mut(slot);
        chunk.unlinked -= usize::from(chunk.entries[place].take().is_some_and(|entry| !entry.is_linked));
        chunk.codes[place * dimensions..][..dimensions].fill(0);
    }

    pub(super) fn mark_linked(&mut self, slot: Slot) {
        let (chunk, place) = self.chunk_mut(slot);
        if let Some(entry) = chunk.entries[place].as_mut().filter(|entry| !entry.is_linked) {
            (entry.is_linked, chunk.unlinked) = (true, chunk.unlinked - 1);
        }
    }

    pub(super) fn mark_all_unlinked(&mut self) {
        for chunk in self.chunks.iter_mut().map(Arc::make_mut) {
            chunk.entries.iter_mut().flatten().for_each(|entry| entry.is_linked = false);
            chunk.unlinked = chunk.entries.iter().flatten().count();
        }
    }

    fn chunk_mut(&mut self, slot: Slot) -> (&mut Chunk, usize) {
        (Arc::make_mut(&mut self.chunks[slot / CHUNK_SLOTS]), slot % CHUNK_SLOTS)
    }

    /// The vectors that can be among the `count` nearest, with their least squared distances. If `linked` is given, the other
    /// linked vectors are left out.
    pub(super) fn nearest(
        &self,
        query: &[f64],
        count: usize,
        linked: Option<&[Slot]>,
        excluded: &[EntityKey],
        tick: Tick<'_>,
    ) -> Result<Vec<(EntityKey, f64)>, Error> {
        let (upper_bounds, found, query) = (BinaryHeap::new(), Vec::new(), Query::new(query));
        let mut selection = Selection { query, count, excluded, upper_bounds, cutoff: f64::INFINITY, found };
        for (entry, codes) in linked.into_iter().flatten().filter_map(|slot| self.get(*slot)) {
            selection.offer(entry, codes);
        }
        for chunk in self.chunks.iter().filter(|chunk| linked.is_none() || chunk.unlinked > 0) {
            tick(chunk.entries.len() + chunk.codes.len() / COORDINATES_PER_UNIT)?;
            for (entry, codes) in chunk.entries.iter().zip(chunk.codes.chunks_exact(self.dimensions)) {
                if let Some(entry) = entry.as_ref().filter(|entry| linked.is_none() || !entry.is_linked) {
                    selection.offer(entry, codes);
                }
            }
        }
        selection.found.retain(|(_, least)| *least <= selection.cutoff);
        Ok(selection.found)
    }
}

impl Selection<'_> {
    #[inline]
    fn offer(&mut self, entry: &Entry, codes: &[i8]) {
        let (least, greatest) = self.query.distance_bounds(codes, &entry.scale);
        if least > self.cutoff || self.excluded.binary_search(&entry.key).is_ok() {
            return;
        }
        self.found.push((entry.key, least));
        self.upper_bounds.push(greatest.to_bits());
        if self.upper_bounds.len() > self.count {
            self.upper_bounds.pop();
        }
        if let Some(bits) = self.upper_bounds.peek().filter(|_| self.upper_bounds.len() == self.count) {
            self.cutoff = f64::from_bits(*bits);
        }
    }
}
