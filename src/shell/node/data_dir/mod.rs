//! A node's data directory: its identity, its key and its free space.

pub(crate) mod disk_space;
pub mod identity;
pub mod node_key;

use std::{
    io::{self, Write as _},
    path::Path,
};

use kotoba_rpc::error::{ClusterError, ErrorCode, unless_full};
use kotoba_runtime::fs::{self, File};

/// The error of a file of the directory that cannot be written.
pub fn unwritable(path: &Path, error: &io::Error) -> ClusterError {
    let code = unless_full(error, ErrorCode::DataDirUnwritable);
    ClusterError::new(code, format!("cannot write {}: {error}", path.display()))
}

/// Replaces a file of `dir` durably. A crash leaves the old contents or the new ones.
pub(crate) fn replace_file(dir: &Path, path: &Path, contents: &[u8]) -> io::Result<()> {
    let temporary = path.with_added_extension("new");
    let mut file = fs::retry_on_fd_exhaustion(|| File::create(&temporary))?;
    file.write_all(contents)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    sync_dir(dir)
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    fs::retry_on_fd_exhaustion(|| File::open(dir))?.sync_all()
}
