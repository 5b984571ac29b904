//! Writes records to a partition that is being loaded. It takes them from its founding until its next seal.
//!
//! Every version gets an explicit timestamp and a change row. The partition also adds up what the versions contribute to the digests
//! of their sources.

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index, Position};
use kotoba_store::graph_store::{Batch, GraphStore, StoreError};
use kotoba_txn::Timestamp;

use crate::state::{
    changes::Activation,
    digest::row_sum,
    horizon::Horizon,
    layout, level,
    rows::{self, Applied},
    seal::Seal,
};

/// The row of the sum, which only a partition that is being loaded has.
pub(crate) fn key(group: GroupId) -> Vec<u8> {
    rows::key(group, rows::SEAL, &[b"l"])
}

pub(crate) fn parse(row: &[u8]) -> Result<u128, StoreError> {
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
    let activation = Activation { index: Index::ZERO, floor: Timestamp::ZERO };
    let (batch, digest) = first_rows(group, position, activation, &Horizon::default(), 0);
    store.commit(batch).map(|()| digest)
}

/// The rows that complete a target's first state, and its digest. `digest` is that of the rows that it has already.
pub(super) fn first_rows(
    group: GroupId,
    position: Position,
    activation: Activation,
    horizon: &Horizon,
    mut digest: u128,
) -> (Batch, u128) {
    let rows = [
        (level::key(group), level::row_with(FeatureLevel::COMMIT_IDS, Some(activation)).into()),
        (Seal::key(group), Seal::LOADING.encode()),
        (key(group), 0_u128.to_le_bytes().into()),
    ];
    let horizon = (*horizon != Horizon::default()).then(|| (Horizon::key(group), horizon.encode()));
    let mut batch = Batch::new();
    for (key, row) in rows.into_iter().chain(horizon) {
        digest = digest.wrapping_add(row_sum(&key, &row));
        batch.put(key, row);
    }
    batch.put(layout::key(group), layout::ROW);
    batch.put(Applied::key(group), Applied { position, digest }.encode());
    (batch, digest)
}
