//! A second copy of the meta group's state, from feature level 10. A node that loses its graph store still knows which of its logs are
//! valid.
//!
//! The file has the state's bytes and their CRC-32. It is written before the node acts on a new map, so it is current or missing.

use std::{
    io::{self, Write},
    path::{Path, PathBuf},
};

use kotoba_base::level::FeatureLevel;
use kotoba_placement::MetaGroup;
use kotoba_runtime::fs::{self, File};

const NAME: &str = "map";

#[derive(Debug)]
pub(crate) struct MapFile {
    data_dir: PathBuf,
    /// The map epoch and the registers' version in the file.
    written: Option<(u64, u64)>,
}

impl MapFile {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self { data_dir: data_dir.to_owned(), written: None }
    }

    /// `None` if it is missing or damaged.
    pub(crate) fn read(&self) -> Option<MetaGroup> {
        let bytes = fs::read(self.data_dir.join(NAME)).ok()?;
        let (state, _) = bytes
            .split_last_chunk()
            .filter(|(state, checksum)| crc32fast::hash(state).to_le_bytes() == **checksum)?;
        MetaGroup::decode(state).ok()
    }

    /// Fails if an outdated file may be left.
    pub(crate) fn update(&mut self, meta: &MetaGroup) -> io::Result<()> {
        let version = Some((meta.state().map.epoch, meta.registers().version()));
        if meta.level() < FeatureLevel::COMMIT_IDS || version <= self.written {
            return Ok(());
        }
        let (path, state) = (self.data_dir.join(NAME), meta.encode());
        // Overwrite in place: the store has the state while this copy is torn.
        let written = fs::retry_on_fd_exhaustion(|| File::create(&path)).and_then(|mut file| {
            file.write_all(&[&state[..], &crc32fast::hash(&state).to_le_bytes()].concat())
                .and_then(|()| file.sync_all())
        });
        if let Err(error) = &written {
            tracing::warn!(
                "{} cannot be written, so the graph store has the only copy of the map: {error}",
                path.display()
            );
            if fs::exists(&path)? {
                fs::remove_file(&path)?;
            }
        }
        if std::mem::replace(&mut self.written, version).is_none() || written.is_err() {
            fs::retry_on_fd_exhaustion(|| File::open(&self.data_dir))?.sync_all()?;
        }
        Ok(())
    }
}
