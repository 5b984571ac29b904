//! A directory or an S3 bucket as the archive's [`Store`].

use std::{fmt, path::PathBuf, sync::Arc, time::Duration};

use futures_util::TryStreamExt as _;
use kotoba_archive::{CHECKPOINT, Pending, Store};
use kotoba_node::reads::remote::blocking;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use object_store::{
    GetResult, ObjectStore, ObjectStoreExt as _, RetryConfig, aws::AmazonS3Builder, local::LocalFileSystem,
    path::Path,
};

use super::keys::Keys;

/// How long a request is retried before its failure is reported.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Bucket {
    url: String,
    objects: Box<dyn ObjectStore>,
    root: Path,
    /// It is never created: it may be on a volume that is not mounted.
    directory: Option<PathBuf>,
    keys: Arc<Keys>,
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl Bucket {
    /// Makes no request, so a node starts while its store is down.
    pub(super) fn open(url: &str, keys: Keys) -> Result<Self, ClusterError> {
        // The URL is not repeated, because it may have credentials.
        let refusal = |why: &dyn fmt::Display| {
            ClusterError::new(
                ErrorCode::Configuration,
                format!("the archive's location cannot be used: {why}"),
            )
        };
        let (objects, root, directory): (Box<dyn ObjectStore>, _, _) = match url
            .split_once("://")
            .unwrap_or(("file", url))
        {
            ("s3", location)
                if !location.is_empty()
                    && !location.starts_with('/')
                    && !location.contains(['@', '?', ':']) =>
            {
                let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
                // Another provider that is installed already does as well.
                _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
                let retry = RetryConfig { retry_timeout: RETRY_TIMEOUT, ..RetryConfig::default() };
                let s3 = AmazonS3Builder::from_env().with_bucket_name(bucket).with_retry(retry).build();
                (Box::new(s3.map_err(|error| refusal(&error))?), Path::parse(prefix), None)
            }
            ("file", path) => {
                let directory = std::fs::canonicalize(path)
                    .or_else(|_| std::path::absolute(path))
                    .map_err(|error| refusal(&error))?;
                (
                    Box::new(LocalFileSystem::new().with_fsync(true)),
                    Path::from_absolute_path(&directory),
                    Some(directory),
                )
            }
            _ => {
                return Err(refusal(
                    &"give a directory or s3://BUCKET/PREFIX; the server and the keys are in AWS_ENDPOINT, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
                ));
            }
        };
        Ok(Self {
            url: url.to_owned(),
            objects,
            root: root.map_err(|error| refusal(&error))?,
            directory,
            keys: Arc::new(keys),
        })
    }

    pub(super) async fn subfolders(&self, folder: &str) -> Result<Vec<String>, ClusterError> {
        let listing = self
            .objects
            .list_with_delimiter(Some(&self.path(folder).await?))
            .await
            .map_err(|error| self.failure(&error))?;
        Ok(listing.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    async fn path(&self, key: &str) -> Result<Path, ClusterError> {
        if let Some(directory) = &self.directory {
            tokio::fs::metadata(directory).await.map_err(|error| self.failure(&error))?;
        }
        Ok(self.root.parts().chain(Path::from(key).parts()).collect())
    }

    fn failure(&self, error: &dyn std::error::Error) -> ClusterError {
        let (mut what, cause) =
            (error.to_string(), std::iter::successors(error.source(), |cause| cause.source()).last());
        what.extend(cause.map(|cause| format!(": {cause}")).filter(|cause| !what.contains(&cause[2..])));
        ClusterError::new(ErrorCode::File, format!("cannot use the archive {}: {what}", self.url))
    }
}

impl Store for Bucket {
    fn put<'a>(&'a self, key: &'a str, bytes: Vec<u8>) -> Pending<'a, ()> {
        Box::pin(async move {
            let keys = Arc::clone(&self.keys);
            let bytes =
                if key.ends_with(CHECKPOINT) { bytes } else { blocking(move || keys.encrypt(bytes)).await? };
            self.objects
                .put(&self.path(key).await?, bytes.into())
                .await
                .map(drop)
                .map_err(|error| self.failure(&error))
        })
    }

    fn get<'a>(&'a self, key: &'a str) -> Pending<'a, Option<Vec<u8>>> {
        Box::pin(async move {
            let path = self.path(key).await?;
            match async { download(self.objects.get(&path).await?).await }.await {
                Ok(bytes) => self.keys.decrypt(key, bytes).map(Some),
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                Err(error) => Err(self.failure(&error)),
            }
        })
    }

    fn list<'a>(&'a self, folder: &'a str, visit: &'a mut (dyn FnMut(&str, u64) + Send)) -> Pending<'a, ()> {
        Box::pin(async move {
            let mut objects = self.objects.list(Some(&self.path(folder).await?));
            while let Some(object) = objects.try_next().await.map_err(|error| self.failure(&error))? {
                visit(object.location.filename().unwrap_or_default(), object.size);
            }
            Ok(())
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        Box::pin(async move {
            match self.objects.delete(&self.path(key).await?).await {
                Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
                Err(error) => Err(self.failure(&error)),
            }
        })
    }
}

/// Not `GetResult::bytes`, which allocates a file's buffer on another thread. That thread would keep the memory of many objects.
async fn download(object: GetResult) -> object_store::Result<Vec<u8>> {
    let (mut bytes, mut chunks) = (Vec::new(), object.into_stream());
    while let Some(chunk) = chunks.try_next().await? {
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes)
}
