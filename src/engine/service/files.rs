//! Small files in the snapshot directory: a postcard value and its CRC-32, replaced as a whole.

use alloc::vec::Vec;
use core::mem;

use kotoba_storage::disk::{DiskError, ReadDisk};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    serialized::{decode, to_vec},
    wire::verify_checksum,
};

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = to_vec(value);
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

/// `None` if there is no such file.
pub(crate) fn read<V: DeserializeOwned>(disk: &dyn ReadDisk, name: &str) -> Result<Option<V>, DiskError> {
    let bytes = match disk.read_file(name) {
        Err(DiskError::NotFound) => return Ok(None),
        bytes => bytes?,
    };
    let contents = verify_checksum(&bytes).ok_or_else(|| DiskError::Failed("wrong checksum".into()))?;
    decode(contents).map(Some).map_err(DiskError::Failed)
}

/// Keeps one write of a file in flight at a time.
#[derive(Debug, Default)]
pub(crate) struct Writer {
    pub(crate) is_dirty: bool,
    is_writing: bool,
    has_failed: bool,
}

impl Writer {
    /// Whether a write must begin now.
    pub(crate) fn begin(&mut self) -> bool {
        let is_due = self.is_dirty && !self.is_writing;
        if is_due {
            (self.is_dirty, self.is_writing) = (false, true);
        }
        is_due
    }

    /// Records a write's result. Returns only the first of consecutive errors.
    pub(crate) fn end(&mut self, result: &Result<(), DiskError>) -> Option<DiskError> {
        self.is_writing = false;
        let had_failed = mem::replace(&mut self.has_failed, result.is_err());
        result.clone().err().filter(|_| !had_failed)
    }

    pub(crate) fn retry(&mut self) {
        self.is_dirty |= self.has_failed;
    }
}
