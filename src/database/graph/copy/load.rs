//! Writes records to a partition that is being loaded. It takes them from its founding until its next seal.
//!
//! Every version gets an explicit timestamp and a change row. The partition also adds up what the versions contribute to the digests
//! of their sources.

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index, Position};
use kotoba_placement::database::SealEpoch;
use kotoba_store::graph_store::{Batch, GraphStore, StoreError};
use kotoba_txn::{Outcome, Timestamp};

use super::Record;
use crate::{
    Cid,
    changes::Activation,
    content,
    digest::{id_sum, row_sum, version_sum},
    guard::Defined,
    history::Sweep,
    layout, level,
    machine::Applying,
    overlay::Before,
    rows::{self, Applied, Creation, VersionItem, When},
    seal::Seal,
    session::Sessions,
    stored::{Builder, Stored},
};

/// The approximate number of rows that a version writes.
const ROWS_PER_RECORD: usize = 6;

/// The row of the sum, which only a partition that is being loaded has.
pub(super) fn key(group: GroupId) -> Vec<u8> {
    rows::key(group, rows::SEAL, &[b"l"])
}

pub(super) fn parse(row: &[u8]) -> Result<u128, StoreError> {
    row.try_into().map(u128::from_le_bytes).map_err(|_| StoreError::Damaged("the sum of a load"))
}

/// Gives a partition that a copy will fill its first state. Returns its digest.
///
/// # Errors
/// If the store fails.
pub fn create_target<S: GraphStore>(
    store: &S,
    group: GroupId,
    position: Position,
) -> Result<u128, StoreError> {
    let (level, activation) =
        (FeatureLevel::COMMIT_IDS, Activation { index: Index::ZERO, floor: Timestamp::ZERO });
    let (mut batch, mut digest) = (Batch::new(), 0_u128);
    for (key, row) in [
        (level::key(group), level::row_with(level, Some(activation)).into()),
        (Seal::key(group), Seal { epoch: SealEpoch::LOADING, timestamp: Timestamp::ZERO }.encode()),
        (key(group), 0_u128.to_le_bytes().into()),
    ] {
        digest = digest.wrapping_add(row_sum(&key, &row));
        batch.put(key, row);
    }
    batch.put(layout::key(group), layout::ROW);
    batch.put(Applied::key(group), Applied { position, digest }.encode());
    store.commit(batch).map(|()| digest)
}

impl Applying<'_> {
    pub(super) fn load(
        &mut self,
        sessions: &mut Sessions,
        records: Vec<Record>,
    ) -> Result<Outcome, StoreError> {
        let Some(row) = self.overlay.get(&key(self.group))? else { return Ok(Outcome::Refused) };
        let (mut sum, mut builder, mut outcome) = (parse(&row)?, Builder::new(self.group), Outcome::Done);
        (builder.activation, builder.horizon) = (self.activation, self.horizon.clone());
        self.overlay.reserve(records.len() * ROWS_PER_RECORD);
        for record in records {
            let Some(added) = self.load_record(sessions, &mut builder, record)? else {
                outcome = Outcome::Refused;
                break;
            };
            sum = sum.wrapping_add(added);
        }
        self.digest += builder.digest;
        self.overlay.replace(&key(self.group), &sum.to_le_bytes()).map(|()| outcome)
    }

    pub(crate) fn end_load(&mut self) -> Result<(), StoreError> {
        if let Some(row) = self.overlay.get(&key(self.group))? {
            self.overlay.remove(&key(self.group), Before::Value(row));
        }
        Ok(())
    }

    /// Returns what the record adds to the sum. `None`: it does not fit.
    fn load_record(
        &mut self,
        sessions: &mut Sessions,
        builder: &mut Builder,
        record: Record,
    ) -> Result<Option<u128>, StoreError> {
        match record {
            Record::Version { key, item, timestamp } => {
                let key = [&rows::group_prefix(self.group)[..], &key].concat();
                return self.load_version(builder, &key, &item.into(), timestamp);
            }
            Record::Horizon { oldest, unerased, fence } => {
                let horizon = &mut builder.horizon;
                (horizon.oldest, horizon.unerased) =
                    (horizon.oldest.max(oldest), horizon.unerased.max(unerased));
                (horizon.fence, horizon.sweep) = (horizon.fence.max(fence), Sweep::Done);
                self.horizon.clone_from(horizon);
                self.save_horizon()?;
            }
            Record::Constraints(row) => {
                let Ok(defined) = Defined::parse(&row) else { return Ok(None) };
                self.define(defined.guard)?;
            }
            Record::User(user, name) => {
                self.overlay.replace(&rows::key(self.group, rows::USER, &[&user]), name.as_bytes())?;
            }
            Record::NextId(serial) => self.raise_next_id(serial),
            Record::Session(copy) => {
                return Ok(sessions.merge(&mut self.overlay, &copy, self.index)?.then_some(0));
            }
        }
        Ok(Some(0))
    }

    fn load_version(
        &mut self,
        builder: &mut Builder,
        key: &[u8],
        row: &Bytes,
        timestamp: Timestamp,
    ) -> Result<Option<u128>, StoreError> {
        let place = content::split_key(key).filter(|(_, index)| *index < self.index);
        let Some(((entity, index), mut item)) = place.zip(VersionItem::parse(row).ok()) else {
            return Ok(None);
        };
        let Some(identity) = entity.last_chunk().copied().map(Cid::from_digest) else { return Ok(None) };
        if builder.last().is_none_or(|last| last.key != entity) {
            builder.last = Stored::edge_at(identity, entity.to_vec(), |key| self.overlay.peek(key))?;
        }
        if let Some(last) = &mut builder.last {
            item.id = None;
            // An erased node gets its key back when it is created again.
            let key = item.origin.take().and_then(|origin| origin.key);
            if let Some(key) = key.filter(|_| last.head.is_truncated && last.head.key.is_none()) {
                last.set_key(self.group, key, &mut self.overlay);
            }
            if last.head.index >= index {
                return Ok(Some(0));
            }
        }
        let (original, block) = (item.when(index), row.slice_ref(item.block));
        // The builder reads no row, so an error is one of the record.
        let taken = builder.take_version(
            entity,
            item.origin,
            Creation { when: When { timestamp: Some(timestamp), ..original }, id: item.id },
            block,
            &mut self.overlay,
        );
        Ok(taken
            .ok()
            .and(builder.last())
            .map(|last| version_sum(last.version(), original).wrapping_add(id_sum(entity, item.id))))
    }
}
