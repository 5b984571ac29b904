//! Locks a store's directory, and creates a store in it from sorted rows.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use super::{
    Error, TablesOptions,
    files::{self, Files},
    key::{Family, GroupKey, family_of},
    manifest::{self, Manifest},
    run::Run,
    version::Version,
    writer::Writer,
};

const LOCK_FILE: &str = "lock";
/// Attempts to take a held lock. Together they last longer than a request may take.
const LOCK_ATTEMPTS: u32 = 300;
const LOCK_PAUSE: Duration = Duration::from_millis(20);
/// Tables of format 1 that a migration could not read completely.
pub(crate) const DAMAGED: &str = "damaged";

/// A locked directory.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) path: PathBuf,
    _lock: File,
}

impl Directory {
    /// Locks the directory of a store, and creates it if necessary.
    #[expect(clippy::disallowed_methods, reason = "tables are opened on a blocking thread")]
    pub(crate) fn lock(path: &Path) -> Result<Self, Error> {
        let lock = || {
            fs::create_dir_all(path)?;
            let lock = File::create(path.join(LOCK_FILE))?;
            // A node that was stopped in this process keeps the store until its last tasks have ended.
            for _ in 0..LOCK_ATTEMPTS {
                match lock.try_lock() {
                    Ok(()) => return Ok(Self { path: path.into(), _lock: lock }),
                    Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
                    Err(TryLockError::Error(error)) => return Err(error),
                }
            }
            Err(io::Error::other("it is open elsewhere"))
        };
        lock().map_err(Error::of_io("open"))
    }

    /// Whether it has a store, even a damaged one.
    pub(crate) fn has_store(&self) -> Result<bool, Error> {
        let has = |name| fs::exists(self.path.join(name));
        let find =
            || Ok(has(manifest::FILE)? || !has(manifest::NEXT_FILE)? && !files::list(&self.path)?.is_empty());
        find().map_err(Error::of_io("open"))
    }

    pub(super) fn sync_parent(&self) -> Result<(), Error> {
        let parent = self.path.parent().filter(|parent| !parent.as_os_str().is_empty());
        parent.map_or(Ok(()), files::sync_directory).map_err(Error::of_io("open"))
    }
}

/// Creates a store from rows in key order. Each row is written once. Until [`Self::finish`] succeeds, the directory has no store.
pub(crate) struct StoreBuilder<'d> {
    directory: &'d Directory,
    files: Arc<Files>,
    writer: Writer,
    runs: Vec<(GroupKey, Family, Arc<Run>)>,
    current: Option<(GroupKey, Family)>,
}

impl<'d> StoreBuilder<'d> {
    /// Removes any store from the directory.
    pub(crate) fn new(directory: &'d Directory, options: &TablesOptions) -> Result<Self, Error> {
        let path = &directory.path;
        let clear = || {
            File::create(path.join(manifest::NEXT_FILE))?;
            if fs::exists(path.join(manifest::FILE))? {
                fs::remove_file(path.join(manifest::FILE))?;
            }
            files::sync_directory(path)?;
            files::list(path)?.into_iter().try_for_each(|(_, file)| fs::remove_file(file))
        };
        clear().map_err(Error::of_io("write"))?;
        let files = Files::new(path, 1, 0);
        let writer = Writer::new(&files, options.bloom_bits_per_row);
        Ok(Self { directory, files, writer, runs: Vec::new(), current: None })
    }

    pub(crate) fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        let group = GroupKey::of(key);
        let family = Some((group, family_of(group.strip(key))));
        if family != self.current {
            assert!(family > self.current, "the keys of a new store ascend");
            self.end_run()?;
            self.current = family;
        }
        self.writer.add(group.strip(key), Some(value))
    }

    fn end_run(&mut self) -> Result<(), Error> {
        let run = self.current.zip(self.writer.end_run(0, 0)?);
        self.runs.extend(run.map(|((group, family), run)| (group, family, run)));
        Ok(())
    }

    /// Makes the store durable, without the groups that have one of the `omitted` prefixes.
    pub(crate) fn finish(mut self, omitted: &[Vec<u8>]) -> Result<(), Error> {
        self.end_run()?;
        let version = Version::empty(&self.files).with(&self.writer.finish()?, |manifest| {
            for (group, family, run) in self.runs {
                if omitted.iter().any(|omitted| omitted == group.as_slice()) {
                    manifest.retire(group, &run, |_| false);
                } else {
                    manifest.groups.entry(group).or_default();
                    manifest.runs_mut(group, family).push(run);
                }
            }
        });
        version.manifest.prepare(&self.directory.path).map_err(Error::of_io("write"))?;
        self.files.close();
        Manifest::commit(&self.directory.path).map_err(Error::of_io("write"))?;
        self.directory.sync_parent()
    }
}
