//! A disk from outside its node: what the worst power loss would leave, and changes to its files.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use kotoba_db_cluster::storage::wal::MemDisk;
use madsim::task::NodeId;

use super::{Disks, Fate, Machine};

pub(in super::super) const LOG_DIR: &str = "/data/wal";
pub(in super::super) const MAP_FILE: &str = "/data/map";
pub(in super::super) const SNAPSHOT_DIR: &str = "/data/snapshots";

fn name_in<'a>(directory: &str, path: &'a Path) -> Option<&'a str> {
    path.strip_prefix(directory).ok()?.to_str()
}

impl Disks {
    /// The names of the files in a directory.
    pub(in super::super) fn names(&self, node: NodeId, directory: &str) -> Vec<String> {
        self.with(node, |machine| {
            machine.names.keys().filter_map(|path| name_in(directory, path)).map(str::to_owned).collect()
        })
    }

    /// The `wanted` files of the log, with nothing that is not flushed.
    pub(in super::super) fn log_image(&self, node: NodeId, wanted: impl Fn(&str) -> bool) -> MemDisk {
        let mut image = MemDisk::new();
        self.with(node, |machine| {
            for (path, inode) in machine.durable_names() {
                let Some(name) = name_in(LOG_DIR, &path).filter(|name| wanted(name)) else { continue };
                let mut contents = machine.files[&inode].clone();
                contents.crash(|| Fate::Lost);
                let mut bytes = vec![0; usize::try_from(contents.length()).expect("it is in memory")];
                if contents.read(0, &mut bytes).is_some() {
                    image.put(name, bytes);
                }
            }
        });
        image
    }

    /// A file outside the directory `except` that has some bytes.
    pub(in super::super) fn find_file(
        &self,
        node: NodeId,
        except: &str,
        has: impl Fn(&[u8]) -> bool,
    ) -> Option<String> {
        self.with(node, |machine| {
            let mut files = machine.names.iter().filter(|(path, _)| !path.starts_with(except));
            let found = files.find(|(_, inode)| {
                let contents = &machine.files[inode];
                let mut bytes = vec![0; usize::try_from(contents.length()).expect("it is in memory")];
                contents.read(0, &mut bytes).is_some() && has(&bytes)
            });
            found.map(|(path, _)| path.display().to_string())
        })
    }

    /// Whether a file survives any crash as it is.
    pub(in super::super) fn is_durable(&self, node: NodeId, path: &Path) -> bool {
        self.with(node, |machine| {
            machine.names.get(path).is_some_and(|inode| {
                machine.files[inode].is_synced() && machine.durable_names().get(path) == Some(inode)
            })
        })
    }

    /// The operating system writes back all that a killed process left in the page cache.
    pub(in super::super) fn write_back(&self, node: NodeId) {
        self.with(node, |machine| machine.lose_power(&mut || Fate::Kept));
    }

    /// Flips a bit in a file of the log.
    pub(in super::super) fn flip(&self, node: NodeId, name: &str, offset: usize) {
        self.with(node, |machine| {
            let inode = machine.names[&Path::new(LOG_DIR).join(name)];
            let contents = machine.files.get_mut(&inode).expect("a name has its file");
            contents.flip((offset / super::PAGE_BYTES) as u64, offset, 0);
        });
    }
}

impl Machine {
    fn durable_names(&self) -> BTreeMap<PathBuf, u64> {
        let mut names = self.names.clone();
        for change in self.unsynced.iter().rev() {
            for (name, inode) in &change.before {
                match inode {
                    Some(inode) => names.insert(name.clone(), *inode),
                    None => names.remove(name),
                };
            }
            if let Some(directory) = &change.created {
                names.retain(|name, _| !name.starts_with(directory));
            }
        }
        names
    }
}
