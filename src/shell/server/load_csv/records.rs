//! From the bytes of a file to the rows of `LOAD CSV`: lists of strings, or maps by the names in the header.

use std::{
    collections::BTreeSet,
    io::{BufRead as _, BufReader, Cursor, Read as _},
    sync::Arc,
};

use kotoba_base::InsertAll as _;
use kotoba_files::{
    encoding::{Decoder, HEAD_BYTES},
    gzip::{self, ExpansionLimit, Unpacker},
    read_error,
    rows::{Cell, Row, Rows, SEPARATORS},
    wrong,
};
use kotoba_query::{CsvFormat, CsvPage, Notification, Severity, Value, excerpt};
use kotoba_rpc::error::ClusterError;

use super::Source;

/// A page ends once its rows take about this much memory.
const PAGE_BYTES: usize = 1 << 20;
/// The memory of a cell beside its text.
const CELL_BYTES: usize = 96;
/// The MS-DOS end-of-file marker.
const END_OF_FILE: &str = "\u{1a}";
const NAME_ENCODING: &str = "name its encoding at the end of the URL, like #encoding=windows-1252 or #encoding=utf-16le, or save it as UTF-8";

type Text = Decoder<BufReader<Source>>;

pub(super) struct Records {
    rows: Rows<Text>,
    header: Option<Header>,
    /// An error that is reported after the rows that precede it.
    error: Option<ClusterError>,
    /// The first line with more cells than the header, and whether that was reported.
    surplus: Option<(u64, bool)>,
}

struct Header {
    line: u64,
    /// A column without a name is left out.
    names: Vec<Arc<str>>,
}

impl Records {
    pub(super) fn new(mut text: Text, format: CsvFormat) -> Result<Self, ClusterError> {
        let mut separator = format.separator;
        // Excel's way to name the separator.
        let declared = match *text.fill_buf().map_err(read_error)? {
            [b's', b'e', b'p', b'=', declared, b'\r' | b'\n', ..] => Some(declared),
            _ => None,
        };
        if let Some(declared) = declared {
            text.consume("sep=;".len());
            separator.get_or_insert(declared);
        }
        let mut rows = Rows::new(text, separator.unwrap_or(b','));
        let first = if format.has_headers { rows.next().transpose()? } else { None };
        let header = first.map(|row| Header::new(&row, separator)).transpose()?;
        Ok(Self { rows, header, error: None, surplus: None })
    }

    /// `url` names the file in notifications.
    pub(super) fn page(&mut self, url: &str, rows_max: usize) -> Result<CsvPage, ClusterError> {
        let (mut page, mut bytes) = (CsvPage::default(), 0);
        while self.error.is_none() && page.rows.len() < rows_max && bytes < PAGE_BYTES {
            let Some(row) = self.rows.next() else { break };
            match row {
                Ok(row) if matches!(&row.cells[..], [only] if only.text == END_OF_FILE) => {}
                Ok(row) => {
                    let cells =
                        row.cells.len().max(self.header.as_ref().map_or(0, |header| header.names.len()));
                    bytes += cells * CELL_BYTES + row.cells.iter().map(|cell| cell.text.len()).sum::<usize>();
                    match (row.line, self.value(row)) {
                        (line, Ok(value)) => page.rows.push((line, value)),
                        (_, Err(error)) => self.error = Some(error),
                    }
                }
                Err(error) => self.error = Some(error),
            }
        }
        if let Some((line, is_reported @ false)) = &mut self.surplus {
            *is_reported = true;
            page.notifications.push(surplus_warning(url, *line));
        }
        self.error.take_if(|_| page.rows.is_empty()).map_or(Ok(page), Err)
    }

    fn value(&mut self, Row { line, cells, .. }: Row) -> Result<Value, ClusterError> {
        let Some(header) = &self.header else {
            return Ok(Value::List(Arc::new(cells.into_iter().map(cell_value).collect())));
        };
        if cells.iter().skip(header.names.len()).any(|cell| !cell.text.is_empty()) {
            if header.names.len() == 1 {
                return Err(wrong(format!(
                    "line {line} has {} cells, and the header in line {} has one: remove any title above the header, and quote \
                     cells that have the separator in them",
                    cells.len(),
                    header.line
                )));
            }
            // Neo4j drops them, and files that were written for it rely on that.
            self.surplus.get_or_insert((line, false));
        }
        let values = cells.into_iter().map(cell_value).chain(std::iter::repeat(Value::Null));
        let entries = header.names.iter().cloned().zip(values).filter(|(name, _)| !name.is_empty());
        Ok(Value::Map(Arc::new(entries.insert_all())))
    }
}

impl Header {
    /// `separator` is the one that was named, if any.
    fn new(Row { line, cells, .. }: &Row, separator: Option<u8>) -> Result<Self, ClusterError> {
        let width = cells.iter().rposition(|cell| !cell.text.is_empty()).map_or(0, |last| last + 1);
        let names = Vec::from_iter(cells[..width].iter().map(|cell| Arc::<str>::from(cell.text.trim())));
        if let ([name], None) = (&names[..], separator)
            && let Some(other) =
                SEPARATORS.iter().rfind(|other| **other != b',' && name.as_bytes().contains(other))
        {
            return Err(wrong(format!(
                "line {line}: the header is the one column {:?}: add FIELDTERMINATOR {:?}, or ',' if that is right",
                excerpt(name).to_string(),
                char::from(*other)
            )));
        }
        let mut seen = BTreeSet::new();
        if let Some(twice) = names.iter().find(|name| !name.is_empty() && !seen.insert(*name)) {
            return Err(wrong(format!(
                "line {line}: the header names {:?} twice: rename one",
                excerpt(twice).to_string()
            )));
        }
        Ok(Self { line: *line, names })
    }
}

/// As in Neo4j, blanks stay, and an empty cell is null unless it is quoted.
fn cell_value(cell: Cell) -> Value {
    match cell.padded.unwrap_or(cell.text) {
        text if text.is_empty() && !cell.is_quoted => Value::Null,
        text => Value::String(text.into()),
    }
}

/// Unpacks gzip, and decodes the text. `encoding` is the one that the URL names.
pub(super) fn decode(source: Source, encoding: Option<&str>) -> Result<Text, ClusterError> {
    let (mut head, mut source) = peek(source)?;
    if head.starts_with(gzip::MAGIC) {
        (head, source) = peek(Box::new(Unpacker::new(source, ExpansionLimit::default())))?;
    }
    Decoder::new(BufReader::with_capacity(HEAD_BYTES as usize, source), &head, encoding, NAME_ENCODING)
}

/// The first bytes of a source, and the whole source again.
fn peek(mut source: Source) -> Result<(Vec<u8>, Source), ClusterError> {
    let mut head = Vec::new();
    source.by_ref().take(HEAD_BYTES).read_to_end(&mut head).map_err(read_error)?;
    Ok((head.clone(), Box::new(Cursor::new(head).chain(source))))
}

fn surplus_warning(url: &str, line: u64) -> Notification {
    Notification {
        code: "Kotoba.ClientNotification.Statement.SurplusCells".into(),
        title: "A row has more cells than the header.".into(),
        description: format!(
            "Line {line} of '{url}' is the first with more cells than the header, and those are dropped: quote cells that have \
             the separator in them."
        )
        .into(),
        severity: Severity::Warning,
        category: "GENERIC".into(),
        position: None,
    }
}
