//! The Raft snapshot format: a group's whole state as a byte stream.
//!
//! The stream is a header, frames of items in key order, and a trailer. Every frame has a CRC-32, and the trailer has the item count and
//! the digest: see `docs/internals/graph-format.md`. The items of a graph are its contents, and those of any other group, such as
//! the meta group, are its rows. An import also accepts a graph as the rows of release 0.1.
//!
//! An import replaces the group's state. It validates the stream in a first pass, so that a damaged one changes nothing, and writes it in a
//! second. Between its first and last commit the group has a marker and no applied position. After a crash [`crate::applied`] therefore
//! returns `None`, and the import is repeated.

use std::{
    io::{self, Read, Seek, SeekFrom},
    ops::ControlFlow,
};

use bytes::{BufMut, Bytes, BytesMut};
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index, Position, Term};
use kotoba_placement::GroupIdExt as _;
use kotoba_store::graph_store::{Batch, GraphStore, ReadView, StoreError};

use crate::{
    migrate,
    state::{
        content,
        digest::{counts, row_sum},
        layout::{self, State},
        level,
        rows::{self, Applied, IMPORTING, group_prefix},
        stored::{Builder, Rows},
    },
    transfer::cut::Cut,
};

const MAGIC: [u8; 7] = *b"KDBSNAP";
/// The stream has the rows of a group, or those that release 0.1 has for a graph.
const OF_ROWS: u8 = 1;
/// The stream has the contents of a graph.
pub(crate) const OF_CONTENT: u8 = 2;
/// A frame is closed at the first row that makes it this large.
pub(crate) const FRAME_BYTES: usize = 64 << 10;
/// A longer frame is damaged: no row comes near this size.
const FRAME_BYTES_MAX: u32 = 64 << 20;
/// A longer key is damaged: no release has stored one.
const KEY_BYTES_MAX: usize = 60 << 10;
const TRAILER_BYTES: usize = 24;
const HEADER_BYTES: usize = 48;

/// The header of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotHeader {
    /// The group.
    pub group: GroupId,
    /// The log position of the state.
    pub position: Position,
    /// The state digest there.
    pub digest: u128,
}

/// Why a snapshot was not imported.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The stream is damaged or not a snapshot. The group's state is unchanged; fetch the snapshot again.
    #[error("the snapshot is damaged: {0}")]
    Damaged(&'static str),
    /// The snapshot belongs to another group. The group's state is unchanged.
    #[error("the snapshot is of group {0}")]
    OtherGroup(u32),
    /// Reading the stream failed. Where it failed late, the group has no state until an import succeeds.
    #[error("the snapshot cannot be read: {0}")]
    Read(#[from] io::Error),
    /// The store failed. The group has no state until an import succeeds.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The stream of a group's state, chunk by chunk.
#[derive(Debug)]
pub struct Export<V> {
    view: V,
    group: GroupId,
    state: State,
    /// The key of the last item.
    last: Vec<u8>,
    /// A row to write instead of the stored one with its key.
    substitute: Option<Item>,
    omits_seal: bool,
    stage: Stage,
    rows: u64,
    digest: u128,
}

#[derive(Debug)]
enum Stage {
    Header(SnapshotHeader),
    Rows,
    Done,
}

/// Begins the export of a group's state as `view` shows it. The view must not change: take
/// [`GraphStore::view`].
///
/// # Errors
/// [`StoreError::NoState`] if the group has no complete state there.
pub fn export<V: ReadView>(view: V, group: GroupId) -> Result<Export<V>, StoreError> {
    let Applied { position, digest } = rows::applied(&view, group)?.ok_or(StoreError::NoState(group.0))?;
    let digest = migrate::content_digest(&view, group)?.unwrap_or(digest);
    let header = SnapshotHeader { group, position, digest };
    let state = State::of(&view, group)?;
    Ok(Export::new(view, state, header))
}

/// Exports a partition for a backup, at the [level of that format](FeatureLevel::partition_format). The stream has the local group id
/// and no seal, so it can be restored as any database.
#[cfg(feature = "node")]
#[doc(hidden)]
pub fn export_backup<V: ReadView>(view: V, group: GroupId) -> Result<Export<V>, StoreError> {
    let mut omitted = 0_u128;
    _ = content::plain(&view, group, rows::SEAL..=rows::SEAL, None, &mut |key, row| {
        omitted = omitted.wrapping_add(row_sum(key, row));
        ControlFlow::Continue(())
    })?;
    let stored = level::level_of(&view, group)?;
    let stored_row = level::row_with(stored, level::activation_of(&view, group)?);
    let (key, row) = (level::key(group), level::row(stored.partition_format()));
    let mut export = export(view, group)?;
    if let Stage::Header(header) = &mut export.stage {
        let without = header.digest.wrapping_sub(row_sum(&key, &stored_row)).wrapping_sub(omitted);
        header.digest = without.wrapping_add(row_sum(&key, &row));
        header.group = group.local();
    }
    Ok(Export { substitute: Some((key, row)), omits_seal: true, ..export })
}

impl<V: ReadView> Iterator for Export<V> {
    type Item = Result<Bytes, StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.stage {
            Stage::Header(header) => {
                self.stage = Stage::Rows;
                Some(Ok(header.encode(if self.state == State::Content { OF_CONTENT } else { OF_ROWS })))
            }
            Stage::Rows => {
                let frame = self.frame();
                if frame.is_err() {
                    self.stage = Stage::Done;
                }
                Some(frame)
            }
            Stage::Done => None,
        }
    }
}

impl<V: ReadView> Export<V> {
    pub(crate) fn new(view: V, state: State, header: SnapshotHeader) -> Self {
        let (group, stage) = (header.group, Stage::Header(header));
        Self {
            view,
            group,
            state,
            last: Vec::new(),
            substitute: None,
            omits_seal: false,
            stage,
            rows: 0,
            digest: 0,
        }
    }

    /// The next frame of rows, or the trailer if none are left.
    fn frame(&mut self) -> Result<Bytes, StoreError> {
        let mut frame = BytesMut::with_capacity(FRAME_BYTES + 8);
        frame.put_bytes(0, 8);
        let (mut rows, mut digest, mut last) = (0, self.digest, Vec::new());
        let (state, after) = (self.state, (!self.last.is_empty()).then_some(&self.last[..]));
        state.scan(&self.view, self.group, after, &mut |key, value| {
            last.clear();
            last.extend_from_slice(key);
            let is_omitted = self.omits_seal && rows::table_of(key) == Some(rows::SEAL);
            if counts(key) && !is_omitted {
                let substitute = self.substitute.as_ref().filter(|row| row.0 == key);
                let value = substitute.map_or(value, |row| &row.1[..]);
                put_row(&mut frame, &key[4..], value);
                digest = digest.wrapping_add(state.sum(key, value));
                rows += 1;
            }
            if frame.len() < FRAME_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        (self.rows, self.digest) = (self.rows + rows, digest);
        if !last.is_empty() {
            self.last = last;
        }
        if rows == 0 {
            self.stage = Stage::Done;
            return Ok(self.trailer());
        }
        let body = u32::try_from(frame.len() - 8).expect("a row is bounded by the size of an entity");
        let checksum = crc32fast::hash(&frame[8..]);
        frame[..4].copy_from_slice(&body.to_le_bytes());
        frame[4..8].copy_from_slice(&checksum.to_le_bytes());
        Ok(frame.freeze())
    }

    fn trailer(&self) -> Bytes {
        let mut body = BytesMut::with_capacity(TRAILER_BYTES);
        body.put_u64_le(self.rows);
        body.put_u128_le(self.digest);
        let mut out = BytesMut::with_capacity(8 + TRAILER_BYTES);
        out.put_u32_le(0);
        out.put_u32_le(crc32fast::hash(&body));
        out.put_slice(&body);
        out.freeze()
    }
}

pub(crate) fn put_row(frame: &mut BytesMut, key: &[u8], value: &[u8]) {
    let key_bytes = u32::try_from(key.len()).expect("keys are bounded");
    let value_bytes = u32::try_from(value.len()).expect("values are bounded");
    frame.put_u32_le(key_bytes);
    frame.put_u32_le(value_bytes);
    frame.put_slice(key);
    frame.put_slice(value);
}

impl SnapshotHeader {
    pub(crate) fn encode(&self, version: u8) -> Bytes {
        let mut out = BytesMut::with_capacity(HEADER_BYTES);
        out.put_slice(&MAGIC);
        out.put_u8(version);
        out.put_u32_le(self.group.0);
        out.put_u64_le(self.position.index.0);
        out.put_u64_le(self.position.term.0);
        out.put_u128_le(self.digest);
        out.put_u32_le(crc32fast::hash(&out));
        out.freeze()
    }

    /// Reads the header of a stream.
    ///
    /// # Errors
    /// If the stream cannot be read or has no valid header.
    pub fn read(reader: &mut impl Read) -> Result<Self, ImportError> {
        Self::read_with_version(reader).map(|(header, _)| header)
    }

    pub(crate) fn read_with_version(reader: &mut impl Read) -> Result<(Self, u8), ImportError> {
        let bytes: [u8; HEADER_BYTES] = read_array(reader)?;
        let (covered, checksum) = bytes.split_at(HEADER_BYTES - 4);
        let version = covered[MAGIC.len()];
        if covered[..MAGIC.len()] != MAGIC || !matches!(version, OF_ROWS | OF_CONTENT) {
            return Err(ImportError::Damaged("it does not begin like a snapshot of this version"));
        }
        if crc32fast::hash(covered).to_le_bytes() != checksum {
            return Err(ImportError::Damaged("the header's checksum"));
        }
        let mut fields = &covered[8..];
        let group = GroupId(bytes::Buf::get_u32_le(&mut fields));
        let index = Index(bytes::Buf::get_u64_le(&mut fields));
        let term = Term(bytes::Buf::get_u64_le(&mut fields));
        let digest = bytes::Buf::get_u128_le(&mut fields);
        Ok((Self { group, position: Position::new(index, term), digest }, version))
    }
}

/// Validates a whole stream, and returns its header.
///
/// # Errors
/// If it is damaged, or of another group.
pub fn check(group: GroupId, reader: &mut impl Read) -> Result<SnapshotHeader, ImportError> {
    inspect(group, reader).map(|(header, _)| header)
}

/// Like [`check`], and also returns the state's feature level.
#[doc(hidden)]
pub fn inspect(
    group: GroupId,
    reader: &mut impl Read,
) -> Result<(SnapshotHeader, FeatureLevel), ImportError> {
    inspect_all(group, reader).map(|(header, _, level)| (header, level))
}

fn inspect_all(
    group: GroupId,
    reader: &mut impl Read,
) -> Result<(SnapshotHeader, u8, FeatureLevel), ImportError> {
    let (key, mut level) = (level::key(group), FeatureLevel::FIRST);
    let (header, version) = SnapshotHeader::read_with_version(reader)?;
    if header.group != group {
        return Err(ImportError::OtherGroup(header.group.0));
    }
    let mut builder = Builder::new(group);
    let digest = read_items(reader, group, version, |items| {
        for (item, value) in items {
            if item == key {
                let unknown = ImportError::Damaged("its feature level is not known to this program");
                level = level::parse(&value).ok_or(unknown)?;
            }
            if item == key
                && level::parse_row(&value)
                    .and_then(|(_, activation)| activation)
                    .is_some_and(|activation| activation.index > header.position.index)
            {
                return Err(ImportError::Damaged("its change rows begin after the snapshot's position"));
            }
            check_item(&header, version, &item, &value)?;
            if version == OF_CONTENT {
                if level > FeatureLevel::FIRST {
                    level = level.max(rows::level_of_item(&item, &value).unwrap_or_default());
                }
                take(&mut builder, &item, &value, &mut DiscardRows)?;
            }
        }
        Ok(())
    })?;
    if digest != header.digest {
        return Err(ImportError::Damaged("the digest of the rows is not the header's"));
    }
    if !group.is_control() && version == OF_ROWS && level > FeatureLevel::FIRST {
        return Err(ImportError::Damaged("its feature level does not have such snapshots"));
    }
    Ok((header, version, level))
}

/// Refuses an item that a later export would lose.
pub(crate) fn check_item(
    header: &SnapshotHeader,
    version: u8,
    key: &[u8],
    value: &Bytes,
) -> Result<(), ImportError> {
    let index = match version {
        OF_CONTENT => content::split_key(key).map(|(_, index)| index),
        _ if header.group.is_control() => None,
        _ if migrate::is_item(key) => migrate::version_index(key, value),
        _ => return Err(ImportError::Damaged("a row that no snapshot of this version holds")),
    };
    // History is keyed by log index: the next entry applied must come after every imported version.
    if index.is_some_and(|index| index > header.position.index) {
        return Err(ImportError::Damaged("a version is newer than the snapshot's position"));
    }
    Ok(())
}

/// Replaces a group's state with that of a stream, which is read twice from its current position.
///
/// # Errors
/// See [`ImportError`]: a damaged stream changes nothing; after an error of the store the group has no
/// state until an import succeeds.
pub fn import<S: GraphStore>(
    store: &S,
    group: GroupId,
    reader: &mut (impl Read + Seek),
) -> Result<SnapshotHeader, ImportError> {
    import_cut(store, group, reader, &Cut::default())
}

/// Like [`import`], without the items that a cut excludes.
#[doc(hidden)]
pub fn import_cut<S: GraphStore>(
    store: &S,
    group: GroupId,
    reader: &mut (impl Read + Seek),
    cut: &Cut,
) -> Result<SnapshotHeader, ImportError> {
    let start = reader.stream_position()?;
    let (mut header, version, _) = inspect_all(group, reader)?;
    reader.seek(SeekFrom::Start(start + HEADER_BYTES as u64))?;
    if version == OF_ROWS && !group.is_control() {
        return import_legacy(store, header, reader);
    }
    begin(store, group)?;
    let mut builder = Builder::new(group);
    let digest = read_items(reader, group, version, |items| {
        let mut batch = Batch::new();
        for (key, value) in items {
            match version {
                OF_CONTENT => {
                    if let Some(value) = cut.keep(&key, value)? {
                        take(&mut builder, &key, &value, &mut batch)?;
                    }
                }
                _ => batch.put(key, value),
            }
        }
        Ok(store.commit(batch)?)
    })?;
    if digest != header.digest {
        return Err(ImportError::Damaged("it changed while it was imported"));
    }
    let mut batch = Batch::new();
    if version == OF_CONTENT {
        header.digest = builder.digest.0;
        batch.put(layout::key(group), layout::ROW);
    }
    finish(store, &header, batch)?;
    Ok(header)
}

/// Imports a graph in the layout of release 0.1. Its rows are staged in another group until they are validated.
fn import_legacy<S: GraphStore>(
    store: &S,
    header: SnapshotHeader,
    reader: &mut impl Read,
) -> Result<SnapshotHeader, ImportError> {
    let mut rows = 0;
    let (group, staging_group) = (header.group, migrate::staging_group(header.group));
    store.drop_group(staging_group)?;
    let digest = read_items(reader, staging_group, OF_ROWS, |items| {
        let mut batch = Batch::new();
        rows += items.len() as u64;
        items.into_iter().for_each(|(key, value)| batch.insert(key, value));
        Ok(store.commit(batch)?)
    })?;
    let trial = migrate::convert(store, staging_group, group, &mut |_| Ok(()));
    if digest != header.digest || trial.as_ref().map(|converted| converted.rows) != Ok(rows) {
        store.drop_group(staging_group)?;
        return Err(match trial {
            Ok(_) | Err(StoreError::Damaged(_)) => ImportError::Damaged("its rows do not make a graph"),
            Err(error) => error.into(),
        });
    }
    begin(store, group)?;
    let digest = migrate::convert(store, staging_group, group, &mut |batch| store.commit(batch))?.digest;
    store.drop_group(staging_group)?;
    let (header, mut batch) = (SnapshotHeader { digest, ..header }, Batch::new());
    batch.put(layout::key(group), layout::ROW);
    finish(store, &header, batch)?;
    Ok(header)
}

/// Removes the old state. The applied position goes first, so a partial state is never taken for a complete one.
fn begin<S: GraphStore>(store: &S, group: GroupId) -> Result<(), StoreError> {
    if !mutant!(SnapshotImportKeepsOldRows) {
        store.drop_group(group)?;
    }
    let mut batch = Batch::new();
    batch.put(rows::key(group, IMPORTING, &[]), Bytes::new());
    batch.remove(Applied::key(group));
    store.commit(batch)
}

/// Marks the state as complete.
fn finish<S: GraphStore>(store: &S, header: &SnapshotHeader, mut batch: Batch) -> Result<(), StoreError> {
    batch.remove(rows::key(header.group, IMPORTING, &[]));
    let applied = Applied { position: header.position, digest: header.digest };
    batch.put(Applied::key(header.group), applied.encode());
    store.commit(batch)
}

/// Imports an item of a graph's contents.
pub(crate) fn take(
    builder: &mut Builder,
    key: &[u8],
    value: &Bytes,
    rows: &mut impl Rows,
) -> Result<(), ImportError> {
    let refusal = |error| match error {
        StoreError::Damaged(what) => ImportError::Damaged(what),
        error => error.into(),
    };
    let Some((entity, index)) = content::split_key(key) else {
        builder.digest += row_sum(key, value);
        builder.note(key, value).map_err(refusal)?;
        rows.add(key, &[value]);
        return Ok(());
    };
    builder.take_row(entity, index, value, rows).map_err(refusal)
}

/// An item's contribution to the digest of a stream of this version. The key has no group prefix.
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub fn item_sum(version: u8, key: &[u8], value: &[u8]) -> u128 {
    let state = if version == OF_CONTENT { State::Content } else { State::Rows };
    state.sum(&[&[0; 4], key].concat(), value)
}

/// Discards rows, for a pass that only validates.
struct DiscardRows;

impl Rows for DiscardRows {
    const DISCARDS: bool = true;

    fn add(&mut self, _: &[u8], _: &[&[u8]]) {}

    fn set(&mut self, _: &[u8], _: &[&[u8]], _: bool) {}

    fn unset(&mut self, _: &[u8]) {}
}

type Item = (Vec<u8>, Bytes);

/// Visits all items of a stream.
pub(crate) fn each_item(
    group: GroupId,
    reader: &mut impl Read,
    mut item: impl FnMut(Vec<u8>, &[u8]) -> Result<(), StoreError>,
) -> Result<(), ImportError> {
    let (_, version) = SnapshotHeader::read_with_version(reader)?;
    let items = |items: Vec<Item>| Ok(items.into_iter().try_for_each(|(key, value)| item(key, &value))?);
    read_items(reader, group, version, items).map(drop)
}

/// Reads and checks the frames after the header, and passes on the items of each. Returns their digest.
pub(crate) fn read_items(
    reader: &mut impl Read,
    group: GroupId,
    version: u8,
    mut items: impl FnMut(Vec<Item>) -> Result<(), ImportError>,
) -> Result<u128, ImportError> {
    let state = if version == OF_CONTENT { State::Content } else { State::Rows };
    let (mut count, mut digest, mut last) = (0_u64, 0_u128, Vec::new());
    loop {
        let length = u32::from_le_bytes(read_array(reader)?);
        let checksum = u32::from_le_bytes(read_array(reader)?);
        if length == 0 {
            let trailer: [u8; TRAILER_BYTES] = read_array(reader)?;
            let mut expected = BytesMut::with_capacity(TRAILER_BYTES);
            expected.put_u64_le(count);
            expected.put_u128_le(digest);
            if crc32fast::hash(&trailer) != checksum || expected[..] != trailer[..] {
                return Err(ImportError::Damaged("the trailer does not match the rows"));
            }
            return Ok(digest);
        }
        if length > FRAME_BYTES_MAX {
            return Err(ImportError::Damaged("a frame is too long"));
        }
        // The length is untrusted, so the buffer grows with the bytes that arrive.
        let mut frame = Vec::new();
        reader.by_ref().take(u64::from(length)).read_to_end(&mut frame)?;
        if frame.len() as u64 != u64::from(length) {
            return Err(ImportError::Damaged("it ends too early"));
        }
        if crc32fast::hash(&frame) != checksum {
            return Err(ImportError::Damaged("a frame's checksum"));
        }
        let found = read_frame(&Bytes::from(frame), group)?;
        for (key, value) in &found {
            // A duplicate item would count twice in the digest but be stored once.
            if *key <= last {
                return Err(ImportError::Damaged("the rows are not in order"));
            }
            if !counts(key) || key.len() > KEY_BYTES_MAX || (version == OF_CONTENT && !content::is_item(key))
            {
                return Err(ImportError::Damaged("a row that no snapshot holds"));
            }
            last.clear();
            last.extend_from_slice(key);
            count += 1;
            digest = digest.wrapping_add(state.sum(key, value));
        }
        items(found)?;
    }
}

fn read_frame(frame: &Bytes, group: GroupId) -> Result<Vec<Item>, ImportError> {
    let (mut items, mut at) = (Vec::new(), 0);
    while at < frame.len() {
        let parse = || {
            let (lengths, rest) = frame[at..].split_first_chunk::<8>()?;
            let key_bytes = u32::from_le_bytes(*lengths[..4].first_chunk()?) as usize;
            let value_bytes = u32::from_le_bytes(*lengths[4..].first_chunk()?) as usize;
            let key = rest.get(..key_bytes)?;
            rest.get(key_bytes..key_bytes.checked_add(value_bytes)?)?;
            Some((key, value_bytes))
        };
        let (key, value_bytes) = parse().ok_or(ImportError::Damaged("a row is cut"))?;
        let value_at = at + 8 + key.len();
        items.push(([&group_prefix(group)[..], key].concat(), frame.slice(value_at..value_at + value_bytes)));
        at = value_at + value_bytes;
    }
    Ok(items)
}

fn read_array<const N: usize>(reader: &mut impl Read) -> Result<[u8; N], ImportError> {
    let mut bytes = [0; N];
    reader.read_exact(&mut bytes).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => ImportError::Damaged("it ends too early"),
        _ => ImportError::Read(error),
    })?;
    Ok(bytes)
}
