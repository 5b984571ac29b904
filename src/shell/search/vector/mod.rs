//! A vector index: a byte for each coordinate, with a bound on the error. A search scans those copies, or asks an HNSW graph.

mod column;
mod file;
mod hnsw;
mod quantization;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
};

use kotoba_base::hashed::HashMap;
use kotoba_query::{
    Error, Map, Similarity,
    search::{Candidate, EntityKey, IndexReader, Tick},
};
use xxhash_rust::xxh3::Xxh3;

use self::{
    column::{Column, Entry, Slot},
    hnsw::Hnsw,
};
use super::{Checkpoint, IndexDirectory, IndexWriter, SaveJob};

/// Coordinates that are linked at a time, which takes a few milliseconds.
const LINKED_COORDINATES: usize = 4096;
/// The memory of an entity beside its coordinates.
const ENTITY_BYTES: usize = size_of::<Option<Entry>>() + 96;

/// What a vector index covers.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) property: Arc<str>,
    pub(super) dimensions: Option<usize>,
    pub(super) similarity: Similarity,
    pub(super) is_approximate: bool,
}

/// The contents at one time. Clones share their memory.
#[derive(Clone, Debug)]
struct VectorReader {
    similarity: Similarity,
    /// By their dimensions.
    columns: BTreeMap<usize, Column>,
    /// Links the slots of the only column. It may be ahead of that, which costs only recall.
    graph: Option<Arc<dyn Hnsw>>,
}

pub(super) struct VectorWriter {
    settings: Settings,
    directory: Option<IndexDirectory>,
    contents: VectorReader,
    /// Each entity's dimensions and slot.
    places: HashMap<[u8; 32], (usize, Slot)>,
    free: BTreeSet<(usize, Slot)>,
    unlinked: BTreeSet<Slot>,
}

impl VectorWriter {
    pub(super) fn open(
        settings: Settings,
        directory: Option<IndexDirectory>,
    ) -> io::Result<(Self, Option<Checkpoint>)> {
        let graph = match settings.dimensions.filter(|_| settings.is_approximate) {
            Some(dimensions) => hnsw::create(dimensions, settings.similarity)?,
            None => None,
        };
        let mut contents = VectorReader { similarity: settings.similarity, columns: BTreeMap::new(), graph };
        let checkpoint =
            directory.as_ref().map_or(Ok(None), |directory| file::load(directory, &mut contents))?;
        let (mut places, mut free, mut unlinked) = (HashMap::default(), BTreeSet::new(), BTreeSet::new());
        for (dimensions, column) in &contents.columns {
            for (slot, entry) in (0..).zip(column.entries()) {
                let Some(entry) = entry else {
                    free.insert((*dimensions, slot));
                    continue;
                };
                places.insert(entry.key.id, (*dimensions, slot));
                unlinked.extend((contents.graph.is_some() && !entry.is_linked).then_some(slot));
            }
        }
        Ok((Self { settings, directory, contents, places, free, unlinked }, checkpoint))
    }

    fn column(&mut self, dimensions: usize) -> &mut Column {
        self.contents.columns.entry(dimensions).or_insert_with(|| Column::new(dimensions))
    }
}

impl IndexWriter for VectorWriter {
    fn put(&mut self, key: EntityKey, properties: &Map) -> io::Result<bool> {
        let Settings { property, dimensions, similarity, .. } = &self.settings;
        let vector = properties.get(property).and_then(|value| similarity.vector(value));
        let vector = vector.filter(|vector| dimensions.is_none_or(|wanted| wanted == vector.len()));
        let (place, fingerprint) = (self.places.get(&key.id).copied(), vector.as_deref().map(fingerprint_of));
        let stored = place.and_then(|(dimensions, slot)| self.contents.columns[&dimensions].get(slot));
        if stored.map(|(entry, _)| entry.fingerprint) == fingerprint {
            return Ok(false);
        }
        if let Some((dimensions, slot)) = place {
            self.column(dimensions).clear(slot);
            self.places.remove(&key.id);
            self.unlinked.remove(&slot);
            self.free.insert((dimensions, slot));
        }
        if let Some((vector, fingerprint)) = vector.zip(fingerprint) {
            let (dimensions, (codes, scale)) = (vector.len(), quantization::encode(&vector));
            let free = self.free.extract_if((dimensions, 0)..=(dimensions, Slot::MAX), |_| true).next();
            let entry = Entry { scale, is_linked: false, key, fingerprint };
            let slot = self.column(dimensions).set(free.map(|(_, slot)| slot), entry, &codes);
            self.places.insert(key.id, (dimensions, slot));
            self.unlinked.extend(self.contents.graph.is_some().then_some(slot));
        }
        Ok(true)
    }

    fn commit(&mut self, _: Checkpoint) -> io::Result<Arc<dyn IndexReader>> {
        Ok(Arc::new(self.contents.clone()))
    }

    fn commits_to_disk(&self) -> bool {
        false
    }

    fn save(&mut self, checkpoint: Checkpoint) -> io::Result<Option<SaveJob>> {
        let (contents, bytes) = (self.contents.clone(), self.bytes());
        Ok(self.directory.clone().map(|directory| -> SaveJob {
            Box::new(move || {
                directory.check_room(bytes)?;
                file::save(&directory, &contents, checkpoint)
            })
        }))
    }

    fn unlinked(&self) -> usize {
        self.unlinked.len()
    }

    fn link(&mut self) -> io::Result<()> {
        let VectorReader { graph: Some(graph), columns, .. } = &mut self.contents else { return Ok(()) };
        let Some((dimensions, column)) = columns.iter_mut().next() else { return Ok(()) };
        for _ in 0..(LINKED_COORDINATES / dimensions).clamp(1, 32) {
            let Some(slot) = self.unlinked.pop_first() else { break };
            let (entry, codes) = column.get(slot).expect("an unlinked slot is in use");
            graph.link(slot, codes, entry.scale.step)?;
            column.mark_linked(slot);
        }
        Ok(())
    }

    fn bytes(&self) -> usize {
        let column_bytes = |(dimensions, column): (&usize, &Column)| {
            let linked_bytes = self.contents.graph.as_ref().map_or(0, |graph| graph.vector_bytes());
            column.slots() * (dimensions + ENTITY_BYTES + linked_bytes)
        };
        self.contents.columns.iter().map(column_bytes).sum()
    }

    fn file_bytes(&self) -> u64 {
        let slots: usize = self.contents.columns.values().map(Column::slots).sum();
        // A free slot is left out, or a quota would not notice deletions.
        (self.bytes().checked_div(slots).unwrap_or(0) * self.places.len()) as u64
    }
}

impl IndexReader for VectorReader {
    fn nearest(
        &self,
        query: &[f64],
        count: usize,
        excluded: &[EntityKey],
        tick: Tick<'_>,
    ) -> Result<Option<Vec<Candidate>>, Error> {
        let Some(column) = self.columns.get(&query.len()) else { return Ok(Some(Vec::new())) };
        let is_usable = |slot| {
            column
                .get(slot)
                .is_some_and(|(entry, _)| entry.is_linked && excluded.binary_search(&entry.key).is_err())
        };
        let linked = match &self.graph {
            Some(graph) => graph.search(query, count, column.slots(), &is_usable, tick)?,
            None => None,
        };
        let found = column.nearest(query, count, linked.as_deref(), excluded, tick)?;
        let candidate = |(key, distance)| Candidate { key, score: self.similarity.score_at(distance) };
        let mut candidates = Vec::from_iter(found.into_iter().map(candidate));
        tick(16 * candidates.len())?;
        candidates.sort_unstable();
        Ok(Some(candidates))
    }
}

fn fingerprint_of(vector: &[f64]) -> u64 {
    let mut hasher = Xxh3::new();
    vector.iter().for_each(|coordinate| hasher.update(&coordinate.to_le_bytes()));
    hasher.digest()
}
