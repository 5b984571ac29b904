//! What a copy carries, independent of partitions, and the log entries that bring it to the targets.

use std::collections::BTreeMap;

use bytes::Bytes;
use kotoba_consensus::raft::Index;
use kotoba_placement::{PartitionId, partition_of};
use kotoba_store::graph_store::StoreError;
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use super::{CopyEntry, PAGE_BYTES};
use crate::{
    Cid,
    state::{
        content,
        guard::{ConstraintSet, Defined},
        horizon::Horizon,
        numeric_id,
        rows::{self, KEY_PREFIX, VersionItem},
        session::SessionCopy,
    },
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// A version as a snapshot has it, without the group in its key. It may lack a timestamp of its own.
    Version {
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        #[serde(with = "serde_bytes")]
        item: Vec<u8>,
        timestamp: Timestamp,
    },
    Horizon {
        oldest: Timestamp,
        unerased: Timestamp,
        fence: Timestamp,
    },
    /// The row of the constraints.
    Constraints(Vec<u8>),
    User([u8; 8], String),
    Session(SessionCopy),
    /// The serial number of a source's next numeric id.
    NextId(u64),
}

impl Record {
    /// The record that defines constraints in a target, unless that has later ones.
    pub fn constraints(constraints: ConstraintSet) -> Self {
        Self::Constraints(Defined::row(constraints))
    }

    /// The record of a snapshot's item, unless that belongs to a session or to its partition. `clock_at` gives the clock at a log index.
    ///
    /// # Errors
    /// If the item is damaged, or `clock_at` fails.
    pub fn of_item(
        key: &[u8],
        value: &[u8],
        clock_at: impl FnOnce(Index) -> Result<Timestamp, StoreError>,
    ) -> Result<Option<Self>, StoreError> {
        if let Some((_, index)) = content::split_key(key) {
            let timestamp = VersionItem::parse(value)?.timestamp.map_or_else(|| clock_at(index), Ok)?;
            return Ok(Some(Self::Version {
                key: key[KEY_PREFIX - 1..].to_vec(),
                item: value.to_vec(),
                timestamp,
            }));
        }
        Ok(match rows::table_of(key) {
            Some(rows::HORIZON) => {
                let Horizon { oldest, unerased, fence, .. } = Horizon::parse(value)?;
                Some(Self::Horizon { oldest, unerased, fence })
            }
            Some(rows::NEXT_ID) => Some(Self::NextId(numeric_id::parse_next(value)?)),
            Some(rows::GUARD) => Some(Self::Constraints(value.to_vec())),
            Some(rows::USER) => {
                let user = key[KEY_PREFIX..].try_into().ok().zip(String::from_utf8(value.to_vec()).ok());
                Some(user.map(|(key, name)| Self::User(key, name)).ok_or(StoreError::Damaged("a user"))?)
            }
            _ => None,
        })
    }

    /// Its approximate encoded size.
    pub fn bytes(&self) -> usize {
        16 + match self {
            Self::Version { key, item, .. } => key.len() + item.len(),
            Self::Horizon { .. } | Self::NextId(_) => 16,
            Self::Constraints(row) => row.len(),
            Self::User(_, name) => name.len(),
            Self::Session(copy) => {
                copy.client_id.len() + copy.outcomes.iter().map(|(_, row)| 8 + row.len()).sum::<usize>()
            }
        }
    }
}

/// Records on their way to the partitions of a target.
#[derive(Debug)]
pub struct Entries {
    targets: u32,
    /// A key's partition is its hash modulo the count, so a source shares keys only with the targets that equal it modulo this.
    classes: u32,
    /// For each target: its entries, with their sizes.
    batches: BTreeMap<PartitionId, Vec<(Vec<Record>, usize)>>,
}

impl Entries {
    /// For a copy between so many partitions.
    pub fn new(sources: u32, targets: u32) -> Self {
        let classes = (1..=targets)
            .rfind(|divisor| sources.is_multiple_of(*divisor) && targets.is_multiple_of(*divisor));
        Self { targets, classes: classes.unwrap_or(1), batches: BTreeMap::new() }
    }

    /// A version goes to the partition of its node, and anything else wherever the source's keys go.
    pub fn add(&mut self, source: PartitionId, record: Record) {
        if let Record::Version { key, .. } = &record {
            // The target refuses a key that is too short.
            let node = key.get(1..).and_then(<[u8]>::first_chunk).copied().unwrap_or_default();
            return self.push(partition_of(&Cid::from_digest(node).to_bytes(), self.targets), record);
        }
        for target in (source.0 % self.classes..self.targets).step_by(self.classes as usize) {
            self.push(PartitionId(target), record.clone());
        }
    }

    /// The entries of each target, which it must apply in their order.
    pub fn encode(self) -> Vec<(PartitionId, Vec<Bytes>)> {
        let encode = |(records, _)| CopyEntry::Load(records).encode();
        self.batches
            .into_iter()
            .map(|(target, batches)| (target, batches.into_iter().map(encode).collect()))
            .collect()
    }

    fn push(&mut self, target: PartitionId, record: Record) {
        let (batches, bytes) = (self.batches.entry(target).or_default(), record.bytes());
        match batches.last_mut().filter(|(_, size)| size + bytes <= bound!(2 * PAGE_BYTES, 1024)) {
            Some((records, size)) => {
                records.push(record);
                *size += bytes;
            }
            None => batches.push((vec![record], bytes)),
        }
    }
}
