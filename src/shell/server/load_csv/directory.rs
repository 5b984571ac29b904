//! Opens the file of a `file:///` URL without leaving the allowed directory.

use std::{
    fs::File,
    io,
    path::{Component, Path, PathBuf},
};

use kotoba_files::{unreadable, wrong};
use kotoba_rpc::error::ClusterError;
use percent_encoding::percent_decode_str;
use rustix::fs::{Mode, OFlags, openat};

/// The path below the directory that a URL names after its `file:`.
pub(super) fn relative_path(url: &str) -> Result<PathBuf, String> {
    if url.strip_prefix("//").is_some_and(|rest| !rest.starts_with('/')) {
        return Err("a file's URL has three slashes, as in file:///people.csv".to_owned());
    }
    let path = percent_decode_str(url).decode_utf8().map_err(|_| "its escapes are not UTF-8")?;
    let mut relative = PathBuf::new();
    for component in Path::new(&*path).components() {
        match component {
            Component::Normal(name) => relative.push(name),
            Component::RootDir | Component::CurDir => {}
            Component::ParentDir | Component::Prefix(_) => {
                return Err("a path cannot have '..': put the file into --load-csv-dir".to_owned());
            }
        }
    }
    Ok(relative)
}

/// Symbolic links are followed as long as they end inside `root`.
pub(super) fn open(root: &Path, path: &Path) -> Result<File, ClusterError> {
    let root =
        root.canonicalize().map_err(|error| wrong(format!("--load-csv-dir cannot be opened: {error}")))?;
    let target = root.join(path).canonicalize().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            wrong("there is no such file: the path is relative to --load-csv-dir of the node that runs the statement")
        }
        _ => unreadable(error),
    })?;
    let outside = |_| wrong("a symbolic link leads out of --load-csv-dir: put the file itself there");
    let mut file = File::open(&root).map_err(unreadable)?;
    // A symlink that has replaced a component since the check is not followed, and a named pipe does not block.
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    for name in target.strip_prefix(&root).map_err(outside)? {
        file = openat(&file, name, flags, Mode::empty()).map_err(unreadable)?.into();
    }
    if file.metadata().map_err(unreadable)?.is_file() {
        Ok(file)
    } else {
        Err(wrong("it is not a regular file"))
    }
}
