//! An S3 bucket as a [`Store`].

use std::{error::Error, fmt, sync::Once, time::Duration};

use futures_util::TryStreamExt as _;
use kotoba_archive::{Pending, Store};
use kotoba_rpc::error::ClusterError;
use object_store::{
    BackoffConfig, Certificate, ClientConfigKey, ClientOptions, ObjectStore as _, ObjectStoreExt as _,
    RetryConfig,
    aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum},
    path::Path,
};

use super::{aws::Variables, store::failure};

/// Retries of a request that fails at once. They take a few seconds in all.
const RETRIES_MAX: usize = 10;
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// How often a request may time out and still be repeated.
const TIMEOUTS_MAX: u32 = 2;

pub(super) struct Bucket {
    url: String,
    objects: AmazonS3,
    root: Path,
    versioning_warning: Once,
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl Bucket {
    /// `location` is `BUCKET/PREFIX`.
    pub(super) fn open(location: &str) -> Result<Self, String> {
        let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
        // `reqwest` uses the process's default provider. An error means that one is installed already.
        _ = std::sync::Arc::unwrap_or_clone(kotoba_rpc::net::tls::provider()).install_default();
        let variables = Variables::gather()?;
        let builder = configure(&variables)?.with_bucket_name(bucket);
        let objects = builder.clone().build().or_else(|error| {
            // The HTTP client loads the system's authorities even if it will use no TLS.
            let key = AmazonS3ConfigKey::Client(ClientConfigKey::NoSystemCertificates);
            match builder.with_config(key, "true").build() {
                Ok(objects) if variables.is_plain_http() => Ok(objects),
                Ok(_) => Err(format!(
                    "the system's CA certificates cannot be loaded, so install them or set AWS_CA_BUNDLE: {}",
                    explain(&error)
                )),
                Err(error) => Err(explain(&error)),
            }
        })?;
        let root = Path::parse(prefix).map_err(|error| error.to_string())?;
        Ok(Self { url: format!("s3://{location}"), objects, root, versioning_warning: Once::new() })
    }

    fn path(&self, key: &str) -> Path {
        self.root.parts().chain(Path::from(key).parts()).collect()
    }

    /// `action` is the permission that the request needs.
    fn failure(&self, action: &str, error: &object_store::Error) -> ClusterError {
        let why = explain(error);
        if matches!(error, object_store::Error::PermissionDenied { .. }) || why.contains("AccessDenied") {
            return failure(&self.url, format!("the keys are wrong or lack {action}: {why}"));
        }
        failure(&self.url, why)
    }
}

impl Store for Bucket {
    fn put<'a>(&'a self, key: &'a str, bytes: Vec<u8>) -> Pending<'a, ()> {
        Box::pin(async move {
            let written = self.objects.put(&self.path(key), bytes.into()).await;
            let version = written.map_err(|error| self.failure("s3:PutObject", &error))?.version;
            if version.is_some_and(|version| version != "null") {
                self.versioning_warning.call_once(|| {
                    tracing::warn!(
                        "{} keeps versions, so expired backups and their erased data stay until a lifecycle rule deletes noncurrent versions",
                        self.url
                    );
                });
            }
            Ok(())
        })
    }

    fn get<'a>(&'a self, key: &'a str) -> Pending<'a, Option<Vec<u8>>> {
        Box::pin(async move {
            match async { self.objects.get(&self.path(key)).await?.bytes().await }.await {
                Ok(bytes) => Ok(Some(bytes.into())),
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                // S3 refuses the read of a missing object to those who may not list.
                Err(error) => Err(self.failure("s3:GetObject or s3:ListBucket", &error)),
            }
        })
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        visit: &'a mut (dyn FnMut(&str, u64) + Send),
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let prefix = self.path(folder);
            let mut objects = match after {
                "" => self.objects.list(Some(&prefix)),
                _ => self.objects.list_with_offset(Some(&prefix), &self.path(&format!("{folder}/{after}"))),
            };
            while let Some(object) =
                objects.try_next().await.map_err(|error| self.failure("s3:ListBucket", &error))?
            {
                visit(object.location.filename().unwrap_or_default(), object.size);
            }
            Ok(())
        })
    }

    fn folders<'a>(&'a self, parent: &'a str) -> Pending<'a, Vec<String>> {
        Box::pin(async move {
            let listing = self.objects.list_with_delimiter(Some(&self.path(parent))).await;
            let listing = listing.map_err(|error| self.failure("s3:ListBucket", &error))?;
            Ok(listing.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        Box::pin(async move {
            match self.objects.delete(&self.path(key)).await {
                Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
                Err(error) => Err(self.failure("s3:DeleteObject", &error)),
            }
        })
    }
}

fn configure(variables: &Variables) -> Result<AmazonS3Builder, String> {
    let mut options = ClientOptions::new();
    if let Some(path) = variables.get("AWS_CA_BUNDLE") {
        let refusal = |why: &dyn fmt::Display| format!("AWS_CA_BUNDLE {path}: {why}");
        let pem = std::fs::read(path).map_err(|error| refusal(&error))?;
        let certificates = Certificate::from_pem_bundle(&pem).map_err(|error| refusal(&explain(&error)))?;
        if certificates.is_empty() {
            return Err(refusal(&"it has no certificate"));
        }
        options = certificates.into_iter().fold(options, ClientOptions::with_root_certificate);
    }
    // A server without bulk deletion may answer 404, which would pass for an object that is gone.
    let mut builder = AmazonS3Builder::new().with_client_options(options).with_disable_bulk_delete(true);
    // The server then verifies each upload, and a bucket with Object Lock refuses any other.
    if !variables
        .get("AWS_REQUEST_CHECKSUM_CALCULATION")
        .is_some_and(|when| when.eq_ignore_ascii_case("when_required"))
    {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    for (name, value) in variables.iter() {
        if let Ok(key) = name.to_ascii_lowercase().parse() {
            builder = builder.with_config(key, value);
        }
    }
    let timeout = builder.get_config_value(&AmazonS3ConfigKey::Client(ClientConfigKey::Timeout));
    let timeout = humantime::parse_duration(&timeout.unwrap_or_default())
        .map_err(|error| format!("AWS_TIMEOUT: {error}"))?;
    Ok(builder.with_retry(RetryConfig {
        backoff: BackoffConfig { max_backoff: BACKOFF_MAX, ..BackoffConfig::default() },
        max_retries: RETRIES_MAX,
        retry_timeout: timeout.saturating_mul(TIMEOUTS_MAX).saturating_add(Duration::from_secs(10)),
    }))
}

/// An error with its root cause.
fn explain(error: &dyn Error) -> String {
    let (what, cause) =
        (error.to_string(), std::iter::successors(error.source(), |cause| (*cause).source()).last());
    match cause.map(ToString::to_string) {
        Some(cause) if !what.contains(&cause) => format!("{what}: {cause}"),
        _ => what,
    }
}
