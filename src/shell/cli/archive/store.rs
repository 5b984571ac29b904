//! The archive's [`Store`]: a directory or an S3 bucket, and the encryption of its objects.

use std::{fmt, sync::Arc};

use kotoba_archive::{CHECKPOINT, Pending, Store};
use kotoba_node::reads::remote::blocking;
use kotoba_rpc::error::{ClusterError, ErrorCode};

use super::{bucket::Bucket, directory::Directory, keys::Keys};

pub(super) struct Archive {
    objects: Box<dyn Store>,
    keys: Arc<Keys>,
}

impl fmt::Debug for Archive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.objects.fmt(f)
    }
}

impl Archive {
    /// Makes no request, so a node starts while its store is down.
    pub(super) fn open(url: &str, keys: Keys) -> Result<Self, ClusterError> {
        let objects: Result<Box<dyn Store>, String> = match url.split_once("://").unwrap_or(("file", url)) {
            ("s3", location)
                if !location.is_empty()
                    && !location.starts_with('/')
                    && !location.contains(['@', '?', ':']) =>
            {
                Bucket::open(location).map(|bucket| Box::new(bucket) as _)
            }
            ("file", path) => Directory::open(path).map(|directory| Box::new(directory) as _),
            _ => Err("give a directory or s3://BUCKET/PREFIX; the server and the keys are in AWS_ENDPOINT, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".into()),
        };
        // The URL is not repeated, because it may have credentials.
        let objects = objects.map_err(|why| {
            ClusterError::new(
                ErrorCode::Configuration,
                format!("the archive's location cannot be used: {why}"),
            )
        })?;
        Ok(Self { objects, keys: Arc::new(keys) })
    }
}

impl Store for Archive {
    fn put<'a>(&'a self, key: &'a str, bytes: Vec<u8>) -> Pending<'a, ()> {
        Box::pin(async move {
            let keys = Arc::clone(&self.keys);
            let bytes =
                if key.ends_with(CHECKPOINT) { bytes } else { blocking(move || keys.encrypt(bytes)).await? };
            self.objects.put(key, bytes).await
        })
    }

    fn get<'a>(&'a self, key: &'a str) -> Pending<'a, Option<Vec<u8>>> {
        Box::pin(async move {
            self.objects.get(key).await?.map(|bytes| self.keys.decrypt(key, bytes)).transpose()
        })
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        visit: &'a mut (dyn FnMut(&str, u64) + Send),
    ) -> Pending<'a, ()> {
        self.objects.list(folder, after, visit)
    }

    fn folders<'a>(&'a self, parent: &'a str) -> Pending<'a, Vec<String>> {
        self.objects.folders(parent)
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        self.objects.delete(key)
    }
}

/// The error of a request to the store at a location.
pub(super) fn failure(location: impl fmt::Display, why: impl fmt::Display) -> ClusterError {
    ClusterError::new(ErrorCode::File, format!("cannot use the archive {location}: {why}"))
}
