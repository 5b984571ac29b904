//! The files of `LOAD CSV`, which a graph may open for its statements.

use std::{fmt::Debug, pin::Pin};

use crate::model::{error::Failure, notification::Notification, value::Value};

/// How `LOAD CSV` wants a file read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CsvFormat {
    /// The first row names the columns, and each other one is a map. Otherwise each row is a list.
    pub has_headers: bool,
    /// The ASCII character of `FIELDTERMINATOR`, if the statement has one.
    pub separator: Option<u8>,
}

/// Decides which URLs statements may read, and opens them.
pub trait CsvFiles: Debug + Send + Sync {
    /// A reader, which need not do any I/O before its first page.
    ///
    /// # Errors
    /// If the URL is malformed or not allowed.
    fn open(&self, url: &str, format: CsvFormat) -> Result<Box<dyn CsvReader>, Failure>;

    /// A reader each of whose pages has one string: the next part of the file's text.
    #[doc(hidden)]
    fn open_text(&self, _url: &str) -> Result<Box<dyn CsvReader>, Failure> {
        Err(Failure::external_resource("This graph reads only CSV files".into()))
    }
}

/// An open file. Dropping it stops all work on it.
pub trait CsvReader: Debug + Send + Sync {
    /// Up to `rows_max` further rows, and none only at the end of the file.
    fn next_page(
        &mut self,
        rows_max: usize,
    ) -> Pin<Box<dyn Future<Output = Result<CsvPage, Failure>> + Send + '_>>;
}

/// Consecutive rows of a file.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct CsvPage {
    /// Each row after the number of its first line.
    pub rows: Vec<(u64, Value)>,
    /// What the statement's client should know about them.
    pub notifications: Vec<Notification>,
}

impl Failure {
    /// A file cannot be read, or must not be.
    #[doc(hidden)]
    pub fn external_resource(message: String) -> Self {
        Self { code: "Neo.ClientError.Statement.ExternalResourceFailed", message }
    }
}
