//! A directory as a [`Store`]. It has all data and the password hashes, so other accounts get no access to what is written.

use std::{
    fs::{self, DirBuilder, DirEntry, File, OpenOptions, Permissions},
    io::{self, ErrorKind, Read as _, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use kotoba_archive::{Pending, Store, UNFINISHED};
use kotoba_node::reads::remote::blocking;
use kotoba_rpc::error::ClusterError;
use kotoba_runtime::random;

use super::store::failure;

/// The set-group-id bit and the group's right to write: the way in which several accounts share a directory.
const SHARED: u32 = 0o2020;

#[derive(Debug)]
pub(super) struct Directory {
    /// It is never created: it may be on a volume that is not mounted.
    root: PathBuf,
}

impl Directory {
    pub(super) fn open(path: &str) -> Result<Self, String> {
        let root = fs::canonicalize(path).or_else(|_| std::path::absolute(path));
        root.map(|root| Self { root }).map_err(|error| error.to_string())
    }

    /// Runs work on the root and a path within it. `None`: the root exists, and that path does not.
    async fn with_path<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Path, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<Option<T>, ClusterError> {
        let (root, path) = (self.root.clone(), self.root.join(key));
        blocking(move || {
            let done = match work(&root, &path) {
                Err(error) if error.kind() == ErrorKind::NotFound => root.metadata().map(|_| None),
                done => done.map(Some),
            };
            done.map_err(|error| failure(root.display(), error))
        })
        .await
    }

    /// What `describe` makes of the entries of a folder. One that is deleted meanwhile is left out.
    async fn entries<T: Send + 'static>(
        &self,
        folder: &str,
        describe: impl Fn(String, &DirEntry) -> io::Result<Option<T>> + Send + 'static,
    ) -> Result<Vec<T>, ClusterError> {
        let reading = self.with_path(folder, move |_, path| {
            let mut found = Vec::new();
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                match describe(entry.file_name().to_string_lossy().into_owned(), &entry) {
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    described => found.extend(described?),
                }
            }
            Ok(found)
        });
        reading.await.map(Option::unwrap_or_default)
    }
}

impl Store for Directory {
    fn put<'a>(&'a self, key: &'a str, bytes: Vec<u8>) -> Pending<'a, ()> {
        Box::pin(async move {
            // An expiry may delete the unfinished file or its empty folder.
            let writing = self.with_path(key, move |root, path| match write(root, path, &bytes) {
                Err(error) if error.kind() == ErrorKind::NotFound => write(root, path, &bytes),
                written => written,
            });
            writing.await?.ok_or_else(|| {
                failure(self.root.display(), format!("{key} was deleted while it was written"))
            })
        })
    }

    fn get<'a>(&'a self, key: &'a str) -> Pending<'a, Option<Vec<u8>>> {
        Box::pin(async move {
            let opening = self.with_path(key, |_, path| {
                let file = File::open(path)?;
                Ok((file.metadata()?.len(), file))
            });
            let Some((size, mut file)) = opening.await? else { return Ok(None) };
            // The buffer is allocated here, because the pool's threads would keep the memory of many objects.
            let mut bytes = Vec::new();
            bytes.try_reserve_exact(size as usize).map_err(|error| failure(self.root.display(), error))?;
            self.with_path(key, move |_, _| file.read_to_end(&mut bytes).map(|_| bytes)).await
        })
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        visit: &'a mut (dyn FnMut(&str, u64) + Send),
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let after = after.to_owned();
            let listing = self.entries(folder, move |name, entry| {
                let metadata = (name > after).then(|| entry.path().metadata()).transpose()?;
                Ok(metadata.filter(fs::Metadata::is_file).map(|metadata| (name, metadata.len())))
            });
            listing.await?.iter().for_each(|(name, size)| visit(name, *size));
            Ok(())
        })
    }

    fn folders<'a>(&'a self, parent: &'a str) -> Pending<'a, Vec<String>> {
        Box::pin(self.entries(parent, |name, entry| Ok(entry.path().is_dir().then_some(name))))
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        let deleting = self.with_path(key, |_, path| {
            fs::remove_file(path)?;
            // As in a bucket, a folder ends with its last object. This fails for any other.
            _ = path.parent().map(fs::remove_dir);
            Ok(())
        });
        Box::pin(async move { deleting.await.map(drop) })
    }
}

/// Writes a file atomically and durably.
fn write(root: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mode = if root.metadata()?.permissions().mode() & SHARED == SHARED { 0o770 } else { 0o700 };
    let folders = Vec::from_iter(path.ancestors().skip(1).take_while(|folder| *folder != root));
    folders.iter().rev().try_for_each(|folder| make_private(folder, mode))?;

    let mut unfinished = path.as_os_str().to_owned();
    unfinished
        .push(format!("{UNFINISHED}{}", random::u32().map_err(|error| io::Error::other(error.to_string()))?));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode & 0o666).open(&unfinished)?;
    let written =
        file.write_all(bytes).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&unfinished, path));
    written.inspect_err(|_| _ = fs::remove_file(&unfinished))?;
    sync_parent(path)
}

/// Creates a folder, or closes one that is open.
fn make_private(folder: &Path, mode: u32) -> io::Result<()> {
    match DirBuilder::new().mode(mode).create(folder) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            let (present, excess) = (folder.metadata()?.permissions().mode(), 0o777 & !mode);
            if present & excess != 0 {
                // A mounted volume may have another owner, or no modes.
                _ = fs::set_permissions(folder, Permissions::from_mode(present & !excess));
            }
            Ok(())
        }
        created => created.and_then(|()| sync_parent(folder)),
    }
}

fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}
