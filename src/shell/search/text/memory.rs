//! Tantivy's segments in memory, for the simulator, which allows no threads or files. Each commit adds one, and none is merged.

use std::{collections::BTreeMap, io};

use tantivy::{
    Index, Segment, SegmentReader,
    directory::{OwnedBytes, RamDirectory},
    fastfield::AliveBitSet,
    schema::Schema,
};

use super::{
    Document, io_error,
    segments::{Segments, settings},
};

/// The memory in which a segment is built.
const ARENA_BYTES: usize = 1 << 20;

pub(super) struct MemorySegments {
    schema: Schema,
    buffered: BTreeMap<[u8; 32], Document>,
    /// With the entity of each document, unless that is deleted.
    segments: Vec<(Segment, Vec<Option<[u8; 32]>>)>,
    readers: Vec<SegmentReader>,
}

impl MemorySegments {
    pub(super) fn new(schema: Schema) -> Self {
        Self { schema, buffered: BTreeMap::new(), segments: Vec::new(), readers: Vec::new() }
    }

    fn build_segment(&mut self) -> tantivy::Result<()> {
        let builder = Index::builder().schema(self.schema.clone()).settings(settings());
        let mut writer = builder.single_segment_index_writer(RamDirectory::create(), ARENA_BYTES)?;
        let ids = self.buffered.keys().copied().map(Some).collect();
        std::mem::take(&mut self.buffered).into_values().try_for_each(|it| writer.add_document(it))?;
        self.segments.extend(writer.finalize()?.searchable_segments()?.pop().map(|segment| (segment, ids)));
        Ok(())
    }
}

/// Tantivy makes such a set only from its stored form: the count of documents, then a bit for each in words of 64.
fn alive(ids: &[Option<[u8; 32]>]) -> AliveBitSet {
    let word = |ids: &[Option<_>]| ids.iter().rfold(0, |word, id| word << 1 | u64::from(id.is_some()));
    let words = ids.chunks(64).flat_map(|ids| word(ids).to_le_bytes());
    AliveBitSet::open(OwnedBytes::new(Vec::from_iter(
        (ids.len() as u32).to_le_bytes().into_iter().chain(words),
    )))
}

impl Segments for MemorySegments {
    fn add(&mut self, id: [u8; 32], document: Document) -> io::Result<()> {
        self.buffered.insert(id, document);
        Ok(())
    }

    fn delete(&mut self, id: [u8; 32]) -> io::Result<()> {
        self.buffered.remove(&id);
        for known in self.segments.iter_mut().flat_map(|(_, ids)| ids) {
            known.take_if(|known| *known == id);
        }
        Ok(())
    }

    fn commit(&mut self, _: &str) -> io::Result<()> {
        if !self.buffered.is_empty() {
            self.build_segment().map_err(io_error)?;
        }
        self.segments.retain(|(_, ids)| ids.iter().any(Option::is_some));
        let readers = self
            .segments
            .iter()
            .map(|(segment, ids)| SegmentReader::open_with_custom_alive_set(segment, Some(alive(ids))));
        self.readers = readers.collect::<Result<_, _>>().map_err(io_error)?;
        Ok(())
    }

    fn readers(&self) -> Vec<SegmentReader> {
        self.readers.clone()
    }
}
