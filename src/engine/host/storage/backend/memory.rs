//! A log backend in memory.

use alloc::collections::BTreeMap;
use core::ops::RangeInclusive;

use bytes::Bytes;
use kotoba_storage::disk::DiskError;

use super::{LogBackend, LogChange, LogKey};

/// A [`LogBackend`] in memory, for tests. A clone is an independent copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemLogBackend {
    values: BTreeMap<LogKey, Bytes>,
    write_error: Option<DiskError>,
}

impl MemLogBackend {
    /// An empty backend.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes every write fail with this error and change nothing, until it is called with `None`.
    pub fn fail_writes(&mut self, error: Option<DiskError>) {
        self.write_error = error;
    }
}

impl LogBackend for MemLogBackend {
    fn write(&mut self, changes: &[LogChange]) -> Result<(), DiskError> {
        if let Some(error) = &self.write_error {
            return Err(error.clone());
        }
        for change in changes.iter().cloned() {
            match change {
                LogChange::Put(key, value) => _ = self.values.insert(key, value),
                LogChange::DeleteRange(keys) => self.values.extract_if(keys, |_, _| true).for_each(drop),
            }
        }
        Ok(())
    }

    fn read(
        &self,
        keys: RangeInclusive<LogKey>,
        visit: &mut dyn FnMut(LogKey, Bytes),
    ) -> Result<(), DiskError> {
        self.values.range(keys).for_each(|(key, value)| visit(*key, value.clone()));
        Ok(())
    }
}
