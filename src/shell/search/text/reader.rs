//! The segments of one commit.

use std::{fmt, io, sync::Arc};

use kotoba_query::{
    Error,
    search::{EntityKey, FieldStatistics, IndexReader, Statistics, TextMatches, TextQuery, Tick},
};
use tantivy::{
    DocId, DocSet as _, InvertedIndexReader, SegmentReader, TERMINATED, columnar::ColumnValues,
    schema::IndexRecordOption,
};

use super::{
    DocumentSummary, Fields, KEY_WORDS, io_error,
    postings::{Interruption, LeafLookup},
    top_k::{Matches, SegmentMatches},
};

/// Units of work for finding an entity in a segment.
const LOOKUP_WORK: usize = 64;
/// The memory of an open segment, with a page of each of its files, and what each property adds.
const SEGMENT_BYTES: usize = 32 << 10;
const PROPERTY_BYTES: usize = 2 << 10;

type Column = Arc<dyn ColumnValues<u64>>;

#[derive(Debug)]
pub(super) struct TextReader {
    segments: Vec<Arc<Segment>>,
    statistics: Vec<FieldStatistics>,
}

pub(super) struct Segment {
    reader: SegmentReader,
    ids: Arc<InvertedIndexReader>,
    key: Vec<Column>,
    fingerprints: Column,
    /// For each property.
    pub(super) terms: Vec<Arc<InvertedIndexReader>>,
    pub(super) lengths: Vec<Column>,
    /// In ascending order.
    pub(super) deleted: Vec<DocId>,
}

impl fmt::Debug for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Segment").field(&self.reader.segment_id()).finish()
    }
}

impl TextReader {
    /// Shares the segments that have not changed with the previous reader.
    pub(super) fn new(
        segments: &[SegmentReader],
        fields: &Fields,
        statistics: Vec<FieldStatistics>,
        previous: Option<&Self>,
    ) -> io::Result<Self> {
        let version = |reader: &SegmentReader| (reader.segment_id(), reader.num_deleted_docs());
        let segment = |reader: &SegmentReader| {
            let mut known = previous.into_iter().flat_map(|previous| &previous.segments);
            match known.find(|known| version(&known.reader) == version(reader)) {
                Some(known) => Ok(Arc::clone(known)),
                None => Segment::new(reader, fields).map(Arc::new).map_err(io_error),
            }
        };
        let segments = segments.iter().map(segment).collect::<io::Result<_>>()?;
        Ok(Self { segments, statistics })
    }

    pub(super) fn documents(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.reader.num_docs())).sum()
    }

    pub(super) fn segments(&self) -> usize {
        self.segments.len()
    }

    /// The memory beside the mapped files.
    pub(super) fn bytes(&self) -> usize {
        let bytes = |segment: &Arc<Segment>| {
            SEGMENT_BYTES + PROPERTY_BYTES * segment.terms.len() + size_of_val(&*segment.deleted)
        };
        self.segments.iter().map(bytes).sum()
    }

    pub(super) fn summary(&self, key: &EntityKey) -> io::Result<Option<DocumentSummary>> {
        for segment in &self.segments {
            if let Some(doc) = segment.find(key)? {
                let lengths = segment.lengths.iter().map(|lengths| lengths.get_val(doc)).collect();
                return Ok(Some(DocumentSummary { fingerprint: segment.fingerprints.get_val(doc), lengths }));
            }
        }
        Ok(None)
    }

    fn look_up(
        &self,
        query: &TextQuery,
        excluded: &[EntityKey],
        tick: Tick<'_>,
    ) -> Result<Matches, Interruption> {
        let (mut fields, mut segments) = (self.statistics.clone(), Vec::with_capacity(self.segments.len()));
        for segment in &self.segments {
            let mut docs = Vec::new();
            for key in excluded {
                tick(LOOKUP_WORK)?;
                docs.extend(segment.find(key)?);
            }
            for (field, lengths) in fields.iter_mut().zip(&segment.lengths) {
                docs.iter().for_each(|doc| field.remove(lengths.get_val(*doc)));
            }
            docs.sort_unstable();
            segments.push(SegmentMatches {
                segment: Arc::clone(segment),
                excluded: docs,
                leaves: Vec::new(),
            });
        }
        let mut matching = vec![0; query.leaves.len()];
        for (leaf, matching) in query.leaves.iter().zip(&mut matching) {
            let lookup = LeafLookup::new(leaf, tick)?;
            for SegmentMatches { segment, excluded, leaves } in &mut segments {
                let postings = lookup.postings(segment, tick)?;
                let hidden =
                    postings.count_among(&segment.deleted, tick)? + postings.count_among(excluded, tick)?;
                *matching += postings.len() - hidden;
                leaves.push((leaf.field, postings));
            }
        }
        Ok(Matches { statistics: Statistics { fields, matching }, segments })
    }
}

impl IndexReader for TextReader {
    fn matches(
        &self,
        query: &TextQuery,
        excluded: &[EntityKey],
        tick: Tick<'_>,
    ) -> Result<Option<Box<dyn TextMatches>>, Error> {
        match self.look_up(query, excluded, tick) {
            Ok(matches) => Ok(Some(Box::new(matches))),
            Err(Interruption::Cancelled(error)) => Err(error),
            Err(Interruption::Io(error)) => {
                tracing::warn!(
                    "a full-text index cannot be read, so a search scans: {error}; next: restart the node"
                );
                Ok(None)
            }
        }
    }
}

impl Segment {
    fn new(reader: &SegmentReader, fields: &Fields) -> tantivy::Result<Self> {
        // Every document has one value in each column, so a document's number is that of its value.
        let column = |field: &_| {
            reader.fast_fields().u64(reader.schema().get_field_name(*field)).map(|column| column.values)
        };
        let deleted = reader.alive_bitset().into_iter();
        Ok(Self {
            reader: reader.clone(),
            ids: reader.inverted_index(fields.id)?,
            key: fields.key.iter().map(column).collect::<Result<_, _>>()?,
            fingerprints: column(&fields.fingerprint)?,
            terms: fields
                .terms
                .iter()
                .map(|field| reader.inverted_index(*field))
                .collect::<Result<_, _>>()?,
            lengths: fields.lengths.iter().map(column).collect::<Result<_, _>>()?,
            deleted: deleted
                .flat_map(|alive| (0..reader.max_doc()).filter(|doc| alive.is_deleted(*doc)))
                .collect(),
        })
    }

    /// The count of its documents, deleted or not.
    pub(super) fn docs(&self) -> DocId {
        self.reader.max_doc()
    }

    pub(super) fn is_deleted(&self, doc: DocId) -> bool {
        self.reader.is_deleted(doc)
    }

    pub(super) fn key(&self, doc: DocId) -> EntityKey {
        let mut words = [[0; 8]; KEY_WORDS];
        words.iter_mut().zip(&self.key).for_each(|(word, column)| *word = column.get_val(doc).to_be_bytes());
        let halves = words.as_flattened().as_chunks().0;
        EntityKey { id: halves[0], source: halves[1] }
    }

    /// The first eight bytes of a document's key.
    pub(super) fn key_prefix(&self, doc: DocId) -> u64 {
        self.key[0].get_val(doc)
    }

    /// An entity's live document.
    fn find(&self, key: &EntityKey) -> io::Result<Option<DocId>> {
        let Some(term) = self.ids.terms().get(key.id)? else { return Ok(None) };
        let mut postings = self.ids.read_postings_from_terminfo(&term, IndexRecordOption::Basic)?;
        while postings.doc() != TERMINATED && self.is_deleted(postings.doc()) {
            postings.advance();
        }
        Ok(Some(postings.doc()).filter(|doc| *doc != TERMINATED))
    }
}
