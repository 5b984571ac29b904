//! Cuts a partition's snapshot at a timestamp, so that the files of a backup form a consistent state of the cluster.
//!
//! A snapshot has all versions, so it holds every earlier state too. It must have been taken after a reader at that timestamp was admitted
//! and had waited for the existing intents, or be [complete below](complete_below) the timestamp.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Read,
};

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::StoreError;
use kotoba_txn::Timestamp;

use crate::{
    model::{block::is_tombstone, command::Fingerprint},
    state::{
        content,
        guard::Defined,
        horizon::{Horizon, check_snapshot},
        level,
        rows::{
            self, CLOCK, GUARD, HELD, HORIZON, INTENT, KEY_PREFIX, LEVEL, NODE, OUT, OUTCOME, RECORD,
            SESSION, VersionItem,
        },
        session,
        single::Report,
        transaction::parse_clock,
    },
    transfer::snapshot::{self, ImportError},
};

/// What is left out of a snapshot.
#[derive(Debug, Default)]
pub struct Cut {
    /// The partition's clock.
    pub clock: Timestamp,
    /// The version of the constraints that the partition knows.
    pub constraints: u64,
    /// The partition's feature level.
    pub level: FeatureLevel,
    /// Present if versions were collected or erased.
    pub horizon: Option<Horizon>,
    /// Nodes whose state at the cut was erased. They stay in their earliest remaining versions, because their edges need them.
    pub erased_nodes: u64,
    /// Edges whose state at the cut was erased. They are left out, because their endpoints may be.
    pub erased_edges: u64,
    /// The timestamp of the cut. `None`: everything stays.
    below: Option<Timestamp>,
    /// The log index at which the clock reached the cut.
    invisible_from: Option<Index>,
    /// Outcomes of operations that are left out, and how many of them each client has: their retries execute again.
    outcomes: BTreeSet<Vec<u8>>,
    clients: BTreeMap<Vec<u8>, u32>,
}

impl Cut {
    /// Reads a whole snapshot.
    ///
    /// # Errors
    /// If the snapshot is damaged, or has lost versions that the cut needs.
    pub fn survey(
        group: GroupId,
        reader: &mut impl Read,
        below: Option<Timestamp>,
    ) -> Result<Self, ImportError> {
        let (mut cut, mut outcomes) = (Self { below, ..Self::default() }, Vec::new());
        snapshot::each_item(group, reader, |key, value| {
            if cut.level > FeatureLevel::FIRST {
                cut.level = cut.level.max(rows::level_of_item(&key, value).unwrap_or_default());
            }
            match rows::table_of(&key) {
                Some(OUTCOME) => {
                    // The outcomes of transaction entries belong to no client.
                    let outcome = value.get(size_of::<Fingerprint>()..).and_then(Report::decode);
                    let Some((Ok(receipt), report)) = outcome else { return Ok(()) };
                    // The clock, which decides for outcomes without a timestamp, comes later in the snapshot.
                    let timestamp = report.change.map(|_| report.number);
                    if below.is_some_and(|below| timestamp.is_none_or(|timestamp| timestamp >= below)) {
                        outcomes.push((key, receipt.index, timestamp));
                    }
                }
                Some(CLOCK) => {
                    cut.clock = parse_clock(value)?;
                    if cut.invisible_from.is_none() && below.is_some_and(|below| cut.clock >= below) {
                        cut.invisible_from = key.last_chunk().map(|index| Index(u64::from_be_bytes(*index)));
                    }
                }
                Some(LEVEL) => {
                    let unknown = StoreError::Damaged("its feature level is not known to this program");
                    cut.level = level::parse(value).ok_or(unknown)?;
                }
                Some(HORIZON) => {
                    let horizon = cut.horizon.insert(Horizon::parse(value)?);
                    below.map_or(Ok(()), |below| check_snapshot(horizon.oldest, below))?;
                }
                Some(GUARD) => cut.constraints = Defined::parse(value)?.guard.version,
                Some(table @ (NODE | OUT)) if let Some(below) = below => {
                    let item = VersionItem::parse(value)?;
                    if was_erased_below(below, &item)
                        && item.timestamp >= Some(below)
                        && !is_tombstone(item.block)
                    {
                        *(if table == NODE { &mut cut.erased_nodes } else { &mut cut.erased_edges }) += 1;
                    }
                }
                _ => {}
            }
            Ok(())
        })?;
        for (key, index, timestamp) in outcomes {
            if cut.is_later(index, timestamp) {
                let client = key.get(KEY_PREFIX..KEY_PREFIX + 16).unwrap_or_default();
                *cut.clients.entry(client.to_vec()).or_default() += 1;
                cut.outcomes.insert(key);
            }
        }
        Ok(cut)
    }

    /// How many versions of the surveyed snapshot are left out.
    ///
    /// # Errors
    /// If the snapshot is damaged.
    pub fn versions_left_out(&self, group: GroupId, reader: &mut impl Read) -> Result<u64, ImportError> {
        let mut count = 0;
        snapshot::each_item(group, reader, |key, value| {
            if content::split_key(&key).is_some() {
                count += u64::from(self.keep(&key, Bytes::copy_from_slice(value))?.is_none());
            }
            Ok(())
        })?;
        Ok(count)
    }

    fn is_later(&self, index: Index, timestamp: Option<Timestamp>) -> bool {
        match timestamp {
            Some(timestamp) => self.below.is_some_and(|below| timestamp >= below),
            None => self.invisible_from.is_some_and(|invisible_from| index >= invisible_from),
        }
    }

    /// What is left of an item.
    pub(crate) fn keep(&self, key: &[u8], value: Bytes) -> Result<Option<Bytes>, StoreError> {
        let Some(below) = self.below else { return Ok(Some(value)) };
        let stays = match (content::split_key(key), rows::table_of(key)) {
            (Some((_, index)), table) => {
                let item = VersionItem::parse(&value)?;
                outlives_cut(below, table, &item) || !self.is_later(index, item.timestamp)
            }
            (None, Some(INTENT | HELD | RECORD)) => false,
            (None, Some(OUTCOME)) => !self.outcomes.contains(key),
            (None, Some(SESSION)) if let Some(lost) = self.clients.get(&key[KEY_PREFIX..]) => {
                return session::row_without(&value, *lost).map(Some);
            }
            (None, _) => true,
        };
        Ok(stays.then_some(value))
    }
}

/// The earliest remaining version of an erased node stays, and so does a tombstone: edges need them, and they keep the generation.
pub(crate) fn outlives_cut(below: Timestamp, table: Option<u8>, item: &VersionItem<'_>) -> bool {
    was_erased_below(below, item) && (table == Some(NODE) || is_tombstone(item.block))
}

/// Whether the oldest version of an entity may have lost a predecessor below a timestamp.
fn was_erased_below(below: Timestamp, item: &VersionItem<'_>) -> bool {
    let created = item.origin.as_ref().and_then(|origin| origin.created);
    item.has_lost_predecessors() && created.is_none_or(|created| created < below)
}
