//! The files and URLs that `LOAD CSV` may read: none but those that the operator has allowed.
//!
//! | module | role |
//! |---|---|
//! | `directory` | opens a file without leaving the allowed directory |
//! | `download` | streams a response from an allowed host |
//! | `records` | from bytes to the rows of a statement |

mod directory;
mod download;
mod records;

use std::{fmt, io::Read, path::PathBuf, sync::Arc};

use futures_util::future::BoxFuture;
use kotoba_query::{CsvFiles, CsvFormat, CsvPage, CsvReader, Failure, excerpt};
use kotoba_rpc::{error::ClusterError, types::ResourceLimits};
use kotoba_runtime::tasks::{self, JoinSet};

use self::{download::Downloader, records::Records};

/// The bytes of a file. Reading them blocks.
type Source = Box<dyn Read + Send + Sync>;

#[derive(Debug)]
pub(crate) struct AllowedSources {
    directory: Option<PathBuf>,
    downloader: Arc<Downloader>,
}

impl AllowedSources {
    pub(crate) fn new(limits: &ResourceLimits) -> Self {
        Self {
            directory: limits.load_csv_dir.clone(),
            downloader: Arc::new(Downloader::new(limits.load_csv_hosts.clone())),
        }
    }

    /// Checks a URL. A download runs in `tasks`.
    fn locate(&self, url: &str, tasks: &mut JoinSet<()>) -> Result<Progress, String> {
        let (scheme, rest) = url.split_once(':').unwrap_or_default();
        match scheme.to_ascii_lowercase().as_str() {
            "file" => {
                let root = self
                    .directory
                    .clone()
                    .ok_or("this node reads no files: start it with --load-csv-dir DIR")?;
                Ok(Progress::File { root, path: directory::relative_path(rest)? })
            }
            "http" | "https" => self.downloader.start(url, tasks).map(Progress::Download),
            _ => Err("a URL begins with file:///, https:// or http://".to_owned()),
        }
    }
}

impl CsvFiles for AllowedSources {
    fn open(&self, url: &str, format: CsvFormat) -> Result<Box<dyn CsvReader>, Failure> {
        // A query string may hold a signature.
        let name = excerpt(url.split('?').next().unwrap_or(url)).to_string();
        let mut download = JoinSet::new();
        let progress = self.locate(url, &mut download).map_err(|why| failure(&name, &why))?;
        Ok(Box::new(Reader { name, format, progress: Some(progress), _download: download }))
    }
}

struct Reader {
    name: String,
    format: CsvFormat,
    /// `None` while another thread reads, and after an error.
    progress: Option<Progress>,
    /// Dropping it ends the download, and with that a read that waits for it.
    _download: JoinSet<()>,
}

enum Progress {
    File { root: PathBuf, path: PathBuf },
    Download(Source),
    Open(Box<Records>),
}

impl Progress {
    fn read(self, name: &str, format: CsvFormat, rows_max: usize) -> Result<(CsvPage, Self), ClusterError> {
        let mut records = match self {
            Self::File { root, path } => {
                Box::new(Records::new(Box::new(directory::open(&root, &path)?), format)?)
            }
            Self::Download(body) => Box::new(Records::new(body, format)?),
            Self::Open(records) => records,
        };
        Ok((records.page(name, rows_max)?, Self::Open(records)))
    }
}

impl CsvReader for Reader {
    fn next_page(&mut self, rows_max: usize) -> BoxFuture<'_, Result<CsvPage, Failure>> {
        Box::pin(async move {
            let progress =
                self.progress.take().ok_or_else(|| failure(&self.name, "an earlier read has failed"))?;
            let (name, format) = (self.name.clone(), self.format);
            let read = tasks::blocking(move || progress.read(&name, format, rows_max)).await;
            let read = read.map_err(|panic| failure(&self.name, &panic.to_string()))?;
            let (page, progress) = read.map_err(|error| failure(&self.name, &error.what()))?;
            self.progress = Some(progress);
            Ok(page)
        })
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("name", &self.name).finish_non_exhaustive()
    }
}

fn failure(name: &str, why: &str) -> Failure {
    Failure::external_resource(format!("Cannot load from URL '{name}': {why}"))
}
