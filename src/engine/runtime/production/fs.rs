//! File system access through `std::fs`.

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

/// Attempts to open a file when descriptors run out, and the pause between them: half a minute in all.
const OPEN_ATTEMPTS: u32 = 600;
const OPEN_PAUSE: Duration = Duration::from_millis(50);

thread_local! {
    static NEVER_GIVES_UP: Cell<bool> = const { Cell::new(false) };
}

/// The free space on a directory's file system, in bytes.
pub fn free_bytes(directory: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(directory)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Creates a directory that only its owner can enter. An existing empty one loses its permissions for others, and keeps its group's.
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

/// Whether accounts other than the owner and the group can enter a directory.
#[cfg(feature = "node")]
pub fn is_open_to_others(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt as _;

    path.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o001 != 0)
}

/// Whether the process or the system is out of file descriptors, which says nothing about the disk's health.
fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Makes this thread wait indefinitely for a file descriptor. It is for threads that cannot retry a failed operation.
#[cfg(feature = "node")]
pub fn wait_forever_for_descriptors() {
    NEVER_GIVES_UP.set(true);
}

/// Whether this thread has called `wait_forever_for_descriptors`.
pub fn waits_forever_for_descriptors() -> bool {
    NEVER_GIVES_UP.get()
}

/// Calls `open`, retrying while file descriptors are exhausted.
///
/// # Errors
/// If the file cannot be opened, or descriptors stay exhausted.
#[expect(clippy::disallowed_methods, reason = "threads of the shell may wait")]
pub fn retry_on_fd_exhaustion<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for _ in (1..).take_while(|attempt| *attempt < OPEN_ATTEMPTS || waits_forever_for_descriptors()) {
        match open() {
            Err(error) if is_out_of_descriptors(&error) => std::thread::sleep(OPEN_PAUSE),
            done => return done,
        }
    }
    open()
}

/// The process's limit on open files. `None` means unlimited.
#[cfg(feature = "node")]
pub fn open_files_max() -> Option<usize> {
    getrlimit(Resource::Nofile).current.map(|files| usize::try_from(files).unwrap_or(usize::MAX))
}

/// Raises the soft limit on open files to the hard limit, because each connection takes a descriptor.
#[cfg(feature = "node")]
pub fn raise_open_files_max() {
    let limit = getrlimit(Resource::Nofile);
    // If the system refuses, the current limit stays.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_is_retried_while_descriptors_are_exhausted() {
        let mut results = [Err(Errno::MFILE), Err(Errno::NFILE), Ok("opened")].into_iter();
        let opened = retry_on_fd_exhaustion(|| Ok(results.next().expect("asked until it is opened")?));
        assert_eq!(opened.expect("in the end there are fewer"), "opened");
        let refused: io::Result<()> = retry_on_fd_exhaustion(|| Err(Errno::ACCESS.into()));
        assert_eq!(refused.expect_err("waiting does not help").kind(), io::ErrorKind::PermissionDenied);
    }
}
