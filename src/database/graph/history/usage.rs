//! Measures what a partition's history occupies, in bounded steps.

use std::ops::ControlFlow;

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};

use crate::state::rows::{self, CHANGE, HISTORY, RETIRED, SHARED, VERSION};

/// The bytes that one step reads.
const STEP_BYTES: u64 = 1 << 20;

/// What history occupies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Superseded versions.
    pub versions: u64,
    /// The rows that exist only for history, before compression.
    pub bytes: u64,
}

/// A measurement in progress. Its steps may use different views.
#[derive(Debug)]
pub struct UsageScan {
    ranges: Vec<KeyRange>,
    usage: Usage,
}

impl UsageScan {
    /// A measurement of one partition.
    #[must_use]
    pub fn new(group: GroupId) -> Self {
        let tables = [HISTORY, VERSION, SHARED, CHANGE, RETIRED];
        Self {
            ranges: tables.map(|table| KeyRange::prefix(&rows::key(group, table, &[]))).into(),
            usage: Usage::default(),
        }
    }

    /// Reads some rows. Returns the result after the last one.
    ///
    /// # Errors
    /// If the store fails.
    pub fn step(&mut self, view: &dyn ReadView) -> Result<Option<Usage>, StoreError> {
        let (usage, mut last) = (&mut self.usage, None);
        let end = usage.bytes + STEP_BYTES;
        while let Some(range) = self.ranges.pop() {
            view.scan(&range, Order::Ascending, &mut |key, row| {
                usage.versions += u64::from(rows::table_of(key) == Some(HISTORY));
                usage.bytes += (key.len() + row.len()) as u64;
                last = (usage.bytes >= end).then(|| key.to_vec());
                if last.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            if let Some(last) = last {
                self.ranges.push(range.after(&last));
                return Ok(None);
            }
        }
        Ok(Some(self.usage))
    }
}
