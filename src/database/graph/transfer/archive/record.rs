//! The records of an archive. They do not depend on partitions.

use kotoba_store::graph_store::StoreError;
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    Block, Cid, Generation, VersionBlock,
    model::block::is_initial_version,
    state::{commit::Stamp, rows},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    Version(Version),
    /// The key and name of a user whom versions refer to.
    User(u64, String),
    /// The oldest version that an erasure has left of an entity.
    Survivor(Version),
    /// An erased entity has no version left below this timestamp.
    Absent(Cid, Timestamp),
    /// An entity's versions up to this log index were removed between two pages.
    Removed(Cid, u64),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The key of the entity's row, without its group.
    #[serde(with = "serde_bytes")]
    pub entity: Vec<u8>,
    pub index: u64,
    pub timestamp: Timestamp,
    pub(crate) stamp: Option<Stamp>,
    /// The entity had no first block when this version was read. Then `key` is its key.
    pub is_truncated: bool,
    pub key: Option<String>,
    /// An edge's endpoints, unless the block has them.
    pub(crate) endpoints: Option<Endpoints>,
    #[serde(with = "serde_bytes")]
    pub block: Vec<u8>,
    /// The entity's stored numeric id. In an archive it precedes the record, after [`ID_TAG`].
    #[serde(skip)]
    pub id: Option<i64>,
}

/// No variant of [`Record`] has this number.
const ID_TAG: u8 = 127;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoints {
    pub target: Cid,
    pub source_generation: u64,
    pub target_generation: u64,
}

/// A version's place in the history of its entity.
#[derive(Clone, Copy, Debug)]
pub struct Outline {
    pub previous: Option<Cid>,
    pub generation: u64,
    pub is_deletion: bool,
    pub endpoints: Option<Endpoints>,
}

impl Record {
    pub fn append_to(&self, out: &mut Vec<u8>) {
        if let Self::Version(Version { id: Some(id), .. }) | Self::Survivor(Version { id: Some(id), .. }) =
            self
        {
            out.push(ID_TAG);
            rows::put_varint(out, id.cast_unsigned());
        }
        postcard::to_extend(self, out).expect("plain data always encodes");
    }

    /// Decodes consecutive records.
    pub fn decode_all(mut bytes: &[u8]) -> impl Iterator<Item = Result<Self, StoreError>> {
        std::iter::from_fn(move || {
            let decoded = (!bytes.is_empty()).then(|| Self::split(bytes))?;
            bytes = decoded.as_ref().map_or(&[], |(_, rest)| rest);
            Some(decoded.map(|(record, _)| record).ok_or(StoreError::Damaged("an archived record")))
        })
    }

    fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let Some(tagged) = bytes.strip_prefix(&[ID_TAG]) else {
            return postcard::take_from_bytes(bytes).ok();
        };
        let ((id, mut record), rest) = postcard::take_from_bytes::<(u64, Self)>(tagged).ok()?;
        let (Self::Version(version) | Self::Survivor(version)) = &mut record else { return None };
        version.id = Some(i64::try_from(id).ok()?);
        Some((record, rest))
    }
}

impl Version {
    /// For an entity's oldest version: whether there were earlier ones.
    pub fn has_lost_predecessors(&self) -> bool {
        self.is_truncated && !is_initial_version(&self.block)
    }

    /// The node itself, or the source of the edge. A restore refuses a key that is too short to have one.
    pub fn node(&self) -> Cid {
        Cid::from_digest(self.entity.get(1..).and_then(<[u8]>::first_chunk).copied().unwrap_or_default())
    }

    pub fn identity(&self) -> Cid {
        Cid::from_digest(self.entity.last_chunk().copied().unwrap_or_default())
    }

    /// # Errors
    /// If the block is damaged.
    pub fn outline(&self) -> Result<Outline, StoreError> {
        let first =
            Outline { previous: None, generation: Generation::FIRST.0, is_deletion: false, endpoints: None };
        Ok(match Block::outline(&self.block).map_err(|_| StoreError::Damaged("an archived block"))? {
            Block::Node(_) => first,
            Block::Edge(edge) => {
                let (source_generation, target_generation) =
                    (edge.source_generation.0, edge.target_generation.0);
                Outline {
                    endpoints: Some(Endpoints { target: edge.target, source_generation, target_generation }),
                    ..first
                }
            }
            Block::Version(later) => Outline {
                previous: Some(later.previous).filter(|previous| *previous != VersionBlock::NO_PREVIOUS),
                generation: later.generation.0,
                is_deletion: later.deleted,
                endpoints: self.endpoints,
            },
        })
    }
}
