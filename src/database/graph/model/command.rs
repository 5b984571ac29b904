//! The encoding of a partition's log entries.
//!
//! The layout is `version 01 | kind | …`, with little-endian integers, 32-bit lengths and properties as a canonical DAG-CBOR map: see
//! `docs/internals/graph-format.md`. Decoding is strict: an accepted entry encodes to the same bytes, so a fingerprint of the bytes
//! identifies the operation.

use std::collections::BTreeSet;

use bytes::Bytes;
use kotoba_base::limits::{CLIENT_ID_BYTES_MAX, LABEL_BYTES_MAX, OPERATION_BYTES_MAX};

use crate::{
    Cid, Generation, Properties,
    model::{
        block::NodeBlock,
        dag_cbor::{DagCborError, Reader, Writer},
        operation::{Changes, GraphOperation, OperationError, check_label},
    },
};

pub(crate) const VERSION: u8 = 1;
const KIND_OPERATION: u8 = 0;
const KIND_VERIFY: u8 = 1;
/// Not a [`Command`]: see [`crate::state::level`].
pub(crate) const KIND_LEVEL: u8 = 2;
/// Not a [`Command`]: see [`crate::state::transaction`].
pub(crate) const KIND_TRANSACTION: u8 = 3;
/// A prefix of an operation: see [`crate::state::single`].
pub(crate) const KIND_EXTRAS: u8 = 4;
/// A prefix of a transaction's entry: see [`crate::state::guard`].
pub(crate) const KIND_COMMIT_HEADER: u8 = 5;
/// Defines a partition's constraints.
pub(crate) const KIND_DEFINE: u8 = 6;
/// A timestamp that the clock advances to, before any other entry. From feature level 9.
pub(crate) const KIND_ADVANCE: u8 = 7;
/// Collects or erases history.
pub(crate) const KIND_HISTORY: u8 = 8;
/// A `commit::Preamble` before an entry of another kind.
pub(crate) const KIND_PREAMBLE: u8 = 9;
/// See [`seal`](crate::state::seal).
pub(crate) const KIND_SEAL: u8 = 10;
/// See [`copy`](crate::transfer::copy).
pub(crate) const KIND_COPY: u8 = 11;
/// From feature level 10: an [`ImportEntry`](crate::apply::import::ImportEntry).
pub(crate) const KIND_IMPORT: u8 = 12;
const CREATE_NODE: u8 = 1;
const UPDATE_NODE: u8 = 2;
const DELETE_NODE: u8 = 3;
const CREATE_EDGE: u8 = 4;
const UPDATE_EDGE: u8 = 5;
const DELETE_EDGE: u8 = 6;

/// Identifies one comparison of the replicas' states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VerifyId(pub u64);

/// A client's sequence number. With the client id it is the key for deduplication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct RequestId(pub u64);

/// One entry of a partition's log.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// A change of the graph.
    Execute(Execute),
    /// A no-op at which the replicas capture their state for a comparison.
    Verify(VerifyId),
}

/// A change of the graph under its exactly-once session.
#[derive(Clone, Debug, PartialEq)]
pub struct Execute {
    /// The client's id.
    pub client_id: String,
    /// The client's sequence number.
    pub request_id: RequestId,
    /// The client has the responses to all requests below this one, so their outcomes may be dropped.
    pub acked_below: RequestId,
    /// The change.
    pub operation: GraphOperation,
}

/// A [`Command`] that borrows from its log entry.
pub(crate) enum Decoded<'e> {
    Execute(ExecuteRef<'e>),
    Verify(VerifyId),
}

/// An [`Execute`] that borrows from its log entry.
pub(crate) struct ExecuteRef<'e> {
    pub(crate) client_id: &'e str,
    pub(crate) request_id: RequestId,
    pub(crate) acked_below: RequestId,
    pub(crate) operation: OperationRef<'e>,
    encoded: &'e [u8],
}

impl ExecuteRef<'_> {
    pub(crate) fn fingerprint(&self) -> Fingerprint {
        fingerprint(self.encoded)
    }
}

/// An operation. A new node's block is stored verbatim, so it is borrowed from the entry.
pub(crate) enum OperationRef<'e> {
    Node(&'e [u8]),
    Other(GraphOperation),
}

impl<'e> OperationRef<'e> {
    fn decode_from(input: &mut Input<'e>) -> Result<Self, CommandError> {
        match input.byte()? {
            CREATE_NODE => {
                let block = input.bytes()?;
                if NodeBlock::check(block)?.is_some_and(|key| key.len() > LABEL_BYTES_MAX) {
                    return Err(CommandError::Limit);
                }
                Ok(Self::Node(block))
            }
            kind => GraphOperation::decode_from(kind, input).map(Self::Other),
        }
    }

    pub(crate) fn into_owned(self) -> GraphOperation {
        match self {
            Self::Node(block) => GraphOperation::CreateNode { block: Bytes::copy_from_slice(block) },
            Self::Other(operation) => operation,
        }
    }
}

/// Sixteen bytes of BLAKE3 of an operation, which distinguish a retry from another operation with the same id.
pub(crate) type Fingerprint = [u8; 16];

/// Why the bytes are not a command. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// Written by a later version.
    #[error("the command has version {0}, this program knows version {VERSION}")]
    Version(u8),
    /// An unknown kind of command or operation.
    #[error("unknown kind {0} of command or operation")]
    Kind(u8),
    /// The bytes end too early.
    #[error("the command ends too early")]
    Truncated,
    /// Bytes follow the end.
    #[error("bytes follow the command")]
    Trailing,
    /// Text that is not UTF-8.
    #[error("text of the command is not UTF-8")]
    Text,
    /// A block or properties are not canonical.
    #[error(transparent)]
    Block(#[from] DagCborError),
    /// A limit or rule of operations is broken.
    #[error("the command breaks a limit of operations")]
    Limit,
}

impl Command {
    /// A change under its session.
    ///
    /// # Errors
    /// If the client's id is too long.
    pub fn execute(
        client_id: impl Into<String>,
        request_id: RequestId,
        acked_below: RequestId,
        operation: GraphOperation,
    ) -> Result<Self, OperationError> {
        let client_id = client_id.into();
        if client_id.len() > CLIENT_ID_BYTES_MAX {
            return Err(OperationError::ClientIdTooLong(client_id.len()));
        }
        Ok(Self::Execute(Execute { client_id, request_id, acked_below, operation }))
    }

    /// The bytes that enter the log.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Verify(id) => {
                let mut out = vec![VERSION, KIND_VERIFY];
                out.extend_from_slice(&id.0.to_le_bytes());
                out.into()
            }
            Self::Execute(Execute { client_id, request_id, acked_below, operation }) => {
                operation.entry(client_id, *request_id, *acked_below)
            }
        }
    }

    /// Decodes a command.
    ///
    /// # Errors
    /// If the bytes are not exactly what [`Command::encode`] writes for an allowed command.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        Ok(match Decoded::of(bytes)? {
            Decoded::Verify(id) => Self::Verify(id),
            Decoded::Execute(ExecuteRef { client_id, request_id, acked_below, operation, .. }) => {
                let (client_id, operation) = (client_id.to_owned(), operation.into_owned());
                Self::Execute(Execute { client_id, request_id, acked_below, operation })
            }
        })
    }
}

impl<'e> Decoded<'e> {
    pub(crate) fn of(bytes: &'e [u8]) -> Result<Self, CommandError> {
        let mut input = Input { rest: bytes };
        let version = input.byte()?;
        if version != VERSION {
            return Err(CommandError::Version(version));
        }
        match input.byte()? {
            KIND_VERIFY => {
                let id = VerifyId(input.number()?);
                input.end()?;
                Ok(Self::Verify(id))
            }
            KIND_OPERATION => {
                let client_id = input.text(CLIENT_ID_BYTES_MAX)?;
                let request_id = RequestId(input.number()?);
                let acked_below = RequestId(input.number()?);
                if input.rest.len() > OPERATION_BYTES_MAX {
                    return Err(CommandError::Limit);
                }
                let encoded = input.rest;
                let operation = OperationRef::decode_from(&mut input)?;
                input.end()?;
                Ok(Self::Execute(ExecuteRef { client_id, request_id, acked_below, operation, encoded }))
            }
            other => Err(CommandError::Kind(other)),
        }
    }
}

/// The session header of an entry, with capacity for the payload.
pub(crate) fn session_bytes(
    kind: u8,
    client_id: &str,
    request_id: RequestId,
    acked_below: RequestId,
    body_bytes: usize,
) -> Vec<u8> {
    let mut out = Vec::with_capacity(64 + client_id.len() + body_bytes);
    out.extend_from_slice(&[VERSION, kind]);
    put_bytes(&mut out, client_id.as_bytes());
    out.extend_from_slice(&request_id.0.to_le_bytes());
    out.extend_from_slice(&acked_below.0.to_le_bytes());
    out
}

/// Prepends a prefix to an entry.
pub(crate) fn prefixed(kind: u8, prefix: &impl serde::Serialize, entry: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(32 + entry.len());
    out.extend_from_slice(&[VERSION, kind]);
    let mut out = postcard::serialize_with_flavor(prefix, out).expect("plain data always encodes");
    out.extend_from_slice(entry);
    out.into()
}

/// The inverse of [`prefixed`].
pub(crate) fn split_prefix<'e, T: serde::Deserialize<'e>>(
    kind: u8,
    entry: &'e [u8],
) -> Option<(T, &'e [u8])> {
    postcard::take_from_bytes(entry.strip_prefix(&[VERSION, kind])?).ok()
}

/// Splits an entry into its session header and its payload.
pub(crate) fn split_session(kind: u8, entry: &[u8]) -> Option<(&str, RequestId, RequestId, &[u8])> {
    let mut input = Input { rest: entry.strip_prefix(&[VERSION, kind])? };
    let client_id = input.text(CLIENT_ID_BYTES_MAX).ok()?;
    let (request_id, acked_below) = (input.number().ok()?, input.number().ok()?);
    Some((client_id, RequestId(request_id), RequestId(acked_below), input.rest))
}

/// Omits the target's generation, the last field of an edge operation: see [`GraphOperation::CreateEdge`].
fn fingerprint(operation: &[u8]) -> Fingerprint {
    let covered = match operation {
        [CREATE_EDGE | UPDATE_EDGE | DELETE_EDGE, ..] => &operation[..operation.len().saturating_sub(8)],
        _ => operation,
    };
    let mut fingerprint = Fingerprint::default();
    fingerprint.copy_from_slice(&blake3::hash(covered).as_bytes()[..16]);
    fingerprint
}

impl GraphOperation {
    /// The bytes of its [`Command`] under a session.
    #[doc(hidden)]
    pub fn entry(&self, client_id: &str, request_id: RequestId, acked_below: RequestId) -> Bytes {
        let mut out = session_bytes(KIND_OPERATION, client_id, request_id, acked_below, self.encoded_len());
        self.encode_into(&mut out);
        out.into()
    }

    /// Bytes of the encoded operation.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        match self {
            // Only the common case is computed; the others are rare enough to be encoded and measured.
            Self::CreateNode { block } => 5 + block.len(),
            Self::DeleteNode { .. } => 33,
            Self::DeleteEdge { .. } => 41,
            Self::UpdateNode { .. } | Self::CreateEdge { .. } | Self::UpdateEdge { .. } => {
                let mut out = Vec::with_capacity(256);
                self.encode_into(&mut out);
                out.len()
            }
        }
    }

    fn encode_into(&self, out: &mut Vec<u8>) {
        match self {
            Self::CreateNode { block } => {
                out.push(CREATE_NODE);
                put_bytes(out, block);
            }
            Self::UpdateNode { cid, changes } => put_update(out, UPDATE_NODE, cid, changes),
            Self::DeleteNode { cid } => put_cid(out, DELETE_NODE, cid),
            Self::UpdateEdge { cid, changes, target_generation } => {
                put_update(out, UPDATE_EDGE, cid, changes);
                out.extend_from_slice(&target_generation.0.to_le_bytes());
            }
            Self::DeleteEdge { cid, target_generation } => {
                put_cid(out, DELETE_EDGE, cid);
                out.extend_from_slice(&target_generation.0.to_le_bytes());
            }
            Self::CreateEdge { source, target, label, properties, target_generation } => {
                put_cid(out, CREATE_EDGE, source);
                out.extend_from_slice(target.digest());
                put_bytes(out, label.as_bytes());
                put_properties(out, properties);
                out.extend_from_slice(&target_generation.0.to_le_bytes());
            }
        }
    }

    fn decode_from(kind: u8, input: &mut Input<'_>) -> Result<Self, CommandError> {
        match kind {
            UPDATE_NODE => Ok(Self::UpdateNode { cid: input.cid()?, changes: input.changes()? }),
            DELETE_NODE => Ok(Self::DeleteNode { cid: input.cid()? }),
            UPDATE_EDGE => Ok(Self::UpdateEdge {
                cid: input.cid()?,
                changes: input.changes()?,
                target_generation: Generation(input.number()?),
            }),
            DELETE_EDGE => {
                Ok(Self::DeleteEdge { cid: input.cid()?, target_generation: Generation(input.number()?) })
            }
            CREATE_EDGE => {
                let (source, target) = (input.cid()?, input.cid()?);
                let label = input.text(LABEL_BYTES_MAX)?.to_owned();
                check_label(&label).map_err(|_| CommandError::Limit)?;
                let properties = input.properties()?;
                let target_generation = Generation(input.number()?);
                Ok(Self::CreateEdge { source, target, label, properties, target_generation })
            }
            other => Err(CommandError::Kind(other)),
        }
    }
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    let length = u32::try_from(bytes.len()).expect("every field is bounded by the size of an operation");
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(bytes);
}

fn put_cid(out: &mut Vec<u8>, tag: u8, cid: &Cid) {
    out.push(tag);
    out.extend_from_slice(cid.digest());
}

fn put_properties(out: &mut Vec<u8>, properties: &Properties) {
    let mut writer = Writer::with_capacity(256);
    writer.properties(properties).expect("an operation's properties were checked when it was made");
    put_bytes(out, &writer.finish());
}

fn put_update(out: &mut Vec<u8>, tag: u8, cid: &Cid, changes: &Changes) {
    put_cid(out, tag, cid);
    put_properties(out, &changes.set);
    let count = u32::try_from(changes.unset.len()).expect("names are bounded by the size of an operation");
    out.extend_from_slice(&count.to_le_bytes());
    for name in &changes.unset {
        put_bytes(out, name.as_bytes());
    }
}

struct Input<'a> {
    rest: &'a [u8],
}

impl<'a> Input<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], CommandError> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(CommandError::Truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], CommandError> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or(CommandError::Truncated)?;
        self.rest = rest;
        Ok(*taken)
    }

    fn byte(&mut self) -> Result<u8, CommandError> {
        self.array::<1>().map(|[byte]| byte)
    }

    fn number(&mut self) -> Result<u64, CommandError> {
        self.array().map(u64::from_le_bytes)
    }

    fn cid(&mut self) -> Result<Cid, CommandError> {
        self.array().map(Cid::from_digest)
    }

    fn count(&mut self) -> Result<u32, CommandError> {
        self.array().map(u32::from_le_bytes)
    }

    fn bytes(&mut self) -> Result<&'a [u8], CommandError> {
        let length = self.count()?;
        self.take(usize::try_from(length).map_err(|_| CommandError::Limit)?)
    }

    fn text(&mut self, bytes_max: usize) -> Result<&'a str, CommandError> {
        let bytes = self.bytes()?;
        if bytes.len() > bytes_max {
            return Err(CommandError::Limit);
        }
        std::str::from_utf8(bytes).map_err(|_| CommandError::Text)
    }

    fn properties(&mut self) -> Result<Properties, CommandError> {
        let mut reader = Reader::new(self.bytes()?);
        let properties = reader.properties()?;
        reader.end()?;
        Ok(properties)
    }

    fn changes(&mut self) -> Result<Changes, CommandError> {
        let set = self.properties()?;
        let count = self.count()?;
        let mut unset = BTreeSet::new();
        for _ in 0..count {
            let name = self.text(OPERATION_BYTES_MAX)?;
            let ordered = unset.last().is_none_or(|last: &String| last.as_str() < name);
            if !ordered || set.contains_key(name) {
                return Err(CommandError::Limit);
            }
            unset.insert(name.to_owned());
        }
        Ok(Changes { set, unset })
    }

    fn end(&self) -> Result<(), CommandError> {
        if self.rest.is_empty() { Ok(()) } else { Err(CommandError::Trailing) }
    }
}
