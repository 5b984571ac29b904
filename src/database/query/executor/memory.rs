//! The memory of rows and pages that operators pass on.

use crate::{
    executor::Row,
    model::{
        error::Error,
        meter::{MemoryReservation, Meter, VALUE_BYTES, node_bytes, relationship_bytes},
        requests::Hop,
    },
};

/// Above this an estimate is replaced by a count, so that one large sample does not refuse a statement.
const ESTIMATE_BYTES_MAX: usize = 4 << 20;

/// Bytes of a batch that is held only briefly, estimated from a few of its items.
pub(super) fn estimate<T>(items: &[T], bytes: impl Fn(&T) -> usize) -> usize {
    if let [first, _, _, .., last] = items {
        let estimate = (bytes(first) + bytes(&items[items.len() / 2]) + bytes(last)) / 3 * items.len();
        if estimate <= ESTIMATE_BYTES_MAX {
            return estimate;
        }
    }
    items.iter().map(bytes).sum()
}

pub(crate) fn rows_bytes(rows: &[Row], meter: &Meter) -> usize {
    estimate(rows, |row| {
        row.overhead() + row.values.iter().map(|value| VALUE_BYTES + meter.size(value).bytes).sum::<usize>()
    })
}

pub(super) fn hops_bytes(hops: &[Hop]) -> usize {
    estimate(hops, |hop| {
        let node = node_bytes(&hop.node) / std::sync::Arc::strong_count(&hop.node);
        size_of::<Hop>() + relationship_bytes(&hop.relationship) + node
    })
}

impl Row {
    /// Charges a row that an operator retains.
    pub(super) fn retain(
        &self,
        holding: &mut MemoryReservation,
        operator: &str,
        meter: &Meter,
    ) -> Result<(), Error> {
        holding.retain(&self.values, self.overhead(), operator, meter)
    }

    /// Bytes beside its values, in a vector that may be half empty.
    fn overhead(&self) -> usize {
        2 * size_of::<Self>() + (self.values.capacity() - self.values.len()) * VALUE_BYTES
    }
}
