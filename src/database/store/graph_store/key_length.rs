//! Guards for the stores on disk, whose engine panics at keys above 65,535 bytes, in look-ups and range bounds too.

use std::borrow::Cow;

use super::{Batch, KeyRange, StoreError};

/// The longest key; a store may add a prefix of its own.
pub(super) const KEY_BYTES_MAX: usize = 65_500;

/// Whether a store can hold a key.
pub(super) fn fits(key: &[u8]) -> bool {
    key.len() <= KEY_BYTES_MAX
}

/// Refuses a batch with a key that is too long.
pub(super) fn check(batch: &Batch) -> Result<(), StoreError> {
    let Some(change) = batch.changes().find(|change| !fits(change.key)) else { return Ok(()) };
    let cause = format!("a key has {} bytes, {KEY_BYTES_MAX} are possible", change.key.len());
    Err(StoreError::Io { action: "write", cause })
}

/// A range of the same storable keys whose bounds fit. `None` if it is empty.
pub(super) fn clamp(range: &KeyRange) -> Option<Cow<'_, KeyRange>> {
    // The first storable key from a bound on.
    let round_up = |bound: &[u8]| {
        if fits(bound) { Some(bound.to_vec()) } else { KeyRange::prefix(&bound[..KEY_BYTES_MAX]).end }
    };
    let range = if fits(&range.start) && range.end.as_deref().is_none_or(fits) {
        Cow::Borrowed(range)
    } else {
        Cow::Owned(KeyRange { start: round_up(&range.start)?, end: range.end.as_deref().and_then(round_up) })
    };
    (!range.is_empty()).then_some(range)
}
