//! A full-text index in tantivy's files.
//!
//! Tantivy stores postings, merges segments and commits atomically. Terms and scores are the query engine's, from statistics that
//! leave deleted documents out. So every node, and a scan, give the same score.

#[cfg(madsim)]
mod memory;
mod postings;
mod reader;
mod segments;
mod top_k;

use std::{collections::BTreeMap, io, sync::Arc};

use kotoba_base::hashed::HashMap;
use kotoba_query::{
    Analyzer, Map,
    search::{EntityKey, FieldStatistics, IndexReader, character_classes_hash},
};
use serde::{Deserialize, Serialize};
use tantivy::{
    TantivyError,
    directory::error::LockError,
    schema::{FAST, Field, INDEXED, IndexRecordOption, OwnedValue, Schema, TextFieldIndexing, TextOptions},
    tokenizer::{PreTokenizedString, Token},
};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use self::{
    reader::TextReader,
    segments::{FileSegments, Segments},
};
use super::{Checkpoint, IndexDirectory, IndexWriter, SaveJob, damaged};

/// Rises when the schema or the terms of a text change.
const FORMAT: u32 = 2;
/// Terms that wait for a commit, at most, and what a document counts for beside its own.
const BUFFERED_TERMS_MAX: usize = 1 << 20;
const DOCUMENT_TERMS: usize = 8;
/// The words of an [`EntityKey`].
const KEY_WORDS: usize = 8;

type Document = BTreeMap<Field, OwnedValue>;

/// The fields of an index's schema.
#[derive(Clone, Debug)]
struct Fields {
    id: Field,
    key: [Field; KEY_WORDS],
    fingerprint: Field,
    /// For each property its terms, and their count.
    terms: Vec<Field>,
    lengths: Vec<Field>,
}

/// What a writer needs to know of an entity's document to replace it.
#[derive(Clone, Debug)]
struct DocumentSummary {
    fingerprint: u64,
    lengths: Vec<u64>,
}

/// What a commit stores beside its segments.
#[derive(Serialize, Deserialize)]
struct Payload {
    format: String,
    /// `None`: the commit is in the middle of a round.
    checkpoint: Option<Checkpoint>,
    documents: u64,
    statistics: Vec<FieldStatistics>,
}

pub(super) struct TextWriter {
    analyzer: Analyzer,
    properties: Vec<Arc<str>>,
    fields: Fields,
    segments: Box<dyn Segments>,
    committed: Arc<TextReader>,
    /// The checkpoint of the last commit.
    checkpoint: Option<Checkpoint>,
    /// The entities that have changed since.
    buffered: HashMap<[u8; 32], Option<DocumentSummary>>,
    buffered_terms: usize,
    documents: u64,
    statistics: Vec<FieldStatistics>,
}

impl TextWriter {
    pub(super) fn open(
        analyzer: Analyzer,
        properties: &[Arc<str>],
        directory: Option<IndexDirectory>,
    ) -> io::Result<(Self, Option<Checkpoint>)> {
        let (schema, fields) = Fields::schema(properties.len());
        let (segments, payload): (Box<dyn Segments>, _) = match directory {
            Some(directory) => {
                let (segments, payload) = FileSegments::open(schema, fields.id, directory)?;
                (Box::new(segments), payload)
            }
            #[cfg(madsim)]
            None => (Box::new(memory::MemorySegments::new(schema)), None),
            #[cfg(not(madsim))]
            None => return Err(io::ErrorKind::Unsupported.into()),
        };
        let Payload { checkpoint, documents, statistics, .. } = match payload {
            Some(text) => Payload::decode(&text)?,
            None => Payload::new(None, 0, vec![FieldStatistics::default(); properties.len()]),
        };
        let committed = Arc::new(TextReader::new(&segments.readers(), &fields, statistics.clone(), None)?);
        if committed.documents() != documents {
            return Err(damaged("documents are missing"));
        }
        if checkpoint.is_none() && documents > 0 {
            return Err(damaged("it was not completed"));
        }
        let writer = Self {
            analyzer,
            properties: properties.to_vec(),
            fields,
            segments,
            committed,
            checkpoint,
            buffered: HashMap::default(),
            buffered_terms: 0,
            documents,
            statistics,
        };
        Ok((writer, checkpoint))
    }

    /// A hash of an entity's indexed texts. `None`: it has none.
    fn fingerprint(&self, properties: &Map) -> Option<u64> {
        let mut hasher = None;
        for (field, name) in (0_u64..).zip(&self.properties) {
            for text in Analyzer::texts(properties.get(name)) {
                let parts = [&field.to_le_bytes()[..], &(text.len() as u64).to_le_bytes(), text.as_bytes()];
                parts.into_iter().for_each(|part| hasher.get_or_insert_with(Xxh3::new).update(part));
            }
        }
        hasher.map(|hasher| hasher.digest())
    }

    fn add(&mut self, key: EntityKey, properties: &Map, fingerprint: u64) -> io::Result<DocumentSummary> {
        let fields = &self.fields;
        let mut document = Document::from([
            (fields.id, OwnedValue::Bytes(key.id.to_vec())),
            (fields.fingerprint, OwnedValue::U64(fingerprint)),
        ]);
        let words = key.id.as_chunks().0.iter().chain(key.source.as_chunks().0);
        document
            .extend(fields.key.into_iter().zip(words.map(|word| OwnedValue::U64(u64::from_be_bytes(*word)))));
        let mut lengths = Vec::with_capacity(self.properties.len());
        for (place, name) in self.properties.iter().enumerate() {
            let terms = self.analyzer.property_terms(properties.get(name));
            let length = terms.len() as u64;
            self.buffered_terms += terms.len();
            let token =
                |(position, text)| Token { offset_from: 0, offset_to: 0, position, text, position_length: 1 };
            let tokens =
                PreTokenizedString { text: String::new(), tokens: terms.into_iter().map(token).collect() };
            document.insert(fields.terms[place], OwnedValue::PreTokStr(tokens));
            document.insert(fields.lengths[place], OwnedValue::U64(length));
            self.statistics[place].add(length);
            lengths.push(length);
        }
        self.segments.add(key.id, document)?;
        self.documents += 1;
        Ok(DocumentSummary { fingerprint, lengths })
    }

    fn flush(&mut self, checkpoint: Option<Checkpoint>) -> io::Result<()> {
        if self.buffered.is_empty() && self.checkpoint == checkpoint {
            return Ok(());
        }
        let payload = Payload::new(checkpoint, self.documents, self.statistics.clone());
        self.segments.commit(&payload.encode()?)?;
        self.committed = Arc::new(TextReader::new(
            &self.segments.readers(),
            &self.fields,
            payload.statistics,
            Some(&self.committed),
        )?);
        (self.checkpoint, self.buffered, self.buffered_terms) = (checkpoint, HashMap::default(), 0);
        Ok(())
    }
}

impl IndexWriter for TextWriter {
    fn put(&mut self, key: EntityKey, properties: &Map) -> io::Result<bool> {
        let stored = match self.buffered.get(&key.id) {
            Some(summary) => summary.clone(),
            None => self.committed.summary(&key)?,
        };
        let fingerprint = self.fingerprint(properties);
        if stored.as_ref().map(|stored| stored.fingerprint) == fingerprint {
            return Ok(false);
        }
        if let Some(DocumentSummary { lengths, .. }) = stored {
            self.segments.delete(key.id);
            self.statistics.iter_mut().zip(lengths).for_each(|(field, length)| field.remove(length));
            self.documents -= 1;
        }
        let summary = fingerprint.map(|fingerprint| self.add(key, properties, fingerprint)).transpose()?;
        self.buffered.insert(key.id, summary);
        self.buffered_terms += DOCUMENT_TERMS;
        if self.buffered_terms > BUFFERED_TERMS_MAX {
            self.flush(None)?;
        }
        Ok(true)
    }

    fn commit(&mut self, checkpoint: Checkpoint) -> io::Result<Arc<dyn IndexReader>> {
        self.flush(Some(checkpoint))?;
        Ok(self.committed.clone())
    }

    fn commits_to_disk(&self) -> bool {
        true
    }

    fn save(&mut self, checkpoint: Checkpoint) -> io::Result<Option<SaveJob>> {
        self.flush(Some(checkpoint)).map(|()| None)
    }

    fn bytes(&self) -> usize {
        0
    }
}

impl Fields {
    fn schema(properties: usize) -> (Schema, Self) {
        let mut schema = Schema::builder();
        let indexing = TextFieldIndexing::default()
            .set_tokenizer("raw")
            .set_fieldnorms(false)
            .set_index_option(IndexRecordOption::WithFreqsAndPositions);
        let text = TextOptions::default().set_indexing_options(indexing);
        let fields = Self {
            id: schema.add_bytes_field("id", INDEXED),
            key: std::array::from_fn(|word| schema.add_u64_field(&format!("key{word}"), FAST)),
            fingerprint: schema.add_u64_field("fingerprint", FAST),
            terms: (0..properties)
                .map(|at| schema.add_text_field(&format!("terms{at}"), text.clone()))
                .collect(),
            lengths: (0..properties).map(|at| schema.add_u64_field(&format!("length{at}"), FAST)).collect(),
        };
        (schema.build(), fields)
    }
}

impl Payload {
    fn new(checkpoint: Option<Checkpoint>, documents: u64, statistics: Vec<FieldStatistics>) -> Self {
        Self { format: Self::format(), checkpoint, documents, statistics }
    }

    /// All that the files' contents depend on.
    fn format() -> String {
        let unicode =
            (char::UNICODE_VERSION, unicode_segmentation::UNICODE_VERSION, character_classes_hash());
        format!("{FORMAT}, {}, Unicode {unicode:?}", tantivy::version_string())
    }

    /// Tantivy keeps no checksum of it.
    fn encode(&self) -> io::Result<String> {
        let json = serde_json::to_string(self)?;
        Ok(format!("{:016x} {json}", xxh3_64(json.as_bytes())))
    }

    fn decode(text: &str) -> io::Result<Self> {
        let is_intact =
            |(checksum, json): &(&str, &str)| *checksum == format!("{:016x}", xxh3_64(json.as_bytes()));
        let (_, json) =
            text.split_once(' ').filter(is_intact).ok_or_else(|| damaged("the checkpoint is damaged"))?;
        let payload: Self = serde_json::from_str(json)?;
        if payload.format == Self::format() {
            Ok(payload)
        } else {
            Err(damaged("another version has written it"))
        }
    }
}

fn io_error(error: TantivyError) -> io::Error {
    match error {
        TantivyError::LockFailure(LockError::LockBusy, _) => io::ErrorKind::ResourceBusy.into(),
        error => io::Error::other(error),
    }
}
