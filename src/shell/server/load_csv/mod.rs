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

use std::{
    fmt,
    io::{BufRead, Read},
    path::PathBuf,
    sync::Arc,
};

use futures_util::future::BoxFuture;
use kotoba_files::read_error;
use kotoba_query::{CsvFiles, CsvFormat, CsvPage, CsvReader, Failure, Value, excerpt};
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
        self.reader(url, Some(format))
    }

    fn open_text(&self, url: &str) -> Result<Box<dyn CsvReader>, Failure> {
        self.reader(url, None)
    }
}

impl AllowedSources {
    fn reader(&self, url: &str, format: Option<CsvFormat>) -> Result<Box<dyn CsvReader>, Failure> {
        // A fragment is for the client of a URL, and keeps the statement standard Cypher.
        let (url, encoding) =
            url.rsplit_once("#encoding=").map_or((url, None), |(url, label)| (url, Some(label.to_owned())));
        // A query string may hold a signature.
        let name = excerpt(url.split('?').next().unwrap_or(url)).to_string();
        let mut download = JoinSet::new();
        let progress = self.locate(url, &mut download).map_err(|why| failure(&name, &why))?;
        Ok(Box::new(Reader { name, format, encoding, progress: Some(progress), _download: download }))
    }
}

struct Reader {
    name: String,
    /// `None`: the text is returned unparsed.
    format: Option<CsvFormat>,
    /// The encoding that the URL names. The first read takes it.
    encoding: Option<String>,
    /// `None` while another thread reads, and after an error.
    progress: Option<Progress>,
    /// Dropping it ends the download, and with that a read that waits for it.
    _download: JoinSet<()>,
}

enum Progress {
    File { root: PathBuf, path: PathBuf },
    Download(Source),
    Rows(Box<Records>),
    Text(Box<dyn BufRead + Send + Sync>),
}

impl Progress {
    fn read(
        mut self,
        name: &str,
        format: Option<CsvFormat>,
        encoding: Option<&str>,
        rows_max: usize,
    ) -> Result<(CsvPage, Self), ClusterError> {
        let source: Source = match self {
            Self::File { root, path } => Box::new(directory::open(&root, &path)?),
            Self::Download(body) => body,
            Self::Rows(ref mut records) => return Ok((records.page(name, rows_max)?, self)),
            Self::Text(ref mut text) => {
                // The decoder's buffer has whole characters.
                let (mut page, part) = (CsvPage::default(), text.fill_buf().map_err(read_error)?);
                let length = part.len();
                page.rows
                    .extend((length > 0).then(|| (0, Value::String(String::from_utf8_lossy(part).into()))));
                text.consume(length);
                return Ok((page, self));
            }
        };
        let text = records::decode(source, encoding)?;
        let opened = match format {
            Some(format) => Self::Rows(Box::new(Records::new(text, format)?)),
            None => Self::Text(Box::new(text)),
        };
        opened.read(name, format, encoding, rows_max)
    }
}

impl CsvReader for Reader {
    fn next_page(&mut self, rows_max: usize) -> BoxFuture<'_, Result<CsvPage, Failure>> {
        Box::pin(async move {
            let progress =
                self.progress.take().ok_or_else(|| failure(&self.name, "an earlier read has failed"))?;
            let (name, format, encoding) = (self.name.clone(), self.format, self.encoding.take());
            let read =
                tasks::blocking(move || progress.read(&name, format, encoding.as_deref(), rows_max)).await;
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
