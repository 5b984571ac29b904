//! The system's files.

pub use std::fs::exists;
#[cfg(feature = "node")]
pub use std::fs::read;
use std::{cell::Cell, io, path::Path, time::Duration};
pub use std::{
    fs::{File, OpenOptions, TryLockError, create_dir_all, read_dir, remove_file, rename},
    os::unix::fs::FileExt,
};

use rustix::io::Errno;
#[cfg(feature = "node")]
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

pub use super::claim::DirectoryClaim;

/// How often opening a file is tried where too many are open, and the pause before the next time: half a minute in all.
const OPEN_ATTEMPTS: u32 = 600;
const OPEN_PAUSE: Duration = Duration::from_millis(50);

thread_local! {
    static NEVER_GIVES_UP: Cell<bool> = const { Cell::new(false) };
}

/// Bytes that may still be written to the disk of a directory.
pub fn free_bytes(directory: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(directory)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Creates a directory that only its owner can enter. An empty one that exists is closed to others, and keeps its group's rights.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};

    if !path.is_dir() {
        path.parent().map_or(Ok(()), create_dir_all)?;
        return std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    }
    // The root of a new file system has this one entry.
    if read_dir(path)?.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found")) {
        let mode = path.metadata()?.permissions().mode();
        // A mounted volume may have another owner, or no modes.
        let _ = std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode & !0o007));
    }
    Ok(())
}

/// Whether accounts beside the owner and the group can enter a directory.
#[cfg(feature = "node")]
pub fn is_open_to_others(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt as _;

    path.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o001 != 0)
}

/// Whether the process, or the system, has too many files open for another one. The disk is as good as before.
fn lacks_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// From now on this thread waits for a file however long too many are open. For one that cannot repeat what has failed.
#[cfg(feature = "node")]
pub fn never_give_up() {
    NEVER_GIVES_UP.set(true);
}

/// Whether this thread has called `never_give_up`.
pub fn never_gives_up() -> bool {
    NEVER_GIVES_UP.get()
}

/// Opens a file; where too many are open it waits for others to be closed.
///
/// # Errors
/// Where it cannot be opened, or too many files stay open.
#[expect(clippy::disallowed_methods, reason = "threads of the shell may wait")]
pub fn patiently<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for _ in (1..).take_while(|attempt| *attempt < OPEN_ATTEMPTS || never_gives_up()) {
        match open() {
            Err(error) if lacks_descriptors(&error) => std::thread::sleep(OPEN_PAUSE),
            done => return done,
        }
    }
    open()
}

/// How many files this process can have open at a time; `None`: any number.
#[cfg(feature = "node")]
pub fn open_files_max() -> Option<usize> {
    getrlimit(Resource::Nofile).current.map(|files| usize::try_from(files).unwrap_or(usize::MAX))
}

/// Lets this process have as many files open as it may ask for: each connection is one.
#[cfg(feature = "node")]
pub fn raise_open_files_max() {
    let limit = getrlimit(Resource::Nofile);
    // Where the system wants another limit, the one that is stays.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_waited_for_where_too_many_are_open() {
        let mut answers = [Err(Errno::MFILE), Err(Errno::NFILE), Ok("opened")].into_iter();
        let opened = patiently(|| Ok(answers.next().expect("asked until it is opened")?));
        assert_eq!(opened.expect("in the end there are fewer"), "opened");
        let refused: io::Result<()> = patiently(|| Err(Errno::ACCESS.into()));
        assert_eq!(refused.expect_err("waiting does not help").kind(), io::ErrorKind::PermissionDenied);
    }
}
