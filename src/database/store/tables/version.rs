//! A version: an immutable snapshot of the manifest that keeps its files on disk.

use std::{collections::BTreeMap, fs, sync::Arc};

use bytes::Bytes;

use super::{
    Error,
    files::{self, FileGuard, FileId, Files},
    filter::Probe,
    key::{GroupKey, family_of},
    manifest::{FileUsage, GroupRuns, Incarnation, Manifest},
    parity,
    writer::NewFiles,
};

#[derive(Clone, Debug)]
pub(super) struct Version {
    pub(super) manifest: Manifest,
    pub(super) files: Arc<Files>,
    guards: BTreeMap<FileId, Arc<FileGuard>>,
}

impl Version {
    pub(super) fn empty(files: &Arc<Files>) -> Self {
        Self { manifest: Manifest::default(), files: Arc::clone(files), guards: BTreeMap::new() }
    }

    /// Opens a locked directory, and removes the files that an interrupted flush or compaction has left.
    pub(super) fn open(directory: &std::path::Path, cache_bytes: u64) -> Result<Self, Error> {
        let (manifest, failed) = (Manifest::read(directory)?, Error::of_io("open"));
        // A killed process may have left the manifest's name unflushed, and the log is purged by what is found here.
        files::sync_directory(directory).map_err(&failed)?;
        for (id, path) in files::list(directory).map_err(&failed)? {
            if !manifest.files.contains_key(&id) {
                fs::remove_file(path).map_err(&failed)?;
            }
        }
        let files = Files::new(directory, manifest.next_id, cache_bytes);
        let guards = manifest.files.keys().map(|&id| (id, files.guard(id))).collect();
        Ok(Self { manifest, files, guards })
    }

    /// The version after a change of the manifest, which may refer to new files.
    pub(super) fn with(&self, new_files: &NewFiles, change: impl FnOnce(&mut Manifest)) -> Self {
        let mut next = self.clone();
        for (&id, (guard, bytes)) in new_files {
            next.manifest.files.insert(id, FileUsage { bytes: *bytes, ..FileUsage::default() });
            next.guards.insert(id, Arc::clone(guard));
        }
        change(&mut next.manifest);
        next.manifest.prune();
        next.manifest.next_id = self.files.next_id();
        next.guards.retain(|id, _| next.manifest.files.contains_key(id));
        next
    }

    /// The runs of a group, unless they belong to an earlier incarnation.
    pub(super) fn runs_of(&self, group: GroupKey, incarnation: &Incarnation) -> Option<&GroupRuns> {
        self.manifest.groups.get(&group).map(Arc::as_ref).filter(|runs| runs.incarnation == *incarnation)
    }

    /// The value of a key without its group prefix.
    pub(super) fn get(&self, group: &GroupRuns, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let Some(runs) = group.families.get(&family_of(key)) else { return Ok(None) };
        let probe = Probe::new(key);
        let found = runs.iter().find_map(|run| run.get(&self.files, key, probe).transpose()).transpose();
        found.map(Option::flatten).inspect_err(|error| group.incarnation.note(error))
    }

    pub(super) fn disk_bytes(&self) -> u64 {
        self.manifest.files.values().map(|file| parity::file_bytes(file.bytes)).sum()
    }

    /// Keeps these files on disk, but no others.
    pub(super) fn pin(&self, files: impl Iterator<Item = FileId>) -> Vec<Arc<FileGuard>> {
        files.map(|id| Arc::clone(&self.guards[&id])).collect()
    }
}
