//! Temporary files for statements whose rows do not fit in memory. They have no names, so a crash leaves none behind.

use std::{
    fs::File,
    io::Write as _,
    os::unix::fs::FileExt as _,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use kotoba_query::{Error, Failure, TemporaryFile, TemporaryFiles};
use kotoba_runtime::fs;

/// The temporary files of one node, in its data directory. Clones share the bound.
#[derive(Clone, Debug)]
pub struct SpillDirectory {
    path: Arc<PathBuf>,
    /// Free bytes that the log and the store need.
    reserve_bytes: u64,
    bytes_max: u64,
    bytes: Arc<AtomicU64>,
}

#[derive(Debug)]
struct SpillFile {
    file: File,
    bytes: u64,
    directory: SpillDirectory,
}

impl SpillDirectory {
    pub fn new(path: PathBuf, reserve_bytes: u64, bytes_max: u64) -> Self {
        Self { path: Arc::new(path), reserve_bytes, bytes_max, bytes: Arc::default() }
    }

    fn failure(&self, problem: impl std::fmt::Display) -> Failure {
        let message = format!(
            "The statement's rows fit neither in its memory nor in temporary files in {}: {problem}. Sort or group fewer rows, \
             or raise --statement-memory.",
            self.path.display()
        );
        Failure { code: Error::MEMORY, message }
    }
}

impl TemporaryFiles for SpillDirectory {
    fn create(&self) -> Result<Box<dyn TemporaryFile>, Failure> {
        let file = tempfile::tempfile_in(&*self.path).map_err(|error| self.failure(error))?;
        Ok(Box::new(SpillFile { file, bytes: 0, directory: self.clone() }))
    }
}

impl TemporaryFile for SpillFile {
    fn append(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let (directory, more) = (&self.directory, bytes.len() as u64);
        self.bytes += more;
        let total = directory.bytes.fetch_add(more, Relaxed) + more;
        if total > directory.bytes_max {
            return Err(directory.failure(format!("they may take {} MiB", directory.bytes_max >> 20)));
        }
        // Half of the free space stays free.
        if fs::free_bytes(&directory.path)
            .is_ok_and(|free| total > free.saturating_sub(directory.reserve_bytes))
        {
            return Err(directory.failure("the disk has too little room"));
        }
        self.file.write_all(bytes).map_err(|error| directory.failure(error))
    }

    fn read_at(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), Failure> {
        self.file.read_exact_at(buffer, offset).map_err(|error| self.directory.failure(error))
    }
}

impl Drop for SpillFile {
    fn drop(&mut self) {
        self.directory.bytes.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_share_one_bound_and_leave_the_reserve() {
        let directory = tempfile::tempdir().unwrap();
        let files = SpillDirectory::new(directory.path().to_owned(), 0, 5);
        let (mut first, mut read) = (files.create().unwrap(), [0; 2]);
        first.append(b"abcd").unwrap();
        first.read_at(1, &mut read).unwrap();
        assert_eq!(&read, b"bc");
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
        assert_eq!(files.create().unwrap().append(b"ef").unwrap_err().code, Error::MEMORY);
        drop(first);
        files.create().unwrap().append(b"efghi").unwrap();
        let full = SpillDirectory::new(directory.path().to_owned(), u64::MAX, 5);
        assert!(full.create().unwrap().append(b"a").unwrap_err().message.contains("too little room"));
    }
}
