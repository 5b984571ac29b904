//! A full-text index in tantivy's files.
//!
//! Tantivy stores postings, merges segments and commits atomically. Terms and scores are the query engine's, from statistics that
//! leave deleted documents out. So every node, and a scan, give the same score.

mod files;
#[cfg(madsim)]
mod memory;
mod merge;
mod postings;
mod reader;
mod segments;
mod top_k;

use std::{collections::BTreeMap, io, sync::Arc};

use kotoba_query::{
    Analyzer, Map, Value,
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

use self::{files::FileSegments, reader::TextReader, segments::Segments};
use super::{
    BUFFER_BYTES_MAX, Checkpoint, IndexDirectory, IndexWriter, MergePermit, MergeState, SaveJob, damaged,
};

/// Rises when the schema or the terms of a text change.
const FORMAT: u32 = 2;
/// The memory of a buffered change, and of each of its texts beside the characters.
const CHANGE_BYTES: usize = 256;
const TEXT_BYTES: usize = 64;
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

/// An entity's change that waits for a commit. Its texts are analyzed only then, since terms take ten times the memory.
struct Change {
    key: EntityKey,
    /// The last commit has a document for the entity.
    replaces: bool,
    /// `None`: the entity leaves the index.
    fingerprint: Option<u64>,
    /// For each property the list of its texts.
    texts: Vec<Value>,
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
    buffered: BTreeMap<[u8; 32], Change>,
    buffered_bytes: usize,
    /// Of the committed documents that no change replaces.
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
            buffered: BTreeMap::new(),
            buffered_bytes: 0,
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

    fn add(&mut self, key: EntityKey, texts: &[Value], fingerprint: u64) -> io::Result<()> {
        let fields = &self.fields;
        let mut document = Document::from([
            (fields.id, OwnedValue::Bytes(key.id.to_vec())),
            (fields.fingerprint, OwnedValue::U64(fingerprint)),
        ]);
        let words = key.id.as_chunks().0.iter().chain(key.source.as_chunks().0);
        document
            .extend(fields.key.into_iter().zip(words.map(|word| OwnedValue::U64(u64::from_be_bytes(*word)))));
        for (place, texts) in texts.iter().enumerate() {
            let terms = self.analyzer.property_terms(Some(texts));
            let length = terms.len() as u64;
            let token =
                |(position, text)| Token { offset_from: 0, offset_to: 0, position, text, position_length: 1 };
            let tokens =
                PreTokenizedString { text: String::new(), tokens: terms.into_iter().map(token).collect() };
            document.insert(fields.terms[place], OwnedValue::PreTokStr(tokens));
            document.insert(fields.lengths[place], OwnedValue::U64(length));
            self.statistics[place].add(length);
        }
        self.segments.add(key.id, document)?;
        self.documents += 1;
        Ok(())
    }

    fn write(&mut self, checkpoint: Option<Checkpoint>) -> io::Result<()> {
        if self.buffered.is_empty() && self.checkpoint == checkpoint {
            return Ok(());
        }
        self.segments.check_room()?;
        for Change { key, replaces, fingerprint, texts } in std::mem::take(&mut self.buffered).into_values() {
            if replaces {
                self.segments.delete(key.id)?;
            }
            if let Some(fingerprint) = fingerprint {
                self.add(key, &texts, fingerprint)?;
            }
        }
        let payload = Payload::new(checkpoint, self.documents, self.statistics.clone());
        self.segments.commit(&payload.encode()?)?;
        self.committed = Arc::new(TextReader::new(
            &self.segments.readers(),
            &self.fields,
            payload.statistics,
            Some(&self.committed),
        )?);
        (self.checkpoint, self.buffered_bytes) = (checkpoint, 0);
        Ok(())
    }
}

impl IndexWriter for TextWriter {
    fn put(&mut self, key: EntityKey, properties: &Map) -> io::Result<bool> {
        let fingerprint = self.fingerprint(properties);
        let replaces = match self.buffered.get(&key.id) {
            Some(change) if change.fingerprint == fingerprint => return Ok(false),
            Some(change) => change.replaces,
            None => match self.committed.summary(&key)? {
                stored if stored.as_ref().map(|stored| stored.fingerprint) == fingerprint => {
                    return Ok(false);
                }
                Some(DocumentSummary { lengths, .. }) => {
                    self.statistics.iter_mut().zip(lengths).for_each(|(field, length)| field.remove(length));
                    self.documents -= 1;
                    true
                }
                None => false,
            },
        };
        let texts = |name: &Arc<str>| {
            let texts = Analyzer::texts(properties.get(name)).map(|text| Value::String(text.into()));
            Value::List(Arc::new(texts.collect()))
        };
        let change =
            Change { key, replaces, fingerprint, texts: self.properties.iter().map(texts).collect() };
        self.buffered_bytes += change.bytes();
        self.buffered_bytes -= self.buffered.insert(key.id, change).map_or(0, |earlier| earlier.bytes());
        if self.buffered_bytes > BUFFER_BYTES_MAX {
            self.flush()?;
        }
        Ok(true)
    }

    fn commit(&mut self, checkpoint: Checkpoint) -> io::Result<Arc<dyn IndexReader>> {
        self.write(Some(checkpoint))?;
        Ok(self.committed.clone())
    }

    fn commits_to_disk(&self) -> bool {
        true
    }

    fn save(&mut self, checkpoint: Checkpoint) -> io::Result<Option<SaveJob>> {
        self.write(Some(checkpoint)).map(|()| None)
    }

    fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    fn flush(&mut self) -> io::Result<()> {
        self.write(None)
    }

    fn merge_state(&self) -> MergeState {
        self.segments.merge_state()
    }

    fn begin_merge(&mut self, permit: MergePermit) -> io::Result<()> {
        self.segments.begin_merge(permit)
    }

    fn poll_merge(&mut self) -> io::Result<()> {
        self.segments.poll_merge()
    }

    fn bytes(&self) -> usize {
        self.buffered_bytes + self.committed.bytes()
    }

    fn segments(&self) -> usize {
        self.committed.segments()
    }

    fn file_bytes(&self) -> u64 {
        self.segments.file_bytes()
    }
}

impl Change {
    fn bytes(&self) -> usize {
        let texts = self.texts.iter().flat_map(|texts| Analyzer::texts(Some(texts)));
        CHANGE_BYTES
            + TEXT_BYTES * self.texts.len()
            + texts.map(|text| TEXT_BYTES + text.len()).sum::<usize>()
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
