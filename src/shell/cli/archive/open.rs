//! Opens an archive's store, if this build has the feature `archive`.

use std::{path::Path, sync::Arc};

use kotoba_archive::Store;
use kotoba_rpc::error::ClusterError;

/// The files with the keys of an encrypted archive.
#[derive(Clone, Copy)]
#[cfg_attr(not(feature = "archive"), expect(dead_code, reason = "no store reads them"))]
pub(super) enum KeyFile<'p> {
    Recipients(Option<&'p Path>),
    Identities(Option<&'p Path>),
}

#[cfg(feature = "archive")]
pub(super) fn store(url: &str, key_file: KeyFile<'_>) -> Result<Arc<dyn Store>, ClusterError> {
    use super::{keys::Keys, store::Archive};

    let keys = match key_file {
        KeyFile::Recipients(file) => Keys::for_writing(file)?,
        KeyFile::Identities(file) => Keys::for_reading(file)?,
    };
    Ok(Arc::new(Archive::open(url, keys)?))
}

#[cfg(not(feature = "archive"))]
pub(super) fn store(_url: &str, _key_file: KeyFile<'_>) -> Result<Arc<dyn Store>, ClusterError> {
    Err(crate::features::missing("archive", "use an archive"))
}
