//! A disk that outlives a failed attempt to open its log.

use kotoba_db_cluster::storage::wal::{Disk, DiskError, MemDisk, ReadDisk};

pub(super) struct Borrowed<'a>(pub(super) &'a mut MemDisk);

impl ReadDisk for Borrowed<'_> {
    fn read_at(&self, name: &str, offset: u64, into: &mut [u8]) -> Result<(), DiskError> {
        self.0.read_at(name, offset, into)
    }

    fn length(&self, name: &str) -> Result<u64, DiskError> {
        self.0.length(name)
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.0.list()
    }
}

impl Disk for Borrowed<'_> {
    fn create_zeroed(&mut self, name: &str, length: u64) -> Result<(), DiskError> {
        self.0.create_zeroed(name, length)
    }

    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.0.write_at(name, offset, bytes)
    }

    fn sync_data(&mut self, name: &str) -> Result<(), DiskError> {
        self.0.sync_data(name)
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        self.0.rename(from, to)
    }

    fn remove(&mut self, name: &str) -> Result<(), DiskError> {
        self.0.remove(name)
    }

    fn sync_dir(&mut self) -> Result<(), DiskError> {
        self.0.sync_dir()
    }
}
